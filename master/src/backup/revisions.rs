//! The settings and definitions that a table had at the timestamp of a backup.

use crate::raft::NoAnswer;
use crate::service::Shared;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Alteration, Command, Reply, State, Table};
use ebla_proto::convert::time_text;

/// Changes a table so that backups can undo the change.
pub(crate) async fn alter_table(
    shared: &Shared,
    table: TableId,
    alteration: Alteration,
) -> Result<Reply, NoAnswer> {
    shared.raft.propose(Command::AlterTable { table, alteration, time_ms: shared.now_ms() }).await
}

/// A table as it was at `ts`, or why no backup can have it.
pub(super) fn table_at(state: &State, table: &Table, ts: Hlc) -> Result<Table, String> {
    let earlier = state.revisions().undo(table.clone(), ts);
    if earlier.as_ref().is_some_and(|table| table.definitions.pending().is_some()) {
        return Err(format!(
            "at {}, table {} lacked the writes of a committed migration: check that a worker runs, and back it up at a later time",
            time_text(ts.ms()),
            table.name
        ));
    }
    earlier.ok_or_else(|| {
        format!(
            "the masters have discarded the definitions that table {} had at {}: back it up at a later time",
            table.name,
            time_text(ts.ms())
        )
    })
}

/// Refuses a timestamp between the writes and the definitions of a DDL commit that has changed a `wanted` table (n10).
pub(super) fn check_no_gap(state: &State, ts: Hlc, wanted: impl Fn(TableId) -> bool) -> Result<(), String> {
    if state.tables_in_ddl_gap(ts).into_iter().any(wanted) {
        return Err(format!(
            "at {}, a migration was being committed: back up at a later time",
            time_text(ts.ms())
        ));
    }
    Ok(())
}
