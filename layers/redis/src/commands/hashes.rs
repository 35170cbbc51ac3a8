//! Hashes.

use super::keys::count;
use super::strings::{NOT_FINITE, OVERFLOW, pairs};
use crate::protocol::double::NOT_A_FLOAT;
use crate::protocol::long_double::LongDouble;
use crate::protocol::{Args, Reply, err, integer};
use crate::store::{Cx, Item, Kind, Result};

pub(super) fn hset(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (fields, mut hash) = (pairs(args, 2)?, cx.open(args[1], Kind::Hash)?);
    let added = count(fields, |[field, value]| Ok(!hash.set_member(cx, field, Some(value))?))?;
    cx.save(&mut hash, "hset").map(|()| added.into())
}

pub(super) fn hsetnx(cx: Cx, args: Args<'_>) -> Result<Reply> {
    if hget(cx, args)? == Reply::Null { hset(cx, args) } else { Ok(false.into()) }
}

pub(super) fn hget(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.open(args[1], Kind::Hash)?.member(cx, args[2]).map(Reply::from)
}

pub(super) fn hmget(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let hash = cx.open(args[1], Kind::Hash)?;
    let value = |field: &&[u8]| {
        let value = Reply::from(hash.member(cx, field)?);
        cx.hold(1, value.size()).map(|()| value)
    };
    args[2..].iter().map(value).collect::<Result<_>>().map(Reply::Array)
}

fn fields(cx: Cx, args: Args<'_>) -> Result<std::vec::IntoIter<Item>> {
    Ok(cx.open(args[1], Kind::Hash)?.members(cx)?.into_iter())
}

pub(super) fn hgetall(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(Reply::Map(fields(cx, args)?.flat_map(<[_; 2]>::from).map(Reply::from).collect()))
}

pub(super) fn hkeys(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(Reply::array(fields(cx, args)?.map(|(field, _)| field)))
}

pub(super) fn hvals(cx: Cx, args: Args<'_>) -> Result<Reply> {
    Ok(Reply::array(fields(cx, args)?.map(|(_, value)| value)))
}

pub(super) fn hincrby(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let amount = integer(args[3])?;
    add(cx, args, "hincrby", |present| {
        Ok(integer(present)
            .map_err(|_| err("hash value is not an integer"))?
            .checked_add(amount)
            .ok_or(OVERFLOW)?)
    })
}

pub(super) fn hincrbyfloat(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let amount @ LongDouble::Finite(..) = LongDouble::parse(args[3]).ok_or(NOT_A_FLOAT)? else {
        return Err(err("value is NaN or Infinity").into());
    };
    add(cx, args, "hincrbyfloat", |present| {
        Ok(LongDouble::parse(present)
            .ok_or_else(|| err("hash value is not a float"))?
            .sum(amount)
            .ok_or(NOT_FINITE)?)
    })
}

fn add<T: ToString + Into<Reply>>(
    cx: Cx,
    args: Args<'_>,
    event: &str,
    sum: impl FnOnce(&[u8]) -> Result<T>,
) -> Result<Reply> {
    let mut hash = cx.open(args[1], Kind::Hash)?;
    let sum = sum(hash.member(cx, args[2])?.as_deref().unwrap_or(b"0"))?;
    hash.set_member(cx, args[2], Some(sum.to_string().as_bytes()))?;
    cx.save(&mut hash, event).map(|()| sum.into())
}
