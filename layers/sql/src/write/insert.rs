//! The rows of an `INSERT`, and what happens to those whose keys exist.

use super::arbiters::Arbiters;
use super::changes::{Expected, duplicate};
use super::statement::{Assignments, Kind, Write};
use super::target::Edit;
use super::{assigned, batches, defaults};
use crate::arrays::Row;
use crate::binder::{Planned, Purpose, miscounted};
use crate::error::{Failure, Result, changed, failed, refuse_if};
use crate::locks::Granted;
use crate::rules::expressions;
use crate::run::Run;
use crate::syntax::is_default;
use crate::table::Table;
use bytes::Bytes;
use datafusion::sql::sqlparser::ast::{Query, SetExpr};
use ebla_client::v1::{self, LockMode};
use ebla_pgtypes::Volatility;
use ebla_schema::Column;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

pub(super) struct Insert {
    pub(super) columns: Vec<Column>,
    /// Otherwise the source may have fewer columns.
    pub(super) names_columns: bool,
    pub(super) source: Box<Query>,
    pub(super) on_conflict: OnConflict,
    pub(super) arbiters: Arbiters,
    /// The columns for which every row says `DEFAULT`.
    pub(super) defaulted: Vec<String>,
    /// `OVERRIDING SYSTEM VALUE`.
    pub(super) overrides: bool,
}

pub(super) enum OnConflict {
    Fail,
    Skip,
    Update(Assignments),
}

impl Insert {
    /// Replaces `DEFAULT` by its expression, in the columns for which other rows have values.
    pub(super) fn expand_defaults(&mut self, table: &Table) -> Result<()> {
        let mut body = &mut *self.source.body;
        while let SetExpr::Query(inner) = body {
            body = &mut inner.body;
        }
        let SetExpr::Values(values) = body else { return Ok(()) };
        for (place, Column { name, .. }) in self.columns.iter().enumerate() {
            let (Some(default), count) = (table.rules.default_of(name), values.rows.len()) else {
                continue;
            };
            let cells: Vec<_> = values
                .rows
                .iter_mut()
                .filter_map(|row| row.content.get_mut(place))
                .filter(|cell| is_default(cell))
                .collect();
            if cells.len() == count {
                self.defaulted.push(name.clone());
            } else if !cells.is_empty() {
                let expr = expressions::parse_default(default)?;
                cells.into_iter().for_each(|cell| cell.clone_from(&expr));
            }
        }
        Ok(())
    }

    /// Adds the defaults to rows with values for the `given` columns. Gives the columns that they have then.
    pub(super) async fn add_defaults<'a>(
        &self,
        run: &mut Run,
        table: &Table,
        given: &'a [Column],
        rows: &mut [Row],
    ) -> Result<Cow<'a, [Column]>> {
        let (mut columns, mut missing) = (Cow::Borrowed(given), Vec::new());
        for column in &table.columns {
            let Some(default) = table.rules.defaults.get(&column.name) else { continue };
            let place = given.iter().position(|it| it.name == column.name).unwrap_or(columns.len());
            if place == columns.len() {
                columns.to_mut().push(column.clone());
            } else if !self.defaulted.contains(&column.name) {
                continue;
            }
            missing.push((place, column, default.as_str()));
        }
        if !missing.is_empty() {
            Box::pin(defaults::fill(run, table, &missing, rows)).await?;
        }
        Ok(columns)
    }

    /// The rows, and the columns that they fill.
    pub(super) async fn rows(
        &self,
        run: &mut Run,
    ) -> Result<(BoxStream<'static, Result<Vec<Row>>>, &[Column])> {
        let described = self.describe(run).await?;
        let columns = &self.columns[..described.columns.len()];
        // Constants need no timestamp and no operators.
        if let Some(rows) = described.constant_rows() {
            return Ok((stream::iter([Ok(rows)]).boxed(), columns));
        }
        // Otherwise the fast path would bind it once more, only to learn that it needs the time.
        if described.volatility != Volatility::Immutable {
            Box::pin(run.choose_time()).await?;
        }
        let planned = run.plan(&self.source, Purpose::Insert(columns)).await?;
        match planned.folded_rows() {
            Some(rows) => Ok((stream::iter([Ok(rows)]).boxed(), columns)),
            None => Ok((batches(run, planned.plan).await?, columns)),
        }
    }

    pub(super) async fn describe(&self, run: &mut Run) -> Result<Planned> {
        let planned = run.describe(&self.source, Purpose::Insert(&self.columns)).await?;
        if self.names_columns && planned.columns.len() < self.columns.len() {
            return Err(miscounted(&self.columns, planned.columns.len()));
        }
        Ok(planned)
    }
}

/// Whether a row is newer than the one snapshot of its transaction.
pub(super) fn is_unseen(run: &Run, row: &v1::Row) -> bool {
    run.reading.settings.is_repeatable() && (1..row.ts).contains(&run.reading.at().0)
}

/// The error of a write that needs the key of this row.
pub(super) fn key_taken(run: &Run, row: &v1::Row) -> Failure {
    if run.reading.settings.is_serializable() && is_unseen(run, row) {
        changed()
    } else {
        duplicate(&row.key)
    }
}

pub(super) fn updates_twice() -> Failure {
    failed("21000", "ON CONFLICT cannot update a row twice: give each key once")
}

impl Write {
    pub(super) fn has_on_conflict(&self) -> bool {
        matches!(
            self.kind,
            Kind::Insert(Insert { on_conflict: OnConflict::Skip | OnConflict::Update(_), .. })
        )
    }

