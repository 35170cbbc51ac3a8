//! How long one broken thing may hold up the backups of everything else.
//!
//! Giving up loses work: a table that returns is exported in full, and a failed backup starts again. So the patience
//! grows with that work.

use super::limits::{
    DOWN_PATIENCE_MS, DOWN_PATIENCE_MS_MAX, DROPPED_PATIENCE_MS, FULL_EXPORT_BYTES_PER_MS, HOLD_MS_MAX,
    HOLD_MS_ON_FULL_DISK, STUCK_PATIENCE_MS,
};
use crate::ids::ServerId;
use crate::meta::{Policy, State, Table, TableRole, Tablet};
use std::collections::BTreeSet;

/// Whether a tablet of the table lacks a `connected` leader, or the copies that its leader needs.
#[must_use]
pub fn is_down(state: &State, table: &Table, connected: &BTreeSet<ServerId>) -> bool {
    let needed = if table.spec.policy == Policy::Degraded { 1 } else { usize::from(table.spec.min_in_sync) };
    let serves = |tablet: &Tablet| {
        let copies =
            tablet.replicas.iter().filter(|it| state.holds_data(it) && connected.contains(&it.server));
        tablet.leader.is_some_and(|leader| state.is_current(&leader) && connected.contains(&leader.server))
            && copies.count() >= needed
    };
    !state.tablets_of(table.id).all(serves)
}

/// How long a round waits for a table of this size that is down.
#[must_use]
pub fn round_patience_ms(role: TableRole, bytes: u64) -> u64 {
    if role == TableRole::User {
        (DOWN_PATIENCE_MS + bytes / FULL_EXPORT_BYTES_PER_MS).min(DOWN_PATIENCE_MS_MAX)
    } else {
        DROPPED_PATIENCE_MS
    }
}

/// How much longer a backup of this age may stay idle while another one waits.
#[must_use]
pub fn patience_left_ms(age_ms: u64, idle_ms: u64) -> u64 {
    age_ms.saturating_sub(idle_ms).max(STUCK_PATIENCE_MS).saturating_sub(idle_ms)
}

/// The hold of the rounds on old versions.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    /// The age of the versions that it keeps.
    pub age_ms: u64,
    /// For how long the rounds have made no progress. 0 while servers export.
    pub stuck_ms: u64,
    /// Whether a disk is almost full.
    pub is_disk_full: bool,
}

impl Hold {
    /// A full disk ends it only while the rounds are stuck. A round that is merely long would lose the versions that it
    /// needs, and be followed by a longer one, without end.
    #[must_use]
    pub fn is_too_old(self) -> bool {
        self.age_ms > HOLD_MS_MAX
            || self.is_disk_full && self.age_ms.min(self.stuck_ms) > HOLD_MS_ON_FULL_DISK
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_ends_only_the_hold_of_stuck_rounds() {
        let stuck = Hold { age_ms: 3_600_000, stuck_ms: 3_600_000, is_disk_full: true };
        assert!(stuck.is_too_old());
        assert!(!Hold { is_disk_full: false, ..stuck }.is_too_old());
        assert!(!Hold { stuck_ms: 0, ..stuck }.is_too_old());
        assert!(Hold { age_ms: HOLD_MS_MAX + 1, stuck_ms: 0, is_disk_full: false }.is_too_old());
    }

    #[test]
    fn the_patience_grows_with_the_work_that_would_be_lost() {
        assert_eq!(patience_left_ms(1_000, 1_000), STUCK_PATIENCE_MS - 1_000);
        assert_eq!(patience_left_ms(9_000, 8_000), 0);
        assert_eq!(patience_left_ms(100_000, 20_000), 60_000);
        assert_eq!(round_patience_ms(TableRole::User, 1_000_000_000), DOWN_PATIENCE_MS + 50_000);
        assert_eq!(round_patience_ms(TableRole::User, u64::MAX), DOWN_PATIENCE_MS_MAX);
        assert_eq!(round_patience_ms(TableRole::Retired, u64::MAX), DROPPED_PATIENCE_MS);
    }
}
