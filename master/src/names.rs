//! Tables, views and feeds share one namespace.
//!
//! Views and feeds are definitions of tables, and only masters see all tables. So the leading master checks each new
//! name, and holds a lock until its command is applied. Names that are already shared stay usable.

use crate::service::Shared;
use ebla_kernel::definition::{Definition, Definitions, FEED};
use ebla_kernel::meta::{
    State, Table, TableEdit, TableRole, is_built_in_namespace, is_namespace, last_part, lies_in,
    namespaces_of, suffixed_name,
};
use ebla_proto::definition::marked;
use ebla_proto::error::{ApiError, Reason};
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::HashSet;
use tokio::sync::MutexGuard;

/// The kind of the definitions of views, and the sink of materialized ones.
pub(crate) const VIEW: &str = "view";

/// What has a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Table,
    View,
    /// An index or a materialized view.
    Feed,
    /// A feed such as `TABLE.search`. Only the commands of feeds use its name.
    Suffixed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Name {
    text: String,
    kind: Kind,
    /// Also a materialized one. Only a view can be in another schema than its table.
    is_view: bool,
}

impl Name {
    /// The names that a new table takes.
    pub(crate) fn all(table: &str, definitions: &Definitions) -> Vec<Self> {
        let own = Self { text: table.to_owned(), kind: Kind::Table, is_view: false };
        definitions.iter().filter_map(|definition| Self::of(table, definition)).chain([own]).collect()
    }

    /// Those of its views.
    pub(crate) fn views(table: &str, definitions: &Definitions) -> Vec<String> {
        let all = Self::all(table, definitions).into_iter();
        all.filter(|name| name.kind == Kind::View).map(|name| name.text).collect()
    }

    /// Those of its views and materialized views.
    pub(crate) fn all_views(table: &Table) -> impl Iterator<Item = String> {
        let all = table.definitions.iter().filter_map(|it| Self::of(&table.name, it));
        all.filter(|name| name.is_view).map(|name| name.text)
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// Those of its views and materialized views that lie in a database or a schema.
    pub(crate) fn within(table: &Table, namespace: &str) -> impl Iterator<Item = String> {
        let similar = table.definitions.iter().filter(move |it| lies_in(&it.name, namespace));
        let views = similar.filter_map(|it| Self::of(&table.name, it)).filter(|name| name.is_view);
        views.map(|name| name.text).filter(move |name| lies_in(name, namespace))
    }

    /// The name that a definition takes. A copy that was restored under another name has no views, and the names of
    /// its feeds begin with its own.
    pub(crate) fn of(table: &str, definition: &Definition) -> Option<Self> {
        let (name, content) = (&definition.name, LazyCell::new(|| content(definition)));
        let is_original = || content["table"] == table;
        let (text, kind) = match definition.kind.as_str() {
            VIEW if is_original() => (name.clone(), Kind::View),
            FEED if name.starts_with('.') => (suffixed_name(table, name), Kind::Suffixed),
            FEED if is_original() => (name.clone(), Kind::Feed),
            FEED => (suffixed_name(table, name), Kind::Feed),
            _ => return None,
        };
        let is_view = kind == Kind::View || kind == Kind::Feed && content["sink"] == VIEW;
        Some(Self { text, kind, is_view })
    }

    /// Whether an object of this kind must have another name.
    fn excludes(&self, kind: Kind) -> bool {
        [kind, self.kind].contains(&Kind::Feed) || (kind == Kind::Suffixed) == (self.kind == Kind::Suffixed)
    }

    fn taken(&self) -> ApiError {
        let hint = format!(
            "a table, view or index {:?} already exists: drop it first or choose another name",
            self.text
        );
        ApiError::new(Reason::TableExists, hint)
    }

    /// The objects of `table` that have this name.
    fn owners(&self, table: &Table) -> impl Iterator<Item = Kind> {
        // This saves parsing the other definitions.
        let similar = table
            .definitions
            .iter()
            .filter(|it| self.text.ends_with(last_part(&it.name).trim_start_matches('.')));
        let same = similar.filter_map(|it| Self::of(&table.name, it)).filter(|name| name.text == self.text);
        same.map(|name| name.kind).chain((table.name == self.text).then_some(Kind::Table))
    }
}

pub(crate) fn content(definition: &Definition) -> Value {
    serde_json::from_slice(&definition.bytes).unwrap_or_default()
}

/// Whether a new view replaces that of another table. Release 0.3.0 does not say which one it replaces.
pub(crate) fn replaces_view(definition: &Definition, of: &Table) -> bool {
    definition.kind == VIEW && content(definition).get("replaces").is_none_or(|table| *table == of.name)
}

/// Checks that nothing has one of these names, except for the objects that `may_share` it. No other request takes a
/// name while the guard lives.
pub(crate) async fn reserve<'a>(
    shared: &'a Shared,
    names: &[Name],
    may_share: impl Fn(&Table, Kind) -> bool,
) -> Result<MutexGuard<'a, ()>, ApiError> {
    let guard = shared.naming.lock().await;
    shared.confirm_leading().await?;
    let state = shared.raft.view().state();
    // These are taken or free once their commits are resolved (n8).
    for (table, mark) in state.marks() {
        let after = mark.name.iter().flat_map(|name| Name::all(name, &mark.preview(&table.definitions)));
        let mut involved = after.chain(Name::all(&table.name, &table.definitions));
        if let Some(name) = involved.find(|it| names.iter().any(|name| name.text == it.text)) {
            return Err(marked(&name.text));
        }
    }
    let is_taken = |name: &&Name| {
        let mut tables = state.tables().filter(|table| table.role() != TableRole::Retired);
        tables.any(|table| name.owners(table).any(|kind| name.excludes(kind) && !may_share(table, kind)))
    };
    names.iter().find(is_taken).map_or(Ok(guard), |name| Err(name.taken()))
}

