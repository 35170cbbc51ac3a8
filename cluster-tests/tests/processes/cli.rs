//! The command line as scripts rely on it: JSON fields, exit codes, messages. Against
//! `ebla dev`, from outside.

use anyhow::Result;
use ebla_cluster_tests::cli::{Cli, Output, exit};
use ebla_cluster_tests::cluster::{Dev, eventually, free_addresses};
use ebla_cluster_tests::observe::servers_in;
use ebla_cluster_tests::process::{Process, Signal};
use ebla_tiers::{DEADLINE, limit, size};
use serde_json::{Value, json};
use std::fs;
use std::sync::Arc;
use std::time::Duration;

fn create_table(dev: &Dev, table: &str) -> Cli {
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", table, "--split-at", "h", "--split-at", "p"]).expect(exit::OK);
    cli
}

/// A cluster of the test's own, with the table `t` and a paused balancer.
fn start() -> Result<(Dev, Cli)> {
    let dev = Dev::start(&[])?;
    dev.cli().pause_balancer();
    let cli = create_table(&dev, "t");
    Ok((dev, cli))
}

/// The tablets of `t`, at a moment when each is led and has three copies in sync.
fn settled_tablets(cli: &Cli) -> Result<Vec<Value>> {
    let is_settled =
        |tablet: &Value| tablet["leader"].as_u64() > Some(0) && servers_in(tablet, "in_sync").len() == 3;
    let mut tablets = Vec::new();
    eventually("no failover is under way", DEADLINE, || {
        tablets = cli.list(&["tablet", "list", "t"]).expect("tablets can be listed");
        tablets.iter().all(is_settled)
    })?;
    Ok(tablets)
}

/// The shared cluster, with a table of the test's own.
fn share(table: &str) -> Result<(Arc<Dev>, Cli, &str)> {
    let dev = Dev::shared()?;
    let cli = create_table(&dev, table);
    Ok((dev, cli, table))
}

/// Timestamps are decimal strings: 2^53 breaks many JSON readers.
fn ts(value: &Value) -> u64 {
    let text = value["ts"].as_str().unwrap_or_else(|| panic!("no ts string in {value}"));
    text.parse().unwrap_or_else(|_| panic!("ts is not decimal in {value}"))
}

fn fields(value: &Value) -> Vec<&str> {
    value.as_object().map(|object| object.keys().map(String::as_str).collect()).unwrap_or_default()
}

/// Words of a command as the README shows it; text in single quotes is one word.
fn words(command: &str) -> Vec<String> {
    let parts = command.split('\'').enumerate();
    let words = parts.flat_map(|(at, part)| match at % 2 {
        0 => part.split_whitespace().map(str::to_owned).collect(),
        _ => vec![part.to_owned()],
    });
    words.collect()
}

/// Output without what differs between two runs: numbers and the width of columns.
fn shape(output: &str) -> String {
    let words: Vec<&str> = output.split_whitespace().collect();
    words.join(" ").replace(|letter: char| letter.is_ascii_digit(), "0")
}

#[test]
fn the_commands_of_the_readme_run() -> Result<()> {
    let dev = Dev::start(&[])?;
    let cli = dev.node.cli();
    let readme = fs::read_to_string(ebla_tiers::crate_dir().join("../README.md"))?;
    let blocks = readme.split("```console\n").skip(1).filter_map(|rest| rest.split("```").next());
    let (mut said, mut commands) = (String::new(), 0);
    for line in blocks.flat_map(str::lines) {
        let Some(command) = line.strip_prefix("$ ") else {
            assert!(said.contains(&shape(line)), "the README shows {line:?}, and the command says {said:?}");
            continue;
        };
        let Some(command) = command.strip_prefix("ebla ") else { continue };
        let args = words(command);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let output = cli.run(&args).expect(exit::OK);
        let text = format!("{} {}", output.stderr, String::from_utf8_lossy(&output.stdout));
        (said, commands) = (shape(&text), commands + 1);
    }
    assert!(commands >= 2, "the README shows only {commands} commands");
    Ok(())
}

/// A refusal of what was asked for: by the command line itself or by a server.
#[track_caller]
fn refused(output: Output) -> Output {
    assert!([exit::FAILED, exit::USAGE].contains(&output.code), "not refused: {output}");
    output
}

