//! Strings, `bytea`, `uuid` and `boolean`.
//!
//! | File | What it holds |
//! |---|---|
//! | `values.rs` | input, output, casts, modifiers and sort keys |
//! | `codecs.rs` | the text forms of bytes |
//! | `identifiers.rs` | quotes and parses identifiers; quotes literals |

mod codecs;
mod identifiers;
mod values;

use crate::{Function, Value};
use ebla_schema::Datum;
pub use identifiers::{quote_ident, quote_literal};
pub use values::parse_boolean;
pub(crate) use values::{cast, input, modify, output, sort_key};

pub(crate) fn functions() -> Vec<Function> {
    identifiers::functions()
}

fn text(text: impl Into<String>) -> Value {
    Datum::Text(text.into().into())
}

fn bytes(bytes: impl Into<Vec<u8>>) -> Value {
    Datum::Bytes(bytes.into().into())
}

/// Splits a string after `count` characters, or at its end.
fn split_chars(string: &str, count: usize) -> (&str, &str) {
    string.split_at(string.char_indices().nth(count).map_or(string.len(), |(offset, _)| offset))
}
