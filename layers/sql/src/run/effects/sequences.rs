//! Draws values from sequences. Each draw is a conditional write of the sequence's row, outside of the transaction.
//!
//! No value is cached, so values rise across workers, and `setval` takes effect at once. Concurrent inserts share a write.

use super::Actor;
use crate::catalog::record::surviving_failover;
use crate::catalog::rules::expressions::sequence_of;
use crate::catalog::rules::sequence::{KEY, Position, Sequence};
use crate::catalog::system::load::catalog;
use crate::catalog::table::Table;
use crate::error::{Result, bad_query, failed, refuse_if};
use crate::governor::lock;
use crate::limits::{FAST_TABLES_MAX, SEQUENCE_BLOCK};
use crate::run::Run;
use crate::run::system_tables::request;
use crate::run::transaction::locks::{Assumed, Wait};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Action, Batch, Client, Condition, Hlc, Outcome, Reason, v1};
use ebla_kernel::op::Op;
use ebla_kernel::transaction::limits::TRANSACTION_OPS_MAX;
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

/// What a session has drawn, by the name of each sequence.
#[derive(Debug, Default)]
pub(crate) struct Drawn {
    current: HashMap<String, i64>,
    /// The sequence of `lastval`, now and before the statement.
    last: String,
    last_before: String,
    of_statement: HashMap<String, Supply>,
    /// The sequences from which an earlier part of the statement has drawn for several rows, and whether `currval` has
    /// read them since. PostgreSQL would give each row of that part its own value.
    overtaken: HashMap<String, bool>,
}

/// The values of one sequence for a statement. A run that is repeated gets the same, and does not set them again.
#[derive(Debug, Default)]
struct Supply {
    values: Vec<i64>,
    used: usize,
    /// Those that the current part of the statement has drawn.
    used_by_part: usize,
    /// The writes that were made for one row.
    single_writes: usize,
    /// `currval` before the statement.
    before: Option<i64>,
    /// The calls of `setval`, each after so many values.
    resets: Vec<(usize, Position)>,
    /// Those that the current run has made.
    resets_used: usize,
}

impl Supply {
    /// Whether an earlier run has made this call. Another write would give out the values that others have drawn since.
    fn replays(&mut self, position: Position) -> bool {
        let next = self.resets.get(self.resets_used);
        let Some(&(used, _)) = next.filter(|(used, earlier)| *earlier == position && self.used <= *used)
        else {
            return false;
        };
        (self.used, self.resets_used) = (used, self.resets_used + 1);
        true
    }

    fn note_reset(&mut self, position: Position) {
        self.values.truncate(self.used);
        // A larger statement cannot run again.
        self.resets.truncate(self.resets_used.min(TRANSACTION_OPS_MAX));
        self.resets.push((self.used, position));
        (self.resets_used, self.single_writes) = (self.resets.len(), 0);
    }
}

impl Drawn {
    pub(super) fn begin_statement(&mut self) {
        self.of_statement.clear();
        self.overtaken.clear();
        self.last_before.clone_from(&self.last);
    }

    fn supply(&mut self, name: &str) -> &mut Supply {
        let new = || Supply { before: self.current.get(name).copied(), ..Supply::default() };
        self.of_statement.entry(name.to_owned()).or_insert_with(new)
    }

    pub(crate) fn end_part(&mut self) {
        for (name, supply) in &mut self.of_statement {
            self.overtaken
                .extend((std::mem::take(&mut supply.used_by_part) > 1).then(|| (name.clone(), false)));
        }
    }

    pub(super) fn rewind(&mut self) {
        self.overtaken.clear();
        self.last.clone_from(&self.last_before);
        for (name, supply) in &mut self.of_statement {
            (supply.used, supply.used_by_part, supply.resets_used) = (0, 0, 0);
            self.current.extend(supply.before.map(|value| (name.clone(), value)));
        }
    }
}

/// The draws of a worker for defaults, by the version of each sequence.
#[derive(Debug, Default)]
pub(crate) struct Queues(Mutex<HashMap<(u32, u64), Arc<Queue>>>);

#[derive(Debug, Default)]
struct Queue {
    /// The values that its callers wait for.
    wanted: AtomicUsize,
    state: tokio::sync::Mutex<Fetched>,
}

#[derive(Debug, Default)]
struct Fetched {
    values: VecDeque<i64>,
    /// The row as it was last written, which saves a read.
    row: Option<(Position, Hlc)>,
}

struct Waiting<'a>(&'a AtomicUsize, usize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

pub(crate) fn settings(table: &Table) -> Result<&Sequence> {
    let wrong = || bad_query("42809", format!("{:?} is not a sequence: name one", table.title()));
    table.rules.sequence.as_ref().ok_or_else(wrong)
}

