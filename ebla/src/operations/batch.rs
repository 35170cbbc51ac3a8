//! A batch: writes that take effect together or not at all. `http/batch.rs` executes it.

use super::route::{Body, JSON};
use super::rows::{ETAG, TTL_PATTERN, ack, idempotency_key};
use super::{Handler, Route};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::{Number, json};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let schema = settings.into_generator().subschema_for::<Vec<Wanted>>();
    vec![
        Route::json("POST /v1/tables/{table}:write", "write", Handler::WriteBatch)
            .about("rows", "Write a batch atomically")
            .takes([ack(), idempotency_key()])
            .body(Body::required(JSON, "All rows must be in one tablet.", schema.into()))
            .body_with(json!({ "minItems": 1, "maxItems": 10_000 }))
            .header("ETag", ETAG)
            .errors(&[409, 412]),
    ]
}

/// One operation of a batch.
#[derive(Deserialize, JsonSchema, Debug)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum Wanted {
    Set {
        #[schemars(length(min = 1))]
        key: String,
        value: String,
        #[schemars(with = "String", default, skip_serializing_if = "Option::is_none", pattern(TTL_PATTERN))]
        ttl: Option<String>,
        r#if: Option<If>,
        /// With true, keys and values contain bytes as \xNN.
        #[serde(default)]
        #[schemars(extend("const" = false))]
        escaped: bool,
        /// Rows that servers print have it. What is escaped can be read without.
        #[serde(rename = "encoded")]
        #[schemars(skip)]
        _encoded: Option<IgnoredAny>,
    },
    Delete {
        #[schemars(length(min = 1))]
        key: String,
        r#if: Option<If>,
        /// With true, keys and values contain bytes as \xNN.
        #[serde(default)]
        #[schemars(extend("const" = false))]
        escaped: bool,
        #[serde(rename = "encoded")]
        #[schemars(skip)]
        _encoded: Option<IgnoredAny>,
    },
    Add {
        #[schemars(length(min = 1))]
        key: String,
        #[serde(deserialize_with = "whole")]
        #[schemars(range(min = -1_000_000, max = 1_000_000))]
        delta: i64,
        r#if: Option<If>,
        /// With true, keys and values contain bytes as \xNN.
        #[serde(default)]
        #[schemars(extend("const" = false))]
        escaped: bool,
        #[serde(rename = "encoded")]
        #[schemars(skip)]
        _encoded: Option<IgnoredAny>,
    },
    DeleteRange {
        /// Start key, inclusive.
        from: String,
        /// End key, exclusive; empty for the end of the table.
        to: String,
        /// With true, keys and values contain bytes as \xNN.
        #[serde(default)]
        #[schemars(extend("const" = false))]
        escaped: bool,
        #[serde(rename = "encoded")]
        #[schemars(skip)]
        _encoded: Option<IgnoredAny>,
    },
}

/// A whole number. Some languages write `5.0`.
///
/// # Errors
/// For a fraction, and for a number of more than 64 bits.
pub fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    /// From here on not every whole number is one of these.
    const EXACT: f64 = 9_007_199_254_740_992.0;
    let number = Number::deserialize(deserializer)?;
    let shown = number.as_f64().filter(|number| number.fract() == 0.0 && number.abs() < EXACT);
    let whole = number.as_i64().or_else(|| shown.map(|number| number as i64));
    whole.ok_or_else(|| D::Error::custom(format!("{number} is not a signed 64-bit integer")))
}

/// A precondition on the row.
#[derive(Deserialize, JsonSchema, Debug)]
#[serde(rename_all = "snake_case")]
pub enum If {
    Absent(#[schemars(extend("const" = true))] bool),
    Ts(#[schemars(pattern("^[1-9][0-9]{0,17}$"))] String),
    Value(String),
}
