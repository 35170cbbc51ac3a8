//! Bits and bytes, hashes, and conversion between character sets.

use super::{bytes, codecs, integer, text};
use crate::{Body, Call, Error, Function, Result, Value};
use ebla_schema::Datum;
use md5::Md5;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};

/// How the names and aliases of PostgreSQL's other character sets begin.
const OTHER_CHARSETS: [&str; 18] = [
    "abc",
    "alt",
    "big5",
    "euc",
    "gb18030",
    "gbk",
    "iso8859",
    "johab",
    "koi8",
    "latin",
    "mskanji",
    "muleinternal",
    "shiftjis",
    "sjis",
    "tcvn",
    "uhc",
    "vscii",
    "win",
];

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("get_byte(bytea, int4) int4", |call| get(call, 8)),
        Function::scalar("get_bit(bytea, int8) int4", |call| get(call, 1)),
        Function::scalar("set_byte(bytea, int4, int4) bytea", |call| set(call, 8)),
        Function::scalar("set_bit(bytea, int8, int4) bytea", |call| set(call, 1)),
        Function::scalar("bit_count(bytea) int8", |call| {
            Ok(Datum::Integer(call.bytes(0)?.iter().map(|byte| i64::from(byte.count_ones())).sum()))
        }),
        Function::new("bit_count(bit) int8", Body::Refused),
        Function::new("get_bit(bit, int4) int4", Body::Refused),
        Function::new("set_bit(bit, int4, int4) bit", Body::Refused),
        Function::scalar("md5(text) text", |call| Ok(text(hex::encode(Md5::digest(call.text(0)?))))),
        Function::scalar("md5(bytea) text", |call| Ok(text(hex::encode(Md5::digest(call.bytes(0)?))))),
        Function::scalar("sha224(bytea) bytea", hash::<Sha224>),
        Function::scalar("sha256(bytea) bytea", hash::<Sha256>),
        Function::scalar("sha384(bytea) bytea", hash::<Sha384>),
        Function::scalar("sha512(bytea) bytea", hash::<Sha512>),
        Function::scalar("encode(bytea, text) text", encode).costly(),
        Function::scalar("decode(text, text) bytea", decode),
        Function::scalar("convert(bytea, name, name) bytea", |call| {
            convert(call, call.bytes(0)?, Charset::named(call.text(1)?)?, Charset::named(call.text(2)?)?)
        })
        .costly(),
        Function::scalar("convert_to(text, name) bytea", |call| {
            convert(call, call.text(0)?.as_bytes(), Charset::Utf8, Charset::named(call.text(1)?)?)
        }),
        Function::scalar("convert_from(bytea, name) text", |call| {
            Charset::named(call.text(1)?)?.or(Charset::Utf8).decode(call, call.bytes(0)?).map(text)
        })
        .costly(),
        Function::scalar("length(bytea, name) int4", |call| {
            Ok(integer(Charset::named(call.text(1)?)?.decode(call, call.bytes(0)?)?.chars().count()))
        }),
    ]
}

/// The byte and the mask of the field that the second argument names. Each field has `width` bits.
fn locate(call: &Call<'_>, width: usize) -> Result<(usize, u8)> {
    let (fields, index) = (call.bytes(0)?.len() * 8 / width, call.integer(1)?);
    match usize::try_from(index) {
        Ok(index) if index < fields => {
            Ok((index * width / 8, (u8::MAX >> (8 - width)) << (index * width % 8)))
        }
        _ => Err(Error::new(
            "2202E",
            format!("index {index} out of valid range: give at least 0 and less than {fields}"),
        )),
    }
}

fn get(call: &Call<'_>, width: usize) -> Result<Value> {
    let (offset, mask) = locate(call, width)?;
    Ok(Datum::Integer(((call.bytes(0)?[offset] & mask) >> mask.trailing_zeros()).into()))
}

