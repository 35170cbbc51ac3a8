//! The keys of the entries of constraints.
//!
//! ```text
//!   unique entry      mark · id · values · 00
//!   reference entry   mark · id · values · row key · 00
//! ```
//!
//! Values and keys have their ordered encoding. A long one is `02` and its SHA-256. Tables store this form, so it never changes.

use bytes::Bytes;
use ebla_kernel::constraint::entries_of;
use ebla_schema::{Datum, Type};
use sha2::{Digest as _, Sha256};

/// Longer encodings are hashed.
const PLAIN_BYTES_MAX: usize = 64;

fn shortened(bytes: Vec<u8>) -> Vec<u8> {
    if bytes.len() <= PLAIN_BYTES_MAX { bytes } else { [&[2], &Sha256::digest(bytes)[..]].concat() }
}

pub(crate) fn prefix(id: u64, values: &[Vec<u8>]) -> Vec<u8> {
    [&entries_of(id).start()[..], &shortened(values.concat())].concat()
}

/// The key of the entry for these encoded values.
pub(crate) fn unique_entry(id: u64, values: &[Vec<u8>]) -> Bytes {
    [prefix(id, values), vec![0]].concat().into()
}

pub(crate) fn reference_entry(id: u64, values: &[Vec<u8>], row_key: &[u8]) -> Bytes {
    [prefix(id, values), shortened(Datum::Bytes(row_key.into()).ordered(&Type::Bytea)), vec![0]]
        .concat()
        .into()
}

/// All NaNs are equal.
pub(crate) fn encoded(value: &Datum<'_>, kind: &Type) -> Vec<u8> {
    if matches!(value, Datum::Double(number) if number.is_nan()) {
        Datum::Double(f64::NAN).ordered(kind)
    } else {
        value.ordered(kind)
    }
}
