//! Readers that pause: what they may hold, and that all others go on.

use anyhow::Result;
use ebla_client::{Client, Scan};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Node, eventually};
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::v1::pipe_call::Call;
use ebla_proto::v1::{GetRequest, PipeCall, PipeRequest};
use ebla_tiers::{DEADLINE, size};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

const ROWS: usize = 18;
const ROW_BYTES: usize = 1 << 20;

/// The least budget for unsent answers.
const BUDGET: f64 = 16.0 * 1024.0 * 1024.0;

async fn start() -> Result<(Cluster, Client)> {
    let cluster = Cluster::start_as(1, 1, |node| {
        if node.data_dir.ends_with("server-1") {
            node.add_flags(&["--memory", "128MiB"]);
        }
        Ok(())
    })?;
    let _ = cluster.cli().run(&["table", "create", "t"]).expect(exit::OK);
    let client =
        Client::builder().endpoints([cluster.masters[0].address.clone()]).timeout(DEADLINE).connect().await?;
    for row in 0..ROWS {
        let _ = client.set("t", format!("{row:02}"), vec![1_u8; ROW_BYTES]).await?.committed()?;
    }
    Ok((cluster, client))
}

fn evictions(server: &Node) -> f64 {
    server.metric("ebla_readers_evicted_total").unwrap_or(0.0)
}

fn await_unsent_below(server: &Node, bytes: f64) -> Result<()> {
    let is_below = || server.metric("ebla_unsent_bytes").is_ok_and(|unsent| unsent < bytes);
    eventually("unsent answers are freed", DEADLINE, is_below).map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_scans_stall_no_other_scan_and_resume_after_their_eviction() -> Result<()> {
    let (cluster, client) = start().await?;
    let mut paused = Vec::new();
    for _ in 0..size(8, 100) {
        let mut rows = client.scan("t", Scan::all())?;
        // The second row comes from a stream.
        for _ in 0..2 {
            assert!(rows.try_next().await?.is_some());
        }
        paused.push(rows);
    }
    eventually("a scan is evicted", DEADLINE, || evictions(&cluster.servers[0]) > 0.0)?;
    let all: Vec<_> = client.scan("t", Scan::all())?.map_ok(|row| row.key).try_collect().await?;
    assert_eq!(all.len(), ROWS);
    for rows in paused {
        assert_eq!(rows.map_ok(|row| row.key).try_collect::<Vec<_>>().await?, all[2..]);
    }
    await_unsent_below(&cluster.servers[0], 1.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_gets_and_pipes_stay_within_the_budget() -> Result<()> {
    let (cluster, client) = start().await?;
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.servers[0].address))?;
    let kv = KvServiceClient::new(endpoint.initial_stream_window_size(0).connect().await?);
    for is_piped in [false, true] {
        let (before, mut readers) = (evictions(&cluster.servers[0]), JoinSet::new());
        for _ in 0..size(40, 400) {
            let mut kv = kv.clone();
            let get = GetRequest { table: "t".to_owned(), key: "00".into(), ..GetRequest::default() };
            readers.spawn(async move {
                if !is_piped {
                    return kv.get(get).await.map(drop);
                }
                let calls = vec![PipeCall { id: 1, call: Some(Call::Get(get)) }];
                // The client resets a call only when its requests have ended too.
                let (_reading, left) = tokio::sync::oneshot::channel::<()>();
                let frames = stream::iter([PipeRequest { calls, ..Default::default() }])
                    .chain(stream::pending())
                    .take_until(left);
                kv.pipe(frames).await?.into_inner().message().await.map(drop)
            });
        }
        eventually("most are evicted", DEADLINE, || evictions(&cluster.servers[0]) >= before + 24.0)?;
        assert!(client.get("t", "01").await?.is_some());
        await_unsent_below(&cluster.servers[0], BUDGET)?;
        readers.shutdown().await;
        await_unsent_below(&cluster.servers[0], 1.0)?;
    }
    Ok(())
}
