//! Commits a transaction that has definitions. One ordinary commit decides them together with its writes.

use super::commit::Commit;
use super::draft::marks::Marks;
use super::draft::publish::edit_tables;
use crate::catalog::record::has_rows_on_disk;
use crate::error::{CONFLICT, Result, failure, refuse_if};
use crate::limits::LARGE_COMMIT_TIMEOUT;
use crate::run::transaction::changes::{Changes, Progress, failed_operation};
use crate::run::transaction::locks::Held;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Reason, v1};
use ebla_failpoints::failpoint;
use ebla_kernel::ddl::Outcome;
use ebla_kernel::meta::draft_of;
use std::sync::Arc;

impl Commit<'_> {
    /// Also commits the `temporary` tables of its session. They are dropped if it cannot store their rows.
    pub(crate) async fn run_in_session(
        self,
        temporary: &mut Arc<Changes>,
        progress: &mut Progress,
    ) -> Result<()> {
        if !self.changes.draft.has_temporary() {
            return self.run(progress).await;
        }
        Box::pin(async move {
            let mut permanent = self.changes.clone();
            let own = permanent.take_temporary();
            for (name, _) in own.draft.outcomes() {
                self.locker.locks.held().await.unlock_table(name).await;
            }
            Commit { changes: &permanent, ..self }.run(progress).await?;
            (*temporary, progress.may_have_defined) = (Arc::default(), true);
            *temporary = Arc::new(own.commit_temporary(&self.reading.client).await?);
            Ok(())
        })
        .await
    }

    pub(super) async fn run_with_draft(&self, mut held: Held, progress: &mut Progress) -> Result<()> {
        let mut rest = self.changes.clone();
        rest.flush(&self.reading.client, &mut held).await?;
        let commit = Commit { changes: &rest, ..*self };
        Box::pin(commit.run_with_marks(held, progress)).await?;
        rest.draft.complete(self.reading).await;
        Ok(())
    }

    async fn run_with_marks(&self, mut held: Held, progress: &mut Progress) -> Result<()> {
        let (client, worker, draft) =
            (&self.reading.client, self.reading.feeds.client().await?, &self.changes.draft);
        let (request, edits) = (self.request_on_disk(&mut held).await?, draft.edits(client).await?);
        if !request.parts.is_empty() {
            return self
                .decide(Marks::with_row(client, worker, edits).await?, (request, held), progress)
                .await;
        }
        // A leader that is behind would still serve the old storage under its name.
        if edits.iter().any(|edit| edit.name != edit.new_name && draft_of(&edit.name).is_none()) {
            let marks = Marks::without_row(client, worker, edits);
            let floor = marks.prepare().await?.floor;
            progress.define(marks.resolve(Outcome::Committed(floor))).await?;
        } else {
            progress.define(edit_tables(client, edits)).await?;
        }
        draft.unlock(held).await;
        Ok(())
    }

    /// The writes, reads and proofs. A table in memory cannot prepare, so its parts are validated now.
    async fn request_on_disk(&self, held: &mut Held) -> Result<v1::CommitRequest> {
        for name in self.changes.tables.keys() {
            let table = self.table(name).await?;
            refuse_if(
                !has_rows_on_disk(&table),
                "together with definitions, a write to anything but a table of rows on disk",
            )?;
        }
        let mut request = v1::CommitRequest { ack: None, ..self.request(held).await? };
        let is_in_memory = |part: &mut v1::CommitPart| {
            self.reading
                .client
                .internal()
                .known_table(&part.table)
                .is_some_and(|table| !has_rows_on_disk(&table))
        };
        let in_memory = request.parts.extract_if(.., is_in_memory).collect();
        self.prove(in_memory).await.map(|()| request)
    }

    /// Prepares the marks, commits the request together with their decision, and resolves them.
    async fn decide(
        &self,
        marks: Marks,
        (mut request, held): (v1::CommitRequest, Held),
        progress: &mut Progress,
    ) -> Result<()> {
        let prepared = marks.prepare().await?;
        failpoint!("ddl.decide");
        let writes: usize = request.parts.iter().map(|part| part.ops.len()).sum();
        request.parts.extend(marks.decision(prepared));
        let mut owner = held.owner.unwrap_or_else(|| self.reading.client.row_locks());
        if writes == 0 {
            // The row is the home then, and the caller has no route to it.
            owner.internal_mut().set_client(self.reading.feeds.client().await?.clone());
        } else if self.changes.exceed_batch() {
            owner.set_timeout(LARGE_COMMIT_TIMEOUT);
        }
        let abandoned = || {
            let hint = "the commit was interrupted, and nothing was written: run the transaction again";
            failure(Reason::ConditionFailed, CONFLICT, hint)
        };
        let commit = async {
            match owner.commit(request).await.and_then(ebla_client::Outcome::committed) {
                Ok(committed) => {
                    // The row has decided. If this fails, the masters resolve the marks themselves.
                    _ = marks.resolve(Outcome::Committed(committed.ts)).await;
                    Ok(committed.ts)
                }
                Err(error) if failed_operation(&error) == Some(writes) => Err(abandoned()),
                Err(error) if error.is_definite() => Err(self.failure(error)),
                Err(error) => match marks.resolve(Outcome::Aborted).await.map_err(|_| error)? {
                    Outcome::Committed(ts) => Ok(ts),
                    Outcome::Aborted => Err(abandoned()),
                },
            }
        };
        self.locker.clock.observe(progress.define(commit).await?);
        Ok(())
    }
}
