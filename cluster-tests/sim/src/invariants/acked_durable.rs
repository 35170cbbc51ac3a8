//! An acknowledgement is true when it is given: so many copies had the write durable then, as
//! its level says (m2, m3, m8, m33), and those that an election asks count among them.

use super::{Invariant, Observation, is_over, servers_in_sync};
use crate::oracle::Oracle;
use ebla_kernel::ids::{Epoch, TabletId};
use ebla_kernel::meta::{State, Tablet};
use ebla_kernel::op::{AckLevel, Committed};
use std::collections::BTreeMap;

/// The in-sync set of a tablet.
#[derive(Debug)]
struct InSync {
    epoch: Epoch,
    servers: Vec<usize>,
    /// Members whose process or disk is still there.
    live: usize,
}

impl InSync {
    fn of(state: &State, tablet: &Tablet) -> Self {
        let live = tablet.in_sync_replicas().filter(|copy| !is_over(state, copy)).count();
        Self { epoch: tablet.epoch, servers: servers_in_sync(state, tablet), live }
    }
}

/// Who is in sync, by the metadata.
#[derive(Debug, Default)]
pub struct AckedDurable {
    in_sync: BTreeMap<TabletId, InSync>,
}

impl Invariant for AckedDurable {
    fn name(&self) -> &'static str {
        "an acknowledgement is true when it is given"
    }

    fn observe(&mut self, oracle: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Metadata(state) => {
                self.in_sync.extend(state.tablets().map(|tablet| (tablet.id, InSync::of(state, tablet))));
                Ok(())
            }
            Observation::Acked { tablet, server, epoch, committed } => {
                self.acked(oracle, *tablet, *server, *epoch, committed)
            }
            Observation::Appended { .. }
            | Observation::Durable { .. }
            | Observation::Cut { .. }
            | Observation::Wiped { .. }
            | Observation::Applied { .. }
            | Observation::Reshaped(_)
            | Observation::Leases(_)
            | Observation::FenceAnswered { .. }
            | Observation::AckSent { .. }
            | Observation::SaidReverted { .. }
            | Observation::LeaseHeld { .. }
            | Observation::Opened { .. }
            | Observation::Stepped(_) => Ok(()),
        }
    }
}

impl AckedDurable {
    fn acked(
        &self,
        oracle: &Oracle,
        tablet: TabletId,
        server: usize,
        epoch: Epoch,
        committed: &Committed,
    ) -> Result<(), String> {
        let story = oracle.story(tablet);
        let pos = committed.pos;
        if !story.has(server, pos) {
            return Err(format!("{tablet}: {committed:?} is not durable on its leader, server {server}"));
        }
        // An entry of an older epoch was decided by Q of this one, not by its level.
        let known = self.in_sync.get(&tablet).filter(|_| pos.epoch == epoch);
        let Some(InSync { epoch: now, servers: members, live }) = known else { return Ok(()) };
        let held = story.held_by(pos, members.iter().copied());
        let everywhere = story.held.get(&pos).map_or(0, |mask| mask.count_ones() as usize);
        let (enough, wanted) = match committed.level {
            AckLevel::Leader | AckLevel::Local => (true, 1),
            // A leader that was replaced may learn late of what is true already.
            AckLevel::Copies(n) if *now != epoch => (everywhere >= usize::from(n), usize::from(n)),
            // Q had decided it before the table lost the members that it needs. Lost copies that are still in
            // the set may never have had it.
            AckLevel::Copies(n) if *live < usize::from(n) => (everywhere >= usize::from(n), usize::from(n)),
            AckLevel::Copies(n) => (held >= usize::from(n), usize::from(n)),
            AckLevel::InSync => (*now != epoch || held == members.len(), members.len()),
        };
        if enough {
            return Ok(());
        }
        Err(format!("{tablet}: {committed:?} is on {held} of {members:?}, {wanted} are needed"))
    }
}
