//! What a log says of transactions. `docs/internals/formats.md` has the bytes.

use super::locks::{Grant, Lock, Mode, Owner};
use crate::hlc::Hlc;
use crate::ids::{Epoch, TableId};
use crate::op::{Change, Token};
use crate::range::{KeyRange, RangeSet};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// A key of a table.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct Address {
    /// The table.
    pub table: TableId,
    /// The key; empty for the beginning of the table.
    pub key: Bytes,
}

/// Names one attempt to commit a transaction.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct AttemptId {
    /// When it began, by the home's clock.
    pub ts: Hlc,
    /// The only epoch of the home in which it can commit (x8).
    pub epoch: Epoch,
    /// The transaction.
    pub token: Token,
    /// Its first written key.
    pub home: Address,
}

/// Names one prepare.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct PrepareId {
    /// The timestamp of its entry.
    pub ts: Hlc,
    /// The epoch of its entry.
    pub epoch: Epoch,
    /// One of its keys.
    pub address: Address,
}

/// A participant's part that waits for the decision. No other write touches its spans meanwhile (x5).
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Prepare {
    /// Its name.
    pub id: PrepareId,
    /// Its attempt.
    pub attempt: AttemptId,
    /// Whose row locks a commit releases.
    pub owner: Owner,
    /// The spans that it has read, checked or emptied, and those of its proven locks.
    pub reads: RangeSet,
    /// What a commit puts: range tombstones, then rows in key order.
    pub changes: Vec<Change>,
    /// The changes whose expiry is a TTL that counts from the timestamp of the prepare.
    pub with_ttl: Vec<u32>,
}

impl Prepare {
    /// Whether it changes a key of `span`.
    #[must_use]
    pub fn writes(&self, span: &KeyRange) -> bool {
        let is_range = |change: &Change| matches!(change, Change::RangeTombstone { .. });
        let (ranges, rows) = self.changes.split_at(self.changes.partition_point(is_range));
        let is_below = |change: &Change| matches!(change, Change::Put { key, .. } if key < span.start());
        ranges.iter().chain(rows.get(rows.partition_point(is_below))).any(|change| match change {
            Change::Put { key, .. } => span.contains(key),
            Change::RangeTombstone { from, to } => {
                KeyRange::new(from.clone(), to.clone()).is_ok_and(|range| range.overlaps(span))
            }
        })
    }

    /// Whether the holder of `lock` has to wait for its decision.
    pub(crate) fn blocks(&self, lock: &Lock) -> bool {
        let is_write = matches!(lock.mode, Mode::Write | Mode::Delete);
        self.writes(&lock.span) || (is_write && self.reads.overlaps(&lock.span))
    }

    /// Its changes for a commit at `ts`, from which a TTL counts.
    pub(crate) fn changes_at(&self, ts: Hlc) -> Vec<Change> {
        let mut changes = self.changes.clone();
        for index in &self.with_ttl {
            if let Some(Change::Put { expires_ms: Some(ms), .. }) = changes.get_mut(*index as usize)
                && *ms != crate::op::WITH_LEASE
            {
                *ms = ms.saturating_add(ts.ms().saturating_sub(self.id.ts.ms()));
            }
        }
        changes
    }

    /// The memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let changes = self.changes.iter().map(|change| size_of::<Change>() + change.bytes());
        let reads = self.reads.iter().map(|span| size_of::<KeyRange>() + span.bytes());
        size_of::<Self>() + changes.chain(reads).sum::<usize>()
    }
}

/// Names a commit record. After a merge, a tablet can have two with one timestamp.
pub type CommitId = (Hlc, Token);

/// The home's record that a transaction has committed. It stays until every participant has that safely (x11).
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct CommitRecord {
    /// The commit timestamp.
    pub ts: Hlc,
    /// The attempt.
    pub attempt: AttemptId,
    /// Exactly these prepares commit (x10).
    pub prepares: Vec<PrepareId>,
}

impl CommitRecord {
    /// Its name.
    #[must_use]
    pub fn id(&self) -> CommitId {
        (self.ts, self.attempt.token)
    }
}

/// A log entry of the protocol. None is ever reverted.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Record {
    /// Opens a prepare.
    Prepare(Box<Prepare>),
    /// Closes a prepare.
    Resolve {
        /// The timestamp of the prepare.
        prepare: Hlc,
        /// The transaction.
        token: Token,
        /// The commit timestamp; none for an abort.
        committed: Option<Hlc>,
        /// What to put, all at the commit timestamp.
        changes: Vec<Change>,
    },
    /// Deletes commit records.
    Forget(Vec<CommitId>),
    /// The row locks of a leader that hands its tablet over.
    Handover(Vec<(Owner, Lock)>),
    /// The same with their grants. It needs cluster version 5.
    GrantedHandover(Vec<(Owner, Lock, Option<Grant>)>),
}
