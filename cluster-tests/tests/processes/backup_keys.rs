//! A change of the backup key, and what `ebla backup list` calls complete.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Dev, eventually};
use ebla_tiers::DEADLINE;
use serde_json::Value as Json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const OLD: &str = "0101010101010101010101010101010101010101010101010101010101010101";
const NEW: &str = "0202020202020202020202020202020202020202020202020202020202020202";

/// A cluster with the old key in a file.
struct Keyed {
    cluster: Dev,
    cli: Cli,
    file: PathBuf,
}

impl Keyed {
    fn start(dir: &Path) -> Result<Self> {
        let file = dir.join("backup.key");
        fs::write(&file, OLD)?;
        let cluster =
            Dev::start_in(&[("EBLA_BACKUP_KEY_FILE", file.display().to_string())], &["--servers", "1"])?;
        Ok(Self { cli: cluster.node.cli(), cluster, file })
    }

    /// Replaces the file in one step.
    fn use_keys(&self, keys: &[&str]) -> Result<()> {
        let next = self.file.with_extension("next");
        fs::write(&next, keys.join("\n"))?;
        Ok(fs::rename(next, &self.file)?)
    }

    fn ok(&self, args: &[&str]) {
        let _ = self.cli.run(args).expect(exit::OK);
    }

    fn list(&self, to: &str) -> Vec<Json> {
        self.cli.list(&["backup", "list", "--to", to]).unwrap_or_default()
    }

    fn states(&self, to: &str) -> Vec<Json> {
        self.list(to).iter().map(|backup| backup["state"].clone()).collect()
    }
}

fn id(backup: &Json) -> Result<&str> {
    backup["id"].as_str().context("a backup has an id")
}

#[test]
fn a_new_key_begins_a_new_chain() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (keyed, to) = (Keyed::start(dir.path())?, url(&dir.path().join("target")));
    keyed.ok(&["table", "create", "t"]);
    keyed.ok(&["set", "t", "a", "1"]);
    keyed.ok(&["backup", "schedule", "set", "--to", &to, "--every", "3s", "--keep", "100", "--encrypt"]);
    eventually("the first backup", DEADLINE, || !keyed.list(&to).is_empty())?;
    keyed.use_keys(&[NEW, OLD])?;
    let first = keyed.list(&to).remove(0);
    let has_new_key = |backup: &Json| backup["key_ids"] != first["key_ids"];
    eventually("a backup with the new key", DEADLINE, || keyed.list(&to).iter().any(has_new_key))?;
    keyed.ok(&["backup", "schedule", "remove", "--to", &to]);
    let listed = keyed.list(&to);
    let new = listed.iter().find(|backup| has_new_key(backup)).context("it was listed")?;
    ensure!(new["kind"] == "full", "{new}");

    let add = ["backup", "create", "--to", &to, "--encrypt", "--incremental-from", id(&first)?];
    let _ = keyed.cli.run(&add).expect(exit::USAGE).saying(&["key", "full backup"]);
    keyed.ok(&["backup", "verify", "--from", &to]);
    keyed.ok(&["backup", "restore", "--from", &to, "--id", id(&first)?, "--table", "t", "--as", "old"]);
    let by_variable = Cli::new(&keyed.cluster.node.address)
        .with_environment(&[("EBLA_BACKUP_KEY", format!("{OLD},{NEW}"))]);
    let _ = by_variable.run(&["backup", "verify", "--from", &to]).expect(exit::OK);
    keyed.use_keys(&[NEW])?;
    keyed.ok(&["backup", "restore", "--from", &to, "--table", "t", "--as", "new"]);
    ensure!(["old", "new"].iter().all(|table| keyed.cli.json(&["get", table, "a"])["value"] == "1"));
    let _ = keyed.cli.run(&["backup", "list", "--to", &to]).expect(exit::OK).saying(&["another key"]);
    Ok(())
}

/// The archive has a full backup with the old key and an incremental one with the new key. As in release
/// 0.2.0, the manifests do not name the leader zone `west` of the table.
#[test]
fn an_older_chain_with_two_keys_is_restored_with_both() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let archive = ebla_tiers::crate_dir().join("tests/data/backup-two-keys.tar.gz");
    let target = dir.path().join("target");
    let tar =
        Command::new("tar").args(["--no-same-owner", "-xzf"]).arg(archive).arg("-C").arg(dir.path()).status();
    ensure!(tar?.success(), "cannot unpack the archive");
    let (keyed, to) = (Keyed::start(dir.path())?, url(&target));
    let restore = ["backup", "restore", "--from", &to];
    for key in [OLD, NEW] {
        keyed.use_keys(&[key])?;
        ensure!(keyed.states(&to) == ["complete", "key missing"], "{:?}", keyed.list(&to));
        let _ = keyed.cli.run(&restore).expect(exit::FAILED).saying(&["add that key"]);
    }
    keyed.use_keys(&[NEW, OLD])?;
    ensure!(keyed.states(&to) == ["complete", "complete"], "{:?}", keyed.list(&to));
    keyed.ok(&["backup", "verify", "--from", &to]);
    let _ =
        keyed.cli.run(&restore).expect(exit::OK).saying(&["is from cluster", "no server in this cluster"]);
    ensure!(
        keyed.cli.json(&["get", "t", "a"])["value"] == "1"
            && keyed.cli.json(&["get", "t", "b"])["value"] == "2"
    );
    ensure!(keyed.cli.json(&["table", "describe", "t"])["leader_zone"] == "west");

    // The child of a backup that lacks a file cannot be restored either.
    let data = target.join("backups").join(id(&keyed.list(&to)[0])?).join("data");
    fs::remove_file(fs::read_dir(data)?.next().context("a backup has a file")??.path())?;
    ensure!(keyed.states(&to) == ["damaged", "damaged"], "{:?}", keyed.list(&to));
    Ok(())
}
