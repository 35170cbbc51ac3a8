//! Folds: the leader puts operations from the journals of all copies into the log.
//!
//! No reader sees a fold before D copies have it, and no leader reverts it. Until then the journals keep its
//! operations, so a fold has no deadline. The fold rests on what the log of its epoch said when it was made,
//! so one that comes from an older epoch is refused.

use super::leader::{Wait, Waiter};
use super::{Answer, ApplyWhen, Context, Effect, FoldRequest, Refusal, Tablet};
use crate::ids::Tick;
use crate::op::{AckLevel, Change, Committed};

/// A wait that only the end of the epoch ends.
const NEVER: Tick = Tick(u64::MAX);

impl Tablet {
    pub(super) fn fold(&mut self, context: Context<'_>, fold: FoldRequest, effects: &mut Vec<Effect>) {
        let request = fold.request;
        if let Err(refusal) = self.try_fold(context, fold, effects) {
            effects.push(Effect::Reply { request, answer: Answer::Refused(refusal) });
        }
    }

    fn try_fold(
        &mut self,
        context: Context<'_>,
        fold: FoldRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let leader = self.serving_leader().filter(|leader| leader.epoch == fold.epoch);
        let leader = leader.ok_or(Refusal::NotLeader)?;
        let level = AckLevel::Copies(u8::try_from(leader.progress.min_in_sync()).unwrap_or(u8::MAX));
        if leader.transfer.is_some() {
            return Err(Refusal::Transferring);
        }
        if !leader.holds_lease(context) || !leader.can_reach(context, level) {
            return Err(Refusal::NotEnoughReplicas);
        }
        if self.holds_writes() {
            return Err(Refusal::Sealed);
        }
        let ts = fold.ts.max(self.log.end().ts.next()).max(self.read_floor.next());
        let entry = self.log.end().follow(fold.epoch, ts, fold.record.into_payload());
        let when = self.visible_when(level);
        let (seq, pos, is_pending) = (entry.seq(), entry.pos, when == ApplyWhen::Safe);
        self.recent.note(seq, ts, entry.changes(), is_pending);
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
        self.wait_at(seq, Waiter { request: fold.request, wait: Wait::Level(committed), deadline: NEVER });
        Ok(())
    }
}
