//! The entries of aggregate and window functions on the list.

use super::moments::{PAIRED, SPREADS};
use crate::{Body, Function};

/// The sorted values of `WITHIN GROUP` are the last arguments.
const AGGREGATES: &[&str] = &[
    "count() int8",
    "count(any) int8",
    "sum(int2) int8",
    "sum(int4) int8",
    "sum(int8) numeric",
    "avg(interval) interval",
    "regr_count(float8, float8) int8",
    "array_agg(anynonarray) anyarray",
    "array_agg(anyarray) anyarray",
    "string_agg(text, text) text",
    "string_agg(bytea, bytea) bytea",
    "json_agg(anyelement) json",
    "jsonb_agg(anyelement) jsonb",
    "json_object_agg(any, any) json",
    "jsonb_object_agg(any, any) jsonb",
    "mode(anyelement) anyelement",
    "percentile_disc(float8, anyelement) anyelement",
    "percentile_disc(float8[], anyelement) anyarray",
    "percentile_cont(float8, float8) float8",
    "percentile_cont(float8, interval) interval",
    "percentile_cont(float8[], float8) float8[]",
    "percentile_cont(float8[], interval) interval[]",
    "rank(variadic any) int8",
    "dense_rank(variadic any) int8",
    "percent_rank(variadic any) float8",
    "cume_dist(variadic any) float8",
];

/// Aggregates, and the types for which they return the type of their argument.
const CLOSED: [(&str, &str); 4] = [
    ("sum", "float4 float8 numeric interval"),
    (
        "min max",
        "int2 int4 int8 oid float4 float8 numeric date time timestamp timestamptz interval text bpchar inet anyarray anyenum",
    ),
    ("bool_and bool_or every", "bool"),
    ("bit_and bit_or bit_xor", "int2 int4 int8 bit"),
];

/// The arguments and results of averages, variances and standard deviations.
const STATISTICS: [(&str, &str); 6] = [
    ("int2", "numeric"),
    ("int4", "numeric"),
    ("int8", "numeric"),
    ("numeric", "numeric"),
    ("float4", "float8"),
    ("float8", "float8"),
];

const WINDOW_FUNCTIONS: &[&str] = &[
    "row_number() int8",
    "rank() int8",
    "dense_rank() int8",
    "percent_rank() float8",
    "cume_dist() float8",
    "ntile(int4) int4",
    "lag(anyelement) anyelement",
    "lag(anyelement, int4) anyelement",
    "lag(anycompatible, int4, anycompatible) anycompatible",
    "lead(anyelement) anyelement",
    "lead(anyelement, int4) anyelement",
    "lead(anycompatible, int4, anycompatible) anycompatible",
    "first_value(anyelement) anyelement",
    "last_value(anyelement) anyelement",
    "nth_value(anyelement, int4) anyelement",
];

pub(crate) fn functions() -> Vec<Function> {
    let mut aggregates: Vec<_> = AGGREGATES.iter().map(|text| (*text).to_owned()).collect();
    for (names, types) in CLOSED {
        for name in names.split(' ') {
            aggregates.extend(types.split(' ').map(|kind| format!("{name}({kind}) {kind}")));
        }
    }
    for name in SPREADS.iter().map(|spread| spread.0).chain(["avg"]) {
        aggregates.extend(STATISTICS.map(|(kind, result)| format!("{name}({kind}) {result}")));
    }
    aggregates.extend(PAIRED.map(|(name, _)| format!("{name}(float8, float8) float8")));
    let windows = WINDOW_FUNCTIONS.iter().map(|text| Function::new(text, Body::Window));
    aggregates.iter().map(|text| Function::new(text, Body::Aggregate)).chain(windows).collect()
}
