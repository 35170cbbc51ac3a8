//! Sets, and what hashes and sorted sets do as they do.

use super::keys::count;
use super::sorted::scored;
use crate::protocol::{Args, Options, Refusal, Reply, err, integer, positive, within};
use crate::store::{Cx, Item, Kind, Result};
use bytes::Bytes;

/// Redis keeps up to so many integers in order, and programs notice that.
const SORTED_INTEGERS: usize = 512;

pub(super) fn in_order(mut members: Vec<Item>) -> Vec<Item> {
    if members.len() <= SORTED_INTEGERS && members.iter().all(|(member, _)| integer(member).is_ok()) {
        members.sort_by_cached_key(|(member, _)| integer(member).ok());
    }
    members
}

pub(super) fn names(members: Vec<Item>) -> impl Iterator<Item = Bytes> {
    members.into_iter().map(|(member, _)| member)
}

pub(super) fn as_set(members: Vec<Item>) -> Reply {
    Reply::Set(names(in_order(members)).map(Reply::from).collect())
}

pub(super) fn sadd(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut set = cx.open(args[1], Kind::Set)?;
    let added = count(&args[2..], |member| Ok(!set.set_member(cx, member, Some(&[]))?))?;
    cx.save_changes(&mut set, "sadd", added).map(Reply::from)
}

pub(super) fn remove(cx: Cx, args: Args<'_>, kind: Kind, event: &str) -> Result<Reply> {
    let mut head = cx.open(args[1], kind)?;
    let removed = count(&args[2..], |member| head.set_member(cx, member, None))?;
    cx.save_changes(&mut head, event, removed).map(Reply::from)
}

pub(super) fn has(cx: Cx, args: Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(cx.open(args[1], kind)?.member(cx, args[2])?.is_some().into())
}

pub(super) fn smismember(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let set = cx.open(args[1], Kind::Set)?;
    args[2..]
        .iter()
        .map(|member| Ok(set.member(cx, member)?.is_some().into()))
        .collect::<Result<_>>()
        .map(Reply::Array)
}

pub(super) fn smembers(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.open(args[1], Kind::Set)?.members(cx).map(as_set)
}

pub(super) fn smove(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let source = cx.open(args[1], Kind::Set)?;
    if source.exists {
        cx.open(args[2], Kind::Set)?;
    }
    let is_member = source.member(cx, args[3])?.is_some();
    if is_member && args[1] != args[2] {
        remove(cx, &[args[0], args[1], args[3]], Kind::Set, "srem")?;
        sadd(cx, &args[1..])?;
    }
    Ok(is_member.into())
}

/// The count after the key, which must be the last argument.
pub(super) fn optional_count(args: Args<'_>) -> Result<Option<u64>> {
    Options(args.get(3..).unwrap_or_default()).end()?;
    Ok(args.get(2).copied().map(positive).transpose()?)
}

pub(super) fn spop(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (wanted, mut set) = (optional_count(args)?, cx.open(args[1], Kind::Set)?);
    let members = set.take_sample(cx, wanted.unwrap_or(1))?;
    cx.save_changes(&mut set, "spop", members.len() as u64)?;
    Ok(if wanted.is_some() { as_set(members) } else { names(members).next().into() })
}

pub(super) fn srandmember(cx: Cx, args: Args<'_>) -> Result<Reply> {
    if args.len() > 3 { Err(Refusal::SYNTAX.into()) } else { random(cx, args, Kind::Set, "") }
}

/// Random members. The option `with` adds their values.
pub(super) fn random(cx: Cx, args: Args<'_>, kind: Kind, with: &str) -> Result<Reply> {
    let Some(count) = args.get(2) else {
        return Ok(names(cx.open(args[1], kind)?.sample(cx, 1)?).next().into());
    };
    let (count, mut options) = (within(count, -i64::MAX..=i64::MAX)?, Options(&args[3..]));
    let has_values = options.flag(with);
    options.end()?;
    if has_values && count.abs() > i64::MAX / 2 {
        return Err(err("value is out of range").into());
    }
    let members = cx.open(args[1], kind)?.sample(cx, count)?;
    Ok(if has_values && kind == Kind::Hash {
        Reply::pairs(cx.resp, members)
    } else {
        scored(cx.resp, members, has_values)
    })
}
