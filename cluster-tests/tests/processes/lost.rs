//! Loss ledgers name the writes that only a former leader had acknowledged, also when its tablet was split or
//! merged, or its copy replaced, before its server came back.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, Outcome, Reason, v1};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_cluster_tests::observe::{id_in, servers_in};
use ebla_cluster_tests::process::Signal;
use ebla_kernel::limits::LEASE_MS;
use ebla_tiers::{DEADLINE, limit};
use serde_json::Value as Json;
use std::time::{Duration, Instant};

/// How long a read may take to say that its write was lost, while no client writes.
const TOLD_MAX: Duration = Duration::from_secs(3);

/// A cluster whose former leader is down, with a row in each of two tablets that it alone had.
struct Lossy {
    cluster: Cluster,
    leader: usize,
    /// The id of its server.
    away: u64,
    tablets: [u64; 2],
    /// Session tokens of the rows.
    sessions: [String; 2],
}

/// Starts new clusters until both writes come within the lease.
async fn lose_two_rows(start: impl Fn() -> Result<Cluster>) -> Result<Lossy> {
    let began = Instant::now();
    loop {
        if let Some(lossy) = try_to_lose_two_rows(start()?).await? {
            return Ok(lossy);
        }
        ensure!(began.elapsed() < DEADLINE, "the leader never acknowledges both rows alone");
    }
}

