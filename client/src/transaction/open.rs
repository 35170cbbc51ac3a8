//! A transaction from `begin` to its commit. Until then, servers know nothing of it but its row locks.

use super::check::Check;
use super::locks::{LockWait, RowLocks};
use super::read_set::{Read, ReadSet};
use super::write_set::WriteSet;
use crate::calls::{Batch, Cell, Committed, ConditionalRows, Outcome, Row};
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::ranges::{Scan, beyond};
use crate::retries::{ServedBy, TableKey};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{AckLevel, BadRequest, Token, check_batch, check_key};
use ebla_kernel::range::{KeyRange, RangeSet};
use ebla_proto::error::Reason;
use ebla_proto::v1::LockMode;
use ebla_proto::{convert, v1};
use futures::TryStreamExt as _;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// A serializable transaction over any tablets and tables. Dropping it rolls it back.
///
/// Its reads see one snapshot, and its own writes. A row that it has written has the timestamp zero.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "a transaction writes nothing until it is committed"]
pub struct Transaction {
    client: Client,
    /// Chosen by the first read or lock.
    snapshot: Option<Hlc>,
    reads: ReadSet,
    has_unlocked_reads: bool,
    writes: BTreeMap<String, WriteSet>,
    /// Its operations and checks, in their order.
    request: v1::CommitRequest,
    locks: RowLocks,
    /// Why it can no longer commit.
    pub(super) failure: Option<Error>,
}

/// The locks that keep a transaction free of conflicts, by table.
pub(super) type Footprint = BTreeMap<String, (LockMode, Vec<KeyRange>)>;

impl Client {
    /// Begins a transaction. Unlike [`Self::transact`], this leaves retries after a conflict to the caller.
    pub fn begin(&self) -> Transaction {
        Transaction::new(self, self.row_locks())
    }
}

impl Transaction {
    fn new(client: &Client, locks: RowLocks) -> Self {
        Self {
            client: client.clone(),
            snapshot: None,
            reads: ReadSet::default(),
            has_unlocked_reads: false,
            writes: BTreeMap::new(),
            request: v1::CommitRequest::default(),
            locks,
            failure: None,
        }
    }

    /// Reads a row. The commit conflicts if the row has changed, or if a missing row was inserted.
    ///
    /// # Errors
    /// As [`Client::get_at`].
    pub async fn get(&mut self, table: &str, key: impl Into<Bytes>) -> Result<Option<Cell>, Error> {
        let key = key.into();
        check_key(&key)?;
        if self.writes.get(table).is_some_and(|writes| writes.hides(&key)) {
            return self.with_own_writes(table, &key, None);
        }
        let how = match self.snapshot {
            Some(at) => v1::GetRequest { at_ts: at.0, ..v1::GetRequest::default() },
            None => {
                v1::GetRequest { consistency: v1::Consistency::Snapshot.into(), ..v1::GetRequest::default() }
            }
        };
        let response =
            self.client.get_response(TableKey { table, key: &key }, ServedBy::Leader, &how).await?;
        let snapshot = (*self.snapshot.get_or_insert(Hlc(response.at_ts)), response.epoch);
        self.has_unlocked_reads = true;
        self.note_cell(table, &key, Cell::from_wire(response)?, snapshot)
    }

    /// Locks a row until the transaction ends, and reads its newest version. Other transactions that lock or write
    /// it wait. If the row is newer than the snapshot, the earlier reads are validated and the snapshot advances.
    ///
    /// # Errors
    /// As [`Client::get`], and `LOCKED` at the timeout. After `DEADLOCK` or `CONFLICT` the transaction cannot commit.
    pub async fn get_for_update(
        &mut self,
        table: &str,
        key: impl Into<Bytes>,
    ) -> Result<Option<Cell>, Error> {
        let key = key.into();
        check_key(&key)?;
        let cell = self.lock_row(table, &key).await;
        if let Err(error) = &cell
            && is_contention(error)
        {
            self.failure = Some(error.clone());
            Internal(&mut self.locks).release_all().await;
        }
        cell
    }

