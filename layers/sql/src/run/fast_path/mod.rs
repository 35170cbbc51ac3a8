//! Runs a statement on a few rows without a master, the optimizer or another thread.
//!
//! It has the binder, expressions, locks and commit of any other statement. Only these parts differ:
//!
//! | File | What it holds |
//! |---|---|
//! | `candidates.rs` | the statements that try this path |
//! | `tables.rs`, `plans.rs` | cached tables; generic plans |
//! | `lookup.rs` | reads of plain columns, which are not even bound |
//! | `pipeline.rs`, `demand.rs` | runs a bound plan, one batch for each node; what a node needs of its input |
//! | `joins.rs`, `subqueries.rs`, `aggregates.rs` | lookup joins; subqueries as constants or for each row; groups |
//! | `correlated.rs` | one read for all instances of a subquery |
//! | `rows.rs`, `expressions.rs` | such a batch; compiles expressions |
//! | `scans.rs`, `fetch.rs` | reads a table by its best path; the calls for that |
//! | `race.rs` | finds the best path by trying its rivals |
//!
//! A statement [`gives_up`] wherever it meets something else, always before it has had an effect. It then runs again
//! in the usual way. A leader must confirm each cached schema before the statement returns or commits.

mod aggregates;
pub(crate) mod candidates;
mod correlated;
mod demand;
mod expressions;
pub(crate) mod fetch;
mod joins;
pub(crate) mod lookup;
pub(crate) mod pipeline;
pub(crate) mod plans;
mod race;
mod rows;
mod scans;
mod subqueries;
pub(crate) mod tables;

use crate::catalog::table::Table;
use crate::catalog::view::View;
use crate::error::{Cause, Failure, Result, retry};
use crate::governor::lock;
use crate::limits::{FAST_MEMORY_BYTES, FAST_READ_ROWS_MAX, SCHEMA_PROBE_TIMEOUT};
use crate::run::transaction::locks::Granted;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, LockMode, Reason, v1};
use ebla_kernel::key::successor;
use futures::future::try_join_all;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};

/// These errors may come from an old schema, or from a row that is not needed.
const INCONCLUSIVE: &[Reason] = &[
    Reason::BadQuery,
    Reason::BadRequest,
    Reason::BatchSpansTablets,
    Reason::ConstraintViolated,
    Reason::Corrupt,
    Reason::Internal,
    Reason::NotFinalized,
    Reason::PermissionDenied,
    Reason::QueryFailed,
    Reason::ReadOnly,
    Reason::SchemaMismatch,
    Reason::SqlUnsupported,
    Reason::Standby,
    Reason::TableNotFound,
    Reason::WrongShape,
];

/// Leaves the fast path.
pub(crate) fn gives_up() -> Failure {
    retry(Cause::NeedsPlanner)
}

fn require(holds: bool) -> Result<()> {
    if holds { Ok(()) } else { Err(gives_up()) }
}

/// One statement on the fast path.
#[derive(Debug, Default)]
pub(crate) struct FastPath {
    /// All that it names, also through views. A write has its target first.
    pub(crate) tables: Vec<Cached>,
    /// The views among its names, as a master has just told them.
    pub(crate) views: Vec<View>,
    /// Whether the caller is told the timestamp of its read. A get has none.
    pub(crate) reports_timestamp: bool,
    /// For `EXPLAIN`: each table with its path, and what the first such read has covered.
    pub(crate) steps: Option<Mutex<Vec<(String, String)>>>,
    rows_read: AtomicUsize,
    bytes_read: AtomicUsize,
}

/// A table of such a statement.
#[derive(Debug)]
pub(crate) struct Cached {
    pub(crate) table: Arc<Table>,
    /// The first key that it has used.
    key: OnceLock<Bytes>,
    is_confirmed: AtomicBool,
    /// Whether the answer to its last lock has confirmed it.
    is_confirmed_by_lock: AtomicBool,
    /// The rows that have come with locks which keep writers out. Each saves one get.
    locked: Mutex<HashMap<Bytes, Option<v1::Row>>>,
}

impl FastPath {
    /// There is at least one table.
    pub(crate) fn new(tables: impl IntoIterator<Item = Arc<Table>>) -> Self {
        let cached = |table| {
            let (key, is_confirmed, is_confirmed_by_lock, locked) = Default::default();
            Cached { table, key, is_confirmed, is_confirmed_by_lock, locked }
        };
        Self { tables: tables.into_iter().map(cached).collect(), ..Self::default() }
    }

    pub(crate) fn first(&self) -> &Cached {
        &self.tables[0]
    }

    pub(crate) fn cached(&self, name: &str) -> Option<&Cached> {
        self.tables.iter().find(|it| it.table.name == name)
    }

