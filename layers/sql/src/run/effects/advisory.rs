//! Advisory locks are row locks in a system table that has no rows. The worker takes them with its own rights.

use super::{Actor, Backend};
use crate::error::{Result, failure, unsupported};
use crate::parse::locking::Wait;
use crate::run::databases::check_right;
use crate::run::engine::Engine;
use crate::run::system_tables::create_system_table;
use crate::run::transaction::locks::{Locks, Request};
use bytes::Bytes;
use ebla_client::Reason;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::meta::{DEFAULT_DATABASE, LOCKS_TABLE};
use ebla_kernel::transaction::limits::{LOCK_RENEW_MS, LOCKED_SPANS_MAX};
use ebla_pgtypes::effects::AdvisoryLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Held {
    locks: Arc<Locks>,
    /// Begins its keys. Empty in the default database.
    pub(super) database: String,
    /// Whether its token is known to have a right in that database. Any token may log in to the default one.
    pub(super) has_right: bool,
    /// How often the session has taken each, and the number of the last [`crate::run::effects::Mark`] before the first time.
    pub(super) counts: BTreeMap<AdvisoryLock, (u64, u64)>,
    /// Those that the current statement has taken or released.
    pub(super) of_statement: BTreeMap<AdvisoryLock, Replay>,
}

#[derive(Debug)]
pub(super) struct Replay {
    count_before: u64,
    /// Those of earlier runs of the statement. They cannot be taken back, so the next run skips as many.
    unlocks: u64,
}

/// The numbers in the key of a [`Held::row_lock`], such as `(1, None)` or `(1, Some(2))`.
pub(crate) fn key_of(row_key: &[u8]) -> (i64, Option<i64>) {
    let text = String::from_utf8_lossy(row_key);
    let (first, second) = text.rsplit_once(", ").unwrap_or_default();
    let number = |text: &str| text.trim_end_matches(')').rsplit('(').next()?.parse::<i64>().ok();
    (number(first).unwrap_or_default(), number(second))
}

impl Backend {
    /// Ends once a leader denies a session-level lock. No statement may follow whose commit would notice that.
    pub(crate) async fn lost_session_lock(&self, engine: &Engine) {
        loop {
            let proofs = self.session_proofs().await;
            if proofs.is_empty() {
                self.has_locked.notified().await;
            } else if let Ok(client) = Box::pin(engine.feeds.client()).await
                && client.internal().prove(proofs.clone()).await.is_err_and(|error| error.reason() == Reason::Conflict)
                // The session may have released one meanwhile.
                && self.session_proofs().await == proofs
            {
                return;
            }
            tokio::time::sleep(Duration::from_millis(LOCK_RENEW_MS)).await;
        }
    }

    async fn session_proofs(&self) -> Vec<v1::CommitPart> {
        let held = self.advisory.lock().await;
        let of_session: BTreeSet<_> = held
            .counts
            .keys()
            .filter(|lock| !lock.ends_with_transaction)
            .map(|lock| held.row_lock(lock))
            .collect();
        let rows = held.locks.held().await;
        let Some(owner) = &rows.owner else { return Vec::new() };
        owner.internal().proofs(|_, span, mode| of_session.contains(&(vec![span.start().clone()], mode)))
    }
}

impl Held {
    pub(super) fn of(locks: Arc<Locks>) -> Self {
        Self { locks, ..Self::default() }
    }

    fn row_lock(&self, lock: &AdvisoryLock) -> (Vec<Bytes>, LockMode) {
        let mode = if lock.is_shared { LockMode::Share } else { LockMode::Update };
        (vec![format!("{}{:?}", self.database, lock.key).into()], mode)
    }

    fn note_use(&mut self, lock: AdvisoryLock) {
        let count_before = self.counts.get(&lock).map_or(0, |(count, _)| *count);
        self.of_statement.entry(lock).or_insert(Replay { count_before, unlocks: 0 });
    }

    /// Prepares another run of the statement that began at this mark.
    pub(super) async fn rewind(&mut self, start: u64) {
        self.release(|_, mark| mark >= start).await;
        for (lock, Replay { count_before, unlocks }) in &mut self.of_statement {
            *unlocks = *count_before;
            if let Some((count, _)) = self.counts.get_mut(lock) {
                *count = u64::min(*count, *count_before);
                *unlocks -= *count;
            }
        }
    }

    /// False if it is not held.
    pub(super) async fn unlock(&mut self, lock: &AdvisoryLock) -> bool {
        if let Some(replay) = self.of_statement.get_mut(lock).filter(|it| it.unlocks > 0) {
            replay.unlocks -= 1;
            return true;
        }
        if self.counts.contains_key(lock) {
            self.note_use(*lock);
        }
        match self.counts.get_mut(lock) {
            None => return false,
            Some((1, _)) => self.release(|held, _| held == *lock).await,
            Some((count, _)) => *count -= 1,
        }
        true
    }

    /// Releases the locks that pass a test, which also gets the number of their mark.
    pub(super) async fn release(&mut self, ends: impl Fn(AdvisoryLock, u64) -> bool) {
        let ended: Vec<_> =
            self.counts.iter().filter(|(it, (_, mark))| ends(**it, *mark)).map(|(it, _)| *it).collect();
        for lock in ended {
            self.counts.remove(&lock);
            let twin = AdvisoryLock { ends_with_transaction: !lock.ends_with_transaction, ..lock };
            if self.counts.is_empty() {
                Box::pin(self.locks.release_after(0)).await;
            } else if !self.counts.contains_key(&twin) {
                let (keys, mode) = self.row_lock(&lock);
                Box::pin(self.locks.unlock(LOCKS_TABLE, mode, keys)).await;
            }
        }
    }
}

impl Actor {
    /// False if another session holds it.
    pub(super) async fn lock(&self, lock: AdvisoryLock, wait: Wait) -> Result<bool> {
        let (client, mut held) = (self.engine.feeds.client().await?, self.backend.advisory.lock().await);
        if held.counts.len() >= LOCKED_SPANS_MAX {
            let hint = format!("a session has at most {LOCKED_SPANS_MAX} advisory locks: release some");
            return Err(failure(Reason::LimitReached, "54000", hint));
        }
        if !held.has_right {
            check_right(&self.reading.client, DEFAULT_DATABASE).await?;
            held.has_right = true;
        }
        create_system_table(client, LOCKS_TABLE, None).await?;
        let ((keys, mode), locker) = (held.row_lock(&lock), self.locker(Arc::clone(&held.locks)));
        let request = Request {
            table: LOCKS_TABLE,
            keys: &keys,
            mode,
            wait,
            limit: 1,
            is_explicit: true,
            delegate: None,
        };
        let granted = locker.lock(client, request, None).await?;
        let granted = granted.ok_or_else(|| unsupported("an advisory lock on a table without row locks"))?;
        if !granted.is_empty() {
            held.note_use(lock);
            held.counts.entry(lock).or_insert((0, self.backend.marks().last)).0 += 1;
            self.backend.has_locked.notify_one();
        }
        Ok(!granted.is_empty())
    }
}
