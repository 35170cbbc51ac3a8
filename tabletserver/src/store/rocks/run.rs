//! A run: versions as the engine stores them, in one piece of memory and in the order in which they came.
//!
//! A version may come twice. As in the engine, the later one counts.

use crate::id_map::IdMap;
use crate::store::value;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::Body;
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
    last: IdMap<u64, usize>,
}

/// Where a version stands.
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

    /// The memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.stored.len() + self.places.len() * size_of::<Place>()
    }

    /// Keeps its memory for the next versions.
    pub(super) fn clear(&mut self) {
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
        let earlier = self.last.insert(xxh3_64(row_of(&self.stored[key_at..value_at])), self.places.len());
        self.places.push(Place { key_at, value_at, end: self.stored.len(), earlier });
    }

    /// The newest version of the row of `wanted` that is not newer than this stored key.
    pub(super) fn seek(&self, wanted: &[u8]) -> Option<Stored<'_>> {
        let row = row_of(wanted);
        let last = &self.places[*self.last.get(&xxh3_64(row))?];
        iter::successors(Some(last), |place| Some(&self.places[place.earlier?]))
            .map(|place| self.at(place))
            .filter(|(stored_key, _)| row_of(stored_key) == row && *stored_key >= wanted)
            .min_by_key(|(stored_key, _)| *stored_key)
    }

    /// The versions in the order in which they came.
    pub(super) fn iter(&self) -> impl Iterator<Item = Stored<'_>> {
        self.places.iter().map(|place| self.at(place))
    }

    /// The versions in the order of their stored keys. Equal ones keep their order.
    pub(super) fn sorted(&self) -> impl Iterator<Item = Stored<'_>> {
        // Most comparisons end at the first bytes, and need no look into the run.
        let mut order: Vec<(u128, &Place)> =
            self.places.iter().map(|place| (first_bytes(self.at(place).0), place)).collect();
        order.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| self.at(a.1).0.cmp(self.at(b.1).0)));
        order.into_iter().map(|(_, place)| self.at(place))
    }

    fn at(&self, place: &Place) -> Stored<'_> {
        (&self.stored[place.key_at..place.value_at], &self.stored[place.value_at..place.end])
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
