//! `CASE`, `COALESCE`, `NULLIF`, `GREATEST` and `LEAST`.

use super::scope::Allows;
use super::{Binder, nodes};
use crate::error::{Result, refuse_if};
use crate::expr::functions::FUNCTIONS;
use crate::expr::typed::Typed;
use datafusion::logical_expr::Expr;
use datafusion::sql::sqlparser::ast::{self, CaseWhen};
use ebla_pgtypes::constructs;
use ebla_schema::Datum;

impl Binder<'_> {
    pub(super) fn case(
        &mut self,
        operand: Option<&ast::Expr>,
        branches: &[CaseWhen],
        otherwise: Option<&ast::Expr>,
    ) -> Result<Typed> {
        self.restricted(Allows::Windows, |binder| {
            let conditions = branches.iter().map(|branch| &branch.condition);
            let (operand, tests) = match operand {
                None => {
                    (None, conditions.map(|test| binder.test_with_fallback(test)).collect::<Result<_>>()?)
                }
                Some(operand) => {
                    let (operand, values) = (binder.expr(operand)?, binder.exprs(conditions)?);
                    binder.case_tests(&binder.typer.known(operand)?, values)?
                }
            };
            let mut results = binder.exprs(branches.iter().map(|branch| &branch.result))?;
            // `ELSE` has the most weight for the type.
            results.insert(0, otherwise.map_or(Ok(nodes::null()), |otherwise| binder.expr(otherwise))?);
            let mut results = binder.unify(results, "CASE")?;
            let last = results.remove(0);
            let branches = tests.into_iter().zip(results.into_iter().map(|result| result.expr));
            Ok(Typed { expr: nodes::case(operand, branches, Some(last.expr)), ..last })
        })
    }

    /// Fragments know only a `CASE` of conditions. An operand that must be evaluated once stays an operand.
    fn case_tests(&mut self, operand: &Typed, values: Vec<Typed>) -> Result<(Option<Expr>, Vec<Expr>)> {
        if !nodes::is_volatile(&operand.expr) {
            let tests = values.into_iter().map(|value| {
                Ok(self.copy(operand).and_then(|operand| self.operator(operand, "=", value))?.expr)
            });
            return Ok((None, tests.collect::<Result<_>>()?));
        }
        let pairs = values.into_iter().map(|value| self.typer.equality_keys(operand.clone(), value));
        let (mut keys, values): (Vec<_>, Vec<_>) = pairs.collect::<Result<_>>()?;
        keys.dedup();
        refuse_if(keys.len() > 1, "a CASE that compares a volatile operand with values of several types")?;
        Ok((keys.pop(), values))
    }

    /// There is at least one value.
    pub(super) fn coalesce(&self, values: Vec<Typed>) -> Result<Typed> {
        let mut values = self.unify(values, "COALESCE")?;
        if values.iter().all(|value| value.expr.as_literal().is_some()) {
            let first = values.iter().position(|value| value.value() != Some(Datum::Null));
            return Ok(values.swap_remove(first.unwrap_or(0)));
        }
        let (kind, modifier) = (values[0].kind.clone(), values[0].modifier);
        Ok(Typed {
            expr: FUNCTIONS["coalesce"].call(values.into_iter().map(|value| value.expr).collect()),
            kind,
            modifier,
        })
    }

    /// The result has the type that `=` gives its first operand.
    pub(super) fn nullif(&mut self, mut values: Vec<Typed>) -> Result<Typed> {
        let bind = |left, right| self.typer.bind("=", vec![left, right], &[]);
        let mut call = self.with_operands(values.remove(0), "=", values.remove(0), bind)?;
        let first = call.arguments[0].clone();
        // Leaders can compute this form.
        if first.expr.try_as_col().is_some() {
            let (is_equal, null) =
                (self.typer.scalar(call)?, Typed::constant(Datum::Null, first.kind.clone())?);
            return Ok(Typed {
                expr: nodes::case(None, [(is_equal.expr, null.expr)], Some(first.expr)),
                ..first
            });
        }
        call.arguments.push(nodes::text(&call.function.signature.text));
        Ok(Typed {
            modifier: first.modifier,
            ..self.construct(&constructs::NULL_IF, call.arguments, first.kind)?
        })
    }

    /// There is at least one value.
    pub(super) fn extreme(&self, values: Vec<Typed>, is_greatest: bool) -> Result<Typed> {
        let (name, function) =
            if is_greatest { ("GREATEST", &constructs::GREATEST) } else { ("LEAST", &constructs::LEAST) };
        let values = self.unify(values, name)?;
        let (kind, modifier) = (values[0].kind.clone(), values[0].modifier);
        // A type without an order has no key.
        self.typer.key(values[0].clone())?;
        Ok(Typed { modifier, ..self.construct(function, values, kind)? })
    }
}
