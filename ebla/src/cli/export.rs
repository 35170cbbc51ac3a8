//! Flags of `ebla export`.

use super::{Keys, Wait};
use crate::parse;
use clap::{Args, ValueEnum};

#[derive(Args, Debug)]
pub struct Export {
    /// Name of the table
    pub table: String,
    /// Timestamp: a version's ts, an RFC 3339 or Unix time, or a duration ago such as -5m; default: now
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    /// Read from N copies and merge the results (crdt tables only)
    #[arg(long, conflicts_with = "at", value_parser = parse::copies, value_name = "N")]
    pub merged: Option<u8>,
    /// Format of the rows
    #[arg(long, value_enum, default_value_t = ExportFormat::Jsonl, value_name = "FORMAT")]
    pub format: ExportFormat,
    #[command(flatten)]
    pub keys: Keys,
    #[command(flatten)]
    pub wait: Wait,
}

/// Format of the rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum ExportFormat {
    /// One row per line: key, TAB, value.
    Tsv,
    /// One JSON object per line.
    Jsonl,
    /// CSV with a header; spreadsheets import the cells as text.
    Csv,
}
