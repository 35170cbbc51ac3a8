//! A table whose every copy takes writes: one server is cut off from all others and from the masters, both
//! sides write, and when they meet again all copies are equal.

use anyhow::{Context as _, Result};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_proto::v1;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_tiers::DEADLINE;
use serde_json::{Value, json};

/// Each server has a zone of its own.
fn start() -> Result<Cluster> {
    Cluster::start_as(1, 3, |node| {
        let name = node.data_dir.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.starts_with("server") {
            node.add_flags(&["--zone", &name]);
        }
        Ok(())
    })
}

/// The command line of a client in the zone of a server.
fn near(cluster: &Cluster, server: usize) -> Cli {
    let zone = ("EBLA_ZONE", format!("server-{}", server + 1));
    cluster.servers[server].cli().with_environment(&[zone])
}

/// Keys and values as a client sees them; none while there is no answer.
fn rows(cli: &Cli) -> Option<Value> {
    let shown = cli.run(&["range", "carts", "-o", "jsonl"]);
    let rows = (shown.code == exit::OK).then(|| shown.json_lines())?;
    Some(rows.iter().map(|row| json!([row["key"], row["value"]])).collect())
}

fn wait_for_rows(cli: &Cli, wanted: &Value) -> Result<()> {
    let what = format!("it shows {wanted}, not {:?}", rows(cli));
    eventually(&what, DEADLINE, || rows(cli).as_ref() == Some(wanted)).map(drop)
}

fn wait_until_all_have(cluster: &Cluster, wanted: &Value) -> Result<()> {
    for server in 0..cluster.servers.len() {
        wait_for_rows(&near(cluster, server), wanted).with_context(|| format!("server {}", server + 1))?;
    }
    Ok(())
}

