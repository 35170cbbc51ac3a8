//! The binary format of values. A parameter is turned into text that means the same under all settings.

use crate::limits::PARAMETER_BYTES_MAX;
use crate::numeric;
use crate::wire::{Body, invalid_binary, put_sized, refusal, utf8};
use bytes::BufMut as _;
use ebla_client::Error;
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::enums::element_oid;
use ebla_pgtypes::limits::{ARRAY_DIMENSIONS_MAX, NAME_BYTES_MAX};
use ebla_pgtypes::time::{DAY, POSTGRES_EPOCH};
use ebla_pgtypes::types::{column_oid, oid_of, type_of_oid};
use ebla_pgtypes::{Context, Value};
use ebla_schema::Inet;
use ebla_schema::{Column, Datum, Type};
use ebla_sql::text::{array, of_column, output, output_in};
use uuid::Uuid;

/// PostgreSQL counts from 2000.
const EPOCH_DAYS: i32 = (POSTGRES_EPOCH / DAY) as i32;

const JSONB_VERSION: u8 = 1;
/// With the final zero.
const NAME_BYTES: usize = NAME_BYTES_MAX + 1;

/// The `typlen` of a type: -1 if its values vary in size.
pub(crate) fn size_of_type(kind: &Type) -> i16 {
    match kind {
        Type::Boolean | Type::Byte => 1,
        Type::Smallint => 2,
        Type::Integer | Type::Real | Type::Date | Type::Enum(_) => 4,
        Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => 4,
        Type::Bigint | Type::Double | Type::Time | Type::Timestamp | Type::Timestamptz => 8,
        Type::Interval | Type::Uuid => 16,
        Type::Name => NAME_BYTES as i16,
        _ => -1,
    }
}

/// Writes the value of a result column behind its length.
pub(crate) fn put_column(
    out: &mut Vec<u8>,
    value: &Datum<'_>,
    column: &Column,
    is_binary: bool,
    context: &Context,
) -> Result<(), Error> {
    match value {
        Datum::List(items) if column.is_rectangular && is_binary => put_sized(out, 0, |out| {
            put_array(out, items, column.kind.element(), dimension_count(&column.kind), context)
        }),
        Datum::List(_) if !is_binary => {
            of_column(value, column, context).map(|text| put_sized(out, 0, |out| out.extend(text.as_bytes())))
        }
        _ => put_value(out, value, &column.kind, is_binary, context),
    }
}

fn put_value(
    out: &mut Vec<u8>,
    value: &Datum<'_>,
    kind: &Type,
    is_binary: bool,
    context: &Context,
) -> Result<(), Error> {
    if value.is_null() {
        out.put_i32(-1);
        Ok(())
    } else if is_binary {
        put_sized(out, 0, |out| put_binary(out, value, kind, context))
    } else {
        output_in(value, kind, context).map(|text| put_sized(out, 0, |out| out.extend(text.as_bytes())))
    }
}

