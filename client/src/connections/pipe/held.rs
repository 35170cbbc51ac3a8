//! Plain writes that wait for company.
//!
//! What a group of writes costs the servers depends little on how many they are. So while more writes to a
//! tablet have no answer than wait here, these wait on. All that wait for one server leave together as soon as
//!
//! - those to one tablet are as many as those without an answer there, and at most twice as many tablets have
//!   writes without an answer as have writes that wait;
//! - the first of them has waited for [`WRITE_HELD_MAX`], because far copies answer late;
//! - they have the bytes of a batch;
//! - a write follows on the same connection that cannot join them: writes keep their order.
//!
//! They lose little time: a server that syncs one group of writes puts later ones into the next. One caller
//! never waits for itself, and two do not wait for each other.

use crate::limits::{WRITE_HELD_MAX, WRITES_JOINED_BYTES_MAX};
use hashbrown::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::time::Instant;

/// How many plain writes to each tablet have no answer.
#[derive(Default, Debug)]
pub(crate) struct UnderWay {
    tablets: HashMap<u64, Arc<AtomicUsize>>,
    /// Tablets that have some.
    busy: Arc<AtomicUsize>,
}

/// The writes of a call without an answer, until it is dropped.
#[derive(Debug)]
pub(crate) struct Trip {
    own: usize,
    /// All to the same tablet.
    writes: Arc<AtomicUsize>,
    busy: Arc<AtomicUsize>,
}

impl UnderWay {
    pub(crate) fn begin(&mut self, tablet_id: u64) -> Trip {
        let writes = self.tablets.entry(tablet_id).or_default();
        if writes.fetch_add(1, Ordering::Relaxed) == 0 {
            self.busy.fetch_add(1, Ordering::Relaxed);
        }
        Trip { own: 1, writes: Arc::clone(writes), busy: Arc::clone(&self.busy) }
    }

    fn to(&mut self, tablet_id: u64) -> usize {
        let writes = self.tablets.get(&tablet_id).map_or(0, |writes| writes.load(Ordering::Relaxed));
        if writes == 0 {
            self.tablets.remove(&tablet_id);
        }
        writes
    }
}

impl Trip {
    /// Another write has become part of the call.
    pub(crate) fn add_write(&mut self) {
        self.own += 1;
        self.writes.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for Trip {
    fn drop(&mut self) {
        if self.writes.fetch_sub(self.own, Ordering::Relaxed) == self.own {
            self.busy.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// The writes that wait, in their order.
#[derive(Debug)]
pub(crate) struct Held<T> {
    writes: Vec<T>,
    bytes: usize,
    /// How many there are to each tablet.
    tablets: HashMap<u64, usize>,
    /// When the first of them has waited for long enough.
    until: Option<Instant>,
}

impl<T> Default for Held<T> {
    fn default() -> Self {
        Self { writes: Vec::new(), bytes: 0, tablets: HashMap::default(), until: None }
    }
}

impl<T> Held<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Lets a write wait. Returns whether all of them may leave.
    pub(crate) fn put(&mut self, tablet_id: u64, write: T, bytes: usize, under_way: &mut UnderWay) -> bool {
        self.writes.push(write);
        self.bytes += bytes;
        let waiting = self.tablets.entry(tablet_id).or_default();
        *waiting += 1;
        let is_free = *waiting >= under_way.to(tablet_id) && self.are_many(under_way);
        if is_free || self.bytes >= WRITES_JOINED_BYTES_MAX {
            return true;
        }
        self.until.get_or_insert_with(|| Instant::now() + WRITE_HELD_MAX);
        false
    }

    /// Whether they wait for nothing any more.
    pub(crate) fn are_free(&self, now: Instant, under_way: &mut UnderWay) -> bool {
        if self.until.is_some_and(|until| until <= now) {
            return true;
        }
        self.are_many(under_way)
            && self.tablets.iter().any(|(tablet_id, waiting)| *waiting >= under_way.to(*tablet_id))
    }

    /// Whether at least half as many tablets have writes that wait as have writes without an answer. Otherwise
    /// callers that write to thousands of tablets would send each write alone. A few tablets that answer late
    /// make no difference.
    fn are_many(&self, under_way: &UnderWay) -> bool {
        2 * self.tablets.len() >= under_way.busy.load(Ordering::Relaxed)
    }

    pub(crate) fn take(&mut self) -> Vec<T> {
        std::mem::take(self).writes
    }

    pub(crate) fn until(&self) -> Option<Instant> {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_wait_until_they_are_as_many_as_have_no_answer() {
        let (mut held, mut under_way, now) = (Held::default(), UnderWay::default(), Instant::now());
        assert!(held.put(1, "first", 10, &mut under_way));
        assert_eq!(held.take(), ["first"]);
        let mut trips: Vec<Trip> = (0..3).map(|_| under_way.begin(1)).collect();
        assert!(!held.put(1, "a", 10, &mut under_way) && !held.put(1, "b", 10, &mut under_way));
        assert!(!held.are_free(now, &mut under_way));
        trips.pop();
        assert!(held.are_free(now, &mut under_way));
        assert_eq!((held.take(), held.until()), (vec!["a", "b"], None));
        assert!(held.is_empty() && !held.are_free(now, &mut under_way));
    }

    #[test]
    fn a_tablet_that_answers_late_holds_up_no_other() {
        let (mut held, mut under_way) = (Held::default(), UnderWay::default());
        let _trips: Vec<Trip> = (0..3).map(|_| under_way.begin(1)).collect();
        assert!(!held.put(1, "a", 10, &mut under_way));
        assert!(held.put(2, "b", 10, &mut under_way));
    }

    #[test]
    fn writes_to_many_tablets_wait_for_each_other() {
        let (mut held, mut under_way, now) = (Held::default(), UnderWay::default(), Instant::now());
        let mut trips: Vec<Trip> = (10..16).map(|tablet_id| under_way.begin(tablet_id)).collect();
        assert!(!held.put(1, "a", 10, &mut under_way) && !held.put(2, "b", 10, &mut under_way));
        assert!(!held.are_free(now, &mut under_way));
        trips.truncate(4);
        assert!(held.are_free(now, &mut under_way), "two tablets answered");
        trips.push(under_way.begin(10));
        assert!(held.are_free(now, &mut under_way), "it was busy before");
        trips.extend((20..22).map(|tablet_id| under_way.begin(tablet_id)));
        assert!(!held.are_free(now, &mut under_way) && held.put(3, "c", 10, &mut under_way));
    }

    #[test]
    fn nothing_waits_for_long() {
        let (mut held, mut under_way, now) = (Held::default(), UnderWay::default(), Instant::now());
        let _trips: Vec<Trip> = (0..3).map(|_| under_way.begin(1)).collect();
        assert!(!held.put(1, "a", 10, &mut under_way) && !held.are_free(now, &mut under_way));
        assert!(held.until().is_some_and(|until| held.are_free(until, &mut under_way)));
    }

    #[test]
    fn the_bytes_of_a_batch_leave_at_once() {
        let (mut held, mut under_way) = (Held::default(), UnderWay::default());
        let _trips: Vec<Trip> = (0..9).map(|_| under_way.begin(1)).collect();
        assert!(!held.put(1, "a", WRITES_JOINED_BYTES_MAX - 1, &mut under_way));
        assert!(held.put(1, "b", 1, &mut under_way));
    }
}
