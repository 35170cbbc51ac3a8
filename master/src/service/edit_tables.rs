//! `EditTables`, and the end of the leases whose holders have stopped renewing them.

use super::Shared;
use super::drain_table::{date_above, drain_table};
use super::tables::{refuse_own_definition, refuse_system_table};
use crate::dependents::check_edits;
use crate::limits::{PENDING_PATIENCE, PENDING_POLL};
use crate::names::{Name, check_distinct, check_schemas, reserve};
use ebla_kernel::definition::{Definitions, REWRITTEN};
use ebla_kernel::ids::TableId;
use ebla_kernel::limits::{TABLE_LEASE_MS, TABLE_LEASE_RENEW_MS};
use ebla_kernel::meta::{Command, Rejection, State, Table, TableEdit, TableRole, draft_of};
use ebla_proto::definition::from_wire;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tokio::sync::MutexGuard;

pub(super) async fn edit(
    shared: &Shared,
    request: v1::EditTablesRequest,
) -> Result<v1::EditTablesResponse, ApiError> {
    shared.confirm_leading().await?;
    let (edits, names) = resolve(&shared.raft.view().state(), &request)?;
    let mut written_ms = rows_written_ms(&edits);
    for dropped in
        request.edits.iter().filter(|edit| edit.new_name.is_empty() && draft_of(&edit.name).is_none())
    {
        written_ms = written_ms.max(drain_table(shared, TableId(dropped.table_id)).await);
    }
    let _reserved = await_turn(shared, &request, (&edits, &names)).await?;
    shared.propose(Command::EditTables { edits, time_ms: date_above(shared, written_ms) }).await?;
    Ok(v1::EditTablesResponse { version: shared.raft.view().state().version() })
}

/// Waits until no other transaction alters the tables of a request. Its new names are reserved while the guard lives.
pub(super) async fn await_turn<'a>(
    shared: &'a Shared,
    request: &v1::EditTablesRequest,
    (edits, names): (&[TableEdit], &[Name]),
) -> Result<MutexGuard<'a, ()>, ApiError> {
    let began = Instant::now();
    loop {
        let reserved =
            reserve(shared, names, |table, _| edits.iter().any(|edit| edit.table == table.id)).await?;
        if !edits.iter().any(|edit| edit.must_wait(&shared.raft.view().state())) {
            check_schemas(&shared.raft.view().state(), edits, names)?;
            check_edits(&shared.raft.view().state(), edits, names)?;
            // The caller's rights are those to the names, which cannot change from here on.
            return resolve(&shared.raft.view().state(), request).map(|_| reserved);
        }
        if began.elapsed() > PENDING_PATIENCE {
            return Err(Rejection::StaleDefinition.into());
        }
        drop(reserved);
        tokio::time::sleep(PENDING_POLL).await;
    }
}

/// When the drafts among these tables had all their rows. No backup of an earlier time may have them.
pub(super) fn rows_written_ms(edits: &[TableEdit]) -> u64 {
    let set = edits.iter().flat_map(|edit| &edit.definitions).filter(|(it, _)| it.name == REWRITTEN);
    set.map(|(it, _)| Definitions::from_iter([it.clone()]).rewritten_at().ms()).max().unwrap_or(0)
}

/// The edits, and the names that their tables newly take.
pub(super) fn resolve(
    state: &State,
    request: &v1::EditTablesRequest,
) -> Result<(Vec<TableEdit>, Vec<Name>), ApiError> {
    let (mut edits, mut names, mut before, mut after) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for v1::TableEdit { name, table_id, new_name, set, remove } in &request.edits {
        refuse_system_table(name)?;
        set.iter().chain(remove).try_for_each(|definition| refuse_own_definition(&from_wire(definition)))?;
        let table = state
            .table_named(name)
            .filter(|table| table.id.0 == *table_id)
            .ok_or(Rejection::StaleDefinition)?;
        let (mut wanted, present) = (table.definitions.clone(), Name::all(name, &table.definitions));
        remove.iter().for_each(|definition| wanted.remove(&definition.kind, &definition.name));
        set.iter().for_each(|definition| wanted.set(from_wire(definition)));
        let name = Some(new_name.clone()).filter(|name| !name.is_empty());
        let all: Vec<_> = name.iter().flat_map(|name| Name::all(name, &wanted)).collect();
        names.extend(all.iter().filter(|name| !present.contains(name)).cloned());
        before.extend(present);
        after.extend(all);
        let definitions =
            set.iter().map(|it| (from_wire(it), false)).chain(remove.iter().map(|it| (from_wire(it), true)));
        edits.push(TableEdit { table: table.id, name, definitions: definitions.collect() });
    }
    check_distinct(&names, &before, &after)?;
    Ok((edits, names))
}

/// Removes the leases that keep their version for too long, and drops their drafts.
pub(crate) async fn expire_leases(shared: Shared) {
    let mut first_seen = HashMap::new();
    loop {
        tokio::time::sleep(Duration::from_millis(TABLE_LEASE_RENEW_MS)).await;
        let mut earlier = std::mem::take(&mut first_seen);
        if !shared.role().leading {
            continue;
        }
        let expiry = |table: &Table| {
            let lease = table.definitions.lease()?;
            let since = earlier.remove(&(table.id, lease.version)).unwrap_or_else(Instant::now);
            first_seen.insert((table.id, lease.version), since);
            let has_ended = since.elapsed() >= Duration::from_millis(TABLE_LEASE_MS);
            (has_ended && !table.definitions.is_marked()).then(|| TableEdit {
                table: table.id,
                name: (table.role() != TableRole::Draft).then(|| table.name.clone()),
                definitions: vec![(lease.clone(), true)],
            })
        };
        let _names_stay = shared.naming.lock().await;
        let edits: Vec<_> = shared.raft.view().state().tables().filter_map(expiry).collect();
        for edit in edits {
            let table = edit.table;
            if shared
                .propose(Command::EditTables { edits: vec![edit], time_ms: shared.now_ms() })
                .await
                .is_ok()
            {
                tracing::info!(%table, "a change of a table was abandoned, and its lease has ended");
            }
        }
    }
}
