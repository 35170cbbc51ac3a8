//! Decides which schemas the name of a relation can mean.

use super::{parts, unqualified};
use crate::error::{Failure, Result, bad_query, unsupported};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::ObjectName;
use ebla_pgtypes::objects::names::Namespace;

/// Where a name with this qualifier is searched, in order. Empty if there is no such schema.
/// Queries are bound without `search_path`, so a view means the same in every session.
pub(crate) fn schemas(qualifier: Option<&str>) -> &'static [Namespace] {
    match qualifier {
        None => &[Namespace::CATALOG, Namespace::TEMPORARY, Namespace::PUBLIC],
        Some("public") => &[Namespace::PUBLIC],
        Some("pg_catalog") => &[Namespace::CATALOG],
        Some("information_schema") => &[Namespace::INFORMATION],
        Some(schema) if schema.starts_with("pg_temp") => &[Namespace::TEMPORARY],
        Some(_) => &[],
    }
}

/// The schema within a name. The database before it does not count.
pub(crate) fn qualifier(name: &ObjectName) -> Option<String> {
    parts(name).into_iter().nth_back(1)
}

/// The name of a relation that a query reads.
pub(crate) fn reference(name: &ObjectName) -> Result<TableReference> {
    if name.0.len() > 3 {
        let hint = format!("the name {name} has too many parts: quote a name that has dots");
        return Err(bad_query("42601", hint));
    }
    Ok(match qualifier(name) {
        Some(schema) => TableReference::partial(schema, unqualified(name)),
        None => TableReference::bare(unqualified(name)),
    })
}

/// The name of a user's table or view.
pub(crate) fn table_name(name: &ObjectName) -> Result<String> {
    let Some(schema) = qualifier(name) else { return Ok(unqualified(name)) };
    match schemas(Some(schema.as_str())) {
        [Namespace::PUBLIC] => Ok(unqualified(name)),
        [Namespace::TEMPORARY] => Err(qualified_temporary()),
        _ => Err(bad_query(
            "3F000",
            format!("tables are in the schema public, not {schema:?}: quote a name that has a dot"),
        )),
    }
}

pub(crate) fn outside_path(name: impl std::fmt::Display, state: &str) -> Failure {
    bad_query(state, format!("public is not in search_path: write public.{name}"))
}

pub(crate) fn qualified_temporary() -> Failure {
    unsupported("a schema in the name of a temporary table")
}
