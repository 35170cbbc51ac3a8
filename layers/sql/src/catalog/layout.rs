//! The columns of each shape of table, and where they come from.

use crate::expr::arrays::field;
use datafusion::arrow::datatypes::{DataType, Field};
use ebla_schema::{Column, Schema, Type};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// The hidden column with the exact key.
pub(crate) const KEY_BYTES: &str = "_key_bytes";

/// The columns with which a query tells a stored row.
pub(crate) const STORED: [&str; 4] = [KEY_BYTES, "_value", "_ts", "_expires"];

/// The columns that `*` leaves out.
pub(crate) const HIDDEN: [&str; 5] = ["_key", KEY_BYTES, "_value", "_ts", "_expires"];

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Layout {
    #[default]
    Rows,
    Log {
        lanes: u16,
    },
    Series,
    Wide(Vec<Family>),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Family {
    pub(crate) name: String,
    /// Its cells are 64-bit integers.
    pub(crate) is_aggregate: bool,
}

/// Where a column comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// A field of the schema, or a family.
    Field(usize),
    /// The key of a row, the routing key of a message, or the name of a series.
    Key,
    KeyBytes,
    Value,
    ValueBytes,
    Values,
    Counter,
    Ts,
    Expires,
    Topic,
    Lane,
    Offset,
    Time,
}

type Columns = Vec<(Column, Origin)>;

impl Layout {
    /// All columns, including the hidden ones.
    pub(crate) fn columns(&self, schema: Option<&Schema>) -> Columns {
        let (key, key_bytes) = (("key", Type::Text, Origin::Key), (KEY_BYTES, Type::Bytea, Origin::KeyBytes));
        let value = ("value", Type::Text, Origin::Value);
        let bytes = ("_value", Type::Bytea, Origin::ValueBytes);
        let time = ("time", Type::Timestamp, Origin::Time);
        let fields = schema.map(|schema| numbered(schema.fields().iter().cloned()));
        match self {
            Self::Rows => {
                let mut columns =
                    fields.unwrap_or_else(|| named([key, value, ("counter", Type::Bigint, Origin::Counter)]));
                columns.retain(|(column, _)| !HIDDEN.contains(&column.name.as_str()));
                let (ts, expires) =
                    (("_ts", Type::Bigint, Origin::Ts), ("_expires", Type::Timestamp, Origin::Expires));
                columns.extend(named([("_key", Type::Text, Origin::Key), key_bytes, bytes, ts, expires]));
                columns
            }
            Self::Log { .. } => {
                let (topic, lane) =
                    (("topic", Type::Text, Origin::Topic), ("lane", Type::Integer, Origin::Lane));
                let own = named([topic, lane, ("offset", Type::Text, Origin::Offset), time, key, bytes]);
                beside(own, fields.unwrap_or_else(|| named([value])))
            }
            Self::Series => named([
                ("series", Type::Text, Origin::Key),
                time,
                ("value", Type::Double, Origin::Value),
                ("values", Type::Array(Box::new(Type::Double)), Origin::Values),
            ]),
            Self::Wide(families) => {
                let maps = families.iter().map(|family| Column::new(&family.name, Type::Json));
                beside(named([key, key_bytes]), numbered(maps))
            }
        }
    }

    pub(crate) fn field(&self, column: &Column) -> Field {
        if !matches!((self, &column.kind), (Self::Wide(_), Type::Json)) {
            return field(column);
        }
        let (key, value) =
            (Field::new("key", DataType::Utf8, false), Field::new("value", DataType::Utf8, true));
        Field::new_map(&column.name, "entries", key, value, false, true)
    }
}

fn named<const N: usize>(columns: [(&str, Type, Origin); N]) -> Columns {
    columns.map(|(name, kind, origin)| (Column::new(name, kind), origin)).into()
}

fn numbered(columns: impl Iterator<Item = Column>) -> Columns {
    columns.zip((0..).map(Origin::Field)).collect()
}

/// The columns of a shape, and then the user's. One of the former gets a `_` before its name while that is taken.
fn beside(mut own: Columns, users: Columns) -> Columns {
    let taken: HashSet<_> = users.iter().map(|(column, _)| &column.name).collect();
    for (column, _) in &mut own {
        while taken.contains(&column.name) {
            column.name.insert(0, '_');
        }
    }
    [own, users].concat()
}
