//! The bytes of a stored value: `kind (1 byte) · [expiry, 8 bytes BE milliseconds] · body`.
//!
//! Kinds: 0 tombstone of a deleted row (no body), 1 value (the user's bytes), 2 counter (8 bytes
//! BE, two's complement), 3 and 4 tombstones of a row that expired or was evicted, 5 a sealed value
//! or counter; bit 0x80 says that an expiry follows. The value of a range tombstone is
//! 0 (no upper end) or 1 and the upper end. Worked bytes: `docs/internals/formats.md`.

use super::StoreError;
use bytes::{BufMut, Bytes};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{Body, Cause, Version};

const DELETED: u8 = 0;
const VALUE: u8 = 1;
const COUNTER: u8 = 2;
const EXPIRED: u8 = 3;
const EVICTED: u8 = 4;
const SEALED: u8 = 5;
const EXPIRES: u8 = 0x80;
const EXPIRY_BYTES: usize = 8;
const COUNTER_BYTES: usize = 8;

const NO_UPPER_END: u8 = 0;
const UPPER_END: u8 = 1;

/// A tombstone of a deleted row.
pub(super) const TOMBSTONE_VALUE: &[u8] = &[DELETED];

/// What the first bytes of a stored value say.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Head {
    kind: u8,
    pub(super) expires_ms: Option<u64>,
    /// Where the body begins.
    pub(super) body_at: usize,
}

impl Head {
    /// Reads the first bytes of a stored value.
    pub(super) fn read(stored: &[u8]) -> Result<Self, StoreError> {
        let (&first, rest) = stored.split_first().ok_or_else(|| StoreError::corrupt("empty value"))?;
        let kind = first & !EXPIRES;
        if kind > SEALED {
            return Err(StoreError::corrupt(format!("value of unknown kind {first:#04x}")));
        }
        if first & EXPIRES == 0 {
            return Ok(Self { kind, expires_ms: None, body_at: 1 });
        }
        let expiry = rest.first_chunk::<EXPIRY_BYTES>();
        let expiry = expiry.ok_or_else(|| StoreError::corrupt("value cut within its expiry"))?;
        Ok(Self { kind, expires_ms: Some(u64::from_be_bytes(*expiry)), body_at: 1 + EXPIRY_BYTES })
    }

    /// Whether a read at `at` finds a value here.
    pub(super) fn is_live(self, at: Hlc) -> bool {
        !self.is_tombstone() && !self.is_expired(at)
    }

    /// Whether a read at `at` finds the version expired.
    pub(super) fn is_expired(self, at: Hlc) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= at.ms())
    }

    /// Whether this says that the row is deleted.
    pub(super) fn is_tombstone(self) -> bool {
        matches!(self.kind, DELETED | EXPIRED | EVICTED)
    }

    /// What `body` says, the bytes behind this head.
    pub(super) fn body(self, body: Bytes) -> Result<Body, StoreError> {
        match self.kind {
            VALUE => Ok(Body::Value(body)),
            COUNTER => match <[u8; COUNTER_BYTES]>::try_from(&body[..]) {
                Ok(counter) => Ok(Body::Counter(i64::from_be_bytes(counter))),
                Err(_) => Err(malformed_counter(&body)),
            },
            SEALED => Ok(Body::Sealed(body)),
            DELETED if body.is_empty() => Ok(Body::Tombstone(Cause::Deleted)),
            EXPIRED if body.is_empty() => Ok(Body::Tombstone(Cause::Expired)),
            EVICTED if body.is_empty() => Ok(Body::Tombstone(Cause::Evicted)),
            _ => Err(StoreError::corrupt(format!("tombstone with {} bytes", body.len()))),
        }
    }

    /// What a client gets of `body`, the bytes behind this head, and whether it is a counter. Of a sealed
    /// value it gets nothing.
    pub(super) fn shown(self, body: &[u8]) -> Result<(&[u8], bool), StoreError> {
        match self.kind {
            VALUE => Ok((body, false)),
            COUNTER if body.len() == COUNTER_BYTES => Ok((body, true)),
            COUNTER => Err(malformed_counter(body)),
            _ => Ok((&body[..0], false)),
        }
    }
}

fn malformed_counter(body: &[u8]) -> StoreError {
    StoreError::corrupt(format!("counter of {} bytes", body.len()))
}

/// The stored bytes of a version.
pub(super) fn encode(body: &Body, expires_ms: Option<u64>) -> Vec<u8> {
    let mut out = Vec::with_capacity(stored_bytes(body, expires_ms));
    put(body, expires_ms, &mut out);
    out
}

/// Their number.
pub(super) fn stored_bytes(body: &Body, expires_ms: Option<u64>) -> usize {
    1 + expires_ms.map_or(0, |_| EXPIRY_BYTES) + body.bytes()
}

/// The length of the body of a stored value, if a read at `at` finds it.
pub(super) fn live_bytes(stored: &[u8], at: Hlc) -> Option<usize> {
    Head::read(stored).ok().filter(|head| head.is_live(at)).map(|head| stored.len() - head.body_at)
}

