//! Readers that keep their place: named watches, old values, and snapshots for batch jobs.

use anyhow::{Context as _, Result, ensure};
use ebla_client::v1::HoldKind;
use ebla_client::{Hlc, NamedWatch, Reason, Scan, SnapshotOptions, Watch, WatchChange};
use ebla_cluster_tests::backups::fill;
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Dev, eventually};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};
use tokio::time::timeout;

/// The keys that are set until the watch has resolved `until`.
async fn keys_until(watch: &mut NamedWatch, until: Hlc) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    loop {
        match timeout(DEADLINE, watch.next()).await??.change {
            WatchChange::Set { key, .. } => keys.push(key.escape_ascii().to_string()),
            WatchChange::Resolved { ts } if ts >= until => return Ok(keys),
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_watch_and_a_snapshot_outlast_the_retention_and_a_restart() -> Result<()> {
    let mut dev = Dev::start_asking()?;
    let (cli, reader) = (dev.cli(), dev.connect_as("reader", &["read t/0"]).await?);
    let ts_of = |line| {
        cli.line(line)["ts"].as_str().and_then(|ts| ts.parse().ok()).map(Hlc).context("it has a timestamp")
    };
    cli.line("table create t --split-at 00100");
    fill(&cli, "t", 2_000);
    let mut watch = reader.named_watch("t", "mailer", Watch::prefix("0")).await?;
    assert_eq!(keys_until(&mut watch, ts_of("set t 0a 1")?).await?, ["0a"]);
    watch.save().await?;
    drop(watch);
    let snapshot = reader
        .snapshot("t", SnapshotOptions { prefix: "0".into(), parts: 4, ..SnapshotOptions::default() })
        .await?;
    let later = ts_of("set t 0b 1")?;
    for line in [
        "set t 0b 2",
        "tablet split t 01000",
        "delete-range t 0 01500 --yes",
        "table set t --retention 1s --purge --yes",
    ] {
        cli.line(line);
    }
    cli.line("table create unheld --retention 1s");
    let is_refused = || cli.run(&["get", "unheld", "a", "--at", &later.0.to_string()]).code == exit::FAILED;
    eventually("the retention has passed", DEADLINE, is_refused)?;
    dev.node.kill_and_restart()?;
    dev.node.wait_for_ready_line()?;

    let mut counts = Vec::new();
    for part in snapshot.parts {
        counts.push(reader.count("t", part).await?.count);
    }
    ensure!(
        counts.iter().sum::<u64>() == 2_001 && counts.iter().all(|count| (350..650).contains(count)),
        "{counts:?}"
    );
    let status = cli.line("status");
    ensure!(
        status["watches"][0]["name"] == "mailer" && status["watches"][0]["lag_ms"].as_u64() > Some(1_000),
        "{status}"
    );
    let mut watch = reader.named_watch("t", "mailer", Watch::prefix("0")).await?;
    assert_eq!(keys_until(&mut watch, ts_of("set t 0c 1")?).await?, ["0b", "0b", "0c"]);

    assert_eq!(
        reader.named_watch("t", "mailer", Watch::prefix("00")).await.unwrap_err().reason(),
        Reason::BadRequest
    );
    let other = dev.connect_as("other", &["read t/1"]).await?;
    ensure!(
        other.holds(None, HoldKind::Watch).await?.is_empty()
            && other.drop_hold("t", HoldKind::Watch, "mailer").await.is_err()
    );
    assert_eq!(
        other.snapshot("t", SnapshotOptions::default()).await.unwrap_err().reason(),
        Reason::PermissionDenied
    );
    cli.line("watches drop t mailer");
    assert_eq!(watch.save().await.unwrap_err().reason(), Reason::HoldNotFound);
    cli.line(&format!("snapshot drop t {}", snapshot.hold.name));
    let at = Scan { at: Some(Hlc(snapshot.hold.at_ts)), ..Scan::prefix("0") };
    let is_released = async { while reader.count("t", at.clone()).await.is_ok() {} };
    Ok(timeout(DEADLINE, is_released).await?)
}

#[test]
fn the_command_line_continues_a_watch_by_its_name_with_old_values() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.cli();
    cli.line("table create prices --split-at m");
    cli.line("set prices tea 1");
    let changes = |lines: &[Json]| -> Vec<Json> {
        let changes = lines.iter().filter(|line| line["type"] != "resolved");
        changes.map(|line| json!([line["type"], line["value"], line["old_value"]])).collect()
    };
    let command = ["watch", "prices", "--name", "till", "--snapshot", "--old-values", "-o", "jsonl"];
    let first = cli.spawn(&command)?;
    first.wait_for_lines(1)?;
    eventually("the position is saved", DEADLINE, || cli.line("watches list prices")[0]["ts"].is_string())?;
    assert_eq!(changes(&first.end()?), [json!(["set", "1", null])]);
    for line in ["set prices tea 2", "delete prices tea", "set prices tea 3 --ttl 100ms"] {
        cli.line(line);
    }
    let second = cli.spawn(&command)?;
    second.wait_until(|lines| changes(lines).len() == 4)?;
    let wanted = json!([["set", "2", "1"], ["delete", null, "2"], ["set", "3", null], ["expire", null, "3"]]);
    assert_eq!(json!(changes(&second.end()?)), wanted);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_stops_within_its_snapshot_hears_of_later_deletes() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    for line in ["table create mirrored --split-at m", "set mirrored a 1", "set mirrored z 1"] {
        cli.line(line);
    }
    let open = || client.named_watch("mirrored", "cache", Watch::all().since(ebla_client::Since::Snapshot));
    ensure!(matches!(open().await?.next().await?.change, WatchChange::Set { .. }));
    let deleted = client.delete("mirrored", "a").await?.committed()?.ts;
    let (mut watch, mut heard) = (open().await?, Vec::new());
    loop {
        match timeout(DEADLINE, watch.next()).await??.change {
            WatchChange::Set { key, .. } => heard.push(("set", key)),
            WatchChange::Delete { key, .. } => heard.push(("delete", key)),
            WatchChange::Resolved { ts } if ts >= deleted => break,
            _ => {}
        }
    }
    heard.sort_by(|a, b| a.1.cmp(&b.1));
    assert_eq!(heard, [("set", "a".into()), ("delete", "a".into()), ("set", "z".into())]);
    Ok(())
}
