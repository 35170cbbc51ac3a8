//! Changes and commits the [draft](crate::run::transaction::draft) of a transaction.
//!
//! | File | What it holds |
//! |---|---|
//! | `dependents.rs` | views and feeds that have come or lost their tables meanwhile |
//! | `loader.rs` | writes rows and entries outside of the commit |
//! | `marks.rs` | the decision row and the marks of its commit |
//! | `publish.rs` | the edits for the masters, and what follows them |
//! | `receipts.rs` | the receipts of offline replicas in a rewrite |
//! | `redo.rs` | recovers the redo records of cluster version 4 |
//! | `temporary.rs` | temporary tables |

mod dependents;
pub(crate) mod loader;
pub(crate) mod marks;
pub(crate) mod publish;
pub(crate) mod receipts;
pub(crate) mod redo;
mod temporary;

use crate::catalog::record::set_definition;
use crate::catalog::rules::Rules;
use crate::catalog::table::Table;
use crate::error::Result;
use crate::parse::definitions::OnCommit;
use crate::run::Run;
use crate::run::read::Reading;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::lease::Lease;
use bytes::Bytes;
use ebla_client::v1;
use ebla_kernel::definition::{
    CONSTRAINTS, GROWS, HOLD, LEASE, MARK, OID, PENDING, REWRITTEN, SET_BY_MASTERS, SNAPSHOT, TABLE, is_hold,
};
use ebla_proto::definition::{definitions, to_wire};
use std::sync::Arc;

impl Run {
    /// Changes the transaction. Later queries of the run see that, and the newest rows.
    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Changes)) {
        let (old, mut changes) = (&self.reading, Changes::clone(&self.reading.uncommitted));
        change(&mut changes);
        self.listed.iter_mut().for_each(|listed| changes.draft.show_in(listed));
        let reading = Reading {
            uncommitted: Arc::new(changes),
            rows_read: old.rows_read.clone(),
            ..Reading::new(old.client.clone(), &old.feeds, old.settings.clone())
        };
        reading.summary().notes.clone_from(&old.summary().notes);
        (self.reading, self.catalog) = (Arc::new(reading), crate::catalog::system::load::catalog(None));
        self.former_snapshot = self.snapshot.take().or(self.former_snapshot.take());
        self.relations.clear();
        self.drafts = true;
    }

    /// Changes the name or the definitions of a table.
    pub(crate) fn edit(&mut self, table: &v1::Table, edit: impl FnOnce(&mut v1::Table)) {
        self.change(|changes| {
            if let Some(wanted) = &mut Arc::make_mut(&mut changes.draft).entry(table).wanted {
                edit(Arc::make_mut(wanted));
            }
        });
    }

    /// Changes the rules of a table, if it exists.
    pub(crate) async fn edit_rules(&mut self, name: &str, edit: impl FnOnce(&mut Rules)) -> Result<()> {
        let Some(table) = self.table_if_any(name).await? else { return Ok(()) };
        let mut rules = Rules::clone(&table.rules);
        edit(&mut rules);
        if rules != *table.rules {
            self.edit(table.record(), |table| rules.store(table));
        }
        Ok(())
    }

    /// Sets or removes a definition: in the draft, or else at once.
    pub(crate) async fn define(&mut self, request: v1::DefineRequest) -> Result<()> {
        if !self.drafts {
            return Ok(self.reading.client.admin().define(request).await.map(drop)?);
        }
        let v1::Definition { kind, name, content, .. } = request.definition.unwrap_or_default();
        let table = self.reading.stored(&request.table).await?;
        self.edit(&table, |table| {
            set_definition(table, (&kind, &name), (!request.remove).then_some(content))
        });
        Ok(())
    }

    /// Drops a table, with the transaction's writes to it.
    pub(crate) fn discard(&mut self, table: &v1::Table, is_replaced: bool) {
        self.change(|changes| {
            let drafted = Arc::make_mut(&mut changes.draft).entry(table);
            (drafted.wanted, drafted.is_replaced) = (None, is_replaced);
            let name = drafted.stored.name.clone();
            changes.forget(&name);
        });
    }

    /// Makes an empty private table with the name, the settings and the definitions of `model`. If that has an id, the new
    /// table takes its place.
    pub(crate) async fn stage(&mut self, mut model: v1::Table, split_keys: Vec<Bytes>) -> Result<Arc<Table>> {
        for name in [LEASE, PENDING, HOLD, REWRITTEN].into_iter().chain(SET_BY_MASTERS) {
            set_definition(&mut model, (TABLE, name), None);
        }
        // The new storage has no old versions.
        model.definitions.retain(|it| it.kind != SNAPSHOT);
        let (stored, lease) = Lease::of_new(&self.reading.client, &model, split_keys).await?;
        // The masters have given it these.
        let given = definitions(&stored);
        model
            .definitions
            .extend([OID, GROWS].into_iter().filter_map(|name| given.get(TABLE, name)).map(to_wire));
        let wanted =
            Arc::new(v1::Table { name: model.name, definitions: model.definitions, ..stored.clone() });
        self.change(|changes| {
            let drafted = Arc::make_mut(&mut changes.draft).entry(&stored);
            (drafted.wanted, drafted.lease) = (Some(Arc::clone(&wanted)), Some(lease));
            drafted.is_temporary = OnCommit::of(&wanted).is_some();
        });
        self.reading.decode(wanted)
    }

    /// Waits for the transactions that write a table, and keeps later ones out.
    pub(crate) async fn lock_table(&mut self, name: &str) -> Result<()> {
        let Reading { client, uncommitted, .. } = &*self.reading;
        if let Some(locker) = self.locker.as_ref().filter(|_| !uncommitted.draft.is_private(name)) {
            locker.lock_table(client, uncommitted.draft.stored_name(name)).await?;
            (self.listed, self.mentioning) = (None, None);
        }
        self.change(|_| ());
        Ok(())
    }

    /// Locks a table and takes its lease. Unlike the lock, that cannot be lost unnoticed, and no write breaks it.
    pub(crate) async fn freeze(&mut self, name: &str) -> Result<()> {
        if self.reading.uncommitted.draft.named(name).is_some_and(|(drafted, _)| drafted.lease.is_some()) {
            return Ok(());
        }
        self.lock_table(name).await?;
        let waits = self.locker.as_ref().map(|locker| Arc::clone(&locker.waits)).unwrap_or_default();
        let stored_name = self.reading.uncommitted.draft.stored_name(name);
        let (stored, lease) = Lease::of_existing(&self.reading.client, stored_name, &waits).await?;
        // An earlier statement has read it without the lease. A rewrite would undo what has changed since (n5).
        let earlier = self.reading.uncommitted.draft.named(name).map(|(drafted, _)| &*drafted.stored);
        if earlier.is_some_and(|earlier| settled(earlier) != settled(&stored)) {
            return Err(publish::overtaken());
        }
        self.change(|changes| Arc::make_mut(&mut changes.draft).entry(&stored).lease = Some(lease));
        Ok(())
    }
}

/// A table without the definitions that change while a transaction has it.
fn settled(table: &v1::Table) -> v1::Table {
    let mut table = table.clone();
    table.definitions.retain(|it| {
        !is_hold(&it.kind, &it.name) && (it.kind != TABLE || ![LEASE, CONSTRAINTS, MARK].contains(&&*it.name))
    });
    table.definitions.sort_by(|a, b| (&a.kind, &a.name).cmp(&(&b.kind, &b.name)));
    table
}
