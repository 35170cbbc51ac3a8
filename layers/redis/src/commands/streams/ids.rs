//! Ids and intervals as arguments.

use crate::protocol::{Args, Refusal, err, text};
use crate::store::Result;
use crate::store::stream::Id;
use std::ops::RangeInclusive;

const INVALID: Refusal = Refusal::of("ERR Invalid stream ID specified as stream command argument");

fn with_default(argument: &[u8], seq: u64) -> Result<Id> {
    let (text, number) =
        (text(argument), |digits: &str| digits.trim_ascii_start().parse::<u64>().map_err(|_| INVALID));
    let (ms, given) = text.split_once('-').map_or((&*text, None), |(ms, seq)| (ms, Some(seq)));
    Ok(Id::new(number(ms)?, given.map_or(Ok(seq), number)?))
}

/// `MS` or `MS-SEQ`.
pub(super) fn strict(argument: &[u8]) -> Result<Id> {
    with_default(argument, 0)
}

pub(super) fn all(args: Args<'_>) -> Result<Vec<Id>> {
    args.iter().copied().map(strict).collect()
}

/// Also `-` and `+`. `seq` is for an id without one.
pub(super) fn bound(argument: &[u8], seq: u64) -> Result<Id> {
    match argument {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        _ => with_default(argument, seq),
    }
}

/// `(` excludes a bound.
pub(super) fn interval(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Id>> {
    let side = |argument: &[u8], seq, step, name| match argument.strip_prefix(b"(") {
        Some(id) => Ok(Id(with_default(id, seq)?
            .0
            .checked_add_signed(step)
            .ok_or_else(|| err(format!("invalid {name} ID for the interval")))?)),
        None => bound(argument, seq),
    };
    Ok(side(start, 0, 1, "start")?..=side(end, u64::MAX, -1, "end")?)
}
