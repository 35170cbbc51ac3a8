//! Tables whose users named no number of copies get more of them as servers arrive, up to the default.
//!
//! Such a table has the definition `GROWS`. It grows by the job that `ebla table set --replicas` would start.

use super::Shared;
use super::leases::unleased;
use super::tables::propose_change;
use crate::limits::{GROWING_TABLES_MAX, GROWTH_LOOK_EVERY};
use crate::placement::too_few_zones;
use ebla_kernel::definition::{Definition, Definitions, GROWS, TABLE};
use ebla_kernel::limits::REPLICAS_DEFAULT;
use ebla_kernel::meta::{
    Alteration, ClusterVersion, Command, GuaranteeChange, Table, TableSpec, is_feed_table,
};
use ebla_proto::error::ApiError;

/// Lets a new table grow, if it has fewer copies than the default. Workers give the tables of feeds their copies.
pub(super) fn mark(shared: &Shared, name: &str, spec: &TableSpec, definitions: &mut Definitions) {
    let has_definitions = shared.raft.view().state().cluster_version() >= ClusterVersion::THIRD;
    if spec.replicas < REPLICAS_DEFAULT && has_definitions && !is_feed_table(name) {
        definitions.set(Definition::new(TABLE, GROWS, ""));
    }
}

/// An operator has named the table's number of copies, so it grows no further.
pub(super) async fn unmark(shared: &Shared, table: &Table) -> Result<(), ApiError> {
    if let Some(definition) = table.definitions.get(TABLE, GROWS).cloned() {
        propose_change(shared, table, Alteration::Define { definition, removes: true }).await?;
    }
    Ok(())
}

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
