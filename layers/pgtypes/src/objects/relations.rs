//! The tables, views and indexes that a caller may know, and the functions that describe them.

use super::information::database_named;
use super::names::{self, Namespace};
use super::types::TypeRow;
use super::{TABLESPACE, privileges, text};
use crate::strings::quote_ident;
use crate::{Body, Call, Context, Error, Function, Pattern, Result, Value};
use ebla_kernel::meta::{QualifiedName, local_name, stored_name};
use ebla_schema::{Column, Datum, Enum, Type};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::LazyLock;

/// That of the schema `public`.
pub const PUBLIC_COMMENT: &str = "standard public schema";

/// The bits of `UPDATE`, `INSERT` and `DELETE` in `pg_relation_is_updatable`.
const ALL_WRITES: i64 = 0b1_1100;

/// A table, a view or an index.
#[derive(Clone, Debug)]
pub struct Relation {
    /// Its OID.
    pub oid: u32,
    /// Its schema.
    pub schema: Namespace,
    /// Its name.
    pub name: String,
    /// Its columns.
    pub columns: Vec<Column>,
    /// What it is.
    pub kind: Kind,
}

/// The kinds of relations.
#[derive(Clone, Debug)]
pub enum Kind {
    /// A user's table.
    Table {
        /// An estimate of its rows.
        rows: u64,
        /// Its size.
        bytes: u64,
        /// Whether it has a primary key or another index.
        has_index: bool,
    },
    /// A table or view of the catalog itself.
    System,
    /// A view, and its query.
    View(String),
    /// A materialized view, and its query.
    Materialized(String),
    /// A sequence.
    Sequence,
    /// An index.
    Index(Index),
}

/// What an index covers.
#[derive(Clone, Debug, Default)]
pub struct Index {
    /// The OID of its table.
    pub table: u32,
    /// The name of its table.
    pub table_name: String,
    /// The numbers of its columns in the table, from 1; 0 for an expression.
    pub key: Vec<usize>,
    /// Whether it stands for the primary key.
    pub is_primary: bool,
    /// Whether it is unique.
    pub is_unique: bool,
    /// Whether its method is `gin`, and not `btree`.
    pub is_gin: bool,
    /// `NULLS NOT DISTINCT`.
    pub nulls_are_equal: bool,
    /// The text of each key, and what follows it.
    pub items: Vec<(String, String)>,
    /// The columns of `INCLUDE`, quoted. They follow the keys in `key` and among the columns of the index.
    pub included: Vec<String>,
    /// That of a partial index.
    pub predicate: Option<String>,
}

/// What a column has beside its name and type.
#[derive(Clone, Debug, Default)]
pub struct Attribute {
    /// Its default, unless it is an identity column.
    pub default: Option<String>,
    /// Whether that is the expression of a generated column.
    pub is_generated: bool,
    /// Set for an identity column.
    pub is_always: Option<bool>,
    /// The OID of the sequence that it owns.
    pub sequence: Option<u32>,
    /// The OID and the name of its collation, unless that is the one of its type.
    pub collation: Option<(u32, String)>,
    /// Its comment.
    pub comment: Option<String>,
}

impl Relation {
    /// Its description as an index.
    #[must_use]
    pub fn index(&self) -> Option<&Index> {
        if let Kind::Index(index) = &self.kind { Some(index) } else { None }
    }

    /// The query of a view.
    #[must_use]
    pub fn query(&self) -> Option<&str> {
        if let Kind::View(query) | Kind::Materialized(query) = &self.kind { Some(query) } else { None }
    }

