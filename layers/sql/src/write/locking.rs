//! How a write locks and reads the newest rows, and with whose rights.
//!
//! Constraints reach beyond a caller's prefix. So the worker lends its rights to lock entries, to lock rows
//! `FOR KEY SHARE`, and to read both. Of those the caller learns only that they exist. All else needs its own rights.

use crate::error::{Failure, Result, changed, failure};
use crate::limits::GETS_AT_ONCE;
use crate::run::Run;
use crate::run::read::{Reading, wire_row};
use crate::run::transaction::changes::{Change, Changes};
use crate::run::transaction::locks::{Locker, Request, Wait};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::{self, LockMode};
use ebla_client::{Client, Hlc, Reason};
use ebla_kernel::key::is_entry;
use ebla_kernel::meta::draft_of;
use ebla_kernel::transaction::limits::LOCKED_SPANS_MAX;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::HashMap;

/// The rows or entries that exist, by key.
pub(super) type Rows = HashMap<Bytes, v1::Row>;

/// The newest rows, below the changes of a transaction and of its statement.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) reading: &'a Reading,
    pub(super) locker: Option<&'a Locker>,
    pub(super) own: &'a Changes,
    /// Whether the worker lends its rights. The caller must first show its right to write the row that needs them.
    pub(super) may_delegate: bool,
}

#[derive(Default)]
pub(super) struct Locked {
    /// The row of each key, without its expiry. A key is missing if there are no row locks, or the caller may not read it.
    pub(super) rows: HashMap<Bytes, Option<v1::Row>>,
    /// The keys that the transaction did not hold before.
    pub(super) fresh: Vec<Bytes>,
}

pub(super) fn is_denied(failure: &Failure) -> bool {
    failure.error.reason() == Reason::PermissionDenied
}

pub(super) fn forbidden(table: &str) -> Failure {
    let hint = format!(
        "the statement reaches a row of table {table:?} that the token may not read and write: use another token"
    );
    failure(Reason::PermissionDenied, "42501", hint)
}

/// A server's refusal can name a key that only an entry has told.
pub(super) fn concealed(failure: Failure, table: &str) -> Failure {
    if is_denied(&failure) { forbidden(table) } else { failure }
}

impl<'a> View<'a> {
    /// For a statement that has no changes yet.
    pub(super) fn of(run: &'a Run) -> Self {
        let Run { reading, locker, .. } = run;
        Self { reading, locker: locker.as_ref(), own: &reading.uncommitted, may_delegate: true }
    }

