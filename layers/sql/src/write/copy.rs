//! `COPY FROM`: inserts rows that arrive as text. The gateway reads the formats.

use super::definitions::build;
use super::draft::loader::Loader;
use super::locking::is_denied;
use super::path::{Pending, build_rows, write_rows};
use super::target::{Edit, NewRow};
use crate::bind::write::Target;
use crate::bind::write::defaults::{Assigned, Needed};
use crate::catalog::system;
use crate::catalog::table::Table;
use crate::error::{Result, bad_query, failed};
use crate::expr::arrays::data_type;
use crate::expr::builder::array;
use crate::governor::{checkpoint, scratch};
use crate::limits::{COPY_BATCHES_AT_ONCE, COPY_BUFFERED_BYTES, ENTRY_BYTES};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::transaction::changes::{Changes, Progress};
use ebla_client::Error;
use ebla_kernel::limits::BATCH_OPS_MAX;
use ebla_kernel::transaction::limits::size_of_writes;
use ebla_pgtypes::constructs::RECTANGULAR;
use ebla_pgtypes::time::interval_input;
use ebla_pgtypes::{Call, Context, Value, input, modify};
use ebla_schema::{Column, Datum, Type};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use tokio::sync::mpsc;

/// The data of `COPY FROM`.
pub struct CopyInput {
    /// As [`crate::Session::copy_columns`] gave them.
    pub columns: Vec<Column>,
    /// Each fits a batch. Only an empty one ends the data, so a lost sender is an error.
    pub chunks: mpsc::Receiver<Vec<CopyLine>>,
}

/// One row of it.
pub struct CopyLine {
    /// Counts from 1.
    pub number: u64,
    /// At most one for each column.
    pub values: Result<Vec<Option<String>>, Error>,
}

/// The table of a `COPY FROM`, and the columns that its data fills.
pub(crate) struct CopyFrom {
    pub(crate) target: Target,
    pub(crate) columns: Vec<Column>,
}

/// What turns its lines into rows.
struct Conversion {
    context: Arc<Context>,
    assigned: Assigned,
}

/// The rows that it has read.
pub(crate) struct Copied {
    edits: Vec<Edit>,
    /// Those that are in a private table already.
    loaded: usize,
}

impl CopyInput {
    async fn next(&mut self, run: &Run) -> Result<Vec<CopyLine>> {
        let set_idle = |is_idle| run.locker.iter().for_each(|locker| _ = locker.idle.send_replace(is_idle));
        set_idle(self.chunks.is_empty());
        let chunk = self.chunks.recv().await;
        set_idle(false);
        chunk.ok_or_else(|| failed("57014", "the data of COPY has ended early: send it again"))
    }
}

impl CopyFrom {
    /// Unlike an `INSERT`, it may give values to identity columns.
    pub(crate) fn new(target: Target, names: &[String]) -> Result<Self> {
        let mut columns = target.inserted(names)?;
        columns.retain(|column| !target.0.rules.is_generated(&column.name));
        if columns.len() < names.len() {
            return Err(bad_query("42P10", "COPY names a generated column: remove it"));
        }
        Ok(Self { target, columns })
    }

    /// Reads all rows. If they are many, they go straight into a private table that replaces an empty one.
    pub(crate) async fn read_all(&self, run: &mut Run, mut input: CopyInput) -> Result<Copied> {
        let (conversion, rules, mut all, mut bytes) =
            (self.conversion(run).await?, &self.target.0.rules, Vec::new(), 0);
        let entries = rules.constraints.iter().filter(|it| it.has_entries()).count();
        let mut may_load = true;
        while let lines = input.next(run).await?
            && !lines.is_empty()
        {
            let edits = self.edits_of(run, lines, &conversion).await?;
            bytes += edits.iter().map(|edit| edit.change.bytes()).sum::<usize>();
            all.extend(edits);
            let (earlier, rows) = (Arc::clone(&run.reading.uncommitted), all.len() * (1 + entries));
            let with_entries = bytes + all.len() * entries * ENTRY_BYTES;
            let may_fit = size_of_writes(rows, with_entries) <= COPY_BUFFERED_BYTES
                && earlier.check_room(rows, with_entries).is_ok();
            let is_faster = all.len() > BATCH_OPS_MAX && earlier.draft.is_private(self.target.0.title());
            if (is_faster || !may_fit) && std::mem::take(&mut may_load) {
                match build::replace_empty(run, &self.target.0).await {
                    Ok(Some(table)) => return self.load(run, &table, all, (input, &conversion)).await,
                    Err(failure) if !is_denied(&failure) => return Err(failure),
                    Ok(None) | Err(_) => {}
                }
            }
            earlier.check_room(rows, bytes)?;
            super::reserve(run, rows, bytes)?;
        }
        Ok(Copied { edits: all, loaded: 0 })
    }

    async fn load(
        &self,
        run: &mut Run,
        table: &Arc<Table>,
        mut edits: Vec<Edit>,
        (mut input, conversion): (CopyInput, &Conversion),
    ) -> Result<Copied> {
        let mut loader = Loader::of_rows(run, table, |_| true)?;
        while !edits.is_empty() {
            let mut rows = edits.into_iter().map(|edit| edit.change.row);
            while rows.len() > 0 {
                loader.push(rows.by_ref().take(BATCH_OPS_MAX / 2).collect()).await?;
            }
            let lines = input.next(run).await?;
            edits = self.edits_of(run, lines, conversion).await?;
        }
        loader.finish(run).await?;
        build::validate(run, table.rules.links()).await?;
        Ok(Copied { edits, loaded: loader.rows })
    }

