//! Unclean recovery: an operator lets a tablet continue without copies that its election needs.
//!
//! Some copies of the in-sync set are gone for good, and writes that only they had are lost. The
//! operator accepts that. The in-sync set becomes the copies that are left, and an ordinary election
//! among them follows. The tablet keeps a mark, and its successors inherit the mark. A copy that was
//! left out and returns has another history than the leader: its server writes the difference into the
//! loss ledger, and then the copy is rebuilt.
//!
//! ```text
//!   in sync: r1, r2 gone, r3 gone ──RecoverUnclean──▶ in sync: r1, epoch + 1, marked ──▶ election
//! ```
//!
//! A tablet in memory, or one with a copy on a dead server, may keep no copy at all. Its copies then count as
//! lost, and it restarts empty.
//!
//! The leading master checks first which servers are connected, and for how long the others have been
//! offline ([`super::Control::plan_unclean`]). The guards here check the records.

use super::in_sync::has_arrived;
use super::job::{self, JobEnd, JobState};
use super::past::Unclean;
use super::rejection::Rejection;
use super::reply::Changes;
use super::spec::TableKind;
use super::state::{Replica, State, Tablet};
use super::succession::present;
use crate::ids::{Epoch, ReplicaId, TabletId};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// The copies with which a tablet continues.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct UncleanRecovery {
    /// The tablet.
    pub tablet: TabletId,
    /// Its epoch as the proposer knows it.
    pub epoch: Epoch,
    /// The copies that are left: the in-sync set from now on. None: the tablet restarts empty.
    pub keeps: BTreeSet<ReplicaId>,
}

impl State {
    /// The mark of a tablet that continued without copies that an election would have needed.
    #[must_use]
    pub fn unclean(&self, id: TabletId) -> Option<&Unclean> {
        self.unclean.get(&id)
    }

    /// Tablets that take the place of others have their mark.
    pub(super) fn inherit_unclean(&mut self, parents: &[Tablet], children: &[TabletId]) {
        let marks: Vec<Unclean> = parents.iter().filter_map(|it| self.unclean.remove(&it.id)).collect();
        let times = marks.iter().map(|mark| mark.times).max();
        let last = marks.into_iter().max_by_key(|mark| mark.time_ms);
        if let (Some(last), Some(times)) = (last, times) {
            let mark = Unclean { times, epoch: Epoch(0), ..last };
            self.unclean.extend(children.iter().map(|child| (*child, mark.clone())));
        }
        if let Some(epoch) = parents.iter().filter_map(|it| self.unclean_epochs.remove(&it.id)).max() {
            self.unclean_epochs.extend(children.iter().map(|child| (*child, epoch)));
        }
    }
}

/// A copy on its way in may lack rows until it is in sync for the first time.
pub(super) fn is_whole(state: &State, tablet: &Tablet, replica: &Replica) -> bool {
    tablet.in_sync.contains(&replica.id)
        || tablet.moving.is_none_or(|moving| moving.to != replica.id)
        || has_arrived(state, tablet.id)
}

/// Whether a tablet restarts empty when all of its copies count as lost.
pub(super) fn may_keep_none(state: &State, tablet: &Tablet) -> bool {
    state.table(tablet.table).is_some_and(|table| table.spec.kind == TableKind::Memory)
        || tablet.replicas.iter().any(|replica| state.is_dead(replica.server))
}

pub(super) fn check_open(state: &State, tablet: &Tablet) -> Result<(), Rejection> {
    match state.table(tablet.table).filter(|table| table.restoring.is_some()) {
        Some(table) => Err(Rejection::TableRestoring(Box::new(table.clone()))),
        None => Ok(()),
    }
}

/// Lets a tablet continue with the copies that are left.
pub(super) fn recover(
    state: &mut State,
    asked: &UncleanRecovery,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Tablet, Rejection> {
    let tablet = present(state, asked.tablet)?;
    check_open(state, tablet)?;
    if tablet.epoch != asked.epoch {
        return Err(Rejection::StaleEpoch(Box::new(tablet.clone())));
    }
    if asked.keeps.is_empty() && may_keep_none(state, tablet) && state.is_of_version_3() {
        let mut tablet = tablet.clone();
        tablet.replicas.iter_mut().for_each(|replica| replica.lost = true);
        tablet.begin_epoch(tablet.epoch.next());
        changes.tablets.insert(tablet.id);
        state.replace_tablet(tablet.clone());
        return Ok(tablet);
    }
    let is_usable = |id: &ReplicaId| {
        tablet
            .replica(*id)
            .is_some_and(|replica| state.holds_data(replica) && is_whole(state, tablet, replica))
    };
    if asked.keeps.is_empty() || !asked.keeps.iter().all(is_usable) {
        return Err(Rejection::NotEligible(Box::new(tablet.clone())));
    }
    end_job(state, asked.tablet, time_ms, changes);
    // A merge that ends may leave a move behind, which nothing could end later. Masters of 0.2.0 keep it.
    if state.is_of_version_3() {
        end_job(state, asked.tablet, time_ms, changes);
    }
    let mut tablet = state.tablet(asked.tablet).ok_or(Rejection::NoTablet(asked.tablet))?.clone();
    let left_out = tablet.in_sync_replicas().filter(|replica| !asked.keeps.contains(&replica.id));
    let left_out = left_out.map(|replica| replica.server).collect();
    tablet.begin_epoch(tablet.epoch.next());
    tablet.in_sync.clone_from(&asked.keeps);
    tablet.config_version = tablet.config_version.next();
    tablet.moving = None;
    let times = state.unclean.get(&tablet.id).map_or(0, |mark| mark.times).saturating_add(1);
    state.unclean.insert(tablet.id, Unclean { time_ms, times, epoch: tablet.epoch, left_out });
    state.record_unclean_epoch(tablet.id, tablet.epoch, changes);
    changes.tablets.insert(tablet.id);
    state.replace_tablet(tablet.clone());
    Ok(tablet)
}

/// Fails the job of the tablet, because it counted on copies that are gone.
fn end_job(state: &mut State, id: TabletId, time_ms: u64, changes: &mut Changes) {
    let Some(job) = state.job_of(id).map(|job| job.id) else { return };
    let error = "too few copies were left, and the tablet continued without the others".to_owned();
    let end = JobEnd::Failed { error: error.clone() };
    if job::end(state, job, None, end, time_ms, changes).is_err() {
        state.finish_job(job, JobState::Failed, Some(error), time_ms, changes);
    }
}
