//! Leases, whose rows end with them, and locks with their queue and their fence.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Client, Error, Fence, LockOptions, Reason, Scan, WriteOptions};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::process::Signal;
use ebla_tiers::{DEADLINE, size};
use serde_json::{Value as Json, json};
use std::thread;
use std::time::Duration;
use tokio::time::timeout;

const MINUTE: Duration = Duration::from_mins(1);
const AT_ONCE: LockOptions = LockOptions { ttl: MINUTE, wait: Some(Duration::ZERO) };

async fn write_behind(client: &Client, fence: &Fence) -> Result<(), Error> {
    let mut tx = client.begin();
    tx.check(&fence.table, fence.check());
    tx.write(&fence.table, Batch::new().set("work", "done"));
    tx.commit().await?.committed().map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_end_with_their_lease_unless_they_were_written_again() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    cli.line("table create hosts --split-at 5 --ttl 1h");
    let (lease, rows) = (client.lease(MINUTE).await?, size(100, 1_000));
    let batch = (0..rows).fold(Batch::new(), |batch, row| batch.set(row.to_string(), "up"));
    client.write("hosts", batch.lease(lease.id()), WriteOptions::default()).await?.committed()?;
    let other = cli.line("lease grant --ttl 1m")["lease"].as_str().context("it has an id")?.to_owned();
    cli.line(&format!("set hosts 1 taken --lease {other}"));
    cli.line("set hosts 2 kept");
    cli.line("tablet split hosts 3");
    cli.line("table rename hosts machines");
    assert_eq!(cli.line("get machines 7")["leased"], true);
    assert_eq!(cli.run(&["export", "machines"]).expect(exit::OK).json_lines().len(), 1);
    let _ = cli.run(&["sql", "DELETE FROM machines WHERE _expires < now()"]).expect(exit::OK);
    let _ = cli
        .run(&["sql", "UPDATE machines SET value = 'x'"])
        .expect(exit::FAILED)
        .saying(&["belongs to a lease"]);
    assert_eq!(client.count("machines", Scan::all()).await?.count, rows);
    let id = lease.id();
    lease.revoke().await?;
    assert_eq!(client.count("machines", Scan::all()).await?.count, 2);
    for line in [format!("lease renew {id}"), format!("set machines late x --lease {id}")] {
        assert_eq!(cli.refusal(&line)["reason"], "LEASE_NOT_FOUND");
    }
    cli.line("table drop machines --yes");
    for _ in 0..2 {
        cli.line(&format!("lease revoke {other}"));
    }
    cli.line("table undrop machines");
    eventually("the row has ended", DEADLINE, || cli.run(&["get", "machines", "1"]).code == exit::NOT_FOUND)?;
    assert_eq!(cli.line("range machines")[0]["value"], "kept");
    assert_eq!(cli.refusal("lease grant --ttl 999ms")["reason"], "BAD_REQUEST");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_and_locks_outlast_a_failover_and_their_holders_learn_of_a_loss() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (cli, client) = (cluster.cli(), cluster.connect(DEADLINE).await?);
    cli.line("table create t");
    let (kept, lock) = (client.lease(MINUTE).await?, client.lock_with("t", "lock", AT_ONCE).await?);
    kept.set("t", "kept", "").await?.committed()?;
    let forgotten = client.grant_lease(Duration::from_secs(6)).await?;
    client
        .write("t", Batch::new().set("forgotten", "").lease(forgotten), WriteOptions::default())
        .await?
        .committed()?;
    let tablet = || cli.line("tablet list ebla.leases")[0].clone();
    eventually("the leases have three copies", DEADLINE, || tablet()["in_sync"][2].is_u64())?;
    let leader =
        cluster.ids()?.iter().position(|id| tablet()["leader"] == *id).context("they have a leader")?;
    cli.line(&format!(
        "tablet transfer-leader {} --to {}",
        cli.line("tablet list t")[0]["id"],
        tablet()["leader"]
    ));
    cluster.servers[leader].process().kill()?;
    eventually("the row has ended", DEADLINE, || {
        cli.run(&["get", "t", "forgotten"]).code == exit::NOT_FOUND
    })?;
    ensure!(client.renew_lease(kept.id()).await? == MINUTE && client.get("t", "kept").await?.is_some());
    assert_eq!(client.lock_with("t", "lock", AT_ONCE).await.unwrap_err().reason(), Reason::Locked);
    write_behind(&client, lock.fence()).await?;

    let short = client.lease(Duration::from_secs(2)).await?;
    for at in (0..3).filter(|at| *at != leader) {
        cluster.servers[at].process().signal(Signal::Stop)?;
    }
    assert_eq!(timeout(DEADLINE, short.lost()).await?.reason(), Reason::LeaseNotFound);
    ensure!(!short.is_held());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_get_a_lock_in_order_and_an_old_fence_lets_nothing_pass() -> Result<()> {
    let dev = Dev::start(&["--servers", "1"])?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    cli.line("table create t --split-at m");
    let (first, mut waiters) = (client.lock_with("t", "lock", AT_ONCE).await?, Vec::new());
    for queued in 1..=4 {
        let client = client.clone();
        waiters.push(tokio::spawn(async move {
            let lock = client.lock("t", "lock").await?;
            let token = lock.fence().token;
            write_behind(&client, lock.fence()).await?;
            lock.unlock().await.map(|()| token)
        }));
        // The first caller holds the place at the front, and the others wait for that.
        let is_queued = |listed: Json| {
            listed["counts"]["locks"].as_u64() > Some(0) && listed["counts"]["waiters"] == queued - 1
        };
        eventually("the caller is in the queue", DEADLINE, || is_queued(cli.line("transaction list")))?;
    }
    let old = first.fence().clone();
    first.unlock().await?;
    let mut tokens = vec![old.token];
    for waiter in waiters {
        tokens.push(waiter.await??);
    }
    ensure!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    assert_eq!(write_behind(&client, &old).await.unwrap_err().reason(), Reason::ConditionFailed);
    assert_eq!(client.renew_lock(&old, MINUTE).await.unwrap_err().reason(), Reason::LockLost);
    assert_eq!(
        client.lock("t", "work").await.unwrap_err().reason(),
        Reason::BadRequest,
        "a row is never taken for a lock"
    );
    Ok(())
}

#[test]
fn a_command_runs_under_a_lock_and_is_stopped_without_it() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.cli();
    cli.line("table create crons");
    let _ = cli.run(&["lock", "crons", "job", "--", "sh", "-c", "exit 42"]).expect(42);
    let script = "trap 'echo stopped; exit' TERM; echo $EBLA_FENCE; sleep 600 & wait";
    let holder = cli.spawn(&["lock", "crons", "job", "--ttl", "4s", "--", "sh", "-c", script])?;
    holder.wait_for_lines(1)?;
    let fence = cli.line("get crons job")["value"].clone();
    let _ = cli
        .run(&["lock", "crons", "job", "--max-wait", "0s", "--", "true"])
        .expect(exit::FAILED)
        .saying(&["holds the lock"]);
    cli.line("delete crons job");
    holder.wait_for_lines(2)?;
    let lines = holder.end()?;
    assert_eq!(json!([lines[0].to_string(), lines[1]]), json!([fence, "stopped"]));

    let killed = cli.spawn(&["lock", "crons", "other", "--", "sh", "-c", "sleep 600 & echo $!; wait"])?;
    killed.wait_for_lines(1)?;
    let status = format!("/proc/{}/status", killed.end()?[0]);
    eventually("the command has ended", DEADLINE, || {
        std::fs::read_to_string(&status).ok().is_none_or(|it| it.contains("zombie"))
    })?;
    Ok(())
}

