//! I8: timestamps rise with positions, over failovers too. Versions lie above what was closed before their
//! entry, and not above the entry's own timestamp (x6, x12, m40).

use super::{Invariant, Observation};
use crate::oracle::Oracle;

/// Nothing to remember.
#[derive(Debug)]
pub struct TsRises;

impl Invariant for TsRises {
    fn name(&self) -> &'static str {
        "I8 timestamps rise with positions"
    }

    fn observe(&mut self, oracle: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        let Observation::Durable { tablet, entry, .. } = observation else { return Ok(()) };
        match oracle.story(*tablet).entries.get(&entry.prev) {
            Some(before) if before.ts >= entry.first_ts() => {
                Err(format!("{tablet} {} at {} after {}", entry.pos, entry.first_ts(), before.ts))
            }
            Some(before)
                if !entry.changes().is_empty()
                    && (before.closed().covers(entry.version_ts()) || entry.version_ts() > entry.ts) =>
            {
                Err(format!("{tablet} after {:?}: {entry:?}", before.closed()))
            }
            Some(_) | None => Ok(()),
        }
    }
}
