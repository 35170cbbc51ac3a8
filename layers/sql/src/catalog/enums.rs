//! Finds enumerated types.
//!
//! `CREATE TYPE` makes an empty table with one column of the type, so it has the transactions, rights and backups of a
//! table. Every other column has a copy of its type. So a caller also knows the types of the tables that it may know.

use super::resolved::{Resolved, tables};
use super::rules::Rules;
use super::system::facts::{Facts, facts};
use ebla_client::v1;
use ebla_pgtypes::enums::oids;
use ebla_pgtypes::objects::FIRST_USER_OID;
use ebla_proto::hooks::SCHEMA;
use ebla_schema::{Enum, Schema};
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

/// The enum of this name in the tables of a statement, or else in the `listed` ones.
pub(crate) fn named(relations: &Resolved, listed: &[v1::TableSummary], name: &str) -> Option<Enum> {
    of_tables(relations, name).cloned().or_else(|| all(listed).remove(name))
}

pub(crate) fn of_tables<'a>(relations: &'a Resolved, name: &str) -> Option<&'a Enum> {
    let columns = tables(relations).flat_map(|table| &table.columns);
    columns.filter_map(|column| column.kind.enumeration()).find(|kind| kind.name() == name)
}
