//! Where a session looks for names: its database, and `search_path`.

use super::{SEARCH_PATH, Settings};
use crate::parse::names::is_of_users;
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA};
use ebla_pgtypes::objects::names::of_path;
use std::sync::Arc;

/// A database that a user has created.
#[derive(PartialEq, Eq, Hash, Debug)]
pub(crate) struct Database {
    pub(crate) name: String,
    /// The name of the table that stands for it.
    pub(crate) record: String,
    /// As `pg_database` shows it. A later database of the same name has another.
    pub(crate) oid: u32,
}

/// What no statement sets, and no rollback restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Home {
    /// None for the default database.
    pub(crate) database: Option<Arc<Database>>,
    /// What `$user` stands for. None while there is no such schema.
    pub(crate) user_schema: Option<String>,
}

impl Settings {
    pub(crate) fn database(&self) -> &str {
        self.own_database().map_or(DEFAULT_DATABASE, |it| &it.name)
    }

    /// None for the default database.
    pub(crate) fn own_database(&self) -> Option<&Database> {
        self.0.home.database.as_deref()
    }

    pub(crate) fn has_user_schema(&self) -> bool {
        self.0.home.user_schema.is_some()
    }

    /// The schemas of the path, whether they exist or not.
    pub(super) fn schemas(&self) -> Vec<String> {
        let mut schemas = Vec::new();
        for name in of_path(self.value(SEARCH_PATH)).unwrap_or_default() {
            let name = if name == "$user" { self.0.home.user_schema.clone() } else { Some(name) };
            schemas.extend(name.filter(|name| !name.starts_with("pg_temp") && !schemas.contains(name)));
        }
        schemas
    }

    /// Those of them that are not built in.
    pub(crate) fn path(&self) -> Vec<String> {
        if self.has_default_path() {
            return vec![PUBLIC_SCHEMA.to_owned()];
        }
        self.schemas().into_iter().filter(|schema| is_of_users(schema)).collect()
    }

    fn has_default_path(&self) -> bool {
        !self.0.assigned.contains_key(SEARCH_PATH) && self.0.home.user_schema.is_none()
    }

    /// Whether an unqualified name is the stored one.
    pub(crate) fn has_bare_names(&self) -> bool {
        self.0.home.database.is_none() && (self.has_default_path() || self.path() == [PUBLIC_SCHEMA])
    }
}
