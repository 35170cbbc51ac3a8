//! The registry after a restart, with damaged files, and in the documentation.

use super::*;
use bytes::Bytes;
use ebla_kernel::entry::SealedChild;
use ebla_kernel::ids::{Attempt, Lineage};
use ebla_kernel::meta::Reign;
use std::fs;
use std::path::PathBuf;

fn replica(tablet: u64) -> ReplicaRecord {
    ReplicaRecord {
        tablet: TabletId(tablet),
        table: TableId(2),
        kind: TableKind::Durable,
        replica: ReplicaId(tablet + 1),
        range: KeyRange::new(Bytes::from_static(b"a"), Some(Bytes::from_static(b"m"))).unwrap(),
        state: ReplicaState::Active,
        promised_epoch: Epoch(3),
        epochs: vec![EpochSpan { epoch: Epoch(3), first: Seq(9) }],
        flushed: LogEnd { pos: Pos::new(Epoch(3), Seq(12)), hash: 0xABCD, ts: Hlc(77) },
        truncating: None,
        base: LogEnd::default(),
        parents: Vec::new(),
        ancestry: Ancestry { lineage: Lineage(1), ..Ancestry::default() },
        config_version: ConfigVersion(4),
        rows_estimate: 10,
        bytes_estimate: 1_000,
        built: None,
        checkpoint: None,
    }
}

fn staged() -> StagedRecord {
    let child = SealedChild {
        tablet: TabletId(9),
        range: KeyRange::all(),
        replicas: BTreeMap::from([(ReplicaId(6), ReplicaId(10))]),
    };
    let seal = SealRecord { attempt: Attempt(3), children: vec![child] };
    StagedRecord { seal, end: replica(5).flushed }
}

fn retired(tablet: u64) -> RetiredRecord {
    let (seal, flushed) = (replica(5).flushed, LogEnd::default());
    let (range, parents) = (KeyRange::all(), vec![TabletId(2)]);
    let kind = TableKind::Durable;
    RetiredRecord { tablet: TabletId(tablet), kind, range, seal, flushed, parents, built: None }
}

#[test]
fn a_reopened_registry_holds_what_was_committed() {
    let dir = tempfile::tempdir().unwrap();
    let (registry, content) = Registry::open(dir.path()).unwrap();
    assert_eq!(content, RegistryContent::default());
    let mut batch = RegistryBatch::new();
    batch.put_replica(&replica(5)).put_replica(&replica(6)).set_hlc_bound(Hlc(99));
    batch.put_staged(TabletId(5), &staged()).put_staged(TabletId(6), &staged());
    batch.put_retired(&retired(3)).put_retired(&retired(4));
    let newest = MetaVersion { reign: Reign(7), index: 80 };
    batch.set_newest_metadata(newest);
    let retention = RetentionRecord { retention_ms: 9, complete_from: Hlc(4) };
    batch.set_lease_ms_max(1_000).set_retention(TableId(2), retention);
    registry.commit(batch).unwrap();
    let mut batch = RegistryBatch::new();
    batch.remove_replica(TabletId(6));
    batch.remove_staged(TabletId(6)).remove_retired(TabletId(4));
    registry.commit(batch).unwrap();
    drop(registry);
    let (_, content) = Registry::open(dir.path()).unwrap();
    let wanted = RegistryContent {
        replicas: BTreeMap::from([(TabletId(5), replica(5))]),
        staged: BTreeMap::from([(TabletId(5), staged())]),
        retired: BTreeMap::from([(TabletId(3), retired(3))]),
        hlc_bound: Hlc(99),
        lease_ms_max: 1_000,
        newest_metadata: Some(newest),
        retentions: BTreeMap::from([(TableId(2), retention)]),
    };
    assert_eq!(content, wanted);
}

