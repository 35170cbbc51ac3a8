//! Unions, intersections and differences of sets and sorted sets. The members of a set have the score 1.

use super::lists::limit;
use super::ranges::store_members;
use super::sets::as_set;
use super::sorted::scored;
use crate::protocol::{Args, Options, Refusal, Reply, at_least, double, err, integer, is, text};
use crate::store::sorted::{ordinal, score_in};
use crate::store::{Cx, Head, Item, Kind, Result, WRONG_TYPE};
use bytes::Bytes;
use std::collections::HashMap;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Union,
    Inter,
    Diff,
}

type Aggregate = fn(f64, f64) -> f64;

const SUM: Aggregate = |a, b| or_zero(a + b);

fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

struct Source {
    head: Head,
    weight: f64,
}

impl Source {
    /// Sets, or else keys of this type.
    fn open_all(cx: Cx, names: Args<'_>, kind: Kind) -> Result<Vec<Self>> {
        let open = |name: &&[u8]| {
            let head = cx.find(name)?.unwrap_or_else(|| Head::new(cx.key_of(name), kind));
            if head.kind != kind && head.kind != Kind::Set {
                return Err(WRONG_TYPE.into());
            }
            cx.hold(1, head.body.len()).map(|()| Self { head, weight: 1.0 })
        };
        names.iter().map(open).collect()
    }

    fn members(&self, cx: Cx) -> Result<Vec<(Bytes, f64)>> {
        let score = |value: &[u8]| {
            or_zero(self.weight * if self.head.kind == Kind::Set { 1.0 } else { score_in(value) })
        };
        Ok(self.head.members(cx)?.into_iter().map(|(member, value)| (member, score(&value))).collect())
    }

    fn score(&self, cx: Cx, member: &[u8]) -> Result<Option<f64>> {
        let Self { head, weight } = self;
        let score = if head.kind == Kind::Set {
            head.member(cx, member)?.map(|_| 1.0)
        } else {
            head.score(cx, member)?
        };
        Ok(score.map(|score| score * weight))
    }
}

/// Members with their encoded scores, in rising order. As Redis, it adds scores from the smallest source on.
fn combine(
    cx: Cx,
    mut sources: Vec<Source>,
    operation: Operation,
    aggregate: Aggregate,
) -> Result<Vec<Item>> {
    if operation != Operation::Diff {
        sources.sort_by_key(|source| source.head.len);
    }
    let mut all: HashMap<_, _> = sources[0].members(cx)?.into_iter().collect();
    for source in &sources[1..] {
        if operation == Operation::Union {
            for (member, score) in source.members(cx)? {
                all.entry(member).and_modify(|known| *known = aggregate(*known, score)).or_insert(score);
            }
            continue;
        }
        for (member, known) in std::mem::take(&mut all) {
            let found = source.score(cx, &member)?;
            if found.is_some() == (operation == Operation::Inter) {
                all.insert(member, found.map_or(known, |score| aggregate(known, score)));
            }
        }
    }
    let mut all: Vec<_> = all.into_iter().map(|(member, score)| (ordinal(score), member)).collect();
    all.sort_unstable();
    Ok(all.into_iter().map(|(score, member)| (member, score.to_be_bytes().to_vec().into())).collect())
}

fn of_sets(cx: Cx, names: Args<'_>, operation: Operation) -> Result<Vec<Item>> {
    let sources = Source::open_all(cx, names, Kind::Set)?;
    combine(cx, sources, operation, f64::min)
}

pub(super) fn sets(cx: Cx, args: Args<'_>, operation: Operation) -> Result<Reply> {
    of_sets(cx, &args[1..], operation).map(as_set)
}

pub(super) fn store_sets(cx: Cx, args: Args<'_>, operation: Operation) -> Result<Reply> {
    let (members, mut set) = (of_sets(cx, &args[2..], operation)?, cx.replacing(args[1], Kind::Set)?);
    members.iter().try_for_each(|(member, _)| set.set_member(cx, member, Some(&[])).map(drop))?;
    cx.save_result(set, &text(args[0]).to_lowercase()).map(Reply::from)
}

fn count_limit(mut options: Options<'_>) -> Result<usize> {
    let mut most = 0;
    while let Some(value) = options.value("limit") {
        most = at_least(value, 0, "LIMIT can't be negative")?;
    }
    Ok(options.end().map(|()| limit(most) as usize)?)
}

pub(super) fn sintercard(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let parts =
        args[2..].split_at_checked(at_least(args[1], 1, "numkeys should be greater than 0")? as usize);
    let (names, rest) = parts.ok_or_else(|| err("Number of keys can't be greater than number of args"))?;
    Ok(count_limit(Options(rest))?.min(of_sets(cx, names, Operation::Inter)?.len()).into())
}

/// The sources whose number is at `at`, and the options after them.
fn counted<'a>(cx: Cx, args: Args<'a>, at: usize) -> Result<(Vec<Source>, Options<'a>)> {
    let Ok(count @ 1..) = usize::try_from(integer(args[at])?) else {
        return Err(err(format!(
            "at least 1 input key is needed for '{}' command",
            text(args[0]).to_lowercase()
        ))
        .into());
    };
    let (names, rest) = args[at + 1..].split_at_checked(count).ok_or(Refusal::SYNTAX)?;
    Ok((Source::open_all(cx, names, Kind::Sorted)?, Options(rest)))
}

pub(super) fn zintercard(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let (sources, options) = counted(cx, args, 1)?;
    Ok(count_limit(options)?.min(combine(cx, sources, Operation::Inter, SUM)?.len()).into())
}

/// The members, and whether their scores are wanted.
fn of_sorted(cx: Cx, args: Args<'_>, operation: Operation, stores: bool) -> Result<(Vec<Item>, bool)> {
    let ((mut sources, mut options), mut aggregate, mut has_scores) =
        (counted(cx, args, 1 + usize::from(stores))?, SUM, false);
    while !options.0.is_empty() {
        if !stores && options.flag("withscores") {
            has_scores = true;
        } else if operation == Operation::Diff {
            options.end()?;
        } else if let Some(weights) = options.values("weights", sources.len()) {
            for (source, weight) in sources.iter_mut().zip(weights) {
                source.weight = double::strict(weight).map_err(|_| err("weight value is not a float"))?;
            }
        } else {
            let (word, known) = (
                options.value("aggregate").unwrap_or_default(),
                [("sum", SUM), ("min", f64::min), ("max", f64::max)],
            );
            aggregate = known.into_iter().find(|(name, _)| is(word, name)).ok_or(Refusal::SYNTAX)?.1;
        }
    }
    Ok((combine(cx, sources, operation, aggregate)?, has_scores))
}

pub(super) fn sorted(cx: Cx, args: Args<'_>, operation: Operation) -> Result<Reply> {
    let (members, has_scores) = of_sorted(cx, args, operation, false)?;
    Ok(scored(cx.resp, members, has_scores))
}

pub(super) fn store_sorted(cx: Cx, args: Args<'_>, operation: Operation) -> Result<Reply> {
    let (members, _) = of_sorted(cx, args, operation, true)?;
    store_members(cx, args, &members)
}
