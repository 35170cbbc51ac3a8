//! The job that changes R, D, the default level and the retention of a table in use.
//!
//! ```text
//!   start    ──▶ prepare ──(commit point)──▶ shed ──▶ done
//!                   │
//!                   └── EndJob ──▶ cancelled
//! ```
//!
//! | Step | What happens | What clients see |
//! |---|---|---|
//! | prepare | repair adds copies; each leader raises its D, then the elections of its tablet count on it (m39) | the old settings |
//! | commit | all four settings change in one command; elections count on a lower D before leaders learn it | the new settings |
//! | shed | repair removes surplus copies | |
//!
//! So the settings of a table are valid at every moment, and its tablets keep them. Every change of what a
//! leader is told about D raises the version of its tablet's in-sync set, so a late proposal fails.

use super::guarantees::{GuaranteeChange, Preparation, ReconfigureJob};
use super::job::{self, Job, JobEnd, JobKind, JobState, Origin};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::revisions::Revision;
use super::spec::Policy;
use super::state::{State, Tablet};
use crate::ids::{JobId, TableId, TabletId};
use crate::mutated;
use crate::tablet::Quorum;

/// How far the present step of a job is. It counts copies to add or to remove, and tablets to raise.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Remaining {
    /// Units of work that are left.
    pub open: usize,
    /// Units of work in all.
    pub total: usize,
    /// The first tablet with work left.
    pub tablet: Option<TabletId>,
}

impl State {
    /// How many copies the tablets of a table are to have now; 0 for a table that was dropped.
    #[must_use]
    pub fn replicas_wanted(&self, table: TableId) -> usize {
        let prepared = self.preparing.get(&table).map(|preparation| preparation.replicas);
        prepared.or_else(|| Some(self.table(table)?.spec.replicas)).map_or(0, usize::from)
    }

    /// What the leader of a tablet is told about D.
    #[must_use]
    pub fn quorum(&self, tablet: &Tablet) -> Quorum {
        let Some(spec) = self.table(tablet.table).map(|table| &table.spec) else { return Quorum::of(1) };
        let preparation = self.preparing.get(&tablet.table);
        let wanted = preparation.map_or(spec.min_in_sync, |preparation| preparation.min_in_sync);
        let is_raised = preparation.is_some_and(|preparation| preparation.raised.contains(&tablet.id));
        let min_in_sync = if is_raised || mutated!(HigherDCountsAtOnce) { wanted } else { spec.min_in_sync };
        Quorum { min_in_sync, wanted, is_strict: spec.policy == Policy::Strict }
    }

    /// The D that elections of a tablet count on.
    #[must_use]
    pub fn min_in_sync(&self, tablet: &Tablet) -> usize {
        usize::from(self.quorum(tablet).min_in_sync)
    }

    /// The jobs under way that reconfigure tables: at most one for each table.
    pub fn reconfigurations(&self) -> impl Iterator<Item = (&Job, &ReconfigureJob)> {
        self.jobs_running().filter_map(|job| Some((job, job.kind.reconfiguration()?)))
    }

    /// The work that is left before the commit point of a job, or after it.
    #[must_use]
    pub fn remaining(&self, job: &ReconfigureJob) -> Remaining {
        let (from, to) = (usize::from(job.from.replicas), usize::from(job.to.replicas));
        let raises = job.to.min_in_sync > job.from.min_in_sync;
        let mut remaining = Remaining::default();
        for tablet in self.tablets_of(job.table) {
            let (open, total) = if job.committed {
                let surplus = tablet.replicas.len().saturating_sub(to);
                (if from > to { surplus } else { 0 }, from.saturating_sub(to))
            } else {
                let staying =
                    tablet.in_sync_replicas().filter(|replica| Some(replica.id) != tablet.leaving());
                let missing = to.saturating_sub(staying.filter(|replica| self.holds_data(replica)).count());
                let is_low = self.min_in_sync(tablet) < usize::from(job.to.min_in_sync);
                let open = if to > from { missing } else { 0 } + usize::from(is_low);
                (open, to.saturating_sub(from) + usize::from(raises))
            };
            remaining.open += open;
            remaining.total += total.max(open);
            remaining.tablet = remaining.tablet.or((open > 0).then_some(tablet.id));
        }
        remaining
    }

    /// The job that a change asks for. Nothing changes.
    ///
    /// # Errors
    /// Why the table cannot have these settings.
    pub fn plan_reconfiguration(
        &self,
        id: TableId,
        change: GuaranteeChange,
    ) -> Result<ReconfigureJob, Rejection> {
        let table = self.table(id).ok_or(Rejection::NoTable(id))?;
        if table.restoring.is_some() {
            return Err(Rejection::TableRestoring(Box::new(table.clone())));
        }
        let to = table.spec.resolve(change).map_err(Rejection::BadTable)?;
        Ok(ReconfigureJob { table: id, from: table.spec.guarantees(), to, committed: false })
    }

    /// Whether a job for the table may begin. One that is past its commit point is not in the way.
    ///
    /// # Errors
    /// What is in the way.
    pub fn check_reconfiguration(&self, table: TableId) -> Result<(), Rejection> {
        match running(self, table) {
            Some((job, work)) if !work.committed => Err(Rejection::JobRuns(Box::new(job.clone()))),
            Some(_) | None => job::check_capacity(self),
        }
    }

    /// Lets the elections of a tablet count on the D that its job wants.
    pub(super) fn note_raised(&mut self, table: TableId, tablet: TabletId) {
        if let Some(preparation) = self.preparing.get_mut(&table) {
            preparation.raised.insert(tablet);
        }
    }

