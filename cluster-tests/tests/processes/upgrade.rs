//! A rolling upgrade under load: `ebla server restart-check` says when each process may stop, and it returns
//! with the new program. Clients see no error.
//!
//! `EBLA_OLD` names the program of the release before. Then the cluster begins with it, at the version
//! that a rolling upgrade needs, and returns to it once. After `ebla upgrade finalize`, the cluster refuses its servers and serves its clients. Without
//! `EBLA_OLD`, the program under test takes its place. `make upgrade-test` sets it, and also runs
//! `crossing/events/upgrade.rs`, which has workers and every kind of data.

use anyhow::{Result, ensure};
use ebla_cluster_tests::binary;
use ebla_cluster_tests::chaos::renewal::renew;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually};
use ebla_cluster_tests::load::{Load, Shape};
use ebla_kernel::meta::ClusterVersion;
use ebla_tiers::{DEADLINE, limit, size};
use std::path::Path;
use std::time::Duration;
use tokio::task::block_in_place;

/// The deadline of each call of a client.
const CALL_MAX: Duration = Duration::from_secs(10);

/// Restarts every process with a program, one after the other. Masters go first up, and last down.
fn restart_all(cluster: &mut Cluster, program: Option<&Path>, is_up: bool) -> Result<()> {
    let cli = cluster.cli();
    let mut nodes: Vec<&mut Node> = cluster.nodes().collect();
    if !is_up {
        nodes.reverse();
    }
    for node in nodes {
        let _ = renew(&cli, node, program, "60s")?.expect(exit::OK);
    }
    cluster.wait_until_serving()?;
    // The last one may still be on its way to the masters.
    eventually("every process is back", DEADLINE, || {
        let status = cli.json(&["upgrade", "status"]);
        let members = status["members"].as_array();
        members.is_some_and(|members| members.iter().all(|member| member["connected"] == true))
    })
    .map(drop)
}

/// Clients of the release before work with the new servers.
fn use_former_client(cli: &Cli) -> Result<()> {
    let _ = cli.run(&["table", "create", "former"]).expect(exit::OK);
    let _ = cli.run(&["set", "former", "k", "v"]).expect(exit::OK);
    let row = cli.json(&["get", "former", "k"]);
    ensure!(row["value"] == "v", "{row}");
    let _ = cli.run(&["range", "t", "--count"]).expect(exit::OK);
    let _ = cli.run(&["status"]).expect(exit::OK);
    Ok(())
}

/// Finalizes the upgrade. Afterwards the masters refuse the old program, if
/// the cluster version has risen above its `first` one.
fn finalize(cluster: &mut Cluster, old: Option<&Path>, first: u64) -> Result<()> {
    let cli = cluster.cli();
    let status = cli.json(&["upgrade", "status"]);
    let newest = status["all_know"].clone();
    let is_current = status["cluster_version"] == newest;
    ensure!(status["cluster_version"] == first && (is_current || old.is_some()), "{status}");
    let done = cli.json(&["upgrade", "finalize"]);
    ensure!(done["cluster_version"] == newest, "{done}");
    // Every release before cluster version 6 has created the table with the level `leader`.
    ensure!((done["raised"][0]["table"] == "t") == (first < 6), "{done}");
    ensure!(cli.json(&["table", "describe", "t"])["ack"] == "copies=2", "the table has kept its level");
    let Some(old) = old else { return Ok(()) };
    use_former_client(&cli.with_program(old))?;
    if is_current {
        return Ok(());
    }
    let server = &mut cluster.servers[0];
    server.process().stop()?;
    server.program = Some(old.to_owned());
    let ended = server.start()?.wait(DEADLINE)?;
    ensure!(!ended.success(), "the old program returned");
    server.program = None;
    server.start()?;
    cluster.wait_until_serving()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_do_not_notice_an_upgrade_and_are_answered_in_time() -> Result<()> {
    let old = binary::former();
    let mut cluster = Cluster::start_as(3, 3, |node| {
        node.program.clone_from(&old);
        Ok(())
    })?;
    let client = cluster.connect(limit(CALL_MAX)).await?;
    block_in_place(|| {
        let _ = cluster.cli().run(&["table", "create", "t", "--split-at", "0000150"]).expect(exit::OK);
    });
    let shape = Shape {
        table: "t".to_owned(),
        rows: 300,
        counters: 4,
        writers: 4,
        pause: Duration::from_millis(size(25, 5)),
        value_bytes: 64,
        seed: 1,
    };
    let mut load = Load::start(&client, shape);
    let first = block_in_place(|| cluster.cli().json(&["upgrade", "status"])["cluster_version"].as_u64())
        .expect("the cluster has a version");
    ensure!(first >= ClusterVersion::OLDEST.0.into(), "{}", ClusterVersion::TOO_OLD);
    load.add_transfers(&client);
    if let Some(old) = old.as_deref() {
        for program in [None, Some(old)] {
            block_in_place(|| restart_all(&mut cluster, program, program.is_none()))?;
        }
    }
    block_in_place(|| {
        restart_all(&mut cluster, None, true)?;
        finalize(&mut cluster, old.as_deref(), first)
    })?;
    block_in_place(|| load.wait_for_calls(100))?;
    let known = load.stop().await?;
    let summary = known.summary();
    ensure!(summary.errors == 0, "the load had errors: {:#?}", summary.in_words);
    known.check(&client).await
}
