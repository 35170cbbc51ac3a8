//! Queries of series: every server sums up what lies with it, and the parts are joined here.
//!
//! All parts are read as of one timestamp. A part that is read in several answers continues where the last
//! one ended, at whatever server leads the tablet by then.

use super::pin::ReadPin;
use super::points::{SeriesPoints, refused, series_service};
use crate::calls::ReadPosition;
use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::COUNT_TABLETS_OPEN;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::POINT_AHEAD_MS;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::run::Points;
use ebla_kernel::shape::series::{Names, Selection, check_name};
use ebla_kernel::shape::sums::{Column, Histogram, StepSums, Sums};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

/// Which points to read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SeriesQuery {
    /// Of which series.
    pub names: Names,
    /// From this time on, microseconds since 1970.
    pub from_us: u64,
    /// First time behind; `u64::MAX` for no end.
    pub to_us: u64,
    /// As of this timestamp; now when none.
    pub at: Option<Hlc>,
    /// [`Client::list_series`] gives only so many names, the first ones.
    pub names_max: usize,
    /// [`Client::sum_points`] fails with `BAD_REQUEST` if all series together have more steps. That bounds its memory.
    pub steps_max: usize,
}

/// All points of all series.
impl Default for SeriesQuery {
    fn default() -> Self {
        let names = Names::Prefix(Bytes::new());
        Self { names, from_us: 0, to_us: u64::MAX, at: None, names_max: usize::MAX, steps_max: usize::MAX }
    }
}

impl SeriesQuery {
    /// All points of one series.
    #[must_use]
    pub fn of(series: impl Into<Bytes>) -> Self {
        Self { names: Names::One(series.into()), ..Self::default() }
    }

    /// All points of the series whose names begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self { names: Names::Prefix(prefix.into()), ..Self::default() }
    }

    /// The same from one time up to, but not at, another, in microseconds since 1970.
    #[must_use]
    pub fn between(self, from_us: u64, to_us: u64) -> Self {
        Self { from_us, to_us, ..self }
    }

    fn range(&self, table: &str, at: Hlc, rows: &KeyRange) -> v1::SeriesRange {
        let (series, prefix) = match &self.names {
            Names::One(series) => (series.clone(), Bytes::new()),
            Names::Prefix(prefix) => (Bytes::new(), prefix.clone()),
        };
        v1::SeriesRange {
            table: table.to_owned(),
            series,
            prefix,
            from_us: self.from_us,
            to_us: if self.to_us == u64::MAX { 0 } else { self.to_us },
            at_ts: at.0,
            from_key: rows.start().clone(),
            to_key: rows.end().cloned().unwrap_or_default(),
        }
    }
}

impl Client {
    /// Sums up the points of each step of `step_us` microseconds, which begins at a multiple of it; with 0
    /// all points together. Percentiles need `with_classes`.
    ///
    /// ```no_run
    /// use ebla_client::{Client, Error, SeriesQuery};
    ///
    /// /// Prints the mean of each hour.
    /// async fn show(client: &Client) -> Result<(), Error> {
    ///     let (cpu, hour_us) = (SeriesQuery::of("cpu/host-1"), 3_600_000_000);
    ///     let sums = client.sum_points("metrics", &cpu, hour_us, false).await?;
    ///     for ((_, start_us), columns) in &sums.steps {
    ///         println!("{start_us} {:?}", columns[0].sums.map(|sums| sums.avg()));
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `WRONG_SHAPE`, `TIMESTAMP_OUT_OF_RANGE`, and what servers report.
    pub async fn sum_points(
        &self,
        table: &str,
        query: &SeriesQuery,
        step_us: u64,
        with_classes: bool,
    ) -> Result<StepSums, Error> {
        let (at, mut parts) = self.parts(table, query).await?;
        if 2 * parts.len() <= COUNT_TABLETS_OPEN {
            parts = parts.into_iter().flat_map(halves).collect();
        }
        let pin = &ReadPin::new(self, table, at);
        let sum = |rows: KeyRange| async move {
            let mut position = ReadPosition::default();
            let (mut sums, mut rows) = (StepSums::default(), Some(rows));
            while let Some(left) = rows {
                let range = Some(query.range(table, at, &left));
                let all_together = step_us == 0;
                let request = v1::QueryRequest { range, step_us, all_together, with_classes };
                let answer = self.query_series(table, left.start(), request, &mut position).await?;
                pin.progress.note();
                sums.join(StepSums { steps: answer.steps.into_iter().map(step).collect() });
                check_steps(&sums, query.steps_max)?;
                rows = rest(&left, answer.next);
            }
            Ok::<StepSums, Error>(sums)
        };
        let parts = stream::iter(parts.into_iter().map(sum)).buffer_unordered(COUNT_TABLETS_OPEN);
        let join = |mut all: StepSums, part: StepSums| async move {
            all.join(part);
            check_steps(&all, query.steps_max).map(|()| all)
        };
        parts.try_fold(StepSums::default(), join).await
    }

