//! Prepares and resolves the marks of [DDL commits](ebla_kernel::ddl), also of those whose worker has fallen silent.

use super::Shared;
use super::drain_table::{connect, date_above, drain_table};
use super::edit_tables::{self, await_turn, rows_written_ms};
use crate::limits::{LOOKUP_PATIENCE, PENDING_POLL, SETTLE_DECISION_TIMEOUT};
use ebla_failpoints::{Failed, failpoint};
use ebla_kernel::ddl::{DdlCommit, Mark, Outcome};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::DdlId;
use ebla_kernel::meta::{Command, REDO_TABLES, Rejection, State, Table, TableRole};
use ebla_kernel::transaction::limits::MARK_RENEW_MS;
use ebla_proto::definition::{ddl_commit, ddl_outcome, ddl_outcome_to_wire};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) async fn prepare(
    shared: &Shared,
    request: v1::PrepareTablesRequest,
) -> Result<v1::PrepareTablesResponse, ApiError> {
    let (commit, request) = (ddl_commit(request.commit), request.edits.unwrap_or_default());
    let mark = || shared.raft.view().state().marks_of(commit).next().map(|(_, mark)| mark);
    shared.confirm_leading().await?;
    // The answer to an earlier try may have been lost.
    if mark().is_none() {
        let (edits, names) = edit_tables::resolve(&shared.raft.view().state(), &request)?;
        let _reserved = await_turn(shared, &request, (&edits, &names)).await?;
        let time_ms = date_above(shared, rows_written_ms(&edits));
        shared.propose(Command::PrepareTables { commit, edits, time_ms }).await?;
    }
    let Mark { version, marked_ms, .. } = mark().ok_or(Rejection::StaleDefinition)?;
    shared.renewals.note(commit);
    Ok(v1::PrepareTablesResponse { version, marked_ms })
}

pub(super) async fn renew(
    shared: &Shared,
    request: v1::RenewMarksRequest,
) -> Result<v1::RenewMarksResponse, ApiError> {
    shared.confirm_leading().await?;
    shared.renewals.note(ddl_commit(request.commit));
    Ok(v1::RenewMarksResponse {})
}

pub(super) async fn resolve(
    shared: &Shared,
    request: v1::ResolveTablesRequest,
) -> Result<v1::ResolveTablesResponse, ApiError> {
    let commit = ddl_commit(request.commit);
    shared.confirm_leading().await?;
    shared.raft.view().state().has_marks_of(commit)?;
    let requested = match ddl_outcome(request.commit_ts) {
        Outcome::Committed(ts) => Outcome::Committed(Hlc::new(date_above(shared, ts.ms()), 0)),
        Outcome::Aborted => Outcome::Aborted,
    };
    let commit_ts = ddl_outcome_to_wire(settle(shared, commit, requested).await?);
    Ok(v1::ResolveTablesResponse { version: shared.raft.view().state().version(), commit_ts })
}

/// Finds the outcome of a commit, and resolves its marks.
async fn settle(shared: &Shared, commit: DdlCommit, requested: Outcome) -> Result<Outcome, ApiError> {
    let outcome = match commit.row_to_ask(requested) {
        Some(opened) => ask_row(shared, commit.id, opened).await?,
        None => requested,
    };
    note_asked().map_err(|failed| ApiError::new(Reason::Unavailable, failed.to_string()))?;
    let is_dropped = |(table, mark): &(&Table, Mark)| {
        outcome != Outcome::Aborted && mark.name.is_none() && table.role() != TableRole::Draft
    };
    let dropped: Vec<_> =
        shared.raft.view().state().marks_of(commit).filter(is_dropped).map(|(table, _)| table.id).collect();
    let mut written_ms = 0;
    for table in dropped {
        written_ms = written_ms.max(drain_table(shared, table).await);
    }
    let _names_stay = shared.naming.lock().await;
    let has_marks = shared.raft.view().state().has_marks_of(commit)?;
    if has_marks {
        shared
            .propose(Command::ResolveTables { commit, outcome, time_ms: date_above(shared, written_ms) })
            .await?;
    } else if commit.opened.is_none() && outcome != Outcome::Aborted {
        return Err(Rejection::StaleDefinition.into());
    }
    Ok(outcome)
}

fn note_asked() -> Result<(), Failed> {
    failpoint!("decision.asked");
    Ok(())
}

/// Aborts a commit unless its row is decided.
async fn ask_row(shared: &Shared, id: DdlId, opened: Hlc) -> Result<Outcome, ApiError> {
    let address = {
        let state = shared.raft.view().state();
        // It cannot be dropped while a row has marks.
        let Some(table) = state.table_named(REDO_TABLES[0]) else { return Ok(Outcome::Aborted) };
        let leader = state.tablet_at(table.id, &id.key()).and_then(|tablet| tablet.leader.as_ref());
        leader.and_then(|leader| state.server(leader.server)).map(|server| server.address.clone())
    };
    let ask = async {
        let request = v1::SettleDecisionRequest { id: id.0, opened_ts: opened.0 };
        connect(&shared.transport, &address?).await?.settle_decision(request).await.ok()
    };
    let answer = timeout(SETTLE_DECISION_TIMEOUT, ask).await.ok().flatten().ok_or_else(|| {
        let hint =
            "table ebla.redo does not answer, so a change of tables stays undecided: see `ebla status`";
        ApiError::new(Reason::Unavailable, hint)
    })?;
    Ok(ddl_outcome(answer.get_ref().commit_ts))
}

/// Whether a table is about to get this name, by a commit whose writes may be visible already (n9).
pub(super) fn is_awaited(state: &State, name: &str) -> bool {
    state.marks().any(|(_, mark)| mark.commit.opened.is_some() && mark.name.as_deref() == Some(name))
}

/// Waits briefly for the commits whose writes may be visible already. A stuck one must not hide all tables.
pub(super) async fn await_decided(shared: &Shared) {
    let (version, began) = (shared.raft.view().state().version(), Instant::now());
    let is_earlier = |(_, mark): (&Table, Mark)| mark.commit.opened.is_some() && mark.version <= version;
    while began.elapsed() < LOOKUP_PATIENCE && shared.raft.view().state().marks().any(is_earlier) {
        sleep(PENDING_POLL).await;
    }
}

/// Resolves the marks whose renewals have stopped. Never returns.
pub(crate) async fn recover(shared: Shared) {
    loop {
        sleep(Duration::from_millis(MARK_RENEW_MS)).await;
        let marked = match shared.role().leading {
            true => shared.raft.view().state().marks().map(|(_, mark)| mark.commit).collect(),
            false => BTreeSet::new(),
        };
        let overdue = shared.renewals.overdue(marked).into_iter();
        overdue.map(|commit| abandon(shared.clone(), commit)).collect::<JoinSet<_>>().join_all().await;
    }
}

async fn abandon(shared: Shared, commit: DdlCommit) {
    match settle(&shared, commit, Outcome::Aborted).await {
        Ok(outcome) => tracing::info!(id = %commit.id, ?outcome, "resolved an abandoned change of tables"),
        Err(error) => tracing::warn!(id = %commit.id, "{}", error.message),
    }
}
