//! Renames, defines and drops several tables in one command. It checks all edits first, so it applies all or none.

use super::alter::alter_table;
use super::cluster_version::ClusterVersion;
use super::define::{check_change, check_room};
use super::qualified::is_namespace;
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::revisions::{Alteration, Revision, TableEdit};
use super::role::TableRole;
use super::schedule;
use super::spec::check_table_name;
use super::state::{State, Table};
use super::tables::drop_table;
use crate::definition::{LEASE, MARK, PENDING, PROTECTED, RETIRED, TABLE, WITHIN};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn edit_tables(
    state: &mut State,
    edits: Vec<TableEdit>,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    check(state, &edits)?;
    apply_edits(state, edits, time_ms, changes)
}

/// The edits have passed [`check`].
pub(super) fn apply_edits(
    state: &mut State,
    mut edits: Vec<TableEdit>,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    // A drop frees its name first. A namespace goes after its tables, which remember its oid.
    let has_identities = state.cluster_version() >= ClusterVersion::SIXTH;
    edits.sort_by_cached_key(|edit| {
        let name = state.name_of_table(edit.table);
        let is_last = has_identities && edit.name.is_none() && is_namespace(name);
        (edit.name.is_some(), is_last.then_some(Reverse(name.len())))
    });
    let edited = edits.iter().filter_map(|edit| state.table(edit.table));
    let mut histories: BTreeMap<_, _> =
        edited.filter_map(|it| Some((it.oid(), state.history_until_now(it)?))).collect();
    let kept = edits.iter().filter(|edit| edit.name.is_some()).filter_map(|edit| state.table(edit.table));
    let (continued, mut renamed): (BTreeSet<_>, _) = (kept.map(Table::oid).collect(), Vec::new());
    for TableEdit { table: id, name, definitions } in edits {
        for (definition, removes) in definitions {
            alter_table(state, id, (Alteration::Define { definition, removes }, time_ms), changes)?;
        }
        let table = state.table(id).cloned().ok_or(Rejection::NoTable(id))?;
        let retirement = state.retirement_at(&table, time_ms, continued.contains(&table.oid()));
        match name {
            None if state.may_retire(&table) && retirement.until_ms > time_ms => {
                state.retire_table(&table, retirement, changes);
            }
            // Only `DropTable` purges what a backup reads.
            None if table.role() == TableRole::Retired && state.is_in_backup(id) => {}
            // No backup has a draft.
            None if table.role() == TableRole::Draft => drop(drop_table(state, id, 0, changes)?),
            None => drop(drop_table(state, id, time_ms, changes)?),
            Some(name) if name != table.name => {
                rename(state, &table, (name, time_ms), changes);
                renamed.push((id, histories.remove(&table.oid())));
            }
            Some(_) => {}
        }
    }
    // Only now have all tables given up their names.
    let names_namespace = renamed.iter().any(|(id, _)| is_namespace(state.name_of_table(*id)));
    for (id, history) in renamed {
        state.date_name(id, history, time_ms);
    }
    if names_namespace {
        state.supersede_retired(&[], changes);
    }
    Ok(Reply::Done)
}

/// Also publishes a draft, or brings retired storage back.
fn rename(state: &mut State, old: &Table, (name, time_ms): (String, u64), changes: &mut Changes) {
    let is_draft = old.role() == TableRole::Draft;
    if !is_draft {
        state.add_revision(Revision { name: Some(old.name.clone()), ..Revision::of_settings(old, time_ms) });
    }
    if state.may_retire(old) {
        state.free_name(old, time_ms);
        schedule::follow_rename(state, (&old.name, &name), changes);
    }
    if let Some(table) = state.tables.get_mut(&old.id) {
        if is_draft {
            table.created_ms = time_ms;
        } else if old.role() == TableRole::Retired {
            table.definitions.remove(TABLE, RETIRED);
            table.definitions.remove(TABLE, WITHIN);
        }
    }
    // Clients follow a table by its name, so only a whole map tells them that it has gone.
    changes.all |= !is_draft;
    changes.tables.insert(old.id);
    state.rename_table(old.id, name);
}

impl TableEdit {
    /// Whether another transaction has the lease of its table, has marked it, or has yet to write it.
    #[must_use]
    pub fn must_wait(&self, state: &State) -> bool {
        let has_lease = self.definitions.iter().any(|(it, _)| it.kind == TABLE && it.name == LEASE);
        self.is_blocked(state) || !has_lease && state.table(self.table).is_some_and(Table::is_being_altered)
    }

