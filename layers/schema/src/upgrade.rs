//! Basic types. Release 0.3.0 stored a `uuid` column as `text`, and so on, and such a column keeps that type.
//!
//! A stored column names its basic type, and its exact type if that differs.

use crate::column::{Column, Fields, Origin, Type};
use crate::limits::DIGITS_MAX;
use crate::schema::Schema;
use serde::{Deserialize, Serialize};

/// A `decimal` that is declared without digits.
pub(crate) const DECIMAL_DEFAULT: Type = Type::Decimal(DIGITS_MAX, 10);

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredColumn {
    name: String,
    #[serde(rename = "type")]
    basic: Type,
    not_null: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    exact: Option<Type>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    modifier: Option<i32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    verbatim: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    rectangular: bool,
}

impl From<Column> for StoredColumn {
    fn from(
        Column { name, mut kind, not_null, modifier, is_verbatim, is_rectangular, origin: _ }: Column,
    ) -> Self {
        // A view has such a column as text, which every release can read.
        if let alias @ Type::OidAlias(_) = kind.element_mut() {
            *alias = Type::Text;
        }
        let basic = kind.basic();
        Self {
            name,
            exact: (kind != basic).then_some(kind),
            basic,
            not_null,
            modifier,
            verbatim: is_verbatim,
            rectangular: is_rectangular,
        }
    }
}

impl From<StoredColumn> for Column {
    fn from(
        StoredColumn { name, basic, not_null, exact, modifier, verbatim, rectangular }: StoredColumn,
    ) -> Self {
        Self {
            name,
            kind: exact.unwrap_or(basic),
            not_null,
            modifier,
            is_verbatim: verbatim,
            is_rectangular: rectangular,
            origin: Origin::default(),
        }
    }
}

impl Type {
    /// The closest type of release 0.3.0. Its values have the same form in JSON.
    #[must_use]
    pub fn basic(&self) -> Self {
        match self {
            Self::Smallint
            | Self::Oid
            | Self::Regclass
            | Self::Regtype
            | Self::Regproc
            | Self::Regnamespace
            | Self::OidAlias(_) => Self::Integer,
            Self::Real => Self::Double,
            Self::Numeric => DECIMAL_DEFAULT,
            Self::Varchar | Self::Char | Self::Uuid | Self::Name | Self::Byte | Self::Unknown => Self::Text,
            Self::Int2vector | Self::Oidvector | Self::Inet | Self::Enum(_) | Self::Jsonpath => Self::Text,
            Self::Jsonb | Self::Map(..) => Self::Json,
            Self::Array(element) => Self::Array(Box::new(element.basic())),
            Self::Struct(fields) | Self::Record(fields) => {
                let mut basic: Fields = fields.iter().map(Column::basic).collect();
                basic.removed.clone_from(&fields.removed);
                Self::Struct(Box::new(basic))
            }
            other => other.clone(),
        }
    }
}

impl Column {
    fn basic(&self) -> Self {
        Self { not_null: self.not_null, ..Self::new(&self.name, self.kind.basic()) }
    }
}

impl Fields {
    /// Whether release 0.3.0 would read other values, or give them other keys in an index.
    pub(crate) fn differ_from_basic(&self) -> bool {
        self.iter().any(|column| match column.kind.element() {
            Type::Struct(fields) => fields.differ_from_basic(),
            Type::Enum(_) => true,
            kind => matches!(kind, Type::Real | Type::Numeric | Type::Char | Type::Interval | Type::Inet),
        })
    }
}

impl Schema {
    /// Gives a column of `old` its stored type if the basic types agree. Returns a note for each one that changes.
    pub fn keep_types(&mut self, old: Option<&Self>) -> Vec<String> {
        let mut notes = Vec::new();
        if let Some(old) = old {
            keep_types(&old.fields, &mut self.fields, &mut notes);
        }
        for part in self.key.iter_mut().flat_map(|key| &mut key.columns) {
            part.column.clone_from(&self.fields[part.place]);
        }
        notes
    }
}

fn keep_types(old: &Fields, new: &mut Fields, notes: &mut Vec<String>) {
    for column in &mut new.columns {
        let Some(before) = old.place(&column.name).map(|place| &old[place]) else { continue };
        if let Type::Struct(fields) = column.kind.element_mut() {
            if let Type::Struct(old) = before.kind.element() {
                keep_types(old, fields, notes);
            }
            continue;
        }
        let had_name = !matches!(
            (column.kind.element(), column.modifier),
            (Type::Interval, _) | (Type::Numeric, Some(_))
        );
        let may_change_length = before.kind == column.kind && *column.kind.element() == Type::Varchar;
        if may_change_length || !had_name || before.kind.basic() != column.kind.basic() {
            continue;
        }
        let declared = column.declared_type();
        *column = Column { not_null: column.not_null, ..before.clone() };
        if column.declared_type() != declared {
            notes.push(format!(
                "column {:?} has the type {}, because {declared} needs a migration: see `ebla schema migrate`",
                column.name,
                column.declared_type()
            ));
        }
    }
}
