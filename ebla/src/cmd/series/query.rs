//! `ebla series query` and `list`, and the points of `ebla export`.

use super::connect;
use super::points::{number_json, point_json, point_text, time_text};
use crate::cli::{Global, ListSeries, QuerySeries, Show};
use crate::cmd::{output, timestamp};
use crate::output::{Field, Notation, Output, argument_bytes, optional_bytes};
use crate::parse::At;
use ebla_client::{Bytes, Client, Column, Hlc, Names, SeriesPoints, SeriesQuery};
use serde_json::{Value as Json, json};
use std::io::{self, BufWriter, Write as _};
use std::time::Duration;

/// Prints points, or what they add up to.
pub async fn run(global: &Global, args: QuerySeries) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let mut out = output(global);
    let names = match (&args.series, &args.prefix) {
        (Some(series), _) => Names::One(argument_bytes(series, global.hex)),
        (None, prefix) => Names::Prefix(optional_bytes(prefix.as_ref(), global.hex)),
    };
    let to_us = time_us(&client, &args.table, args.until).await?.unwrap_or(u64::MAX);
    let from_us = time_us(&client, &args.table, args.since).await?.unwrap_or(0);
    let query = SeriesQuery { names, from_us, to_us, at: None };
    if args.step.is_none() && args.show.is_empty() {
        return show_points(&client, &args.table, &query, &mut out).await;
    }
    let show = if args.show.is_empty() { vec![Show::Avg] } else { args.show };
    let objects = sums_json(&client, &args.table, &query, (args.step, &show), &out, usize::MAX).await?;
    let names: Vec<String> = show.iter().map(Show::to_string).collect();
    let time = args.step.map(|_| "time");
    let columns: Vec<&str> =
        ["series"].into_iter().chain(time).chain(names.iter().map(String::as_str)).collect();
    out.list(&columns, &objects)
}

/// What points add up to, an object for each series and step; without a step one for each series. More than
/// `objects_max` of them are an error.
pub async fn sums_json(
    client: &Client,
    table: &str,
    query: &SeriesQuery,
    (step, show): (Option<Duration>, &[Show]),
    notation: &Notation,
    objects_max: usize,
) -> anyhow::Result<Vec<Json>> {
    let with_classes = show.iter().any(|show| matches!(show, Show::Percentile(_)));
    let step_us = step.map_or(0, |step| u64::try_from(step.as_micros()).unwrap_or(u64::MAX));
    let sums = client.sum_points_up_to(table, query, step_us, with_classes, objects_max).await?;
    let object = |((series, start_us), columns): (&(Bytes, u64), &Vec<Column>)| {
        let mut object = notation.object(vec![("series", Field::Bytes(series))]);
        if step.is_some() {
            object["time"] = time_text(*start_us).into();
        }
        for show in show {
            object[show.to_string()] = shown(*show, columns);
        }
        object
    };
    Ok(sums.steps.iter().map(object).collect())
}

/// One thing about the values of a step, a list if points have several.
fn shown(show: Show, columns: &[Column]) -> Json {
    let of = |column: &Column| {
        let sums = column.sums?;
        match show {
            Show::Count => Some(json!(sums.count)),
            Show::Sum => Some(number_json(sums.sum)),
            Show::Min => Some(number_json(sums.min)),
            Show::Max => Some(number_json(sums.max)),
            Show::Avg => Some(number_json(sums.avg())),
            Show::First => Some(number_json(sums.first.1)),
            Show::Last => Some(number_json(sums.last.1)),
            Show::Percentile(percent) => {
                // A percentile is 1 % away at most. It never lies beyond all values for that.
                let value = column.histogram.percentile(percent)?;
                Some(number_json(value.max(sums.min).min(sums.max)))
            }
        }
    };
    let mut values: Vec<Json> = columns.iter().map(|column| of(column).unwrap_or_default()).collect();
    if values.len() == 1 { values.remove(0) } else { values.into() }
}

async fn show_points(
    client: &Client,
    table: &str,
    query: &SeriesQuery,
    out: &mut Output,
) -> anyhow::Result<()> {
    for (series, points) in client.read_points(table, query).await? {
        for (time_us, values) in points.iter() {
            let line = if out.is_table() {
                out.fit(point_text(out, &series, time_us, values))
            } else {
                String::new()
            };
            let object = point_json(out, &series, time_us, values);
            out.stream(&object, || line)?;
        }
    }
    out.end_stream()
}

/// Prints the names of series.
pub async fn list(global: &Global, args: ListSeries) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let from_us = time_us(&client, &args.table, args.since).await?.unwrap_or(0);
    let query =
        SeriesQuery::prefix(optional_bytes(args.prefix.as_ref(), global.hex)).between(from_us, u64::MAX);
    let mut out = output(global);
    for series in client.list_series(&args.table, &query).await? {
        let line = out.text(&series);
        out.stream(&out.object(vec![("series", Field::Bytes(&series))]), || line)?;
    }
    out.end_stream()
}

/// Prints all points at a timestamp, a line each, as `ebla series write --file` reads them.
pub async fn export(client: &Client, table: &str, prefix: Bytes, at: Option<Hlc>) -> anyhow::Result<()> {
    let query = SeriesQuery { at, ..SeriesQuery::prefix(prefix) };
    let mut out = BufWriter::new(io::stdout());
    let notation = Notation::default();
    let print = |SeriesPoints { series, points }: SeriesPoints| -> anyhow::Result<()> {
        for (time_us, values) in points.iter() {
            writeln!(out, "{}", point_json(&notation, &series, time_us, values))?;
        }
        Ok(())
    };
    client.visit_points(table, &query, print).await?;
    out.flush()?;
    Ok(())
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
            assert_eq!(shown(show, std::slice::from_ref(&column)), json!(5.0), "{show}");
        }
        let endless = Column { sums: Some(Sums::of(1, f64::INFINITY)), histogram: Histogram::default() };
        assert_eq!(shown(Show::Last, &[endless, Column::default()]), json!(["Infinity", null]));
    }
}
