//! What offline replicas need from the cluster: hidden rows, commit watches, and cheap clients for many callers.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    AckLevel, Batch, Client, Hlc, Reason, Scan, Since, Watch, WatchChange, WatchStream, WatchToken,
    WriteOptions,
};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev};
use ebla_cluster_tests::process::Signal;
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use ebla_tiers::{DEADLINE, limit, measures_speed, size};
use futures::future::try_join_all;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// How often a quiet watch gets an event without a write.
const QUIET_BEAT: Duration = Duration::from_secs(30);

/// Well below that beat, which would hide a lost wakeup.
const BEFORE_BEAT: Duration = Duration::from_secs(20);

const HIDDEN: Bytes = Bytes::from_static(b"a/\xffreplica0123456789abcde\0");

fn run(cli: &Cli, command: &str) {
    let _ = cli.run(&command.split(' ').collect::<Vec<_>>()).expect(exit::OK);
}

async fn write(client: &Client, batch: Batch) -> Result<Hlc> {
    Ok(client.write("t", batch, WriteOptions { ack: Some(AckLevel::InSync) }).await?.committed()?.ts)
}

async fn set(client: &Client, key: impl Into<Bytes>) -> Result<Hlc> {
    write(client, Batch::new().set(key, "v")).await
}

fn watch(client: &Client, prefix: &str, from: Option<WatchToken>) -> Result<WatchStream> {
    Ok(client.watch_commits("t", KeyRange::prefix(prefix.to_owned().into()), from)?)
}

/// The keys that change until `wanted` is resolved, with the timestamp and token of that event.
async fn until(events: &mut WatchStream, wanted: Hlc) -> Result<(Vec<Bytes>, Hlc, WatchToken)> {
    let mut keys = Vec::new();
    loop {
        let event = timeout(limit(BEFORE_BEAT), events.next()).await?.context("the watch ended")??;
        match event.change {
            WatchChange::Resolved { ts } if ts >= wanted => return Ok((keys, ts, event.token)),
            WatchChange::Resolved { .. } => {}
            WatchChange::Set { key, .. }
            | WatchChange::Delete { key, .. }
            | WatchChange::Expire { key, .. } => keys.push(key),
            WatchChange::DeleteRange { from, .. } => keys.push(from),
            WatchChange::Break { reason, .. } => keys.push(reason.into()),
        }
    }
}

