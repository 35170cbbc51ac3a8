//! Renames, defines and drops several tables in one command. It checks all edits first, so it applies all or none.

use super::alter::alter_table;
use super::define::{check_change, check_room};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::revisions::{Alteration, Revision, TableEdit};
use super::spec::{check_table_name, draft_of};
use super::state::State;
use super::tables::drop_table;
use crate::definition::{LEASE, PENDING, PROTECTED, TABLE};
use std::collections::BTreeSet;

pub(super) fn edit_tables(
    state: &mut State,
    mut edits: Vec<TableEdit>,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    check(state, &edits)?;
    // A drop frees its name first.
    edits.sort_by_key(|edit| edit.name.is_some());
    for TableEdit { table: id, name, definitions } in edits {
        for (definition, removes) in definitions {
            alter_table(state, id, (Alteration::Define { definition, removes }, time_ms), changes)?;
        }
        let table = state.tables.get_mut(&id).ok_or(Rejection::NoTable(id))?;
        let is_draft = draft_of(&table.name).is_some();
        match name {
            // No backup has a draft.
            None => drop(drop_table(state, id, if is_draft { 0 } else { time_ms }, changes)?),
            Some(name) if name != table.name => {
                if is_draft {
                    table.created_ms = time_ms;
                } else {
                    let old =
                        Revision { name: Some(table.name.clone()), ..Revision::of_settings(table, time_ms) };
                    state.add_revision(old);
                }
                // Clients follow a table by its name, so only a whole map tells them that it has gone.
                changes.all |= !is_draft;
                changes.tables.insert(id);
                state.rename_table(id, name);
            }
            Some(_) => {}
        }
    }
    Ok(Reply::Done)
}

impl TableEdit {
    /// Whether another transaction has yet to write its table, or holds a lease that would refuse the writes of this one.
    #[must_use]
    pub fn is_blocked(&self, state: &State) -> bool {
        let has = |name: &str, removal| {
            self.definitions
                .iter()
                .any(|(it, removes)| *removes == removal && it.kind == TABLE && it.name == name)
        };
        let stays = |name| {
            state.table(self.table).is_some_and(|table| table.definitions.get(TABLE, name).is_some())
                && !has(name, true)
        };
        stays(PENDING) || stays(LEASE) && has(PENDING, false)
    }
}

fn check(state: &State, edits: &[TableEdit]) -> Result<(), Rejection> {
    const TWICE: Rejection =
        Rejection::BadDefinition("a table, a name or a definition appears twice: give each once");
    if edits.iter().any(|edit| edit.is_blocked(state)) {
        return Err(Rejection::StaleDefinition);
    }
    let (ids, mut names): (BTreeSet<_>, _) = (edits.iter().map(|edit| edit.table).collect(), BTreeSet::new());
    for TableEdit { table, name, definitions } in edits {
        let table = state.table(*table).ok_or(Rejection::NoTable(*table))?;
        if table.restoring.is_some() {
            return Err(Rejection::TableRestoring(Box::new(table.clone())));
        }
        let distinct: BTreeSet<_> = definitions.iter().map(|(it, _)| (&it.kind, &it.name)).collect();
        if ids.len() < edits.len()
            || distinct.len() < definitions.len()
            || !name.iter().all(|name| names.insert(name))
        {
            return Err(TWICE);
        }
        definitions.iter().try_for_each(|(definition, _)| check_change(table, definition))?;
        let protection = definitions.iter().find(|(it, _)| it.kind == TABLE && it.name == PROTECTED);
        match name {
            None if protection.map_or(table.definitions.is_protected(), |(_, removes)| !removes) => {
                return Err(Rejection::TableProtected(table.name.clone()));
            }
            Some(name) if *name != table.name => {
                check_table_name(name).map_err(Rejection::BadTable)?;
                if let Some(other) = state.table_named(name).filter(|other| !ids.contains(&other.id)) {
                    return Err(Rejection::TableExists(Box::new(other.clone())));
                }
            }
            Some(_) | None => {}
        }
    }
    let added = edits.iter().flat_map(|edit| &edit.definitions).filter(|(_, removes)| !removes);
    check_room(state, added.map(|(definition, _)| definition.size()).sum(), 0)
}
