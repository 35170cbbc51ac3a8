//! Points on their way into a series table: cut by place, put together by tablet, written at the same time.
//!
//! A part that a server refuses for its time or name does not hold up the others. A batch is tried again
//! under its token, so that no old value is written over a newer one.

use crate::calls::{Outcome, Ticket, TokenOwner, WriteOptions};
use crate::client::Client;
use crate::connections::{Deadline, EncodedWrite, Lane};
use crate::error::Error;
use crate::limits::{MESSAGE_BYTES_MAX, PARTS_IN_FLIGHT, POINTS_BATCH_BYTES, POINTS_BATCH_RUNS};
use crate::routes::{KnownSpreads, Lookup};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::{POINT_VALUES_MAX, RUN_POINTS_MAX};
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::run::Points;
use ebla_kernel::shape::series::{BadPoint, Blocks, RunKey, check_name, route, spreads};
use ebla_kernel::shape::spread::{Part, Spread, Spreads, suffices};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::series_service_client::SeriesServiceClient;
use futures::stream::{self, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Points of one series.
#[derive(Clone, PartialEq, Debug)]
pub struct SeriesPoints {
    /// The name of the series: 1 to 4,000 bytes without a zero byte. More than 512 need cluster version 3.
    pub series: Bytes,
    /// Its points, in any order. Of those with the same time the last one counts.
    pub points: Points,
}

impl SeriesPoints {
    /// The points that a client wrote with a row of a table of this shape. None for any other row.
    #[must_use]
    pub fn of_row(key: &Bytes, run: &Bytes, shape: Shape) -> Option<Self> {
        let (blocks, key) = (Blocks::of(shape)?, RunKey::of(key)?);
        if key.is_packed() || key.chunk.block == 0 {
            return None;
        }
        let points = Points::decode(run, blocks.start_of(key.chunk)).ok()?;
        Some(Self { series: key.series, points })
    }
}

/// Points of which it is not certain that they are written.
#[derive(Clone, Debug)]
pub struct UnwrittenPoints {
    /// Which.
    pub points: SeriesPoints,
    /// Why. If it is definite, they are not written. After a timeout, its fact `ticket` may name the write for
    /// [`Client::outcome`].
    pub error: Error,
}

/// Points that lie together.
#[derive(Clone, Debug)]
struct Piece {
    series: Bytes,
    part: Part,
}

impl Piece {
    fn refused(self, error: Error) -> UnwrittenPoints {
        UnwrittenPoints { points: self.into_points(), error }
    }

    fn into_points(self) -> SeriesPoints {
        SeriesPoints { series: self.series, points: self.part.points }
    }

    fn to_op(&self, known: &KnownSpreads) -> v1::WriteOp {
        let Points { times_us, values, .. } = self.part.points.clone();
        let points = Some(v1::SeriesPoints { series: self.series.clone(), times_us, values });
        let (slot, spreads_ts) = (Some(u32::from(self.part.slot)), known.spreads.known_at.0);
        let points = v1::PointsOp { points, slot, spreads_ts };
        v1::WriteOp { op: Some(v1::write_op::Op::Points(points)), condition: None }
    }

    fn bytes(&self) -> usize {
        self.series.len() + 8 * (self.part.points.times_us.len() + self.part.points.values.len())
    }
}

/// What became of a batch.
#[derive(Default)]
struct Written {
    /// Nothing was written of these, because they lie elsewhere.
    again: Vec<SeriesPoints>,
    unwritten: Vec<UnwrittenPoints>,
}

impl Client {
    /// Writes points of any number of series. Gives back those of which it is not certain that they are
    /// written; none if all are. A point that is written again replaces the first one. Of points with the
    /// same series and time the last one counts.
    ///
    /// ```no_run
    /// use ebla_client::{Bytes, Client, Error, Points, SeriesPoints, WriteOptions};
    ///
    /// async fn note(client: &Client, time_us: u64, load: f64) -> Result<(), Error> {
    ///     let points = Points::one(time_us, &[load]);
    ///     let cpu = SeriesPoints { series: Bytes::from("cpu/host-1"), points };
    ///     let unwritten = client.write_points("metrics", vec![cpu], WriteOptions::default()).await?;
    ///     unwritten.into_iter().next().map_or(Ok(()), |points| Err(points.error))
    /// }
    /// ```
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE`, or that no server can be reached; nothing was written then.
    pub async fn write_points(
        &self,
        table: &str,
        points: Vec<SeriesPoints>,
        options: WriteOptions,
    ) -> Result<Vec<UnwrittenPoints>, Error> {
        let deadline = Deadline::after(self.timeout);
        let blocks = self.blocks(table).await?;
        let (mut left, mut unwritten, mut is_begun) = (points, Vec::new(), false);
        while !left.is_empty() {
            let last_us = left.iter().filter_map(|points| points.points.times_us.iter().max()).max();
            let known = match self.spreads(table, last_us.copied().unwrap_or_default()).await {
                Ok(known) if !deadline.has_passed() => known,
                Err(error) if !is_begun => return Err(error),
                late => {
                    let error =
                        late.err().unwrap_or_else(|| Error::timed_out("the write", self.timeout, None));
                    let late = left.into_iter();
                    unwritten.extend(late.map(|points| UnwrittenPoints { points, error: error.clone() }));
                    return Ok(unwritten);
                }
            };
            is_begun = true;
            let pieces = cut(std::mem::take(&mut left), &known, blocks, &mut unwritten);
            let batches = self.batches(table, pieces, deadline, &mut unwritten).await;
            let writes = batches.into_iter().map(|batch| self.write_batch(table, batch, &known, options));
            let mut writes = stream::iter(writes).buffer_unordered(PARTS_IN_FLIGHT);
            while let Some(written) = writes.next().await {
                left.extend(written.again);
                unwritten.extend(written.unwritten);
            }
            if !left.is_empty() {
                self.shared.spreads.forget(table);
                // With the old map the same batches would be refused again, until the deadline.
                let _ = self.router().refresh(table, Instant::now(), deadline).await;
            }
        }
        Ok(unwritten)
    }

    /// How the time of a table is cut.
    pub(crate) async fn blocks(&self, table: &str) -> Result<Blocks, Error> {
        let shape = self.shape(table).await?;
        Blocks::of(shape).ok_or_else(|| {
            let hint = format!(
                "table {table:?} has the shape {}: points need a table with the shape series",
                shape.name()
            );
            Error::new(Reason::WrongShape, hint)
        })
    }

    /// Puts pieces together that lie in one tablet.
    async fn batches(
        &self,
        table: &str,
        pieces: Vec<Piece>,
        deadline: Deadline,
        unwritten: &mut Vec<UnwrittenPoints>,
    ) -> Vec<Vec<Piece>> {
        let mut full = Vec::new();
        let mut open = BTreeMap::<Bytes, (usize, Vec<Piece>)>::new();
        for piece in pieces {
            let key = route(piece.part.slot, &piece.series, piece.part.chunk);
            let tablet = match self.router().find_route(table, Lookup::At(&key), deadline).await {
                Ok(tablet) => tablet,
                Err(error) => {
                    unwritten.push(piece.refused(error));
                    continue;
                }
            };
            let (bytes, batch) = open.entry(tablet.start).or_default();
            if *bytes >= POINTS_BATCH_BYTES || batch.len() >= POINTS_BATCH_RUNS {
                full.push(std::mem::take(batch));
                *bytes = 0;
            }
            *bytes += piece.bytes();
            batch.push(piece);
        }
        full.extend(open.into_values().map(|(_, batch)| batch));
        full
    }

    /// Writes a batch without the pieces that the server refuses for themselves.
    async fn write_batch(
        &self,
        table: &str,
        mut batch: Vec<Piece>,
        known: &KnownSpreads,
        options: WriteOptions,
    ) -> Written {
        let mut written = Written::default();
        while !batch.is_empty() {
            let outcome = self.write_pieces(table, &batch, known, options).await;
            let Err(error) = outcome.and_then(Outcome::committed) else { return written };
            let is_elsewhere = matches!(error.reason(), Reason::BatchSpansTablets | Reason::SeriesSpread);
            let is_about_one = matches!(error.reason(), Reason::PointTime | Reason::BadRequest);
            let refused = error.fact("op").and_then(|op| op.parse::<usize>().ok());
            match refused.filter(|at| is_about_one && *at < batch.len()) {
                Some(at) => written.unwritten.push(batch.remove(at).refused(error)),
                None if is_elsewhere => {
                    written.again = batch.into_iter().map(Piece::into_points).collect();
                    return written;
                }
                None => {
                    written.unwritten.extend(batch.into_iter().map(|piece| piece.refused(error.clone())));
                    return written;
                }
            }
        }
        written
    }

    async fn write_pieces(
        &self,
        table: &str,
        batch: &[Piece],
        known: &KnownSpreads,
        options: WriteOptions,
    ) -> Result<Outcome, Error> {
        let Some(Piece { series, part }) = batch.first() else {
            return Err(Error::new(Reason::BadRequest, "there are no points to write"));
        };
        let key = route(part.slot, series, part.chunk);
        let ticket = Ticket { token: self.shared.new_token(), table: table.to_owned(), key };
        let write = EncodedWrite::new(table, options.ack, batch.iter().map(|piece| piece.to_op(known)))?;
        self.write_until_known(write, ticket, TokenOwner::Client).await
    }

    /// Spreads that suffice to find the place of points up to `last_us`, microseconds since 1970.
    ///
    /// # Errors
    /// As [`Client::get`]; `WRONG_SHAPE` for a table that has no series.
    pub(crate) async fn spreads(&self, table: &str, last_us: u64) -> Result<KnownSpreads, Error> {
        if let Some(known) = self.shared.spreads.get(table)
            && suffices(known.spreads.known_at, last_us)
        {
            return Ok(known);
        }
        let request = v1::GetSpreadsRequest { table: table.to_owned(), at_ts: 0 };
        let call = |line| async { series_service(line).get_spreads(request.clone()).await };
        let at = Instant::now();
        let answer: v1::GetSpreadsResponse =
            self.at_leader(table, spreads().start(), Lane::Scans, call).await?;
        let spread = |wire: v1::SeriesSpread| {
            // A number of a newer release counts as one way: the server then refuses the points.
            let ways = u8::try_from(wire.ways).unwrap_or(1);
            (wire.series, Spread { from_us: wire.from_us, ways })
        };
        let spreads = Spreads::new(Hlc(answer.ts), answer.spreads.into_iter().map(spread));
        let known = KnownSpreads { spreads: Arc::new(spreads), at };
        self.shared.spreads.put(table, known.clone());
        Ok(known)
    }
}

/// Cuts points by their places. Those that no server would take are named at once.
fn cut(
    all: Vec<SeriesPoints>,
    known: &KnownSpreads,
    blocks: Blocks,
    unwritten: &mut Vec<UnwrittenPoints>,
) -> Vec<Piece> {
    let (now, mut pieces) = (known.now(), Vec::new());
    let mut good = Vec::new();
    for points in all.into_iter().filter(|points| !points.points.is_empty()) {
        match check(&points.series, &points.points) {
            Ok(()) => good.push(points),
            Err(error) => unwritten.push(UnwrittenPoints { points, error }),
        }
    }
    for SeriesPoints { series, points } in joined(good) {
        let (points, refused) = in_time(points, blocks, now);
        unwritten.extend(refused.into_iter().map(|(points, error)| {
            let points = SeriesPoints { series: series.clone(), points };
            UnwrittenPoints { points, error }
        }));
        for part in known.spreads.cut(&series, &points.sorted(), blocks) {
            pieces.extend(short(part).map(|part| Piece { series: series.clone(), part }));
        }
    }
    pieces
}

/// Puts together what belongs to one series, without points that a later one replaces: servers get the pieces
/// in any order.
fn joined(all: Vec<SeriesPoints>) -> Vec<SeriesPoints> {
    let mut series = BTreeMap::<Bytes, Vec<Points>>::new();
    for points in all {
        series.entry(points.series).or_default().push(points.points);
    }
    let mut joined = Vec::with_capacity(series.len());
    for (series, runs) in series {
        let runs = distinct(runs).into_iter();
        joined.extend(runs.map(|points| SeriesPoints { series: series.clone(), points }));
    }
    joined
}

/// Points with the same number of values in one run. No two of these runs have a time in common.
fn distinct(runs: Vec<Points>) -> Vec<Points> {
    if runs.len() == 1 {
        return runs;
    }
    let mut widths = BTreeMap::<usize, Vec<Points>>::new();
    let is_even = runs.iter().all(|run| run.width == runs[0].width);
    let mut later = BTreeSet::new();
    for mut run in runs.into_iter().rev() {
        if !is_even {
            run = run.parted(|time_us| !later.contains(&time_us)).0;
            later.extend(run.times_us.iter().copied());
        }
        widths.entry(run.width).or_default().push(run);
    }
    let merged = |mut runs: Vec<Points>| {
        runs.reverse();
        Points::merged(runs)
    };
    widths.into_values().map(merged).collect()
}

/// A part in as many as one operation may have points.
fn short(part: Part) -> impl Iterator<Item = Part> {
    let Part { slot, chunk, points } = part;
    let cuts = (0..points.len()).step_by(RUN_POINTS_MAX);
    cuts.map(move |from| {
        let points = points.part(from..points.len().min(from + RUN_POINTS_MAX));
        Part { slot, chunk, points }
    })
}

fn check(series: &[u8], points: &Points) -> Result<(), Error> {
    check_name(series).map_err(|bad| refused(&bad))?;
    if !(1..=POINT_VALUES_MAX).contains(&points.width) || points.values.len() != points.len() * points.width {
        let hint =
            format!("each point of a series has 1 to {POINT_VALUES_MAX} values, as many as the others");
        return Err(Error::new(Reason::BadRequest, hint));
    }
    Ok(())
}

/// The points whose times servers take, and the others: too old ones, and those too far in the future.
fn in_time(points: Points, blocks: Blocks, now: Hlc) -> (Points, Vec<(Points, Error)>) {
    let check = |points: &Points| {
        let first_us = points.times_us.iter().min().copied().unwrap_or_default();
        let last_us = points.times_us.iter().max().copied().unwrap_or_default();
        blocks.check((first_us, last_us), now).map_err(|bad| refused(&bad))
    };
    if check(&points).is_ok() {
        return (points, Vec::new());
    }
    let (good, others) = points.parted(|time_us| blocks.check((time_us, time_us), now).is_ok());
    let (old, ahead) = others.parted(|time_us| time_us < blocks.oldest_us(now));
    let mut others = Vec::new();
    for points in [old, ahead].into_iter().filter(|points| !points.is_empty()) {
        if let Err(error) = check(&points) {
            others.push((points, error));
        }
    }
    (good, others)
}

pub(crate) fn refused(bad: &BadPoint) -> Error {
    let reason = match bad {
        BadPoint::Name(_) => Reason::BadRequest,
        BadPoint::Ahead(_) | BadPoint::Expired => Reason::PointTime,
    };
    Error::new(reason, bad.to_string())
}

pub(super) fn series_service(line: Line) -> SeriesServiceClient<Line> {
    SeriesServiceClient::new(line).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::limits::POINT_AHEAD_MS;

    #[test]
    fn the_last_of_points_with_the_same_time_is_written() {
        let point = |series: &'static str, time_us, values: &[f64]| SeriesPoints {
            series: series.into(),
            points: Points::one(time_us, values),
        };
        let one_width = joined(vec![
            point("cpu", 7, &[1.0]),
            point("disk", 7, &[5.0]),
            point("cpu", 8, &[2.0]),
            point("cpu", 7, &[3.0]),
        ]);
        let cpu = Points { times_us: vec![7, 8], width: 1, values: vec![3.0, 2.0] };
        assert_eq!(one_width, [SeriesPoints { series: "cpu".into(), points: cpu }, point("disk", 7, &[5.0])]);
        let two_widths = joined(vec![
            point("cpu", 7, &[1.0]),
            point("cpu", 8, &[2.0, 2.5]),
            point("cpu", 7, &[3.0, 3.5]),
            point("cpu", 8, &[4.0]),
        ]);
        assert_eq!(two_widths, [point("cpu", 8, &[4.0]), point("cpu", 7, &[3.0, 3.5])]);
    }

    #[test]
    fn a_point_out_of_its_time_spoils_no_other_one() {
        let blocks = Blocks::of(Shape::Series { block_ms: 3_600_000, keep_ms: Some(3_600_000) }).unwrap();
        let now = Hlc::new(10 * 3_600_000, 0);
        let (old_us, now_us) = (7 * 3_600_000_000, now.ms() * 1_000);
        let ahead_us = now_us + (POINT_AHEAD_MS + 1) * 1_000;
        let mut points = Points::of_width(1);
        [ahead_us, now_us, old_us, now_us + 1].into_iter().for_each(|time_us| points.push(time_us, &[1.0]));
        let (good, others) = in_time(points, blocks, now);
        assert_eq!(good.times_us, [now_us, now_us + 1]);
        let others: Vec<(Vec<u64>, Reason)> =
            others.into_iter().map(|(points, error)| (points.times_us, error.reason())).collect();
        assert_eq!(others, [(vec![old_us], Reason::PointTime), (vec![ahead_us], Reason::PointTime)]);
        let (again, others) = in_time(good.clone(), blocks, now);
        assert!(again == good && others.is_empty());
    }
}
