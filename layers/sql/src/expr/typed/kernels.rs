//! The calls that have a vectorized implementation. Each gives the result of its listed function.

use super::casts::digits;
use super::{Bound, Typed, Typer};
use crate::error::Result;
use crate::expr::arrays::{DIGITS_MAX, data_type, kind_of};
use crate::expr::functions::FUNCTIONS;
use ebla_schema::{Datum, Type};

/// The kernel rounds a product that has more digits after the point.
const PRODUCT_SCALE_MAX: u8 = 16;

impl Typer {
    pub(super) fn kernel(&self, call: &Bound) -> Result<Option<Typed>> {
        let (name, [left, right]) = (call.function.signature.name.as_str(), &call.arguments[..]) else {
            return Ok(None);
        };
        if let ("~~" | "!~~", Type::Text | Type::Name, Some(Datum::Text(pattern))) =
            (name, &left.kind, right.value())
            && is_simple(&pattern)
        {
            let (text, pattern) = (left.expr.clone(), right.expr.clone());
            let like = if name == "~~" { text.like(pattern) } else { text.not_like(pattern) };
            return Ok(Some(Typed::new(like, Type::Boolean)));
        }
        if let ("~" | "!~", Type::Text, Some(Datum::Text(pattern))) = (name, &left.kind, right.value())
            && let Some(pattern) = as_like(&pattern)
        {
            let pattern = Typed::constant(Datum::Text(pattern.into()), Type::Text)?;
            return self.call(if name == "~" { "~~" } else { "!~~" }, vec![left.clone(), pattern]).map(Some);
        }
        let kernel = match name {
            "+" => "add",
            "-" => "subtract",
            "*" => "multiply",
            "/" => "divide",
            "%" | "mod" => "mod",
            _ => return Ok(None),
        };
        let applies = match (&call.result, digits(&left.kind).zip(digits(&right.kind))) {
            (Type::Integer | Type::Bigint, Some(_)) => true,
            (Type::Double, _) => matches!(name, "+" | "-"),
            (Type::Numeric, Some((a, b))) => fits(name, a, b),
            _ => false,
        };
        if !applies {
            return Ok(None);
        }
        let function = &FUNCTIONS[kernel];
        let kind = kind_of(&function.return_type(&[data_type(&left.kind), data_type(&right.kind)])?);
        Ok(Some(Typed::new(function.call(vec![left.expr.clone(), right.expr.clone()]), kind)))
    }
}

/// Whether Arrow matches a pattern of `LIKE` in linear time.
fn is_simple(pattern: &str) -> bool {
    !pattern.trim_matches('%').contains(['%', '_', '\\']) && !pattern.contains("%%")
}

/// The `LIKE` pattern of a regular expression that has only anchors and ordinary characters. Leaders can match that.
fn as_like(regex: &str) -> Option<String> {
    let (start, text) = regex.strip_prefix('^').map_or(("%", regex), |rest| ("", rest));
    let (text, end) = text.strip_suffix('$').map_or((text, "%"), |rest| (rest, ""));
    let is_ordinary = !text.contains(|c| r"\.+*?()[]{}|^$".contains(c));
    is_ordinary.then(|| format!("{start}{}{end}", text.replace('%', r"\%").replace('_', r"\_")))
}

/// Whether every result of decimals with these digits before and after the point is a `Decimal`.
fn fits(operator: &str, a: (u8, u8), b: (u8, u8)) -> bool {
    match operator {
        "+" | "-" | "%" | "mod" => a.0.max(b.0) + a.1.max(b.1) < DIGITS_MAX,
        "*" => a.1 + b.1 <= PRODUCT_SCALE_MAX && a.0 + a.1 + b.0 + b.1 <= DIGITS_MAX,
        _ => false,
    }
}
