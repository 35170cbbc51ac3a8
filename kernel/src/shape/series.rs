//! How the rows of a series table are named, and which of them a query reads.
//!
//! ```text
//! run    := slot (1) · block (4 BE) · series · 00 · chunk (1) · offset    → points (`run.rs`)
//! spread := 00 · 00 00 00 00 · series · 00 · number of slots (1) · offset → nothing (`spread.rs`)
//! slot   := first byte of xxh3(series); of a series that is spread see `spread.rs`
//! block  := time / length of a block;  chunk := one of 84 parts of the block, two hours of a week
//! offset := as in a log: timestamp of the log entry (8 BE) · place in its batch (2 BE)
//! ```
//!
//! - The slot comes first, so every tablet has its share of the present, this week and next. The block comes
//!   second, so new points meet only files of their own block in compactions.
//! - All runs of a chunk lie in one tablet ([`super::series_cut`]): which point is the youngest is decided
//!   there.
//! - Block 0 has spreads only. A point cannot be that old.

use super::Shape;
use super::log::{OFFSET_BYTES, Offset};
use crate::hlc::Hlc;
use crate::limits::{POINT_AHEAD_MS, SERIES_NAME_BYTES_MAX};
use crate::range::KeyRange;
use bytes::{BufMut as _, Bytes, BytesMut};
use std::fmt;

/// Chunks of a block.
pub const CHUNKS: u8 = 84;

/// Where the name of the series begins.
const NAME_AT: usize = 5;

const NAME_END: u8 = 0;

/// Some of the time of a table, whose points are packed together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Chunk {
    /// Number of the block since 1970.
    pub block: u32,
    /// Number of the chunk in its block.
    pub number: u8,
}

/// The blocks of a table: how long they are, and how long they stay.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Blocks {
    block_ms: u64,
    keep_ms: Option<u64>,
}

/// A series or a time that a point cannot have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BadPoint {
    /// No name, one with a zero byte, or one above the limit.
    Name(usize),
    /// Its time is too far in the future, by so many milliseconds.
    Ahead(u64),
    /// Its block has expired, or there is no such block.
    Expired,
}

impl fmt::Display for BadPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(bytes) => write!(
                f,
                "the name of a series has 1 to {SERIES_NAME_BYTES_MAX} bytes and no zero byte, and this one has \
                 {bytes} bytes: choose another name"
            ),
            Self::Ahead(ms) => write!(
                f,
                "a point is {} s in the future, and {} s are allowed: correct the sender's clock",
                ms.div_ceil(1_000),
                POINT_AHEAD_MS / 1_000
            ),
            Self::Expired => f.write_str(
                "a point is older than the table's retention period, or is at the very start of 1970: check \
                 its time, or keep more with `ebla table set --keep`",
            ),
        }
    }
}

impl std::error::Error for BadPoint {}

impl Blocks {
    /// The blocks of a series table; none for a table of another shape.
    #[must_use]
    pub fn of(shape: Shape) -> Option<Self> {
        match shape {
            Shape::Series { block_ms, keep_ms } => Some(Self { block_ms: block_ms.max(1), keep_ms }),
            Shape::Rows | Shape::Log { .. } | Shape::Crdt { .. } | Shape::Dialect => None,
        }
    }

    fn block_us(self) -> u64 {
        self.block_ms.saturating_mul(1_000)
    }

    fn chunk_us(self) -> u64 {
        self.block_us() / u64::from(CHUNKS)
    }

    /// The chunk of a time.
    #[must_use]
    pub fn chunk_of(self, time_us: u64) -> Chunk {
        let block = u32::try_from(time_us / self.block_us()).unwrap_or(u32::MAX);
        let number = time_us % self.block_us() / self.chunk_us();
        // What the chunks leave of a block belongs to the last one.
        Chunk { block, number: u8::try_from(number).unwrap_or(u8::MAX).min(CHUNKS - 1) }
    }

    /// When a chunk begins, in microseconds since 1970.
    #[must_use]
    pub fn start_of(self, chunk: Chunk) -> u64 {
        let block_us = u64::from(chunk.block).saturating_mul(self.block_us());
        block_us.saturating_add(u64::from(chunk.number) * self.chunk_us())
    }

    /// The chunk after this one.
    #[must_use]
    pub fn after(self, chunk: Chunk) -> Chunk {
        if chunk.number + 1 < CHUNKS {
            Chunk { number: chunk.number + 1, ..chunk }
        } else {
            Chunk { block: chunk.block.saturating_add(1), number: 0 }
        }
    }

