//! Rows: reads, writes, scans and watches. HTTP carries values as raw bodies, so the handlers are in `http/`.

use super::cells::WideRow;
use super::route::{Body, Content};
use super::{Handler, Location, Parameter, Route};
use crate::parse::At;
use ebla_client::{Client, Committed, Consistency, Hlc, SessionToken};
use ebla_proto::clock::whole_ms;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// The media type of raw values.
pub const BYTES: &str = "application/octet-stream";

/// What the header `ETag` holds.
pub const ETAG: &str = "The timestamp of the version.";

/// What a `ttl` looks like.
pub const TTL_PATTERN: &str = "^([1-9][0-9]{0,5}s|off)$";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    reads().into_iter().chain(writes()).chain([watch(), watches()]).collect()
}

fn reads() -> [Route; 2] {
    [
        Route::http("GET /v1/tables/{table}/rows/{key}", "getRow", Handler::Row)
            .about("rows", "Read the raw value of a row")
            .takes([at(), if_match(), header("If-None-Match", "The ETag of a version that the caller has.")])
            .takes([column(), versions()])
            .takes([
                Parameter::query("bounded", "Read from any copy with at most this staleness, such as `5s`."),
                Parameter::query("session", "Read from any copy that has the write with this `session` token."),
            ])
            .responds(
                200,
                "The value. A counter is returned as text. A wide row is JSON, unless one column and no versions are named.",
                &[Content::Bytes(BYTES), Content::Text, Content::Json(SchemaGenerator::subschema_for::<WideRow>)],
            )
            .header("ETag", ETAG)
            .header("Ebla-Expires-Ms", "When the row expires, in milliseconds since 1970. Absent if it does not.")
            .responds(304, "The row still has this version.", &[])
            .errors(&[410, 412]),
        Route::lines("GET /v1/tables/{table}/rows", "scan", Handler::Rows)
            .about("rows", "Read rows in key order, as `ebla range`")
            .takes(key_range())
            .takes([
                Parameter::query("after", "Only the keys after this one, in the order of the scan."),
                Parameter::limit("Maximum number of rows."),
                Parameter::switch("reverse", "Read in descending key order."),
                Parameter::switch("keys_only", "Return keys without values."),
                Parameter::query("position", "A log position that the page before depends on. Only `next` sets it."),
                Parameter::query("shown", "The rows of a `crdt` table that earlier pages have shown. Only `next` sets it.")
                    .pattern("^[0-9]{1,18}-[0-9a-f]{1,16}$"),
                at(),
                column(),
                versions(),
            ])
            .errors(&[410]),
    ]
}

fn writes() -> [Route; 4] {
    let conditional = |route: Route| {
        let if_none_match =
            header("If-None-Match", "ETags that the row must not have, or `*`: it must not exist.");
        route.takes([column(), ack(), if_match(), if_none_match, idempotency_key()]).errors(&[409, 412])
    };
    let delta = json!({ "type": "string", "pattern": "^-?[0-9]{1,9}$" });
    let token = Parameter::new(Location::Path, "token", "The field `token` of the answer to a write.");
    [
        conditional(Route::json("PUT /v1/tables/{table}/rows/{key}", "setRow", Handler::SetRow))
            .about("rows", "Write a row")
            .takes([Parameter::query(
                "ttl",
                "Time to live of the row, such as `10s`, or `off`, or `keep` for its present expiry; default: that of the table.",
            )
            .pattern("^([1-9][0-9]{0,5}s|off|keep)$")])
            .takes([time_us(), if_time_us(), lease()])
            .body(Body::bytes(BYTES, "The value, up to 8 MiB."))
            .header("ETag", ETAG),
        conditional(Route::json("DELETE /v1/tables/{table}/rows/{key}", "deleteRow", Handler::DeleteRow))
            .about("rows", "Delete a row, if it exists")
            .takes([if_time_us()])
            .header("ETag", ETAG),
        conditional(Route::json("POST /v1/tables/{table}/rows/{key}:add", "addToRow", Handler::AddToRow))
            .about("rows", "Add to a counter, as `ebla add`")
            .takes([Parameter::query("ttl", "Time to live of the counter, if this creates it.")
                .pattern(TTL_PATTERN)])
            .takes([time_us()])
            .body(Body::required("text/plain", "The signed 64-bit integer to add.", delta)),
        Route::json("GET /v1/outcomes/{token}", "outcome", Handler::Outcome)
            .about("rows", "Look up the outcome of a write, as `ebla outcome`")
            .takes([token.pattern(r"^[0-9a-f]{32}-[0-9a-f]{1,8}-[0-9a-f]{1,11}\.74\.6b$")])
            .errors(&[409]),
    ]
}

fn watch() -> Route {
    let since =
        "Resume after this timestamp, the event with this token, or the log message with this offset.";
    let events =
        "Server-sent events. The id is the watch token, and the data is what `ebla watch -o jsonl` prints.";
    Route::http("GET /v1/tables/{table}/watch", "watch", Handler::Watch)
        .about("events", "Stream changes as they are committed, as `ebla watch`")
        .takes([Parameter::query("key", "Only this row or file.")])
        .takes(key_range())
        .takes([
            Parameter::query("since", since).pattern("^([1-9][0-9]{0,17}|[0-9a-f]{20})$"),
            Parameter::switch("snapshot", "Send a snapshot of the current rows first."),
            Parameter::query(
                "name",
                "Continue at the saved position of this named watch, which is created if it does not exist.",
            )
            .pattern(super::holds::NAME_PATTERN),
            Parameter::switch(
                "old_values",
                "Sets, deletes and expiries have `old_value`, if the row had one.",
            ),
            header("Last-Event-ID", "The id of the last event, which browsers send, or a message offset."),
        ])
        .responds(200, events, &[Content::Bytes("text/event-stream")])
        .errors(&[409, 410])
}

