//! Columns and their types.

use crate::enums::Enum;
use crate::upgrade::StoredColumn;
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
    /// A literal or parameter that has no type yet. Only queries have this type and the next two.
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
    /// Column numbers in a catalog, as text with spaces between them.
    Int2vector,
    /// OIDs in the same form.
    Oidvector,
    /// An IP address with an optional prefix length.
    Inet,
    /// One of a list of labels.
    Enum(Enum),
    /// A path within JSON. Only queries have this type.
    Jsonpath,
    /// The OID of another kind of object. Only queries have this type.
    OidAlias(OidAlias),
}

/// The objects whose OIDs [`Type::OidAlias`] prints as names.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OidAlias {
    /// A function with the types of its parameters.
    Regprocedure,
    /// An operator.
    Regoper,
    /// An operator with the types of its operands.
    Regoperator,
    /// A role.
    Regrole,
    /// A collation.
    Regcollation,
}

/// The relation and the column that a result column shows. Both are 0 for a computed one.
///
/// All origins are equal, so that columns compare by their definitions.
#[derive(Clone, Copy, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Origin {
    /// The OID of the relation.
    pub relation: u32,
    /// The number of the column, from 1.
    pub number: u16,
}

impl Origin {
    /// That of the column at an index.
    #[must_use]
    pub fn new(relation: u32, index: usize) -> Self {
        u16::try_from(index + 1).map(|number| Self { relation, number }).unwrap_or_default()
    }
}

impl PartialEq for Origin {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A column, or a field of a struct.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(from = "StoredColumn", into = "StoredColumn")]
#[non_exhaustive]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: Type,
    /// Whether it must have a value.
    pub not_null: bool,
    /// The length or precision of its type or elements, encoded as PostgreSQL's `atttypmod`.
    pub modifier: Option<i32>,
    /// Whether its `json` keeps the white space around it, and `null` is a value.
    pub is_verbatim: bool,
    /// Whether its nested arrays are PostgreSQL's multidimensional arrays. Otherwise they may be ragged.
    pub is_rectangular: bool,
    /// Only a result column has one. It is not stored.
    pub origin: Origin,
}

impl Column {
    /// A column that may be null.
    pub fn new(name: impl Into<String>, kind: Type) -> Self {
        Self {
            name: name.into(),
            kind,
            not_null: false,
            modifier: None,
            is_verbatim: false,
            is_rectangular: false,
            origin: Origin::default(),
        }
    }

    /// Whether JSON's `null` is one of its values. Only an absent field is NULL then.
    #[must_use]
    pub fn holds_json_null(&self) -> bool {
        self.kind == Type::Jsonb || self.keeps_space()
    }

