//! The old versions that backups need. A backup or a schedule holds only those of its own tables.

use super::job::JobKind;
use super::schedule::Schedule;
use super::spec::DRAFT_PREFIX;
use super::state::State;
use crate::backup::schedule::safe_point;
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::mutated;

/// A timestamp that the garbage floors of some tables must not pass.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct BackupHold {
    /// The timestamp.
    pub ts: Hlc,
    /// `None` stands for all tables except system tables.
    pub tables: Option<Vec<TableId>>,
    /// The timestamp at which a running backup reads, or a lower bound of it. `None` for a schedule.
    pub read_ts: Option<Hlc>,
}

impl State {
    /// The holds of the running backup and of the schedules. A schedule's hold expires, so they depend on the time.
    #[must_use]
    pub fn backup_holds(&self, now_ms: u64) -> Vec<BackupHold> {
        let running = self.backup_running().and_then(|job| {
            let JobKind::Backup(backup) = &job.kind else { return None };
            let tables = backup.wish.tables.iter().map(|(table, _)| *table).collect();
            let are_final = backup.ts.is_some() || !self.backs_up_all;
            // The safe point of an incremental backup is that of its parent.
            let read_ts = Some(backup.ts.unwrap_or(backup.wish.safe.max(Hlc::new(job.started_ms, 0))));
            Some(BackupHold { ts: backup.wish.safe, tables: are_final.then_some(tables), read_ts })
        });
        let hold = |schedule: &Schedule| {
            Some(self.hold_of(schedule, safe_point(now_ms, schedule.rhythm(), schedule.so_far())?))
        };
        running
            .into_iter()
            .chain(self.schedules.values().filter_map(hold))
            .chain(self.holds_of_rounds())
            .chain(self.holds_of_drills())
            .collect()
    }

    /// Holds the tables of a schedule at `ts`.
    pub(super) fn hold_of(&self, schedule: &Schedule, ts: Hlc) -> BackupHold {
        let named = schedule.tables.iter().filter_map(|name| Some(self.table_named(name)?.id));
        BackupHold { ts, tables: (!schedule.tables.is_empty()).then(|| named.collect()), read_ts: None }
    }

    /// A draft has no history, but the round that publishes it needs its versions (y6).
    fn holds_of_rounds(&self) -> Vec<BackupHold> {
        let held = self.archive.timeline.as_ref().and_then(|timeline| timeline.held);
        let Some(ts) = held.filter(|_| !mutated!(archive NoHold)) else { return Vec::new() };
        let names = self.index.table_names.range(DRAFT_PREFIX.to_owned()..);
        let drafts =
            names.take_while(|(name, _)| name.starts_with(DRAFT_PREFIX) && !mutated!(archive DraftsLeftOut));
        [None, Some(drafts.map(|(_, id)| *id).collect())]
            .map(|tables| BackupHold { ts, tables, read_ts: None })
            .into()
    }

    /// The oldest timestamp that any backup holds.
    #[must_use]
    pub fn safe_ts(&self, now_ms: u64) -> Option<Hlc> {
        self.backup_holds(now_ms).iter().map(|hold| hold.ts).min()
    }
}
