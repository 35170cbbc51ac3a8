//! A copy that has lost rows without a word, or whose files are damaged, is found and rebuilt from good
//! ones.

use anyhow::{Context as _, Result, bail, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_tiers::DEADLINE;
use serde_json::Value as Json;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Puts a copy of the files in one directory into another, which it makes again.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        fs::copy(&path, to.join(path.file_name().context("a file has a name")?))?;
    }
    Ok(())
}

/// Removes the lines by which a start would notice older rows, so that only a comparison of the copies can.
fn forget_manifests(identity: &Path) -> Result<()> {
    let text = fs::read_to_string(identity)?;
    let stays = |line: &&str| !line.contains("_manifest") && !line.starts_with("check");
    let text: String = text.split_inclusive('\n').filter(stays).collect();
    Ok(fs::write(identity, format!("{text}check = {:08x}\n", crc32fast::hash(text.as_bytes())))?)
}

/// What `ebla tablet verify` says of the copy on a server.
fn verified(cluster: &Cluster, tablet: &str, code: i32, server: u64) -> Result<Json> {
    let output = cluster.cli().run(&["tablet", "verify", tablet, "-o", "json"]).expect(code);
    let copies = output.json();
    let copy = copies.as_array().into_iter().flatten().find(|copy| copy["server"] == server);
    copy.cloned().with_context(|| format!("{copies:#}"))
}

/// A cluster with a table in which a copy has lost an overwrite without a word: the server of the copy, and
/// the tablet.
fn with_a_wrong_copy(flags: &[&str]) -> Result<(Cluster, u64, String)> {
    let mut cluster = Cluster::start_with(1, 3, flags)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    for key in ["a", "b", "c"] {
        let _ = cli.run(&["set", "t", key, "old"]).expect(exit::OK);
    }
    let wrong = cluster.id_of(0)?;
    let (data, before) = (cluster.servers[0].data_dir.join("data"), cluster.place.path().join("before"));
    cluster.servers[0].process().stop()?;
    copy_files(&data, &before)?;
    cluster.servers[0].start()?;
    cluster.wait_until_whole(3, &[])?;
    let _ = cli.run(&["set", "t", "b", "new", "--ack", "copies=3"]).expect(exit::OK);
    // A follower acknowledges an entry before it applies it, and a start would replay that entry. A comparison waits for it.
    let tablet = cluster.first_tablet()?["id"].to_string();
    let copy = verified(&cluster, &tablet, exit::OK, wrong)?;
    ensure!(copy["state"] == "equal", "{copy}");
    cluster.servers[0].process().stop()?;
    // The log says that these rows were flushed.
    copy_files(&before, &data)?;
    forget_manifests(&cluster.servers[0].data_dir.join("IDENTITY"))?;
    cluster.servers[0].start()?;
    cluster.wait_until_whole(3, &[])?;
    Ok((cluster, wrong, tablet))
}

/// Waits until all copies are in sync and have the same rows, and reads the one that was wrong.
fn expect_equal(cluster: &Cluster, wrong: u64, tablet: &str) -> Result<()> {
    let verify = ["tablet", "verify", tablet, "--dry-run"];
    eventually("all copies are equal", DEADLINE, || {
        cluster.is_whole(3, &[]) && cluster.cli().run(&verify).code == exit::OK
    })?;
    cluster.let_lead(wrong);
    assert_eq!(cluster.cli().json(&["get", "t", "b"])["value"], "new");
    Ok(())
}

#[test]
fn a_copy_whose_disk_forgot_rows_is_outvoted_and_rebuilt() -> Result<()> {
    let (cluster, wrong, tablet) = with_a_wrong_copy(&["--scrub-rate", "off"])?;
    let _ = cluster.cli().run(&["tablet", "verify", &tablet, "--replace-on", "99"]).expect(exit::USAGE);
    // Even when it leads, the others outvote it: it gives the tablet away, and the next leader lets it go.
    cluster.let_lead(wrong);
    let copy = verified(&cluster, &tablet, exit::FAILED, wrong)?;
    ensure!(copy["state"] == "outvoted" && copy["replaced"] == false, "{copy}");
    ensure!(copy["ranges"].as_array().is_some_and(|ranges| ranges.len() == 1), "{copy}");
    expect_equal(&cluster, wrong, &tablet)
}

