//! Stored scripts. They are rows of the table, so `EVALSHA` works after a failover.
//!
//! Scripts of `EVAL` and of `SCRIPT LOAD` have a pool each. A full pool evicts a quarter of its capacity.
//! Each victim is the oldest script of the owner that holds the most, so a token that floods a pool evicts its own.
//!
//! ```text
//! totals := 00 · 's'                → number of scripts · their bytes · an upper bound on the weight of each pool
//! script := 00 · 's' · SHA-1        → text
//! note   := 00 · 's' · SHA-1 · '.'  → owner · pool · when it was stored
//! ```
//!
//! Scripts from before cluster version 5 have no notes.

use crate::bug::Bug;
use crate::limits::{
    EVALUATED_BYTES_MAX, EVALUATED_BYTES_MIN, LOADED_BYTES_MAX, LOADED_BYTES_MIN, ROW_MEMORY_BYTES,
    SCRIPT_BYTES_MAX, SCRIPT_POOL_SHARE, SCRIPTS_MAX,
};
use crate::protocol::{Refusal, packed};
use crate::store::keys::SCRIPTS;
use crate::store::{Cx, Result};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const SHA_DIGITS: usize = 40;

/// The owner of a script that several tokens have stored.
const SHARED: u64 = u64::MAX;

/// The command that has stored a script. `SCRIPT LOAD` takes a script over from `EVAL`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Pool {
    Evaluated,
    Loaded,
}

impl Pool {
    fn capacity(self, memory_limit: Option<u64>) -> u64 {
        let (least, most) = match self {
            Self::Evaluated => (EVALUATED_BYTES_MIN, EVALUATED_BYTES_MAX),
            Self::Loaded => (LOADED_BYTES_MIN, LOADED_BYTES_MAX),
        };
        memory_limit.map_or(most, |limit| (limit / SCRIPT_POOL_SHARE).clamp(least, most))
    }
}

/// The memory of a script and its note. A short script counts more, which bounds the number of scripts.
fn weight(bytes: u64, capacity: u64) -> u64 {
    (bytes + 2 * ROW_MEMORY_BYTES as u64).max(capacity / SCRIPTS_MAX)
}

#[derive(Clone, Copy, PartialEq)]
struct Note {
    owner: u64,
    pool: Pool,
    stored_ms: u64,
}

impl Note {
    /// For a script that has no note.
    const MISSING: Self = Self { owner: SHARED, pool: Pool::Loaded, stored_ms: 0 };

    fn key(script_key: &[u8]) -> Bytes {
        [script_key, b"."].concat().into()
    }

    fn decode(row: &[u8]) -> Self {
        let Some(([owner, pool, stored_ms], _)) = packed::read_record(row) else { return Self::MISSING };
        Self { owner, pool: if pool == 0 { Pool::Evaluated } else { Pool::Loaded }, stored_ms }
    }

    fn encode(self) -> Vec<u8> {
        packed::record(&[self.owner, self.pool as u64, self.stored_ms], &[])
    }
}

struct Entry {
    key: Bytes,
    bytes: u64,
    note: Note,
}

#[derive(Default)]
struct Totals {
    count: u64,
    bytes: u64,
    weights: [u64; 2],
}

impl Totals {
    fn decode(row: &[u8]) -> Option<Self> {
        let ([count, bytes, weights @ ..], _) = packed::read_record::<4>(row)?;
        Some(Self { count, bytes, weights })
    }

    fn encode(&self) -> Vec<u8> {
        packed::record(&[[self.count, self.bytes], self.weights].concat(), &[])
    }

    fn add_script(&mut self, bytes: u64) {
        self.count += 1;
        self.bytes += bytes;
    }

    fn add_weight(&mut self, pool: Pool, bytes: u64, memory_limit: Option<u64>) {
        self.weights[pool as usize] += weight(bytes, pool.capacity(memory_limit));
    }
}

pub(crate) fn key(cx: Cx, sha: &[u8]) -> Result<Bytes> {
    let key = cx.has_shared_rows().then(|| [&SCRIPTS[..], &sha.to_ascii_lowercase()].concat().into());
    Ok(key.ok_or(Refusal::CROSS_SLOT)?)
}

pub(crate) fn stored(cx: Cx, sha: &[u8]) -> Result<Option<Bytes>> {
    let key = key(cx, sha)?;
    if sha.len() == SHA_DIGITS { cx.get(&key) } else { Ok(None) }
}

