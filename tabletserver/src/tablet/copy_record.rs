//! One copy in the file `RESUME`: `resume/` stores it, and the sequencer continues from it.
//! `docs/internals/formats.md` has its layout.

use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Epoch, Pos, ReplicaId};

/// What is known of one copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct CopyRecord {
    /// The copy.
    pub replica: ReplicaId,
    /// A safe position, up to which rows may be applied.
    pub safe: Pos,
    /// An entry at or below `safe`. Rows may be read at its timestamp.
    pub closed: LogEnd,
    /// The epoch that it leads as the sole copy of its tablet.
    pub sole: Option<Epoch>,
}

impl CopyRecord {
    /// A copy of which nothing is known yet.
    pub fn blank(replica: ReplicaId) -> Self {
        Self { replica, safe: Pos::ZERO, closed: LogEnd::default(), sole: None }
    }
}
