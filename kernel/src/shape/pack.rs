//! Packing: many runs of a chunk become one that says the same in less space.
//!
//! - Of points with the same time the youngest run's counts. So only runs that follow each other are merged,
//!   and the merged one takes the place of the youngest of them: right behind it, before any later run.
//! - A leader packs what it reads at its closed timestamp. Otherwise a pending run could appear below the
//!   merged one, and would lose to points that are older.
//! - Exactly the runs that were merged go. Later ones stay, and still win.
//! - Runs of one batch stay together: a merged run is named by its batch alone, so two of the same batch
//!   would have one key.

use super::log::Offset;
use super::run::{MalformedRun, Points};
use super::series::{Blocks, RunKey};
use crate::limits::{
    PACKED_LATE_MS, PACKED_NAMES_BYTES_MAX, PACKED_RUNS_MAX, PACKED_SOON_MS, PACKED_SOON_RUNS,
    PACKED_VALUES_MAX,
};
use crate::mutated;
use bytes::Bytes;

/// A run of a chunk as it was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Read {
    /// Its key.
    pub key: RunKey,
    /// Its points.
    pub run: Bytes,
}

/// A merged run, which replaces others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packed {
    /// The key of the merged run.
    pub key: Bytes,
    /// Its points.
    pub run: Bytes,
    /// The runs that go.
    pub merged: Vec<Bytes>,
}

/// How much one merged run takes. It takes a batch as a whole, even one that is larger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capacity {
    /// Values of points.
    pub values: usize,
    /// Runs that go for it.
    pub runs: usize,
}

impl Default for Capacity {
    fn default() -> Self {
        Self { values: PACKED_VALUES_MAX, runs: PACKED_RUNS_MAX }
    }
}

/// Whether a chunk that ended at `end_us` and has so many runs is to be packed at `now_ms`.
#[must_use]
pub fn is_due(end_us: u64, runs: usize, now_ms: u64) -> bool {
    let over_ms = now_ms.saturating_sub(end_us / 1_000);
    (over_ms >= PACKED_SOON_MS && runs >= PACKED_SOON_RUNS) || (over_ms >= PACKED_LATE_MS && runs >= 2)
}

/// Merges the runs of a chunk, oldest first, as far as merged runs may grow.
///
/// # Errors
/// `MalformedRun`: the chunk stays as it is.
pub fn pack(runs: &[Read], blocks: Blocks, capacity: Capacity) -> Result<Vec<Packed>, MalformedRun> {
    let (mut packed, mut open, mut values): (Vec<Packed>, Vec<(&Read, Points)>, usize) = Default::default();
    let name_bytes = runs.first().map_or(0, |read| read.key.series.len());
    let runs_max = capacity.runs.min(PACKED_NAMES_BYTES_MAX / name_bytes.max(1));
    for batch in runs.chunk_by(|one, next| one.key.offset.ts == next.key.offset.ts) {
        let decode = |read| decoded(read, blocks);
        let batch = batch.iter().map(decode).collect::<Result<Vec<(&Read, Points)>, MalformedRun>>()?;
        let more: usize = batch.iter().map(|(_, run)| run.values.len()).sum();
        if values + more > capacity.values || open.len() + batch.len() > runs_max {
            packed.extend(merge(std::mem::take(&mut open), blocks));
            values = 0;
        }
        values += more;
        open.extend(batch);
    }
    packed.extend(merge(open, blocks));
    if mutated!(PackDeletesUnread)
        && let Some(packed) = packed.first_mut()
    {
        packed.merged = runs.iter().map(|read| read.key.to_key()).collect();
    }
    Ok(packed)
}

fn decoded(read: &Read, blocks: Blocks) -> Result<(&Read, Points), MalformedRun> {
    Points::decode(&read.run, blocks.start_of(read.key.chunk)).map(|run| (read, run))
}

