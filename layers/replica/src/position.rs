//! Where a replica stands, and what a receipt means for its outbox.

use crate::bug::Bug;
use crate::protocol::{Id, Receipt};
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) id: Option<Id>,
    pub(crate) cursor: Option<String>,
    /// The outbox has the writes above this number ...
    pub(crate) settled: u64,
    /// ... up to this one.
    pub(crate) last: u64,
    /// The name that the first of them follows.
    pub(crate) after: String,
}

/// What becomes of the writes up to the new `settled`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    /// The table has applied them, except those that the receipt lists.
    Handled,
    /// There are none. The table has lost settled writes, so it cannot hold any pending one (o8).
    WentBack,
    /// Nobody can tell whether the table has applied them (o9).
    Unknown,
}

impl Position {
    /// Moves to the receipt of an update. `own` is the name of the pending write with the receipt's number.
    pub(crate) fn advance(&mut self, receipt: Option<&Receipt>, own: Option<&str>) -> Verdict {
        match receipt {
            Some(receipt) if receipt.name == self.after => Verdict::Handled,
            Some(receipt) if own == Some(&receipt.name) => {
                (self.settled, self.after) = (receipt.number, receipt.name.clone());
                Verdict::Handled
            }
            Some(receipt) if receipt.number < self.settled => {
                self.after.clone_from(&receipt.name);
                if Bug::NewIdWhenBehind.is_seeded() {
                    (self.id, self.after) = (None, String::new());
                }
                Verdict::WentBack
            }
            None if Bug::MissingReceiptIsZero.is_seeded() => self.advance(Some(&Receipt::default()), None),
            Some(_) | None => {
                (self.id, self.settled, self.after) = (None, self.last, String::new());
                Verdict::Unknown
            }
        }
    }
}
