//! The past, as far as the state remembers it: reigns of masters, debts of deposed leaders, tablets that
//! continued without copies. Plain data: `history.rs`, `owed.rs` and `unclean.rs` decide about it.

use crate::ids::{Epoch, Pos, ReplicaId, ServerId, TableId};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// The time of one leading master, from its first command to that of the next one; random.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct Reign(pub u64);

/// One reign, from its first command to its last one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Span {
    pub(super) reign: Reign,
    pub(super) first: u64,
    /// The greatest possible index while no other reign has followed.
    pub(super) last: u64,
}

/// The reigns that changed something, in their order.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(super) struct History {
    pub(super) reigns: Vec<Span>,
}

/// A deposed leader of a tablet whose server has not given word yet.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Owed {
    /// The tablet's table.
    pub table: TableId,
    /// The copy that led.
    pub replica: ReplicaId,
    /// The last epoch that it led.
    pub epoch: Epoch,
    /// From which epoch on the tablet's history parts from the copy's log after which entry. More
    /// than one only where an epoch left no trace and the next continued from an earlier entry.
    pub(super) parts: Vec<(Epoch, Pos)>,
}

impl Owed {
    /// The last entry of the copy's log that the tablet's history has, too.
    #[must_use]
    pub fn shared(&self) -> Pos {
        self.parts.last().map_or(Pos::ZERO, |(_, shared)| *shared)
    }

    /// Another epoch begins, behind `after`.
    pub(super) fn go_on(&mut self, epoch: Epoch, after: Pos) {
        let inherited = self.parts.iter().rfind(|(begun, _)| *begun <= after.epoch);
        let shared = inherited.map_or(after, |(_, shared)| *shared);
        if self.shared() != shared {
            self.parts.push((epoch, shared));
        }
    }
}

/// The mark of a tablet that continued without copies that an election would have needed.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Unclean {
    /// When that was done last, milliseconds since 1970.
    pub time_ms: u64,
    /// How often it was done, to this tablet or to those that it was made of.
    pub times: u64,
    /// The first epoch after it; 0 in a tablet that was made of the one it was done to.
    pub epoch: Epoch,
    /// Servers whose copies were left out the last time.
    pub left_out: BTreeSet<ServerId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Seq;

    #[test]
    fn the_history_that_goes_on_says_where_it_parts() {
        let pos = |epoch, seq| Pos::new(Epoch(epoch), Seq(seq));
        let parts = vec![(Epoch(2), pos(1, 12))];
        let mut owed = Owed { table: TableId(1), replica: ReplicaId(1), epoch: Epoch(1), parts };
        owed.go_on(Epoch(3), pos(2, 20));
        assert_eq!(owed.shared(), pos(1, 12), "epoch 3 goes on from epoch 2");
        owed.go_on(Epoch(4), pos(1, 10));
        assert_eq!(owed.shared(), pos(1, 10), "nobody had anything of the epochs between");
        owed.go_on(Epoch(5), pos(3, 25));
        assert_eq!(owed.shared(), pos(1, 12), "somebody had after all");
        owed.go_on(Epoch(6), pos(5, 30));
        assert_eq!(owed.parts.len(), 3);
    }
}