    async fn lock_row(&mut self, table: &str, key: &Bytes) -> Result<Option<Cell>, Error> {
        let wait = self.lock_wait();
        let mut locked = self.locks.lock(table, vec![KeyRange::only(key)], LockMode::Update, wait).await?;
        let cell = match locked.rows.pop() {
            Some(cell) => cell,
            // The server says which right is missing.
            None => self.client.get_at(table, key.clone(), locked.ts).await?,
        };
        let is_newer = Some(cell.as_ref().map_or(locked.ts, |cell| cell.ts)) > self.snapshot;
        let cell = self.note_cell(table, key, cell, (locked.ts, locked.epoch));
        if is_newer {
            Box::pin(self.validate()).await?;
            self.snapshot = Some(locked.ts);
        }
        cell
    }

    /// Fails with `CONFLICT` if a read is out of date, or soon will be. It keeps the locks, so it must not wait.
    pub(super) async fn validate(&self) -> Result<(), Error> {
        if !self.has_unlocked_reads {
            return Ok(());
        }
        let parts = self.reads.parts(&self.client).await;
        match self
            .client
            .commit(v1::CommitRequest { parts, nowait: true, ..v1::CommitRequest::default() })
            .await
        {
            Err(error) if error.reason() == Reason::Locked => {
                let hint = "another transaction is writing a row that this one has read: run it again";
                Err(Error::new(Reason::Conflict, hint))
            }
            validated => validated.map(drop),
        }
    }

    fn lock_wait(&self) -> LockWait {
        LockWait::Until(Some(Instant::now() + self.client.timeout))
    }

    fn note_cell(
        &mut self,
        table: &str,
        key: &[u8],
        stored: Option<Cell>,
        snapshot: (Hlc, u64),
    ) -> Result<Option<Cell>, Error> {
        let version = stored.as_ref().map(|cell| cell.ts);
        self.reads.note(table, Read { span: KeyRange::only(key), version, snapshot: Some(snapshot) });
        self.with_own_writes(table, key, stored)
    }

    fn with_own_writes(&self, table: &str, key: &[u8], stored: Option<Cell>) -> Result<Option<Cell>, Error> {
        match self.writes.get(table) {
            Some(writes) => writes.over_cell(key, stored),
            None => Ok(stored),
        }
    }

    /// Reads a range into memory. The commit conflicts if any key of it was written, up to the row that reached the
    /// limit.
    ///
    /// # Errors
    /// As [`Client::scan`]; `BAD_REQUEST` if the scan has a timestamp.
    pub async fn scan(&mut self, table: &str, scan: Scan) -> Result<Vec<Row>, Error> {
        if scan.at.is_some() {
            let hint = "a transaction reads at its own snapshot: leave `at` out, or scan outside of it";
            return Err(Error::new(Reason::BadRequest, hint));
        }
        let Some(range) = scan.bounds()? else { return Ok(Vec::new()) };
        // With a limit, it may never reach a tablet that has no leader.
        let needed = if scan.limit.is_some() { KeyRange::only(range.start()) } else { range.clone() };
        let epochs = self.client.epochs(table, &range, &needed).await?;
        let (rows, at) = self.read_rows(table, &scan, &range).await?;
        (self.snapshot, self.has_unlocked_reads) = (Some(at), true);
        let last = rows.last().filter(|_| scan.limit == Some(rows.len() as u64));
        let unread = last.and_then(|row| beyond(&range, &row.key, scan.reverse));
        let read = unread.and_then(|unread| range.without(&unread).next()).unwrap_or(range);
        for (piece, epoch) in epochs {
            if let Some(span) = piece.intersect(&read) {
                self.reads.note(table, Read { span, version: None, snapshot: Some((at, epoch)) });
            }
        }
        Ok(rows)
    }

    /// The rows of a scan, and its timestamp.
    async fn read_rows(&self, table: &str, scan: &Scan, range: &KeyRange) -> Result<(Vec<Row>, Hlc), Error> {
        let unwritten = WriteSet::default();
        let writes = self.writes.get(table).unwrap_or(&unwritten);
        let wanted = scan.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
        let limit = scan.limit.and_then(|limit| limit.checked_add(writes.hidden_max(range)?));
        let mut stream = self.client.scan(table, Scan { limit, at: self.snapshot, ..scan.clone() })?;
        let mut stored = Vec::new();
        while stored.len() < wanted
            && let Some(row) = stream.try_next().await?
        {
            stored.extend(Some(row).filter(|row| !writes.hides(&row.key)));
        }
        let mut rows = writes.over_rows(scan, range, stored)?;
        rows.truncate(wanted);
        Ok((rows, self.snapshot.or(stream.ts()).unwrap_or_default()))
    }

