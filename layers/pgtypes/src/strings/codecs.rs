//! The text forms of bytes: `hex`, `escape` and `base64`.

use crate::{Error, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use ebla_schema::Type;
use std::ops::RangeInclusive;

/// What `hex` and `base64` skip.
const SPACES: [char; 4] = [' ', '\t', '\n', '\r'];
/// The bytes in a line of 76 characters.
const BASE64_LINE_BYTES: usize = 57;

pub(super) fn from_hex(digits: &str) -> Result<Vec<u8>> {
    let invalid = |_| Error::new("22023", "invalid hexadecimal data: give two digits for each byte");
    let mut data = Vec::with_capacity(digits.len() / 2);
    for word in digits.split(SPACES) {
        data.extend(hex::decode(word).map_err(invalid)?);
    }
    Ok(data)
}

/// The low eight bits of three octal digits.
pub(super) fn octal(digits: [u8; 3]) -> u8 {
    digits.iter().fold(0, |byte, digit| byte << 3 | digit & 7)
}

pub(super) fn from_escapes(source: &str) -> Result<Vec<u8>> {
    let (mut data, mut rest) = (Vec::with_capacity(source.len()), source.as_bytes());
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(data),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => (octal([a, b, c]), 4),
            [b'\\', ..] => {
                let form = "a backslash or three octal digits after each backslash";
                return Err(Error::syntax("22P02", source, &Type::Bytea, form));
            }
            [byte, ..] => (byte, 1),
        };
        data.push(byte);
        rest = &rest[length..];
    }
}

/// Bytes outside `plain` are written in octal.
pub(super) fn to_escapes(data: &[u8], plain: RangeInclusive<u8>) -> String {
    let mut result = String::with_capacity(data.len());
    for &byte in data {
        match byte {
            b'\\' => result.push_str("\\\\"),
            _ if plain.contains(&byte) => result.push(byte.into()),
            _ => {
                result.push('\\');
                result.extend([6, 3, 0].map(|shift| char::from(b'0' + (byte >> shift & 7))));
            }
        }
    }
    result
}

pub(super) fn to_base64(data: &[u8]) -> String {
    let mut result = String::new();
    for line in data.chunks(BASE64_LINE_BYTES) {
        BASE64_STANDARD.encode_string(line, &mut result);
        result.extend((line.len() == BASE64_LINE_BYTES).then_some('\n'));
    }
    result
}

/// As in PostgreSQL, data may follow the padding. Each later group is as short as the padded one.
pub(super) fn from_base64(source: &str) -> Result<Vec<u8>> {
    let invalid = || Error::new("22023", "invalid base64 data: give groups of four symbols, padded with =");
    let symbols = source.replace(SPACES, "");
    let padding = symbols.find('=');
    if !symbols.len().is_multiple_of(4) || padding.is_some_and(|offset| offset % 4 < 2) {
        return Err(invalid());
    }
    let mut data = BASE64_STANDARD.decode(symbols.replace('=', "A")).map_err(|_| invalid())?;
    if let Some(offset) = padding {
        let padded = data.split_off(offset / 4 * 3);
        data.extend(padded.chunks(3).flat_map(|group| group.iter().take(offset % 4 - 1)));
    }
    Ok(data)
}
