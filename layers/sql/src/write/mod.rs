//! Statements that write. Each runs queries for its rows, and turns those into conditional changes.
//!
//! `UPDATE` and `DELETE` change a row only if it still has the version that they read, so they lose no concurrent write.
//! Row locks only keep that condition from failing.
//!
//! | File | What it holds |
//! |---|---|
//! | `statement.rs` | `INSERT`, `UPDATE` and `DELETE` as queries |
//! | `target.rs` | the rows of those queries as keys and values |
//! | `path.rs` | the path of every changed row: lock, snapshot check, constraints, actions |
//! | `insert.rs`, `arbiters.rs`, `upsert.rs` | `VALUES`; the target of `ON CONFLICT`; its action |
//! | `with.rs` | writes within `WITH` |
//! | `defaults.rs` | the values of defaults |
//! | `interleaving.rs` | the order of the calls on sequences |
//! | `references.rs` | the parents and children of foreign keys |
//! | `copy.rs`, `truncate.rs` | `COPY FROM`; `TRUNCATE` |
//! | `loading.rs` | the rows of `COPY`, for a client that writes them itself |
//! | `locking.rs` | locks and reads the newest rows |
//! | `commit.rs`, `commit_draft.rs` | commits changes; the same with definitions |
//! | `enforcer/` | what constraints need for a row; tablet servers run it too |
//! | `definitions/`, `draft/` | `CREATE`, `ALTER` and `DROP`; changes and commits the draft of a transaction |
//! | `sinks.rs`, `migration/` | opens the sinks of feeds; fills a new table with converted rows |

mod arbiters;
pub(crate) mod commit;
mod commit_draft;
pub(crate) mod copy;
mod defaults;
pub(crate) mod definitions;
pub(crate) mod draft;
pub(crate) mod enforcer;
mod insert;
mod interleaving;
pub(crate) mod loading;
mod locking;
pub mod migration;
mod path;
mod references;
pub(crate) mod sinks;
mod statement;
mod target;
pub(crate) mod truncate;
mod upsert;
mod with;

pub(crate) use statement::Write;
pub(crate) use with::Parts;

use crate::bind::{Planned, Purpose};
use crate::error::{Cause, Result, refuse_if, retry};
use crate::expr::arrays::{Row, rows};
use crate::governor::sizes;
use crate::limits::{BATCH_ROWS, SCHEMA_PROBE_TIMEOUT};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::read::Reading;
use crate::run::transaction::changes::{
    Change, Changes, Expected, Progress, batch, check_size, failed_operation, operations,
};
use bytes::Bytes;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::Query;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Outcome, WriteOptions};
use ebla_kernel::key::successor;
use ebla_kernel::limits::BATCH_BYTES_MAX;
use ebla_schema::Column;
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use insert::{Insert, OnConflict};
use locking::View;
use statement::Kind;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use target::Edit;
use upsert::Written;

/// The rows of a plan, batch by batch.
async fn batches(run: &Run, plan: LogicalPlan) -> Result<BoxStream<'static, Result<Vec<Row>>>> {
    if run.reading.fast_path.is_some() {
        return Ok(stream::iter([run.collect(plan).await]).boxed());
    }
    Ok(run
        .stream(plan)
        .await?
        .err_into()
        .and_then(|batch| ready(rows(batch.columns(), batch.num_rows())))
        .boxed())
}

/// The rows of a query, which has new values for the columns `into`.
async fn assigned(
    run: &mut Run,
    query: Box<Query>,
    into: &[Column],
) -> Result<BoxStream<'static, Result<Vec<Row>>>> {
    let plan = run.plan(&query, Purpose::Change(into)).await?.plan;
    batches(run, plan).await
}

fn size(edits: &[Edit]) -> usize {
    edits
        .iter()
        .map(|edit| edit.key().len() + edit.change.row.value.len() + sizes::of_values(&edit.returned))
        .sum()
}

/// Fails unless so many edits of a statement fit one commit, and the memory of the worker.
fn reserve(run: &Run, rows: usize, bytes: usize) -> Result<()> {
    check_size(rows, bytes)?;
    let memory = run.reading.uncommitted.memory_with(rows, bytes);
    run.locker.as_ref().map_or(Ok(()), |locker| locker.memory.reserve(memory))
}