    pub(super) fn change(self, table: &str, key: &[u8]) -> Option<&'a Change> {
        self.own.get(table, key).or_else(|| self.reading.uncommitted.get(table, key))
    }

    pub(super) async fn client(self) -> Result<Client> {
        let Reading { client, feeds, .. } = self.reading;
        let client = if self.may_delegate { Box::pin(feeds.client()).await? } else { client };
        Ok(client.internal().outwaiting_commits())
    }

    pub(super) async fn lock(self, table: &str, keys: Vec<Bytes>, mode: LockMode) -> Result<Locked> {
        self.acquire(table, keys, mode, Wait::Block).await
    }

    /// None if another transaction holds one of them.
    pub(super) async fn try_lock(
        self,
        table: &str,
        keys: Vec<Bytes>,
        mode: LockMode,
    ) -> Result<Option<Locked>> {
        match self.acquire(table, keys, mode, Wait::Fail).await {
            Err(why) if why.error.reason() == Reason::Locked => Ok(None),
            locked => locked.map(Some),
        }
    }

    /// Locks nothing if another transaction holds the key, or its table.
    pub(super) async fn lock_if_free(self, table: &str, key: Bytes, mode: LockMode) -> Result<Locked> {
        match self.acquire(table, vec![key], mode, Wait::Skip).await {
            Err(why) if why.error.reason() == Reason::Locked => Ok(Locked::default()),
            locked => locked,
        }
    }

    /// Fails unless the caller may write these keys.
    pub(super) async fn authorize(self, table: &str, keys: Vec<Bytes>) -> Result<()> {
        let locked = self.acquire(table, keys, LockMode::NoKeyUpdate, Wait::Skip).await?;
        self.unlock(table, locked.fresh, LockMode::NoKeyUpdate).await;
        Ok(())
    }

    async fn acquire(self, table: &str, mut keys: Vec<Bytes>, mode: LockMode, wait: Wait) -> Result<Locked> {
        let own =
            keys.iter().filter_map(|key| Some((key.clone(), self.change(table, key)?.written().cloned())));
        let mut locked = Locked { rows: own.collect(), ..Locked::default() };
        // The transaction holds what it has changed, but maybe not in the strongest mode.
        keys.retain(|key| mode == LockMode::Update || !locked.rows.contains_key(key));
        if keys.is_empty() {
            return Ok(locked);
        }
        let is_for_constraint = mode == LockMode::KeyShare || keys.iter().all(|key| is_entry(key));
        let request =
            Request { table, limit: keys.len(), keys: &keys, mode, wait, is_explicit: false, delegate: None };
        let mut granted = Box::pin(self.reading.lock(self.locker, request)).await;
        if let Some(locker) = self.locker.filter(|_| self.may_delegate && is_for_constraint)
            && granted.as_ref().map_or_else(is_denied, |it| it.as_ref().is_some_and(Vec::is_empty))
        {
            // No range may replace these locks, so their number needs a bound. The commit checks the rest.
            let held = locker.locks.held().await.count(table, mode);
            if held + keys.len() > LOCKED_SPANS_MAX {
                let rows = Box::pin(self.peek(table, keys.clone(), None)).await?;
                locked.rows.extend(keys.iter().map(|key| (key.clone(), rows.get(key).cloned())));
                return Ok(locked);
            }
            let worker = self.client().await?;
            let request = Request { delegate: Some(&worker), ..request };
            granted = Box::pin(self.reading.lock(self.locker, request)).await;
        }
        for lock in granted?.into_iter().flatten() {
            locked.fresh.extend(lock.is_new.then(|| lock.key.clone()));
            locked.rows.entry(lock.key).or_insert(lock.row);
        }
        Ok(locked)
    }

    pub(super) async fn unlock(self, table: &str, keys: Vec<Bytes>, mode: LockMode) {
        if let Some(locker) = self.locker.filter(|_| !keys.is_empty()) {
            Box::pin(locker.locks.unlock(table, mode, keys)).await;
        }
    }

    /// Rows for the caller, with their expiry. They join its read set.
    pub(super) async fn read(self, table: &str, mut keys: Vec<Bytes>, locked: &Locked) -> Result<Rows> {
        keys.retain(|key| !matches!(locked.rows.get(key), Some(None)));
        let own = keys.extract_if(.., |key| self.change(table, key).is_some());
        let mut rows: Vec<_> = own.map(|key| self.change(table, &key)?.written().cloned()).collect();
        if !keys.is_empty() {
            rows.extend(self.reading.newest(table, keys).await?);
        }
        Ok(by_key(rows))
    }

    /// Rows or entries that the caller must not get: the newest ones, or those `at` a timestamp.
    pub(super) async fn peek(self, table: &str, keys: Vec<Bytes>, at: Option<Hlc>) -> Result<Rows> {
        let get = |key: Bytes| async move {
            let cell = match (self.change(table, &key), at) {
                (Some(change), _) => return Ok(change.written().cloned()),
                _ if self.reading.uncommitted.is_truncated(table) => None,
                (None, Some(at)) => self.client().await?.get_at(table, key.clone(), at).await?,
                (None, None) => self.client().await?.get(table, key.clone()).await?,
            };
            Ok::<_, Failure>(cell.map(|cell| wire_row(key, cell.value, cell.ts, None)))
        };
        stream::iter(keys).map(get).buffered(GETS_AT_ONCE).try_collect::<Vec<_>>().await.map(by_key)
    }

    /// The one snapshot of the transaction, if it has one. All rows of a private table are its own, however new.
    pub(super) fn snapshot(self, table: &str) -> Option<Hlc> {
        let applies = self.reading.settings.is_repeatable() && draft_of(table).is_none();
        Some(self.reading.at()).filter(|at| applies && *at > Hlc::MIN)
    }

    /// Fails if a row is newer than that snapshot.
    pub(super) fn check_snapshot(self, table: &str, row: &v1::Row) -> Result<()> {
        if self.snapshot(table).is_some_and(|at| at.0 < row.ts) { Err(changed()) } else { Ok(()) }
    }

    /// Whether a new key has a holder. A serializable transaction may have read that it has none.
    pub(super) fn is_taken(self, table: &str, holder: Option<&v1::Row>) -> Result<bool> {
        match holder {
            Some(row) if self.reading.settings.is_serializable() => {
                self.check_snapshot(table, row).map(|()| true)
            }
            holder => Ok(holder.is_some()),
        }
    }
}

pub(super) fn by_key(rows: Vec<Option<v1::Row>>) -> Rows {
    rows.into_iter().flatten().map(|row| (row.key.clone(), row)).collect()
}