    /// The statement that creates an index. The pretty form leaves out the schema.
    #[must_use]
    pub fn index_definition(&self, is_pretty: bool) -> Option<String> {
        let index = self.index()?;
        let prefix =
            if self.schema == Namespace::TEMPORARY { "pg_temp.".to_owned() } else { self.schema.qualify("") };
        let (unique, schema) =
            (if index.is_unique { "UNIQUE " } else { "" }, if is_pretty { "" } else { &*prefix });
        let (name, table) = (quote_ident(&self.name), quote_ident(&index.table_name));
        let items =
            index.items.iter().map(|(key, options)| format!("{key}{options}")).collect::<Vec<_>>().join(", ");
        let method = if index.is_gin { "gin" } else { "btree" };
        let nulls = if index.nulls_are_equal { " NULLS NOT DISTINCT" } else { "" };
        let predicate =
            index.predicate.as_ref().map(|predicate| format!(" WHERE {predicate}")).unwrap_or_default();
        let included = if index.included.is_empty() {
            String::new()
        } else {
            format!(" INCLUDE ({})", index.included.join(", "))
        };
        Some(format!(
            "CREATE {unique}INDEX {name} ON {schema}{table} USING {method} ({items}){included}{nulls}{predicate}"
        ))
    }

    /// The OID of its row type, unless it is a system relation. The array type differs in the last bit.
    #[must_use]
    pub fn row_type(&self) -> Option<u32> {
        match self.kind {
            Kind::Table { .. } | Kind::View(_) | Kind::Materialized(_) => Some(self.oid ^ 2),
            Kind::System | Kind::Sequence | Kind::Index(_) => None,
        }
    }

    /// Only tables report a size.
    fn bytes(&self) -> i64 {
        if let Kind::Table { bytes, .. } = self.kind { bytes.cast_signed() } else { 0 }
    }
}

/// A database that the caller may know.
#[derive(Clone, Copy, Debug)]
pub struct Database {
    /// Its OID.
    pub oid: u32,
    /// The size of its tables.
    pub bytes: u64,
}

/// The relations of one database, by OID and by name.
#[derive(Debug, Default)]
pub struct Relations {
    /// The name of their database.
    pub database: String,
    /// All databases, by name.
    pub databases: BTreeMap<String, Database>,
    /// The schemas of users, by name.
    pub schemas: BTreeMap<String, Namespace>,
    /// The names in `search_path`.
    pub path: Vec<String>,
    by_oid: BTreeMap<u32, Relation>,
    by_name: HashMap<(Namespace, String), u32>,
    /// By OID: the table of each constraint, its name, and its plain and pretty text.
    pub constraints: BTreeMap<u32, (u32, String, [String; 2])>,
    /// The comments of those.
    pub constraint_comments: BTreeMap<u32, String>,
    /// The comments of extensions, by OID.
    pub extension_comments: BTreeMap<u32, String>,
    /// By table and number. The table itself has the number 0.
    pub attributes: BTreeMap<(u32, usize), Attribute>,
    /// The enums, by stored name.
    pub enums: BTreeMap<String, Enum>,
    /// Those, the row types, and the array types of both, by OID.
    pub types: BTreeMap<u32, TypeRow>,
    /// The tables of the catalog itself, which all statements share.
    pub system: Option<&'static Self>,
    /// The OIDs of the tables that only a dump sees, and cannot read.
    pub placeholders: Vec<u32>,
}

impl Relations {
    /// Adds an enum, whose schema is known already.
    pub fn insert_enum(&mut self, kind: Enum) {
        let (schema, name) = self.place(kind.name());
        self.types.extend(TypeRow::of_enum(&kind, schema, name).map(|row| (row.oid, row)));
        self.enums.insert(kind.name().to_owned(), kind);
    }

    /// The schema and the name of something that is stored under this name.
    #[must_use]
    pub fn place(&self, stored: &str) -> (Namespace, String) {
        let QualifiedName { schema, name, .. } = QualifiedName::of(stored);
        (self.schemas.get(&*schema).copied().unwrap_or(Namespace::PUBLIC), name.into_owned())
    }

    /// The relation that is stored under this name.
    #[must_use]
    pub fn stored(&self, name: &str) -> Option<&Relation> {
        let QualifiedName { schema, name, .. } = QualifiedName::of(name);
        let schema = self.schemas.get(&*schema)?;
        self.in_schema(*schema, &name)
    }

    /// The inverse of [`Self::stored`].
    #[must_use]
    pub fn stored_name(&self, relation: &Relation) -> String {
        stored_name(&self.database, &relation.schema.of_names().name, &relation.name)
    }

