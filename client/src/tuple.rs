//! Keys made of several values, which sort as the values do.
//!
//! ```
//! use ebla_client::tuple::{pack, unpack};
//!
//! let (earlier, later) = (pack(&["acme".into(), 9.into()]), pack(&["acme".into(), 10.into()]));
//! assert!(earlier < later && later.starts_with(&pack(&["acme".into()])));
//! assert_eq!(unpack(&later).unwrap(), ["acme".into(), 10.into()]);
//! ```
//!
//! A key begins with the key of a shorter tuple only if it has the same first elements. So such a prefix can be scanned, and can
//! be the scope of a right. `docs/reference/rows.md` has the format.

use crate::error::Error;
use bytes::Bytes;
use ebla_proto::error::Reason;

const BYTES: u8 = b'b';
const INTEGER: u8 = b'i';
const TEXT: u8 = b't';

/// Ends a text, and sorts before all of its bytes.
const END: u8 = 0;

/// Stands before the bytes 0 and 1 of a text, which become 1 and 2.
const ESCAPE: u8 = 1;

/// One value of a tuple. Values of different kinds sort in the order of these cases.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Element {
    /// Any bytes.
    Bytes(Bytes),
    /// A signed number.
    Integer(i64),
    /// Text, which sorts by its UTF-8 bytes.
    Text(String),
}

impl From<Bytes> for Element {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl From<i64> for Element {
    fn from(number: i64) -> Self {
        Self::Integer(number)
    }
}

impl From<&str> for Element {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

/// The key of a tuple.
#[must_use]
pub fn pack(elements: &[Element]) -> Bytes {
    let mut key = Vec::new();
    for element in elements {
        match element {
            Element::Bytes(bytes) => push_escaped(&mut key, BYTES, bytes),
            Element::Text(text) => push_escaped(&mut key, TEXT, text.as_bytes()),
            Element::Integer(number) => {
                key.push(INTEGER);
                key.extend((number ^ i64::MIN).to_be_bytes());
            }
        }
    }
    key.into()
}

fn push_escaped(key: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    key.push(kind);
    for &byte in bytes {
        if byte <= ESCAPE { key.extend([ESCAPE, byte + 1]) } else { key.push(byte) }
    }
    key.push(END);
}

/// The tuple of a key.
///
/// # Errors
/// `BAD_REQUEST` if [`pack`] has not made it.
pub fn unpack(mut key: &[u8]) -> Result<Vec<Element>, Error> {
    let mut elements = Vec::new();
    while let Some(&kind) = key.split_off_first() {
        let element = match kind {
            BYTES => take_escaped(&mut key).map(|bytes| Element::Bytes(bytes.into())),
            TEXT => take_escaped(&mut key).and_then(|bytes| String::from_utf8(bytes).ok()).map(Element::Text),
            INTEGER => take_integer(&mut key).map(Element::Integer),
            _ => None,
        };
        let hint = "the key is not a packed tuple: unpack only keys that `pack` has made";
        elements.push(element.ok_or_else(|| Error::new(Reason::BadRequest, hint))?);
    }
    Ok(elements)
}

fn take_integer(key: &mut &[u8]) -> Option<i64> {
    Some(i64::from_be_bytes(key.split_off(..8)?.try_into().ok()?) ^ i64::MIN)
}

fn take_escaped(key: &mut &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    loop {
        bytes.push(match *key.split_off_first()? {
            END => return Some(bytes),
            ESCAPE => key.split_off_first()?.checked_sub(1).filter(|byte| *byte <= ESCAPE)?,
            byte => byte,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn tuples() -> impl Strategy<Value = Vec<Element>> {
        let element = prop_oneof![
            vec(0..4_u8, 0..3).prop_map(|bytes| Element::Bytes(bytes.into())),
            prop_oneof![-1..2_i64, any::<i64>()].prop_map(Element::Integer),
            "[\\x00-\\x02aä]{0,2}".prop_map(Element::Text),
        ];
        vec(element, 0..3)
    }

    #[test]
    fn the_format_is_that_of_the_manual() {
        assert_eq!(pack(&["a\0".into(), 1.into()]), &b"ta\x01\x01\0i\x80\0\0\0\0\0\0\x01"[..]);
    }

    proptest! {
        #[test]
        fn keys_have_the_order_and_the_prefixes_of_their_tuples(a in tuples(), b in tuples()) {
            prop_assert_eq!(pack(&a).cmp(&pack(&b)), a.cmp(&b));
            prop_assert_eq!(pack(&a).starts_with(&pack(&b)), a.starts_with(&b));
            prop_assert_eq!(unpack(&pack(&a)).unwrap(), a);
        }

        #[test]
        fn a_key_has_at_most_one_tuple(key in vec(prop::sample::select(&b"\0\x01\x02\x03\xffbit"[..]), 0..12)) {
            if let Ok(tuple) = unpack(&key) {
                prop_assert_eq!(pack(&tuple), key);
            }
        }
    }
}
