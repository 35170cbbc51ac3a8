//! The escapes of `E'...'` and `U&'...'`.

use super::lexer::malformed;
use crate::error::{Failure, Result, bad_query};
use std::ops::RangeInclusive;

/// What an escape stands for.
enum Unit {
    Byte(u8),
    /// A code point, or half of a surrogate pair.
    Code(u32),
}

pub(super) fn c_style(text: &str) -> Result<String> {
    unescape(text, b'\\', |rest| {
        let byte = |value: u32| Unit::Byte(value.to_le_bytes()[0]);
        if let Some(value) = digits(rest, 8, 1..=3) {
            return Ok(byte(value));
        }
        Ok(match rest.split_off_first().copied().unwrap_or(b'\\') {
            b'b' => Unit::Byte(b'\x08'),
            b'f' => Unit::Byte(b'\x0c'),
            b'n' => Unit::Byte(b'\n'),
            b'r' => Unit::Byte(b'\r'),
            b't' => Unit::Byte(b'\t'),
            b'x' => digits(rest, 16, 1..=2).map_or(Unit::Byte(b'x'), byte),
            b'u' => code(rest, 4, "22025")?,
            b'U' => code(rest, 8, "22025")?,
            other => Unit::Byte(other),
        })
    })
}

pub(super) fn unicode(text: &str, escape: u8) -> Result<String> {
    unescape(text, escape, |rest| match rest.first().copied() {
        Some(first) if first == escape || first == b'+' => {
            rest.split_off_first();
            if first == escape { Ok(Unit::Byte(escape)) } else { code(rest, 6, "42601") }
        }
        _ => code(rest, 4, "42601"),
    })
}

fn digits(rest: &mut &[u8], radix: u32, counts: RangeInclusive<usize>) -> Option<u32> {
    let digits = rest.iter().take(*counts.end()).map_while(|byte| char::from(*byte).to_digit(radix));
    let (count, value) = digits.fold((0, 0), |(count, value), digit| (count + 1, value * radix + digit));
    *rest = &rest[count..];
    counts.contains(&count).then_some(value)
}

fn code(rest: &mut &[u8], count: usize, state: &'static str) -> Result<Unit> {
    let code = digits(rest, 16, count..=count).map(Unit::Code);
    code.ok_or_else(|| bad_query(state, format!("invalid Unicode escape: give {count} hexadecimal digits")))
}

fn no_character() -> Failure {
    malformed("a Unicode escape is no character: give a code point or a surrogate pair")
}

fn surrogate_pair(high: u32, low: Option<Unit>) -> Option<char> {
    let Unit::Code(low) = low? else { return None };
    char::decode_utf16([u16::try_from(high).ok()?, u16::try_from(low).ok()?]).next()?.ok()
}

/// `read` consumes what follows an `escape`.
fn unescape(text: &str, escape: u8, read: impl Fn(&mut &[u8]) -> Result<Unit>) -> Result<String> {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::new());
    let mut next = || match rest.split_off_first().copied() {
        Some(byte) if byte == escape => read(&mut rest).map(Some),
        byte => Ok(byte.map(Unit::Byte)),
    };
    while let Some(unit) = next()? {
        match unit {
            Unit::Byte(byte) => bytes.push(byte),
            Unit::Code(0) => return Err(no_character()),
            Unit::Code(code) => {
                let c = match char::from_u32(code) {
                    Some(c) => c,
                    None => surrogate_pair(code, next()?).ok_or_else(no_character)?,
                };
                bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
            }
        }
    }
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| bad_query("22021", "invalid byte sequence for encoding UTF8: use bytea for bytes"))
}
