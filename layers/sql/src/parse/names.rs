//! What the name of a relation means in the default database, with the default `search_path`.
//!
//! Any other session first puts stored names into its statement (`session/names.rs`). Those are single identifiers.

use super::{parts, unqualified};
use crate::error::{Failure, Result, bad_query, unsupported};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::ObjectName;
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA, QualifiedName, stored_name};
use ebla_pgtypes::objects::names::Namespace;

/// The names of the default database. Tools connect to the second one to create another.
pub(crate) const DEFAULT_NAMES: [&str; 2] = [DEFAULT_DATABASE, "postgres"];

/// The one table of the catalog that `public` can qualify too.
pub(crate) const STATISTICS_VIEW: &str = "pg_stat_statements";

/// Where a name with this qualifier is searched, in order. Empty for a schema that a user has created.
/// Queries are bound without `search_path`, so a view means the same in every session.
pub(crate) fn schemas(qualifier: Option<&str>) -> &'static [Namespace] {
    match qualifier {
        None => &[Namespace::CATALOG, Namespace::TEMPORARY, Namespace::PUBLIC],
        Some(PUBLIC_SCHEMA) => &[Namespace::PUBLIC],
        Some("pg_catalog") => &[Namespace::CATALOG],
        Some("information_schema") => &[Namespace::INFORMATION],
        Some(schema) if schema.starts_with("pg_temp") => &[Namespace::TEMPORARY],
        Some(_) => &[],
    }
}

/// Whether the tables of a schema are those of users, and permanent.
pub(crate) fn is_of_users(schema: &str) -> bool {
    matches!(schemas(Some(schema)), [] | [Namespace::PUBLIC])
}

/// The schema within a name. The database before it does not count.
fn qualifier(name: &ObjectName) -> Option<String> {
    parts(name).into_iter().nth_back(1)
}

/// The name of a relation that a query reads.
pub(crate) fn reference(name: &ObjectName) -> Result<TableReference> {
    if name.0.len() > 3 {
        let hint = format!("the name {name} has too many parts: quote a name that has dots");
        return Err(bad_query("42601", hint));
    }
    Ok(match qualifier(name) {
        Some(schema) if schemas(Some(&schema)).is_empty() => TableReference::bare(table_name(name)?),
        Some(schema) => TableReference::partial(schema, unqualified(name)),
        None => TableReference::bare(unqualified(name)),
    })
}

/// The stored name of a user's table or view.
pub(crate) fn table_name(name: &ObjectName) -> Result<String> {
    let Some(schema) = qualifier(name) else { return Ok(unqualified(name)) };
    match schemas(Some(schema.as_str())) {
        [] | [Namespace::PUBLIC] => Ok(stored_name(DEFAULT_DATABASE, &schema, &unqualified(name))),
        [Namespace::TEMPORARY] => Err(qualified_temporary()),
        _ => Err(bad_query("3F000", format!("the schema {schema} has no tables of users: name another"))),
    }
}

/// A stored name as a message shows it.
pub(crate) fn shown(stored: &str) -> String {
    let QualifiedName { schema, name, .. } = QualifiedName::of(stored);
    if ["", PUBLIC_SCHEMA].contains(&&*schema) { name.into_owned() } else { format!("{schema}.{name}") }
}

pub(crate) fn no_schema(name: &str) -> Failure {
    bad_query("3F000", format!("schema {name:?} does not exist: create it, or quote a name that has a dot"))
}

pub(crate) fn qualified_temporary() -> Failure {
    unsupported("a schema in the name of a temporary table")
}