#[test]
fn both_sides_of_a_cut_write_and_agree_afterwards() -> Result<()> {
    let mut cluster = start()?;
    let create = ["table", "create", "carts", "--shape", "crdt", "--spread", "zone"];
    let cli = cluster.cli();
    let _ = cli.run(&[&create[..], &["--leader-zone", "server-2"]].concat()).expect(exit::OK);
    let servers = cli.list(&["server", "list"]).unwrap_or_default();
    let second = servers.iter().find(|server| server["zone"] == "server-2").map(|server| &server["id"]);
    eventually("the table is led in the zone that it names", DEADLINE, || {
        let tablets = cli.list(&["tablet", "list"]).unwrap_or_default();
        !tablets.is_empty() && tablets.iter().all(|tablet| Some(&tablet["leader"]) == second)
    })?;
    let here = near(&cluster, 0);
    assert_eq!(here.json(&["set", "carts", "apple", "1"])["level"], "local");
    let _ = here.run(&["add", "carts", "visits", "5"]).expect(exit::OK);
    let kept = here.json(&["set", "carts", "pear", "1", "--ack", "copies=3"]);
    assert_eq!(kept["level"], "copies=3");
    let session = kept["session"].as_str().unwrap_or_default();
    let _ = near(&cluster, 1).run(&["get", "carts", "pear", "--session", session]).expect(exit::OK);
    let export = near(&cluster, 2).run(&["export", "carts", "--merged", "3"]).expect(exit::OK);
    assert_eq!(export.json_lines().len(), 3, "an export has what any copy has: {export}");
    wait_until_all_have(&cluster, &json!([["apple", "1"], ["pear", "1"], ["visits", 5]]))?;

    // What needs one order of all writes is refused.
    let refused = here.run(&["set", "carts", "apple", "2", "--if-absent"]);
    let _ = refused.expect(exit::USAGE).saying(&["shape rows"]);
    let _ = here.run(&["set", "carts", "apple", "2", "--ack", "leader"]).expect(exit::USAGE);
    let many = here.run(&["get", "carts", "apple", "--merged", "4"]);
    let _ = many.expect(exit::USAGE).saying(&["give 1 to 3"]);

    // A start without masters needs what the server has written down of them.
    eventually("server 3 has stored the map", DEADLINE, || cluster.servers[2].has_stored_table("carts"))?;
    cluster.servers[2].process().kill()?;
    let _ = here.run(&["delete", "carts", "apple"]).expect(exit::OK);
    let _ = here.run(&["delete", "carts", "pear"]).expect(exit::OK);
    assert_eq!(here.json(&["add", "carts", "visits", "10"])["value"], 15);
    // Server 3 does not hear that others take the place of its tablet.
    let tablet = cli.list(&["tablet", "list"]).unwrap_or_default()[0]["id"].to_string();
    let _ = cli.run(&["tablet", "split", &tablet, "--at", "m"]).expect(exit::OK);
    let to = format!("file://{}", cluster.place.path().join("backups").display());
    eventually("a backup says that a server did not hand over what it has", DEADLINE, || {
        let made = cli.run(&["backup", "create", "--to", &to, "--wait", "--allow-partial"]);
        made.code == exit::OK && made.stderr.contains("which are cut off")
    })?;
    let refused = cli.run(&["backup", "create", "--to", &to, "--wait"]);
    let _ = refused.expect(exit::FAILED).saying(&["would lack writes", "--allow-partial"]);
    eventually("each tablet names the copy that may have more", DEADLINE, || {
        let tablets = cli.list(&["tablet", "list"]).unwrap_or_default();
        !tablets.is_empty() && tablets.iter().all(|tablet| tablet["unfolded"][0]["silent_since"].is_string())
    })?;

    cluster.masters[0].process().kill()?;
    cluster.servers[0].process().kill()?;
    cluster.servers[1].process().kill()?;
    cluster.servers[2].start()?;
    let away = near(&cluster, 2);
    eventually("server 3 takes writes alone", DEADLINE, || {
        away.run(&["set", "carts", "apple", "2", "--timeout", "2s"]).code == exit::OK
    })?;
    assert_eq!(away.json(&["add", "carts", "visits", "100"])["value"], 105);
    assert_eq!(rows(&away), Some(json!([["apple", "2"], ["pear", "1"], ["visits", 105]])));
    // The command looks for a master until its timeout, which can be too short for the server's answer.
    let describe =
        |timeout: &str| away.run(&["tablet", "describe", &tablet, "-o", "json", "--timeout", timeout]);
    let described = Some(describe("1s")).filter(|output| output.code != exit::UNAVAILABLE);
    let described = described.unwrap_or_else(|| describe("30s")).expect(exit::OK).json();
    assert!(described["unfolded"][0]["writes"].as_u64() >= Some(2), "no master is needed: {described}");
    let _ = away.run(&["set", "carts", "soon", "gone", "--ttl", "1s"]).expect(exit::OK);

    cluster.masters[0].start()?;
    cluster.servers[0].start()?;
    cluster.servers[1].start()?;
    cluster.wait_until_serving()?;
    // The delete had not seen the new apple, and no client wrote the pear again.
    wait_until_all_have(&cluster, &json!([["apple", "2"], ["visits", 115]]))?;
    eventually("everything is folded", DEADLINE, || {
        cli.list(&["tablet", "list"]).is_some_and(|tablets| {
            tablets.iter().all(|tablet| tablet["unfolded"].as_array().is_some_and(Vec::is_empty))
        })
    })?;
    Ok(())
}

/// Whether this very copy answers a bounded read. A client would ask another copy when the nearest one is late.
fn has_folded(address: &str, key: &'static str) -> Result<bool> {
    let get = v1::GetRequest {
        table: "carts".into(),
        key: key.into(),
        consistency: v1::Consistency::Bounded as i32,
        staleness_ms: 3_600_000,
        ..Default::default()
    };
    tokio::runtime::Runtime::new()?.block_on(async {
        Ok(KvServiceClient::connect(format!("http://{address}")).await?.get(get).await?.into_inner().found)
    })
}

#[test]
fn bounded_reads_need_no_copy_but_the_nearest() -> Result<()> {
    let mut cluster = start()?;
    let create = ["table", "create", "carts", "--shape", "crdt", "--spread", "zone"];
    let _ = cluster.cli().run(&create).expect(exit::OK);
    let here = near(&cluster, 0);
    let _ = here.run(&["set", "carts", "apple", "1"]).expect(exit::OK);
    let read = ["get", "carts", "apple", "--bounded", "1h"];
    eventually("the copy here has the folded row", DEADLINE, || {
        has_folded(&cluster.servers[0].address, "apple").unwrap_or(false)
    })?;
    cluster.masters[0].process().kill()?;
    cluster.servers[1].process().kill()?;
    cluster.servers[2].process().kill()?;
    for _ in 0..4 {
        let _ = here.run(&read).expect(exit::OK);
    }
    Ok(())
}

