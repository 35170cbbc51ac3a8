//! What a core holds in memory for writes, beside the writes in flight that bound it (I23).

use super::Tablet;

/// The sizes of a core's collections. Write tokens have a budget of their own.
#[derive(Clone, Copy, Debug, Default)]
pub struct Footprint {
    /// Entries of the log that are not applied.
    pub entries_in_flight: u64,
    /// Rows and ranges of the pending writes.
    pub pending_changes: usize,
    /// Replaced versions that are kept for reverts.
    pub covered_versions: usize,
    /// Keys and values of recent writes.
    pub recent_bytes: usize,
    /// Whether a deadline is set for forgetting recent writes.
    pub will_forget: bool,
}

impl Tablet {
    /// Measures this core. It visits all pending writes.
    #[must_use]
    pub fn footprint(&self) -> Footprint {
        Footprint {
            entries_in_flight: self.log.end().pos.seq.0.saturating_sub(self.applied.0),
            pending_changes: self.leader.as_ref().map_or(0, |leader| leader.pending.changes()),
            covered_versions: self.recent.covered_versions(),
            recent_bytes: self.recent.bytes(),
            will_forget: self.recent.next_deadline().is_some(),
        }
    }
}
