//! Brings the names in a table up to date when it returns from a drop or a backup (n16).
//!
//! Its foreign keys, defaults, enums and views name the relations of an earlier time. Each follows the relation that it
//! meant, by that one's [`NameHistory`]. None attaches to another relation that has taken the name since.

use super::literals::rename_in_view;
use super::readers::follow_relation;
use super::tables::schema;
use crate::catalog::enums;
use crate::catalog::record::set_definition;
use crate::catalog::rules::expressions::{
    sequences_in, with_relation_names, with_sequence_names, with_type_names,
};
use crate::catalog::rules::{Rule, Rules};
use crate::catalog::table::{Table, key_name};
use crate::catalog::view::{VIEW, View};
use crate::error::Result;
use crate::parse::names::shown;
use ebla_client::v1;
use ebla_feed::Feed;
use ebla_kernel::meta::{is_system_name, local_name, local_name_beside, name_beside, retired_of};
use ebla_kernel::name_history::NameHistory;
use ebla_pgtypes::objects::names::truncated;
use ebla_pgtypes::strings::quote_ident;
use ebla_proto::definition::{definitions, oid};
use ebla_proto::hooks::SCHEMA;
use ebla_schema::{Enum, Schema, Type};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What has become of the relation that had a name.
#[derive(PartialEq, Eq)]
pub(super) enum Fate {
    /// It has this name now.
    Named(String),
    /// No table has its name. It may be a view.
    Missing,
    /// It is gone, and another table has its name.
    Superseded,
}

/// The tables of today, as seen from an earlier time.
pub(super) struct Past<'a> {
    /// Without retired storage.
    tables: Vec<&'a v1::Table>,
    time_ms: u64,
    /// The tables that return together, by their names of that time. Each has its new name.
    pub(super) returning: BTreeMap<String, (String, &'a v1::Table)>,
}

/// Whether a table, or dropped storage, had a name just before a time.
pub(super) fn was_named(table: &v1::Table, name: &str, time_ms: u64) -> bool {
    let last = retired_of(&table.name).unwrap_or(&table.name);
    NameHistory::of(last, &definitions(table)).name_before(time_ms) == Some(name)
}

impl<'a> Past<'a> {
    pub(super) fn new(listed: &'a [v1::TableSummary], time_ms: u64) -> Self {
        let tables = listed.iter().flat_map(|it| &it.table).filter(|it| !is_system_name(&it.name)).collect();
        Self { tables, time_ms, returning: BTreeMap::new() }
    }

    pub(super) fn named(&self, name: &str) -> Option<&'a v1::Table> {
        self.tables.iter().copied().find(|table| table.name == name)
    }

    pub(super) fn fate(&self, name: &str) -> Fate {
        if let Some((new, _)) = self.returning.get(name) {
            return Fate::Named(new.clone());
        }
        let (holder, had_it) = (self.named(name), |it: &&v1::Table| was_named(it, name, self.time_ms));
        if holder.as_ref().is_some_and(had_it) {
            return Fate::Named(name.to_owned());
        }
        // A copy under another name waits for its own, unless that is taken.
        let is_copy = |table: &v1::Table| Rules::of(table).is_ok_and(|rules| rules.table != table.name);
        let renamed =
            self.tables.iter().copied().filter(had_it).filter(|it| holder.is_some() || !is_copy(it));
        match (renamed.min_by_key(|it| (is_copy(it), oid(it))), holder) {
            (Some(table), _) => Fate::Named(table.name.clone()),
            (None, Some(_)) => Fate::Superseded,
            (None, None) => Fate::Missing,
        }
    }

    /// None unless the relation has another name now.
    fn new_name(&self, name: &str) -> Option<String> {
        if let Fate::Named(new) = self.fate(name) { (new != name).then_some(new) } else { None }
    }

    /// Updates the definitions of a table, which has its present name already. Gives warnings.
    pub(super) fn catch_up(&self, table: &mut v1::Table, neighbours: &mut Neighbours) -> Result<Vec<String>> {
        let (mut rules, mut warnings) = (Rules::of(table)?, Vec::new());
        let before = rules.clone();
        self.follow_parents(&mut rules, &mut warnings);
        if rules.table == table.name {
            self.follow_views(table, &mut warnings);
        }
        for default in rules.defaults.values_mut() {
            for name in sequences_in(default).filter(|name| self.fate(name) == Fate::Superseded) {
                warnings.push(format!(
                    "table {} has lost its sequence, and draws from a later one named {name}: check its next value",
                    table.name
                ));
            }
            *default = with_sequence_names(default, |name| self.new_name(name));
        }
        for text in rules.texts() {
            *text = with_relation_names(text, &table.name, |name| self.new_name(name));
        }
        let stored = Schema::of(table)?.filter(|schema| schema.message().is_none());
        if let Some(stored) = stored.as_ref().filter(|_| !rules.is_type) {
            self.follow_enums(table, stored, &mut rules, &mut warnings)?;
        }
        neighbours.name_indexes(&table.name, stored.is_some_and(|it| it.key().is_some()), &mut rules);
        if rules != before {
            rules.store(table);
        }
        Ok(warnings)
    }

    fn follow_parents(&self, rules: &mut Rules, warnings: &mut Vec<String>) {
        let Rules { table, constraints, .. } = rules;
        constraints.retain_mut(|constraint| {
            let Rule::Foreign(key) = &mut constraint.rule else { return true };
            match self.fate(&key.parent) {
                _ if key.parent == *table => {}
                Fate::Named(name) => key.parent = name,
                Fate::Missing => {}
                Fate::Superseded => {
                    warnings.push(format!(
                        "table {table} has lost its foreign key {:?}, because {} is now another table: to refer to that one, run ALTER TABLE {} ADD FOREIGN KEY",
                        constraint.name, key.parent, shown(table)
                    ));
                    return false;
                }
            }
            true
        });
    }

    /// A view that cannot follow what it has read is left out.
    fn follow_views(&self, table: &mut v1::Table, warnings: &mut Vec<String>) {
        let summary = [v1::TableSummary { table: Some(table.clone()), ..Default::default() }];
        for mut view in View::all(&summary) {
            let (before, inputs) = (view.sql.clone(), view.inputs.clone());
            rename_in_view(&mut view, |name| self.new_name(name).filter(|_| !inputs.contains_key(name)));
            let follows = inputs.keys().filter(|it| **it != table.name).all(|old| match self.fate(old) {
                Fate::Named(new) if new != *old => {
                    !inputs.contains_key(&new) && follow_relation(&mut view, (old, &new)).is_ok()
                }
                Fate::Named(_) | Fate::Missing => true,
                Fate::Superseded => false,
            });
            if !follows {
                warnings.push(format!(
                    "the view {} is left out, because a table that it read is gone: create it again AS {before}",
                    view.name
                ));
                set_definition(table, (VIEW, &view.name), None);
            } else if view.sql != before {
                set_definition(
                    table,
                    (VIEW, &view.name),
                    view.request(false).definition.map(|it| it.content),
                );
            }
        }
    }

    /// Each column has a copy of its enum. It gets the current one, if that has all labels of the copy.
    fn follow_enums(
        &self,
        table: &mut v1::Table,
        stored: &Schema,
        rules: &mut Rules,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let (mut columns, mut names) = (stored.fields().to_vec(), BTreeMap::new());
        for column in &mut columns {
            let Type::Enum(copy) = column.kind.element_mut() else { continue };
            let Some(current) = self.enumeration(copy.name()).filter(|current| current != copy) else {
                continue;
            };
            if let Some(label) = copy.labels().iter().find(|label| current.position(label).is_none()) {
                warnings.push(format!(
                    "column {:?} of table {} has the label {label:?}, which type {} lacks by now: cast the column to text, update its values, and cast it back",
                    column.name, table.name, current.name()
                ));
                continue;
            }
            names.insert(copy.name().to_owned(), current.name().to_owned());
            *copy = current;
        }
        if names.is_empty() {
            return Ok(());
        }
        for text in rules.texts() {
            *text = with_type_names(text, |used| quote_ident(names.get(used).map_or(used, |it| it)).into());
        }
        let mut changed = schema(columns, stored.key().map(|key| key.text.as_str()))?;
        changed.succeed(stored, false);
        set_definition(table, (SCHEMA, SCHEMA), Some(changed.definition().content));
        Ok(())
    }

    /// The current form of the enum that had a name, or else of the one that has it now.
    fn enumeration(&self, name: &str) -> Option<Enum> {
        let table = match self.returning.get(name) {
            Some((_, table)) => table,
            None => self.named(&self.new_name(name).unwrap_or_else(|| name.to_owned()))?,
        };
        let schema = Schema::of(table).ok().flatten().filter(|_| enums::is_type(table))?;
        schema.fields().first()?.kind.enumeration().cloned()
    }
}

