//! A run: versions as the engine stores them, in one piece of memory and in the order in which they came.
//!
//! A version may come twice. As in the engine, the later one counts.

use crate::storage::store::limits::INSERT_RUN_BYTES;
use crate::storage::store::value;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::Body;
use hashbrown::HashMap;
use std::iter;
use xxhash_rust::xxh3::xxh3_64;

/// A stored key and its stored value.
pub(super) type Stored<'a> = (&'a [u8], &'a [u8]);

/// Versions that are not in the engine yet.
#[derive(Default)]
pub(super) struct Run {
    stored: Vec<u8>,
    places: Vec<Place>,
    /// The place of the last version of a row, by the hash of the row.
    last: HashMap<u64, usize>,
}

/// Where a version stands.
#[derive(Clone, Copy)]
struct Place {
    key_at: usize,
    value_at: usize,
    end: usize,
    /// The place of the version before it whose row has the same hash.
    earlier: Option<usize>,
}

impl Run {
    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// The size of its versions, with their places.
    pub(super) fn bytes(&self) -> usize {
        self.stored.len() + self.places.len() * size_of::<Place>()
    }

    /// A full run keeps its memory, because more versions are likely to follow.
    pub(super) fn clear(&mut self) {
        if self.bytes() < INSERT_RUN_BYTES {
            *self = Self::default();
        }
        self.stored.clear();
        self.places.clear();
        self.last.clear();
    }

    pub(super) fn add(
        &mut self,
        (table, key, ts): (TableId, &[u8], Hlc),
        body: &Body,
        expires_ms: Option<u64>,
    ) {
        let key_at = self.stored.len();
        key::put_row(table, key, ts, &mut self.stored);
        let value_at = self.stored.len();
        value::put(body, expires_ms, &mut self.stored);
        self.place(key_at, value_at);
    }

    /// Notes the version at the end.
    fn place(&mut self, key_at: usize, value_at: usize) {
        let earlier = self.last.insert(xxh3_64(row_of(&self.stored[key_at..value_at])), self.places.len());
        self.places.push(Place { key_at, value_at, end: self.stored.len(), earlier });
    }

    /// The versions of a row, the last one to come first.
    pub(super) fn versions_of<'a>(&'a self, row: &'a [u8]) -> impl Iterator<Item = Stored<'a>> {
        iter::successors(self.last.get(&xxh3_64(row)).copied(), |at| self.places[*at].earlier)
            .map(|at| self.at(&self.places[at]))
            .filter(move |(stored_key, _)| row_of(stored_key) == row)
    }

    /// The versions in the order in which they came.
    pub(super) fn iter(&self) -> impl Iterator<Item = Stored<'_>> {
        self.places.iter().map(|place| self.at(place))
    }

    /// The versions in the order of their stored keys, each once.
    pub(super) fn sorted(&self) -> impl Iterator<Item = Stored<'_>> {
        self.sorted_places().map(|place| self.at(place))
    }

    /// The same, to keep.
    pub(super) fn into_sorted(self) -> Vec<(Bytes, Bytes)> {
        let places: Vec<Place> = self.sorted_places().copied().collect();
        let stored = Bytes::from(self.stored);
        let parts = |place: Place| {
            (stored.slice(place.key_at..place.value_at), stored.slice(place.value_at..place.end))
        };
        places.into_iter().map(parts).collect()
    }

    fn sorted_places(&self) -> impl Iterator<Item = &Place> {
        // Most comparisons end at the first bytes, and need no look into the run.
        let mut order: Vec<(u128, &Place)> =
            self.places.iter().rev().map(|place| (first_bytes(self.at(place).0), place)).collect();
        let compare = |a: &(u128, &Place), b: &(u128, &Place)| {
            a.0.cmp(&b.0).then_with(|| self.at(a.1).0.cmp(self.at(b.1).0))
        };
        order.sort_by(compare);
        order.dedup_by(|a, b| compare(a, b).is_eq());
        order.into_iter().map(|(_, place)| place)
    }

    fn at(&self, place: &Place) -> Stored<'_> {
        (&self.stored[place.key_at..place.value_at], &self.stored[place.value_at..place.end])
    }
}

impl<'a> FromIterator<Stored<'a>> for Run {
    fn from_iter<I: IntoIterator<Item = Stored<'a>>>(versions: I) -> Self {
        let mut run = Self::default();
        for (stored_key, stored_value) in versions {
            let key_at = run.stored.len();
            run.stored.extend_from_slice(stored_key);
            run.stored.extend_from_slice(stored_value);
            run.place(key_at, key_at + stored_key.len());
        }
        run
    }
}

/// A stored key without its timestamp.
pub(super) fn row_of(stored_key: &[u8]) -> &[u8] {
    &stored_key[..stored_key.len().saturating_sub(key::TS_BYTES)]
}

/// The first bytes of a stored key as a number, with zeros behind a shorter one.
fn first_bytes(stored_key: &[u8]) -> u128 {
    let padded = || std::array::from_fn(|at| stored_key.get(at).copied().unwrap_or(0));
    u128::from_be_bytes(stored_key.first_chunk().copied().unwrap_or_else(padded))
}
