//! What a table's storage is for. Its name encodes that, and only this file decides it.

use super::spec::{draft_of, is_system_name, retired_of};

/// What storage is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableRole {
    /// A table of users.
    User,
    /// A transaction fills it, and then gives it a user's name.
    Draft,
    /// It was dropped or replaced, and serves only backups and open prepares until its purge.
    Retired,
    /// The cluster or a layer keeps its own state there.
    System,
}

impl TableRole {
    /// That of the storage with this name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        if !is_system_name(name) {
            Self::User
        } else if draft_of(name).is_some() {
            Self::Draft
        } else if retired_of(name).is_some() {
            Self::Retired
        } else {
            Self::System
        }
    }

    /// Whether backups may read it, and so need its revisions and its old versions.
    #[must_use]
    pub fn has_history(self) -> bool {
        matches!(self, Self::User | Self::Retired)
    }

    /// Whether users write its rows.
    #[must_use]
    pub fn takes_user_writes(self) -> bool {
        matches!(self, Self::User | Self::Draft)
    }
}
