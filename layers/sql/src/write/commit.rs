//! Writes all changes of a statement or a transaction, or none.

use super::locking::View;
use crate::catalog::record::has_rows_on_disk;
use crate::error::{CONFLICT, Cause, Failure, Result, SQLSTATE, changed, failure, refuse_if, retry};
use crate::limits::{CHILD_READS_AT_ONCE, LARGE_COMMIT_TIMEOUT};
use crate::run::read::Reading;
use crate::run::transaction::changes::{
    Changes, Expected, PERMIT_PARTS, Progress, TableChanges, batch, failed_operation, resolve,
};
use crate::run::transaction::locks::{Held, Locker, lacks_transactions};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Outcome, ReadSet, Reason, WriteOptions, v1};
use ebla_kernel::constraint::Claim;
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_kernel::meta::draft_of;
use ebla_proto::convert::op_to_wire;
use futures::future::BoxFuture;
use std::sync::Arc;

/// What a commit ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// A statement that has not locked its rows. Another's lock is a conflict, because a commit that waits cannot be
    /// cancelled.
    OptimisticStatement,
    LockingStatement,
    Transaction,
}

pub(crate) struct Commit<'a> {
    pub(crate) changes: &'a Changes,
    pub(crate) reading: &'a Reading,
    pub(crate) locker: &'a Locker,
    pub(crate) scope: Scope,
}