/// The stored names that the relations of a database have, including its indexes.
pub(super) struct Neighbours(BTreeSet<String>);

impl Neighbours {
    /// Those in the database of `name`, but not those of the table with the id `except`.
    pub(super) fn new(listed: &[v1::TableSummary], name: &str, except: u32) -> Self {
        let database = ebla_kernel::meta::database_of(name);
        let is_neighbour = |table: &&v1::Table| {
            table.id != except
                && !is_system_name(&table.name)
                && ebla_kernel::meta::database_of(&table.name) == database
        };
        let mut names: BTreeSet<_> = View::all(listed).map(|view| view.name).collect();
        for table in listed.iter().flat_map(|it| &it.table).filter(is_neighbour) {
            let table = Arc::new(table.clone());
            names.extend(Feed::all(&table).map(|feed| feed.name()).chain([table.name.clone()]));
            let Ok(decoded) = Table::of(Arc::clone(&table)) else { continue };
            let indexes = decoded.rules.constraints.iter().filter(|it| it.index().is_some());
            let own =
                indexes.map(|it| it.name.clone()).chain(decoded.key_pattern().map(|_| decoded.key_name()));
            names.extend(own.map(|name| name_beside(&table.name, &name)));
        }
        Self(names)
    }

    /// Takes a stored name, or else the same with the first free number.
    pub(super) fn take(&mut self, stored: &str) -> String {
        let (local, mut name) = (local_name_beside(stored, stored), stored.to_owned());
        for number in 1.. {
            if self.0.insert(name.clone()) {
                break;
            }
            name = name_beside(stored, &format!("{local:.56}{number}"));
        }
        name
    }

    /// Gives each index of a table whose name is taken the name `TABLE.INDEX`, as a feed of a copy has.
    pub(super) fn name_indexes(&mut self, table: &str, has_key: bool, rules: &mut Rules) {
        let mut free = |name: &str| {
            let prefixed = format!("{}.{name}", local_name(table));
            let is_free = !self.0.contains(&name_beside(table, name));
            let wanted = if is_free || truncated(&prefixed) != prefixed { name } else { &prefixed };
            local_name_beside(table, &self.take(&name_beside(table, wanted))).into_owned()
        };
        let key = key_name(table, rules);
        if let Some(name) = (has_key && rules.table == table).then(|| free(&key)).filter(|name| *name != key)
        {
            rules.key_name = Some(name);
        }
        for index in rules.constraints.iter_mut().filter(|it| it.index().is_some()) {
            index.name = free(&index.name);
        }
    }
}
