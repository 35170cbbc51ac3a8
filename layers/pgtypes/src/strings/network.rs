//! Functions and operators of `inet`.

use super::text;
use crate::{Body, Call, Error, Function, Result, Value};
use ebla_schema::{Datum, Inet, Type};

pub(super) fn parse(source: &str) -> Result<Inet> {
    Inet::parse(source)
        .ok_or_else(|| Error::syntax("22P02", source, &Type::Inet, "an address such as 192.0.2.1/24"))
}

fn relate(call: &Call<'_>, holds: fn(Inet, Inet) -> bool) -> Result<Value> {
    Ok(Datum::Boolean(holds(parse(call.text(0)?)?, parse(call.text(1)?)?)))
}

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("host(inet) text", |call| Ok(text(parse(call.text(0)?)?.host()))),
        Function::scalar("masklen(inet) int4", |call| {
            Ok(Datum::Integer(parse(call.text(0)?)?.prefix.into()))
        }),
        Function::scalar("family(inet) int4", |call| {
            Ok(Datum::Integer(if parse(call.text(0)?)?.address.is_ipv4() { 4 } else { 6 }))
        }),
        Function::scalar(">>=(inet, inet) bool", |call| relate(call, Inet::contains)),
        Function::scalar("<<=(inet, inet) bool", |call| relate(call, |a, b| b.contains(a))),
        Function::scalar(">>(inet, inet) bool", |call| {
            relate(call, |a, b| a.contains(b) && a.prefix < b.prefix)
        }),
        Function::scalar("<<(inet, inet) bool", |call| {
            relate(call, |a, b| b.contains(a) && b.prefix < a.prefix)
        }),
        Function::scalar("&&(inet, inet) bool", |call| relate(call, |a, b| a.contains(b) || b.contains(a))),
    ];
    let arithmetic = "~(inet) inet;&(inet, inet) inet;|(inet, inet) inet;+(inet, int8) inet;+(int8, inet) inet;\
                      -(inet, int8) inet;-(inet, inet) int8";
    all.extend(arithmetic.split(';').map(|signature| Function::new(signature, Body::Refused)));
    all
}
