//! Takes the subqueries out of each kind of node. Those of its inputs and of its subqueries are gone by then.

use crate::expr::subplans::node::{Node, Step};
use crate::expr::subplans::parameter::{correlated, parameterized, refers_to};
use crate::expr::trees::{
    columns, conditions, conjunction, contains, filter, has_effect, has_expr, has_subquery, join, one_row,
    project, rewrite_exprs, subquery_of,
};
use crate::limits::PLAIN_LIMIT_MAX;
use crate::traversal::Tree as _;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, JoinType, Result, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Expr, Join, Limit, LogicalPlan, Union, Values, cast, exists, lit, not_exists,
};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Lowering {
    names: usize,
    has_changed: bool,
    /// Whether the volatile calls of the current node become columns too. Their order then includes its subqueries.
    pub(super) lifts_calls: bool,
}

impl Lowering {
    /// A new name for a column.
    pub(super) fn name(&mut self) -> String {
        self.names += 1;
        format!("__subquery_{}", self.names)
    }

    pub(super) fn visit(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        self.lifts_calls = has_expr(&node, |expr| contains(expr, runs_effect_early));
        let has_work = match &node {
            LogicalPlan::Join(join) if matches!(*join.right, LogicalPlan::Subquery(_)) => true,
            LogicalPlan::Values(_) => has_expr(&node, |expr| has_subquery(expr) || expr.contains_outer()),
            LogicalPlan::Limit(_) => has_expr(&node, |expr| {
                !matches!(expr.as_literal(), Some(ScalarValue::Int64(None | Some(0..=PLAIN_LIMIT_MAX))))
            }),
            _ => has_expr(&node, has_subquery),
        };
        if !has_work && !self.lifts_calls {
            // A column of an input may have become nullable.
            return Ok(Transformed::no(if self.has_changed { node.recompute_schema()? } else { node }));
        }
        self.has_changed = true;
        let output = columns(node.schema());
        let lowered = match node {
            LogicalPlan::Filter(node) => {
                self.filter(Arc::unwrap_or_clone(node.input), split_conjunction_owned(node.predicate))?
            }
            LogicalPlan::Join(node) => self.join(node)?,
            LogicalPlan::Values(node) => self.values(node)?,
            LogicalPlan::Limit(node) => self.limit(node)?,
            other => self.unary(other)?,
        };
        project(lowered, output).map(Transformed::yes)
    }

    fn unary(&mut self, node: LogicalPlan) -> Result<LogicalPlan> {
        let mut input = node.inputs().first().map_or_else(one_row, |input| LogicalPlan::clone(input));
        let mut lifted = Vec::new();
        let node = rewrite_exprs(node, |expr| {
            lifted.push(self.lift(&mut input, expr.clone())?);
            Ok(Transformed::no(expr))
        })?;
        // A node checks its new expressions against its input, so the input changes first.
        let node = node.data.map_children(|_| Ok(Transformed::yes(input.clone())))?.data;
        let mut lifted = lifted.into_iter();
        rewrite_exprs(node, |expr| Ok(Transformed::yes(lifted.next().unwrap_or(expr))))?
            .data
            .recompute_schema()
    }

    /// Conditions without subqueries come first, and those with effects last. The result may have further columns.
    fn filter(&mut self, input: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
        let (mut nested, plain): (Vec<_>, Vec<_>) =
            conditions.into_iter().partition(|it| has_subquery(it) || has_effect(it));
        nested.sort_by_cached_key(has_effect);
        nested.into_iter().try_fold(filter(input, plain)?, |mut input, condition| {
            if let Some(joined) = super::joins::semi_join(&input, &condition)? {
                return Ok(joined);
            }
            if let Some((joined, checks)) = super::joins::anti_join(&input, &condition)? {
                return self.filter(joined, checks);
            }
            let condition = self.lift(&mut input, condition)?;
            filter(input, [condition])
        })
    }

    fn join(&mut self, node: Join) -> Result<LogicalPlan> {
        let (mut on, kind) = (conditions(&node), node.join_type);
        let mut left = Arc::unwrap_or_clone(node.left);
        let mut right = match Arc::unwrap_or_clone(node.right) {
            LogicalPlan::Subquery(lateral) => Arc::unwrap_or_clone(lateral.subquery),
            right => right,
        };
        let is_lateral = refers_to(&right, left.schema());
        if kind == JoinType::Inner {
            let pairs =
                if is_lateral { self.lateral(left, right, false)? } else { join(left, right, kind, [])? };
            return self.filter(pairs, on);
        }
        let needs = |part: &Expr, side: &DFSchema| {
            subquery_of(part).is_some_and(|subquery| {
                refers_to(&subquery.subquery, side)
                    || part.column_refs().iter().any(|column| side.has_column(column))
            })
        };
        let needs_both = |part: &Expr| {
            subquery_of(part).is_some()
                && [&left, &right].iter().all(|side| contains(part, |it| needs(it, side.schema())))
        };
        if is_lateral || on.iter().any(|condition| contains(condition, needs_both)) {
            return self.nested_loop(left, right, kind, &on);
        }
        for condition in &mut on {
            let lifted = std::mem::take(condition).transform_down(|part| {
                if subquery_of(&part).is_none() {
                    return Ok(Transformed::no(part));
                }
                let side =
                    if contains(&part, |it| needs(it, left.schema())) { &mut left } else { &mut right };
                self.lift(side, part).map(Transformed::yes)
            });
            *condition = lifted?.data;
        }
        join(left, right, kind, on)
    }

