//! The calls of PostgreSQL's functions that only a stored definition may have. Release 0.3.0 accepted them.

use super::stored_types::is_textual;
use super::{Binder, nodes};
use crate::error::Result;
use crate::expr::typed::{Bound, Typed};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use ebla_pgtypes::objects::vectors;
use ebla_pgtypes::{constructs, overloads};
use ebla_schema::{Datum, Type};

/// The conversions of `strftime` that give a year.
const YEARS: [&str; 8] = ["%Y", "%y", "%G", "%F", "%D", "%c", "%s", "%+"];

/// The type in which PostgreSQL's function takes an argument.
fn parameter_type(name: &str, place: usize, given: &Type) -> Type {
    match (name, place, given) {
        ("acos" | "asin" | "exp" | "ln" | "log" | "log10" | "pow" | "power", ..) => Type::Double,
        ("date_part" | "extract" | "timezone", 1, _) if is_textual(given) => Type::Timestamp,
        ("generate_series", ..) if is_textual(given) || *given == Type::Bigint => Type::Bigint,
        ("max" | "min", ..) => given.clone(),
        ("pg_size_pretty", ..) => Type::Bigint,
        ("ntile", _, Type::Bigint) | (_, 1.., Type::Bigint) => Type::Integer,
        (.., Type::Json | Type::Jsonb | Type::Uuid | Type::Unknown) => Type::Text,
        _ => vectors::as_array(given),
    }
}

impl Binder<'_> {
    /// Whether a call has arguments that only DataFusion's function of that name understands.
    pub(super) fn means_datafusion(&self, name: &str, values: &[Typed]) -> bool {
        match (name, values) {
            ("mod", [left, right]) if self.is_stored || self.env.parameters.has_floats() => {
                left.is_float() || right.is_float()
            }
            _ if !self.is_stored => false,
            // As a template of PostgreSQL, `%Y-%m-%d` would give the first of January.
            ("to_date" | "to_timestamp", [_, format]) => {
                matches!(format.value(), Some(Datum::Text(text)) if YEARS.iter().any(|year| text.contains(year)))
            }
            ("date_bin", [stride, _, _]) if stride.value().is_some() => {
                let stride = self.as_stored(stride.clone(), &Type::Interval).map(|stride| stride.expr);
                matches!(stride, Ok(Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(it)), _)) if it.months > 0)
            }
            _ => false,
        }
    }

    /// `unnest` gives the lists of a list of lists, and the elements of an array of any dimensions.
    pub(super) fn unnest_call(&self, array: Typed) -> Result<Bound> {
        match array.kind.clone() {
            Type::Array(list)
                if matches!(*list, Type::Array(_))
                    && (self.is_inherited || self.typer.lists.are_source_of(&array)) =>
            {
                let function = &constructs::UNNEST_LISTS;
                Ok(Bound { function, arguments: vec![array], result: *list, gives_numbers: false })
            }
            _ => self.typer.bind("unnest", vec![array], &[]),
        }
    }

    /// Converts the arguments of a listed function, if only that makes the call valid.
    pub(super) fn arguments_with_fallback(&self, name: &str, values: Vec<Typed>) -> Vec<Typed> {
        let fits = |values: &Vec<Typed>| self.typer.bind(name, values.clone(), &[]).is_ok();
        if !self.is_stored || overloads(name).is_empty() || fits(&values) {
            return values;
        }
        let start = (name == "generate_series" && values.len() == 1).then(|| nodes::integer(0));
        let parameters = self.typer.parameters.borrow().clone();
        let wanted = |place, given: &Type| match (name, given) {
            ("quote_ident", _) if self.falls_back => Type::Text,
            ("avg" | "sum", Type::Unknown) if self.falls_back => Type::Integer,
            _ => parameter_type(name, place, given),
        };
        let converted = (start.iter().chain(&values).enumerate())
            .map(|(place, value)| self.as_stored(value.clone(), &wanted(place, &value.kind)));
        converted.collect::<Result<_>>().ok().filter(fits).unwrap_or_else(|| {
            // The casts may have decided the types of parameters.
            self.typer.parameters.replace(parameters);
            values
        })
    }
}
