//! Which casts exist and where they apply, as in `pg_cast`. The families of types convert the values.

use crate::containers::{dimension_count, map_elements, with_dimensions};
use crate::types::{Family, array_of, base, category, family, is_preferred, sql_name};
use crate::{
    Context, Error, Result, Value, containers, input, json, numbers, objects, output, strings, time,
};
use ebla_schema::{Column, Datum, Type};

/// Where a cast applies. Each case permits the casts of the earlier ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Coercion {
    /// In any expression.
    Implicit,
    /// To the type of a column.
    Assignment,
    /// With `CAST`.
    Explicit,
}

/// A number converts implicitly to the types of a higher rank.
fn rank(kind: &Type) -> Option<u8> {
    Some(match kind {
        Type::Smallint => 0,
        Type::Integer => 1,
        Type::Bigint => 2,
        Type::Decimal(..) | Type::Numeric => 3,
        Type::Real => 4,
        Type::Double => 5,
        _ => return None,
    })
}

/// A cast that does not go through text, and the family that computes it.
fn direct(from: &Type, to: &Type) -> Option<(Coercion, Family)> {
    use Coercion::{Assignment, Explicit, Implicit};
    use Type::*;
    use ebla_schema::OidAlias::{Regoper, Regoperator, Regprocedure};
    if let (Some(from), Some(to)) = (rank(from), rank(to)) {
        return Some((if from <= to { Implicit } else { Assignment }, Family::Numbers));
    }
    let is_object = |kind| family(kind) == Family::Objects && category(kind) == 'N';
    Some(match (from, to) {
        (Integer, Boolean | Byte) | (Boolean | Byte, Integer) => (Explicit, Family::Strings),
        (Text | Varchar | Char, Text | Varchar | Char | Name) | (Name | Byte, Text) => {
            (Implicit, Family::Strings)
        }
        (Name | Byte | Boolean | Inet, Text | Varchar | Char) | (Text | Varchar | Char, Byte) => {
            (Assignment, Family::Strings)
        }
        (Date, Timestamp | Timestamptz) | (Timestamp, Timestamptz) | (Time, Interval) => {
            (Implicit, Family::Time)
        }
        (Timestamp | Timestamptz, Date | Time | Timestamp) | (Interval, Time) => (Assignment, Family::Time),
        (Json, Jsonb) | (Jsonb, Json) | (Struct(_), Json | Jsonb) => (Assignment, Family::Json),
        (Map(..), Json) => (Implicit, Family::Json),
        (Map(..), Jsonb) => (Assignment, Family::Json),
        (Jsonb, to) if *to == Boolean || rank(to).is_some() => (Explicit, Family::Json),
        (Smallint | Integer | Bigint | Oid, to) if is_object(to) => (Implicit, Family::Objects),
        (Regproc, OidAlias(Regprocedure))
        | (OidAlias(Regprocedure), Regproc)
        | (OidAlias(Regoper), OidAlias(Regoperator))
        | (OidAlias(Regoperator), OidAlias(Regoper))
        | (Text | Varchar, Regclass) => (Implicit, Family::Objects),
        (from, Oid) if is_object(from) => (Implicit, Family::Objects),
        (from, Integer | Bigint) if is_object(from) => (Assignment, Family::Objects),
        (Int2vector | Oidvector, Array(_)) => {
            (coercion(&objects::vectors::as_array(from), to)?, Family::Objects)
        }
        (Array(from), Array(to)) => (coercion(from.element(), to.element())?, Family::Containers),
        (Json | Jsonb, Struct(_)) => (Assignment, Family::Containers),
        (Record(from), Record(to) | Struct(to)) | (Struct(from), Struct(to)) if from.len() == to.len() => {
            let mut fields = from.iter().zip(to.iter()).map(|(from, to)| coercion(&from.kind, &to.kind));
            (fields.try_fold(Implicit, |strictest, field| Some(field?.max(strictest)))?, Family::Containers)
        }
        _ => return None,
    })
}

/// [`coercion`] for the casts that `pg_cast` lists: those that do not go through text.
#[must_use]
pub fn declared_coercion(from: &Type, to: &Type) -> Option<Coercion> {
    direct(from, to).map(|(coercion, _)| coercion)
}

/// Where a value of one type converts to another. None if it never does.
#[must_use]
pub fn coercion(from: &Type, to: &Type) -> Option<Coercion> {
    if from == to || *from == Type::Unknown {
        return Some(Coercion::Implicit);
    }
    match direct(from, to) {
        Some((coercion, _)) => Some(coercion),
        None if category(to) == 'S' => Some(Coercion::Assignment),
        None => (category(from) == 'S').then_some(Coercion::Explicit),
    }
}

