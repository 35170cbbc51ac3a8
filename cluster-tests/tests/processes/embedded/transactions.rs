//! What the Rust client's transactions see, write and lock.

use super::fixture::Fixture;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use ebla_client::{
    Action, Batch, Check, Client, Condition, Consistency, Error, LockMode, LockWait, ReadSet, Reason, Row,
    Scan, Token, Value, WriteOptions, v1,
};
use ebla_kernel::range::KeyRange;
use ebla_tiers::size;
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The tables `t` and `u`, each with a second tablet from `m` on.
async fn open() -> Result<Fixture> {
    let db = Fixture::open().await?;
    for name in ["t", "u"] {
        let table = v1::CreateTableRequest {
            name: name.to_owned(),
            split_keys: vec!["m".into()],
            ..Default::default()
        };
        db.client.admin().create_table(table).await?;
    }
    Ok(db)
}

fn reason<T>(result: Result<T, Error>) -> Option<Reason> {
    result.err().map(|error| error.reason())
}

fn values(rows: Vec<Row>) -> Vec<(Bytes, Value)> {
    rows.into_iter().map(|row| (row.key, row.value)).collect()
}

fn keys(keys: &[&str]) -> Vec<KeyRange> {
    keys.iter().map(|key| KeyRange::only(key.as_bytes())).collect()
}

async fn is_locked(client: &Client, key: &str) -> Result<bool> {
    let mut locks = client.row_locks();
    let locked = locks.lock("t", keys(&[key]), LockMode::Update, LockWait::Skip(1)).await?;
    locks.release().await;
    Ok(locked.granted.is_empty())
}

#[tokio::test]
async fn a_transaction_reads_what_its_commit_leaves() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let mut random = StdRng::seed_from_u64(1);
    let key = |letter: u8| Bytes::from(vec![letter]);
    for round in 0..size(20_i64, 60) {
        let mut tx = client.begin();
        for _ in 0..6 {
            let (batch, letter) = (Batch::new(), random.random_range(b'h'..b'r'));
            let batch = match random.random_range(0..8) {
                0 => batch.op(None, Action::DeleteRange { from: key(letter), to: Some(key(letter + 3)) }),
                1 => batch.delete(key(letter)),
                _ if letter % 2 == 0 => batch.add(key(letter), round),
                _ => batch.set(key(letter), round.to_string()),
            };
            tx.write("t", batch);
        }
        let (limit, probe) = (
            Some(random.random_range(0..8)).filter(|limit| *limit > 0),
            key(random.random_range(b'h'..b'r')),
        );
        let scan =
            Scan { limit, reverse: random.random(), keys_only: round % 4 == 0, ..Scan::range("i", "q") };
        let (rows, cell) = (tx.scan("t", scan.clone()).await?, tx.get("t", probe.clone()).await?);
        assert_eq!(tx.commit().await?.committed()?.counters.len(), 6);
        assert_eq!(values(rows), values(client.scan("t", scan)?.try_collect().await?), "round {round}");
        assert_eq!(cell.map(|cell| cell.value), client.get("t", probe).await?.map(|cell| cell.value));
    }
    Ok(())
}

#[tokio::test]
async fn phantoms_write_skew_and_expiry_conflict() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let write = async |batch| client.write("t", batch, WriteOptions::default()).await?.committed();
    write(Batch::new().set("c", "1").set("x", "1")).await?;
    let first = Scan { limit: Some(1), ..Scan::all() };
    let last = Scan { reverse: true, ..first.clone() };
    let range = Action::DeleteRange { from: "n".into(), to: Some("o".into()) };
    for (scan, change, conflicts) in [
        (Scan::all(), Batch::new().set("n", "1"), true),
        (Scan::prefix("n"), Batch::new().op(None, range), true),
        (first.clone(), Batch::new().set("d", "1"), false),
        (first, Batch::new().set("b", "1"), true),
        (last.clone(), Batch::new().set("w", "1"), false),
        (last, Batch::new().delete("x"), true),
    ] {
        let mut tx = client.begin();
        let before = tx.scan("t", scan.clone()).await?;
        write(change).await?;
        assert_eq!(tx.scan("t", scan.clone()).await?, before);
        tx.write("u", Batch::new().add("commits", 1));
        assert_eq!(reason(tx.commit().await), conflicts.then_some(Reason::Conflict), "{scan:?}");
    }
    assert_eq!(client.get("u", "commits").await?.context("it was written")?.value, Value::Counter(2));

    let (mut one, mut other) = (client.begin(), client.begin());
    assert_eq!((one.get("t", "a").await?, other.get("t", "z").await?), (None, None));
    one.write("t", Batch::new().set("z", "1"));
    other.write("t", Batch::new().set("a", "1"));
    assert_eq!([one.commit().await, other.commit().await].map(reason), [None, Some(Reason::Conflict)]);

    let ttl = Duration::from_secs(1);
    write(Batch::new().set("a", "1").set_with_ttl("z", "1", ttl)).await?;
    let mut tx = client.begin();
    let was_live = tx.get("t", "z").await?.is_some();
    sleep(ttl).await;
    assert_eq!(client.get("t", "z").await?, None);
    assert_eq!(reason(tx.commit().await), was_live.then_some(Reason::Conflict));
    Ok(())
}