/// The merged run; none where nothing is gained.
fn merge(runs: Vec<(&Read, Points)>, blocks: Blocks) -> Option<Packed> {
    let youngest = &runs.last().filter(|_| runs.len() > 1)?.0.key;
    let ts = if mutated!(PackedWins) { crate::hlc::Hlc::MAX } else { youngest.offset.ts };
    let key = RunKey { offset: Offset::end_of(ts), ..youngest.clone() };
    let start_us = blocks.start_of(key.chunk);
    let key = key.to_key();
    // One that was packed before has the place of the new one, which replaces it.
    let merged = runs.iter().map(|(read, _)| read.key.to_key()).filter(|run| *run != key).collect();
    let points = Points::merged(runs.into_iter().map(|(_, points)| points).collect());
    Some(Packed { key, run: points.encode(start_us).into(), merged })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hlc::Hlc;
    use crate::shape::Shape;
    use crate::shape::series::Chunk;

    const CHUNK: Chunk = Chunk { block: 2, number: 3 };

    fn blocks() -> Blocks {
        Blocks::of(Shape::SERIES).unwrap()
    }

    fn read(ts: u64, place: u16, points: &[(u64, f64)]) -> Read {
        let start_us = blocks().start_of(CHUNK);
        let mut run = Points::of_width(1);
        points.iter().for_each(|(time_us, value)| run.push(start_us + time_us, &[*value]));
        let offset = Offset { ts: Hlc(ts), place };
        let key = RunKey { slot: 1, series: "cpu".into(), chunk: CHUNK, offset };
        Read { key, run: run.encode(start_us).into() }
    }

    #[test]
    fn the_runs_of_the_longest_name_are_replaced_in_batches_that_fit() {
        use crate::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX, SERIES_NAME_BYTES_MAX};
        let series = Bytes::from(vec![b'x'; SERIES_NAME_BYTES_MAX]);
        let mut runs: Vec<Read> = (0..PACKED_RUNS_MAX as u64).map(|ts| read(ts, 0, &[(ts, 1.0)])).collect();
        runs.iter_mut().for_each(|read| read.key.series = series.clone());
        let packed = pack(&runs, blocks(), Capacity::default()).unwrap();
        assert_eq!(packed.iter().map(|packed| packed.merged.len()).sum::<usize>(), runs.len());
        for Packed { key, merged, .. } in packed {
            assert!(key.len() < KEY_BYTES_MAX && merged.len() * key.len() < BATCH_BYTES_MAX / 2);
        }
    }

    #[test]
    fn a_packed_run_stands_between_its_youngest_part_and_the_next_run() {
        let runs = [read(5, 0, &[(1, 1.0), (2, 1.0)]), read(5, 1, &[(2, 2.0)]), read(7, 0, &[(9, 3.0)])];
        let packed = pack(&runs, blocks(), Capacity::default()).unwrap();
        let [packed] = &packed[..] else { panic!("{packed:?}") };
        let key = RunKey::of(&packed.key).unwrap();
        assert_eq!((key.offset, key.is_packed()), (Offset::end_of(Hlc(7)), true));
        assert!(packed.key > runs[2].key.to_key() && packed.key < read(8, 0, &[]).key.to_key());
        assert_eq!(packed.merged, runs.each_ref().map(|run| run.key.to_key()));
        assert_eq!(packed.run, read(7, u16::MAX, &[(1, 1.0), (2, 2.0), (9, 3.0)]).run);
    }

    #[test]
    fn what_was_packed_is_packed_again_with_late_points() {
        let before = read(7, u16::MAX, &[(1, 1.0)]);
        let packed = pack(&[read(6, 0, &[(1, 5.0)]), before.clone()], blocks(), Capacity::default()).unwrap();
        assert_eq!((&packed[0].key, packed[0].merged.len()), (&before.key.to_key(), 1));
        let packed = pack(&[before.clone(), read(8, 0, &[(1, 2.0)])], blocks(), Capacity::default()).unwrap();
        assert_eq!((packed[0].merged.len(), &packed[0].run), (2, &read(8, 0, &[(1, 2.0)]).run));
        assert_eq!(pack(&[before], blocks(), Capacity::default()), Ok(Vec::new()));
    }

    #[test]
    fn a_chunk_is_packed_soon_if_that_is_worth_it_and_late_in_any_case() {
        let due = |over_ms, runs| is_due(5_000, runs, 5 + over_ms);
        assert_eq!(
            [due(PACKED_SOON_MS, 16), due(PACKED_SOON_MS, 15), due(PACKED_SOON_MS - 1, 99)],
            [true, false, false]
        );
        assert_eq!(
            [due(PACKED_LATE_MS, 2), due(PACKED_LATE_MS, 1), due(PACKED_LATE_MS - 1, 2)],
            [true, false, false]
        );
    }

    #[test]
    fn packed_runs_do_not_grow_without_end() {
        let point = |at: usize| (at as u64 * 1_000, 1.0);
        let long: Vec<(u64, f64)> = (0..PACKED_VALUES_MAX / 2).map(point).collect();
        let runs: Vec<Read> = (1..=5).map(|ts| read(ts, 0, &long)).collect();
        let packed = pack(&runs, blocks(), Capacity::default()).unwrap();
        let merged =
            |packed: Vec<Packed>| packed.iter().map(|packed| packed.merged.len()).collect::<Vec<_>>();
        assert_eq!(merged(packed), [2, 2]);
        let runs: Vec<Read> = (1..=5).map(|ts| read(ts, 0, &[(ts, 1.0)])).collect();
        assert_eq!(merged(pack(&runs, blocks(), Capacity { values: 100, runs: 3 }).unwrap()), [3, 2]);
    }

    #[test]
    fn runs_of_one_batch_are_merged_together() {
        let places = [(5, 0), (7, 0), (7, 1), (7, 2), (7, 3), (8, 0), (8, 1)];
        let runs = places.map(|(ts, place)| read(ts, place, &[(ts * 10 + u64::from(place), 1.0)]));
        for capacity in [Capacity { values: 100, runs: 3 }, Capacity { values: 3, runs: 100 }] {
            let packed = pack(&runs, blocks(), capacity).unwrap();
            let keys: Vec<Hlc> =
                packed.iter().map(|packed| RunKey::of(&packed.key).unwrap().offset.ts).collect();
            assert_eq!(keys, [Hlc(7), Hlc(8)], "each has a key of its own");
            assert_eq!(packed[0].merged, runs[1..5].iter().map(|run| run.key.to_key()).collect::<Vec<_>>());
        }
    }
}
