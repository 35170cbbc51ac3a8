//! Refuses to drop a table that others need: the parent of a foreign key, the sequence of a default, the enum of a
//! column, or what a view reads. Also refuses to drop a table of a protected database or schema.
//!
//! Only masters see all tables, and every drop passes them. They read no more of SQL's definitions than the names in them.

use crate::names::{Name, VIEW, content};
use ebla_kernel::definition::{Definition, Definitions};
use ebla_kernel::meta::{
    ClusterVersion, Rejection, State, Table, TableEdit, TableRole, local_name, namespaces_of,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::SCHEMA;
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// Kind and name of the definition with a table's constraints and defaults.
pub(crate) const RULES: &str = "sql";

/// The tables that are to be dropped.
struct Dropped<'a> {
    /// By the names of the tables.
    rules: HashMap<&'a str, Value>,
    has_enum: bool,
    /// Whether the views of other tables count as dependents.
    counts_views: bool,
}

/// Checks the drop of a single table. The views that it stores need it, too. A refusal names a dependent only if the
/// caller `sees` its table.
pub(crate) fn check_drop(state: &State, table: &Table, sees: impl Fn(&str) -> bool) -> Result<(), ApiError> {
    if let Some(view) = Name::all_views(table).next() {
        return Err(needed(&table.name, &format!("view {view:?}")));
    }
    let edits = [TableEdit { table: table.id, name: None, definitions: Vec::new() }];
    Dropped::of(state, &edits, &[], true).check(state, &edits, sees)
}

/// Checks that nothing needs the tables that these edits drop, once they are applied. They take the `new` names.
pub(crate) fn check_edits(state: &State, edits: &[TableEdit], new: &[Name]) -> Result<(), ApiError> {
    // The metadata refuses stale edits as a conflict, after which their author sees the new dependents itself.
    if edits.iter().any(|edit| is_stale(state, edit)) {
        return Ok(());
    }
    let tables = |is_kept: bool| {
        edits
            .iter()
            .filter(move |edit| edit.name.is_some() == is_kept)
            .filter_map(|edit| state.table(edit.table))
    };
    // A rewrite drops only the old storage of its table.
    let continued: HashSet<_> = tables(true).map(Table::oid).collect();
    for table in tables(false).filter(|table| !continued.contains(&table.oid())) {
        check_namespaces_unprotected(state, table)?;
    }
    // Workers of release 0.5.0 drop a table first, and the views of other tables afterwards.
    let counts_views = state.cluster_version() >= ClusterVersion::SIXTH;
    // SQL names the dependents that its user sees.
    Dropped::of(state, edits, new, counts_views).check(state, edits, |_| false)
}

/// Refuses to drop rows in a protected database or schema. A type or a sequence holds none, and goes with its last column.
pub(crate) fn check_namespaces_unprotected(state: &State, table: &Table) -> Result<(), ApiError> {
    let mut around = namespaces_of(&table.name).filter_map(|name| state.table_named(name));
    let Some(protected) = around.find(|it| it.definitions.is_protected()) else { return Ok(()) };
    let rules = table.definitions.get(RULES, RULES).map(content).unwrap_or_default();
    if rules["is_type"] == true || rules["sequence"].is_object() {
        return Ok(());
    }
    Err(Rejection::TableProtected(protected.name.clone()).into())
}

/// Whether the rules of a table have changed since an edit was made.
fn is_stale(state: &State, edit: &TableEdit) -> bool {
    let present = state.table(edit.table).and_then(|table| table.definitions.get(RULES, RULES));
    let mut rules = edit.definitions.iter().filter(|(it, _)| it.kind == RULES && it.name == RULES);
    rules.any(|(it, _)| it.version != present.map_or(0, |present| present.version))
}

/// The name and the definitions of a table after its edit; none unless it is then a table of users.
fn after<'a>(table: &'a Table, edit: Option<&'a TableEdit>) -> Option<(&'a str, Definitions)> {
    let name = edit.map_or(Some(&table.name), |edit| edit.name.as_ref())?;
    let mut definitions = (TableRole::of(name) == TableRole::User).then(|| table.definitions.clone())?;
    for (definition, removes) in edit.iter().flat_map(|edit| &edit.definitions) {
        if *removes {
            definitions.remove(&definition.kind, &definition.name);
        } else {
            definitions.set(definition.clone());
        }
    }
    Some((name, definitions))
}

impl<'a> Dropped<'a> {
    /// Without those whose names other tables take.
    fn of(state: &'a State, edits: &[TableEdit], new: &[Name], counts_views: bool) -> Self {
        let taken: HashSet<_> =
            edits.iter().filter_map(|edit| edit.name.as_deref()).chain(new.iter().map(Name::text)).collect();
        let dropped =
            edits.iter().filter(|edit| edit.name.is_none()).filter_map(|edit| state.table(edit.table));
        let rules: HashMap<_, _> = dropped
            .filter(|it| it.role() == TableRole::User && !taken.contains(it.name.as_str()))
            .map(|it| (it.name.as_str(), it.definitions.get(RULES, RULES).map(content).unwrap_or_default()))
            .collect();
        Self { has_enum: rules.values().any(|it| it["is_type"] == true), rules, counts_views }
    }

