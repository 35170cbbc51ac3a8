//! Which settled writes a table has lost, and the operations that would bring them back (o11).

use crate::bug::Bug;
use crate::position::{Position, Verdict};
use crate::protocol::{Base, Blob, CURSOR_MOVED, Decimal, Op, Update, Value};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// The receipt shows that the table lacks the writes above this number.
    Above(u64),
    /// The table went back, and no receipt tells how far.
    Unknown,
    /// The replica has moved to another table. A migration converts values, so only missing rows count.
    Moved,
}

impl Loss {
    /// What the last message of an update shows to a replica at the position `before`.
    pub(crate) fn of(before: &Position, verdict: Verdict, last: &Update) -> Option<Self> {
        match verdict {
            _ if before.settled == 0 || Bug::LostForgotten.is_seeded() => None,
            Verdict::WentBack => last.receipt.as_ref().map(|receipt| Self::Above(receipt.number)),
            // Only a receipt that names a settled write proves that the table has the earlier ones.
            Verdict::Handled if !before.after.is_empty() => None,
            _ if before.cursor.as_deref() == Some(CURSOR_MOVED) => Some(Self::Moved),
            Verdict::Handled | Verdict::Unknown => last.went_back.then_some(Self::Unknown),
        }
    }

    /// The table has the writes up to this number.
    pub(crate) fn kept(self) -> u64 {
        match self {
            Self::Above(number) => number,
            Self::Unknown | Self::Moved => 0,
        }
    }

    /// The operations that restore a row; none if it lost nothing.
    pub(crate) fn repair(self, LostRow { key, mine, theirs, added }: LostRow) -> Vec<Op> {
        let is_lost = match self {
            // Later adds of others may have led to the same count.
            Self::Above(_) => mine != theirs || added.is_some(),
            Self::Unknown => mine != theirs,
            Self::Moved => mine.is_some() && theirs.is_none(),
        };
        // Without a receipt, a counter that exists may include some of the adds.
        let added = added.filter(|sum| matches!(self, Self::Above(_)) || theirs.is_none() || *sum == 0);
        let base = Base::Seen(theirs);
        match (added, mine) {
            _ if !is_lost || added == Some(0) => Vec::new(),
            (Some(delta), _) => vec![Op::Add { key, delta: Decimal(delta) }],
            (None, None) => vec![Op::Delete { key, base }],
            (None, Some(Value::Bytes(value))) => vec![Op::Set { key, value: Blob(value), base }],
            (None, Some(Value::Counter(count))) => {
                vec![Op::Delete { key: key.clone(), base }, Op::Add { key, delta: Decimal(count) }]
            }
        }
    }
}

/// A row that lost writes may have changed.
pub(crate) struct LostRow {
    pub(crate) key: Blob,
    /// The synced value before the update, and after it.
    pub(crate) mine: Option<Value>,
    pub(crate) theirs: Option<Value>,
    /// The sum of the lost operations, if all of them are known and are adds.
    pub(crate) added: Option<i64>,
}