    /// All changes, and the answer if they are committed. If it `locks`, it finds duplicates before the commit.
    pub(crate) async fn copy(
        &self,
        run: &mut Run,
        Copied { edits: rows, loaded }: &Copied,
        locks: bool,
    ) -> Result<(Changes, Answer)> {
        let pending = write_rows(run, &self.target, &mut rows.clone(), locks, Pending::default()).await?;
        Ok((pending.finish(run).await?, Answer::done("COPY").with_changed(loaded + rows.len())))
    }

    /// Writes each chunk as a batch. After an error, it waits for those in flight.
    pub(crate) async fn copy_in_parts(
        &self,
        run: &mut Run,
        mut input: CopyInput,
        progress: &mut Progress,
    ) -> Result<Answer> {
        let (conversion, reading) = (self.conversion(run).await?, &Arc::clone(&run.reading));
        let (mut sending, mut end) = (FuturesUnordered::new(), None);
        let send = |changes: Vec<_>| async move {
            let (rows, mut own) = (changes.len(), Progress::default());
            (self.target.send(reading, changes, &mut own).await, rows, own)
        };
        loop {
            tokio::select! {
                biased;
                Some((sent, rows, Progress { changed, unknown, .. })) = sending.next() => {
                    progress.changed += changed;
                    progress.unknown = progress.unknown + unknown - rows;
                    if let (Err(failure), None | Some(Ok(()))) = (sent, &end) {
                        end = Some(Err(failure));
                    }
                }
                lines = input.next(run), if end.is_none() && sending.len() < COPY_BATCHES_AT_ONCE => {
                    let edits = async { self.edits_of(run, lines?, &conversion).await }.await;
                    match edits.map(|edits| edits.into_iter().map(|edit| edit.change).collect::<Vec<_>>()) {
                        Ok(changes) if !changes.is_empty() => {
                            progress.unknown += changes.len();
                            sending.push(send(changes));
                        }
                        last => end = Some(last.map(drop)),
                    }
                }
                else => return end.transpose().map(|_| Answer::done("COPY").with_changed(progress.changed)),
            }
        }
    }

    /// A value may be `now`, or the name of a relation.
    async fn conversion(&self, run: &mut Run) -> Result<Conversion> {
        run.choose_time().await?;
        let mut context = run.context();
        if self.columns.iter().any(|column| system::load::names_relations(&column.kind)) {
            let tables = run.reading.client.admin().list_tables(Default::default()).await?;
            Arc::make_mut(&mut context).catalog =
                system::load::session_catalog(&tables, &run.reading.settings, Vec::new());
        }
        let table = &self.target.0;
        let mut needed: Vec<_> = table.columns.iter().filter_map(|it| Needed::of(table, it)).collect();
        needed.retain(|it| !self.columns.contains(it.column));
        Ok(Conversion { context, assigned: run.bind_defaults(&self.columns, &needed).await? })
    }

    async fn edits_of(&self, run: &Run, lines: Vec<CopyLine>, conversion: &Conversion) -> Result<Vec<Edit>> {
        let rows: Result<_> = lines.into_iter().map(|line| self.row_of(line, &conversion.context)).collect();
        build_rows(run, &self.target, &conversion.assigned, rows?).await
    }

    fn row_of(&self, CopyLine { number, values }: CopyLine, context: &Context) -> Result<NewRow> {
        checkpoint()?;
        let placed = |failure, column| self.target.placed(failure, number, column);
        let mut values = values.map_err(|error| placed(error.into(), None))?.into_iter();
        let row = self.columns.iter().map(|column| {
            let value = match values.next() {
                Some(Some(text)) => value_of(text, column, context),
                Some(None) => Ok(Datum::Null),
                None => {
                    Err(failed("22P04", "the value is missing: check the delimiter and the list of columns"))
                }
            };
            value.map_err(|failure| placed(failure, Some(column)))
        });
        let values = scratch::scope(|| row.collect::<Result<_>>())?;
        Ok(NewRow { values, line: Some(number), ..NewRow::default() })
    }
}

/// As the assignment of a literal.
pub(super) fn value_of(
    text: String,
    Column { kind, modifier, is_rectangular, .. }: &Column,
    context: &Context,
) -> Result<Value> {
    let mut value = match kind {
        Type::Interval => interval_input(&text, *modifier, context)?,
        Type::Text | Type::Varchar => Datum::Text(text.into()),
        _ => input(&text, kind, context)?,
    };
    if *is_rectangular {
        let types = std::slice::from_ref(kind);
        value = RECTANGULAR.value(&Call { arguments: &[value], types, result: kind, context })?;
    }
    if let Some(modifier) = modifier {
        value = modify(&value, kind, *modifier, false, context)?;
    }
    // A query must be able to read it, and Arrow's intervals are shorter than PostgreSQL's.
    if *kind.element() == Type::Interval {
        array(vec![value.clone()], &data_type(kind))?;
    }
    Ok(value)
}
