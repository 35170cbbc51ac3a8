//! `search_path`. All tables are in `public`, so a path only decides whether their names need that prefix.

use super::{SEARCH_PATH, Settings};
use ebla_pgtypes::objects::names::of_path;

const PUBLIC: &str = "public";

impl Settings {
    /// The schemas of the path that exist.
    pub(super) fn schemas(&self) -> Vec<&'static str> {
        let names = of_path(self.value(SEARCH_PATH)).unwrap_or_default();
        let place = |schema: &&str| names.iter().position(|name| name == schema);
        let mut schemas = vec![PUBLIC, "pg_catalog"];
        schemas.retain(|schema| place(schema).is_some());
        schemas.sort_by_key(place);
        schemas
    }

    /// Temporary tables share their names with `public`, so they are hidden with it.
    pub(crate) fn searches_public(&self) -> bool {
        !self.0.assigned.contains_key(SEARCH_PATH) || self.schemas().contains(&PUBLIC)
    }
}
