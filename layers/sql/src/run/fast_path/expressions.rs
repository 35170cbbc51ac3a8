//! Compiles the bound expressions that need neither DataFusion's analyzer nor its optimizer.

use super::require;
use crate::error::Result;
use crate::expr::aggregates::own_aggregate;
use crate::expr::functions::physical;
use crate::expr::trees::{contains, subquery_of};
use crate::expr::typed::routine::Routine;
use crate::governor::checkpoint;
use crate::plan::optimizer::effects::{lazy_condition, lazy_value};
use crate::traversal::Tree as _;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Case, Expr, Operator};
use datafusion::physical_expr::PhysicalExpr;
use std::sync::Arc;

/// Other functions than these and the listed ones have no checkpoints.
const KERNELS: [&str; 8] =
    ["add", "subtract", "multiply", "divide", "mod", "coalesce", "summand", "wide_product"];

/// The aggregates of DataFusion that the binder calls with their own types.
const AGGREGATES: [&str; 7] = ["count", "sum", "min", "max", "bool_and", "bool_or", "array_agg"];

pub(super) type Compiled = Arc<dyn PhysicalExpr>;

pub(super) fn value(expr: &Expr, input: &DFSchema) -> Result<Compiled> {
    match expr {
        Expr::Alias(alias) => value(&alias.expr, input),
        Expr::Column(_) | Expr::Literal(..) => physical(expr, input),
        _ => physical(&lazy_value(lowered(expr)?)?, input),
    }
}

pub(super) fn condition(expr: &Expr, input: &DFSchema) -> Result<Compiled> {
    physical(&lazy_condition(lowered(expr)?)?, input)
}

/// DataFusion runs `coalesce` only as a `CASE`.
fn lowered(expr: &Expr) -> Result<Expr> {
    let lowered = expr.clone().transform_up(|node| match node {
        Expr::ScalarFunction(call) if call.name() == "coalesce" => {
            checkpoint()?;
            let branch = |value: Expr| (Box::new(value.clone().is_not_null()), Box::new(value));
            let branches = call.args.into_iter().map(branch).collect();
            Ok(Transformed::yes(Expr::Case(Case::new(None, branches, None))))
        }
        node => Ok(Transformed::no(node)),
    });
    Ok(lowered?.data)
}

/// Gives up unless the fast path can run the root of an expression.
pub(super) fn check_supported(node: &Expr) -> Result<()> {
    require(is_supported(node))
}

fn is_supported(node: &Expr) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    match node {
        Expr::Column(_) | Expr::Literal(..) | Expr::Cast(_) | Expr::Case(_) | Expr::InList(_) => true,
        Expr::Not(_) | Expr::IsNull(_) | Expr::IsNotNull(_) | Expr::Like(_) => true,
        Expr::IsTrue(_) | Expr::IsNotTrue(_) | Expr::IsFalse(_) | Expr::IsNotFalse(_) => true,
        Expr::Alias(_) | Expr::OuterReferenceColumn(..) => true,
        Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) => true,
        Expr::AggregateFunction(AggregateFunction { func, params }) => {
            let is_known = own_aggregate(func).is_some() || AGGREGATES.contains(&func.name());
            is_known && params.order_by.is_empty() && params.null_treatment.is_none()
        }
        Expr::BinaryExpr(both) => {
            matches!(
                both.op,
                And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom
            )
        }
        // The statement may run twice, so a call must have no effect.
        Expr::ScalarFunction(call) if node.is_volatile_node() => {
            call.name() == "gen_random_uuid" || ebla_pgtypes::strings::is_of_uuid_ossp(call.name())
        }
        // The binder leaves a constant that fails. The optimizer decides whether that counts without any row.
        Expr::ScalarFunction(call) => {
            let is_input = |part: &Expr| {
                matches!(part, Expr::Column(_) | Expr::OuterReferenceColumn(..))
                    || subquery_of(part).is_some()
            };
            contains(node, is_input) && (Routine::of(node).is_some() || KERNELS.contains(&call.name()))
        }
        _ => false,
    }
}
