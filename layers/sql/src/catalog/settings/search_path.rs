//! `search_path`. All tables are in `public`, so a path only decides whether their names need that prefix.

use super::{SEARCH_PATH, Settings};

const PUBLIC: &str = "public";

/// The names of a path. None if it is malformed.
pub(super) fn names(path: &str) -> Option<Vec<String>> {
    if path.trim_ascii().is_empty() {
        return Some(Vec::new());
    }
    let mut is_quoted = false;
    let separates = |c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    };
    let name = |item: &str| match item.strip_prefix('"') {
        Some(quoted) => Some(quoted.strip_suffix('"')?.replace("\"\"", "\"")),
        None => (item.split_ascii_whitespace().count() == 1).then(|| item.to_ascii_lowercase()),
    };
    path.split(separates).map(str::trim_ascii).map(name).collect()
}

impl Settings {
    /// The schemas of the path that exist.
    pub(super) fn schemas(&self) -> Vec<&'static str> {
        let names = names(self.value(SEARCH_PATH)).unwrap_or_default();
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

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_pgtypes::strings::quote_ident;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_path_reads_back(schemas in prop::collection::vec("[aB,\" é]{0,4}", 0..4)) {
            let path = schemas.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ");
            prop_assert_eq!(names(&path), Some(schemas));
        }
    }
}
