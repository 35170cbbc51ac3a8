//! Changes of rows, each on the condition that its row still has the version that was read.

use super::deferred::Deferred;
use super::draft::Draft;
use super::receipt::Receipt;
use crate::error::{Failure, Result, SQLSTATE, changed, failure};
use crate::limits::{CHANGE_BYTES, FLUSH_BYTES, RETRY_PAUSE_MAX, WRITTEN_ROW_BYTES};
use bytes::Bytes;
use ebla_client::{Action, Batch, Cause, Client, Condition, Error, Hlc, Outcome, Reason, v1};
use ebla_kernel::key::is_entry;
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::{TRANSACTION_BYTES_MAX, size_of_writes};
use ebla_schema::is_seeded;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const PERMIT_PARTS: &str =
    "or permit several batches with --partial or SET ebla.partial = on, outside of a transaction";

/// The fact of an error that has the key of a duplicate row.
pub(crate) const DUPLICATE: &str = "duplicate";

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
    pub(crate) fn written(&self) -> Option<&v1::Row> {
        (!self.deletes).then_some(&self.row)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.row.key.len() + if self.deletes { 0 } else { self.row.value.len() }
    }

    /// Why its condition has failed.
    pub(crate) fn conflict(&self) -> Failure {
        if self.expected == Expected::Unique { duplicate(&self.row.key) } else { changed() }
    }
}

pub(crate) fn duplicate(key: &[u8]) -> Failure {
    let key = String::from_utf8_lossy(key);
    let hint = format!("duplicate key {key:?}: give another key, or use ON CONFLICT");
    failure(Reason::ConditionFailed, "23505", hint).with_fact(DUPLICATE, key)
}

