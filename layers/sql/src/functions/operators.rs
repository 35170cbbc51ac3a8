//! Plans operators by the types of their operands, where the engine's differ from PostgreSQL's.

use super::{FUNCTIONS, argument_kind};
use crate::arrays::data_type;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable as _, GetFieldAccess, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator::{
    self, Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Plus, StringConcat,
};
use ebla_schema::Type;

#[derive(Debug)]
pub(crate) struct Operators;

/// None for a parameter. The engine infers its type only from its own operators.
fn kind(operand: &Expr, schema: &DFSchema) -> Option<Type> {
    operand
        .get_type(schema)
        .ok()
        .filter(|_| !matches!(operand, Expr::Placeholder(_)))
        .map(|of| argument_kind(&of))
}

/// An operand in the type that it needs beside the `other` one.
fn adapted(operand: Expr, own: &Type, op: &BinaryOperator, other: &Type) -> Expr {
    match (own, op, other) {
        // The engine would drop the hours.
        (Type::Date, Plus | Minus, Type::Interval) => cast(operand, data_type(&Type::Timestamp)),
        (Type::Text, Eq | NotEq | Lt | LtEq | Gt | GtEq, Type::Timestamp)
            if let Some(text) = operand.as_literal().and_then(|value| value.try_as_str()?) =>
        {
            cast(lit(crate::text::without_offset(text)), data_type(other))
        }
        // It would compare nanoseconds, which end in the year 2262.
        (
            Type::Text | Type::Date,
            Eq | NotEq | Lt | LtEq | Gt | GtEq,
            Type::Timestamp | Type::Timestamptz,
        ) => cast(operand, data_type(other)),
        (Type::Double | Type::Timestamp | Type::Timestamptz | Type::Interval, StringConcat, Type::Text) => {
            FUNCTIONS["to_text"].call(vec![operand])
        }
        _ => operand,
    }
}

impl ExprPlanner for Operators {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let is_logical = matches!(raw.op, BinaryOperator::And | BinaryOperator::Or);
        let Some((a, b)) =
            (!is_logical).then(|| kind(&raw.left, schema).zip(kind(&raw.right, schema))).flatten()
        else {
            return Ok(PlannerResult::Original(raw));
        };
        let (RawBinaryExpr { left, op, right }, are_numbers) = (raw, a.is_number() && b.is_number());
        // The optimizer then converts a constant once, instead of for each row.
        let is_double = are_numbers
            && [&a, &b].contains(&&Type::Double)
            && matches!(op, Plus | Minus | Multiply | Divide);
        let widened = |operand: Expr| {
            if is_double && operand.column_refs().is_empty() {
                cast(operand, data_type(&Type::Double))
            } else {
                operand
            }
        };
        let (left, right) = (widened(left), widened(right));
        let (name, args) = match op {
            Plus if are_numbers => ("add", [left, right]),
            Minus if are_numbers => ("subtract", [left, right]),
            Multiply if are_numbers => ("multiply", [left, right]),
            Divide if are_numbers => ("divide", [left, right]),
            Modulo if are_numbers => ("mod", [left, right]),
            Multiply if a == Type::Interval => ("multiply_interval", [left, right]),
            Multiply if b == Type::Interval => ("multiply_interval", [right, left]),
            StringConcat if a == Type::Json || b == Type::Json => {
                return Err(crate::error::unsupported("|| on JSON").into());
            }
            _ => {
                return Ok(PlannerResult::Original(RawBinaryExpr {
                    left: adapted(left, &a, &op, &b),
                    right: adapted(right, &b, &op, &a),
                    op,
                }));
            }
        };
        Ok(PlannerResult::Planned(FUNCTIONS[name].call(args.into())))
    }

    /// The engine would count a negative index from the end.
    fn plan_field_access(
        &self,
        mut raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        if let (GetFieldAccess::ListIndex { key }, Some(Type::Array(_))) =
            (&mut raw.field_access, kind(&raw.expr, schema))
        {
            **key = FUNCTIONS["greatest"].call(vec![std::mem::take(key), lit(0_i64)]);
        }
        Ok(PlannerResult::Original(raw))
    }

    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        Ok(match (raw.func.name(), &raw.args[..]) {
            ("round", [number]) if kind(number, schema) == Some(Type::Double) => {
                PlannerResult::Planned(FUNCTIONS["round_to_even"].call(raw.args))
            }
            _ => PlannerResult::Original(raw),
        })
    }
}