#[track_caller]
fn has_fields(value: &Value, wanted: &[&str]) {
    for field in wanted {
        assert!(!value[*field].is_null(), "{field} is missing from {value}");
    }
}

#[test]
fn rows_are_set_read_and_deleted() -> Result<()> {
    let (_dev, cli, t) = share("cli_rows")?;
    let set = cli.json(&["set", t, "apple", "red"]);
    has_fields(&set, &["ts", "level", "outcome"]);
    assert_eq!(set["outcome"], "committed");

    let get = cli.json(&["get", t, "apple"]);
    assert_eq!(fields(&get), ["key", "value", "ts"]);
    assert_eq!((&get["key"], &get["value"]), (&json!("apple"), &json!("red")));
    assert_eq!(ts(&get), ts(&set));
    assert!(cli.run(&["get", t, "apple"]).expect(exit::OK).text().contains("red"));

    let deleted = cli.json(&["delete", t, "apple"]);
    assert_eq!(deleted["outcome"], "committed");
    assert!(ts(&deleted) > ts(&set));
    let _ = cli.run(&["get", t, "apple"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["delete", t, "apple"]).expect(exit::OK);
    Ok(())
}

#[test]
fn values_may_be_empty_negative_and_any_bytes() -> Result<()> {
    let (_dev, cli, t) = share("cli_values")?;
    let _ = cli.run(&["set", t, "empty", ""]).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "empty"])["value"], "");
    let _ = cli.run(&["set", t, "negative", "-1"]).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "negative"])["value"], "-1");
    let _ = cli.run_with_input(&["set", t, "piped", "--file", "-"], b"a\0b").expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "piped"])["value"], "a\0b");
    let _ = cli.run(&["set", t, "piped", "--file", "/none"]).expect(exit::USAGE).saying(&["/none"]);
    let _ = cli.run(&["set", t, "piped", "x", "--file", "-"]).expect(exit::USAGE);
    let _ = cli.run(&["set", t, "piped"]).expect(exit::USAGE).saying(&["VALUE", "--file"]);
    let _ = cli.run(&["set", t, "flag", "--limit"]).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "flag"])["value"], "--limit");
    let _ = cli.run(&["set", t, "flag", "--help"]).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "flag"])["value"], "--help");
    let _ = cli.run(&["add", t, "n", "-h"]).expect(exit::USAGE).saying(&["'-h'"]);
    let _ = cli.run(&["set", t, "ébla", "تابلت"]).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "ébla"])["value"], "تابلت");

    let _ = cli.run(&["--hex", "set", t, "6b00ff", "6869ff"]).expect(exit::OK);
    let plain = cli.run(&["range", t, "--prefix", "k", "-o", "jsonl"]).expect(exit::OK).json_lines();
    assert_eq!(plain.len(), 1);
    assert_eq!(plain[0]["escaped"], true);
    assert_eq!(plain[0]["value"], "hi\\xff");
    let hex = cli.json(&["--hex", "get", t, "6b00ff"]);
    assert_eq!((&hex["key"], &hex["value"]), (&json!("6b00ff"), &json!("6869ff")));
    Ok(())
}

#[test]
fn what_was_put_in_comes_out() -> Result<()> {
    let (dev, cli, t) = share("cli_raw")?;
    let value = b"no line end \0\r\n\xff\\x41";
    let _ = cli.run_with_input(&["set", t, "k", "--file", "-"], value).expect(exit::OK);
    assert_eq!(cli.run(&["get", t, "k", "--raw"]).expect(exit::OK).stdout, value);
    let file = dev.place.path().join(t);
    let path = file.to_str().expect("a path of text");
    assert_eq!(cli.run(&["get", t, "k", "--out", path]).expect(exit::OK).stdout, b"");
    assert_eq!(fs::read(&file)?, value);
    let _ = cli.run(&["get", t, "none", "--out", path]).expect(exit::NOT_FOUND);
    assert_eq!(fs::read(&file)?, value);
    let _ = cli.run(&["add", t, "n", "-5"]).expect(exit::OK);
    assert_eq!(cli.run(&["get", t, "n", "--raw"]).expect(exit::OK).stdout, b"-5");
    Ok(())
}

