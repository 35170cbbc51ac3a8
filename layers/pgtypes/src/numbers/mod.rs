//! Integers, floats and `numeric`.
//!
//! | File | What it holds |
//! |---|---|
//! | `conversions.rs` | input, output, casts, type modifiers and sort keys |
//! | `numeric.rs` | the value of a `numeric`, and its exact arithmetic |
//! | `numeric_text.rs`, `float_text.rs` | the decimal digits of a `numeric` and of a float |

mod conversions;
mod float_text;
mod numeric;
mod numeric_text;

use crate::types::sql_name;
use crate::{Error, Function};
pub(crate) use conversions::{cast, input, modify, output, sort_key};
use ebla_schema::Type;
pub use numeric::Numeric;

pub(crate) fn functions() -> Vec<Function> {
    Vec::new()
}

/// White space as C's `isspace` defines it.
fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Whether text begins with a minus, and what follows its sign.
fn split_sign(text: &str) -> (bool, &str) {
    (text.starts_with('-'), text.strip_prefix(['-', '+']).unwrap_or(text))
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

fn malformed(text: &str, kind: &Type) -> Error {
    let is_integer = matches!(kind, Type::Smallint | Type::Integer | Type::Bigint);
    Error::syntax(
        "22P02",
        text,
        kind,
        if is_integer { "a whole number" } else { "a number such as -1.5 or 2e3" },
    )
}

/// 22003, for an overflow or an underflow.
#[must_use]
pub fn out_of_range(kind: &Type) -> Error {
    let next = if *kind == Type::Numeric { "use fewer digits" } else { "cast to a wider type" };
    Error::new("22003", format!("{} out of range: {next}", sql_name(kind)))
}

/// 22012.
#[must_use]
pub fn division_by_zero() -> Error {
    Error::new("22012", "division by zero: guard the divisor with nullif(divisor, 0)")
}

fn negative_root() -> Error {
    Error::new("2201F", "cannot take the square root of a negative number: check the sign first")
}
