//! Flags of `ebla load`.

use super::{Ack, Wait};
use crate::parse;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args, Debug)]
pub struct Load {
    /// Name of the table
    pub table: String,
    /// File to read, or - for stdin; may be gzip-compressed
    pub file: PathBuf,
    /// File format; default: detected from the extension (.tsv, .csv, .jsonl, .json)
    #[arg(long, value_enum)]
    pub format: Option<LoadFormat>,
    /// JSON field or CSV/TSV header column that holds the key; default: the table's key columns, `key` or `_id`
    #[arg(long, value_name = "F")]
    pub key_field: Option<String>,
    /// JSON field or CSV/TSV header column that holds the value; default: the whole record, as a JSON object
    #[arg(long, value_name = "F")]
    pub value_field: Option<String>,
    /// Character encoding, such as windows-1252, shift_jis or utf-16le; default: that of the byte order mark, or UTF-8
    #[arg(long, value_parser = parse::encoding, value_name = "NAME")]
    pub encoding: Option<&'static Encoding>,
    /// CSV delimiter: a character or `tab`; default: detected from the header (comma, semicolon, | or TAB)
    #[arg(long, value_parser = parse::separator, value_name = "CHAR")]
    pub separator: Option<u8>,
    /// Line number of the header; 0: no header, and the cells are the table's columns, or else column1, column2
    /// and so on; default: the first line after any title lines
    #[arg(long, value_name = "LINE")]
    pub header_row: Option<u64>,
    /// Accept CSV rows with fewer cells than the header; missing cells are empty
    #[arg(long)]
    pub short_rows: bool,
    /// Accept a quoted CSV cell whose lines look like rows; default: reject it, because stray quotes make such cells
    #[arg(long)]
    pub trust_quotes: bool,
    /// Round numbers and times that have more digits than their column keeps; default: reject such lines
    #[arg(long)]
    pub round: bool,
    /// The decimal sign of numbers such as 1,234, for a table with a schema; default: reject those that could have either
    #[arg(long, value_parser = parse::decimal_sign, value_name = "point|comma")]
    pub decimal: Option<bool>,
    /// The order of dates such as 01/02/2026, for a table with a schema; default: reject those that could have either
    #[arg(long, value_parser = parse::date_order, value_name = "dmy|mdy")]
    pub dates: Option<bool>,
    /// The only cell that stands for NULL, such as NULL, NA or ''; default: as the program that wrote the file means it
    #[arg(long, value_name = "TEXT")]
    pub null: Option<String>,
    /// Whether a backslash begins an escape, as in the text files of PostgreSQL and MySQL; default: detected in TSV files
    #[arg(long, value_parser = Load::escapes, value_name = "backslash|none")]
    pub escapes: Option<bool>,
    /// The encoding of bytea values without a prefix such as 0x; default: base64, and reject cells that could be either
    #[arg(long, value_parser = Load::binary, value_name = "hex|base64")]
    pub binary: Option<bool>,
    /// Overwrite existing rows, and keep the last of several lines with one key; default: reject such lines
    #[arg(long)]
    pub replace: bool,
    /// Time to live of the rows that have no expiry in the file, such as 7d; default: that of the table
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub ttl: Option<Duration>,
    /// Write nothing; show the detected format, the first rows and any parse errors
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

impl Load {
    /// Whether a flag says that the file has cells.
    pub fn has_cells(&self) -> bool {
        let has_dialect = self.null.is_some() || self.escapes.is_some();
        self.separator.is_some() || self.header_row.is_some() || self.short_rows || has_dialect
    }

    /// Whether a backslash begins an escape.
    pub fn escapes(text: &str) -> Result<bool, String> {
        is_first(text, ["backslash", "none"])
    }

    /// Whether binary values are hexadecimal.
    pub fn binary(text: &str) -> Result<bool, String> {
        is_first(text, ["hex", "base64"])
    }
}

fn is_first(text: &str, [first, second]: [&str; 2]) -> Result<bool, String> {
    [first, second]
        .contains(&text)
        .then_some(text == first)
        .ok_or_else(|| format!("give {first} or {second}"))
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
