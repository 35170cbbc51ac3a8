//! The row locks of a transaction. They can be lost, so its commit validates the versions that it has locked (x17).
//!
//! A session keeps its advisory locks in a second [`Locks`], because they have other rights and lifetimes. Both have one owner.

pub(crate) use crate::parse::locking::Wait;

use super::memory::WriteMemory;
use crate::error::{Result, unsupported};
use crate::run::read::wire_row;
use bytes::Bytes;
use ebla_client::v1::span_check::Test;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Client, Error, Hlc, LockOwner, LockWait, Locked, ReadSet, Reason, RowLocks};
use ebla_kernel::key::is_entry;
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::limits::{CHECKS_BYTES_MAX, CHECKS_MAX, SPAN_FRAMING_BYTES};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::Instant;

/// The latest timestamp that a session has seen. No later snapshot is below it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clock(Arc<AtomicU64>);

impl Clock {
    /// Returns the latest one.
    pub(crate) fn observe(&self, ts: Hlc) -> Hlc {
        Hlc(self.0.fetch_max(ts.0, Relaxed)).max(ts)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) table: &'a str,
    pub(crate) keys: &'a [Bytes],
    pub(crate) mode: LockMode,
    pub(crate) wait: Wait,
    /// [`Wait::Skip`] locks at most so many.
    pub(crate) limit: usize,
    /// Whether a `FOR` clause asks, and not a write.
    pub(crate) is_explicit: bool,
    /// Lends its rights to the caller.
    pub(crate) delegate: Option<&'a Client>,
}

pub(crate) struct Granted {
    /// Among the keys of the request.
    pub(crate) place: usize,
    pub(crate) key: Bytes,
    /// The committed one, without its expiry.
    pub(crate) row: Option<v1::Row>,
    /// Whether the transaction did not have this lock yet.
    pub(crate) is_new: bool,
}

/// Whether a refusal says that the cluster or the table has no transactions.
pub(crate) fn lacks_transactions(error: &Error) -> bool {
    matches!(error.reason(), Reason::NotFinalized | Reason::WrongShape) && error.is_definite()
}

#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<Held>);

#[derive(Debug, Default)]
pub(crate) struct Held {
    pub(crate) owner: Option<RowLocks>,
    rows: BTreeMap<(String, LockMode), BTreeMap<Bytes, Lock>>,
    /// Each with the statement that locked it, and after `LOCK` with the timestamp of that.
    whole_tables: BTreeMap<String, (u64, Option<Hlc>)>,
    /// No later statement has a lock.
    last_statement: u64,
}

/// When a row was first locked, and its version then.
#[derive(Debug)]
struct Lock {
    statement: u64,
    ts: Hlc,
    version: Option<Hlc>,
    is_explicit: bool,
}

impl Locks {
    pub(crate) fn are_held(&self) -> bool {
        self.0.try_lock().ok().is_none_or(|held| held.owner.is_some())
    }

    /// Releases the locks of later statements. Statements count from 1.
    pub(crate) async fn release_after(&self, statement: u64) {
        if statement == 0 {
            self.abandon().await;
        }
        let Held { owner, rows, whole_tables, last_statement } = &mut *self.0.lock().await;
        if *last_statement <= statement {
            return;
        }
        for ((table, mode), locks) in rows {
            let released = locks.extract_if(.., |_, lock| lock.statement > statement);
            let spans = released.map(|(key, _)| KeyRange::only(&key)).collect();
            if let Some(owner) = owner {
                owner.unlock(table, spans, *mode).await;
            }
        }
        let released: Vec<_> =
            whole_tables.extract_if(.., |_, (locked_by, _)| *locked_by > statement).collect();
        for (table, _) in released {
            if let Some(owner) = owner {
                owner.unlock(&table, vec![KeyRange::all()], LockMode::Update).await;
            }
        }
        *last_statement = statement;
    }

    /// Releases all locks, and keeps the versions for the commit.
    pub(crate) async fn abandon(&self) {
        if let Some(owner) = self.0.lock().await.owner.take() {
            owner.release().await;
        }
    }