/// The edits of a statement, chunk by chunk.
struct Edits<'a> {
    write: &'a Write,
    /// Those for which its rows have values.
    columns: &'a [Column],
    chunks: BoxStream<'static, Result<Vec<Row>>>,
    /// The query of an `UPDATE` or `DELETE`.
    matching: Option<Planned>,
}

impl Edits<'_> {
    async fn next(&mut self, run: &mut Run) -> Result<Option<Vec<Edit>>> {
        let Some(mut rows) = self.chunks.try_next().await? else { return Ok(None) };
        let columns = self.write.with_defaults(run, self.columns, &mut rows).await?;
        rows.into_iter().map(|row| self.write.edit(&columns, row)).collect::<Result<_>>().map(Some)
    }
}

impl Write {
    /// Adds the defaults to the rows of an `INSERT`. Gives the columns that they have then.
    async fn with_defaults<'a>(
        &self,
        run: &mut Run,
        given: &'a [Column],
        rows: &mut [Row],
    ) -> Result<Cow<'a, [Column]>> {
        let Kind::Insert(insert) = &self.kind else { return Ok(given.into()) };
        insert.add_defaults(run, &self.target.0, given, rows).await
    }

    /// The edits that the statement proposes, or those of some `keys`.
    async fn edits(&self, run: &mut Run, keys: Option<&[Bytes]>) -> Result<Edits<'_>> {
        let (rows, columns, matching) = match &self.kind {
            Kind::Insert(insert) => {
                // The fast path has one row, and binds the action once it knows whether that row exists.
                if run.reading.fast_path.is_none() {
                    self.check_conflict_action(run).await?;
                }
                let (rows, columns) = insert.rows(run).await?;
                let mut given = columns
                    .iter()
                    .filter(|column| !insert.defaulted.contains(&column.name))
                    .filter(|column| !insert.overrides || self.table().rules.is_generated(&column.name));
                given.try_for_each(|column| self.check_not_generated(&column.name))?;
                (rows, columns, None)
            }
            Kind::Update(_) | Kind::Delete => {
                let planned = run.plan(&self.matching(keys), Purpose::Change(self.assigned())).await?;
                (batches(run, planned.plan.clone()).await?, self.assigned(), Some(planned))
            }
        };
        let rows = rows.map_ok(|rows| stream::iter(rows).map(Ok)).try_flatten();
        let length = if self.is_interleaved { 1 } else { BATCH_ROWS };
        Ok(Edits {
            write: self,
            columns,
            chunks: rows.try_ready_chunks(length).map_err(|error| error.1).fuse().boxed(),
            matching,
        })
    }

    /// The edit for a row of its query, which has new values for `columns`.
    fn edit(&self, columns: &[Column], row: Row) -> Result<Edit> {
        match &self.kind {
            Kind::Insert(_) => self.target.inserted(columns, row),
            Kind::Update(_) => self.target.updated(columns, row),
            Kind::Delete => Ok(target::deleted(row)),
        }
    }

    fn has_on_conflict(&self) -> bool {
        matches!(&self.kind, Kind::Insert(insert) if !matches!(insert.on_conflict, OnConflict::Fail))
    }

    /// Applies `ON CONFLICT`, or drops the rows that a join repeats.
    async fn resolve(
        &self,
        run: &mut Run,
        mut edits: Vec<Edit>,
        written: &mut Written,
        locks: bool,
    ) -> Result<Vec<Edit>> {
        match &self.kind {
            Kind::Insert(Insert { on_conflict: OnConflict::Fail, .. }) => {}
            Kind::Insert(Insert { arbiters, .. }) => {
                edits = Box::pin(self.upsert(run, (arbiters, edits), written, locks)).await?
            }
            Kind::Update(_) | Kind::Delete => edits.retain(|edit| written.rows.insert(edit.key().clone())),
        }
        Ok(edits)
    }

    /// The edits that remain after [`Self::resolve`] and [`Self::lock_rows`], if they fit one commit.
    async fn resolved_edits(&self, run: &mut Run, locks: bool) -> Result<Vec<Edit>> {
        let (mut all, mut written, mut bytes) = (Vec::new(), Written::default(), 0);
        let mut chunks = self.edits(run, None).await?;
        while let Some(mut proposed) = chunks.next(run).await? {
            // Chunks arrive in any order. One call for all keys locks in key order, which avoids deadlocks.
            let mut proposed_bytes = size(&proposed);
            while locks
                && !self.is_interleaved
                && reserve(run, all.len() + proposed.len(), bytes + proposed_bytes).is_ok()
                && let Some(more) = chunks.next(run).await?
            {
                proposed_bytes += size(&more);
                proposed.extend(more);
            }
            let (count, edits) = (proposed.len(), self.resolve(run, proposed, &mut written, locks).await);
            // The commit meets only the writers of rows that change. `ON CONFLICT` must wait for the others too.
            if !locks && self.has_on_conflict() && !edits.as_ref().is_ok_and(|edits| edits.len() == count) {
                return Err(retry(Cause::NeedsLocks));
            }
            let mut edits = edits?;
            if self.is_interleaved {
                if let (true, Some(matching)) = (locks, &chunks.matching) {
                    edits = Box::pin(self.lock_rows(run, matching, edits)).await?;
                }
                for edit in &mut edits {
                    let answer = Box::pin(self.answer(run, vec![edit.change.row.clone()])).await?;
                    edit.returned = answer.into_rows().concat();
                }
            }
            bytes += size(&edits);
            all.extend(edits);
            reserve(run, all.len(), bytes)?;
        }
        // Frees the memory of the operators before the wait for locks.
        drop(chunks.chunks);
        match chunks.matching.filter(|_| locks) {
            Some(matching) => self.lock_rows(run, &matching, all).await,
            None => Ok(all),
        }
    }

    /// Locks the rows of an `UPDATE` or `DELETE`. Those that have changed since the snapshot are evaluated again.
    async fn lock_rows(&self, run: &Run, planned: &Planned, mut edits: Vec<Edit>) -> Result<Vec<Edit>> {
        let table = &self.target.0.name;
        let outdated = path::lock_rows(View::of(run), table, &mut edits).await?;
        if outdated.is_empty() {
            return Ok(edits);
        }
        let scan = planned.target.as_ref().expect("the target of a write has rows");
        let mut newer = HashMap::new();
        for row in run.collect(run.with_newest(planned.plan.clone(), (table, scan), &outdated).await?).await?
        {
            let edit = self.edit(self.assigned(), row)?.holding(LockMode::NoKeyUpdate);
            newer.entry(edit.key().clone()).or_insert(edit);
        }
        let current =
            |edit: Edit| if outdated.contains(edit.key()) { newer.remove(edit.key()) } else { Some(edit) };
        Ok(edits.into_iter().filter_map(current).collect())
    }

    /// Whether the leader of one of its rows has a later schema.
    pub(crate) async fn is_altered(&self, run: &Run, changes: Option<&Changes>) -> bool {
        let (table, client) = (&self.target.0, &run.reading.client);
        let first = changes.and_then(|changes| changes.tables.get(&table.name)?.by_operation().next()?);
        let key = successor(first.map_or(&[][..], |change| &change.row.key));
        let probe = tokio::time::timeout(SCHEMA_PROBE_TIMEOUT, client.get_with_metadata(&table.name, &key));
        !run.reading.uncommitted.draft.has(&table.name)
            && matches!(probe.await, Ok(Ok(row)) if row.schema_version > table.schema_version())
    }

    /// All changes of the statement, after those of its `earlier` parts, and its answer if they are committed.
    pub(crate) fn at_once<'a>(
        &'a self,
        run: &'a mut Run,
        locks: bool,
        earlier: Changes,
    ) -> BoxFuture<'a, Result<(Changes, Answer)>> {
        Box::pin(async move {
            run.rechecks = locks && !matches!(self.kind, Kind::Insert(_));
            let mut all = self.resolved_edits(run, locks).await?;
            let is_written = |key: &Bytes| earlier.get(&self.target.0.name, key).is_some();
            let interferes =
                all.iter().any(|edit| is_written(edit.key()) || is_written(&edit.change.row.key));
            refuse_if(interferes, with::INTERFERENCE)?;
            let changes = path::write_rows(run, &self.target, &mut all, locks, earlier).await;
            if let Some(path) = &run.reading.fast_path {
                all.iter().take(1).for_each(|edit| path.note_key(edit.key()));
                // Otherwise the commit follows at once, and names the version.
                if locks || all.is_empty() {
                    path.confirm(&run.reading.client).await?;
                }
            }
            let (changes, count) = (changes?, all.len());
            let mut computed = self.joined_columns.clone();
            if self.is_interleaved
                && let Some(query) = self.returning(run, Vec::new())
            {
                computed = Some(run.describe(&query, Purpose::Returning).await?.columns);
            }
            let mut answer = match computed {
                Some(columns) => {
                    Answer::of(self.command(), columns, all.into_iter().map(|edit| edit.returned).collect())
                }
                None => self.answer(run, all.into_iter().map(|edit| edit.change.row).collect()).await?,
            };
            answer.changed = Some(count as u64);
            Ok((changes, answer))
        })
    }

    /// Evaluates `RETURNING` for written rows.
    async fn answer(&self, run: &mut Run, rows: Vec<v1::Row>) -> Result<Answer> {
        let Some(query) = self.returning(run, rows) else { return Ok(Answer::done(self.command())) };
        let planned = run.plan(&query, Purpose::Returning).await?;
        Ok(Answer::of(self.command(), planned.columns, run.collect(planned.plan).await?))
    }

    /// Writes batch after batch. The rows of a batch that has met another write are read and judged again.
    pub(crate) fn in_parts<'a>(
        &'a self,
        run: &'a mut Run,
        progress: &'a mut Progress,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            refuse_if(self.items.is_some(), "RETURNING in a partial write")?;
            refuse_if(
                self.needs_locks() && self.inserted().is_empty(),
                "a partial write that changes references",
            )?;
            // A row that joins twice would be changed twice.
            refuse_if(
                matches!(self.kind, Kind::Update(_)) && self.from.len() > 1,
                "UPDATE with FROM as a partial write",
            )?;
            let (first, mut chunks) = (Arc::clone(&run.reading), self.edits(run, None).await?);
            while let Some(mut proposed) = chunks.next(run).await? {
                loop {
                    let edits = self.resolve(run, proposed.clone(), &mut Written::default(), false).await?;
                    refuse_if(
                        edits.iter().any(|edit| edit.leaves.is_some()),
                        "a change of the key in a partial write",
                    )?;
                    let again = self
                        .send(&first, edits.into_iter().map(|edit| edit.change).collect(), progress)
                        .await?;
                    if again.is_empty() {
                        break;
                    }
                    run.reading =
                        Arc::new(Reading::new(first.client.clone(), &first.feeds, first.settings.clone()));
                    match self.kind {
                        Kind::Insert(_) => proposed.retain(|edit| again.contains(&edit.change.row.key)),
                        Kind::Update(_) | Kind::Delete => {
                            let mut newer = self.edits(run, Some(&again)).await?;
                            proposed.clear();
                            while let Some(edits) = newer.next(run).await? {
                                proposed.extend(edits);
                            }
                        }
                    }
                }
            }
            let mut answer = Answer::done(self.command()).with_statistics(&first);
            answer.changed = Some(progress.changed as u64);
            Ok(answer)
        })
    }

    /// Writes a batch for each tablet. Gives the keys of rows that have changed since they were read.
    async fn send(
        &self,
        reading: &Reading,
        mut changes: Vec<Change>,
        progress: &mut Progress,
    ) -> Result<Vec<Bytes>> {
        let mut again = Vec::new();
        while !changes.is_empty() {
            let mut bytes = 0;
            let fits = |change: &&Change| {
                bytes += change.bytes();
                bytes <= BATCH_BYTES_MAX
            };
            let sent: Vec<_> = changes.drain(..changes.iter().take_while(fits).count().max(1)).collect();
            let batch = batch(operations(&reading.client, &self.target.0.name, sent.iter().collect()).await?);
            progress.unknown += sent.len();
            let parts = reading.client.write_split(&self.target.0.name, batch, WriteOptions::default()).await;
            let mut failure = None;
            for mut part in parts.inspect_err(|error| progress.settle(sent.len(), Some(error)))? {
                let error = part.result.and_then(Outcome::committed).err();
                progress.settle(part.ops.len(), error.as_ref());
                let Some(error) = error else { continue };
                match failed_operation(&error)
                    .filter(|place| *place < part.ops.len())
                    .map(|place| &sent[part.ops.remove(place)])
                {
                    Some(change) if change.expected == Expected::Unique => failure = Some(change.conflict()),
                    Some(change) => {
                        again.push(change.row.key.clone());
                        changes.extend(part.ops.iter().map(|place| sent[*place].clone()));
                    }
                    None => failure = Some(error.into()),
                }
            }
            failure.map_or(Ok(()), Err)?;
        }
        Ok(again)
    }
}
