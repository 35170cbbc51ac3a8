//! Makes one transaction of the statements of a message or pipeline.
//!
//! It begins with their first read, and needs a commit only from their first write on. While it has neither a snapshot
//! nor a row lock, it equals no transaction, and is dropped. So a last write after plain reads commits in one step.

use super::Session;
use super::transaction::Block;
use crate::catalog::settings::PARTIAL;
use crate::parse::{Command, Grouping};
use datafusion::sql::sqlparser::ast::ObjectName;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Shape, v1};
use futures::FutureExt as _;

impl Session {
    /// Whether the caller must run `COMMIT` at the end of the message or pipeline.
    #[must_use]
    pub fn has_implicit_writes(&self) -> bool {
        self.state.block() == Some(Block::Writing)
    }

    /// Adds the next statement to the implicit transaction. False if the caller must commit that first.
    pub async fn join(&mut self, command: &Command, is_last: bool) -> bool {
        if let Some(open) = self.state.transaction.as_ref().filter(|open| open.block == Block::Reading)
            && open.holds_nothing().await
        {
            self.end_reads().await;
        }
        if self.state.block().map_or(is_last, |block| block == Block::Explicit) {
            return true;
        }
        let settings = self.state.settings();
        let grouping = match command.grouping() {
            // The snapshot would outlast the setting.
            Grouping::Reads if settings.at() > 0 => Grouping::Joins,
            Grouping::Reads if settings.is_on(PARTIAL) => Grouping::JoinsWrites,
            Grouping::Writes(table) if !self.can_defer(table).boxed().await => Grouping::Alone,
            grouping => grouping,
        };
        let keeps_reads = match grouping {
            Grouping::Reads | Grouping::Joins => true,
            Grouping::Writes(_) | Grouping::Adopts => self.can_validate_reads().boxed().await,
            Grouping::JoinsWrites | Grouping::Alone => false,
        };
        if !keeps_reads {
            self.end_reads().await;
        }
        match grouping {
            Grouping::Reads => self.state.begin(Block::Reading),
            Grouping::Writes(_) => self.state.begin(Block::Writing),
            Grouping::Alone => return !self.has_implicit_writes(),
            Grouping::Adopts | Grouping::Joins | Grouping::JoinsWrites => {}
        }
        true
    }

    /// Releases the snapshot and the row locks of an implicit transaction that has only read.
    pub(super) async fn end_reads(&mut self) {
        let ended = self.state.transaction.take_if(|open| open.block == Block::Reading);
        self.settle(ended.map(|open| open.locks)).await;
    }

    /// Whether a write can wait for a later commit.
    async fn can_defer(&self, table: Option<&ObjectName>) -> bool {
        let table = match table {
            Some(name) => Vec::from_iter(self.stored_name(name).await.ok()),
            None => Vec::new(),
        };
        !self.state.settings().is_on(PARTIAL) && self.have_transactions(table).await
    }

    /// Whether a commit can validate what was read and locked before the first write. It would be refused otherwise.
    async fn can_validate_reads(&self) -> bool {
        let Some(open) = self.state.transaction.as_ref().filter(|open| open.block == Block::Reading) else {
            return true;
        };
        let Some(mut tables) = open.reads.tables().await else { return false };
        tables.extend(open.locks.held().await.tables().into_iter().cloned());
        self.have_transactions(tables).await
    }

    async fn have_transactions(&self, tables: Vec<String>) -> bool {
        for name in tables {
            if !self.state.changes().draft.is_private(&name)
                && let Some(spec) =
                    self.client.internal().cached_table(&name).await.ok().and_then(|table| table.spec)
                && (ebla_proto::shape::shape(&spec) != Shape::Rows || spec.kind() == v1::TableKind::Memory)
            {
                return false;
            }
        }
        true
    }
}