#[test]
fn conditions_hold_or_nothing_happens() -> Result<()> {
    let (_dev, cli, t) = share("cli_conditions")?;
    let first = cli.json(&["set", t, "k", "one", "--if-absent"]);
    let refused = cli.run(&["set", t, "k", "two", "--if-absent", "-o", "json"]).expect(exit::FAILED);
    let error = refused.error();
    assert_eq!(error["reason"], "CONDITION_FAILED");
    assert_eq!(error["definite"], true);
    has_fields(&error, &["message"]);

    let at_first = ts(&first).to_string();
    let _ = cli.run(&["set", t, "k", "two", "--if-ts", &at_first]).expect(exit::OK);
    let _ = cli.run(&["set", t, "k", "three", "--if-ts", &at_first]).expect(exit::FAILED);
    let _ = cli.run(&["set", t, "k", "three", "--if-value", "two"]).expect(exit::OK);
    let _ = cli.run(&["set", t, "k", "four", "--if-value", "two"]).expect(exit::FAILED);
    assert_eq!(cli.json(&["get", t, "k"])["value"], "three");
    let _ = cli.run(&["delete", t, "k"]).expect(exit::OK);
    let _ = cli.run(&["set", t, "k", "again", "--if-absent"]).expect(exit::OK);
    Ok(())
}

#[test]
fn counters_count_and_refuse_what_is_none() -> Result<()> {
    let (_dev, cli, t) = share("cli_sums")?;
    let added = cli.json(&["add", t, "n", "5"]);
    assert_eq!(fields(&added), ["value", "counter", "ts", "level", "outcome", "session"]);
    assert_eq!((&added["value"], &added["counter"]), (&json!(5), &json!("5")));
    assert_eq!(cli.json(&["add", t, "n", "-7"])["value"], -2);
    let get = cli.run(&["get", t, "n"]).expect(exit::OK);
    assert!(get.text().contains("-2"), "a counter is printed in decimal: {get}");

    let _ = cli.run(&["set", t, "text", "12"]).expect(exit::OK);
    let _ = cli.run(&["add", t, "text", "1"]).expect(exit::FAILED).saying(&["counter"]);
    let _ = cli.run(&["add", t, "edge", &i64::MAX.to_string()]).expect(exit::OK);
    let _ = cli.run(&["add", t, "edge", "1"]).expect(exit::FAILED);
    let _ = cli.run(&["add", t, "edge", "9223372036854775808"]).expect(exit::USAGE);
    let range = cli.run(&["range", t, "--prefix", "edge", "-o", "jsonl"]).expect(exit::OK);
    assert!(range.text().contains("9223372036854775807"), "{range}");
    Ok(())
}

#[test]
fn the_past_can_be_read() -> Result<()> {
    let (_dev, cli, t) = share("cli_past")?;
    let old = cli.json(&["set", t, "k", "old"]);
    let new = cli.json(&["set", t, "k", "new"]);
    let at_old = ts(&old).to_string();
    assert_eq!(cli.json(&["get", t, "k", "--at", &at_old])["value"], "old");
    assert_eq!(cli.json(&["get", t, "k", "--at", &ts(&new).to_string()])["value"], "new");
    let rows = cli.run(&["range", t, "--at", &at_old, "-o", "jsonl"]).expect(exit::OK).json_lines();
    assert_eq!(rows[0]["value"], "old");

    eventually("the new value is a second old", DEADLINE, || {
        let read = cli.run(&["get", t, "k", "--at", "-1s", "-o", "json"]);
        read.code == exit::OK && read.json()["value"] == "new"
    })?;
    let _ = cli.run(&["get", t, "k", "--at", "-5m"]).expect(exit::NOT_FOUND);
    let _ = cli
        .run(&["get", t, "k", "--at", "2001-02-03T04:05:06Z"])
        .expect(exit::FAILED)
        .saying(&["keeps old versions"]);
    let _ = cli.run(&["get", t, "k", "--at", "soon"]).expect(exit::USAGE);
    Ok(())
}

#[test]
fn rows_expire_in_time() -> Result<()> {
    let (_dev, cli, t) = share("cli_expiry")?;
    let _ = cli.run(&["set", t, "long", "v", "--ttl", "1h"]).expect(exit::OK);
    let began = std::time::Instant::now();
    let written = cli.json(&["set", t, "brief", "v", "--ttl", "1500ms"]);
    // A busy machine may read too late. The read at the time of the write does not depend on that.
    let read = cli.run(&["get", t, "brief"]);
    assert!(read.text() == "v\n" || began.elapsed() >= Duration::from_millis(1_500), "{read}");
    assert_eq!(cli.json(&["get", t, "brief", "--at", &ts(&written).to_string()])["value"], "v");
    let gone = || cli.run(&["get", t, "brief"]).code == exit::NOT_FOUND;
    eventually("the row expired", limit(Duration::from_secs(5)), gone)?;
    assert_eq!(cli.json(&["range", t, "--count"])["count"], 1);
    let _ = cli.run(&["set", t, "brief", "again", "--if-absent"]).expect(exit::OK);
    Ok(())
}

