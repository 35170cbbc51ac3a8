//! The names of tables outside of the schema `public` of the default database.
//!
//! ```text
//! shop:jobs:queue     the table `queue` in the schema `jobs` of the database `shop`
//! shop:jobs:          that schema
//! shop:               that database
//! ```
//!
//! A database or a schema is a *namespace*. It exists while an empty table has its name. So it has the transactions, rights
//! and backups of a table. The default database and its `public` need none, and their tables have bare names.
//!
//! Within a qualified name, `~` and two hexadecimal digits stand for any byte that a bare name cannot have.

use super::spec::{check_table_name, is_name_character, is_system_name};
use std::borrow::Cow;
use std::fmt::Write as _;

/// The database of bare names.
pub const DEFAULT_DATABASE: &str = "ebla";
/// Their schema.
pub const PUBLIC_SCHEMA: &str = "public";

/// The namespaces of bare names, innermost first.
const OF_BARE_NAMES: [&str; 2] = ["ebla:public:", "ebla:"];

/// The parts of a table's name, without escapes.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QualifiedName<'a> {
    /// Its database.
    pub database: Cow<'a, str>,
    /// Its schema; empty for a database itself.
    pub schema: Cow<'a, str>,
    /// Its own part; empty for a namespace.
    pub name: Cow<'a, str>,
}

impl<'a> QualifiedName<'a> {
    /// Any other text than a qualified name counts as a bare one.
    #[must_use]
    pub fn of(stored: &'a str) -> Self {
        Self::parse(stored).unwrap_or(Self {
            database: DEFAULT_DATABASE.into(),
            schema: PUBLIC_SCHEMA.into(),
            name: stored.into(),
        })
    }

    /// None unless the text is a qualified name, or that of a namespace.
    #[must_use]
    pub fn parse(stored: &'a str) -> Option<Self> {
        let (database, rest) = stored.split_once(':').filter(|(database, _)| !database.is_empty())?;
        let (schema, name) = if rest.is_empty() { ("", "") } else { rest.split_once(':')? };
        Some(Self { database: unescape(database)?, schema: unescape(schema)?, name: unescape(name)? })
    }
}

/// The name under which a table is stored.
#[must_use]
pub fn stored_name(database: &str, schema: &str, name: &str) -> String {
    if (database, schema) == (DEFAULT_DATABASE, PUBLIC_SCHEMA) {
        name.to_owned()
    } else {
        namespace_name(&[database, schema]) + &escape(name)
    }
}

/// The name of a database, or of a schema in it.
#[must_use]
pub fn namespace_name(parts: &[&str]) -> String {
    parts.iter().map(|part| escape(part) + ":").collect()
}

/// The stored name of something else in the schema of a table.
#[must_use]
pub fn name_beside(stored: &str, name: &str) -> String {
    let QualifiedName { database, schema, .. } = QualifiedName::of(stored);
    stored_name(&database, &schema, name)
}

/// The inverse of [`name_beside`]. Beside a bare name, even a name with colons is a bare one.
#[must_use]
pub fn local_name_beside<'a>(table: &str, stored: &'a str) -> Cow<'a, str> {
    if table.contains(':') { local_name(stored) } else { stored.into() }
}

/// A stored name without its database and its schema.
#[must_use]
pub fn local_name(stored: &str) -> Cow<'_, str> {
    QualifiedName::of(stored).name
}

/// The same with its escapes.
#[must_use]
pub fn last_part(stored: &str) -> &str {
    QualifiedName::parse(stored).and(stored.rsplit_once(':')).map_or(stored, |(_, name)| name)
}

/// The name of a feed that is named after its table. `own` is the name of its definition.
#[must_use]
pub fn suffixed_name(table: &str, own: &str) -> String {
    format!("{table}.{}", last_part(own).trim_start_matches('.'))
}

/// Whether a name has a database, and follows the rules for the names of tables.
#[must_use]
pub fn is_qualified_name(stored: &str) -> bool {
    stored.contains(':') && check_table_name(stored).is_ok()
}

/// Whether a table of this name stands for a database or a schema.
#[must_use]
pub fn is_namespace(stored: &str) -> bool {
    stored.ends_with(':')
}

/// The namespaces around a table or a schema, innermost first. A system table has none.
pub fn namespaces_of(stored: &str) -> impl Iterator<Item = &str> {
    let is_users = !is_system_name(stored);
    let own = stored.rmatch_indices(':').map(|(at, _)| &stored[..=at]).filter(move |it| *it != stored);
    own.chain(OF_BARE_NAMES.into_iter().filter(|_| !stored.contains(':'))).filter(move |_| is_users)
}

