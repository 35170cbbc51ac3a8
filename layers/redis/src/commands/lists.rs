//! Lists. Their elements are the values of a tree, without keys.

use super::keys::NO_SUCH_KEY;
use crate::limits::CHUNK_ROWS;
use crate::protocol::{Args, Options, Refusal, Reply, at_least, err, integer, is};
use crate::store::{Cx, Head, Kind, Result};
use std::ops::Range;

/// An end of a list or of a sorted set.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    First,
    Last,
}

impl End {
    pub(super) fn parse(word: &[u8], words: [&str; 2]) -> Result<Self> {
        Ok([Self::First, Self::Last]
            .into_iter()
            .find(|end| is(word, end.pick(words)))
            .ok_or(Refusal::SYNTAX)?)
    }

    pub(super) fn pick<T>(self, [first, last]: [T; 2]) -> T {
        if self == Self::First { first } else { last }
    }

    /// Up to `count` of the ranks, after `skipped` from this end.
    pub(super) fn part(self, Range { start, end }: Range<u64>, skipped: u64, count: u64) -> Range<u64> {
        let [near, far] = [skipped, skipped.saturating_add(count)].map(|distance| distance.min(end - start));
        self.pick([start + near..start + far, end - far..end - near])
    }

    /// Rising items as they are seen from this end.
    pub(super) fn order<T>(self, mut items: Vec<T>) -> Vec<T> {
        if self == Self::Last {
            items.reverse();
        }
        items
    }
}

/// The ranks between two indexes, which count from the end if they are negative.
pub(super) fn ranks(first: i64, last: i64, len: u64) -> Range<u64> {
    let len = len.cast_signed().max(0);
    let [first, last] = [first, last].map(|index| if index < 0 { index + len } else { index });
    let start = first.clamp(0, len);
    start.cast_unsigned()..last.saturating_add(1).clamp(start, len).cast_unsigned()
}

fn replace(cx: Cx, list: &mut Head, ranks: Range<u64>, elements: Args<'_>, event: &str) -> Result<Reply> {
    list.splice(cx, ranks, elements.iter().map(|element| (&[][..], *element)))?;
    cx.save(list, event).map(|()| list.len.into())
}

pub(super) fn push_to(cx: Cx, list: &mut Head, elements: Args<'_>, end: End) -> Result<Reply> {
    match end {
        End::First => replace(cx, list, 0..0, &End::Last.order(elements.to_vec()), "lpush"),
        End::Last => replace(cx, list, list.len..list.len, elements, "rpush"),
    }
}

pub(super) fn push(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    let mut list = cx.open(args[1], Kind::List)?;
    push_to(cx, &mut list, &args[2..], end)
}

pub(super) fn pushx(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    if cx.find(args[1])?.is_some() { push(cx, args, end) } else { Ok(Reply::Integer(0)) }
}

pub(super) fn lrange(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (first, last, list) = (integer(args[2])?, integer(args[3])?, cx.open(args[1], Kind::List)?);
    Ok(Reply::array(list.items(cx, ranks(first, last, list.len))?.into_iter().map(|(_, element)| element)))
}

pub(super) fn lindex(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let list = cx.open(args[1], Kind::List)?;
    let index = if list.exists { integer(args[2])? } else { 0 };
    Ok(list.items(cx, ranks(index, index, list.len))?.pop().map(|(_, element)| element).into())
}

pub(super) fn lset(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut list = Some(cx.open(args[1], Kind::List)?).filter(|list| list.exists).ok_or(NO_SUCH_KEY)?;
    let index = integer(args[2])?;
    let place = Some(ranks(index, index, list.len))
        .filter(|place| !place.is_empty())
        .ok_or_else(|| err("index out of range"))?;
    replace(cx, &mut list, place, &args[3..], "lset").map(|_| Reply::OK)
}

pub(super) fn ltrim(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (first, last, mut list) = (integer(args[2])?, integer(args[3])?, cx.open(args[1], Kind::List)?);
    if list.exists {
        let kept = ranks(first, last, list.len);
        list.remove(cx, kept.end..list.len)?;
        replace(cx, &mut list, 0..kept.start, &[], "ltrim")?;
    }
    Ok(Reply::OK)
}

/// The ranks of up to `count` equal elements among the first `depth` from an end.
fn find(cx: Cx, list: &Head, element: &[u8], (end, depth): (End, u64), count: u64) -> Result<Vec<u64>> {
    let (all, mut found, mut seen) = (end.part(0..list.len, 0, depth), Vec::new(), 0);
    // Most searches end at one of the first elements.
    while let chunk = end.part(all.clone(), seen, (seen + 4).min(CHUNK_ROWS as u64))
        && !chunk.is_empty()
        && (found.len() as u64) < count
    {
        seen += chunk.end - chunk.start;
        let equal = chunk.clone().zip(list.items(cx, chunk)?).filter(|(_, (_, other))| other == element);
        found.extend(end.order(equal.map(|(rank, _)| rank).collect()));
        cx.release();
    }
    found.truncate(count as usize);
    Ok(found)
}

/// 0 stands for no limit.
pub(super) fn limit(count: u64) -> u64 {
    if count == 0 { u64::MAX } else { count }
}

fn end_by_sign(count: i64) -> End {
    if count < 0 { End::Last } else { End::First }
}

pub(super) fn linsert(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (side, mut list) = (End::parse(args[2], ["before", "after"])?, cx.open(args[1], Kind::List)?);
    match find(cx, &list, args[3], (End::First, u64::MAX), 1)?.pop() {
        Some(pivot) => replace(cx, &mut list, side.part(pivot..pivot + 1, 0, 0), &args[4..], "linsert"),
        None => Ok(Reply::Integer(-i64::from(list.exists))),
    }
}

pub(super) fn lrem(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (count, mut list) = (integer(args[2])?, cx.open(args[1], Kind::List)?);
    let end = end_by_sign(count);
    let found = end.order(find(cx, &list, args[3], (end, u64::MAX), limit(count.unsigned_abs()))?);
    list.remove_each(cx, &found)?;
    cx.save_changes(&mut list, "lrem", found.len() as u64).map(Reply::from)
}

pub(super) fn lpos(cx: Cx, args: Args<'_>) -> Result<Reply> {
    const ZERO: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                        negative to start from the end of the list";
    let (mut options, mut rank, mut count, mut depth) = (Options(&args[3..]), 1, None, 0);
    while !options.0.is_empty() {
        if let Some(value) = options.value("rank") {
            rank = Some(integer(value)?).filter(|rank| *rank != 0).ok_or_else(|| err(ZERO))?;
        } else if let Some(value) = options.value("count") {
            count = Some(limit(at_least(value, 0, "COUNT can't be negative")?));
        } else {
            depth = at_least(options.value("maxlen").ok_or(Refusal::SYNTAX)?, 0, "MAXLEN can't be negative")?;
        }
    }
    let (list, skipped) = (cx.open(args[1], Kind::List)?, rank.unsigned_abs() - 1);
    let found = find(
        cx,
        &list,
        args[2],
        (end_by_sign(rank), limit(depth)),
        skipped.saturating_add(count.unwrap_or(1)),
    )?;
    let mut found = found.into_iter().skip(skipped as usize);
    Ok(if count.is_some() { Reply::array(found) } else { found.next().into() })
}