#[test]
fn ranges_go_both_ways_over_tablets() -> Result<()> {
    let (_dev, cli, t) = share("cli_ranges")?;
    let keys = ["a", "b", "g", "h", "h1", "o", "p", "z"];
    for key in keys {
        let _ = cli.run(&["set", t, key, &format!("value of {key}")]).expect(exit::OK);
    }
    let range = |more: &[&str]| -> Vec<String> {
        let args = [&["range", t, "-o", "jsonl"], more].concat();
        let rows = cli.run(&args).expect(exit::OK).json_lines();
        rows.iter().map(|row| row["key"].as_str().unwrap_or_default().to_owned()).collect()
    };
    assert_eq!(range(&[]), keys);
    assert_eq!(range(&["--reverse"]), ["z", "p", "o", "h1", "h", "g", "b", "a"]);
    assert_eq!(range(&["--from", "b", "--to", "o"]), ["b", "g", "h", "h1"]);
    assert_eq!(range(&["--from", "b", "--to", "o", "--reverse", "--limit", "3"]), ["h1", "h", "g"]);
    assert_eq!(range(&["--prefix", "h"]), ["h", "h1"]);
    assert_eq!(range(&["--limit", "5"]), ["a", "b", "g", "h", "h1"]);
    assert_eq!(range(&["--keys-only"]), keys);
    assert_eq!(cli.json(&["range", t, "--count"]), json!({ "count": 8 }));
    assert_eq!(cli.json(&["range", t, "--count", "--from", "h"]), json!({ "count": 5 }));
    let rows = cli.run(&["range", t, "--limit", "1", "-o", "jsonl"]).expect(exit::OK).json_lines();
    assert_eq!(fields(&rows[0]), ["key", "value", "ts"]);
    assert_eq!(rows[0]["value"], "value of a");

    let _ = cli.run(&["delete-range", t, "b", "p"]).expect(exit::USAGE).saying(&["--yes"]);
    let _ = cli.run(&["delete-range", t, "b", "p", "--yes"]).expect(exit::OK);
    assert_eq!(range(&[]), ["a", "p", "z"]);
    Ok(())
}

#[test]
fn files_are_loaded_and_bad_lines_named() -> Result<()> {
    let (dev, cli, t) = share("cli_loads")?;
    let tsv = dev.place.path().join("cli_loads.tsv");
    fs::write(&tsv, "one\t1\ntwo\t2\nno tab here\n\tempty key\nthree\t3\twith a tab\n")?;
    let path = tsv.to_string_lossy();
    let loaded = cli.run(&["load", t, &path, "--format", "tsv"]).expect(exit::FAILED);
    let said = format!("{}{}", loaded.text(), loaded.stderr);
    for line in ["3", "4"] {
        let named = said.split(|c: char| !c.is_ascii_digit()).any(|word| word == line);
        assert!(named, "line {line} is not named: {loaded}");
    }
    assert_eq!(cli.json(&["range", t, "--count"])["count"], 3);
    assert_eq!(cli.json(&["get", t, "two"])["value"], "2");

    let jsonl = b"{\"id\":\"x\",\"v\":\"vx\"}\n{\"id\":\"y\",\"v\":\"vy\",\"more\":[1,2]}\n";
    let args = ["load", t, "-", "--format", "jsonl", "--key-field", "id"];
    let _ = cli.run_with_input(&args, jsonl).expect(exit::OK);
    let whole: Value =
        serde_json::from_str(cli.json(&["get", t, "y"])["value"].as_str().unwrap_or_default())?;
    assert_eq!(whole, json!({ "id": "y", "v": "vy", "more": [1, 2] }));
    let args = [&args[..], &["--value-field", "v"]].concat();
    let _ = cli.run_with_input(&args, jsonl).expect(exit::FAILED).saying(&["--replace"]);
    let args = [&args[..], &["--replace"]].concat();
    let _ = cli.run_with_input(&args, jsonl).expect(exit::OK);
    assert_eq!(cli.json(&["get", t, "y"])["value"], "vy");

    let garbage = [0xff, 0x00, b'\n', b'{', b'\n'];
    let _ = cli.run_with_input(&args, &garbage).expect(exit::FAILED);
    let truncated = b"{\"id\":\"z1\",\"v\":\"1\"}\n{\"id\":\"z2\",\"v\":";
    let _ = cli.run_with_input(&args, truncated).expect(exit::FAILED);
    assert_eq!(cli.json(&["get", t, "z1"])["value"], "1");
    let _ = cli.run(&["load", t, "/no/such/file", "--format", "tsv"]).expect(exit::FAILED);
    Ok(())
}

