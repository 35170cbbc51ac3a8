//! Columns and their types.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, HashMap};
use std::fmt;

/// The type of a column. Stored schemas contain the names of the cases.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Type {
    /// UTF-8.
    Text,
    /// True or false.
    Boolean,
    /// 32 bits.
    Integer,
    /// 64 bits.
    Bigint,
    /// IEEE 754, 64 bits.
    Double,
    /// An exact number: its digits in all, and those after the point.
    Decimal(u8, u8),
    /// A day.
    Date,
    /// A time of day.
    Time,
    /// A time in UTC, to the microsecond.
    Timestamp,
    /// The same. Drivers return it with a time zone.
    Timestamptz,
    /// Months, days and microseconds.
    Interval,
    /// Bytes.
    Bytea,
    /// Any JSON.
    Json,
    /// A list.
    Array(Box<Type>),
    /// Named fields.
    Struct(Box<Fields>),
    /// 16 bits.
    Smallint,
    /// IEEE 754, 32 bits.
    Real,
    /// An exact number of any size. Each value has its own scale.
    Numeric,
    /// Text with an optional maximum length.
    Varchar,
    /// Text that is padded with spaces.
    Char,
    /// A UUID.
    Uuid,
    /// JSON that compares by value.
    Jsonb,
    /// A literal or parameter that has no type yet. Only queries have this type and the following ones.
    Unknown,
    /// A row.
    Record(Box<Fields>),
    /// Keys and values, such as the cells of a wide row.
    Map(Box<Type>, Box<Type>),
    /// An identifier in a catalog.
    Name,
    /// One byte in a catalog: PostgreSQL's `"char"`.
    Byte,
    /// An object identifier.
    Oid,
    /// The OID of a relation. It prints as its name.
    Regclass,
    /// The OID of a type.
    Regtype,
    /// The OID of a function.
    Regproc,
    /// The OID of a namespace.
    Regnamespace,
}

/// A column, or a field of a struct.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: Type,
    /// Whether it must have a value.
    pub not_null: bool,
    /// The length or precision of its type or elements, encoded as PostgreSQL's `atttypmod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub modifier: Option<i32>,
}

impl Column {
    /// A column that may be null.
    pub fn new(name: impl Into<String>, kind: Type) -> Self {
        Self { name: name.into(), kind, not_null: false, modifier: None }
    }
}

/// The columns of a row, or the fields of a struct.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredFields")]
pub struct Fields {
    pub(crate) columns: Vec<Column>,
    /// Names of JSON fields that an earlier version had. Old writers may still send them.
    pub(crate) removed: BTreeSet<String>,
    #[serde(skip)]
    places: HashMap<String, usize>,
}

#[derive(Deserialize)]
struct StoredFields {
    columns: Vec<Column>,
    removed: BTreeSet<String>,
}

impl From<StoredFields> for Fields {
    fn from(stored: StoredFields) -> Self {
        Self { removed: stored.removed, ..stored.columns.into_iter().collect() }
    }
}

impl FromIterator<Column> for Fields {
    fn from_iter<I: IntoIterator<Item = Column>>(columns: I) -> Self {
        let mut fields = Self::default();
        columns.into_iter().for_each(|column| fields.push(column));
        fields
    }
}

impl std::ops::Deref for Fields {
    type Target = [Column];

    fn deref(&self) -> &[Column] {
        &self.columns
    }
}

impl Fields {
    /// The index of a column.
    #[must_use]
    pub fn place(&self, name: &str) -> Option<usize> {
        self.places.get(name).copied()
    }

    /// Whether an earlier version had this field. Readers ignore it.
    #[must_use]
    pub fn is_removed(&self, name: &str) -> bool {
        self.removed.contains(name)
    }

    pub(crate) fn push(&mut self, column: Column) {
        self.places.insert(column.name.clone(), self.columns.len());
        self.columns.push(column);
    }
}

impl Type {
    /// Its name without digits and fields, as results show it.
    #[must_use]
    pub fn name(&self) -> String {
        let name = match self {
            Self::Text => "text",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Bigint => "bigint",
            Self::Double => "double",
            Self::Decimal(..) | Self::Numeric => "decimal",
            Self::Date => "date",
            Self::Time => "time",
            Self::Timestamp => "timestamp",
            Self::Timestamptz => "timestamptz",
            Self::Interval => "interval",
            Self::Bytea => "bytea",
            Self::Json | Self::Map(..) => "json",
            Self::Struct(_) | Self::Record(_) => "struct",
            Self::Smallint => "smallint",
            Self::Real => "real",
            Self::Varchar => "varchar",
            Self::Char => "char",
            Self::Uuid => "uuid",
            Self::Jsonb => "jsonb",
            Self::Unknown => "unknown",
            Self::Name => "name",
            Self::Oid => "oid",
            Self::Regclass => "regclass",
            Self::Regtype => "regtype",
            Self::Regproc => "regproc",
            Self::Regnamespace => "regnamespace",
            Self::Byte => "\"char\"",
            Self::Array(element) => return element.name() + "[]",
        };
        name.to_owned()
    }

    /// The values that one of its own takes in a batch. A struct takes those of its fields even if it is NULL.
    pub(crate) fn width(&self) -> usize {
        if let Self::Struct(fields) = self {
            1 + fields.iter().map(|field| field.kind.width()).sum::<usize>()
        } else {
            1
        }
    }

    /// Whether its values are numbers.
    #[must_use]
    pub fn is_number(&self) -> bool {
        matches!(self, Self::Integer | Self::Bigint | Self::Double | Self::Decimal(..))
    }

    /// Says that a value does not have this type, and what one looks like.
    #[must_use]
    pub fn expectation(&self) -> String {
        let form = match self {
            Self::Text => "a string in UTF-8",
            Self::Boolean => "true or false",
            Self::Integer => "a whole number of 32 bits",
            Self::Bigint => "a whole number of 64 bits",
            Self::Double => "a number",
            Self::Decimal(digits, scale) => &format!(
                "a number with at most {} digits before the point and {scale} after it",
                digits.saturating_sub(*scale)
            ),
            Self::Date => "a date such as 2026-12-31",
            Self::Time | Self::Interval => "a time such as 23:59:00",
            Self::Timestamp | Self::Timestamptz => "a time such as 2026-12-31T23:59:00Z",
            Self::Bytea => "base64",
            Self::Json => "valid JSON",
            Self::Array(_) => "a JSON array",
            Self::Struct(_) => "a JSON object",
            _ => "a string",
        };
        format!("is not of type {}: give {form}", self.name())
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal(digits, scale) => write!(f, "decimal({digits},{scale})"),
            Self::Array(element) => write!(f, "{element}[]"),
            Self::Struct(fields) => write!(f, "struct({fields})"),
            simple => f.write_str(&simple.name()),
        }
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, Column { name, kind, not_null, .. }) in self.iter().enumerate() {
            let quote = if !name.is_empty() && name.chars().all(is_in_word) { "" } else { "\"" };
            let (comma, rule) = (if place > 0 { ", " } else { "" }, if *not_null { " not null" } else { "" });
            write!(f, "{comma}{quote}{}{quote} {kind}{rule}", name.replace('"', "\"\""))?;
        }
        Ok(())
    }
}

pub(crate) fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}
