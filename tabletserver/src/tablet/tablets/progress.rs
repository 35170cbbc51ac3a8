//! Wakes watches of clients, and journals, when their tablet moves on.

use super::news::News;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// Wakes all that follow a tablet when it moves.
#[derive(Default)]
pub struct Progress {
    followers: AtomicUsize,
    /// Those of them that are watches of clients.
    watches: AtomicUsize,
    /// Whether a watch has said that it will return.
    is_polled: AtomicBool,
    moved: Notify,
    /// Changes of its safe and applied positions.
    pub(super) positions: News,
}

impl Progress {
    /// Whether its safe or applied position may have changed since the last call.
    #[must_use]
    pub fn take_positions(&self) -> bool {
        self.positions.take()
    }

    /// Whether anything is to hear that the tablet moves.
    #[must_use]
    pub fn is_followed(&self) -> bool {
        self.followers.load(Ordering::Relaxed) > 0
    }

    /// Whether a client watches the tablet, now or from time to time.
    #[must_use]
    pub fn is_watched(&self) -> bool {
        self.watches.load(Ordering::Relaxed) > 0 || self.is_polled.load(Ordering::Relaxed)
    }

    /// Counts the tablet as watched from now on. A watch that connects for moments must still learn of expired rows.
    pub fn stay_watched(&self) {
        self.is_polled.store(true, Ordering::Relaxed);
    }

    /// Something that followers look at has changed.
    pub fn moved(&self) {
        // A new follower is counted before it looks. So it sees the change, or this thread sees the follower.
        fence(Ordering::SeqCst);
        if self.is_followed() {
            self.moved.notify_waiters();
        }
    }

    /// Counts a follower in.
    pub fn follow(&self) {
        self.followers.fetch_add(1, Ordering::SeqCst);
        fence(Ordering::SeqCst);
    }

    /// Counts a follower out.
    pub fn unfollow(&self) {
        self.followers.fetch_sub(1, Ordering::SeqCst);
    }

    /// Counts in a follower that is a watch.
    pub fn begin_watch(&self) {
        self.watches.fetch_add(1, Ordering::Relaxed);
        self.follow();
    }

    /// Counts out a follower that is a watch.
    pub fn end_watch(&self) {
        self.unfollow();
        self.watches.fetch_sub(1, Ordering::Relaxed);
    }

    /// Resolves at the next move after it was enabled.
    pub fn next_move(&self) -> Notified<'_> {
        self.moved.notified()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_journal_follows_a_tablet_and_is_no_watch() {
        let progress = Progress::default();
        progress.follow();
        assert!(progress.is_followed() && !progress.is_watched());
        progress.begin_watch();
        progress.unfollow();
        assert!(progress.is_followed() && progress.is_watched());
        progress.end_watch();
        assert!(!progress.is_followed() && !progress.is_watched());
    }
}
