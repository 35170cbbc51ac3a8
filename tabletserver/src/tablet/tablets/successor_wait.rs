//! How long requests wait for a tablet during a split or a merge. They wait in `request/successor.rs`.

use crate::limits;
use ebla_kernel::ids::Tick;
use std::sync::atomic::{AtomicU64, Ordering};

/// Until when requests wait for a tablet here that does not serve, in ticks; zero for never.
#[derive(Default)]
pub struct SuccessorWait {
    until: AtomicU64,
}

impl SuccessorWait {
    /// Lets requests wait from `now` on.
    pub fn begin(&self, now: Tick) {
        self.until.store(now.plus_ms(limits::SUCCESSOR_WAIT_MS).0, Ordering::Relaxed);
    }

    /// Whether requests are to wait.
    #[must_use]
    pub fn is_under_way(&self, now: Tick) -> bool {
        now < Tick(self.until.load(Ordering::Relaxed))
    }
}
