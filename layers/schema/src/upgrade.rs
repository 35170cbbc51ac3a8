//! Types of cluster version 4. Release 0.3.0 took their names for *basic* types: `uuid` for `text`, and so on.
//!
//! A stored column names its basic type too, so that release can read most schemas and all views.

use crate::column::{Column, Fields, Origin, Type};
use crate::datum::END_OF_DAY;
use crate::key::KeyPattern;
use crate::limits::DIGITS_MAX;
use crate::schema::Schema;
use ebla_client::{Client, Error, Reason};
use ebla_kernel::meta::ClusterVersion;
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

/// Whether the cluster is known to have version 4. Not every access token may ask.
///
/// # Errors
/// What a master reports.
pub async fn has_exact_types(client: &Client) -> Result<bool, Error> {
    match client.admin().status().await {
        Err(error) if error.reason() == Reason::PermissionDenied => Ok(false),
        status => Ok(status?.cluster_version >= ClusterVersion::FOURTH.0),
    }
}

impl Schema {
    /// Whether it has a type, a modifier or a key of cluster version 4.
    #[must_use]
    pub fn has_exact_types(&self) -> bool {
        self.escapes_bytes()
            || self.fields.differ_from_basic()
            || self.fields.iter().any(|column| *column != column.basic())
    }

    /// Gives its columns the types that they can have, and returns a note for each one that changes.
    ///
    /// A column of `old` keeps its type if the basic types agree. A new column gets its basic type unless `is_finalized`.
    ///
    /// # Errors
    /// `NOT_FINALIZED` for what release 0.3.0 refused.
    pub fn adapt(&mut self, old: Option<&Self>, is_finalized: bool) -> Result<Vec<String>, Error> {
        let mut notes = Vec::new();
        adapt(old.map(Self::fields), &mut self.fields, is_finalized, &mut notes)?;
        for part in self.key.iter_mut().flat_map(|key| &mut key.columns) {
            part.column.clone_from(&self.fields[part.place]);
        }
        if self.escapes_bytes() && old.is_none() && !is_finalized {
            return Err(Error::new(Reason::NotFinalized, needs_version("an escaped bytea in a key")));
        }
        Ok(notes)
    }

    /// Refuses a key that release 0.4.0 cannot read, until the cluster has version 5.
    ///
    /// # Errors
    /// `NOT_FINALIZED`, and what a master reports.
    pub async fn check_key_version(&self, client: &Client) -> Result<(), Error> {
        let has_float =
            |key: &KeyPattern| key.columns.iter().any(|it| it.column.kind.basic() == Type::Double);
        if self.key().is_some_and(has_float) && !client.admin().has_version(ClusterVersion::FIFTH).await? {
            let hint = "a float in a key needs cluster version 5: run `ebla upgrade finalize`";
            return Err(Error::new(Reason::NotFinalized, hint));
        }
        Ok(())
    }

    fn escapes_bytes(&self) -> bool {
        self.key
            .iter()
            .flat_map(|key| &key.columns)
            .any(|part| part.is_escaped && part.column.kind == Type::Bytea)
    }
}

/// Whether a valid text is infinite, has a year outside of 1 to 9999, or is the end of a day.
pub(crate) fn is_extended_time(text: &str, kind: &Type) -> bool {
    match kind {
        Type::Date | Type::Timestamp | Type::Timestamptz => {
            !text.starts_with(|first: char| first.is_ascii_digit()) || text.starts_with("0000")
        }
        Type::Time => text == END_OF_DAY,
        _ => false,
    }
}

pub(crate) fn needs_version(what: &str) -> String {
    format!("{what} needs cluster version 4: see `ebla upgrade status` and `ebla upgrade finalize`")
}

fn adapt(
    old: Option<&Fields>,
    new: &mut Fields,
    is_finalized: bool,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    for column in &mut new.columns {
        let before = old.and_then(|old| Some(&old[old.place(&column.name)?]));
        if let Type::Struct(fields) = column.kind.element_mut() {
            let old = before
                .and_then(|it| if let Type::Struct(old) = it.kind.element() { Some(&**old) } else { None });
            adapt(old, fields, is_finalized, notes)?;
            continue;
        }
        let declared = column.declared_type();
        let had_name = !matches!(
            (column.kind.element(), column.modifier),
            (Type::Interval, _) | (Type::Numeric, Some(_))
        );
        let (adapted, why) = match before {
            // Its length may change.
            Some(before) if before.kind == column.kind && *column.kind.element() == Type::Varchar => continue,
            Some(before) if had_name && before.kind.basic() == column.kind.basic() => {
                (before.clone(), format!("{declared} needs a migration: see `ebla schema migrate`"))
            }
            None if !is_finalized && had_name => (column.basic(), needs_version(&declared)),
            None if !is_finalized => return Err(Error::new(Reason::NotFinalized, needs_version(&declared))),
            Some(_) | None => continue,
        };
        *column = Column { not_null: column.not_null, ..adapted };
        if column.declared_type() != declared {
            notes.push(format!(
                "column {:?} has the type {}, because {why}",
                column.name,
                column.declared_type()
            ));
        }
    }
    Ok(())
}
