//! Case, normal forms and code points.

use super::classes::{is_word, to_lower, to_upper};
use super::text;
use crate::{Body, Call, Context, Error, Function, Result, Value};
use ebla_schema::Datum;
use unicode_normalization::UnicodeNormalization;

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("lower(text) text", |call| lower(call.text(0)?, call.context).map(text)),
        Function::scalar("upper(text) text", |call| upper(call.text(0)?, call.context).map(text)),
        Function::scalar("initcap(text) text", initcap),
        Function::scalar("ascii(text) int4", |call| {
            Ok(Datum::Integer(call.text(0)?.chars().next().map_or(0, u32::from).into()))
        }),
        Function::scalar("chr(int4) text", chr),
        Function::scalar("unistr(text) text", unistr),
        Function::scalar("normalize(text, text = NFC) text", |call| normalize(call).map(text)).costly(),
        Function::scalar("is_normalized(text, text = NFC) bool", is_normalized).costly(),
        Function::new("to_ascii(text) text", Body::Refused),
        Function::new("to_ascii(text, int4) text", Body::Refused),
        Function::new("to_ascii(text, name) text", Body::Refused),
    ]
}

fn collect(characters: impl Iterator<Item = char>, context: &Context) -> Result<String> {
    let mut result = String::new();
    for c in characters {
        context.check_size(result.len() + c.len_utf8())?;
        result.push(c);
    }
    Ok(result)
}

pub(super) fn lower(string: &str, context: &Context) -> Result<String> {
    if string.is_ascii() {
        Ok(string.to_ascii_lowercase())
    } else {
        collect(string.chars().map(to_lower), context)
    }
}

fn upper(string: &str, context: &Context) -> Result<String> {
    if string.is_ascii() {
        Ok(string.to_ascii_uppercase())
    } else {
        collect(string.chars().map(to_upper), context)
    }
}

fn initcap(call: &Call<'_>) -> Result<Value> {
    let mut is_in_word = false;
    let characters = call.text(0)?.chars().map(|c| {
        let changed = if is_in_word { to_lower(c) } else { to_upper(c) };
        is_in_word = c != '_' && is_word(c);
        changed
    });
    collect(characters, call.context).map(text)
}

fn chr(call: &Call<'_>) -> Result<Value> {
    let code = call.integer(0)?;
    let c = u32::try_from(code).ok().and_then(char::from_u32).filter(|c| *c != '\0');
    c.map(text).ok_or_else(|| no_character(if code < 0 { "22023" } else { "54000" }, code))
}

fn no_character(state: &'static str, code: i64) -> Error {
    Error::new(state, format!("{code} is not a valid character: give a Unicode code point other than 0"))
}

fn normalize(call: &Call<'_>) -> Result<String> {
    let string = call.text(0)?;
    match call.text(1)?.to_ascii_uppercase().as_str() {
        "NFC" => collect(string.nfc(), call.context),
        "NFD" => collect(string.nfd(), call.context),
        "NFKC" => collect(string.nfkc(), call.context),
        "NFKD" => collect(string.nfkd(), call.context),
        _ => Err(Error::new("22023", "invalid normalization form: give NFC, NFD, NFKC or NFKD")),
    }
}

fn is_normalized(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::Boolean(normalize(call)? == call.text(0)?))
}

fn unistr(call: &Call<'_>) -> Result<Value> {
    let unpaired = || Error::new("42601", "invalid Unicode surrogate pair: give both halves in order");
    let (mut rest, mut result) = (call.text(0)?, String::new());
    while let Some((literal, escape)) = rest.split_once('\\') {
        result.push_str(literal);
        let mut code;
        (code, rest) = code_point(escape)?;
        if let high @ 0xD800..0xDC00 = code {
            let (low @ 0xDC00..0xE000, after) = code_point(rest.strip_prefix('\\').ok_or_else(unpaired)?)?
            else {
                return Err(unpaired());
            };
            (code, rest) = (0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00), after);
        }
        result.push(char::from_u32(code).ok_or_else(unpaired)?);
    }
    Ok(text(result + rest))
}

/// Reads what follows a backslash.
fn code_point(escape: &str) -> Result<(u32, &str)> {
    let invalid =
        || Error::new("42601", r"invalid Unicode escape: write \XXXX, \+XXXXXX, \uXXXX or \UXXXXXXXX");
    let (rest, length) = match escape.split_at_checked(1) {
        Some(("\\", rest)) => return Ok(('\\'.into(), rest)),
        Some(("u", rest)) => (rest, 4),
        Some(("+", rest)) => (rest, 6),
        Some(("U", rest)) => (rest, 8),
        _ => (escape, 4),
    };
    let (digits, rest) = rest.split_at_checked(length).ok_or_else(invalid)?;
    match digits.chars().try_fold(0, |code: u32, c| Some(code << 4 | c.to_digit(16)?)).ok_or_else(invalid)? {
        code @ 1..=0x10_FFFF => Ok((code, rest)),
        code => Err(no_character("22023", code.into())),
    }
}
