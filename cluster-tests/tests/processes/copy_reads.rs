//! Copies that do not lead: which reads they answer, and how their leader hands over when it stops.

use anyhow::{Context as _, Result};
use ebla_client::{Action, Batch, Consistency, WriteOptions};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, best_within, eventually};
use ebla_cluster_tests::process::Signal;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_tiers::{DEADLINE, size};
use std::time::{Duration, Instant};

/// How long a write may be held up by a leader that stops cleanly, on a busy machine. An
/// election after a silence takes longer than the second of a lease.
const HAND_OVER_MAX: Duration = Duration::from_millis(900);

fn create_table(cli: &Cli) {
    let _ = cli.run(&["table", "create", "t", "--replicas", "3", "--min-in-sync", "2"]).expect(exit::OK);
}

/// Which of the cluster's servers leads the table's tablet.
fn leader(cluster: &Cluster) -> Option<usize> {
    let cli = cluster.cli();
    let leading = cli.list(&["tablet", "list"])?.first()?["leader"].as_u64()?;
    let servers = cli.list(&["server", "list"])?;
    let found = servers.iter().find(|server| server["id"].as_u64() == Some(leading))?;
    let address = found["address"].as_str()?;
    cluster.servers.iter().position(|server| server.address == address)
}

#[test]
fn copies_are_read_within_a_bound_and_by_session() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    create_table(&cli);
    for round in 0..size(2_u32, 5) {
        let value = round.to_string();
        let session = cli.json(&["set", "t", "k", &value, "--ack", "leader"])["session"].clone();
        let session = session.as_str().context("a write names its session")?;
        for server in &dev.servers {
            for how in [["--session", session], ["--bounded", "1ms"]] {
                let read = Cli::new(server).json(&[&["get", "t", "k"], &how[..]].concat());
                assert_eq!(read["value"], value.as_str(), "{how:?} at {server}");
            }
        }
    }
    let lost = cli.run(&["get", "t", "k", "--session", "1.999.1.1"]);
    let _ = lost.expect(exit::FAILED).saying(&["no longer part of tablet"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_copy_caches_a_hot_row_and_sees_it_change_and_expire() -> Result<()> {
    let cluster = Cluster::start(1, 3)?;
    create_table(&cluster.cli());
    let client = cluster.connect(DEADLINE).await?;
    let all_cache =
        || cluster.servers.iter().all(|it| it.metric("ebla_cache_row_bytes").is_ok_and(|bytes| bytes > 0.0));
    let began = Instant::now();
    for ttl_ms in [None, None, Some(100)] {
        let set = Batch::new().op(None, Action::Set { key: "k".into(), value: "v".into(), ttl_ms });
        let written = client.write("t", set, WriteOptions::default()).await?.committed()?;
        let session = Consistency::Session(written.session.context("a write names its session")?);
        if let Some(ttl_ms) = ttl_ms {
            tokio::time::sleep(Duration::from_millis(ttl_ms + CLOCK_OFFSET_MS_MAX)).await;
        }
        loop {
            for _ in 0..30 {
                let found = client.get_with("t", "k", session).await?.map(|cell| cell.ts);
                assert_eq!(found, ttl_ms.is_none().then_some(written.ts));
            }
            if all_cache() {
                break;
            }
            assert!(began.elapsed() < DEADLINE, "a copy does not cache the row");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

#[test]
fn a_server_that_stops_hands_over_in_time() -> Result<()> {
    best_within("handover", [HAND_OVER_MAX], measure_handover)
}

/// Stops the leader. Gives the time until another one has taken a write.
fn measure_handover() -> Result<[Duration; 1]> {
    let mut cluster = Cluster::start_in(&[("EBLA_LOG", "info".to_owned())], 1, 3)?;
    let cli = cluster.cli();
    create_table(&cli);
    let _ = cli.run(&["set", "t", "k", "before", "--ack", "in-sync"]).expect(exit::OK);
    let leading = leader(&cluster).context("a server leads")?;
    let since = Instant::now();
    cluster.servers[leading].process().signal(Signal::Term)?;
    eventually("another server leads", DEADLINE, || leader(&cluster).is_some_and(|now| now != leading))?;
    let _ = cli.run(&["set", "t", "k", "after", "--ack", "copies=2"]).expect(exit::OK);
    let took = since.elapsed();
    let stopped = cluster.servers[leading].process();
    assert!(stopped.wait(DEADLINE)?.success());
    assert!(stopped.log_text().contains("handing over leaderships"), "{}", stopped.log_tail());
    assert_eq!(cli.json(&["get", "t", "k"])["value"], "after");
    Ok([took])
}
