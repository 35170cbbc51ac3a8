//! A limit of the whole server that several threads count against, such as that of write tokens.
//!
//! One thread may use the whole limit. Past the limit, those that use more than an equal share must give some up.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One thread's view of the limit.
#[derive(Clone)]
pub struct Quota {
    /// What this thread uses.
    pub(super) used: usize,
    /// How much of it `total` includes.
    published: usize,
    total: Arc<AtomicUsize>,
    limit: usize,
    share: usize,
}

impl Quota {
    /// An unused limit. Each of the `threads` gets a clone of it.
    #[must_use]
    pub fn new(limit: usize, threads: usize) -> Self {
        Self { used: 0, published: 0, total: Arc::default(), limit, share: limit / threads }
    }

    /// What all threads may use together.
    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    /// What each thread may use in any case.
    pub(super) fn share(&self) -> usize {
        self.share
    }

    /// Lets the other threads see what this one uses.
    pub(super) fn publish(&mut self) {
        let before = std::mem::replace(&mut self.published, self.used);
        if before != self.used {
            self.total.fetch_add(self.used.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Whether this thread must use less.
    pub(super) fn is_exceeded(&self) -> bool {
        self.used > self.share && self.total.load(Ordering::Relaxed) - self.published + self.used > self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn past_the_limit_only_threads_above_their_share_must_use_less() {
        let mut busy = Quota::new(100, 4);
        let mut quiet = busy.clone();
        busy.used = 100;
        busy.publish();
        assert!(!busy.is_exceeded());
        quiet.used = 25;
        quiet.publish();
        assert!(busy.is_exceeded() && !quiet.is_exceeded());
        quiet.used = 0;
        quiet.publish();
        assert!(!busy.is_exceeded());
    }
}