    /// The stored names that a name of SQL may stand for, in the order of `search_path`. The parser has made one of
    /// the default database of it.
    pub fn candidates(&self, parsed: &str) -> impl Iterator<Item = String> {
        let (named, name) =
            (QualifiedName::parse(parsed).map(|it| it.schema.into_owned()), local_name(parsed));
        let path = self.path.iter().map(String::as_str).chain([ebla_kernel::meta::PUBLIC_SCHEMA]);
        let schemas: Vec<_> = named.map_or_else(|| path.map(str::to_owned).collect(), |schema| vec![schema]);
        schemas.into_iter().map(move |schema| stored_name(&self.database, &schema, &name))
    }

    /// Adds a relation whose OID is not yet in use.
    pub fn insert(&mut self, relation: Relation) {
        self.by_name.entry((relation.schema.of_names(), relation.name.clone())).or_insert(relation.oid);
        let types =
            relation.row_type().into_iter().flat_map(|oid| TypeRow::of_relation(&relation, [oid, oid ^ 1]));
        self.types.extend(types.map(|row| (row.oid, row)));
        self.by_oid.insert(relation.oid, relation);
    }

    /// The relation that has this OID.
    #[must_use]
    pub fn get(&self, oid: u32) -> Option<&Relation> {
        self.by_oid.get(&oid).or_else(|| self.system?.get(oid))
    }

    /// The type of a relation's rows.
    #[must_use]
    pub fn row_type(&self, relation: &Relation) -> Option<&TypeRow> {
        if let Some(oid) = relation.row_type() {
            return self.types.get(&oid);
        }
        let is_own = |row: &&TypeRow| row.element == 0 && row.relation == Some(relation.oid);
        matches!(relation.kind, Kind::System)
            .then(|| self.system.unwrap_or(self).types.values().find(is_own))?
    }

    /// All but those of [`Self::system`], in the order of their OIDs.
    pub fn all(&self) -> impl Iterator<Item = &Relation> {
        self.by_oid.values()
    }

    /// The relation that has this name.
    #[must_use]
    pub fn in_schema(&self, schema: Namespace, name: &str) -> Option<&Relation> {
        let key = (schema.of_names(), name.to_owned());
        self.get(*self.by_name.get(&key).or_else(|| self.system?.by_name.get(&key))?)
    }

    fn named(&self, schema: Option<Namespace>, name: &str, context: &Context) -> Option<&Relation> {
        let within = |schema| self.in_schema(schema, name);
        schema.map_or_else(|| Namespace::path(context).find_map(within), within)
    }

    pub(super) fn find(&self, source: &str, context: &Context) -> Result<&Relation> {
        let (schema, name) = names::qualified(source, context)?;
        let found =
            [&name, names::truncated(&name)].into_iter().find_map(|name| self.named(schema, name, context));
        // A default has the stored name of its sequence.
        let found =
            found.or_else(|| self.stored(&name).filter(|it| self.stored_name(it) == name && it.name != name));
        found.ok_or_else(|| Error::new("42P01", format!("relation {name:?} does not exist: see pg_class")))
    }

    fn is_visible(&self, relation: &Relation, context: &Context) -> bool {
        self.named(None, &relation.name, context).is_some_and(|first| first.schema == relation.schema)
    }

    /// The shortest name that finds a relation.
    pub(super) fn name(&self, oid: u32, context: &Context) -> Option<String> {
        let relation = self.get(oid)?;
        let name = quote_ident(&relation.name);
        Some(if self.is_visible(relation, context) { name.into() } else { relation.schema.qualify(&name) })
    }
}

