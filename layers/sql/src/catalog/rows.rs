//! The rows of the catalog, as JSON objects. One object serves all tables that describe the same thing.

use super::types::{TYPES, format_type, modifier, oid_of};
use crate::derived::index::Index;
use crate::derived::materialized::Materialized;
use crate::settings::Settings;
use crate::syntax::quote;
use crate::table::Table;
use crate::view::View;
use ebla_client::v1;
use ebla_pgtypes::types::Entry;
use ebla_schema::{Column, Datum, Type};
use serde_json::{Value as Json, json};
use std::sync::Arc;

/// OIDs as in PostgreSQL.
const CATALOG: u32 = 11;
const PUBLIC: u32 = 2_200;
const OWNER: u32 = 10;
const BTREE: u32 = 403;
const FIRST_OF_USERS: u64 = 16_384;

/// None for a table that is always empty, because Ebla has no such objects.
pub(super) fn of(name: &str, tables: &[v1::TableSummary]) -> Option<Vec<Json>> {
    let stored = || tables.iter().filter_map(Relation::of_table);
    let views = || View::all(tables).map(Relation::of_view);
    let materialized = || {
        Materialized::all(tables).map(|view| Relation { is_materialized: true, ..Relation::of_view(view) })
    };
    let indexes = || {
        stored().flat_map(|table| table.indexes.iter().map(|index| table.index(index)).collect::<Vec<_>>())
    };
    let keyed = || stored().filter(|table| !table.key.is_empty());
    let schema = |(oid, name)| json!({ "oid": oid, "nspname": name, "nspowner": OWNER, "catalog_name": "ebla", "schema_name": name, "schema_owner": "ebla" });
    Some(match name {
        "pg_am" => vec![json!({ "oid": BTREE, "amname": "btree", "amtype": "i" })],
        "pg_database" => vec![json!({
            "oid": 1, "datname": "ebla", "datdba": OWNER, "encoding": 6, "datlocprovider": "c", "datallowconn": true,
            "datconnlimit": -1, "datcollate": "C", "datctype": "C",
        })],
        "pg_namespace" | "schemata" => {
            [(CATALOG, "pg_catalog"), (PUBLIC, "public"), (13_000, "information_schema")].map(schema).into()
        }
        "pg_settings" => Settings::default()
            .all()
            .map(|(name, setting)| json!({ "name": name, "setting": setting }))
            .collect(),
        "pg_type" => TYPES
            .iter()
            .filter(|entry| entry.array_oid != 0)
            .flat_map(|Entry { oid, array_oid: array, name, .. }| {
                [type_row(*oid, name, 0, *array), type_row(*array, &format!("_{name}"), *oid, 0)]
            })
            .collect(),
        "pg_tables" => stored().map(|table| table.row()).collect(),
        "pg_views" | "views" => views().map(|view| view.row()).collect(),
        "pg_matviews" => materialized().map(|view| view.row()).collect(),
        "tables" => stored().chain(views()).map(|relation| relation.row()).collect(),
        "pg_class" => stored()
            .chain(views())
            .chain(materialized())
            .map(|relation| relation.row())
            .chain(indexes())
            .collect(),
        "pg_ebla_object" => [
            of("pg_class", tables)?,
            of("pg_constraint", tables)?,
            stored().flat_map(|table| table.index_parts()).collect(),
        ]
        .concat(),
        "pg_index" | "pg_indexes" => indexes().collect(),
        "pg_constraint" | "table_constraints" => keyed().map(|table| table.constraint()).collect(),
        "pg_attribute" | "columns" => stored()
            .chain(views())
            .chain(materialized())
            .flat_map(|relation| relation.columns(1..=relation.columns.len()))
            .collect(),
        "key_column_usage" => keyed().flat_map(|table| table.columns(table.key.iter().copied())).collect(),
        _ => return None,
    })
}

fn oid_of_name(name: &str) -> u64 {
    FIRST_OF_USERS + 4 * (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> 36) + 3
}

fn type_row(oid: u32, name: &str, element: u32, array: u32) -> Json {
    let (category, input) = if element == 0 { ("U", name) } else { ("A", "array_in") };
    json!({
        "oid": oid, "typname": name, "typnamespace": CATALOG, "typowner": OWNER, "typlen": if name == "name" { 64 } else { -1 },
        "typtype": "b", "typcategory": category, "typdelim": ",", "typelem": element, "typarray": array, "typinput": input,
        "typtypmod": -1,
    })
}

/// A table or a view. The two OIDs after a table's are those of its primary key's index and constraint.
#[derive(Default)]
struct Relation {
    oid: u64,
    name: String,
    columns: Vec<Column>,
    /// The numbers of the key's columns, from 1.
    key: Vec<usize>,
    /// The OID, the name and the columns of each, including that of the key.
    indexes: Vec<(u64, String, Vec<usize>)>,
    query: Option<String>,
    is_materialized: bool,
    rows: u64,
    bytes: u64,
}

impl Relation {
    fn of_table(summary: &v1::TableSummary) -> Option<Self> {
        let stored = summary.table.clone()?;
        let (oid, table) = (FIRST_OF_USERS + 4 * u64::from(stored.id), Table::of(Arc::new(stored)).ok()?);
        let number = |name: &str| Some(table.visible().position(|column| column.name == name)? + 1);
        let key: Vec<_> = table.key_columns().into_iter().filter_map(number).collect();
        let secondary = Index::all(&table).map(|(feed, index)| {
            (
                oid_of_name(&feed.name()),
                feed.name(),
                index.columns.iter().filter_map(|name| number(name)).collect(),
            )
        });
        let indexes = (!key.is_empty())
            .then(|| (oid + 1, format!("{}_pkey", table.name), key.clone()))
            .into_iter()
            .chain(secondary)
            .collect();
        Some(Self {
            oid,
            columns: table.visible().cloned().collect(),
            name: table.name,
            key,
            indexes,
            query: None,
            is_materialized: false,
            rows: summary.rows_estimate,
            bytes: summary.bytes,
        })
    }

