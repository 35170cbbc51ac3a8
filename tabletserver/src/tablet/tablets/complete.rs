//! How far the replayed versions of a copy are complete.
//!
//! `Apply` entries bring versions in any order. A copy that lags may have a tombstone, and still lack an older version
//! of its row. A garbage pass must not remove that tombstone.

use ebla_kernel::hlc::Hlc;
use std::sync::atomic::{AtomicU64, Ordering};

/// An extension of a tablet. It begins anew with each process.
#[derive(Default)]
pub struct Complete(AtomicU64);

impl Complete {
    /// Notes that no version up to `ts` can follow.
    pub fn raise(&self, ts: Hlc) {
        self.0.fetch_max(ts.0, Ordering::AcqRel);
    }

    /// No version up to here can follow.
    #[must_use]
    pub fn get(&self) -> Hlc {
        Hlc(self.0.load(Ordering::Acquire))
    }
}
