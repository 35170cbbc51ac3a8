//! Finds and locks the parents and children of foreign keys, as PostgreSQL's `ri_triggers.c` does.
//!
//! Children are always the newest ones. With one snapshot, a parent must exist both there and now.
//! A parent that is only newer is a conflict, because it may have been acknowledged before the snapshot was chosen.

use super::locking::{Locked, Rows, View, by_key};
use super::target::Edit;
use crate::catalog::rules::{Action, Deferral};
use crate::catalog::table::Table;
use crate::error::{Result, changed};
use crate::expr::arrays::Row;
use crate::expr::text::DEFAULTS;
use crate::limits::{BATCH_ROWS, CHILD_READS_AT_ONCE};
use crate::run::Run;
use crate::run::transaction::changes::check_size;
use crate::run::transaction::deferred::Reference;
use bytes::Bytes;
use ebla_client::Reason;
use ebla_client::internal::AsInternal as _;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::Claim;
use ebla_kernel::key::is_entry;
use ebla_kernel::range::KeyRange;
use ebla_pgtypes::{Value, assign};
use ebla_schema::{Column, Datum, Type};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The references that have children, each with the keys of those.
type Families<'a> = Vec<(&'a Reference, Vec<Bytes>)>;

impl Reference {
    /// For a claim that a row begins.
    pub(super) fn of_child(table: &Arc<Table>, claim: &Claim, row: &v1::Row) -> Option<Self> {
        let Claim::Refers { parent: parent @ Some(_), .. } = claim else { return None };
        let constraint = table.rules.constraint(claim.id())?;
        let actions = table.rules.in_effect(constraint.foreign_key()?.actions);
        Some(Self {
            child: table.title().to_owned(),
            parent: parent.clone(),
            name: constraint.name.clone(),
            deferral: actions.deferral,
            action: Action::Nothing,
            claim: claim.clone(),
            source: (Arc::clone(table), row.clone()),
            new: None,
        })
    }

    /// For a claim that an edit ends, among `all` of its old row.
    pub(super) fn of_parent(table: &Arc<Table>, edit: &Edit, claim: &Claim, all: &[Claim]) -> Option<Self> {
        let (Claim::Referred { child, .. }, Some(old)) = (claim, &edit.old) else { return None };
        let referrer = table.rules.referrers.iter().find(|it| it.id == claim.id() && it.child == *child)?;
        let entry = all.iter().find(|claim| Some(claim.id()) == referrer.unique).and_then(Claim::entry);
        let actions = table.rules.in_effect(referrer.actions);
        let action = actions.of(edit.change.deletes);
        let kinds = referrer.columns.iter().filter_map(|name| Some(table.column(name)?.kind.clone()));
        Some(Self {
            child: child.clone(),
            parent: (action != Action::Restrict)
                .then(|| (table.title().to_owned(), entry.unwrap_or(&old.key).clone())),
            name: referrer.name.clone(),
            deferral: if action == Action::Nothing { actions.deferral } else { Deferral::Never },
            action,
            claim: claim.clone(),
            source: (Arc::clone(table), old.clone()),
            new: edit.change.written().map(|row| kinds.zip(table.values(row, &referrer.columns)).collect()),
        })
    }

    /// What its action assigns to these columns of a child. They may be narrower than those of the parent.
    pub(super) fn child_values(&self, columns: &[Column]) -> Result<Row> {
        let (Some(new), Action::Cascade) = (&self.new, self.action) else {
            return Ok(vec![Datum::Null; columns.len()]);
        };
        let assigned =
            |((kind, value), column): (&(Type, Value), &Column)| assign(value, kind, column, &DEFAULTS);
        Ok(new.iter().zip(columns).map(assigned).collect::<Result<_, _>>()?)
    }

    /// Whether it changes the children. Otherwise it is a check.
    pub(super) fn acts(&self) -> bool {
        matches!(self.action, Action::Cascade | Action::SetNull | Action::SetDefault)
    }
}

impl Run {
    /// Runs the deferred checks of the constraints with these names, or all if there is no name.
    pub(crate) async fn check_deferred(&mut self, names: &[String]) -> Result<()> {
        let earlier = Arc::clone(&self.reading.uncommitted);
        let due: Vec<_> = earlier
            .deferred
            .checks
            .values()
            .filter(|it| names.is_empty() || names.contains(&it.name))
            .collect();
        if !due.is_empty() {
            View::of(self).check(due.clone()).await?;
            self.change(|changes| {
                due.iter().for_each(|it| _ = changes.deferred.checks.remove_mut(it.claim.key()))
            });
        }
        Ok(())
    }
}

