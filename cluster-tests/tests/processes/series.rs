//! Series as people use them: points in, sums out, whatever happens to their tablets meanwhile.

use anyhow::{Result, ensure};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Dev, eventually, free_addresses};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

const SECOND_US: u64 = 1_000_000;

/// Half a day with a point every ten seconds.
const POINTS: u64 = 4_320;

const HOSTS: u64 = 3;

fn value(host: u64, point: u64) -> u64 {
    host * 100 + point % 60
}

/// The sums that the table must show.
fn check(cli: &Cli, table: &str, corrected: u64) -> Result<()> {
    let query = ["series", "query", table, "--prefix", "cpu/", "--show", "count,sum,min,max,first,p50"];
    let sums = cli.json(&query);
    ensure!(sums.as_array().is_some_and(|sums| sums.len() as u64 == HOSTS), "{sums}");
    for (host, shown) in (0..HOSTS).zip(sums.as_array().into_iter().flatten()) {
        let sum: u64 = (0..POINTS).map(|point| value(host, point)).sum();
        let (more, max) = if host == 0 { (corrected, 59 + corrected) } else { (0, value(host, 59)) };
        ensure!(shown["series"] == format!("cpu/host-{host}"), "{shown}");
        ensure!((&shown["count"], &shown["sum"]) == (&json!(POINTS), &json!((sum + more) as f64)), "{shown}");
        ensure!(
            (&shown["min"], &shown["max"]) == (&json!(value(host, 0) as f64), &json!(max as f64)),
            "{shown}"
        );
        let (median, expected) = (shown["p50"].as_f64().unwrap_or(f64::NAN), value(host, 29) as f64);
        ensure!((median - expected).abs() <= expected * 0.011, "{shown}");
    }
    Ok(())
}

#[test]
fn points_are_summed_up_through_splits_a_merge_a_crash_and_a_restore() -> Result<()> {
    let web = free_addresses(1).remove(0);
    let mut cluster = Dev::start(&["--servers", "3", "--http", &web])?;
    let cli = cluster.node.cli();
    let _ = cli.run(&["balancer", "pause"]).expect(exit::OK);
    let created = cli.json(&["table", "create", "metrics", "--shape", "series", "--keep", "90d"]);
    ensure!(created["shape"] == "series", "{created}");

    let now_us = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros())?;
    let first_us = now_us / (60 * SECOND_US) * 60 * SECOND_US - POINTS * 10 * SECOND_US;
    let point = |host: u64, point: u64| {
        let (time, value) = (first_us + point * 10 * SECOND_US, value(host, point));
        format!("{{\"series\":\"cpu/host-{host}\",\"time\":{time},\"value\":{value}}}\n")
    };
    // The second half first: points may come late.
    let order = (POINTS / 2..POINTS).chain(0..POINTS / 2);
    let lines: String = order.flat_map(|at| (0..HOSTS).map(move |host| point(host, at))).collect();
    let write = ["series", "write", "metrics", "--file", "-", "-o", "json"];
    let written = cli.run_with_input(&write, lines.as_bytes()).expect(exit::OK).json();
    ensure!(written["points"] == POINTS * HOSTS, "{written}");
    check(&cli, "metrics", 0)?;

    // A point that is written again is corrected.
    let last = cli.json(&["series", "query", "metrics", "cpu/host-0"]);
    let last = last.as_array().and_then(|points| points.last()).cloned().unwrap_or_default();
    let time = last["time"].as_str().unwrap_or_default();
    ensure!(last["value"] == 59.0, "{last}");
    let _ = cli.run(&["series", "write", "metrics", "cpu/host-0", "1059", "--time", time]).expect(exit::OK);
    check(&cli, "metrics", 1_000)?;
    let steps =
        cli.json(&["series", "query", "metrics", "cpu/host-1", "--step", "1m", "--show", "count,avg"]);
    let is_whole =
        |step: &Json| step["count"] == 6 && step["time"].as_str().is_some_and(|time| time.ends_with(":00Z"));
    ensure!(
        steps.as_array().is_some_and(|steps| steps.len() == 720 && steps.iter().all(is_whole)),
        "{steps}"
    );

    // Tablets are cut between slots, and within one between the series and hours.
    let tablet = cli.json(&["tablet", "list", "metrics"])[0]["id"].to_string();
    let halves = cli.json(&["--hex", "tablet", "split", &tablet, "--at", "80"]);
    check(&cli, "metrics", 1_000)?;
    let _ =
        cli.run(&["tablet", "split", &halves["children"][1].to_string(), "--parts", "2"]).expect(exit::OK);
    check(&cli, "metrics", 1_000)?;
    let tablets = cli.json(&["tablet", "list", "metrics"]);
    let [left, right] = [1, 2].map(|at: usize| tablets[at]["id"].to_string());
    let _ = cli.run(&["tablet", "merge", &left, &right]).expect(exit::OK);
    cluster.node.kill_and_restart()?;
    cluster.node.wait_for_ready_line()?;
    check(&cli, "metrics", 1_000)?;

    let target = format!("file://{}", cluster.place.path().join("backups").display());
    fs::create_dir(cluster.place.path().join("backups"))?;
    let _ = cli.run(&["backup", "create", "--to", &target, "--table", "metrics", "--wait"]).expect(exit::OK);
    let _ = cli
        .run(&["backup", "restore", "--from", &target, "--table", "metrics", "--as", "again"])
        .expect(exit::OK);
    check(&cli, "again", 1_000)?;
    // What is written now wins over what was brought back.
    let _ = cli.run(&["series", "write", "again", "cpu/host-0", "59", "--time", time]).expect(exit::OK);
    check(&cli, "again", 0)?;

    // An export comes back, too.
    let lines = cli.run(&["export", "again"]).expect(exit::OK);
    let _ = cli.run(&["table", "create", "copy", "--shape", "series"]).expect(exit::OK);
    // Also with the mark with which Windows begins its files.
    let lines = format!("\u{feff}{}", lines.text());
    let copied =
        cli.run_with_input(&["series", "write", "copy", "--file", "-"], lines.as_bytes()).expect(exit::OK);
    ensure!(copied.text().contains(&(POINTS * HOSTS).to_string()), "{copied}");
    check(&cli, "copy", 0)?;
    let names = cli.json(&["series", "list", "copy", "--prefix", "cpu/host-2", "--since", "-1h"]);
    ensure!(names == json!([{ "series": "cpu/host-2" }]), "{names}");
    other_programs_write_and_read(&cli, &web, cluster.place.path())?;
    nothing_was_refused(&web)?;
    mistakes_are_named(&cli)
}

