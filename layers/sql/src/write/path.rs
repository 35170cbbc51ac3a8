//! The path of every changed row, whether a statement, an upsert, `COPY` or the action of a foreign key changes it.
//!
//! 1. [`build_rows`] gives it its defaults, encodes it, and computes its generated columns. That decides its keys and its lock.
//! 2. [`write_rows`] locks it, and checks the snapshot and the constraints.
//! 3. [`Pending::finish`] runs the actions and checks of foreign keys, after all writes of the statement.
//!
//! Tablet servers enforce constraints at the commit. This path makes a violation fail its own statement, and takes the
//! locks that keep the commit from failing. It locks rows before entries, so the writers of one row cannot deadlock.

use super::defaults;
use super::locking::{View, concealed, forbidden, is_denied};
use super::target::{Edit, Encoded, NewRow};
use crate::bind::write::Target;
use crate::bind::write::defaults::{Assigned, Needed};
use crate::catalog::record::check_entries;
use crate::catalog::rules::Action;
use crate::catalog::table::Table;
use crate::error::{Cause, Result, changed, refuse_if, retry};
use crate::governor::checkpoint;
use crate::run::Run;
use crate::run::fast_path::gives_up;
use crate::run::transaction::changes::{Change, Changes, Expected, duplicate};
use crate::run::transaction::deferred::Reference;
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::{Claim, Rewrite};
use futures::future::BoxFuture;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;

/// What a statement has written so far, and what its foreign keys have yet to do.
#[derive(Default)]
pub(super) struct Pending {
    pub(super) changes: Changes,
    /// For each write, the references to keys that it has removed. As in PostgreSQL, they run breadth-first.
    of_parents: VecDeque<Vec<Reference>>,
    /// The references that rows have begun. They are checked after all actions.
    of_children: Vec<Reference>,
    /// Those that actions have reached.
    tables: HashMap<String, Arc<Table>>,
}

/// Turns a batch of new values into edits. It fails with the error of the first row that has one.
pub(super) async fn build_rows(
    run: &Run,
    target: &Target,
    assigned: &Assigned,
    mut rows: Vec<NewRow>,
) -> Result<Vec<Edit>> {
    if !assigned.defaults.is_empty() {
        Box::pin(defaults::fill(run, &target.0, assigned, &mut rows)).await?;
    }
    let encoded: Vec<_> = rows.iter_mut().map(|row| target.encode(&assigned.columns, row)).collect();
    let batch: Vec<_> = encoded.iter().flatten().map(|it| &it.row).collect();
    let (mut generated, mut edits) = (target.generate(&batch).map(Vec::into_iter), Vec::new());
    for (row, encoded) in rows.into_iter().zip(encoded) {
        let line = row.line;
        let edit = encoded.and_then(|encoded: Encoded| {
            let fields = match &mut generated {
                Ok(all) => all.next(),
                // The failure of a batch does not tell its row.
                Err(_) => target.generate(&[&encoded.row])?.pop(),
            };
            target.edit(&assigned.columns, (row, encoded), &fields.unwrap_or_default())
        });
        match (edit, line) {
            (Err(failure), Some(line)) => return Err(target.placed(failure, line, None)),
            (edit, _) => edits.push(edit?),
        }
    }
    Ok(edits)
}

/// Adds edits to what a statement has written, with their entries and references. Without `locks`, they must be its
/// only changes.
pub(super) fn write_rows<'a>(
    run: &'a mut Run,
    target: &'a Target,
    edits: &'a mut [Edit],
    locks: bool,
    mut pending: Pending,
) -> BoxFuture<'a, Result<Pending>> {
    Box::pin(async move {
        if locks {
            run.take_snapshot().await?;
            pending.write(run, target, edits).await?;
        } else {
            pending.changes = write_optimistically(run, target, edits).await?;
        }
        Ok(pending)
    })
}

