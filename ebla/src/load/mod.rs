//! Loads files, for `ebla load` and for HTTP: writes the rows of a file, many at a time, and
//! accounts for every line.
//!
//! - A line replaces no row and no earlier line, unless the user allows it. Then the later line of a key
//!   wins: a row is not written while an earlier one of its key is in flight. The same holds for a unique
//!   value, so the later line is the rejected one.
//! - A line is loaded, rejected, or the load ends with an error that says how far it came.
//!
//! The way of a file:
//!
//! | File | What it does |
//! |---|---|
//! | `input.rs`, `line.rs` | bytes to text and lines |
//! | `shape.rs`, `layout.rs` | finds the format of the file; the separator and the header of a CSV file |
//! | `headerless.rs`, `dialect.rs` | whether a TSV file has columns and a header; how a file writes NULL and backslashes |
//! | `tsv.rs`, `json.rs`, `document.rs`, `csv.rs` | text to rows (`row.rs`) |
//! | `records.rs`, `exported.rs` | the cells of a CSV file; those that `ebla export` wrote |
//! | `oddity.rs` | what is loaded as it stands and may be meant otherwise |
//! | `chunk.rs` | rows to groups that are written at once |
//! | `existing.rs` | keeps the rows that the table already has |
//! | `patient.rs` | writes a group, and waits for an overloaded server |
//! | `account.rs` | counts and reports every line |
//! | `export.rs` | the other way: rows as lines that a load reads back |
//! | `typed.rs`, `cell.rs`, `member.rs`, `defaults.rs` | converts rows for a table with a schema; one cell; one JSON member; fetches defaults |
//! | `constrained.rs` | finds the lines that violate a constraint, and writes parents first |
//! | `limits.rs` | the bounds of those two steps |
//! | `wide.rs` | parses and writes the lines for a wide table |

mod account;
mod cell;
mod chunk;
mod constrained;
mod csv;
mod defaults;
mod dialect;
mod document;
mod existing;
pub mod export;
mod exported;
mod headerless;
mod input;
mod json;
mod layout;
mod limits;
mod line;
mod member;
mod oddity;
mod patient;
mod records;
mod row;
mod shape;
#[cfg(test)]
mod tests;
mod tsv;
mod typed;
pub mod wide;

pub use account::{Account, progress};
pub use chunk::Loaded;
pub use input::{Source, json_lines, open};
pub use json::Object;
pub use patient::Destination;
pub use shape::Shape;

use crate::cli::Load;
use crate::operations::cells::refuse;
use crate::operations::load::LoadReport;
use crate::operations::schema::Typed;
use crate::operations::table::refuse_bucket;
use anyhow::Context as _;
use bytes::Bytes;
use chunk::Chunk;
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    Action, Cause, Client, Condition, Error, Hlc, Outcome, Reason, Shape as Meaning, Value, WriteOptions,
};
use ebla_proto::clock::{wall_ms, whole_ms};
use ebla_proto::definition::definitions;
use ebla_sql::LoadTarget;
use ebla_wide::WideClient as _;
use existing::Table;
use futures::stream::{FuturesUnordered, StreamExt as _};
use patient::Ended;
use row::LoadedRow;
use shape::ReadAs;
use std::collections::HashSet;
use std::io;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;

/// Chunks that are written at once; with a chunk's bound, at most some ten MiB.
const CHUNKS_IN_FLIGHT: usize = 16;

/// Chunks that are read ahead.
const CHUNKS_AHEAD: usize = 4;

/// How often a chunk is written while other writers take its keys.
const TRIES: usize = 10;

/// Loads the body of a request. Returns the report, and why the load ended early, if it did.
pub async fn load_body(
    client: Client,
    args: Load,
    body: Source,
) -> anyhow::Result<(LoadReport, anyhow::Result<()>)> {
    let shape = Shape::new(&args)?;
    let (account, result) = load(client, args, shape, body, Account::unseen(), false).await?;
    Ok((account.report(), result))
}

