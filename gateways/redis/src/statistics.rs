//! Joins the statistics of tablets into those of their table. Each leader sends rows for each tablet.

use crate::limits::{COUNTED_RUNS_MAX, KEY_COUNT_QUICK, KEY_COUNT_REST_FACTOR};
use crate::lock;
use crate::table::RedisTable;
use bytes::Bytes;
use ebla_redis::limits::DATABASES;
use ebla_redis::protocol::Reply;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::time::{Instant, timeout_at};

/// In the order in which leaders send them.
const COUNTERS: [&str; 4] = ["keyspace_hits", "keyspace_misses", "expired_keys", "evicted_keys"];

/// What a port has heard of its table.
#[derive(Default)]
pub(crate) struct Statistics {
    table_id: u32,
    /// The last counters of each run of a server. They stay when it leads no more, so that no sum falls.
    runs: BTreeMap<u64, [u64; COUNTERS.len()]>,
    peak_bytes: u64,
}

impl Statistics {
    /// Takes the reply to `usage`. Gives fields for the sections `Memory` and `Stats`.
    pub(crate) fn update(&mut self, table_id: u32, usage: &Reply, is_in_memory: bool) -> [String; 2] {
        if self.table_id != table_id || self.runs.len() > COUNTED_RUNS_MAX {
            *self = Self { table_id, ..Self::default() };
        }
        let mut used = 0_u64;
        for [tablet_bytes, run, memory_bytes, counts @ ..] in rows::<{ 3 + COUNTERS.len() }>(usage) {
            // The limit of memory holds for each server, so the fullest one decides. `is_in_memory` may be outdated.
            used =
                if is_in_memory || memory_bytes > 0 { used.max(memory_bytes) } else { used + tablet_bytes };
            for (last, count) in self.runs.entry(run).or_default().iter_mut().zip(counts) {
                *last = count.max(*last);
            }
        }
        self.peak_bytes = self.peak_bytes.max(used);
        let sum = |at: usize| self.runs.values().map(|counts| counts[at]).sum::<u64>();
        let counters: Vec<_> =
            COUNTERS.iter().enumerate().map(|(at, name)| format!("{name}:{}", sum(at))).collect();
        [[size("used_memory", used), size("used_memory_peak", self.peak_bytes)].join(" "), counters.join(" ")]
    }
}

/// The first numbers of each row. A later release may send more.
fn rows<const N: usize>(reply: &Reply) -> impl Iterator<Item = [u64; N]> {
    let rows = reply.items().iter().filter_map(|row| row.items().first_chunk::<N>());
    rows.map(|row| row.each_ref().map(|item| item.number().unwrap_or(0).cast_unsigned()))
}

/// The section `Keyspace` of one token. Counting keys reads them, and libraries send `INFO` with each connection. So one
/// count runs at a time, and a slow one also answers later calls.
#[derive(Default)]
pub(crate) struct KeyCounts {
    turn: Arc<tokio::sync::Mutex<()>>,
    last: Mutex<Option<KeyCount>>,
}

#[derive(Clone)]
struct KeyCount {
    table_id: u32,
    fields: String,
    /// It answers the calls that arrive before this time.
    expires: Instant,
}

impl KeyCounts {
    /// The fields of the last count. It waits for a new one until `deadline`, after which that continues alone.
    pub(crate) async fn recent(
        self: Arc<Self>,
        table: Arc<RedisTable>,
        table_id: u32,
        deadline: Instant,
    ) -> Option<String> {
        let asked = Instant::now();
        if let Ok(turn) = timeout_at(deadline, Arc::clone(&self.turn).lock_owned()).await
            && self.last_of(table_id).is_none_or(|last| last.expires <= asked)
        {
            let counts = Arc::clone(&self);
            let counting = tokio::spawn(async move {
                let began = Instant::now();
                let reply = table.call(0, &[Bytes::from_static(b"keyspace")]).await;
                let expires = began + began.elapsed().saturating_sub(KEY_COUNT_QUICK) * KEY_COUNT_REST_FACTOR;
                *lock(&counts.last) =
                    reply.ok().map(|reply| KeyCount { table_id, fields: keyspace(&reply), expires });
                drop(turn);
            });
            timeout_at(deadline, counting).await.ok();
        }
        self.last_of(table_id).map(|last| last.fields)
    }

    fn last_of(&self, table_id: u32) -> Option<KeyCount> {
        lock(&self.last).clone().filter(|last| last.table_id == table_id)
    }
}

/// The fields for the reply to `keyspace`.
pub(crate) fn keyspace(reply: &Reply) -> String {
    (0..DATABASES).filter_map(|db| database(db, reply)).collect::<Vec<_>>().join(" ")
}

/// None if the database is empty.
fn database(db: u8, reply: &Reply) -> Option<String> {
    let (mut keys, mut expires, mut ttls_ms) = (0_u128, 0_u128, 0_u128);
    let own = rows::<4>(reply).filter(|row| row[0] == u64::from(db));
    for [_, all, expiring, ttl_ms] in own.map(|row| row.map(u128::from)) {
        (keys, expires, ttls_ms) = (keys + all, expires + expiring, ttls_ms + expiring * ttl_ms);
    }
    (keys > 0).then(|| format!("db{db}:keys={keys},expires={expires},avg_ttl={}", ttls_ms / expires.max(1)))
}

/// A field in bytes, and the same as Redis rounds it.
pub(crate) fn size(name: &str, bytes: u64) -> String {
    let human = match bytes.max(1).ilog(1_024) {
        power @ 1..=5 => {
            let unit = ['K', 'M', 'G', 'T', 'P'][power as usize - 1];
            format!("{:.2}{unit}", bytes as f64 / 1_024_u64.pow(power) as f64)
        }
        _ => format!("{bytes}B"),
    };
    format!("{name}:{bytes} {name}_human:{human}")
}
