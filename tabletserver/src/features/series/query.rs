//! The answer of one tablet to a query: points, or what they add up to.
//!
//! An answer ends between two chunks, at a time within a very large one, at the end of the tablet, or of the
//! range that was asked for. `next` says where the client continues, at whatever server leads the tablet
//! there. So every point counts once, whatever is split or moved meanwhile.

use super::limits::{
    ANSWER_BYTES, ANSWER_BYTES_MAX, ANSWER_NAMES, ANSWER_POINTS, CLASSES_BYTES, NAME_BYTES_AT_ONCE,
    POINTS_AT_ONCE, STEP_BYTES, SUMS_BYTES,
};
use super::walk::{Walk, damaged};
use crate::host::backlog::Backlog;
use crate::request::Node;
use crate::request::read::{At, Files, Partial, ReadSpec, Rows, Stamped, TabletRead};
use crate::tablet::heat::Counts;
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::run::{Points, in_order};
use ebla_kernel::shape::series::{Blocks, Names, Selection, place_in_chunk};
use ebla_kernel::shape::sums::{Column, StepSums, Steps};
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

/// What of a query lies in one tablet here.
struct Part {
    read: TabletRead,
    blocks: Blocks,
    names: Names,
    /// Times in microseconds since 1970.
    time_us: Range<u64>,
    /// Earlier answers have the points of the first chunk that lie before.
    first_us: u64,
}

/// What is ready of an answer.
struct Ready {
    time_us: Range<u64>,
    wanted: Option<Steps>,
    sums: StepSums,
    points: Vec<v1::SeriesPoints>,
    /// Points that were read.
    count: usize,
    /// Bytes of `points`, and of the names of the series of each step.
    bytes: usize,
    /// Most values that a point has had.
    width: usize,
}

/// Answers a query for the tablet in which its range begins.
///
/// # Errors
/// As the API says of `Query`.
pub async fn query(node: Arc<Node>, request: v1::QueryRequest) -> Result<v1::QueryResponse, ApiError> {
    let v1::QueryRequest { range, step_us, all_together, with_classes } = request;
    let (from_us, to_us, wants_sums) = match &range {
        Some(range) => (range.from_us, end(range), step_us > 0 || all_together),
        None => return Err(no_range()),
    };
    let steps = Steps { from_us, to_us, step_us, with_histogram: with_classes };
    let read = move |part: &Part, rows: Rows<'_>| part.answer(rows, wants_sums.then_some(steps));
    let Stamped { value: Partial { found, next }, stamp } = run(node, range, read).await?;
    // It always names its position, because a client adds up the answers of a tablet.
    Ok(v1::QueryResponse {
        next: next.unwrap_or_default(),
        ts: stamp.at.0,
        position: stamp.position,
        ..found
    })
}

/// Names the series that have points in the tablet in which the range begins.
///
/// # Errors
/// As the API says of `ListSeries`.
pub async fn list(
    node: Arc<Node>,
    request: v1::ListSeriesRequest,
) -> Result<v1::ListSeriesResponse, ApiError> {
    let read = |part: &Part, rows: Rows<'_>| {
        part.walk(rows).map_or(Ok(Partial::default()), |walk| walk.names(ANSWER_NAMES))
    };
    let Stamped { value: Partial { found, next }, stamp } = run(node, request.range, read).await?;
    Ok(v1::ListSeriesResponse { series: found, next: next.unwrap_or_default(), ts: stamp.at.0 })
}

/// Reads what lies in one tablet.
async fn run<T: Send + 'static>(
    node: Arc<Node>,
    range: Option<v1::SeriesRange>,
    read: impl FnOnce(&Part, Rows<'_>) -> Result<Partial<T>, ApiError> + Send + 'static,
) -> Result<Stamped<Partial<T>>, ApiError> {
    node.meters.scan();
    let range = range.ok_or_else(no_range)?;
    let (table, blocks) = node.table_of_series(&range.table)?;
    let (to_us, keys) = (end(&range), convert::range(range.from_key, range.to_key)?);
    let (keys, first_us) = match place_in_chunk(keys.start()) {
        Some((chunk, time_us)) => (KeyRange::new(chunk, keys.end().cloned()).unwrap_or_default(), time_us),
        None => (keys, 0),
    };
    let reached = node.begin_read(table, ReadSpec::new(&keys, At::from_wire(range.at_ts)))?.reach().await?;
    // What has expired as the table is set now is not shown, although some of it may still be there.
    let time_us = range.from_us.max(blocks.oldest_us(reached.at()))..to_us;
    let names = if range.series.is_empty() { Names::Prefix(range.prefix) } else { Names::One(range.series) };
    let (part, backlog) =
        (Part { read: reached, blocks, names, time_us, first_us }, node.extensions.get::<Backlog>());
    let reading = backlog.read(move || {
        part.read.run(Files::Read, |rows| {
            let Partial { found, next } = read(&part, rows)?;
            let next = next.or_else(|| rows.tablet.range.end().cloned());
            Ok(Partial { found, next: next.filter(|next| keys.end().is_none_or(|end| next < end)) })
        })
    });
    reading.await?
}