/// Loads a file. Gives the account of its lines, also when the load ended early, and then the reason.
/// `waits` is that of [`Destination`].
pub async fn load(
    client: Client,
    args: Load,
    shape: Shape,
    file: Source,
    mut account: Account,
    waits: bool,
) -> anyhow::Result<(Account, anyhow::Result<()>)> {
    account.replaces = args.replace;
    // Asked first, so that a missing table is an error even of an empty file.
    let result = if is_wide(&client, &args.table).await? {
        wide::check(&args, &shape)?;
        refuse("--ttl", args.ttl.is_some())?;
        wide::load(Some(&client.wide(&args.table)), file, &mut account).await
    } else {
        if let Some(level) = args.ack.ack {
            client.check_ack(&args.table, level).await?;
        }
        let schema = Typed::cached(&client, &args.table).await?.0;
        let target = LoadTarget::open(&client, &args.table).await?.map(Arc::new);
        let (read_as, chunks) =
            read(shape.of_table(schema.clone()).with_target(target.clone()), file).await?;
        account.begin(read_as);
        let options = WriteOptions { ack: args.ack.ack };
        let is_crdt = client.shape(&args.table).await?.is_crdt();
        let table = client.internal().cached_table(&args.table).await?;
        let ttl_ms = args.ttl.map(whole_ms).or_else(|| definitions(&table).ttl_ms());
        let clock = if ttl_ms.is_some() { Some(Clock::of(&client, &args.table).await) } else { None };
        let to = Destination { client, table: args.table, options, waits };
        let to = Table { to, schema, is_crdt, replaces: args.replace };
        let mut loading = Loading { account: &mut account, clock, ttl_ms };
        match target.as_deref().filter(|target| target.has_constraints()) {
            Some(target) if target.refers_to_itself() => loading.run_sorted(&to, target, chunks).await,
            constrained => loading.run(&to, constrained, chunks).await,
        }
    };
    if result.is_ok() {
        account.note_if_empty();
    }
    account.is_cut_short = result.is_err();
    account.close();
    let loaded = account.rows;
    let advice = if account.has_new_rows {
        "delete them before you load the file again"
    } else {
        "it is safe to load the file again"
    };
    let result =
        result.with_context(|| format!("the load ended early, {loaded} rows were written; {advice}"));
    Ok((account, result))
}

/// Whether a table is wide. The error names the right command for a table whose rows have no keys.
pub async fn is_wide(client: &Client, table: &str) -> anyhow::Result<bool> {
    let (shape, command) = match client.shape(table).await? {
        Meaning::Rows | Meaning::Crdt { .. } => return Ok(false),
        Meaning::Dialect => {
            refuse_bucket(client, table).await?;
            return Ok(true);
        }
        Meaning::Log { .. } => ("log", format!("ebla log load {table} FILE")),
        Meaning::Series { .. } => ("series", format!("ebla series write {table} --file FILE")),
    };
    let hint = format!("table {table:?} has the shape {shape}, and its rows have no keys: use `{command}`");
    Err(Error::new(Reason::WrongShape, hint).into())
}

/// The parts of a file, as they are read.
pub type Chunks = mpsc::Receiver<io::Result<Chunk>>;

/// Begins to read a file, on a thread of its own.
pub async fn read(shape: Shape, file: Source) -> anyhow::Result<(ReadAs, Chunks)> {
    let (read_as, lines) = tokio::task::spawn_blocking(move || shape.open(file)).await??;
    let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
    let runtime = tokio::runtime::Handle::current();
    // The input functions of SQL recurse into nested values.
    std::thread::Builder::new().name("load".to_owned()).stack_size(ebla_sql::limits::STACK_BYTES).spawn(
        move || {
            let _context = runtime.enter();
            chunk::read_all(lines, &sender);
        },
    )?;
    Ok((read_as, chunks))
}

/// The error of a chunk. One of the cluster concerns a default.
fn unreadable(error: io::Error) -> anyhow::Error {
    match error.downcast::<Error>() {
        Ok(error) => error.into(),
        Err(error) => anyhow::Error::new(error).context("cannot read the rest of the file"),
    }
}

/// A load under way.
struct Loading<'a> {
    account: &'a mut Account,
    /// Read when the first row with an expiry comes.
    clock: Option<Clock>,
    /// The time to live of rows without an expiry.
    ttl_ms: Option<u64>,
}

