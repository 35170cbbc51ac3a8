//! Ranges of sorted sets. Each kind of bounds becomes a range of ranks.

use super::lists::{self, End};
use super::sorted::scored;
use crate::protocol::{Args, Options, Refusal, Reply, double, err, integer, text};
use crate::store::sorted::ordinal;
use crate::store::{Cx, Head, Item, Kind, Result};
use std::ops::Range;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A place between two members.
enum Cut {
    /// Before the score with this ordinal.
    Score(u64),
    /// Before this member. As in Redis, the members must be in order, as with equal scores.
    Member(Vec<u8>),
    End,
}

impl Cut {
    fn parse(bound: &[u8], by: By, is_upper: bool) -> Result<Self> {
        let is_after = bound.starts_with(b"(") != is_upper;
        match bound {
            [b'(', score @ ..] | score if by == By::Score => {
                let score = double::lenient(score).ok_or_else(|| err("min or max is not a float"))?;
                Ok(Self::Score(ordinal(score) + u64::from(is_after)))
            }
            [b'(' | b'[', member @ ..] => {
                Ok(Self::Member([member, is_after.then_some(0).as_slice()].concat()))
            }
            b"-" => Ok(Self::Score(0)),
            b"+" => Ok(Self::End),
            _ => Err(err("min or max not valid string range item").into()),
        }
    }

    fn rank(&self, cx: Cx, set: &Head) -> Result<u64> {
        match self {
            Self::Score(ordinal) => Ok(set.seek(cx, &ordinal.to_be_bytes())?.0),
            Self::Member(member) => {
                let (mut low, mut high) = (0, set.len);
                while low < high {
                    let middle = low.midpoint(high);
                    let is_below =
                        set.ranked(cx, middle..middle + 1)?.iter().all(|(other, _)| other < member);
                    (low, high) = if is_below { (middle + 1, high) } else { (low, middle) };
                }
                Ok(low)
            }
            Self::End => Ok(set.len),
        }
    }
}

/// Opens the set of a key, and finds the ranks between the two bounds after it. Those are seen from an end.
fn locate(cx: Cx, args: Args<'_>, by: By, end: End) -> Result<(Range<u64>, Head)> {
    if by == By::Rank {
        let (first, last, set) = (integer(args[1])?, integer(args[2])?, cx.open(args[0], Kind::Sorted)?);
        let ranks = lists::ranks(first, last, set.len);
        return Ok((end.part(0..set.len, ranks.start, ranks.end - ranks.start), set));
    }
    let (min, max) = end.pick([(args[1], args[2]), (args[2], args[1])]);
    let (min, max, set) =
        (Cut::parse(min, by, false)?, Cut::parse(max, by, true)?, cx.open(args[0], Kind::Sorted)?);
    let start = min.rank(cx, &set)?;
    Ok((start..max.rank(cx, &set)?.max(start), set))
}

/// The members for a key, its bounds and its options, in rising order; the end from which they are seen; and whether their
/// scores are wanted. The older commands have a `fixed` form.
fn select(cx: Cx, args: Args<'_>, fixed: Option<(By, End)>, stores: bool) -> Result<(Vec<Item>, End, bool)> {
    let (mut options, (mut by, mut end), mut has_scores, mut limit) =
        (Options(&args[3..]), fixed.unzip(), false, (0, -1));
    while !options.0.is_empty() {
        if !stores && options.flag("withscores") {
            has_scores = true;
        } else if let Some(values) = options.values("limit", 2) {
            limit = (integer(values[0])?, integer(values[1])?);
        } else if end.is_none() && options.flag("rev") {
            end = Some(End::Last);
        } else {
            let named =
                [("bylex", By::Lex), ("byscore", By::Score)].into_iter().find(|(word, _)| options.flag(word));
            by = Some(named.filter(|_| by.is_none()).ok_or(Refusal::SYNTAX)?.1);
        }
    }
    let (by, end) = (by.unwrap_or(By::Rank), end.unwrap_or(End::First));
    if by == By::Rank && limit.1 != -1 {
        return Err(
            err("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX").into()
        );
    }
    if by == By::Lex && has_scores {
        return Err(err("syntax error, WITHSCORES not supported in combination with BYLEX").into());
    }
    let (ranks, set) = locate(cx, args, by, end)?;
    // A negative offset skips all, and a negative count takes all.
    let ranks = if by == By::Rank {
        ranks
    } else {
        end.part(ranks, limit.0.cast_unsigned(), limit.1.cast_unsigned())
    };
    Ok((set.ranked(cx, ranks)?, end, has_scores))
}

pub(super) fn read(cx: Cx, args: Args<'_>, fixed: Option<(By, End)>) -> Result<Reply> {
    let (members, end, has_scores) = select(cx, &args[1..], fixed, false)?;
    Ok(scored(cx.resp, end.order(members), has_scores))
}

pub(super) fn store(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (members, ..) = select(cx, &args[2..], None, true)?;
    store_members(cx, args, &members)
}

/// Makes members in rising order the value of a command's first key.
pub(super) fn store_members(cx: Cx, args: Args<'_>, members: &[Item]) -> Result<Reply> {
    let mut set = cx.replacing(args[1], Kind::Sorted)?;
    set.fill_ranked(cx, members)?;
    cx.save_result(set, &text(args[0]).to_lowercase()).map(Reply::from)
}

pub(super) fn count(cx: Cx, args: Args<'_>, by: By) -> Result<Reply> {
    let (ranks, _) = locate(cx, &args[1..], by, End::First)?;
    Ok((ranks.end - ranks.start).into())
}

pub(super) fn remove(cx: Cx, args: Args<'_>, by: By) -> Result<Reply> {
    let (ranks, mut set) = locate(cx, &args[1..], by, End::First)?;
    let removed = set.remove_ranked(cx, ranks)?;
    cx.save_changes(&mut set, &text(args[0]).to_lowercase(), removed).map(Reply::from)
}
