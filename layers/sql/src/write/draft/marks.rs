//! The worker's side of a [DDL commit](ebla_kernel::ddl): its decision row, and the marks on its tables.

use super::publish::refusal;
use crate::error::Result;
use crate::run::system_tables::{create_redo_table, request};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_failpoints::failpoint;
use ebla_kernel::ddl::{DdlCommit, Outcome, Secret, commit_floor};
use ebla_kernel::ids::DdlId;
use ebla_kernel::meta::{REDO_TABLES, draft_of};
use ebla_kernel::transaction::limits::MARK_RENEW_MS;
use futures::future::try_join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Dropping it before its resolve aborts the commit, unless that is decided.
pub(crate) struct Marks {
    keeper: Arc<Keeper>,
    secret: Secret,
    is_resolved: watch::Sender<bool>,
}

#[derive(Clone, Copy)]
pub(crate) struct Prepared {
    /// That of the marks.
    version: u64,
    /// The commit will lie above it.
    pub(crate) floor: Hlc,
}

/// What outlives a cancelled statement.
struct Keeper {
    caller: Client,
    /// Only the worker has rights to the row.
    worker: Client,
    commit: DdlCommit,
    edits: Vec<v1::TableEdit>,
}

impl Marks {
    /// For a commit with nothing to write or validate. Its resolve decides.
    pub(crate) fn without_row(caller: &Client, worker: &Client, edits: Vec<v1::TableEdit>) -> Self {
        let commit = DdlCommit { id: DdlId(rand::random()), opened: None };
        Self::start(
            Keeper { caller: caller.clone(), worker: worker.clone(), commit, edits },
            Secret::default(),
        )
    }

    /// Opens a decision row.
    pub(crate) async fn with_row(
        caller: &Client,
        worker: &Client,
        edits: Vec<v1::TableEdit>,
    ) -> Result<Self> {
        let (table, id, secret) =
            (create_redo_table(worker, false).await?, DdlId(rand::random()), rand::random());
        failpoint!("ddl.open");
        let opened = worker.commit(request(table, [id.open(secret)])).await?.committed()?.ts;
        let commit = DdlCommit { id, opened: Some(opened) };
        Ok(Self::start(Keeper { caller: caller.clone(), worker: worker.clone(), commit, edits }, secret))
    }

    fn start(keeper: Keeper, secret: Secret) -> Self {
        let (keeper, is_resolved) = (Arc::new(keeper), watch::Sender::new(false));
        tokio::spawn(Arc::clone(&keeper).keep(is_resolved.subscribe()));
        Self { keeper, secret, is_resolved }
    }

    /// Marks the tables, and waits until their leaders take no other call.
    pub(crate) async fn prepare(&self) -> Result<Prepared> {
        let Keeper { caller, worker, commit, edits } = &*self.keeper;
        failpoint!("ddl.prepare");
        // The abort of a cancelled statement must not overtake its prepare. It waits for this sender.
        let (keeper, is_resolved) = (Arc::clone(&self.keeper), self.is_resolved.clone());
        let prepare = tokio::spawn(async move {
            let _in_flight = is_resolved;
            keeper.caller.admin().internal().prepare_tables(keeper.commit, &keeper.edits).await
        });
        let prepared = prepare
            .await
            .map_err(|error| Error::new(Reason::Internal, error.to_string()))?
            .map_err(refusal)?;
        failpoint!("ddl.confirm");
        // No other transaction knows a draft.
        let existing = edits.iter().filter(|edit| draft_of(&edit.name).is_none());
        let confirms: Vec<_> =
            existing.map(|edit| caller.internal().confirm_definition(&edit.name, prepared.version)).collect();
        let floor = commit_floor(prepared.marked_ms, try_join_all(confirms).await?);
        if commit.opened.is_some() {
            // The read raises the clock of the row's leader.
            worker.get_at(REDO_TABLES[0], commit.id.key(), floor).await?;
        }
        Ok(Prepared { version: prepared.version, floor })
    }

    /// The part that makes a commit the decision.
    pub(crate) fn decision(&self, prepared: Prepared) -> Vec<v1::CommitPart> {
        request(REDO_TABLES[0], [self.keeper.commit.id.decide(self.secret, prepared.version)]).parts
    }

    /// Applies or discards the edits, as the row says, or else as `requested`.
    pub(crate) async fn resolve(self, requested: Outcome) -> Result<Outcome> {
        let Keeper { caller, commit, edits, .. } = &*self.keeper;
        failpoint!("ddl.resolve");
        let outcome =
            caller.admin().internal().resolve_tables(*commit, edits, requested).await.map_err(refusal)?;
        self.is_resolved.send_replace(true);
        Ok(outcome)
    }
}

impl Keeper {
    /// Its calls may fail: the masters resolve abandoned marks, and workers sweep old rows.
    async fn keep(self: Arc<Self>, mut is_resolved: watch::Receiver<bool>) {
        let (Self { worker, commit, edits, .. }, pause) = (&*self, Duration::from_millis(MARK_RENEW_MS));
        while tokio::time::timeout(pause, is_resolved.wait_for(|it| *it)).await.is_err() {
            _ = worker.admin().internal().renew_marks(*commit).await;
        }
        let mut has_marks = !*is_resolved.borrow();
        if has_marks {
            has_marks =
                worker.admin().internal().resolve_tables(*commit, edits, Outcome::Aborted).await.is_err();
        }
        if !has_marks && commit.opened.is_some() {
            _ = self.forget().await;
        }
    }

    async fn forget(&self) -> Result<()> {
        failpoint!("ddl.forget");
        Ok(self.worker.commit(request(REDO_TABLES[0], [self.commit.id.forget()])).await.map(drop)?)
    }
}
