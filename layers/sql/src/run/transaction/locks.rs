//! The row locks of a transaction. They can be lost, so its commit validates the versions that it has locked (x17), and
//! proves that it has held them ever since (n13).
//!
//! A session keeps its advisory locks in a second [`Locks`], because they have other rights and lifetimes. Both have one owner.
//!
//! No writer registers with its table before it reads. Instead, its first lock in a table tells whether a table lock has
//! ended since the statement began, and the statement then runs again (n6).

pub(crate) use crate::parse::locking::Wait;

use super::draft::Draft;
use super::memory::WriteMemory;
use super::waits::Waits;
use crate::error::{Cause, Result, retry, unsupported};
use crate::limits::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::run::read::wire_row;
use bytes::Bytes;
use ebla_client::internal::{AsInternal as _, LockOwner, LockedTable};
use ebla_client::v1::span_check::Test;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Client, Error, Hlc, LockWait, Locked, ReadSet, Reason, RowLocks};
use ebla_kernel::key::{is_entry, successor};
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::meta::draft_of;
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

/// The start of an attempt of a statement that can run again.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    /// That of its first attempt.
    pub(crate) instant: Instant,
    /// The [`Clock`] of its session.
    pub(crate) seen: Hlc,
}

/// What a statement assumes of a table that other transactions can lock or alter.
#[derive(Clone, Copy, Default)]
pub(crate) struct Assumed {
    pub(crate) table_id: Option<u32>,
    /// Its own snapshot, if it has one.
    pub(crate) snapshot: Option<Hlc>,
}

impl Assumed {
    fn is_outdated(self, start: Start, locked: &Locked) -> bool {
        // Without a snapshot, the leader's clock dates the start. Timestamps have whole milliseconds.
        let elapsed_ms = start.instant.elapsed().as_millis() as u64 + 1;
        let began = self.snapshot.unwrap_or(Hlc::new(locked.ts.ms().saturating_sub(elapsed_ms), 0));
        let is_replaced =
            self.table_id.zip(locked.internal().table().id).is_some_and(|(bound, found)| bound != found);
        is_replaced || locked.internal().table().unlocked > began.max(start.seen)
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
    /// What its leader has said of the table.
    pub(crate) table: LockedTable,
}

/// Whether a refusal says that the table has no transactions.
pub(crate) fn lacks_transactions(error: &Error) -> bool {
    error.reason() == Reason::WrongShape && error.is_definite()
}

#[derive(Debug, Default)]
pub(crate) struct Locks(Mutex<Held>);

#[derive(Debug, Default)]
pub(crate) struct Held {
    pub(crate) owner: Option<RowLocks>,
    rows: BTreeMap<(String, LockMode), BTreeMap<Bytes, Lock>>,
    /// Each with the statement that locked it, and after `LOCK` with the timestamp of that.
    whole_tables: BTreeMap<String, (u64, Option<Hlc>)>,
    /// By table, the statement and the key of the lock that [`Locker::queue_for_table`] has taken.
    placeholders: BTreeMap<String, (u64, KeyRange)>,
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
        let Held { owner, rows, whole_tables, placeholders, last_statement } = &mut *self.0.lock().await;
        if let Some(owner) = owner.take_if(|_| statement == 0) {
            owner.release().await;
        }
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
        let released: Vec<_> =
            placeholders.extract_if(.., |_, (locked_by, _)| *locked_by > statement).collect();
        for (table, (_, span)) in released {
            if let Some(owner) = owner {
                owner.unlock(&table, vec![span], LockMode::KeyShare).await;
            }
        }
        *last_statement = statement;
    }

