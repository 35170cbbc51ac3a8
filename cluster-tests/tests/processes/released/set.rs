//! The folder of a release, and clusters that run on a copy of it.
//!
//! Preloaded libraries make a cluster and its commands independent of the machine. Their clock starts an hour after
//! the set was written, so nothing in it has expired. The ports that the directories store lead to free ones, so
//! several copies of one cluster can run at once and never meet.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::Cli;
use ebla_cluster_tests::cluster::{Node, free_addresses};
use ebla_cluster_tests::preload;
use ebla_kernel::hlc::Hlc;
use ebla_tiers::size;
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;
use tempfile::TempDir;

/// The release whose interface, protos and examples are recorded.
pub const LATEST: &str = "0.5.0";

/// The time from the first writes of a set to the start of a test, on the shifted clock.
const AGE_MS: u64 = 3_600_000;

pub struct Release {
    pub folder: PathBuf,
    /// `expected.json`. That of an older release lacks the parts about later features.
    pub expected: Value,
}

/// `ebla dev` with the keys and backups of a release.
pub struct Opened {
    pub node: Node,
    /// It may do everything.
    pub cli: Cli,
    /// Its access token; empty if the release has none.
    pub token: String,
    /// The address of the S3 port.
    pub s3: String,
    /// It must be dropped after the node.
    pub place: TempDir,
}

pub fn releases() -> Result<Vec<Release>> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(ebla_tiers::crate_dir().join("released"))? {
        let folder = entry?.path();
        if folder.is_dir() {
            let expected = serde_json::from_slice(&fs::read(folder.join("expected.json"))?)?;
            releases.push(Release { folder, expected });
        }
    }
    ensure!(releases.len() >= 5, "a release has lost its folder");
    Ok(releases)
}

/// All releases at full size. Otherwise all but those in `full_size_only`.
pub fn sample(full_size_only: &[&str]) -> Result<Vec<Release>> {
    let mut sample = releases()?;
    sample.retain(|release| size(!full_size_only.iter().any(|name| release.folder.ends_with(name)), true));
    Ok(sample)
}

/// The strings of a list, with `DIR` replaced by `place`.
pub fn words(list: &Value, place: &Path) -> Vec<String> {
    let words = list.as_array().into_iter().flatten().filter_map(Value::as_str);
    words.map(|word| word.replace("DIR", &place.to_string_lossy())).collect()
}

pub fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("{value} is no string"))
}

pub fn borrowed(words: &[String]) -> Vec<&str> {
    words.iter().map(String::as_str).collect()
}

impl Release {
    pub fn named(version: &str) -> Result<Self> {
        let release = releases()?.into_iter().find(|it| it.folder.ends_with(version));
        release.with_context(|| format!("no release {version}"))
    }

    /// The first set has only tables of rows: no access token.
    pub fn is_first(&self) -> bool {
        self.folder.ends_with("0.1.0")
    }

    /// What a set of `make.py --small` has besides tables of rows.
    pub fn relations(&self) -> Option<&Value> {
        self.expected.get("relations")
    }

    /// Whether it has logs, series, a CRDT table and tokens.
    pub fn is_full(&self) -> bool {
        !self.is_first() && self.relations().is_none()
    }

    /// Whether it has wide rows, files, SQL objects and an offline replica. Every full set after 0.2.0 has.
    pub fn has_layers(&self) -> bool {
        self.is_full() && !self.folder.ends_with("0.2.0")
    }

    /// What is expected after `ebla upgrade finalize`, which gives the recorded tables the safe defaults.
    pub fn finalized(&self) -> Self {
        let mut expected = self.expected.clone();
        let states = expected.get_mut("answers").and_then(Value::as_object_mut).into_iter().flatten();
        let answers = states.filter_map(|(_, answers)| answers.as_array_mut()).flatten();
        let lists = answers.filter(|answer| answer[0] == json!(["table", "list"]));
        for table in lists.filter_map(|answer| answer[1].as_array_mut()).flatten() {
            if table["ack"] == "leader" {
                table["ack"] = format!("copies={}", table["min_in_sync"]).into();
            }
            if table["kind"] == "memory" {
                table["policy"] = "strict".into();
            }
        }
        Self { folder: self.folder.clone(), expected }
    }

