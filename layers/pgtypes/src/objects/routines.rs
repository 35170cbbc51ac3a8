//! What `pg_proc` and `pg_operator` show of the list of functions.

use super::names::{self, Namespace};
use super::types::{self, TypeRow};
use super::{text, visible_if};
use crate::strings::{quote_ident, quote_literal};
use crate::types::sql_name;
use crate::{Body, Call, Error, Function, Pattern, Result, Value, overloads};
use ebla_schema::{Datum, Type};
use std::sync::LazyLock;

/// From here on, PostgreSQL's OIDs also differ between releases.
const FIRST_OID: u32 = 10_000;

/// A function or an operator that can be called.
#[derive(Debug)]
#[non_exhaustive]
pub struct Routine {
    /// Its OID, which follows from its place in the list.
    pub oid: u32,
    /// Its entry in the list.
    pub function: &'static Function,
    /// The types of its parameters. A variadic one has the array type, unless it is `"any"`.
    pub parameters: Vec<&'static TypeRow>,
    /// The OID of the type of its variadic arguments, or 0.
    pub variadic: u32,
    /// The type of its result.
    pub result: &'static TypeRow,
}

static ROUTINES: LazyLock<Vec<Routine>> = LazyLock::new(|| {
    let callable = crate::functions().iter().filter(|function| !matches!(function.body, Body::Refused));
    (FIRST_OID..).zip(callable).filter_map(|(oid, function)| Routine::new(oid, function)).collect()
});

impl Routine {
    fn new(oid: u32, function: &'static Function) -> Option<Self> {
        let signature = &function.signature;
        let parameters = signature.parameters.iter().map(|parameter| types::of_pattern(&parameter.pattern));
        let (mut parameters, mut variadic) = (parameters.collect::<Option<Vec<_>>>()?, 0);
        if let Some(last) = parameters.last_mut().filter(|_| signature.is_variadic) {
            variadic = last.oid;
            *last = types::of_oid(last.array).unwrap_or(*last);
        }
        Some(Self { oid, function, parameters, variadic, result: types::of_pattern(&signature.result)? })
    }

    /// Its parameters as `CREATE FUNCTION` declares them.
    fn arguments(&self, has_defaults: bool) -> String {
        let signature = &self.function.signature;
        let inputs =
            signature.parameters.iter().zip(&self.parameters).zip(1..).map(|((parameter, kind), n)| {
                let mode = if signature.is_variadic && n == self.parameters.len() { "VARIADIC " } else { "" };
                let name = parameter.name.as_ref().map(|name| format!("{} ", quote_ident(name)));
                let default =
                    parameter.default.as_ref().filter(|_| has_defaults).map(|value| match kind.category {
                        'B' | 'N' => format!(" DEFAULT {value}"),
                        _ => format!(" DEFAULT {}::{}", quote_literal(value), kind.sql_name),
                    });
                format!("{mode}{}{}{}", name.unwrap_or_default(), kind.sql_name, default.unwrap_or_default())
            });
        let outputs: Vec<_> = match &signature.result {
            Pattern::Exact(Type::Record(fields)) => {
                fields.iter().map(|field| format!("OUT {} {}", field.name, sql_name(&field.kind))).collect()
            }
            _ => signature
                .result_name
                .iter()
                .map(|name| format!("OUT {name} {}", self.result.sql_name))
                .collect(),
        };
        inputs.chain(outputs).collect::<Vec<_>>().join(", ")
    }

    fn returns(&self) -> String {
        let set = if let Body::Set(_) = self.function.body { "SETOF " } else { "" };
        format!("{set}{}", self.result.sql_name)
    }
}

/// All functions and operators that are not refused.
#[must_use]
pub fn all() -> &'static [Routine] {
    &ROUTINES
}

fn of_oid(oid: u32) -> Option<&'static Routine> {
    all().get(all().binary_search_by_key(&oid, |routine| routine.oid).ok()?)
}

/// The OIDs and names that `regproc` knows. Drivers tell arrays by the name of their input function.
fn named() -> impl Iterator<Item = (u32, &'static str)> {
    let functions = all().iter().filter(|routine| !routine.function.signature.is_operator());
    let inputs = types::all().map(|row| row.physical.input).chain([types::ENUM.input]);
    inputs.chain(functions.map(|routine| (routine.oid, routine.function.signature.name.as_str())))
}

pub(super) fn find(source: &str, context: &crate::Context) -> Result<u32> {
    let (None | Some(Namespace::CATALOG), name) = names::qualified(source, context)? else {
        return Err(Error::new("42883", format!("function {source} does not exist: leave out the schema")));
    };
    match named().find(|known| known.1 == name) {
        None => Err(Error::unsupported(format!("the function {name}"))),
        Some(_) if overloads(&name).len() > 1 => {
            Err(Error::new("42725", format!("more than one function is named {name:?}: see pg_proc")))
        }
        Some((oid, _)) => Ok(oid),
    }
}

pub(super) fn name(oid: u32) -> Option<String> {
    let (_, name) = named().find(|known| known.0 == oid)?;
    let schema = if overloads(name).len() > 1 { "pg_catalog." } else { "" };
    Some(format!("{schema}{}", quote_ident(name)))
}

pub(super) fn functions() -> Vec<Function> {
    let is_visible = |call: &Call<'_>| Ok(visible_if(of_oid(call.oid(0)?).is_some()));
    vec![
        Function::scalar("pg_function_is_visible(oid) bool", is_visible),
        Function::scalar("pg_operator_is_visible(oid) bool", is_visible),
        Function::scalar("pg_get_function_result(oid) text", |call| describe(call, Routine::returns)),
        Function::scalar("pg_get_function_arguments(oid) text", |call| {
            describe(call, |it| it.arguments(true))
        }),
        Function::scalar("pg_get_function_identity_arguments(oid) text", |call| {
            describe(call, |it| it.arguments(false))
        }),
    ]
}

fn describe(call: &Call<'_>, part: fn(&Routine) -> String) -> Result<Value> {
    let oid = call.oid(0)?;
    match of_oid(oid) {
        Some(routine) => Ok(text(part(routine))),
        None => super::refuse_built_in(oid).map(|()| Datum::Null),
    }
}
