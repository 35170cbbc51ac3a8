//! Commands and flags of `ebla series`.

use super::{Ack, Wait};
use crate::operations::series::Show;
use crate::parse;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub enum Series {
    /// Write data points; a point with the same series and time is overwritten
    Write(WriteSeries),
    /// Query raw points or aggregates
    Query(QuerySeries),
    /// List the series that have points
    List(ListSeries),
}

impl Series {
    /// Name of the table that the command is about.
    pub fn table(&self) -> &str {
        match self {
            Self::Write(args) => &args.table,
            Self::Query(args) => &args.table,
            Self::List(args) => &args.table,
        }
    }
}

#[derive(Args, Debug)]
pub struct WriteSeries {
    /// Name of the table
    pub table: String,
    /// Name of the series
    #[arg(required_unless_present = "file")]
    pub series: Option<OsString>,
    /// Values of the point, 1 to 16
    #[arg(value_name = "VALUE", allow_negative_numbers = true, value_parser = crate::points::value::number, required_unless_present = "file")]
    pub values: Vec<f64>,
    /// Timestamp of the point: an RFC 3339 or Unix time, or a duration ago such as -5m; default: now
    #[arg(long, allow_hyphen_values = true, value_parser = parse::time_us, value_name = "TIME")]
    pub time: Option<u64>,
    /// File with one point per line, in the format of `ebla series query -o jsonl`; - for stdin
    #[arg(long, conflicts_with_all = ["series", "values", "time"], value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub ack: Ack,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct QuerySeries {
    /// Name of the table
    pub table: String,
    /// Name of the series; default: all series
    pub series: Option<OsString>,
    /// All series with this prefix
    #[arg(long, conflicts_with = "series", allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    /// Start time, inclusive: an RFC 3339 or Unix time, or a duration ago such as -7d; default: the oldest
    /// point
    #[arg(long, allow_hyphen_values = true, value_parser = parse::time, value_name = "TIME")]
    pub since: Option<parse::At>,
    /// End time, exclusive; default: no limit
    #[arg(long, allow_hyphen_values = true, value_parser = parse::time, value_name = "TIME")]
    pub until: Option<parse::At>,
    /// Aggregate points into buckets of this width, such as 1h; without --step and --show, print raw points
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub step: Option<Duration>,
    /// Aggregates to compute: count, sum, min, max, avg, first, last, or percentiles such as p99; default:
    /// avg
    #[arg(long, value_delimiter = ',', value_name = "WHAT,...")]
    pub show: Vec<Show>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct ListSeries {
    /// Name of the table
    pub table: String,
    /// Only series with this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    /// Only series with points since this time, accurate to about an hour: an RFC 3339 or Unix time, or a
    /// duration ago such as -7d
    #[arg(long, allow_hyphen_values = true, value_parser = parse::time, value_name = "TIME")]
    pub since: Option<parse::At>,
    #[command(flatten)]
    pub wait: Wait,
}
