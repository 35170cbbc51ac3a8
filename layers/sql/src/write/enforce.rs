//! Checks constraints at the end of a statement, and runs the actions of foreign keys.
//!
//! Tablet servers enforce constraints at the commit. This makes a violation fail its own statement, and takes the locks
//! that keep the commit from failing. What the caller may not lock or read is left to the commit.

use super::changes::{Change, Changes, Expected, duplicate};
use super::defaults;
use super::deferred::Reference;
use super::locking::newly_taken;
use super::references::View;
use super::target::{Edit, Target};
use crate::error::Result;
use crate::fast_path::gives_up;
use crate::rules::{Action, Deferral, Referrer};
use crate::run::Run;
use crate::table::Table;
use bytes::Bytes;
use ebla_client::v1::{self, LockMode};
use ebla_kernel::constraint::{Claim, Rewrite};
use ebla_schema::Datum;
use futures::future::BoxFuture;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

struct Enforcement<'a> {
    run: &'a mut Run,
    /// Those of the statement so far.
    changes: &'a mut Changes,
    /// The edits that actions have made, and that are yet to be examined.
    caused: VecDeque<(Arc<Table>, Vec<Edit>)>,
    references: Vec<Reference>,
}

/// `changes` has the edits. It gets their entries, the rows that their actions change, and their deferred checks.
pub(super) fn enforce<'a>(
    run: &'a mut Run,
    table: &'a Arc<Table>,
    edits: &'a [Edit],
    changes: &'a mut Changes,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let mut all = Enforcement { run, changes, caused: VecDeque::new(), references: Vec::new() };
        all.examine(table, edits).await?;
        while let Some((table, edits)) = all.caused.pop_front() {
            all.examine(&table, &edits).await?;
        }
        let earlier = &all.run.reading.uncommitted;
        let (later, now): (Vec<_>, _) = all.references.drain(..).partition(|it| earlier.deferred.defers(it));
        all.view().check(&now).await?;
        later.into_iter().for_each(|reference| all.changes.deferred.add(reference));
        Ok(())
    })
}

fn rewrites(table: &Table, edits: &[Edit]) -> Result<Vec<Rewrite>> {
    let (old, enforcer): (Vec<_>, _) =
        (edits.iter().filter_map(|edit| edit.old.as_ref()).collect(), table.enforcer()?);
    let new: Vec<_> = edits.iter().filter(|edit| !edit.change.deletes).map(|edit| &edit.change.row).collect();
    let (mut before, mut after) =
        (enforcer.claims_of(&old, false)?.into_iter(), enforcer.claims_of(&new, true)?.into_iter());
    let rewrite = |edit: &Edit| Rewrite {
        before: edit.old.as_ref().and_then(|_| before.next()).unwrap_or_default(),
        after: if edit.change.deletes { None } else { after.next() },
    };
    Ok(edits.iter().map(rewrite).collect())
}

fn entry(key: &Bytes, edit: &Edit, deletes: bool) -> Change {
    let row = v1::Row { key: key.clone(), value: edit.change.row.key.clone(), ..Default::default() };
    Change { expected: Expected::Absent, row, deletes }
}

