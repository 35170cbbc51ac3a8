//! Where a session looks for names: its database, and `search_path`.

use super::{SEARCH_PATH, Settings};
use crate::parse::names::is_of_users;
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA};
use ebla_pgtypes::objects::names::of_path;

/// What no statement sets, and no rollback restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Home {
    /// None for the default database.
    pub(crate) database: Option<String>,
    /// What `$user` stands for. None once the session knows that there is no such schema.
    pub(crate) user_schema: Option<String>,
}

impl Settings {
    pub(crate) fn database(&self) -> &str {
        self.0.home.database.as_deref().unwrap_or(DEFAULT_DATABASE)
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