/// Telegraf and Prometheus write points, and Prometheus gets them back.
fn other_programs_write_and_read(cli: &Cli, web: &str, scratch: &Path) -> Result<()> {
    let post = |request: &str, body: &[u8]| -> Result<Vec<u8>> {
        fs::write(scratch.join("body"), body)?;
        let body = format!("@{}", scratch.join("body").display());
        let url = format!("http://{web}/v1/tables/metrics:{request}");
        let asked = ["--silent", "--show-error", "--write-out", "%{http_code}", "--data-binary", &body, &url];
        let ran = Command::new("curl").args(asked).output()?;
        ensure!(ran.status.success(), "{url}: {}", String::from_utf8_lossy(&ran.stderr));
        Ok(ran.stdout)
    };
    let now_ms = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let lines = format!("disk,host=web-1 free=7i,path=\"/\" {now_ms}\ndisk\n");
    let told = post("write-lines?precision=ms", lines.as_bytes())?;
    let told = String::from_utf8(told)?;
    ensure!(told.contains("2 lines") && told.contains("string") && told.ends_with("400"), "{told}");

    let label =
        |name: &str, value: &str| field(1, &[field(1, name.as_bytes()), field(2, value.as_bytes())].concat());
    let sample = [&[0x09][..], &3.5_f64.to_le_bytes(), &[0x10], &varint(now_ms)].concat();
    let series = [label("__name__", "disk_free"), label("host", "web-2"), field(2, &sample)].concat();
    let told = post("remote-write", &snappy(&field(1, &series)))?;
    ensure!(told == b"204", "{}", String::from_utf8_lossy(&told));
    let sums = cli.json(&["series", "query", "metrics", "--prefix", "disk", "--show", "sum"]);
    let expected = json!([
        { "series": "disk_free{host=\"web-1\"}", "sum": 7.0 },
        { "series": "disk_free{host=\"web-2\"}", "sum": 3.5 },
    ]);
    ensure!(sums == expected, "{sums}");
    let url = format!("http://{web}/v1/tables/metrics/points?prefix=disk&show=sum");
    let asked = Command::new("curl").args(["--silent", "--show-error", &url]).output()?;
    ensure!(serde_json::from_slice::<Json>(&asked.stdout)? == expected, "{asked:?}");

    let host_is_web_2 = field(3, &[field(2, b"host"), field(3, b"web-2")].concat());
    let times = [&[0x08][..], &varint(now_ms), &[0x10], &varint(now_ms)].concat();
    let answer = post("remote-read", &snappy(&field(1, &[times, host_is_web_2].concat())))?;
    let has = |text: &[u8]| answer.windows(text.len()).any(|part| part == text);
    let is_right = has(b"disk_free") && has(b"web-2") && !has(b"web-1") && answer.ends_with(b"200");
    ensure!(is_right, "{}", answer.escape_ascii());
    Ok(())
}

