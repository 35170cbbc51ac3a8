//! Strings and counters.

use super::command::check_length;
use super::expiry::{self, EX, EXAT, PX, PXAT, Unit};
use crate::protocol::double::NOT_A_FLOAT;
use crate::protocol::long_double::LongDouble;
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, text};
use crate::store::{Cx, Head, Kind, Result};
use ebla_kernel::access::{Action, Keys};

pub(super) const OVERFLOW: Refusal = Refusal::of("ERR increment or decrement would overflow");
pub(super) const NOT_FINITE: Refusal = Refusal::of("ERR increment would produce NaN or Infinity");

type Time<'a> = Option<(Unit, &'a [u8])>;

/// The options of `SET` or `GETEX`. The first flag excludes a time.
fn options<'a, const N: usize>(args: Args<'a>, words: [&str; N]) -> Result<([bool; N], Time<'a>)> {
    let (mut options, mut flags, mut time) = (Options(args), [false; N], Time::None);
    while !options.0.is_empty() {
        if let Some(at) = words.iter().position(|word| options.flag(word)) {
            flags[at] = true;
        } else {
            let mut units =
                [EX, PX, EXAT, PXAT].into_iter().filter(|unit| time.is_none_or(|(given, _)| given == *unit));
            time =
                Some(units.find_map(|unit| Some((unit, options.value(unit.word)?))).ok_or(Refusal::SYNTAX)?);
        }
    }
    if flags[0] && time.is_some() { Err(Refusal::SYNTAX.into()) } else { Ok((flags, time)) }
}

fn save(cx: Cx, head: &mut Head, value: impl Into<Vec<u8>>, event: &str) -> Result<()> {
    head.body = value.into().into();
    cx.save(head, event)
}

/// The arguments from `first` on, in pairs.
pub(super) fn pairs<'a>(args: Args<'a>, first: usize) -> Result<&'a [[&'a [u8]; 2]]> {
    if let (pairs, []) = args[first..].as_chunks() {
        Ok(pairs)
    } else {
        Err(Refusal::arity(&text(args[0])).into())
    }
}

pub(super) fn set(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let ([keeps_ttl, nx, xx, gets], time) = options(&args[3..], ["keepttl", "nx", "xx", "get"])?;
    if nx && xx {
        return Err(Refusal::SYNTAX.into());
    }
    let expires_ms = time.map(|(unit, count)| unit.time(cx, count, 1, args[0])).transpose()?;
    let got = gets
        .then(|| cx.require(Action::Read, Keys::One(args[1])).and_then(|()| get(cx, args)))
        .transpose()?;
    let former = if keeps_ttl || nx || xx { cx.find(args[1])? } else { None };
    if if former.is_some() { nx } else { xx } {
        return Ok(got.into());
    }
    let mut head = cx.replacing(args[1], Kind::String)?;
    head.expires_ms = former.filter(|_| keeps_ttl).map_or(expires_ms, |former| former.expires_ms);
    save(cx, &mut head, args[2], "set")?;
    if expires_ms.is_some() {
        cx.notify(&head.key, b'g', "expire")?;
    }
    Ok(got.unwrap_or(Reply::OK))
}

pub(super) fn setex(cx: Cx, args: Args<'_>, unit: &[u8]) -> Result<Reply> {
    set(cx, &[args[0], args[1], args[3], unit, args[2]])
}

pub(super) fn mset(cx: Cx, args: Args<'_>) -> Result<Reply> {
    pairs(args, 1)?.iter().try_fold(Reply::OK, |_, [name, value]| set(cx, &[args[0], name, value]))
}

pub(super) fn msetnx(cx: Cx, args: Args<'_>) -> Result<Reply> {
    for [name, _] in pairs(args, 1)? {
        if cx.find(name)?.is_some() {
            return Ok(false.into());
        }
    }
    mset(cx, args).map(|_| true.into())
}

pub(super) fn get(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(cx.read_string(args[1])?.string().into())
}

pub(super) fn mget(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let value = |name: &&[u8]| {
        let value = Reply::from(cx.find(name)?.and_then(|head| head.string()));
        cx.hold(1, value.size()).map(|()| value)
    };
    args[1..].iter().map(value).collect::<Result<_>>().map(Reply::Array)
}

pub(super) fn getdel(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let value = get(cx, args)?;
    super::keys::del(cx, args).map(|_| value)
}

pub(super) fn getex(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (([persists], time), head) = (options(&args[2..], ["persist"])?, cx.read_string(args[1])?);
    let value = head.string();
    if head.exists && (persists || time.is_some()) {
        let expires_ms = time.map(|(unit, count)| unit.time(cx, count, 1, args[0])).transpose()?;
        expiry::change(cx, head, expires_ms)?;
    }
    Ok(value.into())
}

pub(super) fn strlen(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(cx.open(args[1], Kind::String)?.body.len().into())
}

pub(super) fn getrange(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (first, last, value) = (integer(args[2])?, integer(args[3])?, cx.open(args[1], Kind::String)?.body);
    let place = |index: i64| {
        usize::try_from(index).unwrap_or_else(|_| value.len().saturating_add_signed(index as isize))
    };
    let part =
        value.get(place(first)..value.len().min(place(last) + 1)).filter(|_| first >= 0 || first <= last);
    // A slice would keep the whole value in memory until the transaction ends.
    Ok(part.unwrap_or_default().into())
}

pub(super) fn setrange(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let offset = usize::try_from(integer(args[2])?).map_err(|_| err("offset is out of range"))?;
    let head = cx.open(args[1], Kind::String)?;
    if args[3].is_empty() {
        Ok(head.body.len().into())
    } else {
        overwrite(cx, offset, head, args[3], "setrange")
    }
}

pub(super) fn append(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let head = cx.open(args[1], Kind::String)?;
    overwrite(cx, head.body.len(), head, args[2], "append")
}

fn overwrite(cx: Cx, offset: usize, mut head: Head, part: &[u8], event: &str) -> Result<Reply> {
    let length = head.body.len().max(offset + part.len());
    check_length(length)?;
    cx.hold(1, length)?;
    let mut value = head.body.to_vec();
    value.resize(length, 0);
    value[offset..][..part.len()].copy_from_slice(part);
    save(cx, &mut head, value, event).map(|()| length.into())
}

pub(super) fn add(cx: Cx, name: &[u8], amount: i64) -> Result<Reply> {
    let mut head = cx.open(name, Kind::String)?;
    let sum = if head.exists { integer(&head.body)?.checked_add(amount).ok_or(OVERFLOW)? } else { amount };
    save(cx, &mut head, itoa::Buffer::new().format(sum), "incrby").map(|()| sum.into())
}

pub(super) fn decrby(cx: Cx, args: Args<'_>) -> Result<Reply> {
    add(cx, args[1], integer(args[2])?.checked_neg().ok_or_else(|| err("decrement would overflow"))?)
}

pub(super) fn incrbyfloat(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut head = cx.open(args[1], Kind::String)?;
    let present = LongDouble::parse(head.string().as_deref().unwrap_or(b"0"));
    let (present, amount) = present.zip(LongDouble::parse(args[2])).ok_or(NOT_A_FLOAT)?;
    save(cx, &mut head, present.sum(amount).ok_or(NOT_FINITE)?, "incrbyfloat").map(|()| head.body.into())
}
