//! Input, output and casts of `oid` and its alias types.

use super::names::{self, Namespace};
use super::types::COLLATIONS;
use super::{ROLE, refuse_built_in, routines, types, vectors};
use crate::strings::quote_ident;
use crate::types::TYPES;
use crate::{Call, Context, Error, Function, Result, Value, numbers};
use ebla_schema::{Datum, OidAlias, Type};
use std::borrow::Cow;
use std::num::IntErrorKind;

/// How an alias type writes the OID 0.
pub(super) const NO_OBJECT: &str = "-";

pub(super) fn functions() -> Vec<Function> {
    let aliases = TYPES.iter().map(|entry| entry.name).filter(|name| name.starts_with("reg"));
    aliases.map(|kind| Function::scalar(&format!("to_{kind}(text) {kind}"), find_or_null)).collect()
}

fn find_or_null(call: &Call<'_>) -> Result<Value> {
    match find(call.text(0)?, call.result, call.context) {
        // The type of a parameter must exist.
        Err(error @ Error { state: "42704", .. }) if routines::names_types(call.result) => Err(error),
        Err(Error { state: "3F000" | "42P01" | "42704" | "42725" | "42883", .. }) => Ok(Datum::Null),
        oid => Ok(Datum::Integer(oid?.into())),
    }
}

/// The OID of the object that has this name.
pub(super) fn find(name: &str, kind: &Type, context: &Context) -> Result<u32> {
    match kind {
        Type::Regclass => Ok(context.catalog.loaded()?.find(name, context)?.oid),
        Type::Regtype => types::find(name, context),
        Type::OidAlias(OidAlias::Regrole) => match &names::parts(name)?[..] {
            [role] if role == context.login().user => Ok(ROLE),
            [role] => Err(Error::new("42704", format!("role {role:?} does not exist: use current_user"))),
            _ => Err(names::invalid()),
        },
        Type::OidAlias(OidAlias::Regcollation) => {
            let (schema, name) = names::qualified(name, context)?;
            let found =
                COLLATIONS.iter().find(|it| it.1 == name && schema.is_none_or(|it| it == Namespace::CATALOG));
            let missing =
                || Error::new("42704", format!("collation {name:?} does not exist: see pg_collation"));
            found.map(|it| it.0).ok_or_else(missing)
        }
        Type::Regproc | Type::OidAlias(_) => routines::find(name, kind, context),
        _ => match &names::parts(name)?[..] {
            [schema] => Ok(Namespace::named(schema, context)?.oid),
            _ => Err(names::invalid()),
        },
    }
}

fn out_of_range() -> Error {
    Error::new("22003", format!("OID out of range: give 0 to {}", u32::MAX))
}

/// A negative `integer` stands for the OID that has the same bits.
fn wrapped(number: i64) -> Result<u32> {
    i32::try_from(number).map(i32::cast_unsigned).or(number.try_into()).map_err(|_| out_of_range())
}

fn parse(text: &str) -> Result<u32> {
    wrapped(text.trim_ascii().parse::<i64>().map_err(|error| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => out_of_range(),
        _ => Error::syntax("22P02", text, &Type::Oid, "a whole number"),
    })?)
}

pub(crate) fn input(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    if let Some(element) = vectors::element(kind) {
        return vectors::input(text, &element, context);
    }
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let oid = match text {
        _ if is_number || *kind == Type::Oid => parse(text)?,
        NO_OBJECT if !routines::names_operators(kind) => 0,
        name => find(name, kind, context)?,
    };
    Ok(Datum::Integer(oid.into()))
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    let oid = match value {
        Datum::Integer(oid) if *kind != Type::Oid => wrapped(*oid)?,
        _ => return Ok(value.text(kind)),
    };
    let name = match kind {
        _ if oid == 0 => Some(if routines::names_operators(kind) { "0" } else { NO_OBJECT }.to_owned()),
        Type::Regclass => context.catalog.loaded()?.name(oid, context),
        Type::Regtype => types::look_up(oid, context)?.map(|row| row.shown(context)),
        Type::OidAlias(OidAlias::Regrole) => (oid == ROLE).then(|| quote_ident(context.login().user).into()),
        Type::OidAlias(OidAlias::Regcollation) => {
            COLLATIONS.iter().find(|it| it.0 == oid).map(|it| quote_ident(it.1).into())
        }
        Type::Regproc | Type::OidAlias(_) => routines::name(oid, kind),
        _ => Namespace::of_oid(oid, context).map(|schema| quote_ident(&schema.name).into_owned()),
    };
    name.map_or_else(|| refuse_built_in(oid).map(|()| oid.to_string()), Ok).map(Cow::Owned)
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    let oid = match (value, from) {
        (Datum::Text(vector), Type::Int2vector | Type::Oidvector) => {
            return crate::cast(&vectors::array(vector), &vectors::as_array(from), to, context);
        }
        (Datum::Text(name), _) => find(name, to, context)?,
        (Datum::Integer(..0), Type::Bigint) => return Err(out_of_range()),
        (Datum::Integer(number), _) => wrapped(*number)?,
        _ => return Err(Error::mistyped()),
    };
    Ok(Datum::Integer(if *to == Type::Integer { oid.cast_signed().into() } else { oid.into() }))
}

pub(crate) fn sort_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    match value {
        Datum::Text(vector) => crate::sort_key(&vectors::array(vector), &vectors::as_array(kind), key),
        oid => numbers::sort_key(oid, &Type::Bigint, key),
    }
}
