//! The leader's knowledge of the journals of a tablet.

use super::limits;
use ebla_kernel::ids::{Attempt, Epoch, ReplicaId, Seq};
use ebla_kernel::journal::copy::Holding;
use ebla_kernel::journal::fold::Folder;
use ebla_kernel::journal::marks::{Record, Standing};
use ebla_kernel::journal::operation::Operation;
use std::collections::BTreeSet;
use std::time::Instant;

/// A seal for a merge, by the epoch of the leader that asks for the commit.
pub(crate) type MergeSeal = (Epoch, Seq);

/// What the leader of a tablet that is sealed for a merge wants to know.
#[derive(Default)]
pub(crate) struct Merging {
    /// Whether all copies are past this.
    pub wanted: Option<MergeSeal>,
    /// They are past this.
    pub past: Option<MergeSeal>,
    /// Copies are being brought to rest.
    pub is_resting: bool,
    /// The last attempt to merge the tablet for which they rested.
    pub rested_for: Attempt,
}

/// What the leader of a tablet knows of journals.
pub(crate) struct Leading {
    pub epoch: Epoch,
    pub folder: Folder,
    /// Arrival of the last operation of the own journal that was heard.
    pub own: u64,
    /// An entry is on its way.
    pub is_folding: bool,
    pub began: Instant,
    pub folded_on: Option<Instant>,
    pub refused_on: Option<Instant>,
    pub asked_on: Option<Instant>,
    /// The last question to all copies, and the first message that asked it.
    pub question: (u64, u64),
    /// The copies that it was asked.
    pub asked: BTreeSet<ReplicaId>,
    /// Copies that have left with nothing open.
    finished: BTreeSet<ReplicaId>,
}

impl Leading {
    /// That of an epoch which begins.
    pub(crate) fn new(epoch: Epoch, folder: Folder) -> Self {
        Self {
            epoch,
            folder,
            own: 0,
            is_folding: false,
            began: Instant::now(),
            folded_on: None,
            refused_on: None,
            asked_on: None,
            question: (0, 0),
            asked: BTreeSet::new(),
            finished: BTreeSet::new(),
        }
    }

    /// Hears that a copy has left with nothing open. Whether no log entry is needed any more to say so.
    pub(crate) fn hear_finished(&mut self, copy: ReplicaId) -> bool {
        let marks = self.folder.marks();
        if marks.awaits(copy) {
            self.finished.insert(copy);
            return false;
        }
        // The log may not say yet that it has left.
        !marks.has_member(copy)
    }

    /// Finished copies that the log still counts among those that may return.
    pub(crate) fn newly_finished(&self) -> BTreeSet<ReplicaId> {
        let marks = self.folder.marks();
        self.finished.iter().copied().filter(|copy| marks.awaits(*copy)).collect()
    }

    /// Whether the log may take another entry: none is on its way, and none was refused just now.
    pub(crate) fn may_speak(&self) -> bool {
        !self.is_folding && self.refused_on.is_none_or(|refused| refused.elapsed() >= limits::RETRY_PAUSE)
    }

    /// Hears of an operation. None while too many wait: the sender must repeat it. The next one of each
    /// writer is always heard, since the others may wait for it.
    pub(crate) fn hear(&mut self, operation: Operation) -> Option<Standing> {
        let has_room = self.folder.len() < limits::HEARD_MAX && self.folder.bytes() < limits::HEARD_BYTES_MAX;
        let is_heard = has_room || self.folder.marks().judge(&operation) != Standing::Waits;
        is_heard.then(|| self.folder.hear(operation))
    }

    /// Whether the log may say what follows from the answers of copies. `copies` are those that the tablet
    /// has now. While one may return that has left after `since_ms`, nothing is forgotten. What an election
    /// has lost is given up late, because copies that it left out may have it.
    pub(crate) fn may_say(
        &self,
        record: &Record,
        copies: &BTreeSet<ReplicaId>,
        since_ms: u64,
        may_have_lost: bool,
    ) -> bool {
        let are_all_asked = self.asked == *copies;
        match record {
            Record::GiveUp(_) if may_have_lost => self.began.elapsed() >= limits::GIVE_UP_AFTER,
            Record::GiveUp(id) => are_all_asked && self.folder.was_lost(*id),
            Record::Drop(_) | Record::Settle(_) => {
                are_all_asked && !self.folder.marks().has_lost_copies(copies, since_ms)
            }
            Record::Fold(_) => false,
        }
    }

