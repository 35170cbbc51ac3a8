//! A bucket in memory. Each call meets other tablet boundaries, waits for a random time, and may lose its request or
//! its answer, as in a failover. A lost request may arrive later. The invariants hold after every write, so they hold
//! in every backup.

use crate::file::{File, Hash, Part};
use crate::record::{CHUNK, FileRow, UploadRow, decode, pieces};
use crate::request::{Request, read_answer};
use crate::{Bucket, DIALECT, Result, key};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_kernel::edit::{Chunk, Editor, Order, RowEdit, Rows, Scope, Stop, Stored, TableDialect};
use ebla_kernel::key::{is_large, successor};
use ebla_kernel::op::Action;
use ebla_kernel::range::KeyRange;
use futures::FutureExt as _;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use sha2::Digest as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Poll;

pub fn hash(bytes: &[u8]) -> Hash {
    Hash(sha2::Sha256::digest(bytes).into())
}

pub fn dialect() -> Arc<dyn TableDialect> {
    (DIALECT.open)(&Default::default()).unwrap()
}

#[derive(Clone, Default)]
pub struct Snapshot(pub BTreeMap<Bytes, (Bytes, Hlc)>);

impl Stored for Snapshot {
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.0.get(key).map(|(value, _)| value.clone()))
    }

    fn get_dated(&mut self, key: &[u8]) -> Result<Option<(Bytes, Hlc)>, Stop> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        let mut all = self.0.iter().filter(|(key, _)| range.contains(key) && !is_large(key));
        let mut all =
            std::iter::from_fn(|| if order == Order::Forward { all.next() } else { all.next_back() });
        let (rows, timestamps) =
            all.by_ref().take(rows_max).map(|(key, (value, ts))| ((key.clone(), value.clone()), *ts)).unzip();
        let rest = all.next().map(|(key, _)| match order {
            Order::Forward => KeyRange::new(key.clone(), range.end().cloned()).unwrap(),
            Order::Reverse => KeyRange::new(range.start().clone(), Some(successor(key))).unwrap(),
        });
        Ok(Chunk { rows, timestamps, rest })
    }
}

pub struct State {
    pub random: SmallRng,
    pub faults: f64,
    pub now: Hlc,
    pub rows: Snapshot,
    /// The snapshots that reads have taken, within the retention.
    pub kept: BTreeMap<u64, Snapshot>,
    pub delayed: Vec<v1::EditRequest>,
    /// The complete contents that writers have offered; empty if any is allowed.
    pub offered: BTreeSet<Vec<u8>>,
    /// For each content type, the most bytes that one of its uploads has committed.
    pub received: BTreeMap<String, u64>,
}

#[derive(Clone)]
pub struct World(Arc<Mutex<State>>);