fn set(call: &Call<'_>, width: usize) -> Result<Value> {
    let ((offset, mask), value) = (locate(call, width)?, call.integer(2)?);
    if width == 1 && !matches!(value, 0 | 1) {
        return Err(Error::new("22023", "invalid value for a bit: give 0 or 1"));
    }
    let mut data = call.bytes(0)?.to_vec();
    data[offset] = (data[offset] & !mask) | ((value as u8) << mask.trailing_zeros());
    Ok(bytes(data))
}

fn hash<D: Digest>(call: &Call<'_>) -> Result<Value> {
    Ok(bytes(D::digest(call.bytes(0)?).as_slice()))
}

fn encode(call: &Call<'_>) -> Result<Value> {
    let data = call.bytes(0)?;
    let (size, encode): (_, fn(&[u8]) -> String) = match call.text(1)?.to_ascii_lowercase().as_str() {
        "hex" => (data.len() * 2, |data| hex::encode(data)),
        "base64" => (data.len() / 3 * 4, codecs::to_base64),
        "escape" => {
            let escaped = data.iter().filter(|byte| matches!(byte, 0 | b'\\' | 0x80..)).count();
            (data.len() + 3 * escaped, |data| codecs::to_escapes(data, 1..=0x7F))
        }
        _ => return Err(unknown_format()),
    };
    call.context.check_size(size)?;
    Ok(text(encode(data)))
}

fn decode(call: &Call<'_>) -> Result<Value> {
    let source = call.text(0)?;
    Ok(bytes(match call.text(1)?.to_ascii_lowercase().as_str() {
        "hex" => codecs::from_hex(source)?,
        "base64" => codecs::from_base64(source)?,
        "escape" => codecs::from_escapes(source)?,
        _ => return Err(unknown_format()),
    }))
}

fn unknown_format() -> Error {
    Error::new("22023", "unrecognized encoding: give hex, base64 or escape")
}

#[derive(Clone, Copy, PartialEq)]
enum Charset {
    Utf8,
    Latin1,
    SqlAscii,
}

impl Charset {
    fn named(name: &str) -> Result<Self> {
        match name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase().as_str() {
            "utf8" | "unicode" => Ok(Self::Utf8),
            "latin1" | "iso88591" => Ok(Self::Latin1),
            "sqlascii" => Ok(Self::SqlAscii),
            other if OTHER_CHARSETS.iter().any(|start| other.starts_with(start)) => {
                Err(Error::unsupported(format!("the encoding {name:?}")))
            }
            _ => Err(Error::new("22023", format!("invalid encoding name {name:?}: give UTF8 or LATIN1"))),
        }
    }

    /// `SQL_ASCII` converts nothing: it stands for the character set on the other side.
    fn or(self, other: Self) -> Self {
        if self == Self::SqlAscii { other } else { self }
    }

    fn decode(self, call: &Call<'_>, data: &[u8]) -> Result<String> {
        let string = if self == Self::Utf8 {
            String::from_utf8(data.to_vec()).ok()
        } else {
            call.context.check_size(data.iter().map(|byte| char::from(*byte).len_utf8()).sum())?;
            Some(data.iter().copied().map(char::from).collect())
        };
        let invalid =
            || Error::new("22021", "invalid byte sequence for the encoding: name the encoding of the data");
        string.filter(|string| !string.contains('\0')).ok_or_else(invalid)
    }
}

fn convert(call: &Call<'_>, data: &[u8], from: Charset, to: Charset) -> Result<Value> {
    let string = from.or(to).decode(call, data)?;
    if to.or(from) == Charset::Utf8 {
        return Ok(bytes(string));
    }
    let narrow = |c| {
        u8::try_from(c)
            .map_err(|_| Error::new("22P05", format!("{c:?} has no equivalent in LATIN1: use UTF8")))
    };
    string.chars().map(narrow).collect::<Result<Vec<_>>>().map(bytes)
}
