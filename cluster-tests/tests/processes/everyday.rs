//! What a service does every day with its rows: it reads many at once, pages, writes on conditions, lets rows expire, and undoes mistakes.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Bytes, GetMany, Reason, Scan, Value, Watch, WatchChange, WriteOptions};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::Dev;
use ebla_tiers::{DEADLINE, limit, size};
use futures::TryStreamExt as _;
use serde_json::{Value as Json, json};
use std::time::{Duration, Instant};
use tokio::task::block_in_place;
use tokio::time::timeout;

/// The key and value of each row, and whether it expires.
fn rows(cli: &Cli, line: &str) -> Json {
    let rows = cli.line(line);
    rows.as_array()
        .into_iter()
        .flatten()
        .map(|row| json!([row["key"], row["value"], row["expires_ms"].is_u64()]))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_keys_show_one_moment_while_tablets_split() -> Result<()> {
    let dev = Dev::shared()?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    cli.line("table create purses --split-at h --split-at p");
    client.set("purses", "long", vec![7; 3 << 20]).await?.committed()?;
    let keys = ["z", "a", "missing", "m", "a", "long"];
    let transfer = || Batch::new().add("a", -2).add("m", 1).add("z", 1);
    client.write("purses", transfer(), WriteOptions::default()).await?.committed()?;
    let (writer, splitter) = (client.clone(), dev.cli());
    let writing = tokio::spawn(async move {
        for key in ["b", "n", "m", "y"] {
            for _ in 0..10 {
                writer.write("purses", transfer(), WriteOptions::default()).await?.committed()?;
            }
            block_in_place(|| splitter.line(&format!("tablet split purses {key}")));
        }
        anyhow::Ok(())
    });
    while !writing.is_finished() {
        let found = client
            .get_many("purses", GetMany { ranges: vec![Scan::prefix("z")], ..GetMany::keys(keys) })
            .await?;
        let values: Vec<_> = found.cells.into_iter().map(|cell| Some(cell?.value)).collect();
        let Some(Value::Counter(count)) = values[0] else { panic!("{:?}", values[0]) };
        assert_eq!(
            values[1..5],
            [Some(-2 * count), None, Some(count), Some(-2 * count)].map(|it| it.map(Value::Counter))
        );
        ensure!(values[5].clone().is_some_and(|long| long.into_bytes().len() == 3 << 20));
        assert_eq!(found.ranges[0][0].value, Value::Counter(count));
    }
    writing.await??;
    assert_eq!(cli.line("tablet locate purses mm")["start"], "m");
    let found = cli.line("get-many purses a missing --prefix z");
    assert_eq!(
        json!([found["rows"][0]["value"], found["rows"][1], found["ranges"][0][0]["value"]]),
        json!([-82, null, 41])
    );
    for many in [vec!["a"; 10_001], vec!["long"; 22]] {
        assert_eq!(
            client.get_many("purses", GetMany::keys(many)).await.unwrap_err().reason(),
            Reason::LimitReached
        );
    }
    Ok(())
}

#[test]
fn pages_conditions_and_tables_that_exist() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.cli();
    let id = cli.line("table create seats --if-not-exists --split-at b")["id"].clone();
    assert_eq!(cli.line("table create seats --if-not-exists")["id"], id);
    assert_eq!(cli.refusal("table create seats --if-not-exists --shape log")["reason"], "TABLE_EXISTS");
    for key in ["a", "ab", "b", "c"] {
        cli.line(&format!("set seats {key} ann"));
    }
    assert_eq!(rows(&cli, "range seats --after a --limit 1"), json!([["ab", "ann", false]]));
    assert_eq!(rows(&cli, "range seats --after b --limit 1 --reverse"), json!([["ab", "ann", false]]));
    assert_eq!(rows(&cli, "range seats --after c --to b"), json!([]));
    assert_eq!(cli.refusal("delete seats c --if-value bob")["found"], cli.line("get seats c"));
    let commit = br#"[{"type":"set","table":"seats","key":"a","value":"x"},{"type":"delete","table":"seats","key":"c","if":{"value":"bob"}}]"#;
    let refused =
        cli.run_with_input(&["transaction", "commit", "-", "-o", "json"], commit).expect(exit::FAILED);
    assert_eq!(refused.error()["found"], cli.line("get seats c"));
    cli.line("delete seats c --if-value ann");
    assert_eq!(cli.refusal("delete seats c --if-value ann")["found"], Json::Null);
    Ok(())
}

