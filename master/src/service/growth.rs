//! Tables whose users named no number of copies get more of them as servers arrive, up to the default.
//!
//! Such a table has the definition `GROWS`, or `DECLARED` if a standby lacked servers for it. It grows by the job
//! that `ebla table set --replicas` would start.

use super::Shared;
use super::leases::unleased;
use crate::limits::{GROWING_TABLES_MAX, GROWTH_LOOK_EVERY};
use crate::placement::too_few_zones;
use ebla_kernel::meta::{Command, GuaranteeChange, Table};
use ebla_proto::error::ApiError;

/// Starts the jobs that are due. Never returns.
pub(crate) async fn run(shared: Shared) {
    loop {
        tokio::time::sleep(GROWTH_LOOK_EVERY).await;
        for name in if shared.role().leading { due(&shared) } else { Vec::new() } {
            // The next look finds the table again.
            if let Err(why) = grow(&shared, &name).await {
                tracing::debug!(table = name, why = why.message, "cannot add copies to a table yet");
            }
        }
    }
}

/// The names of the tables that grow next.
fn due(shared: &Shared) -> Vec<String> {
    let state = shared.raft.view().state();
    let candidates = shared.candidates_in(&state);
    let has_zones = |table: &Table, change: GuaranteeChange| {
        let wanted = table.spec.resolve(change).map(|to| table.spec.with(to));
        wanted.is_ok_and(|wanted| too_few_zones(&wanted, &candidates).is_none())
    };
    let is_due =
        |table: &&Table| state.growth(table, candidates.len()).is_some_and(|it| has_zones(table, it));
    let room = GROWING_TABLES_MAX.saturating_sub(state.reconfigurations().count());
    state.tables().filter(is_due).take(room).map(|table| table.name.clone()).collect()
}

async fn grow(shared: &Shared, name: &str) -> Result<(), ApiError> {
    // An operator who names a number holds this guard too, so the table is still one that grows.
    let (table, _no_lease) = unleased(shared, name).await?;
    let servers_up = shared.candidates().len();
    let Some(change) = shared.raft.view().state().growth(&table, servers_up) else { return Ok(()) };
    shared
        .propose(Command::StartReconfiguration { table: table.id, change, time_ms: shared.now_ms() })
        .await?;
    tracing::info!(
        table = name,
        replicas = change.replicas,
        "adding copies to a table, because servers have arrived"
    );
    Ok(())
}
