//! `INSERT`, `UPDATE`, `DELETE` and `COMMIT`.

use super::Session;
use super::prepared::Prepared;
use super::transaction::Block;
use crate::bind::write::Write;
use crate::error::{Cause, Result, retry};
use crate::limits::SCHEMA_RECHECK_AFTER;
use crate::parse::writes::{self, Compound};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locker;
use crate::write::commit::{Commit, Scope};
use crate::write::with::run_parts;
use futures::FutureExt as _;
use std::sync::Arc;
use std::time::Instant;

impl Session {
    pub(super) async fn write(
        &mut self,
        prepared: &Prepared,
        parsed: &writes::Write,
        locker: &Locker,
    ) -> Result<Answer> {
        let mut run = self.begin_with(locker);
        run.check_writable()?;
        let write = run.bind_write(parsed, self.current.attempt.locks).await?;
        let answer = self.write_rows(prepared, (run, &write), locker).await;
        answer.map_err(|failure| write.target.0.naming_key(failure))
    }

    pub(super) async fn write_parts(
        &mut self,
        prepared: &Prepared,
        compound: &Compound,
        locker: &Locker,
    ) -> Result<Answer> {
        let mut run = self.begin_with(locker);
        run.check_writable()?;
        let parts = run.bind_parts(compound).await?;
        let (changes, answer) = run_parts(&mut run, &parts).await?;
        let answer = prepared.check_columns(answer)?.with_context(run.context());
        self.keep(run, (changes, answer), locker).await
    }

    async fn write_rows(
        &mut self,
        prepared: &Prepared,
        (mut run, write): (Run, &Write),
        locker: &Locker,
    ) -> Result<Answer> {
        if self.state.transaction.is_none() && write.target.is_partial(&run) {
            return write.in_parts(&mut run, &mut self.current.progress).await;
        }
        let (began, locks) = (Instant::now(), self.current.attempt.locks || write.needs_locks);
        self.current.attempt.locks = locks;
        let written = write.at_once(&mut run, locks).await;
        let cause = written.as_ref().err().map(|failure| failure.cause);
        let is_confirmed =
            run.reading.fast_path.as_ref().is_some_and(|path| path.first().is_confirmed_by_lock());
        let may_be_altered = cause == Some(Cause::SnapshotTooOld)
            || locks
                && (cause == Some(Cause::Conflict)
                    || !is_confirmed && began.elapsed() > SCHEMA_RECHECK_AFTER);
        if may_be_altered
            && write.is_altered(&run, written.as_ref().ok().map(|(changes, _)| changes)).boxed().await
        {
            return Err(retry(Cause::Altered));
        }
        let (changes, answer) = written?;
        let answer = prepared.check_columns(answer)?.with_context(run.context());
        self.keep(run, (changes, answer), locker).await
    }

    /// Adds the changes of a statement to the transaction, or else commits them.
    pub(super) async fn keep(
        &mut self,
        run: Run,
        (mut changes, answer): (Changes, Answer),
        locker: &Locker,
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
        let scope =
            if self.current.attempt.locks { Scope::LockingStatement } else { Scope::OptimisticStatement };
        self.run_commit(Commit { changes: &changes, reading: &run.reading, locker, scope }).await?;
        Ok(answer.with_statistics(&run.reading))
    }

    pub(super) async fn commit(&mut self, locker: &Locker) -> Result<()> {
        let reading = self.begin().reading;
        // The transaction becomes an implicit one, so an error ends it.
        self.state.transaction = None;
        let commit =
            Commit { changes: &reading.uncommitted, reading: &reading, locker, scope: Scope::Transaction };
        self.run_commit(commit).await
    }

    async fn run_commit(&mut self, commit: Commit<'_>) -> Result<()> {
        let writes = !commit.changes.is_empty() || !commit.changes.draft.is_empty();
        let run = commit.run_in_session(&mut self.state.temporary, &mut self.current.progress).boxed();
        if writes {
            self.state.caller.backend.channels.announce(&self.engine.feeds, run).await
        } else {
            run.await
        }
    }
}
