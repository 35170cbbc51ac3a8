//! Every snapshot has all of a transaction or none, and a row in doubt holds up only its own readers.

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    Batch, Client, Consistency, Scan, Since, Watch, WatchChange, WatchEvent, WatchStream, WatchToken,
    WriteOptions, v1,
};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::Cluster;
use ebla_cluster_tests::process::Signal;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::transaction_service_client::TransactionServiceClient;
use ebla_tiers::{DEADLINE, size};
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::timeout;

/// A read that takes longer counts as waiting.
const MOMENT: Duration = Duration::from_millis(300);

/// The tablets end at `h` and `p`.
const ACCOUNTS: [&str; 9] = ["a", "b", "c", "i", "j", "k", "q", "r", "s"];

type Balances = BTreeMap<Bytes, i64>;

async fn bank(replicas: &str) -> Result<(Cluster, Client)> {
    let cluster = Cluster::start(1, 3)?;
    let _ = cluster.cli().run(&["balancer", "pause"]).expect(exit::OK);
    let create = ["table", "create", "t", "--replicas", replicas, "--split-at", "h", "--split-at", "p"];
    let _ = cluster.cli().run(&create).expect(exit::OK);
    let client = cluster.connect(DEADLINE).await?;
    write(&client, ACCOUNTS.iter().fold(Batch::new(), |batch, key| batch.add(*key, 0))).await?;
    Ok((cluster, client))
}

async fn write(client: &Client, batch: Batch) -> Result<Hlc> {
    Ok(client.write("t", batch, WriteOptions::default()).await?.committed()?.ts)
}

fn balance(value: &[u8]) -> i64 {
    i64::from_be_bytes(value.try_into().expect("accounts are counters"))
}

/// All accounts, whose total must be zero.
async fn balances(client: &Client, table: &str, at: Option<Hlc>) -> Result<Balances> {
    let rows = client.scan(table, Scan { at, ..Scan::all() })?;
    let rows: Balances = rows.map_ok(|row| (row.key, balance(&row.value.into_bytes()))).try_collect().await?;
    ensure!(rows.len() == ACCOUNTS.len() && rows.values().sum::<i64>() == 0, "{table} at {at:?}: {rows:?}");
    Ok(rows)
}

/// The versions that a watch has shown.
#[derive(Default)]
struct Mirror {
    versions: BTreeMap<(Hlc, Bytes), i64>,
    resolved: Hlc,
}

impl Mirror {
    /// Follows a watch up to its next resolved timestamp.
    async fn follow(&mut self, watch: &mut WatchStream) -> Result<WatchToken> {
        loop {
            let WatchEvent { change, token } =
                timeout(DEADLINE, watch.try_next()).await??.context("no event")?;
            match change {
                WatchChange::Set { key, value, ts } => {
                    ensure!(
                        ts > self.resolved,
                        "{key:?} changes at {ts}, but {} was resolved",
                        self.resolved
                    );
                    self.versions.insert((ts, key), balance(&value.into_bytes()));
                }
                WatchChange::Resolved { ts } => {
                    self.resolved = ts;
                    return Ok(token);
                }
                other => bail!("unexpected {other:?}"),
            }
        }
    }

    fn balances(&self, at: Hlc) -> Balances {
        let due = self.versions.iter().filter(|((ts, _), _)| *ts <= at);
        due.map(|((_, key), balance)| (key.clone(), *balance)).collect()
    }
}

async fn check_watch(client: &Client) -> Result<()> {
    let (mut mirror, mut since) = (Mirror::default(), Since::Snapshot);
    for _ in 0..size(2, 3) {
        let mut watch = client.watch("t", Watch::all().since(since))?;
        mirror.follow(&mut watch).await?;
        since = Since::Token(mirror.follow(&mut watch).await?);
        assert_eq!(mirror.balances(mirror.resolved), balances(client, "t", Some(mirror.resolved)).await?);
    }
    Ok(())
}

