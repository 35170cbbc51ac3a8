//! A server that starts while no master answers: it records safe positions and sole copies, and continues from them.

use super::disk::CopyState;
use super::env::Env;
use super::network::Assignment;
use super::server::Server;
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, TabletId};
use ebla_kernel::pace::Word;
use ebla_kernel::tablet::Input;
use std::collections::BTreeMap;

/// What a run tells the next one. Production writes it before it acts, or later; here nothing comes between.
#[derive(Debug, Default)]
pub struct Resumable {
    safe: BTreeMap<(TabletId, ReplicaId), Pos>,
    sole: BTreeMap<(TabletId, ReplicaId), Epoch>,
}

impl Server {
    /// Records whether a leader is the sole copy, before its core hears of the assignment.
    pub(super) fn note_sole(&mut self, assignment: &Assignment, is_late: bool) {
        let copy = (assignment.tablet, assignment.replica);
        if !assignment.membership.is_sole(assignment.replica) {
            self.disk.resumable.sole.remove(&copy);
        } else if !is_late {
            self.disk.resumable.sole.insert(copy, assignment.epoch);
        }
    }

    /// Records how far each copy is safe and applied.
    pub(super) fn note_safe(&mut self) {
        for core in self.run.iter().flat_map(|run| run.copies.values()).map(|copy| &copy.core) {
            let (copy, seq) = ((core.id(), core.replica()), core.safe().min(core.applied_seq()));
            if core.is_diverged() {
                self.disk.resumable.safe.remove(&copy);
            } else if let Some((epoch, _)) = core.epochs().iter().rfind(|(_, first)| *first <= seq) {
                self.disk.resumable.safe.insert(copy, Pos::new(*epoch, seq));
            }
        }
    }

    /// Opens the copies of a process that no master has answered.
    pub(super) fn resume(&mut self, env: &mut Env) {
        let (index, now, wall_ms) = (self.index, self.now(env), self.wall.ms(env.now_us));
        let Some(run) = self.run.as_mut().filter(|run| run.identity.is_none()) else { return };
        env.say(|| format!("server {index} continues without masters"));
        run.is_resumed = true;
        run.clock.hear(now, Word { now_ms: wall_ms, wall_ms });
        let replicas = self.disk.registry.replicas.iter();
        let whole = replicas.filter(|(_, copy)| copy.state == CopyState::Active && copy.truncating.is_none());
        for copy in whole.map(|(id, replica)| (*id, replica.id)).collect::<Vec<_>>() {
            let safe = self.disk.resumable.safe.get(&copy).copied().unwrap_or(Pos::ZERO);
            let sole = self.disk.resumable.sole.get(&copy).copied();
            self.open(env, copy.0, None);
            self.step(env, copy.0, Input::Resume { safe, sole });
        }
    }
}