/// Whether a function of this name needs [`super::Catalog::relations`].
#[must_use]
pub fn are_read_by(function: &str) -> bool {
    static NAMES: LazyLock<HashSet<String>> = LazyLock::new(|| {
        let own = functions().into_iter().chain(privileges::of_relations()).map(|it| it.signature.name);
        let signatures = crate::functions().iter().map(|function| &function.signature);
        let is_regclass = |pattern: &Pattern| pattern.is(&Type::Regclass);
        let others = signatures
            .filter(|it| is_regclass(&it.result) || it.parameters.iter().any(|it| is_regclass(&it.pattern)));
        own.chain(others.map(|it| it.name.clone())).collect()
    });
    matches!(
        function,
        "regclass" | "regtype" | "to_regtype" | "format_type" | "pg_type_is_visible" | "pg_typeof"
    ) || matches!(function, "oidvectortypes" | "has_type_privilege")
        || matches!(function, "regnamespace" | "to_regnamespace" | "current_schema" | "current_schemas")
        || matches!(function, "has_schema_privilege" | "has_database_privilege")
        || NAMES.contains(function)
}

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("pg_table_is_visible(oid) bool", |call| {
            let relations = call.context.catalog.loaded()?;
            describe(call, |relation| Some(Datum::Boolean(relations.is_visible(relation, call.context))))
        }),
        Function::scalar("pg_relation_is_publishable(regclass) bool", |call| {
            describe(call, |relation| Some(Datum::Boolean(matches!(relation.kind, Kind::Table { .. }))))
        }),
        Function::scalar("pg_get_indexdef(oid) text", index_definition),
        Function::scalar("pg_get_indexdef(oid, int4, bool) text", index_definition),
        Function::scalar("pg_get_constraintdef(oid) text", constraint_definition),
        Function::scalar("pg_get_constraintdef(oid, bool) text", constraint_definition),
        Function::scalar("pg_get_viewdef(oid) text", view_definition),
        Function::scalar("pg_get_viewdef(oid, bool) text", view_definition),
        Function::scalar("pg_get_viewdef(oid, int4) text", view_definition),
        Function::scalar("pg_get_viewdef(text) text", view_definition),
        Function::scalar("pg_get_viewdef(text, bool) text", view_definition),
        Function::scalar("pg_get_ruledef(oid) text", rule_definition),
        Function::scalar("pg_get_ruledef(oid, bool) text", rule_definition),
        Function::scalar("pg_my_temp_schema() oid", |call| {
            let found = call.context.catalog.loaded()?.all().find(|it| it.schema == Namespace::TEMPORARY);
            Ok(Datum::Integer(found.map_or(0, |it| it.schema.oid.into())))
        }),
        Function::scalar("pg_relation_is_updatable(regclass, bool) int4", |call| {
            Ok(Datum::Integer(if is_table(call)? { ALL_WRITES } else { 0 }))
        }),
        Function::scalar("pg_column_is_updatable(regclass, int2, bool) bool", |call| {
            Ok(Datum::Boolean(is_table(call)? && call.integer(1)? > 0))
        }),
        // The size of a table includes the entries of its indexes.
        Function::scalar("pg_indexes_size(regclass) int8", |call| {
            describe(call, |_| Some(Datum::Integer(0)))
        }),
        Function::scalar("pg_get_serial_sequence(text, text) text", serial_sequence),
        Function::scalar("obj_description(oid) text", comment),
        Function::scalar("obj_description(oid, name) text", comment),
        Function::scalar("col_description(oid, int4) text", comment),
        // No table is partitioned.
        Function::set("pg_partition_ancestors(partitionid regclass) regclass", |_| {
            Ok(Box::new(std::iter::empty()))
        }),
        Function::scalar("pg_table_size(regclass) int8", size),
        Function::scalar("pg_relation_size(regclass) int8", size),
        Function::new("pg_relation_size(regclass, text) int8", Body::Refused),
        Function::scalar("pg_total_relation_size(regclass) int8", size),
        Function::scalar("pg_database_size(name) int8", database_size),
        Function::scalar("pg_database_size(oid) int8", database_size),
        Function::scalar("pg_tablespace_size(oid) int8", |call| match call.oid(0)? {
            TABLESPACE => total_size(call),
            _ => Ok(Datum::Null),
        }),
        Function::new("pg_tablespace_size(name) int8", Body::Refused),
    ]
}