/// The row of a sequence and its version. None if the table has changed.
pub(crate) async fn position(client: &Client, table: &Table) -> Result<Option<(Position, Hlc)>> {
    let row = client
        .internal()
        .forward_get(v1::GetRequest { table: table.name.clone(), key: KEY.clone(), ..Default::default() })
        .await?;
    if row.schema_version > table.schema_version() {
        return Ok(None);
    }
    let lost = |_| failed("55000", format!("sequence {:?} has lost its row: call setval", table.title()));
    Ok(Some((serde_json::from_slice(&row.value).map_err(lost)?, Hlc(row.ts))))
}

/// With [`Wait::Fail`], it gets `LOCKED` while a transaction alters the sequence. Otherwise it is a plain write.
async fn store(
    (client, wait): (&Client, Wait),
    table: &Table,
    position: Position,
    condition: Option<Condition>,
) -> Result<Outcome, ebla_client::Error> {
    let action = Action::Set { key: KEY, value: position.encode(), ttl_ms: None };
    if wait == Wait::Fail {
        return client
            .commit(v1::CommitRequest { nowait: true, ..request(&table.name, [Op { condition, action }]) })
            .await;
    }
    client.write(&table.name, Batch::new().op(condition, action), surviving_failover(table.record())).await
}

impl Queue {
    /// At least one value, and at most `count`. If the table has changed, it only updates the routes of `client`.
    async fn draw(&self, (client, wait): (&Client, Wait), table: &Table, count: usize) -> Result<Vec<i64>> {
        let (is_alone, waiting) = (self.wanted.fetch_add(count, Relaxed) == 0, Waiting(&self.wanted, count));
        let state = &mut *self.state.lock().await;
        // It stops waiting before the next caller counts. What a cancelled caller has left may precede a `setval`.
        let _waiting = waiting;
        state.values.retain(|_| !is_alone);
        while state.values.is_empty() {
            let known = state.row.take();
            let row = if known.is_some() { known } else { position(client, table).await? };
            let Some((position, ts)) = row else {
                client.internal().current_table(&table.name).await?;
                break;
            };
            let values: VecDeque<_> =
                settings(table)?.values(position).take(self.wanted.load(Relaxed)).collect();
            let position = match values.back() {
                Some(last) => Position { last_value: *last, is_called: true },
                None if known.is_some() => continue,
                None => {
                    let hint =
                        format!("sequence {:?} has reached its end: widen or restart it", table.title());
                    return Err(failed("2200H", hint));
                }
            };
            match store((client, wait), table, position, Some(Condition::TsIs(ts))).await {
                Ok(Outcome::Committed(committed)) => {
                    *state = Fetched { values, row: Some((position, committed.ts)) }
                }
                Err(error) if error.reason() != Reason::ConditionFailed => return Err(error.into()),
                // At worst, it has left a gap.
                Ok(Outcome::Reverted | Outcome::Unknown(_)) | Err(_) => {}
            }
        }
        Ok(state.values.drain(..count.min(state.values.len())).collect())
    }
}

/// Draws values without a worker, with the rights of `client`.
pub(crate) async fn draw_as(client: &Client, name: &str, count: usize) -> Result<Vec<i64>> {
    let mut values = Vec::new();
    while values.len() < count {
        let table = Table::of(client.internal().cached_table(name).await?)?;
        let drawn = Queue::default().draw((client, Wait::Block), &table, count - values.len()).await?;
        values.extend(drawn);
    }
    Ok(values)
}

fn owns(table: &Table, sequence: &Table) -> bool {
    sequence.rules.sequence.iter().flat_map(|it| &it.owner).any(|(owner, _)| owner == table.title())
}

impl Run {
    /// Lets its queries name the sequences that a table owns, and draw from them, as the defaults of an insert do.
    pub(crate) async fn lend_sequences(&mut self, inserted: &Arc<Table>) -> Result<()> {
        for default in inserted.rules.defaults.values() {
            let Some(name) = sequence_of(default) else { continue };
            lock(&self.reading.lent_sequences).insert(name.to_owned(), Arc::clone(inserted));
            if !self.is_listed(name).await?
                && let Ok(stored) = self.engine.feeds.client().await?.internal().cached_table(name).await
                && owns(inserted, &Table::of(Arc::clone(&stored))?)
            {
                let table = Some(Arc::unwrap_or_clone(stored));
                self.listed.get_or_insert_default().push(v1::TableSummary { table, ..Default::default() });
                self.catalog = catalog(None);
            }
        }
        Ok(())
    }
}

impl Actor {
    /// From the routes of `client` if possible, so without a master.
    async fn sequence(&self, client: &Client, name: &str) -> Result<Arc<Table>> {
        let draft = &self.reading.uncommitted.draft;
        if draft.has(draft.stored_name(name)) {
            return self.reading.decode(self.reading.stored(name).await?);
        }
        match self.engine.tables.get(client, name) {
            Some(table) => Ok(table),
            None => Table::of(client.internal().cached_table(name).await?).map(Arc::new),
        }
    }