    pub fn unpack(&self, name: &str, place: &Path) -> Result<()> {
        let archive = self.folder.join(format!("{name}.tar.gz"));
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(&archive).arg("-C").arg(place);
        ensure!(tar.status()?.success(), "cannot unpack {}", archive.display());
        Ok(())
    }

    /// Starts this version on the data directory in an archive.
    pub fn open(&self, archive: &str) -> Result<Opened> {
        let place = self.keys_and_backups()?;
        self.unpack(archive, place.path())?;
        let data = place.path().join("data");
        let plan: Value = serde_json::from_slice(&fs::read(data.join("dev.json"))?)?;
        let addresses = [words(&plan["masters"], &data), words(&plan["servers"], &data)].concat();
        let master = addresses.first().context("the plan names no master")?;
        self.start(place, master, &addresses)
    }

    /// Starts an empty cluster.
    pub fn new_cluster(&self) -> Result<Opened> {
        self.start(self.keys_and_backups()?, &free_addresses(1)[0], &[])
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

    /// The environment of a cluster and its commands. Each of the `stored` addresses gets a free port.
    fn environment(&self, place: &Path, stored: &[String]) -> Result<Vec<(&'static str, String)>> {
        let written = Hlc(text(&self.expected["past"]["at"])?.parse()?);
        let now_ms = i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
        let (shift, key) = (place.join("clock-shift"), place.join("backup.key"));
        fs::write(&shift, (i64::try_from(written.ms() + AGE_MS)? - now_ms).to_ne_bytes())?;
        let moves = stored.iter().map(|address| format!("{address}={} ", free_address(stored)));
        let ((variable, clock), (_, ports)) =
            (preload::build("shift_clock", place)?, preload::build("move_ports", place)?);
        let mut environment = vec![
            (variable, format!("{clock} {ports}")),
            ("CLOCK_SHIFT_FILE", shift.display().to_string()),
            ("MOVED_PORTS", moves.collect()),
        ];
        environment.extend(key.exists().then(|| ("EBLA_BACKUP_KEY_FILE", key.display().to_string())));
        Ok(environment)
    }

    fn start(&self, place: TempDir, master: &str, stored: &[String]) -> Result<Opened> {
        let (flags, s3) = (words(&self.expected["flags"], place.path()), free_address(stored));
        let node = Node::dev(place.path(), master, &borrowed(&flags));
        let mut node = node.on_directory(&place.path().join("data")).with_pages(&free_address(stored));
        node.add_flags(&["--s3", &s3]);
        if self.is_first() {
            // An open cluster creates no tokens.
            node.add_flags(&["--auth", "optional"]);
        }
        node.environment = self.environment(place.path(), stored)?;
        node.start()?;
        node.wait_for_ready_line()?;
        let (mut cli, mut token) = (node.cli(), String::new());
        if !self.is_first() {
            token = fs::read_to_string(node.data_dir.join("admin.token"))?.trim().to_owned();
            cli = cli.with_environment(&[("EBLA_TOKEN", token.clone())]);
        }
        Ok(Opened { node, cli, token, s3, place })
    }
}

impl Opened {
    pub fn restart(&mut self) -> Result<()> {
        self.node.process().stop()?;
        self.node.start()?;
        self.node.wait_for_ready_line()
    }

    /// The URL of the HTTP port.
    pub fn url(&self) -> String {
        format!("http://{}", self.node.pages.as_deref().unwrap_or_default())
    }

    /// A path in the temporary directory, as an argument of a command.
    pub fn path(&self, name: &str) -> String {
        self.place.path().join(name).display().to_string()
    }

    /// The URL of a chain of backups: `plain`, `encrypted` or `timeline`.
    pub fn backups(&self, chain: &str) -> String {
        format!("file://{}/backup/{chain}", self.place.path().display())
    }
}

/// A free address that is none of the `stored` ones.
fn free_address(stored: &[String]) -> String {
    let address = free_addresses(1).remove(0);
    if stored.contains(&address) { free_address(stored) } else { address }
}