/// Tells whether the table has the script now.
pub(crate) fn store(cx: Cx, sha: &str, text: &[u8], pool: Pool) -> Result<bool> {
    let (key, bytes) = (key(cx, sha.as_bytes())?, text.len() as u64);
    let note_key = Note::key(&key);
    let old = match cx.get(&note_key)? {
        Some(row) => Some(Note::decode(&row)),
        None => cx.get(&key)?.map(|_| Note::MISSING),
    };
    let mut note = Note { owner: cx.rows.caller(), pool, stored_ms: cx.now_ms };
    if let Some(old) = old {
        let owner = if old.owner == note.owner { old.owner } else { SHARED };
        note = Note { owner, pool: pool.max(old.pool), ..old };
    }
    if old == Some(note) || cx.rows.is_full() && pool == Pool::Evaluated {
        return Ok(old.is_some());
    }
    if old.is_none_or(|old| old.pool != note.pool) {
        let memory_limit = cx.rows.usage().memory_limit_bytes;
        // One script of `EVAL` must not displace all others. Any script passes this for `SCRIPT LOAD`.
        if bytes > pool.capacity(memory_limit) / 4 {
            return Ok(false);
        }
        let (mut totals, fits) = make_room(cx, note, bytes, memory_limit)?;
        if !fits {
            return cx.put(SCRIPTS, totals.encode()).map(|()| old.is_some());
        }
        if old.is_none() {
            totals.add_script(bytes);
            cx.put(key, text.to_vec())?;
        }
        totals.add_weight(pool, bytes, memory_limit);
        cx.put(SCRIPTS, totals.encode())?;
    }
    cx.put(note_key, note.encode()).map(|()| true)
}

/// Evicts scripts if the pool has no space for a new one. Gives what remains, and whether the script may enter.
///
/// Scripts may be what has filled a table. So a full table shrinks the pool, and admits only owners that hold little.
fn make_room(cx: Cx, new: Note, bytes: u64, memory_limit: Option<u64>) -> Result<(Totals, bool)> {
    let is_full = cx.rows.is_full();
    let capacity = if is_full { LOADED_BYTES_MIN } else { new.pool.capacity(memory_limit) };
    let space = capacity - weight(bytes, capacity);
    let known = cx.get(&SCRIPTS)?.map_or_else(|| Some(Totals::default()), |row| Totals::decode(&row));
    if let Some(totals) = known.filter(|totals| !is_full && totals.weights[new.pool as usize] <= space) {
        return Ok((totals, true));
    }
    let (pool, others) = list(cx)?.into_iter().partition(|entry| entry.note.pool == new.pool);
    let mut pool = in_order_of_keeping(pool, capacity);
    let mut used: u64 = pool.iter().map(|entry| weight(entry.bytes, capacity)).sum();
    let target = if used > space { space - capacity / 4 } else { space };
    while let Some(victim) = pool.pop_if(|_| used > target) {
        used -= weight(victim.bytes, capacity);
        cx.rows.delete(Note::key(&victim.key))?;
        cx.rows.delete(victim.key)?;
    }
    let mut totals = Totals::default();
    for entry in pool.iter().chain(&others) {
        totals.add_script(entry.bytes);
        totals.add_weight(entry.note.pool, entry.bytes, memory_limit);
    }
    let own = pool.iter().filter(|entry| entry.note.owner == new.owner);
    let share: u64 = own.map(|entry| weight(entry.bytes, capacity)).sum();
    Ok((totals, !is_full || share + bytes <= SCRIPT_BYTES_MAX as u64))
}

/// Ranks each script by what its owner holds in it and in newer ones. The last is the first victim.
fn in_order_of_keeping(mut entries: Vec<Entry>, capacity: u64) -> Vec<Entry> {
    entries.sort_by_key(|entry| Reverse(entry.note.stored_ms));
    let (mut shares, mut ranked) = (BTreeMap::new(), Vec::new());
    for entry in entries {
        let owner = if Bug::ScriptsEvictedByAge.is_seeded() { SHARED } else { entry.note.owner };
        let share = shares.entry(owner).or_insert(0);
        *share += weight(entry.bytes, capacity);
        ranked.push((*share, entry));
    }
    ranked.sort_by_key(|(share, _)| *share);
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

fn list(cx: Cx) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    cx.scan(KeyRange::prefix(SCRIPTS), usize::MAX, |cx, key, value| {
        if key.len() == SCRIPTS.len() + SHA_DIGITS {
            // The key may share its buffer with the text.
            entries.push(Entry { key: key.to_vec().into(), bytes: value.len() as u64, note: Note::MISSING });
        } else if let Some(entry) = entries.last_mut() {
            entry.note = Note::decode(&value);
        }
        cx.spend(1 + value.len() / cx.table.page_bytes).map(|()| true)
    })?;
    Ok(entries)
}
