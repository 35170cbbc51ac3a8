//! The pieces of tablets that a scan reads, for each shape. Conditions on keys, topics, names and times narrow them.

use super::Scan;
use super::piece::Piece;
use crate::catalog::layout::Layout;
use crate::error::Result;
use crate::expr::arrays::bytes;
use crate::limits::RANGES_MAX;
use crate::plan::access::conditions::alternatives;
use crate::plan::access::ranges::key_ranges;
use bytes::Bytes;
use datafusion::logical_expr::Operator;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Hlc, Offset, SeriesQuery, v1};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::{log, series};
use ebla_schema::Datum;
use ebla_wide::WideClient as _;
use std::collections::BTreeSet;
use std::ops::Range;

/// They are disjoint, and those of rows are in key order.
pub(super) async fn pieces(scan: &Scan) -> Result<Vec<Piece>> {
    let (Scan { table, conditions, .. }, client) = (scan, &scan.reading.client);
    let ranges = match table.layout {
        Layout::Rows | Layout::Wide(_) => key_ranges(table, conditions),
        Layout::Log { lanes } => log_ranges(scan, lanes).await?,
        Layout::Series => return series_pieces(scan).await,
    };
    let mut pieces = Vec::new();
    for range in ranges {
        let tablets = match table.layout {
            Layout::Wide(_) => client.wide(&table.name).tablet_ranges(&range).await?,
            _ => client.internal().tablet_ranges(&table.name, &range).await?,
        };
        pieces.extend(tablets.into_iter().map(|range| Piece::new(range, None)));
    }
    Ok(pieces)
}

/// A condition on the time gives a range in each lane.
async fn log_ranges(scan: &Scan, lanes: u16) -> Result<Vec<KeyRange>> {
    let (reading, times) = (&scan.reading, times(scan, 3));
    let (topics_max, is_timed) = (RANGES_MAX / usize::from(lanes.max(1)), times != (0..u64::MAX));
    let mut topics: Vec<_> = match names(scan) {
        Some(topics) => topics.into_iter().collect(),
        None if is_timed && let Some(topics) = few_topics(scan, topics_max).await? => topics,
        None => return Ok(vec![KeyRange::prefix(prefix(scan))]),
    };
    topics.retain(|topic| log::check_topic(topic).is_ok());
    if !is_timed || topics.len() > topics_max {
        return Ok(topics.iter().map(|topic| log::topic_range(topic)).collect());
    }
    let offset = |us: u64| Offset::end_of(Hlc::new((us / 1_000).min(reading.at().ms()), u16::MAX));
    let (after, upto) = (times.start.checked_sub(1_000).map_or(Offset::FIRST, offset), offset(times.end));
    Ok(topics
        .iter()
        .flat_map(|topic| (0..lanes).filter_map(|lane| log::messages(topic, lane, after, upto)))
        .collect())
}

/// The topics with the prefix of a scan, at its timestamp. None if there are too many.
async fn few_topics(scan: &Scan, topics_max: usize) -> Result<Option<Vec<Bytes>>> {
    let (Scan { table, reading, .. }, all, mut topics) = (scan, KeyRange::prefix(prefix(scan)), Vec::new());
    let (mut from, at_ts) = (all.start().clone(), reading.at().0);
    while topics.len() <= topics_max {
        let (table, to) = (table.name.clone(), all.end().cloned().unwrap_or_default());
        let first = v1::ScanRequest { table, from, to, at_ts, limit: 1, ..Default::default() };
        let input = Some(v1::run_request::Input::Scan(first));
        let read =
            reading.client.internal().run_fragment(&v1::RunRequest { input, ..Default::default() }).await?;
        from = read.next;
        if let Some(row) = read.rows.first() {
            let Some(log::LogKey { topic, .. }) = log::LogKey::of(&row.key) else { break };
            from = log::topic_range(&topic).end().cloned().unwrap_or_default();
            topics.push(topic);
        }
        if from.is_empty() || !all.contains(&from) {
            return Ok(Some(topics));
        }
    }
    Ok(None)
}

async fn series_pieces(scan: &Scan) -> Result<Vec<Piece>> {
    let (Scan { table, reading, .. }, times) = (scan, times(scan, 1));
    let queries = match names(scan) {
        _ if times.is_empty() => Vec::new(),
        Some(names) => {
            names.into_iter().filter(|name| series::check_name(name).is_ok()).map(SeriesQuery::of).collect()
        }
        None => vec![SeriesQuery::prefix(prefix(scan))],
    };
    let mut pieces = Vec::new();
    for query in queries {
        let query = SeriesQuery { at: Some(reading.at()), ..query.between(times.start, times.end) };
        for series in reading.client.series_ranges(&table.name, &query).await? {
            let range = ebla_proto::convert::range(series.from_key.clone(), series.to_key.clone());
            pieces.extend(range.map(|range| Piece::new(range, Some(series))));
        }
    }
    Ok(pieces)
}

/// The value of `op` on the first column in each alternative, if each has one.
fn compared(scan: &Scan, op: Operator) -> Option<BTreeSet<Bytes>> {
    let alternatives = alternatives(&scan.conditions, &[&scan.table.columns[0]]);
    alternatives.iter().map(|all| bytes(&all.iter().find(|comparison| comparison.op == op)?.value)).collect()
}

/// The only topics or series that the conditions allow.
fn names(scan: &Scan) -> Option<BTreeSet<Bytes>> {
    compared(scan, Operator::Eq)
}

fn prefix(scan: &Scan) -> Bytes {
    compared(scan, Operator::LikeMatch)
        .filter(|all| all.len() == 1)
        .and_then(|mut all| all.pop_first())
        .unwrap_or_default()
}

/// The microseconds that the conditions allow in a column.
fn times(scan: &Scan, column: usize) -> Range<u64> {
    let mut times = 0..u64::MAX;
    let [only] = &alternatives(&scan.conditions, &[&scan.table.columns[column]])[..] else {
        return times;
    };
    for comparison in only {
        let Datum::Timestamp(us) = comparison.value else { continue };
        let us = u64::try_from(us).unwrap_or(0);
        if matches!(comparison.op, Operator::Eq | Operator::Gt | Operator::GtEq) {
            times.start = times.start.max(us);
        }
        if matches!(comparison.op, Operator::Eq | Operator::Lt | Operator::LtEq) {
            times.end = times.end.min(us + 1);
        }
    }
    times
}
