//! What the metadata records of drills: what each leaves out, and the last proof and failure at each target.

use super::totals::Totals;
use crate::hlc::Hlc;
use crate::ids::JobId;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;

/// What a restore has if it is a drill.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Drill {
    /// The tables that the request has named; empty for all.
    pub scope: Vec<String>,
    /// The tables that it does not compare, by name.
    pub skipped: BTreeMap<String, Skip>,
}

/// Why a drill does not compare a table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Skip {
    /// It may lose rows at any time.
    InMemory,
    /// Its storage is gone.
    Purged,
    /// Its versions of that time may be collected.
    PastRetention,
    /// It may have lost writes since.
    LostWrites,
    /// Its values cannot be read, here or anywhere.
    KeysDestroyed,
    /// No copy of one of its tablets has answered.
    Unavailable,
}

impl Skip {
    /// The reason, for people.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::InMemory => "it is an in-memory table",
            Self::Purged => "it was dropped or rewritten since",
            Self::PastRetention => "its retention does not reach back to the backup",
            Self::LostWrites => "it may have lost writes since",
            Self::KeysDestroyed => "its keys were destroyed",
            Self::Unavailable => "one of its tablets cannot be read in the cluster",
        }
    }
}

/// The drills of one target. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct DrillRecord {
    /// The interval of its schedule's drills; 0 for none.
    pub every_ms: u64,
    /// When that was set.
    pub set_ms: u64,
    /// When the last drill of all tables began.
    pub started_ms: u64,
    /// The last drill that has succeeded. One of some tables does not replace one of all.
    pub proof: Option<Proof>,
    /// Stays until a drill of all tables, or of the same ones, succeeds.
    pub failure: Option<DrillFailure>,
}

/// A drill that has succeeded.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Proof {
    /// Its job.
    pub job: JobId,
    /// When it ended.
    pub time_ms: u64,
    /// The timestamp that it has restored.
    pub ts: Hlc,
    /// The tables and rows that were equal.
    pub totals: Totals,
    /// What it has left out.
    pub drill: Drill,
}

/// A drill that has failed, or could not begin.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct DrillFailure {
    /// When.
    pub time_ms: u64,
    /// Why.
    pub error: String,
    /// As [`Drill::scope`].
    pub scope: Vec<String>,
}

impl DrillRecord {
    /// After failures of different tables, only a drill of all clears the record.
    pub(super) fn fail(&mut self, mut failure: DrillFailure) {
        if self.failure.as_ref().is_some_and(|earlier| earlier.scope != failure.scope) {
            failure.scope.clear();
        }
        self.failure = Some(failure);
    }
}
