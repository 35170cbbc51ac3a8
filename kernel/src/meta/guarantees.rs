//! The settings of a table that only a job changes, and the records of that job, as plain data.

use super::spec::{BadTable, TableSpec};
use crate::ids::{TableId, TabletId};
use crate::op::AckLevel;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// What a table guarantees for its writes and its past.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Guarantees {
    /// Replication factor R.
    pub replicas: u8,
    /// Durability factor D.
    pub min_in_sync: u8,
    /// Level of a write that names none.
    pub ack: AckLevel,
    /// How long old versions are kept, in milliseconds.
    pub retention_ms: u64,
}

/// The guarantees that an operator names; [`TableSpec::resolve`] derives the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct GuaranteeChange {
    /// Replication factor R.
    pub replicas: Option<u8>,
    /// Durability factor D.
    pub min_in_sync: Option<u8>,
    /// Level of a write that names none.
    pub ack: Option<AckLevel>,
    /// How long old versions are kept, in milliseconds.
    pub retention_ms: Option<u64>,
}

/// A job that gives a table other guarantees.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct ReconfigureJob {
    /// The table.
    pub table: TableId,
    /// Its guarantees when the job began.
    pub from: Guarantees,
    /// Its guarantees after the commit point.
    pub to: Guarantees,
    /// Whether the job is past its commit point. Only surplus copies are left to remove then.
    pub committed: bool,
}

/// What the tablets of a table work towards before the commit point of its job.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Preparation {
    /// The greater of the old and the new R.
    pub replicas: u8,
    /// The greater of the old and the new D.
    pub min_in_sync: u8,
    /// The tablets whose elections count on that D.
    pub raised: BTreeSet<TabletId>,
}

impl TableSpec {
    /// The present guarantees.
    #[must_use]
    pub fn guarantees(&self) -> Guarantees {
        let Self { replicas, min_in_sync, ack, retention_ms, .. } = *self;
        Guarantees { replicas, min_in_sync, ack, retention_ms }
    }

    /// The same table with other guarantees.
    #[must_use]
    pub fn with(&self, guarantees: Guarantees) -> Self {
        let Guarantees { replicas, min_in_sync, ack, retention_ms } = guarantees;
        Self { replicas, min_in_sync, ack, retention_ms, ..self.clone() }
    }

    /// The change with the default D for its R, if it names no D and the table has the default.
    #[must_use]
    pub fn complete(&self, change: GuaranteeChange) -> GuaranteeChange {
        let has_default = self.min_in_sync == Self::default_min_in_sync(self.replicas);
        let default = change.replicas.filter(|_| has_default).map(Self::default_min_in_sync);
        GuaranteeChange { min_in_sync: change.min_in_sync.or(default), ..change }
    }

    /// The guarantees after a change. A setting that is not named stays, with two exceptions: the least D
    /// follows R, and the level `copies=D` follows D. Masters apply this to the commands in their log, so
    /// the result must be the same in every release; a default belongs into [`Self::complete`].
    ///
    /// # Errors
    /// The first setting that contradicts another one.
    pub fn resolve(&self, change: GuaranteeChange) -> Result<Guarantees, BadTable> {
        let replicas = change.replicas.unwrap_or(self.replicas);
        let has_least = self.min_in_sync == Self::least_min_in_sync(self.replicas);
        let unnamed = if has_least { Self::least_min_in_sync(replicas) } else { self.min_in_sync };
        let min_in_sync = change.min_in_sync.unwrap_or(unnamed);
        let follows = self.ack == AckLevel::Copies(self.min_in_sync) && !self.shape.is_crdt();
        let ack = change.ack.unwrap_or(if follows { AckLevel::Copies(min_in_sync) } else { self.ack });
        let retention_ms = change.retention_ms.unwrap_or(self.retention_ms);
        let guarantees = Guarantees { replicas, min_in_sync, ack, retention_ms };
        self.with(guarantees).check().map(|()| guarantees)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(
        (replicas, min_in_sync, ack): (u8, u8, AckLevel),
        (new_replicas, new_min_in_sync): (Option<u8>, Option<u8>),
    ) -> Result<(u8, u8, AckLevel), BadTable> {
        let spec = TableSpec { replicas, min_in_sync, ack, ..TableSpec::default() };
        let change =
            GuaranteeChange { replicas: new_replicas, min_in_sync: new_min_in_sync, ..Default::default() };
        spec.resolve(spec.complete(change)).map(|to| (to.replicas, to.min_in_sync, to.ack))
    }

    #[test]
    fn defaults_follow_and_chosen_settings_stay() {
        use AckLevel::{Copies, Leader};
        assert_eq!(resolved((1, 1, Leader), (Some(3), None)), Ok((3, 2, Leader)));
        assert_eq!(resolved((1, 1, Copies(1)), (Some(3), None)), Ok((3, 2, Copies(2))));
        assert_eq!(resolved((3, 2, Copies(2)), (Some(1), None)), Ok((1, 1, Copies(1))));
        assert_eq!(resolved((3, 2, Copies(2)), (Some(2), None)), Ok((2, 2, Copies(2))));
        assert_eq!(resolved((2, 2, Copies(2)), (Some(1), None)), Ok((1, 1, Copies(1))));
        assert_eq!(resolved((2, 1, Copies(1)), (Some(3), None)), Ok((3, 2, Copies(2))));
        assert_eq!(resolved((3, 3, Leader), (Some(5), None)), Ok((5, 3, Leader)));
        assert_eq!(resolved((3, 2, Copies(3)), (Some(5), None)), Ok((5, 2, Copies(3))));
    }

    #[test]
    fn a_chosen_setting_that_does_not_fit_is_refused() {
        use AckLevel::{Copies, Leader};
        assert_eq!(resolved((3, 3, Leader), (Some(2), None)), Err(BadTable::MinInSyncAboveReplicas));
        assert_eq!(resolved((3, 2, Copies(3)), (Some(2), None)), Err(BadTable::AckCopies(3)));
        assert_eq!(resolved((3, 2, Leader), (None, Some(1))), Err(BadTable::OneCopyIsNotStrict(3)));
    }
}
