//! PostgreSQL's operators, casts and functions in terms that the engine has.

use super::parameters::{index, literal};
use super::spellings::with_units;
use super::walk::{visit_expressions, visit_expressions_mut};
use super::{ended, flow, folded, own, rows, string, string_of, type_of, unqualified};
use crate::error::{Result, bad_query, refuse_if, too_complex, unsupported};
use crate::limits::COPIES_MAX;
use crate::settings::Settings;
use crate::text::{elements, without_offset};
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, CastKind, CharacterLength, DataType, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, UnaryOperator, Value,
};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_schema::{Decimal, Type};

/// Functions that are defined in SQL, by their names.
const MACROS: [(&str, &str); 23] = [
    ("now current_timestamp transaction_timestamp statement_timestamp", "now()::timestamptz"),
    ("localtimestamp", "now()::timestamp"),
    ("gen_random_uuid", "uuid()"),
    ("to_jsonb", "to_json($1)"),
    ("jsonb_typeof", "json_typeof($1)"),
    ("jsonb_array_length", "json_array_length($1)"),
    ("ceiling", "ceil($1)"),
    ("sign", "signum($1)"),
    ("cardinality", "cardinality($1)::int"),
    ("array_length array_upper", "nullif(array_length($1, $2)::int, 0::int)"),
    (
        "pg_get_indexdef",
        "(SELECT max(definition) FROM pg_catalog.pg_ebla_object WHERE object = $1 AND part = $2)",
    ),
    ("version", concat!("'PostgreSQL 15.0 (Ebla ", env!("CARGO_PKG_VERSION"), ")'")),
    ("current_database current_catalog current_user session_user user pg_get_userbyid", "'ebla'"),
    ("current_schema", "'public'"),
    ("current_schemas", "CASE WHEN $1 THEN ARRAY['pg_catalog', 'public'] ELSE ARRAY['public'] END"),
    (
        "pg_table_is_visible pg_type_is_visible pg_function_is_visible has_schema_privilege has_database_privilege",
        "true",
    ),
    ("pg_is_in_recovery", "false"),
    (
        "obj_description col_description shobj_description pg_get_expr pg_get_serial_sequence pg_get_partkeydef",
        "NULL::text",
    ),
    ("pg_encoding_to_char", "'UTF8'"),
    (
        "pg_get_constraintdef pg_get_viewdef",
        "(SELECT max(definition) FROM pg_catalog.pg_ebla_object WHERE object = $1)",
    ),
    (
        "pg_table_size pg_relation_size pg_total_relation_size",
        "(SELECT max(bytes) FROM pg_catalog.pg_ebla_object WHERE object = $1)",
    ),
    (
        "to_regclass",
        r#"(SELECT max(oid) FROM pg_catalog.pg_class WHERE relname = btrim(regexp_replace($1, '^"?public"?\.', ''), '"'))"#,
    ),
    ("to_regtype", "(SELECT max(oid) FROM pg_catalog.pg_type WHERE typname = $1)"),
];

pub(super) struct Expressions<'a> {
    pub(super) settings: &'a Settings,
    pub(super) copies: usize,
}

