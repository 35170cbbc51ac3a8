//! Writes, and what a table must hold after them.
//!
//! Every kind stores the same thing in its own way: numbers under keys such as `ann/k1`. The numbers are
//! random, so a write that is lost, repeated or out of order leaves a wrong one.

use ebla_sim::rng::Rng;
use std::collections::BTreeMap;

/// Each key begins with its owner and a slash.
pub const OWNERS: [&str; 2] = ["ann", "bob"];

/// A key and its number.
pub type Entry = (String, u64);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Action {
    Put,
    /// Adds this much. A kind without counters puts the sum instead.
    Add(u64),
    Delete,
}

#[derive(Clone, Debug)]
pub struct Write {
    pub action: Action,
    pub key: String,
    /// What the key has afterwards; 0 after a delete.
    pub number: u64,
}

impl Write {
    pub fn put(key: &str, rng: &mut Rng) -> Self {
        Self { action: Action::Put, key: key.to_owned(), number: draw_number(rng) }
    }

    pub fn add(key: &str, model: &Model, rng: &mut Rng) -> Self {
        let (before, delta) = (model.entries.get(key).unwrap_or(&0), draw_number(rng));
        Self { action: Action::Add(delta), key: key.to_owned(), number: before + delta }
    }

    pub fn delete(key: &str) -> Self {
        Self { action: Action::Delete, key: key.to_owned(), number: 0 }
    }

    pub fn owner(&self) -> &str {
        self.key.split_once('/').expect("a key begins with its owner").0
    }
}

/// Twelve digits: unique in all traffic of a test, and exact as a float.
fn draw_number(rng: &mut Rng) -> u64 {
    rng.between((100_000_000_000, 999_999_999_999))
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    pub entries: BTreeMap<String, u64>,
    /// How often the table's definition has changed.
    pub version: u64,
    rounds: u64,
}

impl Model {
    /// The next writes of the history: a new key, an overwrite, an add and a delete, each on another key.
    pub fn next_round(&mut self, rng: &mut Rng) -> [Write; 4] {
        self.rounds += 1;
        let (round, first) = (self.rounds, rng.index(2));
        let earlier = self.entries.keys().filter(|key| key.contains("/k")).collect::<Vec<_>>();
        [
            Write::put(&format!("{}/k{round}", OWNERS[first]), rng),
            Write::put(&format!("{}/latest", OWNERS[1 - first]), rng),
            Write::add(&format!("{}/count", OWNERS[rng.index(2)]), self, rng),
            Write::delete(earlier.get(rng.index(earlier.len())).map_or("ann/absent", |key| key)),
        ]
    }

    pub fn below(&self, prefix: &str) -> Vec<Entry> {
        self.entries.clone().into_iter().filter(|(key, _)| key.starts_with(prefix)).collect()
    }

    pub fn remove_below(&mut self, prefix: &str) {
        self.entries.retain(|key, _| !key.starts_with(prefix));
    }
}
