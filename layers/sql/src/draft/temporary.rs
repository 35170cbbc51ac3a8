//! A temporary table is a private table that is never published. Each transaction of its session begins with it in the
//! draft, and it is dropped with its lease.
//!
//! Only one session sees its rows, so they need no atomic write. They are stored after the commit of the other tables.

use super::Draft;
use crate::error::{Result, refuse_if, unsupported};
use crate::read::Reading;
use crate::syntax::definitions::OnCommit;
use crate::syntax::parts;
use crate::syntax::walk::{Step, walk};
use crate::write::changes::Changes;
use datafusion::sql::sqlparser::ast::{ObjectName, Statement};
use ebla_client::{Client, Reason, v1};
use std::ops::ControlFlow;
use std::sync::Arc;

impl Draft {
    pub(crate) fn is_temporary(&self, name: &str) -> bool {
        self.named(name).is_some_and(|(it, _)| it.is_temporary)
    }

    /// Dropped ones count too.
    pub(crate) fn has_temporary(&self) -> bool {
        self.0.values().any(|it| it.is_temporary)
    }

    /// `public.t` never means a temporary table.
    pub(crate) fn check_qualified_names(&self, statement: &Statement) -> Result<()> {
        if !self.has_temporary() {
            return Ok(());
        }
        let is_qualified = |name: &ObjectName| matches!(&parts(name)[..], [.., schema, table] if schema == "public" && self.is_temporary(table));
        let visit = |step: Step<'_>| {
            if matches!(step, Step::Relation(name) if is_qualified(name)) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let found = match statement {
            Statement::Drop { names, .. } => names.iter().any(is_qualified),
            _ => walk(statement, visit).is_break(),
        };
        refuse_if(found, "a schema in the name of a temporary table")
    }
}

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

impl Reading {
    /// Views and foreign keys find tables by name, so a temporary table must not hide one that another session has created.
    pub(super) async fn check_hides_nothing(&self, name: &str) -> Result<()> {
        match self.client.current_table(name).await {
            Ok(_) if !self.uncommitted.draft.has(name) => Err(unsupported(format!(
                "DISCARD TEMP drops {name:?}, but a temporary table with the name of a permanent one"
            ))),
            Err(error) if error.reason() != Reason::TableNotFound => Err(error.into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}
