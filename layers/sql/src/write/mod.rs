//! Executes statements that write. A bound write runs its plans, and turns their rows into conditional changes.
//!
//! `UPDATE` and `DELETE` change a row only if it still has the version that they read, so they lose no concurrent write.
//! Row locks only keep that condition from failing.
//!
//! | File | What it holds |
//! |---|---|
//! | `path.rs` | the path of every changed row: defaults, generated columns, lock, snapshot check, constraints, actions |
//! | `defaults.rs`, `target.rs` | the values of defaults; rows as keys and values |
//! | `upsert.rs`, `with.rs` | `ON CONFLICT`; writes within `WITH` |
//! | `references.rs` | the parents and children of foreign keys |
//! | `copy.rs`, `truncate.rs` | `COPY FROM`; `TRUNCATE` |
//! | `loading.rs` | the rows of `COPY`, for a client that writes them itself |
//! | `locking.rs`, `by_key.rs` | locks and reads the newest rows; one row with one call |
//! | `commit.rs`, `commit_draft.rs` | commits changes; the same with definitions |
//! | `enforcer/` | what constraints need for a row; tablet servers run it too |
//! | `definitions/`, `draft/` | `CREATE`, `ALTER` and `DROP`; changes and commits the draft of a transaction |
//! | `sinks.rs`, `migration.rs` | opens the sinks of feeds; fills a new table with converted rows |

mod by_key;
pub(crate) mod commit;
mod commit_draft;
pub(crate) mod copy;
mod defaults;
pub(crate) mod definitions;
pub(crate) mod draft;
pub(crate) mod enforcer;
pub(crate) mod loading;
mod locking;
pub mod migration;
mod path;
mod references;
pub(crate) mod sinks;
mod target;
pub(crate) mod truncate;
mod upsert;
pub(crate) mod with;

use crate::bind::Planned;
use crate::bind::source::Slot;
use crate::bind::write::{Kind, Target, Write};
use crate::catalog::settings::PARTIAL;
use crate::catalog::table::Content;
use crate::error::{Cause, Result, refuse_if, retry};
use crate::expr::arrays::{Row, rows};
use crate::governor::sizes;
use crate::limits::{BATCH_ROWS, FAST_ROWS_MAX, SCHEMA_PROBE_TIMEOUT};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::fast_path::gives_up;
use crate::run::read::Reading;
use crate::run::transaction::changes::{
    Change, Changes, Expected, Progress, batch, check_size, failed_operation, operations,
};
use bytes::Bytes;
use datafusion::logical_expr::LogicalPlan;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Outcome, Shape, WriteOptions};
use ebla_kernel::key::successor;
use ebla_kernel::limits::BATCH_BYTES_MAX;
use ebla_proto::shape::shape;
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use locking::View;
use path::Pending;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use target::{Edit, NewRow};
use upsert::Written;

/// The rows of a plan, batch by batch.
async fn batches(run: &Run, plan: LogicalPlan) -> Result<BoxStream<'static, Result<Vec<Row>>>> {
    if run.reading.fast_path.is_some() {
        let rows = run.collect(plan).await?;
        return if rows.len() > FAST_ROWS_MAX {
            Err(gives_up())
        } else {
            Ok(stream::iter([Ok(rows)]).boxed())
        };
    }
    Ok(run
        .stream(plan)
        .await?
        .err_into()
        .and_then(|batch| ready(rows(batch.columns(), batch.num_rows())))
        .boxed())
}

