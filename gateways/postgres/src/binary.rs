//! The binary format of values. A parameter is turned into its text, which the session then reads.

use crate::wire::{Body, malformed, put_sized, refusal, utf8};
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_schema::{Datum, Decimal, Type};
use ebla_sql::text::{array, output};
use ebla_sql::{oid_of, type_of_oid};

/// PostgreSQL counts from 2000.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_US: i64 = EPOCH_DAYS as i64 * 86_400_000_000;

pub(crate) const UUID: u32 = 2950;
pub(crate) const UUID_ARRAY: u32 = 2951;
const JSONB: u32 = 3802;

/// The sign of a negative `numeric`.
const NEGATIVE: u16 = 0x4000;

/// Writes a value behind its length.
pub(crate) fn put_value(out: &mut Vec<u8>, value: &Datum<'_>, kind: &Type, is_binary: bool) {
    if value.is_null() {
        return out.put_i32(-1);
    }
    put_sized(out, 0, |out| match (value, kind) {
        _ if !is_binary => out.extend(output(value, kind).as_bytes()),
        (Datum::Boolean(value), _) => out.put_u8((*value).into()),
        (Datum::Integer(value), _) => out.put_int(*value, if *kind == Type::Integer { 4 } else { 8 }),
        (Datum::Double(value), _) => out.put_f64(*value),
        (Datum::Decimal(value), _) => put_numeric(out, *value),
        (Datum::Date(days), _) => out.put_i32(days.saturating_sub(EPOCH_DAYS)),
        (Datum::Time(us), _) => out.put_i64(*us),
        (Datum::Timestamp(us), _) => out.put_i64(us.saturating_sub(EPOCH_US)),
        (Datum::Interval(months, days, us), _) => {
            out.extend([&us.to_be_bytes()[..], &days.to_be_bytes(), &months.to_be_bytes()].concat())
        }
        (Datum::Bytes(bytes), _) => out.extend(&**bytes),
        (Datum::List(items), Type::Array(element)) if !matches!(**element, Type::Array(_)) => {
            // Dimensions, whether it has NULLs, the type, and for each dimension its length and first index.
            let head = [
                (!items.is_empty()).into(),
                items.iter().any(Datum::is_null).into(),
                oid_of(element),
                items.len() as u32,
                1,
            ];
            head.iter().take(if items.is_empty() { 3 } else { 5 }).for_each(|number| out.put_u32(*number));
            items.iter().for_each(|item| put_value(out, item, element, true));
        }
        _ => out.extend(output(value, kind).as_bytes()),
    });
}

/// Digits of base 10,000, behind their count, the exponent of the first, the sign and the scale.
fn put_numeric(out: &mut Vec<u8>, Decimal(units, scale): Decimal) {
    let text =
        format!("{}{}", units.unsigned_abs(), "0".repeat(usize::from(scale.next_multiple_of(4) - scale)));
    let digit = |group: &[u8]| group.iter().fold(0, |number, byte| 10 * number + u16::from(byte - b'0'));
    let mut digits: Vec<_> = text.as_bytes().rchunks(4).rev().map(digit).collect();
    let weight = if units == 0 { 0 } else { digits.len() as i16 - 1 - i16::from(scale.div_ceil(4)) };
    while digits.pop_if(|digit| *digit == 0).is_some() {}
    let head =
        [digits.len() as u16, weight.cast_unsigned(), if units < 0 { NEGATIVE } else { 0 }, scale.into()];
    head.into_iter().chain(digits).for_each(|number| out.put_u16(number));
}

fn numeric(body: &mut Body<'_>) -> Result<Decimal, Error> {
    let (count, weight, sign, scale) = (body.u16()?, body.u16()?.cast_signed(), body.u16()?, body.u16()?);
    let digits: String =
        (0..count).map(|_| body.u16().map(|digit| format!("{digit:04}"))).collect::<Result<_, _>>()?;
    let significant = digits.trim_end_matches('0');
    let exponent = 4 * (i64::from(weight) + 1) - significant.len() as i64;
    let number =
        Decimal::parse(&format!("{}0{significant}e{exponent}", if sign == NEGATIVE { "-" } else { "" }));
    let number =
        number.filter(|_| sign & !NEGATIVE == 0).and_then(|number| number.rounded(scale.try_into().ok()?));
    number.ok_or_else(|| refusal("22003", "a decimal has at most 38 digits, and is finite: send a double"))
}

