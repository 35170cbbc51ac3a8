//! A cluster whose users change no setting: its tables grow, and neither a failover nor a handover takes back
//! what clients were told.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, Node, eventually, free_addresses};
use ebla_kernel::hlc::Hlc;
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};

fn run(cli: &Cli, command: &str) -> Json {
    cli.json(&command.split(' ').collect::<Vec<_>>())
}

fn guarantees(cli: &Cli, table: &str) -> Json {
    let table = cli.json(&["table", "describe", table]);
    json!([table["replicas"], table["min_in_sync"], table["ack"], table["policy"]])
}

#[test]
fn the_tables_of_one_server_grow_and_then_survive_its_loss() -> Result<()> {
    let (mut cluster, place) = (Cluster::start_with(1, 1, &["--memory", "64MiB"])?, tempfile::tempdir()?);
    let (cli, masters) = (cluster.cli(), cluster.master_endpoints());
    let mut worker = Node::worker(place.path(), &free_addresses(1)[0], &masters);
    worker.start()?;
    for table in ["rows", "locks --kind memory", "carts --shape crdt", "named --replicas 1", "pinned"] {
        run(&cli, &format!("table create {table}"));
    }
    run(&cli, "table set pinned --replicas 1");
    ensure!(run(&cli, "table describe locks")["max_memory"] == 64 << 20, "the table has another limit");
    eventually("the worker answers", DEADLINE, || cli.run(&["sql", "SELECT 1"]).code == exit::OK)?;
    // A rewrite gives the table other storage.
    for sql in ["CREATE TABLE typed (id serial PRIMARY KEY, n int)", "TRUNCATE typed"] {
        let _ = cli.run(&["sql", sql]).expect(exit::OK);
    }
    let growing = ["rows", "locks", "typed", "typed_id_seq"];
    for copies in [2, 3] {
        let mut server =
            Node::server(place.path(), &format!("later-{copies}"), &free_addresses(1)[0], &masters);
        server.start()?;
        cluster.servers.push(server);
        let wanted = json!([copies, 2, "copies=2", "strict"]);
        eventually("the tables grow", DEADLINE, || growing.iter().all(|it| guarantees(&cli, it) == wanted))?;
    }
    eventually("carts grows", DEADLINE, || guarantees(&cli, "carts") == json!([3, 2, "local", "strict"]))?;
    for table in ["named", "pinned"] {
        ensure!(guarantees(&cli, table) == json!([1, 1, "copies=1", "strict"]), "{table} has grown");
    }

    for table in ["rows", "locks"] {
        ensure!(run(&cli, &format!("set {table} job first --if-absent"))["level"] == "copies=2");
    }
    cluster.servers[0].process().kill()?;
    for table in ["rows", "locks"] {
        let second = cli.run(&["set", table, "job", "second", "--if-absent", "--timeout", "60s"]);
        ensure!(second.code == exit::FAILED && run(&cli, &format!("get {table} job"))["value"] == "first");
    }
    // No third copy can take this write, so it must not succeed.
    let third = cli.run(&["set", "carts", "k", "v", "--ack", "copies=3", "--timeout", "1s"]);
    ensure!(third.code != exit::OK, "{third}");
    Ok(())
}

/// A read of the near future puts the leader's clock ahead, as a fast clock would.
#[test]
fn a_new_leader_writes_above_the_snapshots_of_the_former_one() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    cli.pause_balancer();
    run(&cli, "table create t");
    let tablet = cli.first_tablet()?;
    let other = tablet["leader"].as_u64().context("a leader")? % 3 + 1;
    let written = Hlc(run(&cli, "set t k before")["ts"].as_str().context("a timestamp")?.parse()?);
    let read = format!("get t k --at {}", Hlc::new(written.ms() + 480, 0).0);
    ensure!(run(&cli, &read)["value"] == "before");
    run(&cli, &format!("tablet transfer-leader {} --to {other}", tablet["id"]));
    run(&cli, "set t k after");
    ensure!(run(&cli, &read)["value"] == "before", "the snapshot has changed");
    Ok(())
}