fn with_receipt(batch: Batch) -> Batch {
    let value = concat!("\x01", r#"{"number":0,"name":"","refused":[],"pruned":0}"#).into();
    batch
        .op(Some(ebla_client::Condition::Absent), Action::Set { key: HIDDEN, value, ttl_ms: Some(3_600_000) })
}

async fn failure(events: &mut WatchStream) -> Result<ebla_client::Error> {
    until(events, Hlc::MAX).await.err().context("no end")?.downcast()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_key_and_commit_watches_show_a_hidden_row_in_time() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    run(&cli, "table create t --together 1");
    let identity = client.internal().table_identity(&*client.internal().current_table("t").await?);
    let mut commits = watch(&client, "a/", None)?;
    let (_, began, token) = until(&mut commits, Hlc::MIN).await?;
    let ts = write(&client, with_receipt(Batch::new().set("a/1", "v"))).await?;
    assert_eq!(until(&mut commits, Hlc::MIN).await?.0, ["a/1".into(), HIDDEN]);
    for since in [Since::Snapshot, Since::Ts(began)] {
        assert_eq!(until(&mut client.watch("t", Watch::all().since(since))?, ts).await?.0, ["a/1"]);
    }
    for (reverse, limit) in [(false, None), (false, Some(5)), (true, None), (true, Some(1))] {
        let scan = Scan { reverse, limit, ..Scan::all() };
        assert_eq!(client.count("t", scan.clone()).await?.count, 1);
        assert_eq!(client.scan("t", scan)?.map_ok(|row| row.key).try_collect::<Vec<_>>().await?, ["a/1"]);
    }

    write(&client, Batch::new().op(None, Action::DeleteRange { from: Bytes::new(), to: None })).await?;
    assert_eq!(until(&mut commits, Hlc::MIN).await?.0, ["a/1"]);
    let url = format!("file://{}/backups", dev.place.path().display());
    run(&cli, &format!("backup create --to {url} --wait"));
    run(&cli, &format!("backup verify --from {url} --sample 100%"));
    run(&cli, &format!("backup restore --from {url} --table t --as u"));
    assert!(client.get("u", HIDDEN).await?.is_some());

    let _ = cli.run(&["schema", "set", "t", "--columns", "n bigint"]).expect(exit::OK);
    let misfit = write(&client, with_receipt(Batch::new()).set("a/1", "v")).await;
    let misfit: ebla_client::Error = misfit.err().context("it fits")?.downcast()?;
    assert_eq!((misfit.reason(), misfit.fact("op")), (Reason::SchemaMismatch, Some("1")));

    run(&cli, "table drop t --yes");
    assert_eq!(failure(&mut commits).await?.reason(), Reason::TableNotFound);
    run(&cli, "table create t");
    assert_ne!(client.internal().table_identity(&*client.internal().current_table("t").await?), identity);
    assert!(failure(&mut watch(&client, "a/", Some(token))?).await?.fact("other_table").is_some());
    set(&client, HIDDEN).await?;
    assert_eq!(client.count("t", Scan::all()).await?.count, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_resolved_covers_all_earlier_writes_in_time() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let client = dev.connect(DEADLINE).await?;
    run(&dev.cli(), "table create t --split-at m");
    // Far behind, a watch reads versions instead of the log.
    for (prefix, others) in [("", 0), ("a/", 0), ("a/", 1_100)] {
        let (_, _, token) = until(&mut watch(&client, prefix, None)?, Hlc::MIN).await?;
        for _ in 0..others {
            set(&client, "b/1").await?;
        }
        let ts = set(&client, "a/1").await?;
        let (keys, resolved, _) = until(&mut watch(&client, prefix, Some(token))?, Hlc::MIN).await?;
        assert!(keys == ["a/1"] && resolved >= ts, "{keys:?} up to {resolved}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quiet_watch_follows_splits_merges_and_failovers_in_time() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    cluster.cli().pause_balancer();
    run(&cluster.cli(), "table create t --replicas 3");
    let (since, epoch) = (Instant::now(), cluster.first_tablet()?["epoch"].as_u64());
    let client = cluster.connect(DEADLINE).await?.internal().for_caller(None)?;
    let (mut quiet, mut divided) = (watch(&client, "a/", None)?, watch(&client, "", None)?);
    until(&mut quiet, Hlc::MIN).await?;
    until(&mut divided, Hlc::MIN).await?;
    until(&mut divided, set(&client, "b/1").await?).await?;
    let is_quiet = timeout(Duration::from_millis(2_500), quiet.next()).await.is_err();
    let has_reason = since.elapsed() >= QUIET_BEAT || cluster.first_tablet()?["epoch"].as_u64() != epoch;
    assert!(is_quiet || (!measures_speed() && has_reason), "it is not quiet");
    let mut check = async || {
        let ts = set(&client, "a/1").await?;
        assert_eq!(until(&mut quiet, ts).await?.0, ["a/1"]);
        assert_eq!(until(&mut divided, ts).await?.0, ["a/1"]);
        anyhow::Ok(())
    };
    let admin = client.admin();
    let children = admin.split_tablet(cluster.tablet_ids()[0], vec!["m".into()]).await?.child_tablet_ids;
    check().await?;
    cluster.wait_until_whole(3, &[])?;
    admin.wait_for_job(admin.merge_tablets(children[0], children[1]).await?.job_id, DEADLINE).await?;
    check().await?;
    for signal in [Signal::Stop, Signal::Kill] {
        cluster.wait_until_whole(3, &[])?;
        let leader = cluster.leader_of(cluster.tablet_ids()[0])?;
        let server = &mut cluster.servers[leader];
        server.process().signal(signal)?;
        check().await?;
        server.kill_and_restart()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_share_connections_but_no_rights_and_no_wakeups_in_time() -> Result<()> {
    let dev = Dev::start_asking()?;
    let cli = dev.cli();
    run(&cli, "table create t --together 1");
    let created = cli.json(&["token", "create", "users", "--allow", "read t", "--allow", "write t"]);
    let gateway = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    let caller = || gateway.internal().for_caller(created["secret"].as_str());
    let open = async |user| {
        let client = caller()?;
        let ts = set(&client, format!("{user}/1")).await?;
        let mut events = watch(&client, &format!("{user}/"), None)?;
        until(&mut events, ts).await.map(|_| events)
    };
    let since = Instant::now();
    // A connection takes 500 streams.
    let mut watches = try_join_all((0..size(510, 600)).map(open)).await?;
    assert_eq!(
        gateway.internal().for_caller(None)?.shape("t").await.map_err(|error| error.reason()),
        Err(Reason::Unauthenticated)
    );

    // Unread streams fill only their own windows, of 4 MiB each.
    let writer = caller()?;
    let mut unread = (0..6).map(|_| watch(&writer, "big/", None)).collect::<Result<Vec<_>>>()?;
    try_join_all(unread.iter_mut().map(|events| until(events, Hlc::MIN))).await?;
    for _ in 0..size(32, 60) {
        write(&writer, Batch::new().set("big/1", vec![0; 256 << 10])).await?;
    }
    for (user, events) in watches.iter_mut().enumerate().step_by(10) {
        let key = format!("{user}/2");
        assert_eq!(until(events, set(&writer, key.clone()).await?).await?.0, [key]);
    }
    assert!(
        watches[1].next().now_or_never().is_none() || (!measures_speed() && since.elapsed() >= QUIET_BEAT)
    );
    run(&cli, "token revoke users");
    assert_eq!(failure(&mut watches[1]).await?.reason(), Reason::Unauthenticated);
    Ok(())
}
