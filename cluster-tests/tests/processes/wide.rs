//! Wide tables through commands and the Rust client. `clients/test_bigtable.py` has the gateway, and failovers.

use anyhow::{Context as _, Result};
use ebla_client::{Hlc, Reason, v1};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Dev, eventually};
use ebla_tiers::DEADLINE;
use ebla_wide::limits::{QUALIFIER_BYTES_MAX, ROW_KEY_BYTES_MAX, VALUE_BYTES_MAX};
use ebla_wide::{Cells, Filter, Mutation, ReadRows, RowWrite, Time, WideClient as _};
use serde_json::json;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::runtime::{Builder, Runtime};

/// Runs a command whose arguments have no spaces, and gives its output.
pub fn run(cli: &Cli, command: &str) -> String {
    cli.run(&command.split(' ').collect::<Vec<_>>()).expect(exit::OK).text()
}

pub fn create(cli: &Cli, flags: &str) {
    run(cli, format!("table create t --shape wide {flags}").trim_end());
    run(cli, "family create t f");
}

#[tokio::test]
async fn a_scan_sees_the_writes_of_a_leader_whose_clock_is_ahead() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    create(&dev.cli(), "--split-at b --split-at c --replicas 1");
    let (client, all) = (dev.connect(DEADLINE).await?, ReadRows::all);
    let table = client.wide("t");
    // After a slow start, the cluster's time is behind the wall clock.
    let (_, first) = table.increment("b", "f", "n", 1).await?;
    let since = Instant::now();
    for read in [all(), all().reversed(), all().limit(2), ReadRows::default().key("a").key("b")] {
        // A read moves the clock of its leader.
        let ahead = Hlc::new(first.ms() + u64::try_from(since.elapsed().as_millis())? + 200, 0);
        table.scan(ReadRows::default().key("b").at(ahead))?.next_row().await?;
        let (_, written) = table.increment("b", "f", "n", 1).await?;
        let mut scan = table.scan(read.clone())?;
        assert!(scan.next_row().await?.is_some() && scan.timestamp() >= Some(written), "{read:?}");
    }
    Ok(())
}

#[test]
fn commands_read_and_write_cells() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    create(&cli, "--split-at b");
    run(&cli, "family create t last --keep versions=1");
    run(&cli, "family create t max --aggregate max");
    let described = cli.json(&["table", "describe", "t"]);
    assert_eq!((&described["shape"], &described["ack"]), (&json!("wide"), &json!("copies=2")));

    for (column, time_us, value) in
        [("f:x", 1_000, "old"), ("f:x", 2_000, "new"), ("last:", 1_000, "1"), ("last:", 2_000, "2")]
    {
        run(&cli, &format!("set t a {value} --column {column} --time-us {time_us}"));
    }
    let before = cli.json(&["add", "t", "b", "7", "--column", "max:n", "--time-us", "0"]);
    assert_eq!(run(&cli, "get t a"), "f:x\t2000\tnew\nf:x\t1000\told\nlast:\t2000\t2\n");
    assert_eq!(run(&cli, "get t a --column f:x --raw"), "new");
    let newest = json!({ "key": "a", "cells": [{ "column": "f:x", "time_us": "2000", "value": "new" }] });
    assert_eq!(cli.json(&["get", "t", "a", "--column", "f", "--column", "f:x", "--versions", "1"]), newest);
    assert_eq!([run(&cli, "add t c 5 --column f:n"), run(&cli, "add t c -7 --column f:n")], ["5\n", "-2\n"]);
    assert_eq!(run(&cli, "get t b"), format!("max:n\t0\t{}\\x07\n", r"\x00".repeat(7)));
    assert_eq!(run(&cli, "range t --keys-only --reverse"), "c\nb\na\n");
    assert_eq!(run(&cli, "range t --count --column f"), "2\n");

    run(&cli, "delete t a --column f:x");
    run(&cli, "delete-range t b c --yes");
    run(&cli, "family drop t last --yes");
    run(&cli, "family create t last");
    // A write would remove the hidden cells of its row, if the drop were final.
    run(&cli, "set t a v --column f:y --time-us 0");
    run(&cli, "delete t a --column f:y");
    let _ = cli.run(&["family", "undrop", "t", "last"]).saying(&["exists"]);
    run(&cli, "family undrop t last --as back");
    assert_eq!(run(&cli, "get t a"), "back:\t2000\t2\n");
    let _ = cli.run(&["family", "undrop", "t", "last"]).expect(exit::NOT_FOUND).saying(&["backup"]);
    run(&cli, "family drop t back --yes");
    assert_eq!(run(&cli, "range t --keys-only"), "c\n");
    let at = before["ts"].as_str().context("a write has a timestamp")?;
    assert_eq!(run(&cli, &format!("range t --keys-only --at {at}")), "a\nb\n");

    let refusals = [
        (&["get", "t", "a"][..], exit::NOT_FOUND, "no key"),
        (&["set", "t", "a", "v"], exit::USAGE, "--column"),
        (&["set", "t", "a", "v", "--column", "f:x", "--ttl", "1s"], exit::USAGE, "--ttl"),
        (&["set", "t", "a", "v", "--column", "none:x"], exit::NOT_FOUND, "ebla family list"),
        (&["family", "create", "t", "g", "--keep", "versions=0"], exit::USAGE, "at least one"),
    ];
    for (command, code, words) in refusals {
        let _ = cli.run(command).expect(code).saying(&[words]);
    }
    Ok(())
}

