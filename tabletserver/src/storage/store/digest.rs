//! A digest of a range at one timestamp, in a few bytes: the same on every good copy.
//!
//! A digest goes over the rows that such a read returns, and over nothing else. Of each row, in the order of
//! keys, it has the stored key, which ends with the timestamp of the version, and the stored value: kind,
//! expiry and bytes, sealed ones as they are. So it does not matter which old versions, tombstones and
//! expired rows a copy has collected already, nor what was written or reverted later
//! (`docs/internals/decisions/scrubs.md`).
//!
//! The caller sees to it that the copy has everything up to the timestamp and keeps what a read there sees.

use super::live::LiveRows;
use super::value::Head;
use super::{Store, StoreError, split_stored, user_key};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use ebla_kernel::scrub::Digest;
use xxhash_rust::xxh3::Xxh3;

/// The range and the timestamp to look at.
#[derive(Clone, Debug)]
pub struct LookSpec {
    /// The table.
    pub table: TableId,
    /// The table whose id is hashed in the stored keys, so that the digests of two tables can be equal.
    pub hashed_as: TableId,
    /// The rows.
    pub range: KeyRange,
    /// The timestamp of the read.
    pub at: Hlc,
    /// Bytes of versions after which the look ends with the row that it is at.
    pub bytes_max: u64,
}

/// The result of a look.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Sight {
    /// Rows.
    Rows(Seen),
    /// A part of the range cannot be read.
    Damaged {
        /// The damaged rows are among these, and all others can be read.
        keys: KeyRange,
        /// What the store says.
        what: String,
    },
}

/// Rows that were seen.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seen {
    /// All of them.
    pub digest: Digest,
    /// Bytes of versions that were read, old ones included.
    pub bytes: u64,
    /// The first key that was not looked at; none at the end of the range.
    pub next: Option<Bytes>,
}

/// Looks at the rows of a range.
///
/// # Errors
/// When the store fails; damage is no failure.
pub fn look(store: &dyn Store, spec: &LookSpec) -> Result<Sight, StoreError> {
    // Before the rows: garbage collection removes a range tombstone after what it hid, never before.
    let tombstones = match store.load_range_tombstones(spec.table, &spec.range) {
        Ok(tombstones) => tombstones,
        Err(StoreError::Corrupt { what }) => return Ok(Sight::Damaged { keys: spec.range.clone(), what }),
        Err(error @ (StoreError::NewerFormat { .. } | StoreError::Engine { .. })) => return Err(error),
    };
    let covering = tombstones.into_iter().filter(|tombstone| tombstone.ts <= spec.at).collect();
    let live = LiveRows::new(covering, Hlc::MIN, spec.at);
    let mut walk = Walk { live, hash: Xxh3::new(), row: Vec::new(), bytes: 0 };
    match walk.run(store, spec) {
        Ok(next) => {
            let digest = Digest { rows: walk.live.counted().0, hash: walk.hash.digest128() };
            Ok(Sight::Rows(Seen { digest, bytes: walk.bytes, next }))
        }
        Err(StoreError::Corrupt { what }) => {
            let from = user_key(&walk.row).unwrap_or_else(|_| spec.range.start().clone());
            Ok(Sight::Damaged { keys: damaged(store, spec, from), what })
        }
        Err(error @ (StoreError::NewerFormat { .. } | StoreError::Engine { .. })) => Err(error),
    }
}

/// A look under way.
struct Walk {
    live: LiveRows,
    hash: Xxh3,
    /// A stored key of the row that is being read; empty before the first.
    row: Vec<u8>,
    bytes: u64,
}

impl Walk {
    /// Reads on until the range or its share of bytes ends; gives the first key that is left.
    fn run(&mut self, store: &dyn Store, spec: &LookSpec) -> Result<Option<Bytes>, StoreError> {
        let mut cursor = store.cold_cursor(spec.table, &spec.range)?;
        cursor.seek_first();
        while let Some(stored_key) = cursor.stored_key()? {
            let (prefix, ts) = split_stored(stored_key)?;
            if !self.is_in(prefix) {
                if self.bytes >= spec.bytes_max {
                    return user_key(stored_key).map(Some);
                }
                self.row.clear();
                self.row.extend_from_slice(stored_key);
            }
            let stored_value = cursor.checked_value()?;
            self.bytes += (stored_key.len() + stored_value.len()) as u64;
            if ts <= spec.at && self.live.take(stored_key, stored_value)? {
                let table = spec.hashed_as.0.to_be_bytes();
                self.add(&table, stored_key.get(table.len()..).unwrap_or_default());
                self.add(&[], stored_value);
            }
            cursor.step();
        }
        Ok(None)
    }

    /// Whether the row that is being read has this prefix.
    fn is_in(&self, prefix: &[u8]) -> bool {
        self.row.strip_prefix(prefix).is_some_and(|ts| ts.len() == key::TS_BYTES)
    }

    fn add(&mut self, head: &[u8], rest: &[u8]) {
        self.hash.update(&((head.len() + rest.len()) as u64).to_be_bytes());
        self.hash.update(head);
        self.hash.update(rest);
    }
}

/// The keys among which the damage is, when reading has failed in the row `from` or behind it.
fn damaged(store: &dyn Store, spec: &LookSpec, from: Bytes) -> KeyRange {
    let to = first_whole(store, spec, &from).or_else(|| spec.range.end().cloned());
    KeyRange::new(from, to).unwrap_or_else(|_| spec.range.clone())
}

/// The first row above `from` that can be read together with everything behind it. Read from the end of the
/// range, because nothing tells where the damage ends.
fn first_whole(store: &dyn Store, spec: &LookSpec, from: &Bytes) -> Option<Bytes> {
    let mut cursor = store.cold_cursor(spec.table, &spec.range).ok()?;
    cursor.seek_last();
    let (mut whole, mut row) = (None, None);
    loop {
        let key = match cursor.stored_key() {
            Ok(Some(stored_key)) => user_key(stored_key).ok(),
            Ok(None) => return row,
            Err(_) => None,
        };
        let Some(key) = key.filter(|_| Head::read(cursor.stored_value()).is_ok()) else { return whole };
        if key <= *from {
            return row;
        }
        if row.as_ref() != Some(&key) {
            whole = row.replace(key);
        }
        cursor.step_back();
    }
}
