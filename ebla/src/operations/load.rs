//! A file of rows as the body of a request, and the report of a load. `crate::load` reads the file.

use super::route::Body;
use super::rows::{BYTES, ack};
use super::{Handler, Parameter, Route};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::json("POST /v1/tables/{table}:load", "load", Handler::Load)
            .about("rows", "Load rows from a file, as `ebla load`")
            .takes([
                Parameter::query("format", "Format of the body.")
                    .with(json!({ "enum": ["tsv", "csv", "jsonl", "json"] }))
                    .required(),
                Parameter::query("key_field", "Field that holds the key; default: `key`."),
                Parameter::query("value_field", "Field that holds the value; default: the whole object."),
                Parameter::query("encoding", "Character encoding; other WHATWG labels also work.")
                    .with(json!({ "enum": ["utf-8", "utf-16le", "windows-1252", "shift_jis"] })),
                Parameter::query("separator", "Field separator of a CSV file.")
                    .with(json!({ "enum": [",", ";", "|", "tab"] })),
                Parameter::query("header_row", "Line of the CSV header, 0 for none.").range(0, 1_000),
                Parameter::query("decimal", "The decimal sign in a CSV file, for a table with a schema.")
                    .pattern("^(point|comma)$"),
                Parameter::query("dates", "The order of its dates.").pattern("^(dmy|mdy)$"),
                Parameter::switch("short_rows", "Accept CSV rows that end before the last column."),
                Parameter::switch("trust_quotes", "Accept a quoted CSV cell whose lines look like rows."),
                Parameter::switch(
                    "round",
                    "Round numbers and times that have more digits than their column.",
                ),
                Parameter::query("null", "The only cell of a CSV or TSV file that stands for NULL."),
                Parameter::query("escapes", "Whether a backslash begins an escape in such a file.")
                    .pattern("^(backslash|none)$"),
                Parameter::query("binary", "The encoding of bytea values without a prefix.")
                    .pattern("^(hex|base64)$"),
                Parameter::switch(
                    "replace",
                    "Overwrite existing rows, and keep the last of several lines with one key.",
                ),
                Parameter::query("ttl", "Time to live of the rows that have no expiry in the file.")
                    .pattern("^[1-9][0-9]{0,5}s$"),
                ack(),
            ])
            .body(Body::bytes(BYTES, "The file, which may be compressed with gzip."))
            .errors(&[422]),
    ]
}

/// What became of the lines of a file.
#[derive(Serialize, JsonSchema)]
pub struct LoadReport {
    /// The number of rows that were written.
    pub loaded: u64,
    /// The number of lines that were rejected.
    pub rejected: u64,
    pub rejected_lines: Vec<u64>,
    pub bytes: u64,
    pub seconds: f64,
    /// The number of rows whose key appeared earlier in the file.
    pub repeated_keys: u64,
    pub notes: Vec<String>,
    pub read_as: Option<FileFormat>,
    /// What the command prints to stderr, such as the reasons for rejections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<String>>,
    /// Present and false if the load ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete: Option<bool>,
}

/// How a file was read. Only a CSV file has the fields after `gzip`.
#[derive(Serialize, JsonSchema)]
pub struct FileFormat {
    pub format: &'static str,
    pub encoding: &'static str,
    pub gzip: bool,
    #[serde(flatten)]
    pub csv: Option<CsvFormat>,
}

#[derive(Serialize, JsonSchema)]
pub struct CsvFormat {
    pub separator: char,
    /// Whether `ebla export` wrote the file.
    pub export: bool,
    /// 0 if there is no header.
    pub header_line: u64,
    pub fields: Vec<String>,
}