impl Part {
    /// None where no time is left.
    fn walk<'a>(&self, rows: Rows<'a>) -> Option<Walk<'a>> {
        let wanted = Selection::new(self.names.clone(), self.blocks, (self.time_us.start, self.time_us.end))?;
        Some(Walk { rows, range: self.read.range.clone(), wanted, merging: Some(self.blocks) })
    }

    fn answer(&self, rows: Rows<'_>, wanted: Option<Steps>) -> Result<Partial<v1::QueryResponse>, ApiError> {
        let Some(walk) = self.walk(rows) else { return Ok(Partial::default()) };
        let mut ready = Ready::new(self.time_us.clone(), wanted);
        let (mut read, mut first_us, mut rest) = (0, self.first_us, None);
        let next = walk.chunks(|chunk| {
            read += chunk.points().map(<[u8]>::len).sum::<usize>();
            let from_us = std::mem::take(&mut first_us);
            let found = in_order(chunk.points(), self.blocks.start_of(chunk.chunk), |run| {
                if rest.is_none() {
                    let left_us = ready.add(&chunk.series, run, from_us);
                    rest = left_us.zip(chunk.runs.first()).map(|(time_us, (run, _))| run.place_at(time_us));
                }
            });
            found.map_err(|error| damaged(&chunk.series, &error))?;
            Ok(rest.is_none() && ready.count < ANSWER_POINTS && ready.bytes() < ANSWER_BYTES)
        })?;
        self.read.node.heat.note_page(rows.tablet, self.read.range.start(), Counts::read(read));
        Ok(Partial { found: ready.into_wire(), next: rest.or(next) })
    }
}

impl Ready {
    fn new(time_us: Range<u64>, wanted: Option<Steps>) -> Self {
        Self { time_us, wanted, sums: StepSums::default(), points: Vec::new(), count: 0, bytes: 0, width: 0 }
    }

    fn into_wire(self) -> v1::QueryResponse {
        let steps = self.sums.steps.into_iter().map(step_to_wire).collect();
        v1::QueryResponse { points: self.points, steps, ..v1::QueryResponse::default() }
    }

    /// What it takes in a message.
    fn bytes(&self) -> usize {
        let has_classes = self.wanted.is_some_and(|steps| steps.with_histogram);
        let classes_bytes = if has_classes { CLASSES_BYTES } else { 0 };
        self.bytes + self.sums.steps.len() * (STEP_BYTES + self.width * SUMS_BYTES + classes_bytes)
    }

    /// Adds the points from a time on, as many as fit. Gives the time of the first that does not.
    fn add(&mut self, series: &Bytes, run: &Points, from_us: u64) -> Option<u64> {
        let mut at = run.times_us.partition_point(|time_us| *time_us < from_us);
        self.width = self.width.max(run.width);
        // Each step has a copy of the name.
        let weight = if self.wanted.is_some() { series.len().div_ceil(NAME_BYTES_AT_ONCE).max(1) } else { 1 };
        while at < run.len() {
            if self.bytes() >= ANSWER_BYTES_MAX {
                return Some(run.times_us[at]);
            }
            let end = run.len().min(at + POINTS_AT_ONCE / weight);
            let is_all = end - at == run.len();
            let some = if is_all { Cow::Borrowed(run) } else { Cow::Owned(run.part(at..end)) };
            match &self.wanted {
                Some(steps) => {
                    let before = self.sums.steps.len();
                    self.sums.add(series, &some, steps);
                    self.bytes += (self.sums.steps.len() - before) * series.len();
                }
                None => self.add_points(series, &some),
            }
            self.count += end - at;
            at = end;
        }
        None
    }

