//! Tells a heartbeat which tablets have changed.

use std::sync::atomic::{AtomicBool, Ordering};

/// Whether something changed that must be reported or stored. Every change notes itself, so that the periodic work
/// of a server with many tablets looks into few of them.
pub struct News(AtomicBool);

impl Default for News {
    /// At first everything is news.
    fn default() -> Self {
        Self(AtomicBool::new(true))
    }
}

impl News {
    /// Notes a change, after it was made.
    pub fn note(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// Whether there was a change since the last call. The caller reads what has changed afterwards.
    pub(super) fn take(&self) -> bool {
        self.0.load(Ordering::Relaxed) && self.0.swap(false, Ordering::AcqRel)
    }
}