/// The text of a parameter that has this OID.
pub(crate) fn text_of(bytes: &[u8], oid: u32) -> Result<String, Error> {
    let kind = type_of_oid(oid)
        .ok_or_else(|| refusal("0A000", format!("type {oid} has no binary format here: send it as text")))?;
    let body = &mut Body(bytes);
    let value = match (&kind, bytes.len()) {
        _ if oid == UUID => return Ok(uuid::Uuid::from_bytes(body.take()?).to_string()),
        (Type::Json, 1..) if oid == JSONB => Datum::Text(utf8(&bytes[1..])?.into()),
        (Type::Text | Type::Json, _) => Datum::Text(utf8(bytes)?.into()),
        (Type::Bytea, _) => Datum::Bytes(bytes.into()),
        (Type::Boolean, 1) => Datum::Boolean(bytes != [0]),
        (Type::Integer | Type::Bigint, length @ (2 | 4 | 8)) => {
            Datum::Integer(bytes::Buf::get_int(&mut body.0, length))
        }
        (Type::Double, 4) => Datum::from(f32::from_bits(body.u32()?)),
        (Type::Double, 8) => Datum::Double(f64::from_be_bytes(body.take()?)),
        (Type::Decimal(..), _) => Datum::Decimal(numeric(body)?),
        (Type::Date, 4) => Datum::Date(body.u32()?.cast_signed().saturating_add(EPOCH_DAYS)),
        (Type::Time, 8) => Datum::Time(i64::from_be_bytes(body.take()?)),
        (Type::Timestamp | Type::Timestamptz, 8) => {
            Datum::Timestamp(i64::from_be_bytes(body.take()?).saturating_add(EPOCH_US))
        }
        (Type::Interval, 16) => {
            let (us, days, months) =
                (i64::from_be_bytes(body.take()?), body.u32()?.cast_signed(), body.u32()?.cast_signed());
            return Ok(format!("{months} months {days} days {us} microseconds"));
        }
        (Type::Array(_), _) => return array_text(body),
        _ => return Err(malformed()),
    };
    Ok(output(&value, &kind).into_owned())
}

fn array_text(body: &mut Body<'_>) -> Result<String, Error> {
    let (dimensions, _, element) = (body.u32()?, body.u32()?, body.u32()?);
    if dimensions > 1 || matches!(type_of_oid(element), Some(Type::Array(_))) {
        return Err(refusal("0A000", "an array parameter has one dimension: send nested arrays as JSON"));
    }
    let (length, _) = if dimensions == 0 { (0, 0) } else { (body.u32()?, body.u32()?) };
    let items = (0..length).map(|_| body.value()?.map(|bytes| text_of(bytes, element)).transpose());
    Ok(array(items.collect::<Result<Vec<_>, _>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_array_of_decimals_reads_back(units: i128, shift in 1..128_u32, scale in 0..=38_u8) {
            let (list, mut out) = (Datum::List(vec![Datum::Decimal(Decimal(units >> shift, scale)), Datum::Null]), Vec::new());
            let kind = Type::Array(Box::new(Type::Decimal(38, scale)));
            put_value(&mut out, &list, &kind, true);
            prop_assert_eq!(text_of(&out[4..], oid_of(&kind)).unwrap(), output(&list, &kind));
        }

        #[test]
        fn any_bytes_give_short_text_or_an_error(bytes in prop::collection::vec(prop::sample::select(vec![0, 0, 0, 1, 23, 127, 128, 255]), 0..30)) {
            for oid in [16, 17, 20, 25, 700, 1007, 1082, 1083, 1114, 1186, 1700, UUID, JSONB] {
                prop_assert!(text_of(&bytes, oid).map_or(true, |text| text.len() < 300));
            }
        }
    }
}