/// The engine itself takes a length that is too great for a torn end, and forgets what follows.
#[test]
fn every_flipped_byte_of_a_committed_record_is_damage_and_a_torn_one_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let (registry, _) = Registry::open(dir.path()).unwrap();
    let mut ends = Vec::new();
    let logs = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let log = logs.filter(|path| path.extension().is_some_and(|it| it == "log")).max().unwrap();
    for tablet in 1..=3 {
        let mut batch = RegistryBatch::new();
        batch.put_replica(&replica(tablet));
        registry.commit(batch).unwrap();
        ends.push(fs::read(&log).unwrap().len());
    }
    let files: Vec<(PathBuf, Vec<u8>)> = fs::read_dir(dir.path())
        .unwrap()
        .map(|file| file.unwrap().path())
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    drop(registry);
    let opened = |changed: &dyn Fn(&mut Vec<u8>)| {
        let copy = tempfile::tempdir().unwrap();
        for (path, bytes) in &files {
            let mut bytes = bytes.clone();
            if *path == log {
                changed(&mut bytes);
            }
            fs::write(copy.path().join(path.file_name().unwrap()), bytes).unwrap();
        }
        Registry::open(copy.path()).map(|(_, content)| content.replicas.len())
    };
    for at in (ends[0]..ends[1]).step_by(16).chain(ends[0]..ends[0] + 7) {
        let flipped = opened(&|bytes| bytes[at] ^= 0x20);
        assert!(matches!(flipped, Err(RegistryError::Damaged { .. })), "byte {at}: {flipped:?}");
    }
    for len in [ends[1], ends[1] + 3, ends[1] + 20, ends[2] - 1] {
        assert_eq!(opened(&|bytes| bytes.truncate(len)).unwrap(), 2);
    }
    assert_eq!(opened(&|_| {}).unwrap(), 3);
}

#[test]
fn a_refused_batch_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (registry, _) = Registry::open(dir.path()).unwrap();
    let mut swollen = replica(5);
    swollen.epochs = vec![swollen.epochs[0]; EPOCHS_PER_REPLICA_MAX + 1];
    let mut batch = RegistryBatch::new();
    batch.put_replica(&replica(4)).put_replica(&swollen);
    assert!(matches!(registry.commit(batch), Err(RegistryError::TooManyEpochs { .. })));
    assert_eq!(registry.read_all().unwrap(), RegistryContent::default());
}

#[test]
fn garbage_records_are_typed_errors() {
    let wrong_key = encode(&replica(6));
    let cases: [(&[u8], &[u8], bool); 8] = [
        (b"r\0\0\0\0\0\0\0\x05", b"", false),
        (b"r\0\0\0\0\0\0\0\x05", &[REGISTRY_FORMAT, 1, 2, 3], false),
        (b"r\0\0\0\0\0\0\0\x05", &wrong_key, false),
        (b"r\x05", &wrong_key, false),
        (b"z", &[REGISTRY_FORMAT], false),
        (b"g\x05", &encode(&Hlc(1)), false),
        (b"h", &[0, 0], false),
        (b"h", &[REGISTRY_FORMAT + 1, 0], true),
    ];
    for (key, value, is_newer) in cases {
        let dir = tempfile::tempdir().unwrap();
        let (registry, _) = Registry::open(dir.path()).unwrap();
        registry.db.put(key, value).unwrap();
        drop(registry);
        match Registry::open(dir.path()).map(drop) {
            Err(RegistryError::NewerFormat { .. }) => assert!(is_newer, "{key:?}"),
            Err(RegistryError::Damaged { .. }) => assert!(!is_newer, "{key:?}"),
            other => panic!("{key:?} gave {other:?}"),
        }
    }
}

#[test]
fn ten_thousand_replicas_load_in_time() {
    let dir = tempfile::tempdir().unwrap();
    let (registry, _) = Registry::open(dir.path()).unwrap();
    let mut batch = RegistryBatch::new();
    for tablet in 1..=10_000 {
        batch.put_replica(&replica(tablet));
    }
    registry.commit(batch).unwrap();
    drop(registry);
    let started = std::time::Instant::now();
    let (_, content) = Registry::open(dir.path()).unwrap();
    assert_eq!(content.replicas.len(), 10_000);
    assert!(
        started.elapsed() < ebla_tiers::limit(std::time::Duration::from_secs(1)),
        "took {:?}",
        started.elapsed()
    );
}

#[test]
fn worked_bytes_of_the_documentation() {
    crate::documented::check("registry-replica-key", &replica_key(TabletId(5)));
    crate::documented::check("registry-replica", &encode(&replica(5)));
    crate::documented::check("registry-hlc-bound", &encode(&Hlc::new(1, 2)));
    let newest = MetaVersion { reign: Reign(0x0102), index: 80 };
    crate::documented::check("registry-newest-metadata", &encode(&newest));
}