/// Each query asks the servers for the time, which they tell of every shape.
fn nothing_was_refused(web: &str) -> Result<()> {
    let asked = Command::new("curl").args(["--silent", &format!("http://{web}/metrics")]).output()?;
    let page = String::from_utf8(asked.stdout)?;
    ensure!(page.contains("ebla_kv_requests_total{call=\"scan\"}"), "{page}");
    let refused = page.lines().find(|line| line.contains("reason=\"WRONG_SHAPE\""));
    ensure!(refused.is_none(), "{refused:?}");
    Ok(())
}

/// A field of a protobuf message that has bytes, up to 127.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    assert!(bytes.len() < 128, "a length takes one byte");
    [&[(number << 3) | 2, bytes.len() as u8][..], bytes].concat()
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(number, &mut bytes);
    bytes
}

/// A Snappy block that has its bytes as they are, up to 256.
fn snappy(bytes: &[u8]) -> Vec<u8> {
    [&varint(bytes.len() as u64)[..], &[60 << 2, (bytes.len() - 1) as u8], bytes].concat()
}

/// Nothing is written by any of these, and each error says what to do.
fn mistakes_are_named(cli: &Cli) -> Result<()> {
    let _ =
        cli.run(&["set", "metrics", "k", "v"]).expect(exit::FAILED).saying(&["ebla series write metrics"]);
    let _ = cli.run(&["get", "metrics", "k"]).expect(exit::FAILED).saying(&["ebla series query metrics"]);
    let _ = cli.run(&["table", "create", "t", "--replicas", "1"]).expect(exit::OK);
    let _ = cli.run(&["series", "write", "t", "cpu", "1"]).expect(exit::FAILED).saying(&["shape rows"]);
    let _ =
        cli.run(&["series", "write", "none", "cpu", "1"]).expect(exit::NOT_FOUND).saying(&["--shape series"]);
    let write = |time: &str| cli.run(&["series", "write", "metrics", "late", "1", "--time", time]);
    let _ = write("2100-01-01T00:00:00Z").expect(exit::FAILED).saying(&["in the future"]);
    let _ = write("-200d").expect(exit::FAILED).saying(&["older than the table's retention period"]);
    let input = b"{\"series\":\"late\",\"time\":1796119200000000,\"value\":\"x\"}\n";
    let _ = cli
        .run_with_input(&["series", "write", "metrics", "--file", "-"], input)
        .expect(exit::USAGE)
        .saying(&["line 1", "value"]);
    let _ = cli.run(&["series", "query", "metrics", ""]).expect(exit::USAGE).saying(&["name of a series"]);
    let _ = cli.run(&["export", "metrics", "--format", "tsv"]).expect(exit::USAGE).saying(&["as jsonl"]);
    let listed = cli.json(&["series", "list", "metrics", "--prefix", "late"]);
    ensure!(listed == json!([]), "{listed}");
    // A point that is too old holds up no others.
    let point = |time: &str| format!("{{\"series\":\"some\",\"time\":\"{time}\",\"value\":1}}\n");
    let lines = [point("2000-01-01T00:00:00Z"), point("-1m")].concat();
    let _ = cli
        .run_with_input(&["series", "write", "metrics", "--file", "-"], lines.as_bytes())
        .expect(exit::FAILED)
        .saying(&["1 point is written, 1 is not", "older than the table's retention period"]);
    let listed = cli.json(&["series", "list", "metrics", "--prefix", "some"]);
    ensure!(listed == json!([{ "series": "some" }]), "{listed}");
    // Nor does a wrong line behind it.
    let lines = [point("-1m").replace("some", "good"), "cpu 5\n".to_owned()].concat();
    let _ = cli
        .run_with_input(&["series", "write", "metrics", "--file", "-"], lines.as_bytes())
        .expect(exit::USAGE)
        .saying(&["line 2", "1 point of the lines before is written"]);
    let listed = cli.json(&["series", "list", "metrics", "--prefix", "good"]);
    ensure!(listed == json!([{ "series": "good" }]), "{listed}");
    a_live_pipe_is_written_as_it_comes(cli, &point("-1m").replace("some", "live"))
}

fn a_live_pipe_is_written_as_it_comes(cli: &Cli, line: &str) -> Result<()> {
    let mut writing = cli.spawn(&["series", "write", "metrics", "--file", "-"])?;
    writing.say(line)?;
    let listed = || cli.json(&["series", "list", "metrics", "--prefix", "live"]);
    eventually("the point is written", DEADLINE, || listed() == json!([{ "series": "live" }]))?;
    ensure!(writing.end()? == Vec::<Json>::new(), "the command waits for more");
    Ok(())
}
