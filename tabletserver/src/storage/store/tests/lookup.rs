//! Gets that reuse an iterator: they see every change, and pin no file for long.

use super::*;
use ebla_tiers::DEADLINE;
use std::time::{Duration, Instant};

fn put(store: &dyn Store, time: u64) {
    let change = Change::Put { key: "k".into(), body: Body::Counter(1), expires_ms: None };
    apply_all(store, at(time), &[change]);
}

/// The time of the newest version. The first get caches the blocks for the second.
fn newest(store: &dyn Store) -> Option<u64> {
    store.get(TABLE, b"k", Hlc::MAX).unwrap();
    store.get_in_memory(TABLE, b"k", Hlc::MAX).unwrap().map(|version| version.ts.ms())
}

#[test]
fn a_reused_iterator_sees_writes_flushes_removals_and_cleared_ranges() {
    let disk = Disk::new();
    let store = disk.store();
    assert_eq!(newest(store), None);
    put(store, 1);
    store.flush().unwrap();
    assert_eq!(newest(store), Some(1));
    (2..=3).for_each(|time| put(store, time));
    store.remove(&[VersionName::Row { table: TABLE, key: "k".into(), ts: at(3) }]).unwrap();
    assert_eq!(newest(store), Some(2), "the removal has drained both versions into the memtable");
    store.clear_range(TABLE, &KeyRange::all()).unwrap();
    assert_eq!(newest(store), None);
}

#[test]
fn a_release_frees_the_files_that_another_thread_has_pinned() {
    let disk = Disk::new();
    let store = disk.store();
    let files = || {
        let paths = std::fs::read_dir(disk.dir.path()).unwrap().map(|file| file.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|end| end == "sst")).count()
    };
    put(store, 1);
    store.flush().unwrap();
    std::thread::scope(|scope| drop(scope.spawn(|| assert_eq!(newest(store), Some(1)))));
    store.compact(TABLE, &KeyRange::all());
    assert!(files() > 1, "the replaced file is pinned");
    store.release();
    let until = Instant::now() + DEADLINE;
    while files() > 1 {
        assert!(Instant::now() < until, "the replaced file stays");
        std::thread::sleep(Duration::from_millis(5));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(8, 24)))]

    /// Versions lie in files, in the memtable and in the insert buffer, and some are applied after later ones.
    #[test]
    fn a_multi_get_finds_what_gets_find(
        steps in batches().prop_map(|all| Vec::from_iter((1..).zip(all))).prop_shuffle(),
        keys in proptest::collection::btree_set(key(), 1..20),
    ) {
        let disk = Disk::new();
        let (store, keys) = (disk.store(), Vec::from_iter(keys.iter().map(|key| &key[..])));
        for (time, changes) in steps {
            apply_all(store, at(time), &changes);
            if time % 8 == 0 {
                store.flush().unwrap();
            }
            // The cursor caches the blocks.
            store.cursor(TABLE, &KeyRange::all()).unwrap().seek_first();
            let got = Vec::from_iter(keys.iter().map(|key| store.get(TABLE, key, Hlc::MAX).unwrap()));
            let read = store.multi_get(TABLE, &keys);
            prop_assert!(!read.is_empty() && got.starts_with(&read), "{read:?} of {got:?}");
        }
    }
}

#[test]
fn a_multi_get_ends_at_a_block_on_disk_and_after_many_bytes() {
    let (disk, keys) = (Disk::new(), [b"a", b"b", b"c"].map(|key| &key[..]));
    let store = disk.store();
    let put = |key| Change::Put {
        key: Bytes::from_static(key),
        body: Body::Value(vec![7; 3 << 20].into()),
        expires_ms: None,
    };
    apply_all(store, at(1), &keys.map(put));
    store.flush().unwrap();
    let read_before_get = |key| {
        let read = store.multi_get(TABLE, &keys).len();
        store.get(TABLE, key, Hlc::MAX).unwrap();
        read
    };
    assert_eq!(keys.map(read_before_get), [0, 1, 2]);
    assert_eq!(store.multi_get(TABLE, &keys).len(), 2);
    assert_eq!(store.multi_get(TABLE, &[b"A", b"d"]).len(), 1, "other rows count, too");
}
