//! Chooses the statements that try the fast path, by their syntax. Their plans and rows decide the rest.

use crate::catalog::system;
use crate::limits::{FAST_KEYS_MAX, FAST_TEXT_BYTES};
use crate::parse::walk::has_expression;
use crate::parse::writes::{Action, Write};
use crate::parse::{Command, Statement, is_subquery, table_name};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{GroupByExpr, ObjectName, Query, SetExpr, TableFactor, TableWithJoins};

/// The only table of a short statement that has no subquery.
pub(crate) fn table_of(statement: &Statement) -> Option<String> {
    let name = match statement.command() {
        _ if statement.text_bytes > FAST_TEXT_BYTES => None,
        Command::Query(query) => of_query(query).filter(|_| !has_expression(&**query, is_subquery)),
        Command::Write(write) => {
            (is_small(write) && !has_expression(&**write, is_subquery)).then_some(&write.table)
        }
        _ => None,
    };
    table_name(name?).ok().filter(|name| !system::is_reserved(&TableReference::bare(name.as_str())))
}

fn of_query(query: &Query) -> Option<&ObjectName> {
    let select = query.body.as_select().filter(|select| query.with.is_none() && select.distinct.is_none())?;
    let is_narrowed = select.selection.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    // The binder computes the count of `WITH TIES`, perhaps without a checkpoint.
    let has_ties = query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
    only(&select.from).filter(|_| is_narrowed && !is_grouped && !has_ties)
}

fn is_small(write: &Write) -> bool {
    match &write.action {
        _ if write.with.is_some() => false,
        Action::Insert(insert) => insert.source.as_ref().is_some_and(|source| {
            let rows_max = if insert.on_conflict.is_some() { 1 } else { FAST_KEYS_MAX };
            source.with.is_none() && matches!(&*source.body, SetExpr::Values(it) if it.rows.len() <= rows_max)
        }),
        Action::Update(_) | Action::Delete => write.from.len() == 1 && write.condition.is_some(),
    }
}

fn only(from: &[TableWithJoins]) -> Option<&ObjectName> {
    let [TableWithJoins { relation: TableFactor::Table { name, args: None, .. }, joins }] = from else {
        return None;
    };
    joins.is_empty().then_some(name)
}
