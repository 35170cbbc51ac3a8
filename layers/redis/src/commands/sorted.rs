//! Single members of sorted sets.

use super::expiry::exclude;
use super::keys::count;
use super::lists::End;
use crate::protocol::{Args, Options, Refusal, Reply, Resp, double, err};
use crate::store::sorted::{key, score_in};
use crate::store::{Cx, Item, Kind, Result};
use ebla_kernel::access::{Action, Keys};

/// Members, alone or with their scores.
pub(super) fn scored(resp: Resp, members: Vec<Item>, has_scores: bool) -> Reply {
    let members = members.into_iter().map(|(member, score)| (member, score_in(&score)));
    if has_scores { Reply::pairs(resp, members) } else { Reply::array(members.map(|(member, _)| member)) }
}

pub(super) fn zadd(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut options = Options(&args[2..]);
    let [nx, xx, gt, lt, counts_changes, adds] = options.flags(["nx", "xx", "gt", "lt", "ch", "incr"]);
    let (pairs @ [_, ..], []) = options.0.as_chunks() else { return Err(Refusal::SYNTAX.into()) };
    exclude(nx && xx, "XX and NX")?;
    exclude(nx && (gt || lt) || gt && lt, "GT, LT, and/or NX")?;
    if adds {
        cx.require(Action::Read, Keys::One(args[1]))?;
        if pairs.len() > 1 {
            return Err(err("INCR option supports a single increment-element pair").into());
        }
    }
    let pairs = pairs
        .iter()
        .map(|[score, member]| Ok((double::strict(score)?, member)))
        .collect::<Result<Vec<_>>>()?;
    let (mut set, mut changed, mut last) = (cx.open(args[1], Kind::Sorted)?, 0, None);
    let len = set.len;
    for (score, member) in pairs {
        let former = set.score(cx, member)?;
        let score = former.filter(|_| adds).map_or(score, |former| former + score);
        if former.map_or(xx, |former| nx || gt && score <= former || lt && score >= former) {
            continue;
        }
        if score.is_nan() {
            return Err(err("resulting score is not a number (NaN)").into());
        }
        last = Some(score);
        if former != last {
            set.set_score(cx, member, former, last)?;
            changed += 1;
        }
    }
    cx.save_changes(&mut set, if adds { "zincr" } else { "zadd" }, changed)?;
    Ok(if adds {
        last.into()
    } else if counts_changes {
        changed.into()
    } else {
        set.len.saturating_sub(len).into()
    })
}

pub(super) fn zincrby(cx: Cx, args: Args<'_>) -> Result<Reply> {
    zadd(cx, &[args[0], args[1], b"incr", args[2], args[3]])
}

pub(super) fn zrem(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut set = cx.open(args[1], Kind::Sorted)?;
    let removed = count(&args[2..], |member| {
        set.score(cx, member)?
            .map_or(Ok(false), |former| set.set_score(cx, member, Some(former), None).map(|()| true))
    })?;
    cx.save_changes(&mut set, "zrem", removed).map(Reply::from)
}

pub(super) fn zscore(cx: Cx, args: Args<'_>) -> Result<Reply> {
    cx.open(args[1], Kind::Sorted)?.score(cx, args[2]).map(Reply::from)
}

pub(super) fn zmscore(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let set = cx.open(args[1], Kind::Sorted)?;
    args[2..]
        .iter()
        .map(|member| set.score(cx, member).map(Reply::from))
        .collect::<Result<_>>()
        .map(Reply::Array)
}

pub(super) fn rank(cx: Cx, args: Args<'_>, end: End) -> Result<Reply> {
    let set = cx.open(args[1], Kind::Sorted)?;
    let Some(score) = set.score(cx, args[2])? else { return Ok(Reply::Null) };
    Ok(end.part(0..set.len, set.seek(cx, &key(score, args[2]))?.0, 1).start.into())
}
