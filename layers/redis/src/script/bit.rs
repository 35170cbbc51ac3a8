//! The library `bit`: operations on signed integers of 32 bits.

use ebla_lua::{function, poll};
use mlua::{Lua, MultiValue, Result, Table};

type Unary = fn(i32) -> i32;
type Binary = fn(i32, i32) -> i32;

const UNARY: [(&str, Unary); 3] = [("tobit", |a| a), ("bnot", |a| !a), ("bswap", i32::swap_bytes)];

const FOLDS: [(&str, Binary); 3] = [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];

const SHIFTS: [(&str, Binary); 5] = [
    ("lshift", |a, by| a << by),
    ("rshift", |a, by| (a.cast_unsigned() >> by).cast_signed()),
    ("arshift", |a, by| a >> by),
    ("rol", |a, by| a.rotate_left(by.cast_unsigned())),
    ("ror", |a, by| a.rotate_right(by.cast_unsigned())),
];

/// Adding 2^52 + 2^51 leaves the rounded number in the low bits. Beyond 2^51 it loses the same bits as in Redis.
fn bits(number: f64) -> i32 {
    (number + (3_u64 << 51) as f64).to_bits() as i32
}

fn tohex(_: &Lua, (number, digits): (f64, Option<f64>)) -> Result<String> {
    let (all, digits) = (format!("{:08x}", bits(number)), digits.map_or(8, bits));
    let last = &all[all.len().saturating_sub(digits.unsigned_abs() as usize)..];
    Ok(if digits < 0 { last.to_uppercase() } else { last.to_owned() })
}

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table_from([("tohex", function(lua, tohex)?)])?;
    for (name, apply) in UNARY {
        library.set(name, function(lua, move |_, a| Ok(apply(bits(a))))?)?;
    }
    for (name, apply) in FOLDS {
        let fold = move |lua: &Lua, (a, rest): (f64, MultiValue)| {
            rest.into_iter()
                .try_fold(bits(a), |a, b| poll().and_then(|()| Ok(apply(a, bits(lua.unpack(b)?)))))
        };
        library.set(name, function(lua, fold)?)?;
    }
    for (name, apply) in SHIFTS {
        library.set(name, function(lua, move |_, (a, by)| Ok(apply(bits(a), bits(by) & 31)))?)?;
    }
    Ok(library)
}