/// Servers count a time to live from the cluster's time, which may differ from the clock of this machine.
pub(crate) async fn operations(client: &Client, table: &str, changes: Vec<&Change>) -> Result<Vec<Op>> {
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

pub(crate) fn batch(operations: impl IntoIterator<Item = Op>) -> Batch {
    operations.into_iter().fold(Batch::new(), |batch, op| batch.op(op.condition, op.action))
}

/// Asks for an unknown outcome until the statement is interrupted.
pub(crate) async fn resolve(client: &Client, mut outcome: Outcome) -> Outcome {
    while let Outcome::Unknown(ticket) = &outcome {
        tokio::time::sleep(RETRY_PAUSE_MAX).await;
        match client.outcome(ticket).await {
            Ok(told) => outcome = told,
            Err(error) if error.is_retryable() || error.reason() == Reason::TimedOut => {}
            Err(_) => break,
        }
    }
    outcome
}

/// The operation whose condition has failed.
pub(crate) fn failed_operation(error: &Error) -> Option<usize> {
    let has_failed = error.reason() == Reason::ConditionFailed && error.is_definite();
    error.fact("op").filter(|_| has_failed)?.parse().ok()
}

/// The changes of a statement or a transaction. They fit one commit. A clone shares their rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    pub(crate) tables: BTreeMap<String, TableChanges>,
    /// The id that each table had at its first change.
    pub(crate) table_ids: BTreeMap<String, u32>,
    pub(crate) draft: Arc<Draft>,
    pub(crate) receipt: Option<Arc<Receipt>>,
    pub(crate) deferred: Deferred,
    /// A truncation counts as one, and so does each entry of a constraint.
    pub(crate) rows: usize,
    bytes: usize,
    /// The memory of the changes that later ones have replaced. Savepoints may still hold them.
    pub(crate) replaced_bytes: usize,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TableChanges {
    /// Whether all stored rows are deleted first.
    pub(crate) is_truncated: bool,
    rows: RedBlackTreeMapSync<Bytes, Change>,
}

impl TableChanges {
    /// For a commit, whose coordinator derives the entries itself.
    pub(crate) async fn operations(&self, client: &Client, table: &str) -> Result<Vec<Op>> {
        let all = operations(client, table, self.by_operation().flatten().collect()).await?;
        Ok(if self.is_truncated { self.without_conditions(all) } else { all })
    }

    /// For a private table, with the entries.
    pub(crate) async fn unconditional(&self, client: &Client, table: &str) -> Result<Vec<Op>> {
        Ok(self.without_conditions(operations(client, table, self.rows.values().collect()).await?))
    }

    fn without_conditions(&self, ops: Vec<Op>) -> Vec<Op> {
        let truncation = self.is_truncated.then_some(Action::DeleteRange { from: Bytes::new(), to: None });
        let actions = truncation.into_iter().chain(ops.into_iter().map(|op| op.action));
        actions.map(|action| Op { condition: None, action }).collect()
    }

    /// The change behind each of its operations.
    pub(crate) fn by_operation(&self) -> impl Iterator<Item = Option<&Change>> {
        let rows = self.rows.values().filter(|change| !is_entry(&change.row.key));
        self.is_truncated.then_some(None).into_iter().chain(rows.map(Some))
    }
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Whether the leaders of a table lack some of its rows, or its definitions.
    pub(crate) fn touch(&self, table: &str) -> bool {
        self.has_rows_of(table) || self.draft.has(table)
    }

    /// Whether so many more fit their commit.
    pub(crate) fn check_room(&self, rows: usize, bytes: usize) -> Result<()> {
        check_size(self.rows + rows, self.bytes + bytes)
    }

    /// The memory that they need until their commit ends, with so many more.
    pub(crate) fn memory_with(&self, rows: usize, bytes: usize) -> usize {
        // The commit has a copy of each value.
        (self.rows + rows) * WRITTEN_ROW_BYTES + 2 * (self.bytes + bytes)
    }

    pub(crate) fn exceed_batch(&self) -> bool {
        self.rows > BATCH_OPS_MAX || self.bytes > BATCH_BYTES_MAX
    }

    /// Whether they are large, and may have rows that private tables can take.
    pub(crate) fn need_flush(&self) -> bool {
        !self.draft.is_empty()
            && self.deferred.is_empty()
            && size_of_writes(self.rows, self.bytes) > FLUSH_BYTES
    }

    pub(crate) fn has_rows_of(&self, table: &str) -> bool {
        self.tables.contains_key(table)
    }

    /// Whether they hide all stored rows of a table.
    pub(crate) fn is_truncated(&self, table: &str) -> bool {
        self.tables.get(table).is_some_and(|changes| changes.is_truncated)
    }

    pub(crate) fn get(&self, table: &str, key: &[u8]) -> Option<&Change> {
        self.tables.get(table)?.rows.get(key)
    }

    /// The rows that they write to a range of a table.
    pub(crate) fn rows_in(&self, table: &str, range: &KeyRange) -> Vec<v1::Row> {
        self.written_in(table, range).filter(|row| !is_entry(&row.key)).cloned().collect()
    }

    /// The same with the entries.
    pub(crate) fn written_in(&self, table: &str, range: &KeyRange) -> impl Iterator<Item = &v1::Row> {
        let later = self.tables.get(table).into_iter().flat_map(|it| it.rows.range(range.start().clone()..));
        let changes = later.map_while(|(key, change)| range.contains(key).then_some(change));
        changes.filter_map(Change::written)
    }

    /// A later change of a row keeps the condition of the first one.
    pub(crate) fn add(&mut self, table: &str, mut change: Change) -> Result<()> {
        let rows = &mut self.tables.entry(table.to_owned()).or_default().rows;
        if let Some(earlier) = rows.get(&change.row.key) {
            if change.expected == Expected::Unique && !earlier.deletes {
                return Err(change.conflict());
            }
            change.expected = earlier.expected;
            (self.rows, self.bytes) = (self.rows - 1, self.bytes - earlier.bytes());
            self.replaced_bytes += CHANGE_BYTES + earlier.bytes();
        }
        (self.rows, self.bytes) = (self.rows + 1, self.bytes + change.bytes());
        rows.insert_mut(change.row.key.clone(), change);
        check_size(self.rows, self.bytes)
    }

    /// Takes the changes of a table out.
    pub(crate) fn forget(&mut self, table: &str) -> TableChanges {
        let earlier = self.tables.remove(table).unwrap_or_default();
        let rows = earlier.rows.size() + usize::from(earlier.is_truncated);
        let bytes: usize = earlier.rows.values().map(Change::bytes).sum();
        (self.rows, self.bytes) = (self.rows - rows, self.bytes - bytes);
        self.replaced_bytes += rows * CHANGE_BYTES + bytes;
        earlier
    }

    /// The same for several.
    pub(crate) fn take_tables<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> Self {
        let (rows, bytes) = (self.rows, self.bytes);
        let take = |name: &str| self.has_rows_of(name).then(|| (name.to_owned(), self.forget(name)));
        let tables = names.filter_map(take).collect();
        Self { tables, rows: rows - self.rows, bytes: bytes - self.bytes, ..Self::default() }
    }

    pub(crate) fn truncate(&mut self, table: &str) {
        self.forget(table);
        self.tables.insert(table.to_owned(), TableChanges { is_truncated: true, ..TableChanges::default() });
        self.rows += 1;
    }

    pub(crate) fn append(&mut self, later: Self) -> Result<()> {
        self.deferred.append(&later.deferred);
        for (table, id) in later.table_ids {
            self.table_ids.entry(table).or_insert(id);
        }
        if later.tables.keys().all(|table| !self.has_rows_of(table)) {
            (self.rows, self.bytes) = (self.rows + later.rows, self.bytes + later.bytes);
            self.tables.extend(later.tables);
            return check_size(self.rows, self.bytes);
        }
        for (table, changes) in later.tables {
            if changes.is_truncated {
                self.truncate(&table);
            }
            changes.rows.values().try_for_each(|change| self.add(&table, change.clone()))?;
        }
        Ok(())
    }
}

/// Refuses changes that do not fit one commit.
pub(crate) fn check_size(rows: usize, bytes: usize) -> Result<()> {
    if size_of_writes(rows, bytes) <= TRANSACTION_BYTES_MAX {
        return Ok(());
    }
    let hint = format!(
        "an atomic write has at most {TRANSACTION_BYTES_MAX} bytes, and nothing was written: \
         change fewer rows, {PERMIT_PARTS}"
    );
    Err(failure(Reason::LimitReached, "54000", hint))
}

/// What a statement has done so far. It outlives a statement that is cancelled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    pub(crate) changed: usize,
    /// Rows that were sent, and whose outcome is not known.
    pub(crate) unknown: usize,
    /// Whether its draft may be committed.
    pub(crate) may_have_defined: bool,
}

impl Progress {
    pub(crate) fn settle(&mut self, rows: usize, error: Option<&Error>) {
        if error.is_none_or(Error::is_definite) {
            self.unknown -= rows;
        }
        if error.is_none() {
            self.changed += rows;
        }
    }

    /// Runs the step that commits its draft.
    pub(crate) async fn define<T>(&mut self, commit: impl Future<Output = Result<T>>) -> Result<T> {
        self.may_have_defined = true;
        commit.await.inspect_err(|failure| self.may_have_defined = !failure.error.is_definite())
    }

    /// Adds it to the error of a statement that may have had an effect.
    pub(crate) fn explain(self, failure: Failure) -> Failure {
        let Self { changed, unknown, may_have_defined } = self;
        let explained = if may_have_defined {
            failure.context("the transaction may be committed: look at the tables")
        } else if changed + unknown > 0 {
            let counts = format!("changed {changed} rows, and the outcome of {unknown} more is unknown");
            failure.context(counts).with_fact("changed", changed).with_fact("unknown", unknown)
        } else {
            return failure;
        };
        explained.error.with_fact(SQLSTATE, "40003").indefinite().into()
    }
}