    /// It parses each definition at most once, and looks up the names in it.
    fn check(&self, state: &State, edits: &[TableEdit], sees: impl Fn(&str) -> bool) -> Result<(), ApiError> {
        if self.rules.is_empty() {
            return Ok(());
        }
        let edits: HashMap<_, _> = edits.iter().map(|edit| (edit.table, edit)).collect();
        for (table, definitions) in state.tables().filter_map(|it| after(it, edits.get(&it.id).copied())) {
            if let Some((gone, dependent)) = definitions.iter().find_map(|it| self.needed_by(table, it)) {
                return Err(needed(gone, if sees(table) { &dependent } else { "another table or a view" }));
            }
        }
        Ok(())
    }

    fn get(&self, name: &str) -> Option<(&'a str, &Value)> {
        self.rules.get_key_value(name).map(|(name, rules)| (*name, rules))
    }

    /// The dropped table that a definition of another table needs, and what in it does so.
    fn needed_by(&self, table: &str, definition: &Definition) -> Option<(&'a str, String)> {
        // For the drop of a single table, this saves parsing the other definitions.
        let is_mentioned = |name: &&str| memchr::memmem::find(&definition.bytes, name.as_bytes()).is_some();
        let may_mention = || self.rules.len() > 1 || self.rules.keys().any(is_mentioned);
        match definition.kind.as_str() {
            RULES if may_mention() => {
                let rules = content(definition);
                let (gone, what) = self.foreign_key(table, &rules).or_else(|| self.default(&rules))?;
                Some((gone, format!("{what} of table {table:?}")))
            }
            SCHEMA if self.has_enum => {
                Some((self.enum_in(&content(definition))?, format!("a column of table {table:?}")))
            }
            VIEW if self.counts_views && may_mention() => {
                let view = Some(content(definition)).filter(|view| view["table"] == table)?;
                let sql = view["sql"].as_str()?;
                // The inputs also have what it reads through other views, which may have been replaced since.
                let mut inputs = view["inputs"].as_object()?.keys().filter_map(|input| self.get(input));
                let (gone, _) = inputs.find(|(gone, _)| has_word(sql, &local_name(gone)))?;
                Some((gone, format!("view {:?}", definition.name)))
            }
            _ => None,
        }
    }

    /// Only one that both tables know is in force.
    fn foreign_key(&self, child: &str, rules: &Value) -> Option<(&'a str, String)> {
        rules["constraints"].as_array().filter(|_| rules["table"] == child)?.iter().find_map(|key| {
            let (gone, parent) = self.get(key["rule"]["foreign"]["parent"].as_str()?)?;
            let is_linked = parent["table"] == gone
                && parent["referrers"].as_array()?.iter().any(|referrer| referrer["child"] == child);
            is_linked.then(|| (gone, format!("the foreign key {}", key["name"])))
        })
    }

    fn default(&self, rules: &Value) -> Option<(&'a str, String)> {
        rules["defaults"].as_object()?.iter().find_map(|(column, default)| {
            let calls = default.as_str()?.split("nextval('").skip(1);
            let names = calls.filter_map(|call| Some(call.split_once("'::regclass)")?.0.trim_matches('"')));
            let (gone, _) =
                names.filter_map(|name| self.get(name)).find(|(_, it)| it["sequence"].is_object())?;
            Some((gone, format!("column {column:?}")))
        })
    }

    /// A dropped enum among the types within a schema.
    fn enum_in(&self, schema: &Value) -> Option<&'a str> {
        let mut dropped = enums_in(schema).into_iter().filter_map(|name| self.get(name));
        dropped.find(|(_, rules)| rules["is_type"] == true).map(|(gone, _)| gone)
    }
}

/// The names of the enums among the types within a schema.
pub(crate) fn enums_in(schema: &Value) -> Vec<&str> {
    match schema {
        Value::Object(fields) => {
            schema["enum"]["name"].as_str().into_iter().chain(fields.values().flat_map(enums_in)).collect()
        }
        Value::Array(items) => items.iter().flat_map(enums_in).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

fn has_word(text: &str, word: &str) -> bool {
    let (text, word) = (text.to_lowercase(), word.to_lowercase());
    let is_inner = |letter: char| letter.is_alphanumeric() || letter == '_';
    text.match_indices(&word)
        .any(|(at, _)| !text[..at].ends_with(is_inner) && !text[at + word.len()..].starts_with(is_inner))
}

fn needed(table: &str, dependent: &str) -> ApiError {
    let hint = format!(
        "{dependent} needs table {table:?}: drop that first, or use DROP ... CASCADE in SQL. To put another table in its \
         place, use `ebla table drop --force`"
    );
    ApiError::new(Reason::SchemaConflict, hint)
}
