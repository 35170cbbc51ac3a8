//! What restored tables need of other tables: their sequences, enums and namespaces, and the other ends of their foreign keys.
//!
//! It reads only the names in the definitions of SQL. Workers link the tables.

use crate::dependents::{RULES, enums_in};
use crate::names::{VIEW, content};
use ebla_backup::{Manifest, TableEntry};
use ebla_kernel::definition::Definitions;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{State, Table, TableRole, database_of, is_namespace, namespaces_of};
use ebla_kernel::name_history::NameHistory;
use ebla_proto::hooks::SCHEMA;
use serde_json::Value;
use std::collections::BTreeSet;

/// The tables of a restore: their ids in the backup, and their new names.
type Restored = [(TableId, String)];

fn rules(definitions: &Definitions) -> Value {
    definitions.get(RULES, RULES).map(content).unwrap_or_default()
}

/// The parents and children of a table. A copy under another name has none.
fn linked(name: &str, definitions: &Definitions) -> Vec<String> {
    let rules = rules(definitions);
    let list = |field: &str| rules[field].as_array().filter(|_| rules["table"] == name).into_iter().flatten();
    let parents = list("constraints").map(|it| &it["rule"]["foreign"]["parent"]);
    let children = list("referrers").map(|it| &it["child"]);
    parents.chain(children).filter_map(Value::as_str).map(str::to_owned).collect()
}

/// The sequences from which the defaults of a table draw.
fn sequences(entry: &TableEntry) -> Vec<String> {
    let rules = rules(&entry.settings.definitions());
    let defaults = rules["defaults"].as_object().into_iter().flat_map(|all| all.values());
    let calls = defaults.filter_map(Value::as_str).flat_map(|default| default.split("nextval('").skip(1));
    calls.filter_map(|call| Some(call.split_once('\'')?.0.trim_matches('"').to_owned())).collect()
}

/// The enums of the columns of a table.
fn enums(definitions: &Definitions) -> Vec<String> {
    let schema = definitions.get(SCHEMA, SCHEMA).map(content).unwrap_or_default();
    enums_in(&schema).into_iter().map(str::to_owned).collect()
}

/// Tells whether the names in a restored table may have changed their meaning, or may collide: its database has tables
/// that the restore does not bring.
pub(super) fn needs_catching_up(
    state: &State,
    restored: &Restored,
) -> impl Fn(&str, &Definitions) -> bool + use<> {
    let inside: BTreeSet<_> = restored.iter().map(|(_, name)| name).collect();
    let outside = state.tables().filter(|it| it.role() == TableRole::User && !inside.contains(&it.name));
    let databases: BTreeSet<_> = outside.map(|table| database_of(&table.name).to_owned()).collect();
    move |name, definitions| {
        let has_names = definitions.iter().any(|it| it.kind == RULES || it.kind == VIEW);
        databases.contains(database_of(name)) && (has_names || !enums(definitions).is_empty())
    }
}

/// Tells whether a foreign key links a restored table, by its name and definitions, with one that the restore does not bring.
pub(super) fn needs_linking(
    state: &State,
    restored: &Restored,
) -> impl Fn(&str, &Definitions) -> bool + use<> {
    let inside: BTreeSet<_> = restored.iter().map(|(_, name)| name.clone()).collect();
    let outside = state.tables().filter(|table| !inside.contains(&table.name));
    let linked_from_outside: BTreeSet<_> =
        outside.flat_map(|table| linked(&table.name, &table.definitions)).collect();
    move |name, definitions| {
        linked_from_outside.contains(name)
            || linked(name, definitions).iter().any(|other| !inside.contains(other))
    }
}

/// Adds the databases and schemas that the tables need and the cluster lacks. Leaves out those that it has.
pub(super) fn complete_namespaces(state: &State, manifest: &Manifest, restored: &mut Vec<(TableId, String)>) {
    let mut needed: BTreeSet<_> =
        restored.iter().flat_map(|(_, name)| namespaces_of(name)).map(str::to_owned).collect();
    needed.extend(restored.extract_if(.., |(_, name)| is_namespace(name)).map(|(_, name)| name));
    let entries = manifest
        .tables
        .iter()
        .filter(|it| needed.contains(&it.name) && state.table_named(&it.name).is_none());
    restored.extend(entries.map(|entry| (TableId(entry.id), entry.name.clone())));
}

/// Adds the sequences and enums that the tables need and the cluster lacks. Gives a warning for each.
pub(super) fn add_needed(
    state: &State,
    manifest: &Manifest,
    restored: &mut Vec<(TableId, String)>,
) -> Vec<String> {
    let entries = manifest.tables.iter().filter(|entry| restored.iter().any(|(id, _)| id.0 == entry.id));
    let needs = |entry: &TableEntry| {
        let enums = enums(&entry.settings.definitions()).into_iter().map(|name| (name, false));
        sequences(entry).into_iter().map(|name| (name, true)).chain(enums)
    };
    let mut missing: BTreeSet<_> = entries.flat_map(needs).collect();
    // One that was renamed since is still there. A copy waits for its own name, unless that is taken.
    let backup_ms = Hlc(manifest.ts).ms();
    let was_named = |table: &Table, name: &str| {
        let is_copy = || rules(&table.definitions)["table"].as_str().is_some_and(|own| own != table.name);
        table.role() == TableRole::User
            && NameHistory::of(&table.name, &table.definitions).name_before(backup_ms) == Some(name)
            && (state.table_named(name).is_some() || !is_copy())
    };
    // Only a sequence can come under another name.
    missing.retain(|(name, is_sequence)| {
        (*is_sequence || state.table_named(name).is_none())
            && restored.iter().all(|(_, other)| other != name)
            && !state.tables().any(|table| was_named(table, name))
    });
    let add = |(name, is_sequence): (String, bool)| {
        let is_it = |entry: &&TableEntry| {
            let rules = rules(&entry.settings.definitions());
            if is_sequence { rules["sequence"].is_object() } else { rules["is_type"] == true }
        };
        let Some(entry) = manifest.tables.iter().filter(|entry| entry.name == name).find(is_it) else {
            // A column has a copy of its enum.
            return (is_sequence && state.table_named(&name).is_none()).then(|| {
                format!("a default needs the sequence {name}, which the backup lacks: run CREATE SEQUENCE and setval")
            });
        };
        let mut names = std::iter::once(name.clone()).chain((1..).map(|number| format!("{name}{number}")));
        let free = names.find(|it| state.table_named(it).is_none())?;
        restored.push((TableId(entry.id), free.clone()));
        let (kind, user) = if is_sequence { ("sequence", "default") } else { ("type", "column") };
        Some(format!("the {kind} {free} is restored too, because a {user} needs it"))
    };
    missing.into_iter().filter_map(add).collect()
}
