//! The names of types, and their modifiers as PostgreSQL's `atttypmod` encodes them.

use super::names::{is_of_users, shown};
use super::{parts, table_name};
use crate::error::{Failure, Result, bad_query, unsupported};
use datafusion::sql::sqlparser::ast::ArrayElemTypeDef::{Qualified, SquareBracket};
use datafusion::sql::sqlparser::ast::{
    CharacterLength, DataType, ExactNumberInfo, Expr, Ident, IntervalFields, ObjectName, TimezoneInfo,
    TypedString,
};
use ebla_kernel::meta::{local_name, name_beside};
use ebla_pgtypes::types::{array_of, named, sql_name};
use ebla_schema::{Enum, Type};

/// PostgreSQL's types that Ebla lacks.
const LACKING: &str = "aclitem bigserial bit box cid cidr circle cstring datemultirange daterange \
    int4multirange int4range int8multirange int8range line lseg macaddr macaddr8 money nummultirange numrange \
    path pg_lsn pg_node_tree pg_snapshot point polygon record refcursor regconfig regdictionary \
    serial serial2 serial4 serial8 smallserial tid timetz tsmultirange tsquery \
    tsrange tstzmultirange tstzrange tsvector txid_snapshot varbit void xid xid8 xml";

type Modified = (Type, Option<i32>);

/// The type that a name stands for, and its modifier. A `Decimal` has its digits in the type.
pub(crate) fn type_of(data_type: &DataType) -> Result<Modified> {
    use DataType as Name;
    use TimezoneInfo::{Tz, WithTimeZone};
    let precision = |digits: &Option<u64>| Vec::from_iter(digits.map(signed));
    let (kind, arguments) = match data_type {
        Name::Bool | Name::Boolean => (Type::Boolean, vec![]),
        Name::SmallInt(digits) | Name::Int2(digits) => (Type::Smallint, precision(digits)),
        Name::Int(digits) | Name::Integer(digits) | Name::Int4(digits) => (Type::Integer, precision(digits)),
        Name::BigInt(digits) | Name::Int8(digits) => (Type::Bigint, precision(digits)),
        Name::Real | Name::Float4 => (Type::Real, vec![]),
        Name::DoublePrecision | Name::Float8 => (Type::Double, vec![]),
        Name::Float(ExactNumberInfo::Precision(bits)) => (float(*bits)?, vec![]),
        Name::Float(digits) | Name::Double(digits) => (Type::Double, exact(digits)),
        Name::Numeric(digits) | Name::Decimal(digits) | Name::Dec(digits) => (Type::Numeric, exact(digits)),
        Name::Text | Name::String(None) => (Type::Text, vec![]),
        Name::String(limit) => (Type::Varchar, precision(limit)),
        Name::Varchar(limit) | Name::CharacterVarying(limit) | Name::CharVarying(limit) => {
            (Type::Varchar, limit.iter().map(length).collect::<Result<_>>()?)
        }
        Name::Char(limit) | Name::Character(limit) => {
            (Type::Char, vec![limit.as_ref().map_or(Ok(1), length)?])
        }
        Name::Uuid => (Type::Uuid, vec![]),
        Name::Bytea => (Type::Bytea, vec![]),
        Name::JSON => (Type::Json, vec![]),
        Name::JSONB => (Type::Jsonb, vec![]),
        Name::Regclass => (Type::Regclass, vec![]),
        Name::Date => (Type::Date, vec![]),
        Name::Time(_, Tz | WithTimeZone)
        | Name::Bit(_)
        | Name::BitVarying(_)
        | Name::VarBit(_)
        | Name::GeometricType(_) => return Err(unsupported(format!("the type {data_type}"))),
        Name::TsVector | Name::TsQuery => return Err(unsupported(super::TEXT_SEARCH)),
        Name::Time(digits, _) => (Type::Time, precision(digits)),
        Name::Timestamp(digits, Tz | WithTimeZone) => (Type::Timestamptz, precision(digits)),
        Name::Timestamp(digits, _) => (Type::Timestamp, precision(digits)),
        Name::Interval { fields: None, precision: digits } => (Type::Interval, precision(digits)),
        Name::Interval { fields: Some(fields), precision } => return interval(fields, *precision),
        Name::Array(SquareBracket(element, _) | Qualified(element, _)) => {
            // Dimensions are no part of an array's type.
            let (kind, modifier) = type_of(element)?;
            return Ok((if let Type::Array(_) = kind { kind } else { array_of(kind) }, modifier));
        }
        Name::Custom(name, arguments) => {
            return custom(name, arguments)?.ok_or_else(|| no_type(parts(name).join(".")));
        }
        _ => return Err(no_type(data_type)),
    };
    modified(kind, &arguments)
}

/// As [`type_of`], with the enums that a function finds by name.
pub(crate) fn type_among(data_type: &DataType, find: impl Fn(&str) -> Option<Enum>) -> Result<Modified> {
    type_of(data_type).or_else(|failure| {
        let Some(name) = user_type(data_type) else { return Err(failure) };
        let element = || find(&name_beside(&name, local_name(&name).strip_prefix('_')?));
        let own = find(&name).map(|found| (found, matches!(data_type, DataType::Array(_))));
        let (found, is_array) = own.or_else(|| Some((element()?, true))).ok_or(failure)?;
        Ok((if is_array { array_of(Type::Enum(found)) } else { Type::Enum(found) }, None))
    })
}