fn watches() -> Route {
    Route::http("GET /v1/watches", "watches", Handler::Watches)
        .about("events", "Read many watches on one connection")
        .responds(101, "A WebSocket.", &[])
}

fn key_range() -> [Parameter; 3] {
    [
        Parameter::query("prefix", "Only keys with this prefix."),
        Parameter::query("from", "Start key, inclusive."),
        Parameter::query("to", "End key, exclusive."),
    ]
}

fn column() -> Parameter {
    Parameter::query("column", "`FAMILY:QUALIFIER`, or `FAMILY` for all its columns. Only for wide tables.")
}

fn versions() -> Parameter {
    Parameter::query("versions", "Only the newest so many cells of each column. Only for wide tables.")
        .pattern("^[1-9][0-9]{0,8}$")
}

fn time_us() -> Parameter {
    Parameter::query("time_us", "Time of the cell in microseconds since 1970. Only for wide tables.")
        .pattern("^[0-9]{1,18}$")
}

fn if_time_us() -> Parameter {
    let description = "Only if the newest cell of `column` has this time, or with `none` if it has no cell. Only for wide tables.";
    Parameter::query("if_time_us", description).pattern("^([0-9]{1,18}|none)$")
}

/// The timestamp of a read.
pub fn at() -> Parameter {
    Parameter::query(
        "at",
        "Read as of a timestamp: a version's `ts`, an RFC 3339 or Unix time, or a duration ago such as `-5m`.",
    )
}

/// An optional header.
pub fn header(name: &str, description: &str) -> Parameter {
    Parameter::new(Location::Header, name, description)
}

fn if_match() -> Parameter {
    header("If-Match", "ETags of which the row must have one, or `*`: it must exist.")
        .pattern(r#"^(\*|"[1-9][0-9]{0,17}"(, "[1-9][0-9]{0,17}")*)$"#)
}

/// The acknowledgement level of a write.
pub fn ack() -> Parameter {
    Parameter::query("ack", "Acknowledgement level; default: the table's level.")
        .pattern("^(local|leader|in-sync|copies=[1-7])$")
}

/// The lease of a write.
pub fn lease() -> Parameter {
    Parameter::query("lease", "The rows that are set end with this lease.")
        .pattern(super::leases::LEASE_PATTERN)
}

/// The header that makes a write idempotent.
pub fn idempotency_key() -> Parameter {
    header(
        "Idempotency-Key",
        "Requests with the same key, URL and body take effect once within a minute, or within five minutes if \
         the key is a version 7 UUID.",
    )
}

/// A committed write.
#[derive(Serialize, JsonSchema)]
pub struct Written {
    /// The commit timestamp.
    ts: String,
    /// The acknowledgement level that was reached; null if the outcome was looked up later.
    level: Option<String>,
    #[schemars(extend("const" = "committed"))]
    outcome: &'static str,
    /// The token with which any copy can read this write.
    session: Option<String>,
}

impl From<Hlc> for Written {
    /// Writes to wide tables tell only their timestamp.
    fn from(ts: Hlc) -> Self {
        Self { ts: ts.0.to_string(), level: None, outcome: "committed", session: None }
    }
}

impl Added {
    /// An increment of a cell, or an addition to an aggregate, which tells no sum.
    pub fn to_cell(sum: Option<i64>, ts: Hlc) -> Self {
        Self { sum: sum.map(|value| Sum { value, counter: value.to_string() }), written: ts.into() }
    }
}

impl From<&Committed> for Written {
    fn from(committed: &Committed) -> Self {
        Self {
            ts: committed.ts.0.to_string(),
            level: committed.level.map(|level| level.to_string()),
            outcome: "committed",
            session: committed.session.map(|session| session.to_string()),
        }
    }
}

/// A committed addition. It lacks `value` and `counter` if only the outcome of the write is known.
#[derive(Serialize, JsonSchema)]
pub struct Added {
    #[serde(flatten)]
    pub sum: Option<Sum>,
    #[serde(flatten)]
    written: Written,
}

#[derive(Serialize, JsonSchema)]
pub struct Sum {
    /// The new value of the counter.
    pub value: i64,
    /// The same as a string, for JSON parsers without 64-bit integers.
    counter: String,
}

impl From<&Committed> for Added {
    fn from(committed: &Committed) -> Self {
        let value = committed.counters.first().copied().flatten();
        Self { sum: value.map(|value| Sum { value, counter: value.to_string() }), written: committed.into() }
    }
}

/// The consistency that the options `bounded` and `session` ask for.
pub fn consistency(bounded: Option<Duration>, session: Option<SessionToken>) -> Option<Consistency> {
    session.map(Consistency::Session).or(bounded.map(Consistency::Bounded))
}

/// The timestamp that the user wants to read at. An age counts back from the time of the cluster, which need
/// not be that of this machine.
pub async fn timestamp(client: &Client, table: &str, at: Option<At>) -> anyhow::Result<Option<Hlc>> {
    let Some(At { ts, ago, .. }) = at else { return Ok(None) };
    let Some(ago) = ago else { return Ok(Some(ts)) };
    let ago_ms = whole_ms(ago);
    let now = client.now(table).await?;
    Ok(Some(Hlc::new(now.ms().saturating_sub(ago_ms), u16::MAX)))
}

/// As [`timestamp`], for pages that share no snapshot by themselves.
pub async fn timestamp_or_now(client: &Client, table: &str, at: Option<At>) -> anyhow::Result<Hlc> {
    match timestamp(client, table, at).await? {
        Some(at) => Ok(at),
        None => Ok(client.now(table).await?),
    }
}