#[test]
fn lists_have_their_fields() -> Result<()> {
    let (_dev, cli) = start()?;
    let _ = cli.run(&["set", "t", "a", "v"]).expect(exit::OK);
    let tables = cli.json(&["table", "list"]);
    has_fields(&tables[0], &["name", "id", "state"]);
    assert_eq!(tables[0]["name"], "t");
    assert!(tables[0]["id"].is_u64());

    let wanted = [
        "id",
        "table",
        "start",
        "end",
        "leader",
        "epoch",
        "replicas",
        "in_sync",
        "degraded",
        "rows_estimate",
        "bytes",
    ];
    let tablets = settled_tablets(&cli)?;
    let bounds: Vec<_> = tablets.iter().map(|tablet| (&tablet["start"], &tablet["end"])).collect();
    assert_eq!(bounds.len(), 3);
    assert_eq!((bounds[0].0, bounds[0].1, bounds[2].1), (&json!(""), &json!("h"), &json!("")));
    for tablet in &tablets {
        has_fields(tablet, &wanted);
        let copies = tablet["replicas"].as_array().expect("a list of servers");
        assert_eq!(copies.len(), 3);
        assert!(copies.contains(&tablet["leader"]));
        assert_eq!(tablet["replicas"], tablet["in_sync"]);
        assert_eq!((&tablet["degraded"], &tablet["awaiting"]), (&json!(false), &Value::Null));
    }
    let counted = || {
        let list = cli.list(&["tablet", "list", "t"]).unwrap_or_default();
        list.iter()
            .any(|tablet| tablet["rows_estimate"].as_u64() == Some(1) && tablet["bytes"].as_u64() > Some(0))
    };
    eventually("the tablet list counts the row", DEADLINE, counted)?;
    let id = tablets[0]["id"].to_string();
    eventually("the description has all fields", DEADLINE, || {
        let described = cli.json(&["tablet", "describe", &id]);
        wanted.iter().all(|field| !described[*field].is_null())
    })?;
    let _ = cli.run(&["tablet", "describe", "999999"]).expect(exit::NOT_FOUND);

    eventually("all servers are up, and lead three tablets", DEADLINE, || {
        let servers = cli.list(&["server", "list"]).expect("servers can be listed");
        assert_eq!(servers.len(), 3);
        for server in &servers {
            has_fields(server, &["id", "address", "state", "tablets", "leaders", "zone"]);
        }
        let leaders: u64 = servers.iter().filter_map(|server| server["leaders"].as_u64()).sum();
        leaders == 3 && servers.iter().all(|server| server["state"] == "up")
    })?;
    let _ = cli.run(&["status"]).expect(exit::OK);
    let _ = cli.json(&["status"]);
    Ok(())
}

