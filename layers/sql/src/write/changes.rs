//! Changes of rows, each on the condition that its row still has the version that was read.

use crate::error::{Failure, Result, SQLSTATE, failure};
use bytes::Bytes;
use ebla_client::{Action, Batch, Cause, Client, Condition, Error, Hlc, Outcome, Reason, WriteOptions, v1};
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_schema::is_seeded;
use std::collections::BTreeMap;

/// The SQLSTATE of a write whose rows have changed since it read them.
pub(crate) const CONFLICT: &str = "40001";

const PERMIT_PARTS: &str =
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

pub(super) fn changed() -> Failure {
    failure(
        Reason::ConditionFailed,
        CONFLICT,
        "another write has changed a row of the transaction, and nothing was written: run it again",
    )
}

pub(super) fn duplicate(key: &[u8]) -> Failure {
    let hint =
        format!("duplicate key {:?}: give another key, or use ON CONFLICT", String::from_utf8_lossy(key));
    failure(Reason::ConditionFailed, "23505", hint)
}

/// Servers count a time to live from the cluster's time, which may differ from the clock of this machine.
pub(super) async fn batch(client: &Client, table: &str, changes: Vec<&Change>) -> Result<Batch> {
    let expires = changes.iter().any(|change| !change.deletes && change.row.expires_ms > 0);
    let now_ms = if expires { client.now(table).await?.ms() } else { 0 };
    Ok(changes.into_iter().fold(Batch::new(), |batch, Change { expected, row, deletes }| {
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
        batch.op(condition, action)
    }))
}

/// The operation whose condition has failed.
pub(super) fn failed_operation(error: &Error) -> Option<usize> {
    error
        .fact("op")
        .filter(|_| error.reason() == Reason::ConditionFailed && error.is_definite())?
        .parse()
        .ok()
}

/// The changes of a statement or a transaction. They fit one atomic batch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    table: String,
    rows: BTreeMap<Bytes, Change>,
    bytes: usize,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn touch(&self, table: &str) -> bool {
        self.table == table
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Option<&Change> {
        self.rows.get(key).filter(|_| self.touch(table))
    }

    /// The rows that they write to a table.
    pub(crate) fn rows_of(&self, table: &str) -> Vec<v1::Row> {
        self.rows
            .values()
            .filter(|change| self.touch(table) && !change.deletes)
            .map(|change| change.row.clone())
            .collect()
    }

    /// A later change of a row keeps the condition of the first one.
    pub(super) fn add(&mut self, table: &str, mut change: Change) -> Result<()> {
        if !self.is_empty() && !self.touch(table) {
            let hint = format!(
                "a transaction is atomic within one tablet, and this one has written table {:?}: commit first",
                self.table
            );
            return Err(Error::new(Reason::BatchSpansTablets, hint).into());
        }
        table.clone_into(&mut self.table);
        if let Some(earlier) = self.rows.get(&change.row.key) {
            if change.expected == Expected::Unique && !earlier.deletes {
                return Err(change.conflict());
            }
            change.expected = earlier.expected;
            self.bytes -= earlier.bytes();
        }
        self.bytes += change.bytes();
        self.rows.insert(change.row.key.clone(), change);
        if self.rows.len() > BATCH_OPS_MAX || self.bytes > BATCH_BYTES_MAX {
            return Err(too_large());
        }
        Ok(())
    }

    pub(crate) fn append(&mut self, later: Self) -> Result<()> {
        later.rows.into_values().try_for_each(|change| self.add(&later.table, change))
    }

    /// Writes all of them, or none.
    pub(crate) async fn commit(&self, client: &Client, progress: &mut Progress) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let batch = batch(client, &self.table, self.rows.values().collect()).await?;
        progress.unknown = self.rows.len();
        let written =
            client.write(&self.table, batch, WriteOptions::default()).await.and_then(Outcome::committed);
        progress.settle(self.rows.len(), written.as_ref().err());
        written.map(drop).map_err(|error| match failed_operation(&error).and_then(|place| self.rows.values().nth(place)) {
            Some(change) => change.conflict(),
            None if error.reason() == Reason::BatchSpansTablets => {
                let hint = format!("the rows lie in several tablets or row groups, and nothing was written: change fewer rows, {PERMIT_PARTS}");
                Error::new(error.reason(), hint).into()
            }
            None if !error.is_definite() => error.with_fact(SQLSTATE, "40003").into(),
            None => error.into(),
        })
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
