//! The library `struct`: values as C lays them out on a little-endian machine of 64 bits.

use super::msgpack::RESULTS;
use super::values::check_output;
use ebla_lua::{function, poll};
use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

/// One value of a format.
struct Field {
    letter: u8,
    size: usize,
    alignment: usize,
    is_big_endian: bool,
}

impl Field {
    /// Its offset after padding. Redis uses a mask even if the alignment is no power of two, as that of `i6`.
    fn start(&self, at: usize) -> usize {
        let mask = self.alignment - 1;
        at + ((self.alignment - (at & mask)) & mask)
    }

    /// From little-endian bytes to those of the field, or back.
    fn ordered(&self, bytes: &[u8]) -> Vec<u8> {
        if self.is_big_endian { bytes.iter().rev().copied().collect() } else { bytes.to_vec() }
    }

    fn write(&self, number: f64) -> Vec<u8> {
        let bits = match self.letter {
            b'f' => (number as f32).to_bits().into(),
            b'd' => number.to_bits(),
            _ => number as i128 as u64,
        };
        self.ordered(&bits.to_le_bytes()[..self.size])
    }

    fn read(&self, bytes: &[u8]) -> f64 {
        let (bits, unused) = (
            self.ordered(bytes).iter().rfold(0, |bits, byte| bits << 8 | u64::from(*byte)),
            64 - 8 * self.size,
        );
        match self.letter {
            b'f' => f32::from_bits(bits as u32).into(),
            b'd' => f64::from_bits(bits),
            b'a'..=b'z' => ((bits << unused).cast_signed() >> unused) as f64,
            _ => bits as f64,
        }
    }
}

fn fields(format: &LuaString) -> Result<Vec<Field>> {
    let (format, mut fields, mut is_big_endian, mut alignment) = (format.as_bytes(), Vec::new(), false, 1);
    for option in format.chunk_by(|_, next| next.is_ascii_digit()) {
        let invalid = || Error::runtime(format!("invalid format option '{}'", char::from(option[0])));
        let count = (option.len() > 1)
            .then(|| String::from_utf8_lossy(&option[1..]).parse::<u32>().map_err(|_| invalid()));
        let (letter, count) = (option[0], count.transpose()?.map(|count| count as usize));
        let mut add = |size: usize, aligned: usize| {
            fields.push(Field { letter, size, alignment: aligned.min(alignment), is_big_endian })
        };
        match (letter, count) {
            (b' ', None) => {}
            (b'<' | b'>', None) => is_big_endian = letter == b'>',
            (b'!', _) => {
                alignment = count.or(Some(8)).filter(|count| count.is_power_of_two()).ok_or_else(invalid)?
            }
            (b'b' | b'B' | b'x' | b'c', None) => add(1, 1),
            (b'h' | b'H', None) => add(2, 2),
            (b'i' | b'I' | b'f', None) => add(4, 4),
            (b'l' | b'L' | b'T' | b'd', None) => add(8, 8),
            (b'i' | b'I', Some(size @ 1..=8)) => add(size, size),
            (b'c', Some(_)) | (b's', None) => add(count.unwrap_or(0), 1),
            _ => return Err(invalid()),
        }
        if fields.len() > RESULTS {
            return Err(Error::runtime("too many results"));
        }
    }
    Ok(fields)
}

fn pack(lua: &Lua, (format, mut values): (LuaString, MultiValue)) -> Result<LuaString> {
    let (mut out, mut next) = (Vec::new(), || values.pop_front().unwrap_or_default());
    for field in fields(&format)? {
        out.resize(field.start(out.len()), 0);
        match field.letter {
            b'x' => out.push(0),
            b'c' | b's' => {
                let text = lua.unpack::<LuaString>(next())?.as_bytes();
                out.extend(
                    text.get(..if field.size == 0 { text.len() } else { field.size })
                        .ok_or_else(|| Error::runtime("string too short"))?,
                );
                out.extend((field.letter == b's').then_some(0));
            }
            _ => out.extend(field.write(lua.unpack(next())?)),
        }
        check_output(out.len())?;
    }
    lua.create_string(out)
}

/// The values, and then the position after them.
fn unpack(lua: &Lua, (format, data, position): (LuaString, LuaString, Option<u32>)) -> Result<MultiValue> {
    let (data, mut values, too_short) =
        (data.as_bytes(), MultiValue::new(), || Error::runtime("data string too short"));
    let mut at =
        position.unwrap_or(1).checked_sub(1).ok_or_else(|| Error::runtime("offset must be 1 or greater"))?
            as usize;
    for field in fields(&format)? {
        poll()?;
        at = field.start(at);
        let rest = data.get(at..).ok_or_else(too_short)?;
        let size = match (field.letter, field.size) {
            (b's', _) => rest.iter().position(|byte| *byte == 0).ok_or_else(too_short)?,
            (_, 0) => lua.unpack(values.pop_back().unwrap_or_default())?,
            (_, size) => size,
        };
        let bytes = rest.get(..size).ok_or_else(too_short)?;
        match field.letter {
            b'x' => {}
            b'c' | b's' => values.push_back(Value::String(lua.create_string(bytes)?)),
            _ => values.push_back(Value::Number(field.read(bytes))),
        }
        at += size + usize::from(field.letter == b's');
    }
    values.push_back(Value::Number((at + 1) as f64));
    Ok(values)
}

fn size(_: &Lua, format: LuaString) -> Result<usize> {
    fields(&format)?.iter().try_fold(0, |at: usize, field| match field.size {
        0 => Err(Error::runtime("options 'c0' - 's' have undefined sizes")),
        size => Ok(field.start(at) + size),
    })
}

pub(super) fn library(lua: &Lua) -> Result<Table> {
    lua.create_table_from([
        ("pack", function(lua, pack)?),
        ("unpack", function(lua, unpack)?),
        ("size", function(lua, size)?),
    ])
}