/// Within one tablet, a commit watch shows exactly the versions up to each resolved timestamp.
async fn check_commit_watch(client: &Client) -> Result<()> {
    let (mut mirror, range) = (Mirror::default(), Watch::range("p", "").bounds()?);
    let mut token = mirror.follow(&mut client.watch_commits("t", range.clone(), None)?).await?;
    let rows_at = async |at| -> Result<Balances> {
        Ok(balances(client, "t", Some(at)).await?.split_off(range.start()))
    };
    let began = mirror.resolved;
    mirror.versions.extend(rows_at(began).await?.into_iter().map(|(key, balance)| ((began, key), balance)));
    for _ in 0..size(2, 5) {
        let mut watch = client.watch_commits("t", range.clone(), Some(token.clone()))?;
        for _ in 0..8 {
            token = mirror.follow(&mut watch).await?;
            assert_eq!(mirror.balances(Hlc::MAX), rows_at(mirror.resolved).await?);
        }
    }
    Ok(())
}

/// Gets of all copies, and snapshot gets of the leader, agree with scans at the timestamps that they name.
async fn check_gets(cluster: &Cluster, client: &Client) -> Result<()> {
    for key in ACCOUNTS.map(Bytes::from) {
        let (leader, copies) =
            (client.route("t", &key).await?.leader.context("no leader")?, cluster.server_endpoints());
        let bounded = copies.split(',').map(|copy| (copy, v1::Consistency::Bounded));
        for (address, consistency) in bounded.chain([(&*leader, v1::Consistency::Snapshot)]) {
            let get = v1::GetRequest {
                table: "t".into(),
                key: key.clone(),
                consistency: consistency as i32,
                staleness_ms: 1,
                ..Default::default()
            };
            let row =
                KvServiceClient::connect(format!("http://{address}")).await?.get(get).await?.into_inner();
            assert!(
                row.at_ts > 0 && (row.epoch > 0) == (consistency == v1::Consistency::Snapshot),
                "{row:?}"
            );
            assert_eq!(balance(&row.value), balances(client, "t", Some(Hlc(row.at_ts))).await?[&key]);
        }
    }
    Ok(())
}

/// The differences that feeds read add up to the rows.
async fn check_differences(client: &Client) -> Result<()> {
    let table_id = client.admin().table("t").await?.id;
    let (mut rows, mut since_ts) = (Balances::new(), 0);
    for _ in 0..size(4, 10) {
        let upto_ts = client.now("t").await?.0;
        for from in ["", "h", "p"].map(Bytes::from) {
            let request = v1::ReadChangesRequest {
                table: "t".into(),
                table_id,
                from,
                since_ts,
                upto_ts,
                ..Default::default()
            };
            for change in client.internal().read_changes(&request).await?.changes {
                rows.insert(change.key, balance(&change.new.context("no row")?.value));
            }
        }
        assert_eq!(rows, balances(client, "t", Some(Hlc(upto_ts))).await?);
        since_ts = upto_ts;
    }
    Ok(())
}

