//! Lets the rounds go on without tables that are unavailable, and takes these back when they return (y14).

use super::super::outage::down;
use super::batch::Following;
use super::limits::LAST_ROUND_SEARCH_MS;
use super::{Wait, of_source, propose};
use crate::service::Shared;
use ebla_backup::BackupError;
use ebla_kernel::backup::outage::round_patience_ms;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{ClusterVersion, SourceStep, Stall, Stalls, State};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::time_text;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::{info, warn};

fn left_out(state: &State) -> BTreeSet<TableId> {
    let Some(timeline) = &state.archive().timeline else { return BTreeSet::new() };
    timeline.stalled.keys().copied().filter(|id| timeline.leaves_out(*id)).collect()
}

/// Ends the open round if it has `waited` long enough for some of the `missing` tables.
pub(super) async fn leave_out(
    shared: &Shared,
    missing: BTreeSet<TableId>,
    waited: Duration,
) -> Result<(), Wait> {
    let mut overdue = down(shared, missing);
    if overdue.is_empty() {
        return Ok(());
    }
    let sizes = shared.liveness.counted();
    let (all, mut tables) = {
        let state = shared.raft.view().state();
        let bytes =
            |id| state.tablets_of(id).filter_map(|it| sizes.get(&it.id)).map(|it| it.bytes).sum::<u64>();
        let is_allowed = state.cluster_version() >= ClusterVersion::SIXTH && !state.refuses_writes();
        overdue.retain(|id| {
            let patience_ms = state.table(*id).map(|table| round_patience_ms(table.role(), bytes(*id)));
            is_allowed && patience_ms.is_some_and(|patience_ms| whole_ms(waited) >= patience_ms)
        });
        let mut all = state.round_tables();
        all.extend(state.tables_for_backups().map(|table| table.id));
        (all, left_out(&state))
    };
    // If every table is down, none gains by it.
    if overdue.is_empty() || down(shared, all.iter().copied()) == all {
        return Ok(());
    }
    warn!(tables = ?overdue, "the rounds go on without tables that are unavailable");
    tables.extend(overdue);
    propose(shared, of_source(shared, SourceStep::Stall { tables })).await?;
    Err(Wait::Stale)
}

/// Lets the next round export the tables that are available again. True if others stay out.
pub(super) async fn take_back(shared: &Shared) -> Result<bool, Wait> {
    let stalled = left_out(&shared.raft.view().state());
    if stalled.is_empty() {
        return Ok(false);
    }
    let mut tables = down(shared, stalled.iter().copied());
    tables.extend(stalled.iter().filter(|id| shared.raft.view().state().table(**id).is_none()));
    let stay_out = !tables.is_empty();
    if tables != stalled {
        info!("tables are available again: the next round exports them in full");
        propose(shared, of_source(shared, SourceStep::Stall { tables })).await?;
    }
    Ok(stay_out)
}

/// Reads which tables a standby lacks, if this master has not applied its last round. Only the target records that.
pub(super) async fn recall(following: &Following<'_>) -> Result<(), BackupError> {
    let Following { shared, repository, standby, .. } = following;
    let from = Hlc::new(standby.applied.ms().saturating_sub(LAST_ROUND_SEARCH_MS), 0);
    let starts = repository.round_starts(&standby.timeline, Some(from), Some(standby.applied)).await?;
    let Some(since) = starts.into_iter().filter(|since| *since < standby.applied).max() else {
        return Ok(());
    };
    match repository.stored_round(&standby.timeline, since).await {
        Ok(round) => shared.backups.timelines.known().stalled = round.stalled,
        // Another reading would tell no more.
        Err(BackupError::Damaged(_)) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// What the rounds lack, for people.
pub(super) fn describe(stalls: &Stalls) -> Option<String> {
    let advice = "bring its servers back in the source, or drop it";
    listed(stalls).map(|tables| format!("the rounds lack the writes to {tables}: {advice}"))
}

/// The tables with their times, to follow "the writes to". None if there are none.
pub(super) fn listed(stalls: &Stalls) -> Option<String> {
    let one = |Stall { name, since }: &Stall| format!("table {name} after {}", time_text(since.ms()));
    let tables: Vec<_> = stalls.values().map(one).collect();
    (!tables.is_empty()).then(|| tables.join(", and to "))
}
