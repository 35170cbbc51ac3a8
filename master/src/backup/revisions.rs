//! The settings and definitions that a table had at the timestamp of a backup.
//!
//! Before cluster version 4 the metadata has no revisions. The leading master then keeps those of its own changes in
//! memory.

use crate::raft::NoAnswer;
use crate::service::Shared;
use ebla_kernel::definition::TABLE;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Alteration, ClusterVersion, Command, Reply, Revisions, State, Table};
use ebla_proto::convert::time_text;
use std::sync::{MutexGuard, PoisonError};
use std::time::Instant;

/// Changes a table so that backups can undo the change.
pub(crate) async fn alter_table(
    shared: &Shared,
    table: TableId,
    alteration: Alteration,
) -> Result<Reply, NoAnswer> {
    let time_ms = shared.now_ms();
    if shared.raft.view().state().cluster_version() >= ClusterVersion::FOURTH {
        return shared.raft.propose(Command::AlterTable { table, alteration, time_ms }).await;
    }
    let revision =
        shared.raft.view().state().table(table).and_then(|table| alteration.revision(table, time_ms));
    let reply = shared.raft.propose(alteration.undated(table)).await?;
    if let (Reply::Changed(_), Some(revision)) = (&reply, revision) {
        let state = shared.raft.view().state();
        in_memory(shared).add(revision, &state);
    }
    Ok(reply)
}

/// A table as it was at `ts`, or why no backup can have it.
pub(super) fn table_at(shared: &Shared, state: &State, table: &Table, ts: Hlc) -> Result<Table, String> {
    let is_unrecorded = state.cluster_version() < ClusterVersion::FOURTH
        && table.definitions.iter().any(|definition| definition.kind != TABLE)
        && ts.ms() < shared.now_ms().saturating_sub(led_for_ms(shared));
    if is_unrecorded {
        return Err(format!(
            "the leading master has changed since {}, and does not know the definitions that table {} had then: back it up at a later time; after `ebla upgrade finalize` all masters keep them",
            time_text(ts.ms()),
            table.name
        ));
    }
    let earlier =
        state.revisions().undo(table.clone(), ts).and_then(|table| in_memory(shared).undo(table, ts));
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

/// How long this master has led. The first call of a term notes its start.
pub(super) fn led_for_ms(shared: &Shared) -> u64 {
    let role = shared.role();
    let mut since = shared.backups.led_since.lock().unwrap_or_else(PoisonError::into_inner);
    if role.leading && since.0 != role.term {
        *since = (role.term, Instant::now());
    }
    ebla_proto::clock::whole_ms(since.1.elapsed())
}

/// Lock the state first.
fn in_memory(shared: &Shared) -> MutexGuard<'_, Revisions> {
    shared.backups.revisions.lock().unwrap_or_else(PoisonError::into_inner)
}