/// Leaves all steps to a commit that follows at once, and fails at another's lock. No edit may change a reference.
async fn write_optimistically(run: &Run, target: &Target, edits: &[Edit]) -> Result<Changes> {
    // A commit passes `FOR KEY SHARE` unless it deletes the row.
    let changes_unique =
        |it: &&Edit| it.lock == Some(LockMode::Update) && !it.change.deletes && it.leaves.is_none();
    let keys = edits.iter().filter(changes_unique).map(|edit| edit.key().clone()).collect();
    let locked = View::of(run).try_lock(&target.0.name, keys, LockMode::Update).await?;
    if locked.is_some() { target.changes(edits) } else { Err(retry(Cause::NeedsLocks)) }
}

/// Takes the locks that edits still need on their old rows. Gives the keys of those that have changed since they were
/// read. A statement calls it first, to evaluate those again.
pub(super) async fn lock_rows(view: View<'_>, table: &str, edits: &mut [Edit]) -> Result<BTreeSet<Bytes>> {
    let (view, mut outdated) = (View { may_delegate: false, ..view }, BTreeSet::new());
    for mode in [LockMode::Update, LockMode::NoKeyUpdate] {
        let due: Vec<_> = edits.iter_mut().filter(|edit| edit.lock == Some(mode)).collect();
        let locked = view.lock(table, due.iter().map(|edit| edit.key().clone()).collect(), mode).await?;
        for edit in due {
            edit.lock = None;
            if let Some(newest) = locked.rows.get(edit.key())
                && view.reading.is_outdated((table, edit.key()), edit.version(), newest.as_ref())?
            {
                outdated.insert(edit.key().clone());
            }
        }
    }
    Ok(outdated)
}

impl Pending {
    /// Gives all changes of the statement, with those of its actions and its deferred checks.
    pub(super) async fn finish(mut self, run: &mut Run) -> Result<Changes> {
        if !self.of_parents.is_empty() || !self.of_children.is_empty() {
            Box::pin(self.enforce_references(run)).await?;
        }
        Ok(self.changes)
    }

    fn view<'a>(&'a self, run: &'a Run) -> View<'a> {
        View { own: &self.changes, ..View::of(run) }
    }

    /// Locks the old rows and compares their versions, checks the new ones, takes their keys, and queues their references.
    async fn write(&mut self, run: &Run, target: &Target, edits: &mut [Edit]) -> Result<()> {
        let table = &target.0;
        if !lock_rows(self.view(run), &table.name, edits).await?.is_empty() {
            return Err(changed());
        }
        let claims = check_rows(table, edits)?;
        self.take_primary_keys(run, table, edits).await?;
        self.changes.append(target.changes(edits)?)?;
        self.take_entries(run, table, edits, &claims).await?;
        self.queue_references(run, table, edits, &claims);
        Ok(())
    }

    /// A new key must be free, or be left by another row.
    async fn take_primary_keys(&self, run: &Run, table: &Table, edits: &mut [Edit]) -> Result<()> {
        let left: HashSet<_> = edits.iter().flat_map(|it| &it.leaves).map(|it| it.row.key.clone()).collect();
        let taking: Vec<_> = edits.iter_mut().filter(|it| it.old.is_none() || it.leaves.is_some()).collect();
        let unreserved = taking.iter().filter(|edit| !edit.reserved.contains(&edit.change.row.key));
        let keys: Vec<_> =
            unreserved.map(|edit| edit.change.row.key.clone()).filter(|key| !left.contains(key)).collect();
        let (view, mut seen) = (self.view(run), HashSet::new());
        let locked = view.lock(&table.name, keys.clone(), LockMode::NoKeyUpdate).await?;
        let rows = match view.read(&table.name, keys, &locked).await {
            // A caller that may only write learns of a duplicate at the commit.
            Err(failure) if is_denied(&failure) => return Ok(()),
            rows => rows?,
        };
        for edit in taking {
            let key = &edit.change.row.key;
            if view.is_taken(&table.name, rows.get(key))? || !seen.insert(key.clone()) {
                return Err(table.naming_key(duplicate(key)));
            }
            edit.change.expected = Expected::Absent;
        }
        Ok(())
    }