    pub(crate) async fn unlock(&self, table: &str, mode: LockMode, keys: Vec<Bytes>) {
        let Held { owner: Some(owner), rows, .. } = &mut *self.0.lock().await else { return };
        let locks = rows.entry((table.to_owned(), mode)).or_default();
        let spans = keys.iter().filter_map(|key| locks.remove(key).map(|_| KeyRange::only(key))).collect();
        owner.unlock(table, spans, mode).await;
    }

    pub(crate) async fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock().await
    }

    pub(crate) async fn take(&self) -> Held {
        std::mem::take(&mut *self.0.lock().await)
    }
}

impl Held {
    /// The tables in which it has locks.
    pub(crate) fn tables(&self) -> BTreeSet<&String> {
        self.rows.iter().filter(|(_, locks)| !locks.is_empty()).map(|((table, _), _)| table).collect()
    }

    pub(crate) fn count(&self, table: &str, mode: LockMode) -> usize {
        self.rows.get(&(table.to_owned(), mode)).map_or(0, BTreeMap::len)
    }

    pub(crate) async fn unlock_table(&mut self, name: &str) {
        self.rows.retain(|(table, _), _| table != name);
        self.whole_tables.remove(name);
        if let Some(owner) = &mut self.owner {
            owner.unlock_table(name).await;
        }
    }

    /// Leaves the rows that only writes have locked out of the validation.
    pub(crate) fn retain_explicit(&mut self) {
        self.rows.values_mut().for_each(|locks| locks.retain(|_, lock| lock.is_explicit));
    }

    /// The parts of a commit that validate `reads` and the locked rows, except versions that a change expects anyway.
    pub(crate) async fn validation(
        &self,
        client: &Client,
        mut reads: ReadSet,
        is_expected: impl Fn(&str, &[u8], Hlc) -> bool,
    ) -> Result<Vec<v1::CommitPart>> {
        for (table, ts) in self.whole_tables.iter().filter_map(|(table, (_, ts))| Some((table, (*ts)?))) {
            reads.note_range(client, table, KeyRange::all(), ts).await?;
        }
        let (mut parts, mut validated) = (reads.clone().into_parts(client).await, Vec::new());
        for ((table, mode), locks) in &self.rows {
            let mut part = v1::CommitPart { table: table.clone(), ..Default::default() };
            // The coordinator validates what constraints have locked.
            for (key, lock) in locks
                .iter()
                .filter(|(key, lock)| lock.is_explicit || *mode != LockMode::KeyShare && !is_entry(key))
            {
                let Some(version) = lock.version.filter(|it| !is_expected(table, key, *it)) else { continue };
                let test =
                    if *mode == LockMode::KeyShare { Test::Exists(true) } else { Test::IfTs(version.0) };
                let span = Some(v1::Span { key: key.clone(), to: None });
                part.reads.push(v1::SpanCheck { span, test: Some(test) });
                validated.push((table, key, lock.ts));
            }
            parts.extend(Some(part).filter(|part| !part.reads.is_empty()));
        }
        if fit_one_commit(&parts) {
            return Ok(parts);
        }
        // A read set joins ranges. No failover loses a version that a lock has returned, so the current epoch will do.
        for (table, key, ts) in validated {
            reads.note_range(client, table, KeyRange::only(key), ts).await?;
        }
        Ok(reads.into_parts(client).await)
    }
}

fn fit_one_commit(parts: &[v1::CommitPart]) -> bool {
    let spans = parts.iter().flat_map(|part| &part.reads).flat_map(|read| &read.span);
    let bytes = |v1::Span { key, to }: &v1::Span| {
        SPAN_FRAMING_BYTES + key.len() + to.as_ref().map_or(key.len() + 1, Bytes::len)
    };
    spans.clone().count() <= CHECKS_MAX && spans.map(bytes).sum::<usize>() <= CHECKS_BYTES_MAX
}

/// Takes locks for one statement.
#[derive(Clone)]
pub(crate) struct Locker {
    /// That of all locks of its session.
    pub(crate) owner: LockOwner,
    pub(crate) locks: Arc<Locks>,
    pub(crate) memory: WriteMemory,
    /// Its number in the transaction.
    pub(crate) statement: u64,
    /// Set while it waits.
    pub(crate) idle: watch::Sender<bool>,
    pub(crate) clock: Clock,
    /// How long it waits for a lock; none for no limit.
    pub(crate) timeout: Option<Duration>,
}