    /// A join that looks for the partners of each row with a subquery.
    fn nested_loop(
        &mut self,
        left: LogicalPlan,
        right: LogicalPlan,
        kind: JoinType,
        on: &[Expr],
    ) -> Result<LogicalPlan> {
        match kind {
            JoinType::Right | JoinType::RightSemi | JoinType::RightAnti => {
                return self.nested_loop(right, left, kind.swap(), on);
            }
            JoinType::Full => return self.full_join(left, right, on),
            _ => {}
        }
        let on = conjunction(on.iter().filter(|condition| **condition != lit(true)).cloned());
        let on = on.map(|on| correlated(on, left.schema())).transpose()?;
        let partners = self.filter(right, on.map(split_conjunction_owned).unwrap_or_default())?;
        match kind {
            JoinType::LeftSemi => self.filter(left, vec![exists(Arc::new(partners))]),
            JoinType::LeftAnti => self.filter(left, vec![not_exists(Arc::new(partners))]),
            _ => self.lateral(left, partners, true),
        }
    }

    /// The left join, and then the right rows without a partner.
    fn full_join(&mut self, left: LogicalPlan, right: LogicalPlan, on: &[Expr]) -> Result<LogicalPlan> {
        let output = [columns(left.schema()), columns(right.schema())].concat();
        let matched = self.nested_loop(left.clone(), right.clone(), JoinType::Left, on)?;
        let rest = self.nested_loop(right, left.clone(), JoinType::LeftAnti, on)?;
        let rest = project(join(left, rest, JoinType::Right, [lit(false)])?, output.clone())?;
        self.union(vec![project(matched, output)?, rest])
    }

    fn lateral(&mut self, mut left: LogicalPlan, right: LogicalPlan, is_outer: bool) -> Result<LogicalPlan> {
        if let Some(joined) = super::joins::lateral_join(&left, &right, is_outer)? {
            return Ok(joined);
        }
        let output = columns(left.schema());
        if let Some(values) = self.join_totals(&mut left, &right)? {
            return project(left, [output, named(values, right.schema())].concat());
        }
        let (right, parameters, arguments) = parameterized(right, left.schema())?;
        Ok(Node::new(Step::Lateral { is_outer }, parameters, arguments, vec![left, right])?.into())
    }

    /// DataFusion evaluates `VALUES` while it plans, so each row becomes a query.
    fn values(&mut self, Values { schema, values }: Values) -> Result<LogicalPlan> {
        let rows = values.into_iter().map(|row| self.unary(project(one_row(), named(row, &schema))?));
        let rows = rows.collect::<Result<_>>()?;
        self.union(rows)
    }

    /// `UNION ALL` of plans with the same columns. Those of a union have no table, so they need other names.
    fn union(&mut self, mut inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
        if inputs.len() == 1 {
            return Ok(inputs.remove(0));
        }
        let schema = Arc::clone(inputs[0].schema());
        let renamed: Vec<_> = columns(&schema).into_iter().map(|column| column.alias(self.name())).collect();
        let inputs = inputs.into_iter().map(|input| project(input, renamed.clone()).map(Arc::new));
        let union = Union::try_new_with_loose_types(inputs.collect::<Result<_>>()?)?;
        let output = named(columns(&union.schema), &schema);
        project(LogicalPlan::Union(union), output)
    }

    fn limit(&mut self, Limit { skip, fetch, input }: Limit) -> Result<LogicalPlan> {
        let bounds = [skip, fetch].map(|bound| {
            cast(bound.map_or(lit(ScalarValue::Null), |bound| *bound), DataType::Int64).alias(self.name())
        });
        let inputs = vec![Arc::unwrap_or_clone(input), self.unary(project(one_row(), bounds.into())?)?];
        Ok(Node::new(Step::Slice, Vec::new(), Vec::new(), inputs)?.into())
    }
}

/// A subquery runs before its expression, and DataFusion's `coalesce` evaluates all arguments after a volatile one.
fn runs_effect_early(part: &Expr) -> bool {
    match part {
        Expr::ScalarFunction(call) if call.name() == "coalesce" => {
            call.args.iter().skip_while(|argument| !argument.is_volatile()).skip(1).any(has_effect)
        }
        _ => subquery_of(part).is_some() && has_effect(part),
    }
}

/// Gives expressions the names of these columns.
fn named(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let pairs = exprs.into_iter().zip(schema.columns());
    pairs.map(|(expr, column)| expr.unalias().alias_qualified(column.relation, column.name)).collect()
}
