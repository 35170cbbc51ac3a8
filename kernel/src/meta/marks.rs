//! The masters' side of a [DDL commit](crate::ddl): marks tables, and then applies or discards their edits.
//!
//! The prepare makes every check. Until the resolve, nothing may change that one of them relied on (n8).

use super::alter::revise;
use super::edit_tables::{apply_edits, check};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::revisions::{Alteration, Revision, TableEdit};
use super::state::State;
use crate::ddl::{DdlCommit, Mark, Outcome};
use crate::definition::{Definition, MARK, TABLE};
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::mutated;
use std::collections::BTreeSet;

/// Checks all edits, and stores each as the mark of its table. A repetition changes nothing.
pub(super) fn prepare(
    state: &mut State,
    (commit, edits): (DdlCommit, Vec<TableEdit>),
    marked_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    if state.has_marks_of(commit)? {
        return Ok(Reply::Done);
    }
    if edits.iter().any(|edit| edit.must_wait(state)) {
        return Err(Rejection::StaleDefinition);
    }
    check(state, &edits)?;
    // A mark on the table of the decision rows could never be resolved.
    if edits.is_empty() || edits.iter().any(|edit| !state.tables[&edit.table].role().takes_user_writes()) {
        return Err(Rejection::BadDefinition("only the tables of users take marks: name some of those"));
    }
    let version = state.applied;
    for TableEdit { table, name, definitions } in edits {
        let mark = Mark { commit, version, marked_ms, name, definitions };
        state.store_definition(table, (mark.definition(), false), changes);
    }
    Ok(Reply::Done)
}

/// Applies or discards the edits of a commit. It checks only that their marks exist.
pub(super) fn resolve(
    state: &mut State,
    (commit, outcome): (DdlCommit, Outcome),
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let marks: Vec<_> = state.marks_of(commit).map(|(table, mark)| (table.id, mark)).collect();
    let marked_ms = marks.first().ok_or(Rejection::StaleDefinition)?.1.marked_ms;
    for (table, _) in &marks {
        state.store_definition(*table, (Definition::new(TABLE, MARK, ""), true), changes);
    }
    let Outcome::Committed(ts) = outcome else { return Ok(Reply::Done) };
    if mutated!(ResolveRefuses) {
        let edit = |(table, Mark { name, definitions, .. })| TableEdit { table, name, definitions };
        check(state, &marks.iter().cloned().map(edit).collect::<Vec<_>>())?;
    }
    let time_ms = time_ms.max(marked_ms).max(if mutated!(DefinitionBelowWrite) { 0 } else { ts.ms() });
    for (table, mark) in &marks {
        for (definition, removes) in mark.changes(&state.tables[table].definitions).cloned() {
            let alteration = Alteration::Define { definition: definition.clone(), removes };
            revise(state, *table, (alteration, time_ms), |state, _| {
                state.store_definition(*table, (definition, removes), changes);
                Ok(())
            })?;
        }
    }
    let tables: Vec<_> = marks.iter().map(|(table, _)| *table).collect();
    let renames =
        marks.into_iter().map(|(table, mark)| TableEdit { table, name: mark.name, definitions: Vec::new() });
    apply_edits(state, renames.collect(), time_ms, changes)?;
    if commit.opened.is_some() {
        tables.into_iter().for_each(|table| record_gap(state, table, ts, time_ms));
        state.record_migration(ts, time_ms);
    }
    Ok(Reply::Done)
}

/// The gap is a revision of the table. Its definition has the start, and no version.
fn record_gap(state: &mut State, id: TableId, start: Hlc, end_ms: u64) {
    if let Some(table) = state.table(id) {
        let definition = Some(Definition::new(TABLE, MARK, start.0.to_be_bytes().to_vec()));
        let revision = Revision { definition, ..Revision::of_settings(table, end_ms) };
        state.add_revision(revision);
    }
}

impl State {
    /// Whether a commit has marks.
    ///
    /// # Errors
    /// `StaleDefinition` if they have its id and another row. That request would pass the rights to them, and could delete
    /// their committed row.
    pub fn has_marks_of(&self, commit: DdlCommit) -> Result<bool, Rejection> {
        match self.marks().find(|(_, mark)| mark.commit.id == commit.id) {
            Some((_, mark)) if mark.commit != commit => Err(Rejection::StaleDefinition),
            found => Ok(found.is_some()),
        }
    }

    /// The tables whose definitions at `ts` may lack the edits of a DDL commit whose writes lie below it (n10). No backup
    /// of one of them, or of the whole cluster, has that timestamp.
    #[must_use]
    pub fn tables_in_ddl_gap(&self, ts: Hlc) -> BTreeSet<TableId> {
        let covers = |revision: &&Revision| {
            let gap = revision.definition.as_ref().filter(|it| it.kind == TABLE && it.name == MARK);
            let start =
                gap.and_then(|it| it.bytes.first_chunk()).map(|start| Hlc(u64::from_be_bytes(*start)));
            start.is_some_and(|start| start <= ts && ts.ms() <= revision.until_ms)
        };
        let marked =
            self.marks().filter(|(_, mark)| mark.commit.opened.is_some() && mark.marked_ms <= ts.ms());
        let resolved = self.revisions.kept.iter().filter(covers);
        marked.map(|(table, _)| table.id).chain(resolved.map(|revision| revision.table)).collect()
    }
}
