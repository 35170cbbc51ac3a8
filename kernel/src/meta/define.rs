//! Guards of definitions. The metadata bounds them, and checks only those that the core reads.

use super::cluster_version::ClusterVersion;
use super::qualified::is_qualified_name;
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::spec::Eviction;
use super::state::{State, Table};
use crate::definition::{
    DIALECT, Definition, Definitions, GROUPS, HASHED, LEASE, PENDING, STALE_ENTRIES, TABLE, is_hold,
};
use crate::ids::TableId;
use crate::limits::{DEFINITION_BYTES_MAX, DEFINITION_NAME_BYTES_MAX, DEFINITIONS_BYTES_MAX};
use crate::shape::{BadShape, Shape};

/// Creates a table with `create`, and gives it its first definitions in the same command.
pub(super) fn create_table(
    state: &mut State,
    (name, shape, eviction): (&str, Shape, Eviction),
    definitions: &Definitions,
    create: impl FnOnce(&mut State) -> Result<Reply, Rejection>,
) -> Result<Reply, Rejection> {
    check_first(shape, definitions)?;
    definitions.iter().try_for_each(|definition| check_version(state, definition))?;
    check_eviction(eviction, definitions)?;
    check_room(state, definitions.iter().map(Definition::size).sum(), 0)?;
    let replaced = state.replaced_by(name, definitions)?;
    let (version, reply) = (state.applied, create(state)?);
    let Reply::Created(Table { id, .. }, tablets) = reply else { return Ok(reply) };
    let table = state.tables.get_mut(&id).ok_or(Rejection::NoTable(id))?;
    definitions.iter().for_each(|first| table.definitions.set(Definition { version, ..first.clone() }));
    if let Some(replaced) = replaced {
        state.inherit(id, &replaced);
    }
    Ok(Reply::Created(state.tables[&id].clone(), tablets))
}

/// Other dialects would lose parts of their objects.
pub(super) fn check_eviction(eviction: Eviction, definitions: &Definitions) -> Result<(), Rejection> {
    if eviction != Eviction::None && definitions.dialect().is_some() && !definitions.is_hashed() {
        return Err(Rejection::BadTable(BadShape::Evicts.into()));
    }
    Ok(())
}

/// Checks the definitions with which a table of this shape is to be created.
///
/// # Errors
/// `BadDefinition`.
pub fn check_first(shape: Shape, definitions: &Definitions) -> Result<(), Rejection> {
    definitions.iter().try_for_each(check)?;
    let (has_rule, has_dialect) = (definitions.get(TABLE, GROUPS).is_some(), shape == Shape::Dialect);
    let why = if has_rule && definitions.groups().is_none() {
        "the rule of row groups is malformed: give a count, and a separator of 1 to 8 bytes"
    } else if has_rule && !shape.is_rows() && !has_dialect {
        "--together is for tables with the shape rows: leave it out"
    } else if has_dialect != definitions.dialect().is_some() || has_dialect && !has_rule {
        "a dialect needs its name and its row groups as definitions: create the table with `ebla table create`"
    } else {
        return Ok(());
    };
    Err(Rejection::BadDefinition(why))
}

/// Sets or removes a definition, if the present one has the version of `wanted`; 0 stands for none.
pub(super) fn define(
    state: &mut State,
    id: TableId,
    (wanted, removes): (Definition, bool),
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let table = state.table(id).ok_or(Rejection::NoTable(id))?;
    check_change(state, table, &wanted)?;
    let present = table.definitions.get(&wanted.kind, &wanted.name);
    check_room(state, if removes { 0 } else { wanted.size() }, present.map_or(0, Definition::size))?;
    state.store_definition(id, (wanted, removes), changes);
    Ok(Reply::Changed(state.tables[&id].clone()))
}

impl State {
    /// Sets or removes a definition without any check.
    pub(super) fn store_definition(
        &mut self,
        id: TableId,
        (wanted, removes): (Definition, bool),
        changes: &mut Changes,
    ) {
        let Some(table) = self.tables.get_mut(&id) else { return };
        if removes {
            table.definitions.remove(&wanted.kind, &wanted.name);
        } else {
            table.definitions.set(Definition { version: self.applied, ..wanted });
        }
        changes.tables.insert(id);
    }
}

