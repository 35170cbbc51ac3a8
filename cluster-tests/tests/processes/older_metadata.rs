//! A master's directory is put back from an older copy: the servers do nothing that it says, and no
//! row goes. With the newest directory back everything serves again.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually, free_addresses};
use ebla_tiers::DEADLINE;
use std::fs;
use std::path::{Path, PathBuf};

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        match entry.file_type()?.is_dir() {
            true => copy(&entry.path(), &to)?,
            false => drop(fs::copy(entry.path(), to)?),
        }
    }
    Ok(())
}

/// Puts `other` in the place of the only master's directory, which goes to `aside`.
fn exchange(cluster: &mut Cluster, other: &Path, aside: &Path) -> Result<()> {
    let master = &mut cluster.masters[0];
    master.process().kill()?;
    fs::rename(&master.data_dir, aside)?;
    fs::rename(other, &master.data_dir)?;
    master.start().map(drop)
}

fn warnings(cli: &Cli) -> Vec<String> {
    let status = cli.run(&["status", "-o", "json"]);
    let status = (status.code == exit::OK).then(|| status.json());
    let warnings = status.and_then(|status| status["warnings"].as_array().cloned()).unwrap_or_default();
    warnings.iter().filter_map(|warning| Some(warning.as_str()?.to_owned())).collect()
}

/// Whether the masters have a session with the server at `address`.
fn is_up(cli: &Cli, address: &str) -> bool {
    let servers = cli.list(&["server", "list"]).unwrap_or_default();
    servers.iter().any(|server| server["address"] == address && server["state"] == "up")
}

/// Starts a server that joins the older master and gets a copy there.
fn join_older(cluster: &Cluster) -> Result<Node> {
    let (masters, address) = (cluster.master_endpoints(), free_addresses(1).remove(0));
    let mut server = Node::server(cluster.place.path(), "joined-older", &address, &masters);
    server.start()?;
    let cli = Cli::new(&masters);
    eventually("the older master has a server", DEADLINE, || is_up(&cli, &address))?;
    let _ = cli.run(&["table", "create", "stray", "--replicas", "1"]).expect(exit::OK);
    let _ = cli.run(&["set", "stray", "a", "value"]).expect(exit::OK);
    Ok(server)
}

/// Discards the copies of a server that the masters refuse, and lets it join.
fn discard(cluster: &Cluster, server: &mut Node) -> Result<()> {
    let (cli, address) = (Cli::new(&cluster.master_endpoints()), server.address.clone());
    let is_refused = || warnings(&cli).iter().any(|warning| warning.contains(&address));
    eventually("the masters refuse it", DEADLINE, is_refused)?;
    let planned = cli.json(&["server", "discard-copies", &address, "--dry-run"]);
    let mut copies = planned.as_array().into_iter().flatten();
    ensure!(copies.any(|copy| copy["known"] == false && copy["rows"] == 1), "{planned}");
    let _ = cli.run(&["server", "discard-copies", &address, "--yes"]).expect(exit::OK);
    let ended = server.process().wait(DEADLINE)?;
    ensure!(!ended.success(), "{}", server.process().log_tail());
    server.start()?;
    eventually("it joins", DEADLINE, || is_up(&cli, &address)).map(drop)
}

/// Waits until `ebla status` says of each server that it keeps away, and what to do.
fn wait_for_alarms(cluster: &Cluster) -> Result<String> {
    let (cli, servers) = (Cli::new(&cluster.master_endpoints()), cluster.servers.len());
    let alarms = || {
        let all = warnings(&cli).into_iter();
        all.filter(|warning| warning.contains("has seen newer metadata than the masters")).collect::<Vec<_>>()
    };
    eventually("status shows an alarm for each server", DEADLINE, || alarms().len() == servers)?;
    let alarms = alarms().join("\n");
    ensure!(alarms.contains("restore the newest copy of their directories"), "{alarms}");
    ensure!(alarms.contains("start only masters that have one"), "{alarms}");
    Ok(alarms)
}

fn rows(cli: &Cli, table: &str) -> u64 {
    cli.json(&["range", table, "--count"])["count"].as_u64().unwrap_or_default()
}

fn fill(cli: &Cli, table: &str) {
    let _ = cli.run(&["table", "create", table, "--replicas", "1", "--split-at", "m"]).expect(exit::OK);
    for key in ["a", "b", "x", "y"] {
        let _ = cli.run(&["set", table, key, "value"]).expect(exit::OK);
    }
}

