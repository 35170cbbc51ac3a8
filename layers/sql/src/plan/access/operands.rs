//! Finds the column within a sort key, a cast or `date_trunc`, and turns a bound of the result into bounds of the column.

use super::conditions::Comparison;
use crate::expr::arrays::kind_of;
use crate::expr::typed::routine::{Action, Routine};
use datafusion::logical_expr::{Expr, Operator};
use ebla_pgtypes::time::{DAY, HOUR, MINUTE, SECOND};
use ebla_pgtypes::{Context, Value, cast};
use ebla_schema::{Column, Datum, Type};

/// No time zone has moved its clocks further at once.
const CLOCK_CHANGE_MAX_US: i64 = DAY;

/// The units of `date_trunc`, with their greatest lengths.
const UNITS_US: [(&str, i64); 8] = [
    ("second", SECOND),
    ("minute", MINUTE),
    ("hour", HOUR),
    ("day", DAY),
    ("week", 7 * DAY),
    ("month", 31 * DAY),
    ("quarter", 92 * DAY),
    ("year", 366 * DAY),
];

/// Comparisons that all hold. None if nothing is known.
type Implied<'a> = Option<Vec<Comparison<'a>>>;

/// The name of the column whose keys and index entries have the order of an expression.
pub(crate) fn sorted_column(expr: &Expr) -> Option<&str> {
    use Type::{Char, Double, Inet, Interval, Numeric, Real};
    let keeps_order = |types: &[Type]| matches!(types, [Real | Double | Numeric | Char | Interval | Inet]);
    let column = match Routine::of(expr) {
        Some((Routine { action: Action::Key, types, .. }, [value])) if keeps_order(types) => value,
        _ => expr,
    };
    Some(&column.try_as_col()?.name)
}

/// What `operand op value` says about one of the columns.
pub(super) fn compared<'a>(
    operand: &Expr,
    op: Operator,
    value: Value,
    columns: &[&'a Column],
) -> Implied<'a> {
    let column = |expr: &Expr| {
        let name = &expr.try_as_col()?.name;
        columns.iter().copied().find(|column| column.name == *name)
    };
    let (routine, arguments) = match operand {
        Expr::Column(_) => return Some(vec![Comparison { column: &column(operand)?.name, op, value }]),
        _ if value.is_null() => return None,
        Expr::Cast(cast) => {
            let from = match &*cast.expr {
                Expr::Cast(inner) => kind_of(inner.field.data_type()),
                other => column(other)?.kind.clone(),
            };
            let to = kind_of(cast.field.data_type());
            return converted(&cast.expr, (&from, &to, &Context::default()), op, &value, columns);
        }
        _ => Routine::of(operand)?,
    };
    match (routine.action, arguments, &routine.types[..]) {
        // A materialized view may store them as text.
        (_, [inner], [kind @ (Type::Numeric | Type::Char | Type::Inet)])
            if column(inner).is_some_and(|it| it.kind != *kind) =>
        {
            None
        }
        (Action::Key, [inner], [kind]) => compared(inner, op, of_key(value, kind)?, columns),
        (Action::Cast, [inner], [from]) => {
            converted(inner, (from, &routine.result, &routine.context), op, &value, columns)
        }
        (Action::Call(function), [unit, inner], [_, kind]) if function.signature.name == "date_trunc" => {
            let unit = unit.as_literal()?.try_as_str()??;
            let (_, length_us) = UNITS_US.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
            near(inner, (kind, kind, &routine.context), op, (&value, length_us), columns)
        }
        _ => None,
    }
}

/// A value that has this sort key.
fn of_key(key: Value, kind: &Type) -> Option<Value> {
    match (&key, kind) {
        (Datum::Double(_), _) => Some(key),
        (Datum::Bytes(bytes), Type::Numeric | Type::Interval | Type::Inet) => {
            Some(Datum::from_ordered(&[&[1], &bytes[..]].concat(), kind)).filter(|value| !value.is_null())
        }
        (Datum::Bytes(bytes), Type::Char) => {
            let text = bytes.strip_suffix(&[0, 0]).filter(|text| !text.contains(&0))?;
            Some(Datum::Text(String::from_utf8(text.to_vec()).ok()?.into()))
        }
        _ => None,
    }
}

