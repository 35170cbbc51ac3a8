//! Decides which schemas the name of a relation can mean.

use super::{parts, unqualified};
use crate::error::{Failure, Result, bad_query, unsupported};
use datafusion::sql::sqlparser::ast::ObjectName;
use ebla_pgtypes::objects::names::Namespace;

/// Schemas in the order in which they are searched.
pub(crate) type Path = &'static [Namespace];

/// Queries are bound with it, so a view means the same in every session.
pub(crate) const DEFAULT_PATH: Path = &[Namespace::CATALOG, Namespace::TEMPORARY, Namespace::PUBLIC];

/// Where a name with this qualifier is searched. Empty if there is no such schema.
pub(crate) fn schemas(qualifier: Option<&str>, path: Path) -> Path {
    match qualifier {
        None => path,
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

/// The name of a user's table or view.
pub(crate) fn table_name(name: &ObjectName) -> Result<String> {
    table_name_in(name, DEFAULT_PATH, "42P01")
}

/// `state` is that of a name outside of the path.
pub(crate) fn table_name_in(name: &ObjectName, path: Path, state: &str) -> Result<String> {
    let qualifier = qualifier(name);
    let searched = schemas(qualifier.as_deref(), path);
    match qualifier {
        _ if searched.contains(&Namespace::PUBLIC) => Ok(unqualified(name)),
        None => Err(outside_path(name, state)),
        Some(_) if searched == [Namespace::TEMPORARY] => Err(qualified_temporary()),
        Some(schema) => Err(bad_query(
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
