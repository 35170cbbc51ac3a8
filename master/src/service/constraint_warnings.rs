//! Tables whose constraints may disagree with their rows.

use super::Shared;
use super::warning::{Warning, WarningId};
use ebla_kernel::definition::{ORPHANS, TABLE};
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{Command, State, Table, TableRole};
use ebla_proto::error::{ApiError, Reason};
use std::collections::BTreeMap;

/// One for each table.
pub(super) fn warnings(state: &State) -> impl Iterator<Item = Warning> {
    state.tables().filter_map(|table @ Table { name, definitions, .. }| {
        definitions.constraints().next().filter(|_| table.role() != TableRole::Retired)?;
        let text = if definitions.has_stale_entries() {
            format!("table {name} may have lost writes, so its constraints may not hold: run REINDEX TABLE {name:?}")
        } else {
            definitions.get(TABLE, ORPHANS)?;
            format!("a foreign key from or to table {name} has orphans: correct those that REINDEX TABLE {name:?} names, and run it again")
        };
        Some(WarningId::ConstraintsUnchecked.says(text))
    })
}

/// Marks the tables of a server that was started with `--accept-loss`, before it leads any of their tablets.
pub(super) async fn note_accepted_loss(shared: &Shared, server: ServerId) -> Result<(), ApiError> {
    crate::backup::timeline::note_loss(shared, server).await?;
    let marks: BTreeMap<_, _> = {
        let state = shared.raft.view().state();
        if state.refuses_writes() {
            return Ok(());
        }
        state.tablets_on(server).filter_map(|it| Some((it.table, state.mark_of_loss(it.table)?))).collect()
    };
    for (table, definition) in marks {
        let marked = shared.propose(Command::Define { table, definition, removes: false }).await;
        // After this error the server registers again.
        marked.map_err(|error| ApiError::new(Reason::Unavailable, error.message))?;
    }
    Ok(())
}