async fn check_backups(cluster: &Cluster, client: &Client) -> Result<()> {
    let dir = tempfile::tempdir()?;
    for table in ["u", "v"] {
        let (cli, to) = (cluster.cli(), url(dir.path()));
        let restored = tokio::task::spawn_blocking(move || {
            let _ = cli.json(&["backup", "create", "--to", &to, "--table", "t", "--wait"]);
            let _ = cli.json(&["backup", "restore", "--from", &to, "--table", "t", "--as", table]);
        });
        restored.await?;
        balances(client, table, None).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshots_during_transfers_have_the_same_total() -> Result<()> {
    let (cluster, client) = bank("3").await?;
    let is_done = AtomicBool::new(false);
    let transfer = async |(from, to): (&'static str, &'static str)| {
        while !is_done.load(Ordering::Relaxed) {
            let ts = write(&client, Batch::new().add(from, -1).add(to, 1)).await?;
            ensure!(client.get("t", to).await?.context("no row")?.ts >= ts, "a get misses a commit");
            balances(&client, "t", None).await?;
        }
        Ok(())
    };
    let checks = async {
        let checked = tokio::try_join!(
            check_watch(&client),
            check_commit_watch(&client),
            check_gets(&cluster, &client),
            check_differences(&client),
            check_backups(&cluster, &client),
        );
        is_done.store(true, Ordering::Relaxed);
        checked
    };
    let transfers = [("a", "q"), ("i", "r"), ("b", "j"), ("s", "k"), ("c", "q"), ("r", "s")].map(&transfer);
    tokio::try_join!(try_join_all(transfers), checks).map(drop)
}

/// Asks only this server, because others are frozen.
async fn has_prepare(address: &str) -> Result<bool> {
    let mut service = TransactionServiceClient::connect(format!("http://{address}")).await?;
    let listed = service.list_transactions(v1::ListTransactionsRequest::default()).await?;
    Ok(listed.into_inner().counts.is_some_and(|counts| counts.prepared > 0))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_in_doubt_holds_up_only_its_own_readers() -> Result<()> {
    let (mut cluster, client) = bank("1").await?;
    let tablets = cluster.tablet_ids();
    let (home, slow) = (cluster.leader_of(tablets[0])?, cluster.leader_of(tablets[2])?);
    let voter = cluster.servers[cluster.leader_of(tablets[1])?].address.clone();
    let (mut both, mut other) = (Mirror::default(), Mirror::default());
    let mut of_both = client.watch_commits("t", Watch::range("i", "k").bounds()?, None)?;
    both.follow(&mut of_both).await?;
    let before = both.resolved;

    // The home stops while it waits for the vote of the third tablet.
    cluster.servers[slow].process().signal(Signal::Stop)?;
    let (writer, batch) = (client.clone(), Batch::new().add("a", -2).add("i", 1).add("q", 1));
    let commit = tokio::spawn(async move { write(&writer, batch).await });
    loop {
        ensure!(!commit.is_finished(), "no get has waited");
        if has_prepare(&voter).await? {
            cluster.servers[home].process().signal(Signal::Stop)?;
            if timeout(MOMENT, client.get("t", "i")).await.is_err() && has_prepare(&voter).await? {
                break;
            }
            // The home had aborted this attempt. Another one follows.
            cluster.servers[home].process().signal(Signal::Cont)?;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let mut of_other = client.watch_commits("t", KeyRange::only(b"j"), None)?;
    other.follow(&mut of_other).await?;
    let written = write(&client, Batch::new().add("j", 5)).await?;
    other.follow(&mut of_other).await?;
    assert_eq!(other.balances(other.resolved), [("j".into(), 5)].into());
    let fresh = Consistency::Bounded(Duration::from_millis(1));
    assert!(client.get_with("t", "j", fresh).await?.is_some());
    assert!(client.get_at("t", "i", before).await?.is_some());
    assert!(client.scan("t", Scan::range("j", "k"))?.try_next().await?.is_some());
    assert!(timeout(MOMENT, client.get_at("t", "i", written)).await.is_err());
    assert!(timeout(MOMENT, client.get_with("t", "i", fresh)).await.is_err());
    assert!(timeout(MOMENT, client.count("t", Scan::range("i", "k"))).await.is_err());
    while let Ok(followed) = timeout(MOMENT, both.follow(&mut of_both)).await {
        followed?;
    }
    assert!(both.versions.is_empty() && both.resolved < written);

    for server in [home, slow] {
        cluster.servers[server].process().signal(Signal::Cont)?;
    }
    let committed = commit.await??;
    while both.resolved < committed.max(written) {
        both.follow(&mut of_both).await?;
    }
    assert_eq!(both.balances(Hlc::MAX), [("i".into(), 1), ("j".into(), 5)].into());
    Ok(())
}
