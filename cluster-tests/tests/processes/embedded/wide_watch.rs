//! Watches of wide tables.

use super::fixture::Fixture;
use super::wide::create;
use anyhow::{Context as _, Result, bail};
use ebla_client::{Client, Hlc, Reason, Since, Watch, WatchChange, v1};
use ebla_tiers::DEADLINE;
use ebla_wide::{Mutation, ReadRows, Row, RowWrite, Time, WideChange, WideClient as _, WideTable};
use futures::TryStreamExt as _;
use std::collections::HashMap;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_events_of_the_log_of_old_versions_and_of_a_snapshot_each_give_a_copy() -> Result<()> {
    let db = Fixture::open().await?;
    let (client, admin) = (&db.client, db.client.admin());
    for name in ["t", "log", "versions", "snapshot"] {
        create(client, name, "m").await?;
    }
    let began = client.now("t").await?;
    write(&client.wide("t")).await?;
    copy(client, "log", Since::Ts(began)).await?;
    // The log of a merged tablet begins with the merge.
    let tablets: Vec<_> =
        admin.list_tablets("t").await?.tablets.into_iter().filter_map(|it| it.tablet).collect();
    let merge = admin.merge_tablets(tablets[0].id, tablets[1].id).await?;
    assert_eq!(admin.wait_for_job(merge.job_id, DEADLINE).await?.state(), v1::JobState::Done);
    copy(client, "versions", Since::Ts(began)).await?;
    copy(client, "snapshot", Since::Snapshot).await?;
    let plain = client.watch("t", Watch::all())?.try_next().await;
    assert_eq!(plain.err().map(|error| error.reason()), Some(Reason::WrongShape));
    Ok(())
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
            tokio::time::timeout(DEADLINE, events.try_next()).await??.context("a watch has no end")?.change;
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
