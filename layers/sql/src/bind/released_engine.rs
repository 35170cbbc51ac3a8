//! DataFusion's casts, operators and functions, on which release 0.3.0 ran. They are the last resort of a lenient
//! statement. A leader of any release computes them alike, or leaves them to the worker.

use super::{Binder, nodes};
use crate::error::Invalid;
use crate::expr::arrays::{DIGITS_MAX, data_type, kind_of};
use crate::expr::functions::FUNCTIONS;
use crate::expr::parameters::Fallback;
use crate::expr::trees::cast_if_needed;
use crate::expr::typed::Typed;
use datafusion::arrow::compute::can_cast_types;
use datafusion::arrow::datatypes::{DECIMAL_DEFAULT_SCALE, DataType};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use ebla_pgtypes::constructs;
use ebla_pgtypes::types::category;
use ebla_schema::{Datum, Type};

/// They take values that PostgreSQL's functions refuse, such as base64 without padding.
const TOLERANT: [&str; 10] =
    ["acosh", "atanh", "cos", "decode", "encode", "left", "right", "sin", "substr", "tan"];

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
    /// Whether a form that all other rules refuse may have that release's meaning.
    pub(super) fn falls_back(&self) -> bool {
        self.is_stored && self.fallback != Fallback::Never
    }

    pub(super) fn is_rerun(&self) -> bool {
        self.fallback > Fallback::Forms
    }

    /// As [`Self::is_rerun`], for a fallback that takes such values.
    pub(super) fn mends(&self, taken: &[Invalid]) -> bool {
        self.is_mended.update(|was| was || taken.iter().any(|it| self.fallback == Fallback::Values(*it)));
        self.is_rerun()
    }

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

    /// An operator that PostgreSQL has, on values that it refuses.
    pub(super) fn tolerant_operator(&self, left: &Typed, symbol: &str, right: &Typed) -> Option<Typed> {
        let is_integer = |it: &Typed| matches!(it.kind, Type::Smallint | Type::Integer | Type::Bigint);
        match symbol {
            _ if self.fallback == Fallback::Never => None,
            // Its operands are already wider.
            "+" | "-" | "*" | "/"
                if is_integer(left) && is_integer(right) && self.mends(&[Invalid::Range]) =>
            {
                None
            }
            "~" | "~*" | "!~" | "!~*" => {
                let mut values = vec![left.clone(), right.clone()];
                values.extend(symbol.ends_with('*').then(|| nodes::text("i")));
                let matched = self.tolerant_call("regexp_like", &values)?;
                Some(nodes::boolean(nodes::not_if(symbol.starts_with('!'), matched.expr)))
            }
            // A backslash at the end stood for itself.
            "~~" | "~~*" | "!~~" | "!~~*" if self.mends(&[Invalid::Argument]) => {
                let pattern = right.expr.as_literal()?.try_as_str()??;
                let is_open = (pattern.len() - pattern.trim_end_matches('\\').len()) % 2 == 1;
                is_open.then(|| {
                    self.typer.call(symbol, vec![left.clone(), nodes::text(&format!("{pattern}\\"))]).ok()
                })?
            }
            // Constants overflow before the statement is described, so its driver learns the wider type.
            "+" | "-" | "*" if left.kind == Type::Integer && right.kind == Type::Integer => {
                left.expr.as_literal().and(right.expr.as_literal()).filter(|_| self.tolerates_constants())?;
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
            _ if self.fallback == Fallback::Never => None,
            ("abs" | "gcd" | "lcm", _) if self.mends(&[Invalid::Range]) => None,
            ("extract", [unit, day]) if day.kind == Type::Date => {
                let sample = Typed::constant(Datum::Date(0), Type::Date).ok()?;
                self.excuses(name, unit, &sample)
                    .then(|| self.typer.call("date_part", values.to_vec()).ok())?
            }
            ("json_array_length" | "jsonb_array_length", [json]) if self.mends(&[Invalid::Argument]) => {
                let text = self.as_stored(json.clone(), &Type::Text).ok()?;
                self.construct(&constructs::LENGTH_IF_ARRAY, vec![text], Type::Integer).ok()
            }
            (_, [_, pattern, ..])
                if name.starts_with("regexp_") && (self.is_rerun() || self.tolerates_constants()) =>
            {
                let function = FUNCTIONS.get(name)?;
                // Flags can make a pattern valid, as `q` does.
                let mut sample = values.to_vec();
                sample[0] = nodes::text("");
                let applies = self.mends(&[Invalid::Argument])
                    || self.excuses("~", &sample[0], pattern)
                        && self.typer.call(name, sample).ok()?.value().is_none();
                applies.then(|| self.foreign_call(function, values).ok())?
            }
            _ if TOLERANT.contains(&name) && self.mends(&[Invalid::Range, Invalid::Argument]) => {
                self.foreign_call(FUNCTIONS.get(name)?, values).ok()
            }
            _ => None,
        }
    }

    /// A parameter becomes a constant too, but its value must not change a type that was described. A view has none.
    fn tolerates_constants(&self) -> bool {
        self.env.parameters.types.is_empty() || self.is_inherited || !self.inputs.is_empty()
    }

    /// Whether PostgreSQL fails on these constants.
    fn excuses(&self, name: &str, first: &Typed, second: &Typed) -> bool {
        first.expr.as_literal().and(second.expr.as_literal()).is_some()
            && self.typer.call(name, vec![first.clone(), second.clone()]).is_ok_and(|it| it.value().is_none())
    }
}
