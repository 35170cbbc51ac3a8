//! A batch: operations that take effect together or not at all, as a JSON array.
//!
//! ```json
//! [{"type":"set","key":"seat/4","value":"ann","if":{"absent":true}},
//!  {"type":"delete","key":"seat/2","if":{"value":"ann"}}]
//! ```
//!
//! Operations look like the events of a watch. Bytes that are no text are written as those are, as `\xNN` in
//! an object with `"escaped":true`.

use super::route::{Body, JSON};
use super::rows::{ETAG, TTL_PATTERN, ack, idempotency_key};
use super::{Handler, Route};
use crate::parse;
use bytes::Bytes;
use ebla_client::{Action, Cause, Condition, Hlc};
use ebla_kernel::limits::BATCH_BYTES_MAX;
use ebla_kernel::text::unescape;
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::{Number, Value as Json, json};

/// Longest JSON of a batch: twice its keys and values, because JSON writes some bytes with several letters.
pub const BATCH_JSON_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let mut cases = schemas();
    cases.retain(|case| case["properties"]["type"]["const"] != "check");
    let schema = json!({ "type": "array", "items": { "oneOf": cases }, "minItems": 1, "maxItems": 10_000 });
    vec![
        Route::json("POST /v1/tables/{table}:write", "write", Handler::WriteBatch)
            .about("rows", "Write a batch atomically")
            .takes([ack(), super::rows::lease(), idempotency_key()])
            .body(Body::required(JSON, "Rows of several tablets are written in a transaction.", schema))
            .header("ETag", ETAG)
            .errors(&[409, 412]),
    ]
}

/// The schema of each case of [`Wanted`].
pub(super) fn schemas() -> Vec<Json> {
    let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let schema = settings.into_generator().subschema_for::<Wanted>();
    schema.get("oneOf").and_then(Json::as_array).expect("an enum has cases").clone()
}

/// One element of a batch or a transaction.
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
        /// Time to live of the counter, if this creates it.
        #[schemars(with = "String", default, skip_serializing_if = "Option::is_none", pattern(TTL_PATTERN))]
        ttl: Option<String>,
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
    Check(Check),
}

/// What must hold of a row, or of a range, for a transaction to commit.
#[derive(Deserialize, JsonSchema, Debug)]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// The row. A range has `from` and `to` instead, and can only be `absent`.
    #[schemars(length(min = 1))]
    pub key: Option<String>,
    /// Start key, inclusive.
    pub from: Option<String>,
    /// End key, exclusive; empty for the end of the table.
    pub to: Option<String>,
    pub r#if: Test,
    /// With true, keys and values contain bytes as \xNN.
    #[serde(default)]
    #[schemars(extend("const" = false))]
    pub escaped: bool,
    #[serde(rename = "encoded")]
    #[schemars(skip)]
    _encoded: Option<IgnoredAny>,
}

/// The condition of a check.
#[derive(Deserialize, JsonSchema, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Test {
    Absent(#[schemars(extend("const" = true))] bool),
    Exists(#[schemars(extend("const" = true))] bool),
    Ts(#[schemars(pattern("^[1-9][0-9]{0,17}$"))] String),
    Value(String),
}

impl Wanted {
    /// The operation with its condition.
    ///
    /// # Errors
    /// For a malformed field, and for a check.
    pub fn read(self) -> Result<(Option<Condition>, Action), String> {
        Ok(match self {
            Self::Set { key, value, ttl, r#if, escaped, .. } => {
                let (key, value) = (bytes(key, escaped)?, bytes(value, escaped)?);
                let ttl_ms = ttl.map(|ttl| parse::ttl_ms(&ttl)).transpose()?;
                (condition(r#if, escaped)?, Action::Set { key, value, ttl_ms })
            }
            Self::Delete { key, r#if, escaped, .. } => {
                let key = bytes(key, escaped)?;
                (condition(r#if, escaped)?, Action::Delete { key, cause: Cause::Deleted })
            }
            Self::Add { key, delta, ttl, r#if, escaped, .. } => {
                let ttl_ms = ttl.map(|ttl| parse::ttl_ms(&ttl)).transpose()?;
                (condition(r#if, escaped)?, Action::Add { key: bytes(key, escaped)?, delta, ttl_ms })
            }
            Self::DeleteRange { from, to, escaped, .. } => {
                let to = Some(bytes(to, escaped)?).filter(|to| !to.is_empty());
                (None, Action::DeleteRange { from: bytes(from, escaped)?, to })
            }
            Self::Check(_) => return Err("a batch has no checks: use POST /v1/transactions".to_owned()),
        })
    }
}

fn condition(wanted: Option<If>, escaped: bool) -> Result<Option<Condition>, String> {
    Ok(match wanted {
        None => None,
        Some(If::Absent(true)) => Some(Condition::Absent),
        Some(If::Absent(false)) => return Err("`absent` must be true or omitted".to_owned()),
        Some(If::Ts(ts)) => Some(Condition::TsIs(Hlc(parse::version_ts(&ts)?))),
        Some(If::Value(value)) => Some(Condition::ValueIs(bytes(value, escaped)?)),
    })
}

/// A text of JSON as bytes.
///
/// # Errors
/// For an escape that is none.
pub fn bytes(text: String, escaped: bool) -> Result<Bytes, String> {
    if !escaped {
        return Ok(text.into());
    }
    let hint = "a backslash that does not begin \\xNN: write one as \\x5c";
    unescape(&text).map(Bytes::from).ok_or_else(|| hint.to_owned())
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
