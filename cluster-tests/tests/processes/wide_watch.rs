//! Watches of wide tables.

use crate::wide::{create, run};
use anyhow::{Context as _, Result, bail};
use ebla_client::{Client, Hlc, Reason, Since, Watch, WatchChange};
use ebla_cluster_tests::cluster::Dev;
use ebla_wide::{Mutation, ReadRows, Row, RowWrite, Time, WideChange, WideClient as _, WideTable};
use futures::TryStreamExt as _;
use serde_json::{Value as Json, json};
use std::collections::HashMap;
use std::time::Duration;
use tokio::runtime::Runtime;

const PATIENCE: Duration = Duration::from_secs(60);

#[test]
fn the_command_prints_the_cells_that_have_changed() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    create(&cli, "--split-at ab");
    run(&cli, "family set t f --keep versions=1");
    run(&cli, "set t ada old --column f:x --time-us 1000");
    let watch = cli.spawn(&["watch", "t", "--prefix", "a", "--snapshot", "-o", "jsonl"])?;
    watch.wait_until(|lines| lines.iter().any(|line| line["type"] == "resolved"))?;
    run(&cli, "set t bob 1 --column f:x");
    run(&cli, "set t ada 1 --column f:y --time-us 0");
    run(&cli, "set t ada new --column f:x --time-us 2000");
    run(&cli, "delete t ada");
    watch.wait_until(|lines| lines.iter().any(|line| line["type"] == "delete"))?;

    let lines = watch.end()?.into_iter().filter(|line| line["type"] != "resolved");
    let seen: Vec<Json> =
        lines.map(|line| json!([line["type"], line["key"], line["deleted"], line["cells"]])).collect();
    let cell = |column, time_us, value| json!([{ "column": column, "time_us": time_us, "value": value }]);
    let replaced = json!([{ "column": "f:x", "from_us": "1000", "to_us": "2000" }]);
    let wanted = [
        json!(["set", "ada", [], cell("f:x", "1000", "old")]),
        json!(["set", "ada", [], cell("f:y", "0", "1")]),
        json!(["set", "ada", replaced, cell("f:x", "2000", "new")]),
        json!(["delete", "ada", null, null]),
    ];
    assert_eq!(seen, wanted);
    Ok(())
}

#[test]
fn the_events_of_the_log_of_old_versions_and_of_a_snapshot_each_give_a_copy() -> Result<()> {
    let (dev, runtime) = (Dev::with_servers(1)?, Runtime::new()?);
    let cli = dev.cli().with_patience(PATIENCE);
    for name in ["t", "log", "versions", "snapshot"] {
        run(&cli, &format!("table create {name} --shape wide --split-at m"));
        run(&cli, &format!("family create {name} f"));
        run(&cli, &format!("family create {name} g"));
    }
    let client = runtime.block_on(dev.connect(PATIENCE))?;
    let began = runtime.block_on(client.now("t"))?;
    runtime.block_on(write(&client.wide("t")))?;
    runtime.block_on(copy(&client, "log", Since::Ts(began)))?;
    // The log of a merged tablet begins with the merge.
    let tablets = cli.json(&["tablet", "list", "t"]);
    run(&cli, &format!("tablet merge {} {}", tablets[0]["id"], tablets[1]["id"]).replace('"', ""));
    runtime.block_on(async {
        copy(&client, "versions", Since::Ts(began)).await?;
        copy(&client, "snapshot", Since::Snapshot).await?;
        let plain = client.watch("t", Watch::all())?.try_next().await;
        assert_eq!(plain.err().map(|error| error.reason()), Some(Reason::WrongShape));
        Ok(())
    })
}

/// Rows spill, lose cells in every way, and are packed again.
async fn write(table: &WideTable) -> Result<()> {
    let set = |family: &str, name: String, time_ms: i64, bytes: usize| Mutation::Set {
        family: family.into(),
        qualifier: name.into(),
        time: Time::Exact(1_000 * time_ms),
        value: vec![b'v'; bytes].into(),
    };
    let columns =
        |family, count| (0..count).map(|number| set(family, format!("c{number}"), 1, 60)).collect::<Vec<_>>();
    let versions = || (1..1_500).map(|time_ms| set("g", "v".into(), time_ms, 60)).collect::<Vec<_>>();
    let small = (0..1_200).map(|number| RowWrite::new(format!("s{number}"), columns("f", 1)));
    table.write_all(small.collect()).await.into_iter().collect::<Result<(), _>>()?;
    table.delete_prefix("s").await?;
    let middle = Mutation::DeleteColumn {
        family: "g".into(),
        qualifier: "v".into(),
        from_us: 9_000,
        to_us: Some(1_400_000),
    };
    let writes = [
        ("a\0", columns("f", 3)),
        ("a\0", [columns("f", 1_500), versions()].concat()),
        ("a\0", vec![Mutation::DeleteFamily("f".into()), set("f", "c7".into(), 1, 5)]),
        ("a\0", vec![middle]),
        ("s1", versions()),
        ("s1", vec![Mutation::DeleteRow, set("g", "v".into(), 3, 1)]),
        ("s1", vec![set("g", "v".into(), 3, 2)]),
        ("x", versions()),
        ("x", vec![Mutation::DeleteRow]),
    ];
    for (row, mutations) in writes {
        table.mutate(row, mutations).await?;
    }
    // More than a watch sorts at once, and the later cells have the lower keys.
    for number in (0..7).rev() {
        table
            .mutate("z", vec![set("f", format!("c{number}"), 1, 1 << 20), set("g", "n".into(), 1, number)])
            .await?;
    }
    Ok(())
}

/// Applies the events of `t` to another table, and compares the two.
async fn copy(client: &Client, name: &str, since: Since) -> Result<()> {
    let (source, copy, end) = (client.wide("t"), client.wide(name), client.now("t").await?);
    let (is_snapshot, mut last) = (since == Since::Snapshot, HashMap::<_, Hlc>::new());
    let mut events = source.watch(Watch::all().since(since))?;
    let mut writes = Vec::new();
    loop {
        let change =
            tokio::time::timeout(PATIENCE, events.try_next()).await??.context("a watch has no end")?.change;
        let other = match change {
            WideChange::Cells { key, mutations, ts } => {
                assert!(
                    last.insert(key.clone(), ts) < Some(ts) || is_snapshot,
                    "{name}: {key:?} is out of order"
                );
                writes.push(RowWrite::new(key, mutations));
                continue;
            }
            WideChange::Other(WatchChange::Delete { key, .. }) => {
                writes.push(RowWrite::new(key, vec![Mutation::DeleteRow]));
                continue;
            }
            WideChange::Other(other) => other,
        };
        copy.write_all(std::mem::take(&mut writes)).await.into_iter().collect::<Result<(), _>>()?;
        match other {
            WatchChange::DeleteRange { from, to, .. } => copy.delete_range(from, Some(to)).await?,
            WatchChange::Resolved { ts } if ts >= end => break,
            WatchChange::Resolved { .. } => {}
            other => bail!("{name}: {other:?} is not expected"),
        }
    }
    let (copied, wanted) = (rows(&copy).await?, rows(&source).await?);
    assert!(copied == wanted && wanted.len() == 3, "{name} differs");
    Ok(())
}

async fn rows(table: &WideTable) -> Result<Vec<Row>> {
    let (mut scan, mut rows) = (table.scan(ReadRows::all())?, Vec::new());
    while let Some(row) = scan.next_row().await? {
        rows.push(row);
    }
    Ok(rows)
}