/// The name of the database that a table lies in, or that it stands for.
#[must_use]
pub fn database_of(stored: &str) -> &str {
    database_and_schema(stored)[0].unwrap_or(OF_BARE_NAMES[1])
}

/// The names of the database and the schema with which a qualified name begins.
pub(super) fn database_and_schema(stored: &str) -> [Option<&str>; 2] {
    let mut prefixes = stored.match_indices(':').map(|(at, _)| &stored[..=at]);
    [prefixes.next(), prefixes.next()]
}

/// Whether a table has this name, or lies in the namespace of this name.
#[must_use]
pub fn lies_in(stored: &str, place: &str) -> bool {
    stored == place || is_namespace(place) && namespaces_of(stored).any(|namespace| namespace == place)
}

/// Whether a namespace exists without a table of its name.
#[must_use]
pub fn is_built_in_namespace(name: &str) -> bool {
    OF_BARE_NAMES.contains(&name)
}

/// The table that must exist while one of this name does.
pub(super) fn parent_of(stored: &str) -> Option<&str> {
    namespaces_of(stored).next().filter(|namespace| !is_built_in_namespace(namespace))
}

/// Whether a name with a colon has the one spelling that its parts allow.
pub(super) fn is_well_formed(stored: &str) -> bool {
    QualifiedName::parse(stored).is_some_and(|QualifiedName { database, schema, name }| {
        let spelled = if schema.is_empty() {
            namespace_name(&[&database])
        } else {
            stored_name(&database, &schema, &name)
        };
        spelled == stored
    })
}

fn escape(part: &str) -> String {
    let mut escaped = String::with_capacity(part.len() + 1);
    for byte in part.bytes() {
        if is_name_character(byte.into()) {
            escaped.push(byte.into());
        } else {
            write!(escaped, "~{byte:02X}").expect("writing to a string does not fail");
        }
    }
    escaped
}

fn unescape(part: &str) -> Option<Cow<'_, str>> {
    let mut pieces = part.split('~');
    let first = pieces.next().filter(|_| part.chars().all(|c| c == '~' || is_name_character(c)))?;
    if first == part {
        return Some(part.into());
    }
    let mut bytes = first.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok().map(Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn each_name_has_one_spelling() {
        for good in ["shop:", "shop:jobs:", "shop:public:t", "ebla:", "ebla:jobs:a~20b", "a~3Ab:s:t"] {
            assert!(is_well_formed(good), "{good}");
        }
        let bad = [
            ":",
            "a:b",
            "a::",
            "a::t",
            "a:b:c:",
            "ebla:public:",
            "ebla:public:t",
            "a:b:~61",
            "a:b:~3a",
            "a:b:~",
        ];
        for bad in bad.into_iter().chain(["a:b:~FF", "a:b:c d"]) {
            assert!(!is_well_formed(bad), "{bad}");
        }
    }

    #[test]
    fn namespaces_hold_what_begins_with_them_and_the_default_ones_bare_names() {
        let around = |name| namespaces_of(name).collect::<Vec<_>>();
        assert_eq!(around("shop:jobs:t"), ["shop:jobs:", "shop:"]);
        assert_eq!(around("shop:jobs:"), ["shop:"]);
        assert_eq!(around("t"), ["ebla:public:", "ebla:"]);
        assert!(around("shop:").is_empty() && around("ebla.draft.1.shop:jobs:t").is_empty());
        assert_eq!(["t", "ebla:jobs:", "ebla:jobs:t"].map(parent_of), [None, None, Some("ebla:jobs:")]);
    }

    proptest! {
        #[test]
        fn parts_read_back(parts in prop::array::uniform3("[a:~2 é/]{1,4}")) {
            let stored = stored_name(&parts[0], &parts[1], &parts[2]);
            let QualifiedName { database, schema, name } = QualifiedName::of(&stored);
            prop_assert_eq!([database, schema, name].map(String::from), parts);
            prop_assert!(is_well_formed(&stored));
        }

        #[test]
        fn a_name_beside_a_table_reads_back(name in "[a:~2]{1,6}", table in "t|shop:jobs:t") {
            let stored = name_beside(&table, &name);
            prop_assert_eq!(local_name_beside(&table, &stored), name);
        }

        #[test]
        fn any_text_has_parts(text in "[a:~2Fé]{0,8}") {
            prop_assert!(QualifiedName::of(&text).name.len() <= text.len());
        }
    }
}
