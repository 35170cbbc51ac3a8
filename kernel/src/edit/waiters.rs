//! Edits that wait for rows, and the order in which they run again (e5).
//!
//! A change of a row starts a round through its waiters, oldest first. The round of those that found no row ends when
//! the row is deleted again. So one push to an empty queue runs one of its thousand consumers.

use super::bug::{Bug, is_seeded};
use super::changes::Changes;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Names a waiting edit. Older ones have lower numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WaiterId(pub u64);

/// A row as a waiter has seen it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Awaited {
    pub key: Bytes,
    pub exists: bool,
}

#[derive(Default)]
pub(super) struct Waiters {
    by_id: BTreeMap<WaiterId, Vec<Awaited>>,
    by_row: BTreeMap<Awaited, BTreeSet<WaiterId>>,
    /// Each with the first waiter that has not seen the change.
    rounds: VecDeque<(Awaited, WaiterId)>,
}

impl Waiters {
    pub(super) fn insert(&mut self, id: WaiterId, rows: Vec<Awaited>) {
        for row in &rows {
            self.by_row.entry(row.clone()).or_default().insert(id);
        }
        self.by_id.insert(id, rows);
    }

    pub(super) fn remove(&mut self, id: WaiterId) {
        for row in self.by_id.remove(&id).unwrap_or_default() {
            if self.by_row.get_mut(&row).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                self.by_row.remove(&row);
            }
        }
    }

    /// The awaited rows that `changes` touch, and whether each differs now from what its waiters saw.
    pub(super) fn touched(&self, changes: &Changes) -> Vec<(Awaited, bool)> {
        let differs = |row: &Awaited| Some((row.clone(), changes.get(&row.key)?.is_some() || row.exists));
        if self.by_row.is_empty() || changes.has_ranges() {
            return self.by_row.keys().filter_map(differs).collect();
        }
        let rows =
            changes.keys().flat_map(|key| [false, true].map(|exists| Awaited { key: key.clone(), exists }));
        rows.filter(|row| self.by_row.contains_key(row)).filter_map(|row| differs(&row)).collect()
    }

    pub(super) fn wake(&mut self, changes: &Changes) {
        for (row, differs) in self.touched(changes) {
            match (self.rounds.iter().position(|(known, _)| *known == row), differs) {
                (Some(at), true) if !is_seeded(Bug::WaiterForgotten) => self.rounds[at].1 = WaiterId(0),
                (Some(at), _) => drop(self.rounds.remove(at)),
                (None, true) => self.rounds.push_back((row, WaiterId(0))),
                (None, false) => {}
            }
        }
    }

    pub(super) fn next_woken(&mut self) -> Option<WaiterId> {
        loop {
            let (row, next) = self.rounds.front_mut()?;
            if let Some(&id) = self.by_row.get(row).and_then(|ids| ids.range(*next..).next()) {
                *next = WaiterId(id.0 + 1);
                self.remove(id);
                return Some(id);
            }
            self.rounds.pop_front();
        }
    }
}
