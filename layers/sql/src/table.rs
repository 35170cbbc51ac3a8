//! A table as SQL sees it: the columns of each shape.

use crate::arrays::{Row, field};
use crate::error::Result;
use crate::fragment::decoder::{self, HIDDEN};
use datafusion::arrow::datatypes::{DataType, Field};
use ebla_client::{Shape, v1};
use ebla_schema::{Column, KeyPattern, Schema, Type};
use ebla_wide::Families;
use std::sync::Arc;

/// Where the rows of a table come from.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    Rows,
    /// Rows that a statement is writing.
    Given(Arc<[v1::Row]>),
    Log,
    Series,
    Wide(Families),
    /// A table of the catalog.
    Listed(Vec<Row>),
}

#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) content: Content,
    /// They include the hidden ones.
    pub(crate) columns: Vec<Column>,
    pub(crate) schema: Option<Arc<Schema>>,
    /// None for a table of the catalog.
    pub(crate) stored: Option<Arc<v1::Table>>,
    pub(crate) rows_estimate: Option<usize>,
}

impl Table {
    pub(crate) fn of(stored: Arc<v1::Table>) -> Result<Self> {
        let schema = Schema::of(&stored)?.map(Arc::new);
        let (content, columns) = match stored.spec.as_ref().map_or(Shape::Rows, ebla_proto::shape::shape) {
            Shape::Rows | Shape::Crdt { .. } => (
                Content::Rows,
                decoder::columns(schema.as_deref()).into_iter().map(|(column, _)| column).collect(),
            ),
            Shape::Series { .. } => {
                (Content::Series, declared("series text, time timestamp, value double, values double[]"))
            }
            Shape::Log { .. } => {
                let own =
                    declared("topic text, lane integer, offset text, time timestamp, key text, _value bytea");
                (
                    Content::Log,
                    beside(
                        own,
                        schema
                            .as_ref()
                            .map_or_else(|| declared("value text"), |schema| schema.fields().to_vec()),
                    ),
                )
            }
            Shape::Dialect => {
                let families = Families::of(&stored)?;
                let maps = families.iter().map(|family| Column::new(&family.name, Type::Json)).collect();
                (Content::Wide(families), beside(declared("key text, _key_bytes bytea"), maps))
            }
        };
        Ok(Self {
            name: stored.name.clone(),
            content,
            columns,
            schema,
            stored: Some(stored),
            rows_estimate: None,
        })
    }

    pub(crate) fn visible(&self) -> impl Iterator<Item = &Column> {
        self.columns.iter().filter(|column| !HIDDEN.contains(&column.name.as_str()))
    }

    pub(crate) fn field(&self, column: &Column) -> Field {
        match self.content {
            Content::Wide(_) if column.kind == Type::Json => Field::new_map(
                &column.name,
                "entries",
                Field::new("key", DataType::Utf8, false),
                Field::new("value", DataType::Utf8, true),
                false,
                true,
            ),
            _ => field(column),
        }
    }

    pub(crate) fn key_pattern(&self) -> Option<&KeyPattern> {
        self.schema.as_ref()?.key()
    }

    /// The columns of its primary key.
    pub(crate) fn key_columns(&self) -> Vec<&str> {
        match (&self.content, self.key_pattern()) {
            (Content::Rows, Some(pattern)) => {
                pattern.columns.iter().map(|part| part.column.name.as_str()).collect()
            }
            (Content::Rows | Content::Wide(_), None) if self.schema.is_none() => vec![&self.columns[0].name],
            _ => Vec::new(),
        }
    }

    /// Whether a column is the whole key of a row.
    pub(crate) fn is_key(&self, column: &str) -> bool {
        HIDDEN[..2].contains(&column) || (self.schema.is_none() && column == self.columns[0].name)
    }

    /// Whether fragments can run on it.
    pub(crate) fn has_rows(&self) -> bool {
        matches!(self.content, Content::Rows | Content::Given(_))
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.stored.as_ref().and_then(|stored| stored.spec.as_ref()).is_some_and(|spec| spec.encrypted)
    }
}

pub(crate) fn declared(columns: &str) -> Vec<Column> {
    columns.parse::<ebla_schema::Fields>().expect("our own declarations are valid").to_vec()
}

/// The columns of a shape, and then the user's. One of the former gets a `_` before its name while that is taken.
fn beside(mut own: Vec<Column>, users: Vec<Column>) -> Vec<Column> {
    for column in &mut own {
        while users.iter().any(|taken| taken.name == column.name) {
            column.name.insert(0, '_');
        }
    }
    [own, users].concat()
}
