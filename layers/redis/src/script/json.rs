//! The library `cjson`. Its strings are any bytes, and its numbers have 14 digits, so no general JSON library fits.

use super::values::{check_output, extent, number};
use crate::limits::NESTING_MAX;
use crate::protocol::double;
use mlua::{Error, Lua, LuaString, Result, Table, Value};

/// Bytes and the letters of their escapes.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (8, b'b'),
    (12, b'f'),
    (b'\n', b'n'),
    (b'\r', b'r'),
    (b'\t', b't'),
];

/// An array above this length must have at least half of its elements.
const SPARSE_LENGTH: usize = 10;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let encode = lua.create_function(|lua, value: Value| {
        let mut out = Vec::new();
        write(&mut out, &value, 1).and_then(|()| lua.create_string(out))
    })?;
    let decode = lua.create_function(|lua, text: LuaString| {
        let text = text.as_bytes();
        let mut reader = Reader { lua, length: text.len(), rest: &text };
        let value = reader.value(1)?;
        if reader.rest.trim_ascii().is_empty() { Ok(value) } else { Err(reader.expected("the end")) }
    })?;
    lua.create_table_from([
        ("encode", Value::Function(encode)),
        ("decode", Value::Function(decode)),
        ("null", Value::NULL),
    ])
}

fn cannot(value: &Value, why: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {why}", value.type_name()))
}

fn write(out: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    match (value, number(value)) {
        (_, Some(number)) if number.is_finite() => out.extend(double::general(number, 14).bytes()),
        (_, Some(_)) => return Err(cannot(value, "must not be NaN or Inf")),
        (Value::Nil | Value::LightUserData(_), _) => out.extend(b"null"),
        (Value::Boolean(value), _) => out.extend(value.to_string().bytes()),
        (Value::String(text), _) => write_string(out, &text.as_bytes())?,
        (Value::Table(_), _) if depth > NESTING_MAX => {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        (Value::Table(table), _) => match extent(table)? {
            (count, Some(last)) if last > SPARSE_LENGTH.max(2 * count) => {
                return Err(cannot(value, "excessively sparse array"));
            }
            (1.., Some(last)) => {
                for index in 1..=last {
                    out.push(if index == 1 { b'[' } else { b',' });
                    write(out, &table.raw_get(index)?, depth + 1)?;
                }
                out.push(b']');
            }
            _ => write_object(out, table, depth)?,
        },
        _ => return Err(cannot(value, "type not supported")),
    }
    check_output(out.len())
}

fn write_object(out: &mut Vec<u8>, table: &Table, depth: usize) -> Result<()> {
    out.push(b'{');
    for pair in table.pairs() {
        let (key, value): (Value, Value) = pair?;
        match (&key, number(&key)) {
            (Value::String(name), _) => write_string(out, &name.as_bytes())?,
            (_, Some(number)) => write_string(out, double::general(number, 14).as_bytes())?,
            _ => return Err(cannot(&key, "table key must be a number or string")),
        }
        out.push(b':');
        write(out, &value, depth + 1)?;
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    out.push(b'}');
    Ok(())
}

fn write_string(out: &mut Vec<u8>, text: &[u8]) -> Result<()> {
    out.push(b'"');
    for byte in text {
        match ESCAPES.iter().find(|(escaped, _)| escaped == byte) {
            Some((_, letter)) => out.extend([b'\\', *letter]),
            None if byte.is_ascii_control() => out.extend(format!("\\u{byte:04x}").bytes()),
            None => out.push(*byte),
        }
        check_output(out.len())?;
    }
    out.push(b'"');
    Ok(())
}

struct Reader<'a> {
    lua: &'a Lua,
    length: usize,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn expected(&self, what: &str) -> Error {
        Error::runtime(format!(
            "Expected {what} but found invalid token at character {}",
            self.length - self.rest.len() + 1
        ))
    }

    fn takes(&mut self, sign: u8) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first() == Some(&sign) && self.rest.split_off_first().is_some()
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        if let Some([_, close]) = [b"{}", b"[]"].into_iter().find(|[open, _]| self.takes(*open)) {
            return self.table(*close, depth).map(Value::Table);
        }
        if self.rest.starts_with(b"\"") {
            return self.string();
        }
        let length =
            self.rest.iter().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let value = match &self.rest[..length] {
            b"null" => Value::NULL,
            word @ (b"true" | b"false") => Value::Boolean(word == b"true"),
            word => Value::Number(
                double::lenient(word).filter(|_| length > 0).ok_or_else(|| self.expected("value"))?,
            ),
        };
        self.rest = &self.rest[length..];
        Ok(value)
    }

    fn table(&mut self, close: u8, depth: usize) -> Result<Table> {
        if depth > NESTING_MAX {
            return Err(Error::runtime(format!("Found too many nested data structures ({depth})")));
        }
        let (table, mut count) = (self.lua.create_table()?, 0);
        while !self.takes(close) {
            if count > 0 && !self.takes(b',') {
                return Err(self.expected("comma"));
            }
            count += 1;
            let key = if close == b']' { Value::Integer(count) } else { self.string()? };
            if close == b'}' && !self.takes(b':') {
                return Err(self.expected("colon"));
            }
            table.raw_set(key, self.value(depth + 1)?)?;
        }
        Ok(table)
    }

    fn string(&mut self) -> Result<Value> {
        let text = self.takes(b'"').then(|| unquote(&mut self.rest)).flatten();
        self.lua.create_string(text.ok_or_else(|| self.expected("string"))?).map(Value::String)
    }
}

fn unquote(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    loop {
        let mut units = Vec::new();
        while rest.starts_with(b"\\u") {
            units.push(u16::from_be_bytes(hex::FromHex::from_hex(&rest.split_off(..6)?[2..]).ok()?));
        }
        text.extend(String::from_utf16(&units).ok()?.bytes());
        match *rest.split_off_first()? {
            b'"' => return Some(text),
            b'\\' => text.push(
                rest.split_off_first().and_then(|next| ESCAPES.iter().find(|(_, letter)| letter == next))?.0,
            ),
            byte => text.push(byte),
        }
    }
}
