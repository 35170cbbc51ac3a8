//! The identity of a master's data directory: the files `LOCK` and `IDENTITY`.
//!
//! A Raft id is never reused with another directory: a master that forgot its votes could
//! vote twice. Each directory therefore has a random number. The numbers of the whole group
//! are agreed upon when the cluster is formed and stand in its first command; an empty
//! directory that comes later under the same id has another number and is refused. It may join
//! under a new id, which the cluster gives it.
//!
//! A directory that was refused before it held anything of value is emptied again ([`Discard`]), so that the
//! next start may have other flags.

use crate::access::AUDIT_DIR;
use crate::config::Config;
use crate::error::Error;
use crate::limits::BACKUP_SCRATCH;
use ebla_proto::shell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, TryLockError};
use std::io::{BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

const FORMAT: u64 = 1;
const IDENTITY: &str = "IDENTITY";
const LOCK: &str = "LOCK";
/// Where the metadata log lies in the directory.
pub(crate) const LOG_DIR: &str = "log";
/// What each line of `IDENTITY` begins with, but for its checksum.
const FIELDS: [&str; 5] = ["format", "id", "peers", "directory", "group"];

/// The content of `IDENTITY`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Identity {
    /// 0 while it waits until a cluster takes it in.
    pub id: u64,
    /// The masters when this one formed the group with them, or joined it.
    pub peers: BTreeMap<u64, String>,
    /// Random number of this directory.
    pub directory_id: u64,
    /// Numbers of the directories that formed the group; empty until this master has joined it.
    pub directories: BTreeMap<u64, u64>,
    /// The cluster that this master joined; empty for one that formed it.
    pub cluster_id: String,
}

impl Identity {
    /// The masters that formed the group, or will.
    pub fn founders(&self) -> Vec<u64> {
        match self.directories.is_empty() {
            true => self.peers.keys().copied().collect(),
            false => self.directories.keys().copied().collect(),
        }
    }
}

/// What a master makes in its directory before the first tablet server registers. The identity is last: a
/// directory with files and no identity is refused.
const MADE: [&str; 8] = [LOG_DIR, "snapshots", "REACHED", "AUTH", "TLS", BACKUP_SCRATCH, AUDIT_DIR, IDENTITY];

/// The order to empty a data directory when it is closed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Discard(Arc<AtomicBool>);