pub(super) fn check_change(state: &State, table: &Table, wanted: &Definition) -> Result<(), Rejection> {
    check(wanted)?;
    check_version(state, wanted)?;
    // A restore sets them before it opens the table.
    if wanted.kind == TABLE
        && [GROUPS, DIALECT, HASHED].contains(&wanted.name.as_str())
        && table.restoring.is_none()
    {
        let why =
            "the row groups and the dialect of a table are fixed: create another table, and load the rows";
        return Err(Rejection::BadDefinition(why));
    }
    // Holds and renewals say nothing about the rows, and a loss cannot wait.
    let passes_mark = is_hold(&wanted.kind, &wanted.name)
        || wanted.kind == TABLE
            && (wanted.name == STALE_ENTRIES || wanted.name == LEASE && wanted.version > 0);
    if table.definitions.is_marked() && !passes_mark {
        return Err(Rejection::StaleDefinition);
    }
    let is_current = match table.definitions.get(&wanted.kind, &wanted.name) {
        // Its holder may not know the version of its last renewal.
        Some(present) if wanted.kind == TABLE && [LEASE, PENDING].contains(&&*wanted.name) => {
            present.bytes == wanted.bytes
        }
        // The lease would refuse the pending commit.
        None if wanted.kind == TABLE && wanted.name == LEASE && table.definitions.pending().is_some() => {
            false
        }
        present => present.map_or(0, |present| present.version) == wanted.version,
    };
    if is_current { Ok(()) } else { Err(Rejection::StaleDefinition) }
}

/// Masters of release 0.4.0 refuse a long qualified name.
fn check_version(state: &State, definition: &Definition) -> Result<(), Rejection> {
    if definition.name.len() > DEFINITION_NAME_BYTES_MAX && !state.is_of_version_5() {
        return Err(Rejection::NeedsVersion(ClusterVersion::FIFTH));
    }
    Ok(())
}

fn check(definition: &Definition) -> Result<(), Rejection> {
    let fits = |name: &str| (1..=DEFINITION_NAME_BYTES_MAX).contains(&name.len());
    if fits(&definition.kind)
        && (fits(&definition.name) || is_qualified_name(&definition.name))
        && definition.bytes.len() <= DEFINITION_BYTES_MAX
    {
        return Ok(());
    }
    let why =
        "a definition has a kind and a name of 1 to 128 bytes, and at most 1 MiB of content: shorten it";
    Err(Rejection::BadDefinition(why))
}

