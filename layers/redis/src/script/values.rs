//! Replies as Lua values, and back.

use crate::limits::{COMMAND_BYTES_MAX, NESTING_MAX};
use crate::protocol::{Refusal, Reply, Resp, double, err, packed, text};
use crate::store::{self, Cx};
use ebla_lua::{Halt, poll};
use mlua::{IntoLua, Lua, MultiValue, Result, Table, Value};

pub(super) fn number(value: &Value) -> Option<f64> {
    value.as_number().or_else(|| value.as_integer().map(|integer| integer as f64))
}

/// The table grows as in Redis. Its capacity decides what `#` gives once it has holes.
pub(super) fn sequence<T>(
    lua: &Lua,
    items: &[T],
    mut value: impl FnMut(&T) -> Result<Value>,
) -> Result<Table> {
    let table = lua.create_table()?;
    for (index, item) in (1..).zip(items) {
        poll()?;
        table.raw_seti(index, value(item)?)?;
    }
    Ok(table)
}

/// The number of a table's entries, and its greatest key if all keys are positive integers.
pub(super) fn extent(table: &Table) -> Result<(usize, Option<usize>)> {
    let (mut count, mut last) = (0, Some(0));
    table.for_each(|key: Value, _: Value| {
        let index = number(&key).filter(|index| *index >= 1.0 && index.fract() == 0.0);
        (count, last) = (count + 1, last.zip(index).map(|(last, index)| last.max(index as usize)));
        poll()
    })?;
    Ok((count, last))
}

/// Bounds what a library builds outside of the interpreter. Tables that share their parts can be very large as text.
pub(super) fn check_output(bytes: usize) -> Result<()> {
    if bytes > COMMAND_BYTES_MAX { Err(Halt::Memory.raise()) } else { poll() }
}

/// The packed arguments of `redis.call`.
pub(super) fn words(args: &MultiValue) -> store::Result<Vec<u8>> {
    let mut words = Vec::with_capacity(16 * args.len());
    for argument in args {
        match (argument, number(argument)) {
            (Value::String(word), _) => packed::put(&mut words, &word.as_bytes()),
            (_, Some(number)) => packed::put(&mut words, double::exact(number).as_bytes()),
            _ => return Err(err("Lua redis lib command arguments must be strings or integers").into()),
        }
        if words.len() > COMMAND_BYTES_MAX {
            return Err(store::undone(crate::Request::too_long().0));
        }
    }
    Ok(words)
}

pub(super) fn to_lua(lua: &Lua, reply: &Reply, resp: Resp) -> Result<Value> {
    let (string, inner) =
        (|| lua.create_string(reply.bytes()).map(Value::String), |item: &Reply| to_lua(lua, item, resp));
    let (field, value) = match (reply, resp) {
        (Reply::Null | Reply::NullArray, _) => return (resp == Resp::Two).then_some(false).into_lua(lua),
        (Reply::Integer(number), _) => return Ok(Value::Number(*number as f64)),
        (Reply::Boolean(value), _) => return Ok(Value::Boolean(*value)),
        (Reply::Bulk(_) | Reply::BigNumber(_), _) => return string(),
        (Reply::Verbatim(all), _) => {
            let (format, string) = (lua.create_string(&all[..3])?, lua.create_string(&all[4..])?);
            if resp == Resp::Two {
                return Ok(Value::String(string));
            }
            ("verbatim_string", record(lua, [("string", string), ("format", format)])?)
        }
        (Reply::Double(number), Resp::Two) => return double::exact(*number).into_lua(lua),
        (Reply::Array(items) | Reply::Push(items), _)
        | (Reply::Set(items) | Reply::Map(items), Resp::Two) => {
            return sequence(lua, items, inner).map(Value::Table);
        }
        (Reply::Status(_), _) => ("ok", string()?),
        (Reply::Error(_), _) => {
            return record(lua, [("err", string()?), ("ignore_error_stats_update", Value::Boolean(true))]);
        }
        (Reply::Double(number), Resp::Three) => ("double", Value::Number(*number)),
        (Reply::Set(items) | Reply::Map(items), Resp::Three) => {
            let (table, (field, width)) =
                (lua.create_table()?, if matches!(reply, Reply::Set(_)) { ("set", 1) } else { ("map", 2) });
            for entry in items.chunks(width) {
                poll()?;
                table.raw_set(inner(&entry[0])?, inner(entry.get(1).unwrap_or(&Reply::Boolean(true)))?)?;
            }
            (field, Value::Table(table))
        }
    };
    record(lua, [(field, value)])
}

