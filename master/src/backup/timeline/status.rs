//! The lag of a source or a standby, and its cause: for the status, warnings and metrics. Also ends the hold.

use super::limits::{FULL_DISK_PART, ROUND_EVERY};
use super::{of_source, stalls};
use crate::service::Shared;
use crate::service::warning::{Warning, WarningId};
use ebla_kernel::backup::limits::LAG_WARNED_MS;
use ebla_kernel::backup::outage::Hold;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::{LostWrites, SourceStep, Stalls, State};
use ebla_proto::clock::whole_ms;
use ebla_proto::v1::{self, StandbyState, StandbyStatus};
use std::time::Instant;
use tracing::warn;

/// The timestamp up to which the target has the rounds of a source.
pub(super) fn stored(state: &State) -> Option<Hlc> {
    let (timeline, unsent) = (state.archive().timeline.as_ref()?, state.archive().unsent.as_ref());
    Some(unsent.map_or(timeline.since, |round| round.since))
}

/// The tables that the rounds leave out.
fn stalled(shared: &Shared, state: &State) -> Stalls {
    match (&state.archive().timeline, &state.archive().standby) {
        (Some(timeline), _) => timeline.stalled.clone(),
        (None, Some(_)) => shared.backups.timelines.known().stalled.clone(),
        (None, None) => Stalls::new(),
    }
}

/// The role of the cluster. Without a timeline it only has its id and its state.
pub(crate) fn status(shared: &Shared, state: &State) -> StandbyStatus {
    let cluster_id = state.cluster_id().map(|id| id.to_string()).unwrap_or_default();
    let (waits_for, unannounced) = {
        let known = shared.backups.timelines.known();
        (known.waits_for.clone(), known.unannounced)
    };
    let waits_for = waits_for.or_else(|| stalls::describe(&stalled(shared, state))).unwrap_or_default();
    let (role, timeline, url, applied) = match (&state.archive().timeline, &state.archive().standby) {
        (Some(timeline), _) => {
            let role =
                if timeline.demotion.is_some() { StandbyState::Demoting } else { StandbyState::Source };
            (role, &timeline.id, &timeline.url, stored(state).unwrap_or_default())
        }
        (None, Some(standby)) => {
            let applied = unannounced.unwrap_or(standby.applied);
            let is_restoring = applied == Hlc::MIN || standby.rejoins.is_some();
            let role = if is_restoring { StandbyState::Restoring } else { StandbyState::Following };
            (role, &standby.timeline, &standby.schedule.url, applied)
        }
        (None, None) => {
            return StandbyStatus { state: StandbyState::Source.into(), cluster_id, ..Default::default() };
        }
    };
    let standby = state.archive().standby.as_ref();
    let lost = |LostWrites { timeline, from, until, tables }| v1::LostWrites {
        timeline,
        from_ts: from.0,
        until_ts: until.0,
        tables,
    };
    StandbyStatus {
        state: role.into(),
        cluster_id,
        timeline: timeline.clone(),
        url: url.clone(),
        applied_ts: applied.0,
        lag_ms: if applied == Hlc::MIN { 0 } else { shared.now_ms().saturating_sub(applied.ms()) },
        waits_for,
        lost: standby.and_then(|standby| standby.lost.clone()).map(lost),
        job_id: standby.and(state.archive().restores.keys().next()).map_or(0, |job| job.0),
    }
}

/// What an operator should look at.
pub(crate) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let StandbyStatus { timeline, url, lag_ms, waits_for, applied_ts, job_id, .. } = status(shared, state);
    let (is_standby, mut warnings) = (state.archive().standby.is_some(), Vec::new());
    let cause = if waits_for.is_empty() { "it is catching up" } else { &waits_for };
    if lag_ms > LAG_WARNED_MS {
        let (id, what) = if is_standby {
            (WarningId::StandbyLags, "this standby".to_owned())
        } else {
            (WarningId::BackupLags, format!("the continuous backup to {url}"))
        };
        warnings.push(id.says(format!("{what} is {} s behind: {cause}", lag_ms / 1_000)));
    } else if let Some(table) = state.damaged_mirror() {
        warnings.push(
            WarningId::StandbyLags
                .says(format!("table {} has lost writes, and is closed: {cause}", table.name)),
        );
    } else if is_standby && applied_ts == 0 && job_id == 0 && !waits_for.is_empty() {
        warnings.push(WarningId::StandbyLags.says(format!("this standby has no tables yet: {cause}")));
    }
    if let Some(lack) = stalls::describe(&stalled(shared, state)) {
        warnings.push(if is_standby {
            WarningId::StandbyLags.says(format!("this standby is incomplete: {lack}"))
        } else {
            WarningId::BackupLags.says(format!("the continuous backup to {url} is incomplete: {lack}"))
        });
    }
    if let Some((_, text)) =
        shared.backups.timelines.known().forked.as_ref().filter(|(own, _)| *own == timeline && !is_standby)
    {
        warnings.push(WarningId::TimelineForked.says(text));
    }
    warnings
}

fn set_metrics(backup_lag_ms: u64, standby_lag_ms: u64) {
    metrics::gauge!("ebla_backup_lag_seconds").set(backup_lag_ms as f64 / 1_000.0);
    metrics::gauge!("ebla_standby_lag_seconds").set(standby_lag_ms as f64 / 1_000.0);
}

/// Only the leading master reports a lag.
pub(super) fn clear_metrics() {
    set_metrics(0, 0);
}

/// Keeps the metrics, and ends a hold that is too old. It runs beside the turns, which may hang. Never returns.
pub(super) async fn watch(shared: &Shared) {
    loop {
        if is_hold_too_old(shared) {
            warn!(
                "the continuous backup is far behind: garbage collection continues, and the timeline may get a gap"
            );
            // The next look tries again.
            let _ = shared.raft.propose(of_source(shared, SourceStep::Release)).await;
        }
        {
            let state = shared.raft.view().state();
            let stalled = stalled(shared, &state).into_values();
            let lags_ms = stalled.map(|stall| shared.now_ms().saturating_sub(stall.since.ms()));
            let lag_ms = lags_ms.fold(status(shared, &state).lag_ms, u64::max);
            if state.archive().standby.is_some() { set_metrics(0, lag_ms) } else { set_metrics(lag_ms, 0) }
        }
        tokio::time::sleep(ROUND_EVERY).await;
    }
}

fn is_hold_too_old(shared: &Shared) -> bool {
    let state = shared.raft.view().state();
    let Some(held) = state.archive().timeline.as_ref().and_then(|timeline| timeline.held) else {
        return false;
    };
    let mut disks =
        state.servers().map(|server| shared.liveness.health(server.id)).filter(|health| health.connected);
    let is_disk_full = disks.any(|health| health.disk.bytes_free < health.disk.bytes / FULL_DISK_PART);
    let stuck_ms = {
        let mut known = shared.backups.timelines.known();
        let stuck = known.succeeded.get_or_insert_with(Instant::now).elapsed();
        if known.is_exporting { 0 } else { whole_ms(stuck) }
    };
    Hold { age_ms: shared.now_ms().saturating_sub(held.ms()), stuck_ms, is_disk_full }.is_too_old()
}
