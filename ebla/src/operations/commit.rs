//! A transaction as JSON: the operations of a batch and checks, each with its table.
//!
//! ```json
//! [{"type":"check","table":"users","key":"ann","if":{"exists":true}},
//!  {"type":"add","table":"stock","key":"lamp","delta":-1}]
//! ```

use super::batch::{self, Check, Test, Wanted, bytes};
use super::document::TABLE_PATTERN;
use super::route::{Body, JSON};
use super::rows::{ETAG, ack, idempotency_key};
use super::{Handler, Route};
use crate::parse;
use ebla_client::{AckLevel, Error, v1};
use ebla_kernel::op::Op;
use ebla_proto::convert;
use serde::Deserialize;
use serde_json::json;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let mut cases = batch::schemas();
    for case in &mut cases {
        case["properties"]["table"] = json!({ "type": "string", "pattern": TABLE_PATTERN });
        case["required"].as_array_mut().expect("each case requires its type").push("table".into());
    }
    let schema = json!({ "type": "array", "items": { "oneOf": cases }, "minItems": 1 });
    vec![
        Route::json("POST /v1/transactions", "commit", Handler::Commit)
            .about("rows", "Commit a transaction over any tables, as `ebla transaction commit`")
            .takes([ack(), super::rows::lease(), idempotency_key()])
            .body(Body::required(JSON, "Checks see the rows as they were before all operations.", schema))
            .header("ETag", ETAG)
            .errors(&[404, 409, 412]),
    ]
}

#[derive(Deserialize)]
#[serde(expecting = "an object with `type` and `table`")]
struct Element {
    table: String,
    #[serde(flatten)]
    wanted: Wanted,
}

/// A parsed transaction.
pub struct Commit {
    pub request: v1::CommitRequest,
    pub indexes: Indexes,
}

impl Commit {
    /// # Errors
    /// Says what is wrong with the text, and where.
    pub fn parse(text: &[u8], ack: Option<AckLevel>) -> Result<Self, String> {
        // Some editors save a byte order mark.
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let elements: Vec<Element> = serde_json::from_slice(text).map_err(|error| {
            format!("the transaction is not a JSON array of operations: {error}; see docs/transactions.md")
        })?;
        if elements.is_empty() {
            return Err("the transaction is empty: give at least one operation or check".to_owned());
        }
        let request = v1::CommitRequest { ack: ack.map(convert::ack_to_wire), ..Default::default() };
        let mut commit = Self { request, indexes: Indexes::default() };
        for (index, element) in elements.into_iter().enumerate() {
            commit.push(index, element).map_err(|why| format!("element {index}: {why}"))?;
        }
        Ok(commit)
    }

    fn push(&mut self, index: usize, Element { table, wanted }: Element) -> Result<(), String> {
        let last = self.request.parts.pop_if(|part| part.table == table);
        let mut part = last.unwrap_or(v1::CommitPart { table, ..Default::default() });
        if let Wanted::Check(check) = wanted {
            part.checks.push(span_check(check)?);
            self.indexes.checks.push(index);
        } else {
            let (condition, action) = wanted.read()?;
            part.ops.push(convert::op_to_wire(Op { condition, action }));
            self.indexes.ops.push(index);
        }
        self.request.parts.push(part);
        Ok(())
    }
}

fn span_check(Check { key, from, to, r#if, escaped, .. }: Check) -> Result<v1::SpanCheck, String> {
    use v1::span_check::Test as Wire;
    let span = match (key, from, to) {
        (Some(key), None, None) => v1::Span { key: bytes(key, escaped)?, to: None },
        (None, Some(from), Some(to)) if matches!(r#if, Test::Absent(_)) => {
            v1::Span { key: bytes(from, escaped)?, to: Some(bytes(to, escaped)?) }
        }
        (None, Some(_), Some(_)) => {
            return Err(r#"a range can only be checked with {"absent":true}"#.to_owned());
        }
        _ => return Err("a check needs either `key`, or both `from` and `to`".to_owned()),
    };
    let test = match r#if {
        Test::Absent(true) => Wire::Absent(true),
        Test::Exists(true) => Wire::Exists(true),
        Test::Absent(false) | Test::Exists(false) => {
            return Err("`absent` and `exists` must be true: use the other one".to_owned());
        }
        Test::Ts(ts) => Wire::IfTs(parse::version_ts(&ts)?),
        Test::Value(value) => Wire::IfValue(bytes(value, escaped)?),
    };
    Ok(v1::SpanCheck { span: Some(span), test: Some(test) })
}

/// Where the array has each operation and each check. Servers count the two separately.
#[derive(Default)]
pub struct Indexes {
    ops: Vec<usize>,
    checks: Vec<usize>,
}

impl Indexes {
    /// Adds the element's index to an error that is about one.
    pub fn locate(&self, error: Error) -> Error {
        let find = |fact, indexes: &[usize]| indexes.get(error.fact(fact)?.parse::<usize>().ok()?).copied();
        match find("check", &self.checks).or(find("op", &self.ops)) {
            Some(index) => error.context(format!("element {index}")).with_fact("element", index),
            None => error,
        }
    }
}