    /// Puts `successors` in the place of tablets that end. They count on the higher D if all of these did.
    pub(super) fn inherit_raised(&mut self, parents: &[Tablet], successors: &[TabletId]) {
        let Some(preparation) = parents.first().and_then(|parent| self.preparing.get_mut(&parent.table))
        else {
            return;
        };
        let raised = parents.iter().filter(|parent| preparation.raised.remove(&parent.id)).count();
        if raised == parents.len() {
            preparation.raised.extend(successors);
        }
    }
}

fn running(state: &State, table: TableId) -> Option<(&Job, &ReconfigureJob)> {
    state.reconfigurations().find(|(_, job)| job.table == table)
}

/// Begins to prepare the tablets. A change that needs no preparation takes effect at once.
pub(super) fn start(
    state: &mut State,
    table: TableId,
    change: GuaranteeChange,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let job = state.plan_reconfiguration(table, change)?;
    state.check_reconfiguration(table)?;
    // The new job decides how many copies stay.
    if let Some(earlier) = running(state, table).map(|(job, _)| job.id) {
        state.finish_job(earlier, JobState::Done, None, time_ms, changes);
    }
    let replicas = job.from.replicas.max(job.to.replicas);
    let min_in_sync = job.from.min_in_sync.max(job.to.min_in_sync);
    state.preparing.insert(table, Preparation { replicas, min_in_sync, raised: [].into() });
    changes.tables.insert(table);
    if job.to.min_in_sync > job.from.min_in_sync {
        tell_leaders(state, table, changes);
    }
    let id = job::register(state, JobKind::Reconfigure(job), Origin::Operator, time_ms, changes).id;
    advance(state, id, time_ms, changes)
}

/// Takes a job as far as its tablets allow.
pub(super) fn advance(
    state: &mut State,
    id: JobId,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let job = state.job(id).ok_or(Rejection::NoJob(id))?;
    let Some(mut work) = job.kind.reconfiguration().copied().filter(|_| job.is_running()) else {
        return Err(Rejection::JobEnded(Box::new(job.clone())));
    };
    if !work.committed && state.remaining(&work).open == 0 {
        work.committed = true;
        commit(state, id, work, time_ms, changes)?;
    }
    if work.committed && state.remaining(&work).open == 0 {
        state.finish_job(id, JobState::Done, None, time_ms, changes);
    }
    state.job(id).map(|job| Reply::Job(Box::new(job.clone()))).ok_or(Rejection::NoJob(id))
}

/// The commit point.
fn commit(
    state: &mut State,
    id: JobId,
    work: ReconfigureJob,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<(), Rejection> {
    let table = state.tables.get_mut(&work.table).ok_or(Rejection::NoTable(work.table))?;
    if work.to.retention_ms != work.from.retention_ms {
        table.first_retention_ms.get_or_insert(work.from.retention_ms);
    }
    let revision = Revision::of_settings(table, time_ms);
    table.spec = table.spec.with(work.to);
    state.add_revision(revision);
    if let Some(job) = state.jobs.get_mut(&id) {
        job.kind = JobKind::Reconfigure(work);
        changes.jobs.insert(id);
    }
    end_preparation(state, work.table, time_ms, changes);
    Ok(())
}

/// A job was cancelled or has failed. If it prepared a table, that ends.
pub(super) fn note_end(state: &mut State, id: JobId, time_ms: u64, changes: &mut Changes) {
    if let Some(table) = state.job(id).and_then(|job| job.kind.reconfiguration()).map(|work| work.table) {
        end_preparation(state, table, time_ms, changes);
    }
}

/// From now on the tablets follow the settings of their table: the new ones after a commit, otherwise the old
/// ones. That can only lower R and D.
fn end_preparation(state: &mut State, table: TableId, time_ms: u64, changes: &mut Changes) {
    let (Some(preparation), Some(kept)) = (state.preparing.remove(&table), state.table(table)) else {
        return;
    };
    let kept = kept.spec.guarantees();
    changes.tables.insert(table);
    if kept.min_in_sync < preparation.min_in_sync {
        tell_leaders(state, table, changes);
    }
    if kept.replicas < preparation.replicas {
        end_merges(state, table, time_ms, changes);
    }
}

pub(super) fn tell_leaders(state: &mut State, table: TableId, changes: &mut Changes) {
    let ids: Vec<TabletId> = state.tablets_of(table).map(|tablet| tablet.id).collect();
    for id in ids {
        if let Some(tablet) = state.tablets.get_mut(&id) {
            tablet.config_version = tablet.config_version.next();
            changes.tablets.insert(id);
        }
    }
}

/// A merge removes no copies, so it would wait for ever for two tablets with different numbers of them.
fn end_merges(state: &mut State, table: TableId, time_ms: u64, changes: &mut Changes) {
    let is_of_table = |job: &&Job| match &job.kind {
        JobKind::Merge(merge) => state.tablet(merge.left).is_some_and(|tablet| tablet.table == table),
        JobKind::Split(_)
        | JobKind::Move(_)
        | JobKind::Backup(_)
        | JobKind::Restore(_)
        | JobKind::Transfer(_)
        | JobKind::Reconfigure(_) => false,
    };
    let merges: Vec<JobId> = state.jobs_running().filter(is_of_table).map(|job| job.id).collect();
    for id in merges {
        let error = "the number of copies of its table was lowered: start it again".to_owned();
        // A merge that runs can be ended.
        let _ = job::end(state, id, None, JobEnd::Failed { error }, time_ms, changes);
    }
}

/// Ends the job of a table that was dropped.
pub(super) fn forget_dropped(state: &mut State, changes: &mut Changes) {
    for table in changes.removed_tables.clone() {
        state.preparing.remove(&table);
        if let Some(id) = running(state, table).map(|(job, _)| job.id) {
            state.finish_job(id, JobState::Failed, Some("its table was dropped".to_owned()), 0, changes);
        }
    }
}