impl Expressions<'_> {
    /// Rewrites one node, whose children are done.
    pub(super) fn rewrite(&mut self, expr: &mut Expr) -> Result<()> {
        *expr = match expr {
            Expr::Function(function) => self.function(function)?,
            Expr::Identifier(name) if name.value.eq_ignore_ascii_case("current_schema") => string("public"),
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr: inner, data_type, .. } => {
                self.cast(take(inner), data_type)?
            }
            Expr::Collate { expr: inner, collation } => {
                refuse_if(
                    !matches!(unqualified(collation).as_str(), "default" | "C" | "POSIX"),
                    "a collation other than \"C\"",
                )?;
                take(inner)
            }
            Expr::AtTimeZone { timestamp, time_zone } => {
                refuse_if(
                    !string_of(time_zone).is_some_and(|zone| zone.eq_ignore_ascii_case("utc")),
                    "a time zone other than UTC",
                )?;
                expand("$1::timestamp", vec![take(timestamp)])?
            }
            Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => Expr::Nested(Box::new(take(inner))),
            Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner }
                if !is_number(inner) && !matches!(**inner, Expr::Interval(_)) =>
            {
                expand("negate($1)", vec![take(inner)])?
            }
            Expr::Interval(interval)
                if interval.leading_field.is_none()
                    && let Some(text) = string_of(&interval.value) =>
            {
                *interval.value = string(with_units(&text));
                return Ok(());
            }
            Expr::TypedString(typed) => self.cast(Expr::Value(typed.value.clone()), &typed.data_type)?,
            Expr::Value(value)
                if let Value::Number(digits, _) = &value.value
                    && (digits.contains(['e', 'E'])
                        || (!digits.contains('.') && digits.parse::<i64>().is_err())) =>
            {
                match Decimal::parse(digits) {
                    Some(_) => literal(Some(digits), &Type::Decimal(38, 0))?,
                    None => literal(Some(digits), &Type::Double)?,
                }
            }
            Expr::CompoundFieldAccess { root, access_chain }
                if let [AccessExpr::Dot(Expr::Identifier(field))] = &access_chain[..] =>
            {
                expand("get_field($1, $2)", vec![take(root), string(folded(field))])?
            }
            Expr::Extract { field, expr: time, .. } => {
                date_part(vec![string(field.to_string().trim_matches('\'')), take(time)])?
            }
            Expr::Substring { substring_from: Some(from), .. } if string_of(from).is_some() => {
                return Err(unsupported("substring with a pattern"));
            }
            // As comparisons, its bounds get the type of the column.
            Expr::Between { expr: column, negated: false, low, high }
                if matches!(**column, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) =>
            {
                expand(
                    "$1 >= $3 AND $2 <= $4",
                    vec![(**column).clone(), take(column), take(low), take(high)],
                )?
            }
            Expr::BinaryOp { left, op, right } if let Expr::Tuple(row) = &**left => {
                self.compare(row, op, right)?
            }
            Expr::InList { expr: left, list, negated } if let Expr::Tuple(row) = &**left => {
                let (op, join) = if *negated {
                    (BinaryOperator::NotEq, BinaryOperator::And)
                } else {
                    (BinaryOperator::Eq, BinaryOperator::Or)
                };
                rows::joined(
                    list.iter().map(|other| self.compare(row, &op, other)).collect::<Result<_>>()?,
                    &join,
                )
            }
            Expr::BinaryOp { left, op, right } => {
                let template = match op {
                    BinaryOperator::Arrow => "json_get($1, $2)",
                    BinaryOperator::LongArrow => "json_get_text($1, $2)",
                    BinaryOperator::PGExp => "finite(power($1::float8, $2::float8))",
                    BinaryOperator::PGCustomBinaryOperator(name)
                        if name.last().is_some_and(|sign| sign == "~") =>
                    {
                        "$1 ~ $2"
                    }
                    _ => return Ok(()),
                };
                expand(template, vec![take(left), take(right)])?
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. }
                if let Some(list) = list_of(right) =>
            {
                within(take(left), list, false)
            }
            Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right }
                if let Some(list) = list_of(right) =>
            {
                within(take(left), list, true)
            }
            _ => return Ok(()),
        };
        Ok(())
    }

    fn function(&mut self, function: &mut Function) -> Result<Expr> {
        let name = unqualified(&function.name);
        let mut function = Function {
            args: std::mem::replace(&mut function.args, FunctionArguments::None),
            ..function.clone()
        };
        let named = |name: &str, function| {
            Expr::Function(Function { name: vec![Ident::new(name)].into(), ..function })
        };
        if let Some((_, template)) =
            MACROS.iter().find(|(names, _)| names.split(' ').any(|known| known == name))
        {
            let whole_index = (name == "pg_get_indexdef").then(|| own("0", Parser::parse_expr));
            return expand(template, arguments(&mut function).map(take).chain(whole_index).collect());
        }
        match name.as_str() {
            "sum" | "avg" => {
                let count = (name == "avg").then(|| named("count", function.clone()));
                count.iter().try_for_each(|count| self.note_copy(count))?;
                for argument in arguments(&mut function) {
                    narrow_literals(argument);
                    *argument = expand("summand($1)", vec![take(argument)])?;
                }
                let template = if count.is_some() { "average(total($1), $2)" } else { "total($1)" };
                expand(template, [named("sum", function)].into_iter().chain(count).collect())
            }
            "string_agg" => expand("$1::text", vec![named(&name, function)]),
            "json_agg" | "jsonb_agg" => expand("to_json($1)", vec![named("array_agg", function)]),
            "json_build_object" | "jsonb_build_object" => {
                expand("to_json($1)", vec![named("named_struct", function)])
            }
            "power" | "pow" | "exp" | "ln" | "log" | "log10" | "asin" | "acos" => {
                arguments(&mut function).try_for_each(|argument| {
                    expand("$1::float8", vec![take(argument)]).map(|double| *argument = double)
                })?;
                expand("finite($1)", vec![named(&name, function)])
            }
            "date_part" => date_part(arguments(&mut function).map(take).collect()),
            "every" => Ok(named("bool_and", function)),
            "variance" => Ok(named("var_samp", function)),
            "current_setting" => {
                let setting = arguments(&mut function).next().and_then(|name| string_of(name));
                Ok(string(
                    self.settings
                        .get(&setting.ok_or_else(|| unsupported("current_setting of a computed name"))?)?,
                ))
            }
            "pg_size_pretty" => {
                expand("($1 + 512) / 1024 || ' kB'", arguments(&mut function).map(take).collect())
            }
            _ => {
                function.name.0.drain(..function.name.0.len() - 1);
                Ok(Expr::Function(function))
            }
        }
    }

    fn cast(&mut self, inner: Expr, data_type: &DataType) -> Result<Expr> {
        let (name, text) = (data_type.to_string().to_lowercase(), string_of(&inner));
        let reg = name.trim_start_matches("pg_catalog.");
        if let Some((_, lookup)) =
            MACROS.iter().find(|(name, _)| name.strip_prefix("to_") == Some(reg) && reg.starts_with("reg"))
            && text.as_ref().is_some_and(|text| text.parse::<u32>().is_err())
        {
            return expand(lookup, vec![inner]);
        }
        let template = match (type_of(data_type).ok().map(|it| it.0), data_type) {
            (Some(Type::Interval), _) if let Some(text) = &text => {
                return expand("$1::interval", vec![string(with_units(text))]);
            }
            (Some(Type::Timestamp), _) if let Some(text) = &text => {
                return expand("$1::timestamp", vec![string(without_offset(text))]);
            }
            (
                _,
                DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. }))
                | DataType::Char(Some(CharacterLength::IntegerLength { length, .. })),
            ) => &format!("left(to_text($1), {length})"),
            _ if reg == "regtype" => return expand("format_type($1, -1)", vec![inner]),
            (Some(kind @ Type::Array(_)), _) if text.is_some() => {
                let mut array = literal(text.as_deref(), &kind)?;
                return ended(visit_expressions_mut(&mut array, |item| flow(self.rewrite(item))))
                    .map(|()| array);
            }
            (Some(Type::Text), _) if text.is_some() => return Ok(inner),
            (Some(Type::Text), _) => "to_text($1)",
            (Some(Type::Integer | Type::Bigint), _) if text.is_none() => "to_bigint($1)",
            (Some(Type::Bytea), _) => "to_bytea($1)",
            (Some(Type::Json), _) => "as_json($1)",
            _ => "$1",
        };
        Ok(Expr::Cast {
            kind: CastKind::Cast,
            expr: Box::new(expand(template, vec![inner])?),
            data_type: data_type.clone(),
            format: None,
        })
    }

    fn compare(&mut self, row: &[Expr], op: &BinaryOperator, other: &Expr) -> Result<Expr> {
        let compared = rows::compare(row, op, other)?;
        self.note_copy(&compared).map(|()| compared)
    }

    fn note_copy(&mut self, tree: &Expr) -> Result<()> {
        ended(visit_expressions(tree, |_| {
            self.copies += 1;
            flow(if self.copies > COPIES_MAX {
                Err(too_complex(format!("{COPIES_MAX} expressions")))
            } else {
                Ok(())
            })
        }))
    }
}

