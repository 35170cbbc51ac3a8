//! When a table last lost writes that a backup may contain, or that a transaction has counted on.
//!
//! An unclean recovery, a degraded election and a restart without rows each remove versions and leave no tombstones.
//! Exports from before and after such an event belong to different histories, and must not be combined.
//! Rows and entries of constraints are lost independently, so each event also marks the entries as stale.

use super::cluster_version::ClusterVersion;
use super::reply::Changes;
use super::spec::Policy;
use super::state::{State, Table, Tablet};
use crate::definition::{CONSTRAINTS, Definition, STALE_ENTRIES, TABLE};
use crate::hlc::Hlc;
use crate::ids::{Epoch, TableId, TabletId};
use crate::range::KeyRange;

impl State {
    /// The time of the last such event in a range, in milliseconds since 1970. A degraded election counts for its
    /// whole table.
    #[must_use]
    pub fn last_loss_ms(&self, table: TableId, range: &KeyRange) -> Option<u64> {
        let of_tablet = |tablet: &Tablet| {
            let degraded = tablet.degraded && !self.is_of_version_4() && self.may_degrade(table);
            let unclean_ms = self.unclean.get(&tablet.id).map(|mark| mark.time_ms);
            unclean_ms
                .max(tablet.emptied.map(|mark| mark.time_ms))
                .max(degraded.then(|| tablet.appointed_ts.ms()))
        };
        let tablets = self.tablets_of(table).filter(|tablet| tablet.range.overlaps(range));
        tablets.filter_map(of_tablet).max().max(self.degraded_ms.get(&table).copied())
    }

    /// Whether the table certainly continues the history that it had at `ts`.
    #[must_use]
    pub fn continues_history(&self, table: &Table, ts: Hlc) -> bool {
        self.last_loss_ms(table.id, &KeyRange::all()).max(self.unrecorded_ms(table.id)) < Some(ts.ms())
    }

    /// Before version 4, each election erases the mark of a degraded one. So the last election counts.
    fn unrecorded_ms(&self, table: TableId) -> Option<u64> {
        if self.is_of_version_4() || !self.may_degrade(table) {
            return None;
        }
        self.tablets_of(table).map(|tablet| tablet.appointed_ts.ms()).max()
    }

    fn may_degrade(&self, table: TableId) -> bool {
        self.table(table).is_some_and(|table| table.spec.policy == Policy::Degraded)
    }

    /// Begins the record of degraded elections, just before the cluster gets version 4.
    pub(super) fn record_past_elections(&mut self) {
        self.degraded_ms =
            self.tables.keys().filter_map(|id| Some((*id, self.unrecorded_ms(*id)?))).collect();
    }

    /// The last epoch of a tablet, or of those that it was made of, that may lack safe entries of earlier ones (x18).
    #[must_use]
    pub fn unclean_epoch(&self, tablet: TabletId) -> Epoch {
        self.unclean_epochs.get(&tablet).copied().unwrap_or_default()
    }

    /// Before version 4 there is no transaction to lose.
    pub(super) fn record_unclean_epoch(&mut self, id: TabletId, epoch: Epoch, changes: &mut Changes) {
        if self.is_of_version_4() {
            self.unclean_epochs.insert(id, epoch);
        }
        if let Some(table) = self.tablets.get(&id).map(|tablet| tablet.table) {
            self.note_loss(table, changes);
        }
        if let Some(tablet) = self.tablets.get(&id)
            && let Some(mark) = self.mark_of_loss(tablet.table)
            && let Some(table) = self.tables.get_mut(&tablet.table)
        {
            table.definitions.set(Definition { version: self.applied, ..mark });
            changes.tables.insert(table.id);
        }
    }

    /// Tells the continuous backup or the standby that a table may have lost writes.
    pub(super) fn note_loss(&mut self, table: TableId, changes: &mut Changes) {
        self.break_history(table, "continued without some of its copies, and may have lost writes");
        self.damage_mirror(table, changes);
    }

    /// The definition that a table gets when it may have lost writes, with the version that it replaces. None unless the
    /// table has constraints, or is building its first.
    #[must_use]
    pub fn mark_of_loss(&self, table: TableId) -> Option<Definition> {
        let all = &self.table(table)?.definitions;
        let has_constraints =
            all.constraints().next().is_some() || all.lease().and(all.get(TABLE, CONSTRAINTS)).is_some();
        let version = all.get(TABLE, STALE_ENTRIES).map_or(0, |mark| mark.version);
        (has_constraints && self.cluster_version >= ClusterVersion::FIFTH)
            .then(|| Definition { version, ..Definition::new(TABLE, STALE_ENTRIES, "") })
    }

    pub(super) fn record_degraded_election(&mut self, table: TableId, ts: Hlc) {
        if self.is_of_version_4() && self.may_degrade(table) {
            let last_ms = self.degraded_ms.entry(table).or_default();
            *last_ms = ts.ms().max(*last_ms);
        }
    }
}
