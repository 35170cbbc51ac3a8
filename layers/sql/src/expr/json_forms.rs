//! Results as gRPC, HTTP and `ebla sql` have them.
//!
//! A decimal is a string in JSON. But functions such as `sqrt` and `extract` gave numbers in release 0.3.0, and are
//! `numeric` in PostgreSQL. Their results have the type modifier `NUMBER`, and so does what is computed from them.
//! Like any modifier, it passes through subqueries and views, and a cast removes it.
//! A `regtype` that was looked up by its name has it too, and is shown as an OID.

use super::typed::Typed;
use ebla_pgtypes::Context;
use ebla_pgtypes::containers::{dimension_count, with_dimensions};
use ebla_pgtypes::objects::vectors;
use ebla_pgtypes::types::{array_of, base};
use ebla_schema::{Column, Datum, Type};

/// To PostgreSQL's drivers, this modifier means none.
pub(crate) const NUMBER: i32 = -1;

/// Their results are numbers for all arguments.
const NUMBER_FUNCTIONS: [&str; 18] = [
    "^",
    "exp",
    "extract",
    "factorial",
    "ln",
    "log",
    "log10",
    "pow",
    "power",
    "sign",
    "sqrt",
    "stddev",
    "stddev_pop",
    "stddev_samp",
    "to_regtype",
    "var_pop",
    "var_samp",
    "variance",
];

fn is_decimal(kind: &Type) -> bool {
    base(kind.element()) == Type::Numeric
}

pub(crate) fn is_number(value: &Typed) -> bool {
    value.modifier == Some(NUMBER) && is_decimal(&value.kind)
}

fn is_string(value: &Typed) -> bool {
    is_decimal(&value.kind) && !is_number(value)
}

/// Whether a call gives numbers. Its arguments are not converted yet.
pub(crate) fn gives_numbers(name: &str, arguments: &[Typed]) -> bool {
    NUMBER_FUNCTIONS.contains(&name)
        || arguments.iter().any(is_number)
        || matches!(name, "round" | "trunc") && !arguments.iter().any(is_string)
}

/// Whether the alternatives of a construct such as `CASE` are numbers.
pub(crate) fn are_numbers(values: &[Typed]) -> bool {
    values.iter().any(is_number) && !values.iter().any(is_string)
}

impl Typed {
    pub(crate) fn number_if(self, is_number: bool) -> Self {
        let has_two_forms = is_decimal(&self.kind) || self.kind == Type::Regtype;
        if is_number && has_two_forms { Self { modifier: Some(NUMBER), ..self } } else { self }
    }
}

/// A type or a function is shown by its name, and a vector as an array. A `regclass` stays a number.
fn shown_as(kind: &Type) -> Option<Type> {
    match kind {
        Type::Regtype | Type::Regproc | Type::OidAlias(_) => Some(Type::Text),
        Type::Int2vector | Type::Oidvector => Some(vectors::as_array(kind)),
        Type::Array(element) => shown_as(element).map(array_of),
        Type::Record(fields) => Some(shown_record(fields)),
        _ => None,
    }
}

/// The fields of a row constructor are `f1`, `f2` and so on in SQL, and `c0`, `c1` and so on here.
fn shown_record(fields: &[Column]) -> Type {
    let is_anonymous = (1..).zip(fields).all(|(number, field)| field.name == format!("f{number}"));
    let shown = fields.iter().enumerate().map(|(place, field)| {
        let name = if is_anonymous { format!("c{place}") } else { field.name.clone() };
        Column::new(name, shown_as(&field.kind).unwrap_or_else(|| field.kind.clone()))
    });
    Type::Record(Box::new(shown.collect()))
}

/// The name of a column's type. Clients decode values by it, so all integers, floats and JSON have their basic names,
/// and an enum is `enum`: its own name could be `json_kind`.
#[must_use]
pub fn type_name(column: &Column) -> String {
    let (kind, dimensions) = (column.kind.element(), dimension_count(&column.kind));
    let basic = shown_as(&column.kind).as_ref().unwrap_or(&column.kind).basic();
    match (column.modifier, kind) {
        (Some(NUMBER), _) if column.kind == Type::Regtype => Type::Integer.name(),
        (Some(NUMBER), _) => with_dimensions(Type::Double, dimensions).name(),
        (_, Type::Enum(_)) => format!("enum{}", "[]".repeat(dimensions)),
        (_, Type::Unknown | Type::Jsonpath) => basic.name(),
        _ if *basic.element() == Type::Text => column.kind.name(),
        _ => basic.name(),
    }
}

/// The text of a value that is not NULL.
#[must_use]
pub fn text(value: &Datum<'_>, column: &Column, context: &Context) -> String {
    match column.modifier {
        Some(NUMBER) => number_json(value).trim_matches('"').to_owned(),
        _ if let Some(kind) = shown_as(&column.kind)
            && let Ok(shown) = ebla_pgtypes::cast(value, &column.kind, &kind, context) =>
        {
            shown.text(&kind).into_owned()
        }
        _ => value.text(&column.kind).into_owned(),
    }
}

/// Keeps all significant digits. NaN and the infinities are strings, as those of a double are.
fn number_json(value: &Datum<'_>) -> String {
    if let Datum::List(items) = value {
        return format!("[{}]", items.iter().map(number_json).collect::<Vec<_>>().join(","));
    }
    match value.text(&Type::Numeric) {
        text if text.contains('.') => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        text if text.ends_with(|c: char| c.is_ascii_digit()) => text.into_owned(),
        _ => value.json(&Type::Numeric),
    }
}