    /// Releases all locks, and keeps their versions and proofs for the commit.
    pub(crate) async fn abandon(&self) {
        if let Some(owner) = &mut self.0.lock().await.owner {
            owner.internal_mut().release_all().await;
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
        self.placeholders.remove(name);
        if let Some(owner) = &mut self.owner {
            owner.unlock_table(name).await;
        }
    }

    /// The parts of a commit that fail if a lock was lost. They leave out the locks that only make others queue: the
    /// commit itself enforces constraints, and the masters order definitions. A placeholder counts only if later statements
    /// may have `relied_on` it.
    pub(crate) fn proofs(&self, draft: &Draft, relied_on: impl Fn(&str) -> bool) -> Vec<v1::CommitPart> {
        let is_wanted = |table: &str, span: &KeyRange, mode: LockMode| {
            let is_placeholder = mode == LockMode::KeyShare
                && self.placeholders.get(table).is_some_and(|(_, own)| own == span);
            let is_for_definition = *span == KeyRange::all()
                && draft.has(table)
                && self.whole_tables.get(table).is_some_and(|(_, explicit)| explicit.is_none());
            let is_for_constraint = span.only_key().is_some_and(|key| is_entry(key));
            !(is_placeholder && !relied_on(table)
                || is_for_definition
                || is_for_constraint
                || draft_of(table).is_some())
        };
        self.owner.as_ref().map(|owner| owner.internal().proofs(is_wanted)).unwrap_or_default()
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
    pub(crate) waits: Arc<Waits>,
    pub(crate) locks: Arc<Locks>,
    /// The advisory locks of its session.
    pub(crate) advisory: Arc<Locks>,
    /// None if it cannot run again.
    pub(crate) start: Option<Start>,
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

    /// Every row, table and advisory lock is granted here. None if the table [`lacks_transactions`]. The flag says that
    /// what the statement has `assumed` is outdated.
    async fn acquire(
        &self,
        (client, delegate): (&Client, Option<&Client>),
        (table, spans, mode): (&str, Vec<KeyRange>, LockMode),
        (wait, assumed): (LockWait, Option<Assumed>),
    ) -> Result<Option<(MutexGuard<'_, Held>, Locked, bool)>> {
        let mut held = self.locks.held().await;
        let owner = held.owner.get_or_insert_with(|| self.owner.row_locks(client));
        // An earlier lock has kept table locks out.
        let (assumed, mut pause) =
            (assumed.filter(|_| !owner.internal().has_locks_in(table)), Duration::ZERO);
        self.idle.send_replace(true);
        let waiting = self.waits.begin();
        // The holder of a lease may have lost its table lock, and can need it again. So the wait holds no lock.
        let locked = loop {
            let locked = owner.internal_mut().lock_as(delegate, table, spans.clone(), mode, wait).await;
            let is_leased =
                assumed.is_some() && locked.as_ref().is_ok_and(|it| it.internal().table().is_leased);
            let (LockWait::Until(deadline), true) = (wait, is_leased) else { break locked };
            waiting.meet_lease(table, Some(mode));
            Box::pin(owner.unlock_table(table)).await;
            if pause == RETRY_PAUSE_MAX && deadline.is_some_and(|it| it <= Instant::now()) {
                let hint =
                    format!("at the timeout, another transaction still alters table {table:?}: try later");
                break Err(Error::new(Reason::Locked, hint));
            }
            pause = (2 * pause).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            tokio::time::sleep(pause).await;
        };
        self.idle.send_replace(false);
        let locked = match locked {
            Err(error) if lacks_transactions(&error) => return Ok(None),
            locked => locked?,
        };
        self.clock.observe(locked.ts);
        held.last_statement = self.statement;
        let is_outdated = assumed
            .zip(self.start)
            .is_some_and(|(assumed, start)| !pause.is_zero() || assumed.is_outdated(start, &locked));
        Ok(Some((held, locked, is_outdated)))
    }

    /// None if the table [`lacks_transactions`]. A caller that may not read the rows gets an empty list.
    pub(crate) async fn lock(
        &self,
        client: &Client,
        Request { table, keys, mode, wait, limit, is_explicit, delegate }: Request<'_>,
        assumed: Option<Assumed>,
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
        let Some((mut held, locked, is_outdated)) =
            self.acquire((client, delegate), (table, spans, mode), (wait, assumed)).await?
        else {
            return Ok(None);
        };
        let locks = held.rows.entry((table.to_owned(), mode)).or_default();
        let locked_table = locked.internal().table();
        let rows: HashMap<_, _> = locked.granted.iter().map(|place| asked[*place]).zip(locked.rows).collect();
        let granted = keys.iter().enumerate().filter_map(|(place, key)| {
            let row = rows.get(key)?.clone().map(|cell| wire_row(key.clone(), cell.value, cell.ts, None));
            let (version, is_new) = (row.as_ref().map(|row| Hlc(row.ts)), !locks.contains_key(key));
            let lock = Lock { statement: self.statement, ts: locked.ts, version, is_explicit };
            locks.entry(key.clone()).or_insert(lock).is_explicit |= is_explicit;
            Some(Granted { place, key: key.clone(), row, is_new, table: locked_table })
        });
        let granted = granted.take(limit).collect();
        if is_outdated { Err(retry(Cause::Altered)) } else { Ok(Some(granted)) }
    }

    /// Waits for the holder of a whole table, unless the transaction has a lock there. It locks the key behind `key`,
    /// which seldom has a row. A caller without the right to that key does not wait.
    pub(crate) async fn queue_for_table(
        &self,
        client: &Client,
        (table, key): (&str, &[u8]),
        assumed: Assumed,
    ) -> Result<()> {
        if self.locks.held().await.owner.as_ref().is_some_and(|owner| owner.internal().has_locks_in(table)) {
            return Ok(());
        }
        let span = KeyRange::only(&successor(&key[..key.len().min(KEY_BYTES_MAX - 1)]));
        let placeholder = (table, vec![span.clone()], LockMode::KeyShare);
        match self.acquire((client, None), placeholder, (self.until_timeout(), Some(assumed))).await {
            Ok(Some((mut held, _, is_outdated))) => {
                held.placeholders.insert(table.to_owned(), (self.statement, span));
                if is_outdated { Err(retry(Cause::Altered)) } else { Ok(()) }
            }
            Err(failure) if failure.error.reason() != Reason::PermissionDenied => Err(failure),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Locks all keys of a table, and gives its id if the leaders tell that. Its commit validates no row of them.
    pub(crate) async fn lock_table(&self, client: &Client, table: &str) -> Result<Option<u32>> {
        let all = (table, vec![KeyRange::all()], LockMode::Update);
        let acquired = self.acquire((client, None), all, (self.until_timeout(), None)).await?;
        let Some((mut held, locked, _)) = acquired else { return Ok(None) };
        held.whole_tables.entry(table.to_owned()).or_insert((self.statement, None));
        Ok(locked.internal().table().id)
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
