//! What a program reads of a replica: ranges, its status, conflicts, and the report of a sync.

use crate::{Error, Value};

/// Which rows to read.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Scan {
    pub(crate) from: Vec<u8>,
    pub(crate) to: Option<Vec<u8>>,
    pub(crate) prefix: Vec<u8>,
    pub(crate) limit: Option<u64>,
}

impl Scan {
    /// Every row.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// The rows whose key begins with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Self {
        Self { prefix: prefix.into(), ..Self::default() }
    }

    /// Only keys from this one on.
    #[must_use]
    pub fn from(self, key: impl Into<Vec<u8>>) -> Self {
        Self { from: key.into(), ..self }
    }

    /// Only keys below this one. An empty key sets no bound.
    #[must_use]
    pub fn to(self, key: impl Into<Vec<u8>>) -> Self {
        Self { to: Some(key.into()).filter(|key| !key.is_empty()), ..self }
    }

    /// At most so many rows.
    #[must_use]
    pub fn limit(self, rows: u64) -> Self {
        Self { limit: Some(rows), ..self }
    }
}

/// How the last contact with a server ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum State {
    /// There was none yet.
    New,
    /// It succeeded, and no write is pending.
    Synced,
    /// It succeeded, and writes are pending or an update is unfinished.
    Pending,
    /// It failed for a reason that may pass.
    Offline,
    /// The token was refused. Another one continues.
    Denied,
    /// The table or the settings do not allow this replica.
    Failed,
}

impl State {
    /// Its name in lower case.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Synced => "synced",
            Self::Pending => "pending",
            Self::Offline => "offline",
            Self::Denied => "denied",
            Self::Failed => "failed",
        }
    }
}

/// Where a replica stands.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Status {
    /// How the last contact with a server ended.
    pub state: State,
    /// Why it failed, if it did.
    pub error: Option<Error>,
    /// Writes in the outbox.
    pub pending: u64,
    /// Conflicts that are not resolved.
    pub conflicts: u64,
    /// The timestamp of the synced rows.
    pub ts: Option<u64>,
    /// The timestamp at which the replica last noticed that the table went back.
    pub went_back: Option<u64>,
}

/// What a sync has done.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Report {
    /// Writes that the table has applied or refused.
    pub pushed: u64,
    /// Synced rows that changed, also by those writes.
    pub pulled: u64,
    /// Writes that are still in the outbox.
    pub pending: u64,
    /// Conflicts that are not resolved, also earlier ones.
    pub conflicts: u64,
    /// Whether the rows were compared by digests.
    pub resynced: bool,
    /// Whether the table went back, as after a restore. Synced writes that it lacks are `lost` conflicts.
    pub went_back: bool,
    /// Whether the replica took a new id, because its receipt was gone or a copy of it has written.
    pub new_id: bool,
    /// The timestamp of the synced rows.
    pub ts: u64,
}

/// A write that left the outbox without a confirmed effect, or that the table lost. Writes that share a row form one conflict.
/// It stays until the program resolves it, or the table has its values.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Conflict {
    /// The number of its last write. It is above 10^12 for a `lost` row whose write is not known.
    pub number: u64,
    /// `changed`, `unknown`, `lost`, or the table's reason in lower case, such as `schema_mismatch`.
    pub reason: String,
    /// Details for people; may be empty.
    pub message: String,
    /// One for each row. A counter that was deleted and added to has two.
    pub rows: Vec<ConflictRow>,
}

/// One operation of a conflict. `None` stands for a row that does not exist.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ConflictRow {
    /// The row.
    pub key: Vec<u8>,
    /// What the author saw. None also for an add or an overwrite.
    pub base: Option<Value>,
    /// What the author set.
    pub mine: Option<Value>,
    /// What the author added, if the operation is an add.
    pub delta: Option<i64>,
    /// What the table had at the last sync.
    pub theirs: Option<Value>,
}

/// How to resolve a conflict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Keep {
    /// Write its operations again, over the values that the conflict showed. A later change makes a new conflict.
    Mine,
    /// Discard it.
    Theirs,
}
