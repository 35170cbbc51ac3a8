//! A telemetry service for several tenants. Devices write readings, and one of two aggregators counts each of them exactly once.
//!
//! | Table | Key | Row |
//! |---|---|---|
//! | `readings` | `TENANT/DEVICE/TIME` | a reading, which expires after 30 days |
//! | `fleet` | `TENANT/online/DEVICE` | exists while the device holds its lease |
//! | `fleet` | `TENANT/total` | the number of the tenant's readings |
//! | `fleet` | `lock`, `counted-until` | the lock of the aggregators, and how far they have come |
//!
//! Start `ebla dev --worker-port 7430`, then `telemetry [ENDPOINTS [WORKER [SECONDS]]]`.

use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::{
    Batch, Bytes, Client, Error, GetMany, Grouping, Hlc, Reason, Revert, Scan, Since, SnapshotOptions, Usage,
    Value, Watch, WatchChange, v1,
};
use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const TENANTS: [&str; 2] = ["acme", "globex"];
const DAY: Duration = Duration::from_hours(24);

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Shows a device as online, and writes its readings until `end`. If the device dies, its lease ends and takes the row along.
async fn device(client: Client, tenant: &str, name: u32, end: Instant) -> Result<(), Failure> {
    let lease = client.lease(Duration::from_secs(30)).await?;
    lease.set("fleet", format!("{tenant}/online/{name}"), "").await?.committed()?;
    while Instant::now() < end {
        let micros = SystemTime::UNIX_EPOCH.elapsed()?.as_micros();
        // A reading that a failover reverts is not sent again.
        let _outcome = client.set("readings", format!("{tenant}/{name}/{micros:020}"), "21.5").await?;
        sleep(Duration::from_millis(50)).await;
    }
    Ok(lease.revoke().await?)
}

/// Waits for the lock, and counts readings until it is lost.
///
/// A watch may repeat events. So each commit also stores how far the totals go. It checks the fence, so an aggregator
/// that has lost the lock without noticing changes nothing.
async fn aggregate(client: &Client) -> Result<(), Failure> {
    let lock = client.lock("fleet", "lock").await?;
    let mut until = match client.get("fleet", "counted-until").await? {
        Some(cell) => Hlc(str::from_utf8(&cell.value.into_bytes())?.parse()?),
        None => Hlc::MIN,
    };
    let mut watch = client.named_watch("readings", "totals", Watch::all().since(Since::Snapshot)).await?;
    let mut waiting = BTreeSet::<(Hlc, Bytes)>::new();
    loop {
        match watch.next().await?.change {
            WatchChange::Set { key, ts, .. } if ts > until => drop(waiting.insert((ts, key))),
            WatchChange::Resolved { ts } if waiting.first().is_some_and(|(first, _)| *first <= ts) => {
                let mut tx = client.begin();
                tx.check("fleet", lock.fence().check());
                for tenant in TENANTS {
                    let prefix = format!("{tenant}/");
                    let new = waiting
                        .extract_if(.., |(at, key)| *at <= ts && key.starts_with(prefix.as_bytes()))
                        .count();
                    tx.write("fleet", Batch::new().add(prefix + "total", new.try_into()?));
                }
                tx.write("fleet", Batch::new().set("counted-until", ts.0.to_string()));
                tx.commit().await?.committed()?;
                waiting.retain(|(at, _)| *at > ts);
                until = ts;
            }
            _ => {}
        }
    }
}

/// The totals of all tenants at one moment.
async fn totals(client: &Client) -> Result<Vec<i64>, Error> {
    let found =
        client.get_many("fleet", GetMany::keys(TENANTS.map(|tenant| format!("{tenant}/total")))).await?;
    Ok(found
        .cells
        .iter()
        .map(
            |cell| {
                if let Some(Value::Counter(total)) = cell.as_ref().map(|it| &it.value) { *total } else { 0 }
            },
        )
        .collect())
}

/// A batch job: it counts the readings of a tenant in four parts, all at one timestamp.
async fn audit(client: &Client, tenant: &str) -> Result<i64, Failure> {
    let options =
        SnapshotOptions { prefix: format!("{tenant}/").into(), ttl: Duration::from_mins(1), parts: 4 };
    let counts = client
        .snapshot("readings", options)
        .await?
        .parts
        .into_iter()
        .map(|part| client.count("readings", part));
    Ok(futures::future::try_join_all(counts).await?.iter().map(|part| part.count).sum::<u64>().try_into()?)
}