/// The type of an operand, the type in which it is compared, and the settings of that cast.
type Conversion<'c> = (&'c Type, &'c Type, &'c Context);

/// Like [`compared`], for a cast of the operand.
///
/// If the opposite cast keeps the order and restores every operand, it can be applied to both sides.
/// It may round or clamp the value, so the new bound is inclusive.
pub(super) fn converted<'a>(
    operand: &Expr,
    conversion @ (from, to, context): Conversion<'_>,
    op: Operator,
    value: &Value,
    columns: &[&'a Column],
) -> Implied<'a> {
    let is_time = |kind: &Type| matches!(kind, Type::Date | Type::Timestamp | Type::Timestamptz);
    if is_time(from) && is_time(to) {
        return near(operand, conversion, op, (value, if *to == Type::Date { DAY } else { 1 }), columns);
    }
    let restores = match (from, to, value) {
        (Type::Char, Type::Text | Type::Varchar, Datum::Text(text)) => !text.ends_with(' '),
        (_, Type::Double, Datum::Double(number)) => {
            number.abs() < 10_f64.powi(f64::DIGITS.cast_signed() - 1 - i32::from(scale(from)?))
        }
        (_, Type::Numeric, _) => scale(from).is_some(),
        _ => scale(from)? <= scale(to)?,
    };
    let op = match op {
        Operator::Lt => Operator::LtEq,
        Operator::Gt => Operator::GtEq,
        other => other,
    };
    compared(operand, op, restores.then(|| cast(&clamped(value, from), to, from, context))?.ok()?, columns)
}

/// Brings an integer into the range of a narrower type.
fn clamped(value: &Value, kind: &Type) -> Value {
    let (number, most) = match (value, kind) {
        (&Datum::Integer(number), Type::Smallint) => (number, i64::from(i16::MAX)),
        (&Datum::Integer(number), Type::Integer) => (number, i64::from(i32::MAX)),
        _ => return value.clone(),
    };
    Datum::Integer(number.clamp(-most - 1, most))
}

/// The digits after the point, if all values of a type have the same.
fn scale(kind: &Type) -> Option<u8> {
    match kind {
        Type::Smallint | Type::Integer | Type::Bigint => Some(0),
        Type::Decimal(_, scale) => Some(*scale),
        _ => None,
    }
}

/// Like [`converted`], for a time that is rounded down by less than `length_us`.
fn near<'a>(
    operand: &Expr,
    (from, to, context): Conversion<'_>,
    op: Operator,
    (value, length_us): (&Value, i64),
    columns: &[&'a Column],
) -> Implied<'a> {
    let may_jump = [from, to].contains(&&Type::Timestamptz) && !context.style.time.has_fixed_offset();
    let margin_us = if may_jump { CLOCK_CHANGE_MAX_US } else { 0 };
    let start = if from == to { value.clone() } else { cast(value, to, from, context).ok()? };
    let bound = |op, by_us: i64| {
        let moved = match start {
            Datum::Timestamp(us) => Datum::Timestamp(us.checked_add(by_us)?),
            Datum::Date(days) => Datum::Date(days.checked_add((by_us / DAY).try_into().ok()?)?),
            _ => return None,
        };
        compared(operand, op, moved, columns)
    };
    let lower = || bound(Operator::GtEq, -margin_us);
    let upper = || bound(Operator::LtEq, length_us - 1 + margin_us);
    match op {
        Operator::Gt | Operator::GtEq => lower(),
        Operator::Lt | Operator::LtEq => upper(),
        Operator::Eq => Some([lower()?, upper()?].concat()),
        _ => None,
    }
}
