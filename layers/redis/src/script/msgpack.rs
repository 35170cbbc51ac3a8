//! The library `cmsgpack`. As in Redis, it has neither binary strings nor extensions.

use super::values::{check_output, extent, number};
use crate::limits::NESTING_MAX;
use ebla_lua::{function, poll};
use mlua::{Error, ExternalResult as _, IntoLuaMulti as _, Lua, LuaString, MultiValue, Result, Table, Value};
use rmp::{Marker, decode, encode};

/// Redis packs a deeper table as nil, which ends a cycle.
const PACKED_DEPTH: usize = 16;

/// Values that a function of Lua can return.
pub(super) const RESULTS: usize = 8_000;

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let pack = function(lua, |lua, values: MultiValue| {
        let mut out = Vec::new();
        values.front().ok_or_else(|| Error::runtime("MessagePack pack needs input."))?;
        values.iter().try_for_each(|value| write(&mut out, value, 0)).and_then(|()| lua.create_string(out))
    })?;
    let table = lua.create_table_from([
        ("pack", pack),
        ("unpack", function(lua, |lua, text| Ok(unpack(lua, (text, usize::MAX, None))?.1))?),
        ("unpack_one", function(lua, |lua, (text, offset)| unpack(lua, (text, 1, offset)))?),
        ("unpack_limit", function(lua, unpack_limit)?),
    ])?;
    table.raw_set("_NAME", "cmsgpack")?;
    table.raw_set("_VERSION", "lua-cmsgpack 0.4.0")?;
    Ok(table)
}

fn write(out: &mut Vec<u8>, value: &Value, depth: usize) -> Result<()> {
    match (value, number(value)) {
        (_, Some(number))
            if number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number) =>
        {
            encode::write_sint(out, number as i64).into_lua_err()?;
        }
        (_, Some(number)) if f64::from(number as f32) == number => {
            encode::write_f32(out, number as f32).into_lua_err()?
        }
        (_, Some(number)) => encode::write_f64(out, number).into_lua_err()?,
        (Value::Boolean(value), _) => encode::write_bool(out, *value)?,
        (Value::String(text), _) => {
            encode::write_str_len(out, text.as_bytes().len() as u32).into_lua_err()?;
            out.extend_from_slice(&text.as_bytes());
        }
        (Value::Table(table), _) if depth < PACKED_DEPTH => match extent(table)? {
            (count, Some(last)) if count == last => {
                encode::write_array_len(out, count as u32).into_lua_err()?;
                table.sequence_values().try_for_each(|value| write(out, &value?, depth + 1))?;
            }
            (count, _) => {
                encode::write_map_len(out, count as u32).into_lua_err()?;
                table.for_each(|key, value| {
                    [key, value].iter().try_for_each(|part| write(out, part, depth + 1))
                })?;
            }
        },
        _ => encode::write_nil(out)?,
    }
    check_output(out.len())
}

/// The next offset, which is -1 at the end, and up to `count` values.
fn unpack(lua: &Lua, (text, count, offset): (LuaString, usize, Option<usize>)) -> Result<(i64, MultiValue)> {
    let (text, mut values) = (text.as_bytes(), MultiValue::new());
    let mut rest = text.get(offset.unwrap_or(0)..).ok_or_else(|| missing(()))?;
    while !rest.is_empty() && values.len() < count {
        if values.len() == RESULTS {
            return Err(Error::runtime(
                "too many return values at once; use unpack_one or unpack_limit instead.",
            ));
        }
        values.push_back(read(lua, &mut rest, 0)?);
    }
    Ok((if rest.is_empty() { -1 } else { (text.len() - rest.len()) as i64 }, values))
}

/// With a count and an offset of 0, Redis returns all values and no offset.
fn unpack_limit(lua: &Lua, arguments: (LuaString, usize, Option<usize>)) -> Result<MultiValue> {
    match arguments {
        (text, 0, None | Some(0)) => Ok(unpack(lua, (text, usize::MAX, None))?.1),
        arguments => unpack(lua, arguments)?.into_lua_multi(lua),
    }
}

fn missing<T>(_: T) -> Error {
    Error::runtime("Missing bytes in input.")
}

fn read(lua: &Lua, rest: &mut &[u8], depth: usize) -> Result<Value> {
    poll()?;
    let malformed = || Error::runtime("Bad data format in input.");
    Ok(match Marker::from_u8(*rest.first().ok_or_else(|| missing(()))?) {
        _ if depth > NESTING_MAX => return Err(malformed()),
        Marker::Null => decode::read_nil(rest).map(|()| Value::Nil).map_err(missing)?,
        Marker::True | Marker::False => Value::Boolean(decode::read_bool(rest).map_err(missing)?),
        Marker::F32 => Value::Number(decode::read_f32(rest).map_err(missing)?.into()),
        Marker::F64 => Value::Number(decode::read_f64(rest).map_err(missing)?),
        // Redis reads it as signed.
        Marker::U64 => Value::Number(decode::read_u64(rest).map_err(missing)?.cast_signed() as f64),
        Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32 => {
            let length = decode::read_str_len(rest).map_err(missing)? as usize;
            Value::String(lua.create_string(rest.split_off(..length).ok_or_else(|| missing(()))?)?)
        }
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            let table = lua.create_table()?;
            for index in 1..=decode::read_array_len(rest).map_err(missing)? {
                table.raw_set(index, read(lua, rest, depth + 1)?)?;
            }
            Value::Table(table)
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            let table = lua.create_table()?;
            for _ in 0..decode::read_map_len(rest).map_err(missing)? {
                let key = read(lua, rest, depth + 1)?;
                if key.is_nil() || number(&key).is_some_and(f64::is_nan) {
                    return Err(malformed());
                }
                table.raw_set(key, read(lua, rest, depth + 1)?)?;
            }
            Value::Table(table)
        }
        _ => Value::Number(decode::read_int(rest).map_err(|_| malformed())?),
    })
}
