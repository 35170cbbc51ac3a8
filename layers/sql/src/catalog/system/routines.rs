//! The rows about functions and operators.

use super::columns::standard_type;
use super::facts::{Facts, facts};
use super::fixed::CATALOG;
use ebla_pgtypes::objects::ROLE;
use ebla_pgtypes::objects::routines::{INTERNAL, Routine, all};
use ebla_pgtypes::objects::types::TypeRow;
use ebla_pgtypes::{Body, Volatility};

/// The OID of the pseudo-type `internal`.
const STATE_TYPE: u32 = 2_281;

pub(super) fn functions() -> impl Iterator<Item = &'static Routine> {
    all().iter().filter(|routine| !routine.function.signature.is_operator())
}

/// The mode, the name and the type of each parameter.
fn all_parameters(routine: &Routine) -> Vec<(char, Option<&'static str>, &'static TypeRow)> {
    let signature = &routine.function.signature;
    let inputs = signature.parameters.iter().zip(&routine.parameters).zip(1..).map(|((it, kind), number)| {
        let is_variadic = signature.is_variadic && number == routine.parameters.len();
        (if is_variadic { 'v' } else { 'i' }, it.name.as_deref(), *kind)
    });
    inputs.chain(routine.outputs().into_iter().map(|(name, kind)| ('o', Some(name), kind))).collect()
}

fn kind(routine: &Routine) -> char {
    match routine.function.body {
        Body::Aggregate => 'a',
        Body::Window => 'w',
        Body::Scalar(_) | Body::Set(_) | Body::Refused => 'f',
    }
}

/// The row of `pg_proc`.
pub(super) fn function(routine: &Routine) -> Facts {
    let (function, kind, all) = (routine.function, kind(routine), all_parameters(routine));
    let (volatility, parallel) = match function.volatility {
        Volatility::Immutable => ('i', 's'),
        Volatility::Stable => ('s', 's'),
        Volatility::Volatile => ('v', 'r'),
    };
    let (modes, types): (Vec<_>, Vec<_>) = all.iter().map(|(mode, _, kind)| (*mode, kind.oid)).unzip();
    let names: Vec<_> = all.iter().map(|(_, name, _)| name.unwrap_or_default()).collect();
    let defaults: Vec<_> = (0..all.len()).filter_map(|place| routine.default_of(place)).collect();
    let has_modes = modes.iter().any(|mode| *mode != 'i');
    facts! {
        oid: routine.oid, proname: function.signature.name, pronamespace: CATALOG, proowner: ROLE,
        prolang: INTERNAL, prosrc: function.signature.text, prokind: kind, provolatile: volatility,
        proparallel: parallel, proisstrict: function.is_strict && kind == 'f',
        proretset: matches!(function.body, Body::Set(_)), prorettype: routine.result.oid,
        pronargs: routine.parameters.len(), provariadic: routine.variadic, procost: 1, prorows: 0,
        pronargdefaults: defaults.len(), proargdefaults: (!defaults.is_empty()).then(|| defaults.join(", ")),
        proargtypes: routine.parameters.iter().map(|kind| kind.oid).collect::<Vec<_>>(),
        proallargtypes: has_modes.then_some(types), proargmodes: has_modes.then_some(modes),
        proargnames: names.iter().any(|name| !name.is_empty()).then_some(&names),
    }
}

/// The row of `pg_aggregate`. An aggregate has no separate functions for its steps.
pub(super) fn aggregate(routine: &Routine) -> Option<Facts> {
    let (letter, direct) = match &*routine.function.signature.name {
        "mode" => ('o', 0),
        "percentile_cont" | "percentile_disc" => ('o', 1),
        "rank" | "dense_rank" | "percent_rank" | "cume_dist" => ('h', 1),
        _ => ('n', 0),
    };
    (kind(routine) == 'a').then(|| {
        facts! { aggfnoid: routine.oid, aggkind: letter, aggnumdirectargs: direct, aggtransfn: routine.oid, aggtranstype: STATE_TYPE }
    })
}

pub(super) fn operators() -> impl Iterator<Item = Facts> {
    all().iter().filter(|routine| routine.function.signature.is_operator()).map(|routine| {
        let (kind, left) = if let [left, _] = routine.parameters[..] { ('b', left.oid) } else { ('l', 0) };
        facts! {
            oid: routine.oid, oprname: routine.function.signature.name, oprnamespace: CATALOG, oprowner: ROLE,
            oprkind: kind, oprleft: left, oprright: routine.parameters.last().map(|right| right.oid),
            oprresult: routine.result.oid,
        }
    })
}

fn specific_name(routine: &Routine) -> String {
    format!("{}_{}", routine.function.signature.name, routine.oid)
}

/// The row of `information_schema.routines`.
pub(super) fn standard(routine: &Routine) -> Facts {
    let (function, is_plain) = (routine.function, kind(routine) == 'f');
    facts! {
        specific_name: specific_name(routine), routine_name: function.signature.name,
        routine_type: is_plain.then_some("FUNCTION"), routine_definition: function.signature.text,
        data_type: standard_type(routine.result), type_udt_name: routine.result.name, udt_catalog: None::<&str>,
        is_deterministic: function.volatility == Volatility::Immutable, is_null_call: function.is_strict && is_plain,
    }
}

/// The rows of `information_schema.parameters`.
pub(super) fn parameters(routine: &Routine) -> impl Iterator<Item = Facts> {
    all_parameters(routine).into_iter().zip(1_usize..).map(|((mode, name, kind), number)| {
        facts! {
            specific_name: specific_name(routine), ordinal_position: number, dtd_identifier: number.to_string(),
            parameter_mode: if mode == 'o' { "OUT" } else { "IN" }, parameter_name: name,
            data_type: standard_type(kind), udt_name: kind.name, parameter_default: routine.default_of(number - 1),
        }
    })
}