fn put_binary(out: &mut Vec<u8>, value: &Datum<'_>, kind: &Type, context: &Context) -> Result<(), Error> {
    let text = || output_in(value, kind, context);
    match (value, kind) {
        (_, Type::Decimal(..) | Type::Numeric) => numeric::put(out, &text()?),
        (_, Type::Jsonb) => out.extend([JSONB_VERSION].iter().chain(text()?.as_bytes())),
        (_, Type::Byte) => {
            if let Datum::Integer(code) = cast(value, kind, &Type::Integer)? {
                out.put_int(code, 1);
            }
        }
        (Datum::Text(text), Type::Inet) if let Some(inet) = Inet::parse(text) => {
            let octets = inet.octets();
            out.extend([family(inet), inet.prefix, 0, octets.len() as u8].into_iter().chain(octets));
        }
        (Datum::Text(text), Type::Uuid) => {
            out.extend(
                Uuid::try_parse(text).map_err(|error| refusal("22P02", error.to_string()))?.as_bytes(),
            );
        }
        (Datum::Boolean(value), _) => out.put_u8((*value).into()),
        (Datum::Integer(value), Type::Smallint) => out.put_int(*value, 2),
        (Datum::Integer(value), Type::Bigint) => out.put_i64(*value),
        (Datum::Integer(value), _) => out.put_int(*value, 4),
        (Datum::Double(value), Type::Real) => out.put_f32(*value as f32),
        (Datum::Double(value), _) => out.put_f64(*value),
        (Datum::Date(i32::MAX), _) => out.put_i32(i32::MAX),
        (Datum::Date(days), _) => out.put_i32(days.saturating_sub(EPOCH_DAYS)),
        (Datum::Time(us) | Datum::Timestamp(us @ i64::MAX), _) => out.put_i64(*us),
        (Datum::Timestamp(us), _) => out.put_i64(us.saturating_sub(POSTGRES_EPOCH)),
        (Datum::Interval(months, days, us), _) => {
            out.put_i64(*us);
            out.put_i32(*days);
            out.put_i32(*months);
        }
        (Datum::Bytes(bytes), _) => out.extend(&**bytes),
        (Datum::List(items), Type::Array(element)) if !matches!(**element, Type::Array(_)) => {
            put_array(out, items, element, 1, context)?;
        }
        (_, Type::Int2vector | Type::Oidvector) => {
            // An array that has one dimension even if it is empty, and begins at 0.
            let array = ebla_pgtypes::objects::vectors::as_array(kind);
            if let Datum::List(items) = cast(value, kind, &array)? {
                [1, 0, oid_of(array.element()), items.len() as u32, 0]
                    .into_iter()
                    .for_each(|number| out.put_u32(number));
                items.iter().try_for_each(|item| put_value(out, item, array.element(), true, context))?;
            }
        }
        (Datum::List(items), Type::Record(fields)) => {
            out.put_u32(items.len() as u32);
            for (item, field) in items.iter().zip(fields.iter()) {
                let mut field = field.clone();
                field.is_rectangular = dimension_count(&field.kind) > 1;
                out.put_u32(column_oid(&field));
                put_column(out, item, &field, true, context)?;
            }
        }
        _ => out.extend(text()?.as_bytes()),
    }
    Ok(())
}