fn record<const N: usize>(lua: &Lua, fields: [(&str, impl IntoLua); N]) -> Result<Value> {
    let table = lua.create_table()?;
    fields.into_iter().try_for_each(|(name, value)| table.raw_set(name, value))?;
    Ok(Value::Table(table))
}

pub(super) fn to_reply(cx: Cx, value: &Value, resp: Resp) -> store::Result<Reply> {
    cx.release();
    nested_reply(cx, value, resp, 0)
}

fn nested_reply(cx: Cx, value: &Value, resp: Resp, depth: usize) -> store::Result<Reply> {
    poll().map_err(|_| store::too_slow())?;
    let reply = match value {
        _ if depth >= NESTING_MAX => Reply::Error(err("reached lua stack limit")),
        Value::String(string) => string.as_bytes()[..].into(),
        Value::Boolean(value) if resp == Resp::Three => Reply::Boolean(*value),
        Value::Boolean(true) => Reply::Integer(1),
        Value::Table(table) => match scalar(table) {
            Some(reply) => reply,
            None => aggregate(table, &mut |value| nested_reply(cx, value, resp, depth + 1))?,
        },
        // As C converts a number that does not fit.
        _ => number(value)
            .map(|number| if number.abs() < i64::MAX as f64 { number as i64 } else { i64::MIN })
            .into(),
    };
    cx.hold(1, reply.bytes().len()).map(|()| reply)
}

fn field(table: &Table, name: &str) -> Value {
    table.raw_get(name).unwrap_or_default()
}

/// The reply of a table such as `{ok = 'fine'}`.
fn scalar(table: &Table) -> Option<Reply> {
    let bytes = |table, name| field(table, name).as_string().map(|string| string.as_bytes().to_vec());
    let line = |name| bytes(table, name).map(|bytes| text(&bytes).into_owned());
    let verbatim = field(table, "verbatim_string");
    let verbatim = verbatim.as_table().and_then(|parts| {
        let mut format = bytes(parts, "format")?;
        format.resize(3, b' ');
        Some(Reply::Verbatim([format, bytes(parts, "string")?].join(&b':').into()))
    });
    (line("err").map(|text| Reply::Error(Refusal(text.into()))))
        .or_else(|| line("ok").map(|text| Reply::Status(text.into())))
        .or_else(|| number(&field(table, "double")).map(Reply::Double))
        .or_else(|| line("big_number").map(|digits| Reply::BigNumber(digits.replace(['\r', '\n'], " "))))
        .or(verbatim)
}

fn aggregate(table: &Table, reply: &mut dyn FnMut(&Value) -> store::Result<Reply>) -> store::Result<Reply> {
    let mut all = |values: &mut dyn Iterator<Item = Value>| {
        values.map(|value| reply(&value)).collect::<store::Result<_>>()
    };
    match (field(table, "map"), field(table, "set")) {
        (Value::Table(map), _) => {
            all(&mut map.pairs().flatten().flat_map(<[Value; 2]>::from)).map(Reply::Map)
        }
        (_, Value::Table(set)) => {
            all(&mut set.pairs::<_, Value>().flatten().map(|(member, _)| member)).map(Reply::Set)
        }
        _ => all(&mut table.sequence_values().flatten()).map(Reply::Array),
    }
}
