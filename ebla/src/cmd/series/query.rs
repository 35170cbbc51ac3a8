//! `ebla series query` and `list`, and the points of `ebla export`.

use super::connect;
use crate::cli::{Global, ListSeries, QuerySeries};
use crate::cmd::output;
use crate::operations::points::{Point, point_text};
use crate::operations::series::{SeriesName, Show, aggregate, time_us};
use crate::output::{Notation, Output, argument_bytes, optional_bytes};
use ebla_client::{Bytes, Client, Hlc, Names, SeriesPoints, SeriesQuery};
use std::io::{BufWriter, Write as _};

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
    let query = SeriesQuery { names, from_us, to_us, ..SeriesQuery::default() };
    if args.step.is_none() && args.show.is_empty() {
        return show_points(&client, &args.table, &query, &mut out).await;
    }
    let show = if args.show.is_empty() { vec![Show::Avg] } else { args.show };
    let objects = aggregate(&client, &args.table, &query, (args.step, &show), &out, usize::MAX).await?;
    let names: Vec<String> = show.iter().map(Show::to_string).collect();
    let time = args.step.map(|_| "time");
    let columns: Vec<&str> =
        ["series"].into_iter().chain(time).chain(names.iter().map(String::as_str)).collect();
    out.list(&columns, &objects)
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
            let object = Point::new(out, &series, time_us, values);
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
        out.stream(&SeriesName::new(&out, &series), || line)?;
    }
    out.end_stream()
}

/// Prints all points at a timestamp, a line each, as `ebla series write --file` reads them.
pub async fn export(client: &Client, table: &str, prefix: Bytes, at: Option<Hlc>) -> anyhow::Result<()> {
    let query = SeriesQuery { at, ..SeriesQuery::prefix(prefix) };
    let mut out = BufWriter::new(crate::terminal::stdout());
    let notation = Notation::default();
    let print = |SeriesPoints { series, points }: SeriesPoints| -> anyhow::Result<()> {
        for (time_us, values) in points.iter() {
            writeln!(out, "{}", serde_json::to_string(&Point::new(&notation, &series, time_us, values))?)?;
        }
        Ok(())
    };
    client.visit_points(table, &query, print).await?;
    out.flush()?;
    Ok(())
}