fn put_array(
    out: &mut Vec<u8>,
    items: &[Datum<'_>],
    element: &Type,
    dimensions: usize,
    context: &Context,
) -> Result<(), Error> {
    let (mut lists, mut lengths) = (vec![items], vec![items.len()]);
    for _ in 1..dimensions {
        let parts = lists.into_iter().flatten();
        lists = parts.map(|part| if let Datum::List(items) = part { &items[..] } else { &[] }).collect();
        // Only SQL checks the shape when it writes.
        if lists.windows(2).any(|pair| pair[0].len() != pair[1].len()) {
            return Err(refusal("0A000", "the parts of an array differ in length: read it with to_json"));
        }
        lengths.push(lists.first().map_or(0, |list| list.len()));
    }
    if lengths.contains(&0) {
        lengths.clear();
    }
    let mut elements = lists.iter().copied().flatten();
    // Dimensions, whether it has NULLs, the type, and for each dimension its length and first index.
    let head = [lengths.len() as u32, elements.clone().any(Datum::is_null).into(), oid_of(element)];
    let bounds = lengths.iter().flat_map(|length| [*length as u32, 1]);
    head.into_iter().chain(bounds).for_each(|number| out.put_u32(number));
    elements.try_for_each(|item| put_value(out, item, element, true, context))
}

fn cast(value: &Datum<'_>, from: &Type, to: &Type) -> Result<Value, Error> {
    ebla_pgtypes::cast(value, from, to, &Context::default())
        .map_err(|error| refusal(error.state, error.message))
}

/// The text of a parameter that has this OID.
pub(crate) fn text_of(bytes: &[u8], oid: u32) -> Result<String, Error> {
    let mut body = Body(bytes);
    let text = match element_oid(oid) {
        Some(element) if element == oid => read_text(&mut body, &Type::Text)?,
        Some(element) => read_array(&mut body, element)?,
        None => read_text(&mut body, &type_of_oid(oid).ok_or_else(|| no_binary(oid))?)?,
    };
    if body.0.is_empty() { Ok(text) } else { Err(invalid_binary()) }
}

/// PostgreSQL's number for IPv4 or IPv6.
fn family(inet: Inet) -> u8 {
    if inet.address.is_ipv4() { 2 } else { 3 }
}

fn no_binary(oid: u32) -> Error {
    refusal("0A000", format!("type {oid} has no binary format here: send it as text"))
}

fn read_text(body: &mut Body<'_>, kind: &Type) -> Result<String, Error> {
    Ok(match kind {
        Type::Smallint => body.u16()?.cast_signed().to_string(),
        Type::Integer => body.u32()?.cast_signed().to_string(),
        Type::Bigint => i64::from_be_bytes(body.take()?).to_string(),
        Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => body.u32()?.to_string(),
        Type::Numeric => numeric::text(body)?,
        Type::Inet => {
            let ([given, prefix, _, length], octets) = (body.take()?, std::mem::take(&mut body.0));
            let inet = Inet::new(octets, prefix)
                .filter(|it| family(*it) == given && octets.len() == usize::from(length));
            inet.ok_or_else(invalid_binary)?.to_string()
        }
        Type::Uuid => Uuid::from_bytes(body.take()?).to_string(),
        Type::Interval => {
            let (us, days, months) =
                (i64::from_be_bytes(body.take()?), body.u32()?.cast_signed(), body.u32()?.cast_signed());
            // In the SQL standard's style, the first sign would apply to fields that have none.
            format!("{months:+} months {days:+} days {us:+} microseconds")
        }
        Type::Array(element) => read_array(body, oid_of(element))?,
        Type::Jsonb | Type::Jsonpath if body.take()? != [JSONB_VERSION] => return Err(invalid_binary()),
        Type::Name if body.0.len() >= NAME_BYTES => {
            return Err(refusal(
                "42622",
                format!("a name has fewer than {NAME_BYTES} bytes: send it as text"),
            ));
        }
        Type::Text
        | Type::Varchar
        | Type::Char
        | Type::Name
        | Type::Unknown
        | Type::Json
        | Type::Jsonb
        | Type::Jsonpath => utf8(std::mem::take(&mut body.0))?.to_owned(),
        _ => output(&read_value(body, kind)?, kind)?.into_owned(),
    })
}

fn read_value<'a>(body: &mut Body<'a>, kind: &Type) -> Result<Datum<'a>, Error> {
    let value = match kind {
        Type::Bytea => Some(Datum::Bytes(std::mem::take(&mut body.0).into())),
        Type::Boolean => Some(Datum::Boolean(body.take()? != [0])),
        Type::Byte => {
            Some(cast(&Datum::Integer(i8::from_be_bytes(body.take()?).into()), &Type::Integer, kind)?)
        }
        Type::Real => Some(Datum::Double(f32::from_be_bytes(body.take()?).into())),
        Type::Double => Some(Datum::Double(f64::from_be_bytes(body.take()?))),
        Type::Time => {
            Some(i64::from_be_bytes(body.take()?)).filter(|us| (0..=DAY).contains(us)).map(Datum::Time)
        }
        Type::Date => match i32::from_be_bytes(body.take()?) {
            infinite @ (i32::MIN | i32::MAX) => Some(Datum::Date(infinite)),
            days => (days < i32::MAX - EPOCH_DAYS).then(|| Datum::Date(days + EPOCH_DAYS)),
        },
        Type::Timestamp | Type::Timestamptz => match i64::from_be_bytes(body.take()?) {
            infinite @ (i64::MIN | i64::MAX) => Some(Datum::Timestamp(infinite)),
            us => (us < i64::MAX - POSTGRES_EPOCH).then(|| Datum::Timestamp(us + POSTGRES_EPOCH)),
        },
        _ => return Err(no_binary(oid_of(kind))),
    };
    value.ok_or_else(|| refusal("22008", format!("a parameter is out of range for {kind}: check its value")))
}