/// Converts a value. The caller has checked with [`coercion`] that the cast exists.
///
/// # Errors
/// PostgreSQL's, for a value that the target type cannot hold.
pub fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    if from == to || value.is_null() {
        return Ok(value.clone().into_owned());
    }
    match direct(from, to).map(|(_, family)| family) {
        Some(Family::Numbers) => numbers::cast(value, from, to, context),
        Some(Family::Time) => time::cast(value, from, to, context),
        Some(Family::Strings) => strings::cast(value, from, to, context),
        Some(Family::Json) => json::cast(value, from, to, context),
        Some(Family::Containers) => containers::cast(value, from, to, context),
        Some(Family::Objects) => objects::cast(value, from, to, context),
        None => input(&output(value, from, context)?, to, context),
    }
}

/// Applies a type modifier, such as the length of `varchar(3)`. Only an explicit cast truncates a string.
///
/// # Errors
/// 22001 or 22003 for a value that does not fit.
pub fn modify(
    value: &Datum<'_>,
    kind: &Type,
    modifier: i32,
    is_explicit: bool,
    context: &Context,
) -> Result<Value> {
    match (value, kind, family(kind)) {
        (Datum::Null, ..) => Ok(Datum::Null),
        (Datum::List(items), Type::Array(element), _) => {
            map_elements(items, context, |item| modify(item, element, modifier, is_explicit, context))
                .map(Datum::List)
        }
        (.., Family::Numbers) => numbers::modify(value, kind, modifier),
        (.., Family::Time) => time::modify(value, kind, modifier),
        (.., Family::Strings) => strings::modify(value, kind, modifier, is_explicit),
        (.., Family::Json | Family::Containers | Family::Objects) => Err(Error::mistyped()),
    }
}

/// Converts a value as its assignment to a column does.
///
/// # Errors
/// Those of [`cast`] and [`modify`].
pub fn assign(value: &Datum<'_>, from: &Type, column: &Column, context: &Context) -> Result<Value> {
    let value = cast(value, from, &column.kind, context)?;
    match column.modifier {
        Some(modifier) => modify(&value, &column.kind, modifier, false, context),
        None => Ok(value),
    }
}

/// The result type of `UNION`, `CASE` and related constructs. It is a `Decimal` only if that keeps every scale.
///
/// # Errors
/// 42804 or 42846 if the types have none in common.
pub fn common_type(types: &[Type], construct: &str) -> Result<Type> {
    let known: Vec<_> = types.iter().filter(|kind| **kind != Type::Unknown).collect();
    let Some(mut chosen) = known.first().copied() else { return Ok(Type::Text) };
    if types.iter().all(|kind| kind == chosen) {
        return Ok(chosen.clone());
    }
    if let Some(record) = common_record(&known, construct) {
        return record;
    }
    let converts = |from, to| coercion(from, to) == Some(Coercion::Implicit);
    let mismatch = |state, a, b| {
        Error::new(
            state,
            format!("{construct} types {} and {} cannot be matched: add a cast", sql_name(a), sql_name(b)),
        )
    };
    for &kind in &known {
        if category(kind) != category(chosen) {
            return Err(mismatch("42804", chosen, kind));
        }
        if !is_preferred(chosen) && converts(chosen, kind) && !converts(kind, chosen) {
            chosen = kind;
        }
    }
    if let Some(other) = known.iter().find(|kind| !converts(kind, chosen)) {
        return Err(mismatch("42846", chosen, other));
    }
    let widest = types.iter().try_fold(chosen.clone(), |widest, kind| match (widest, kind) {
        (Type::Decimal(most, scale), Type::Decimal(digits, other)) if scale == *other => {
            Some(Type::Decimal(most.max(*digits), scale))
        }
        _ => None,
    });
    let dimensions = types.iter().map(dimension_count).max().unwrap_or(0);
    Ok(widest.unwrap_or_else(|| with_dimensions(base(chosen.element()), dimensions)))
}

/// Records, and arrays of them, are matched field by field.
fn common_record(types: &[&Type], construct: &str) -> Option<Result<Type>> {
    let elements =
        types.iter().map(|kind| if let Type::Array(element) = kind { Some(&**element) } else { None });
    if let Some(elements) = elements.collect::<Option<Vec<_>>>() {
        return Some(common_record(&elements, construct)?.map(array_of));
    }
    let records = types.iter().map(|kind| if let Type::Record(fields) = kind { Some(fields) } else { None });
    let records: Vec<_> = records.collect::<Option<_>>()?;
    let first = records.first().filter(|first| records.iter().all(|fields| fields.len() == first.len()))?;
    let fields = first.iter().enumerate().map(|(index, field)| {
        let types: Vec<_> = records.iter().map(|fields| fields[index].kind.clone()).collect();
        let differing = |_| Error::unsupported(format!("{construct} of rows whose fields differ in type"));
        Ok(Column::new(&field.name, common_type(&types, construct).map_err(differing)?))
    });
    Some(fields.collect::<Result<_>>().map(|fields| Type::Record(Box::new(fields))))
}