    /// A row that changes its key keeps its unique entries, with another value.
    async fn take_entries(
        &mut self,
        run: &Run,
        table: &Table,
        edits: &[Edit],
        claims: &[Rewrite],
    ) -> Result<()> {
        let (mut ended, mut begun) = (Vec::new(), Vec::new());
        for (edit, Rewrite { before, after }) in edits.iter().zip(claims) {
            let after = after.as_deref().unwrap_or_default();
            for (claims, others, list) in [(&before[..], after, &mut ended), (after, before, &mut begun)] {
                let changed = claims.iter().filter(|claim| edit.leaves.is_some() || !others.contains(claim));
                list.extend(changed.filter_map(|claim| Some((claim.entry()?, claim, edit))));
            }
        }
        let uniques = (ended.iter().chain(&begun))
            .filter(|(key, claim, edit)| matches!(claim, Claim::Unique(_)) && !edit.reserved.contains(key))
            .map(|(key, ..)| Bytes::clone(key));
        let mut entries =
            self.view(run).lock(&table.name, uniques.collect(), LockMode::NoKeyUpdate).await?.rows;
        for (key, _, edit) in ended {
            entries.remove(key);
            self.changes.add(&table.name, entry(key, edit, true))?;
        }
        for (key, claim, edit) in begun {
            let own = self.changes.get(&table.name, key).and_then(Change::written);
            if self.view(run).is_taken(&table.name, own.or(entries.get(key).and_then(Option::as_ref)))? {
                check_entries(table.record())?;
                return Err(table.enforcer()?.failure(claim, Some(&edit.change.row)));
            }
            self.changes.add(&table.name, entry(key, edit, false))?;
        }
        Ok(())
    }

    /// A row has its claims in the order in which the foreign keys were created.
    fn queue_references(&mut self, run: &Run, table: &Arc<Table>, edits: &[Edit], claims: &[Rewrite]) {
        let mut of_parents = Vec::new();
        for (edit, claims) in edits.iter().zip(claims) {
            let ended = claims.ended().filter_map(|it| Reference::of_parent(table, edit, it, &claims.before));
            let begun = claims.begun().filter_map(|it| Reference::of_child(table, it, &edit.change.row));
            for reference in ended.chain(begun) {
                if run.reading.uncommitted.deferred.defers(&reference) {
                    self.changes.deferred.add(reference);
                } else if matches!(reference.claim, Claim::Referred { .. }) {
                    of_parents.push(reference);
                } else {
                    self.of_children.push(reference);
                }
            }
        }
        self.of_parents.extend(Some(of_parents).filter(|all| !all.is_empty()));
    }

    /// Each check or action sees the changes of those before it.
    async fn enforce_references(&mut self, run: &mut Run) -> Result<()> {
        while let Some(mut references) = self.of_parents.pop_front() {
            if self.view(run).is_order_unknown(&references).await? {
                self.of_children.extend(references.extract_if(.., |it| it.action == Action::Nothing));
            }
            for batch in self.view(run).batches(&references).await? {
                checkpoint()?;
                let first = batch[0];
                if first.acts() {
                    self.act(run, &batch).await.map_err(|failure| concealed(failure, &first.child))?;
                }
                // A default may name the same parent.
                if !first.acts() || first.action == Action::SetDefault {
                    self.view(run).check(batch).await?;
                }
            }
        }
        self.view(run).check(self.of_children.iter().collect()).await
    }

