//! The keys of the entries of constraints and indexes. Tables store these forms, so they never change.
//!
//! ```text
//!   unique entry    mark · id · values · 00
//!   other entry     mark · id · values · row key · 00
//! ```
//!
//! Values and keys have their ordered encoding. There are two forms:
//!
//! - *Ordered* entries, which every new constraint has, exist for every row. Long values keep their first 256 bytes before their
//!   SHA-256. So only entries that share 256 bytes can be out of order.
//! - In the older form, a row with NULL has no entry, and values above 64 bytes are `02` and their SHA-256.

use bytes::Bytes;
use ebla_kernel::constraint::entries_of;
use ebla_kernel::range::KeyRange;
use ebla_schema::{Datum, Type};
use sha2::{Digest as _, Sha256};

/// Longer encodings are hashed.
const PLAIN_BYTES_MAX: usize = 64;
const ORDERED_BYTES_MAX: usize = 256;

/// The entries of one constraint or index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entries {
    pub(crate) id: u64,
    pub(crate) is_ordered: bool,
}

impl Entries {
    fn shortened(self, bytes: Vec<u8>) -> Vec<u8> {
        match self.is_ordered {
            true if bytes.len() > ORDERED_BYTES_MAX => {
                [&bytes[..ORDERED_BYTES_MAX], &Sha256::digest(&bytes)[..]].concat()
            }
            false if bytes.len() > PLAIN_BYTES_MAX => [&[2], &Sha256::digest(bytes)[..]].concat(),
            _ => bytes,
        }
    }

    /// What all their keys begin with.
    pub(crate) fn start(self) -> Bytes {
        entries_of(self.id).start().clone()
    }

    /// The same of those with these encoded values.
    pub(crate) fn prefix(self, values: &[Vec<u8>]) -> Vec<u8> {
        [&self.start()[..], &self.shortened(values.concat())].concat()
    }

    pub(crate) fn unique(self, values: &[Vec<u8>]) -> Bytes {
        [self.prefix(values), vec![0]].concat().into()
    }

    pub(crate) fn of_row(self, values: &[Vec<u8>], row_key: &[u8]) -> Bytes {
        [self.prefix(values), self.shortened(Datum::Bytes(row_key.into()).ordered(&Type::Bytea)), vec![0]]
            .concat()
            .into()
    }

    /// The ordered entries whose first values are `equal`, and whose next one lies in `next`. Long values bring others too.
    pub(crate) fn span(self, equal: &[Vec<u8>], next: &KeyRange) -> Option<KeyRange> {
        let (own, equal) = (self.start(), equal.concat());
        let key =
            |values: &[u8]| Bytes::from([&own[..], &values[..values.len().min(ORDERED_BYTES_MAX)]].concat());
        let end = match next.end().map(|end| [&equal[..], end].concat()) {
            Some(end) if end.len() <= ORDERED_BYTES_MAX => Some(key(&end)),
            end => KeyRange::prefix(key(end.as_ref().unwrap_or(&equal))).end().cloned(),
        };
        KeyRange::new(key(&[&equal[..], next.start()].concat()), end).ok()
    }

    /// What an ordered entry shares with those among which it may be out of order. None if it is too short for that.
    pub(crate) fn unordered_part(self, entry: &[u8]) -> Option<&[u8]> {
        let length = self.start().len() + ORDERED_BYTES_MAX;
        (entry.len() > length).then(|| &entry[..length])
    }
}

/// All NaNs are equal.
pub(crate) fn encoded(value: &Datum<'_>, kind: &Type) -> Vec<u8> {
    if matches!(value, Datum::Double(number) if number.is_nan()) {
        Datum::Double(f64::NAN).ordered(kind)
    } else {
        value.ordered(kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ORDERED: Entries = Entries { id: 7, is_ordered: true };

    /// Texts around the longest that stays whole.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        (prop::sample::select(vec![0, 120, 250, 300]), "[a-c]{0,6}")
            .prop_map(|(length, end)| Datum::Text(("a".repeat(length) + &end).into()).ordered(&Type::Text))
    }

    proptest! {
        #[test]
        fn a_span_has_the_entries_of_its_values(first in value(), mut next in prop::array::uniform3(value())) {
            next.sort();
            let [low, own, high] = next;
            let range = KeyRange::new(low.into(), KeyRange::prefix(high.into()).end().cloned()).unwrap();
            let span = ORDERED.span(std::slice::from_ref(&first), &range).unwrap();
            let values = [first, own];
            prop_assert!(span.contains(&ORDERED.of_row(&values, b"row")) && span.contains(&ORDERED.unique(&values)));
        }

        #[test]
        fn only_entries_with_a_long_common_part_are_out_of_order(a in value(), b in value()) {
            let [first, second] = [&a, &b].map(|value| ORDERED.of_row(std::slice::from_ref(value), b"row"));
            let may_differ = ORDERED.unordered_part(&first).is_some_and(|part| second.starts_with(part));
            prop_assert!(first.cmp(&second) == a.cmp(&b) || may_differ && (first == second) == (a == b));
        }
    }
}
