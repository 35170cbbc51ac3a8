//! Time series: queries, and the write and read protocols of InfluxDB and Prometheus.

use super::points::{Number, Point, Values, time_text};
use super::route::{Body, Content};
use super::rows::{ack, timestamp};
use super::{Handler, Location, Parameter, Route};
use crate::output::{Marks, Notation};
use crate::parse::At;
use ebla_client::{Bytes, Client, Column, SeriesQuery};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use serde_json::json;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

const PROTOBUF: &str = "application/x-protobuf";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    queries().into_iter().chain(influx()).chain(prometheus()).collect()
}

fn queries() -> [Route; 2] {
    let since = || Parameter::query("since", "Start time: RFC 3339, Unix time, or a duration ago.");
    let show =
        "Comma-separated aggregates: count, sum, min, max, avg, first, last, or percentiles such as p99.";
    [
        Route::json("GET /v1/tables/{table}/points", "points", Handler::Points)
            .about("series", "Query points or aggregates, as `ebla series query`")
            .takes([
                Parameter::query("series", "Only this series."),
                Parameter::query("prefix", "All series with this prefix; not with `series`."),
                since(),
                Parameter::query("until", "End time, exclusive; written like `since`."),
                Parameter::query("step", "Aggregate over intervals of this length.")
                    .pattern("^[1-9][0-9]{0,3}[smhd]$"),
                Parameter::query("show", show).pattern("^(count|sum|min|max|avg|first|last|p99)$"),
            ]),
        Route::json("GET /v1/tables/{table}/series", "series", Handler::SeriesNames)
            .about("series", "List the series that have points, as `ebla series list`")
            .takes([
                Parameter::query("prefix", "Only series with this prefix."),
                since(),
                Parameter::limit("Maximum number of series. A result of more than 100,000 is an error."),
            ]),
    ]
}

fn influx() -> [Route; 5] {
    let write = |address, id, summary| {
        let precision =
            Parameter::query("precision", "Unit of the timestamps; default: inferred from their size.");
        Route::http(address, id, Handler::WriteLines)
            .about("series", summary)
            .takes([precision.with(json!({ "enum": ["ns", "us", "ms", "s", "m", "h"] })), ack()])
            .body(Body::bytes("text/plain", "Line protocol, which may be compressed with gzip."))
            .responds(204, "All points are written.", &[])
    };
    let any_table = || [Parameter::new(Location::Path, "table", "Ignored.")];
    [
        write("POST /v1/tables/{table}:write-lines", "writeLines", "Write points in InfluxDB line protocol"),
        write("POST /v1/tables/{table}/write", "writeLinesAsInflux1", "Write points with the InfluxDB 1 API")
            .takes([Parameter::query("db", "Ignored: the table is the database.")]),
        write(
            "POST /v1/tables/{table}/api/v2/write",
            "writeLinesAsInflux2",
            "Write points with the InfluxDB 2 API",
        )
        .takes([
            Parameter::query("bucket", "Ignored: the table is the bucket."),
            Parameter::query("org", "Ignored."),
        ]),
        Route::http("GET /v1/tables/{table}/ping", "pingAsInflux", Handler::InfluxPing)
            .about("series", "Answer the ping of an InfluxDB client")
            .takes(any_table())
            .responds(204, "The server is reachable.", &[])
            .header("X-Influxdb-Version", "The InfluxDB release whose API the server implements.")
            .public(),
        Route::json("GET /v1/tables/{table}/health", "healthAsInflux", Handler::InfluxHealth)
            .about("series", "Answer the health check of an InfluxDB client")
            .takes(any_table())
            .or_status(503, "The server is not ready.")
            .public(),
    ]
}

fn prometheus() -> [Route; 2] {
    let names = "Match and return names only as they were written (`utf8`), or only with `_` for other characters \
                 (`legacy`). Default: `legacy` for Prometheus 2, otherwise both.";
    [
        Route::http("POST /v1/tables/{table}:remote-write", "remoteWrite", Handler::RemoteWrite)
            .about("series", "Write samples with Prometheus remote write 1.0")
            .body(Body::required(PROTOBUF, "A Snappy-compressed `prometheus.WriteRequest`.", json!({})))
            .responds(204, "All points are written.", &[]),
        Route::http("POST /v1/tables/{table}:remote-read", "remoteRead", Handler::RemoteRead)
            .about("series", "Read samples with Prometheus remote read")
            .takes([Parameter::query("names", names).with(json!({ "enum": ["utf8", "legacy"] }))])
            .body(Body::required(PROTOBUF, "A Snappy-compressed `prometheus.ReadRequest`.", json!({})))
            .responds(200, "A Snappy-compressed `prometheus.ReadResponse`.", &[Content::Bytes(PROTOBUF)]),
    ]
}

/// The result of a health check, in the form of InfluxDB.
#[derive(Serialize, JsonSchema)]
pub struct InfluxHealth {
    pub name: &'static str,
    pub message: &'static str,
    /// `pass` or `fail`.
    pub status: &'static str,
    /// Always empty.
    pub checks: Vec<String>,
    pub version: &'static str,
}

/// A series that has points.
#[derive(Serialize, JsonSchema)]
pub struct SeriesName {
    series: String,
    #[serde(flatten)]
    marks: Marks,
}

impl SeriesName {
    /// Converts a name.
    pub fn new(notation: &Notation, series: &[u8]) -> Self {
        let ([series], marks) = notation.texts([("series", series)]);
        Self { series, marks }
    }
}

