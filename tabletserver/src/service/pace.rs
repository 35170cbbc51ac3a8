//! Lets requests run between the pages of a fragment.
//!
//! A low priority is not enough: Linux often lets a thread finish its time slice, which takes milliseconds. So a
//! fragment yields the CPU, and reads small pages while requests take it. Small pages cost more per row.

use super::limits::FRAGMENT_PAGE;
use crate::request::Meters;
use crate::storage::store::scan::PageLimits;
use std::time::{Duration, Instant};

/// The smallest page is a full one halved so many times. It takes about 100 µs.
const HALVINGS: usize = 4;

/// Pages double after so many yields that no request has used.
const YIELDS_PER_DOUBLING: usize = 4;

/// A yield that takes longer has let another thread run.
const SWITCH: Duration = Duration::from_micros(10);

/// A fragment waits at most this many times as long as it works. Otherwise busy threads would starve it.
const PATIENCE: u32 = 4;

pub(super) struct Pace<'a> {
    meters: &'a Meters,
    activity: u64,
    began: Instant,
    waited: Duration,
    /// Yields since a request last used one.
    unused: usize,
}

impl<'a> Pace<'a> {
    pub(super) fn new(meters: &'a Meters) -> Self {
        Self { meters, activity: meters.activity(), began: Instant::now(), waited: Duration::ZERO, unused: 0 }
    }

    /// The limits of the next page, with at most `rows_max` rows.
    pub(super) fn page(&self, rows_max: usize) -> PageLimits {
        let halvings = HALVINGS.saturating_sub(self.unused / YIELDS_PER_DOUBLING);
        PageLimits {
            rows_max: (FRAGMENT_PAGE.rows_max >> halvings).min(rows_max),
            bytes_max: FRAGMENT_PAGE.bytes_max >> halvings,
            work_max: FRAGMENT_PAGE.work_max >> halvings,
        }
    }

    pub(super) fn give_way(&mut self) {
        let before = self.began.elapsed();
        if self.waited <= PATIENCE * before.saturating_sub(self.waited) {
            std::thread::yield_now();
            self.note_yield(self.began.elapsed().saturating_sub(before));
        } else {
            self.adapt(true);
        }
    }

    fn note_yield(&mut self, waited: Duration) {
        self.waited += waited;
        self.adapt(waited > SWITCH);
    }

    fn adapt(&mut self, is_contended: bool) {
        let is_used =
            is_contended && std::mem::replace(&mut self.activity, self.meters.activity()) != self.activity;
        self.unused = if is_used { 0 } else { self.unused + 1 };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_small_only_while_requests_take_the_cpu() {
        let meters = Meters::default();
        let mut paces = [Pace::new(&meters), Pace::new(&meters)];
        let mut rows_after = |arrive: fn(&Meters), waited| {
            for _ in 0..HALVINGS * YIELDS_PER_DOUBLING {
                arrive(&meters);
                paces.iter_mut().for_each(|pace| pace.note_yield(waited));
            }
            paces.each_ref().map(|pace| pace.page(usize::MAX).rows_max)
        };
        let full = FRAGMENT_PAGE.rows_max;
        assert_eq!(rows_after(Meters::fragment, 2 * SWITCH), [full; 2], "only fragments compete");
        assert_eq!(rows_after(Meters::get, 2 * SWITCH), [full >> HALVINGS; 2]);
        assert_eq!(rows_after(Meters::get, Duration::ZERO), [full; 2], "requests have other cores");
    }
}
