//! Checksums, which travel in place of long values that the other side has (o17).

use super::{Blob, Row};
use crate::bug::Bug;
use crate::limits::LONG_VALUE_BYTES;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::HashSet;

/// The SHA-256 of a value.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Checksum(#[serde(with = "hex")] [u8; 32]);

impl Checksum {
    pub(crate) fn of(value: &[u8]) -> Self {
        let value = if Bug::ChecksumOfLength.is_seeded() { &value.len().to_be_bytes()[..] } else { value };
        Self(Sha256::digest(value).into())
    }

    /// None for a value that always travels itself.
    pub(crate) fn of_long(value: &[u8]) -> Option<Self> {
        (value.len() >= LONG_VALUE_BYTES).then(|| Self::of(value))
    }
}

/// A [`Row`] with a checksum in place of its value.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Offer(pub Blob, pub Checksum, pub u64);

impl Offer {
    pub(super) fn of(Row(key, value, hash): &Row) -> Option<Self> {
        Checksum::of_long(value.as_bytes()?).map(|checksum| Self(key.clone(), checksum, *hash))
    }
}

/// The answer to offers: the replica has staged these rows from its own values.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Held {
    pub keys: Vec<Blob>,
}

impl Held {
    pub fn remove_from(&self, rows: &mut Vec<Row>) {
        let keys: HashSet<_> = self.keys.iter().collect();
        rows.retain(|Row(key, ..)| !keys.contains(key));
    }
}
