//! The identity of a data directory, and its lock: one process uses it at a time.
//!
//! The text file `IDENTITY` names the server; it is replaced as a whole and synced. The process locks
//! the file `LOCK` while it lives. A new directory gets a new disk generation, and its server id with
//! the first registration. It never inherits a server id from an address.
//!
//! The directory also records the runs that used it, so that the masters can tell it from a copy of it
//! (`kernel::meta::Runs`). A run is recorded before it registers, and again afterwards.
//!
//! It also says how far log, registry and store were durable (`marks.rs`).

use crate::host::durable_file;
use crate::limits::IDENTITY_BYTES_MAX;
use crate::storage::access::AUDIT_DIR;
use crate::storage::registry_copy::COPY;
use crate::storage::store::manifests::Manifests;
use ebla_kernel::ids::{DiskGeneration, ServerId};
use ebla_kernel::meta::Runs;
use ebla_logfiles::Reach;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// Version of the layout of a data directory.
pub const IDENTITY_FORMAT: u32 = 2;

const IDENTITY: &str = "IDENTITY";
const LOCK: &str = "LOCK";

/// What release 0.1.0 does not know. It is out of date when that release ran last, and a start without it
/// looks for itself.
const NEW_SINCE_0_1: [&str; 3] = ["data/LEFTOVERS", "data/DAMAGED", COPY];

/// How far log, registry and store were durable. Older versions noted nothing, which is the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Reached {
    /// The end of a synced batch of the log.
    pub log: Reach,
    /// How many changes the registry had.
    pub registry: u64,
    /// The ends of the manifests at the last flush.
    pub store: Manifests,
}

impl Reached {
    /// The further place of each.
    #[must_use]
    pub fn furthest(self, other: Self) -> Self {
        Self {
            log: self.log.max(other.log),
            registry: self.registry.max(other.registry),
            store: self.store.furthest(other.store),
        }
    }
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process has it.
    #[error(
        "data directory {dir} is in use{holder}: stop that process or give another --data-dir",
        dir = .dir.display()
    )]
    InUse {
        /// The directory.
        dir: PathBuf,
        /// What its lock file says of the holder.
        holder: String,
    },
    /// A newer version wrote it.
    #[error("data directory {dir} has format {found}, this ebla knows {IDENTITY_FORMAT}: use a newer ebla",
        dir = .dir.display())]
    NewerFormat {
        /// The directory.
        dir: PathBuf,
        /// Its format.
        found: u32,
    },
    /// The identity file is not one.
    #[error("{path} is not an identity file ({what}): restore it, or move the directory away and start empty",
        path = .path.display())]
    Garbage {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// A master has the directory.
    #[error("data directory {dir} belongs to a master: correct --data-dir", dir = .dir.display())]
    OfMaster {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory holds data but no identity.
    #[error("data directory {dir} holds {found} but no IDENTITY: restore that file, or give an empty directory",
        dir = .dir.display())]
    Missing {
        /// The directory.
        dir: PathBuf,
        /// A name that was found in it.
        found: String,
    },
    /// The server was registered as another one.
    #[error(
        "data directory {dir} belongs to server {server} of cluster {cluster}: give the directory of this cluster",
        dir = .dir.display()
    )]
    Belongs {
        /// The directory.
        dir: PathBuf,
        /// The cluster that it belongs to.
        cluster: String,
        /// The server that it is.
        server: ServerId,
    },
    /// The file system refused.
    #[error("cannot {tried} in data directory {dir}", dir = .dir.display())]
    Io {
        /// The directory.
        dir: PathBuf,
        /// What was tried.
        tried: &'static str,
        /// What it said.
        source: io::Error,
    },
}

/// Whom metadata took this directory for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registered {
    /// The cluster.
    pub cluster_id: String,
    /// The server.
    pub server_id: ServerId,
}

/// The identity of a data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Names the content of the directory.
    pub disk_generation: DiskGeneration,
    /// Which start this is. A start counts if it follows a run that was registered.
    pub starts: u64,
    /// The runs that it has seen.
    pub runs: Runs,
    /// Who it is; none before the first registration.
    pub registered: Option<Registered>,
    /// What log and registry must still have.
    pub reached: Reached,
    /// The first file that the log must still have; 0 while it may be purged.
    pub log_first_file: u64,
    /// Why the stores are not to be used as they are.
    pub verdict: Option<Verdict>,
}

