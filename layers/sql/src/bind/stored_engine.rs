//! DataFusion's casts, operators and functions, on which release 0.3.0 ran. They are the last resort of a view
//! that an earlier release has stored. A leader of any release computes them alike, or leaves them to the worker.

use super::{Binder, nodes};
use crate::expr::arrays::{DIGITS_MAX, data_type, kind_of};
use crate::expr::functions::FUNCTIONS;
use crate::expr::trees::cast_if_needed;
use crate::expr::typed::Typed;
use datafusion::arrow::compute::can_cast_types;
use datafusion::arrow::datatypes::{DECIMAL_DEFAULT_SCALE, DataType};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use ebla_pgtypes::types::category;
use ebla_schema::{Datum, Type};

/// Whether its Arrow type means the same to DataFusion.
fn is_native(kind: &Type) -> bool {
    let kind = kind.element();
    kind.is_number() || matches!(kind, Type::Unknown | Type::Bytea) || "BDST".contains(category(kind))
}

/// Arrow's cast. A constant is converted at once, so that a malformed one keeps PostgreSQL's error.
fn converted(expr: Expr, from: &DataType, to: &DataType) -> Option<Expr> {
    match expr.as_literal() {
        Some(constant) => constant.cast_to(to).ok().map(lit),
        None => can_cast_types(from, to).then(|| cast_if_needed(expr, from, to)),
    }
}

impl Binder<'_> {
    pub(super) fn engine_cast(&self, value: &Typed, to: &Type) -> Option<Typed> {
        let kind = match to {
            _ if !is_native(&value.kind) || !is_native(to) => return None,
            Type::Numeric => Type::Decimal(DIGITS_MAX, DECIMAL_DEFAULT_SCALE.cast_unsigned()),
            _ => kind_of(&data_type(to)),
        };
        // That release read numbers and arrays by its own rules.
        if value.kind == Type::Unknown && !"DT".contains(category(to)) {
            return None;
        }
        let (expr, field) = self.foreign_argument(value.clone()).ok()?;
        self.as_stored(Typed::new(converted(expr, field.data_type(), &data_type(&kind))?, kind), to).ok()
    }

    pub(super) fn engine_operator(&self, left: &Typed, symbol: &str, right: &Typed) -> Option<Typed> {
        use Operator::{BitwiseAnd, BitwiseOr, Eq, Gt, GtEq, Lt, LtEq, Minus, NotEq, Plus};
        let symbol = if symbol == "<>" { "!=" } else { symbol };
        let operator = [BitwiseAnd, BitwiseOr, Eq, Gt, GtEq, Lt, LtEq, Minus, NotEq, Plus]
            .into_iter()
            .find(|it| it.to_string() == symbol)?;
        // A malformed literal must not be compared as text.
        let fits = |it: &Typed| is_native(&it.kind) && (it.kind != Type::Unknown || *it == nodes::null());
        let operand = |value: &Typed| self.foreign_argument(value.clone()).ok().filter(|_| fits(value));
        let ((left, of_left), (right, of_right)) = (operand(left)?, operand(right)?);
        let coercer = BinaryTypeCoercer::new(of_left.data_type(), &operator, of_right.data_type());
        let (wanted, result) = (coercer.get_input_types().ok()?, coercer.get_result_type().ok()?);
        let left = converted(left, of_left.data_type(), &wanted.0)?;
        let right = converted(right, of_right.data_type(), &wanted.1)?;
        let kind = kind_of(&result);
        Some(Typed::new(converted(binary_expr(left, operator, right), &result, &data_type(&kind))?, kind))
    }

    /// An operator that PostgreSQL has, on constants that it refuses.
    pub(super) fn tolerant_operator(&self, left: &Typed, symbol: &str, right: &Typed) -> Option<Typed> {
        match symbol {
            _ if !self.falls_back => None,
            "~" | "~*" | "!~" | "!~*" => {
                let mut values = vec![left.clone(), right.clone()];
                values.extend(symbol.ends_with('*').then(|| nodes::text("i")));
                let matched = self.tolerant_call("regexp_like", &values)?;
                Some(nodes::boolean(nodes::not_if(symbol.starts_with('!'), matched.expr)))
            }
            // Its integer literals were `bigint`.
            "+" | "-" | "*" if left.kind == Type::Integer && right.kind == Type::Integer => {
                left.expr.as_literal().and(right.expr.as_literal())?;
                let fold = |left| self.typer.call(symbol, vec![left, right.clone()]).ok();
                fold(left.clone()).filter(|narrow| narrow.expr.as_literal().is_none())?;
                fold(self.as_stored(left.clone(), &Type::Bigint).ok()?)
            }
            _ => None,
        }
    }

    /// The same for a function.
    pub(super) fn tolerant_call(&self, name: &str, values: &[Typed]) -> Option<Typed> {
        match (name, values) {
            _ if !self.falls_back => None,
            ("extract", [unit, day]) if day.kind == Type::Date => {
                let sample = Typed::constant(Datum::Date(0), Type::Date).ok()?;
                self.excuses(name, unit, &sample)
                    .then(|| self.typer.call("date_part", values.to_vec()).ok())?
            }
            (_, [_, pattern, ..]) if name.starts_with("regexp_") => {
                let function = FUNCTIONS.get(name)?;
                // Flags can make a pattern valid, as `q` does.
                let mut sample = values.to_vec();
                sample[0] = nodes::text("");
                let applies = self.excuses("~", &sample[0], pattern)
                    && self.typer.call(name, sample).ok()?.value().is_none();
                applies.then(|| self.foreign_call(function, values).ok())?
            }
            _ => None,
        }
    }

    /// Whether PostgreSQL fails on these constants.
    fn excuses(&self, name: &str, first: &Typed, second: &Typed) -> bool {
        first.expr.as_literal().and(second.expr.as_literal()).is_some()
            && self.typer.call(name, vec![first.clone(), second.clone()]).is_ok_and(|it| it.value().is_none())
    }
}
