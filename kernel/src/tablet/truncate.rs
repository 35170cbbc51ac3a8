//! The effects of cutting the tail of a log.
//!
//! Rows of the tail may be in the store (a leader applies ahead of Q), so exactly its versions
//! are removed. A revert that is cut no longer holds: its target, if it stays, is applied
//! again, so the position from which rows are applied falls below it. Nothing is put back by
//! hand: applying again gives the same rows.

use crate::entry::{Entry, RevertedRow};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Pos, Seq};
use crate::mutated;

/// The consequences of cutting some entries off.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cut {
    /// Versions to remove from the store, latest first.
    pub undo: Vec<(Hlc, RevertedRow)>,
    /// Nothing above this counts as applied any more.
    pub applied_max: Seq,
}

impl Cut {
    /// The effects of cutting `tail` off, consecutive entries up to the end of the log.
    #[must_use]
    pub fn of(tail: &[Entry]) -> Self {
        let keep = tail.first().map_or(Seq(u64::MAX), |first| Seq(first.seq().0 - 1));
        let targets = tail.iter().flat_map(Entry::reverts).map(|target| Seq(target.pos.seq.0 - 1));
        let undo = tail
            .iter()
            .rev()
            // An earlier entry may have put the same versions, and the round is applied again anyway (y8).
            .filter(|entry| entry.replayed().is_none() || mutated!(archive CutRemovesVersions))
            .flat_map(|entry| entry.versions().map(|(ts, change)| (ts, RevertedRow::of(change))));
        Self { undo: undo.collect(), applied_max: targets.min().map_or(keep, |seq| seq.min(keep)) }
    }

    /// Joins the consequences of a part of the tail with those of the part before it.
    #[must_use]
    pub fn join(mut self, earlier: Self) -> Self {
        self.undo.extend(earlier.undo);
        self.applied_max = self.applied_max.min(earlier.applied_max);
        self
    }
}

/// Behind which entry the log of a deposed leader holds entries that no other copy has. `epochs` says which
/// epoch began where in that log, oldest first. `led` is the last epoch that the copy led. The other copies
/// continued behind `shared`.
///
/// None when entries of a later leader follow the shared ones. The copy received them from that leader,
/// after its own end had gone to the loss ledger:
///
/// ```text
/// led e3, the others continued behind e3:7    e3:6 ── e3:7 ── e3:8       behind e3:7
/// the same, but it follows e4 by now          e3:6 ── e3:7 ── e4:8       none
/// ```
#[must_use]
pub fn alone_after(epochs: &[(Epoch, Seq)], led: Epoch, shared: Pos) -> Option<Seq> {
    let last_upto = |epoch: Epoch| {
        let later = epochs.iter().find(|(begun, _)| *begun > epoch);
        later.map(|(_, first)| Seq(first.0.saturating_sub(1)))
    };
    // Of what the copy led itself, the others have no epoch after that of `shared`.
    let upto = last_upto(shared.epoch).map_or(shared.seq, |last| last.min(shared.seq));
    let is_followed = last_upto(led).is_some_and(|last| last <= upto);
    (!is_followed || mutated!(FollowedIsLost)).then_some(upto)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{LogEnd, Payload, RevertTarget, WriteRecord};
    use crate::op::{AckLevel, Body, Cause, Change, OpResult};
    use bytes::Bytes;

    #[test]
    fn a_deposed_leader_alone_has_what_follows_the_shared_entries() {
        let epochs = [(Epoch(1), Seq(1)), (Epoch(3), Seq(8))];
        let alone = |epoch, seq| alone_after(&epochs, Epoch(3), Pos::new(Epoch(epoch), Seq(seq)));
        assert_eq!(alone(3, 12), Some(Seq(12)), "they had some of its epoch");
        assert_eq!(alone(1, 5), Some(Seq(5)));
        assert_eq!(alone(1, 9), Some(Seq(7)), "they had more of the epoch before");
        assert_eq!(alone(0, 0), Some(Seq(0)));
    }

    #[test]
    fn entries_of_a_later_leader_are_not_its_own() {
        let epochs = [(Epoch(1), Seq(1)), (Epoch(3), Seq(8)), (Epoch(4), Seq(13))];
        let alone = |epoch, seq| alone_after(&epochs, Epoch(3), Pos::new(Epoch(epoch), Seq(seq)));
        assert_eq!(alone(3, 12), None);
        assert_eq!(alone(3, 10), Some(Seq(10)), "the others lack the entries that epoch 4 went on from");
        assert_eq!(alone(1, 7), Some(Seq(7)));
    }

    #[test]
    fn a_leader_that_wrote_nothing_has_nothing_alone() {
        let epochs = [(Epoch(1), Seq(1)), (Epoch(4), Seq(9))];
        assert_eq!(alone_after(&epochs, Epoch(3), Pos::new(Epoch(1), Seq(8))), None);
    }

    fn write(key: &'static str) -> Payload {
        let change = Change::Put {
            key: Bytes::from_static(key.as_bytes()),
            body: Body::Tombstone(Cause::Deleted),
            expires_ms: None,
        };
        Payload::Write(WriteRecord {
            token: None,
            level: AckLevel::Leader,
            changes: vec![change],
            results: vec![OpResult::Done],
        })
    }

    #[test]
    fn a_cut_undoes_its_writes_and_forgets_its_reverts() {
        let start = LogEnd { pos: Pos::new(Epoch(1), Seq(4)), ..LogEnd::default() };
        let first = start.follow(Epoch(1), Hlc(5), write("a"));
        let target =
            RevertTarget { pos: Pos::new(Epoch(1), Seq(3)), ts: Hlc(3), token: None, rows: Vec::new() };
        let second = first.end().follow(Epoch(1), Hlc(6), Payload::Revert { targets: vec![target] });
        let third = second.end().follow(Epoch(1), Hlc(7), write("b"));
        let row = |key: &'static str| RevertedRow::Row { key: Bytes::from_static(key.as_bytes()) };
        let cut = Cut::of(&[first, second, third]);
        assert_eq!(cut.undo, [(Hlc(7), row("b")), (Hlc(5), row("a"))]);
        assert_eq!(cut.applied_max, Seq(2));
    }
}
