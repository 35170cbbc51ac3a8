//! One server's copy of a small map that another server owns: the owner's interests, or its members of a room.
//!
//! The owner pushes each change as it happens, on one ordered stream. After a push has failed, it pushes the whole map.
//! A copy that has never had the whole map refuses a change, which makes the owner do the same.

use crate::mutated;
use std::collections::BTreeMap;

/// A push of the owner.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Update<K, V> {
    /// Rises with each push of the owner's run.
    pub number: u64,
    /// Whether `entries` is the whole map.
    pub is_whole: bool,
    /// None removes a key.
    pub entries: Vec<(K, Option<V>)>,
}

/// What an update has done to one key: `before != after`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change<K, V> {
    /// The key.
    pub key: K,
    /// Its old value.
    pub before: Option<V>,
    /// Its new value.
    pub after: Option<V>,
}

/// The copy needs the whole map.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Behind;

/// The copy.
#[derive(Clone, Debug)]
pub struct Replica<K, V> {
    /// That of the last update; none before the first whole map.
    number: Option<u64>,
    entries: BTreeMap<K, V>,
}

impl<K, V> Default for Replica<K, V> {
    fn default() -> Self {
        Self { number: None, entries: BTreeMap::new() }
    }
}

impl<K: Ord + Clone, V: PartialEq + Clone> Replica<K, V> {
    /// Applies an update. It ignores one that a broken connection delivers after a newer one.
    ///
    /// # Errors
    /// If the update is only a change, and the copy has not had the whole map.
    pub fn apply(&mut self, update: Update<K, V>) -> Result<Vec<Change<K, V>>, Behind> {
        let Update { number, is_whole, entries } = update;
        if self.number.is_none() && !is_whole && !mutated!(ChangeTakenForWhole) {
            return Err(Behind);
        }
        if self.number >= Some(number) {
            return Ok(Vec::new());
        }
        self.number = Some(number);
        let mut entries = BTreeMap::from_iter(entries);
        if is_whole {
            self.entries.keys().for_each(|key| _ = entries.entry(key.clone()).or_default());
        }
        Ok(entries.into_iter().filter_map(|(key, after)| self.set(key, after)).collect())
    }

    /// The changes that remove all entries, for an owner that is gone.
    #[must_use]
    pub fn into_removals(self) -> Vec<Change<K, V>> {
        self.entries
            .into_iter()
            .map(|(key, value)| Change { key, before: Some(value), after: None })
            .collect()
    }

    fn set(&mut self, key: K, after: Option<V>) -> Option<Change<K, V>> {
        let before = match after.clone() {
            Some(value) => self.entries.insert(key.clone(), value),
            None => self.entries.remove(&key),
        };
        (before != after).then_some(Change { key, before, after })
    }
}
