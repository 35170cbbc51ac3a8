//! Tools such as `psql`, JDBC and Grafana query the catalog with constructs that the engine lacks. These rules replace
//! such parts by their known results. They touch no query on a user's table.

use crate::syntax::walk::visit_expressions;
use crate::syntax::{own, string, string_of, unqualified};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArguments, JoinOperator, Query, Select, SelectItem, SetExpr, TableFactor, Value,
};
use datafusion::sql::sqlparser::parser::Parser;
use std::ops::ControlFlow;

/// Whether a function or a cast of the query reads the catalog.
pub(crate) fn is_implied(query: &Query) -> bool {
    let found = visit_expressions(query, |expr| {
        let reads = match expr {
            Expr::Function(function) => {
                ["pg_", "to_reg"].iter().any(|start| unqualified(&function.name).starts_with(start))
            }
            Expr::Cast { data_type, .. } => data_type.to_string().to_lowercase().ends_with("regclass"),
            _ => false,
        };
        if reads { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found.is_break()
}

pub(crate) fn simplify_query(query: &mut Query) {
    if empty_out(&mut query.body) {
        query.order_by = None;
    }
}

fn lists_search_path(query: &Query) -> bool {
    let from = query.body.as_select().into_iter().flat_map(|select| &select.from);
    let mut functions = from.filter(|from| matches!(from.relation, TableFactor::Table { args: Some(_), .. }));
    functions
        .any(|function| function.to_string().starts_with("string_to_array(current_setting('search_path')"))
}

/// Replaces each `SELECT` that can have no rows. Tells whether that was all of them.
fn empty_out(body: &mut SetExpr) -> bool {
    match body {
        SetExpr::SetOperation { left, right, .. } => empty_out(left) & empty_out(right),
        SetExpr::Select(select) if is_empty(select) => {
            crate::syntax::names::name_columns(select, true);
            for item in &mut select.projection {
                let alias = match item {
                    SelectItem::ExprWithAlias { alias, .. }
                    | SelectItem::UnnamedExpr(Expr::Identifier(alias)) => alias.clone(),
                    SelectItem::UnnamedExpr(Expr::CompoundIdentifier(names)) => {
                        names[names.len() - 1].clone()
                    }
                    _ => continue,
                };
                *item = SelectItem::ExprWithAlias { expr: Expr::value(Value::Null), alias };
            }
            *body = *crate::syntax::select(
                std::mem::take(&mut select.projection),
                Vec::new(),
                Some(Expr::value(Value::Boolean(false))),
            )
            .body;
            true
        }
        _ => false,
    }
}

/// Whether each of its rows needs one of a catalog table that is always empty, or a foreign key.
fn is_empty(select: &Select) -> bool {
    let joins = || select.from.iter().flat_map(|from| &from.joins);
    let inner = joins()
        .filter(|join| matches!(join.join_operator, JoinOperator::Join(_) | JoinOperator::Inner(_)))
        .map(|join| &join.relation);
    let has_no_rows = |factor: &TableFactor| {
        let TableFactor::Table { name, .. } = factor else { return false };
        let (table, condition) = (TableReference::from(name.to_string()), || {
            select.selection.iter().map(ToString::to_string).collect::<String>()
        });
        let wants_foreign_keys = table.table() == "pg_constraint"
            && condition().contains("contype = 'f'")
            && !condition().contains(" OR ");
        super::has(&table) && (wants_foreign_keys || super::rows::of(table.table(), &[]).is_none())
    };
    // The engine must answer for an aggregate, which has a row even then, and for `*`.
    let needs_engine = |item: String| {
        item.ends_with('*')
            || (!item.contains("select")
                && ["count(", "max(", "min(", "sum(", "_agg("].iter().any(|call| item.contains(call)))
    };
    select.from.iter().map(|from| &from.relation).chain(inner).any(has_no_rows)
        && !joins().any(|join| {
            matches!(
                join.join_operator,
                JoinOperator::Right(_) | JoinOperator::RightOuter(_) | JoinOperator::FullOuter(_)
            )
        })
        && !select.projection.iter().any(|item| needs_engine(item.to_string().to_lowercase()))
}

pub(crate) fn simplify_expr(expr: &mut Expr) {
    *expr = match &*expr {
        Expr::Function(function)
            if unqualified(&function.name) == "_pg_expandarray"
                && function.args.to_string().ends_with("indkey)") =>
        {
            own("unnest(indkey_expanded)", Parser::parse_expr)
        }
        Expr::InSubquery { expr, subquery, negated } if lists_search_path(subquery) => {
            Expr::InList { expr: expr.clone(), list: vec![string("public")], negated: *negated }
        }
        // No table has options.
        Expr::Function(function) if matches!(&function.args, FunctionArguments::Subquery(query) if query.to_string().contains("pg_catalog.unnest(tc.reloptions)")) => {
            own("NULL::text[]", Parser::parse_expr)
        }
        Expr::Cast { expr, data_type, .. }
            if data_type.to_string().ends_with("regproc")
                && let Some(name) = string_of(expr) =>
        {
            string(name.trim_start_matches("pg_catalog."))
        }
        _ => return,
    };
}
