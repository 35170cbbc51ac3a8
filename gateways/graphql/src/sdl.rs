//! The schema of a caller, in the schema definition language.

use crate::catalog::Access;
use crate::model::{Entity, Model};
use crate::names::lowered;
use crate::scalar::{ORDERED, filter_name, is_ordered, string, type_name};
use apollo_compiler::Schema;
use ebla_schema::Column;
use std::collections::HashSet;

/// The types of an entity have its name, and one of these.
pub(crate) const SUFFIXES: [&str; 11] = [
    "",
    "Change",
    "Connection",
    "DeleteResponse",
    "Edge",
    "Filter",
    "InsertInput",
    "InsertResponse",
    "OrderBy",
    "UpdateInput",
    "UpdateResponse",
];

fn base() -> String {
    let mut text = include_str!("base.graphql").to_owned();
    for name in ORDERED {
        let patterns =
            ["startsWith", "like", "ilike", "regex", "iregex"].into_iter().filter(|_| name == "String");
        let tests: String = ["eq", "gt", "gte", "lt", "lte", "neq"]
            .into_iter()
            .chain(patterns)
            .map(|it| format!("{it}: {name} "))
            .collect();
        let of_lists =
            ["contains", "containedBy", "eq", "overlaps"].map(|it| format!("{it}: [{name}!] ")).concat();
        text += &format!(
            "input {name}Filter {{ {tests} in: [{name}!] is: FilterIs }}
             input {name}ListFilter {{ {of_lists} is: FilterIs }}"
        );
    }
    text
}

pub(crate) fn reserved_types() -> HashSet<String> {
    let base = Schema::parse(base(), "schema").expect("the base is a constant");
    base.types.keys().map(ToString::to_string).chain(["Mutation".to_owned()]).collect()
}

/// `access` has an element for each entity.
pub(crate) fn schema(model: &Model, access: &[Access]) -> String {
    let (mut text, mut mutations) = (base(), String::new());
    for (entity, own) in model.entities.iter().zip(access).filter(|(_, it)| **it != Access::None) {
        text += &object(entity, model, access);
        text += &collection(entity);
        if entity.is_table() {
            text += &table(entity);
        }
        if *own == Access::Write {
            text += &mutation_types(entity);
            mutations += &mutation_fields(&entity.name);
        }
    }
    if !mutations.is_empty() {
        text += &format!("type Mutation {{ {mutations} }}");
    }
    text
}

/// A field for each column that has a type.
fn fields(entity: &Entity, type_of: impl Fn(&Column) -> Option<String>) -> String {
    let field = |(name, column): &(String, Column)| {
        Some(format!("{} {name}: {} ", description(entity, &column.name), type_of(column)?))
    };
    entity.columns.iter().filter_map(field).collect()
}

fn description(entity: &Entity, column: &str) -> String {
    entity.outline.comments.get(column).map(|text| string(text)).unwrap_or_default()
}

fn object(entity: &Entity, model: &Model, access: &[Access]) -> String {
    let mut fields = fields(entity, |it| Some(type_name(&it.kind) + if it.not_null { "!" } else { "" }));
    for relation in entity.relations.iter().filter(|it| access[it.target] != Access::None) {
        let (name, target) = (&relation.name, &model.entities[relation.target]);
        // A parent is nullable, because it may lie outside of the caller's prefixes.
        fields += &if relation.is_collection {
            collection_field(name, target)
        } else {
            format!("{name}: {} ", target.name)
        };
    }
    let (interface, id) = if entity.is_table() { ("implements Node", "nodeId: ID!") } else { ("", "") };
    format!("{} type {} {interface} {{ {id} {fields} }}", description(entity, ""), entity.name)
}

fn has_order(entity: &Entity) -> bool {
    entity.columns.iter().any(|(_, it)| is_ordered(&it.kind))
}

fn collection_field(field: &str, entity @ Entity { name, .. }: &Entity) -> String {
    let optional = [
        (entity.is_table(), "last: Int, before: Cursor,".to_owned()),
        (has_order(entity), format!("orderBy: [{name}OrderBy!],")),
        (entity.outline.is_searchable, "search: String".to_owned()),
    ];
    let optional: String = optional.into_iter().filter_map(|(has, text)| has.then_some(text)).collect();
    format!(
        "{field}(first: Int, after: Cursor, offset: Int, filter: {name}Filter, {optional}): {name}Connection! "
    )
}

fn collection(entity @ Entity { name, .. }: &Entity) -> String {
    let mut filters = fields(entity, |it| filter_name(&it.kind));
    let list = format!("[{name}Filter!]");
    for (operator, operand) in [("and", &list), ("or", &list), ("not", &format!("{name}Filter"))] {
        if entity.column(operator).ok().and_then(|it| filter_name(&it.kind)).is_none() {
            filters += &format!("{operator}: {operand} ");
        }
    }
    let root = collection_field(&format!("{}Collection", lowered(name)), entity);
    let mut text = format!(
        "extend type Query {{ {root} }}
         type {name}Connection {{ edges: [{name}Edge!]!, pageInfo: PageInfo!, totalCount: Int! }}
         type {name}Edge {{ cursor: String!, node: {name}! }}
         input {name}Filter {{ {filters} }}"
    );
    if has_order(entity) {
        let orders = fields(entity, |it| is_ordered(&it.kind).then(|| "OrderByDirection".to_owned()));
        text += &format!("input {name}OrderBy {{ {orders} }}");
    }
    text
}

fn table(Entity { name, key, .. }: &Entity) -> String {
    let key: String =
        key.iter().map(|(field, column)| format!("{field}: {}!,", type_name(&column.kind))).collect();
    let field = lowered(name);
    format!(
        "extend input {name}Filter {{ nodeId: IDFilter }}
         extend type Query {{ {field}ByPk({key}): {name} }}
         extend type Subscription {{ {field}Changes(filter: {name}Filter, since: BigInt): {name}Change! }}
         type {name}Change {{ type: ChangeType!, timestamp: BigInt, node: {name}, oldNode: {name} }}"
    )
}

fn mutation_types(entity @ Entity { name, .. }: &Entity) -> String {
    let values = fields(entity, |it| Some(type_name(&it.kind)));
    let responses = ["Insert", "Update", "Delete"]
        .map(|verb| format!("type {name}{verb}Response {{ affectedCount: Int!, records: [{name}!]! }}"));
    format!(
        "input {name}InsertInput {{ {values} }} input {name}UpdateInput {{ {values} }} {}",
        responses.concat()
    )
}

fn mutation_fields(name: &str) -> String {
    let rows = format!("filter: {name}Filter, atMost: Int! = 1");
    format!(
        "insertInto{name}Collection(objects: [{name}InsertInput!]!): {name}InsertResponse
         update{name}Collection(set: {name}UpdateInput!, {rows}): {name}UpdateResponse!
         deleteFrom{name}Collection({rows}): {name}DeleteResponse! "
    )
}
