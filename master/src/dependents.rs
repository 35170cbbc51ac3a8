//! Refuses to drop a table that others need: the parent of a foreign key, the sequence of a default, the enum of a
//! column, or what a view reads.
//!
//! Only masters see all tables, and every drop passes them. They read no more of SQL's definitions than the names in them.

use crate::names::{Name, VIEW, content};
use ebla_kernel::definition::{Definition, Definitions};
use ebla_kernel::meta::{State, Table, TableEdit, TableRole, local_name};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::SCHEMA;
use serde_json::Value;

/// Kind and name of the definition with a table's constraints and defaults.
const RULES: &str = "sql";

/// A table that is to be dropped.
struct Dropped<'a> {
    name: &'a str,
    rules: Value,
}

/// Checks the drop of a single table. The views that it stores need it, too.
pub(crate) fn check_drop(state: &State, table: &Table) -> Result<(), ApiError> {
    if let Some(view) = Name::all_views(table).next() {
        return Err(needed(&table.name, &format!("view {view:?}")));
    }
    check_edits(state, &[TableEdit { table: table.id, name: None, definitions: Vec::new() }], &[])
}

/// Checks that nothing needs the tables that these edits drop, once they are applied. They take the `new` names.
pub(crate) fn check_edits(state: &State, edits: &[TableEdit], new: &[Name]) -> Result<(), ApiError> {
    let is_replaced = |name: &str| {
        edits.iter().any(|edit| edit.name.as_deref() == Some(name)) || new.iter().any(|it| it.is(name))
    };
    let dropped = edits.iter().filter(|edit| edit.name.is_none()).filter_map(|edit| state.table(edit.table));
    let dropped: Vec<_> = dropped
        .filter(|it| it.role() == TableRole::User && !is_replaced(&it.name))
        .map(Dropped::of)
        .collect();
    // The metadata refuses stale edits as a conflict, after which their author sees the new dependents itself.
    if dropped.is_empty() || edits.iter().any(|edit| is_stale(state, edit)) {
        return Ok(());
    }
    for table in state.tables() {
        let Some((name, definitions)) = after(table, edits) else { continue };
        for gone in &dropped {
            if let Some(dependent) = definitions.iter().find_map(|it| gone.needed_by(name, it)) {
                return Err(needed(gone.name, &dependent));
            }
        }
    }
    Ok(())
}

/// Whether the rules of a table have changed since an edit was made.
fn is_stale(state: &State, edit: &TableEdit) -> bool {
    let present = state.table(edit.table).and_then(|table| table.definitions.get(RULES, RULES));
    let mut rules = edit.definitions.iter().filter(|(it, _)| it.kind == RULES && it.name == RULES);
    rules.any(|(it, _)| it.version != present.map_or(0, |present| present.version))
}

/// The name and the definitions of a table after the edits; none unless it is then a table of users.
fn after<'a>(table: &'a Table, edits: &'a [TableEdit]) -> Option<(&'a str, Definitions)> {
    let edit = edits.iter().find(|edit| edit.table == table.id);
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
    fn of(table: &'a Table) -> Self {
        Self {
            name: &table.name,
            rules: table.definitions.get(RULES, RULES).map(content).unwrap_or_default(),
        }
    }

    /// What needs it in a definition of another table.
    fn needed_by(&self, table: &str, definition: &Definition) -> Option<String> {
        // This saves parsing the other definitions.
        let mentions = || memchr::memmem::find(&definition.bytes, self.name.as_bytes()).is_some();
        match definition.kind.as_str() {
            RULES if mentions() => {
                let rules = content(definition);
                let what = self.foreign_key(table, &rules).or_else(|| self.default(&rules))?;
                Some(format!("{what} of table {table:?}"))
            }
            SCHEMA if self.rules["is_type"] == true && has_enum(&content(definition), self.name) => {
                Some(format!("a column of table {table:?}"))
            }
            VIEW if mentions() => {
                let view = content(definition);
                // The inputs also have what it reads through other views, which may have been replaced since.
                let reads = view["table"] == table
                    && view["inputs"].get(self.name).is_some()
                    && has_word(view["sql"].as_str()?, &local_name(self.name));
                reads.then(|| format!("view {:?}", definition.name))
            }
            _ => None,
        }
    }

    /// Only one that both tables know is in force.
    fn foreign_key(&self, child: &str, rules: &Value) -> Option<String> {
        let is_linked = self.rules["table"] == self.name
            && self.rules["referrers"].as_array()?.iter().any(|referrer| referrer["child"] == child);
        let key = rules["constraints"]
            .as_array()?
            .iter()
            .find(|it| it["rule"]["foreign"]["parent"] == self.name)?;
        (is_linked && rules["table"] == child).then(|| format!("the foreign key {}", key["name"]))
    }

    fn default(&self, rules: &Value) -> Option<String> {
        let calls = ["", "\""].map(|quote| format!("nextval('{quote}{}{quote}'::regclass)", self.name));
        let draws =
            |default: &Value| default.as_str().is_some_and(|it| calls.iter().any(|call| it.contains(call)));
        let (column, _) = rules["defaults"].as_object()?.iter().find(|(_, default)| draws(default))?;
        self.rules["sequence"].is_object().then(|| format!("column {column:?}"))
    }
}

/// Whether some type within a schema is this enum.
fn has_enum(schema: &Value, name: &str) -> bool {
    match schema {
        Value::Object(fields) => {
            schema["enum"]["name"] == name || fields.values().any(|it| has_enum(it, name))
        }
        Value::Array(items) => items.iter().any(|it| has_enum(it, name)),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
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
