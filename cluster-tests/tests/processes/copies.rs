//! Three copies of every tablet on real processes. Any server may die: no write that two copies acknowledged
//! is lost, another copy leads soon, and the loss ledger names the writes that a failover dropped.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::{AckLevel, Batch, Client, Outcome, Scan, WriteOptions};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, Node, best_within, eventually};
use ebla_cluster_tests::observe::{id_in, servers_in};
use ebla_cluster_tests::process::Signal;
use ebla_cluster_tests::writers::{Progress, pace};
use ebla_tiers::{DEADLINE, size};
use futures::TryStreamExt as _;
use futures::future::join_all;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// How long a row may be without a leader after its leader was killed, for 99 of 100.
const FAILOVER_P99: Duration = Duration::from_secs(3);

const LEVELS: [AckLevel; 3] = [AckLevel::Leader, AckLevel::Copies(2), AckLevel::InSync];

/// The least number of rows that are written at each level.
fn rows() -> u64 {
    std::env::var("ROWS").ok().and_then(|rows| rows.parse().ok()).unwrap_or(size(100, 10_000))
}

fn key(level: usize, number: u64) -> String {
    // The last digits first: neighbours lie in different tablets.
    format!("{:02}-{level}-{number:08}", number % 100)
}

fn create_table(cli: &Cli) {
    let splits = ["--split-at", "20-", "--split-at", "40-", "--split-at", "60-", "--split-at", "80-"];
    let created = cli.run(&[&["table", "create", "t", "--replicas", "3"], &splits[..]].concat());
    let _ = created.expect(exit::OK);
}

/// What writers have had acknowledged, by level.
#[derive(Default)]
struct Acknowledged {
    rows: [std::sync::Mutex<Vec<u64>>; 3],
    /// Rows that writers have begun, at all levels together.
    begun: AtomicU64,
    stop: AtomicBool,
}

impl Acknowledged {
    fn note(&self, level: usize, number: u64) {
        self.rows[level].lock().expect("no holder panics").push(number);
    }

    fn of(&self, level: usize) -> Vec<u64> {
        self.rows[level].lock().expect("no holder panics").clone()
    }

    /// Blocks until `more` further rows are acknowledged at every level.
    fn wait_for(&self, more: u64) -> Result<()> {
        let counts = || self.rows.iter().map(|rows| rows.lock().expect("no holder panics").len() as u64);
        let wanted: Vec<u64> = counts().map(|count| count + more).collect();
        let is_done = || counts().zip(&wanted).all(|(count, wanted)| count >= *wanted);
        eventually("the writers make progress", DEADLINE, is_done).map(drop)
    }
}