#[tokio::test]
async fn a_failed_check_or_a_bad_operation_writes_nothing() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    client.set("u", "x", "1").await?.committed()?;
    for (check, key, refusal) in [
        (Check::exists("y"), "z", Some(Reason::ConditionFailed)),
        (Check::empty("", None), "z", Some(Reason::ConditionFailed)),
        (Check::condition("x", Condition::ValueIs("2".into())), "z", Some(Reason::ConditionFailed)),
        (Check::empty("b", Some("a".into())), "z", Some(Reason::BadRequest)),
        (Check::exists("x"), "", Some(Reason::BadRequest)),
        (Check::empty("a", Some("x".into())), "z", None),
    ] {
        let mut tx = client.begin();
        tx.get_for_update("t", "a").await?;
        tx.check("u", check);
        tx.write("t", Batch::new().set("a", "1"));
        tx.write("t", Batch::new().set(key, "1"));
        assert_eq!(reason(tx.commit().await), refusal);
        assert_eq!(client.count("t", Scan::all()).await?.count, if refusal.is_some() { 0 } else { 2 });
        assert!(!is_locked(client, "a").await?);
    }
    assert_eq!(client.transact(async |_| Ok(7)).await?, 7);
    Ok(())
}

#[tokio::test]
async fn a_named_batch_across_tablets_takes_effect_once() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let (batch, options) = (Batch::new().add("z", 1).add("a", 10), WriteOptions::default());
    let token = Token { issued_ms: client.now("t").await?.ms(), client: 7, seq: 7 };
    for _ in 0..2 {
        assert_eq!(
            client.write("t", batch.clone().token(token), options).await?.committed()?.counters,
            [Some(1), Some(10)]
        );
        assert_eq!(
            client.write("t", batch.clone().name(8), options).await?.committed()?.counters,
            [Some(2), Some(20)]
        );
    }
    Ok(())
}

#[tokio::test]
async fn none_of_64_callers_on_one_row_starves() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let caller = async |client: Client| {
        let runs = AtomicU32::new(0);
        client
            .transact(async |tx| {
                runs.fetch_add(1, Ordering::Relaxed);
                let last = tx.get("t", "last").await?.map_or("first".into(), |cell| cell.value.into_bytes());
                tx.write("t", Batch::new().add("last", 1));
                // After a stale read this condition fails too, and in another tablet.
                let order = Action::Set { key: last, value: "1".into(), ttl_ms: None };
                tx.write("u", Batch::new().op(Some(Condition::Absent), order));
                Ok(())
            })
            .await?;
        anyhow::Ok(runs.into_inner())
    };
    for runs in try_join_all((0..64).map(|_| tokio::spawn(caller(client.clone())))).await? {
        assert!(runs? <= 3);
    }
    assert_eq!(client.count("u", Scan::all()).await?.count, 64);
    Ok(())
}

#[tokio::test]
async fn the_younger_transaction_of_a_deadlock_fails() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let mut older = client.begin();
    older.get_for_update("t", "a").await?;
    sleep(Duration::from_millis(2)).await;
    let mut younger = client.begin();
    younger.get_for_update("u", "z").await?;
    let (won, lost) = tokio::join!(older.get_for_update("u", "z"), younger.get_for_update("t", "a"));
    assert_eq!([won, lost].map(reason), [None, Some(Reason::Deadlock)]);
    assert_eq!([older.commit().await, younger.commit().await].map(reason), [None, Some(Reason::Deadlock)]);
    Ok(())
}

#[tokio::test]
async fn a_locked_read_never_mixes_two_snapshots() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let (mut stale, mut valid) = (client.begin(), client.begin());
    assert_eq!((stale.get("t", "a").await?, valid.get("t", "b").await?), (None, None));
    client
        .write("t", Batch::new().set("a", "1").set("z", "1"), WriteOptions::default())
        .await?
        .committed()?;
    assert_eq!(reason(stale.get_for_update("t", "z").await), Some(Reason::Conflict));
    assert!(valid.get_for_update("t", "z").await?.is_some() && valid.get("t", "a").await?.is_some());
    valid.commit().await?.committed()?;
    Ok(())
}

