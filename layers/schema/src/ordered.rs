//! Values as bytes that sort as the values do. No encoding is a prefix of another, so inverted bytes sort in reverse.
//!
//! ```text
//!   NULL          00
//!   number, time  01 · big-endian, with the sign bit inverted: 16 bytes for a decimal or an interval, otherwise 8
//!   numeric       01 · class · exponent · digits
//!   text, bytes   01 · every 00 as 00 FF · 00 01
//! ```
//!
//! Indexes store this form, so it never changes. Equal values have one encoding, so it lacks the scale of a `numeric`,
//! the padding of a `char` and the units of an interval. JSON is encoded as its text.

use crate::column::Type;
use crate::datum::{DAY_US, Datum};
use crate::decimal::Decimal;
use crate::inet::Inet;
use crate::numeric;

/// Intervals compare as if each month had 30 days.
const MONTH_DAYS: i128 = 30;

impl Type {
    /// Whether its values have an ordered encoding.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        !matches!(self, Self::Array(_) | Self::Struct(_) | Self::Record(_))
    }
}

impl Datum<'_> {
    /// Its ordered encoding. A value without one counts as NULL.
    #[must_use]
    pub fn ordered(&self, kind: &Type) -> Vec<u8> {
        let integer = |value: i64| [&[1][..], &(value ^ i64::MIN).to_be_bytes()].concat();
        let wide = |value: i128| [&[1][..], &(value ^ i128::MIN).to_be_bytes()].concat();
        match (self, kind) {
            (_, Type::Numeric) => {
                numeric::ordered(&self.text(kind)).map_or(vec![0], |bytes| [vec![1], bytes].concat())
            }
            (Self::Text(text), Type::Inet) => {
                Inet::parse(text).map_or(vec![0], |it| [vec![1], it.ordered()].concat())
            }
            (Self::Text(text), Type::Char) => escaped(text.trim_end_matches(' ').as_bytes()),
            (&Self::Interval(months, days, us), _) => wide(
                (i128::from(months) * MONTH_DAYS + i128::from(days)) * i128::from(DAY_US) + i128::from(us),
            ),
            (Self::Boolean(value), _) => integer((*value).into()),
            (Self::Date(value), _) => integer((*value).into()),
            (Self::Integer(value) | Self::Time(value) | Self::Timestamp(value), _) => integer(*value),
            // Both zeros are equal.
            (Self::Double(value), _) => integer(flip((value + 0.0).to_bits().cast_signed())),
            (Self::Decimal(value), Type::Decimal(_, scale))
                if let Some(Decimal(value, _)) = value.rounded(*scale) =>
            {
                wide(value)
            }
            (Self::Text(text), _) => escaped(text.as_bytes()),
            (Self::Bytes(bytes), _) => escaped(bytes),
            (Self::Null | Self::Decimal(_) | Self::List(_), _) => vec![0],
        }
    }

    /// Reads that back. Malformed bytes are NULL.
    #[must_use]
    pub fn from_ordered(bytes: &[u8], kind: &Type) -> Datum<'static> {
        bytes.strip_prefix(&[1]).and_then(|bytes| decode(bytes, kind)).unwrap_or_default()
    }
}

fn decode(bytes: &[u8], kind: &Type) -> Option<Datum<'static>> {
    let integer = || Some(i64::from_be_bytes(bytes.try_into().ok()?) ^ i64::MIN);
    let wide = || Some(i128::from_be_bytes(bytes.try_into().ok()?) ^ i128::MIN);
    let unescaped = || {
        let mut is_escape = false;
        Some(
            bytes
                .strip_suffix(&[0, 1])?
                .iter()
                .copied()
                .filter(|byte| !std::mem::replace(&mut is_escape, *byte == 0))
                .collect::<Vec<_>>(),
        )
    };
    Some(match kind {
        Type::Boolean => Datum::Boolean(integer()? != 0),
        Type::Smallint | Type::Integer | Type::Bigint => Datum::Integer(integer()?),
        Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => Datum::Integer(integer()?),
        Type::Date => Datum::Date(integer()?.try_into().ok()?),
        Type::Time => Datum::Time(integer()?),
        Type::Timestamp | Type::Timestamptz => Datum::Timestamp(integer()?),
        Type::Real | Type::Double => Datum::Double(f64::from_bits(flip(integer()?).cast_unsigned())),
        Type::Decimal(_, scale) => Datum::Decimal(Decimal(wide()?, *scale)),
        Type::Numeric => Datum::Text(numeric::from_ordered(bytes)?.into()),
        Type::Inet => Datum::Text(Inet::from_ordered(bytes)?.to_string().into()),
        Type::Interval => {
            let (days, us) = (wide()? / i128::from(DAY_US), wide()? % i128::from(DAY_US));
            Datum::Interval((days / MONTH_DAYS).try_into().ok()?, (days % MONTH_DAYS) as i32, us as i64)
        }
        Type::Text
        | Type::Varchar
        | Type::Char
        | Type::Name
        | Type::Byte
        | Type::Uuid
        | Type::Enum(_)
        | Type::Int2vector
        | Type::Oidvector
        | Type::Jsonpath
        | Type::Unknown
        | Type::Json
        | Type::Jsonb
        | Type::Map(..) => Datum::Text(String::from_utf8(unescaped()?).ok()?.into()),
        Type::Bytea => Datum::Bytes(unescaped()?.into()),
        Type::Array(_) | Type::Struct(_) | Type::Record(_) => return None,
    })
}

/// Orders the bits of a double as an integer. It is its own inverse.
fn flip(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

fn escaped(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len() + 3);
    out.push(1);
    for run in bytes.split_inclusive(|byte| *byte == 0) {
        out.extend(run);
        out.extend(run.ends_with(&[0]).then_some(0xff));
    }
    out.extend([0, 1]);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_rise_with_their_values_and_read_back() {
        let rising = [
            ("bigint", "-9223372036854775808 -1 0 1 9223372036854775807"),
            ("double", "-Infinity -1e300 -1e-300 0 0.5 Infinity NaN"),
            ("decimal(38,2)", "-999999999999999999999999999999999999.99 -0.01 0 2 10.5"),
            ("text", " \0 \0\0 \0a \u{1} a a\0 ab é"),
            ("bytea", "\\x \\x00 \\x0001 \\x00ff \\xff \\xff00"),
            ("boolean", "false true"),
            ("date", "-infinity -4713-11-24 0000-02-29 1969-12-31 1970-01-01 +5874897-12-31 infinity"),
            ("numeric", "-Infinity -1e50 -1.01 -1 0 1e-50 1 1.01 Infinity NaN"),
            ("interval", "-01:00:00 00:00:00 00:00:00.5"),
        ];
        for (kind, values) in rising {
            let (kind, mut before): (Type, _) = (kind.parse().unwrap(), vec![0]);
            for value in values.split(' ').map(|text| Datum::parse(text, &kind).unwrap()) {
                let bytes = value.ordered(&kind);
                assert!(before < bytes && !bytes.starts_with(&before), "{value:?}");
                assert_eq!(Datum::from_ordered(&bytes, &kind).text(&kind), value.text(&kind));
                before = bytes;
            }
        }
        assert_eq!(Datum::Double(-0.0).ordered(&Type::Double), Datum::Double(0.0).ordered(&Type::Double));
    }
}
