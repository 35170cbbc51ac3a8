//! The last questions, after all faults have ended: how unknown writes ended, every write at its own time,
//! every copy, and the loss ledgers.

use super::{BANK, REGISTERS, TABLETS, World, bank, get, lists, only, probes, split};
use crate::judge::{ACCOUNTS, rows};
use crate::record::{Call, End, History, Lost, Said, Seen, What, now};
use anyhow::{Context as _, Result};
use ebla_client::v1::kv_service_client::KvServiceClient;
use ebla_client::{Client, Error, Hlc, Outcome, Reason, Ticket, v1};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// How often the client asks a copy that does not answer.
const TRIES: u32 = 10;

/// Asks all of that, and returns the history.
pub async fn ask(world: &World, client: &Client, mut calls: Vec<Call>) -> Result<History> {
    let client = client.with_timeout(Duration::from_secs(15));
    outcomes(&client, &mut calls).await;
    for tablet in TABLETS {
        calls.push(get(&client, "end", &format!("{tablet}/{}", rows::COUNTER)).await);
    }
    for bank in bank::BANKS {
        calls.push(bank::scan(&client, bank, None, "end").await);
    }
    calls.push(lists::read_all(world, &client).await.context("the lists cannot be read")?);
    let mut written: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    for write in calls.iter().filter(|call| call.stands() && call.is_of_registers() && call.what != What::Add)
    {
        written.entry(&write.key).or_default().insert(write.ts);
    }
    let past = past(&client, &written).await;
    let copies = copies(world, written.keys().map(|key| (*key).to_owned())).await?;
    let lost = ledgers(&client).await?;
    Ok(History { calls, past, copies, lost, ..History::default() })
}

/// Asks for each write that ended unknown, until the cluster knows.
async fn outcomes(client: &Client, calls: &mut [Call]) {
    let open = calls.iter_mut().filter(|call| call.is_write() && call.end == End::Unknown);
    let asked = open.map(|call| async {
        let Some(ticket) = call.ticket.as_deref().and_then(|ticket| ticket.parse::<Ticket>().ok()) else {
            return;
        };
        call.later = Some(match client.outcome(&ticket).await {
            Ok(Outcome::Committed(committed)) => {
                call.ts = committed.ts.0;
                call.number = committed.counters.first().copied().flatten();
                Said::Committed
            }
            Ok(Outcome::Reverted) => Said::Reverted,
            Ok(Outcome::Unknown(_)) => Said::Unknown,
            Err(error) => {
                call.why = error.to_string();
                if error.reason() == Reason::TokenTooOld { Said::TooOld } else { Said::Error }
            }
        });
        if !matches!(call.early, Some((Said::Committed | Said::Reverted, _))) {
            call.settled = now();
        }
    });
    stream::iter(asked).buffer_unordered(8).collect::<()>().await;
}

/// Each write at its own time, and just before the one behind it.
async fn past(client: &Client, written: &BTreeMap<&str, BTreeSet<u64>>) -> Vec<Seen> {
    let mut moments = Vec::new();
    for (key, times) in written {
        let before_the_next = times.iter().skip(1).map(|ts| ts - 1);
        let times: BTreeSet<u64> = times.iter().copied().chain(before_the_next).collect();
        moments.extend(times.into_iter().map(|at| ((*key).to_owned(), at)));
    }
    let read = moments.into_iter().map(|(key, at)| async move {
        let mut seen = Seen { key: key.clone(), at, ..Seen::default() };
        match client.get_at(REGISTERS, key, Hlc(at)).await {
            Ok(Some(cell)) => (seen.ts, seen.value) = (cell.ts.0, split(cell.value).0),
            Ok(None) => {}
            Err(error) => seen.error = error.to_string(),
        }
        seen
    });
    stream::iter(read).buffer_unordered(32).collect().await
}

/// Every row as every copy has it.
async fn copies(world: &World, written: impl Iterator<Item = String>) -> Result<Vec<Seen>> {
    let mut keys: Vec<(&str, String)> = written.map(|key| (REGISTERS, key)).collect();
    for tablet in TABLETS {
        keys.push((REGISTERS, format!("{tablet}/{}", rows::COUNTER)));
        keys.extend((0..probes::ROWS).map(|number| (REGISTERS, probes::key(tablet, number))));
    }
    for bank in bank::BANKS {
        keys.extend((0..ACCOUNTS).map(|account| (BANK, format!("{bank}/{account}"))));
    }
    let mut copies = Vec::new();
    for address in &world.servers {
        let server = only(address)?;
        let read = keys.iter().map(|(table, key)| copy(server.clone(), address, table, key));
        copies.extend(stream::iter(read).buffer_unordered(16).collect::<Vec<_>>().await);
    }
    Ok(copies)
}

async fn copy(mut kv: KvServiceClient<Channel>, address: &str, table: &str, key: &str) -> Seen {
    let request = v1::GetRequest {
        table: table.to_owned(),
        key: key.to_owned().into(),
        // All that was written until now.
        consistency: v1::Consistency::Bounded as i32,
        staleness_ms: 0,
        ..Default::default()
    };
    let mut seen = Seen { key: key.to_owned(), server: address.to_owned(), ..Seen::default() };
    for _ in 0..TRIES {
        match timeout(Duration::from_secs(5), kv.get(request.clone())).await {
            Ok(Ok(response)) => {
                let got = response.into_inner();
                let count = <[u8; 8]>::try_from(&got.value[..]).ok().filter(|_| got.counter);
                let text = || String::from_utf8_lossy(&got.value).into_owned();
                seen.value =
                    got.found.then(|| count.map_or_else(text, |count| i64::from_be_bytes(count).to_string()));
                (seen.ts, seen.error) = (got.ts, String::new());
                break;
            }
            Ok(Err(status)) => seen.error = status.message().to_owned(),
            Err(_) => "no answer".clone_into(&mut seen.error),
        }
        sleep(Duration::from_millis(300)).await;
    }
    seen
}

async fn ledgers(client: &Client) -> Result<Vec<Lost>> {
    let listed = client.list_lost("").await.context("no loss ledgers")?.lost;
    anyhow::ensure!(listed.unreachable.is_empty(), "servers do not show their loss ledgers");
    let servers = client.admin().list_servers().await?;
    let mut lost = Vec::new();
    for record in listed.records {
        let mut servers = servers.iter().filter_map(|summary| summary.server.as_ref());
        let Some(server) = servers.find(|server| server.id == record.server_id) else { continue };
        let entries: Result<Vec<_>, Error> = client.show_lost(server, record.id).await?.try_collect().await;
        for entry in entries? {
            lost.extend(entry.rows.iter().map(|row| Lost {
                server: record.server_id,
                tablet: record.tablet_id,
                epoch: entry.epoch,
                seq: entry.seq,
                ts: entry.ts,
                key: String::from_utf8_lossy(&row.key).into_owned(),
            }));
        }
    }
    Ok(lost)
}