    /// When a block expires, in milliseconds since 1970; none: never.
    #[must_use]
    pub fn expiry_ms(self, block: u32) -> Option<u64> {
        let end_ms = (u64::from(block) + 1).saturating_mul(self.block_ms);
        self.keep_ms.map(|keep_ms| end_ms.saturating_add(keep_ms))
    }

    /// The first time whose block has not expired at `at`, in microseconds since 1970.
    #[must_use]
    pub fn oldest_us(self, at: Hlc) -> u64 {
        let gone = self.keep_ms.map_or(0, |keep_ms| at.ms().saturating_sub(keep_ms) / self.block_ms);
        gone.max(1).saturating_mul(self.block_us())
    }

    /// The first block that has not expired at `at`.
    #[must_use]
    pub fn first_kept(self, at: Hlc) -> u32 {
        self.chunk_of(self.oldest_us(at)).block
    }

    /// Checks the times of points, the least and the greatest, that are written at `now`.
    ///
    /// # Errors
    /// `Ahead` or `Expired`.
    pub fn check(self, (first_us, last_us): (u64, u64), now: Hlc) -> Result<(), BadPoint> {
        let ahead_ms = (last_us / 1_000).saturating_sub(now.ms());
        if ahead_ms > POINT_AHEAD_MS {
            return Err(BadPoint::Ahead(ahead_ms));
        }
        if first_us < self.oldest_us(now) { Err(BadPoint::Expired) } else { Ok(()) }
    }
}

/// Checks the name of a series.
///
/// # Errors
/// `Name`.
pub fn check_name(series: &[u8]) -> Result<(), BadPoint> {
    let is_good = (1..=SERIES_NAME_BYTES_MAX).contains(&series.len()) && !series.contains(&NAME_END);
    if is_good { Ok(()) } else { Err(BadPoint::Name(series.len())) }
}

/// The slot of a series that is not spread: the same one for ever.
#[must_use]
pub fn home_slot(series: &[u8]) -> u8 {
    xxhash_rust::xxh3::xxh3_64(series).to_be_bytes()[0]
}

fn key(slot: u8, block: u32, name: &[u8], tail: &[u8]) -> Bytes {
    let mut key = BytesMut::with_capacity(NAME_AT + name.len() + tail.len());
    key.put_u8(slot);
    key.put_u32(block);
    key.put_slice(name);
    key.put_slice(tail);
    key.freeze()
}

/// The prefix of all runs of a series in a chunk.
#[must_use]
pub fn chunk_prefix(slot: u8, series: &[u8], chunk: Chunk) -> Bytes {
    key(slot, chunk.block, series, &[NAME_END, chunk.number])
}

/// How many bytes of a key name its series and its chunk; none if it names no chunk.
#[must_use]
pub fn chunk_at(key: &[u8]) -> Option<usize> {
    let end = key.get(NAME_AT..)?.iter().position(|byte| *byte == NAME_END)?;
    let end = NAME_AT + end + 2;
    (end <= key.len()).then_some(end)
}

/// Where to continue within a chunk: what its runs begin with, and the first time that is left. None for the
/// key of a run or a chunk.
#[must_use]
pub fn place_in_chunk(key: &Bytes) -> Option<(Bytes, u64)> {
    let (chunk, time_us) = key.split_at_checked(chunk_at(key)?)?;
    Some((key.slice(..chunk.len()), u64::from_be_bytes(time_us.try_into().ok()?)))
}

/// The key by which runs find their tablet. It is above the key of every run of its chunk.
#[must_use]
pub fn route(slot: u8, series: &[u8], chunk: Chunk) -> Bytes {
    let mut tail = [0xFF; 2 + OFFSET_BYTES];
    (tail[0], tail[1]) = (NAME_END, chunk.number);
    key(slot, chunk.block, series, &tail)
}

/// The rows that tell which series are spread.
#[must_use]
pub fn spreads() -> KeyRange {
    KeyRange::prefix(Bytes::from_static(&[0; NAME_AT]))
}

/// The runs of a slot in all blocks before this one; none for the first block.
#[must_use]
pub fn runs_before(slot: u8, block: u32) -> Option<KeyRange> {
    KeyRange::new(key(slot, 1, &[], &[]), Some(key(slot, block, &[], &[]))).ok()
}

/// The rows of some slots, from one to another with both.
#[must_use]
pub fn slots(first: u8, last: u8) -> KeyRange {
    let end = last.checked_add(1).map(|end| Bytes::copy_from_slice(&[end]));
    KeyRange::new(Bytes::copy_from_slice(&[first]), end).unwrap_or_default()
}

