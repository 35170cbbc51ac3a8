//! A tablet in memory restarts empty once every copy of it is lost. A tablet on disk does so only when an
//! operator has declared the server of its last copy dead.
//!
//! A copy in memory is lost with its process. As long as one in-sync copy may still return, the tablet
//! waits for it: that copy may hold acknowledged writes. Once all in-sync copies are lost, the leading
//! master resets the tablet automatically. The tablet gets empty copies with new ids and a **new
//! lineage**, so that no position, token or watch from before is compared with the new log. It keeps
//! its key range.
//!
//! ```text
//!   in sync: r1 lost, r2 lost, r3 lost ──Empty──▶ in sync: r4, r5, r6, all empty, no leader
//!                                                 lineage + 1, epoch as before: the next
//!                                                 election raises it
//! ```

use super::job::{self, JobEnd, JobKind, JobState};
use super::rejection::Rejection;
use super::reply::Changes;
use super::spec::TableKind;
use super::state::{Emptied, State, Tablet};
use super::tables::create_replica;
use super::tablet_changes::NewBeginning;
use super::unclean::is_whole;
use crate::hlc::Hlc;
use crate::ids::{JobId, ServerId, TabletId};
use crate::mutated;

/// Jobs that end before a tablet restarts empty: its own, and the move that the end of a merge leaves behind.
const JOBS_ENDED_MAX: usize = 3;

impl State {
    /// Whether a tablet keeps its rows in memory and has lost every in-sync copy, or has lost its last whole
    /// copy on disk with a dead server.
    ///
    /// If it restarted empty and has had no leader since, one lost copy is enough: the others are empty, too.
    #[must_use]
    pub fn is_bereft(&self, tablet: &Tablet) -> bool {
        let kind = self.table(tablet.table).map(|table| table.spec.kind);
        if kind != Some(TableKind::Memory) {
            return tablet.replicas.iter().any(|replica| self.is_dead(replica.server))
                && !tablet
                    .replicas
                    .iter()
                    .any(|replica| self.holds_data(replica) && is_whole(self, tablet, replica));
        }
        let (here, lost): (Vec<_>, Vec<_>) =
            tablet.in_sync_replicas().partition(|replica| self.holds_data(replica));
        here.is_empty() || (is_untouched(tablet) && !lost.is_empty())
    }
}

/// Whether a tablet restarted empty and has had no leader since.
fn is_untouched(tablet: &Tablet) -> bool {
    let was_led = tablet.leader.is_some() || tablet.former.is_some();
    tablet.emptied.is_some() && tablet.parents.is_empty() && !was_led
}

/// Restarts a tablet, empty.
pub(super) fn empty(
    state: &mut State,
    anew: &NewBeginning,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Tablet, Rejection> {
    let (id, servers) = (anew.tablet, &anew.servers);
    let tablet = state.tablet(id).ok_or(Rejection::NoTablet(id))?;
    if tablet.epoch != anew.epoch {
        return Err(Rejection::StaleEpoch(Box::new(tablet.clone())));
    }
    if !state.is_bereft(tablet) {
        return Err(Rejection::HasData(Box::new(tablet.clone())));
    }
    if let Some(unknown) = servers.iter().find(|id| state.server(**id).is_none() || state.is_dead(**id)) {
        return Err(Rejection::NoServer(*unknown));
    }
    let kind = state.table(tablet.table).ok_or(Rejection::NoTablet(id))?.spec.kind;
    end_jobs(state, id, time_ms, changes);
    let mut tablet = state.tablet(id).ok_or(Rejection::NoTablet(id))?.clone();
    if !is_untouched(&tablet) {
        let (before, lineage) = (tablet.lineage, state.next.lineage);
        if !mutated!(EmptyUnderOldLineage) {
            state.next.lineage = lineage.next();
            tablet.lineage = lineage;
        }
        let times = tablet.emptied.map_or(0, |emptied| emptied.times).saturating_add(1);
        tablet.emptied = Some(Emptied { time_ms, before, times });
        state.record_unclean_epoch(id, tablet.epoch.next(), changes);
    }
    note_replicas_gone(&tablet, servers, changes);
    tablet.replicas = servers.iter().map(|server| create_replica(state, kind, *server)).collect();
    tablet.in_sync = tablet.replicas.iter().map(|replica| replica.id).collect();
    tablet.config_version = tablet.config_version.next();
    (tablet.leader, tablet.former, tablet.moving) = (None, None, None);
    (tablet.recovering, tablet.degraded) = (false, false);
    tablet.joined_ts = Hlc::MIN;
    tablet.parents.clear();
    state.owed.retain(|(tablet, _), _| *tablet != id);
    changes.tablets.insert(id);
    // The new copies may be fewer than a higher D that the old ones had confirmed.
    state.inherit_raised(std::slice::from_ref(&tablet), &[]);
    state.replace_tablet(tablet.clone());
    Ok(tablet)
}

/// Ends the jobs of the tablet, because their rows are gone.
fn end_jobs(state: &mut State, id: TabletId, time_ms: u64, changes: &mut Changes) {
    for _ in 0..JOBS_ENDED_MAX {
        let Some((job, kind)) = state.job_of(id).map(|job| (job.id, job.kind.clone())) else { return };
        match kind {
            JobKind::Move(_) => fail(state, job, time_ms, changes),
            // A transfer is never under way, and the others are not about tablets.
            JobKind::Backup(_) | JobKind::Restore(_) | JobKind::Transfer(_) | JobKind::Reconfigure(_) => {
                return;
            }
            JobKind::Split(_) | JobKind::Merge(_) => {
                let end = JobEnd::Failed { error: why() };
                if job::end(state, job, None, end, time_ms, changes).is_err() {
                    fail(state, job, time_ms, changes);
                }
            }
        }
    }
}

fn fail(state: &mut State, job: JobId, time_ms: u64, changes: &mut Changes) {
    state.finish_job(job, JobState::Failed, Some(why()), time_ms, changes);
}

fn why() -> String {
    "every copy was lost, and the tablet restarted empty".to_owned()
}

/// Servers that get no new copy are told that they hold none.
fn note_replicas_gone(tablet: &Tablet, stays: &[ServerId], changes: &mut Changes) {
    let gone = tablet.replicas.iter().filter(|replica| !stays.contains(&replica.server));
    changes.removed_replicas.extend(gone.map(|replica| (tablet.id, replica.server)));
}