/// Writes rows at every level, one at a time, until it is told to stop. It repeats a row until that is
/// acknowledged.
async fn write_rows(client: Client, done: Arc<Acknowledged>, pause: Duration) {
    while !done.stop.load(Ordering::Relaxed) {
        let turn = done.begun.fetch_add(1, Ordering::Relaxed);
        let (level, number) = ((turn % 3) as usize, turn / 3);
        let options = WriteOptions { ack: Some(LEVELS[level]) };
        loop {
            let key = key(level, number);
            let batch = Batch::new().set(key.clone(), format!("value of {key}"));
            if let Ok(Outcome::Committed(_)) = client.write("t", batch, options).await {
                done.note(level, number);
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        pace(pause).await;
    }
}

/// Starts writers, which make this pause between two rows in the small tier.
fn start_writers(client: &Client, pause: Duration) -> (Arc<Acknowledged>, Vec<JoinHandle<()>>) {
    let done = Arc::new(Acknowledged::default());
    let writer = |_| tokio::spawn(write_rows(client.clone(), Arc::clone(&done), pause));
    let writers = (0..size(12, 48)).map(writer).collect();
    (done, writers)
}

/// Every row of the table and its value.
async fn all_rows(client: &Client) -> Result<BTreeMap<Bytes, Bytes>> {
    let mut scan = client.scan("t", Scan::all())?;
    let mut found = BTreeMap::new();
    while let Some(row) = scan.try_next().await? {
        ensure!(found.insert(row.key, row.value.into_bytes()).is_none(), "a row comes twice");
    }
    Ok(found)
}

/// Rows that were acknowledged at a level and are not there.
fn missing(found: &BTreeMap<Bytes, Bytes>, level: usize, acknowledged: &[u64]) -> Vec<String> {
    let keys = acknowledged.iter().map(|number| key(level, *number));
    let is_right = |key: &String| {
        found.get(key.as_bytes()).is_some_and(|value| value[..] == *format!("value of {key}").as_bytes())
    };
    keys.filter(|key| !is_right(key)).collect()
}

/// Whether every tablet is led, and the dead server's copies have left the in-sync sets.
fn goes_on_without_one(cluster: &Cluster) -> bool {
    let goes_on =
        |tablet: &Json| tablet["leader"].as_u64() > Some(0) && servers_in(tablet, "in_sync").len() == 2;
    let tablets = cluster.tablets();
    !tablets.is_empty() && tablets.iter().all(goes_on)
}

/// A master and a tablet server at a time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_process_dies_in_turn() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    create_table(&cluster.cli());
    let client = cluster.connect(DEADLINE).await?.with_timeout(Duration::from_secs(5));
    let (done, writers) = start_writers(&client, Duration::from_millis(50));
    for number in 0..3 {
        done.wait_for(size(30, 200))?;
        cluster.masters[number].process().kill()?;
        cluster.servers[number].process().kill()?;
        let goes_on = || goes_on_without_one(&cluster);
        tokio::task::block_in_place(|| eventually("the others go on", DEADLINE, goes_on))?;
        cluster.masters[number].start()?;
        cluster.servers[number].start()?;
        tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    }
    while done.begun.load(Ordering::Relaxed) < 3 * rows() {
        done.wait_for(size(30, 1_000))?;
    }
    done.stop.store(true, Ordering::Relaxed);
    tokio::time::timeout(DEADLINE, join_all(writers)).await.context("a row is never acknowledged")?;
    let written: usize = (0..LEVELS.len()).map(|level| done.of(level).len()).sum();
    assert_eq!(written as u64, done.begun.load(Ordering::Relaxed), "every row is written in the end");
    let found = all_rows(&client.with_timeout(DEADLINE)).await?;
    for (level, name) in LEVELS.iter().enumerate().skip(1) {
        let acknowledged = done.of(level);
        let missing = missing(&found, level, &acknowledged);
        assert!(missing.is_empty(), "{} rows at {} are lost: {missing:?}", missing.len(), name);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_of_everything_loses_no_acknowledged_row() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    create_table(&cluster.cli());
    let client = cluster.connect(DEADLINE).await?.with_timeout(Duration::from_secs(5));
    let (done, writers) = start_writers(&client, Duration::ZERO);
    done.wait_for(size(100, 1_000))?;
    cluster.kill_all()?;
    // Their last calls would wait until their deadlines.
    writers.iter().for_each(JoinHandle::abort);
    join_all(writers).await;
    cluster.start_all()?;
    tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    let client = cluster.connect(DEADLINE).await?;
    let found = all_rows(&client).await?;
    for (level, name) in LEVELS.iter().enumerate() {
        let acknowledged = done.of(level);
        assert!(!acknowledged.is_empty(), "nothing was written at {name}");
        let missing = missing(&found, level, &acknowledged);
        assert!(missing.is_empty(), "{} rows at {name} are lost: {missing:?}", missing.len());
    }
    Ok(())
}

/// Sets a row again and again until that succeeds although a server was `killed`. Gives the longest time
/// between two successes.
async fn longest_gap(client: Client, key: String, killed: Arc<AtomicBool>, sets: Progress) -> Duration {
    let mut last = Instant::now();
    let mut longest = Duration::ZERO;
    loop {
        // The dead server may still have answered a write that began before.
        let is_last = killed.load(Ordering::Relaxed);
        if let Ok(Outcome::Committed(_)) = client.set("t", key.clone(), "again").await {
            longest = longest.max(last.elapsed());
            last = Instant::now();
            sets.note();
            if is_last {
                return longest;
            }
        }
        tokio::time::sleep(Duration::from_millis(size(50, 5))).await;
    }
}

#[test]
fn somebody_else_leads_in_time() -> Result<()> {
    best_within("failover, p99", [FAILOVER_P99], measure_failovers)
}

/// Kills one server, or each in turn. Gives the p99 of the time for which a row took no write.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn measure_failovers() -> Result<[Duration; 1]> {
    let mut cluster = Cluster::start(1, 3)?;
    create_table(&cluster.cli());
    let mut gaps = Vec::new();
    for victim in 0..size(1_usize, 3) {
        let client = cluster.connect(DEADLINE).await?;
        let killed = Arc::new(AtomicBool::new(false));
        let sets = Progress::default();
        let keys = (0..20).map(|part| format!("{:02}-probe", part * 5));
        let probe = |key| tokio::spawn(longest_gap(client.clone(), key, Arc::clone(&killed), sets.clone()));
        let probes: Vec<_> = keys.map(probe).collect();
        sets.wait_for(size(60, 400), || probes.iter().any(JoinHandle::is_finished))?;
        cluster.servers[victim].process().kill()?;
        killed.store(true, Ordering::Relaxed);
        for probe in probes {
            gaps.push(tokio::time::timeout(DEADLINE, probe).await.context("nobody else leads")??);
        }
        cluster.servers[victim].start()?;
        cluster.wait_until_serving()?;
        tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    }
    gaps.sort_unstable();
    let p99 = gaps[gaps.len() * 99 / 100 - 1];
    println!("failover: median {:?}, p99 {p99:?}, longest {:?}", gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    Ok([p99])
}

/// The leader acknowledges rows that no other copy gets, and dies: the rows are gone, and the loss ledger has
/// them.
#[test]
fn what_a_failover_takes_is_in_the_ledger() -> Result<()> {
    let since = Instant::now();
    while !fail_over_after_a_lone_write()? {
        ensure!(since.elapsed() < DEADLINE, "the leader never acknowledges a row alone");
    }
    Ok(())
}

/// Returns whether the write came within the lease. Only then is there a row to lose.
fn fail_over_after_a_lone_write() -> Result<bool> {
    let mut cluster = Cluster::start(1, 3)?;
    let _ = cluster.cli().run(&["table", "create", "t", "--ack", "leader"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let tablet = id_in(&cluster.first_tablet()?)?;
    let leader = cluster.leader_of(tablet)?;
    let direct = cluster.servers[leader].cli();
    let _ = direct.run(&["set", "t", "kept", "1", "--ack", "copies=2"]).expect(exit::OK);
    let followers: Vec<usize> = (0..3).filter(|server| *server != leader).collect();
    for follower in &followers {
        cluster.servers[*follower].process().kill()?;
    }
    // The promises of the dead count for a while yet.
    let lost = direct.run(&["set", "t", "lost", "1", "--timeout", "500ms"]);
    let refused = direct.run(&["set", "t", "refused", "1", "--ack", "copies=2", "--timeout", "2s"]);
    assert_ne!(refused.code, exit::OK, "{refused}");
    cluster.servers[leader].process().kill()?;
    for follower in &followers {
        cluster.servers[*follower].start()?;
    }
    let others = Cli::new(
        &followers.iter().map(|at| cluster.servers[*at].address.clone()).collect::<Vec<_>>().join(","),
    );
    let led = || others.run(&["get", "t", "kept", "--timeout", "1s"]).code == exit::OK;
    eventually("another copy leads", DEADLINE, led)?;
    assert_eq!(others.run(&["get", "t", "refused"]).code, exit::NOT_FOUND);
    cluster.servers[leader].start()?;
    cluster.wait_until_serving()?;
    cluster.wait_until_whole(3, &[])?;
    let cli = cluster.cli();
    assert_eq!(cli.json(&["get", "t", "kept"])["value"], "1");
    if lost.code == exit::OK {
        assert_eq!(cli.run(&["get", "t", "lost"]).code, exit::NOT_FOUND);
        // Until the old leader reports its writes, the list names it without a record.
        let record = || cli.list(&["lost", "list"])?.into_iter().find(|record| !record["id"].is_null());
        eventually("the ledger tells of the lost row", DEADLINE, || record().is_some())?;
        let record = record().context("the ledger is listed")?;
        let (server, id) = (&record["server"], &record["id"]);
        let shown = cli.run(&["lost", "show", &server.to_string(), &id.to_string()]).expect(exit::OK);
        assert!(shown.text().contains("lost"), "{shown}");
    }
    Ok(lost.code == exit::OK)
}

/// Hands a tablet to another server. Returns false if a stall has caused an election or dropped that copy.
fn hand_over(cli: &Cli, tablet: &str) -> bool {
    let before = cli.json(&["tablet", "describe", tablet]);
    let target = (1..=3_u64).find(|server| before["leader"] != *server).expect("there are three");
    let moved = cli.run(&["tablet", "transfer-leader", tablet, "--to", &target.to_string()]);
    let after = cli.json(&["tablet", "describe", tablet]);
    if moved.code == exit::OK && after["leader"] == target {
        assert!(!moved.stdout.is_empty(), "{moved}");
        return true;
    }
    let planned = before["epoch"].as_u64().map(|epoch| epoch + u64::from(moved.code == exit::OK));
    let is_disturbed = before["state"] != "serving" || after["epoch"].as_u64() > planned;
    assert!(is_disturbed || moved.stderr.contains("is not in sync"), "{moved}\n{before}\n{after}");
    false
}

#[test]
fn leadership_goes_where_the_operator_wants() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let tablet = id_in(&cluster.first_tablet()?)?.to_string();
    let _ = cli.run(&["set", "t", "a", "1"]).expect(exit::OK);
    for _ in 0..3 {
        eventually("a handover meets no failover", DEADLINE, || hand_over(&cli, &tablet))?;
        assert_eq!(cli.json(&["get", "t", "a"])["value"], "1");
    }
    // A server cannot lead if it is offline, has no copy, or has one that is not in sync.
    let nobody = cli.run(&["tablet", "transfer-leader", &tablet, "--to", "99"]);
    assert_ne!(nobody.code, exit::OK, "{nobody}");
    cluster.wait_until_whole(3, &[])?;
    let leader = cluster.leader_of(tablet.parse()?)?;
    let away = (0..3).find(|server| *server != leader).expect("there are three");
    let servers = cli.list(&["server", "list"]).context("the servers are known")?;
    let address = cluster.servers[away].address.clone();
    let id = servers
        .iter()
        .find(|server| server["address"] == address.as_str())
        .map(|server| server["id"].to_string());
    let id = id.context("it is known")?;
    cluster.servers[away].process().kill()?;
    let shrunk = || cli.json(&["tablet", "describe", &tablet])["in_sync"].as_array().map_or(0, Vec::len) == 2;
    eventually("the dead copy leaves the in-sync set", DEADLINE, shrunk)?;
    let refused = cli.run(&["tablet", "transfer-leader", &tablet, "--to", &id]);
    assert_eq!(refused.code, exit::FAILED, "{refused}");
    assert!(refused.stderr.contains("in sync"), "{refused}");
    assert_eq!(cli.json(&["get", "t", "a"])["value"], "1");
    Ok(())
}

/// A copy that died is in the in-sync set for a while: writes that want all of those wait until it
/// is not.
#[test]
fn a_write_outlives_a_copy_that_it_waits_for() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    create_table(&cli);
    cluster.wait_until_whole(3, &[])?;
    cluster.servers[0].process().kill()?;
    for key in ["1", "3", "5", "7", "9"] {
        let _ = cli
            .run(&["set", "t", key, "v", "--ack", "in-sync", "--timeout", size("2m", "10s")])
            .expect(exit::OK);
    }
    Ok(())
}

/// A master that has just come to lead knows no server yet: a table that is made then must not
/// have fewer copies for that.
#[test]
fn a_new_leading_master_waits_for_its_servers() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    for table in ["a", "b"] {
        cluster.masters[0].kill_and_restart()?;
        let _ = cli.run(&["table", "create", table, "--timeout", size("2m", "10s")]).expect(exit::OK);
        assert_eq!(cli.json(&["table", "describe", table])["replicas"], 3);
    }
    Ok(())
}

#[test]
fn bad_input_is_refused_with_a_next_step() -> Result<()> {
    let dev = Dev::with_servers(2)?;
    let cli = dev.cli();
    let refused = |args: &[&str]| {
        let output = cli.run(args);
        assert_ne!(output.code, exit::OK, "{output}");
        output
    };
    let many = refused(&["table", "create", "many", "--replicas", "3"]);
    assert!(many.stderr.contains('3') && many.stderr.contains('2'), "{many}");
    let two = cli.run(&["table", "create", "two"]).expect(exit::OK);
    assert!(two.stderr.contains("2 "), "the default is told: {two}");
    assert_eq!(cli.json(&["table", "describe", "two"])["replicas"], 2);
    assert_eq!(cli.json(&["table", "describe", "two"])["failures_tolerated"], 0);
    assert_eq!(refused(&["set", "two", "k", "v", "--ack", "copies=3"]).code, exit::USAGE);
    assert_eq!(refused(&["set", "two", "k", "v", "--ack", "copies=0"]).code, exit::USAGE);
    let _ = cli.run(&["set", "two", "k", "v", "--ack", "copies=2"]).expect(exit::OK);
    assert_eq!(cli.run(&["get", "two", "nothing", "--bounded", "5s"]).code, exit::NOT_FOUND);
    // The bound allows a copy that has not applied the row yet.
    eventually("a bounded read finds the row", DEADLINE, || {
        let read = cli.run(&["get", "two", "k", "--bounded", "5s", "-o", "json"]);
        read.code != exit::NOT_FOUND && read.expect(exit::OK).json()["value"] == "v"
    })?;
    let written = cli.json(&["set", "two", "k", "w"]);
    let session = written["session"].as_str().context("a write names its session")?;
    assert_eq!(cli.json(&["get", "two", "k", "--session", session])["value"], "w");
    assert_eq!(refused(&["get", "two", "k", "--session", "rubbish"]).code, exit::USAGE);
    Ok(())
}

/// A frozen leader comes back to a cluster that has continued: it must not answer.
#[test]
fn a_frozen_leader_does_not_answer_for_a_tablet_it_has_lost() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let tablet = id_in(&cluster.first_tablet()?)?;
    let _ = cli.run(&["set", "t", "k", "old", "--ack", "copies=2"]).expect(exit::OK);
    let leader = cluster.leader_of(tablet)?;
    cluster.servers[leader].process().signal(Signal::Stop)?;
    let live: Vec<&Node> =
        cluster.servers.iter().enumerate().filter(|(at, _)| *at != leader).map(|(_, node)| node).collect();
    let others = Cli::new(&live.iter().map(|node| node.address.clone()).collect::<Vec<_>>().join(","));
    let written = || others.run(&["set", "t", "k", "new", "--timeout", "2s"]).code == exit::OK;
    eventually("another copy leads", DEADLINE, written)?;
    cluster.servers[leader].process().signal(Signal::Cont)?;
    let direct = cluster.servers[leader].cli();
    for _ in 0..size(10, 50) {
        eventually("a read is answered", DEADLINE, || {
            let got = direct.run(&["get", "t", "k", "--timeout", "1s", "-o", "json"]);
            assert!(got.code != exit::OK || got.json()["value"] == "new", "{got}");
            got.code == exit::OK
        })?;
    }
    cluster.wait_until_whole(3, &[])?;
    assert_eq!(direct.json(&["get", "t", "k"])["value"], "new");
    Ok(())
}