/// The key of a run taken apart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RunKey {
    /// Its slot.
    pub slot: u8,
    /// Its series.
    pub series: Bytes,
    /// Its chunk.
    pub chunk: Chunk,
    /// When it was written: of points with the same time that of the greatest offset counts.
    pub offset: Offset,
}

impl RunKey {
    /// Takes a key apart; none for one that no run has.
    #[must_use]
    pub fn of(key: &Bytes) -> Option<Self> {
        let (head, rest) = key.split_first_chunk::<NAME_AT>()?;
        let [slot, block @ ..] = *head;
        let end = rest.iter().position(|byte| *byte == NAME_END)?;
        let (number, offset) = rest.get(end + 1..)?.split_first()?;
        let chunk = Chunk { block: u32::from_be_bytes(block), number: *number };
        let series = key.slice(NAME_AT..NAME_AT + end);
        Some(Self { slot, series, chunk, offset: Offset::from_bytes(offset)? })
    }

    /// The key.
    #[must_use]
    pub fn to_key(&self) -> Bytes {
        let offset = self.offset.to_bytes();
        let mut tail = [0; 2 + OFFSET_BYTES];
        tail[1] = self.chunk.number;
        tail[2..].copy_from_slice(&offset);
        key(self.slot, self.chunk.block, &self.series, &tail)
    }

    /// Names a time within the chunk of this run. It is a key of the same tablet that no run has.
    #[must_use]
    pub fn place_at(&self, time_us: u64) -> Bytes {
        [&chunk_prefix(self.slot, &self.series, self.chunk)[..], &time_us.to_be_bytes()].concat().into()
    }

    /// Whether the run was packed: nothing was written with it.
    #[must_use]
    pub fn is_packed(&self) -> bool {
        self.offset.place == u16::MAX
    }
}

/// Which series are read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Names {
    /// This one.
    One(Bytes),
    /// All whose names begin so.
    Prefix(Bytes),
}

impl Names {
    fn first(&self) -> &Bytes {
        match self {
            Self::One(name) | Self::Prefix(name) => name,
        }
    }

    /// Whether a series is one of them.
    #[must_use]
    pub fn contain(&self, series: &Bytes) -> bool {
        match self {
            Self::One(name) => name == series,
            Self::Prefix(prefix) => series.starts_with(prefix),
        }
    }
}

/// Which runs are read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Selection {
    /// Of which series.
    pub names: Names,
    /// From this chunk on.
    pub first: Chunk,
    /// Up to this one.
    pub last: Chunk,
}

/// The next step of a reader that walks along the keys of a tablet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    /// Read these rows: all are runs of this series.
    Read(Bytes, KeyRange),
    /// Look for the first row from this key on.
    Seek(Bytes),
    /// Nothing more is there.
    End,
}

impl Selection {
    /// The runs of these series with points from `from_us` up to but not at `to_us`; none for no time.
    #[must_use]
    pub fn new(names: Names, blocks: Blocks, (from_us, to_us): (u64, u64)) -> Option<Self> {
        let first = blocks.chunk_of(from_us).max(Chunk { block: 1, number: 0 });
        (from_us < to_us).then(|| Self { names, first, last: blocks.chunk_of(to_us - 1) })
    }

    /// Where its rows lie in a slot.
    #[must_use]
    pub fn place(&self, slot: u8) -> KeyRange {
        match &self.names {
            Names::One(name) => {
                let end = behind(slot, self.last.block, name);
                KeyRange::new(key(slot, self.first.block, name, &[]), Some(end)).unwrap_or_default()
            }
            Names::Prefix(_) => slots(slot, slot),
        }
    }

    /// The next step when `row` is the first one from the reader's place on.
    #[must_use]
    pub fn next(&self, row: &Bytes) -> Next {
        let Some(run) = RunKey::of(row) else { return Next::Seek(crate::key::successor(row)) };
        let (block, name) = (run.chunk.block, self.names.first());
        if block < self.first.block {
            return Next::Seek(key(run.slot, self.first.block, name, &[]));
        }
        if block > self.last.block {
            let slot = run.slot.checked_add(1);
            return slot.map_or(Next::End, |slot| Next::Seek(key(slot, self.first.block, name, &[])));
        }
        if !self.names.contain(&run.series) {
            // Before the names that are wanted, or behind them.
            let is_before = run.series < *name;
            let next = if is_before { Some(block) } else { block.checked_add(1) };
            return next.map_or(Next::End, |block| Next::Seek(key(run.slot, block, name, &[])));
        }
        let first = if block == self.first.block { self.first.number } else { 0 };
        let last = if block == self.last.block { self.last.number } else { CHUNKS - 1 };
        let chunk = |number| chunk_prefix(run.slot, &run.series, Chunk { block, number });
        if run.chunk.number < first {
            return Next::Seek(chunk(first));
        }
        if run.chunk.number > last {
            return Next::Seek(behind(run.slot, block, &run.series));
        }
        let wanted = KeyRange::new(chunk(run.chunk.number), Some(chunk(last + 1)));
        wanted.map_or(Next::End, |range| Next::Read(run.series, range))
    }