/// Checks the `new` names of a command against those that its own tables have `before` and `after` it.
pub(crate) fn check_distinct(new: &[Name], before: &[Name], after: &[Name]) -> Result<(), ApiError> {
    let is_taken = |name: &&Name| {
        let owners =
            |all: &[Name]| all.iter().filter(|it| it.text == name.text && name.excludes(it.kind)).count();
        owners(after) > owners(before).max(1)
    };
    new.iter().find(is_taken).map_or(Ok(()), |name| Err(name.taken()))
}

/// Checks that each view has its schema after these edits, which take the `new` names. The metadata does that for tables.
pub(crate) fn check_schemas(state: &State, edits: &[TableEdit], new: &[Name]) -> Result<(), ApiError> {
    let exists = |namespace: &str| {
        is_built_in_namespace(namespace)
            || new.iter().any(|name| name.text == namespace)
            || state.table_named(namespace).is_some_and(|table| !table.definitions.is_marked())
    };
    let is_orphan = |name: &&Name| namespaces_of(&name.text).next().is_some_and(|it| !exists(it));
    if let Some(view) = new.iter().filter(|name| name.is_view).find(is_orphan) {
        let hint = format!("the schema of view {:?} does not exist: run CREATE SCHEMA", view.text);
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    let edited: HashSet<_> = edits.iter().map(|edit| edit.table).collect();
    let stays = |table: &&Table| table.role() != TableRole::Retired && !edited.contains(&table.id);
    let dropped = edits.iter().filter(|edit| edit.name.is_none()).filter_map(|edit| state.table(edit.table));
    for namespace in dropped.filter(|table| is_namespace(&table.name) && !is_built_in_namespace(&table.name))
    {
        let mut outside = state.tables().filter(stays).filter(|it| !lies_in(&it.name, &namespace.name));
        if let Some(view) = outside.find_map(|table| Name::within(table, &namespace.name).next()) {
            let hint = format!("{} has the view {view:?}: drop that first", namespace.name);
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
    }
    Ok(())
}
