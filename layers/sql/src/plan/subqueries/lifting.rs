//! Replaces the subqueries of an expression by columns that its input computes.
//!
//! A subquery runs only for the rows whose evaluation reaches it. Its *guard* is the conditions for that.

use super::lowering::Lowering;
use crate::expr::subplans::node::{Node, Step, Test};
use crate::expr::subplans::parameter::parameterized;
use crate::expr::trees::{columns, conjunction, has_subquery, project, subquery_of};
use crate::traversal::Tree as _;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Case, Expr, LogicalPlan, LogicalPlanBuilder, Operator, ident, lit, when};

impl Lowering {
    /// Adds columns to `input`, and returns the expression on them.
    pub(super) fn lift(&mut self, input: &mut LogicalPlan, mut expr: Expr) -> Result<Expr> {
        Lifting { lowering: self, input, guard: Vec::new(), known: Vec::new() }.visit(&mut expr)?;
        Ok(expr)
    }
}

struct Lifting<'a> {
    lowering: &'a mut Lowering,
    input: &'a mut LogicalPlan,
    guard: Vec<Expr>,
    /// The subqueries so far, with their guards and their replacements.
    known: Vec<(Expr, Vec<Expr>, Expr)>,
}

impl Lifting<'_> {
    fn visit(&mut self, expr: &mut Expr) -> Result<()> {
        let lifts_calls = self.lowering.lifts_calls && expr.is_volatile();
        if !lifts_calls && !has_subquery(expr) {
            return Ok(());
        }
        let depth = self.guard.len();
        match expr {
            Expr::Case(case) => self.case(case)?,
            Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or) => {
                self.visit(&mut both.left)?;
                let left = Expr::clone(&both.left);
                let is_open = if both.op == Operator::And { left.is_not_false() } else { left.is_not_true() };
                self.guard.push(is_open);
                self.visit(&mut both.right)?;
            }
            Expr::ScalarFunction(call) if call.name() == "coalesce" => {
                for argument in &mut call.args {
                    self.visit(argument)?;
                    self.guard.push(argument.clone().is_null());
                }
            }
            Expr::AggregateFunction(call) => {
                if let Some(filter) = &mut call.params.filter {
                    self.visit(filter)?;
                    self.guard.push(Expr::clone(filter).is_true());
                }
            }
            _ => {}
        }
        let visit = |mut child| self.visit(&mut child).map(|()| Transformed::yes(child));
        *expr = std::mem::take(expr).map_children(visit)?.data;
        self.guard.truncate(depth);
        if lifts_calls && expr.is_volatile_node() { self.call(expr) } else { self.subquery(expr) }
    }

    /// The guard is evaluated again in its own place, where a volatile condition could choose other rows.
    fn is_reached(&self) -> Expr {
        conjunction(self.guard.iter().take_while(|it| !it.is_volatile()).cloned()).unwrap_or(lit(true))
    }

    fn call(&mut self, expr: &mut Expr) -> Result<()> {
        let (column, mut exprs) = (self.lowering.name(), columns(self.input.schema()));
        exprs.push(when(self.is_reached(), std::mem::replace(expr, ident(&column))).end()?.alias(column));
        *self.input = project(std::mem::take(self.input), exprs)?;
        Ok(())
    }

    fn case(&mut self, case: &mut Case) -> Result<()> {
        case.expr.iter_mut().try_for_each(|operand| self.visit(operand))?;
        for (when, then) in &mut case.when_then_expr {
            self.visit(when)?;
            let is_taken =
                case.expr.iter().fold(Expr::clone(when), |when, operand| when.eq(*operand.clone()));
            self.guard.push(is_taken.clone().is_true());
            self.visit(then)?;
            self.guard.pop();
            self.guard.push(is_taken.is_not_true());
        }
        case.else_expr.iter_mut().try_for_each(|rest| self.visit(rest))
    }

    fn subquery(&mut self, expr: &mut Expr) -> Result<()> {
        let Some(plan) = subquery_of(expr).map(|it| &*it.subquery) else { return Ok(()) };
        let known =
            self.known.iter().find(|(known, guard, _)| known == expr && self.guard.starts_with(guard));
        if let Some((.., value)) = known {
            *expr = value.clone();
            return Ok(());
        }
        let (test, is_negated, operand) = match &*expr {
            Expr::Exists(test) => (Test::Exists, test.negated, None),
            Expr::InSubquery(test) => (Test::In, test.negated, Some(Expr::clone(&test.expr))),
            _ => (Test::Scalar, false, None),
        };
        let value = match self.lowering.join_value(self.input, plan, test)? {
            Some(value) => value,
            None => self.apply(plan.clone(), test, operand)?,
        };
        let value = if is_negated { !value } else { value };
        self.known.push((std::mem::replace(expr, value.clone()), self.guard.clone(), value));
        Ok(())
    }

    fn apply(&mut self, plan: LogicalPlan, test: Test, operand: Option<Expr>) -> Result<Expr> {
        let first = |plan: LogicalPlan, rows| LogicalPlanBuilder::from(plan).limit(0, Some(rows))?.build();
        let plan = match test {
            Test::Exists => first(project(plan, vec![lit(true).alias(self.lowering.name())])?, 1)?,
            Test::Scalar => first(plan, 2)?,
            Test::In => plan,
        };
        let (plan, parameters, mut exprs) = parameterized(plan, self.input.schema())?;
        exprs.push(self.is_reached());
        exprs.extend(operand);
        let column = self.lowering.name();
        let step = Step::Apply { test, column: column.clone() };
        *self.input = Node::new(step, parameters, exprs, vec![std::mem::take(self.input), plan])?.into();
        Ok(ident(column))
    }
}
