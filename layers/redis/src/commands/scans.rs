//! Walks through the keys of a database, or the members of a key. Each covers one tablet.

use super::sets::in_order;
use crate::limits::{COUNTED_KEYS_MAX, DATABASES, DBSIZE_KEYS_MAX, SAMPLE_ROWS, TIDY_ROWS};
use crate::protocol::{Args, Options, Refusal, Reply, double, err, integer, is, text};
use crate::store::keys::Slot;
use crate::store::sorted::score_in;
use crate::store::{Cx, Kind, Result, damaged, random_below};
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::ops::Range;

/// As in Redis, any number is a cursor.
pub(super) fn cursor(argument: &[u8]) -> Result<u64> {
    let digits = text(argument);
    let number =
        if digits.is_empty() { Ok(0) } else { digits.strip_prefix('-').unwrap_or(&digits).parse::<u64>() };
    Ok(number.map_err(|_| err("invalid cursor"))? % first_cursor(Slot(Slot::COUNT)))
}

fn first_cursor(slot: Slot) -> u64 {
    u64::from(slot.0) << 32
}

/// The cursors from the slot of the edit to the end of its tablet.
fn cursors(cx: Cx) -> Range<u64> {
    let last = Slot(if cx.table.has_slots { Slot::COUNT } else { 1 });
    first_cursor(cx.slot)..first_cursor(cx.next_tablet().unwrap_or(last))
}

struct Filter<'a> {
    count: usize,
    pattern: &'a [u8],
    kind: Option<&'a [u8]>,
}

impl<'a> Filter<'a> {
    const ALL: Self = Self { count: usize::MAX, pattern: b"*", kind: None };

    fn parse(args: Args<'a>, has_type: bool) -> Result<Self> {
        let (mut options, mut filter) = (Options(args), Self { count: 10, ..Self::ALL });
        while !options.0.is_empty() {
            if let Some(count) = options.value("count") {
                filter.count =
                    integer(count)?.try_into().ok().filter(|count| *count > 0).ok_or(Refusal::SYNTAX)?;
            } else if let Some(pattern) = options.value("match") {
                filter.pattern = pattern;
            } else {
                filter.kind = Some(options.value("type").filter(|_| has_type).ok_or(Refusal::SYNTAX)?);
            }
        }
        Ok(filter)
    }

    fn names(&self, cx: Cx, cursor: u64) -> Result<(Vec<Reply>, Option<u64>)> {
        let mut names = Vec::new();
        let next = cx.list(cursor, self.count, |cx, head| {
            if self.kind.is_none_or(|kind| is(kind, head.kind.name()))
                && cx.fits(self.pattern, head.name())?
            {
                cx.hold(1, head.key.len())?;
                names.push(head.name().into());
            }
            Ok(())
        })?;
        Ok((names, next))
    }
}

pub(super) fn scan(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let from = cursor(args[1])?;
    let (names, next) = Filter::parse(&args[2..], true)?.names(cx, from)?;
    Ok(Reply::pair(next.or(cx.next_tablet().map(first_cursor)).unwrap_or(0).to_string(), Reply::Array(names)))
}

pub(super) fn keys(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let from = first_cursor(cx.slot);
    Ok(Reply::Array(Filter { pattern: args[1], ..Filter::ALL }.names(cx, from)?.0))
}

pub(super) fn dbsize(cx: Cx, _: Args<'_>) -> Result<Reply> {
    let mut count = 0_u64;
    let rest = cx.list(first_cursor(cx.slot), DBSIZE_KEYS_MAX, |_, _| {
        count += 1;
        Ok(())
    })?;
    let too_many = || {
        err(format!("DBSIZE counts up to {DBSIZE_KEYS_MAX} keys in a tablet: INFO keyspace has an estimate"))
    };
    if rest.is_some() { Err(too_many().into()) } else { Ok(count.into()) }
}

/// One row for each database, for `INFO`.
pub(super) fn keyspace(cx: Cx, _: Args<'_>) -> Result<Reply> {
    let databases = if cx.table.has_slots { 1 } else { DATABASES };
    (0..databases).map(|db| keyspace_row(cx, db)).collect::<Result<Vec<_>>>().map(Reply::Array)
}

/// The database, its keys, those with an expiry, and their mean time to live in milliseconds.
fn keyspace_row(cx: Cx, db: u8) -> Result<Reply> {
    cx.db = db;
    let (now_ms, mut seen, mut expiring, mut ttls_ms) = (cx.now_ms, 0_u128, 0_u128, 0_u128);
    let keys = count_keys(cx, |expires_ms| {
        seen += 1;
        if let Some(last_ms) = expires_ms {
            expiring += 1;
            ttls_ms += u128::from(last_ms.saturating_sub(now_ms));
        }
    })?;
    let (expires, ttl_ms) = (u128::from(keys) * expiring / seen.max(1), ttls_ms / expiring.max(1));
    Ok(Reply::array([u64::from(db), keys, expires as u64, ttl_ms as u64]))
}