    /// Runs the action of one foreign key on the children of some parents.
    async fn act(&mut self, run: &mut Run, batch: &[&Reference]) -> Result<()> {
        let (first, mut families) = (batch[0], self.view(run).families(batch.to_vec(), 0).await?);
        if families.is_empty() {
            return Ok(());
        }
        let child = self.child(run, &first.child).await?;
        check_entries(child.0.record())?;
        let key = child.0.rules.constraint(first.claim.id()).ok_or_else(changed)?;
        let (name, columns) = (&child.0.name, child.columns(&key.columns)?);
        let deletes = first.action == Action::Cascade && first.new.is_none();
        let mode = if deletes { LockMode::Update } else { child.lock_mode(&columns) };
        let mut locked = self.view(run).lock_children(&mut families, mode).await?;
        let (mut rows, mut values) = (Vec::new(), Vec::new());
        for (reference, keys) in families {
            for key in keys {
                rows.extend(locked.rows.remove(&key).ok_or_else(|| forbidden(&first.child))?);
            }
            values.resize(rows.len(), reference.child_values(&columns)?);
        }
        rows.iter().try_for_each(|row| self.view(run).check_snapshot(name, row))?;
        let edits: Vec<_> = if deletes {
            rows.into_iter().map(Edit::deleting).collect()
        } else {
            let mut assigned = Assigned::of(columns.clone());
            if first.action == Action::SetDefault {
                let needed: Vec<_> = columns.iter().filter_map(|it| Needed::of(&child.0, it)).collect();
                assigned = run.bind_defaults(&columns, &needed).await?;
            }
            let mut new = NewRow::inserted(values);
            new.iter_mut().zip(rows).for_each(|(row, old)| row.old = Some(old));
            build_rows(run, &child, &assigned, new).await?
        };
        let mut edits: Vec<_> = edits.into_iter().map(|edit| edit.holding(mode)).collect();
        self.write(run, &child, &mut edits).await
    }

    async fn child(&mut self, run: &Run, name: &str) -> Result<Target> {
        if run.reading.fast_path.is_some() {
            return Err(gives_up());
        }
        if !self.tables.contains_key(name) {
            self.tables.insert(name.to_owned(), run.table(name).await?);
        }
        Ok(Target(Arc::clone(&self.tables[name])))
    }
}

/// Evaluates `CHECK`, and gives the claims of each edit. Empty if the table has no constraints.
fn check_rows(table: &Table, edits: &[Edit]) -> Result<Vec<Rewrite>> {
    if !table.rules.are_enforced() {
        return Ok(Vec::new());
    }
    let (old, enforcer): (Vec<_>, _) =
        (edits.iter().filter_map(|edit| edit.old.as_ref()).collect(), table.enforcer()?);
    let new: Vec<_> = edits.iter().filter_map(|edit| edit.change.written()).collect();
    let (mut before, mut after) =
        (enforcer.claims_of(&old, false)?.into_iter(), enforcer.claims_of(&new, true)?.into_iter());
    let rewrite = |edit: &Edit| Rewrite {
        before: edit.old.as_ref().and_then(|_| before.next()).unwrap_or_default(),
        after: if edit.change.deletes { None } else { after.next() },
    };
    Ok(edits.iter().map(rewrite).collect())
}

/// A partial write runs no action. The servers refuse one that leaves orphans, but not one whose rows exchange a key.
pub(super) fn check_no_exchange(table: &Table, edits: &[Edit]) -> Result<()> {
    let referrers = table.rules.referrers.iter().filter(|it| it.actions.of(false) != Action::Nothing);
    let (ids, claims): (Vec<_>, _) = (referrers.map(|it| it.id).collect(), check_rows(table, edits)?);
    let begun: BTreeSet<_> = claims.iter().flat_map(Rewrite::begun).collect();
    let exchanges =
        claims.iter().flat_map(Rewrite::ended).any(|it| ids.contains(&it.id()) && begun.contains(it));
    refuse_if(exchanges, "a partial write that changes references")
}

fn entry(key: &Bytes, edit: &Edit, deletes: bool) -> Change {
    let row = v1::Row { key: key.clone(), value: edit.change.row.key.clone(), ..Default::default() };
    Change { expected: Expected::Absent, row, deletes }
}