    /// Where to look for the next series after one of which there is a run with `key`.
    #[must_use]
    pub fn after_series(&self, row: &Bytes) -> Next {
        match RunKey::of(row) {
            Some(run) => Next::Seek(behind(run.slot, run.chunk.block, &run.series)),
            None => Next::Seek(crate::key::successor(row)),
        }
    }
}

/// Above all runs of a series in a block, and below those of the next one.
fn behind(slot: u8, block: u32, series: &[u8]) -> Bytes {
    key(slot, block, series, &[NAME_END + 1])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const WEEK_US: u64 = 7 * 24 * 3_600_000_000;

    fn blocks() -> Blocks {
        Blocks::of(Shape::SERIES).unwrap()
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        let time_us = 1_796_119_200_000_000;
        let chunk = blocks().chunk_of(time_us);
        let offset = Offset { ts: Hlc(0x01a2_310c_0100_0000), place: 0 };
        let run = RunKey { slot: home_slot(b"cpu/host-1"), series: "cpu/host-1".into(), chunk, offset };
        let expected = [&b"\xc1\0\0\x0b\x99cpu/host-1\0\x41"[..], &offset.to_bytes()].concat();
        assert_eq!(run.to_key(), expected);
        assert_eq!(RunKey::of(&run.to_key()), Some(run));
    }

    #[test]
    fn a_time_within_a_chunk_is_no_run() {
        let (chunk, offset) = (Chunk { block: 9, number: 0 }, Offset::default());
        let run = RunKey { slot: 7, series: "cpu".into(), chunk, offset };
        let (begin, place) = (chunk_prefix(7, b"cpu", chunk), run.place_at(5));
        assert_eq!((place_in_chunk(&place), RunKey::of(&place)), (Some((begin.clone(), 5)), None));
        assert!(begin < place && place < run.place_at(6) && place < route(7, b"cpu", chunk));
        assert_eq!([place_in_chunk(&begin), place_in_chunk(&run.to_key())], [None, None]);
        assert_eq!(place_in_chunk(&Bytes::from_static(b"\x40")), None);
    }

    #[test]
    fn points_have_a_time_that_is_kept() {
        let kept = Blocks::of(Shape::Series { block_ms: WEEK_US / 1_000, keep_ms: Some(1_000) }).unwrap();
        let now = Hlc::new(10 * WEEK_US / 1_000, 0);
        let at = |time_us| kept.check((time_us, time_us), now);
        assert_eq!(at(10 * WEEK_US + POINT_AHEAD_MS * 1_000), Ok(()));
        assert_eq!(at(10 * WEEK_US + (POINT_AHEAD_MS + 1) * 1_000), Err(BadPoint::Ahead(POINT_AHEAD_MS + 1)));
        assert_eq!([at(9 * WEEK_US), at(9 * WEEK_US - 1)], [Ok(()), Err(BadPoint::Expired)]);
        assert_eq!(kept.expiry_ms(9), Some(now.ms() + 1_000));
        assert_eq!(kept.oldest_us(Hlc::new(now.ms() + 999, 0)), 9 * WEEK_US);
        assert_eq!(kept.oldest_us(Hlc::new(now.ms() + 1_000, 0)), 10 * WEEK_US);
        assert_eq!(blocks().check((WEEK_US - 1, WEEK_US), now), Err(BadPoint::Expired));
        assert_eq!(blocks().check((WEEK_US, WEEK_US), now), Ok(()));
    }

    #[test]
    fn names_are_checked_and_spreads_have_a_place_of_their_own() {
        for wrong in [&b""[..], b"a\0", &[b'x'; SERIES_NAME_BYTES_MAX + 1]] {
            assert_eq!(check_name(wrong), Err(BadPoint::Name(wrong.len())));
        }
        assert!(spreads().contains(&route(0, b"cpu", Chunk { block: 0, number: 2 })));
        assert!(!spreads().contains(&route(0, b"cpu", Chunk { block: 1, number: 2 })));
        assert_eq!(slots(3, 255), KeyRange::new(Bytes::from_static(&[3]), None).unwrap());
    }

    #[test]
    fn runs_of_blocks_that_have_expired_are_one_range_of_each_slot() {
        let kept = Blocks::of(Shape::Series { block_ms: WEEK_US / 1_000, keep_ms: Some(1_000) }).unwrap();
        let end_ms = 10 * WEEK_US / 1_000;
        let first = [999, 1_000].map(|ms| kept.first_kept(Hlc::new(end_ms + ms, 0)));
        assert_eq!(first, [9, 10]);
        let run = |slot, block| route(slot, b"cpu", Chunk { block, number: 2 });
        let old = runs_before(7, 10).unwrap();
        assert!(old.contains(&run(7, 1)) && old.contains(&run(7, 9)));
        for other in [run(7, 0), run(7, 10), run(6, 9), run(8, 9)] {
            assert!(!old.contains(&other), "{other:?}");
        }
        assert_eq!(runs_before(7, blocks().first_kept(Hlc::new(end_ms, 0))), None, "it keeps all of them");
    }

    #[test]
    fn chunks_fill_their_block() {
        let odd = Blocks::of(Shape::Series { block_ms: 3_600_001, keep_ms: None }).unwrap();
        for blocks in [blocks(), odd] {
            let mut chunk = Chunk { block: 7, number: 0 };
            for _ in 0..170 {
                let (start_us, next) = (blocks.start_of(chunk), blocks.after(chunk));
                assert_eq!([start_us, blocks.start_of(next) - 1].map(|at| blocks.chunk_of(at)), [chunk; 2]);
                chunk = next;
            }
        }
    }

    /// Walks along `keys` as a reader does; gives the runs that it reads.
    fn read(keys: &BTreeSet<Bytes>, wanted: &Selection) -> Vec<Bytes> {
        let (mut from, mut read) = (Bytes::new(), Vec::new());
        for _ in 0..1_000 {
            let Some(row) = keys.range(from.clone()..).next() else { return read };
            match wanted.next(row) {
                Next::Read(series, range) => {
                    let runs = keys.iter().filter(|key| range.contains(key));
                    read.extend(runs.cloned());
                    assert!(read.iter().rev().take(1).all(|key| RunKey::of(key).unwrap().series == series));
                    from = range.end().unwrap().clone();
                }
                Next::Seek(next) => {
                    assert!(next > *row, "{wanted:?} does not go on behind {row:?}");
                    from = next;
                }
                Next::End => return read,
            }
        }
        panic!("{wanted:?} does not end")
    }

    proptest! {
        #[test]
        fn a_walk_reads_what_is_wanted_and_nothing_else(
            runs in proptest::collection::vec((0_u8..3, 0_u32..4, 0_usize..6, 0_u8..4, 0_u64..2), 0..40),
            (name, is_prefix) in (0_usize..6, any::<bool>()),
            (first, last) in ((0_u32..4, 0_u8..4), (0_u32..4, 0_u8..4)),
        ) {
            const NAMES: [&[u8]; 6] = [b"a", b"a\x01", b"ab", b"b", b"a\xFF", b"\xFF"];
            let run = |(slot, block, name, number, ts): (u8, u32, usize, u8, u64)| {
                let (series, chunk) = (Bytes::from_static(NAMES[name]), Chunk { block, number: number * 27 });
                // The last slot ends the table.
                let slot = if slot == 2 { 255 } else { slot };
                RunKey { slot, series, chunk, offset: Offset { ts: Hlc(ts), place: 0 } }
            };
            let runs: Vec<RunKey> = runs.into_iter().map(run).collect();
            let mut keys: BTreeSet<Bytes> = runs.iter().map(RunKey::to_key).collect();
            let name = Bytes::from_static(NAMES[name]);
            let names = if is_prefix { Names::Prefix(name) } else { Names::One(name) };
            let chunk = |(block, number): (u32, u8)| Chunk { block, number: number * 27 };
            let (first, last) = (chunk(first.min(last)), chunk(first.max(last)));
            let wanted = Selection { names, first, last };
            let is_wanted = |run: &&RunKey| {
                wanted.names.contain(&run.series) && (first..=last).contains(&run.chunk)
            };
            let expected: BTreeSet<Bytes> = runs.iter().filter(is_wanted).map(RunKey::to_key).collect();
            keys.insert(Bytes::from_static(b"no run"));
            prop_assert_eq!(read(&keys, &wanted), expected.into_iter().collect::<Vec<_>>());
        }

        #[test]
        fn garbage_is_no_run(key in proptest::collection::vec(0_u8..3, 0..24)) {
            let key = Bytes::from(key);
            if let Some(run) = RunKey::of(&key) {
                prop_assert_eq!(run.to_key(), key.clone());
            }
        }
    }
}
