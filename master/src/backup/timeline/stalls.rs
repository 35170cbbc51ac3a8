//! Lets the rounds go on without tables that are unavailable, and takes these back when they return (y14).

use super::super::outage::down;
use super::{Wait, of_source, propose};
use crate::service::Shared;
use ebla_kernel::backup::outage::round_patience_ms;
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

/// What the rounds lack, for people.
pub(super) fn describe(stalls: &Stalls) -> Option<String> {
    let one = |Stall { name, since }: &Stall| format!("table {name} after {}", time_text(since.ms()));
    let listed: Vec<_> = stalls.values().map(one).collect();
    (!listed.is_empty()).then(|| {
        format!(
            "the rounds lack the writes to {}: bring its servers back in the source, or drop it",
            listed.join(", and to ")
        )
    })
}
