//! The checks of foreign keys, on rows and entries as a statement sees them now.

use super::changes::{Change, Changes, check_size};
use super::deferred::Reference;
use crate::error::{Failure, Result};
use crate::limits::{CHILD_READS_AT_ONCE, GETS_AT_ONCE};
use crate::locks::{Request, Wait};
use crate::read::wire_row;
use crate::rules::Referrer;
use crate::run::Run;
use crate::table::Table;
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::Claim;
use ebla_kernel::range::KeyRange;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

impl Reference {
    /// For a claim that a row begins.
    pub(super) fn of_child(table: &Arc<Table>, claim: &Claim, row: &v1::Row) -> Option<Self> {
        let (Claim::Refers { entry, parent: parent @ Some(_) }, constraint) =
            (claim, table.rules.constraint(claim.id())?)
        else {
            return None;
        };
        Some(Self {
            child: table.title().to_owned(),
            prefix: entry.clone(),
            parent: parent.clone(),
            name: constraint.name.clone(),
            deferral: constraint.foreign_key()?.actions.deferral,
            source: (Arc::clone(table), claim.clone(), row.clone()),
        })
    }

    /// For a claim that has ended, with the old row and all its claims.
    pub(super) fn of_parent(
        table: &Arc<Table>,
        referrer: &Referrer,
        claim: &Claim,
        (row, claims): (&v1::Row, &[Claim]),
    ) -> Self {
        let entry = claims.iter().find(|claim| Some(claim.id()) == referrer.unique).and_then(Claim::entry);
        Self {
            child: referrer.child.clone(),
            prefix: claim.key().clone(),
            parent: Some((table.title().to_owned(), entry.unwrap_or(&row.key).clone())),
            name: referrer.name.clone(),
            deferral: referrer.actions.deferral,
            source: (Arc::clone(table), claim.clone(), row.clone()),
        }
    }
}

impl Run {
    /// Runs the deferred checks of the transaction: `all`, or those that have become immediate.
    pub(crate) async fn check_deferred(&mut self, all: bool) -> Result<()> {
        let deferred = &self.reading.uncommitted.deferred;
        let due: Vec<_> =
            deferred.checks.values().filter(|it| all || !deferred.defers(it)).cloned().collect();
        if !due.is_empty() {
            View { run: self, own: &Changes::default() }.check(&due).await?;
            self.change(|changes| {
                due.iter().for_each(|it| _ = changes.deferred.checks.remove_mut(&it.prefix))
            });
        }
        Ok(())
    }
}

/// The newest rows, below the changes of a transaction and of its statement.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) run: &'a Run,
    pub(super) own: &'a Changes,
}

/// Whether only the commit can tell: the caller lacks a right, or the table was dropped outside of SQL.
fn is_hidden(failure: &Failure) -> bool {
    failure.is("42501") || failure.is("42P01")
}

impl<'a> View<'a> {
    fn change(self, table: &str, key: &[u8]) -> Option<&'a Change> {
        self.own.get(table, key).or_else(|| self.run.reading.uncommitted.get(table, key))
    }

    /// Locks keys, and tells whether each has a row, as far as the caller may know. It holds those that it has changed.
    pub(super) async fn lock(
        self,
        table: &str,
        mut keys: Vec<Bytes>,
        mode: LockMode,
    ) -> Result<HashMap<Bytes, bool>> {
        let mut exist: HashMap<_, _> =
            keys.iter().filter_map(|key| Some((key.clone(), !self.change(table, key)?.deletes))).collect();
        keys.retain(|key| !exist.contains_key(key));
        match self
            .run
            .lock(Request { table, limit: keys.len(), keys, mode, wait: Wait::Block, is_explicit: false })
            .await
        {
            Err(failure) if is_hidden(&failure) => {}
            granted => {
                exist.extend(granted?.into_iter().flatten().map(|lock| (lock.key, lock.version.is_some())))
            }
        }
        Ok(exist)
    }

    /// Rows of a table with constraints. They have no expiry.
    pub(super) async fn rows(self, table: &str, keys: Vec<Bytes>) -> Result<Vec<Option<v1::Row>>> {
        let read = |key: Bytes| async move {
            Ok(match self.change(table, &key) {
                Some(change) => (!change.deletes).then(|| change.row.clone()),
                None => self
                    .run
                    .reading
                    .client
                    .get(table, key.clone())
                    .await?
                    .map(|cell| wire_row(key, cell.value, cell.ts, None)),
            })
        };
        stream::iter(keys).map(read).buffered(GETS_AT_ONCE).try_collect().await
    }

    /// For each child table and prefix, its entries: all, or at least `enough`.
    pub(super) async fn children(
        self,
        prefixes: Vec<(&str, &Bytes)>,
        enough: usize,
    ) -> Result<Vec<Vec<v1::Row>>> {
        let reads: Vec<_> =
            prefixes.into_iter().map(|(child, prefix)| self.entries(child, prefix, enough)).collect();
        let (mut reads, mut all, mut count) =
            (stream::iter(reads).buffered(CHILD_READS_AT_ONCE), Vec::new(), 0);
        while let Some(entries) = reads.try_next().await? {
            count += all.push_mut(entries).len();
            check_size(count, 0)?;
        }
        Ok(all)
    }

    async fn entries(self, child: &str, prefix: &Bytes, enough: usize) -> Result<Vec<v1::Row>> {
        let (earlier, range) = (&self.run.reading.uncommitted, KeyRange::prefix(prefix.clone()));
        let table = earlier.draft.stored_name(child);
        let kept =
            earlier.written_in(table, &range).filter(|entry| self.own.get(table, &entry.key).is_none());
        let mut all: Vec<_> = kept.chain(self.own.written_in(table, &range)).take(enough).cloned().collect();
        let mut request = v1::ReadEntriesRequest {
            table: table.to_owned(),
            from: prefix.clone(),
            to: range.end().cloned().unwrap_or_default(),
        };
        while all.len() < enough && !request.from.is_empty() && !earlier.is_truncated(table) {
            let page = match self.run.reading.client.read_entries(&request).await.map_err(Failure) {
                Err(failure) if is_hidden(&failure) => break,
                page => page?,
            };
            all.extend(
                page.entries
                    .into_iter()
                    .filter(|entry| self.change(table, &entry.key).is_none())
                    .take(enough),
            );
            check_size(all.len(), 0)?;
            request.from = page.next;
        }
        Ok(all)
    }

    /// Fails at the first reference that does not hold. Parents stay locked against deletion.
    pub(super) async fn check(self, references: &[Reference]) -> Result<()> {
        let (mut keys, mut exist) = (BTreeMap::<_, Vec<_>>::new(), HashMap::new());
        references
            .iter()
            .flat_map(|it| &it.parent)
            .for_each(|(table, key)| keys.entry(table).or_default().push(key.clone()));
        for (table, keys) in keys {
            exist.insert(
                table,
                self.lock(self.run.reading.uncommitted.draft.stored_name(table), keys, LockMode::KeyShare)
                    .await?,
            );
        }
        let lacks_parent = |it: &&Reference| {
            it.parent.as_ref().is_none_or(|(table, key)| exist[table].get(key) == Some(&false))
        };
        let open: Vec<_> = references.iter().filter(lacks_parent).collect();
        let children = self.children(open.iter().map(|it| (&*it.child, &it.prefix)).collect(), 1).await?;
        let Some((broken, _)) = open.iter().zip(children).find(|(_, children)| !children.is_empty()) else {
            return Ok(());
        };
        let (table, claim, row) = &broken.source;
        Err(table.enforcer()?.failure(claim, Some(row)))
    }
}
