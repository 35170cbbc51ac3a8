//! Servers that are gone for good: what only they may hold, and the two ways to remove them.
//!
//! `forget` is for a server that holds nothing. `declare-dead` gives up whatever a server holds.

use super::Shared;
use super::answers::unexpected;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::limits::UNCLEAN_AWAY_MS_MIN;
use ebla_kernel::meta::{Command, Cost, Costs, JournalReport, Reply, Server, State};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::BTreeSet;

/// The `crdt` tables of which a server holds no copy, and may hold writes that it has not delivered.
pub(super) fn undelivered(state: &State, server: ServerId) -> BTreeSet<TableId> {
    let mut tables: BTreeSet<TableId> = state.left_journals(server).collect();
    if !tables.is_empty() {
        for tablet in state.tablets_on(server) {
            tables.remove(&tablet.table);
        }
    }
    tables
}

/// Records which journals a server has delivered. If the command is lost, the next heartbeat repeats it.
pub(super) fn take_report(shared: &Shared, server: ServerId, held: &v1::HeldJournals) {
    let tables = held.table_ids.iter().copied().map(TableId).collect();
    let report = JournalReport { server, tables, index: held.metadata_index };
    if shared.raft.view().state().delivered_by(&report).next().is_some() {
        let raft = shared.raft.clone();
        tokio::spawn(async move { drop(raft.propose(Command::ReportJournals(report)).await) });
    }
}

/// Forgets a server that is gone and holds nothing.
pub(super) async fn forget(
    shared: &Shared,
    request: v1::ForgetServerRequest,
) -> Result<v1::ForgetServerResponse, ApiError> {
    shared.confirm_leading().await?;
    let server = ServerId(request.server_id);
    check_disconnected(shared, server)?;
    let costs = {
        let state = shared.raft.view().state();
        state.check_forget(server, &undelivered(&state, server))?;
        costs(shared, &state, &BTreeSet::from([server]))?
    };
    remove(shared, server).await?;
    Ok(v1::ForgetServerResponse { costs })
}

/// Says what it costs to declare servers dead, and does it if the request is confirmed.
pub(super) async fn declare(
    shared: &Shared,
    request: v1::DeclareDeadRequest,
) -> Result<v1::DeclareDeadResponse, ApiError> {
    shared.confirm_leading().await?;
    let servers: BTreeSet<ServerId> = request.server_ids.iter().copied().map(ServerId).collect();
    if servers.is_empty() {
        return Err(ApiError::new(Reason::BadRequest, "the request names no server: give at least one id"));
    }
    let response = {
        let state = shared.raft.view().state();
        let costs = costs(shared, &state, &servers)?;
        for server in servers.iter().filter_map(|id| state.server(*id)) {
            check_gone(shared, &state, server)?;
        }
        let copies = servers.iter().map(|server| state.tablet_count_on(*server) as u64).sum();
        v1::DeclareDeadResponse { costs, copies }
    };
    if !request.confirmed {
        return Ok(response);
    }
    shared.propose(Command::DeclareDead { servers: servers.clone(), time_ms: shared.now_ms() }).await?;
    tracing::warn!(?servers, "an operator has declared tablet servers dead");
    Ok(response)
}

async fn remove(shared: &Shared, server: ServerId) -> Result<(), ApiError> {
    match shared.propose(Command::ForgetServer { server }).await? {
        Reply::Server(_) => Ok(()),
        other => Err(unexpected(&other)),
    }
}

fn check_disconnected(shared: &Shared, server: ServerId) -> Result<(), ApiError> {
    if shared.liveness.health(server).connected {
        let hint = format!("server {} is connected: stop it first", server.0);
        return Err(ApiError::new(Reason::NotMovable, hint));
    }
    Ok(())
}

/// Refuses a server that may only be restarting. That is not so if another server has taken its address.
fn check_gone(shared: &Shared, state: &State, server: &Server) -> Result<(), ApiError> {
    check_disconnected(shared, server.id)?;
    let silent_ms = whole_ms(shared.liveness.health(server.id).silent);
    let replaces =
        |other: &Server| other.address == server.address && shared.liveness.health(other.id).connected;
    if silent_ms >= UNCLEAN_AWAY_MS_MIN || state.is_dead(server.id) || state.servers().any(replaces) {
        return Ok(());
    }
    let hint = format!(
        "server {} at {} may only be restarting, it has been offline for {} s: if it is permanently lost, \
         run this again in {} s",
        server.id.0,
        server.address,
        silent_ms / 1_000,
        (UNCLEAN_AWAY_MS_MIN - silent_ms).div_ceil(1_000)
    );
    Err(ApiError::new(Reason::NotMovable, hint))
}

/// What is lost with these servers: by the metadata, and by their last reports.
fn costs(shared: &Shared, state: &State, servers: &BTreeSet<ServerId>) -> Result<Vec<v1::Cost>, ApiError> {
    let mut costs: Costs = state.death_costs(servers, |server| shared.liveness.health(server).connected)?;
    for table in servers.iter().flat_map(|server| undelivered(state, *server)) {
        costs.entry((Cost::Journal, table)).or_default();
    }
    let costs = costs.into_iter().map(|((cost, table), tablets)| v1::Cost {
        kind: kind(cost).into(),
        table: state.name_of_table(table).to_owned(),
        tablet_ids: tablets.iter().map(|tablet| tablet.0).collect(),
    });
    let has_ledger = servers.iter().any(|server| shared.liveness.health(*server).lost_writes > 0);
    let ledger =
        has_ledger.then(|| v1::Cost { kind: v1::CostKind::LossLedger.into(), ..v1::Cost::default() });
    Ok(costs.chain(ledger).collect())
}

fn kind(cost: Cost) -> v1::CostKind {
    match cost {
        Cost::Rows => v1::CostKind::Rows,
        Cost::MemoryRows => v1::CostKind::MemoryRows,
        Cost::Writes => v1::CostKind::Writes,
        Cost::Journal => v1::CostKind::Journal,
        Cost::LeaderWrites => v1::CostKind::LeaderWrites,
        Cost::Restore => v1::CostKind::Restore,
        Cost::Waits => v1::CostKind::Waits,
    }
}

/// The end of a message about a server that may never return.
pub(super) fn way_out(server: ServerId) -> String {
    format!("if its data is permanently lost, see `ebla server declare-dead {} --dry-run`", server.0)
}