    /// The part of that for which masters of every release refuse the command.
    fn is_blocked(&self, state: &State) -> bool {
        let has = |name: &str, removal| {
            self.definitions
                .iter()
                .any(|(it, removes)| *removes == removal && it.kind == TABLE && it.name == name)
        };
        let stays = |name| {
            state.table(self.table).is_some_and(|table| table.definitions.get(TABLE, name).is_some())
                && !has(name, true)
        };
        stays(MARK) || stays(PENDING) || stays(LEASE) && has(PENDING, false)
    }
}

pub(super) fn check(state: &State, edits: &[TableEdit]) -> Result<(), Rejection> {
    const TWICE: Rejection =
        Rejection::BadDefinition("a table, a name or a definition appears twice: give each once");
    if edits.iter().any(|edit| edit.is_blocked(state)) {
        return Err(Rejection::StaleDefinition);
    }
    let (ids, mut names): (BTreeSet<_>, _) = (edits.iter().map(|edit| edit.table).collect(), BTreeSet::new());
    let reserved = state.reserved_names();
    check_namespaces(state, edits)?;
    for TableEdit { table, name, definitions } in edits {
        let table = state.table(*table).ok_or(Rejection::NoTable(*table))?;
        if table.restoring.is_some() {
            return Err(Rejection::TableRestoring(Box::new(table.clone())));
        }
        state.check_no_decisions_in(table)?;
        let distinct: BTreeSet<_> = definitions.iter().map(|(it, _)| (&it.kind, &it.name)).collect();
        if ids.len() < edits.len()
            || distinct.len() < definitions.len()
            || !name.iter().all(|name| names.insert(name))
        {
            return Err(TWICE);
        }
        definitions.iter().try_for_each(|(definition, _)| check_change(state, table, definition))?;
        let protection = definitions.iter().find(|(it, _)| it.kind == TABLE && it.name == PROTECTED);
        match name {
            None if protection.map_or(table.definitions.is_protected(), |(_, removes)| !removes) => {
                return Err(Rejection::TableProtected(table.name.clone()));
            }
            Some(name) if *name != table.name => {
                check_table_name(name).map_err(Rejection::BadTable)?;
                let other = state.table_named(name).filter(|other| !ids.contains(&other.id));
                if let Some(other) = other.or(reserved.get(name).copied()) {
                    return Err(Rejection::TableExists(Box::new(other.clone())));
                }
                if state.is_of_version_5() && table.role() != TableRole::User {
                    check_only_storage(state, table, edits)?;
                }
            }
            Some(_) | None => {}
        }
    }
    let added = edits.iter().flat_map(|edit| &edit.definitions).filter(|(_, removes)| !removes);
    check_room(state, added.map(|(definition, _)| definition.size()).sum(), 0)
}

/// Each name that the edits give has its namespace afterwards, and each namespace that they remove is empty.
fn check_namespaces(state: &State, edits: &[TableEdit]) -> Result<(), Rejection> {
    let is_edited = |table: &Table| edits.iter().any(|edit| edit.table == table.id);
    let after = |name: &str| {
        let is_given = edits.iter().any(|edit| edit.name.as_deref() == Some(name));
        (is_given || state.table_named(name).is_some_and(is_edited)).then_some(is_given)
    };
    for edit in edits {
        edit.name.iter().try_for_each(|name| state.check_namespace_of(name, after))?;
        if let Some(Table { name, .. }) = state.table(edit.table).filter(|it| is_namespace(&it.name))
            && after(name) == Some(false)
        {
            state.check_holds_nothing(name, |other| !is_edited(other))?;
        }
    }
    Ok(())
}

/// Hidden storage gets a name only if its table has no other storage afterwards.
fn check_only_storage(state: &State, table: &Table, edits: &[TableEdit]) -> Result<(), Rejection> {
    let has_name = |other: &Table| match edits.iter().find(|edit| edit.table == other.id) {
        Some(edit) => edit.name.as_deref().is_some_and(|name| TableRole::of(name) == TableRole::User),
        None => other.role() == TableRole::User,
    };
    match state.tables().find(|other| other.id != table.id && other.oid() == table.oid() && has_name(other)) {
        Some(other) => Err(Rejection::TableExists(Box::new(other.clone()))),
        None => Ok(()),
    }
}