impl Locker {
    fn until_timeout(&self) -> LockWait {
        LockWait::Until(self.timeout.map(|timeout| Instant::now() + timeout))
    }

    /// Every row, table and advisory lock is granted here. None if the table [`lacks_transactions`].
    async fn acquire(
        &self,
        (client, delegate): (&Client, Option<&Client>),
        (table, spans, mode): (&str, Vec<KeyRange>, LockMode),
        wait: LockWait,
    ) -> Result<Option<(MutexGuard<'_, Held>, Locked)>> {
        let mut held = self.locks.held().await;
        let owner = held.owner.get_or_insert_with(|| self.owner.row_locks(client));
        self.idle.send_replace(true);
        let locked = owner.lock_as(delegate, table, spans, mode, wait).await;
        self.idle.send_replace(false);
        let locked = match locked {
            Err(error) if lacks_transactions(&error) => return Ok(None),
            locked => locked?,
        };
        self.clock.observe(locked.ts);
        held.last_statement = self.statement;
        Ok(Some((held, locked)))
    }

    /// None if the table [`lacks_transactions`]. A caller that may not read the rows gets an empty list.
    pub(crate) async fn lock(
        &self,
        client: &Client,
        Request { table, keys, mode, wait, limit, is_explicit, delegate }: Request<'_>,
    ) -> Result<Option<Vec<Granted>>> {
        if keys.is_empty() {
            return Ok(Some(Vec::new()));
        }
        // A join repeats keys. Repetitions count only for the limit.
        let mut seen = HashSet::new();
        let asked: Vec<_> = keys.iter().filter(|key| wait == Wait::Skip || seen.insert(*key)).collect();
        let wait = match wait {
            Wait::Block => self.until_timeout(),
            Wait::Skip => LockWait::Skip(limit),
            Wait::Fail => LockWait::Never,
        };
        let spans = asked.iter().map(|key| KeyRange::only(key)).collect();
        let Some((mut held, locked)) = self.acquire((client, delegate), (table, spans, mode), wait).await?
        else {
            return Ok(None);
        };
        let locks = held.rows.entry((table.to_owned(), mode)).or_default();
        let rows: HashMap<_, _> = locked.granted.iter().map(|place| asked[*place]).zip(locked.rows).collect();
        let granted = keys.iter().enumerate().filter_map(|(place, key)| {
            let row = rows.get(key)?.clone().map(|cell| wire_row(key.clone(), cell.value, cell.ts, None));
            let (version, is_new) = (row.as_ref().map(|row| Hlc(row.ts)), !locks.contains_key(key));
            let lock = Lock { statement: self.statement, ts: locked.ts, version, is_explicit };
            locks.entry(key.clone()).or_insert(lock).is_explicit |= is_explicit;
            Some(Granted { place, key: key.clone(), row, is_new })
        });
        Ok(Some(granted.take(limit).collect()))
    }

    /// Locks all keys of a table. Its commit validates nothing of them.
    pub(crate) async fn lock_table(&self, client: &Client, table: &str) -> Result<()> {
        let all = (table, vec![KeyRange::all()], LockMode::Update);
        if let Some((mut held, _)) = self.acquire((client, None), all, self.until_timeout()).await? {
            held.whole_tables.entry(table.to_owned()).or_insert((self.statement, None));
        }
        Ok(())
    }

    /// The same for `LOCK`. A commit with writes fails if another transaction has written the table since.
    pub(crate) async fn lock_table_explicitly(&self, client: &Client, table: &str) -> Result<()> {
        self.lock_table(client, table).await?;
        let (now, mut held) = (client.now(table).await?, self.locks.held().await);
        let (_, since) = held
            .whole_tables
            .get_mut(table)
            .ok_or_else(|| unsupported("LOCK of a table without transactions"))?;
        since.get_or_insert(self.clock.observe(now));
        Ok(())
    }
}
