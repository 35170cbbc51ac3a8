//! A walk along the runs of one tablet that a query wants, chunk after chunk.

use super::limits::{ANSWER_BYTES, CHUNK_BYTES_MAX, MERGED_BYTES, MERGED_RUNS, PART_BYTES};
use crate::request::read::{Partial, Rows, SCAN_PAGE, ScanOptions};
use crate::request::store_error;
use crate::storage::store::scan::{PageLimits, Row, Scanner};
use bytes::Bytes;
use ebla_kernel::limits::PACKED_RUNS_MAX;
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::run::{MalformedRun, Points};
use ebla_kernel::shape::series::{Blocks, Chunk, Next, RunKey, Selection, chunk_prefix};
use ebla_proto::error::{ApiError, Reason};

/// The range and the timestamp of a walk.
pub struct Walk<'a> {
    /// The tablet at a timestamp.
    pub rows: Rows<'a>,
    /// Keys of it.
    pub range: KeyRange,
    /// Which series and chunks.
    pub wanted: Selection,
    /// How time is cut, to merge the many runs of a large chunk in memory. None: such a chunk is given in
    /// several parts, each with whole batches.
    pub merging: Option<Blocks>,
}

/// The runs of one series in one chunk of one slot, or a part of them, oldest first.
pub struct ChunkRuns {
    /// The series.
    pub series: Bytes,
    /// The chunk.
    pub chunk: Chunk,
    /// The runs.
    pub runs: Vec<(RunKey, Row)>,
    /// So many of them are merged, or too long for that.
    merged: usize,
    bytes: usize,
}

impl ChunkRuns {
    /// The bytes of each run.
    pub fn points(&self) -> impl Iterator<Item = &[u8]> {
        self.runs.iter().map(|(_, row)| match &row.body {
            Some(Body::Value(run)) => &run[..],
            // No run is any of these: its reader finds out.
            Some(Body::Tombstone(_) | Body::Counter(_) | Body::Sealed(_)) | None => &[],
        })
    }

    /// Lets one run take the place of the last ones if these are short: a row takes far more memory than a
    /// point.
    fn merge(&mut self, blocks: Blocks) -> Result<(), MalformedRun> {
        let bytes: usize = self.points().skip(self.merged).map(<[u8]>::len).sum();
        if bytes <= MERGED_BYTES {
            let start_us = blocks.start_of(self.chunk);
            let runs = self.points().skip(self.merged).map(|run| Points::decode(run, start_us));
            let run = Points::merged(runs.collect::<Result<Vec<Points>, MalformedRun>>()?).encode(start_us);
            self.bytes = self.bytes - bytes + run.len();
            self.runs.truncate(self.merged + 1);
            if let Some((key, row)) = self.runs.last_mut() {
                // Nothing keeps the pages of these rows in memory.
                key.series.clone_from(&self.series);
                (row.key, row.body) = (key.to_key(), Some(Body::Value(run.into())));
            }
        }
        self.merged = self.runs.len();
        Ok(())
    }
}

/// Only the next key.
const ONE_KEY: PageLimits = PageLimits { rows_max: 1, ..SCAN_PAGE };

impl Walk<'_> {
    /// Gives chunk after chunk to `take`, until it says that it has enough. Tells where to continue; none if
    /// everything was given.
    ///
    /// # Errors
    /// Those of `take`; `CORRUPT`; `LIMIT_REACHED` for a chunk that is too large to be given as a whole.
    pub fn chunks(
        &self,
        mut take: impl FnMut(ChunkRuns) -> Result<bool, ApiError>,
    ) -> Result<Option<Bytes>, ApiError> {
        let mut from = self.range.start().clone();
        while let Some(row) = self.first_from(from)? {
            match self.wanted.next(&row) {
                Next::Seek(next) => from = next,
                Next::End => break,
                Next::Read(series, runs) => {
                    let series = owned(&series);
                    let Some(here) = runs.intersect(&self.range) else { break };
                    let read =
                        |scanner: &mut Scanner<'_>| Ok(self.read(&series, scanner, here.end(), &mut take)?);
                    if let Some(next) = self.rows.with_scanner(here.clone(), ScanOptions::ROWS, read)? {
                        return Ok(Some(next));
                    }
                    let Some(end) = runs.end() else { break };
                    from = end.clone();
                }
            }
        }
        Ok(None)
    }

    /// Names each series that has a run, at most `names_max` and as many as fit an answer. The same one may lie in
    /// several places.
    pub fn names(&self, names_max: usize) -> Result<Partial<Vec<Bytes>>, ApiError> {
        let (mut from, mut names, mut bytes) = (self.range.start().clone(), Vec::new(), 0);
        while let Some(row) = self.first_from(from)? {
            let next = match self.wanted.next(&row) {
                Next::Read(series, _) if names.len() < names_max && bytes < ANSWER_BYTES => {
                    bytes += series.len();
                    names.push(owned(&series));
                    self.wanted.after_series(&row)
                }
                Next::Read(..) => return Ok(Partial { found: names, next: Some(row) }),
                next @ (Next::Seek(_) | Next::End) => next,
            };
            let Next::Seek(next) = next else { break };
            from = next;
        }
        Ok(Partial { found: names, next: None })
    }

    /// The first key from `from` on.
    fn first_from(&self, from: Bytes) -> Result<Option<Bytes>, ApiError> {
        let Ok(range) = KeyRange::new(from, self.range.end().cloned()) else { return Ok(None) };
        for page in self.rows.pages(range, ScanOptions::KEYS, ONE_KEY) {
            if let Some(row) = page?.rows.pop() {
                return Ok(Some(row.key));
            }
        }
        Ok(None)
    }

    /// Reads runs of one series; gives the chunk where to continue if `take` has enough.
    fn read(
        &self,
        series: &Bytes,
        scanner: &mut Scanner<'_>,
        end: Option<&Bytes>,
        take: &mut impl FnMut(ChunkRuns) -> Result<bool, ApiError>,
    ) -> Result<Option<Bytes>, ApiError> {
        let mut open: Option<ChunkRuns> = None;
        loop {
            let page = self.rows.decrypt(scanner.next_page(&SCAN_PAGE).map_err(store_error)?)?;
            for row in page.rows {
                let Some(key) = RunKey::of(&row.key) else { continue };
                let chunk = key.chunk;
                if let Some(full) = open.take_if(|open| self.ends_before(open, &key)) {
                    let begins_chunk = full.chunk != chunk;
                    if !take(full)? {
                        let next = if begins_chunk { chunk_prefix(key.slot, series, chunk) } else { row.key };
                        return Ok(Some(next));
                    }
                }
                let new =
                    || ChunkRuns { series: series.clone(), chunk, runs: Vec::new(), merged: 0, bytes: 0 };
                let open = open.get_or_insert_with(new);
                let is_due = open.runs.len() - open.merged >= MERGED_RUNS;
                if let Some(blocks) = self.merging.filter(|_| is_due) {
                    open.merge(blocks).map_err(|error| damaged(series, &error))?;
                }
                open.bytes += row.body.as_ref().map_or(0, Body::bytes);
                if open.bytes > CHUNK_BYTES_MAX {
                    return Err(too_large(series));
                }
                open.runs.push((key, row));
            }
            if page.next.is_none() {
                break;
            }
        }
        match open {
            Some(last) => Ok(if take(last)? { None } else { end.cloned() }),
            None => Ok(None),
        }
    }

    /// Whether a run does not belong to those that are given next.
    fn ends_before(&self, open: &ChunkRuns, next: &RunKey) -> bool {
        let is_large = open.runs.len() >= PACKED_RUNS_MAX || open.bytes >= PART_BYTES;
        let is_of_batch = open.runs.last().is_some_and(|(last, _)| last.offset.ts == next.offset.ts);
        open.chunk != next.chunk || (self.merging.is_none() && is_large && !is_of_batch)
    }
}

