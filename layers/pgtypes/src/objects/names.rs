//! Qualified names, schemas and the search path.

use crate::limits::NAME_BYTES_MAX;
use crate::strings::identifier;
use crate::{Context, Error, Result};

/// A schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Namespace {
    /// Its OID.
    pub oid: u32,
    /// Its name.
    pub name: &'static str,
}

impl Namespace {
    /// The schema of built-in objects.
    pub const CATALOG: Self = Self { oid: 11, name: "pg_catalog" };
    /// The schema of users' objects.
    pub const PUBLIC: Self = Self { oid: 2_200, name: "public" };
    /// The views of the SQL standard.
    pub const INFORMATION: Self = Self { oid: 13_000, name: "information_schema" };
    /// The schema of a session's temporary tables.
    pub const TEMPORARY: Self = Self { oid: 13_001, name: "pg_temp_1" };
    /// All schemas.
    pub const ALL: [Self; 4] = [Self::CATALOG, Self::PUBLIC, Self::INFORMATION, Self::TEMPORARY];

    /// Temporary tables share their names with `public`.
    pub(super) fn of_names(self) -> Self {
        if self == Self::TEMPORARY { Self::PUBLIC } else { self }
    }

    pub(super) fn named(name: &str) -> Result<Self> {
        let found = Self::ALL.into_iter().find(|schema| schema.name == name);
        found.ok_or_else(|| Error::new("3F000", format!("schema {name:?} does not exist: see pg_namespace")))
    }

    pub(super) fn of_oid(oid: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|schema| schema.oid == oid)
    }

    /// The schemas in which an unqualified name is sought.
    pub(super) fn path(context: &Context) -> impl Iterator<Item = Self> {
        let names = context.session.as_ref().map_or_else(|| vec![Self::PUBLIC.name], |it| it.schemas());
        [Self::CATALOG].into_iter().chain(names.into_iter().flat_map(Self::named))
    }
}

/// An identifier as the type `name` holds it.
#[must_use]
pub fn truncated(name: &str) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX)]
}

pub(super) fn invalid() -> Error {
    Error::new("42602", "invalid name syntax: put a name with spaces or dots in double quotes")
}

/// The parts of a dotted name. An unquoted part may hold any character but a dot or a space.
pub(super) fn parts(mut rest: &str) -> Result<Vec<String>> {
    let mut parts = Vec::new();
    loop {
        rest = rest.trim_ascii_start();
        let end = rest.find(|c: char| c == '.' || c.is_ascii_whitespace()).unwrap_or(rest.len());
        let (part, after) = match rest.split_at(end) {
            ("", _) => return Err(invalid()),
            ("\"\"", after) => (String::new(), after),
            _ if rest.starts_with('"') => identifier(rest).ok_or_else(invalid)?,
            (word, after) => (word.to_ascii_lowercase(), after),
        };
        if let [_database, _schema, _name] = &parts[..] {
            return Err(Error::new("42601", "the name has too many parts: quote a name that has dots"));
        }
        parts.push(part);
        match after.trim_ascii_start() {
            "" => return Ok(parts),
            after => rest = after.strip_prefix('.').ok_or_else(invalid)?,
        }
    }
}

/// The names in a value of `search_path`. None if it is malformed.
#[must_use]
pub fn of_path(path: &str) -> Option<Vec<String>> {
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

/// The schema, if it is given, and the name of an object.
pub(super) fn qualified(text: &str, context: &Context) -> Result<(Option<Namespace>, String)> {
    match &parts(text)?[..] {
        [database, _, _] if !context.login().is_database(database) => {
            Err(Error::unsupported("a reference to another database"))
        }
        [.., schema, name] => Ok((Some(Namespace::named(schema)?), name.clone())),
        [name] => Ok((None, name.clone())),
        [] => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strings::quote_ident;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn quoted_names_read_back(names in prop::collection::vec("[aB\". é]{0,5}", 1..=3)) {
            let quoted: Vec<_> = names.iter().map(|name| quote_ident(name)).collect();
            prop_assert_eq!(&parts(&quoted.join(" . ")).unwrap(), &names);
        }

        #[test]
        fn a_path_reads_back(schemas in prop::collection::vec("[aB,\" é]{0,4}", 0..4)) {
            let path = schemas.iter().map(|name| quote_ident(name)).collect::<Vec<_>>().join(", ");
            prop_assert_eq!(of_path(&path), Some(schemas));
        }

        #[test]
        fn malformed_names_are_syntax_errors(text in "[aB\". é]{0,12}") {
            prop_assert!(parts(&text).err().is_none_or(|error| error.state.starts_with("426")));
        }
    }
}
