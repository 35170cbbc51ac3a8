//! Qualified names, schemas and the search path.

use crate::limits::NAME_BYTES_MAX;
use crate::strings::{identifier, quote_ident};
use crate::{Context, Error, Result};
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA};

/// A schema.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Namespace {
    /// Its OID.
    pub oid: u32,
    /// Its name.
    pub name: Name,
}

/// An identifier that is stored in place.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Name([u8; NAME_BYTES_MAX], u8);

impl Name {
    /// Truncates a long one.
    #[must_use]
    pub const fn new(text: &str) -> Self {
        let (mut bytes, length) = ([0; NAME_BYTES_MAX], text.floor_char_boundary(NAME_BYTES_MAX));
        bytes.split_at_mut(length).0.copy_from_slice(text.as_bytes().split_at(length).0);
        Self(bytes, length as u8)
    }
}

impl std::ops::Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        str::from_utf8(&self.0[..self.1.into()]).expect("it ends at the boundary of a character")
    }
}

impl serde::Serialize for Name {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl Namespace {
    /// The schema of built-in objects.
    pub const CATALOG: Self = Self { oid: 11, name: Name::new("pg_catalog") };
    /// The default schema of users' objects.
    pub const PUBLIC: Self = Self { oid: 2_200, name: Name::new(PUBLIC_SCHEMA) };
    /// The views of the SQL standard.
    pub const INFORMATION: Self = Self { oid: 13_000, name: Name::new("information_schema") };
    /// The schema of a session's temporary tables.
    pub const TEMPORARY: Self = Self { oid: 13_001, name: Name::new("pg_temp_1") };
    /// Those that every database has.
    pub const BUILT_IN: [Self; 3] = [Self::CATALOG, Self::INFORMATION, Self::TEMPORARY];

    /// Temporary tables share their names with `public`.
    pub(super) fn of_names(self) -> Self {
        if self == Self::TEMPORARY { Self::PUBLIC } else { self }
    }

    /// Those of the session's database. Without its relations, users have only `public`.
    pub fn all(context: &Context) -> impl Iterator<Item = Self> {
        let relations = context.catalog.relations.as_ref();
        let own = relations.into_iter().flat_map(|all| all.schemas.values().copied());
        Self::BUILT_IN.into_iter().chain(own).chain(relations.is_none().then_some(Self::PUBLIC))
    }

    pub(crate) fn named(name: &str, context: &Context) -> Result<Self> {
        let own = context.catalog.relations.as_ref().and_then(|all| all.schemas.get(name).copied());
        let found = own.or_else(|| Self::all(context).find(|schema| &*schema.name == name));
        found.ok_or_else(|| Error::new("3F000", format!("schema {name:?} does not exist: see pg_namespace")))
    }

    pub(super) fn of_oid(oid: u32, context: &Context) -> Option<Self> {
        Self::all(context).find(|schema| schema.oid == oid)
    }

    /// The schemas of `search_path` that exist.
    pub(crate) fn searched(context: &Context) -> impl Iterator<Item = Self> {
        let names =
            context.session.as_ref().map_or_else(|| vec![PUBLIC_SCHEMA.to_owned()], |it| it.schemas());
        names.into_iter().flat_map(|name| Self::named(&name, context))
    }

    /// The schemas in which an unqualified name is sought.
    pub(super) fn path(context: &Context) -> impl Iterator<Item = Self> {
        [Self::CATALOG].into_iter().chain(Self::searched(context))
    }

    /// The name of one of its objects, which is quoted already.
    #[must_use]
    pub fn qualify(&self, name: &str) -> String {
        format!("{}.{name}", quote_ident(&self.name))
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
///
/// # Errors
/// 42602 or 42601 if it is malformed.
pub fn parts(mut rest: &str) -> Result<Vec<String>> {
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

/// A session in the default database may have logged in under another name.
pub(super) fn is_own_database(name: &str, context: &Context) -> bool {
    name == context.login().database
        || name == context.catalog.relations.as_ref().map_or(DEFAULT_DATABASE, |all| &all.database)
}

/// The schema, if it is given, and the name of an object.
pub(super) fn qualified(text: &str, context: &Context) -> Result<(Option<Namespace>, String)> {
    match &parts(text)?[..] {
        [database, _, _] if !is_own_database(database, context) => {
            Err(Error::unsupported("a reference to another database"))
        }
        [.., schema, name] => Ok((Some(Namespace::named(schema, context)?), name.clone())),
        [name] => Ok((None, name.clone())),
        [] => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
