//! A copy whose process has started while no master answers.
//!
//! It may do what the process before it could still do if it had only been cut off:
//! - it applies its rows up to a position that was safe then;
//! - it continues its epoch if it was the *sole copy* of its tablet (m7).
//!
//! A restart forgets proposals, and entries that were sent but not yet durable. A sole copy has neither. No other
//! copy can be elected, because the in-sync set grows only when the leader proposes it. The shell keeps the record
//! of a sole copy, and removes it durably before the leader learns of another copy.

use super::{Appointment, Context, Effect, Membership, Quorum, Tablet};
use crate::hlc::Hlc;
use crate::ids::{Attempt, ConfigVersion, Epoch, Pos, ReplicaId, Seq, ServerId};
use crate::mutated;

impl Membership {
    /// Whether `replica` is the only copy of its tablet, and enough to make a write safe.
    #[must_use]
    pub fn is_sole(&self, replica: ReplicaId) -> bool {
        let is_alone = self.in_sync.iter().eq([&replica]) && self.members.keys().eq([&replica]);
        (is_alone && self.quorum.min_in_sync == 1) || mutated!(SharedEpochResumed)
    }
}

impl Tablet {
    /// Takes what the process before has recorded. A log without the position `safe` is not the one that was meant.
    pub(super) fn resume(
        &mut self,
        context: Context<'_>,
        safe: Pos,
        sole: Option<Epoch>,
        effects: &mut Vec<Effect>,
    ) {
        if self.log.pos_at(safe.seq) != Some(safe) {
            return;
        }
        if safe.seq > Seq(0) {
            self.safe = self.safe.max(safe.seq);
            self.safe_points.note(safe.seq);
        }
        if let Some(epoch) = sole.filter(|epoch| self.may_continue(*epoch)) {
            let own = self.replica;
            // The own server is never looked up, and the masters tell no set of this epoch to another process.
            let members = [(own, ServerId(0))].into();
            let membership = Membership {
                version: ConfigVersion(0),
                in_sync: [own].into(),
                members,
                leaving: None,
                quorum: Quorum::of(1),
            };
            self.appointment = Some(Appointment {
                epoch,
                replica: own,
                incarnation: self.incarnation,
                membership,
                // The masters would know, but a false report of a loss is better than a silent one.
                unclean: epoch,
                ts: Hlc::MIN,
            });
        }
        self.proceed(context, effects);
    }

    /// Whether the log ends in `epoch`, no fence has ended it (m5), and no split or merge is undecided (m25).
    fn may_continue(&self, epoch: Epoch) -> bool {
        let is_last = self.log.end().pos.epoch == epoch && self.promised == epoch && self.promising.is_none();
        is_last && self.led < epoch && self.sealed().is_none() && self.staged == Attempt(0)
    }
}
