//! Chooses the statements that try the fast path, by their syntax. Their plans and rows decide the rest.

use crate::catalog::system;
use crate::limits::{FAST_KEYS_MAX, FAST_RELATIONS_MAX, FAST_TEXT_BYTES};
use crate::parse::references::table_names;
use crate::parse::walk::has_expression;
use crate::parse::writes::{Action, Write};
use crate::parse::{Command, Statement, is_subquery, table_name};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, ObjectName, Query, Select, SetExpr, SetOperator, TableFactor, TableWithJoins,
};

/// The tables of a short statement that may need only a few rows. A write has its target first.
pub(crate) fn tables_of(statement: &Statement) -> Option<Vec<String>> {
    let mut names = match statement.command() {
        _ if statement.text_bytes > FAST_TEXT_BYTES => return None,
        Command::Query(query) | Command::Explain { query, .. } if may_be_small(query) => table_names(query),
        Command::Write(write) | Command::ExplainWrite(write) if is_small(write) => {
            statement.command().relations()
        }
        _ => return None,
    };
    names.reverse();
    with_names(Vec::new(), &names)
}

/// Adds the names that are not yet among some. None if one is no user's, or if there are too many.
pub(crate) fn with_names(mut all: Vec<String>, names: &[ObjectName]) -> Option<Vec<String>> {
    for name in names {
        let name = table_name(name)
            .ok()
            .filter(|name| !system::is_reserved(&TableReference::bare(name.as_str())))?;
        all.extend(Some(name).filter(|name| !all.contains(name)));
    }
    (1..=FAST_RELATIONS_MAX).contains(&all.len()).then_some(all)
}

/// A query that reads one table, and has no subquery, `WITH`, `DISTINCT` or `GROUP BY`.
pub(crate) fn plain_query(statement: &Statement) -> Option<&Query> {
    let Command::Query(query) = statement.command() else { return None };
    let select = query.body.as_select().filter(|select| query.with.is_none() && select.distinct.is_none())?;
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let has_one_table = matches!(&select.from[..], [TableWithJoins { relation: TableFactor::Table { args: None, .. }, joins }] if joins.is_empty());
    let is_short = statement.text_bytes <= FAST_TEXT_BYTES;
    (is_short && has_one_table && !is_grouped && !has_expression(&**query, is_subquery)).then_some(query)
}

fn may_be_small(query: &Query) -> bool {
    let is_limited = query.limit_clause.is_some() || query.fetch.is_some() || query.with.is_some();
    // The binder computes the count of `WITH TIES`, perhaps without a checkpoint.
    let has_ties = query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
    !has_ties
        && query.body.as_select().map_or_else(|| are_small(&query.body), |it| is_limited || !is_whole(it))
}

/// For the arms of a `UNION`. Its own limit does not reach them.
fn are_small(arms: &SetExpr) -> bool {
    match arms {
        SetExpr::Select(select) => select.from.is_empty() || !is_whole(select),
        SetExpr::Query(query) => may_be_small(query),
        SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } => {
            are_small(left) && are_small(right)
        }
        _ => false,
    }
}

fn is_whole(select: &Select) -> bool {
    let has_only_tables =
        select.from.iter().all(|it| matches!(it.relation, TableFactor::Table { .. }) && it.joins.is_empty());
    has_only_tables
        && select.selection.is_none()
        && !has_expression(select, |it| matches!(it, Expr::Function(_)) || is_subquery(it))
}

fn is_small(write: &Write) -> bool {
    match &write.action {
        Action::Insert(insert) => insert.source.as_ref().is_some_and(|source| match &*source.body {
            SetExpr::Values(it) => {
                it.rows.len() <= if insert.on_conflict.is_some() { 1 } else { FAST_KEYS_MAX }
            }
            _ => insert.on_conflict.is_none() && may_be_small(source),
        }),
        Action::Update(_) | Action::Delete => write.condition.is_some(),
    }
}