/// Counts keys, and visits the expiry of each that it reads.
/// Beyond a limit, it takes the keys for evenly spread over the cursors. A slot with many keys is estimated apart.
fn count_keys(cx: Cx, mut visit: impl FnMut(Option<u64>)) -> Result<u64> {
    let (Range { mut start, end }, mut total) = (cursors(cx), 0);
    while start < end {
        let mut counts = BTreeMap::<u16, u64>::new();
        let next = cx.list(start, COUNTED_KEYS_MAX, |_, head| {
            visit(head.expires_ms);
            *counts.entry(Slot::of_row(&head.key).unwrap_or_default().0.0).or_default() += 1;
            Ok(())
        })?;
        let (next, mut count) = (next.unwrap_or(end), counts.values().sum::<u64>());
        total += count;
        let (last, mut upto) = (((next - 1) >> 32) as u16, end);
        if counts.values().any(|own| *own > count / 10) {
            count = counts.get(&last).copied().unwrap_or(0);
            (start, upto) = (first_cursor(Slot(last)), first_cursor(Slot(last + 1)));
        }
        total += (count as f64 * (upto - next) as f64 / (next - start) as f64) as u64;
        start = upto;
    }
    Ok(total)
}

pub(super) fn randomkey(cx: Cx, _: Args<'_>) -> Result<Reply> {
    let (Range { start, end }, mut names) = (cursors(cx), Vec::new());
    for mut next in [start + random_below(end - start), start].map(Some) {
        while let Some(from) = next.filter(|_| names.len() < SAMPLE_ROWS) {
            let more;
            (more, next) = Filter { count: SAMPLE_ROWS, ..Filter::ALL }.names(cx, from)?;
            names.extend(more);
        }
    }
    Ok(names.get(random_below(names.len() as u64) as usize).cloned().into())
}

pub(super) fn members(cx: Cx, args: Args<'_>, kind: Kind) -> Result<Reply> {
    let (from, head, mut found) = (cursor(args[2])?, cx.open(args[1], kind)?, Vec::new());
    let filter = if head.exists { Filter::parse(&args[3..], false)? } else { Filter::ALL };
    let (members, next) = head.scan(cx, from as u32, filter.count)?;
    for (member, value) in if kind == Kind::Set { in_order(members) } else { members } {
        if cx.fits(filter.pattern, &member)? {
            let value = if kind == Kind::Sorted { score_text(score_in(&value)).into() } else { value };
            found.extend([member].into_iter().chain((kind != Kind::Set).then_some(value)));
        }
    }
    Ok(Reply::pair(next.to_string(), Reply::array(found)))
}

/// `ZSCAN` shows how a small set of Redis stores a score.
fn score_text(score: f64) -> String {
    if score.fract() == 0.0 && score.abs() <= (i64::MAX / 2) as f64 {
        (score as i64).to_string()
    } else {
        double::exact(score)
    }
}

pub(super) fn is_flush_mode(args: Args<'_>) -> bool {
    args.len() <= 1 && args.iter().all(|mode| is(mode, "sync") || is(mode, "async"))
}

/// Deletes the keys of one database, or of all.
pub(super) fn flush(cx: Cx, args: Args<'_>, db: Option<u8>) -> Result<Reply> {
    if !is_flush_mode(&args[1..]) {
        return Err(Refusal::SYNTAX.into());
    }
    cx.require(Action::Write, Keys::All)?;
    if !cx.table.has_slots {
        let heads = KeyRange::prefix(cx.slot.heads(db));
        delete_all(cx, &heads)?;
    } else {
        // An edit can change other slots only as a whole.
        cx.rows.delete_range(&KeyRange::new(cx.slot.prefix().into(), None).map_err(|_| damaged())?)?;
    }
    Ok(Reply::OK)
}

/// Deletes few rows one by one: a test suite flushes more often than a tablet can have range tombstones.
pub(super) fn delete_all(cx: Cx, range: &KeyRange) -> Result<()> {
    cx.has_effect = true;
    let mut deleted = 0;
    cx.scan(range.clone(), TIDY_ROWS, |cx, key, _| {
        deleted += 1;
        cx.rows.delete(key)?;
        Ok(deleted < TIDY_ROWS)
    })?;
    if deleted == TIDY_ROWS {
        cx.rows.delete_range(range)?;
    }
    Ok(())
}
