//! The keys of a table: the newest one seals, each opens what it has sealed.

use crate::error::KeyError;
use crate::sealed::{Purpose, TableKey, number_of};
use bytes::Bytes;
use ebla_kernel::op::{Body, OpResult};
use ebla_kernel::sealing::Seal;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Begins the content of a sealed row, as it begins a stored value.
const VALUE: u8 = 1;
const COUNTER: u8 = 2;

/// The keys of one table.
pub struct TableKeys {
    keys: BTreeMap<u16, Arc<TableKey>>,
    newest: Arc<TableKey>,
}

impl TableKeys {
    /// These keys; none when there are none.
    #[must_use]
    pub fn new(keys: impl IntoIterator<Item = Arc<TableKey>>) -> Option<Self> {
        let keys: BTreeMap<u16, Arc<TableKey>> = keys.into_iter().map(|key| (key.number(), key)).collect();
        let newest = Arc::clone(keys.values().next_back()?);
        Some(Self { keys, newest })
    }

    /// The key of a number.
    #[must_use]
    pub fn key(&self, number: u16) -> Option<&Arc<TableKey>> {
        self.keys.get(&number)
    }

    /// The value of the row `key` in the clear. A value that is not sealed is returned as it is.
    ///
    /// # Errors
    /// `NoKey`, `Damaged`.
    pub fn open_body(&self, key: &[u8], body: Body) -> Result<Body, KeyError> {
        let Body::Sealed(sealed) = body else { return Ok(body) };
        let content = Bytes::from(self.open(Purpose::Row, key, &sealed)?);
        match content.first() {
            Some(&VALUE) => Ok(Body::Value(content.slice(1..))),
            Some(&COUNTER) => Ok(Body::Counter(counter(&content[1..])?)),
            Some(_) | None => Err(KeyError::Damaged),
        }
    }

    /// The result of an operation in the clear.
    ///
    /// # Errors
    /// As [`Self::open_body`].
    pub fn open_result(&self, result: OpResult) -> Result<OpResult, KeyError> {
        let OpResult::Sealed(sealed) = result else { return Ok(result) };
        Ok(OpResult::Counter(counter(&self.open(Purpose::Sum, b"", &sealed)?)?))
    }

    /// Seals a message that tells a room of a change.
    #[must_use]
    pub fn seal_message(&self, room: &[u8], message: &[u8]) -> Bytes {
        self.newest.seal(Purpose::Message, room, b"", message)
    }

    /// Opens such a message.
    ///
    /// # Errors
    /// As [`Self::open_body`].
    pub fn open_message(&self, room: &[u8], sealed: &[u8]) -> Result<Bytes, KeyError> {
        Ok(self.open(Purpose::Message, room, sealed)?.into())
    }

    fn open(&self, purpose: Purpose, name: &[u8], sealed: &[u8]) -> Result<Vec<u8>, KeyError> {
        let number = number_of(sealed)?;
        self.key(number).ok_or(KeyError::NoKey(number))?.open(purpose, name, sealed)
    }
}

fn counter(bytes: &[u8]) -> Result<i64, KeyError> {
    Ok(i64::from_be_bytes(bytes.try_into().map_err(|_| KeyError::Damaged)?))
}

impl Seal for TableKeys {
    fn body(&self, key: &[u8], body: &Body) -> Body {
        let seal = |kind, content: &[u8]| Body::Sealed(self.newest.seal(Purpose::Row, key, &[kind], content));
        match body {
            Body::Value(value) => seal(VALUE, value),
            Body::Counter(counter) => seal(COUNTER, &counter.to_be_bytes()),
            Body::Tombstone(_) | Body::Sealed(_) => body.clone(),
        }
    }

    fn result(&self, result: &OpResult) -> OpResult {
        match result {
            OpResult::Counter(sum) => {
                OpResult::Sealed(self.newest.seal(Purpose::Sum, b"", b"", &sum.to_be_bytes()))
            }
            OpResult::Done | OpResult::Sealed(_) => result.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Key;
    use ebla_kernel::op::Cause;
    use proptest::prelude::*;

    fn keys(secrets: &[&Key]) -> TableKeys {
        let keys =
            (1..).zip(secrets).map(|(number, secret)| TableKey::new(number, (*secret).clone()).unwrap());
        TableKeys::new(keys.map(Arc::new)).unwrap()
    }

    fn sealed(body: &Body) -> Bytes {
        let Body::Sealed(sealed) = body else { panic!("{body:?} is not sealed") };
        sealed.clone()
    }

    #[test]
    fn values_counters_and_sums_come_back_in_every_run() {
        let secret = Key::random().unwrap();
        let (one, other) = (keys(&[&secret]), keys(&[&secret]));
        for body in [Body::Value(Bytes::from_static(b"secret")), Body::Value(Bytes::new()), Body::Counter(-2)]
        {
            let sealed = one.body(b"k", &body);
            assert!(matches!(sealed, Body::Sealed(_)));
            assert_eq!(one.open_body(b"k", sealed.clone()), Ok(body.clone()));
            assert_eq!(other.open_body(b"k", sealed), Ok(body));
        }
        let gone = Body::Tombstone(Cause::Expired);
        assert_eq!(one.body(b"k", &gone), gone);
        assert_eq!(other.open_result(one.result(&OpResult::Counter(7))), Ok(OpResult::Counter(7)));
        assert_eq!(one.result(&OpResult::Done), OpResult::Done);
        let message = one.seal_message(b"notes/k", b"{}");
        assert_eq!(other.open_message(b"notes/k", &message), Ok(Bytes::from_static(b"{}")));
        assert_eq!(other.open_message(b"notes/l", &message), Err(KeyError::Damaged));
    }

    #[test]
    fn a_value_opens_in_its_own_row_and_table_only() {
        let (own, other) = (keys(&[&Key::random().unwrap()]), keys(&[&Key::random().unwrap()]));
        let value = own.body(b"k", &Body::Value(Bytes::from_static(b"secret")));
        assert_eq!(own.open_body(b"l", value.clone()), Err(KeyError::Damaged));
        assert_eq!(other.open_body(b"k", value.clone()), Err(KeyError::Damaged));
        assert_eq!(own.open_result(OpResult::Sealed(sealed(&value))), Err(KeyError::Damaged));
    }

    #[test]
    fn old_values_open_after_a_rotation_and_new_ones_need_the_new_key() {
        let (first, second) = (Key::random().unwrap(), Key::random().unwrap());
        let (before, after) = (keys(&[&first]), keys(&[&first, &second]));
        let body = Body::Value(Bytes::from_static(b"secret"));
        assert_eq!(after.open_body(b"k", before.body(b"k", &body)), Ok(body.clone()));
        assert_eq!(before.open_body(b"k", after.body(b"k", &body)), Err(KeyError::NoKey(2)));
    }

    proptest! {
        #[test]
        fn every_flipped_bit_and_every_cut_is_seen(
            value in proptest::collection::vec(any::<u8>(), 0..50),
            at in any::<prop::sample::Index>(),
            bit in 0..8u8,
        ) {
            let keys = keys(&[&Key::random().unwrap()]);
            let whole = sealed(&keys.body(b"k", &Body::Value(value.into())));
            let at = at.index(whole.len());
            let mut flipped = whole.to_vec();
            flipped[at] ^= 1 << bit;
            prop_assert!(keys.open_body(b"k", Body::Sealed(flipped.into())).is_err());
            prop_assert!(keys.open_body(b"k", Body::Sealed(whole.slice(..at))).is_err());
        }
    }
}
