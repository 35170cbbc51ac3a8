//! A committed transaction of which one tablet has not heard: through restarts, purges, splits, moves, losses and drops.

use anyhow::{Context as _, Result, bail};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually, free_addresses};
use ebla_cluster_tests::process::Signal;
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use ebla_proto::v1::{ListTransactionsRequest, TransactionCounts};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Each table has one copy, on the server at its index. The vote of `gate` lets a test time the decision.
const TABLES: [&str; 3] = ["home", "part", "gate"];
const HOME: usize = 0;
const PART: usize = 1;
const GATE: usize = 2;

struct Scene {
    cluster: Cluster,
    cli: Cli,
    server_ids: Vec<String>,
    runtime: Runtime,
}

impl Scene {
    /// The key `k` is committed in all tables. The server of `part` has died between its vote and the decision.
    fn start() -> Result<Self> {
        let cluster = Cluster::start_with(1, 3, &["--log-max", "64KiB", "--flush-interval", "200ms"])?;
        let (cli, server_ids) = (cluster.cli(), cluster.ids()?.iter().map(u64::to_string).collect());
        let mut scene = Self { cluster, cli, server_ids, runtime: Runtime::new()? };
        scene.run(&["balancer", "pause"])?;
        for (server, table) in TABLES.into_iter().enumerate() {
            scene.run(&["table", "create", table, "--replicas", "1"])?;
            scene.move_to(table, server)?;
        }
        // A busy machine can miss the two seconds of an attempt.
        let began = Instant::now();
        while began.elapsed() < DEADLINE {
            if scene.commit_behind_frozen_part()? {
                scene.kill(PART)?;
                return Ok(scene);
            }
            scene.signal(PART, Signal::Cont)?;
            scene.wait_until_finished(PART)?;
        }
        bail!("no attempt has committed")
    }

    fn commit_behind_frozen_part(&mut self) -> Result<bool> {
        TABLES.iter().try_for_each(|table| self.run(&["set", table, "k", "old"]).map(drop))?;
        let writes = TABLES.map(|table| json!({"type": "set", "table": table, "key": "k", "value": "new"}));
        let (cli, file) = (self.cli.clone(), json!(writes).to_string());
        self.signal(GATE, Signal::Stop)?;
        let commit = spawn(move || cli.run_with_input(&["transaction", "commit", "-"], file.as_bytes()).code);
        eventually("a prepare", DEADLINE, || {
            commit.is_finished() || self.counts(PART).is_ok_and(|counts| counts.prepared == 1)
        })?;
        // The vote leaves before the answer to a later write.
        self.run(&["set", "part", "later", "v"])?;
        self.signal(PART, Signal::Stop)?;
        self.signal(GATE, Signal::Cont)?;
        Ok(commit.join().is_ok_and(|code| code == exit::OK))
    }

    /// Repeats a command until it succeeds, and gives its output.
    fn run(&self, args: &[&str]) -> Result<String> {
        let mut output = self.cli.run(args);
        let succeeded = eventually("the command succeeds", DEADLINE, || {
            if output.code != exit::OK {
                output = self.cli.run(args);
            }
            output.code == exit::OK
        });
        succeeded.with_context(|| output.to_string()).map(|_| output.text().trim().to_owned())
    }

    /// Asks only this server, because others may be frozen.
    fn counts(&self, server: usize) -> Result<TransactionCounts> {
        self.runtime.block_on(async {
            let address = format!("http://{}", self.cluster.servers[server].address);
            let mut service = TransactionServiceClient::connect(address).await?;
            let listed = service.list_transactions(ListTransactionsRequest::default()).await?;
            listed.into_inner().counts.context("the answer has counts")
        })
    }

    fn wait_until_finished(&self, server: usize) -> Result<()> {
        let is_finished = |counts: TransactionCounts| counts.prepared + counts.commit_records == 0;
        eventually("no record is left", DEADLINE, || self.counts(server).is_ok_and(is_finished)).map(drop)
    }