    /// The points themselves, by series. They must fit the memory: [`Self::visit_points`] gives one part
    /// after another.
    ///
    /// # Errors
    /// As [`Self::sum_points`].
    pub async fn read_points(
        &self,
        table: &str,
        query: &SeriesQuery,
    ) -> Result<BTreeMap<Bytes, Points>, Error> {
        let mut all: BTreeMap<Bytes, Vec<Points>> = BTreeMap::new();
        let keep = |points: SeriesPoints| {
            all.entry(points.series).or_default().push(points.points);
            Ok::<(), Error>(())
        };
        self.visit_points(table, query, keep).await?;
        Ok(all.into_iter().map(|(series, parts)| (series, Points::merged(parts))).collect())
    }

    /// Gives the points to `take` as they come, each time those of one series within some hours.
    ///
    /// # Errors
    /// As [`Self::sum_points`], and those of `take`.
    pub async fn visit_points<E: From<Error>>(
        &self,
        table: &str,
        query: &SeriesQuery,
        mut take: impl FnMut(SeriesPoints) -> Result<(), E>,
    ) -> Result<(), E> {
        let (at, parts) = self.parts(table, query).await?;
        let pin = ReadPin::new(self, table, at);
        for part in parts {
            let (mut rows, mut position) = (Some(part), ReadPosition::default());
            while let Some(left) = rows {
                let range = Some(query.range(table, at, &left));
                let request = v1::QueryRequest { range, ..v1::QueryRequest::default() };
                let answer = self.query_series(table, left.start(), request, &mut position).await?;
                pin.progress.note();
                for v1::SeriesPoints { series, times_us, values } in answer.points {
                    let width = values.len() / times_us.len().max(1);
                    take(SeriesPoints { series, points: Points { times_us, width, values } })?;
                }
                rows = rest(&left, answer.next);
            }
        }
        Ok(())
    }

    /// The names of the series that have points.
    ///
    /// # Errors
    /// As [`Self::sum_points`].
    pub async fn list_series(&self, table: &str, query: &SeriesQuery) -> Result<BTreeSet<Bytes>, Error> {
        let mut names = BTreeSet::new();
        let keep = |more| {
            keep_first(&mut names, more, query.names_max);
            Ok::<(), Error>(())
        };
        self.visit_series(table, query, keep).await?;
        Ok(names)
    }