    /// Adds the points that lie in the time of the query.
    fn add_points(&mut self, series: &Bytes, points: &Points) {
        let from = points.times_us.partition_point(|time_us| *time_us < self.time_us.start);
        let to = points.times_us.partition_point(|time_us| *time_us < self.time_us.end);
        if from < to {
            let Points { times_us, values, .. } = points.part(from..to);
            self.bytes += series.len() + 8 * (times_us.len() + values.len());
            self.points.push(v1::SeriesPoints { series: series.clone(), times_us, values });
        }
    }
}

/// The first time behind a query.
fn end(range: &v1::SeriesRange) -> u64 {
    if range.to_us == 0 { u64::MAX } else { range.to_us }
}

fn no_range() -> ApiError {
    ApiError::new(Reason::BadRequest, "the request names no series: give a `range`")
}

fn step_to_wire(((series, start_us), columns): ((Bytes, u64), Vec<Column>)) -> v1::SeriesStep {
    let columns = columns.into_iter().map(|column| {
        let Some(sums) = column.sums else { return v1::SeriesSums::default() };
        v1::SeriesSums {
            count: sums.count,
            sum: sums.sum,
            min: sums.min,
            max: sums.max,
            first_us: sums.first.0,
            first: sums.first.1,
            last_us: sums.last.0,
            last: sums.last.1,
            classes: column.histogram.counts.keys().copied().collect(),
            class_counts: column.histogram.counts.values().copied().collect(),
        }
    });
    v1::SeriesStep { series, start_us, columns: columns.collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::limits::{POINT_VALUES_MAX, SERIES_NAME_BYTES_MAX};
    use ebla_proto::message::MESSAGE_BYTES;
    use prost::Message as _;

    #[test]
    fn steps_count_for_about_the_bytes_that_they_take() {
        let (mut run, step_us) = (Points::of_width(1), 3_600_000_000);
        let steps = Steps { from_us: 0, to_us: u64::MAX, step_us, with_histogram: false };
        let mut ready = Ready::new(0..u64::MAX, Some(steps));
        (0..1_000_u64).for_each(|hour| run.push((400_000 + hour) * step_us, &[0.5]));
        assert_eq!(ready.add(&Bytes::from_static(b"cpu/host-1"), &run, 0), None);
        let counted = ready.bytes();
        let taken = ready.into_wire().encoded_len();
        assert!((taken..2 * taken).contains(&counted), "{counted} bytes count for {taken}");
    }

    #[test]
    fn steps_of_the_longest_name_fit_a_message() {
        let mut run = Points::of_width(POINT_VALUES_MAX);
        (1..2_000_u64).for_each(|at| run.push(at, &[0.5; POINT_VALUES_MAX]));
        let steps = Steps { from_us: 0, to_us: u64::MAX, step_us: 1, with_histogram: false };
        let mut ready = Ready::new(0..u64::MAX, Some(steps));
        assert!(ready.add(&vec![b'a'; SERIES_NAME_BYTES_MAX].into(), &run, 0).is_some());
        assert!(ready.into_wire().encoded_len() < MESSAGE_BYTES);
    }

    #[test]
    fn an_answer_about_a_large_chunk_has_several_parts() {
        let mut run = Points::of_width(POINT_VALUES_MAX);
        (0..300_000_u64).for_each(|at| run.push(1_000 + at, &[at as f64; POINT_VALUES_MAX]));
        let (series, time) = (Bytes::from(vec![b'a'; SERIES_NAME_BYTES_MAX]), (2_000, 299_000));
        let steps = Steps { from_us: time.0, to_us: time.1, step_us: 10, with_histogram: false };
        for wanted in [None, Some(steps)] {
            let (mut from_us, mut parts, mut points, mut count) = (0, 0, 0, 0);
            loop {
                let mut ready = Ready::new(time.0..time.1, wanted);
                let left_us = ready.add(&series, &run, from_us);
                parts += 1;
                points += ready.points.iter().map(|points| points.times_us.len()).sum::<usize>();
                let sums = ready.sums.steps.values().filter_map(|columns| columns[0].sums);
                count += sums.map(|sums| sums.count).sum::<u64>();
                assert!(ready.into_wire().encoded_len() < MESSAGE_BYTES);
                let Some(left_us) = left_us else { break };
                assert!(left_us > from_us);
                from_us = left_us;
            }
            assert!(parts > 1);
            assert_eq!(if wanted.is_some() { count } else { points as u64 }, 297_000);
        }
    }
}
