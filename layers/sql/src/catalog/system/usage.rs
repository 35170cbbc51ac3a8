//! What `information_schema` derives from the relations: privileges, and what uses what.

use super::columns::{standard_type, typed};
use super::constraints::AllRules;
use super::facts::{Facts, Objects, facts};
use super::views;
use ebla_pgtypes::objects::relations::{Kind, Relation, Relations};
use ebla_pgtypes::objects::types;

/// The only role has all of them. The first four apply to columns too.
const PRIVILEGES: [&str; 7] = ["INSERT", "SELECT", "UPDATE", "REFERENCES", "DELETE", "TRUNCATE", "TRIGGER"];

/// None for a table about other objects.
pub(super) fn rows<'a>(table: &str, all: &'a Relations, rules: &'a AllRules) -> Option<Objects<'a>> {
    let shown = all.all().filter(|it| matches!(it.kind, Kind::Table { .. } | Kind::View(_)));
    Some(match table {
        "table_privileges" | "role_table_grants" => {
            Box::new(shown.flat_map(|it| PRIVILEGES.map(|name| granted(it, name))))
        }
        "column_privileges" | "role_column_grants" => Box::new(shown.flat_map(column_privileges)),
        "element_types" => Box::new(shown.flat_map(|it| elements(it, all))),
        "column_column_usage" => Box::new(shown.flat_map(|it| generated_from(it, rules))),
        "view_table_usage" => {
            Box::new(shown.filter(|it| it.query().is_some()).flat_map(|it| read_by(it, all)))
        }
        _ => return None,
    })
}

fn named(table: &Relation) -> Facts {
    facts! { table_schema: table.schema.name, table_name: table.name }
}

fn granted(table: &Relation, privilege: &str) -> Facts {
    named(table)
        .and(facts! { privilege_type: privilege, is_grantable: true, with_hierarchy: privilege == "SELECT" })
}

fn column_privileges(table: &Relation) -> impl Iterator<Item = Facts> {
    table.columns.iter().flat_map(move |column| {
        PRIVILEGES[..4].iter().map(move |name| granted(table, name).and(facts! { column_name: column.name }))
    })
}

fn elements<'a>(table: &'a Relation, all: &'a Relations) -> impl Iterator<Item = Facts> {
    typed(table, all).filter(|(.., kind)| kind.category == 'A').filter_map(|(number, _, array)| {
        let kind = all.types.get(&array.element).or(types::of_oid(array.element))?;
        Some(facts! {
            object_schema: table.schema.name, object_name: table.name, collection_type_identifier: number.to_string(),
            data_type: standard_type(kind), udt_schema: kind.schema().name, udt_name: kind.name,
            dtd_identifier: format!("a{number}"),
        })
    })
}

/// A row for each column that a generated one reads.
fn generated_from<'a>(table: &'a Relation, rules: &'a AllRules) -> impl Iterator<Item = Facts> {
    let constraints = rules.get(&table.oid).into_iter().flat_map(|rules| &rules.constraints);
    let generated =
        constraints.filter(|it| it.generation().is_some()).filter_map(|it| it.columns.split_first());
    generated.flat_map(move |(own, read)| {
        read.iter().map(move |name| named(table).and(facts! { column_name: name, dependent_column: own }))
    })
}

fn read_by(view: &Relation, all: &Relations) -> Vec<Facts> {
    let dependencies = views::dependencies(view, all);
    let oids: std::collections::BTreeSet<_> =
        dependencies.iter().filter_map(|it| it.oid("refobjid")).collect();
    let read = oids.into_iter().filter(|oid| *oid != view.oid).filter_map(|oid| all.get(oid));
    read.map(|table| named(table).and(facts! { view_schema: view.schema.name, view_name: view.name }))
        .collect()
}
