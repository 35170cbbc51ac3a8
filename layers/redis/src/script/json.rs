//! The library `cjson`. Its strings are any bytes, and its numbers have 14 digits, so no general JSON library fits.

use super::values::{check_output, extent, number};
use crate::limits::NESTING_MAX;
use crate::protocol::double;
use ebla_lua::{function, poll};
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};
use std::cell::Cell;
use std::rc::Rc;
use std::slice::from_mut;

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

/// What a script can configure. A switch is 0 or 1.
#[derive(Clone, Copy)]
pub(super) struct Options {
    /// Whether a sparse array becomes an object; the ratio and the length above which it is sparse.
    sparse: [usize; 3],
    encode_depth: usize,
    decode_depth: usize,
    digits: usize,
    /// It has no effect.
    keeps_buffer: usize,
    /// For infinity and NaN: an index of `SWITCH`.
    encodes_invalid: usize,
    decodes_invalid: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sparse: [0, 2, 10],
            encode_depth: 1_000,
            decode_depth: 1_000,
            digits: 14,
            keeps_buffer: 1,
            encodes_invalid: 0,
            decodes_invalid: 1,
        }
    }
}

const SWITCH: [&str; 3] = ["off", "on", "null"];

/// The values of an option.
enum Domain {
    /// The first words of `SWITCH`, and booleans.
    Switch(usize),
    /// From the least to the greatest.
    Integer(i32, i32),
}

/// A function that sets and returns options: its name, its arguments, and their fields.
type Setter = (&'static str, &'static [Domain], fn(&mut Options) -> &mut [usize]);

const COUNT: Domain = Domain::Integer(0, i32::MAX);
const DEPTH: Domain = Domain::Integer(1, i32::MAX);

const SETTERS: [Setter; 7] = [
    ("encode_sparse_array", &[Domain::Switch(2), COUNT, COUNT], |options| &mut options.sparse),
    ("encode_max_depth", &[DEPTH], |options| from_mut(&mut options.encode_depth)),
    ("decode_max_depth", &[DEPTH], |options| from_mut(&mut options.decode_depth)),
    ("encode_number_precision", &[Domain::Integer(1, 14)], |options| from_mut(&mut options.digits)),
    ("encode_keep_buffer", &[Domain::Switch(2)], |options| from_mut(&mut options.keeps_buffer)),
    ("encode_invalid_numbers", &[Domain::Switch(3)], |options| from_mut(&mut options.encodes_invalid)),
    ("decode_invalid_numbers", &[Domain::Switch(2)], |options| from_mut(&mut options.decodes_invalid)),
];

impl Domain {
    /// Sets an option unless the argument is nil, and returns its value.
    fn update(&self, lua: &Lua, option: &mut usize, argument: Value) -> Result<Value> {
        let new = match (self, argument) {
            (_, Value::Nil) => Some(*option),
            (Self::Switch(_), Value::Boolean(is_on)) => Some(is_on.into()),
            (Self::Switch(count), word) => {
                SWITCH[..*count].iter().position(|known| word.as_string().is_some_and(|word| word == known))
            }
            (Self::Integer(least, most), number) => {
                let number: i32 = lua.unpack(number)?;
                (*least..=*most).contains(&number).then_some(number as usize)
            }
        };
        *option = new.ok_or_else(|| Error::runtime("invalid value for an option of cjson"))?;
        match (self, *option) {
            (Self::Switch(_), index @ ..2) => lua.pack(index == 1),
            (Self::Switch(_), index) => lua.pack(SWITCH[index]),
            (Self::Integer(..), number) => lua.pack(number),
        }
    }
}

pub(super) fn library(lua: &Lua, shared: &Rc<Cell<Options>>) -> Result<Table> {
    let options = Rc::clone(shared);
    let encode = function(lua, move |lua, value: Value| {
        let mut out = Vec::new();
        write(&mut out, &options.get(), &value, 1).and_then(|()| lua.create_string(out))
    })?;
    let options = Rc::clone(shared);
    let decode = function(lua, move |lua, text: LuaString| {
        let text = text.as_bytes();
        let mut reader = Reader { lua, options: options.get(), length: text.len(), rest: &text };
        let value = reader.value(1)?;
        // As in C, a zero byte ends the text.
        let is_at_end = matches!(reader.rest.trim_ascii_start(), [] | [0, ..]);
        if is_at_end { Ok(value) } else { Err(reader.expected("the end")) }
    })?;
    let new = function(lua, |lua, ()| library(lua, &Rc::default()))?;
    let table = lua.create_table_from([("encode", encode), ("decode", decode), ("new", new)])?;
    table.raw_set("null", Value::NULL)?;
    table.raw_set("_NAME", "cjson")?;
    table.raw_set("_VERSION", "2.1.0")?;
    for (name, domains, fields) in SETTERS {
        let shared = Rc::clone(shared);
        let set = move |lua: &Lua, mut arguments: MultiValue| {
            let (mut options, mut values) = (shared.get(), MultiValue::new());
            for (domain, option) in domains.iter().zip(fields(&mut options)) {
                values.push_back(domain.update(lua, option, arguments.pop_front().unwrap_or_default())?);
            }
            shared.set(options);
            Ok(values)
        };
        table.raw_set(name, function(lua, set)?)?;
    }
    Ok(table)
}