/// The time of the cluster. Servers count a time to live by it, and the clock of this machine may differ.
#[derive(Clone, Copy)]
struct Clock {
    read_at: Instant,
    ms: u64,
}

impl Clock {
    /// Falls back on the clock of this machine: a `crdt` table takes writes without its leader.
    async fn of(client: &Client, table: &str) -> Self {
        let ms = client.now(table).await.map_or_else(|_| wall_ms(), Hlc::ms);
        Self { read_at: Instant::now(), ms }
    }

    fn now_ms(self) -> u64 {
        self.ms + whole_ms(self.read_at.elapsed())
    }
}

/// How the rows of a chunk ended.
struct Written {
    rows: Vec<Loaded>,
    /// Row by row.
    ends: Vec<End>,
    /// Their keys and unique values.
    keys: Vec<Bytes>,
}

/// How one row ended.
#[derive(Clone)]
enum End {
    Loaded,
    Rejected(String),
    /// Rejected by a foreign key.
    Orphaned(String),
    /// Not written yet.
    Skipped,
    /// The outcome is unknown, or nothing more can be written.
    Failed(Error),
}

impl End {
    fn is_loaded(&self) -> bool {
        match self {
            Self::Loaded => true,
            Self::Rejected(_) | Self::Orphaned(_) | Self::Skipped | Self::Failed(_) => false,
        }
    }
}

impl Loading<'_> {
    /// Counts the lines of a chunk, and gives its rows the time to live of the load.
    fn admit(&mut self, chunk: &mut Chunk) {
        self.account.read(chunk);
        if let Some((clock, ttl_ms)) = self.clock.zip(self.ttl_ms) {
            let expires_ms = clock.now_ms().saturating_add(ttl_ms);
            chunk.rows.iter_mut().for_each(|at| _ = at.row.expires_ms.get_or_insert(expires_ms));
        }
    }

    async fn run(
        &mut self,
        table: &Table,
        constrained: Option<&LoadTarget>,
        mut chunks: Chunks,
    ) -> anyhow::Result<()> {
        let mut writes = FuturesUnordered::new();
        let mut keys: HashSet<Bytes> = HashSet::new();
        let mut result = Ok(());
        while result.is_ok() {
            // Writes proceed while a pipe is silent. Otherwise their deadlines would pass.
            let chunk = tokio::select! {
                chunk = chunks.recv() => chunk,
                Some(written) = writes.next() => {
                    result = self.settle(written, &mut keys);
                    continue;
                }
            };
            let mut chunk = match chunk {
                None => break,
                Some(Ok(chunk)) => chunk,
                Some(Err(error)) => {
                    result = Err(unreadable(error));
                    break;
                }
            };
            self.admit(&mut chunk);
            let own: Vec<Bytes> = match constrained {
                Some(target) => {
                    chunk.rows.iter().flat_map(|at| constrained::links(target, &at.row).own).collect()
                }
                None => chunk.rows.iter().map(|at| at.row.key.clone()).collect(),
            };
            let is_free = |keys: &HashSet<Bytes>| own.iter().all(|key| !keys.contains(key));
            while writes.len() >= CHUNKS_IN_FLIGHT || !is_free(&keys) {
                let Some(written) = writes.next().await else { break };
                result = result.and(self.settle(written, &mut keys));
            }
            if result.is_err() {
                break;
            }
            keys.extend(own.iter().cloned());
            if self.clock.is_none() && chunk.rows.iter().any(|at| at.row.expires_ms.is_some()) {
                // Writes in flight must not wait for the clock.
                while let Some(written) = writes.next().await {
                    result = result.and(self.settle(written, &mut keys));
                }
                self.clock = Some(Clock::of(&table.to.client, &table.to.table).await);
            }
            let (clock, rows) = (self.clock, chunk.rows);
            let may_be_refused = constrained.is_some() || rows.iter().any(|at| at.row.is_new);
            writes.push(async move {
                let ends = if may_be_refused {
                    let units: Vec<_> = (0..rows.len()).map(|place| vec![place]).collect();
                    constrained::write(table, &rows, &units).await
                } else if table.replaces {
                    replace(&table.to, clock, &rows).await
                } else {
                    insert(table, clock, &rows).await
                };
                Written { rows, ends, keys: own }
            });
        }
        // Whatever happened, what is in flight is accounted for.
        while let Some(written) = writes.next().await {
            result = result.and(self.settle(written, &mut keys));
        }
        result
    }

    /// Books a written chunk; the first row that failed ends the load.
    fn settle(&mut self, written: Written, keys: &mut HashSet<Bytes>) -> anyhow::Result<()> {
        let mut result = Ok(());
        for key in &written.keys {
            keys.remove(key);
        }
        for (row, end) in written.rows.into_iter().zip(written.ends) {
            match end {
                End::Loaded => self.account.take(row.row.bytes()),
                End::Rejected(why) | End::Orphaned(why) => self.account.reject(row.line, &why),
                End::Failed(error) if result.is_ok() => {
                    result =
                        Err(anyhow::Error::new(error)
                            .context(format!("line {} could not be written", row.line)));
                }
                End::Failed(_) | End::Skipped => {}
            }
        }
        self.account.show();
        result
    }
}