fn flatten(batches: BoxStream<'static, Result<Vec<Row>>>) -> BoxStream<'static, Result<Row>> {
    batches.map_ok(|rows| stream::iter(rows).map(Ok)).try_flatten().boxed()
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

impl Write {
    fn answer(&self, rows: Vec<Row>, changed: usize) -> Answer {
        let command = match self.kind {
            Kind::Insert(_) => "INSERT",
            Kind::Update { .. } => "UPDATE",
            Kind::Delete { .. } => "DELETE",
        };
        Answer::of(command, Arc::clone(&self.columns), rows).with_changed(changed)
    }

    /// The rows of its source, chunk by chunk. Constants need no timestamp and no operators.
    async fn chunks(&self, run: &mut Run) -> Result<BoxStream<'static, Result<Vec<Row>>>> {
        let rows = if let Some(rows) = self.source.folded_rows() {
            stream::iter([Ok(rows)]).boxed()
        } else {
            let plan = run.ready(&self.source).await?;
            batches(run, plan).await?
        };
        let length = if self.is_interleaved { 1 } else { BATCH_ROWS };
        Ok(flatten(rows).try_ready_chunks(length).map_err(|error| error.1).fuse().boxed())
    }

    /// The edits that it proposes for rows of its source.
    async fn edits(&self, run: &Run, rows: Vec<Row>) -> Result<Vec<Edit>> {
        let rows = match self.kind {
            Kind::Insert(_) => NewRow::inserted(rows),
            Kind::Update { .. } => NewRow::updated(rows, &self.assigned.columns),
            Kind::Delete { .. } => return Ok(rows.into_iter().map(target::deleted).collect()),
        };
        path::build_rows(run, &self.target, &self.assigned, rows).await
    }

    /// The edits of an `UPDATE` or `DELETE` for the newest versions of some rows.
    async fn reevaluate(&self, run: &mut Run, keys: &BTreeSet<Bytes>) -> Result<Vec<Edit>> {
        let (Kind::Update { scan, .. } | Kind::Delete { scan }) = &self.kind else { return Ok(Vec::new()) };
        let plan = run.ready(&self.source).await?;
        let plan = run.with_newest(plan, (&self.target.0.name, scan), keys).await?;
        self.edits(run, run.collect(plan).await?).await
    }

    fn has_on_conflict(&self) -> bool {
        matches!(self.kind, Kind::Insert(Some(_)))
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
            Kind::Insert(None) => {}
            Kind::Insert(Some(clause)) => {
                edits = Box::pin(clause.upsert(run, (&self.target, edits), written, locks)).await?
            }
            Kind::Update { .. } | Kind::Delete { .. } => {
                edits.retain(|edit| written.rows.insert(edit.key().clone()))
            }
        }
        Ok(edits)
    }

    /// The edits that remain after [`Self::resolve`] and [`Self::lock_rows`], if they fit one commit.
    async fn resolved_edits(&self, run: &mut Run, locks: bool) -> Result<Vec<Edit>> {
        if locks && let Some(edits) = Box::pin(self.lock_first(run)).await? {
            return reserve(run, edits.len(), size(&edits)).map(|()| edits);
        }
        let (mut all, mut written, mut bytes) = (Vec::new(), Written::default(), 0);
        let (mut chunks, rechecks) =
            (self.chunks(run).await?, locks && !matches!(self.kind, Kind::Insert(_)));
        while let Some(rows) = chunks.try_next().await? {
            let mut proposed = self.edits(run, rows).await?;
            // Chunks arrive in any order. One call for all keys locks in key order, which avoids deadlocks.
            let mut proposed_bytes = size(&proposed);
            while locks
                && !self.is_interleaved
                && reserve(run, all.len() + proposed.len(), bytes + proposed_bytes).is_ok()
                && let Some(rows) = chunks.try_next().await?
            {
                let more = self.edits(run, rows).await?;
                proposed_bytes += size(&more);
                proposed.extend(more);
            }
            let (count, edits) = (proposed.len(), self.resolve(run, proposed, &mut written, locks).await);
            // The commit meets only the writers of rows that change. `ON CONFLICT` must wait for the others too.
            if !locks && self.has_on_conflict() && !edits.as_ref().is_ok_and(|edits| edits.len() == count) {
                return Err(retry(Cause::NeedsLocks));
            }
            let mut edits = edits?;
            if let (true, Some(returning)) = (self.is_interleaved, &self.returning) {
                if rechecks {
                    edits = Box::pin(self.lock_rows(run, edits)).await?;
                }
                for edit in &mut edits {
                    edit.returned =
                        Box::pin(returned(run, returning, vec![edit.change.row.clone()])).await?.concat();
                }
            }
            bytes += size(&edits);
            all.extend(edits);
            reserve(run, all.len(), bytes)?;
        }
        // Frees the memory of the operators before the wait for locks.
        drop(chunks);
        if rechecks { self.lock_rows(run, all).await } else { Ok(all) }
    }

    /// Locks the rows of an `UPDATE` or `DELETE`. Those that have changed since the snapshot are evaluated again.
    async fn lock_rows(&self, run: &mut Run, mut edits: Vec<Edit>) -> Result<Vec<Edit>> {
        let outdated = path::lock_rows(View::of(run), &self.target.0.name, &mut edits).await?;
        if outdated.is_empty() {
            return Ok(edits);
        }
        let mut newer = HashMap::new();
        for edit in Box::pin(self.reevaluate(run, &outdated)).await? {
            newer.entry(edit.key().clone()).or_insert(edit.holding(LockMode::NoKeyUpdate));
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
        let probe = tokio::time::timeout(
            SCHEMA_PROBE_TIMEOUT,
            client.internal().forward_get(v1::GetRequest {
                table: table.name.clone(),
                key,
                ..Default::default()
            }),
        );
        !run.reading.uncommitted.draft.has(&table.name)
            && matches!(probe.await, Ok(Ok(row)) if row.schema_version > table.schema_version())
    }

    /// All changes of the statement, and its answer if they are committed.
    pub(crate) async fn at_once(&self, run: &mut Run, locks: bool) -> Result<(Changes, Answer)> {
        let (pending, answer) = self.apply(run, locks, Pending::default()).await?;
        Ok((pending.finish(run).await?, answer))
    }

    /// Writes its rows after those of the `earlier` parts of its statement.
    fn apply<'a>(
        &'a self,
        run: &'a mut Run,
        locks: bool,
        earlier: Pending,
    ) -> BoxFuture<'a, Result<(Pending, Answer)>> {
        Box::pin(async move {
            let mut all = self.resolved_edits(run, locks).await?;
            let is_written = |key: &Bytes| earlier.changes.get(&self.target.0.name, key).is_some();
            let interferes =
                all.iter().any(|edit| is_written(edit.key()) || is_written(&edit.change.row.key));
            refuse_if(interferes, with::INTERFERENCE)?;
            let pending = path::write_rows(run, &self.target, &mut all, locks, earlier).await;
            if let Some(path) = &run.reading.fast_path {
                all.iter().take(1).for_each(|edit| path.first().note_key(edit.key()));
                // Otherwise the commit follows at once, and names the version of the target.
                path.confirm(&run.reading.client, usize::from(!locks && !all.is_empty())).await?;
            }
            let (pending, count) = (pending?, all.len());
            // A commit meets a table lock, but not one that has ended since the scan.
            let has_locks = self.target.0.record().spec.is_some_and(|spec| shape(&spec) == Shape::Rows);
            if has_locks && (all.is_empty() || !locks && run.reading.has_scanned.load(Relaxed)) {
                let first = all.iter().map(Edit::key).min();
                run.queue_for_table(&self.target.0.name, first).await?;
            }
            let rows = match &self.returning {
                Some(returning) if !self.is_interleaved => {
                    let written = all.into_iter().map(|edit| edit.change.row).collect();
                    Box::pin(returned(run, returning, written)).await?
                }
                None if self.columns.is_empty() => Vec::new(),
                Some(_) | None => all.into_iter().map(|edit| edit.returned).collect(),
            };
            Ok((pending, self.answer(rows, count)))
        })
    }

    /// Writes batch after batch. The rows of a batch that has met another write are read and judged again.
    pub(crate) fn in_parts<'a>(
        &'a self,
        run: &'a mut Run,
        progress: &'a mut Progress,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            refuse_if(!self.columns.is_empty(), "RETURNING in a partial write")?;
            refuse_if(
                self.needs_locks && !matches!(self.kind, Kind::Insert(_)),
                "a partial write that changes references",
            )?;
            // A row that joins twice would be changed twice.
            refuse_if(
                matches!(self.kind, Kind::Update { joins: true, .. }),
                "UPDATE with FROM as a partial write",
            )?;
            let (first, mut chunks) = (Arc::clone(&run.reading), self.chunks(run).await?);
            while let Some(rows) = chunks.try_next().await? {
                let mut proposed = self.edits(run, rows).await?;
                loop {
                    let edits = self.resolve(run, proposed.clone(), &mut Written::default(), false).await?;
                    refuse_if(
                        edits.iter().any(|edit| edit.leaves.is_some()),
                        "a change of the key in a partial write",
                    )?;
                    let changes = edits.into_iter().map(|edit| edit.change).collect();
                    let again = self.target.send(&first, changes, progress).await?;
                    if again.is_empty() {
                        break;
                    }
                    run.reading =
                        Arc::new(Reading::new(first.client.clone(), &first.feeds, first.settings.clone()));
                    match self.kind {
                        Kind::Insert(_) => proposed.retain(|edit| again.contains(&edit.change.row.key)),
                        Kind::Update { .. } | Kind::Delete { .. } => {
                            proposed = self.reevaluate(run, &again).await?
                        }
                    }
                }
            }
            Ok(self.answer(Vec::new(), progress.changed).with_statistics(&first))
        })
    }
}

