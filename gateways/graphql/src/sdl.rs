//! The schema of a caller, in the schema definition language.

use crate::catalog::Access;
use crate::model::{Entity, EnumNames, Model};
use crate::names::{lowered, spelled};
use crate::scalar::{ORDERED, filter_name, is_ordered, scalar, string};
use apollo_compiler::Schema;
use apollo_compiler::collections::IndexSet;
use ebla_schema::{Column, Type};
use std::collections::{BTreeMap, HashSet};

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
        text += &format!("input {name}Filter {{ {tests} in: [{name}!] is: FilterIs }}");
        text += &list_filter(name);
    }
    text
}

fn list_filter(name: &str) -> String {
    let tests = ["contains", "containedBy", "eq", "overlaps"].map(|it| format!("{it}: [{name}!] ")).concat();
    format!("input {name}ListFilter {{ {tests} is: FilterIs }}")
}

pub(crate) fn reserved_types() -> HashSet<String> {
    let base = Schema::parse(base(), "schema").expect("the base is a constant");
    base.types.keys().map(ToString::to_string).chain(["Mutation".to_owned()]).collect()
}

/// `access` has an element for each entity. An enum without a name in `enums` is `Opaque`.
pub(crate) fn schema(model: &Model, access: &[Access], enums: &EnumNames) -> String {
    let mut labels = BTreeMap::<&str, IndexSet<&str>>::new();
    let (mut text, mut mutations) = (base(), String::new());
    for (entity, own) in model.entities.iter().zip(access).filter(|(_, it)| **it != Access::None) {
        // Each column has a copy of its type, and that of a restored table can differ.
        for (name, kind) in entity.enums().filter_map(|it| Some((enums.get(it.name())?, it))) {
            labels.entry(name.as_str()).or_default().extend(kind.labels().iter().map(String::as_str));
        }
        text += &object(entity, model, access, enums);
        text += &collection(entity, enums);
        if entity.is_table() {
            text += &table(entity, enums);
        }
        if *own == Access::Write {
            text += &mutation_types(entity, enums);
            mutations += &mutation_fields(&entity.name);
        }
    }
    for (name, labels) in labels {
        text += &enumeration(name, &Vec::from_iter(labels));
        text += &list_filter(name);
    }
    if !mutations.is_empty() {
        text += &format!("type Mutation {{ {mutations} }}");
    }
    text
}

/// Values are always the labels. If GraphQL cannot spell one, the type is a scalar, which takes the same arguments.
fn enumeration(name: &str, labels: &[&str]) -> String {
    let is_value = |label: &str| !matches!(label, "" | "true" | "false" | "null") && spelled(label) == label;
    let definition = if !labels.is_empty() && labels.iter().copied().all(is_value) {
        format!("enum {name} {{ {} }}", labels.join(" "))
    } else {
        format!("{} scalar {name}", string(&format!("One of {labels:?}.")))
    };
    format!("{definition} input {name}Filter {{ eq: {name}, neq: {name}, in: [{name}!], is: FilterIs }}")
}

fn type_name(kind: &Type, enums: &EnumNames) -> String {
    match kind {
        Type::Array(element) => format!("[{}]", type_name(element, enums)),
        Type::Enum(it) if let Some(name) = enums.get(it.name()) => name.clone(),
        _ => scalar(kind).to_owned(),
    }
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

fn object(entity: &Entity, model: &Model, access: &[Access], enums: &EnumNames) -> String {
    let mut fields =
        fields(entity, |it| Some(type_name(&it.kind, enums) + if it.not_null { "!" } else { "" }));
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

fn collection(entity @ Entity { name, .. }: &Entity, enums: &EnumNames) -> String {
    let mut filters = fields(entity, |it| match &it.kind {
        Type::Enum(_) => Some(type_name(&it.kind, enums) + "Filter"),
        Type::Array(element) if let Type::Enum(kind) = &**element => {
            enums.get(kind.name()).map(|name| format!("{name}ListFilter"))
        }
        _ => filter_name(&it.kind),
    });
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

fn table(Entity { name, key, .. }: &Entity, enums: &EnumNames) -> String {
    let key: String =
        key.iter().map(|(field, column)| format!("{field}: {}!,", type_name(&column.kind, enums))).collect();
    let field = lowered(name);
    format!(
        "extend input {name}Filter {{ nodeId: IDFilter }}
         extend type Query {{ {field}ByPk({key}): {name} }}
         extend type Subscription {{ {field}Changes(filter: {name}Filter, since: BigInt): {name}Change! }}
         type {name}Change {{ type: ChangeType!, timestamp: BigInt, node: {name}, oldNode: {name} }}"
    )
}

fn mutation_types(entity @ Entity { name, .. }: &Entity, enums: &EnumNames) -> String {
    let values = fields(entity, |it| Some(type_name(&it.kind, enums)));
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