#[test]
fn a_command_keeps_a_lease_alive_until_it_is_revoked() -> Result<()> {
    const TTL_S: u64 = 10;
    let dev = Dev::shared()?;
    let cli = dev.cli();
    let granted = cli.line(&format!("lease grant --ttl {TTL_S}s"));
    let lease = granted["lease"].as_str().context("it has an id")?;
    thread::scope(|scope| {
        let keeper = scope.spawn(|| cli.run(&["lease", "renew", lease, "--keep-alive", "-o", "json"]));
        cli.line("table create kept");
        cli.line(&format!("set kept host up --lease {lease}"));
        thread::sleep(Duration::from_secs(TTL_S + 2));
        assert_eq!(cli.line("get kept host")["value"], "up");
        cli.line(&format!("lease revoke {lease}"));
        assert_eq!(keeper.join().unwrap().error()["reason"], "LEASE_NOT_FOUND");
    });
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_keep_to_rights_and_their_rows_do_not_return_from_a_backup() -> Result<()> {
    let dev = Dev::start_asking()?;
    let cli = dev.cli();
    cli.line("table create t");
    let (writer, reader) =
        (dev.connect_as("w", &["read,write t/acme/"]).await?, dev.connect_as("r", &["read t"]).await?);
    let lease = writer.lease(MINUTE).await?;
    lease.set("t", "acme/host", "up").await?.committed()?;
    writer.set("t", "acme/name", "Acme").await?.committed()?;
    writer.lock("t", "acme/lock").await?.unlock().await?;
    let refusals = [
        lease.set("t", "other/host", "up").await.err(),
        writer.lock("t", "other/lock").await.err(),
        reader.lock("t", "acme/lock").await.err(),
        reader.lease(MINUTE).await.err(),
    ];
    assert_eq!(refusals.map(|error| Some(error?.reason())), [Some(Reason::PermissionDenied); 4]);
    ensure!(writer.count("ebla.leases", Scan::all()).await.is_err(), "the ids of leases are secret");

    let place = tempfile::tempdir()?;
    cli.line(&format!("backup create --wait --to {}", url(place.path())));
    cli.line(&format!("backup restore --from {} --table t --as again", url(place.path())));
    assert_eq!(
        cli.line("range again").as_array().map(|rows| (rows.len(), &rows[0]["key"])),
        Some((1, &json!("acme/name")))
    );
    Ok(())
}
