//! How many tablets each server leads, including those for which it was just chosen.
//!
//! A failover elects hundreds of leaders before the metadata shows the first one. Counting the choices lets them go to
//! the survivors in turn.

use crate::ids::{ServerId, TabletId};
use std::collections::BTreeMap;

/// The leaders of all tablets, present or chosen.
#[derive(Debug, Default)]
pub(super) struct Leaderships {
    leaders: BTreeMap<TabletId, ServerId>,
    counts: BTreeMap<ServerId, usize>,
}

impl Leaderships {
    /// Notes which server leads a tablet, or will.
    pub fn set(&mut self, tablet: TabletId, leader: Option<ServerId>) {
        let before = match leader {
            Some(leader) => {
                *self.counts.entry(leader).or_default() += 1;
                self.leaders.insert(tablet, leader)
            }
            None => self.leaders.remove(&tablet),
        };
        if let Some(count) = before.and_then(|before| self.counts.get_mut(&before)) {
            *count -= 1;
        }
    }

    /// How many tablets a server leads.
    pub fn of(&self, server: ServerId) -> usize {
        self.counts.get(&server).copied().unwrap_or(0)
    }
}
