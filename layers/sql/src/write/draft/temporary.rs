//! A temporary table is a private table that is never published. Each transaction of its session begins with it in the
//! draft, and it is dropped with its lease.
//!
//! Only one session sees its rows, so they need no atomic write. They are stored after the commit of the other tables.

use crate::error::Result;
use crate::parse::definitions::OnCommit;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::draft::Draft;
use ebla_client::{Client, v1};
use std::sync::Arc;

impl Changes {
    /// Takes the temporary tables out, with their rows.
    pub(crate) fn take_temporary(&mut self) -> Self {
        let draft = Draft(Arc::make_mut(&mut self.draft).0.extract_if(.., |_, it| it.is_temporary).collect());
        let mut taken = self.take_tables(draft.outcomes().map(|(name, _)| name));
        taken.draft = Arc::new(draft);
        taken
    }

    /// Stores those. Gives what the next transaction begins with.
    pub(crate) async fn commit_temporary(mut self, client: &Client) -> Result<Self> {
        let stays = |table: &v1::Table| OnCommit::of(table) != Some(OnCommit::Drop);
        Arc::make_mut(&mut self.draft).0.retain(|_, it| it.wanted.as_deref().is_some_and(stays));
        for drafted in Arc::clone(&self.draft).0.values() {
            let (name, Some(table)) = (&drafted.stored.name, &drafted.wanted) else { continue };
            if OnCommit::of(table) == Some(OnCommit::DeleteRows) {
                self.forget(name);
                if !drafted.is_committed {
                    self.truncate(name);
                }
            }
            if self.has_rows_of(name) {
                self.store_private(client, (name, table), false).await?;
            }
        }
        let mut next = Self::default();
        next.draft = self.draft;
        Arc::make_mut(&mut next.draft).0.values_mut().for_each(|it| it.is_committed = true);
        Ok(next)
    }
}
