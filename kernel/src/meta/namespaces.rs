//! Guards of databases and schemas: no table is outside of a namespace that exists.

use super::cluster_version::ClusterVersion;
use super::qualified::parent_of;
use super::rejection::Rejection;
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
