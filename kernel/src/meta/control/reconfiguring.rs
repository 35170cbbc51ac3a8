//! Jobs that reconfigure tables: when their next step is due, and which surplus copy goes.
//!
//! Repair and the leaders do the work. The core looks at a job at intervals, because each look visits every
//! tablet of its table.

use super::{Control, Effect};
use crate::allocator::Load;
use crate::ids::Tick;
use crate::limits::RECONFIGURE_LOOK_MS;
use crate::meta::command::Command;
use crate::meta::state::{Replica, State, Tablet};
use std::cmp::Reverse;

impl Control {
    /// Proposes the next step of each job that has no work left in its present one.
    pub(super) fn drive_reconfigurations(&mut self, now: Tick, state: &State, effects: &mut Vec<Effect>) {
        if self.reconfigure_look.is_none_or(|at| at > now) {
            return;
        }
        self.reconfigure_look = None;
        for (job, work) in state.reconfigurations() {
            self.reconfigure_look = Some(now.plus_ms(RECONFIGURE_LOOK_MS));
            if state.remaining(work).open == 0 {
                let time_ms = self.wall.ms();
                effects.push(Effect::Propose(Command::AdvanceReconfiguration { job: job.id, time_ms }));
            }
        }
    }

    /// Tables have changed: a reconfiguration may have begun.
    pub(super) fn note_reconfigurations(&mut self, now: Tick, state: &State) {
        if self.reconfigure_look.is_none() && state.reconfigurations().next().is_some() {
            self.reconfigure_look = Some(now);
        }
    }

    /// The copy that a tablet with too many misses least: one that is impaired, and then the one whose server the
    /// allocator ranks worst. Of otherwise equal copies the leader stays.
    pub(super) fn surplus<'a>(&self, state: &State, tablet: &'a Tablet) -> Option<&'a Replica> {
        let home = state.table(tablet.table).map_or("", |table| table.leader_zone.as_str());
        tablet.replicas.iter().min_by_key(|replica| {
            let is_connected = self.sessions.contains_key(&replica.server);
            let health = (state.holds_data(replica), is_connected, tablet.in_sync.contains(&replica.id));
            let others =
                tablet.replicas.iter().filter(|other| other.id != replica.id).map(|other| other.server);
            let load = Load::of_copies(state.tablet_count_on(replica.server));
            let rank = self.allocator(state).vacancy(others, home).rank(replica.server, load);
            let leads = tablet.is_led_by(replica.id);
            (health, rank.map(|rank| (Reverse((rank.spread, rank.space)), leads, Reverse(rank.level))))
        })
    }
}
