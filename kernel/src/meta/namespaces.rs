//! Guards of databases and schemas: no table is outside of a namespace that exists.
//!
//! A namespace is identified by the oid of its table. Retired storage remembers the namespaces that it lay in. When one of
//! their names goes to another owner, the storage is [`Superseded`] (n17).

use super::cluster_version::ClusterVersion;
use super::qualified::{database_and_schema, lies_in, parent_of};
use super::rejection::Rejection;
use super::reply::Changes;
use super::spec::{Superseded, retired_name, retired_of};
use super::state::{State, Table};

impl State {
    /// Checks a new name. `after` tells whether the same command leaves a table of some name, if it decides that.
    pub(super) fn check_namespace_of(
        &self,
        name: &str,
        after: impl Fn(&str) -> Option<bool>,
    ) -> Result<(), Rejection> {
        if name.contains(':') && !self.is_of_version_5() {
            return Err(Rejection::NeedsVersion(ClusterVersion::FIFTH));
        }
        let Some(parent) = parent_of(name) else { return Ok(()) };
        match (after(parent), self.table_named(parent)) {
            (Some(true), _) => Ok(()),
            // A commit may be dropping it.
            (None, Some(parent)) if parent.definitions.is_marked() => Err(Rejection::StaleDefinition),
            (None, Some(_)) => Ok(()),
            (Some(false), _) | (None, None) => Err(Rejection::BadDefinition(
                "the database or schema in this name does not exist: run CREATE DATABASE or CREATE SCHEMA",
            )),
        }
    }

    /// Checks that a table which loses its name is no namespace of others that `stay`, or of one that a commit is naming.
    pub(super) fn check_holds_nothing(
        &self,
        name: &str,
        stay: impl Fn(&Table) -> bool,
    ) -> Result<(), Rejection> {
        if !super::qualified::is_namespace(name) {
            return Ok(());
        }
        let reserved = self.reserved_names();
        let named = self.tables().map(|table| (&table.name, table));
        let mut all = named.chain(reserved.iter().map(|(name, table)| (name, *table)));
        if all.any(|(other, table)| parent_of(other) == Some(name) && stay(table)) {
            let why = "the database or schema is not empty: use DROP DATABASE, or DROP SCHEMA with CASCADE";
            return Err(Rejection::BadDefinition(why));
        }
        Ok(())
    }
}

impl State {
    /// The content of [`WITHIN`](crate::definition::WITHIN) for a table that is about to be retired.
    pub(super) fn oids_around(&self, name: &str) -> Vec<u8> {
        let oid = |namespace: Option<&str>| Some(self.table_named(namespace?)?.oid().0);
        database_and_schema(name).into_iter().flat_map(|it| oid(it).unwrap_or(0).to_be_bytes()).collect()
    }

    /// Renames the retired storage whose namespace has lost its name, or has returned. A new token that is `given` a place
    /// in a dropped namespace counts as its next owner, because it can create one of that name.
    pub(super) fn supersede_retired(&mut self, given: &[&str], changes: &mut Changes) {
        if self.cluster_version() < ClusterVersion::SIXTH {
            return;
        }
        let rename = |table: &Table| {
            let last_name = retired_of(&table.name)?;
            let name = retired_name(table.id, self.superseded(table, last_name, given), last_name);
            (name != table.name).then_some((table.id, name))
        };
        for (id, name) in self.tables().filter_map(rename).collect::<Vec<_>>() {
            self.rename_table(id, name);
            changes.tables.insert(id);
            changes.all = true;
        }
    }

    fn superseded(&self, retired: &Table, last_name: &str, given: &[&str]) -> Option<Superseded> {
        let retired_ms = retired.definitions.retirement()?.time_ms;
        let is_superseded = |place: usize, namespace: &str| match self.table_named(namespace) {
            Some(holder) => match retired.definitions.within() {
                Some(oids) => oids[place] != holder.oid(),
                None => holder.restoring.is_some() || holder.created_ms > retired_ms,
            },
            None if super::qualified::is_built_in_namespace(namespace) => false,
            None => {
                Superseded::of(&retired.name) == Some(Superseded::ALL[place])
                    || given.iter().any(|it| lies_in(it, namespace))
            }
        };
        let mut namespaces = database_and_schema(last_name).into_iter().enumerate();
        let (place, _) = namespaces.find(|(place, name)| name.is_some_and(|it| is_superseded(*place, it)))?;
        Some(Superseded::ALL[place])
    }
}
