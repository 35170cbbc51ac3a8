//! Whether a copy takes requests.

use ebla_kernel::ids::Epoch;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub struct Serving {
    /// 0 while it is closed.
    epoch: AtomicU64,
    /// The version of its table's definitions in its last assignment.
    definitions_version: AtomicU64,
}

impl Serving {
    pub fn epoch(&self) -> Option<Epoch> {
        Some(Epoch(self.epoch.load(Ordering::Acquire))).filter(|epoch| epoch.0 > 0)
    }

    pub fn set_epoch(&self, epoch: Option<Epoch>) {
        self.epoch.store(epoch.map_or(0, |epoch| epoch.0), Ordering::Release);
    }

    /// Whether it takes a call that knows its table from a map of this version. A new leader's map may lack a mark or a
    /// lease that the former one has confirmed (n9).
    pub fn admits(&self, map_version: u64) -> bool {
        self.epoch().is_some() && self.definitions_version.load(Ordering::Acquire) <= map_version
    }

    pub fn require_definitions(&self, version: u64) {
        self.definitions_version.store(version, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_needs_an_epoch_and_a_map_with_the_assigned_definitions() {
        let serving = Serving::default();
        serving.require_definitions(7);
        assert!(!serving.admits(7));
        serving.set_epoch(Some(Epoch(2)));
        assert_eq!([6, 7, 8].map(|version| serving.admits(version)), [false, true, true]);
    }
}
