//! Commits a transaction that has definitions before cluster version 5. Its writes follow from a [redo record](Redo).

use super::commit::Commit;
use super::draft::publish::{edit_tables, overtaken};
use super::draft::redo::Redo;
use crate::catalog::record::{check_entries, has_rows_on_disk};
use crate::catalog::rules::Rules;
use crate::error::{Result, refuse_if};
use crate::limits::{LARGE_COMMIT_TIMEOUT, REDO_KEYS_BYTES_MAX, REDO_ROWS_MAX};
use crate::run::transaction::changes::{Changes, Progress, resolve};
use crate::run::transaction::locks::Held;
use ebla_client::v1;
use ebla_proto::convert::op_to_wire;
use ebla_proto::definition::definitions;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Commit<'_> {
    pub(super) async fn run_with_redo(&self, mut held: Held, progress: &mut Progress) -> Result<()> {
        let (client, draft) = (&self.reading.client, &self.changes.draft);
        let (writes, pending) = self.writes().await?;
        let is_encrypted = pending.iter().any(|table| table.spec.is_some_and(|spec| spec.encrypted));
        let redo = match self.changes.is_empty() {
            true => None,
            false => Some(Redo::store(self.reading.feeds.client().await?, &writes, is_encrypted).await?),
        };
        let publish = async {
            self.validate(&mut held).await?;
            for table in self.changes.tables.keys() {
                self.changes.check_conditions(self.reading.feeds.client().await?, table).await?;
            }
            let mut edits = draft.edits(client).await?;
            redo.iter().for_each(|redo| redo.mark_in(&mut edits, &pending));
            progress.define(edit_tables(client, edits)).await
        };
        if let Err(failure) = publish.await {
            if let Some(redo) = redo.filter(|_| !progress.may_have_defined) {
                redo.discard().await;
            }
            return Err(failure);
        }
        let Some(redo) = redo else {
            draft.unlock(held).await;
            return Ok(());
        };
        let (mut owner, own) =
            (held.owner.unwrap_or_else(|| client.row_locks()), self.reading.feeds.client().await?);
        owner.follow_renames(&draft.renames()).await;
        owner.set_client(own.with_timeout(LARGE_COMMIT_TIMEOUT));
        let written =
            async { resolve(own, owner.commit(redo.applying(writes.parts)).await?).await.committed() };
        match written.await {
            Ok(committed) => _ = self.locker.clock.observe(committed.ts),
            Err(_) if redo.is_applied().await => {}
            Err(error) => return Err(error.into()),
        }
        // Recovery removes a mark that stays.
        _ = redo.unmark(&pending).await;
        Ok(())
    }

    /// Validates the reads and the locked rows. The locks cover the time until the tables are marked.
    async fn validate(&self, held: &mut Held) -> Result<()> {
        let validation = Commit { changes: &Changes::default(), ..*self }.request(held).await?;
        if !validation.parts.is_empty() {
            self.reading.client.commit(validation).await?.committed()?;
        }
        Ok(())
    }

    /// The writes under the new names of their tables, and all tables on which their success depends.
    async fn writes(&self) -> Result<(v1::CommitRequest, Vec<Arc<v1::Table>>)> {
        let (client, rest) = (&self.reading.client, self.changes);
        rest.check_room(REDO_ROWS_MAX, REDO_KEYS_BYTES_MAX)?;
        let (mut request, mut tables, mut linked) =
            (v1::CommitRequest::default(), Vec::new(), BTreeSet::new());
        for (name, rows) in &rest.tables {
            let table = rest.draft.outcome(client, name).await?;
            if rest.table_ids.get(name) != Some(&table.id) {
                return Err(overtaken());
            }
            refuse_if(
                !has_rows_on_disk(&table) || definitions(&table).read_only().is_some(),
                "together with definitions, a write to anything but a writable table of rows on disk",
            )?;
            let ops = rows.operations(client, name).await?.into_iter().map(op_to_wire).collect();
            request.parts.push(v1::CommitPart {
                table: table.name.clone(),
                table_id: table.id,
                ops,
                ..Default::default()
            });
            linked.extend(
                Rules::of(&table)?.for_name(&table.name).links().into_iter().flat_map(<[_; 2]>::from),
            );
            tables.push(table);
        }
        linked.retain(|name| tables.iter().all(|table| table.name != *name));
        for name in linked {
            match rest.draft.outcome(client, rest.draft.stored_name(&name)).await {
                Err(failure) if failure.error.reason() == ebla_client::Reason::TableNotFound => {}
                table => tables.push(table?),
            }
        }
        tables.iter().try_for_each(|table| check_entries(table))?;
        Ok((request, tables))
    }
}
