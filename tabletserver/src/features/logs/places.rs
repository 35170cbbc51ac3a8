//! Places of a consumer group on their way into batches.
//!
//! Each batch is a replicated write. A consumer that keeps up acknowledges a message or two in each of many
//! lanes, over and over. So places wait a little for each other, unless a consumer waits for them.

use super::limits::{PLACES_APART, PLACES_AT_ONCE};
use ebla_kernel::op::Op;
use std::time::Instant;

/// The place of a lane, with all that is written with it.
pub(super) struct Commit {
    pub lane: u16,
    pub ops: Vec<Op>,
    /// How many dead letters.
    pub dead: u64,
}

/// Those that are not under way yet, of each lane one at most.
#[derive(Default)]
pub(super) struct Places {
    /// Those with results or a dead letter: each is written alone, so that it fails alone.
    alone: Vec<Commit>,
    /// The others share batches.
    shared: Vec<Commit>,
    /// Until then they may wait for more; none if they may not.
    wait_until: Option<Instant>,
}

impl Places {
    pub fn add(&mut self, commit: Commit) {
        let places = if commit.ops.len() == 1 { &mut self.shared } else { &mut self.alone };
        places.push(commit);
    }

    pub fn is_empty(&self) -> bool {
        self.alone.is_empty() && self.shared.is_empty()
    }

    /// Lets nothing wait that is here now.
    pub fn hurry(&mut self) {
        self.wait_until = None;
    }

    /// The batches to write now. `can_wait` says whether places may wait for others.
    pub fn take(&mut self, now: Instant, can_wait: bool) -> Vec<Vec<Commit>> {
        let mut batches: Vec<Vec<Commit>> = self.alone.drain(..).map(|commit| vec![commit]).collect();
        let is_early = can_wait && self.wait_until.is_some_and(|until| now < until);
        if !is_early && !self.shared.is_empty() {
            self.wait_until = Some(now + PLACES_APART);
            let mut shared = std::mem::take(&mut self.shared).into_iter().peekable();
            while shared.peek().is_some() {
                batches.push(shared.by_ref().take(PLACES_AT_ONCE).collect());
            }
        }
        batches
    }

    /// Resolves when places have waited for long enough.
    pub async fn due(&self) {
        match self.wait_until.filter(|_| !self.shared.is_empty()) {
            Some(until) => tokio::time::sleep_until(until.into()).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_kernel::op::Action;
    use futures::FutureExt as _;

    /// The place of a lane, and so many rows of results.
    fn commit(lane: u16, results: usize) -> Commit {
        let op = Op { condition: None, action: Action::Add { key: Bytes::new(), delta: 1, ttl_ms: None } };
        Commit { lane, ops: vec![op; 1 + results], dead: 0 }
    }

    fn lanes(batches: Vec<Vec<Commit>>) -> Vec<Vec<u16>> {
        batches.into_iter().map(|batch| batch.iter().map(|commit| commit.lane).collect()).collect()
    }

    #[tokio::test]
    async fn places_wait_for_each_other_after_a_batch() {
        let (mut places, began) = (Places::default(), Instant::now());
        places.add(commit(1, 0));
        assert_eq!(lanes(places.take(began, true)), [[1]], "the first one after a pause leaves at once");
        (2..4).for_each(|lane| places.add(commit(lane, 0)));
        places.add(commit(4, 1));
        assert_eq!(lanes(places.take(began, true)), [[4]], "results wait for nothing");
        assert!(places.take(began, true).is_empty() && !places.is_empty());
        places.due().await;
        assert!(began.elapsed() >= PLACES_APART);
        assert_eq!(lanes(places.take(began + PLACES_APART, true)), [[2, 3]]);
        assert!(places.is_empty() && places.due().now_or_never().is_none());
    }

    #[test]
    fn places_leave_at_once_if_somebody_waits_for_them() {
        let (mut places, now) = (Places::default(), Instant::now());
        for lane in 1..4 {
            places.add(commit(lane, 0));
            assert_eq!(lanes(places.take(now, false)), [[lane]]);
        }
        places.add(commit(4, 0));
        assert!(places.take(now, true).is_empty());
        places.hurry();
        assert_eq!(lanes(places.take(now, true)), [[4]]);
    }

    #[test]
    fn a_batch_has_so_many_places_at_most() {
        let mut places = Places::default();
        (0..=PLACES_AT_ONCE).for_each(|lane| places.add(commit(lane as u16, 0)));
        let sizes = places.take(Instant::now(), true).iter().map(Vec::len).collect::<Vec<usize>>();
        assert_eq!(sizes, [PLACES_AT_ONCE, 1]);
    }
}
