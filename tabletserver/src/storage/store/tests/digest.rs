//! Copies of the same log give the same digests, whatever garbage each of them has collected.

use super::model::Model;
use super::*;
use crate::storage::store::digest::{LookSpec, Seen, Sight, look};
use crate::storage::store::gc::GcPass;
use crate::storage::store::scan::Order;
use crate::storage::store::tests::gc_pass;
use xxhash_rust::xxh3::xxh3_64;

fn spec(range: KeyRange, time: u64, bytes_max: u64) -> LookSpec {
    LookSpec { table: TABLE, hashed_as: TABLE, range, at: at(time), bytes_max }
}

fn seen(store: &dyn Store, range: KeyRange, time: u64, bytes_max: u64) -> Seen {
    match look(store, &spec(range, time, bytes_max)).unwrap() {
        Sight::Rows(seen) => seen,
        Sight::Damaged { keys, what } => panic!("{keys} is damaged: {what}"),
    }
}

fn fill(store: &dyn Store, batches: &[Vec<Change>]) {
    for (changes, time) in batches.iter().zip(1..) {
        apply_all(store, at(time), changes);
    }
}

/// Writes something and takes it back, as a leader does whose log is cut.
fn write_and_revert(store: &dyn Store, time: u64, changes: &[Change]) {
    apply_all(store, at(time), changes);
    let mut written = Model::default();
    written.apply(at(time), changes);
    store.remove(&written.names()).unwrap();
}

/// Reads `one` in pieces, and the other stores by the ranges of those. Gives the number of rows.
fn compare(one: &dyn Store, others: &[&dyn Store], time: u64, bytes_max: u64) -> u64 {
    let (mut from, mut rows) = (Bytes::new(), 0);
    loop {
        let piece = seen(one, KeyRange::new(from.clone(), None).unwrap(), time, bytes_max);
        let range = KeyRange::new(from, piece.next.clone()).unwrap();
        for other in others {
            assert_eq!(seen(*other, range.clone(), time, u64::MAX).digest, piece.digest, "{range} at {time}");
        }
        rows += piece.digest.rows;
        match piece.next {
            Some(next) => from = next,
            None => return rows,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(8, 24)))]
    #[test]
    fn copies_agree_whatever_each_of_them_has_collected(
        batches in batches(),
        reverted in proptest::collection::vec(change(), 1..4),
        floors in (0u64..35, 0u64..35),
        bytes_max in 1u64..300,
    ) {
        let (compacted, passed, untouched) = (Disk::new(), Disk::new(), MemoryStore::new());
        let mut model = Model::default();
        for (changes, time) in batches.iter().zip(1..) {
            model.apply(at(time), changes);
        }
        fill(compacted.store(), &batches);
        compacted.set_floor(at(floors.0));
        write_and_revert(compacted.store(), 40, &reverted);
        compacted.store().flush().unwrap();
        compacted.store().compact(TABLE, &KeyRange::all());
        fill(passed.store(), &batches);
        passed.set_floor(at(floors.1));
        let pass = GcPass::new(TABLE, KeyRange::all(), at(floors.1), &model.range_tombstones());
        gc_pass(passed.store(), pass, 10).unwrap();
        fill(&untouched, &batches);
        let others = [passed.store() as &dyn Store, &untouched];
        for time in (floors.0.max(floors.1)..45).step_by(5) {
            let rows = compare(compacted.store(), &others, time, bytes_max);
            prop_assert_eq!(rows, model.scan(&KeyRange::all(), at(time), Order::Forward).len() as u64);
        }
    }
}

/// What a reader could tell apart, a digest tells apart.
#[test]
fn every_difference_that_a_reader_sees_changes_the_digest() {
    let put = |key: &'static [u8], value: &'static [u8], expires_ms| Change::Put {
        key: Bytes::from_static(key),
        body: Body::Value(Bytes::from_static(value)),
        expires_ms,
    };
    let digest = |time: u64, changes: &[Change]| {
        let store = MemoryStore::new();
        apply_all(&store, at(time), changes);
        seen(&store, KeyRange::all(), 20, u64::MAX).digest
    };
    let rows = [
        digest(5, &[put(b"a", b"bc", None)]),
        digest(6, &[put(b"a", b"bc", None)]),
        digest(5, &[put(b"a", b"bd", None)]),
        digest(5, &[put(b"ab", b"c", None)]),
        digest(5, &[put(b"a", b"bc", Some(900))]),
        digest(5, &[put(b"a", b"bc", None), put(b"b", b"", None)]),
        digest(5, &[]),
    ];
    let different: std::collections::BTreeSet<_> = rows.iter().collect();
    assert_eq!(different.len(), rows.len());
    assert_eq!(digest(5, &[put(b"a", b"bc", Some(10))]), digest(5, &[]), "an expired row is none");
}

/// Bytes that no compression makes shorter.
fn noise(number: u64) -> Body {
    let words = (0..16_u64).flat_map(|word| xxh3_64(&(number * 16 + word).to_be_bytes()).to_be_bytes());
    Body::Value(words.collect())
}

#[test]
fn damage_is_named_and_the_rows_around_it_are_read() {
    let mut disk = Disk::new();
    let name = |number: u64| Bytes::from(format!("{number:04}"));
    for number in 0..2_000 {
        let change = Change::Put { key: name(number), body: noise(number), expires_ms: None };
        apply_all(disk.store(), at(1), &[change]);
    }
    disk.store().flush().unwrap();
    disk.store = None;
    let is_data = |path: &std::path::PathBuf| path.extension().is_some_and(|e| e == "sst");
    let mut files = std::fs::read_dir(disk.dir.path()).unwrap().map(|file| file.unwrap().path());
    let path = files.find(is_data).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    disk.reopen();
    let Sight::Damaged { keys, .. } = look(disk.store(), &spec(KeyRange::all(), 9, u64::MAX)).unwrap() else {
        panic!("the flipped bit was not noticed")
    };
    let rest = KeyRange::new(keys.end().unwrap().clone(), None).unwrap();
    let before = KeyRange::new(Bytes::new(), Some(keys.start().clone())).unwrap();
    let read = [before, rest].map(|range| seen(disk.store(), range, 9, u64::MAX).digest.rows);
    let lost = 2_000 - read[0] - read[1];
    assert!((1..400).contains(&lost) && read[0] > 500 && read[1] > 500, "{read:?} around {keys}");
}
