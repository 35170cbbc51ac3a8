//! Input, output, casts, modifiers and sort keys. A `"char"` is held as it prints: `a`, `\303`, or nothing for zero.

use super::{bytes, codecs, network, split_chars, text};
use crate::objects::names::truncated;
use crate::objects::types::MODIFIER_HEADER;
use crate::types::sql_name;
use crate::values::is_space;
use crate::{Context, Error, Result, Value, enums};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use uuid::Uuid;

pub(crate) fn input(source: &str, kind: &Type, _: &Context) -> Result<Value> {
    let invalid = |form| Error::syntax("22P02", source, kind, form);
    Ok(match kind {
        Type::Boolean => {
            let word = source.trim_matches(is_space);
            Datum::Boolean(parse_boolean(word).ok_or_else(|| invalid("true or false"))?)
        }
        Type::Uuid => text(parse_uuid(source).ok_or_else(|| invalid("32 hexadecimal digits"))?.to_string()),
        Type::Inet => text(network::parse(source)?.to_string()),
        Type::Bytea => bytes(match source.strip_prefix("\\x") {
            Some(digits) => codecs::from_hex(digits)?,
            None => codecs::from_escapes(source)?,
        }),
        Type::Enum(kind) => enums::position(kind, source).map(|_| text(source))?,
        Type::Name => text(truncated(source)),
        Type::Byte => from_byte(to_byte(source)),
        _ => text(source),
    })
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, _: &Type, context: &Context) -> Result<Cow<'a, str>> {
    Ok(match value {
        Datum::Text(string) => Cow::Borrowed(string),
        Datum::Boolean(value) => Cow::Borrowed(if *value { "t" } else { "f" }),
        Datum::Bytes(data) if context.style.escapes_bytea => codecs::to_escapes(data, b' '..=b'~').into(),
        Datum::Bytes(data) => format!("\\x{}", hex::encode(data)).into(),
        _ => return Err(Error::mistyped()),
    })
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    Ok(match (value, from, to) {
        (Datum::Integer(number), _, Type::Boolean) => Datum::Boolean(*number != 0),
        (Datum::Integer(number), _, Type::Byte) => match i8::try_from(*number) {
            Ok(number) => from_byte(number.cast_unsigned()),
            Err(_) => return Err(Error::new("22003", "\"char\" out of range: give -128 to 127")),
        },
        (Datum::Boolean(value), _, Type::Integer) => Datum::Integer((*value).into()),
        (Datum::Boolean(value), ..) => text(value.to_string()),
        (Datum::Text(string), _, Type::Integer) => Datum::Integer(to_byte(string).cast_signed().into()),
        (Datum::Text(string), Type::Char, Type::Text | Type::Varchar) => text(unpadded(string)),
        (Datum::Text(string), Type::Char, Type::Name) => text(unpadded(truncated(string))),
        (Datum::Text(string), Type::Inet, _) => {
            network::parse(string).map(|it| text(format!("{}/{}", it.host(), it.prefix)))?
        }
        (Datum::Text(string), ..) => input(string, to, context)?,
        _ => return Err(Error::mistyped()),
    })
}

pub(crate) fn modify(value: &Datum<'_>, kind: &Type, modifier: i32, is_explicit: bool) -> Result<Value> {
    let (Datum::Text(string), Type::Varchar | Type::Char, Ok(length)) =
        (value, kind, usize::try_from(modifier.saturating_sub(MODIFIER_HEADER)))
    else {
        return Ok(value.clone().into_owned());
    };
    let (kept, excess) = split_chars(string, length);
    if !is_explicit && !unpadded(excess).is_empty() {
        let kind = sql_name(kind);
        return Err(Error::new("22001", format!("value too long for type {kind}({length}): shorten it")));
    }
    let padding = if *kind == Type::Char { length - kept.chars().count() } else { 0 };
    Ok(text(kept.to_owned() + &" ".repeat(padding)))
}

pub(crate) fn sort_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    match (value, kind) {
        (Datum::Boolean(value), _) => key.push((*value).into()),
        (Datum::Text(string), Type::Inet) => key.extend(network::parse(string)?.ordered()),
        (Datum::Text(label), Type::Enum(kind)) => {
            key.extend((enums::position(kind, label)? as u32).to_be_bytes())
        }
        (Datum::Text(string), Type::Byte) => key.push(to_byte(string)),
        (Datum::Text(string), Type::Char) => terminated(unpadded(string).as_bytes(), key),
        (Datum::Text(string), _) => terminated(string.as_bytes(), key),
        (Datum::Bytes(data), _) => terminated(data, key),
        _ => return Err(Error::mistyped()),
    }
    Ok(())
}

/// Two zeros end the key. A zero in the data is followed by 255.
fn terminated(data: &[u8], key: &mut Vec<u8>) {
    for part in data.split(|byte| *byte == 0) {
        key.extend_from_slice(part);
        key.extend([0, u8::MAX]);
    }
    key.pop();
    key.push(0);
}

/// Reads `true`, `yes`, `on`, `1`, their opposites, or a unique prefix of one, in any case.
#[must_use]
pub fn parse_boolean(word: &str) -> Option<bool> {
    let begins = |full: &&str| full.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    let is_true = ["true", "yes", "on", "1"].iter().any(begins);
    (is_true != ["false", "no", "off", "0"].iter().any(begins)).then_some(is_true)
}

/// A hyphen may stand between any two groups of four digits.
fn parse_uuid(source: &str) -> Option<Uuid> {
    let inner = source.strip_prefix('{').map_or(Some(source), |rest| rest.strip_suffix('}'))?;
    let mut data = [0; 16];
    hex::decode_to_slice(inner.replace('-', ""), &mut data).ok()?;
    let is_grouped = inner.split('-').all(|group| !group.is_empty() && group.len().is_multiple_of(4));
    is_grouped.then(|| Uuid::from_bytes(data))
}

/// The significant part of a `character(n)`.
pub(super) fn unpadded(string: &str) -> &str {
    string.trim_end_matches(' ')
}

fn to_byte(string: &str) -> u8 {
    match *string.as_bytes() {
        [b'\\', a @ b'0'..=b'7', b @ b'0'..=b'7', c @ b'0'..=b'7'] => codecs::octal([a, b, c]),
        [first, ..] => first,
        [] => 0,
    }
}

fn from_byte(byte: u8) -> Value {
    match byte {
        0 => text(""),
        1..0x80 => text(char::from(byte)),
        _ => text(format!("\\{byte:o}")),
    }
}
