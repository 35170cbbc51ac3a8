//! `DropTable`: retires a table, unless the request asks for a purge.

use super::Shared;
use super::answers::{no_table, unexpected};
use super::drain_table::{await_dropped, date_above, drain_table};
use super::leases::unleased;
use super::tables::refuse_system_table;
use crate::dependents::{check_drop, check_namespaces_unprotected};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Command, Rejection, Reply, Table, TableEdit, TableRole};
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{DropTableRequest, DropTableResponse};

/// Drops a table, or purges retired storage.
pub(super) async fn drop_table(
    shared: &Shared,
    caller: &Caller,
    request: DropTableRequest,
) -> Result<DropTableResponse, ApiError> {
    // A drain closes the table for a while.
    let (name, table) = (&request.name, droppable(shared, caller, &request).await?);
    let written_ms = drain_table(shared, table).await;
    let (known, no_lease) = unleased(shared, name).await?;
    if known.id != table {
        return Err(no_table(name));
    }
    check(shared, caller, &known, &request)?;
    let time_ms = date_above(shared, written_ms);
    let command = if known.role() != TableRole::User {
        // The time limits how far `backup create --at` reaches back, and no backup has a system table.
        Command::DropTable { table, time_ms: 0 }
    } else if request.purge {
        Command::DropTable { table, time_ms }
    } else {
        Command::EditTables { edits: vec![TableEdit { table, name: None, definitions: Vec::new() }], time_ms }
    };
    let reply = shared.raft.propose(command).await;
    drop(no_lease);
    match reply.map_err(|why| shared.no_answer(why))? {
        Reply::Dropped(_) | Reply::Done => {
            await_dropped(shared, table).await;
            Ok(DropTableResponse {})
        }
        Reply::Rejected(Rejection::NoTable(_)) => Err(no_table(name)),
        Reply::Rejected(rejection) => Err(rejection.into()),
        other => Err(unexpected(&other)),
    }
}

/// The table of a request, unless its drop is refused.
pub(super) async fn droppable(
    shared: &Shared,
    caller: &Caller,
    request: &DropTableRequest,
) -> Result<TableId, ApiError> {
    let name = &request.name;
    refuse_system_table(name)?;
    shared.confirm_leading().await?;
    let table = shared.raft.view().state().table_named(name).map(|table| table.id);
    let is_meant = |table: &TableId| [0, table.0].contains(&request.table_id);
    let table = table.filter(is_meant).ok_or_else(|| no_table(name))?;
    check(shared, caller, &unleased(shared, name).await?.0, request)?;
    Ok(table)
}

/// Refuses a drop that would destroy or break more than the request allows.
fn check(
    shared: &Shared,
    caller: &Caller,
    table: &Table,
    request: &DropTableRequest,
) -> Result<(), ApiError> {
    if table.definitions.is_protected() {
        return Err(Rejection::TableProtected(table.name.clone()).into());
    }
    if table.restoring.is_some() {
        return Err(Rejection::TableRestoring(Box::new(table.clone())).into());
    }
    let state = shared.raft.view().state();
    check_namespaces_unprotected(&state, table)?;
    if !request.force {
        check_drop(&state, table, |name| caller.may_with_some(Action::Read, name))?;
    }
    if request.purge || table.role() != TableRole::User || state.keeps_dropped(table) {
        return Ok(());
    }
    let hint = format!(
        "at this version of the cluster, table {:?} could not return after a drop: run `ebla upgrade finalize`, or use \
         `ebla table drop --purge`",
        table.name
    );
    Err(ApiError::new(Reason::NotFinalized, hint))
}