/// Two tablets, cut at `m`, with their copies on the same servers, led by one of them; it writes `a` and
/// `z` when both other copies have just died, and dies itself before they are back.
async fn try_to_lose_two_rows(mut cluster: Cluster) -> Result<Option<Lossy>> {
    let _ = cluster.cli().run(&["table", "create", "t", "--ack", "leader"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let whole = id_in(&cluster.first_tablet()?)?.to_string();
    let _ = cluster.cli().run(&["tablet", "split", &whole, "--at", "m"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    let tablets: [u64; 2] = cluster.tablet_ids().try_into().ok().context("there are two tablets")?;
    let (leader, ids) = (cluster.leader_of(tablets[0])?, cluster.ids()?);
    ensure!(cluster.leader_of(tablets[1])? == leader, "both are led where the whole was");
    let endpoint = [cluster.servers[leader].address.clone()];
    let client = Client::builder().endpoints(endpoint).timeout(DEADLINE).connect().await?;
    for key in ["a", "z"] {
        let _ = cluster.cli().run(&["set", "t", key, "before", "--ack", "in-sync"]).expect(exit::OK);
        // The client connects now, because it will have only one lease for its writes.
        client.get("t", key).await?;
    }
    let first = cluster.first_tablet()?;
    let copies = servers_in(&first, "replicas");
    let others: Vec<usize> =
        (0..ids.len()).filter(|at| *at != leader && copies.contains(&ids[*at])).collect();
    for other in &others {
        cluster.servers[*other].process().signal(Signal::Kill)?;
    }
    // The promises of the dead count for a while yet.
    let (client, mut sessions) = (client.with_timeout(Duration::from_millis(2 * LEASE_MS)), Vec::new());
    for key in ["a", "z"] {
        let Ok(Outcome::Committed(written)) = client.set("t", key, "lost").await else { return Ok(None) };
        sessions.push(written.session.context("a write names its session")?.to_string());
    }
    cluster.servers[leader].process().kill()?;
    for other in &others {
        cluster.servers[*other].start()?;
    }
    let sessions = sessions.try_into().ok().context("two rows were written")?;
    Ok(Some(Lossy { cluster, leader, away: ids[leader], tablets, sessions }))
}

impl Lossy {
    fn wait_for_the_old_rows(&self) -> Result<()> {
        let led = || ["a", "z"].iter().all(|key| self.read(&["get", "t", key]).as_deref() == Some("before"));
        eventually("others lead", DEADLINE, led).map(drop)
    }

    /// Merges the tablets while the former leader is still in their in-sync sets. It leaves them about a second after the
    /// election, which is too short for commands on a busy machine. False if the request came too late.
    async fn merge(&self) -> Result<bool> {
        let master = [self.cluster.masters[0].address.clone()];
        let client = Client::builder().endpoints(master).timeout(DEADLINE).connect().await?;
        let (admin, began) = (client.admin(), Instant::now());
        let has_successor = |tablet: v1::Tablet| ![0, self.away].contains(&tablet.leader_server_id);
        for id in self.tablets {
            while !admin.describe_tablet(id).await?.tablet.is_some_and(has_successor) {
                ensure!(began.elapsed() < DEADLINE, "tablet {id} gets no other leader");
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        // The client repeats a refused request until its timeout.
        let hasty = client.with_timeout(Duration::from_secs(2)).admin();
        let job_id = match hasty.merge_tablets(self.tablets[0], self.tablets[1]).await {
            Err(error) if matches!(error.reason(), Reason::Unavailable | Reason::TimedOut) => {
                return Ok(false);
            }
            merge => merge?.job_id,
        };
        let job = admin.wait_for_job(job_id, DEADLINE).await?;
        ensure!(job.state() == v1::JobState::Done, "{job:?}");
        Ok(true)
    }

    /// The servers that are up.
    fn cli(&self) -> Cli {
        self.cluster.cli()
    }

    fn read(&self, args: &[&str]) -> Option<String> {
        let output = self.cli().run(&[args, &["-o", "json"]].concat());
        (output.code == exit::OK).then(|| output.json()["value"].as_str().map(str::to_owned))?
    }

    /// The rows of `ebla lost list` in this state.
    fn listed(&self, state: &str) -> Vec<Json> {
        let listed = self.cli().list(&["lost", "list", "--table", "t"]).unwrap_or_default();
        listed.into_iter().filter(|row| row["state"] == state).collect()
    }

    /// Whether both tablets wait for the former leader, under the names that they had.
    fn is_awaited(&self) -> bool {
        let rows = self.listed("awaiting server");
        let is_named = |tablet: &u64| {
            rows.iter()
                .any(|row| row["tablet"] == *tablet && row["server"] == self.away && row["table"] == "t")
        };
        self.tablets.iter().all(is_named)
    }

    /// The former leader comes back: its ledger has both rows, and the masters no longer wait for it.
    fn come_back(&mut self) -> Result<()> {
        self.cluster.servers[self.leader].start()?;
        let is_told = || self.listed("dropped").len() == 2 && self.listed("awaiting server").is_empty();
        eventually("the ledger tells of both rows", DEADLINE, is_told)
            .with_context(|| format!("{:#?}", self.cli().list(&["lost", "list"])))?;
        for (tablet, key) in self.tablets.iter().zip(["a", "z"]) {
            let records = self.listed("dropped");
            let record = records.iter().find(|record| record["tablet"] == *tablet);
            let record = record.with_context(|| format!("{records:#?}"))?;
            ensure!(record["writes"] == 1, "{record}");
            let show =
                ["lost", "show", &record["server"].to_string(), &record["id"].to_string(), "-o", "jsonl"];
            let shown = self.cli().run(&show).expect(exit::OK).json_lines();
            ensure!(shown.len() == 1 && shown[0]["key"] == key && shown[0]["value"] == "lost", "{shown:?}");
        }
        ensure!(self.read(&["get", "t", "a"]).as_deref() == Some("before"), "what was lost came back");
        self.list_in_parts()
    }

    /// `--limit` cuts the list into parts, and `--after` continues it.
    fn list_in_parts(&self) -> Result<()> {
        let part = |more: &[&str]| {
            self.cli().list(&[&["lost", "list", "--table", "t", "--limit", "1"], more].concat())
        };
        let first = part(&[]).context("the first part")?;
        let after = format!("{}/{}", first[0]["server"], first[0]["id"]);
        let second = part(&["--after", &after]).context("the second part")?;
        ensure!(first.len() == 1 && second.len() == 1 && first[0]["id"] != second[0]["id"], "{second:?}");
        Ok(())
    }

    fn is_warned(&self) -> bool {
        self.cli().json(&["status"])["warning_ids"].to_string().contains("writes-lost")
    }

    /// An operator replays the lost rows, except one that has a newer version, and discards the records.
    fn replay(&self) -> Result<()> {
        eventually("status warns of them", DEADLINE, || self.is_warned())?;
        let _ = self.cli().run(&["set", "t", "z", "newer"]).expect(exit::OK);
        let mut left_alone = Vec::new();
        for record in self.listed("dropped") {
            let (server, id) = (record["server"].to_string(), record["id"].to_string());
            // No other server has lost writes, so the id is enough.
            let _ = self.cli().run(&["lost", "show", &id]).expect(exit::OK);
            let replayed = self.cli().run(&["lost", "replay", &server, &id, "-o", "jsonl"]).expect(exit::OK);
            left_alone.extend(replayed.json_lines());
            let discarded = self.cli().json(&["lost", "discard", &server, &id, "--yes"]);
            ensure!(discarded["state"] == "discarded", "{discarded}");
        }
        ensure!(left_alone.len() == 1 && left_alone[0]["key"] == "z", "{left_alone:?}");
        ensure!(self.read(&["get", "t", "a"]).as_deref() == Some("lost"), "it was not written again");
        ensure!(self.read(&["get", "t", "z"]).as_deref() == Some("newer"), "a newer version was replaced");
        ensure!(self.listed("dropped").is_empty(), "records are still there");
        eventually("the warning ends", DEADLINE, || !self.is_warned()).map(drop)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn losses_of_a_split_tablet_and_a_replaced_copy_are_reported_in_time() -> Result<()> {
    let flags = ["--replace-after", "2s", "--balance-interval", "off"];
    let mut lossy = lose_two_rows(|| Cluster::start_all_with(1, 4, &flags, &[])).await?;
    lossy.wait_for_the_old_rows()?;
    // No client has written since.
    for (key, session) in ["a", "z"].iter().zip(&lossy.sessions) {
        let since = Instant::now();
        let read = lossy.cli().run(&["get", "t", key, "--session", session]).expect(exit::FAILED);
        let _ = read.saying(&["no longer part of tablet"]);
        ensure!(since.elapsed() < limit(TOLD_MAX), "it took {:?}", since.elapsed());
    }
    let split = ["tablet", "split", &lossy.tablets[0].to_string(), "--at", "c", "--timeout", "2m"];
    let _ = lossy.cli().run(&split).expect(exit::OK);
    lossy.cluster.wait_until_whole(3, &[lossy.away])?;
    ensure!(lossy.is_awaited(), "{:#?}", lossy.cli().list(&["lost", "list"]));
    lossy.come_back()?;
    lossy.replay()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_tablets_that_were_merged() -> Result<()> {
    let began = Instant::now();
    let mut lossy = loop {
        let lossy = lose_two_rows(|| Cluster::start(1, 3)).await?;
        if lossy.merge().await? {
            break lossy;
        }
        ensure!(began.elapsed() < DEADLINE, "each merge has come too late");
    };
    lossy.wait_for_the_old_rows()?;
    ensure!(lossy.is_awaited(), "{:#?}", lossy.cli().list(&["lost", "list"]));
    lossy.come_back()
}
