//! `INSERT`, `UPDATE` and `DELETE`, with their retries, and `COMMIT`.

use super::Session;
use super::prepared::Prepared;
use super::transaction::Block;
use crate::catalog::settings::PARTIAL;
use crate::error::{Cause, Result};
use crate::governor::scratch;
use crate::limits::{RETRY_PAUSE_MAX, SCHEMA_RECHECK_AFTER};
use crate::parse::writes::{self, Compound};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::fast_path::gives_up;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locker;
use crate::write::commit::{Commit, Scope};
use crate::write::{Parts, Write};
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

impl Session {
    /// Outside of `BEGIN`, it runs without locks first, and with them after a conflict.
    pub(super) async fn write(
        &mut self,
        prepared: &Prepared,
        parsed: &writes::Write,
        locker: &Locker,
    ) -> Result<Answer> {
        let mut scope =
            if self.state.transaction.is_some() { Scope::Transaction } else { Scope::OptimisticStatement };
        let (retries, mut pause) =
            (scope != Scope::Transaction && !self.state.settings().is_on(PARTIAL), Duration::from_millis(2));
        loop {
            self.state.caller.backend.rewind().await;
            let mut run = Run { locker: Some(locker.clone()), ..self.begin() };
            run.check_writable()?;
            let write = Write::new(&mut run, parsed).await?;
            if scope == Scope::OptimisticStatement && write.needs_locks() {
                scope = Scope::LockingStatement;
            }
            match self.try_write(prepared, (run, &write), locker, scope).await {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) if self.fast_path.is_some() => return Err(gives_up()),
                Ok(None) => {
                    locker.locks.release_after(locker.statement - 1).boxed().await;
                    continue;
                }
                Err(failure) if failure.is(Cause::NeedsLocks) || failure.is(Cause::Conflict) && retries => {}
                Err(failure) => return Err(write.table().naming_key(failure)),
            }
            if scope == Scope::LockingStatement {
                // The cached table may be the cause.
                if self.fast_path.is_some() {
                    return Err(gives_up());
                }
                tokio::time::sleep(pause.mul_f64(rand::random())).await;
            }
            scratch::remove_constants(usize::MAX);
            (scope, pause) = (Scope::LockingStatement, RETRY_PAUSE_MAX.min(2 * pause));
        }
    }

    pub(super) async fn write_parts(
        &mut self,
        prepared: &Prepared,
        compound: &Compound,
        locker: &Locker,
    ) -> Result<Answer> {
        let mut run = Run { locker: Some(locker.clone()), ..self.begin() };
        let (changes, answer) = Parts::of(compound)?.run(&mut run).await?;
        let answer = prepared.check_columns(answer)?.with_context(run.context());
        self.keep(run, (changes, answer), locker, self.scope()).await
    }

    /// None if its table was altered while it waited for locks.
    async fn try_write(
        &mut self,
        prepared: &Prepared,
        (mut run, write): (Run, &Write),
        locker: &Locker,
        scope: Scope,
    ) -> Result<Option<Answer>> {
        if scope != Scope::Transaction && write.is_partial(&run) {
            return write.in_parts(&mut run, &mut self.progress).await.map(Some);
        }
        let (began, locks) = (Instant::now(), scope != Scope::OptimisticStatement);
        let written = write.at_once(&mut run, locks, Changes::default()).await;
        let may_be_altered = locks && began.elapsed() > SCHEMA_RECHECK_AFTER
            || written
                .as_ref()
                .is_err_and(|it| it.is(Cause::SnapshotTooOld) || locks && it.is(Cause::Conflict));
        if may_be_altered
            && write.is_altered(&run, written.as_ref().ok().map(|(changes, _)| changes)).boxed().await
        {
            return Ok(None);
        }
        let (changes, answer) = written?;
        let answer = prepared.check_columns(answer)?.with_context(run.context());
        self.keep(run, (changes, answer), locker, scope).await.map(Some)
    }

    /// Adds the changes of a statement to the transaction, or else commits them.
    pub(super) async fn keep(
        &mut self,
        run: Run,
        (mut changes, answer): (Changes, Answer),
        locker: &Locker,
        scope: Scope,
    ) -> Result<Answer> {
        run.ensure_snapshot().await?;
        let may_flush = self.savepoint_count() == 0 && !run.reading.settings.is_repeatable();
        if let Some(open) = &mut self.state.transaction {
            // `FETCH` can start the write of a portal.
            open.block = open.block.max(Block::Writing);
            // The transaction's writes are copied if the run still shares them.
            open.changes = Arc::clone(&run.reading.uncommitted);
            drop(run);
            let all = Arc::make_mut(&mut open.changes);
            all.append(changes)?;
            if may_flush && all.need_flush() {
                Box::pin(all.flush(&self.client, &mut *locker.locks.held().await)).await?;
            }
            return locker.memory.reserve(all.memory_with(0, 0)).map(|()| answer);
        }
        changes.draft = Arc::clone(&run.reading.uncommitted.draft);
        Commit { changes: &changes, reading: &run.reading, locker, scope }
            .run_in_session(&mut self.state.temporary, &mut self.progress)
            .await?;
        Ok(answer.with_statistics(&run.reading))
    }

    pub(super) async fn commit(&mut self, locker: &Locker) -> Result<()> {
        let reading = self.begin().reading;
        // The transaction becomes an implicit one, so an error ends it.
        self.state.transaction = None;
        let commit =
            Commit { changes: &reading.uncommitted, reading: &reading, locker, scope: Scope::Transaction };
        commit.run_in_session(&mut self.state.temporary, &mut self.progress).await
    }
}