#[tokio::test]
async fn a_call_for_locks_that_gives_up_keeps_only_the_earlier_ones() -> Result<()> {
    let Fixture { client, .. } = &open().await?;
    let (mut holder, mut locks, mode) = (client.row_locks(), client.row_locks(), LockMode::Update);
    holder.lock("t", keys(&["x"]), mode, LockWait::Never).await?;
    assert_eq!(locks.lock("t", keys(&["x", "b", "y", "a"]), mode, LockWait::Skip(2)).await?.granted, [1, 2]);
    for wait in [LockWait::Never, LockWait::Until(Some(Instant::now()))] {
        assert_eq!(reason(locks.lock("t", keys(&["a", "b", "x"]), mode, wait).await), Some(Reason::Locked));
    }
    let endless = locks.lock("t", vec![KeyRange::all()], mode, LockWait::Until(None));
    assert!(timeout(Duration::from_millis(300), endless).await.is_err());
    locks.unlock("t", keys(&["y"]), mode).await;
    holder.release().await;
    for key in ["a", "b", "x", "y"] {
        assert_eq!(is_locked(client, key).await?, key == "b", "{key}");
    }
    let mut blocked = client.with_timeout(Duration::from_secs(2)).begin();
    blocked.write("t", Batch::new().set("b", "1").set("z", "1"));
    assert_eq!(reason(blocked.commit().await), Some(Reason::Locked));
    Ok(())
}

#[tokio::test]
async fn many_reads_and_locks_become_ranges_within_the_rights() -> Result<()> {
    let db = open().await?;
    let client = &db.client_with(&["read,write t/a", "read t/c", "write t/w"]).await?;
    client.set("t", "a00007", "1").await?.committed()?;
    let many: Vec<_> = (0..=10_000).map(|row| KeyRange::only(format!("a{row:05}").as_bytes())).collect();
    let mut locks = client.row_locks();
    let locked = locks.lock("t", many.clone(), LockMode::Update, LockWait::Never).await?;
    assert_eq!((locked.rows.len(), locked.rows.iter().position(Option::is_some)), (many.len(), Some(7)));
    assert!(is_locked(client, "a00007-between").await?);
    let unread = locks.lock("t", keys(&["w"]), LockMode::Update, LockWait::Never).await?;
    assert_eq!((unread.granted.len(), unread.rows.len()), (1, 0));
    locks.release().await;

    let mut reads = ReadSet::default();
    for span in many.into_iter().chain(keys(&["c"])) {
        reads.note_range(client, "t", span, locked.ts).await?;
    }
    let request = v1::CommitRequest { parts: reads.into_parts(client).await, ..Default::default() };
    assert!(request.parts[0].reads.len() < 20);
    client.commit(request.clone()).await?.committed()?;
    client.set("t", "a09000", "1").await?.committed()?;
    assert_eq!(reason(client.commit(request).await), Some(Reason::Conflict));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_get_tells_when_a_row_expires() -> Result<()> {
    let db = open().await?;
    let (client, hour) = (&db.client, Duration::from_secs(3_600));
    let mut spec = v1::TableSpec::default();
    spec.set_shape(v1::TableShape::Crdt);
    let crdt = v1::CreateTableRequest { name: "c".to_owned(), spec: Some(spec), ..Default::default() };
    client.admin().create_table(crdt).await?;
    for table in ["t", "c"] {
        let batch = Batch::new().set("lasts", "v").set_with_ttl("ends", "v", hour);
        let written = client.write(table, batch, WriteOptions::default()).await?.committed()?;
        let row = client.scan(table, Scan::prefix("ends"))?.try_next().await?.context("a row")?;
        assert!(row.expires_ms.is_some_and(|ms| ms > written.ts.ms()));
        let session = Consistency::Session(written.session.context("a session")?);
        for (key, expires_ms) in [("ends", row.expires_ms), ("lasts", None)] {
            let mut cells = vec![client.get(table, key).await?, client.get_with(table, key, session).await?];
            if table == "t" {
                cells.push(client.get_at(table, key, written.ts).await?);
                cells.push(client.begin().get(table, key).await?);
                cells.push(client.begin().get_for_update(table, key).await?);
            } else {
                cells.push(client.get_with(table, key, Consistency::Merged(1)).await?);
            }
            for (kind, cell) in cells.into_iter().enumerate() {
                assert_eq!(cell.context("a cell")?.expires_ms, expires_ms, "get {kind} of {table}/{key}");
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_named_batch_is_refused_where_its_name_could_not_hold() -> Result<()> {
    let db = open().await?;
    let (client, batch) = (&db.client, Batch::new().add("a", 1).add("z", 1).name(7));
    let split = client.write_split("t", batch.clone(), WriteOptions::default()).await;
    assert_eq!(reason(split), Some(Reason::BadRequest));
    let mut tx = client.begin();
    tx.write("t", batch);
    assert_eq!(reason(tx.commit().await), Some(Reason::BadRequest));
    assert_eq!(client.count("t", Scan::all()).await?.count, 0);
    Ok(())
}
