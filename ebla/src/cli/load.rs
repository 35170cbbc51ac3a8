//! Flags of `ebla load`.

use super::{Ack, Wait};
use crate::parse;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use std::path::PathBuf;

#[derive(Args, Debug)]
pub struct Load {
    /// Name of the table
    pub table: String,
    /// File to read, or - for stdin; may be gzip-compressed
    pub file: PathBuf,
    /// File format; default: detected from the extension (.tsv, .csv, .jsonl, .json)
    #[arg(long, value_enum)]
    pub format: Option<LoadFormat>,
    /// JSON field or CSV/TSV header column that holds the key; default: `key`
    #[arg(long, value_name = "F")]
    pub key_field: Option<String>,
    /// JSON field or CSV/TSV header column that holds the value; default: the whole record, as a JSON object
    #[arg(long, value_name = "F")]
    pub value_field: Option<String>,
    /// Character encoding, such as windows-1252, shift_jis or utf-16le; default: UTF-8, or UTF-16 if detected
    #[arg(long, value_parser = parse::encoding, value_name = "NAME")]
    pub encoding: Option<&'static Encoding>,
    /// CSV delimiter: a character or `tab`; default: detected from the header (comma, semicolon, | or TAB)
    #[arg(long, value_parser = parse::separator, value_name = "CHAR")]
    pub separator: Option<u8>,
    /// Line number of the CSV header; 0: no header, and the columns are named column1, column2 and so on;
    /// default: the first line after any title lines
    #[arg(long, value_name = "LINE")]
    pub header_row: Option<u64>,
    /// Accept CSV rows with fewer cells than the header; missing cells are empty
    #[arg(long)]
    pub short_rows: bool,
    /// The decimal sign of numbers such as 1,234, for a table with a schema; default: point, unless semicolons separate the cells
    #[arg(long, value_parser = parse::decimal_sign, value_name = "point|comma")]
    pub decimal: Option<bool>,
    /// The order of dates such as 01/02/2026, for a table with a schema; default: reject those that could have either
    #[arg(long, value_parser = parse::date_order, value_name = "dmy|mdy")]
    pub dates: Option<bool>,
    /// Write nothing; show the detected format, the first rows and any parse errors
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

/// How a file of rows is written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LoadFormat {
    /// One row per line: key, TAB, value.
    Tsv,
    /// One JSON object per line.
    Jsonl,
    /// A JSON array of objects, or concatenated objects.
    Json,
    /// A header and rows, delimited by commas, semicolons, tabs or pipes.
    Csv,
}
