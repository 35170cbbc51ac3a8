//! Reads of many pages keep their snapshot, or fail.

use anyhow::{Context as _, Result, ensure};
use ebla_client::internal::{AsInternal as _, ReadPosition, ReadPositions};
use ebla_client::{Batch, Bytes, Client, Outcome, Reason, Row, Scan, ScanStream, WriteOptions};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_kernel::limits::LEASE_MS;
use ebla_tiers::DEADLINE;
use futures::TryStreamExt as _;
use std::time::{Duration, Instant};

fn run(cluster: &Cluster, words: &str) {
    let _ = cluster.cli().run(&words.split_whitespace().collect::<Vec<_>>()).expect(exit::OK);
}

async fn connect(cluster: &Cluster) -> Result<Client> {
    Ok(Client::builder().endpoints([cluster.masters[0].address.clone()]).timeout(DEADLINE).connect().await?)
}

async fn rest(rows: ScanStream) -> Result<Vec<Row>, Reason> {
    rows.try_collect::<Vec<_>>().await.map_err(|error| error.reason())
}

/// A forward and a reverse scan that have returned their first row.
async fn paused_scans(client: &Client) -> Result<Vec<ScanStream>> {
    let mut scans = Vec::new();
    for reverse in [false, true] {
        let mut rows = client.scan("t", Scan { reverse, ..Scan::all() })?;
        rows.try_next().await?.context("the table has rows")?;
        scans.push(rows);
    }
    Ok(scans)
}

fn all_have_pins(cluster: &Cluster, count: f64) -> bool {
    let mut counts = cluster.servers.iter().map(|server| server.metric("ebla_read_pins_count"));
    counts.all(|pins| pins.is_ok_and(|pins| (pins - count).abs() < 0.5))
}

