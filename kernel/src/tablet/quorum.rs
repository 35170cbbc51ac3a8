//! How D changes within an epoch.
//!
//! Elections count on one D, and the leader waits for one. The leader's is never the lower of the two.
//!
//! - Up (m39): the leader waits for the higher D on new writes first, and notes the end of its log. When every
//!   in-sync copy has that position, it tells the metadata. Only then do elections count on the higher D.
//! - Down: elections count on the lower D first. The leader follows when it learns of that.
//!
//! Example: A leads, B and C follow, and D rises from 1 to 2. Entry 7 was acknowledged by A alone. From entry 8
//! on A waits for two copies. An election asks all three copies until B and C have entry 7, and two afterwards.

use super::leader::Leader;
use super::progress::Change;
use super::{Context, Effect, Tablet};
use crate::ids::ReplicaId;
use crate::limits::PROPOSAL_RETRY_MS;
use crate::mutated;
use crate::op::AckLevel;

/// What the metadata says about D, for one version of the in-sync set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorum {
    /// The D that elections count on.
    pub min_in_sync: u8,
    /// The D that the leader is to reach; `wanted >= min_in_sync`.
    pub wanted: u8,
    /// Whether the in-sync set keeps at least D members.
    pub is_strict: bool,
}

impl Quorum {
    /// That of a strict table whose D does not change.
    #[must_use]
    pub fn of(min_in_sync: u8) -> Self {
        Self { min_in_sync, wanted: min_in_sync, is_strict: true }
    }
}

impl Leader {
    /// Takes in what a newer version of the in-sync set says about D.
    pub(super) fn learn_quorum(&mut self, quorum: Quorum) {
        self.quorum = quorum;
        let (least, most) = (usize::from(quorum.min_in_sync), usize::from(quorum.wanted));
        self.progress.set_min_in_sync(self.progress.min_in_sync().min(most).max(least));
    }

    /// The level that a write waits for. Clients may ask for the old D while the leader raises it.
    pub(super) fn level_for(&self, asked: AckLevel) -> AckLevel {
        match asked {
            AckLevel::Copies(copies) if !mutated!(LowerLevelAccepted) => {
                AckLevel::Copies(copies.max(u8::try_from(self.progress.min_in_sync()).unwrap_or(u8::MAX)))
            }
            AckLevel::Copies(_) | AckLevel::Leader | AckLevel::Local | AckLevel::InSync => asked,
        }
    }

    /// The proposal that lets elections count on the higher D, once that is safe (m39).
    pub(super) fn wanted_raise(&self) -> Option<Change> {
        let wanted = usize::from(self.quorum.wanted);
        let is_due = self.quorum.wanted > self.quorum.min_in_sync
            && self.progress.min_in_sync() == wanted
            && self.progress.in_sync().len() >= wanted
            && (self.progress.c().seq >= self.raised_at || mutated!(HigherDBeforeC));
        is_due.then(|| Change { replicas: [].into(), add: true })
    }

    /// Whether the leader would keep its lease and acknowledge writes with the higher D.
    fn can_raise(&self, context: Context<'_>) -> bool {
        let answers = |id: &ReplicaId| {
            let run = self.peers.get(id).filter(|peer| !peer.is_silent).and_then(|peer| peer.attached);
            run.is_some_and(|run| context.promises.counted_until(run) > context.now)
        };
        let staying = self.progress.counted_members().into_iter().filter(|id| self.leaving != Some(*id));
        let live = staying.filter(|id| *id == self.progress.own() || answers(id)).count();
        self.serving && live >= usize::from(self.quorum.wanted)
    }
}

impl Tablet {
    /// Begins to wait for a higher D as soon as enough copies answer.
    pub(super) fn review_quorum(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let Some(leader) = &mut self.leader else { return };
        let wanted = usize::from(leader.quorum.wanted);
        if leader.progress.min_in_sync() >= wanted {
            leader.raise_look = None;
        } else if leader.can_raise(context) {
            leader.progress.set_min_in_sync(wanted);
            (leader.raised_at, leader.raise_look) = (self.log.end().pos.seq, None);
            self.tell_lease_conditions(effects);
        } else if leader.raise_look.is_none_or(|at| at <= context.now) {
            // No input says that a promise is back.
            leader.raise_look = Some(context.now.plus_ms(PROPOSAL_RETRY_MS));
        }
    }
}