impl Identity {
    /// The identity of a new directory.
    fn new() -> Self {
        Self {
            disk_generation: new_generation(),
            starts: 1,
            runs: Runs::default(),
            registered: None,
            reached: Reached::default(),
            log_first_file: 0,
            verdict: None,
        }
    }
}

/// Why nothing of a directory is used until its stores are new ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Log or registry lacked something that others had seen of them.
    Incomplete,
    /// An operator has discarded the copies: the server is to register as a new one.
    Discarded,
}

impl Verdict {
    const ALL: [(Self, &'static str); 2] = [(Self::Incomplete, "incomplete"), (Self::Discarded, "discarded")];

    fn name(self) -> &'static str {
        Self::ALL.iter().find(|(verdict, _)| *verdict == self).map_or("", |(_, name)| name)
    }
}

/// A data directory that this process holds.
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    /// Whether this run found it empty.
    was_empty: bool,
    _lock: File,
}

impl DataDir {
    /// Takes the directory `path`, creating it if there is none, reads or creates its identity,
    /// and counts the start; durable on return.
    ///
    /// # Errors
    /// `InUse`, `NewerFormat`, `Garbage`, `Missing` or `Io`; nothing was changed in it.
    pub fn open(path: &Path) -> Result<Self, IdentityError> {
        let io_error = |tried| move |source| IdentityError::Io { dir: path.into(), tried, source };
        fs::create_dir_all(path).map_err(io_error("create directories"))?;
        let lock = lock(path)?;
        let text = read_identity(&path.join(IDENTITY)).map_err(io_error("read IDENTITY"))?;
        let was_empty = text.is_none();
        let identity = match text {
            Some(text) => {
                let identity = parse(path, &text)?;
                if !has_checksum(&text) {
                    forget_new_files(path).map_err(io_error("remove outdated files"))?;
                }
                identity
            }
            None => {
                refuse_data_without_identity(path)?;
                Identity::new()
            }
        };
        ebla_durable::create_private_dir(path).map_err(io_error("make it private"))?;
        let follows = u64::from(!identity.runs.registered.is_empty());
        let identity = Identity { starts: identity.starts.saturating_add(follows), ..identity };
        write(path, &identity)?;
        Ok(Self { path: path.into(), identity, was_empty, _lock: lock })
    }