/// Writes the rows whose keys are free.
async fn insert(table: &Table, clock: Option<Clock>, rows: &[Loaded]) -> Vec<End> {
    let (mut ends, mut left) = (vec![End::Skipped; rows.len()], Vec::from_iter(0..rows.len()));
    let make = |place: usize| action(&rows[place].row, clock.map_or_else(wall_ms, Clock::now_ms));
    let condition = (!table.is_crdt).then_some(Condition::Absent);
    for tried in 0..TRIES {
        if tried > 0 || table.is_crdt {
            left = table.compare(rows, left, &mut ends).await;
        }
        let ended = table.to.write_if(condition.clone(), left, make).await;
        let is_taken =
            |ended: &&Ended| ended.1.as_ref().is_err_and(|it| it.reason() == Reason::ConditionFailed);
        left = ended.iter().filter(is_taken).flat_map(|(places, _)| places).copied().collect();
        note_ends(ended, &mut ends);
    }
    ends
}

/// Writes all rows.
async fn replace(to: &Destination, clock: Option<Clock>, rows: &[Loaded]) -> Vec<End> {
    let mut ends = vec![End::Loaded; rows.len()];
    // What a counter held before does not count: loading a file again is safe.
    let is_counter = |place: &usize| matches!(rows[*place].row.value, Value::Counter(_));
    let counters = (0..rows.len()).filter(is_counter).collect();
    note_ends(to.write(counters, |place| delete(&rows[place].row)).await, &mut ends);
    let places = (0..rows.len()).filter(|place| ends[*place].is_loaded()).collect();
    let make = |place: usize| action(&rows[place].row, clock.map_or_else(wall_ms, Clock::now_ms));
    note_ends(to.write(places, make).await, &mut ends);
    ends
}

/// What makes a row of a table that it is not in; one whose time is over goes.
fn action(row: &LoadedRow, now_ms: u64) -> Action {
    let (key, ttl_ms) = (row.key.clone(), row.expires_ms.map(|ms| ms.saturating_sub(now_ms)));
    match (&row.value, row.expires_ms) {
        (_, Some(expires_ms)) if expires_ms <= now_ms => delete(row),
        (Value::Counter(count), _) => Action::Add { key, delta: *count, ttl_ms },
        (Value::Bytes(value), _) => Action::Set { key, value: value.clone(), ttl_ms },
    }
}

fn delete(row: &LoadedRow) -> Action {
    Action::Delete { key: row.key.clone(), cause: Cause::Deleted }
}

/// Notes how each row ended.
fn note_ends(ended: Vec<Ended>, ends: &mut [End]) {
    for (places, result) in ended {
        let end = end_of(result);
        for place in places {
            ends[place] = end.clone();
        }
    }
}

fn end_of(result: Result<Outcome, Error>) -> End {
    match result {
        Ok(Outcome::Committed(_)) => End::Loaded,
        Ok(Outcome::Reverted) => End::Rejected("the write was undone".to_owned()),
        Ok(unknown @ Outcome::Unknown(_)) => unknown.committed().map_or_else(End::Failed, |_| End::Loaded),
        Err(error) if error.reason() == Reason::BadRequest => End::Rejected(error.message().to_owned()),
        Err(error) => End::Failed(error),
    }
}