    /// Drops repeated rows, and applies `ON CONFLICT`. If it `locks`, it finds duplicates before the commit.
    pub(super) async fn resolve(
        &self,
        run: &mut Run,
        edits: Vec<Edit>,
        seen: &mut HashSet<Bytes>,
        locks: bool,
    ) -> Result<Vec<Edit>> {
        let Kind::Insert(insert @ Insert { on_conflict, .. }) = &self.kind else {
            return Ok(edits.into_iter().filter(|edit| seen.insert(edit.key().clone())).collect());
        };
        if !insert.arbiters.uniques.is_empty() {
            refuse_if(!locks, "ON CONFLICT with a unique constraint in a partial write")?;
            return Box::pin(self.arbitrate(run, insert, edits, seen)).await;
        }
        if !matches!(on_conflict, OnConflict::Update(_)) {
            return self.resolve_together(run, edits, on_conflict, seen, locks).await;
        }
        // A key may repeat until its row has changed, so a repetition waits for the outcome of the rows before it.
        let (mut edits, mut resolved) = (edits.into_iter().peekable(), Vec::new());
        while edits.peek().is_some() {
            let mut keys = HashSet::new();
            let distinct =
                std::iter::from_fn(|| edits.next_if(|edit| keys.insert(edit.key().clone()))).collect();
            resolved.extend(self.resolve_together(run, distinct, on_conflict, seen, locks).await?);
        }
        Ok(resolved)
    }

    /// Waits for the transactions that write these keys. A transaction's snapshot precedes that wait.
    pub(super) async fn lock_keys(&self, run: &Run, keys: Vec<Bytes>) -> Result<Vec<Granted>> {
        if run.reading.settings.is_repeatable() {
            run.choose_time().await?;
        }
        self.lock(run, keys, LockMode::NoKeyUpdate).await
    }

    /// The rows that have these keys. Only `DO UPDATE` keeps the locks that it has `taken` on them.
    pub(super) async fn existing(
        &self,
        run: &Run,
        keys: Vec<Bytes>,
        taken: &[Granted],
    ) -> Result<Vec<Option<v1::Row>>> {
        let table = &self.target.0.name;
        let is_free = |lock: &Granted| {
            lock.version.is_none() && run.reading.uncommitted.get(table, &lock.key).is_none()
        };
        if taken.len() == keys.len() && taken.iter().all(is_free) {
            return Ok(vec![None; keys.len()]);
        }
        let found = run.reading.newest(table, keys).await?;
        if let (Some(locker), []) = (&run.locker, self.assigned()) {
            let unused = taken.iter().filter(|lock| lock.is_new && found[lock.place].is_some());
            let keys = unused.map(|lock| lock.key.clone()).collect();
            locker.locks.unlock(table, LockMode::NoKeyUpdate, keys).await;
        }
        Ok(found)
    }

    /// `seen` has the keys of the rows that the statement has changed.
    pub(super) async fn resolve_together(
        &self,
        run: &mut Run,
        mut edits: Vec<Edit>,
        on_conflict: &OnConflict,
        seen: &mut HashSet<Bytes>,
        locks: bool,
    ) -> Result<Vec<Edit>> {
        let mut repeated = None;
        edits.retain(|edit| {
            let key = edit.key();
            let is_new = seen.insert(key.clone());
            repeated = repeated.take().or_else(|| (!is_new).then(|| key.clone()));
            is_new
        });
        match (on_conflict, repeated) {
            (OnConflict::Fail, Some(key)) => return Err(duplicate(&key)),
            (OnConflict::Update(_), Some(_)) => {
                return Err(updates_twice());
            }
            (OnConflict::Fail, None) if !locks => return Ok(edits),
            (OnConflict::Fail | OnConflict::Skip | OnConflict::Update(_), _) => {}
        }
        let keys: Vec<_> = edits.iter().map(|edit| edit.key().clone()).collect();
        let taken = if locks { self.lock_keys(run, keys.clone()).await? } else { Vec::new() };
        let found = match self.existing(run, keys, &taken).await {
            // A caller that may only write learns of a duplicate at the commit.
            Err(failure) if failure.is("42501") && matches!(on_conflict, OnConflict::Fail) => {
                return Ok(edits);
            }
            found => found?,
        };
        let places: HashMap<_, usize> = edits.iter().map(|edit| edit.key().clone()).zip(0..).collect();
        let (mut resolved, mut existing, mut excluded) = (Vec::new(), Vec::new(), Vec::new());
        for (mut edit, found) in edits.into_iter().zip(found) {
            match (found, on_conflict) {
                (None, _) => {
                    edit.change.expected = Expected::Absent;
                    resolved.push(edit);
                }
                (Some(row), OnConflict::Fail) => return Err(key_taken(run, &row)),
                (Some(row), _) if is_unseen(run, &row) => return Err(changed()),
                (Some(row), OnConflict::Skip) => drop(seen.remove(&row.key)),
                (Some(row), OnConflict::Update(_)) => {
                    seen.remove(&row.key);
                    existing.push(row);
                    excluded.push(edit.change.row);
                }
            }
        }
        if let (OnConflict::Update(set), false) = (on_conflict, existing.is_empty()) {
            let query = self.conflicting(run, existing, excluded);
            for row in assigned(run, query, &set.columns).await?.try_concat().await? {
                let edit = self.target.updated(&set.columns, row)?;
                seen.insert(edit.key().clone());
                resolved.push(edit);
            }
            // Applications match the rows of `RETURNING` with those of `VALUES` by position.
            resolved.sort_by_key(|edit| places.get(edit.key()));
        } else if run.reading.fast_path.is_some() {
            self.check_conflict_action(run).await?;
        }
        Ok(resolved)
    }
}