    /// The directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Who it is.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether this run found it empty, and has not registered: it holds no rows.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.was_empty && self.identity.registered.is_none()
    }

    /// Empties an unused directory whose server has stopped. The identity goes last, because a directory with
    /// files and no identity is refused.
    pub fn discard(&self) {
        let empty = || -> io::Result<()> {
            for entry in fs::read_dir(&self.path)? {
                let entry = entry?;
                if ![LOCK, IDENTITY, "lost+found"].iter().any(|kept| entry.file_name() == *kept) {
                    let path = entry.path();
                    if entry.file_type()?.is_dir() {
                        fs::remove_dir_all(path)
                    } else {
                        fs::remove_file(path)
                    }?;
                }
            }
            fs::remove_file(self.path.join(IDENTITY))
        };
        if self.is_unused()
            && let Err(error) = empty()
        {
            tracing::warn!(%error, dir = %self.path.display(), "empty this directory before the next start");
        }
    }

    /// Notes that the process with the random number `run` asks to be registered; durable on return.
    ///
    /// # Errors
    /// `Io`.
    pub fn begin_run(&mut self, run: u64) -> Result<(), IdentityError> {
        let mut identity = self.identity.clone();
        identity.runs.begin(run);
        self.replace(identity)
    }

    /// Notes that `run` is registered, as whom, and as which start; durable on return. The masters may have
    /// counted more starts.
    ///
    /// # Errors
    /// `Belongs` when it was registered as another one, `Io`.
    pub fn register(&mut self, registered: Registered, run: u64, starts: u64) -> Result<(), IdentityError> {
        if let Some(known) = self.identity.registered.as_ref().filter(|known| **known != registered) {
            return Err(IdentityError::Belongs {
                dir: self.path.clone(),
                cluster: known.cluster_id.clone(),
                server: known.server_id,
            });
        }
        let mut identity = Identity { registered: Some(registered), ..self.identity.clone() };
        identity.runs.registered(run);
        identity.starts = identity.starts.max(starts);
        self.replace(identity)
    }

    /// Notes how far log and registry are durable; durable on return. What was noted before stays if it
    /// is further.
    ///
    /// # Errors
    /// `Io`.
    pub fn reach(&mut self, reached: Reached) -> Result<(), IdentityError> {
        let reached = self.identity.reached.furthest(reached);
        self.replace(Identity { reached, ..self.identity.clone() })
    }

    /// Notes the first file of the log, 0 before it may go; durable on return.
    ///
    /// # Errors
    /// `Io`.
    pub fn begin_log_with(&mut self, log_first_file: u64) -> Result<(), IdentityError> {
        self.replace(Identity { log_first_file, ..self.identity.clone() })
    }

    /// Notes that the stores are not to be used as they are; durable on return.
    ///
    /// # Errors
    /// `Io`.
    pub fn judge(&mut self, verdict: Verdict) -> Result<(), IdentityError> {
        self.replace(Identity { verdict: Some(verdict), ..self.identity.clone() })
    }

    /// Forgets how far log and registry must reach: their present ends are enough. Durable on return.
    ///
    /// # Errors
    /// `Io`.
    pub fn accept_loss(&mut self) -> Result<(), IdentityError> {
        let (reached, verdict) = (Reached::default(), None);
        self.replace(Identity { reached, verdict, ..self.identity.clone() })
    }

    /// Notes that the stores in the directory are new ones: the copies that were there are lost. If they were
    /// discarded, the directory is that of a new server. Durable on return.
    ///
    /// # Errors
    /// `Io`.
    pub fn renew(&mut self) -> Result<(), IdentityError> {
        let new = Identity::new();
        self.replace(match self.identity.verdict {
            Some(Verdict::Discarded) => new,
            Some(Verdict::Incomplete) | None => {
                let Identity { starts, runs, registered, .. } = self.identity.clone();
                Identity { starts, runs, registered, ..new }
            }
        })
    }

    fn replace(&mut self, identity: Identity) -> Result<(), IdentityError> {
        if self.identity != identity {
            write(&self.path, &identity)?;
            self.identity = identity;
        }
        Ok(())
    }
}

fn lock(dir: &Path) -> Result<File, IdentityError> {
    let io_error = |source| IdentityError::Io { dir: dir.into(), tried: "take the lock", source };
    let path = dir.join(LOCK);
    let mut file =
        File::options().read(true).write(true).create(true).truncate(false).open(&path).map_err(io_error)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            // Who holds it is only for the message.
            let holder = match file.take(32).read_to_string(&mut pid) {
                Ok(1..) => format!(" by process {}", pid.trim()),
                Ok(0) | Err(_) => String::new(),
            };
            return Err(IdentityError::InUse { dir: dir.into(), holder });
        }
        Err(TryLockError::Error(source)) => return Err(io_error(source)),
    }
    file.set_len(0).map_err(io_error)?;
    writeln!(file, "{}", std::process::id()).map_err(io_error)?;
    Ok(file)
}