/// Appends the stored bytes of a version to `out`.
pub(super) fn put(body: &Body, expires_ms: Option<u64>, out: &mut impl BufMut) {
    let kind = match body {
        Body::Tombstone(Cause::Deleted) => DELETED,
        Body::Tombstone(Cause::Expired) => EXPIRED,
        Body::Tombstone(Cause::Evicted) => EVICTED,
        Body::Value(_) => VALUE,
        Body::Counter(_) => COUNTER,
        Body::Sealed(_) => SEALED,
    };
    match expires_ms {
        None => out.put_u8(kind),
        Some(expires_ms) => {
            out.put_u8(kind | EXPIRES);
            out.put_u64(expires_ms);
        }
    }
    match body {
        Body::Tombstone(_) => {}
        Body::Value(value) | Body::Sealed(value) => out.put_slice(value),
        Body::Counter(counter) => out.put_i64(*counter),
    }
}

/// The version of `ts` that `stored` says.
pub(super) fn decode(ts: Hlc, stored: &Bytes) -> Result<Version, StoreError> {
    let head = Head::read(stored)?;
    Ok(Version { ts, body: head.body(stored.slice(head.body_at..))?, expires_ms: head.expires_ms })
}

/// The same from bytes that are not to be kept.
pub(super) fn decode_copied(ts: Hlc, stored: &[u8]) -> Result<Version, StoreError> {
    let head = Head::read(stored)?;
    let body = Bytes::copy_from_slice(&stored[head.body_at..]);
    Ok(Version { ts, body: head.body(body)?, expires_ms: head.expires_ms })
}

/// The stored value of a range tombstone up to `to`.
pub(super) fn encode_upper_end(to: Option<&Bytes>) -> Vec<u8> {
    match to {
        None => vec![NO_UPPER_END],
        Some(to) => [&[UPPER_END], &to[..]].concat(),
    }
}

/// The upper end that the stored value of a range tombstone says.
pub(super) fn decode_upper_end(stored: &[u8]) -> Result<Option<Bytes>, StoreError> {
    match stored.split_first() {
        Some((&NO_UPPER_END, [])) => Ok(None),
        Some((&UPPER_END, to)) => Ok(Some(Bytes::copy_from_slice(to))),
        _ => Err(StoreError::corrupt("range tombstone whose upper end is malformed")),
    }
}

/// Lets a stored value expire if its row is attached to a lease.
pub fn end_lease(stored: &mut [u8]) {
    if Head::read(stored).is_ok_and(|head| head.expires_ms == Some(ebla_kernel::op::WITH_LEASE)) {
        stored[1..=EXPIRY_BYTES].fill(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::key;
    use proptest::prelude::*;

    fn body() -> impl Strategy<Value = Body> {
        prop_oneof![
            Just(Body::Tombstone(Cause::Deleted)),
            Just(Body::Tombstone(Cause::Expired)),
            Just(Body::Tombstone(Cause::Evicted)),
            proptest::collection::vec(any::<u8>(), 0..20).prop_map(|value| Body::Value(value.into())),
            any::<i64>().prop_map(Body::Counter),
            proptest::collection::vec(any::<u8>(), 0..20).prop_map(|value| Body::Sealed(value.into())),
        ]
    }

    proptest! {
        #[test]
        fn versions_survive_encoding(body in body(), expires_ms: Option<u64>) {
            let version = Version { ts: Hlc(7), body, expires_ms };
            let stored = Bytes::from(encode(&version.body, expires_ms));
            prop_assert_eq!(&decode(Hlc(7), &stored).unwrap(), &version);
            prop_assert_eq!(decode_copied(Hlc(7), &stored).unwrap(), version);
        }

        #[test]
        fn garbage_is_corrupt_or_reads_back_as_itself(stored in proptest::collection::vec(any::<u8>(), 0..20)) {
            let stored = Bytes::from(stored);
            match decode(Hlc(7), &stored) {
                Ok(version) => prop_assert_eq!(encode(&version.body, version.expires_ms), stored.to_vec()),
                Err(StoreError::Corrupt { .. }) => {}
                Err(other) => prop_assert!(false, "{other}"),
            }
            let _ = decode_upper_end(&stored);
        }
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        let check = |name, bytes: Vec<u8>| crate::documented::check(name, &bytes);
        check("row-key", key::encode_row(TableId(1), b"a\0b", Hlc(2)));
        check("range-tombstone-key", key::encode_range_tombstone(TableId(1), b"m", Hlc(2)));
        check("value-tombstone", encode(&Body::Tombstone(Cause::Deleted), None));
        check("value-expired", encode(&Body::Tombstone(Cause::Expired), None));
        check("value-evicted", encode(&Body::Tombstone(Cause::Evicted), None));
        check("value-plain", encode(&Body::Value(Bytes::from_static(b"hi")), None));
        check("value-counter", encode(&Body::Counter(-2), None));
        check("value-sealed", encode(&Body::Sealed(Bytes::from_static(b"\x07\x08")), None));
        check("value-expiring", encode(&Body::Value(Bytes::from_static(b"x")), Some(1_000)));
        check("range-tombstone-value", encode_upper_end(Some(&Bytes::from_static(b"z"))));
        assert_eq!(encode_upper_end(None), [0]);
        assert_eq!(encode(&Body::Tombstone(Cause::Deleted), None), TOMBSTONE_VALUE);
    }
}