impl Enforcement<'_> {
    fn view(&self) -> View<'_> {
        View { run: self.run, own: self.changes }
    }

    async fn examine(&mut self, table: &Arc<Table>, edits: &[Edit]) -> Result<()> {
        let rewrites = rewrites(table, edits)?;
        self.write_entries(table, edits, &rewrites).await?;
        let mut acting = HashMap::<_, Vec<_>>::new();
        for (edit, rewrite) in edits.iter().zip(&rewrites) {
            let begun =
                rewrite.begun().filter_map(|claim| Reference::of_child(table, claim, &edit.change.row));
            self.references.extend(begun);
            for claim in rewrite.ended() {
                let is_its = |it: &Referrer| {
                    it.id == claim.id()
                        && matches!(claim, Claim::Referred { child, .. } if *child == it.child)
                };
                let (Some(place), Some(old)) = (table.rules.referrers.iter().position(is_its), &edit.old)
                else {
                    continue;
                };
                let (referrer, deletes) = (&table.rules.referrers[place], edit.change.deletes);
                let mut reference = Reference::of_parent(table, referrer, claim, (old, &rewrite.before));
                match referrer.actions.of(deletes) {
                    Action::Nothing => {}
                    Action::Restrict => (reference.parent, reference.deferral) = (None, Deferral::Never),
                    Action::Cascade | Action::SetNull | Action::SetDefault => {
                        acting.entry((place, deletes)).or_default().push((reference.prefix.clone(), edit));
                        // A default may name the same parent.
                        if referrer.actions.of(deletes) != Action::SetDefault {
                            continue;
                        }
                    }
                }
                self.references.push(reference);
            }
        }
        for ((place, deletes), parents) in acting {
            self.act(table, &table.rules.referrers[place], deletes, &parents).await?;
        }
        Ok(())
    }

    /// A row that changes its key keeps its unique entries, with another value.
    async fn write_entries(&mut self, table: &Table, edits: &[Edit], rewrites: &[Rewrite]) -> Result<()> {
        let (mut ended, mut begun) = (Vec::new(), Vec::new());
        for (edit, Rewrite { before, after }) in edits.iter().zip(rewrites) {
            let after = after.as_deref().unwrap_or_default();
            for (claims, others, list) in [(&before[..], after, &mut ended), (after, before, &mut begun)] {
                let changed = claims.iter().filter(|claim| edit.leaves.is_some() || !others.contains(claim));
                list.extend(changed.filter_map(|claim| Some((claim.entry()?, claim, edit))));
            }
        }
        let uniques = |all: &[(&Bytes, &Claim, &Edit)]| {
            all.iter().filter(|it| matches!(it.1, Claim::Unique(_))).map(|it| it.0.clone()).collect()
        };
        self.view().lock(&table.name, uniques(&ended), LockMode::Update).await?;
        ended
            .into_iter()
            .try_for_each(|(key, _, edit)| self.changes.add(&table.name, entry(key, edit, true)))?;
        let mut exist = self.view().lock(&table.name, uniques(&begun), LockMode::NoKeyUpdate).await?;
        for (key, claim, edit) in begun {
            if exist.insert(key.clone(), true) == Some(true) {
                return Err(table.enforcer()?.failure(claim, Some(&edit.change.row)));
            }
            self.changes.add(&table.name, entry(key, edit, false))?;
        }
        Ok(())
    }

    /// Deletes or changes the children of some parents, each given with the prefix of its references.
    async fn act(
        &mut self,
        parent: &Table,
        referrer: &Referrer,
        deletes: bool,
        parents: &[(Bytes, &Edit)],
    ) -> Result<()> {
        let prefixes: Vec<_> = parents.iter().map(|(prefix, _)| (&*referrer.child, prefix)).collect();
        let found = self.view().children(prefixes, usize::MAX).await?;
        let entries: Vec<_> = found
            .iter()
            .zip(parents)
            .flat_map(|(entries, (_, edit))| entries.iter().zip(std::iter::repeat(*edit)))
            .collect();
        if entries.is_empty() {
            return Ok(());
        }
        if self.run.reading.fast_path.is_some() {
            return Err(gives_up());
        }
        let (child, action) = (Target(self.run.table(&referrer.child).await?), referrer.actions.of(deletes));
        let keys: Vec<_> = entries.iter().map(|(entry, _)| entry.value.clone()).collect();
        let removes = deletes && action == Action::Cascade;
        self.view()
            .lock(&child.0.name, keys.clone(), if removes { LockMode::Update } else { LockMode::NoKeyUpdate })
            .await?;
        let rows = self.view().rows(&child.0.name, keys).await?;
        // A row may have got another parent before it was locked.
        let claims = child.0.enforcer()?.claims_of(&rows.iter().flatten().collect::<Vec<_>>(), false)?;
        let current: HashSet<_> = claims.iter().flatten().filter_map(Claim::entry).collect();
        let pairs = rows.into_iter().zip(entries).filter(|(_, (entry, _))| current.contains(&entry.key));
        let (rows, causes): (Vec<_>, Vec<_>) =
            pairs.filter_map(|(row, (_, cause))| Some((row?, cause))).unzip();
        let edits = if removes {
            rows.into_iter().map(Edit::deleting).collect()
        } else {
            let new_values = |cause: &Edit| {
                referred_values(parent, referrer, (action == Action::Cascade).then_some(&cause.change.row))
            };
            self.update(&child, (referrer.id, action), rows, causes.into_iter().map(new_values).collect())
                .await?
        };
        self.add_caused(&child, &edits).await.map_err(|failure| child.0.naming_key(failure))?;
        self.caused.push_back((child.0, edits));
        Ok(())
    }

    /// An action can change the primary key of a child. The new one must be free, or be left by another row.
    async fn add_caused(&mut self, child: &Target, edits: &[Edit]) -> Result<()> {
        let taken = self.view().lock(&child.0.name, newly_taken(edits), LockMode::NoKeyUpdate).await?;
        match taken.iter().find(|(_, exists)| **exists) {
            Some((key, _)) => Err(duplicate(key)),
            None => self.changes.append(child.changes(edits)?),
        }
    }

    /// Gives the columns of a foreign key these values, or their defaults.
    async fn update(
        &mut self,
        child: &Target,
        (id, action): (u64, Action),
        rows: Vec<v1::Row>,
        mut values: Vec<crate::Row>,
    ) -> Result<Vec<Edit>> {
        let columns =
            child.columns(child.0.rules.constraint(id).map(|it| it.columns.clone()).unwrap_or_default())?;
        for (place, column) in columns.iter().enumerate() {
            if let (Action::SetDefault, Some(default)) = (action, child.0.rules.defaults.get(&column.name)) {
                defaults::fill(self.run, &child.0, &[(place, column, default.as_str())], &mut values).await?;
            }
        }
        rows.into_iter().zip(values).map(|(row, values)| child.changing(row, &columns, values)).collect()
    }
}

/// The values of a parent's row that a foreign key refers to. Without a row, they are NULL.
fn referred_values(parent: &Table, referrer: &Referrer, row: Option<&v1::Row>) -> crate::Row {
    let decoded = parent
        .schema
        .as_ref()
        .zip(row)
        .map(|(schema, row)| (schema.fields(), schema.row(Some(&row.key), &row.value).0));
    let value =
        |name: &String| decoded.as_ref().and_then(|(fields, row)| row.get(fields.place(name)?)).cloned();
    referrer.columns.iter().map(|name| value(name).map(Datum::into_owned).unwrap_or_default()).collect()
}