    fn signal(&mut self, server: usize, signal: Signal) -> Result<()> {
        self.cluster.servers[server].process().signal(signal)
    }

    fn kill(&mut self, server: usize) -> Result<()> {
        self.cluster.servers[server].process().kill()
    }

    fn revive(&mut self, server: usize) -> Result<()> {
        self.cluster.servers[server].start().map(drop)
    }

    /// Kills a server, and waits until it serves a table again.
    fn restart(&mut self, server: usize, table: &str) -> Result<()> {
        self.cluster.servers[server].kill_and_restart()?;
        self.run(&["set", table, "later", "v"]).map(drop)
    }

    fn tablet(&self, table: &str, index: usize) -> String {
        self.cli.json(&["tablet", "list", table])[index]["id"].to_string()
    }

    fn move_to(&self, table: &str, server: usize) -> Result<()> {
        let tablet = &self.cli.json(&["tablet", "list", table])[0];
        let (from, to) = (tablet["replicas"][0].to_string(), &self.server_ids[server]);
        if from != *to {
            self.run(&["tablet", "move", &tablet["id"].to_string(), "--from", &from, "--to", to])?;
        }
        Ok(())
    }

    /// Writes more than `--log-max`, and waits for the flushes that purge the log.
    fn purge(&self, server: usize, table: &str) -> Result<()> {
        let flushes = || self.cluster.servers[server].metric("ebla_store_flush_seconds_count").unwrap_or(0.0);
        for _ in 0..3 {
            let noise: String = (0..100_000).map(|_| rand::random_range('a'..='z')).collect();
            let before = flushes();
            self.run(&["set", table, "noise", &noise])?;
            eventually("a flush", DEADLINE, || flushes() > before)?;
        }
        Ok(())
    }

    fn lost_parts(&self) -> Result<Vec<Json>> {
        let lost = self.cli.list(&["lost", "list"]).context("the ledger is listed")?;
        Ok(lost.into_iter().filter(|record| record["state"] == "part of a transaction").collect())
    }

    /// Checks that the prepare has aborted into the ledger, from which an operator completes the transaction.
    fn replay_lost_part(&mut self) -> Result<Json> {
        assert_eq!(self.run(&["get", "part", "k"])?, "old");
        self.restart(PART, "part")?;
        let [lost] = &self.lost_parts()?[..] else { bail!("one record: {:?}", self.lost_parts()) };
        assert_eq!((&lost["table"], &lost["rows"]), (&json!("part"), &json!(1)));
        self.run(&["lost", "replay", &self.server_ids[PART], &lost["id"].to_string()])?;
        assert_eq!(self.run(&["get", "part", "k"])?, "new");
        Ok(lost.clone())
    }
}

#[test]
fn a_commit_record_follows_its_key_until_the_participant_returns() -> Result<()> {
    let mut scene = Scene::start()?;
    scene.purge(HOME, "home")?;
    scene.restart(HOME, "home")?;
    scene.run(&["tablet", "split", &scene.tablet("home", 0), "--at", "e"])?;
    scene.restart(HOME, "home")?;
    assert_eq!(scene.counts(HOME)?.commit_records, 1);
    scene.run(&["tablet", "merge", &scene.tablet("home", 0), &scene.tablet("home", 1)])?;
    scene.move_to("home", GATE)?;
    scene.restart(GATE, "home")?;
    scene.revive(PART)?;
    assert_eq!(scene.run(&["get", "part", "k"])?, "new");
    scene.wait_until_finished(GATE)
}

