//! The rows of an `INSERT`, and what happens to those whose keys exist.

use super::changes::{Expected, changed, duplicate};
use super::statement::{Assignments, Kind, Write};
use super::target::Edit;
use super::{assigned, batches};
use crate::arrays::Row;
use crate::binder::{Planned, Purpose, miscounted};
use crate::error::{Result, failed};
use crate::limits::GETS_AT_ONCE;
use crate::read::{Reading, wire_row};
use crate::run::Run;
use bytes::Bytes;
use datafusion::sql::sqlparser::ast::Query;
use ebla_client::{Scan, v1};
use ebla_kernel::key::successor;
use ebla_schema::Column;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::{HashMap, HashSet};

pub(super) struct Insert {
    pub(super) columns: Vec<Column>,
    /// Otherwise the source may have fewer columns.
    pub(super) names_columns: bool,
    pub(super) source: Box<Query>,
    pub(super) on_conflict: OnConflict,
}

pub(super) enum OnConflict {
    Fail,
    Skip,
    Update(Assignments),
}

impl Insert {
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
        let plan = run.plan(&self.source, Purpose::Insert(columns)).await?.plan;
        Ok((batches(run, plan).await?, columns))
    }

    pub(super) async fn describe(&self, run: &mut Run) -> Result<Planned> {
        let planned = run.describe(&self.source, Purpose::Insert(&self.columns)).await?;
        if self.names_columns && planned.columns.len() < self.columns.len() {
            return Err(miscounted(&self.columns, planned.columns.len()));
        }
        Ok(planned)
    }
}

impl Write {
    /// Drops repeated rows, and applies `ON CONFLICT`. A transaction learns of duplicates now, and not at its commit.
    pub(super) async fn resolve(
        &self,
        run: &mut Run,
        edits: Vec<Edit>,
        seen: &mut HashSet<Bytes>,
        is_in_transaction: bool,
    ) -> Result<Vec<Edit>> {
        let Kind::Insert(Insert { on_conflict: OnConflict::Update(_), .. }) = &self.kind else {
            return self.resolve_together(run, edits, seen, is_in_transaction).await;
        };
        // A key may repeat until its row has changed, so a repetition waits for the outcome of the rows before it.
        let (mut edits, mut resolved) = (edits.into_iter().peekable(), Vec::new());
        while edits.peek().is_some() {
            let mut keys = HashSet::new();
            let distinct =
                std::iter::from_fn(|| edits.next_if(|edit| keys.insert(edit.key().clone()))).collect();
            resolved.extend(self.resolve_together(run, distinct, seen, is_in_transaction).await?);
        }
        Ok(resolved)
    }

    /// `seen` has the keys of the rows that the statement has changed.
    async fn resolve_together(
        &self,
        run: &mut Run,
        mut edits: Vec<Edit>,
        seen: &mut HashSet<Bytes>,
        is_in_transaction: bool,
    ) -> Result<Vec<Edit>> {
        let mut repeated = None;
        edits.retain(|edit| {
            let key = edit.key();
            let is_new = seen.insert(key.clone());
            repeated = repeated.take().or_else(|| (!is_new).then(|| key.clone()));
            is_new
        });
        let Kind::Insert(Insert { on_conflict, .. }) = &self.kind else { return Ok(edits) };
        match (on_conflict, repeated) {
            (OnConflict::Fail, Some(key)) => return Err(duplicate(&key)),
            (OnConflict::Update(_), Some(_)) => {
                return Err(failed("21000", "ON CONFLICT cannot update a row twice: give each key once"));
            }
            (OnConflict::Fail, None) if !is_in_transaction => return Ok(edits),
            (OnConflict::Fail | OnConflict::Skip | OnConflict::Update(_), _) => {}
        }
        let reads: Vec<_> = edits
            .iter()
            .map(|edit| newest(&run.reading, &self.target.0.name, edit.change.row.key.clone()))
            .collect();
        let found: Vec<_> = stream::iter(reads).buffered(GETS_AT_ONCE).try_collect().await?;
        let places: HashMap<_, usize> = edits.iter().map(|edit| edit.key().clone()).zip(0..).collect();
        let (mut resolved, mut existing, mut excluded) = (Vec::new(), Vec::new(), Vec::new());
        for (mut edit, found) in edits.into_iter().zip(found) {
            match (found, on_conflict) {
                (None, _) => {
                    edit.change.expected = Expected::Absent;
                    resolved.push(edit);
                }
                (Some(row), OnConflict::Fail) => return Err(duplicate(&row.key)),
                (Some(row), _)
                    if is_in_transaction
                        && run.reading.settings.is_repeatable()
                        && (1..row.ts).contains(&run.reading.at().0) =>
                {
                    return Err(changed());
                }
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
        }
        Ok(resolved)
    }
}

/// The row as the transaction sees it now. Unlike a get, a scan tells when it expires.
pub(super) async fn newest(reading: &Reading, table: &str, key: Bytes) -> Result<Option<v1::Row>> {
    if let Some(change) = reading.uncommitted.get(table, &key) {
        return Ok((!change.deletes).then(|| change.row.clone()));
    }
    let row = reading.client.scan(table, Scan::range(key.clone(), successor(&key)))?.try_next().await?;
    Ok(row.map(|row| wire_row(row.key, row.value, row.ts, row.expires_ms)))
}
