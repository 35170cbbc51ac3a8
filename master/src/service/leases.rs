//! Refuses changes to a table while a transaction has its lease, or has marked it.

use super::Shared;
use super::answers::no_table;
use ebla_kernel::meta::Table;
use ebla_proto::error::{ApiError, Reason};
use tokio::sync::MutexGuard;

/// The table of this name. No transaction has its lease, and none gets it while the guard lives.
pub(super) async fn unleased<'a>(
    shared: &'a Shared,
    name: &str,
) -> Result<(Table, MutexGuard<'a, ()>), ApiError> {
    let guard = shared.naming.lock().await;
    let table = shared.raft.view().state().table_named(name).cloned().ok_or_else(|| no_table(name))?;
    check_unleased(&table).map(|()| (table, guard))
}

/// A rewrite has copied the settings and definitions, so it would undo a change (n5). The client retries.
pub(super) fn check_unleased(table: &Table) -> Result<(), ApiError> {
    if !table.is_being_altered() {
        return Ok(());
    }
    let hint = format!(
        "a transaction is altering table {:?}, and nothing was changed: try again when it has ended",
        table.name
    );
    Err(ApiError::new(Reason::Unavailable, hint))
}
