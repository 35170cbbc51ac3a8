//! What `pg_proc` and `pg_operator` show of the list of functions.

use super::names::{self, Namespace};
use super::types::{self, TypeRow};
use super::{generated, text, visible_if};
use crate::strings::{quote_ident, quote_literal};
use crate::types::oid_of;
use crate::{Body, Call, Context, Error, Function, Pattern, Result, Value, Volatility, overloads};
use ebla_schema::{Datum, OidAlias, Type};
use std::sync::LazyLock;

/// From here on, PostgreSQL's OIDs also differ between releases.
const FIRST_OID: u32 = 10_000;

/// The OID of the language of all functions.
pub const INTERNAL: u32 = 12;

/// A function or an operator.
#[derive(Debug)]
#[non_exhaustive]
pub struct Routine {
    /// Its OID. That of a listed function follows from its place in the list.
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

/// A function that a type or an access method names. Ebla describes it, and refuses its calls.
struct Support {
    oid: u32,
    function: Function,
    parameters: Vec<u32>,
    result: u32,
}

static SUPPORT: LazyLock<Vec<Support>> = LazyLock::new(|| {
    generated(include_str!("support.txt"), |[oid, name, parameters, result, volatility, strict]| {
        let parameters: Vec<_> = parameters.split(' ').flat_map(str::parse).collect();
        let mut function = Function::new(
            &format!("{name}({}) any", vec!["any"; parameters.len()].join(", ")),
            Body::Refused,
        );
        (function.signature.text, function.is_strict) = (name.to_owned(), strict == "t");
        function.volatility = match volatility {
            "i" => Volatility::Immutable,
            "s" => Volatility::Stable,
            _ => Volatility::Volatile,
        };
        Some(Support { oid: oid.parse().ok()?, function, parameters, result: result.parse().ok()? })
    })
});

/// The OID of the input, output or handler function that has this name, or 0.
#[must_use]
pub fn support_oid(name: &str) -> u32 {
    SUPPORT.iter().find(|it| it.function.signature.name == name).map_or(0, |it| it.oid)
}

/// Sorted by OID.
static ROUTINES: LazyLock<Vec<Routine>> = LazyLock::new(|| {
    let support = SUPPORT.iter().filter_map(|Support { oid, function, parameters, result }| {
        let parameters = parameters.iter().copied().map(types::of_oid).collect::<Option<_>>()?;
        Some(Routine { oid: *oid, function, parameters, variadic: 0, result: types::of_oid(*result)? })
    });
    let callable = crate::functions().iter().filter(|function| !matches!(function.body, Body::Refused));
    support
        .chain((FIRST_OID..).zip(callable).filter_map(|(oid, function)| Routine::new(oid, function)))
        .collect()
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

    /// The names and types of its `OUT` parameters.
    #[must_use]
    pub fn outputs(&self) -> Vec<(&'static str, &'static TypeRow)> {
        let signature = &self.function.signature;
        match &signature.result {
            Pattern::Exact(Type::Record(fields)) => {
                fields.iter().filter_map(|it| Some((&*it.name, types::of_oid(oid_of(&it.kind))?))).collect()
            }
            _ => signature.result_name.iter().map(|name| (&**name, self.result)).collect(),
        }
    }

    /// The expression of the default of a parameter.
    #[must_use]
    pub fn default_of(&self, place: usize) -> Option<String> {
        let (value, kind) =
            (self.function.signature.parameters.get(place)?.default.as_ref()?, self.parameters[place]);
        Some(match kind.category {
            'B' | 'N' => value.clone(),
            _ => format!("{}::{}", quote_literal(value), kind.sql_name),
        })
    }

    /// Its parameters as `CREATE FUNCTION` declares them.
    fn arguments(&self, has_defaults: bool) -> String {
        let signature = &self.function.signature;
        let inputs =
            signature.parameters.iter().zip(&self.parameters).zip(1..).map(|((parameter, kind), n)| {
                let mode = if signature.is_variadic && n == self.parameters.len() { "VARIADIC " } else { "" };
                let name = parameter.name.as_ref().map(|name| format!("{} ", quote_ident(name)));
                let default =
                    self.default_of(n - 1).filter(|_| has_defaults).map(|it| format!(" DEFAULT {it}"));
                format!("{mode}{}{}{}", name.unwrap_or_default(), kind.sql_name, default.unwrap_or_default())
            });
        let outputs = self.outputs().into_iter().map(|(name, kind)| format!("OUT {name} {}", kind.sql_name));
        inputs.chain(outputs).collect::<Vec<_>>().join(", ")
    }

    fn definition(&self) -> String {
        let Function { signature, volatility, is_strict, .. } = self.function;
        let volatility = format!("{volatility:?}").to_uppercase();
        format!(
            "CREATE OR REPLACE FUNCTION pg_catalog.{}({})\n RETURNS {}\n LANGUAGE internal\n {volatility}{}\nAS $function${}$function$\n",
            quote_ident(&signature.name),
            self.arguments(true),
            self.returns(),
            if *is_strict { " STRICT" } else { "" },
            signature.text,
        )
    }

    fn returns(&self) -> String {
        let set = if let Body::Set(_) = self.function.body { "SETOF " } else { "" };
        format!("{set}{}", self.result.sql_name)
    }
}

/// All functions and operators that the catalog shows.
#[must_use]
pub fn all() -> &'static [Routine] {
    &ROUTINES
}

pub(super) fn of_oid(oid: u32) -> Option<&'static Routine> {
    all().get(all().binary_search_by_key(&oid, |routine| routine.oid).ok()?)
}