    /// Gives these names to `take` as they come: in any order, and some of them several times.
    ///
    /// # Errors
    /// As [`Self::sum_points`], and those of `take`.
    pub async fn visit_series<E: From<Error>>(
        &self,
        table: &str,
        query: &SeriesQuery,
        take: impl FnMut(Vec<Bytes>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (at, parts) = self.parts(table, query).await?;
        let (take, pin) = (&Mutex::new(take), &ReadPin::new(self, table, at));
        let list = |rows: KeyRange| async move {
            let mut rows = Some(rows);
            while let Some(left) = rows {
                let answer = self.names(table, left.start(), query.range(table, at, &left)).await?;
                pin.progress.note();
                give(take, answer.series)?;
                rows = rest(&left, answer.next);
            }
            Ok::<(), E>(())
        };
        let mut parts = stream::iter(parts.into_iter().map(list)).buffer_unordered(COUNT_TABLETS_OPEN);
        while parts.try_next().await?.is_some() {}
        Ok(())
    }

    /// The time of the server that leads the tablet of `key`. It tells the time with any list, also with that
    /// of the series that have points within no time.
    pub(crate) async fn series_time(&self, table: &str, key: &Bytes) -> Result<Hlc, Error> {
        let range = v1::SeriesRange {
            table: table.to_owned(),
            from_us: 1,
            to_us: 1,
            from_key: key.clone(),
            ..v1::SeriesRange::default()
        };
        Ok(Hlc(self.names(table, key, range).await?.ts))
    }

    async fn names(
        &self,
        table: &str,
        key: &Bytes,
        range: v1::SeriesRange,
    ) -> Result<v1::ListSeriesResponse, Error> {
        let request = v1::ListSeriesRequest { range: Some(range) };
        let call = |line| async { series_service(line).list_series(request.clone()).await };
        self.at_leader(table, key, Lane::Scans, call).await
    }

    async fn query_series(
        &self,
        table: &str,
        key: &Bytes,
        request: v1::QueryRequest,
        position: &mut ReadPosition,
    ) -> Result<v1::QueryResponse, Error> {
        let call = |line| async { series_service(line).query(request.clone()).await };
        let answer: v1::QueryResponse = self.at_leader(table, key, Lane::Scans, call).await?;
        position.check(self, table, answer.position).await?;
        *position = ReadPosition::new(key, answer.position);
        Ok(answer)
    }

    /// What a query reads of each tablet, as inputs of a fragment.
    ///
    /// # Errors
    /// As [`Self::sum_points`].
    pub async fn series_ranges(
        &self,
        table: &str,
        query: &SeriesQuery,
    ) -> Result<Vec<v1::SeriesRange>, Error> {
        let (at, parts) = self.parts(table, query).await?;
        Ok(parts.into_iter().flat_map(halves).map(|part| query.range(table, at, &part)).collect())
    }

    /// When to read, and the rows that a query needs, cut by tablet.
    async fn parts(&self, table: &str, query: &SeriesQuery) -> Result<(Hlc, Vec<KeyRange>), Error> {
        if let Names::One(series) = &query.names {
            check_name(series).map_err(|bad| refused(&bad))?;
        }
        let blocks = self.blocks(table).await?;
        let at = match query.at {
            Some(at) => at,
            None => self.now(table).await?,
        };
        let time = (query.from_us, query.to_us);
        let Some(selection) = Selection::new(query.names.clone(), blocks, time) else {
            return Ok((at, Vec::new()));
        };
        let places = match &query.names {
            Names::One(series) => {
                // No point is there that is later than now by more than writers may be ahead.
                let last_us = query.to_us.min(at.ms().saturating_add(POINT_AHEAD_MS).saturating_mul(1_000));
                let known = self.spreads(table, last_us).await?;
                let slots = known.spreads.slots(series, time);
                slots.into_iter().map(|slot| selection.place(slot)).collect()
            }
            Names::Prefix(_) => vec![KeyRange::all()],
        };
        let mut parts = Vec::new();
        for place in places {
            parts.extend(self.clips(table, &place).await?.into_iter().map(|(_, part)| part));
        }
        Ok((at, parts))
    }
}

/// Cuts the rows of a tablet between two slots: its server sums up both parts at the same time. Rows of one
/// slot stay together.
fn halves(rows: KeyRange) -> Vec<KeyRange> {
    let first = rows.start().first().copied().unwrap_or_default();
    let last = rows.end().and_then(|end| end.first().copied()).unwrap_or(u8::MAX);
    let middle = Bytes::copy_from_slice(&[first.midpoint(last)]);
    let lower = KeyRange::new(rows.start().clone(), Some(middle.clone()));
    let upper = KeyRange::new(middle, rows.end().cloned());
    if let (Ok(lower), Ok(upper)) = (lower, upper) { vec![lower, upper] } else { vec![rows] }
}

/// Tablets answer at the same time, and their names are taken one after another.
fn give<E>(take: &Mutex<impl FnMut(Vec<Bytes>) -> Result<(), E>>, names: Vec<Bytes>) -> Result<(), E> {
    let mut take = take.lock().unwrap_or_else(PoisonError::into_inner);
    (*take)(names)
}

/// Adds names, and keeps the first `limit` of all.
fn keep_first(names: &mut BTreeSet<Bytes>, more: Vec<Bytes>, limit: usize) {
    names.extend(more);
    while names.len() > limit {
        names.pop_last();
    }
}

/// What is left of some rows after an answer.
fn rest(rows: &KeyRange, next: Bytes) -> Option<KeyRange> {
    if next.is_empty() { None } else { KeyRange::new(next, rows.end().cloned()).ok() }
}

fn check_steps(sums: &StepSums, steps_max: usize) -> Result<(), Error> {
    if sums.steps.len() <= steps_max {
        return Ok(());
    }
    let hint = format!(
        "the answer has more than {steps_max} steps: ask for less time, fewer series or longer steps"
    );
    Err(Error::new(Reason::BadRequest, hint))
}

fn step(wire: v1::SeriesStep) -> ((Bytes, u64), Vec<Column>) {
    let columns = wire.columns.into_iter().map(|column| Column {
        sums: (column.count > 0).then_some(Sums {
            count: column.count,
            sum: column.sum,
            min: column.min,
            max: column.max,
            first: (column.first_us, column.first),
            last: (column.last_us, column.last),
        }),
        histogram: Histogram { counts: column.classes.into_iter().zip(column.class_counts).collect() },
    });
    ((wire.series, wire.start_us), columns.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_a_tablet_are_halved_between_slots() {
        let range = |start: &'static str, end: Option<&'static str>| {
            KeyRange::new(start.into(), end.map(Bytes::from)).unwrap()
        };
        assert_eq!(halves(KeyRange::all()), [range("", Some("\x7F")), range("\x7F", None)]);
        let rows = range("\x10cpu", Some("\x20"));
        assert_eq!(halves(rows), [range("\x10cpu", Some("\x18")), range("\x18", Some("\x20"))]);
        for rows in [range("\x10cpu", Some("\x10disk")), range("\x10", Some("\x11"))] {
            assert_eq!(halves(rows.clone()), [rows]);
        }
    }

    #[test]
    fn only_the_first_names_stay_in_memory() {
        let (mut names, page) = (BTreeSet::new(), |page: [&'static str; 2]| page.map(Bytes::from).to_vec());
        for more in [["d", "b"], ["b", "e"], ["a", "c"]] {
            keep_first(&mut names, page(more), 3);
            assert!(names.len() <= 3);
        }
        assert!(names.iter().eq(["a", "b", "c"]));
    }
}