/// A point, or aggregates if the query has `step` or `show`.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(extend("type" = "object"))]
pub enum Sample {
    Point(Point),
    Aggregates(Aggregates),
}

/// The aggregates of a series over one step. It has a field for each aggregate in `show`.
#[derive(Serialize, JsonSchema)]
pub struct Aggregates {
    #[serde(flatten)]
    name: SeriesName,
    /// The start of the step; absent without `step`.
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(flatten, serialize_with = "in_order")]
    #[schemars(with = "BTreeMap<String, Values<Number>>")]
    values: Vec<(String, Values<Number>)>,
}

fn in_order<S: Serializer>(values: &[(String, Values<Number>)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(values.iter().map(|(name, value)| (name, value)))
}

/// What is shown of the points of a step.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Show {
    /// How many there are.
    Count,
    /// All values together.
    Sum,
    /// The least value.
    Min,
    /// The greatest value.
    Max,
    /// The mean.
    Avg,
    /// The first value.
    First,
    /// The last value.
    Last,
    /// The value that so many percent of the values do not pass.
    Percentile(f64),
}

impl fmt::Display for Show {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count => f.write_str("count"),
            Self::Sum => f.write_str("sum"),
            Self::Min => f.write_str("min"),
            Self::Max => f.write_str("max"),
            Self::Avg => f.write_str("avg"),
            Self::First => f.write_str("first"),
            Self::Last => f.write_str("last"),
            Self::Percentile(percent) => write!(f, "p{percent}"),
        }
    }
}

impl FromStr for Show {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let percent = text.strip_prefix('p').and_then(|percent| percent.parse::<f64>().ok());
        match (text, percent) {
            ("count", _) => Ok(Self::Count),
            ("sum", _) => Ok(Self::Sum),
            ("min", _) => Ok(Self::Min),
            ("max", _) => Ok(Self::Max),
            ("avg", _) => Ok(Self::Avg),
            ("first", _) => Ok(Self::First),
            ("last", _) => Ok(Self::Last),
            (_, Some(percent)) if (0.0..=100.0).contains(&percent) => Ok(Self::Percentile(percent)),
            _ => Err("give count, sum, min, max, avg, first, last, or a percentile such as p99".to_owned()),
        }
    }
}

/// The aggregates of each series and step; without a step, of each series. More than `objects_max` of them are
/// an error.
pub async fn aggregate(
    client: &Client,
    table: &str,
    query: &SeriesQuery,
    (step, show): (Option<Duration>, &[Show]),
    notation: &Notation,
    objects_max: usize,
) -> anyhow::Result<Vec<Aggregates>> {
    let with_classes = show.iter().any(|show| matches!(show, Show::Percentile(_)));
    let step_us = step.map_or(0, |step| u64::try_from(step.as_micros()).unwrap_or(u64::MAX));
    let query = SeriesQuery { steps_max: objects_max, ..query.clone() };
    let sums = client.sum_points(table, &query, step_us, with_classes).await?;
    // An object has each field once.
    let distinct: Vec<Show> =
        (0..show.len()).filter(|at| !show[..*at].contains(&show[*at])).map(|at| show[at]).collect();
    let object = |((series, start_us), columns): (&(Bytes, u64), &Vec<Column>)| Aggregates {
        name: SeriesName::new(notation, series),
        time: step.map(|_| time_text(*start_us)),
        values: distinct.iter().map(|show| (show.to_string(), shown(*show, columns))).collect(),
    };
    Ok(sums.steps.iter().map(object).collect())
}

/// One aggregate of the values of a step.
fn shown(show: Show, columns: &[Column]) -> Values<Number> {
    Values::of(columns, |column| {
        let sums = column.sums?;
        match show {
            Show::Count => Some(Number::Count(sums.count)),
            Show::Sum => Number::of(sums.sum),
            Show::Min => Number::of(sums.min),
            Show::Max => Number::of(sums.max),
            Show::Avg => Number::of(sums.avg()),
            Show::First => Number::of(sums.first.1),
            Show::Last => Number::of(sums.last.1),
            // A percentile is off by up to 1 %, but never lies outside the values.
            Show::Percentile(percent) => {
                Number::of(column.histogram.percentile(percent)?.max(sums.min).min(sums.max))
            }
        }
    })
}

/// A time by the clock of the cluster, in microseconds since 1970.
pub async fn time_us(client: &Client, table: &str, at: Option<At>) -> anyhow::Result<Option<u64>> {
    match at {
        Some(At { time_us, ago: None, .. }) => Ok(Some(time_us)),
        ago => Ok(timestamp(client, table, ago).await?.map(|ts| ts.ms().saturating_mul(1_000))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::shape::sums::{Histogram, Sums};

    #[test]
    fn percentiles_lie_among_the_values() {
        let mut histogram = Histogram::default();
        histogram.add(5.0);
        let column = Column { sums: Some(Sums::of(1, 5.0)), histogram };
        for show in [Show::Percentile(0.0), Show::Percentile(99.0), Show::Max, Show::Avg] {
            assert_eq!(json!(shown(show, std::slice::from_ref(&column))), json!(5.0), "{show}");
        }
        let endless = Column { sums: Some(Sums::of(1, f64::INFINITY)), histogram: Histogram::default() };
        assert_eq!(json!(shown(Show::Last, &[endless, Column::default()])), json!(["Infinity", null]));
    }
}
