//! Folds: the leader puts operations from the journals of all copies into the log.
//!
//! No reader sees a fold before D copies have it, and no leader reverts it. Until then the journals keep its
//! operations, so a fold has no deadline. The fold rests on what the log of its epoch said when it was made,
//! so one that comes from an older epoch is refused.
//!
//! The versions of a round reach the log of a standby in the same way (y8).

use super::leader::{Wait, Waiter};
use super::{Answer, ApplyWhen, Context, Effect, FoldRequest, Refusal, ReplayRequest, Tablet};
use crate::entry::Payload;
use crate::hlc::Hlc;
use crate::ids::{Epoch, RequestId, Tick};
use crate::mutated;
use crate::op::{AckLevel, Change, Committed};

/// A wait that only the end of the epoch ends.
const NEVER: Tick = Tick(u64::MAX);

impl Tablet {
    pub(super) fn fold(&mut self, context: Context<'_>, fold: FoldRequest, effects: &mut Vec<Effect>) {
        let FoldRequest { request, epoch, record, ts } = fold;
        self.append_for_good(context, (request, epoch, ts), record.into_payload(), effects);
    }

    pub(super) fn replay(&mut self, context: Context<'_>, replay: ReplayRequest, effects: &mut Vec<Effect>) {
        let ReplayRequest { request, epoch, versions, ts } = replay;
        self.append_for_good(context, (request, epoch, ts), Payload::Apply(versions), effects);
    }

    fn append_for_good(
        &mut self,
        context: Context<'_>,
        (request, epoch, ts): (RequestId, Epoch, Hlc),
        payload: Payload,
        effects: &mut Vec<Effect>,
    ) {
        let level = match self.check_fold(context, epoch) {
            Ok(_) if matches!(payload, Payload::Apply(_)) && mutated!(archive AppliedBeforeSafe) => {
                AckLevel::Leader
            }
            Ok(level) => level,
            Err(refusal) => return effects.push(Effect::Reply { request, answer: Answer::Refused(refusal) }),
        };
        let ts = ts.max(self.log.end().ts.next()).max(self.read_floor.next());
        let entry = self.next_entry(epoch, ts, payload);
        let when = self.visible_when(level);
        let (seq, pos, is_pending) = (entry.seq(), entry.pos, when == ApplyWhen::Safe);
        // No write is sequenced beside replayed versions.
        if entry.replayed().is_none() {
            self.recent.note(seq, ts, entry.changes(), is_pending);
        }
        if let Some(leader) = &mut self.leader {
            leader.bytes += entry.changes().iter().map(Change::bytes).sum::<usize>() as u64;
            if is_pending {
                leader.pending.insert(&entry, seq, NEVER);
            }
        }
        if is_pending {
            self.append(entry, when, effects);
        } else {
            self.append_immediate(entry, effects);
        }
        let committed = Committed { pos, ts, level, results: Vec::new() };
        self.wait_at(seq, Waiter { request, wait: Wait::Level(committed), deadline: NEVER });
    }

    /// The level of D copies, if the leader of `epoch` can append at it.
    fn check_fold(&self, context: Context<'_>, epoch: Epoch) -> Result<AckLevel, Refusal> {
        let leader = self.serving_leader().filter(|leader| leader.epoch == epoch);
        let leader = leader.ok_or(Refusal::NotLeader)?;
        let level = AckLevel::Copies(u8::try_from(leader.progress.min_in_sync()).unwrap_or(u8::MAX));
        if leader.transfer.is_some() {
            return Err(Refusal::Transferring);
        }
        if !leader.holds_lease(context) || !leader.can_reach(context, level) {
            return Err(Refusal::NotEnoughReplicas);
        }
        if self.holds_writes() { Err(Refusal::Sealed) } else { Ok(level) }
    }
}
