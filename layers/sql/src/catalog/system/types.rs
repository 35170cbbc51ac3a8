//! The parser of type names.

use crate::error::{Result, bad_query, sqlstate};
use crate::parse::type_among;
use datafusion::sql::sqlparser::ast::{Expr, SelectItem};
use ebla_pgtypes::objects::Catalog;
use ebla_schema::Type;

/// The type that the input of `regtype` names.
pub(super) fn parse_type(name: &str, catalog: &Catalog) -> ebla_pgtypes::Result<Type> {
    target_of_cast(name, catalog).map_err(|failure| {
        let known = ["42601", "42704", "3F000", "22023", "22P02"];
        let state = known.into_iter().find(|state| *state == sqlstate(&failure.error));
        ebla_pgtypes::Error::new(state.unwrap_or("0A000"), failure.error.message())
    })
}

/// The name is parsed within a statement, so that it has the grammar and the limits of one.
fn target_of_cast(name: &str, catalog: &Catalog) -> Result<Type> {
    if let [statement] = &crate::parse::parse(&format!("SELECT CAST(NULL AS {name}\n)"))?[..]
        && let Some(query) = statement.command.query()
        && let Some(select) = query.body.as_select()
        && let [SelectItem::UnnamedExpr(Expr::Cast { data_type, .. })] = &select.projection[..]
        // A type has at most one list of modifiers, and must not close the cast.
        && name.split_once(')').is_none_or(|(before, after)| before.contains('(') && !after.contains(')'))
    {
        let all = catalog.relations.as_ref();
        return Ok(type_among(data_type, |name| {
            all?.candidates(name).find_map(|it| all?.enums.get(&it).cloned())
        })?
        .0);
    }
    Err(bad_query("42601", "invalid type name: give one type, as in a cast"))
}
