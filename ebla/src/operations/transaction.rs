//! What transactions hold now: prepares, row locks and their waiters.

use super::flags::Wait;
use super::wire::{nonempty, nonzero};
use super::{Context, Route};
use crate::output::{Marks, Notation};
use clap::Args;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Ticket, v1};
use ebla_proto::convert;
use schemars::JsonSchema;
use serde::Serialize;
use std::fmt;
use std::time::Duration;

/// How long the status waits for a server's counts. It has other warnings for a server that does not answer.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// A prepare of this age has outlived many elections, so its home needs an operator.
const PREPARE_WARNED_MS: u64 = 60_000;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/transactions", "listTransactions", list)
            .about("cluster", "List prepared transactions, row locks and waiters, as `ebla transaction list`")
            .range("limit", 1, 1_000)
            .errors(&[404]),
    ]
}

#[derive(Args, Debug)]
pub struct ListTransactions {
    /// Only this table
    pub table: Option<String>,
    /// Maximum number of prepared transactions, of locks and of waiters to show, oldest first
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub limit: u32,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla transaction list`.
pub async fn list(context: &Context, args: &ListTransactions) -> anyhow::Result<Transactions> {
    let found = context.admin().transactions(args.table.as_deref().unwrap_or_default(), args.limit).await?;
    let notation = context.notation;
    Ok(Transactions {
        counts: found.counts.into(),
        prepared: found.prepared.into_iter().map(|part| PreparedTransaction::new(notation, part)).collect(),
        locks: found.locks.into_iter().map(|lock| RowLock::new(notation, lock, "held")).collect(),
        waiters: found.waiters.into_iter().map(|lock| RowLock::new(notation, lock, "waiting")).collect(),
        unreachable: found.unreachable.iter().map(|(server, _)| server.id).collect(),
        errors: found.unreachable,
    })
}

/// What `ebla status` says of transactions; none if no server tells.
pub async fn counts(client: &Client, servers: &[v1::ServerSummary]) -> Option<TransactionCounts> {
    let servers = servers.iter().filter_map(|summary| summary.server.clone());
    let up: Vec<_> = servers.filter(|server| server.state() == v1::ServerState::Up).collect();
    let asked = up.len();
    let found =
        client.with_timeout(STATUS_TIMEOUT).admin().internal().transactions_on(up, "", 0).await.ok()?;
    (found.unreachable.len() < asked).then(|| found.counts.into())
}

/// Prepared transactions, row locks and waiters, oldest first.
#[derive(Serialize, JsonSchema)]
pub struct Transactions {
    pub counts: TransactionCounts,
    pub prepared: Vec<PreparedTransaction>,
    pub locks: Vec<RowLock>,
    pub waiters: Vec<RowLock>,
    /// The servers that did not answer.
    unreachable: Vec<u64>,
    /// Why they did not.
    #[serde(skip)]
    pub errors: Vec<(v1::Server, ebla_client::Error)>,
}

/// Totals over the servers that answered.
#[derive(Serialize, JsonSchema, Clone, Copy, PartialEq, Eq, Default)]
pub struct TransactionCounts {
    prepared: u64,
    /// The age of the oldest prepared transaction; 0 without one.
    oldest_prepared_ms: u64,
    /// Commits that a participant has yet to confirm.
    commit_records: u64,
    locks: u64,
    waiters: u64,
    /// Commits since each server started, in all tables.
    commits: u64,
    /// Commits refused with `CONFLICT` in that time.
    conflicts: u64,
}

impl TransactionCounts {
    /// The warning of `ebla status`, if one is due.
    pub fn warning(self) -> Option<String> {
        let seconds = self.oldest_prepared_ms / 1_000;
        (self.oldest_prepared_ms >= PREPARE_WARNED_MS).then(|| {
            format!(
                "a transaction has been prepared for {seconds} s, and its rows wait: find its home tablet with \
                 `ebla transaction list`"
            )
        })
    }
}

impl From<v1::TransactionCounts> for TransactionCounts {
    fn from(counts: v1::TransactionCounts) -> Self {
        let v1::TransactionCounts {
            prepared,
            oldest_prepared_ms,
            commit_records,
            locks,
            waiters,
            commits,
            conflicts,
        } = counts;
        Self { prepared, oldest_prepared_ms, commit_records, locks, waiters, commits, conflicts }
    }
}

impl fmt::Display for TransactionCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { prepared, locks, waiters, commits, conflicts, .. } = self;
        write!(
            f,
            "transactions: {prepared} prepared, {locks} row locks, {waiters} waiters; {commits} commits and \
             {conflicts} conflicts since the servers started"
        )
    }
}

/// A part of a transaction that waits for the decision of its home tablet.
#[derive(Serialize, JsonSchema)]
pub struct PreparedTransaction {
    table: String,
    tablet: u64,
    /// One of its keys.
    key: String,
    /// How many rows and ranges it changes.
    changes: u64,
    age_ms: u64,
    /// Null if that table was dropped, or the caller may not see it.
    home_table: Option<String>,
    home_tablet: Option<u64>,
    home_key: String,
    /// For `ebla outcome`.
    token: Option<String>,
    #[serde(flatten)]
    marks: Marks,
}

impl PreparedTransaction {
    fn new(notation: Notation, part: v1::PreparedTransaction) -> Self {
        let ([key, home_key], marks) = notation.texts([("key", &part.key), ("home_key", &part.home_key)]);
        let home_table = nonempty(&part.home_table);
        let named = convert::token(part.token.as_ref()).ok().flatten().zip(home_table.clone());
        Self {
            table: part.table,
            tablet: part.tablet_id,
            key,
            changes: part.changes,
            age_ms: part.age_ms,
            home_table,
            home_tablet: nonzero(part.home_tablet_id),
            home_key,
            token: named.map(|(token, table)| Ticket { token, table, key: part.home_key }.to_string()),
            marks,
        }
    }
}

/// A lock on a row or a range.
#[derive(Serialize, JsonSchema)]
pub struct RowLock {
    table: String,
    tablet: u64,
    /// The key, or the first key of the range.
    key: String,
    /// Null for one row. The end of a range, exclusive; empty for the end of the table.
    to: Option<String>,
    /// `update`, `no key update`, `share`, `key share`, or `commit` for a commit in progress.
    mode: &'static str,
    /// `held` or `waiting`.
    state: &'static str,
    /// The same in all locks of a transaction.
    owner: String,
    /// The age of the transaction.
    age_ms: Option<u64>,
    /// The owners that a waiter waits for.
    blocked_by: Vec<String>,
    #[serde(flatten)]
    marks: Marks,
}

impl RowLock {
    fn new(notation: Notation, lock: v1::RowLock, state: &'static str) -> Self {
        let mode = match lock.mode() {
            v1::LockMode::Unspecified => "commit",
            v1::LockMode::KeyShare => "key share",
            v1::LockMode::Share => "share",
            v1::LockMode::NoKeyUpdate => "no key update",
            v1::LockMode::Update => "update",
        };
        let span = lock.span.unwrap_or_default();
        let ([key, to], marks) =
            notation.texts([("key", &span.key), ("to", span.to.as_deref().unwrap_or_default())]);
        let name = |owner: u64| format!("{owner:016x}");
        Self {
            table: lock.table,
            tablet: lock.tablet_id,
            key,
            to: span.to.is_some().then_some(to),
            mode,
            state,
            owner: name(lock.owner),
            age_ms: nonzero(lock.age_ms),
            blocked_by: lock.blocked_by.into_iter().map(name).collect(),
            marks,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_warns_of_a_prepare_that_is_a_minute_old() {
        let warning =
            |oldest_prepared_ms| TransactionCounts { oldest_prepared_ms, ..Default::default() }.warning();
        assert_eq!(warning(59_999), None);
        assert!(warning(60_000).unwrap().contains("for 60 s"));
    }
}
