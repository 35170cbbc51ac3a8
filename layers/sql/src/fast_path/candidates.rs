//! Chooses the statements that try the fast path, by their syntax. Their plans and rows decide the rest.

use crate::catalog;
use crate::limits::{FAST_KEYS_MAX, FAST_TEXT_BYTES};
use crate::syntax::walk::visit_expressions;
use crate::syntax::{Statement, table_name};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{
    self, Delete, Expr, FromTable, GroupByExpr, Insert, ObjectName, Query, SetExpr, TableFactor, TableObject,
    TableWithJoins, Update,
};
use std::ops::ControlFlow;

/// The only table of a short statement that has no subquery.
pub(crate) fn table_of(statement: &Statement) -> Option<String> {
    let name = match &*statement.tree {
        _ if statement.text_bytes > FAST_TEXT_BYTES || statement.command.is_some() => None,
        ast::Statement::Query(query) => of_query(query),
        ast::Statement::Insert(insert) => of_insert(insert),
        ast::Statement::Update(Update { table, from: None, selection: Some(_), .. }) => {
            only(std::slice::from_ref(table))
        }
        ast::Statement::Delete(Delete {
            from: FromTable::WithFromKeyword(from),
            using: None,
            selection: Some(_),
            ..
        }) => only(from),
        _ => None,
    };
    let name = table_name(name?).ok()?;
    let subquery = visit_expressions(&*statement.tree, |expr| match expr {
        Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. } => ControlFlow::Break(()),
        Expr::Function(call) if matches!(call.args, ast::FunctionArguments::Subquery(_)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    (subquery.is_continue() && !catalog::is_reserved(&TableReference::bare(&*name))).then_some(name)
}

fn of_query(query: &Query) -> Option<&ObjectName> {
    let select = query.body.as_select().filter(|select| query.with.is_none() && select.distinct.is_none())?;
    let is_narrowed = select.selection.is_some() || query.limit_clause.is_some() || query.fetch.is_some();
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    // The binder computes the count of `WITH TIES`, perhaps without a checkpoint.
    let has_ties = query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties);
    only(&select.from).filter(|_| is_narrowed && !is_grouped && !has_ties)
}

fn of_insert(insert: &Insert) -> Option<&ObjectName> {
    let source = insert.source.as_ref().filter(|source| source.with.is_none())?;
    let (TableObject::TableName(name), SetExpr::Values(values)) = (&insert.table, &*source.body) else {
        return None;
    };
    (values.rows.len() <= if insert.on.is_some() { 1 } else { FAST_KEYS_MAX }).then_some(name)
}

fn only(from: &[TableWithJoins]) -> Option<&ObjectName> {
    let [TableWithJoins { relation: TableFactor::Table { name, args: None, .. }, joins }] = from else {
        return None;
    };
    joins.is_empty().then_some(name)
}
