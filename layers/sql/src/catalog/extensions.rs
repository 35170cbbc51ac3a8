//! The extensions that `CREATE EXTENSION` knows. They are only names: what they offer is built in.
//!
//! Once the installed ones differ from those of a new database, an empty table has them among its rules. So they have the
//! transactions, rights and backups of a table, as an enum does.

use super::rules::Rules;
use super::system::facts::{Facts, facts};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::{FIRST_USER_OID, ROLE};
use std::collections::BTreeMap;

/// The name of that table.
pub(crate) const RECORD: &str = "pg_extension";

pub(crate) const UUID_OSSP: &str = "uuid-ossp";

/// The comment of each installed extension, by name.
pub(crate) type Installed = BTreeMap<String, String>;

/// As PostgreSQL 15 describes it.
pub(crate) struct Extension {
    /// `pg_dump` leaves out one whose OID is below those of users.
    oid: u32,
    pub(crate) name: &'static str,
    pub(crate) version: &'static str,
    pub(crate) schema: Namespace,
    pub(crate) comment: &'static str,
}

/// A new database has the first.
pub(crate) const AVAILABLE: [Extension; 4] = [
    Extension {
        oid: 13_001,
        name: "plpgsql",
        version: "1.0",
        schema: Namespace::CATALOG,
        comment: "PL/pgSQL procedural language",
    },
    Extension {
        oid: FIRST_USER_OID,
        name: UUID_OSSP,
        version: "1.1",
        schema: Namespace::PUBLIC,
        comment: "generate universally unique identifiers (UUIDs)",
    },
    Extension {
        oid: FIRST_USER_OID + 1,
        name: "pg_stat_statements",
        version: "1.10",
        schema: Namespace::PUBLIC,
        comment: "track planning and execution statistics of all SQL statements executed",
    },
    Extension {
        oid: FIRST_USER_OID + 2,
        name: "pgcrypto",
        version: "1.3",
        schema: Namespace::PUBLIC,
        comment: "cryptographic functions",
    },
];

/// Those of a database whose tables have these rules.
pub(crate) fn installed<'a>(rules: impl IntoIterator<Item = &'a Rules>) -> Installed {
    let recorded = rules.into_iter().find_map(|rules| rules.extensions.clone());
    recorded.unwrap_or_else(|| [(AVAILABLE[0].name.to_owned(), AVAILABLE[0].comment.to_owned())].into())
}

/// The comments of those, by OID.
pub(super) fn comments<'a>(rules: impl IntoIterator<Item = &'a Rules>) -> BTreeMap<u32, String> {
    let mut all = installed(rules);
    AVAILABLE
        .iter()
        .filter_map(|it| Some((it.oid, all.remove(it.name).filter(|text| !text.is_empty())?)))
        .collect()
}

/// The rows of `pg_extension`, or of the views of the available ones.
pub(super) fn rows<'a>(table: &str, rules: impl IntoIterator<Item = &'a Rules>) -> std::vec::IntoIter<Facts> {
    let all = installed(rules);
    let row = |Extension { oid, name, version, schema, comment }: &Extension| {
        let (is_installed, is_relocatable) = (all.contains_key(*name), *schema != Namespace::CATALOG);
        (is_installed || table != "pg_extension").then(|| facts! {
            oid: oid, extname: name, extowner: ROLE, extnamespace: schema.oid, extrelocatable: is_relocatable,
            extversion: version, extconfig: (), extcondition: (),
            name: name, default_version: version, installed_version: is_installed.then_some(version), comment: comment,
            version: version, installed: is_installed, superuser: true, trusted: *name != "pg_stat_statements",
            relocatable: is_relocatable, schema: (!is_relocatable).then_some(schema.name), requires: (),
        })
    };
    AVAILABLE.iter().filter_map(row).collect::<Vec<_>>().into_iter()
}
