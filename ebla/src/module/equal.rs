//! Whether two values mean the same. Editors reformat JSON, and protobuf encodes the entries of a map in any order.

use ebla_client::Value;
use ebla_schema::Schema;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Deeper levels are compared as text, because each level parses its content again.
const LEVELS: u32 = 32;

pub fn is_equal(a: &Value, b: &Value, schema: Option<&Schema>) -> bool {
    match (a, b, schema.filter(|schema| schema.message().is_some())) {
        _ if a == b => true,
        (Value::Bytes(a), Value::Bytes(b), Some(schema)) => {
            is_equal_json(schema.to_json(None, a).as_bytes(), schema.to_json(None, b).as_bytes(), LEVELS)
        }
        (Value::Bytes(a), Value::Bytes(b), None) => is_equal_json(a, b, LEVELS),
        (Value::Counter(_), ..) | (_, Value::Counter(_), _) => false,
    }
}

/// Numbers are compared as text: as floats, long ones would lose digits.
fn is_equal_json(a: &[u8], b: &[u8], levels: u32) -> bool {
    let below =
        |(a, b): (&RawValue, &RawValue)| is_equal_json(a.get().as_bytes(), b.get().as_bytes(), levels - 1);
    if a == b || levels == 0 {
        a == b
    } else if let Some((a, b)) = both::<BTreeMap<String, &RawValue>>(a, b) {
        a.keys().eq(b.keys()) && a.into_values().zip(b.into_values()).all(below)
    } else if let Some((a, b)) = both::<Vec<&RawValue>>(a, b) {
        a.len() == b.len() && a.into_iter().zip(b).all(below)
    } else {
        both::<String>(a, b).is_some_and(|(a, b)| a == b)
    }
}

fn both<'a, T: Deserialize<'a>>(a: &'a [u8], b: &'a [u8]) -> Option<(T, T)> {
    Some((serde_json::from_slice(a).ok()?, serde_json::from_slice(b).ok()?))
}