    /// Buffers operations for the commit, which judges their conditions and reports a bad one.
    pub fn write(&mut self, table: &str, batch: Batch) {
        if let Err(error) = batch.check_unnamed() {
            self.failure = Some(error);
        }
        match check_batch(&batch.ops) {
            Ok(()) => {
                let writes = self.writes.entry(table.to_owned()).or_default();
                batch.ops.iter().for_each(|op| writes.note(&op.action));
                self.part(table).ops.extend(batch.ops.into_iter().map(convert::op_to_wire));
            }
            Err(BadRequest::EmptyBatch) => {}
            Err(error) => self.failure = Some(error.into()),
        }
    }

    /// Adds a check to the commit.
    pub fn check(&mut self, table: &str, check: Check) {
        self.part(table).checks.push(check.into());
    }

    fn part(&mut self, table: &str) -> &mut v1::CommitPart {
        let parts = &mut self.request.parts;
        let last = parts.pop_if(|part| part.table == table);
        parts.push_mut(
            last.unwrap_or_else(|| v1::CommitPart { table: table.to_owned(), ..v1::CommitPart::default() }),
        )
    }

    /// Sets the level of the commit. Only a commit within one tablet honours a level below `min_in_sync` copies.
    pub fn set_ack(&mut self, level: AckLevel) {
        self.request.ack = Some(convert::ack_to_wire(level));
    }

    /// Names the commit, as in [`Batch::token`](crate::Batch::token). A repetition must write the same key first.
    pub fn set_token(&mut self, token: Token) {
        self.request.token = Some(convert::token_to_wire(token));
    }

    pub(super) fn has_token(&self) -> bool {
        self.request.token.is_some()
    }

    /// Validates the reads and checks, applies all writes or none, and releases the locks.
    ///
    /// # Errors
    /// As [`Client::commit`].
    pub async fn commit(mut self) -> Result<Outcome, Error> {
        self.finish().await
    }

    /// Commits, and keeps the footprint.
    pub(super) async fn finish(&mut self) -> Result<Outcome, Error> {
        if let Some(failure) = self.failure.take() {
            Internal(&mut self.locks).release_all().await;
            return Err(failure);
        }
        let mut request = std::mem::take(&mut self.request);
        request.parts.extend(self.reads.parts(&self.client).await);
        if request.parts.is_empty() {
            return Ok(Outcome::Committed(Committed::at(self.snapshot.unwrap_or_default())));
        }
        let conditional = ConditionalRows::of_commit(&request);
        conditional.explain(&self.client, self.locks.finish(request).await).await
    }

    /// Discards the writes, and waits until the locks are released.
    pub async fn rollback(self) {
        self.locks.release().await;
    }

    /// An empty transaction of the same age, so that it is not the victim of every deadlock.
    pub(super) fn next_run(&self) -> Self {
        Self::new(&self.client, self.locks.successor())
    }

    /// Adds what it has read and written. A table has one mode, because upgrades would deadlock.
    pub(super) fn add_to(&self, footprint: &mut Footprint) {
        for (table, span) in self.reads.spans() {
            footprint.entry(table.to_owned()).or_insert((LockMode::Share, Vec::new())).1.push(span);
        }
        for (table, writes) in &self.writes {
            let (mode, spans) = footprint.entry(table.clone()).or_default();
            *mode = LockMode::Update;
            spans.extend(writes.spans());
        }
        for (_, spans) in footprint.values_mut() {
            *spans = RangeSet::new(std::mem::take(spans)).iter().cloned().collect();
        }
    }

    /// Takes these locks, and a snapshot after them.
    pub(super) async fn lock_all(&mut self, footprint: &Footprint) -> Result<(), Error> {
        let wait = self.lock_wait();
        for (table, (mode, spans)) in footprint {
            match self.locks.lock_without_rows(table, spans, *mode, wait).await {
                Ok(ts) => self.snapshot = self.snapshot.max(Some(ts)),
                // Locks need the right to write. Validation alone protects the other tables.
                Err(error) if error.reason() == Reason::PermissionDenied => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Whether other transactions have made this one fail, so that another run may succeed.
pub(super) fn is_contention(error: &Error) -> bool {
    matches!(error.reason(), Reason::Conflict | Reason::Deadlock)
}