/// Evaluates `RETURNING` for written rows.
async fn returned(run: &mut Run, returning: &Planned, rows: Vec<v1::Row>) -> Result<Vec<Row>> {
    if run.reading.fast_path.as_ref().is_some_and(|path| path.reports_timestamp) {
        Box::pin(run.choose_time()).await?;
    }
    run.slots.insert(Slot::Written, Content::Given(rows.into()));
    let plan = run.ready(returning).await?;
    run.collect(plan).await
}

impl Target {
    /// Whether a statement outside of `BEGIN` writes several batches. No server knows the constraints of a temporary table.
    pub(crate) fn is_partial(&self, run: &Run) -> bool {
        run.reading.settings.is_on(PARTIAL) && !self.0.is_temporary()
    }

    /// Writes a batch for each tablet. Gives the keys of rows that have changed since they were read.
    async fn send(
        &self,
        reading: &Reading,
        mut changes: Vec<Change>,
        progress: &mut Progress,
    ) -> Result<BTreeSet<Bytes>> {
        let mut again = BTreeSet::new();
        while !changes.is_empty() {
            let mut bytes = 0;
            let fits = |change: &&Change| {
                bytes += change.bytes();
                bytes <= BATCH_BYTES_MAX
            };
            let sent: Vec<_> = changes.drain(..changes.iter().take_while(fits).count().max(1)).collect();
            let batch = batch(operations(&reading.client, &self.0.name, sent.iter().collect()).await?);
            progress.unknown += sent.len();
            let parts = reading.client.write_split(&self.0.name, batch, WriteOptions::default()).await;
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
                        again.insert(change.row.key.clone());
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