fn read_array(body: &mut Body<'_>, element: u32) -> Result<String, Error> {
    let (dimensions, flags, given) = (body.u32()?, body.u32()?, body.u32()?);
    if flags > 1 {
        return Err(invalid_binary());
    }
    if given != element {
        return Err(refusal("42804", format!("an array has elements of type {given}: send type {element}")));
    }
    if dimensions as usize > ARRAY_DIMENSIONS_MAX {
        return Err(refusal(
            "54000",
            format!("an array has at most {ARRAY_DIMENSIONS_MAX} dimensions: send JSON"),
        ));
    }
    let (lengths, firsts): (Vec<_>, Vec<_>) =
        (0..dimensions).map(|_| Ok((body.u32()?, body.u32()?))).collect::<Result<_, Error>>()?;
    match &lengths[..] {
        [length, inner @ ..] if !lengths.contains(&0) => {
            if firsts.iter().any(|first| *first != 1) {
                return Err(refusal("0A000", "an array does not start at 1: send one that does"));
            }
            read_dimension(body, *length, inner, element, &mut Room::default())
        }
        _ => Ok("{}".to_owned()),
    }
}

/// `inner` has the lengths of the dimensions within.
fn read_dimension(
    body: &mut Body<'_>,
    length: u32,
    inner: &[u32],
    element: u32,
    room: &mut Room,
) -> Result<String, Error> {
    if let [next, inner @ ..] = inner {
        let parts = (0..length).map(|_| read_dimension(body, *next, inner, element, room));
        return Ok(format!("{{{}}}", parts.collect::<Result<Vec<_>, _>>()?.join(",")));
    }
    let items =
        (0..length).map(|_| body.value()?.map(|bytes| room.admit(text_of(bytes, element)?)).transpose());
    array(items.collect::<Result<Vec<_>, _>>()?)
}

/// Counts the text of parameters. A `numeric` of ten bytes can have over 100,000 digits.
#[derive(Default)]
pub(crate) struct Room {
    pub(crate) used: usize,
}

impl Room {
    pub(crate) fn admit(&mut self, text: String) -> Result<String, Error> {
        self.used += text.len();
        if self.used > PARAMETER_BYTES_MAX {
            let hint =
                format!("parameters have at most {PARAMETER_BYTES_MAX} bytes as text: send less at once");
            return Err(refusal("54000", hint));
        }
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_pgtypes::input;
    use ebla_pgtypes::types::{TYPES, array_of};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_array_of_numbers_reads_back(number in r"-?[0019]{1,50}(\.[0019]{1,50})?|NaN|-?Infinity") {
            let (kind, context, mut out) = (array_of(Type::Numeric), Context::default(), Vec::new());
            let list = input(&format!("{{{number},NULL}}"), &kind, &context).unwrap();
            put_binary(&mut out, &list, &kind, &context).unwrap();
            prop_assert_eq!(input(&text_of(&out, oid_of(&kind)).unwrap(), &kind, &context).unwrap(), list);
        }

        #[test]
        fn any_bytes_give_bounded_text_or_an_error(bytes in prop::collection::vec(prop::sample::select(vec![0, 0, 0, 1, 23, 127, 128, 255]), 0..30)) {
            for oid in TYPES.iter().flat_map(|entry| [entry.oid, entry.array_oid]) {
                prop_assert!(text_of(&bytes, oid).map_or(true, |text| text.len() < 150_000));
            }
        }
    }
}
