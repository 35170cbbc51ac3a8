//! A span is a key or a range of keys. Transactions and short reads name their rows so.

use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::op::{self, BadRequest};
use ebla_kernel::range::KeyRange;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::error::ApiError;
use ebla_proto::{convert, v1};

/// A bound of a span: the key that follows the longest key.
pub const BOUND_BYTES_MAX: usize = KEY_BYTES_MAX + 1;

pub fn span(wire: &v1::Span) -> Result<KeyRange, ApiError> {
    let Some(to) = &wire.to else {
        op::check_key(&wire.key)?;
        return Ok(KeyRange::only(&wire.key));
    };
    match wire.key.len().max(to.len()) {
        ..=BOUND_BYTES_MAX => convert::asked_range(wire.key.clone(), to.clone()),
        bytes => Err(BadRequest::KeyTooLong { bytes }.into()),
    }
}

pub fn check_right(caller: &Caller, action: Action, table: &str, span: &KeyRange) -> Result<(), ApiError> {
    caller
        .check(action, Object::Table(table, span.only_key().map_or(Keys::Range(span), |key| Keys::One(key))))
}