pub(super) fn check_room(state: &State, added_bytes: usize, freed_bytes: usize) -> Result<(), Rejection> {
    let all: usize = state.tables().flat_map(|table| table.definitions.iter()).map(Definition::size).sum();
    if all + added_bytes <= DEFINITIONS_BYTES_MAX + freed_bytes {
        return Ok(());
    }
    Err(Rejection::BadDefinition(
        "all definitions together may have 64 MiB: drop tables that you do not need",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::PROTECTED;
    use crate::ids::{ServerId, TabletId};
    use crate::meta::{
        ClusterId, ClusterVersion, Command, NewTablet, RegisterServer, TableSpec, Wish, apply,
        decode_snapshot, encode_snapshot,
    };
    use crate::range::KeyRange;
    use crate::shape::row_groups::RowGroups;
    use std::collections::BTreeMap;

    const ID: TableId = TableId(1);

    fn run(state: &mut State, command: Command) -> Reply {
        let command = Command::decode(&command.encode()).unwrap();
        apply(state, state.applied + 1, command).0
    }

    fn groups() -> Definition {
        Definition::new(TABLE, GROUPS, RowGroups { count: 1, separator: b"/" }.encode())
    }

    /// A cluster with one table that has row groups.
    fn cluster() -> State {
        let mut state = State::default();
        run(&mut state, Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() });
        run(&mut state, Command::Finalize { version: ClusterVersion::THIRD });
        run(&mut state, Command::RegisterServer(RegisterServer::first(1, "a:1")));
        let spec = TableSpec { replicas: 1, min_in_sync: 1, ..TableSpec::default() };
        let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
        let definitions = [groups()].into_iter().collect();
        let (name, shape) = ("t".to_owned(), Shape::Rows);
        let create = Command::CreateDefinedTable {
            name,
            spec: Box::new(spec),
            shape,
            tablets,
            time_ms: 1,
            key: None,
            definitions,
        };
        assert!(matches!(run(&mut state, create), Reply::Created(..)));
        state
    }

    fn set(kind: &str, name: &str, version: u64) -> Command {
        let definition = Definition { version, ..Definition::new(kind, name, "x") };
        Command::Define { table: ID, definition, removes: false }
    }

    #[test]
    fn a_definition_changes_on_its_version_and_survives_a_snapshot() {
        let mut state = cluster();
        assert!(matches!(run(&mut state, set("feed", "a", 0)), Reply::Changed(_)));
        let version = state.table(ID).unwrap().definitions.get("feed", "a").unwrap().version;
        assert_eq!(run(&mut state, set("feed", "a", 0)), Reply::Rejected(Rejection::StaleDefinition));
        assert!(matches!(run(&mut state, set("feed", "a", version)), Reply::Changed(_)));
        assert_eq!(decode_snapshot(&encode_snapshot(&state)).unwrap(), state);
        let fixed = run(&mut state, set(TABLE, GROUPS, 4));
        assert!(matches!(fixed, Reply::Rejected(Rejection::BadDefinition(_))));
    }

    #[test]
    fn earlier_definitions_stay_for_the_retention() {
        let mut state = cluster();
        run(&mut state, Command::Finalize { version: ClusterVersion::FOURTH });
        let alter = |state: &mut State, time_ms, bytes: &'static str| {
            let version = state.table(ID).unwrap().definitions.get("f", "a").map_or(0, |it| it.version);
            let definition = Definition { version, ..Definition::new("f", "a", bytes) };
            let alteration = crate::meta::Alteration::Define { definition, removes: bytes.is_empty() };
            run(state, Command::AlterTable { table: ID, alteration, time_ms });
        };
        let at = |state: &State, ms| {
            let table = state.revisions().undo(state.table(ID)?.clone(), crate::hlc::Hlc::new(ms, 0))?;
            Some(table.definitions.get("f", "a").map(|it| it.bytes[0]))
        };
        for (time_ms, bytes) in [(10, "x"), (20, "y"), (30, "")] {
            alter(&mut state, time_ms, bytes);
        }
        assert_eq!([10, 11, 21, 31].map(|ms| at(&state, ms).unwrap()), [None, Some(b'x'), Some(b'y'), None]);
        alter(&mut state, 25 + crate::limits::RETENTION_MS_DEFAULT, "z");
        assert_eq!([20, 21].map(|ms| at(&state, ms)), [None, Some(Some(b'y'))]);
        assert_eq!(decode_snapshot(&encode_snapshot(&state)).unwrap(), state);
    }

    #[test]
    fn a_protected_table_is_not_dropped() {
        let mut state = cluster();
        run(&mut state, set(TABLE, PROTECTED, 0));
        let (version, drop) = (state.applied, Command::DropTable { table: ID, time_ms: 2 });
        assert!(matches!(run(&mut state, drop.clone()), Reply::Rejected(Rejection::TableProtected(_))));
        let definition = Definition { version, ..Definition::new(TABLE, PROTECTED, "") };
        run(&mut state, Command::Define { table: ID, definition, removes: true });
        assert!(matches!(run(&mut state, drop), Reply::Dropped(_)));
    }

    #[test]
    fn an_edit_is_atomic_and_needs_its_lease() {
        let mut state = cluster();
        run(&mut state, Command::Finalize { version: ClusterVersion::FOURTH });
        run(&mut state, set(TABLE, LEASE, 0));
        let rename = |holder: &'static str| {
            let lease = Definition { version: 1, ..Definition::new(TABLE, LEASE, holder) };
            let definitions = vec![(Definition::new("f", "a", "x"), false), (lease, true)];
            let edits = vec![crate::meta::TableEdit { table: ID, name: Some("u".to_owned()), definitions }];
            Command::EditTables { edits, time_ms: 2 }
        };
        let before = state.table(ID).cloned();
        assert_eq!(run(&mut state, rename("other")), Reply::Rejected(Rejection::StaleDefinition));
        assert_eq!(state.table_named("t").cloned(), before);
        assert_eq!(run(&mut state, rename("x")), Reply::Done);
        assert!(
            state.table_named("t").is_none() && state.table_named("u").unwrap().definitions.lease().is_none()
        );
        assert_eq!(run(&mut state, set(TABLE, LEASE, 1)), Reply::Rejected(Rejection::StaleDefinition));
        assert_eq!(decode_snapshot(&encode_snapshot(&state)).unwrap(), state);
    }

    #[test]
    fn a_pending_table_takes_only_the_edit_that_ends_its_mark() {
        let mut state = cluster();
        run(&mut state, Command::Finalize { version: ClusterVersion::FOURTH });
        run(&mut state, set(TABLE, PENDING, 0));
        assert_eq!(run(&mut state, set(TABLE, LEASE, 0)), Reply::Rejected(Rejection::StaleDefinition));
        let mut edit = |mark: Option<&'static str>| {
            let definitions =
                mark.map(|id| (Definition::new(TABLE, PENDING, id), true)).into_iter().collect();
            let edits = vec![crate::meta::TableEdit { table: ID, name: Some("u".to_owned()), definitions }];
            run(&mut state, Command::EditTables { edits, time_ms: 2 }) == Reply::Done
        };
        assert_eq!(
            [edit(None), edit(Some("other")), edit(Some("x")), edit(None)],
            [false, false, true, true]
        );
    }

    #[test]
    fn a_split_moves_to_the_start_of_a_group() {
        let state = cluster();
        let split = |at: &'static str| Wish::Split { tablet: TabletId(1), at: vec![at.into()] };
        assert_eq!(crate::meta::split::fitting(&state, split("a/7")), split("a/"));
        assert!(crate::meta::split::check(&state, TabletId(1), &["a/7".into()]).is_err());
    }

    #[test]
    fn a_dialect_needs_its_name_and_its_groups() {
        let name = Definition::new(TABLE, DIALECT, "lists");
        let check =
            |shape, first: &[Definition]| check_first(shape, &first.iter().cloned().collect()).is_ok();
        assert!(check(Shape::Dialect, &[name.clone(), groups()]));
        assert!(!check(Shape::Dialect, &[groups()]) && !check(Shape::Rows, &[name, groups()]));
        assert!(!check(Shape::LOG, &[groups()]));
    }
}
