//! Tells a heartbeat which tablets have changed.

use super::Directory;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

/// Counts the flags that were raised. The servers of one process share it, which costs them only needless scans.
static RAISED: AtomicU64 = AtomicU64::new(0);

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
        if !self.0.swap(true, Ordering::AcqRel) {
            RAISED.fetch_add(1, Ordering::Release);
        }
    }

    /// Whether there was a change since the last call. The caller reads what has changed afterwards.
    pub(super) fn take(&self) -> bool {
        self.0.load(Ordering::Relaxed) && self.0.swap(false, Ordering::AcqRel)
    }
}

/// Saves an idle server the scan of all its flags.
#[derive(Default)]
pub struct LastScan {
    raised: u64,
    directory: Weak<Directory>,
}

impl LastScan {
    /// Whether any tablet may have news since the last call. If so, the caller must scan all of them.
    pub fn is_outdated(&mut self, directory: &Arc<Directory>) -> bool {
        let now = Self { raised: RAISED.load(Ordering::Acquire), directory: Arc::downgrade(directory) };
        let last = std::mem::replace(self, now);
        last.raised != self.raised || !last.directory.ptr_eq(&self.directory)
    }
}
