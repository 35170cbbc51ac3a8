//! What `ebla status` and the metrics say about drills.

use crate::service::Shared;
use crate::service::warning::{Warning, WarningId};
use ebla_kernel::meta::{DrillRecord, State};
use ebla_proto::backup::skipped_tables;
use ebla_proto::convert::time_text;
use ebla_proto::v1::DrillStatus;

/// The targets that have a proof, a failure or scheduled drills.
pub(crate) fn statuses(state: &State, now_ms: u64) -> Vec<DrillStatus> {
    let status = |(url, record): (&String, &DrillRecord)| {
        let failure = state.drill_failure(url, now_ms);
        let (failed_ms, error) = failure.map(|it| (it.time_ms, it.error.clone())).unwrap_or_default();
        let status = DrillStatus { url: url.clone(), failed_ms, error, ..DrillStatus::default() };
        let Some(proof) = &record.proof else {
            return (failure.is_some() || state.drill_every_ms(url) > 0).then_some(status);
        };
        Some(DrillStatus {
            proven_ms: proof.time_ms,
            job_id: proof.job.0,
            ts: proof.ts.0,
            tables: proof.totals.tables,
            rows: proof.totals.rows,
            only_tables: proof.drill.scope.clone(),
            skipped_tables: skipped_tables(&proof.drill),
            ..status
        })
    };
    state.archive().drills.iter().filter_map(status).collect()
}

/// At most one for each target.
pub(crate) fn warnings(state: &State, now_ms: u64) -> Vec<Warning> {
    let warning = |url: &String| {
        if let Some(failure) = state.drill_failure(url, now_ms) {
            let text =
                format!("a drill of {url} failed at {}: {}", time_text(failure.time_ms), failure.error);
            return Some(WarningId::DrillFailed.says(text));
        }
        state.schedules().any(|it| it.url == *url && state.is_drill_overdue(it, now_ms)).then(|| {
            WarningId::DrillOverdue.says(format!(
                "the drills of {url} are overdue: see `ebla backup log`, or run `ebla backup drill`"
            ))
        })
    };
    state.archive().drills.keys().filter_map(warning).collect()
}

/// Publishes the time of the last proof of all tables. Only the leading master reports one.
pub(crate) fn set_metric(shared: &Shared) {
    let leads = shared.role().leading;
    let state = shared.raft.view().state();
    let proofs = state.archive().drills.values().filter_map(|record| record.proof.as_ref());
    let last_ms =
        proofs.filter(|proof| leads && proof.drill.scope.is_empty()).map(|proof| proof.time_ms).max();
    metrics::gauge!("ebla_backup_proven_time_seconds").set(last_ms.unwrap_or(0) as f64 / 1_000.0);
}