impl<'a> View<'a> {
    fn stored_name(self, table: &'a str) -> &'a str {
        self.reading.uncommitted.draft.stored_name(table)
    }

    /// Release 0.4.0 stored the foreign keys to a parent in the order of their tables' names, and checked `NO ACTION`
    /// last. That check must stay last if the tables were created in another order.
    pub(super) async fn is_order_unknown(self, all: &[Reference]) -> Result<bool> {
        let Some(action) = all.iter().find(|it| it.acts()) else { return Ok(false) };
        let referrers = &action.source.0.rules.referrers;
        if all.iter().all(Reference::acts) || !referrers.is_sorted_by_key(|it| &it.child) {
            return Ok(false);
        }
        let (client, mut ids) = (self.client().await?, Vec::new());
        for referrer in referrers {
            ids.extend(
                client.internal().cached_table(self.stored_name(&referrer.child)).await.map(|table| table.id),
            );
        }
        Ok(!ids.is_sorted())
    }

    /// Groups the references to changed parents. A batch has only checks, or the actions of one foreign key.
    ///
    /// PostgreSQL runs them row by row. That shows only where deletes reach one child with different actions, so such
    /// references keep their order. Updates must run together, because parents may exchange their keys.
    pub(super) async fn batches(self, all: &[Reference]) -> Result<Vec<Vec<&Reference>>> {
        let mut actions = HashMap::new();
        let may_interfere = all.iter().any(|it| it.acts() && it.new.is_none())
            && all.iter().any(|it| it.source.1.key != all[0].source.1.key)
            && all.iter().any(|it| *actions.entry(&it.child).or_insert(it.action) != it.action);
        let families = self.families(all.iter().filter(|_| may_interfere).collect(), BATCH_ROWS).await?;
        let mut children: BTreeMap<_, _> = families.into_iter().map(|(it, keys)| (&it.claim, keys)).collect();
        // The last batch of each foreign key, and the last that reaches each child.
        let mut of_key = HashMap::<(&String, u64), usize>::new();
        let mut of_child = HashMap::<(&String, Bytes), usize>::new();
        let mut batches = Vec::<Vec<&Reference>>::new();
        for reference @ Reference { child, claim, .. } in all {
            let rows: Vec<_> = children.remove(claim).into_iter().flatten().map(|key| (child, key)).collect();
            let earliest = rows.iter().filter_map(|row| of_child.get(row)).max();
            let place = match of_key.get(&(child, claim.id())) {
                Some(place) if Some(place) >= earliest => *place,
                _ if !reference.acts() && batches.last().is_some_and(|last| !last[0].acts()) => {
                    batches.len() - 1
                }
                _ => batches.len(),
            };
            batches.resize(batches.len().max(place + 1), Vec::new());
            batches[place].push(reference);
            of_key.insert((child, claim.id()), place);
            of_child.extend(rows.into_iter().map(|row| (row, place)));
        }
        Ok(batches)
    }

    /// Fails at the first reference that has a child and no parent.
    pub(super) async fn check(self, mut references: Vec<&'a Reference>) -> Result<()> {
        // A child that has lost its reference since needs no parent.
        references.retain(|it| {
            self.change(self.stored_name(&it.child), it.claim.key()).is_none_or(|it| !it.deletes)
        });
        // A parent may commit while the lock of another one is awaited. So the last round must find none.
        loop {
            let before = references.len();
            self.remove_with_parents(&mut references).await?;
            if references.len() == before {
                break;
            }
        }
        for family in self.families(references, 1).await? {
            // Another transaction may be deleting the child.
            let mut families = vec![family];
            Box::pin(self.lock_children(&mut families, LockMode::KeyShare)).await?;
            if let Some((Reference { claim, source: (table, row), .. }, _)) = families.pop() {
                return Err(table.enforcer()?.failure(claim, Some(row)));
            }
        }
        Ok(())
    }

    /// Locks the parents that exist, and leaves the other references.
    async fn remove_with_parents(self, references: &mut Vec<&'a Reference>) -> Result<()> {
        let mut parents = BTreeMap::<&String, BTreeSet<Bytes>>::new();
        for (table, key) in references.iter().copied().flat_map(|it| &it.parent) {
            parents.entry(table).or_default().insert(key.clone());
        }
        for (table, keys) in parents {
            let found = match Box::pin(self.lock_parents(self.stored_name(table), keys)).await {
                // It was renamed or dropped outside of SQL. The commit knows which.
                Err(why) if why.error.reason() == Reason::TableNotFound => None,
                Err(why) if why.error.reason() == Reason::TimestampOutOfRange => return Err(changed()),
                found => Some(found?),
            };
            let exists = |(name, key): &(String, Bytes)| {
                name == table && found.as_ref().is_none_or(|it| it.contains_key(key))
            };
            references.retain(|it| !it.parent.as_ref().is_some_and(exists));
        }
        Ok(())
    }

    /// Locks the rows that have these keys or unique entries `FOR KEY SHARE`. Gives those keys that exist.
    async fn lock_parents(self, table: &str, keys: BTreeSet<Bytes>) -> Result<Rows> {
        let (entries, rows): (Vec<_>, Vec<_>) = keys.iter().cloned().partition(|key| is_entry(key));
        let mut found = self.peek(table, entries.clone(), None).await?;
        let locked = loop {
            let rows = found.values().map(|entry| &entry.value).chain(&rows).cloned().collect();
            let locked = self.lock(table, rows, LockMode::KeyShare).await?;
            // A row may have given up its entry before it was locked.
            let before = std::mem::replace(&mut found, self.peek(table, entries.clone(), None).await?);
            if before == found {
                break locked;
            }
        };
        found.extend(by_key(locked.rows.into_values().collect()));
        // The transaction itself may have built the entries since.
        let Some(at) = self.snapshot(table).filter(|_| !self.reading.uncommitted.draft.has(table)) else {
            return Ok(found);
        };
        let newer: Vec<_> =
            keys.into_iter().filter(|key| found.get(key).is_none_or(|it| it.ts > at.0)).collect();
        let earlier = self.peek(table, newer.clone(), Some(at)).await?;
        // A new version of an entry means another row.
        let has_changed = |key: &Bytes| match (earlier.contains_key(key), found.contains_key(key)) {
            (true, true) => is_entry(key),
            (existed, exists) => existed != exists,
        };
        if newer.iter().any(has_changed) { Err(changed()) } else { Ok(found) }
    }

    /// Locks children in one table, and updates `families` with what has happened to them before that.
    pub(super) async fn lock_children(self, families: &mut Families<'_>, mode: LockMode) -> Result<Locked> {
        while let Some(&(first, _)) = families.first() {
            let table = self.reading.uncommitted.draft.stored_name(&first.child);
            let (references, keys): (Vec<&Reference>, Vec<Vec<Bytes>>) =
                std::mem::take(families).into_iter().unzip();
            let locked = self.lock(table, keys.concat(), mode).await?;
            *families = self.families(references, 1).await?;
            if families.iter().map(|(_, keys)| keys).eq(&keys) {
                return Ok(locked);
            }
            if self.snapshot(table).is_some() {
                return Err(changed());
            }
        }
        Ok(Locked::default())
    }

    /// An action gets all of its children, and a check at most `checked`.
    pub(super) async fn families(self, all: Vec<&Reference>, checked: usize) -> Result<Families<'_>> {
        let read =
            |place: usize| self.children(all[place], if all[place].acts() { usize::MAX } else { checked });
        let mut reads = stream::iter(0..all.len()).map(read).buffered(CHILD_READS_AT_ONCE);
        let (mut families, mut count) = (Vec::new(), 0);
        for reference in &all {
            let Some(keys) = reads.try_next().await?.filter(|keys| !keys.is_empty()) else { continue };
            count += keys.len();
            check_size(count, 0)?;
            families.push((*reference, keys));
        }
        Ok(families)
    }

