//! The leases of clients, as rows of [`LEASES_TABLE`].
//!
//! | Key | Value | Purpose |
//! |---|---|---|
//! | `timer/ID` | the time to live in 8 bytes; 0 once the lease has ended | A renewal writes it again. The lease expires that long after its timestamp. |
//! | `alive/ID` | empty | A commit that attaches rows checks that it exists. Renewals leave it alone, so they wait for no commit. |
//! | `row/ID/HASH` | an [`Attachment`] | The commit that sets a row writes it too, so both have the same timestamp. |
//!
//! One write ends a lease: it sets the timer to 0 and deletes `alive/ID`. After that no row can be attached. Each attached
//! row is then deleted if it still has the timestamp of its attachment. The timer goes last, so a new leader finishes the work.

use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

/// The system table of leases. It is one row group, so it has one tablet.
pub const LEASES_TABLE: &str = "ebla.leases";

/// The times to live of leases and locks. A shorter one would end at every pause of its holder.
pub const TTL_MS: RangeInclusive<u64> = 1_000..=24 * 60 * 60 * 1_000;

const TIMER: &str = "timer/";

/// The secret name of a lease. Its text has 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct LeaseId(pub u128);

/// A text that is no [`LeaseId`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedLeaseId;

/// The row `timer/ID`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timer {
    /// 0 once the lease has ended.
    pub ttl_ms: u64,
    /// The timestamp of the row.
    pub renewed: Hlc,
}

/// A row that ends with a lease.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Attachment {
    /// Its table, which may be renamed meanwhile.
    pub table: TableId,
    /// Its key.
    pub key: Bytes,
}

impl LeaseId {
    /// The key of its [`Timer`].
    #[must_use]
    pub fn timer_key(self) -> Bytes {
        format!("{TIMER}{self}").into()
    }

    /// The inverse.
    #[must_use]
    pub fn of_timer_key(key: &[u8]) -> Option<Self> {
        std::str::from_utf8(key).ok()?.strip_prefix(TIMER)?.parse().ok()
    }

    /// The key that exists until it ends.
    #[must_use]
    pub fn alive_key(self) -> Bytes {
        format!("alive/{self}").into()
    }

    /// The keys of its attachments.
    #[must_use]
    pub fn attachments(self) -> KeyRange {
        KeyRange::prefix(format!("row/{self}/").into())
    }

    /// The key and the value of an attachment. The hash lets the row's key have any length and any bytes.
    #[must_use]
    pub fn attach(self, row: &Attachment) -> (Bytes, Bytes) {
        let value = borsh::to_vec(row).expect("writing to a vector does not fail");
        (format!("row/{self}/{:032x}", xxhash_rust::xxh3::xxh3_128(&value)).into(), value.into())
    }
}

impl Timer {
    /// The keys of all timers.
    #[must_use]
    pub fn keys() -> KeyRange {
        KeyRange::prefix(TIMER.into())
    }

    /// The value of a timer.
    #[must_use]
    pub fn encode(ttl_ms: u64) -> Bytes {
        Bytes::copy_from_slice(&ttl_ms.to_be_bytes())
    }

    /// The timer in a row. A malformed one has ended.
    #[must_use]
    pub fn decode(value: &[u8], renewed: Hlc) -> Self {
        Self { ttl_ms: value.try_into().map_or(0, u64::from_be_bytes), renewed }
    }

    /// How long the lease lasts after `now`; 0 if it has expired or ended.
    #[must_use]
    pub fn left_ms(self, now: Hlc) -> u64 {
        self.ttl_ms.saturating_sub(now.ms().saturating_sub(self.renewed.ms()))
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for LeaseId {
    type Err = MalformedLeaseId;

    fn from_str(text: &str) -> Result<Self, MalformedLeaseId> {
        let is_whole = text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        u128::from_str_radix(text, 16).ok().filter(|_| is_whole).map(Self).ok_or(MalformedLeaseId)
    }
}

impl fmt::Display for MalformedLeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the id of a lease has 32 hexadecimal digits: give the one that its grant returned")
    }
}

impl std::error::Error for MalformedLeaseId {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_keys_of_a_lease_name_it_alone(id: u128, other: u128, key: Vec<u8>, text: String) {
            let (id, other) = (LeaseId(id), LeaseId(other));
            prop_assert_eq!(LeaseId::of_timer_key(&id.timer_key()), Some(id));
            let (attached, _) = id.attach(&Attachment { table: TableId(1), key: key.into() });
            prop_assert!(id.attachments().contains(&attached) && !Timer::keys().contains(&attached));
            prop_assert_eq!(other.attachments().contains(&attached), id == other);
            prop_assert!(text.parse::<LeaseId>().is_err() || text.len() == 32);
        }
    }

    #[test]
    fn a_lease_lasts_from_its_last_renewal() {
        let left = |value: &[u8], now_ms| Timer::decode(value, Hlc::new(500, 3)).left_ms(Hlc::new(now_ms, 0));
        assert_eq!([400, 500, 1_499, 1_500].map(|ms| left(&Timer::encode(1_000), ms)), [1_000, 1_000, 1, 0]);
        assert_eq!([left(&Timer::encode(0), 400), left(b"?", 400)], [0, 0]);
    }
}
