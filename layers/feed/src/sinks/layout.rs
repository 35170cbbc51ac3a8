//! The hidden table of a generation.
//!
//! ```text
//!   entry    := 00 · values · digest(row key)                        → row key
//!   group    := 00 · values · digest(values)                         → Group
//!   value    := 01 · hash(group, extreme) · value · digest(value)    → Group, which counts one value of a minimum
//!   expiry   := 02 · milliseconds (8 BE) · digest(row key)           → Contribution
//!   skipped  := 03 · part (2 BE) · digest(row key)                   → row key · reason
//!   mark     := 04 · part (2 BE)                                     → the high watermark of the part
//! ```
//!
//! Values have an encoding that keeps their order, and in which none is a prefix of another. Keys have their first KiB.
//! For an encrypted table, keys have a keyed hash of each value instead, and groups and contributions are sealed.

use crate::Result;
use crate::limits::KEY_VALUES_BYTES;
use crate::pure::PartId;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_kernel::key::is_large;
use ebla_kernel::range::KeyRange;
use ebla_keys::{Key, TableKey, TableKeys};
use std::sync::Arc;

const ROWS: u8 = 0;
const VALUES: u8 = 1;
const EXPIRIES: u8 = 2;
const SKIPPED: u8 = 3;
const WATERMARKS: u8 = 4;

const HASH_BYTES: usize = 24;

/// Makes the keys and values of one hidden table.
pub struct Layout {
    /// The name of the table.
    pub table: String,
    /// Public, unless the source is encrypted.
    key: Key,
    sealer: Option<TableKeys>,
}

impl Layout {
    /// `key` is that of an encrypted source.
    ///
    /// # Errors
    /// If the system has no randomness.
    pub fn new(id: PartId, key: Option<Key>) -> Result<Self> {
        let sealing = key.clone().map(|key| TableKey::new(1, key)).transpose();
        let sealing = sealing.map_err(|error| Error::new(Reason::Internal, error.to_string()))?;
        let key =
            key.unwrap_or_else(|| Key::parse(&"0".repeat(64)).expect("these are 64 hexadecimal digits"));
        Ok(Self { table: id.sink_table(), key, sealer: TableKeys::new(sealing.map(Arc::new)) })
    }

    /// Whether its keys tell only which values are equal.
    #[must_use]
    pub fn is_hashed(&self) -> bool {
        self.sealer.is_some()
    }

    /// The key of the entry of a row.
    #[must_use]
    pub fn entry(&self, values: &[Vec<u8>], row: &[u8]) -> Bytes {
        self.with_digest(self.prefix(values), row)
    }

    /// A range with all entries or groups whose first values are `equal`, and whose next one lies in `next`.
    #[must_use]
    pub fn range(&self, equal: &[Vec<u8>], next: &KeyRange) -> KeyRange {
        let (all, with) = (KeyRange::prefix(self.prefix(equal).into()), |bound: &Bytes| {
            Bytes::from(self.prefix(&[equal.concat(), bound.to_vec()]))
        });
        if self.is_hashed() {
            return all;
        }
        let end = match next.end().map(with) {
            Some(cut) if cut.len() > KEY_VALUES_BYTES => KeyRange::prefix(cut).end().cloned(),
            end => end.or(all.end().cloned()),
        };
        KeyRange::new(with(next.start()), end).unwrap_or(all)
    }

    pub(super) fn all_rows() -> KeyRange {
        KeyRange::prefix(Bytes::from_static(&[ROWS]))
    }

    pub(super) fn group(&self, values: &[Vec<u8>]) -> Bytes {
        self.entry(values, &values.concat())
    }

    /// How the keys of the values of one minimum begin.
    pub(super) fn values_of(&self, group: &[u8], extreme: usize) -> Bytes {
        [&[VALUES][..], &self.hash(&[group, &(extreme as u32).to_be_bytes()].concat())].concat().into()
    }

    /// The part of a value that keys have in order.
    pub(super) fn ordered<'v>(&self, value: &'v [u8]) -> &'v [u8] {
        &value[..value.len().min(if self.is_hashed() { 0 } else { KEY_VALUES_BYTES })]
    }

    pub(super) fn value(&self, values_of: &[u8], value: &[u8]) -> Bytes {
        self.with_digest([values_of, self.ordered(value)].concat(), value)
    }

    pub(super) fn expiry(&self, expires_ms: u64, row: &[u8]) -> Bytes {
        self.with_digest([&[EXPIRIES][..], &expires_ms.to_be_bytes()].concat(), row)
    }

    /// The expiries above the first time, up to the second.
    pub(super) fn expiries(since_ms: u64, upto_ms: u64) -> Option<KeyRange> {
        let above = |ms: u64| Bytes::from([&[EXPIRIES][..], &(ms + 1).to_be_bytes()].concat());
        KeyRange::new(above(since_ms), Some(above(upto_ms))).ok()
    }

    pub(super) fn skipped(&self, part: u16, row: Option<&[u8]>) -> Bytes {
        let prefix = [&[SKIPPED][..], &part.to_be_bytes()].concat();
        match row {
            Some(row) => self.with_digest(prefix, row),
            None => prefix.into(),
        }
    }

    pub(crate) fn watermark(id: PartId) -> Bytes {
        [&[WATERMARKS][..], &id.part.to_be_bytes()].concat().into()
    }

    pub(super) fn seal(&self, key: &[u8], value: &impl BorshSerialize) -> Bytes {
        self.sealer.iter().fold(crate::encode(value), |plain, sealer| sealer.seal_message(key, &plain))
    }

    /// Reads a stored value.
    ///
    /// # Errors
    /// `CORRUPT`.
    pub fn open<T: BorshDeserialize>(&self, key: &[u8], value: Bytes) -> Result<T> {
        let plain =
            self.sealer.iter().try_fold(value, |sealed, sealer| sealer.open_message(key, &sealed).ok());
        let damaged = || Error::new(Reason::Corrupt, "a row of a feed is damaged: run `ebla feed rebuild`");
        plain.and_then(|plain| borsh::from_slice(&plain).ok()).ok_or_else(damaged)
    }

    fn prefix(&self, values: &[Vec<u8>]) -> Vec<u8> {
        let mut key = Vec::with_capacity(64);
        key.push(ROWS);
        for value in values {
            match self.is_hashed() {
                true => key.extend(self.hash(&[&key[..], value].concat())),
                false => key.extend(self.ordered(value)),
            }
        }
        key.truncate(1 + KEY_VALUES_BYTES);
        key
    }

    /// Appends the digest of `bytes`. Short bytes stand for themselves, unless servers would refuse that key as reserved.
    fn with_digest(&self, mut key: Vec<u8>, bytes: &[u8]) -> Bytes {
        let is_short = bytes.len() < HASH_BYTES && !self.is_hashed();
        if is_short {
            key.extend(bytes);
        }
        if !is_short || is_large(&key) {
            key.extend(self.hash(bytes));
        }
        key.into()
    }

    fn hash(&self, bytes: &[u8]) -> Vec<u8> {
        self.key.derive(self.table.as_bytes(), bytes)[..HASH_BYTES].to_vec()
    }
}
