//! The materialized views whose groups release 0.3.0 computes and stores as this one does.
//!
//! The stored stamp of such a view has revision 1, and a worker of release 0.5.0 neither reads nor continues it under
//! another one. It groups and aggregates plain columns, and its conditions only compare them with plain constants.

use crate::catalog::derived::totals::Total;
use crate::expr::trees::contains;
use crate::parse::unqualified;
use crate::parse::walk::has_expression;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Query,
};

const AGGREGATES: [&str; 7] = ["count", "sum", "avg", "min", "max", "bool_and", "bool_or"];

/// The plan shows the types. The text shows what the plan has folded or merged.
pub(crate) fn is_portable(query: &Query, totals: &[Total], inputs: &[Expr], filter: Option<&Expr>) -> bool {
    let Some(select) = query.body.as_select() else { return false };
    let keys = totals.iter().filter(|total| **total == Total::Key).count();
    totals.iter().all(|total| matches!(total, Total::Key | Total::Count | Total::Sum | Total::Extreme { .. }))
        && inputs[..keys].iter().all(|key| key.try_as_col().is_some())
        && !inputs.iter().chain(filter).any(|expr| contains(expr, may_differ))
        && matches!(&select.group_by, GroupByExpr::Expressions(written, _) if written.len() == keys)
        // The releases list the aggregates of these two clauses in different orders.
        && (select.having.is_none() || query.order_by.is_none())
        && !has_expression(query, |expr| !is_plain(expr))
}

fn may_differ(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => call.name() != "summand",
        Expr::Literal(value, _) => value.data_type().is_temporal() || value.data_type().is_binary(),
        _ => false,
    }
}

fn is_plain(expr: &ast::Expr) -> bool {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    use ast::Expr::{BinaryOp, CompoundIdentifier, Function, Identifier, IsNotNull, IsNull, Nested, Value};
    match expr {
        Identifier(_) | CompoundIdentifier(_) | Value(_) | Nested(_) | IsNull(_) | IsNotNull(_) => true,
        BinaryOp { op, .. } => matches!(op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq),
        Function(ast::Function {
            name,
            args: FunctionArguments::List(list),
            filter: None,
            over: None,
            ..
        }) => {
            let [FunctionArg::Unnamed(argument)] = &list.args[..] else { return false };
            AGGREGATES.contains(&&*unqualified(name))
                && list.duplicate_treatment.is_none()
                && list.clauses.is_empty()
                && matches!(
                    argument,
                    FunctionArgExpr::Wildcard | FunctionArgExpr::Expr(Identifier(_) | CompoundIdentifier(_))
                )
        }
        _ => false,
    }
}