#[test]
fn tables_loads_and_counters_have_a_time_to_live() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.cli();
    cli.line("table create visits --ttl 1h --split-at m");
    for line in ["set visits a 1", "set visits b 1 --ttl off", "add visits c 1", "add visits d 1 --ttl 1m"] {
        cli.line(line);
    }
    let expiry = |key: &str| cli.line(&format!("get visits {key}"))["expires_ms"].as_u64();
    let (hour, minute) = (expiry("c"), expiry("d"));
    ensure!(minute.is_some() && minute < hour && expiry("a") > minute && expiry("b").is_none());
    cli.line("add visits d 1 --ttl 2h");
    assert_eq!(expiry("d"), minute, "an add does not extend a counter");
    let commit = br#"[{"type":"add","table":"visits","key":"e","delta":1,"ttl":"60s"},{"type":"add","table":"visits","key":"x","delta":1}]"#;
    let _ = cli.run_with_input(&["transaction", "commit", "-"], commit).expect(exit::OK);
    ensure!(expiry("e").is_some() && expiry("e") < hour && expiry("x") >= hour);
    for _ in 0..2 {
        let _ = cli.run_with_input(&["load", "visits", "-", "--format", "tsv"], b"f\t1\n").expect(exit::OK);
    }
    cli.line("table set visits --ttl off");
    cli.line("set visits a 2");
    let _ = cli
        .run_with_input(&["load", "visits", "-", "--format", "tsv", "--ttl", "1m"], b"g\t1\n")
        .expect(exit::OK);
    ensure!(expiry("a").is_none() && expiry("f") > hour && expiry("g").is_some() && expiry("g") < hour);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_hears_of_old_and_new_expiries_in_time() -> Result<()> {
    let dev = Dev::shared()?;
    let client = dev.connect(DEADLINE).await?;
    dev.cli().line("table create presences --split-load 0");
    for thousand in 0..size(20, 500) {
        let rows = (0..1_000).map(|n| format!("device/{thousand}/{n}"));
        let batch =
            rows.fold(Batch::new(), |batch, key| batch.set_with_ttl(key, "x", Duration::from_secs(3_600)));
        client.write("presences", batch, WriteOptions::default()).await?.committed()?;
    }
    let lease = async |key: &'static str, ttl| {
        client
            .write("presences", Batch::new().set_with_ttl(key, "me", ttl), WriteOptions::default())
            .await?
            .committed()
    };
    let from = lease("old", Duration::from_millis(300)).await?.ts;
    let mut events = client
        .open_watch("presences", Watch { since: ebla_client::Since::Ts(from), ..Watch::default() })
        .await?;
    let mut expired = async || -> Result<Bytes> {
        loop {
            let event = timeout(DEADLINE, events.try_next()).await??.context("the watch goes on")?;
            if let WatchChange::Expire { key, .. } = event.change {
                return Ok(key);
            }
        }
    };
    assert_eq!(expired().await?, "old");
    let ttl = Duration::from_millis(500);
    lease("new", ttl).await?;
    let began = Instant::now();
    assert_eq!(expired().await?, "new");
    ensure!(began.elapsed() < ttl + limit(Duration::from_secs(1)), "it took {:?}", began.elapsed());
    Ok(())
}

#[test]
fn a_revert_brings_one_tenant_back_with_counters_and_expiries() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.cli();
    cli.line("table create tenants --ttl 2h --split-at acme/p");
    for line in
        ["set tenants acme/name Acme --ttl off", "add tenants acme/seats 5", "set tenants acme/same 1"]
    {
        cli.line(line);
    }
    let ts = cli.line("set tenants acme/session s --ttl 1h")["ts"]
        .as_str()
        .context("it has a timestamp")?
        .to_owned();
    let (wanted, session) = (rows(&cli, "range tenants"), cli.line("get tenants acme/session"));
    for line in [
        "delete tenants acme/name",
        "set tenants acme/seats none",
        "delete tenants acme/session",
        "set tenants acme/new 1",
        "set tenants other 1",
    ] {
        cli.line(line);
    }
    let broken = rows(&cli, "range tenants");
    let revert = |flags: &str| cli.line(&format!("revert tenants --prefix acme/ --to {flags}"));
    let counts = |done: &Json| json!([done["restored"], done["deleted"], done["unchanged"]]);
    assert_eq!(counts(&revert(&format!("{ts} --dry-run"))), json!([3, 1, 1]));
    assert_eq!(rows(&cli, "range tenants"), broken);
    let done = revert(&ts);
    assert_eq!((counts(&done), rows(&cli, "range tenants --prefix acme/")), (json!([3, 1, 1]), wanted));
    let expiry = |row: &Json| row["expires_ms"].as_u64().unwrap_or(0);
    ensure!(expiry(&cli.line("get tenants acme/session")).abs_diff(expiry(&session)) < 60_000);
    assert_eq!(revert(&ts)["deleted"], 0);
    revert(done["before"].as_str().context("it tells how to undo it")?);
    assert_eq!(rows(&cli, "range tenants"), broken);
    Ok(())
}