/// A tenant on trial may store a kilobyte. Returns how many readings that has allowed.
async fn exhaust_trial(client: &Client) -> Result<u32, Error> {
    client.admin().set_quota("readings", "trial/", Some(1_000)).await?;
    for number in 0..u32::MAX {
        match client.set("readings", format!("trial/0/{number:020}"), "21.5").await {
            Err(error) if error.reason() == Reason::QuotaExceeded => return Ok(number),
            written => drop(written?),
        }
    }
    unreachable!("the quota ends the loop")
}

/// Deletes a tenant's total by mistake, and takes that back.
async fn undo_a_mistake(client: &Client) -> Result<u64, Error> {
    let to = Some(client.now("fleet").await?);
    client.delete("fleet", "acme/total").await?.committed()?;
    Ok(client.revert("fleet", Revert { prefix: "acme/".into(), to, ..Revert::default() }).await?.restored)
}

/// A dashboard in any language needs only a generated stub and the address of a worker.
async fn latest_reading(worker: &str) -> Result<String, Failure> {
    let ranges =
        vec![v1::RowRange { prefix: "acme/0/".into(), limit: 1, reverse: true, ..Default::default() }];
    let request = v1::GetManyRequest { table: "readings".to_owned(), ranges, ..Default::default() };
    let line = tonic::transport::Endpoint::from_shared(format!("http://{worker}"))?.connect().await?;
    let found = KvServiceClient::new(line).get_many(request).await?.into_inner();
    Ok(found
        .ranges
        .iter()
        .flat_map(|range| &range.rows)
        .map(|row| row.key.escape_ascii().to_string())
        .collect())
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let argument = |at, default: &str| std::env::args().nth(at).unwrap_or_else(|| default.to_owned());
    let client = Client::builder().endpoints(argument(1, "127.0.0.1:7400").split(',')).connect().await?;
    let table = |name: &str| v1::CreateTableRequest {
        name: name.to_owned(),
        split_keys: vec!["g".into()],
        ..Default::default()
    };
    for request in [table("readings").ttl(30 * DAY), table("fleet")] {
        match client.admin().create_table(request).await {
            Err(error) if error.reason() != Reason::TableExists => return Err(error.into()),
            Ok(_) | Err(_) => {}
        }
    }
    let (mut aggregators, mut devices) = (JoinSet::new(), JoinSet::new());
    for client in [client.clone(), client.clone()] {
        aggregators.spawn(async move {
            while let Err(error) = Box::pin(aggregate(&client)).await {
                eprintln!("an aggregator begins again: {error}");
                sleep(Duration::from_millis(100)).await;
            }
        });
    }
    let end = Instant::now() + Duration::from_secs(argument(3, "3").parse()?);
    for (tenant, name) in TENANTS.into_iter().flat_map(|tenant| (0..3).map(move |name| (tenant, name))) {
        devices.spawn(device(client.clone(), tenant, name, end));
    }
    devices.join_all().await.into_iter().collect::<Result<(), _>>()?;

    let (readings, patience) = (
        vec![audit(&client, TENANTS[0]).await?, audit(&client, TENANTS[1]).await?],
        end + Duration::from_mins(1),
    );
    while totals(&client).await? != readings && Instant::now() < patience {
        sleep(Duration::from_millis(100)).await;
    }
    aggregators.shutdown().await;
    println!("the revert has restored {} row", undo_a_mistake(&client).await?);
    println!("the trial has ended after {} readings", exhaust_trial(&client).await?);
    let by_tenant = Usage { grouping: Grouping { depth: 1, ..Grouping::default() }, ..Usage::default() };
    for tenant in client.usage("readings", by_tenant).await? {
        println!("{} has {} readings in {} bytes", tenant.prefix.escape_ascii(), tenant.rows, tenant.bytes);
    }
    println!("devices online: {}", client.count("fleet", Scan::prefix("acme/online/")).await?.count);
    println!("the latest reading is {}", latest_reading(&argument(2, "127.0.0.1:7430")).await?);
    let totals = totals(&client).await?;
    if totals != readings {
        return Err(format!("the totals are {totals:?}, but there are {readings:?} readings").into());
    }
    println!("each reading was counted once: {totals:?}");
    Ok(())
}
