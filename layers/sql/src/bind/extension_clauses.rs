//! The clauses of DataFusion's SQL that PostgreSQL lacks.

use super::from::Input;
use super::scope::{Allows, Scope, find, no_column, seen};
use super::{Binder, Item, Rows, nodes};
use crate::error::{Cause, Result, refuse_if, unsupported};
use crate::expr::aggregates::Order;
use crate::expr::trees::{self, connect};
use crate::parse::{bare, unqualified};
use datafusion::logical_expr::LogicalPlanBuilder;
use datafusion::sql::sqlparser::ast::BinaryOperator::{Gt, GtEq, Lt, LtEq};
use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, FunctionArguments, JoinConstraint, OrderByExpr, Select,
};
use ebla_schema::Type;

/// Gives the sides of `UNION BY NAME` the same columns. One that a side lacks is NULL.
pub(super) fn match_names([left, right]: &mut [Rows; 2]) -> Result<()> {
    let null = |item: &Item| Item { name: item.name.clone(), value: nodes::null() };
    for item in &right.items {
        if find(&left.items, &item.name)?.is_none() {
            left.items.push(null(item));
        }
    }
    let partner = |item: &Item| Ok(find(&right.items, &item.name)?.cloned().unwrap_or_else(|| null(item)));
    right.items = left.items.iter().map(partner).collect::<Result<_>>()?;
    Ok(())
}

impl Binder<'_> {
    /// A `SELECT` with its order. In a stored query, an expression in that order can also read the result columns.
    pub(super) fn select_with_fallback(&mut self, select: &Select, order: &[OrderByExpr]) -> Result<Rows> {
        let may_sort_result =
            self.is_stored && !order.is_empty() && !matches!(select.distinct, Some(Distinct::On(_)));
        match self.select(select, order, &[]) {
            Err(failure) if may_sort_result && failure.is(Cause::MisplacedColumn) => {
                let rows = self.select(select, &[], &[])?;
                self.order_result(rows, order, true)
            }
            rows => rows,
        }
    }

    /// The right side of an `ASOF JOIN` as a lateral subquery: the closest of the rows that match.
    pub(super) fn closest_row(
        &mut self,
        left: &Scope,
        right: Input,
        comparison: &Expr,
        constraint: &JoinConstraint,
    ) -> Result<Input> {
        let Expr::BinaryOp { op: op @ (Lt | LtEq | Gt | GtEq), right: key, .. } = bare(comparison) else {
            return Err(unsupported("this MATCH_CONDITION"));
        };
        let sorted = |binder: &mut Self| {
            let mut conditions = vec![binder.condition(comparison)?];
            match constraint {
                JoinConstraint::None => {}
                JoinConstraint::On(on) => conditions.extend(binder.clause(Some(on), Allows::Scalars)?),
                JoinConstraint::Using(names) => {
                    for name in names.iter().map(unqualified) {
                        let outer = find(&left.items, &name)?.ok_or_else(|| no_column(&name))?;
                        let inner = binder.reference(&[name])?;
                        conditions.push(binder.operator(seen(&outer.value, 1), "=", inner)?.expr);
                    }
                }
                JoinConstraint::Natural => return Err(unsupported("NATURAL ASOF JOIN")),
            }
            let value = binder.expr(key)?;
            refuse_if(value.expr.contains_outer(), "a MATCH_CONDITION that begins with the right table")?;
            let order = Order { value, is_descending: matches!(op, Gt | GtEq), nulls_first: false };
            binder.sort(trees::filter(right.plan, Some(connect(conditions, true)))?, &[order])
        };
        let plan = self.nested(left.clone(), |binder| binder.nested(right.scope.clone(), sorted))?;
        Ok(Input::new(LogicalPlanBuilder::from(plan).limit(0, Some(1))?.build()?, right.scope))
    }

    /// The fields that `unnest` of a struct stands for in a select list. None for any other expression.
    pub(super) fn unnested_fields(&mut self, expr: &Expr) -> Option<Vec<Item>> {
        let Expr::Function(call) = expr else { return None };
        let ("unnest", FunctionArguments::List(list)) = (&*unqualified(&call.name), &call.args) else {
            return None;
        };
        match &self.arguments(&list.args).ok()?.0[..] {
            [value] if matches!(value.kind, Type::Struct(_)) => self.all_fields(value).ok(),
            _ => None,
        }
    }
}
