//! A store with large rows against the store in memory, which treats them as any row.

use super::{TABLE, apply_all, at, batches, gc_pass, open, range};
use crate::storage::store::gc::GcPass;
use crate::storage::store::large::WithLarge;
use crate::storage::store::memory::MemoryStore;
use crate::storage::store::rocks::{RocksConfig, RocksStore};
use crate::storage::store::{Cursor, Store, StoreError};
use bytes::Bytes;
use ebla_kernel::key::LARGE_MARK;
use ebla_kernel::op::{Body, Cause, Change};
use ebla_kernel::range::KeyRange;
use proptest::prelude::*;
use std::path::PathBuf;
use tempfile::TempDir;

fn open_in(dir: &TempDir) -> WithLarge<RocksStore> {
    WithLarge::open(open(dir, &Default::default()), dir.path(), &RocksConfig::default()).unwrap()
}

fn marked(key: &[u8]) -> Bytes {
    [key, LARGE_MARK].concat().into()
}

fn here(cursor: &dyn Cursor) -> Option<(Vec<u8>, Vec<u8>)> {
    cursor.stored_key().unwrap().map(|key| (key.to_vec(), cursor.stored_value().to_vec()))
}

fn versions(store: &dyn Store, range: &KeyRange) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut cursor = store.cold_cursor(TABLE, range).unwrap();
    cursor.seek_first();
    std::iter::from_fn(|| here(&*cursor).inspect(|_| cursor.step())).collect()
}

fn collect(store: &dyn Store, floor: u64) {
    gc_pass(store, GcPass::new(TABLE, KeyRange::all(), at(floor), &Default::default()), 7).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(4, 12)))]
    #[test]
    fn both_engines_behave_as_one(mut batches in batches(), moved in range(), steps in any::<[bool; 32]>()) {
        let (dir, files, model) = (TempDir::new().unwrap(), TempDir::new().unwrap(), MemoryStore::new());
        let (store, mut keys) = (open_in(&dir), Vec::new());
        for (time, batch) in (1..).zip(&mut batches) {
            if let Change::Put { key, body, .. } = &mut batch[0] {
                *key = marked(key);
                keys.push(key.clone());
                if let Body::Value(value) = body {
                    *value = value.repeat(time as usize).into();
                }
            }
            [&store as &dyn Store, &model].into_iter().for_each(|store| apply_all(store, at(time), batch));
        }
        store.flush().unwrap();
        drop(store);
        let store = open_in(&dir);
        let mut incoming = store.take_in(TABLE, &moved, files.path()).unwrap();
        collect(&model, 9);
        versions(&model, &moved).iter().for_each(|(key, value)| incoming.add(key, value).unwrap());
        incoming.install(&[]).unwrap();
        prop_assert_eq!(versions(&store, &moved), versions(&model, &moved));
        collect(&store, 9);
        prop_assert_eq!(versions(&store, &KeyRange::all()), versions(&model, &KeyRange::all()));
        for key in keys {
            prop_assert_eq!(store.get(TABLE, &key, at(15)).unwrap(), model.get(TABLE, &key, at(15)).unwrap());
        }
        let mut cursors = [&store as &dyn Store, &model].map(|store| store.cursor(TABLE, &KeyRange::all()).unwrap());
        for is_forward in steps {
            for cursor in &mut cursors {
                match (here(&**cursor), is_forward) {
                    (None, true) => cursor.seek_first(),
                    (None, false) => cursor.seek_last(),
                    (Some(_), true) => cursor.step(),
                    (Some(_), false) => cursor.step_back(),
                }
            }
            prop_assert_eq!(here(&*cursors[0]), here(&*cursors[1]));
        }
    }
}

fn put(store: &dyn Store, time: u64, rows: impl Iterator<Item = u8>, body: &Body) {
    let changes: Vec<_> =
        rows.map(|row| Change::Put { key: marked(&[row]), body: body.clone(), expires_ms: None }).collect();
    apply_all(store, at(time), &changes);
    store.flush().unwrap();
}

fn blob_files(dir: &TempDir) -> impl Iterator<Item = PathBuf> {
    let all = dir.path().join("large").read_dir().unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.extension().is_some_and(|it| it == "blob"))
}

#[test]
fn the_space_of_scattered_deletes_and_of_a_cleared_range_returns() {
    let dir = TempDir::new().unwrap();
    let rows_on_disk = |store: WithLarge<RocksStore>| {
        store.compact_removed().unwrap();
        drop(store);
        blob_files(&dir).map(|path| path.metadata().unwrap().len()).sum::<u64>() >> 16
    };
    let store = open_in(&dir);
    put(&store, 1, 0..100, &Body::Value(vec![1; 1 << 16].into()));
    put(&store, 2, (0..100).step_by(2), &Body::Tombstone(Cause::Deleted));
    assert_eq!(store.large_bytes(TABLE, &KeyRange::all()), 50 << 16);
    assert_eq!(rows_on_disk(store), 100);
    let store = open_in(&dir);
    collect(&store, 2);
    assert_eq!(rows_on_disk(store), 50);
    let store = open_in(&dir);
    store.clear_range(TABLE, &KeyRange::all()).unwrap();
    assert_eq!(rows_on_disk(store), 0);
}

#[test]
fn a_flipped_byte_is_damage_and_only_readers_of_values_meet_it() {
    let dir = TempDir::new().unwrap();
    put(&open_in(&dir), 1, 0..1, &Body::Value(vec![1; 9_000].into()));
    let path = blob_files(&dir).next().unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[5_000] ^= 1;
    std::fs::write(path, bytes).unwrap();
    let store = open_in(&dir);
    collect(&store, 2);
    assert_eq!((store.large_bytes(TABLE, &KeyRange::all()), store.damage()), (9_000, None));
    assert!(matches!(store.get(TABLE, &marked(&[0]), at(1)), Err(StoreError::Corrupt { .. })));
    assert!(store.damage().is_some());
}
