//! The keys of rows.
//!
//! ```text
//! head    := slot · 01 · database (1) · hash (4) · name · '.'
//! owner   := slot · 02 · id (8)                                 → the key of the head
//! member  := slot · 03 · id · 'm' · hash (4) · member · '.'     a long one: SHA-256 · '#'
//! page    := slot · 03 · id · 'p' · number (8)
//! last id := slot · 04
//! receipt := slot · 05 · connection (16) · '.'
//! script  := 00 · 's' · SHA-1        their number and bytes := 00 · 's'        patterns := 00 · 'p'
//! slot    := two bytes from 1 to 128 · 00
//! ```
//!
//! The first 00 ends a row group. The last byte keeps a name from ending a key with the mark of large rows.

use crate::limits::PLAIN_MEMBER_BYTES_MAX;
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::sync::LazyLock;

pub(crate) const HEAD: u8 = 1;
pub(crate) const OWNER: u8 = 2;
const PART: u8 = 3;
const LAST_ID: u8 = 4;
const RECEIPT: u8 = 5;

pub(crate) const SCRIPTS: Bytes = Bytes::from_static(b"\0s");
pub(crate) const PATTERNS: Bytes = Bytes::from_static(b"\0p");

/// Where the hash begins in the key of a head, and in that of a member.
pub(crate) const HEAD_HASH_AT: usize = 5;
pub(crate) const MEMBER_HASH_AT: usize = 13;

static PREFIXES: LazyLock<Vec<[u8; 3]>> = LazyLock::new(|| {
    (0..Slot::COUNT).map(|slot| [(slot >> 7) as u8 + 1, (slot & 0x7f) as u8 + 1, 0]).collect()
});

/// A hash slot of Redis Cluster. A table without slots keeps all keys in slot 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slot(pub u16);

impl Slot {
    /// How many there are.
    pub const COUNT: u16 = 16_384;

    /// The row group of scripts and patterns.
    pub(crate) const SHARED: Self = Self(Self::COUNT);

    /// That of a key: the CRC-16 of its `{tag}`, or else of all of it.
    #[must_use]
    pub fn of(name: &[u8]) -> Self {
        let opened = name.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
        let tag = opened
            .iter()
            .position(|byte| *byte == b'}')
            .filter(|end| *end > 0)
            .map_or(name, |end| &opened[..end]);
        let shift = |crc: u16, _| (crc << 1) ^ ((crc >> 15) * 0x1021);
        Self(tag.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift)) % Self::COUNT)
    }

    /// The least key of its row group.
    #[must_use]
    pub fn prefix(self) -> &'static [u8] {
        PREFIXES.get(usize::from(self.0)).map_or(&[0], |prefix| prefix)
    }

    /// The first one whose rows are not below a key.
    pub(crate) fn starting_at(key: &[u8]) -> Option<Self> {
        Some(Self(PREFIXES.partition_point(|prefix| &prefix[..] < key) as u16))
            .filter(|slot| *slot != Self::SHARED)
    }

    /// That of a row, and the kind of the row.
    pub(crate) fn of_row(key: &[u8]) -> Option<(Self, u8)> {
        let [high @ 1..=128, low @ 1..=128, 0, kind, ..] = *key else { return None };
        Some((Self(u16::from(high - 1) << 7 | u16::from(low - 1)), kind))
    }

    pub(crate) fn next(self) -> Option<Self> {
        (self.0 < Self::COUNT - 1).then(|| Self(self.0 + 1))
    }

    pub(crate) fn heads(self, db: Option<u8>) -> Bytes {
        [self.prefix(), &[HEAD], db.as_slice()].concat().into()
    }

    pub(crate) fn head(self, db: u8, name: &[u8]) -> Bytes {
        [self.prefix(), &[HEAD, db], &hash(name), name, b"."].concat().into()
    }

    pub(crate) fn owner(self, id: u64) -> Bytes {
        [self.prefix(), &[OWNER], &id.to_be_bytes()].concat().into()
    }

    /// The prefix of all members and pages of a key.
    pub(crate) fn parts(self, id: u64) -> Bytes {
        [self.prefix(), &[PART], &id.to_be_bytes()].concat().into()
    }

    pub(crate) fn members(self, id: u64) -> Bytes {
        [&self.parts(id)[..], b"m"].concat().into()
    }

    pub(crate) fn member(self, id: u64, member: &[u8]) -> Bytes {
        let digest = (member.len() > PLAIN_MEMBER_BYTES_MAX).then(|| Sha256::digest(member));
        let (name, end) = digest.as_ref().map_or((member, b"."), |digest| (&digest[..], b"#"));
        [self.prefix(), &[PART], &id.to_be_bytes(), b"m", &hash(member), name, end].concat().into()
    }

    pub(crate) fn page(self, id: u64, number: u64) -> Bytes {
        [self.prefix(), &[PART], &id.to_be_bytes(), b"p", &number.to_be_bytes()].concat().into()
    }

    pub(crate) fn receipt(self, [high, low]: [u64; 2]) -> Bytes {
        [self.prefix(), &[RECEIPT], &high.to_be_bytes(), &low.to_be_bytes(), b"."].concat().into()
    }

    pub(crate) fn last_id(self) -> Bytes {
        [self.prefix(), &[LAST_ID]].concat().into()
    }
}

pub(crate) fn hash(name: &[u8]) -> [u8; 4] {
    (xxhash_rust::xxh3::xxh3_64(name) as u32).to_be_bytes()
}

/// The hash in a key.
pub(crate) fn hash_at(key: &[u8], at: usize) -> u32 {
    key.get(at..).and_then(<[u8]>::first_chunk).map_or(0, |hash| u32::from_be_bytes(*hash))
}

/// The name after that hash; none for a long member.
pub(crate) fn name_after(key: &[u8], hash_at: usize) -> Option<&[u8]> {
    key.get(hash_at + 4..)?.strip_suffix(b".")
}

/// The database and the name in the key of a head.
pub(crate) fn place(head: &[u8]) -> (u8, &[u8]) {
    name_after(head, HEAD_HASH_AT).map(|name| (head[HEAD_HASH_AT - 1], name)).unwrap_or_default()
}