    pub(crate) fn keeps_space(&self) -> bool {
        self.is_verbatim && self.kind == Type::Json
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

    /// The fields of earlier versions, which stored rows may still have.
    pub fn removed(&self) -> impl Iterator<Item = &str> {
        self.removed.iter().map(String::as_str)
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
            Self::Inet => "inet",
            Self::Enum(kind) => kind.name(),
            Self::Jsonb => "jsonb",
            Self::Jsonpath => "jsonpath",
            Self::Unknown => "unknown",
            Self::Name => "name",
            Self::Oid => "oid",
            Self::Regclass => "regclass",
            Self::Regtype => "regtype",
            Self::Regproc => "regproc",
            Self::Regnamespace => "regnamespace",
            Self::OidAlias(alias) => return format!("{alias:?}").to_lowercase(),
            Self::Int2vector => "int2vector",
            Self::Oidvector => "oidvector",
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
        matches!(
            self,
            Self::Integer
                | Self::Bigint
                | Self::Smallint
                | Self::Real
                | Self::Double
                | Self::Decimal(..)
                | Self::Numeric
        )
    }

    /// Whether its values are character strings.
    #[must_use]
    pub fn is_string(&self) -> bool {
        matches!(self, Self::Text | Self::Varchar | Self::Char | Self::Name)
    }

    /// Whether its values are JSON texts.
    #[must_use]
    pub fn is_json(&self) -> bool {
        matches!(self, Self::Json | Self::Jsonb | Self::Map(..))
    }

    /// The type within all levels of arrays.
    #[must_use]
    pub fn element(&self) -> &Self {
        if let Self::Array(element) = self { element.element() } else { self }
    }

    /// The enum that it is, or that its elements are.
    #[must_use]
    pub fn enumeration(&self) -> Option<&Enum> {
        if let Self::Enum(kind) = self.element() { Some(kind) } else { None }
    }

    /// As [`Self::element`], to change it.
    pub fn element_mut(&mut self) -> &mut Self {
        match self {
            Self::Array(element) => element.element_mut(),
            other => other,
        }
    }

    /// Whether this type of whole numbers has the value.
    #[inline]
    pub(crate) fn holds(&self, number: i64) -> bool {
        match self {
            Self::Bigint => true,
            Self::Integer => i32::try_from(number).is_ok(),
            Self::Smallint => i16::try_from(number).is_ok(),
            _ => u32::try_from(number).is_ok(),
        }
    }

    /// Says that a value does not have this type, and what one looks like.
    pub(crate) fn expectation(&self) -> String {
        let form = match self {
            Self::Text | Self::Varchar | Self::Char | Self::Unknown | Self::Jsonpath => "a string in UTF-8",
            Self::Name => "a string of at most 63 bytes",
            Self::Byte => "one character",
            Self::Int2vector | Self::Oidvector => "whole numbers with spaces between them",
            Self::Enum(kind) => &format!("one of {}", kind.list()),
            Self::Inet => "an IP address such as 192.0.2.1",
            Self::Uuid => "a UUID such as 123e4567-e89b-12d3-a456-426614174000",
            Self::Smallint => "a whole number of 16 bits",
            Self::Oid
            | Self::Regclass
            | Self::Regtype
            | Self::Regproc
            | Self::Regnamespace
            | Self::OidAlias(_) => "a whole number of 32 bits without a sign",
            Self::Boolean => "true or false",
            Self::Integer => "a whole number of 32 bits",
            Self::Bigint => "a whole number of 64 bits",
            Self::Real | Self::Double | Self::Numeric => "a number",
            Self::Decimal(digits, scale) => &format!(
                "a number with at most {} digits before the point and {scale} after it",
                digits.saturating_sub(*scale)
            ),
            Self::Date => "a date such as 2026-12-31",
            Self::Interval => "a duration such as 1 year 2 mons 3 days 04:05:06",
            Self::Time => "a time such as 23:59:00",
            Self::Timestamp | Self::Timestamptz => "a time such as 2026-12-31T23:59:00Z",
            Self::Bytea => "base64",
            Self::Json => "valid JSON",
            Self::Jsonb => r"valid JSON without \u0000, unpaired surrogates or numbers that overflow numeric",
            Self::Array(_) => "a JSON array",
            Self::Struct(_) | Self::Record(_) | Self::Map(..) => "a JSON object",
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
            Self::Enum(kind) => kind.fmt(f),
            Self::Numeric => f.write_str("numeric"),
            simple => f.write_str(&simple.name()),
        }
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, column @ Column { name, not_null, .. }) in self.iter().enumerate() {
            let kind = column.declared_type();
            let (comma, rule) = (if place > 0 { ", " } else { "" }, if *not_null { " not null" } else { "" });
            write!(f, "{comma}{} {kind}{rule}", quoted_name(name))?;
        }
        Ok(())
    }
}

pub(crate) fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// A name as a declaration has it.
pub(crate) fn quoted_name(name: &str) -> String {
    let quote = if !name.is_empty() && name.chars().all(is_in_word) { "" } else { "\"" };
    format!("{quote}{}{quote}", name.replace('"', "\"\""))
}
