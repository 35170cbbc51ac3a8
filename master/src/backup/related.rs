//! What restored tables need of other tables: their sequences and namespaces, and the other ends of their foreign keys.
//!
//! It reads only the names in the definitions of SQL. Workers link the tables.

use ebla_backup::{Manifest, TableEntry};
use ebla_kernel::definition::Definitions;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{State, is_namespace, namespaces_of};
use serde_json::Value;
use std::collections::BTreeSet;

/// Kind and name of the definition with constraints and defaults.
const RULES: &str = "sql";

/// The tables of a restore: their ids in the backup, and their new names.
type Restored = [(TableId, String)];

fn rules(definitions: &Definitions) -> Value {
    definitions.get(RULES, RULES).and_then(|it| serde_json::from_slice(&it.bytes).ok()).unwrap_or_default()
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

/// Adds the sequences that the tables need and the cluster lacks. Gives a warning for each.
pub(super) fn add_sequences(
    state: &State,
    manifest: &Manifest,
    restored: &mut Vec<(TableId, String)>,
) -> Vec<String> {
    let entries = manifest.tables.iter().filter(|entry| restored.iter().any(|(id, _)| id.0 == entry.id));
    let mut missing: BTreeSet<_> = entries.flat_map(sequences).collect();
    missing
        .retain(|name| state.table_named(name).is_none() && restored.iter().all(|(_, other)| other != name));
    let add = |name: String| {
        let is_it = |entry: &&TableEntry| {
            entry.name == name && rules(&entry.settings.definitions())["sequence"].is_object()
        };
        let Some(entry) = manifest.tables.iter().find(is_it) else {
            return format!(
                "a default needs the sequence {name}, which the backup lacks: run CREATE SEQUENCE and setval"
            );
        };
        restored.push((TableId(entry.id), name));
        format!("the sequence {} is restored too, because a default needs it", entry.name)
    };
    missing.into_iter().map(add).collect()
}