fn number_text(options: &Options, number: f64) -> Result<String> {
    match SWITCH[options.encodes_invalid] {
        "off" if !number.is_finite() => Err(cannot(&Value::Number(number), "must not be NaN or Inf")),
        "null" if !number.is_finite() => Ok("null".to_owned()),
        _ => Ok(double::general(number, options.digits as i32)),
    }
}

fn cannot(value: &Value, why: &str) -> Error {
    Error::runtime(format!("Cannot serialise {}: {why}", value.type_name()))
}

fn write(out: &mut Vec<u8>, options: &Options, value: &Value, depth: usize) -> Result<()> {
    let [converts_sparse, ratio, safe_length] = options.sparse;
    match (value, number(value)) {
        (_, Some(number)) => out.extend(number_text(options, number)?.bytes()),
        (Value::Nil | Value::LightUserData(_), _) => out.extend(b"null"),
        (Value::Boolean(value), _) => out.extend(value.to_string().bytes()),
        (Value::String(text), _) => write_string(out, &text.as_bytes())?,
        (Value::Table(_), _) if depth > options.encode_depth.min(NESTING_MAX) => {
            return Err(Error::runtime(format!("Cannot serialise, excessive nesting ({depth})")));
        }
        (Value::Table(table), _) => match extent(table)? {
            (count, Some(last)) if ratio > 0 && last > safe_length.max(ratio * count) => {
                if converts_sparse == 0 {
                    return Err(cannot(value, "excessively sparse array"));
                }
                write_object(out, options, table, depth)?;
            }
            (1.., Some(last)) => {
                for index in 1..=last {
                    out.push(if index == 1 { b'[' } else { b',' });
                    write(out, options, &table.raw_get(index)?, depth + 1)?;
                }
                out.push(b']');
            }
            _ => write_object(out, options, table, depth)?,
        },
        _ => return Err(cannot(value, "type not supported")),
    }
    check_output(out.len())
}

fn write_object(out: &mut Vec<u8>, options: &Options, table: &Table, depth: usize) -> Result<()> {
    out.push(b'{');
    for pair in table.pairs() {
        let (key, value): (Value, Value) = pair?;
        match (&key, number(&key)) {
            (Value::String(name), _) => write_string(out, &name.as_bytes())?,
            (_, Some(number)) => write_string(out, number_text(options, number)?.as_bytes())?,
            _ => return Err(cannot(&key, "table key must be a number or string")),
        }
        out.push(b':');
        write(out, options, &value, depth + 1)?;
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    out.push(b'}');
    Ok(())
}

/// Takes the bytes up to the first one that may need an escape.
fn take_plain<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let length = rest.iter().position(|byte| matches!(*byte, ..b' ' | b'"' | b'\\' | b'/' | 0x7f));
    rest.split_off(..length.unwrap_or(rest.len())).unwrap_or_default()
}

fn write_string(out: &mut Vec<u8>, mut text: &[u8]) -> Result<()> {
    out.push(b'"');
    loop {
        check_output(out.len() + text.len())?;
        out.extend_from_slice(take_plain(&mut text));
        let Some(byte) = text.split_off_first() else { break };
        match ESCAPES.iter().find(|(escaped, _)| escaped == byte) {
            Some((_, letter)) => out.extend([b'\\', *letter]),
            None => out.extend(format!("\\u{byte:04x}").bytes()),
        }
    }
    out.push(b'"');
    Ok(())
}

struct Reader<'a> {
    lua: &'a Lua,
    options: Options,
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
        poll()?;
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
            word => Value::Number(self.number(word).ok_or_else(|| self.expected("value"))?),
        };
        self.rest = &self.rest[length..];
        Ok(value)
    }

    /// Beyond JSON it takes a plus sign, leading zeros, hexadecimal digits, infinity and NaN.
    fn number(&self, word: &[u8]) -> Option<f64> {
        match word.strip_prefix(b"-").unwrap_or(word) {
            _ if word.is_empty() || word[0] == b'.' => None,
            [b'+' | b'A'.., ..] | [b'0', b'0'..=b'9' | b'x' | b'X', ..]
                if self.options.decodes_invalid == 0 =>
            {
                None
            }
            unsigned if unsigned.eq_ignore_ascii_case(b"nan") => Some(f64::NAN),
            _ => double::lenient(word),
        }
    }

    fn table(&mut self, close: u8, depth: usize) -> Result<Table> {
        if depth > self.options.decode_depth.min(NESTING_MAX) {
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
        poll().ok()?;
        text.extend_from_slice(take_plain(rest));
        let mut units = Vec::new();
        while rest.starts_with(b"\\u") {
            units.push(u16::from_be_bytes(hex::FromHex::from_hex(&rest.split_off(..6)?[2..]).ok()?));
        }
        text.extend(String::from_utf16(&units).ok()?.bytes());
        match *rest.split_off_first()? {
            0 => return None,
            b'"' => return Some(text),
            b'\\' => text.push(
                rest.split_off_first().and_then(|next| ESCAPES.iter().find(|(_, letter)| letter == next))?.0,
            ),
            byte => text.push(byte),
        }
    }
}