#[test]
fn servers_find_a_wrong_copy_by_themselves() -> Result<()> {
    let (cluster, wrong, tablet) = with_a_wrong_copy(&["--scrub-rate", "64MiB"])?;
    expect_equal(&cluster, wrong, &tablet)
}

/// Flips a bit in the middle of the largest data file.
fn flip(data: &Path) -> Result<()> {
    let files = fs::read_dir(data)?.collect::<Result<Vec<_>, _>>()?.into_iter().map(|entry| entry.path());
    let files = files.filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
    let bytes_of = |path: &std::path::PathBuf| fs::metadata(path).map_or(0, |file| file.len());
    let largest = files.max_by_key(bytes_of).context("rows were flushed")?;
    let mut bytes = fs::read(&largest)?;
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    Ok(fs::write(&largest, bytes)?)
}

#[test]
fn a_server_with_a_flipped_bit_starts_itself_again() -> Result<()> {
    let mut cluster = Cluster::start_with(1, 3, &["--scrub-rate", "off"])?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    // Each row fills blocks of its own, so that the start reads only good ones.
    let mut number = 1_u64;
    for key in 0..9 {
        let value: String = std::iter::repeat_with(|| {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            format!("{number:016x}")
        })
        .take(4_000)
        .collect();
        let _ = cli.run(&["set", "t", &key.to_string(), &value]).expect(exit::OK);
    }
    let (damaged, tablet) = (cluster.id_of(0)?, cluster.first_tablet()?["id"].to_string());
    cluster.servers[0].process().stop()?;
    flip(&cluster.servers[0].data_dir.join("data"))?;
    cluster.servers[0].start()?;
    // The first read of the row finds the damage.
    let aside = cluster.servers[0].data_dir.join("damaged");
    eventually("the files are given up", DEADLINE, || {
        let _ = cli.run(&["tablet", "verify", &tablet, "--dry-run"]);
        aside.exists()
    })?;
    eventually("all copies are equal", DEADLINE, || {
        cluster.is_whole(3, &[]) && cli.run(&["tablet", "verify", &tablet]).code == exit::OK
    })?;
    ensure!(cluster.id_of(0)? == damaged, "it is another server now");
    ensure!(cluster.servers[0].process().exit_status()?.is_none(), "its process has ended");
    Ok(())
}

/// Flips a bit in a value that stands in a log, while its server runs.
fn flip_in_log(log: &Path, value: &[u8]) -> Result<()> {
    for entry in fs::read_dir(log)? {
        let path = entry?.path();
        let bytes = fs::read(&path)?;
        if let Some(at) = bytes.windows(value.len()).position(|bytes| bytes == value) {
            let file = File::options().write(true).open(&path)?;
            return Ok(file.write_all_at(&[bytes[at] ^ 1], at as u64)?);
        }
    }
    bail!("the value is not in {}", log.display())
}

/// The server has the rows in memory, and would have lost them at its next start.
#[test]
fn a_flipped_bit_in_the_log_of_a_running_server_is_found() -> Result<()> {
    let cluster = Cluster::start_with(1, 3, &["--scrub-rate", "off", "--flush-interval", "off"])?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    for key in ["a", "b", "c"] {
        let value = format!("the value of {key}");
        let _ = cli.run(&["set", "t", key, &value, "--ack", "copies=3"]).expect(exit::OK);
    }
    let (dir, tablet) = (cluster.servers[0].data_dir.clone(), cluster.first_tablet()?["id"].to_string());
    flip_in_log(&dir.join("oplog"), b"the value of a")?;
    eventually("the files are given up", DEADLINE, || {
        let _ = cli.run(&["tablet", "verify", &tablet, "--dry-run"]);
        dir.join("damaged").exists()
    })?;
    eventually("all copies are equal", DEADLINE, || {
        cluster.is_whole(3, &[]) && cli.run(&["tablet", "verify", &tablet]).code == exit::OK
    })?;
    cluster.let_lead(cluster.id_of(0)?);
    ensure!(cli.json(&["get", "t", "a"])["value"] == "the value of a");
    Ok(())
}
