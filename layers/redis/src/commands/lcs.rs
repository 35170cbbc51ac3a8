//! `LCS`: the longest common subsequence of two strings.

use crate::protocol::{Args, Options, Refusal, Reply, err, integer};
use crate::store::{Cx, Result};
use bytes::Bytes;

pub(super) fn lcs(cx: Cx, args: Args<'_>) -> Result<Reply> {
    let mut string = |name| cx.find(name).map(|head| head.map_or(Some(Bytes::new()), |head| head.string()));
    let (a, b) = string(args[1])?
        .zip(string(args[2])?)
        .ok_or_else(|| err("The specified keys must contain string values"))?;
    let (mut options, mut flags, mut least) = (Options(&args[3..]), [false; 3], 0);
    while !options.0.is_empty() {
        match ["idx", "len", "withmatchlen"].iter().position(|word| options.flag(word)) {
            Some(at) => flags[at] = true,
            None => least = integer(options.value("minmatchlen").ok_or(Refusal::SYNTAX)?)?,
        }
    }
    cx.hold(0, (a.len() + 1) * (b.len() + 1) * size_of::<u16>())?;
    let common = common_places(&a, &b);
    Ok(match flags {
        [true, true, _] => Reply::Error(err("If you want both the length and indexes, please just use IDX.")),
        [false, true, _] => common.len().into(),
        [false, false, _] => common.iter().rev().map(|(at, _)| a[*at]).collect::<Vec<_>>().into(),
        [true, false, has_lengths] => {
            let runs = common.chunk_by(|later, earlier| *later == (earlier.0 + 1, earlier.1 + 1));
            let runs = runs.filter(|run| run.len() as i64 >= least).map(|run| {
                let spans = [run[0].0, run[0].1].map(|last| Reply::pair(last + 1 - run.len(), last));
                Reply::array(spans.into_iter().chain(has_lengths.then(|| run.len().into())))
            });
            Reply::fields([("matches", Reply::array(runs)), ("len", common.len().into())])
        }
    })
}

/// The places of its bytes in both strings, from the last. The limit on memory keeps lengths below 2^16.
fn common_places(a: &[u8], b: &[u8]) -> Vec<(usize, usize)> {
    let (width, mut places) = (b.len() + 1, Vec::new());
    let mut lengths = vec![0_u16; (a.len() + 1) * width];
    for (i, j) in (0..a.len()).flat_map(|i| (0..b.len()).map(move |j| (i, j))) {
        let at = i * width + j;
        lengths[at + width + 1] =
            if a[i] == b[j] { lengths[at] + 1 } else { lengths[at + 1].max(lengths[at + width]) };
    }
    let (mut i, mut j) = (a.len(), b.len());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            (i, j) = *places.push_mut((i - 1, j - 1));
        } else if lengths[(i - 1) * width + j] > lengths[i * width + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    places
}