impl<'a> Commit<'a> {
    /// It runs the deferred checks, commits, and releases the locks. Without writes and row locks it validates no read.
    pub(super) fn run(self, progress: &'a mut Progress) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if !self.changes.deferred.is_empty() {
                Box::pin(self.check_deferred()).await?;
            }
            let mut held = self.locker.locks.take().await;
            if !self.changes.draft.is_empty() {
                refuse_if(self.changes.receipt.is_some(), "an idempotency key with a bulk load")?;
                return Box::pin(self.run_with_draft(held, progress)).await;
            }
            let is_empty = self.changes.is_empty() && held.tables().is_empty();
            if is_empty && self.scope == Scope::Transaction {
                self.prove(self.proofs(&held).await).await?;
            }
            let mut request =
                if is_empty { v1::CommitRequest::default() } else { self.request(&mut held).await? };
            if let Some(receipt) = &self.changes.receipt {
                Box::pin(receipt.store(&mut request)).await?;
            }
            if is_empty || request.parts.is_empty() {
                // The next statement of any session must find them free.
                if let Some(owner) = held.owner {
                    owner.release().await;
                }
                return Ok(());
            }
            self.write(request, held, progress).await
        })
    }

    /// The servers check them too, but they know neither the snapshot nor `FOR KEY SHARE`.
    async fn check_deferred(&self) -> Result<()> {
        let &Self { changes, reading, locker, .. } = self;
        let (of_parents, mut due): (Vec<_>, Vec<_>) =
            changes.deferred.checks.values().partition(|it| matches!(it.claim, Claim::Referred { .. }));
        // A removed parent needs neither of those, and costs a call. The servers check a large number faster.
        if of_parents.len() <= CHILD_READS_AT_ONCE || !changes.draft.is_empty() {
            due.extend(of_parents);
        }
        View { reading, locker: Some(locker), own: changes, may_delegate: true }.check(due).await
    }

    async fn write(&self, request: v1::CommitRequest, held: Held, progress: &mut Progress) -> Result<()> {
        progress.unknown = self.changes.rows;
        let committed = self.send(request, held).await.and_then(Outcome::committed);
        progress.settle(self.changes.rows, committed.as_ref().err());
        self.locker.clock.observe(committed.map_err(|error| self.failure(error))?.ts);
        Ok(())
    }

    /// A table of the changes. Locks do not keep it from being dropped, so the servers compare its id again.
    pub(super) async fn table(&self, name: &str) -> Result<Arc<v1::Table>> {
        let (client, id) = (&self.reading.client, self.changes.table_ids.get(name));
        let mut table = client.internal().cached_table(name).await?;
        if id != Some(&table.id) {
            table = client.internal().current_table(name).await?;
        }
        if id == Some(&table.id) {
            return Ok(table);
        }
        let hint = format!(
            "table {name:?} was dropped and created again, and nothing was written: run the transaction again"
        );
        Err(failure(Reason::ConditionFailed, CONFLICT, hint))
    }

    /// The caller knows the tables that it has locked with its own rights. No other is in memory.
    fn involves_memory(&self, held: &Held) -> bool {
        let mut specs = held
            .tables()
            .into_iter()
            .filter_map(|table| self.reading.client.internal().known_table(table)?.spec);
        specs.any(|spec| spec.kind() == v1::TableKind::Memory)
    }

    pub(super) async fn request(&self, held: &mut Held) -> Result<v1::CommitRequest> {
        let Reading { client, read_set, fast_path, .. } = self.reading;
        let mut request =
            v1::CommitRequest { nowait: self.scope == Scope::OptimisticStatement, ..Default::default() };
        let mut is_on_disk = true;
        for (table, rows) in &self.changes.tables {
            let stored = self.table(table).await?;
            let v1::Table { id: table_id, spec, .. } = *stored;
            is_on_disk &= has_rows_on_disk(&stored);
            let ops = rows.operations(client, table).await?.into_iter().map(op_to_wire);
            request.parts.push(v1::CommitPart {
                table: table.clone(),
                table_id,
                schema_version: fast_path.as_ref().and_then(|path| path.cached(table)?.unconfirmed_version()),
                ops: ops.collect(),
                ..Default::default()
            });
            // Within one tablet, a statement keeps the level of its table.
            if self.scope != Scope::Transaction {
                request.ack = spec.and_then(|spec| spec.ack);
            }
        }
        // Such a commit must stay in one tablet. A row that a write has left unchanged may lie in another.
        if self.involves_memory(held) {
            held.retain_explicit();
            is_on_disk = false;
        }
        let mut proofs = self.proofs(held).await;
        // Only a write to disk can prepare in the tablets of the locks. A draft writes its decision.
        if !is_on_disk
            || self.changes.draft.is_empty() && request.parts.iter().all(|part| part.ops.is_empty())
        {
            self.prove(std::mem::take(&mut proofs)).await?;
        }
        let reads = if let Some(reads) = read_set { reads.take().await? } else { ReadSet::default() };
        let is_expected = |table: &str, key: &[u8], version| {
            self.changes.get(table, key).is_some_and(|change| change.expected == Expected::Version(version))
        };
        let mut validation = held.validation(client, reads, is_expected).await?;
        if let Some(reads) = read_set {
            reads.identify_tables(&mut validation).await;
        }
        request.parts.extend(validation.into_iter().filter(|part| draft_of(&part.table).is_none()));
        request.parts.extend(proofs);
        Ok(request)
    }

    /// Those of the transaction's locks, and of the session's advisory locks.
    async fn proofs(&self, held: &Held) -> Vec<v1::CommitPart> {
        let draft = &self.reading.uncommitted.draft;
        let relied_on =
            |table: &str| self.scope == Scope::Transaction && self.changes.tables.contains_key(table);
        let mut proofs = held.proofs(draft, relied_on);
        proofs.extend(self.locker.advisory.held().await.proofs(draft, relied_on));
        proofs
    }

    /// Checks proofs outside of the commit. Only the worker has the routes of all their tables.
    pub(super) async fn prove(&self, proofs: Vec<v1::CommitPart>) -> Result<()> {
        if proofs.is_empty() {
            return Ok(());
        }
        Ok(Box::pin(self.reading.feeds.client()).await?.internal().prove(proofs).await?)
    }

    /// Where there are no transactions, the changes of one tablet are a plain batch.
    async fn send(&self, request: v1::CommitRequest, held: Held) -> Result<Outcome, Error> {
        let (client, tables) = (&self.reading.client, &self.changes.tables);
        let only_writes = request.parts.len() == tables.len()
            && request.token.is_none()
            && request.parts.iter().all(|part| part.schema_version.is_none());
        let mut owner = held.owner.unwrap_or_else(|| client.row_locks());
        if self.changes.exceed_batch() {
            owner.set_timeout(LARGE_COMMIT_TIMEOUT);
        }
        let outcome = match owner.commit(request).await {
            Err(error) if only_writes && lacks_transactions(&error) => {
                let (Some((table, rows)), 1) = (tables.first_key_value(), tables.len()) else {
                    return Err(Error::new(Reason::BatchSpansTablets, error.message()));
                };
                // A plain range delete would end with its first tablet.
                if rows.is_truncated {
                    return Err(error.context("TRUNCATE"));
                }
                if self.changes.exceed_batch() {
                    let hint = format!(
                        "this table takes {BATCH_OPS_MAX} rows and {BATCH_BYTES_MAX} bytes at once: change fewer rows, {PERMIT_PARTS}"
                    );
                    return Err(Error::new(Reason::LimitReached, hint));
                }
                let batch = batch(rows.operations(client, table).await?);
                client.write(table, batch, WriteOptions::default()).await.map_err(with_hint)?
            }
            outcome => outcome?,
        };
        Ok(resolve(client, outcome).await)
    }

    pub(super) fn failure(&self, error: Error) -> Failure {
        let mut changes = self.changes.tables.values().flat_map(TableChanges::by_operation);
        match failed_operation(&error).and_then(|place| changes.nth(place)?) {
            // Only the run with locks can tell whether a duplicate key is newer than the snapshot.
            Some(_) if self.scope == Scope::OptimisticStatement && self.reading.read_set.is_some() => {
                retry(Cause::NeedsLocks)
            }
            Some(change) => {
                // A leader compares the schema version first.
                self.reading.fast_path.iter().for_each(|path| path.first().note_confirmed());
                change.conflict()
            }
            None if !error.is_definite() => error.with_fact(SQLSTATE, "40003").into(),
            // The run with locks describes a violation in full.
            None if matches!(error.reason(), Reason::Locked | Reason::ConstraintViolated)
                && self.scope == Scope::OptimisticStatement =>
            {
                retry(Cause::NeedsLocks)
            }
            // Another attempt has read its receipt before the commit arrived.
            None if error.reason() == Reason::TokenFenced && self.changes.receipt.is_some() => changed(),
            None if error.reason() == Reason::Conflict => {
                error.context("a row has changed or expired").into()
            }
            None => error.into(),
        }
    }
}

fn with_hint(error: Error) -> Error {
    if error.reason() != Reason::BatchSpansTablets {
        return error;
    }
    let hint = format!(
        "the rows lie in several tablets or row groups, which needs a table on disk, and \
         nothing was written: change fewer rows, {PERMIT_PARTS}"
    );
    Error::new(error.reason(), hint)
}