#[test]
fn sql_waits_for_a_prepare_beyond_the_timeout_of_its_calls() -> Result<()> {
    let (mut scene, place) = (Scene::start()?, tempfile::tempdir()?);
    let mut worker = Node::worker(place.path(), &free_addresses(1)[0], &scene.cluster.master_endpoints());
    worker.start()?;
    scene.run(&["sql", "SELECT 1"])?;
    scene.kill(HOME)?;
    scene.revive(PART)?;
    scene.run(&["set", "part", "later", "v"])?;
    let queries = ["key = 'k'", "key < 'l'", "value <> 'v'"].map(|condition| {
        let (cli, query) = (scene.cli.clone(), format!("SELECT value FROM part WHERE {condition}"));
        spawn(move || cli.json(&["sql", &query, "--timeout", "60s"]))
    });
    sleep(Duration::from_secs(12));
    scene.revive(HOME)?;
    for query in queries {
        assert_eq!(query.join().unwrap()["rows"], json!([["new"]]));
    }
    Ok(())
}

#[test]
fn a_prepare_stays_in_doubt_until_its_home_returns() -> Result<()> {
    let mut scene = Scene::start()?;
    scene.kill(HOME)?;
    scene.revive(PART)?;
    scene.purge(PART, "part")?;
    scene.restart(PART, "part")?;
    scene.move_to("part", GATE)?;
    scene.restart(GATE, "part")?;
    let _split = scene.cli.spawn(&["tablet", "split", &scene.tablet("part", 0), "--at", "e"])?;
    let read = scene.cli.run(&["get", "part", "k", "--timeout", "1s"]);
    assert_ne!(read.code, exit::OK, "{read}");
    assert_eq!(scene.tablet("part", 1), "null", "no prepare is open at a seal");
    scene.revive(HOME)?;
    assert_eq!(scene.run(&["get", "part", "k"])?, "new");
    assert!(scene.lost_parts()?.is_empty());
    eventually("the split ends", DEADLINE, || scene.tablet("part", 1) != "null")?;
    scene.wait_until_finished(HOME)
}

#[test]
fn a_prepare_whose_home_was_lost_is_in_the_ledger_even_after_a_split() -> Result<()> {
    let mut scene = Scene::start()?;
    scene.kill(HOME)?;
    let plan = scene.run(&["server", "declare-dead", &scene.server_ids[HOME], "--dry-run"])?;
    assert!(plan.contains("can become partial"), "{plan}");
    scene.run(&["server", "declare-dead", &scene.server_ids[HOME], "--yes"])?;
    scene.run(&["tablet", "split", &scene.tablet("home", 0), "--at", "e"])?;
    scene.revive(PART)?;
    scene.replay_lost_part().map(drop)
}

#[test]
fn a_drop_waits_for_the_participants_of_its_table() -> Result<()> {
    let mut scene = Scene::start()?;
    let cli = scene.cli.clone();
    let dropping = spawn(move || cli.run(&["table", "drop", "home", "--purge", "--yes"]).code);
    sleep(Duration::from_millis(500));
    assert!(!dropping.is_finished());
    scene.revive(PART)?;
    assert_eq!(dropping.join().ok(), Some(exit::OK));
    assert_eq!(scene.run(&["get", "part", "k"])?, "new");
    Ok(())
}

#[test]
fn a_dropped_participant_counts_as_resolved() -> Result<()> {
    let scene = Scene::start()?;
    assert_eq!(scene.counts(HOME)?.commit_records, 1);
    scene.run(&["table", "drop", "part", "--purge", "--yes"])?;
    scene.wait_until_finished(HOME)
}

#[test]
fn the_drop_of_a_home_without_a_leader_frees_the_rows_and_names_the_transaction() -> Result<()> {
    let mut scene = Scene::start()?;
    scene.kill(HOME)?;
    scene.revive(PART)?;
    scene.run(&["set", "part", "later", "v"])?;
    let listed = scene.cli.json(&["transaction", "list", "part"]);
    let token = listed["prepared"][0]["token"].as_str().context("a prepare has a token")?;
    let _ = scene.cli.run(&["table", "drop", "home", "--purge", "--yes"]).expect(exit::OK);
    assert_eq!(scene.replay_lost_part()?["token"].as_str(), token.split('.').next());
    Ok(())
}
