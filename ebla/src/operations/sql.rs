//! SQL: requests and results as JSON, and the list of workers.

use super::flags::Wait;
use super::route::{Body, JSON};
use super::{Context, Handler, Parameter, Route};
use crate::parse::At;
use ebla_client::{QueryRows, v1};
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use serde_json::value::RawValue;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::json("POST /v1/sql", "sql", Handler::Sql)
            .about("rows", "Run a statement, as `ebla sql`")
            .body(Body::required(
                JSON,
                "The statement and its options.",
                Statement::json_schema(&mut Default::default()).into(),
            ))
            .errors(&[409, 410, 412]),
        Route::json("GET /v1/views/{name}", "view", Handler::View)
            .about("rows", "Read a view; each other parameter names a column and the value that it must have")
            .takes([
                Parameter::query("page_size", "Rows in a page.").pattern("^[1-9][0-9]{0,3}$"),
                Parameter::query("page", "The `next` of the page before."),
                Parameter::switch(
                    "fresh",
                    "Wait until a materialized view has every write that was acknowledged before.",
                ),
                Parameter::query("at", "Read as of a timestamp, a time, or a duration ago."),
            ])
            .errors(&[409, 410]),
        Route::call("GET /v1/workers", "listWorkers", workers)
            .about("operations", "List the workers, as `ebla worker list`"),
    ]
}

/// A statement and its options.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    #[serde(alias = "statement")]
    pub sql: String,
    /// The values of $1, $2 and so on.
    #[serde(default, alias = "param")]
    #[schemars(with = "Vec<Json>")]
    pub params: Vec<Box<RawValue>>,
    /// For each parameter, null or a type that JSON lacks, by its name in `pg_type`: `timestamptz`, `bytea[]`.
    #[serde(default)]
    pub types: Vec<Option<String>>,
    /// Read as of a timestamp, a time, or a duration ago such as `-5m`.
    pub at: Option<String>,
    /// Rows in a page, at most 10,000.
    pub page_size: Option<u32>,
    /// The `next` of the page before.
    pub page: Option<String>,
    /// Permits a write in several batches, which is not atomic.
    #[serde(default)]
    pub partial: bool,
    /// Makes materialized views and `search()` wait for every write that was acknowledged before.
    #[serde(default)]
    pub fresh: bool,
    /// Reads at the checkpoint of the tables' indexes.
    #[serde(default)]
    pub bounded: bool,
    /// Gives every value as a string, so that NULL differs from JSON's `null` and no parser rounds a number.
    #[serde(default)]
    pub strings: bool,
    /// Such as `10s`; default: one minute.
    pub timeout: Option<String>,
    /// Any text that is unique to this request. For four minutes a repeat is refused, unless it had no effect.
    pub request_id: Option<String>,
}

/// A request that reads at this time.
pub fn request_at(at: Option<At>) -> v1::SqlRequest {
    let (at_ts, ago_ms) = at.map_or((0, 0), |at| at.ago.map_or((at.ts.0, 0), |ago| (0, whole_ms(ago))));
    v1::SqlRequest { at_ts, ago_ms, ..Default::default() }
}

/// The result of a statement.
#[derive(Serialize, JsonSchema)]
pub struct SqlResult {
    pub columns: Vec<SqlColumn>,
    /// Decimals are strings, times are RFC 3339, and bytes are base64.
    #[schemars(with = "Vec<Vec<Json>>", extend("x-user-defined" = true))]
    pub rows: Vec<Vec<Box<RawValue>>>,
    #[serde(flatten)]
    pub summary: SqlSummary,
}

/// A column of a result.
#[derive(Serialize, JsonSchema)]
pub struct SqlColumn {
    pub name: String,
    r#type: String,
}

/// What follows the rows of a result.
#[derive(Serialize, JsonSchema)]
pub struct SqlSummary {
    /// The timestamp at which it read; null if it read no table.
    ts: Option<String>,
    /// The token of the next page.
    pub next: Option<String>,
    stats: SqlStats,
    pub notes: Vec<String>,
    /// Such as `SELECT` or `CREATE TABLE`.
    pub command: String,
    /// Rows that it wrote or deleted.
    pub changed: Option<u64>,
}

/// Rows that tablet servers read and sent, and those with a field that was read as NULL.
#[derive(Serialize, JsonSchema)]
pub struct SqlStats {
    rows_read: u64,
    rows_sent: u64,
    misfits: u64,
    /// The timestamp at which its materialized views are exact.
    #[serde(skip_serializing_if = "Option::is_none")]
    view_ts: Option<String>,
}

pub fn columns_of(rows: &QueryRows) -> Vec<SqlColumn> {
    rows.columns()
        .iter()
        .map(|column| SqlColumn { name: column.name.clone(), r#type: column.r#type.clone() })
        .collect()
}

/// It is complete after the last row.
pub fn summary_of(rows: &QueryRows) -> SqlSummary {
    let v1::QuerySummary { ts, next, command, changed, rows_read, rows_sent, misfits, notes, view_ts } =
        rows.summary().cloned().unwrap_or_default();
    let (ts, next) = ((ts > 0).then(|| ts.to_string()), Some(next).filter(|next| !next.is_empty()));
    SqlSummary {
        ts,
        next,
        stats: SqlStats {
            rows_read,
            rows_sent,
            misfits,
            view_ts: (view_ts > 0).then(|| view_ts.to_string()),
        },
        notes,
        command,
        changed,
    }
}

/// The values of a row as JSON.
pub fn json_row(columns: &[SqlColumn], row: Vec<Option<String>>) -> Vec<Box<RawValue>> {
    let json = |(text, column): (Option<String>, &SqlColumn)| {
        let is_bare = column.r#type.ends_with(']')
            || ["boolean", "integer", "bigint", "double", "json", "struct"].contains(&column.r#type.as_str());
        let bare = text
            .as_ref()
            .filter(|_| is_bare)
            .and_then(|text| RawValue::from_string(text.replace(['\n', '\r'], " ")).ok());
        bare.unwrap_or_else(|| serde_json::value::to_raw_value(&text).unwrap_or_default())
    };
    row.into_iter().zip(columns).map(json).collect()
}

/// The values of a row as strings.
pub fn string_row(_: &[SqlColumn], row: Vec<Option<String>>) -> Vec<Box<RawValue>> {
    row.iter().map(|text| serde_json::value::to_raw_value(text).unwrap_or_default()).collect()
}

/// A running worker.
#[derive(Serialize, JsonSchema)]
pub struct Worker {
    address: String,
    zone: String,
    /// Its Postgres port.
    postgres: Option<String>,
    version: String,
    /// Statements that it is running.
    queries: u32,
    /// Some of `sql`, `feeds` and `search`.
    does: Vec<String>,
}

/// `ebla worker list`.
pub async fn workers(context: &Context, _: &Wait) -> anyhow::Result<Vec<Worker>> {
    let worker = |v1::Worker { address, zone, driver_address, version, queries, does }| Worker {
        address,
        zone,
        postgres: Some(driver_address).filter(|address| !address.is_empty()),
        version,
        queries,
        does,
    };
    Ok(context.client.workers().await?.into_iter().map(worker).collect())
}