#[test]
fn tablets_become_one_while_every_copy_counts() -> Result<()> {
    let mut cluster = start()?;
    let cli = cluster.cli();
    let create = ["table", "create", "carts", "--shape", "crdt", "--spread", "zone", "--split-at", "m"];
    let _ = cli.run(&create).expect(exit::OK);
    cluster.wait_until_serving()?;
    let tablets = || cli.list(&["tablet", "list"]).unwrap_or_default();
    let [left, right] = [0, 1].map(|at| tablets()[at]["id"].to_string());
    let written = near(&cluster, 0).json(&["set", "carts", "zebra", "1"]);
    let copies = [0, 1, 2].map(|server| near(&cluster, server));
    let mut adds = 0;
    std::thread::scope(|scope| {
        let merge = scope.spawn(|| {
            eventually("the tablets are merged", DEADLINE, || {
                cli.run(&["tablet", "merge", &left, &right]).code == exit::OK
            })
        });
        while !merge.is_finished() {
            for copy in &copies {
                let _ = copy.run(&["add", "carts", "apples", "1"]).expect(exit::OK);
                let _ = copy.run(&["add", "carts", "pears", "1"]).expect(exit::OK);
                adds += 1;
            }
        }
        merge.join().expect("waiting does not panic")
    })?;
    assert_eq!(tablets().len(), 1);
    // Both counters begin at several copies at once, and no count is lost or doubled.
    wait_until_all_have(&cluster, &json!([["apples", adds], ["pears", adds], ["zebra", "1"]]))?;
    let session = written["session"].as_str().unwrap_or_default();
    let _ = near(&cluster, 1).run(&["get", "carts", "zebra", "--session", session]).expect(exit::OK);
    Ok(())
}

#[test]
fn tablets_are_merged_soon_after_a_copy_was_moved() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    let create = ["table", "create", "carts", "--shape", "crdt", "--replicas", "1", "--split-at", "m"];
    let _ = cli.run(&create).expect(exit::OK);
    cli.wait_until_whole(1, &[])?;
    let tablets = cli.list(&["tablet", "list"]).unwrap_or_default();
    let servers = cli.list(&["server", "list"]).unwrap_or_default();
    let is_free = |id: &&Value| tablets.iter().all(|tablet| tablet["replicas"][0] != **id);
    let free = servers.iter().map(|server| &server["id"]).find(is_free).expect("two copies on three servers");
    for (tablet, key) in tablets.iter().zip(["apples", "pears"]) {
        let _ = cli.run(&["add", "carts", key, "1"]).expect(exit::OK);
        let [id, from, to] = [&tablet["id"], &tablet["replicas"][0], free].map(Value::to_string);
        let _ = cli.run(&["tablet", "move", &id, "--from", &from, "--to", &to]).expect(exit::OK);
    }
    let [left, right] = [0, 1].map(|at| tablets[at]["id"].to_string());
    eventually("the copies have handed over what they had", DEADLINE, || {
        cli.run(&["tablet", "merge", &left, &right]).code == exit::OK
    })?;
    let wanted = json!([["apples", 1], ["pears", 1]]);
    dev.servers.iter().try_for_each(|server| wait_for_rows(&Cli::new(server), &wanted))
}

#[test]
fn copies_move_for_a_merge() -> Result<()> {
    let mut cluster = start()?;
    let cli = cluster.cli();
    let create = ["table", "create", "carts", "--shape", "crdt", "--spread", "zone", "--replicas", "1"];
    let _ = cli.run(&[&create[..], &["--split-at", "m"]].concat()).expect(exit::OK);
    cluster.wait_until_serving()?;
    for key in ["apples", "pears"] {
        let _ = cli.run(&["add", "carts", key, "1"]).expect(exit::OK);
    }
    let tablets = || cli.list(&["tablet", "list"]).unwrap_or_default();
    let [left, right] = [0, 1].map(|at| tablets()[at].clone());
    assert_ne!(left["replicas"], right["replicas"], "the copies lie on different servers");
    let ids = [&left["id"], &right["id"]].map(Value::to_string);
    let _ = cli.run(&["tablet", "merge", &ids[0], &ids[1], "--no-wait"]).expect(exit::OK);
    eventually("the tablets are merged", DEADLINE, || tablets().len() == 1)?;
    wait_until_all_have(&cluster, &json!([["apples", 1], ["pears", 1]]))
}