/// Paused scans of rows that are overwritten since. Fails if the retention ended before they were pinned.
async fn scans_beyond_the_retention(cluster: &Cluster, client: &Client) -> Result<Vec<ScanStream>> {
    eventually("no earlier pin is left", DEADLINE, || all_have_pins(cluster, 0.0))?;
    for row in 0..10 {
        let _ = client.set("t", row.to_string(), "old").await?.committed()?;
    }
    let scans = paused_scans(client).await?;
    for row in 0..10 {
        let _ = client.set("t", row.to_string(), "new").await?.committed()?;
    }
    let later = client.now("t").await?.0.to_string();
    let is_refused = || cluster.cli().run(&["get", "t", "0", "--at", &later]).stderr.contains("older than");
    eventually("the retention has passed for other readers", DEADLINE, is_refused)?;
    ensure!(all_have_pins(cluster, 2.0), "the scans are not pinned");
    Ok(scans)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_scan_outlasts_the_retention_also_at_a_new_copy() -> Result<()> {
    let cluster = Cluster::start(1, 2)?;
    let splits: Vec<_> = (1..10).map(|row| format!("--split-at {row}")).collect();
    run(&cluster, &format!("table create t --replicas 1 --retention 3s {}", splits.join(" ")));
    let client = connect(&cluster).await?;
    let began = Instant::now();
    let scans = loop {
        match scans_beyond_the_retention(&cluster, &client).await {
            Ok(scans) => break scans,
            Err(error) => ensure!(began.elapsed() < DEADLINE, "{error:#}"),
        }
    };
    run(&cluster, "table set t --replicas 2");
    cluster.wait_until_whole(2, &[])?;
    cluster.let_lead(cluster.id_of(0)?);
    for rows in scans {
        let values: Vec<Bytes> = rows.map_ok(|row| row.value.into_bytes()).try_collect().await?;
        assert_eq!(values, ["old"; 9]);
    }
    eventually("the pins end with their scans", DEADLINE, || all_have_pins(&cluster, 0.0)).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_scan_survives_a_split_and_fails_when_its_rows_are_lost() -> Result<()> {
    // More than the buffers of a scan take.
    const ROWS: usize = 24;
    let mut cluster = Cluster::start(1, 1)?;
    run(&cluster, "table create t --kind memory --max-memory 64MiB");
    let client = connect(&cluster).await?;
    for row in 0..ROWS {
        let _ = client.set("t", format!("k{row:02}"), vec![1_u8; 1 << 20]).await?.committed()?;
    }
    let (split, lost) = (paused_scans(&client).await?, paused_scans(&client).await?);
    run(&cluster, &format!("tablet split {} --at k12", cluster.tablet_ids()[0]));
    for rows in split {
        assert_eq!(rest(rows).await.map(|rows| rows.len()), Ok(ROWS - 1));
    }
    cluster.servers[0].kill_and_restart()?;
    for rows in lost {
        assert_eq!(rest(rows).await.map(|rows| rows.len()), Err(Reason::WriteLost));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_scan_of_a_crdt_table_shows_no_later_batch() -> Result<()> {
    // More than the buffers of a scan take.
    const ROWS: usize = 24;
    let cluster = Cluster::start(1, 1)?;
    run(&cluster, "table create t --shape crdt");
    let (client, mut batch) = (connect(&cluster).await?, Batch::new());
    for row in 0..ROWS {
        let _ = client.set("t", format!("k{row:02}"), vec![1_u8; 1 << 20]).await?.committed()?;
        batch = batch.set(format!("k{row:02}"), "new");
    }
    let scans = paused_scans(&client).await?;
    let _ = client.write("t", batch, WriteOptions::default()).await?.committed()?;
    let lengths = |rows: ScanStream| rows.map_ok(|row| row.value.into_bytes().len()).try_collect::<Vec<_>>();
    assert_eq!(lengths(client.scan("t", Scan::all())?).await?, [3_usize; ROWS]);
    for rows in scans {
        assert_eq!(lengths(rows).await?, [1_usize << 20; ROWS - 1]);
    }
    // A split ends a snapshot that is still being read. A scan then fails, unless its rows are unchanged.
    for row in 0..2 * ROWS {
        let _ = client.set("t", format!("k{row:02}"), vec![2_u8; 1 << 20]).await?.committed()?;
    }
    let scans = paused_scans(&client).await?;
    let batch = Batch::new().set("k00", "new").set(format!("k{}", 2 * ROWS - 1), "new");
    let _ = client.write("t", batch, WriteOptions::default()).await?.committed()?;
    run(&cluster, &format!("tablet split {} --at k40", cluster.tablet_ids()[0]));
    // Each scan has shown one of the two rows as it was.
    for rows in scans {
        match lengths(rows).await {
            Ok(lengths) => assert_eq!(lengths, [1_usize << 20; 2 * ROWS - 1]),
            Err(error) => assert_eq!(error.reason(), Reason::Conflict),
        }
    }
    Ok(())
}

/// Reads the first row of a batch that only the leader has, and lets a failover drop it. None if the lease ended first.
async fn read_half_of_a_lost_batch(cluster: &mut Cluster) -> Result<Option<(ScanStream, ReadPositions)>> {
    cluster.cli().pause_balancer();
    run(cluster, "table create t --ack leader");
    cluster.wait_until_whole(3, &[])?;
    run(cluster, "set t z 100 --ack in-sync");
    let (client, leader) = (connect(cluster).await?, cluster.leader_of(cluster.tablet_ids()[0])?);
    client.get("t", "z").await?;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.servers[other].process().kill()?;
    }
    let client = client.with_timeout(Duration::from_millis(LEASE_MS));
    let written =
        client.write("t", Batch::new().set("a", "40").set("z", "60"), WriteOptions::default()).await;
    let mut page = client.scan("t", Scan { limit: Some(1), ..Scan::all() })?;
    if !matches!((written, page.try_next().await), (Ok(Outcome::Committed(_)), Ok(Some(_)))) {
        return Ok(None);
    }
    let (gets, at) = (ReadPositions::default(), page.ts().context("a page has a timestamp")?);
    if gets.get(&client, "t", &Bytes::from_static(b"a"), at).await.is_err() {
        return Ok(None);
    }
    page.internal_mut().await_replication(&client, "t", &Bytes::from_static(b"a")).await;
    cluster.servers[leader].process().kill()?;
    for other in others {
        cluster.servers[other].start()?;
    }
    Ok(Some((page, gets)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_page_follows_one_whose_batch_a_failover_has_dropped() -> Result<()> {
    let began = Instant::now();
    let (mut cluster, (page, gets)) = loop {
        let mut cluster = Cluster::start(1, 3)?;
        if let Some(reads) = read_half_of_a_lost_batch(&mut cluster).await? {
            break (cluster, reads);
        }
        ensure!(began.elapsed() < DEADLINE, "the leader never answers alone");
    };
    let client = connect(&cluster).await?;
    let position = ReadPosition::new(&Bytes::from_static(b"a"), page.internal().unreplicated());
    let next = || {
        client.internal().scan_after(
            "t",
            Scan { at: page.ts(), ..Scan::range("n", "") },
            Some(position.clone()),
        )
    };
    assert_eq!(rest(next()?).await.err(), Some(Reason::WriteLost));
    // The ranges of a query answer in any order.
    let (key, at) = (Bytes::from_static(b"z"), page.ts().context("a page has a timestamp")?);
    let mut other = client.scan("t", Scan { at: Some(at), ..Scan::prefix("z") })?;
    other.try_next().await?;
    for [first, second] in [[&page, &other], [&other, &page]] {
        let positions = ReadPositions::default();
        positions.add(&client, "t", &key, at, first.internal().log_position()).await?;
        let added = positions.add(&client, "t", &key, at, second.internal().log_position()).await;
        assert_eq!(added.map_err(|error| error.reason()), Err(Reason::WriteLost));
    }
    // So do the rows that an index names.
    let lost = gets.get(&client, "t", &key, at).await;
    assert_eq!(lost.err().map(|error| error.reason()), Some(Reason::WriteLost));
    let retry = ReadPositions::default();
    assert!(retry.get(&client, "t", &Bytes::from_static(b"a"), at).await?.is_none());
    assert_eq!(retry.get(&client, "t", &key, at).await?.context("the row exists")?.value.into_bytes(), "100");
    for server in &mut cluster.servers {
        if server.process().exit_status()?.is_some() {
            server.start()?;
        }
    }
    cluster.wait_until_whole(3, &[])?;
    run(&cluster, &format!("tablet split {} --at m", cluster.tablet_ids()[0]));
    assert_eq!(rest(next()?).await.err(), Some(Reason::WriteLost));
    // The other half of the batch is now in another tablet.
    let lost = gets.get(&connect(&cluster).await?, "t", &key, at).await;
    assert_eq!(lost.err().map(|error| error.reason()), Some(Reason::WriteLost));
    Ok(())
}