#[test]
fn an_older_directory_of_the_master_takes_no_rows() -> Result<()> {
    let mut cluster = Cluster::start(1, 2)?;
    let cli = cluster.cli();
    let place = |name: &str| -> PathBuf { cluster.place.path().join(name) };
    let (older, good) = (place("older"), place("good"));
    fill(&cli, "early");
    fill(&cli, "dropped");
    cluster.masters[0].process().stop()?;
    copy(&cluster.masters[0].data_dir, &older)?;
    cluster.masters[0].start()?;
    cluster.wait_until_serving()?;
    fill(&cli, "late");
    let _ = cli.run(&["table", "drop", "dropped", "--purge", "--yes"]).expect(exit::OK);

    // Servers that run serve on, as if no master were there.
    exchange(&mut cluster, &older, &good)?;
    let alarms = wait_for_alarms(&cluster)?;
    ensure!(alarms.contains("of late"), "the copies that it never knew are named: {alarms}");
    // Those that start wait.
    for server in &mut cluster.servers {
        server.kill_and_restart()?;
    }
    let _ = wait_for_alarms(&cluster)?;
    let log = cluster.servers[0].process().log_text();
    ensure!(log.contains("restore the newest copy of their directories"), "{log}");
    // No other server has the rows of `early`.
    let discarding = ["server", "discard-copies", &cluster.servers[0].address, "--yes"];
    let (cli_of_older, mut answer) = (Cli::new(&cluster.master_endpoints()), None);
    eventually("the server answers again", DEADLINE, || {
        let said = cli_of_older.run(&discarding);
        let is_up = said.code != exit::UNAVAILABLE;
        answer = is_up.then_some(said);
        is_up
    })?;
    let answer = answer.expect("the server has answered").expect(exit::FAILED);
    let _ = answer.saying(&["keeps its copies", "no other copy of tablet"]);
    let mut joined_older = join_older(&cluster)?;

    exchange(&mut cluster, &good, &older).context("the good directory comes back")?;
    cluster.wait_until_serving()?;
    assert_eq!([rows(&cli, "early"), rows(&cli, "late")], [4, 4]);
    let warnings = warnings(&cli);
    let mut others = warnings.iter().filter(|warning| !warning.contains(&joined_older.address));
    assert!(!others.any(|warning| warning.contains("newer metadata")));
    discard(&cluster, &mut joined_older)?;
    let _ = cli.run(&["get", "dropped", "a"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["set", "late", "new", "value"]).expect(exit::OK);
    Ok(())
}

/// One master lagged when an older copy of another one came, and followed it. It has no newer copy.
#[test]
fn masters_of_the_newest_history_return_without_the_one_that_left_it() -> Result<()> {
    let mut cluster = Cluster::start(3, 2)?;
    let cli = cluster.cli();
    let place = |name: &str| -> PathBuf { cluster.place.path().join(name) };
    let (older, newest, dir) = (place("older"), place("newest"), cluster.masters[2].data_dir.clone());
    fill(&cli, "early");
    cluster.masters[0].process().stop()?;
    cluster.masters[2].process().stop()?;
    copy(&dir, &older)?;
    cluster.masters[2].start()?;
    cluster.wait_until_serving()?;
    fill(&cli, "late");
    cluster.masters[1].process().stop()?;
    cluster.masters[2].process().stop()?;

    fs::rename(&dir, &newest)?;
    fs::rename(&older, &dir)?;
    cluster.masters[0].start()?;
    cluster.masters[2].start()?;
    let _ = wait_for_alarms(&cluster)?;

    // What the alarm says: all off, the newest copy back, and only those start that have one.
    cluster.masters[0].process().stop()?;
    cluster.masters[2].process().stop()?;
    fs::remove_dir_all(&dir)?;
    fs::rename(&newest, &dir)?;
    cluster.masters[1].start()?;
    cluster.masters[2].start()?;
    cluster.wait_until_serving()?;
    assert_eq!([rows(&cli, "early"), rows(&cli, "late")], [4, 4]);
    assert!(!warnings(&cli).iter().any(|warning| warning.contains("newer metadata")));
    let _ = cli.run(&["set", "late", "new", "value"]).expect(exit::OK);
    Ok(())
}