/// A template uses each argument at most once.
pub(super) fn expand(template: &str, mut args: Vec<Expr>) -> Result<Expr> {
    let mut expanded = own(template, Parser::parse_expr);
    ended(visit_expressions_mut(&mut expanded, |expr| {
        let Some(index) = index(expr) else { return flow(Ok(())) };
        flow(
            args.get_mut(index)
                .map(|arg| *expr = take(arg))
                .ok_or_else(|| bad_query("42883", "a function has too few arguments: add them")),
        )
    }))?;
    Ok(expanded)
}

pub(crate) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

/// The engine's parts are integers.
fn date_part(args: Vec<Expr>) -> Result<Expr> {
    let template =
        match args.first().and_then(string_of).unwrap_or_default().to_lowercase().trim_end_matches('s') {
            "second" => "date_part('microsecond', $2)::float8 / 1000000",
            "millisecond" => "date_part('microsecond', $2)::float8 / 1000",
            _ => "date_part($1, $2)::float8",
        };
    expand(template, args)
}

fn is_number(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Number(..)))
}

fn arguments(function: &mut Function) -> impl Iterator<Item = &mut Expr> {
    let list =
        if let FunctionArguments::List(list) = &mut function.args { &mut list.args[..] } else { &mut [] };
    list.iter_mut().filter_map(|arg| {
        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = arg { Some(expr) } else { None }
    })
}

