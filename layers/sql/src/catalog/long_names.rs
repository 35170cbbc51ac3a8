//! Identifiers are truncated to 63 bytes. Other interfaces can create longer names, so one that exists stays whole.

use super::settings::Settings;
use super::system::load::session_catalog;
use ebla_client::v1;
use ebla_pgtypes::objects::relations::Relations;
use ebla_schema::{Column, Type};
use std::collections::HashSet;

/// Those of some long names that no relation or column has.
pub(crate) fn unknown(
    mut unknown: HashSet<String>,
    tables: &[v1::TableSummary],
    settings: &Settings,
) -> HashSet<String> {
    for relation in session_catalog(tables, settings, Vec::new()).relations.iter().flat_map(Relations::all) {
        unknown.remove(&relation.name);
        remove_columns(&mut unknown, &relation.columns);
    }
    unknown
}

fn remove_columns(names: &mut HashSet<String>, columns: &[Column]) {
    for column in columns {
        names.remove(&column.name);
        if let Type::Struct(fields) = column.kind.element() {
            remove_columns(names, fields);
        }
    }
}
