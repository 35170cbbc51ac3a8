//! Finds enumerated types.
//!
//! `CREATE TYPE` makes an empty table with one column of the type, so it has the transactions, rights and backups of a
//! table. Every other column has a copy of its type. So a caller also knows the types of the tables that it may know.

use super::facts::{Facts, facts};
use crate::error::{Result, refuse_if};
use crate::rules::Rules;
use crate::run::Run;
use crate::table::Table;
use ebla_client::v1;
use ebla_pgtypes::enums::oids;
use ebla_pgtypes::objects::FIRST_USER_OID;
use ebla_proto::hooks::SCHEMA;
use ebla_schema::{Enum, Schema, Type};
use std::collections::BTreeMap;

/// The enum of each column that has one, with its table.
pub(crate) fn uses(listed: &[v1::TableSummary]) -> Vec<(&v1::Table, Enum)> {
    let may_have_one = |it: &v1::Definition| {
        it.kind == SCHEMA && str::from_utf8(&it.content).is_ok_and(|json| json.contains("\"enum\""))
    };
    let mut all = Vec::new();
    for table in listed.iter().flat_map(|summary| &summary.table) {
        if table.definitions.iter().any(may_have_one)
            && let Ok(Some(schema)) = Schema::of(table)
        {
            all.extend(schema.fields().iter().filter_map(|it| Some((table, it.kind.enumeration()?.clone()))));
        }
    }
    all
}

/// Whether `CREATE TYPE` has made a table.
pub(crate) fn is_type(table: &v1::Table) -> bool {
    Rules::of(table).is_ok_and(|rules| rules.is_type)
}

/// By name. A restored table may have an old copy, so the type's own table counts first.
pub(crate) fn all(listed: &[v1::TableSummary]) -> BTreeMap<String, Enum> {
    let mut uses = uses(listed);
    uses.sort_by_key(|(table, kind)| table.name == kind.name());
    uses.into_iter().map(|(_, kind)| (kind.name().to_owned(), kind)).collect()
}

/// The rows of `pg_enum`.
pub(super) fn labels(all: &BTreeMap<String, Enum>) -> impl Iterator<Item = Facts> {
    let labels = all.values().flat_map(|kind| std::iter::repeat(oids(kind)[0]).zip((1..).zip(kind.labels())));
    (FIRST_USER_OID..).zip(labels).map(|(oid, (kind, (number, label)))| {
        facts! { oid: oid, enumtypid: kind, enumsortorder: number, enumlabel: label }
    })
}

impl Run {
    /// The enum of this name in the tables that it has found, or else in those that it has listed.
    pub(crate) fn enumeration(&self, name: &str) -> Option<Enum> {
        self.enum_of_tables(name).cloned().or_else(|| all(self.listed.as_deref()?).remove(name))
    }

    pub(crate) fn enum_of_tables(&self, name: &str) -> Option<&Enum> {
        let columns = self.tables().flat_map(|table| &table.columns);
        columns.filter_map(|column| column.kind.enumeration()).find(|kind| kind.name() == name)
    }

    /// Another session cannot change the copies in a temporary table.
    pub(crate) async fn check_enums(&mut self, table: &Table) -> Result<()> {
        let copies: Vec<_> = table.columns.iter().filter_map(|column| column.kind.enumeration()).collect();
        if !copies.is_empty() {
            let current = all(self.listed().await?);
            refuse_if(
                copies.into_iter().any(|copy| current.get(copy.name()) != Some(copy)),
                "DISCARD TEMP drops it, but a temporary table whose enum another session has changed",
            )?;
        }
        Ok(())
    }

    /// A label may have been added since the statement was prepared.
    pub(crate) async fn refresh_parameter_types(&mut self) -> Result<()> {
        for index in 0..self.parameters.types.len() {
            let Some(old) = self.parameters.types[index].enumeration().cloned() else { continue };
            if self.enum_of_tables(old.name()).is_none() {
                Box::pin(self.listed()).await?;
            }
            *self.parameters.types[index].element_mut() =
                Type::Enum(self.enumeration(old.name()).unwrap_or(old));
        }
        Ok(())
    }
}