    /// Whether the usual way might not have this error.
    pub(crate) fn is_inconclusive(&self, failure: &Failure) -> bool {
        match failure.cause {
            Cause::NeedsPlanner | Cause::OutOfMemory => true,
            Cause::OutcomeUnknown => false,
            Cause::UniqueViolation => self.first().unconfirmed_version().is_some(),
            _ => INCONCLUSIVE.contains(&failure.error.reason()),
        }
    }

    /// Asks leaders for the versions that no read has brought, from the table at `place` on.
    pub(crate) async fn confirm(&self, client: &Client, place: usize) -> Result<()> {
        let open = self.tables.iter().skip(place).filter(|it| it.unconfirmed_version().is_some());
        let probes: Vec<_> = open.map(|it| it.confirm(client)).collect();
        if probes.is_empty() { Ok(()) } else { Box::pin(try_join_all(probes)).await.map(drop) }
    }

    /// How many more rows it may read.
    fn rows_left(&self) -> usize {
        FAST_READ_ROWS_MAX.saturating_sub(self.rows_read.load(Relaxed))
    }

    /// Gives up once it has read too much.
    fn count(&self, rows: usize, bytes: usize) -> Result<()> {
        let (rows, bytes) = (
            self.rows_read.fetch_add(rows, Relaxed) + rows,
            self.bytes_read.fetch_add(bytes, Relaxed) + bytes,
        );
        require(rows <= FAST_READ_ROWS_MAX && bytes <= FAST_MEMORY_BYTES)
    }
}

impl Cached {
    pub(crate) fn key(&self) -> Option<&Bytes> {
        self.key.get()
    }

    pub(crate) fn note_key(&self, key: &Bytes) {
        self.key.get_or_init(|| Bytes::copy_from_slice(key));
    }

    /// The version of its schema, unless a leader has confirmed it.
    pub(crate) fn unconfirmed_version(&self) -> Option<u64> {
        (!self.is_confirmed.load(Relaxed)).then(|| self.table.schema_version())
    }

    /// Compares the version that a leader has reported. The routes may know more: a version 0 names no table.
    fn compare(&self, client: &Client, version: Option<u64>) -> Result<()> {
        require(self.is_current(client) && version == Some(self.table.schema_version()))?;
        self.note_confirmed();
        Ok(())
    }

    /// Whether the client knows no other table of its name.
    pub(crate) fn is_current(&self, client: &Client) -> bool {
        client.internal().known_table(&self.table.name).is_some_and(|it| tables::is_same(&self.table, &it))
    }

    /// Takes the version and the rows from the answer to a lock.
    pub(crate) fn note_locks(&self, client: &Client, mode: LockMode, granted: &[Granted]) -> Result<()> {
        let table = granted.first().map(|it| it.table).unwrap_or_default();
        self.is_confirmed_by_lock.store(table.schema_version.is_some(), Relaxed);
        let mut locked = lock(&self.locked);
        for Granted { key, row, .. } in granted {
            match mode == LockMode::KeyShare || table.may_expire {
                true => locked.remove(key),
                false => locked.insert(key.clone(), row.clone()),
            };
        }
        table.schema_version.map_or(Ok(()), |version| self.compare(client, Some(version)))
    }

    pub(crate) fn is_confirmed_by_lock(&self) -> bool {
        self.is_confirmed_by_lock.load(Relaxed)
    }

    pub(crate) fn note_confirmed(&self) {
        self.is_confirmed.store(true, Relaxed);
    }

    /// Asks a leader for the version, unless a read has brought it. The probed key seldom has a row.
    async fn confirm(&self, client: &Client) -> Result<()> {
        if self.unconfirmed_version().is_none() {
            return Ok(());
        }
        let key = successor(self.key().map_or(&[][..], |key| key));
        let probe = Box::pin(tokio::time::timeout(SCHEMA_PROBE_TIMEOUT, self.get(client, &key))).await;
        require(matches!(probe, Ok(Ok(_))))
    }

    /// The newest version of a row.
    pub(crate) async fn get(&self, client: &Client, key: &Bytes) -> Result<Option<v1::Row>> {
        self.note_key(key);
        if let Some(row) = lock(&self.locked).remove(key) {
            return Ok(row);
        }
        let v1::GetResponse { found, value, ts, counter, expires_ms, schema_version, .. } = client
            .internal()
            .forward_get(v1::GetRequest {
                table: self.table.name.clone(),
                key: key.clone(),
                ..Default::default()
            })
            .await?;
        self.compare(client, Some(schema_version))?;
        Ok(found.then(|| v1::Row { key: key.clone(), value, ts, counter, expires_ms, value_bytes: 0 }))
    }
}