/// A fact about the relation that the first argument names. An unknown OID gives NULL.
pub(super) fn describe(call: &Call<'_>, fact: impl FnOnce(&Relation) -> Option<Value>) -> Result<Value> {
    let relations = call.context.catalog.loaded()?;
    let relation = match call.arguments.first() {
        Some(Datum::Text(name)) => Some(relations.find(name, call.context)?),
        _ => relations.get(call.oid(0)?),
    };
    Ok(relation.and_then(fact).unwrap_or_default())
}

fn is_table(call: &Call<'_>) -> Result<bool> {
    Ok(call
        .context
        .catalog
        .loaded()?
        .get(call.oid(0)?)
        .is_some_and(|it| matches!(it.kind, Kind::Table { .. })))
}

/// A rule has the OID of its view.
fn rule_definition(call: &Call<'_>) -> Result<Value> {
    describe(call, |view| {
        let (schema, name, query) = (quote_ident(&view.schema.name), quote_ident(&view.name), view.query()?);
        Some(text(format!(
            "CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {schema}.{name} DO INSTEAD {query};"
        )))
    })
}

fn view_definition(call: &Call<'_>) -> Result<Value> {
    describe(call, |view| view.query().map(|query| text(format!("{query};"))))
}

fn index_definition(call: &Call<'_>) -> Result<Value> {
    describe(call, |relation| match call.integer(1).unwrap_or(0) {
        0 => relation.index_definition(call.boolean(2) == Ok(true)).map(text),
        number => {
            let Index { items, included, .. } = relation.index()?;
            let mut all = items.iter().map(|(key, _)| key).chain(included);
            Some(text(
                all.nth(usize::try_from(number - 1).unwrap_or(usize::MAX)).cloned().unwrap_or_default(),
            ))
        }
    })
}

fn constraint_definition(call: &Call<'_>) -> Result<Value> {
    let (found, is_pretty) =
        (call.context.catalog.loaded()?.constraints.get(&call.oid(0)?), call.boolean(1) == Ok(true));
    Ok(found.map_or(Datum::Null, |(.., texts)| text(texts[usize::from(is_pretty)].clone())))
}

fn comment(call: &Call<'_>) -> Result<Value> {
    let key = (call.oid(0)?, call.integer(1).unwrap_or(0).try_into().unwrap_or(usize::MAX));
    let all = call.context.catalog.loaded()?;
    let comment = match call.text(1).unwrap_or("pg_class") {
        "pg_class" => all.attributes.get(&key).and_then(|it| it.comment.as_ref()),
        "pg_namespace" if key.0 == Namespace::PUBLIC.oid => return Ok(text(PUBLIC_COMMENT)),
        "pg_extension" => all.extension_comments.get(&key.0),
        "pg_constraint" => all.constraint_comments.get(&key.0),
        _ => None,
    };
    Ok(comment.cloned().map_or(Datum::Null, text))
}

fn serial_sequence(call: &Call<'_>) -> Result<Value> {
    let (all, name) = (call.context.catalog.loaded()?, call.text(1)?);
    let table = all.find(call.text(0)?, call.context)?;
    let missing =
        || Error::new("42703", format!("{:?} has no column {name:?}: see pg_attribute", table.name));
    let place = table.columns.iter().position(|column| column.name == name).ok_or_else(missing)?;
    let sequence = all.attributes.get(&(table.oid, place + 1)).and_then(|it| all.get(it.sequence?));
    Ok(sequence.map_or(Datum::Null, |it| text(it.schema.qualify(&quote_ident(&it.name)))))
}

fn size(call: &Call<'_>) -> Result<Value> {
    describe(call, |relation| Some(Datum::Integer(relation.bytes())))
}

fn database_size(call: &Call<'_>) -> Result<Value> {
    let (all, oid) = (&call.context.catalog.loaded()?.databases, call.oid(0).ok());
    let named = call.text(0).ok().map(|name| database_named(name, call)).transpose()?;
    let found = named.or_else(|| all.values().find(|it| Some(it.oid) == oid).copied());
    Ok(found.map_or(Datum::Null, |it| Datum::Integer(it.bytes.cast_signed())))
}

fn total_size(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::Integer(call.context.catalog.loaded()?.all().map(Relation::bytes).sum()))
}