/// Of three copies one is left: it takes no write and answers no linearizable read, but it answers reads that
/// allow older rows.
#[test]
fn the_last_copy_answers_what_it_may() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let _ = cli.run(&["set", "t", "k", "v", "--ack", "in-sync"]).expect(exit::OK);
    let leader = cluster.leader_of(id_in(&cluster.first_tablet()?)?)?;
    for other in (0..3).filter(|server| *server != leader) {
        cluster.servers[other].process().kill()?;
    }
    // The lease may last a moment longer: then this row is the leader's alone.
    let _ = cli.run(&["set", "t", "k", "unsure", "--timeout", "500ms"]);
    // After this time the lease must be over.
    std::thread::sleep(Duration::from_millis(1_500));
    let refused = cli.run(&["set", "t", "k", "w", "--ack", "copies=2", "--timeout", "1s"]);
    assert_eq!(refused.code, exit::UNAVAILABLE, "{refused}");
    let refused = cli.run(&["get", "t", "k", "--timeout", "1s"]);
    assert_eq!(refused.code, exit::UNAVAILABLE, "{refused}");
    assert_eq!(cli.json(&["get", "t", "k", "--bounded", "1h"])["value"], "v");
    let is_told = || cli.json(&["table", "describe", "t"])["tablets_serving"] == 0;
    eventually("the masters say that it does not serve", DEADLINE, is_told).map(drop)
}