/// The enum or the table that a name may stand for, also as the element of an array.
pub(crate) fn user_type(data_type: &DataType) -> Option<String> {
    match data_type {
        DataType::Array(SquareBracket(element, _) | Qualified(element, _)) => user_type(element),
        DataType::Custom(name, arguments)
            if arguments.is_empty() && matches!(custom(name, &[]), Ok(None)) =>
        {
            table_name(name).ok()
        }
        _ => None,
    }
}

/// The type of a cast, or of a literal such as `date '2003-02-01'`.
pub(crate) fn cast_type(expr: &Expr) -> Option<&DataType> {
    match expr {
        Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => Some(data_type),
        _ => None,
    }
}

/// Replaces the [`user_type`] of a cast or a literal by SQL text, for printing. Tells whether it has one.
pub(crate) fn rename_type(expr: &mut Expr, text: impl Fn(&str) -> String) -> bool {
    let (Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })) = expr else {
        return false;
    };
    let Some(name) = user_type(data_type) else { return false };
    let brackets = if let DataType::Array(_) = data_type { "[]" } else { "" };
    *data_type = DataType::Custom(vec![Ident::new(text(&name) + brackets)].into(), Vec::new());
    true
}

/// Whether only PostgreSQL has a type of this name.
pub(crate) fn is_lacking_type(name: &str) -> bool {
    LACKING.split(' ').any(|it| it == name)
}

pub(crate) fn no_type(name: impl std::fmt::Display) -> Failure {
    bad_query(
        "42704",
        format!("type \"{}\" does not exist: see the types in docs/sql.md", shown(&name.to_string())),
    )
}

fn signed(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

fn exact(digits: &ExactNumberInfo) -> Vec<i64> {
    match *digits {
        ExactNumberInfo::None => vec![],
        ExactNumberInfo::Precision(digits) => vec![signed(digits)],
        ExactNumberInfo::PrecisionAndScale(digits, scale) => vec![signed(digits), scale],
    }
}

fn length(length: &CharacterLength) -> Result<i64> {
    match length {
        CharacterLength::IntegerLength { length, unit: None } => Ok(signed(*length)),
        _ => Err(bad_query("42601", format!("syntax error at {length}: give the length as a number"))),
    }
}

fn float(bits: u64) -> Result<Type> {
    match u32::try_from(bits) {
        Ok(1..=f32::MANTISSA_DIGITS) => Ok(Type::Real),
        Ok(1..=f64::MANTISSA_DIGITS) => Ok(Type::Double),
        _ => Err(bad_query("22023", "the precision of type float is out of range: give 1 to 53 bits")),
    }
}

fn interval(fields: &IntervalFields, precision: Option<u64>) -> Result<Modified> {
    let words = fields.to_string().to_ascii_lowercase();
    let (first, last) = words.split_once(" to ").unwrap_or((words.as_str(), words.as_str()));
    let modifier = Type::interval_modifier(first, last, precision.map(signed));
    Ok((Type::Interval, Some(modifier.map_err(|why| bad_query("42601", why))?)))
}

/// A name that is quoted, qualified, or no keyword of the parser. None if no built-in type has it.
fn custom(path: &ObjectName, arguments: &[String]) -> Result<Option<Modified>> {
    let parts = parts(path);
    let name = match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        // The parser takes the names and types of simple fields for modifiers.
        ["struct"] => return Err(unsupported("a struct type outside of `ebla schema set`")),
        ["nchar"] if arguments.is_empty() => return modified(Type::Char, &[1]).map(Some),
        ["nchar"] => "bpchar",
        // These domains stand for their base types.
        ["information_schema", "sql_identifier"] => "name",
        ["information_schema", "character_data" | "yes_or_no"] => "varchar",
        ["information_schema", "cardinal_number"] => "int4",
        [name] | ["pg_catalog", name] => name,
        [schema, _] | [_, schema, _] if is_of_users(schema) => return Ok(None),
        _ => return Err(unsupported(format!("the type {path}"))),
    };
    let element = name.strip_prefix('_').unwrap_or(name);
    let kind = match named(element) {
        Some(kind) if !matches!(kind, Type::Array(_)) => kind,
        _ if ["regconfig", "regdictionary", "tsquery", "tsvector"].contains(&element) => {
            return Err(unsupported(super::TEXT_SEARCH));
        }
        _ if is_lacking_type(element) => return Err(unsupported(format!("the type {name}"))),
        _ => return Ok(None),
    };
    let numbers = arguments.iter().map(|text| text.parse()).collect::<Result<Vec<_>, _>>();
    let numbers = numbers.map_err(|_| bad_query("22P02", "a type modifier is no integer: give digits"))?;
    let (kind, modifier) = modified(kind, &numbers)?;
    Ok(Some((if element == name { kind } else { array_of(kind) }, modifier)))
}

fn modified(kind: Type, arguments: &[i64]) -> Result<Modified> {
    match kind.with_arguments(arguments) {
        Some(modified) => modified.map_err(|why| bad_query("22023", why)),
        None => Err(bad_query("42601", format!("type {} has no modifier: remove it", sql_name(&kind)))),
    }
}
