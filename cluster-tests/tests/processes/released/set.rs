//! The folder of a release, and clusters that run on a copy of it.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::Cli;
use ebla_cluster_tests::cluster::{Dev, Node, eventually, free_addresses};
use serde_json::Value;
use std::fs::{self, File, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

/// How long another program may keep a port of a release.
const PORTS_WAIT_MAX: Duration = Duration::from_secs(120);

pub struct Release {
    pub folder: PathBuf,
    /// `expected.json`. That of 0.1.0 lacks the parts about later features.
    pub expected: Value,
}

/// `ebla dev` with the keys and backups of a release.
pub struct Opened {
    pub node: Node,
    /// It may do everything.
    pub cli: Cli,
    /// Its access token; empty if the release has none.
    pub token: String,
    pub place: TempDir,
    /// The lock on the ports, or the directory of a new cluster. It must be dropped after the node.
    _held: (Option<File>, Option<TempDir>),
}

pub fn releases() -> Result<Vec<Release>> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("released"))? {
        let folder = entry?.path();
        if folder.is_dir() {
            let expected = serde_json::from_slice(&fs::read(folder.join("expected.json"))?)?;
            releases.push(Release { folder, expected });
        }
    }
    ensure!(releases.len() >= 2, "a release has lost its folder");
    Ok(releases)
}

/// The strings of a list, with `DIR` replaced by `place`.
pub fn words(list: &Value, place: &Path) -> Vec<String> {
    let words = list.as_array().into_iter().flatten().filter_map(Value::as_str);
    words.map(|word| word.replace("DIR", &place.to_string_lossy())).collect()
}

pub fn borrowed(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

impl Release {
    /// Whether it has more than tables of rows. Every set after 0.1.0 has.
    pub fn is_full(&self) -> bool {
        !self.folder.ends_with("0.1.0")
    }

    pub fn unpack(&self, name: &str, place: &Path) -> Result<()> {
        let archive = self.folder.join(format!("{name}.tar.gz"));
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(&archive).arg("-C").arg(place);
        ensure!(tar.status()?.success(), "cannot unpack {}", archive.display());
        Ok(())
    }

    /// Starts this version on the data directory in an archive.
    ///
    /// It runs at the ports of the release, one copy at a time. The directories store these addresses, and a
    /// copy at other ports could join another copy of the same cluster.
    pub fn open(&self, archive: &str) -> Result<Opened> {
        let place = self.keys_and_backups()?;
        self.unpack(archive, place.path())?;
        let data = place.path().join("data");
        let plan: Value = serde_json::from_slice(&fs::read(data.join("dev.json"))?)?;
        let addresses = [words(&plan["masters"], &data), words(&plan["servers"], &data)].concat();
        let lock = File::open(self.folder.join("expected.json"))?;
        lock.lock()?;
        let are_free = || addresses.iter().all(|address| TcpListener::bind(address).is_ok());
        eventually(&format!("{addresses:?} are free"), PORTS_WAIT_MAX, are_free)?;

        let flags = words(&self.expected["flags"], place.path());
        let master = addresses.first().context("the plan names no master")?;
        let node = Node::dev(place.path(), master, &borrowed(&flags)).on_directory(&data);
        let mut node = node.with_pages(&free_addresses(1)[0]);
        node.environment = environment(place.path());
        node.start()?;
        node.wait_for_ready_line()?;
        self.opened(node, place, (Some(lock), None))
    }

    /// Starts an empty cluster.
    pub fn new_cluster(&self) -> Result<Opened> {
        let place = self.keys_and_backups()?;
        let flags = words(&self.expected["flags"], place.path());
        let dev = Dev::start_in(&environment(place.path()), &borrowed(&flags))?;
        self.opened(dev.node, place, (None, Some(dev.place)))
    }

    fn keys_and_backups(&self) -> Result<TempDir> {
        let place = tempfile::tempdir()?;
        self.unpack("backup", place.path())?;
        for (name, key) in self.expected["keys"].as_object().into_iter().flatten() {
            let path = place.path().join(name);
            fs::write(&path, key.as_str().context("a key is text")?)?;
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
        }
        Ok(place)
    }

    fn opened(&self, node: Node, place: TempDir, held: (Option<File>, Option<TempDir>)) -> Result<Opened> {
        let (mut cli, mut token) = (node.cli(), String::new());
        if self.is_full() {
            token = fs::read_to_string(node.data_dir.join("admin.token"))?.trim().to_owned();
            cli = cli.with_environment(&[("EBLA_TOKEN", token.clone())]);
        }
        Ok(Opened { node, cli, token, place, _held: held })
    }
}

impl Opened {
    /// The URL of a chain of backups: `plain` or `encrypted`.
    pub fn backups(&self, chain: &str) -> String {
        format!("file://{}/backup/{chain}", self.place.path().display())
    }
}

fn environment(place: &Path) -> Vec<(&'static str, String)> {
    let key = Some(place.join("backup.key")).filter(|key| key.exists());
    key.map(|key| ("EBLA_BACKUP_KEY_FILE", key.to_string_lossy().into_owned())).into_iter().collect()
}