fn read_identity(path: &Path) -> io::Result<Option<String>> {
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut bytes = Vec::new();
    file.take(IDENTITY_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Removes files that the last release here has not kept up to date; durable on return.
fn forget_new_files(dir: &Path) -> io::Result<()> {
    for name in NEW_SINCE_0_1 {
        let path = dir.join(name);
        let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
        match removed {
            Ok(()) => File::open(path.parent().unwrap_or(dir))?.sync_all()?,
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// An empty directory may become a server; one with data has lost who it was.
fn refuse_data_without_identity(dir: &Path) -> Result<(), IdentityError> {
    let io_error = |source| IdentityError::Io { dir: dir.into(), tried: "list it", source };
    for entry in fs::read_dir(dir).map_err(io_error)? {
        let name = entry.map_err(io_error)?.file_name();
        let is_ours = name == LOCK || name == AUDIT_DIR || name == "IDENTITY.new" || name == "lost+found";
        if !is_ours {
            return Err(IdentityError::Missing {
                dir: dir.into(),
                found: name.to_string_lossy().into_owned(),
            });
        }
    }
    Ok(())
}

fn new_generation() -> DiskGeneration {
    // The random half of a version 7 UUID; its variant bits keep it from being 0.
    DiskGeneration(uuid::Uuid::now_v7().as_u64_pair().1)
}

fn write(dir: &Path, identity: &Identity) -> Result<(), IdentityError> {
    let written = durable_file::replace(&dir.join(IDENTITY), render(identity).as_bytes());
    written.map_err(|source| IdentityError::Io { dir: dir.into(), tried: "write IDENTITY", source })
}

fn render(identity: &Identity) -> String {
    let Identity { disk_generation, starts, runs, registered, reached, log_first_file, verdict } = identity;
    let mut text =
        format!("format = {IDENTITY_FORMAT}\ndisk_generation = {}\nstarts = {starts}\n", disk_generation.0);
    if let Some(Registered { cluster_id, server_id }) = registered {
        text += &format!("cluster_id = {cluster_id}\nserver_id = {}\n", server_id.0);
    }
    for (name, runs) in [("registered_runs", &runs.registered), ("tried_runs", &runs.tried)] {
        let runs: Vec<String> = runs.iter().map(u64::to_string).collect();
        text += &format!("{name} = {}\n", runs.join(","));
    }
    let Reached { log, registry, store } = reached;
    text += &format!("log_file = {}\nlog_bytes = {}\nregistry_changes = {registry}\n", log.file, log.bytes);
    text += &format!("log_first_file = {log_first_file}\n");
    for (name, Reach { file, bytes }) in [("rows", store.rows), ("large", store.large)] {
        text += &format!("{name}_manifest = {file}\n{name}_manifest_bytes = {bytes}\n");
    }
    if let Some(verdict) = verdict {
        text += &format!("verdict = {}\n", verdict.name());
    }
    let crc = crc32fast::hash(text.as_bytes());
    text + &format!("check = {crc:08x}\n")
}

fn parse(dir: &Path, text: &str) -> Result<Identity, IdentityError> {
    let garbage = |what: &str| IdentityError::Garbage { path: dir.join(IDENTITY), what: what.into() };
    let field = |name: &str| {
        let mut lines = text.lines().filter_map(|line| line.split_once(" = "));
        lines.find(|(key, _)| *key == name).map(|(_, value)| value)
    };
    let number = |name: &str| match field(name) {
        Some(value) => {
            value.parse::<u64>().map(Some).map_err(|_| garbage(&format!("{name} is not a number")))
        }
        None => Ok(None),
    };
    let format = number("format")?.ok_or_else(|| match text.contains("\npeers ") {
        true => IdentityError::OfMaster { dir: dir.into() },
        false => garbage("no format"),
    })?;
    let format = u32::try_from(format).unwrap_or(u32::MAX);
    if format > IDENTITY_FORMAT {
        return Err(IdentityError::NewerFormat { dir: dir.into(), found: format });
    }
    if !is_whole(text) {
        return Err(garbage("its checksum does not match"));
    }
    let generation = number("disk_generation")?.ok_or_else(|| garbage("no disk_generation"))?;
    let starts = number("starts")?.ok_or_else(|| garbage("no starts"))?;
    let registered = match (field("cluster_id"), number("server_id")?) {
        (Some(cluster_id), Some(server_id)) => {
            Some(Registered { cluster_id: cluster_id.into(), server_id: ServerId(server_id) })
        }
        (None, None) => None,
        (Some(_), None) => return Err(garbage("no server_id")),
        (None, Some(_)) => return Err(garbage("no cluster_id")),
    };
    let runs = |name: &str| {
        let runs = field(name).unwrap_or_default().split(',').filter(|run| !run.is_empty()).map(str::parse);
        runs.collect::<Result<Vec<u64>, _>>().map_err(|_| garbage(&format!("{name} are not numbers")))
    };
    // Release 0.1.0 counted every start and kept no runs. This start is the last one counted so.
    let starts = if field("tried_runs").is_some() { starts } else { starts.saturating_add(1) };
    let runs = Runs { registered: runs("registered_runs")?, tried: runs("tried_runs")? };
    // Older versions kept none of these.
    let reach = |name: &str| number(name).map(Option::unwrap_or_default);
    let log = Reach { file: reach("log_file")?, bytes: reach("log_bytes")? };
    let rows = Reach { file: reach("rows_manifest")?, bytes: reach("rows_manifest_bytes")? };
    let large = Reach { file: reach("large_manifest")?, bytes: reach("large_manifest_bytes")? };
    let reached = Reached { log, registry: reach("registry_changes")?, store: Manifests { rows, large } };
    let (disk_generation, log_first_file) = (DiskGeneration(generation), reach("log_first_file")?);
    let verdict = match field("verdict") {
        Some(text) => {
            let known = Verdict::ALL.iter().find(|(_, name)| *name == text);
            Some(known.ok_or_else(|| garbage("an unknown verdict"))?.0)
        }
        None => None,
    };
    Ok(Identity { disk_generation, starts, runs, registered, reached, log_first_file, verdict })
}

/// Whether another release than 0.1.0 wrote the file.
fn has_checksum(text: &str) -> bool {
    text.contains("\ncheck = ")
}

/// Whether the last line is the checksum of all before. A file of release 0.1.0 has none, and
/// nothing but what that release knew.
fn is_whole(text: &str) -> bool {
    const FIRST_RELEASE: [&str; 5] = ["format", "disk_generation", "starts", "cluster_id", "server_id"];
    match text.rsplit_once("check = ") {
        Some((checked, crc)) => crc == format!("{:08x}\n", crc32fast::hash(checked.as_bytes())),
        None => text.lines().all(|line| FIRST_RELEASE.iter().any(|key| line.starts_with(key))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registered() -> Registered {
        Registered { cluster_id: "0198-aa".into(), server_id: ServerId(3) }
    }

    #[test]
    fn a_directory_keeps_who_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = DataDir::open(&dir.path().join("new/deep")).unwrap();
        assert_eq!(first.identity().registered, None);
        first.begin_run(50).unwrap();
        first.register(registered(), 50, 1).unwrap();
        first.register(registered(), 50, 1).unwrap();
        let other = Registered { server_id: ServerId(4), ..registered() };
        assert!(matches!(first.register(other, 50, 1), Err(IdentityError::Belongs { .. })));
        let (path, identity) = (first.path().to_owned(), first.identity().clone());
        assert_eq!(identity.starts, 1);
        drop(first);
        let again = DataDir::open(&path).unwrap();
        assert_eq!(*again.identity(), Identity { starts: 2, ..identity });
        assert_eq!(again.identity().registered, Some(registered()));
        assert_eq!(again.identity().runs, Runs { registered: vec![50], tried: vec![] });
    }

    #[test]
    fn the_directory_of_a_master_is_known() {
        let error = parse(Path::new("d"), "format 1\nid 2\npeers 2=a:1\n").unwrap_err();
        assert!(matches!(error, IdentityError::OfMaster { .. }), "{error}");
    }

    #[test]
    fn runs_are_kept_until_one_is_registered_and_count_as_one_start() {
        let dir = tempfile::tempdir().unwrap();
        for run in 1..=3 {
            let mut opened = DataDir::open(dir.path()).unwrap();
            opened.begin_run(run).unwrap();
            opened.begin_run(run).unwrap();
        }
        let mut opened = DataDir::open(dir.path()).unwrap();
        let runs = Runs { registered: vec![], tried: vec![1, 2, 3] };
        assert_eq!((opened.identity().starts, &opened.identity().runs), (1, &runs));
        opened.register(registered(), 3, 1).unwrap();
        drop(opened);
        assert_eq!(DataDir::open(dir.path()).unwrap().identity().starts, 2);
    }

    #[test]
    fn a_directory_of_the_first_release_is_counted_once_more() {
        let dir = tempfile::tempdir().unwrap();
        let text = "format = 2\ndisk_generation = 5\nstarts = 7\ncluster_id = 0198-aa\nserver_id = 3\n";
        fs::write(dir.path().join(IDENTITY), text).unwrap();
        for _ in 0..3 {
            let opened = DataDir::open(dir.path()).unwrap();
            assert_eq!((opened.identity().starts, &opened.identity().runs), (8, &Runs::default()));
            assert_eq!(opened.identity().registered, Some(registered()));
        }
    }

    #[test]
    fn notes_that_the_first_release_has_not_kept_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        drop(DataDir::open(dir.path()).unwrap());
        let notes = NEW_SINCE_0_1.map(|name| dir.path().join(name));
        fs::create_dir(dir.path().join("data")).unwrap();
        notes.iter().for_each(|notes| fs::write(notes, "notes").unwrap());
        drop(DataDir::open(dir.path()).unwrap());
        assert!(notes.iter().all(|notes| notes.exists()));
        let first_release = "format = 2\ndisk_generation = 5\nstarts = 7\n";
        fs::write(dir.path().join(IDENTITY), first_release).unwrap();
        drop(DataDir::open(dir.path()).unwrap());
        assert!(!notes.iter().any(|notes| notes.exists()));
    }

    #[test]
    fn a_flipped_bit_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let mut opened = DataDir::open(dir.path()).unwrap();
        opened.register(registered(), 9, 1).unwrap();
        opened.begin_run(10).unwrap();
        opened.judge(Verdict::Incomplete).unwrap();
        drop(opened);
        let whole = fs::read(dir.path().join(IDENTITY)).unwrap();
        for bit in 0..whole.len() * 8 {
            let mut flipped = whole.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let parsed = parse(dir.path(), &String::from_utf8_lossy(&flipped));
            assert!(parsed.is_err(), "bit {bit}: {parsed:?}");
        }
    }

    #[test]
    fn a_directory_is_held_once() {
        let dir = tempfile::tempdir().unwrap();
        let first = DataDir::open(dir.path()).unwrap();
        let Err(IdentityError::InUse { holder, .. }) = DataDir::open(dir.path()).map(drop) else {
            panic!("two have it")
        };
        assert!(holder.contains(&std::process::id().to_string()), "{holder}");
        drop(first);
        DataDir::open(dir.path()).unwrap();
    }

    #[test]
    fn what_cannot_be_understood_is_refused_and_kept() {
        for (text, is_newer) in [
            ("", false),
            ("\u{0}\u{1}garbage", false),
            ("format = 1\n", false),
            ("format = 1\ndisk_generation = x\n", false),
            ("format = 2\ndisk_generation = 5\n", false),
            ("format = 2\ndisk_generation = 5\nstarts = 3\nserver_id = 1\n", false),
            ("format = 2\ndisk_generation = 5\nstarts = 3\ncluster_id = c\n", false),
            ("format = 3\nsomething = new\n", true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(IDENTITY), text).unwrap();
            match DataDir::open(dir.path()).map(drop) {
                Err(IdentityError::NewerFormat { found: 3, .. }) => assert!(is_newer, "{text:?}"),
                Err(IdentityError::Garbage { .. }) => assert!(!is_newer, "{text:?}"),
                other => panic!("{text:?} gave {other:?}"),
            }
            assert_eq!(fs::read_to_string(dir.path().join(IDENTITY)).unwrap(), text);
        }
    }

    #[test]
    fn data_without_an_identity_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("oplog")).unwrap();
        let shared: fs::Permissions = std::os::unix::fs::PermissionsExt::from_mode(0o40755);
        fs::set_permissions(dir.path(), shared.clone()).unwrap();
        assert!(matches!(DataDir::open(dir.path()).map(drop), Err(IdentityError::Missing { .. })));
        assert_eq!(fs::metadata(dir.path()).unwrap().permissions(), shared);
        assert!(!dir.path().join(IDENTITY).exists());
    }

    #[test]
    fn the_documented_file_is_what_is_written() {
        let identity = Identity {
            disk_generation: DiskGeneration(9_302_938_402_938),
            starts: 7,
            runs: Runs { registered: vec![461_168_601, 842_738_790], tried: vec![730_584_300] },
            registered: Some(registered()),
            reached: Reached {
                log: Reach { file: 3, bytes: 48_213 },
                registry: 912,
                store: Manifests { rows: Reach { file: 41, bytes: 1_870 }, large: Reach::default() },
            },
            log_first_file: 2,
            verdict: None,
        };
        assert!(crate::documented::page().contains(&render(&identity)));
    }
}