impl Discard {
    pub fn order(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    pub fn is_ordered(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

/// A data directory that no other process uses.
#[derive(Debug)]
pub(crate) struct DataDir {
    path: PathBuf,
    /// Whether this run found it empty.
    pub was_empty: bool,
    pub discard: Discard,
    _lock: File,
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if !self.discard.is_ordered() {
            return;
        }
        let remove =
            |path: PathBuf| if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
        let mut made = MADE.iter().map(|name| self.path.join(name)).filter(|path| path.exists());
        if let Err(error) = made.try_for_each(remove) {
            tracing::warn!(%error, dir = %self.path.display(), "empty this directory before the next start");
        }
    }
}

impl DataDir {
    /// Creates the directory where needed and locks it.
    pub fn open(path: &Path) -> Result<Self, Error> {
        let doing = || format!("opening the data directory {}", path.display());
        fs::create_dir_all(path).map_err(Error::io(doing()))?;
        let lock = File::create(path.join(LOCK)).map_err(Error::io(doing()))?;
        match lock.try_lock() {
            Ok(()) => {
                let discard = Discard::default();
                let mut dir = Self { path: path.to_owned(), was_empty: false, discard, _lock: lock };
                dir.was_empty = dir.first_file()?.is_none();
                if dir.was_empty {
                    dir.make_private()?;
                }
                Ok(dir)
            }
            Err(TryLockError::WouldBlock) => Err(Error::InUse(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(Error::io(doing())(error)),
        }
    }

    /// Only for a directory that is empty or a master's: other programs may need any other.
    fn make_private(&self) -> Result<(), Error> {
        ebla_durable::create_private_dir(&self.path)
            .map_err(Error::io(format!("making {} private", self.path.display())))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Orders to empty the directory if this run found it empty, and it has not become that of a member.
    pub fn discard_if_unused(&self) {
        let path = self.path.join(IDENTITY);
        let stored = fs::read_to_string(&path).ok().and_then(|text| parse(&text, &path).ok().flatten());
        if self.was_empty && stored.is_some_and(|identity| identity.directories.is_empty()) {
            self.discard.order();
        }
    }

    /// The identity that the directory has or now gets, checked against the configuration.
    pub fn identity(&self, config: &Config, directory_id: u64) -> Result<Identity, Error> {
        let path = self.path.join(IDENTITY);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return self.new_identity(config, directory_id);
            }
            Err(error) => return Err(Error::io(format!("reading {}", path.display()))(error)),
        };
        let damaged = |what| Error::Damaged { what, masters: config.peers.len() };
        let stored = parse(&text, &path)?.ok_or_else(|| damaged(format!("{} is damaged", path.display())))?;
        self.make_private()?;
        self.check(&stored, config)?;
        Ok(stored)
    }

    /// Writes an identity durably.
    pub fn store(&self, identity: &Identity) -> Result<(), Error> {
        write_durably(&self.path, IDENTITY, print(identity).as_bytes())
    }

    /// A file in the directory besides its lock and its audit log; none when it is empty.
    pub fn first_file(&self) -> Result<Option<OsString>, Error> {
        let mut entries =
            fs::read_dir(&self.path).map_err(Error::io(format!("reading {}", self.path.display())))?;
        Ok(entries.find_map(|entry| {
            let name = entry.ok()?.file_name();
            (name != LOCK && name != AUDIT_DIR && name != "lost+found").then_some(name)
        }))
    }

    fn new_identity(&self, config: &Config, directory_id: u64) -> Result<Identity, Error> {
        if config.joins.is_empty() {
            config.check_founders()?;
        }
        if let Some(name) = self.first_file()? {
            return Err(Error::Identity(format!(
                "{} holds {} but no master's IDENTITY: put that file back, or give an empty --data-dir",
                self.path.display(),
                name.display()
            )));
        }
        let peers = if config.joins.is_empty() { config.peers.clone() } else { BTreeMap::new() };
        let identity = Identity { id: config.id, peers, directory_id, ..Identity::default() };
        self.store(&identity)?;
        Ok(identity)
    }

    fn check(&self, stored: &Identity, config: &Config) -> Result<(), Error> {
        let dir = self.path.display();
        let (is_waiting, is_formed) = (stored.id == 0, !stored.directories.is_empty());
        if is_waiting && config.joins.is_empty() {
            return Err(Error::Identity(format!(
                "{dir} belongs to a master that waits to join a cluster: start it with --join and --listen, \
                 or give an empty --data-dir"
            )));
        }
        if !is_waiting && !is_formed && !config.joins.is_empty() {
            return Err(Error::Identity(format!(
                "{dir} belongs to a master that is to form a cluster: start it with --id {} --peers {}, or \
                 give an empty --data-dir",
                stored.id,
                shell::word(&print_peers(&stored.peers))
            )));
        }
        if config.joins.is_empty() && stored.id != config.id {
            return Err(Error::Identity(format!(
                "{dir} belongs to master {}, not {}: give --id {} or another --data-dir",
                stored.id, config.id, stored.id
            )));
        }
        // The metadata of a formed group has the addresses of its masters.
        if !is_waiting && !is_formed && stored.peers != config.peers {
            return Err(Error::Identity(format!(
                "{dir} was formed with other --peers: start with --peers {}, or give an empty --data-dir",
                shell::word(&print_peers(&stored.peers))
            )));
        }
        if is_formed && !self.has_log() {
            let what = format!("{dir} has lost its metadata log");
            return Err(Error::Damaged { what, masters: stored.peers.len() });
        }
        Ok(())
    }

    /// Whether a file of the log holds anything: a master that has joined its group had a log before. Opening
    /// the log checks its content. Nothing is written here yet.
    fn has_log(&self) -> bool {
        let files = fs::read_dir(self.path.join(LOG_DIR)).into_iter().flatten().flatten();
        let mut paths = files.map(|file| file.path());
        paths.any(|path| path.extension().is_some_and(|extension| extension == "raftlog") && !is_blank(&path))
    }
}

/// Whether a file is empty or holds zeros alone. One that cannot be read is not: opening it says why.
fn is_blank(path: &Path) -> bool {
    let Ok(file) = File::open(path) else { return false };
    BufReader::new(file).bytes().all(|byte| matches!(byte, Ok(0)))
}

/// Addresses of masters by id, as the identity in a master's data directory has them; none when it cannot be
/// read.
#[must_use]
pub fn group_of(data_dir: &Path) -> Option<BTreeMap<u64, String>> {
    let path = data_dir.join(IDENTITY);
    let text = fs::read_to_string(&path).ok()?;
    parse(&text, &path).ok().flatten().map(|identity| identity.peers)
}

/// Replaces a file so that after a crash either the old or the new content is there.
pub(crate) fn write_durably(dir: &Path, name: &str, content: &[u8]) -> Result<(), Error> {
    let path = dir.join(name);
    ebla_durable::replace(&path, content).map_err(Error::io(format!("writing {}", path.display())))
}

fn print_peers(peers: &BTreeMap<u64, String>) -> String {
    let peers: Vec<String> = peers.iter().map(|(id, address)| format!("{id}={address}")).collect();
    peers.join(",")
}

fn print(identity: &Identity) -> String {
    let directories = identity.directories.iter().map(|(id, number)| format!("{id}={number:016x}"));
    let mut text = format!(
        "format {FORMAT}\nid {}\npeers {}\ndirectory {:016x}\ngroup {}\n",
        identity.id,
        print_peers(&identity.peers),
        identity.directory_id,
        directories.collect::<Vec<_>>().join(",")
    );
    if !identity.cluster_id.is_empty() {
        text += &format!("cluster {}\n", identity.cluster_id);
    }
    let crc = crc32fast::hash(text.as_bytes());
    text + &format!("check {crc:08x}\n")
}

/// The identity in `text`; none if it is damaged.
fn parse(text: &str, path: &Path) -> Result<Option<Identity>, Error> {
    let fields: BTreeMap<&str, &str> =
        text.lines().map(|line| line.split_once(' ').unwrap_or((line, ""))).collect();
    match fields.get("format").and_then(|format| format.parse::<u64>().ok()) {
        Some(format) if format > FORMAT => Err(Error::Identity(format!(
            "{} has format {format}, newer than {FORMAT}: use a newer ebla",
            path.display()
        ))),
        Some(_) if is_whole(text) => Ok(read(&fields)),
        None if text.contains("\ndisk_generation = ") => {
            Err(Error::Identity(format!("{} is that of a tablet server: correct --data-dir", path.display())))
        }
        Some(_) | None => Ok(None),
    }
}

/// Whether the last line is the checksum of all before. A file of release 0.1.0 has none.
fn is_whole(text: &str) -> bool {
    match text.rsplit_once("check ") {
        Some((checked, crc)) => crc == format!("{:08x}\n", crc32fast::hash(checked.as_bytes())),
        None => text.lines().count() == FIELDS.len() && text.ends_with('\n'),
    }
}

fn read(fields: &BTreeMap<&str, &str>) -> Option<Identity> {
    let [_, id, peers, directory, group] = FIELDS.map(|name| fields.get(name).copied());
    let pairs = |text: &str| -> Option<Vec<(u64, String)>> {
        let parts = text.split(',').filter(|part| !part.is_empty());
        parts
            .map(|part| {
                let (id, value) = part.split_once('=')?;
                Some((id.parse().ok()?, value.to_owned()))
            })
            .collect()
    };
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    let directories = pairs(group?)?.into_iter().map(|(id, value)| Some((id, number(&value)?)));
    Some(Identity {
        id: id?.parse().ok()?,
        peers: pairs(peers?)?.into_iter().collect(),
        directory_id: number(directory?)?,
        directories: directories.collect::<Option<_>>()?,
        cluster_id: fields.get("cluster").copied().unwrap_or_default().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            id: 2,
            peers: BTreeMap::from([(1, "a:1".to_owned()), (2, "b:2".to_owned())]),
            directory_id: u64::MAX,
            directories: BTreeMap::from([(1, 7), (2, u64::MAX)]),
            cluster_id: String::new(),
        }
    }

    #[test]
    fn survives_the_file() {
        let waiting = Identity { directory_id: 5, ..Identity::default() };
        let joined = Identity { id: 4, cluster_id: "0a".repeat(16), ..identity() };
        for identity in [identity(), waiting, joined] {
            assert_eq!(parse(&print(&identity), Path::new("x")).unwrap(), Some(identity));
        }
    }

    #[test]
    fn a_flipped_bit_is_seen_and_a_file_of_the_first_release_is_read() {
        let text = print(&identity());
        for bit in 0..text.len() * 8 {
            let mut flipped = text.clone().into_bytes();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let parsed = parse(&String::from_utf8_lossy(&flipped), Path::new("x"));
            assert!(matches!(parsed, Ok(None) | Err(_)), "bit {bit}: {parsed:?}");
        }
        let first = text.lines().take(5).map(|line| format!("{line}\n")).collect::<String>();
        assert_eq!(parse(&first, Path::new("x")).unwrap(), Some(identity()));
    }

    #[test]
    fn a_newer_format_and_damage_are_told_apart() {
        let newer = print(&identity()).replace("format 1", "format 2");
        assert!(parse(&newer, Path::new("x")).unwrap_err().to_string().contains("newer"));
        assert_eq!(parse("garbage", Path::new("x")).unwrap(), None);
        let other = parse("format = 2\ndisk_generation = 5\n", Path::new("x")).unwrap_err();
        assert!(other.to_string().contains("tablet server"), "{other}");
    }
}