/// Whether an alias type stands for operators, and not for functions.
pub(super) fn names_operators(kind: &Type) -> bool {
    matches!(kind, Type::OidAlias(OidAlias::Regoper | OidAlias::Regoperator))
}

/// Whether the types of the parameters follow the name in its values.
pub(super) fn names_types(kind: &Type) -> bool {
    matches!(kind, Type::OidAlias(OidAlias::Regprocedure | OidAlias::Regoperator))
}

/// The name and the OIDs of the types in a text such as `f(integer, numeric(3, 1))`.
fn split<'a>(source: &'a str, context: &Context) -> Result<(&'a str, Vec<u32>)> {
    let malformed = || Error::new("22P02", "the types of the parameters are missing: write name(type, type)");
    let (name, list) =
        source.trim_ascii_end().strip_suffix(')').and_then(|it| it.split_once('(')).ok_or_else(malformed)?;
    let mut is_nested = false;
    let separates = |c| {
        is_nested = c == '(' || is_nested && c != ')';
        c == ',' && !is_nested
    };
    let names = list
        .split(separates)
        .filter(|it| !list.trim_ascii().is_empty() && !it.trim_ascii().eq_ignore_ascii_case("none"));
    let find = |name| context.interrupt.check().and_then(|()| types::find(name, context));
    Ok((name, names.map(find).collect::<Result<_>>()?))
}

pub(super) fn find(source: &str, kind: &Type, context: &Context) -> Result<u32> {
    let (name, parameters) = if names_types(kind) {
        split(source, context).map(|(name, all)| (name, Some(all)))?
    } else {
        (source, None)
    };
    let (schema, name) = names::qualified(name, context)?;
    let mut found = all().iter().filter(|it| {
        it.function.signature.name == name
            && it.function.signature.is_operator() == names_operators(kind)
            && schema.is_none_or(|schema| schema == Namespace::CATALOG)
            && parameters.as_ref().is_none_or(|all| it.parameters.iter().map(|kind| &kind.oid).eq(all))
    });
    let (what, table) =
        if names_operators(kind) { ("operator", "pg_operator") } else { ("function", "pg_proc") };
    match found.next() {
        None => Err(Error::new("42883", format!("{what} {source:.100} does not exist: see {table}"))),
        Some(_) if parameters.is_none() && overloads(&name).len() > 1 => {
            Err(Error::new("42725", format!("more than one {what} is named {name:?}: see {table}")))
        }
        Some(routine) => Ok(routine.oid),
    }
}

pub(super) fn name(oid: u32, kind: &Type) -> Option<String> {
    let (routine, is_operator) = (of_oid(oid)?, names_operators(kind));
    let signature = Some(&routine.function.signature).filter(|it| it.is_operator() == is_operator)?;
    let name = if is_operator { signature.name.as_str().into() } else { quote_ident(&signature.name) };
    if names_types(kind) {
        let none = (is_operator && routine.parameters.len() == 1).then_some("NONE");
        let types: Vec<_> =
            none.into_iter().chain(routine.parameters.iter().map(|it| &*it.sql_name)).collect();
        return Some(format!("{name}({})", types.join(",")));
    }
    let schema = if overloads(&signature.name).len() > 1 { "pg_catalog." } else { "" };
    Some(format!("{schema}{name}"))
}

pub(super) fn functions() -> Vec<Function> {
    let is_visible = |call: &Call<'_>| Ok(visible_if(of_oid(call.oid(0)?).is_some()));
    vec![
        Function::scalar("pg_function_is_visible(oid) bool", is_visible),
        Function::scalar("pg_operator_is_visible(oid) bool", is_visible),
        Function::scalar("pg_get_functiondef(oid) text", |call| describe(call, Routine::definition)),
        Function::scalar("pg_get_function_arg_default(oid, int4) text", |call| {
            let (routine, place) = (of_oid(call.oid(0)?), usize::try_from(call.integer(1)? - 1).ok());
            Ok(routine.and_then(|it| it.default_of(place?)).map_or(Datum::Null, text))
        }),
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
