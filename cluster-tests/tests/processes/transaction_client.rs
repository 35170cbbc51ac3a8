//! The Rust client's transactions while tablets split, and while servers and clients die.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Cell, Client, Consistency, Error, LockMode, LockWait, Scan, Value, WriteOptions};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::writers::pace;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::LOCK_LEASE_MS;
use ebla_tiers::{DEADLINE, limit};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const ACCOUNTS: u8 = 10;

fn number(value: Value) -> i64 {
    i64::from_be_bytes(value.into_bytes()[..].try_into().expect("a balance has eight bytes"))
}

/// Moves 1 between two accounts by reading and setting them, and counts that in another table.
async fn transfer(client: &Client, caller: u8) -> Result<(), Error> {
    let from = rand::random_range(0..ACCOUNTS);
    let to = (from + rand::random_range(1..ACCOUNTS)) % ACCOUNTS;
    client
        .transact(async |tx| {
            for (account, amount) in [(from.to_string(), -1), (to.to_string(), 1)] {
                let cell = match caller {
                    0 => tx.get_for_update("t", account.clone()).await?,
                    _ => tx.get("t", account.clone()).await?,
                };
                let balance = cell.map_or(0, |cell| number(cell.value)) + amount;
                tx.write("t", Batch::new().set(account, balance.to_be_bytes().to_vec()));
            }
            tx.write("done", Batch::new().add(caller.to_string(), 1));
            Ok(())
        })
        .await
}

async fn total(client: &Client, table: &str) -> Result<i64> {
    let rows = client.transact(async |tx| tx.scan(table, Scan::all()).await).await?;
    Ok(rows.into_iter().map(|row| number(row.value)).sum())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_take_effect_once_through_splits_and_kills() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    for table in ["t", "done"] {
        let _ = cluster.cli().run(&["table", "create", table, "--replicas", "3"]).expect(exit::OK);
    }
    let client = cluster.connect(DEADLINE).await?;
    let (done, ends) = (Arc::new(AtomicI64::new(0)), Arc::new(AtomicBool::new(false)));
    let mut callers = tokio::task::JoinSet::new();
    for caller in 0..6 {
        let (client, done, ends) = (client.clone(), Arc::clone(&done), Arc::clone(&ends));
        callers.spawn(async move {
            while !ends.load(Ordering::Relaxed) {
                transfer(&client, caller).await?;
                done.fetch_add(1, Ordering::Relaxed);
                pace(Duration::from_millis(10)).await;
            }
            anyhow::Ok(())
        });
    }
    let progress = || {
        let before = done.load(Ordering::Relaxed);
        eventually("transfers commit", DEADLINE, || done.load(Ordering::Relaxed) > before + 30)
    };
    let mut last = client.route("t", &"9".into()).await?.tablet_id;
    for key in ["3", "6"] {
        progress()?;
        last = client.admin().split_tablet(last, vec![key.into()]).await?.child_tablet_ids[1];
        assert_eq!(total(&client, "t").await?, 0);
    }
    let leader = cluster.leader_of(last)?;
    cluster.servers[leader].kill_and_restart()?;
    progress()?;
    ends.store(true, Ordering::Relaxed);
    callers.join_all().await.into_iter().collect::<Result<()>>()?;
    assert_eq!(
        (total(&client, "t").await?, total(&client, "done").await?),
        (0, done.load(Ordering::Relaxed))
    );

    let batch = Batch::new().set("0", "new").set("9", "new");
    let written = client.write("t", batch, WriteOptions::default()).await?.committed()?;
    assert_ne!(written.session_for("t", "9"), written.session);
    for session in [written.session, written.session_for("t", "9")] {
        let cell = client
            .get_with("t", "9", Consistency::Session(session.context("a commit has sessions")?))
            .await?;
        assert_eq!(cell, Some(Cell { value: Value::Bytes("new".into()), ts: written.ts, expires_ms: None }));
    }
    Ok(())
}

#[test]
fn locks_last_through_a_split_and_end_with_their_client_in_time() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let _ = dev.cli().run(&["table", "create", "t"]).expect(exit::OK);
    let hold = async |keys: [&'static str; 2]| {
        let mut tx = dev.connect(DEADLINE).await?.begin();
        for key in keys {
            tx.get_for_update("t", key).await?;
        }
        anyhow::Ok(tx)
    };
    let runtime = Runtime::new()?;
    let living = runtime.block_on(hold(["a", "y"]))?;
    // Its runtime ends, so it neither renews nor unlocks.
    let _dead = Runtime::new()?.block_on(hold(["b", "z"]))?;
    let _ = dev
        .cli()
        .run(&["tablet", "split", &dev.cli().tablet_ids()[0].to_string(), "--at", "m"])
        .expect(exit::OK);
    runtime.block_on(async {
        let (began, lease) = (Instant::now(), Duration::from_millis(LOCK_LEASE_MS));
        hold(["b", "z"]).await?.rollback().await;
        ensure!(began.elapsed() < limit(2 * lease), "a dead client's locks lasted {:?}", began.elapsed());
        let (mut locks, spans) =
            (dev.connect(DEADLINE).await?.row_locks(), vec![KeyRange::only(b"a"), KeyRange::only(b"y")]);
        ensure!(
            locks.lock("t", spans.clone(), LockMode::Update, LockWait::Skip(2)).await?.granted.is_empty()
        );
        drop(living);
        let wait = LockWait::Until(Some((Instant::now() + limit(lease / 2)).into()));
        locks.lock("t", spans, LockMode::Update, wait).await?;
        Ok(())
    })
}
