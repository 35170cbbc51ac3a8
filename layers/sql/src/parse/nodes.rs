//! Builds and reads nodes of the syntax tree.

use crate::limits::PARAMETERS_MAX;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArguments, Ident, ObjectName, Query, SelectItem, SetExpr, TableAlias, TableFactor,
    TableWithJoins, Value,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Tokenizer;
use std::sync::LazyLock;

/// Parses a piece of SQL that this crate has written.
pub(crate) fn own<T>(sql: &str, piece: impl FnOnce(&mut Parser<'static>) -> Result<T, ParserError>) -> T {
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, sql).tokenize().expect("our own SQL has valid tokens");
    piece(&mut Parser::new(&PostgreSqlDialect {}).with_tokens(tokens)).expect("our own SQL is valid")
}

/// `SELECT items FROM from WHERE condition`.
pub(crate) fn select(
    items: Vec<SelectItem>,
    from: Vec<TableWithJoins>,
    condition: Option<Expr>,
) -> Box<Query> {
    static EMPTY: LazyLock<Box<Query>> = LazyLock::new(|| own("SELECT 1", Parser::parse_query));
    let mut query = EMPTY.clone();
    if let SetExpr::Select(select) = &mut *query.body {
        (select.projection, select.from, select.selection) = (items, from, condition);
    }
    query
}

/// `table AS alias` in `FROM`.
pub(crate) fn table_factor(table: ObjectName, given: Option<TableAlias>) -> TableWithJoins {
    static EMPTY: LazyLock<TableWithJoins> = LazyLock::new(|| own("t", Parser::parse_table_and_joins));
    let mut factor = EMPTY.clone();
    if let TableFactor::Table { name, alias, .. } = &mut factor.relation {
        (*name, *alias) = (table, given);
    }
    factor
}

/// A name as PostgreSQL folds it.
pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

/// All parts of a name.
pub(crate) fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().map(|part| part.as_ident().map(folded).unwrap_or_default()).collect()
}

/// The last part of a name.
pub(crate) fn unqualified(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// An expression without the parentheses around it.
pub(crate) fn bare(expr: &Expr) -> &Expr {
    if let Expr::Nested(inner) = expr { bare(inner) } else { expr }
}

/// Whether it is the keyword `DEFAULT`.
pub(crate) fn is_default(expr: &Expr) -> bool {
    matches!(bare(expr), Expr::Identifier(name) if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("default"))
}

/// Whether the node itself has a query as an operand.
pub(crate) fn is_subquery(expr: &Expr) -> bool {
    matches!(expr, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. })
        || matches!(expr, Expr::Function(call) if matches!(call.args, FunctionArguments::Subquery(_)))
}

/// The content of a string literal.
pub(crate) fn string_of(expr: &Expr) -> Option<String> {
    let Expr::Value(value) = expr else { return None };
    value.value.clone().into_string().filter(|_| !matches!(value.value, Value::HexStringLiteral(_)))
}

/// `$1` has the index 0.
pub(crate) fn index_of(name: &str) -> Option<usize> {
    name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1).filter(|index| *index < PARAMETERS_MAX)
}
