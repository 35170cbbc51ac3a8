//! Integers, floats and `numeric`.
//!
//! | File | What it holds |
//! |---|---|
//! | `conversions.rs` | input, output, casts, type modifiers and sort keys |
//! | `numeric.rs` | the value of a `numeric`, and its exact arithmetic |
//! | `numeric_text.rs`, `float_text.rs` | the decimal digits of a `numeric` and of a float |
//! | `integers.rs`, `floats.rs`, `numeric_functions.rs` | the operators and functions of each type |
//! | `powers.rs` | roots, powers and logarithms of `numeric` |
//! | `trigonometry.rs` | trigonometric and hyperbolic functions |
//! | `series.rs`, `sizes.rs` | `generate_series` and `width_bucket`; sizes with units |
//! | `template.rs`, `to_char.rs`, `to_number.rs` | templates for numbers; printing and reading with them |

mod conversions;
mod float_text;
mod floats;
mod integers;
mod numeric;
mod numeric_functions;
mod numeric_text;
mod powers;
mod series;
mod sizes;
mod template;
mod to_char;
mod to_number;
mod trigonometry;

use crate::types::sql_name;
use crate::{Call, Error, Function, Result, Value};
pub(crate) use conversions::{cast, input, modify, output, sort_key};
use ebla_schema::{Datum, Type};
pub use numeric::Numeric;
pub(crate) use numeric_functions::{ceil, floor};

pub(crate) fn functions() -> Vec<Function> {
    let parts = [
        integers::functions(),
        floats::functions(),
        trigonometry::functions(),
        numeric_functions::functions(),
        powers::functions(),
        series::functions(),
        sizes::functions(),
        to_char::functions(),
        to_number::functions(),
    ];
    parts.into_iter().flatten().collect()
}

fn identity(call: &Call<'_>) -> Result<Value> {
    call.arguments.first().cloned().map(Datum::into_owned).ok_or_else(Error::mistyped)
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
pub(crate) fn out_of_range(kind: &Type) -> Error {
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

fn check_logarithm(argument: f64) -> Result<()> {
    if argument <= 0.0 {
        return Err(Error::new("2201E", "cannot take the logarithm of zero or less: check the sign first"));
    }
    Ok(())
}

fn check_power(base: f64, exponent: f64) -> Result<()> {
    if base == 0.0 && exponent < 0.0 {
        return Err(Error::new(
            "2201F",
            "zero raised to a negative power is undefined: check the base first",
        ));
    }
    if base < 0.0 && exponent.floor() < exponent {
        return Err(Error::new(
            "2201F",
            "a fractional power of a negative number is complex: check the base first",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, compare, overloads};
    use proptest::prelude::*;

    const NUMBER: &str = r"-?[0-9]{1,45}(\.[0-9]{0,45})?(e-?[0-9]{1,2})?";

    fn call(name: &str, arguments: &[Datum<'_>], types: &[Type]) -> Result<Value> {
        let function = overloads(name).iter().find(|each| each.signature.parameters[0].pattern.is(&types[0]));
        function.unwrap().value(&Call {
            arguments,
            types,
            result: &Type::Bigint,
            context: &Context::default(),
        })
    }

    proptest! {
        #[test]
        fn input_reads_what_output_prints(text in "[-+ ]?[0-9.]{0,20}[-e0-9é]{0,3}") {
            let context = Context::default();
            for kind in [Type::Smallint, Type::Bigint, Type::Real, Type::Double, Type::Numeric, Type::Decimal(20, 2)] {
                if let Ok(value) = input(&text, &kind, &context) {
                    let again = input(&output(&value, &kind, &context)?, &kind, &context)?;
                    prop_assert_eq!(again, value);
                }
            }
        }

        #[test]
        fn order_agrees_with_keys_and_differences(left in NUMBER, right in NUMBER) {
            let (left, right) = (Numeric::parse(&left)?, Numeric::parse(&right)?);
            let order = left.cmp(&right);
            prop_assert_eq!(left.subtract(&right)?.cmp(&Numeric::ZERO), order);
            prop_assert_eq!(compare(&left.into_value(), &right.into_value(), &Type::Numeric)?, order);
        }

        #[test]
        fn to_number_reads_what_to_char_prints(units in -999_999..999_999_i128, form in "L?S?[09],?999[.D]99") {
            let (number, form) = (Numeric::new(units, 2).into_value(), Datum::Text(form.into()));
            let text = call("to_char", &[number.clone(), form.clone()], &[Type::Numeric, Type::Text])?;
            prop_assert_eq!(call("to_number", &[text, form], &[Type::Text, Type::Text])?, number);
        }

        #[test]
        fn no_template_or_size_causes_an_internal_error(
            number in NUMBER,
            text in "[-+0-9.,< ékBe]{0,12}",
            form in r#"([09.,SLVé"\\]|FM|MI|PR|TH|RN|EEEE){0,8}"#,
        ) {
            let [number, text, form] = [number, text, form].map(|each| Datum::Text(each.into()));
            let results = [
                call("to_char", &[number, form.clone()], &[Type::Numeric, Type::Text]),
                call("to_number", &[text.clone(), form], &[Type::Text, Type::Text]),
                call("pg_size_bytes", &[text], &[Type::Text]),
            ];
            prop_assert!(!results.contains(&Err(Error::mistyped())));
        }
    }
}