#[test]
fn copies_are_read_and_led() -> Result<()> {
    let (_dev, cli) = start()?;
    let written = cli.json(&["set", "t", "a", "1", "--ack", "copies=2"]);
    assert_eq!((&written["outcome"], &written["level"]), (&json!("committed"), &json!("copies=2")));
    let session = written["session"].as_str().expect("a session is a text").to_owned();
    assert_eq!(session.split('.').count(), 4);
    for _ in 0..10 {
        // Any of the three copies answers, or the leader for it.
        assert_eq!(cli.json(&["get", "t", "a", "--session", &session])["value"], "1");
        // The bound allows a copy that lacks the row.
        eventually("a bounded read finds the row", DEADLINE, || {
            let read = cli.run(&["get", "t", "a", "--bounded", "30s", "-o", "json"]);
            read.code != exit::NOT_FOUND && read.expect(exit::OK).json()["ts"] == written["ts"]
        })?;
    }
    for wrong in ["copies=1", "copies=4"] {
        let _ = cli.run(&["set", "t", "a", "1", "--ack", wrong]).expect(exit::USAGE).saying(&["2 to 3"]);
        let load = ["load", "t", "-", "--format", "tsv", "--ack", wrong];
        let _ = cli.run_with_input(&load, b"a\t1\n").expect(exit::USAGE).saying(&["2 to 3"]);
    }

    let tablet = settled_tablets(&cli)?.remove(0);
    let (id, leads) = (tablet["id"].to_string(), tablet["leader"].to_string());
    let transfer = |to: &str| cli.run(&["tablet", "transfer-leader", &id, "--to", to, "-o", "json"]);
    let _ = transfer(&leads).expect(exit::FAILED).saying(&["leads tablet"]);
    let _ = transfer("99").expect(exit::NOT_FOUND).saying(&["server list"]);
    let other =
        tablet["replicas"].as_array().and_then(|copies| copies.iter().find(|id| **id != tablet["leader"]));
    let other = other.expect("three copies").as_u64();
    let moved = cli.json(&["tablet", "transfer-leader", &id, "--to", &format!("s{}", other.unwrap_or(0))]);
    assert_eq!((moved["tablet"].as_u64(), moved["leader"].as_u64()), (tablet["id"].as_u64(), other));
    assert!(moved["epoch"].as_u64() > tablet["epoch"].as_u64());
    let job = cli.json(&["job", "wait", &moved["job"].to_string()]);
    assert_eq!(
        (&job["kind"], &job["state"], &job["to"]),
        (&json!("transfer"), &json!("done"), &json!(other))
    );
    assert_eq!((&job["tablet"], &job["from"]), (&tablet["id"], &tablet["leader"]));
    let _ = cli.run(&["server", "drain", &leads]).expect(exit::OK);
    let _ = transfer(&leads).expect(exit::FAILED).saying(&["drained", "server activate"]);
    let _ = cli.run(&["server", "activate", &leads]).expect(exit::OK);
    let split = cli.json(&["tablet", "split", &id, "--at", "c"]);
    let later = cli.json(&["tablet", "split", &split["children"][1].to_string(), "--at", "d"]);
    let retired = transfer(&leads).expect(exit::FAILED).saying(&["is gone"]);
    let told: serde_json::Value = serde_json::from_str(&retired.stderr).unwrap();
    let living = json!([split["children"][0], later["children"][0], later["children"][1]]);
    assert_eq!(told["successors"], living, "those that were split since are not named");
    assert_eq!(cli.json(&["get", "t", "a"])["value"], "1");

    assert_eq!(cli.json(&["lost", "list"]), json!([]), "nothing was dropped");
    let _ = cli.run(&["lost", "list", "--table", "none"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["lost", "show", "99", "1"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["lost", "show", "s1", "99"]).expect(exit::NOT_FOUND).saying(&["lost list"]);
    Ok(())
}

#[test]
fn what_is_busy_is_shown() -> Result<()> {
    let (_dev, cli) = start()?;
    // On a busy machine, an interval may see only one write of each key. Then none is the hottest.
    let mut seen = json!(null);
    for interval_ms in (0..7_u32).map(|doublings| 600_u64 << doublings) {
        let interval = format!("{interval_ms}ms");
        seen = std::thread::scope(|scope| {
            let top = scope.spawn(|| cli.json(&["top", "--interval", &interval, "--limit", "3"]));
            for number in (0..u32::MAX).take_while(|_| !top.is_finished()) {
                let key = if number % 4 == 3 { format!("cold{number}") } else { "hot".to_owned() };
                let _ = cli.run(&["set", "t", &key, "v"]).expect(exit::OK);
            }
            top.join().expect("top succeeds")
        });
        if seen["writes_per_s"].as_u64().is_some_and(|rate| rate * interval_ms >= 3_000) {
            break;
        }
    }
    assert_eq!(seen["servers"], 3, "{seen}");
    assert!(seen["writes_per_s"].as_u64() > Some(0), "{seen}");
    assert_eq!(seen["tablets"][0]["table"], "t", "{seen}");
    assert_eq!(seen["keys"][0]["key"], "hot", "{seen}");
    assert!(seen["keys"].as_array().is_some_and(|keys| keys.len() <= 3), "{seen}");
    let _ = cli.run(&["top", "--interval", "1ms"]).expect(exit::USAGE).saying(&["100ms"]);
    Ok(())
}

/// Names of all tables.
fn tables(cli: &Cli) -> Vec<String> {
    let tables = cli.list(&["table", "list"]).expect("tables can be listed");
    tables.iter().map(|table| table["name"].as_str().unwrap_or_default().to_owned()).collect()
}

/// Repeats a short benchmark until it has made both kinds of calls. No run may have an error.
fn measure(cli: &Cli, flags: &[&str]) -> Result<Value> {
    let bench = ["bench", "--rows", size("100", "500"), "--callers", "4", "--duration", size("300ms", "1s")];
    let mut measured = Value::Null;
    eventually("the benchmark makes both kinds of calls", DEADLINE, || {
        measured = cli.json(&[&bench[..], flags].concat());
        assert!(measured["all"]["errors"].as_u64() <= Some(0), "{measured}");
        (0..2_usize).all(|place| measured["calls"][place]["calls"].as_u64() > Some(0))
    })?;
    Ok(measured)
}

#[test]
fn a_benchmark_spreads_its_callers_over_clients() -> Result<()> {
    let (_dev, cli) = start()?;
    for clients in ["3", "4"] {
        let measured = measure(&cli, &["--clients", clients])?;
        assert!(measured["all"]["calls"].as_u64() > Some(0) && measured["all"]["errors"] == 0, "{measured}");
    }
    assert_eq!(tables(&cli), ["t"]);
    Ok(())
}

#[test]
fn a_benchmark_measures_and_drops_its_table() -> Result<()> {
    let (_dev, cli) = start()?;
    for (workload, calls) in [("a", ["get", "set"]), ("e", ["scan", "insert"])] {
        let measured = measure(&cli, &["--workload", workload])?;
        for (place, call) in calls.iter().enumerate() {
            let seen = &measured["calls"][place];
            assert_eq!((&seen["call"], &seen["errors"]), (&json!(call), &json!(0)), "{measured}");
            assert!(seen["calls"].as_u64() > Some(0) && seen["p50_ms"].as_f64() > Some(0.0), "{measured}");
        }
        let number = |object: &Value| object["calls"].as_u64().unwrap_or_default();
        let kinds = [0, 1].map(|place| number(&measured["calls"][place]));
        assert_eq!(number(&measured["all"]), kinds.iter().sum::<u64>(), "{measured}");
        assert_eq!(tables(&cli), ["t"]);
    }

    let bench = |more: &[&str]| cli.run(&[&["bench", "--duration", "100ms", "-o", "json"], more].concat());
    let kept = bench(&["--workload", "d", "--rows", "50", "--keep"]).expect(exit::OK).json();
    let name = kept["table"].as_str().expect("a name is a text");
    let again = bench(&["--rate", "100", "--table", name]).expect(exit::OK).json();
    assert_eq!(again["rows"], kept["rows"], "what was inserted is there");
    assert_eq!(tables(&cli).len(), 2);
    // On a busy machine the command may not even connect in so little time. If it does, it loads its rows,
    // which takes longer on any.
    let hurried = || bench(&["--rows", size("1000", "5000"), "--timeout", "10ms"]);
    eventually("there is a result", DEADLINE, || !hurried().stdout.is_empty())?;
    let busy = ["--workload", "set", "--rows", "50", "--callers", "1", "--rate", "1000000"];
    let busy = bench(&busy).expect(exit::OK).saying(&["calls were skipped", "--callers", name]).json();
    assert!(busy["missed"].as_u64() > Some(0) && busy["calls"][0]["errors"] == 0, "{busy}");
    let _ = bench(&["--table", "t"]).expect(exit::USAGE).saying(&["did not make table", "leave --table out"]);
    let _ = bench(&["--table", "none"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["table", "drop", name, "--yes"]).expect(exit::OK);
    let _ = bench(&["--ack", "copies=4"]).expect(exit::USAGE).saying(&["2 to 3"]);
    assert_eq!(tables(&cli), ["t"]);
    Ok(())
}

#[test]
fn an_interrupted_benchmark_drops_its_table() -> Result<()> {
    let (dev, cli) = start()?;
    let bench = ["bench", "--rows", "500", "--duration", "1h", "--endpoints", &dev.node.address];
    let log = dev.place.path().join("bench.log");
    let mut bench = Process::start(&bench.map(str::to_owned), &[], &log)?;
    eventually("the callers work", DEADLINE, || bench.log_text().contains("Ctrl-C"))?;
    assert_eq!(tables(&cli).len(), 2);
    bench.signal(Signal::Interrupt)?;
    assert_eq!(bench.wait(DEADLINE)?.code(), Some(exit::INTERRUPTED), "{}", bench.log_tail());
    assert_eq!(tables(&cli), ["t"]);
    assert!(bench.stdout_line(DEADLINE)?.contains("p99 ms"), "what they saw is printed");
    Ok(())
}

#[test]
fn tables_come_and_go() -> Result<()> {
    let (_dev, cli) = start()?;
    let _ = cli.run(&["table", "create", "t"]).expect(exit::FAILED).saying(&["exists"]);
    let copies = cli.run(&["table", "create", "copies", "--replicas", "4"]).expect(exit::FAILED);
    let _ = copies.saying(&["3 tablet servers are up and 4 are needed"]);
    let two = cli.run(&["table", "create", "two", "--replicas", "2"]).expect(exit::OK);
    let _ = two.saying(&["warning: with 2 copies"]);
    assert_eq!(cli.json(&["table", "describe", "two"])["failures_tolerated"], 0);
    let spec = cli.json(&["table", "describe", "t"]);
    let numbers = ["replicas", "min_in_sync", "failures_tolerated"].map(|name| spec[name].as_u64());
    assert_eq!(numbers, [Some(3), Some(2), Some(1)]);
    let described = cli.json(&["table", "describe", "t"]);
    has_fields(&described, &["name", "id", "state"]);
    let _ = cli.run(&["table", "describe", "none"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["table", "drop", "t"]).expect(exit::USAGE).saying(&["--yes"]);
    let _ = cli.run(&["table", "drop", "t", "--yes"]).expect(exit::OK);
    let _ = cli.run(&["get", "t", "k"]).expect(exit::NOT_FOUND);
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    assert_eq!(cli.json(&["range", "t", "--count"])["count"], 0);
    Ok(())
}

#[test]
fn bad_input_gets_a_message_and_the_process_goes_on() -> Result<()> {
    let (_dev, cli, t) = share("cli_input")?;
    let _ = refused(cli.run(&["set", t, "", "v"])).saying(&["key"]);
    let long = "k".repeat(4 * 1024 + 1);
    let _ = refused(cli.run(&["set", t, &long, "v"])).saying(&["4"]);
    let longest = "k".repeat(4 * 1024);
    let _ = cli.run(&["set", t, &longest, "v"]).expect(exit::OK);
    let huge = [b"big\t".to_vec(), vec![b'x'; 8 * 1024 * 1024 + 1], b"\nsmall\t1\n".to_vec()].concat();
    let _ = cli.run_with_input(&["load", t, "-", "--format", "tsv"], &huge).expect(exit::FAILED);
    assert_eq!(cli.json(&["get", t, "small"])["value"], "1");
    let _ = cli.run(&["get", t, "big"]).expect(exit::NOT_FOUND);

    let _ = cli.run(&["get", "nowhere", "k"]).expect(exit::NOT_FOUND).saying(&["nowhere"]);
    let unknown = cli.run(&["set", "nowhere", "k", "v", "-o", "json"]).expect(exit::NOT_FOUND);
    assert_eq!(unknown.error()["reason"], "TABLE_NOT_FOUND");
    let _ = refused(cli.run(&["range", t, "--from", "z", "--to", "a"]));
    let _ = refused(cli.run(&["delete-range", t, "z", "a", "--yes"]));
    let _ = cli.run(&["get", t, "k", "--no-such-flag"]).expect(exit::USAGE);
    let _ = cli.run(&["no-such-command"]).expect(exit::USAGE);
    let _ = cli.run(&["outcome", "not-a-token"]).expect(exit::USAGE);

    let nobody = Cli::new(&free_addresses(1)[0]);
    let unreachable = nobody.run(&["get", t, "k", "--timeout", "1s"]).expect(exit::UNAVAILABLE);
    let _ = unreachable.saying(&["127.0.0.1"]);
    assert_eq!(cli.json(&["get", t, "small"])["value"], "1");
    Ok(())
}
