//! Removed versions have replaced nothing, even if files still hold them.

use super::garbage::logical;
use super::*;
use crate::storage::store::leftovers::Span;
use ebla_kernel::key;
use rocksdb::BottommostLevelCompaction::Force;

fn put(key: &'static str, value: &'static str) -> Change {
    let body = Body::Value(Bytes::from_static(value.as_bytes()));
    Change::Put { key: Bytes::from_static(key.as_bytes()), body, expires_ms: None }
}

fn value(store: &dyn Store, key: &str, time: u64) -> Option<Body> {
    store.get(TABLE, key.as_bytes(), at(time)).unwrap().map(|version| version.body)
}

/// Puts `versions` of `key` in place of everything from `b` up to below `m`.
fn rebuild(store: &dyn Store, key: &str, versions: &[(u64, &'static str)]) {
    let range = KeyRange::new(Bytes::from_static(b"b"), Some(Bytes::from_static(b"m"))).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut incoming = store.take_in(TABLE, &range, dir.path()).unwrap();
    for (time, value) in versions {
        let value =
            crate::storage::store::value::encode(&Body::Value(Bytes::from_static(value.as_bytes())), None);
        incoming.add(&key::encode_row(TABLE, key.as_bytes(), at(*time)), &value).unwrap();
    }
    incoming.install(&[]).unwrap();
}

fn work_through(store: &dyn Store) {
    while store.compact_removed().unwrap() {}
}

/// A copy had a write that no other copy has. It was cleared and rebuilt from one of them.
#[test]
fn a_copy_that_was_built_anew_keeps_its_rows() {
    let mut disk = Disk::new();
    apply_all(disk.store(), at(50), &[put("k", "old")]);
    apply_all(disk.store(), at(100), &[put("k", "lost")]);
    // Neighbours on both sides keep the file from going as a whole.
    apply_all(disk.store(), at(1), &[put("a", "neighbour"), put("z", "neighbour")]);
    disk.store().flush().unwrap();
    rebuild(disk.store(), "k", &[(50, "good")]);
    disk.reopen();
    disk.set_floor(at(1_000));
    disk.store().compact(TABLE, &KeyRange::all());
    assert_eq!(value(disk.store(), "k", 1_000), Some(Body::Value(Bytes::from_static(b"good"))));
    // When it is out of the files, garbage goes again.
    work_through(disk.store());
    apply_all(disk.store(), at(900), &[put("k", "new")]);
    disk.store().compact(TABLE, &KeyRange::all());
    assert_eq!(value(disk.store(), "k", 899), None);
    assert_eq!(value(disk.store(), "k", 900), Some(Body::Value(Bytes::from_static(b"new"))));
}

/// The end of a log was cut, and the process died before a compaction had met the removal.
#[test]
fn what_a_cut_write_had_replaced_counts_again_also_after_a_crash() {
    let mut disk = Disk::new();
    apply_all(disk.store(), at(50), &[put("k", "good")]);
    apply_all(disk.store(), at(100), &[put("k", "cut")]);
    disk.store().compact(TABLE, &KeyRange::all());
    disk.set_floor(at(60));
    let name = VersionName::Row { table: TABLE, key: Bytes::from_static(b"k"), ts: at(100) };
    disk.store().remove(&[name]).unwrap();
    disk.store().flush().unwrap();
    disk.reopen();
    disk.set_floor(at(1_000));
    // The removal stands in a file of its own; a compaction of the older version does not see it.
    let old = key::encode_row(TABLE, b"k", at(50));
    disk.store().compact_span(&Span { from: old.clone(), to: old }, Force);
    assert_eq!(value(disk.store(), "k", 1_000), Some(Body::Value(Bytes::from_static(b"good"))));
    work_through(disk.store());
    disk.store().compact(TABLE, &KeyRange::all());
    assert_eq!(value(disk.store(), "k", 1_000), Some(Body::Value(Bytes::from_static(b"good"))));
}

/// A release that noted nothing has left removed versions behind.
#[test]
fn a_directory_without_notes_is_looked_through() {
    let mut disk = Disk::new();
    apply_all(disk.store(), at(50), &[put("k", "old"), put("a", "1"), put("z", "1")]);
    apply_all(disk.store(), at(100), &[put("k", "lost")]);
    disk.store().flush().unwrap();
    rebuild(disk.store(), "k", &[(50, "good")]);
    std::fs::remove_file(disk.dir.path().join("LEFTOVERS")).unwrap();
    disk.reopen();
    disk.set_floor(at(1_000));
    disk.store().compact(TABLE, &KeyRange::all());
    assert_eq!(value(disk.store(), "k", 1_000), Some(Body::Value(Bytes::from_static(b"good"))));
    work_through(disk.store());
    std::fs::remove_file(disk.dir.path().join("LEFTOVERS")).unwrap();
    disk.reopen();
    assert!(!disk.store().compact_removed().unwrap(), "no file says that something was removed");
}

/// What happens to the rows of a server.
#[derive(Clone, Debug)]
enum Event {
    Write(Vec<Change>),
    /// The writes after this one are cut.
    Cut(u64),
    /// A copy of this range is rebuilt, out of what was written up to then.
    Rebuild(KeyRange, u64),
    Floor(u64),
    Flush,
    Restart,
    Compact(KeyRange),
    WorkThrough,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        8 => proptest::collection::vec(row(), 1..4).prop_map(Event::Write),
        2 => (0u64..40).prop_map(Event::Cut),
        2 => (range(), 0u64..40).prop_map(|(range, upto)| Event::Rebuild(range, upto)),
        2 => (0u64..40).prop_map(Event::Floor),
        2 => Just(Event::Flush),
        1 => Just(Event::Restart),
        4 => range().prop_map(Event::Compact),
        1 => Just(Event::WorkThrough),
    ]
}

fn row() -> impl Strategy<Value = Change> {
    let body = prop_oneof![
        1 => Just(Body::Tombstone(Cause::Deleted)),
        3 => (0u8..9).prop_map(|byte| Body::Value(vec![byte; 3].into())),
    ];
    (key(), body).prop_map(|(key, body)| Change::Put { key, body, expires_ms: None })
}

/// Row versions of a range, as a copy is sent them.
fn sent(store: &dyn Store, range: &KeyRange, upto: u64) -> Vec<(Vec<u8>, Bytes)> {
    let mut cursor = store.cursor(TABLE, range).unwrap();
    let mut found = Vec::new();
    cursor.seek_first();
    while let Some(stored) = cursor.stored_key().unwrap() {
        if crate::storage::store::split_stored(stored).unwrap().1 <= at(upto) {
            found.push((stored.to_vec(), cursor.stored_value_owned()));
        }
        cursor.step();
    }
    found
}

fn names_after(store: &dyn Store, after: u64) -> Vec<VersionName> {
    let all = sent(store, &KeyRange::all(), u64::from(u32::MAX));
    let name = |(stored, _): &(Vec<u8>, Bytes)| {
        let Ok(key::StoredKey::Row { table, key, ts }) = key::decode(stored) else { panic!("a row") };
        (ts > at(after)).then(|| VersionName::Row { table, key: key.into(), ts })
    };
    all.iter().filter_map(name).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(8, 24)))]

    /// A store that compacts says the same as one that forgets nothing, whatever was removed.
    #[test]
    fn compactions_let_nothing_go_that_counts(events in proptest::collection::vec(event(), 1..60)) {
        let (mut disk, twin) = (Disk::new(), MemoryStore::new());
        let (mut floor, mut now) = (0, 0);
        disk.set_floor(at(floor));
        for event in events {
            now += 1;
            match event {
                Event::Write(changes) => {
                    apply_all(disk.store(), at(now), &changes);
                    apply_all(&twin, at(now), &changes);
                }
                Event::Cut(after) => {
                    // The floor never passes what may be cut.
                    let names = names_after(&twin, after.max(floor));
                    disk.store().remove(&names).unwrap();
                    twin.remove(&names).unwrap();
                }
                Event::Rebuild(range, upto) => {
                    let rows = sent(&twin, &range, upto.max(floor));
                    for store in [disk.store() as &dyn Store, &twin] {
                        let dir = tempfile::tempdir().unwrap();
                        let mut incoming = store.take_in(TABLE, &range, dir.path()).unwrap();
                        rows.iter().for_each(|(key, value)| incoming.add(key, value).unwrap());
                        incoming.install(&[]).unwrap();
                    }
                }
                Event::Floor(wanted) => {
                    floor = wanted.min(now).max(floor);
                    disk.set_floor(at(floor));
                }
                Event::Flush => disk.store().flush().unwrap(),
                Event::Restart => {
                    disk.store().flush().unwrap();
                    disk.reopen();
                }
                Event::Compact(range) => disk.store().compact(TABLE, &range),
                Event::WorkThrough => drop(disk.store().compact_removed().unwrap()),
            }
            prop_assert_eq!(logical(disk.store(), at(floor)), logical(&twin, at(floor)));
        }
    }
}
