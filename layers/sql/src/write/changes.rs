//! Changes of rows, each on the condition that its row still has the version that was read.

use crate::error::{Failure, Result, SQLSTATE, changed, failure};
use bytes::Bytes;
use ebla_client::{Action, Batch, Cause, Client, Condition, Error, Hlc, Reason, v1};
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use ebla_schema::is_seeded;
use std::collections::BTreeMap;

pub(super) const PERMIT_PARTS: &str =
    "or permit several batches with --partial or SET ebla.partial = on, outside of a transaction";

/// What a row must be for its change to apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expected {
    /// Absent. Otherwise the key is a duplicate.
    Unique,
    /// Absent, as it was when it was read.
    Absent,
    Version(Hlc),
}

#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) expected: Expected,
    /// The row that is written, or the one that is deleted.
    pub(crate) row: v1::Row,
    pub(crate) deletes: bool,
}

impl Change {
    pub(super) fn bytes(&self) -> usize {
        self.row.key.len() + if self.deletes { 0 } else { self.row.value.len() }
    }

    /// Why its condition has failed.
    pub(super) fn conflict(&self) -> Failure {
        if self.expected == Expected::Unique { duplicate(&self.row.key) } else { changed() }
    }
}

pub(super) fn duplicate(key: &[u8]) -> Failure {
    let hint =
        format!("duplicate key {:?}: give another key, or use ON CONFLICT", String::from_utf8_lossy(key));
    failure(Reason::ConditionFailed, "23505", hint)
}

/// Servers count a time to live from the cluster's time, which may differ from the clock of this machine.
pub(super) async fn operations(client: &Client, table: &str, changes: Vec<&Change>) -> Result<Vec<Op>> {
    let expires = changes.iter().any(|change| !change.deletes && change.row.expires_ms > 0);
    let now_ms = if expires { client.now(table).await?.ms() } else { 0 };
    let operation = |Change { expected, row, deletes }: &Change| {
        let (key, ttl_ms) =
            (row.key.clone(), (row.expires_ms > 0).then(|| row.expires_ms.saturating_sub(now_ms).max(1)));
        let action = if *deletes {
            Action::Delete { key, cause: Cause::Deleted }
        } else {
            Action::Set { key, value: row.value.clone(), ttl_ms }
        };
        let condition = match expected {
            Expected::Version(_) if is_seeded("UpdateUnconditional") => None,
            Expected::Version(ts) => Some(Condition::TsIs(*ts)),
            Expected::Unique | Expected::Absent => Some(Condition::Absent),
        };
        Op { condition, action }
    };
    Ok(changes.into_iter().map(operation).collect())
}

pub(super) fn batch(operations: Vec<Op>) -> Batch {
    operations.into_iter().fold(Batch::new(), |batch, op| batch.op(op.condition, op.action))
}

/// The operation whose condition has failed.
pub(super) fn failed_operation(error: &Error) -> Option<usize> {
    error
        .fact("op")
        .filter(|_| error.reason() == Reason::ConditionFailed && error.is_definite())?
        .parse()
        .ok()
}

/// The changes of a statement or a transaction. They fit one commit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    pub(super) tables: BTreeMap<String, BTreeMap<Bytes, Change>>,
    /// The id that each table had at its first change.
    pub(super) table_ids: BTreeMap<String, u32>,
    pub(crate) rows: usize,
    bytes: usize,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    pub(crate) fn touch(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Option<&Change> {
        self.tables.get(table)?.get(key)
    }

    /// The rows that they write to a table.
    pub(crate) fn rows_of(&self, table: &str) -> Vec<v1::Row> {
        self.rows_in(table, &KeyRange::all())
    }

    /// The same within a range.
    pub(crate) fn rows_in(&self, table: &str, range: &KeyRange) -> Vec<v1::Row> {
        let later = self.tables.get(table).into_iter().flat_map(|rows| rows.range(range.start().clone()..));
        let changes = later.map_while(|(key, change)| range.contains(key).then_some(change));
        changes.filter(|change| !change.deletes).map(|change| change.row.clone()).collect()
    }

    /// A later change of a row keeps the condition of the first one.
    pub(super) fn add(&mut self, table: &str, mut change: Change) -> Result<()> {
        let rows = self.tables.entry(table.to_owned()).or_default();
        if let Some(earlier) = rows.get(&change.row.key) {
            if change.expected == Expected::Unique && !earlier.deletes {
                return Err(change.conflict());
            }
            change.expected = earlier.expected;
            self.bytes -= earlier.bytes();
        }
        self.bytes += change.bytes();
        self.rows += usize::from(rows.insert(change.row.key.clone(), change).is_none());
        if self.rows > BATCH_OPS_MAX || self.bytes > BATCH_BYTES_MAX {
            return Err(too_large());
        }
        Ok(())
    }

    pub(crate) fn append(&mut self, later: Self) -> Result<()> {
        for (table, id) in later.table_ids {
            self.table_ids.entry(table).or_insert(id);
        }
        for (table, rows) in later.tables {
            rows.into_values().try_for_each(|change| self.add(&table, change))?;
        }
        Ok(())
    }
}

pub(super) fn too_large() -> Failure {
    let hint = format!(
        "an atomic write has at most {BATCH_OPS_MAX} rows and {BATCH_BYTES_MAX} bytes, and nothing was written: change fewer rows, {PERMIT_PARTS}"
    );
    failure(Reason::LimitReached, "54000", hint)
}

/// What a statement has done so far. It outlives a statement that is cancelled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(super) changed: usize,
    /// Rows that were sent, and whose outcome is not known.
    pub(super) unknown: usize,
}

impl Progress {
    pub(super) fn settle(&mut self, rows: usize, error: Option<&Error>) {
        if error.is_none_or(Error::is_definite) {
            self.unknown -= rows;
        }
        if error.is_none() {
            self.changed += rows;
        }
    }

    /// Adds it to the error of a statement that may have had an effect.
    pub(crate) fn explain(self, failure: Failure) -> Failure {
        let Self { changed, unknown } = self;
        if changed + unknown == 0 {
            return failure;
        }
        let error = failure
            .0
            .context(format!("changed {changed} rows, and the outcome of {unknown} more is unknown"));
        Failure(
            error
                .with_fact("changed", changed)
                .with_fact("unknown", unknown)
                .with_fact(SQLSTATE, "40003")
                .indefinite(),
        )
    }
}