    /// Some of `count` values. The default of the table that owns the sequence needs no right to it.
    async fn fetch(&self, name: &str, count: usize, inserted: Option<&Table>) -> Result<Vec<i64>> {
        self.reading.check_writable()?;
        let (mut client, mut queue) = (&self.reading.client, Arc::default());
        let lent = lock(&self.reading.lent_sequences).get(name).cloned();
        if let Some(inserted) = inserted.or(lent.as_deref()) {
            let own = self.engine.feeds.client().await?;
            let table = self.sequence(own, name).await?;
            if owns(inserted, &table) {
                let mut queues = lock(&self.engine.sequences.0);
                if queues.len() >= FAST_TABLES_MAX {
                    queues.clear();
                }
                (client, queue) =
                    (own, Arc::clone(queues.entry((table.record().id, table.schema_version())).or_default()));
            }
        }
        let table = self.sequence(client, name).await?;
        settings(&table)?;
        // Each caller waits outside of the queue, with its own timeout.
        match Queue::draw(&queue, (client, self.wait_of(&table)), &table, count).await {
            Err(failure) if failure.error.reason() == Reason::Locked => {
                self.queue_for(client, &table).await.map(|()| Vec::new())
            }
            values => values,
        }
    }

    /// A transaction that has altered a sequence must not wait for its own lock.
    fn wait_of(&self, sequence: &Table) -> Wait {
        if self.reading.uncommitted.draft.has(&sequence.name) { Wait::Block } else { Wait::Fail }
    }

    /// Waits for the transaction that alters a sequence.
    async fn queue_for(&self, client: &Client, sequence: &Table) -> Result<()> {
        let locker = self.locker(Arc::default());
        let queued =
            Box::pin(locker.queue_for_table(client, (&sequence.name, &KEY[..]), Assumed::default())).await;
        Box::pin(locker.locks.release_after(0)).await;
        queued
    }

    /// The next value, for a default of the table that is `inserted` into, or else for a call.
    /// One write fetches the values of all `rows` that are known to need one.
    pub(crate) async fn draw(&self, name: &str, rows: usize, inserted: Option<&Table>) -> Result<i64> {
        let drawn = &mut *self.backend.drawn.lock().await;
        let Supply { values, used, used_by_part, single_writes, .. } = drawn.supply(name);
        let count = if rows == 1 && *single_writes >= SEQUENCE_BLOCK { SEQUENCE_BLOCK } else { rows };
        while values.len() == *used {
            *single_writes += usize::from(rows == 1);
            values.extend(Box::pin(self.fetch(name, count, inserted)).await?);
        }
        // A larger statement cannot run again.
        let value = if *used < TRANSACTION_OPS_MAX { values[*used] } else { values.remove(*used) };
        *used = TRANSACTION_OPS_MAX.min(*used + 1);
        *used_by_part += 1;
        drawn.overtaken.remove(name);
        name.clone_into(&mut drawn.last);
        drawn.current.insert(name.to_owned(), value);
        Ok(value)
    }

    /// `currval`, or `lastval`.
    pub(super) async fn current_value(&self, name: Option<&str>) -> Result<i64> {
        let Drawn { current, last, overtaken, .. } = &mut *self.backend.drawn.lock().await;
        let name = name.unwrap_or(last);
        refuse_if(
            overtaken.get_mut(name).is_some_and(|was_read| std::mem::replace(was_read, true)),
            "RETURNING gives those values, but currval or lastval for each row of a write in WITH",
        )?;
        let value = current.get(name).copied();
        value.ok_or_else(|| failed("55000", "this session has drawn no such value yet: call nextval first"))
    }

    pub(super) async fn set_value(&self, name: &str, last_value: i64, is_called: bool) -> Result<()> {
        self.reading.check_writable()?;
        let (position, mut drawn) = (Position { last_value, is_called }, self.backend.drawn.lock().await);
        let supply = drawn.supply(name);
        if !supply.replays(position) {
            self.reset(name, position).await?;
            supply.note_reset(position);
        }
        supply.used_by_part = 0;
        drawn.overtaken.remove(name);
        drawn.current.extend(is_called.then(|| (name.to_owned(), last_value)));
        Ok(())
    }

    async fn reset(&self, name: &str, position: Position) -> Result<()> {
        let client = &self.reading.client;
        loop {
            let table = self.reading.decode(self.reading.stored(name).await?)?;
            settings(&table)?.check_bounds(position.last_value, "22003")?;
            match store((client, self.wait_of(&table)), &table, position, None).await {
                Err(error) if error.reason() == Reason::Locked => self.queue_for(client, &table).await?,
                stored => return Ok(stored?.committed().map(drop)?),
            }
        }
    }
}