impl World {
    pub fn new(seed: u64, faults: f64) -> Self {
        let (rows, kept, delayed, offered, received) = Default::default();
        Self(Arc::new(Mutex::new(State {
            random: SmallRng::seed_from_u64(seed),
            faults,
            now: Hlc::new(1, 0),
            rows,
            kept,
            delayed,
            offered,
            received,
        })))
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn below(&self, end: usize) -> usize {
        self.state().random.random_range(0..end)
    }

    pub async fn pause(&self) {
        futures::future::poll_fn(|context| {
            context.waker().wake_by_ref();
            if self.below(3) == 0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    pub fn bucket(&self) -> Bucket {
        let world = self.clone();
        Bucket::new("b", Arc::new(move |request| world.clone().call(request).boxed()))
    }

    async fn call(self, request: v1::EditRequest) -> Result<v1::EditResponse> {
        self.pause().await;
        let mut state = self.state();
        state.fail().inspect_err(|_| state.delayed.push(request.clone()))?;
        let response = state.serve(&request)?;
        state.fail().map(|()| response)
    }
}

impl State {
    fn fail(&mut self) -> Result<()> {
        if self.random.random_bool(self.faults) {
            Err(Error::new(Reason::Unavailable, "failover").indefinite())
        } else {
            Ok(())
        }
    }

    fn scope<'a>(&self, tablet: &'a KeyRange) -> Scope<'a> {
        Scope {
            tablet,
            tablet_bytes: 0,
            range_tombstone_bytes: 0,
            groups: key::GROUPS,
            now_ms: self.now.ms(),
            is_outdated: false,
        }
    }

    pub fn serve(&mut self, request: &v1::EditRequest) -> Result<v1::EditResponse> {
        let edit = || dialect().decode(&request.edits[0]).unwrap();
        let rows = match request.at_ts {
            0 => self.rows.clone(),
            at => self
                .kept
                .get(&at)
                .ok_or_else(|| Error::new(Reason::TimestampOutOfRange, "collected"))?
                .clone(),
        };
        let answer = self.run(edit(), rows).expect("no row is damaged");
        let ts = self.now.0;
        if request.snapshot {
            self.kept.insert(ts, self.rows.clone());
        }
        let committed = |answer| read_answer::<Option<File>>(answer).ok()?.0.map(|file| file.upload);
        if let Some(((_, Request::Commit(_)), _)) = decode::<(String, _)>(&request.edits[0])
            && let Some(upload) = committed(&answer)
        {
            let again = self.run(edit(), self.rows.clone()).unwrap();
            assert_eq!(committed(&again), Some(upload), "b8");
        }
        if let Some(((_, Request::Once(_)), _)) = decode::<(String, _)>(&request.edits[0]) {
            let before = self.rows.clone();
            self.run(edit(), before.clone());
            assert!(self.rows.0 == before.0, "b9");
        }
        self.check();
        Ok(v1::EditResponse {
            results: vec![v1::EditResult { answer, error: None }],
            ts,
            ..Default::default()
        })
    }

    pub fn run(&mut self, edit: Box<dyn RowEdit>, mut rows: Snapshot) -> Option<Bytes> {
        let cuts: Vec<_> = ["a\0", "a/a\0", "a/b\0", "b\0"]
            .map(Bytes::from)
            .into_iter()
            .filter(|_| self.random.random())
            .collect();
        let tablet =
            KeyRange::cut_at(&cuts).unwrap().into_iter().find(|tablet| tablet.contains(edit.key())).unwrap();
        let mut editor = Editor::new(Default::default());
        let answer = editor.run(&[edit], self.scope(&tablet), &mut rows).unwrap().remove(0);
        editor.hold((), Vec::new());
        self.now = self.now.next();
        for op in editor.submit().unwrap().ops {
            match op.action {
                Action::Set { key, value, .. } => assert!(
                    self.rows.0.insert(key.clone(), (value, self.now)).is_none() || !is_large(&key),
                    "b2"
                ),
                Action::Delete { key, .. } => drop(self.rows.0.remove(&key)),
                other => panic!("no edit writes {other:?}"),
            }
        }
        answer.ok()
    }

    /// The edits of a whole walk.
    pub fn tidy(&self) -> Vec<Box<dyn RowEdit>> {
        let (all, mut rows, mut place, mut edits) =
            (KeyRange::all(), self.rows.clone(), Some(Bytes::new()), Vec::new());
        while let Some(from) = place {
            let tidied = dialect().tidy(&mut Rows::reading(self.scope(&all), &mut rows), &from).unwrap();
            edits.extend(tidied.edits);
            place = tidied.next;
        }
        edits
    }

    pub fn check(&mut self) {
        let (rows, mut named) = (&self.rows.0, BTreeSet::new());
        for (stored, (value, _)) in rows {
            let (path, kind) = key::parse(stored).unwrap();
            if kind == key::FILE {
                let (file, inline): (FileRow, _) = decode(value).unwrap();
                let chunks: Vec<_> = pieces(file.parts, 0..file.size)
                    .map(|piece| key::chunk(path, file.upload, piece.part, piece.number))
                    .collect();
                let bytes: Vec<u8> =
                    chunks.iter().flat_map(|chunk| rows[chunk].0.clone()).chain(inline).collect();
                assert!(
                    hash(&bytes) == file.sha256 && (self.offered.is_empty() || self.offered.contains(&bytes)),
                    "b5"
                );
                named.extend(chunks.into_iter().chain([stored.clone()]));
            } else if kind == key::RECEIPT {
                named.insert(stored.clone());
            } else if kind == key::UPLOAD {
                let (UploadRow { shown, is_open, .. }, mut bytes) = (decode(value).unwrap().0, 0);
                for (part_key, (value, _)) in
                    rows.iter().filter(|(stored, _)| key::parts(path, shown.id).contains(stored))
                {
                    let part: Part = decode(value).unwrap().0;
                    named.extend(
                        (0..part.size.div_ceil(CHUNK) as u32)
                            .map(|number| key::chunk(path, shown.id, part.id, number))
                            .chain([part_key.clone()]),
                    );
                    bytes += part.size;
                }
                assert!(!is_open || bytes == shown.bytes, "b2, b6: an open upload has lost chunks");
                let received = self.received.entry(shown.attributes.content_type).or_default();
                *received = shown.bytes.max(*received);
                named.insert(stored.clone());
            }
        }
        assert!(rows.keys().all(|stored| named.contains(stored)), "b1, b3, b6: nothing names a row");
    }
}