    /// Notes what a copy holds, if it answers the last question.
    pub(crate) fn answer(&mut self, message: u64, copy: ReplicaId, holding: Holding) {
        if message >= self.question.1 {
            self.folder.answer(self.question.0, copy, holding);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{OpSeq, Writer};
    use ebla_kernel::journal::marks::{Fold, Marks};
    use ebla_kernel::journal::operation::{Known, OpId};
    use ebla_kernel::range::KeyRange;

    #[test]
    fn the_log_says_once_that_a_copy_is_finished() {
        let mut leading = Leading::new(Epoch(1), Folder::new(KeyRange::all(), Marks::default(), Seq(0)));
        let (stays, leaves) = (ReplicaId(1), ReplicaId(2));
        let members = BTreeSet::from([stays, leaves]);
        leading.folder.note(Seq(1), &Record::Fold(Fold { members, ..Fold::default() }));
        assert!(!leading.hear_finished(leaves), "the log does not say yet that it has left");
        let members = BTreeSet::from([stays]);
        leading.folder.note(Seq(2), &Record::Fold(Fold { members, ..Fold::default() }));
        assert!(!leading.hear_finished(leaves));
        let finished = leading.newly_finished();
        assert_eq!(finished, BTreeSet::from([leaves]));
        leading.folder.note(Seq(3), &Record::Fold(Fold { finished, ..Fold::default() }));
        assert!(leading.hear_finished(leaves) && leading.newly_finished().is_empty());
    }

    #[test]
    fn what_others_wait_for_is_heard_although_too_many_wait() {
        let operation = |writer: u64, seq: u64| {
            let (id, seen) = (OpId { writer: Writer(writer), seq: OpSeq(seq) }, Known::new());
            Operation { id, stamp: Hlc(9), place: Seq(3), seen, token: None, changes: Vec::new() }
        };
        let mut leading = Leading::new(Epoch(1), Folder::new(KeyRange::all(), Marks::default(), Seq(3)));
        let most = limits::HEARD_MAX as u64;
        for seq in 2..2 + most {
            assert_eq!(leading.hear(operation(7, seq)), Some(Standing::Waits));
        }
        assert_eq!(leading.hear(operation(7, 2 + most)), None);
        assert_eq!(leading.hear(operation(7, 1)), Some(Standing::Ready));
    }

    #[test]
    fn what_follows_from_answers_needs_the_copies_that_there_are_now() {
        let copies = |ids: &[u64]| ids.iter().map(|id| ReplicaId(*id)).collect::<BTreeSet<ReplicaId>>();
        let mut leading = Leading::new(Epoch(1), Folder::new(KeyRange::all(), Marks::default(), Seq(3)));
        let record = Record::Drop(vec![Writer(7)]);
        leading.asked = copies(&[1, 2]);
        let may_drop = |leading: &Leading, ids: &[u64]| leading.may_say(&record, &copies(ids), 0, false);
        assert!(may_drop(&leading, &[1, 2]) && !may_drop(&leading, &[1, 2, 3]));
        // Only what some copy has lost is given up at once.
        let id = OpId { writer: Writer(7), seq: OpSeq(1) };
        let may_give_up = |leading: &Leading| leading.may_say(&Record::GiveUp(id), &leading.asked, 0, false);
        assert!(!may_give_up(&leading));
        let number = leading.folder.ask(copies(&[1, 2]));
        let holding = Holding { lost: vec![(id, id.seq)], ..Holding::default() };
        leading.answer(0, ReplicaId(1), holding.clone());
        assert!(!may_give_up(&leading));
        leading.question.0 = number;
        leading.answer(0, ReplicaId(1), holding);
        assert!(may_give_up(&leading));
    }
}
