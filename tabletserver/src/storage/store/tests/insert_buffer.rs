//! The insert buffer of the store on disk: no read can tell where a version is.

use super::*;
use crate::storage::store::Cursor;
use crate::storage::store::limits::INSERT_RUN_BYTES;
use ebla_kernel::key::encode_row;
use std::sync::atomic::{AtomicU64, Ordering};

fn counter(key: &Bytes, value: u64) -> Change {
    Change::Put { key: key.clone(), body: Body::Counter(value as i64), expires_ms: None }
}

#[derive(Clone, Debug)]
enum Move {
    Seek(Vec<u8>),
    SeekBack(Vec<u8>),
    First,
    Last,
    Step,
    StepBack,
}

impl Move {
    /// Makes the move; returns the version where it ends.
    fn make(&self, cursor: &mut dyn Cursor) -> Option<(Vec<u8>, Bytes)> {
        match self {
            Self::Seek(stored) => cursor.seek(stored),
            Self::SeekBack(stored) => cursor.seek_back(stored),
            Self::First => cursor.seek_first(),
            Self::Last => cursor.seek_last(),
            Self::Step => cursor.step(),
            Self::StepBack => cursor.step_back(),
        }
        Some((cursor.stored_key().unwrap()?.to_vec(), cursor.stored_value_owned()))
    }
}

fn a_move() -> impl Strategy<Value = Move> {
    let stored = || (key(), 0..8_u64).prop_map(|(key, time)| encode_row(TABLE, &key, at(time)));
    prop_oneof![
        2 => stored().prop_map(Move::Seek),
        2 => stored().prop_map(Move::SeekBack),
        1 => Just(Move::First),
        1 => Just(Move::Last),
        6 => Just(Move::Step),
        6 => Just(Move::StepBack),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(21, 64)))]
    /// Versions come in any order, and some come twice.
    #[test]
    fn reads_are_the_same_before_and_after_a_drain(
        in_engine in proptest::collection::vec((key(), 1..7_u64), 0..30),
        in_buffer in proptest::collection::vec((key(), 1..7_u64), 1..30),
        range in range(),
        moves in proptest::collection::vec(a_move(), 60),
    ) {
        let disk = Disk::new();
        let (store, mut number) = (disk.store(), 0);
        let mut put = |(key, time): &(Bytes, u64)| {
            number += 1;
            apply_all(store, at(*time), &[counter(key, number)]);
        };
        let read = || {
            let (mut cursor, mut seen) = (store.cursor(TABLE, &range).unwrap(), vec![None]);
            for next in &moves {
                let is_at_a_key = seen.last().unwrap().is_some();
                if is_at_a_key || !matches!(next, Move::Step | Move::StepBack) {
                    seen.push(next.make(&mut *cursor));
                }
            }
            let rows = in_buffer.iter().flat_map(|(key, _)| (0..8).map(move |time| (key, at(time))));
            (seen, rows.map(|(key, at)| store.get(TABLE, key, at).unwrap()).collect::<Vec<_>>())
        };
        in_engine.iter().for_each(&mut put);
        store.flush().unwrap();
        in_buffer.iter().for_each(&mut put);
        let before = read();
        store.flush().unwrap();
        prop_assert_eq!(before, read());
    }
}

#[test]
fn readers_see_every_batch_whole_while_runs_drain() {
    let (disk, applied) = (Disk::new(), AtomicU64::new(0));
    let (store, keys) = (disk.store(), [Bytes::from_static(b"a"), Bytes::from_static(b"z")]);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for time in 1..=20_000 {
                apply_all(store, at(time), &keys.each_ref().map(|key| counter(key, time)));
                applied.store(time, Ordering::Release);
            }
        });
        while !writer.is_finished() {
            let known = at(applied.load(Ordering::Acquire));
            let got = store.get(TABLE, &keys[0], Hlc::MAX).unwrap();
            assert!(got.map_or(Hlc::MIN, |version| version.ts) >= known);
            let mut cursor = store.cursor(TABLE, &KeyRange::all()).unwrap();
            let [first, second] = keys.each_ref().map(|key| {
                cursor.seek(&encode_row(TABLE, key, Hlc::MAX));
                cursor
                    .stored_key()
                    .unwrap()
                    .map_or(Hlc::MIN, |stored| crate::storage::store::split_stored(stored).unwrap().1)
            });
            assert!(first == second && first >= known, "{first} and {second} after {known}");
        }
    });
}

#[test]
fn a_flush_takes_the_buffer_along() {
    let (disk, key) = (Disk::new(), Bytes::from_static(b"k"));
    let empty = disk.store().health().memtable_bytes;
    apply_all(disk.store(), at(1), &[counter(&key, 1)]);
    assert!(disk.store().health().memtable_bytes > empty, "a crash would lose the row");
    disk.store().flush().unwrap();
    assert_eq!(disk.store().health().memtable_bytes, empty);
    assert!(disk.store().approximate_bytes(TABLE, &KeyRange::all()) > 0, "a file has it");
}

#[test]
fn a_batch_that_is_longer_than_a_run_does_not_pass_earlier_ones() {
    let (disk, key) = (Disk::new(), Bytes::from_static(b"k"));
    let body = Body::Value(vec![7; INSERT_RUN_BYTES].into());
    apply_all(disk.store(), at(1), &[counter(&key, 1)]);
    apply_all(disk.store(), at(1), &[Change::Put { key: key.clone(), body: body.clone(), expires_ms: None }]);
    assert_eq!(disk.store().get(TABLE, &key, at(1)).unwrap().unwrap().body, body);
}