/// The servers of two of three copies go away for good, the leader's among them: a degraded table
/// continues with the third, a strict one waits. So does a leader that is left alone.
#[test]
fn a_degraded_table_goes_on_with_its_last_copy() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    for (name, policy) in [("d", "degraded"), ("s", "strict")] {
        let _ = cli.run(&["table", "create", name, "--ack", "leader", "--policy", policy]).expect(exit::OK);
    }
    cluster.wait_until_whole(3, &[])?;
    let degraded = id_in(&cli.json(&["tablet", "list", "d"])[0])?;
    let leader = cluster.leader_of(degraded)?;
    // One server leads both, so that both are without a leader when it dies.
    cluster.let_lead(cluster.id_of(leader)?);
    for table in ["d", "s"] {
        let _ = cli.run(&["set", table, "all", "1", "--ack", "in-sync"]).expect(exit::OK);
    }
    cluster.wait_until_whole(3, &[])?;
    let last = (leader + 1) % 3;
    let gone: Vec<usize> = (0..3).filter(|server| *server != last).collect();
    for server in &gone {
        cluster.servers[*server].process().kill()?;
    }
    let written = || cli.run(&["set", "d", "alone", "1", "--timeout", "2s"]).code == exit::OK;
    eventually("the last copy leads", DEADLINE, written)?;
    assert_eq!(cli.json(&["get", "d", "all"])["value"], "1");
    let refused = cli.run(&["set", "d", "two", "1", "--ack", "copies=2", "--timeout", "1s"]);
    assert_eq!(refused.code, exit::UNAVAILABLE, "{refused}");
    let listed = cli.list(&["tablet", "list", "d"]).context("tablets are listed")?;
    assert_eq!(listed[0]["degraded"], true, "{listed:?}");
    let refused = cli.run(&["set", "s", "alone", "1", "--timeout", "1s"]);
    assert_eq!(refused.code, exit::UNAVAILABLE, "{refused}");
    for server in &gone {
        cluster.servers[*server].start()?;
    }
    cluster.wait_until_whole(3, &[])?;
    for (table, key) in [("d", "all"), ("d", "alone"), ("s", "all")] {
        assert_eq!(cli.json(&["get", table, key])["value"], "1", "{table} {key}");
    }
    // Now the leader is left alone.
    let leader = cluster.leader_of(degraded)?;
    for server in (0..3).filter(|server| *server != leader) {
        cluster.servers[server].process().kill()?;
    }
    let written = || cli.run(&["set", "d", "again", "1", "--timeout", "2s"]).code == exit::OK;
    eventually("the leader goes on alone", DEADLINE, written).map(drop)
}