    fn of_view(view: View) -> Self {
        let oid = oid_of_name(&view.name);
        Self { oid, name: view.name, columns: view.columns, query: Some(view.sql), ..Self::default() }
    }

    /// Adds what all rows about it have.
    fn about(&self, oid: u64, mut row: Json) -> Json {
        let common = json!({
            "oid": oid, "object": oid, "table_catalog": "ebla", "table_schema": "public", "table_name": self.name,
            "constraint_schema": "public", "constraint_name": self.key_name(), "relnamespace": PUBLIC, "relowner": OWNER,
            "relpersistence": "p", "relreplident": "d",
        });
        common.as_object().into_iter().flatten().for_each(|(name, value)| row[name] = value.clone());
        row
    }

    fn row(&self) -> Json {
        let (kind, table_type) = if self.query.is_some() {
            (if self.is_materialized { "m" } else { "v" }, "VIEW")
        } else {
            ("r", "BASE TABLE")
        };
        let row = json!({
            "relname": self.name, "relkind": kind, "reltuples": self.rows, "relnatts": self.columns.len(),
            "relhasindex": !self.indexes.is_empty(), "hasindexes": !self.indexes.is_empty(), "bytes": self.bytes,
            "schemaname": "public", "tablename": self.name, "viewname": self.name, "tableowner": "ebla", "viewowner": "ebla",
            "matviewname": self.name, "table_type": table_type, "definition": self.query, "view_definition": self.query,
        });
        self.about(self.oid, row)
    }

    fn key_name(&self) -> String {
        format!("{}_pkey", self.name)
    }

    fn list(&self, numbers: &[usize]) -> String {
        numbers.iter().map(|number| quote(&self.columns[number - 1].name)).collect::<Vec<_>>().join(", ")
    }

    fn index(&self, (oid, name, key): &(u64, String, Vec<usize>)) -> Json {
        let (is_primary, expanded): (_, Json) =
            (*oid == self.oid + 1, key.iter().zip(1..).map(|(x, n)| json!({ "x": x, "n": n })).collect());
        let definition = format!(
            "CREATE {}INDEX {} ON {} USING btree ({})",
            if is_primary { "UNIQUE " } else { "" },
            quote(name),
            quote(&self.name),
            self.list(key)
        );
        let row = json!({
            "relname": name, "relkind": "i", "relam": BTREE, "indexrelid": oid, "indrelid": self.oid,
            "indnatts": key.len(), "indnkeyatts": key.len(), "indisunique": is_primary, "indisprimary": is_primary,
            "indisvalid": true, "indkey": key, "indoption": vec![0; key.len()], "indkey_expanded": expanded,
            "definition": definition, "schemaname": "public", "tablename": self.name, "indexname": name, "indexdef": definition,
        });
        self.about(*oid, row)
    }

    fn index_parts(&self) -> Vec<Json> {
        let parts =
            self.indexes.iter().flat_map(|(oid, _, key)| key.chunks(1).zip(1..).map(move |part| (oid, part)));
        parts.map(|(oid, (number, part))| json!({ "object": oid, "part": part, "definition": self.list(number) })).collect()
    }

    fn constraint(&self) -> Json {
        let row = json!({
            "conname": self.key_name(), "connamespace": PUBLIC, "contype": "p", "convalidated": true, "conrelid": self.oid,
            "conindid": self.oid + 1, "conkey": self.key, "constraint_type": "PRIMARY KEY",
            "definition": format!("PRIMARY KEY ({})", self.list(&self.key)),
        });
        self.about(self.oid + 2, row)
    }

    fn columns(&self, numbers: impl Iterator<Item = usize>) -> Vec<Json> {
        let column = |(number, position): (usize, usize)| {
            let Column { name, kind, not_null, modifier: declared, .. } = &self.columns[number - 1];
            let (oid, (digits, scale)) = (
                oid_of(kind),
                if let Type::Decimal(digits, scale) = kind { Some((digits, scale)) } else { None }.unzip(),
            );
            let (data_type, udt_name) =
                match TYPES.iter().find(|entry| entry.oid == oid || entry.array_oid == oid) {
                    Some(Entry { array_oid, name, .. }) if *array_oid == oid => {
                        ("ARRAY".to_owned(), Some(format!("_{name}")))
                    }
                    entry => (
                        format_type(&Datum::Integer(oid.into()), &Datum::Null),
                        entry.map(|entry| entry.name.to_owned()),
                    ),
                };
            let row = json!({
                "attrelid": self.oid, "attname": name, "atttypid": oid, "attstattarget": -1, "attlen": -1, "attnum": number,
                "atttypmod": declared.map_or(modifier(kind), i64::from), "attstorage": "p", "attcompression": "", "attnotnull": not_null,
                "attidentity": "", "attgenerated": "", "attislocal": true, "column_name": name, "ordinal_position": position,
                "is_nullable": if *not_null { "NO" } else { "YES" }, "data_type": data_type, "numeric_precision": digits,
                "numeric_scale": scale, "udt_name": udt_name,
            });
            self.about(self.oid, row)
        };
        numbers.zip(1..).map(column).collect()
    }
}