/// The engine's literals are `bigint`, whose sum is a decimal. PostgreSQL's are `integer`, whose sum divides as one.
fn narrow_literals(expr: &mut Expr) {
    match expr {
        Expr::Value(value) if value.to_string().parse::<i32>().is_ok() => {
            *expr = Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(take(expr)),
                data_type: DataType::Int(None),
                format: None,
            };
        }
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => narrow_literals(inner),
        Expr::BinaryOp { left, right, .. } => {
            [left, right].into_iter().for_each(|side| narrow_literals(side))
        }
        Expr::Case { conditions, else_result, .. } => conditions
            .iter_mut()
            .map(|when| &mut when.result)
            .chain(else_result.as_deref_mut())
            .for_each(narrow_literals),
        Expr::Function(function)
            if matches!(unqualified(&function.name).as_str(), "negate" | "coalesce" | "nullif" | "abs") =>
        {
            arguments(function).for_each(narrow_literals)
        }
        _ => {}
    }
}

/// The elements of an array literal. As a list, they can become ranges of keys.
fn list_of(array: &Expr) -> Option<Vec<Expr>> {
    match array {
        Expr::Array(array) => Some(array.elem.clone()),
        _ => Some(
            elements(&string_of(array)?)?
                .into_iter()
                .map(|item| item.map_or(Expr::value(Value::Null), string))
                .collect(),
        ),
    }
}

fn within(expr: Expr, list: Vec<Expr>, negated: bool) -> Expr {
    if list.is_empty() {
        Expr::value(Value::Boolean(negated))
    } else {
        Expr::InList { expr: Box::new(expr), list, negated }
    }
}