    async fn children(self, Reference { child, claim, .. }: &Reference, limit: usize) -> Result<Vec<Bytes>> {
        let (earlier, range) = (&self.reading.uncommitted, KeyRange::prefix(claim.key().clone()));
        let table = earlier.draft.stored_name(child);
        let kept =
            earlier.written_in(table, &range).filter(|entry| self.own.get(table, &entry.key).is_none());
        let mut keys: Vec<_> =
            kept.chain(self.own.written_in(table, &range)).take(limit).map(|it| it.value.clone()).collect();
        let mut request = v1::ReadEntriesRequest {
            table: table.to_owned(),
            from: range.start().clone(),
            to: range.end().cloned().unwrap_or_default(),
        };
        while keys.len() < limit && !request.from.is_empty() && !earlier.is_truncated(table) {
            let page = match self.client().await?.internal().read_entries(&request).await {
                // It was dropped outside of SQL.
                Err(error) if error.reason() == Reason::TableNotFound => break,
                page => page?,
            };
            let stored = page.entries.into_iter().filter(|entry| self.change(table, &entry.key).is_none());
            keys.extend(stored.take(limit - keys.len()).map(|entry| entry.value));
            check_size(keys.len(), 0)?;
            request.from = page.next;
        }
        Ok(keys)
    }
}
