//! I23: a core's memory is bounded by what is in flight. Each replaced version that it keeps belongs to a pending
//! change, and a core at rest keeps no write.

use super::{CoreView, Invariant, Observation};
use crate::oracle::Oracle;

/// Nothing to remember.
#[derive(Debug)]
pub struct BoundedMemory;

impl Invariant for BoundedMemory {
    fn name(&self) -> &'static str {
        "I23 memory is bounded by what is in flight"
    }

    fn observe(&mut self, _: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        let Observation::Stepped(CoreView { tablet, server, footprint, .. }) = observation else {
            return Ok(());
        };
        let is_at_rest = footprint.entries_in_flight == 0 && !footprint.will_forget;
        if footprint.covered_versions > footprint.pending_changes
            || (is_at_rest && footprint.recent_bytes > 0)
        {
            return Err(format!("{tablet} on server {server} holds too much: {footprint:?}"));
        }
        Ok(())
    }
}