#[test]
fn rows_at_the_limits_outlive_export_backup_and_a_crash() -> Result<()> {
    let (place, runtime) = (tempfile::tempdir()?, Runtime::new()?);
    let key_file = place.path().join("key");
    std::fs::write(&key_file, "0123456789abcdef".repeat(4))?;
    let mut dev = Dev::start(&["--servers", "1", "--key-file", &key_file.to_string_lossy()])?;
    let cli = dev.cli();
    create(&cli, "--encrypt");
    let client = runtime.block_on(dev.connect(DEADLINE))?;
    let table = client.wide("t");
    let many =
        (0..5_000).map(|number| Mutation::set("f", format!("c{number}"), vec![0xFF, b'\\', 0])).collect();
    let writes = vec![
        RowWrite::new(
            vec![0; ROW_KEY_BYTES_MAX],
            vec![Mutation::set("f", vec![0; QUALIFIER_BYTES_MAX], vec![b'v'; 70_000])],
        ),
        RowWrite::new("many", many),
        RowWrite::new("small", vec![Mutation::set("f", "q", "v")]),
    ];
    runtime.block_on(table.write_all(writes)).into_iter().collect::<Result<(), _>>()?;
    let exported = run(&cli, "export t");

    let target = url(&place.path().join("backups"));
    run(&cli, &format!("backup create --to {target} --wait"));
    run(&cli, &format!("backup restore --from {target} --table t --as restored"));
    assert!(run(&cli, "export restored") == exported, "the restored table differs");
    run(&cli, "table create loaded --shape wide");
    run(&cli, "family create loaded f");
    let _ = cli
        .run_with_input(&["load", "loaded", "-", "--format", "jsonl"], exported.as_bytes())
        .expect(exit::OK);
    assert!(run(&cli, "export loaded") == exported, "the loaded table differs");
    let cells = [r#""f:q","time":"1000""#, r#""unknown:q""#, r#""f:q""#];
    let lines =
        cells.map(|cell| format!(r#"{{"key":"k","cells":[{{"value":"v","column":{cell}}}]}}"#)).join("\n");
    let load = |flags: &[&str]| -> Result<serde_json::Value> {
        let command = [&["load", "loaded", "-", "--format", "jsonl", "-o", "json"], flags].concat();
        Ok(serde_json::from_str(&cli.run_with_input(&command, lines.as_bytes()).expect(exit::FAILED).text())?)
    };
    assert_eq!(load(&["--dry-run"])?["rejected_lines"], json!([1]));
    let _ = cli.run(&["get", "loaded", "k"]).expect(exit::NOT_FOUND);
    let report = load(&[])?;
    assert_eq!((&report["loaded"], &report["rejected_lines"]), (&json!(1), &json!([1, 2])));

    // One range tombstone hides the old cells, but not the one of the same write.
    let largest = vec![Mutation::DeleteRow, Mutation::set("f", "c1", vec![7; VALUE_BYTES_MAX])];
    runtime.block_on(table.mutate("many", largest))?;
    dev.node.kill_and_restart()?;
    dev.node.wait_for_ready_line()?;
    let cells = runtime.block_on(table.get("many", Filter::Pass))?;
    assert_eq!(cells.iter().map(|cell| cell.value.len()).collect::<Vec<_>>(), [VALUE_BYTES_MAX]);
    assert_eq!(run(&cli, "range t --count"), "3\n");
    assert_eq!(cli.json(&["get", "restored", "many"])["cells"].as_array().map(Vec::len), Some(5_000));
    let plain = runtime.block_on(client.get("t", "small"));
    assert_eq!(plain.err().map(|error| error.reason()), Some(Reason::WrongShape));
    Ok(())
}

#[test]
fn readers_see_whole_writes_of_a_spilled_row_while_its_tablet_moves() -> Result<()> {
    let (dev, runtime) = (Dev::with_servers(2)?, Runtime::new()?);
    let cli = dev.cli();
    create(&cli, "--replicas 1");
    let table = runtime.block_on(dev.connect(DEADLINE))?.wide("t");
    let set = |name: &'static str, value: Vec<u8>| Mutation::Set {
        family: "f".into(),
        qualifier: name.into(),
        time: Time::Exact(0),
        value: value.into(),
    };
    let tablet = cli.json(&["tablet", "list", "t"])[0].clone();
    let servers = cli.list(&["server", "list"]).unwrap_or_default();
    let to = servers.iter().find(|server| server["id"] != tablet["leader"]).context("a second server")?;
    let command = format!("tablet move {} --from {} --to {}", tablet["id"], tablet["leader"], to["id"]);
    let row = vec![set("a", Vec::new()), set("m", vec![0; 70_000]), set("z", Vec::new())];
    runtime.block_on(table.mutate("r", row))?;
    let moving = std::thread::spawn(move || run(&cli, &command.replace('"', "")));
    runtime.block_on(async {
        for round in (0_u32..).take_while(|round| *round < 50 || !moving.is_finished()) {
            let value = round.to_be_bytes();
            let write = table.mutate("r", vec![set("a", value.into()), set("z", value.into())]);
            let reads = futures::future::try_join_all((0..4).map(|_| table.get("r", Filter::Pass)));
            let (written, rows) = tokio::join!(write, reads);
            assert!(
                rows?
                    .iter()
                    .map(Cells::to_vec)
                    .all(|cells| cells.len() == 3 && cells[0].value == cells[2].value)
            );
            assert!(written.is_err() || table.get("r", Filter::Pass).await?.to_vec()[0].value == value[..]);
        }
        anyhow::Ok(())
    })?;
    assert!(
        moving.join().is_ok() && dev.cli().json(&["tablet", "list", "t"])[0]["leader"] != tablet["leader"]
    );
    Ok(())
}

/// After a restart no cache has the rows, so the leader reads those of a batch together.
#[test]
fn batches_merge_their_cells_into_rows_that_are_not_cached() -> Result<()> {
    let (mut dev, runtime) = (Dev::with_servers(1)?, Runtime::new()?);
    create(&dev.cli(), "--split-at 0700");
    let table = runtime.block_on(dev.connect(DEADLINE))?.wide("t");
    let write = |step: usize, qualifier: &'static str| {
        let write = |row| RowWrite::new(format!("{row:04}"), vec![Mutation::set("f", qualifier, "v")]);
        let writes = (0..1_500).step_by(step).map(write).collect();
        runtime.block_on(table.write_all(writes)).into_iter().collect::<Result<(), _>>()
    };
    write(2, "old")?;
    runtime.block_on(table.delete_prefix("01"))?;
    dev.node.kill_and_restart()?;
    dev.node.wait_for_ready_line()?;
    runtime.block_on(table.get("0000", Filter::Pass))?;
    write(1, "new")?;
    let mut scan = table.scan(ReadRows::all())?;
    for row in 0..1_500 {
        let cells = runtime.block_on(scan.next_row())?.context("a row is missing")?.cells;
        assert_eq!(cells.len(), 1 + usize::from(row % 2 == 0 && row / 100 != 1), "row {row}");
    }
    Ok(())
}

#[test]
fn a_scan_that_has_lost_its_pin_fails() -> Result<()> {
    // The task of the pin runs only while this runtime is in a call.
    let (dev, runtime) = (Dev::with_servers(1)?, Builder::new_current_thread().enable_all().build()?);
    let cli = dev.cli();
    create(&cli, "--split-at b --retention 300ms");
    run(&cli, "set t a v --column f:x");
    run(&cli, "set t b v --column f:x");
    let table = runtime.block_on(dev.connect(DEADLINE))?.wide("t");
    let mut scan = table.scan(ReadRows::all())?;
    let first = runtime.block_on(scan.next_row());
    let at = scan.timestamp().context("the scan has no timestamp")?.0.to_string();
    eventually("the retention passes", DEADLINE, || {
        cli.run(&["get", "t", "b", "--at", &at]).code != exit::OK
    })?;
    let second = first.and_then(|_| runtime.block_on(scan.next_row()));
    assert_eq!(second.err().map(|error| error.reason()), Some(Reason::TimestampOutOfRange));
    Ok(())
}

#[test]
fn a_stricter_rule_removes_cells_only_after_its_grace_period() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    create(&cli, "--micros --retention 300ms");
    for time_us in 1..=3 {
        run(&cli, &format!("set t a v --column f:x --time-us {time_us}"));
    }
    // A write removes the garbage of its row at once, unless the rule can still be taken back.
    run(&cli, "family set t f --keep versions=1 --yes");
    run(&cli, "set t a v --column f:x --time-us 3");
    assert_eq!(run(&cli, "get t a"), "f:x\t3\tv\n");
    run(&cli, "family set t f --keep all");
    assert_eq!(run(&cli, "get t a").lines().count(), 3);
    // The period lasts for an hour, whatever the retention. Here it ends with its definition.
    run(&cli, "family set t f --keep versions=1 --yes");
    Runtime::new()?.block_on(async {
        let admin = dev.connect(DEADLINE).await?.admin();
        let table = admin.table("t").await?;
        let grace = table.definitions.into_iter().find(|it| it.name == "grace").context("no grace period")?;
        let until = UNIX_EPOCH + Duration::from_millis(u64::from_be_bytes(grace.content[..].try_into()?));
        assert!(until > SystemTime::now() + Duration::from_mins(50), "{until:?}");
        admin.define(v1::DefineRequest { table: table.name, definition: Some(grace), remove: true }).await?;
        anyhow::Ok(())
    })?;
    run(&cli, "set t a v --column f:x --time-us 3");
    // A looser rule shows the cells that are still stored.
    run(&cli, "family set t f --keep all");
    assert_eq!(run(&cli, "get t a"), "f:x\t3\tv\n");
    // An increment does not wrap around.
    run(&cli, &format!("add t b {} --column f:n", i64::MAX));
    let _ = cli.run(&["add", "t", "b", "1", "--column", "f:n"]).saying(&["64 bits"]);
    Ok(())
}