/// The name alone: as a part of its row it would keep a whole page in memory.
fn owned(series: &Bytes) -> Bytes {
    Bytes::copy_from_slice(series)
}

/// A run cannot be read.
pub fn damaged(series: &Bytes, error: &MalformedRun) -> ApiError {
    ApiError::new(Reason::Corrupt, format!("cannot read series \"{}\": {error}", series.escape_ascii()))
}

fn too_large(series: &Bytes) -> ApiError {
    let hint = format!(
        "series \"{}\" has more than {} MiB within two hours and one slot: write its points into several \
         series",
        series.escape_ascii(),
        CHUNK_BYTES_MAX >> 20
    );
    ApiError::new(Reason::LimitReached, hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::read::Files;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::Applied;
    use crate::tablet::tablets::{HandleSpec, TabletHandle};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
    use ebla_kernel::op::Change;
    use ebla_kernel::shape::Shape;
    use ebla_kernel::shape::log::Offset;
    use ebla_kernel::shape::run::in_order;
    use ebla_kernel::shape::series::Names;

    #[test]
    fn many_runs_are_merged_or_come_in_parts_with_whole_batches() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let tablet = TabletHandle::new(HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1)));
        // Batches of three runs, of which one begins before the limit and ends behind it.
        let chunk = Chunk { block: 9, number: 3 };
        let (blocks, count) = (Blocks::of(Shape::SERIES).unwrap(), PACKED_RUNS_MAX as u64 + 3);
        let start_us = blocks.start_of(chunk);
        let runs = (0..count).map(|at| {
            let offset = Offset { ts: Hlc(1 + at / 3), place: (at % 3) as u16 };
            let key = RunKey { slot: 7, series: "cpu".into(), chunk, offset }.to_key();
            // Each time is written twice.
            let run = Points::one(start_us + at / 2, &[at as f64]).encode(start_us);
            Change::Put { key, body: Body::Value(run.into()), expires_ms: None }
        });
        let runs: Vec<Change> = runs.collect();
        let applied = |change| Applied { table: TableId(1), ts: Hlc(1), change };
        node.reader.store.apply(&runs.iter().map(applied).collect::<Vec<_>>()).unwrap();
        let walk = |range, merging| {
            let wanted = Selection { names: Names::Prefix(Bytes::new()), first: chunk, last: chunk };
            Walk { rows: node.reader.unchecked(&tablet, Hlc(9), Files::Read), range, wanted, merging }
        };
        let mut points = Vec::new();
        let whole = walk(KeyRange::all(), Some(blocks)).chunks(|whole| {
            assert!(whole.runs.len() < 10, "{} runs are left", whole.runs.len());
            in_order(whole.points(), start_us, |run| points.extend_from_slice(&run.values)).unwrap();
            Ok(true)
        });
        assert_eq!(whole.unwrap(), None);
        let last = |at: u64| (2 * at + 1).min(count - 1) as f64;
        assert_eq!(points, (0..count.div_ceil(2)).map(last).collect::<Vec<f64>>());
        let (mut parts, mut rest) = (Vec::new(), Some(KeyRange::all()));
        while let Some(range) = rest {
            let next = walk(range, None).chunks(|part| {
                parts.push((part.series, part.runs.len()));
                Ok(false)
            });
            rest = next.unwrap().and_then(|next| KeyRange::new(next, None).ok());
        }
        assert_eq!(parts, [("cpu".into(), PACKED_RUNS_MAX + 1), ("cpu".into(), 2)]);
    }
}
