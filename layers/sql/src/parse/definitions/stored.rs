//! The clauses of constraints that are stored as they were parsed. Their fields are a part of the stored format.

use serde::{Deserialize, Serialize};

/// An index that is no feed. One that is neither unique nor synchronous has no effect.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) is_unique: bool,
    /// Whether `UNIQUE` has declared it, and not `CREATE INDEX`.
    pub(crate) is_constraint: bool,
    pub(crate) nulls_are_equal: bool,
    /// Empty if it has only columns and no predicate.
    pub(crate) expressions: Vec<String>,
    pub(crate) predicate: Option<String>,
    /// What follows each key, such as ` DESC`. Only the catalog reads it.
    pub(crate) options: Vec<String>,
    /// `USING gin`.
    #[serde(default)]
    pub(crate) is_gin: bool,
    /// Whether commits maintain it although it is not unique. It has entries, or reads use equal ones of another.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_sync: bool,
    /// The columns of `INCLUDE`. Entries do not have their values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) included: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Actions {
    pub(crate) on_update: Action,
    pub(crate) on_delete: Action,
    pub(crate) deferral: Deferral,
}

/// What happens to the children of a row.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    #[default]
    Nothing,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// When a foreign key is checked, unless `SET CONSTRAINTS` says otherwise.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Deferral {
    #[default]
    Never,
    Immediate,
    Deferred,
}

impl Actions {
    /// For a parent that is deleted, or else changed.
    pub(crate) fn of(self, deletes: bool) -> Action {
        if deletes { self.on_delete } else { self.on_update }
    }
}

impl Action {
    pub(crate) const ALL: [Self; 5] =
        [Self::Nothing, Self::Restrict, Self::Cascade, Self::SetNull, Self::SetDefault];

    pub(crate) fn text(self) -> &'static str {
        ["NO ACTION", "RESTRICT", "CASCADE", "SET NULL", "SET DEFAULT"][self as usize]
    }

    /// As in `pg_constraint`.
    pub(crate) fn letter(self) -> char {
        ['a', 'r', 'c', 'n', 'd'][self as usize]
    }
}
