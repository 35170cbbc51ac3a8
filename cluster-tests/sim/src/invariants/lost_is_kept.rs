//! Whatever a copy cuts off its log is in the loss ledger of its server before: nothing that
//! was once written disappears without a trace. What is below a published Q is never cut. In the end
//! every write that a leader has acknowledged stands, or that leader's server has it: in its ledger,
//! or still in the log of its copy. A tablet in memory that has lost every copy owes nothing of before.
//!
//! The ledger also tells the truth: when a copy goes, it names no write that was acknowledged above level
//! `leader`, for such a write stands.

use super::epoch_has_acks::is_owed;
use super::{End, Invariant, Observation, Reshaped};
use crate::oracle::Oracle;
use ebla_kernel::entry::Payload;
use ebla_kernel::ids::{Pos, TabletId};
use ebla_kernel::op::AckLevel;
use std::collections::{BTreeMap, BTreeSet};

/// Who has acknowledged what, and the loss ledgers, of disks that were not lost.
#[derive(Debug, Default)]
pub struct LostIsKept {
    acked: BTreeMap<(TabletId, Pos), (usize, AckLevel)>,
    ledgers: BTreeMap<(usize, TabletId), BTreeSet<Pos>>,
    /// How often each tablet has begun again.
    losses: BTreeMap<TabletId, u64>,
}

impl Invariant for LostIsKept {
    fn name(&self) -> &'static str {
        "what is dropped is in the loss ledger"
    }

    fn observe(&mut self, oracle: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Acked { tablet, server, committed, .. } => {
                self.acked.insert((*tablet, committed.pos), (*server, committed.level));
            }
            Observation::Wiped { server } => {
                self.acked.retain(|_, (acked_by, _)| acked_by != server);
                self.ledgers.retain(|(of, _), _| of != server);
            }
            Observation::Reshaped(Reshaped::Removed { tablet, server, kept, .. }) => {
                let named = self.ledgers.insert((*server, *tablet), kept.iter().copied().collect());
                return self.check_named(oracle, (*tablet, *server), &named.unwrap_or_default());
            }
            Observation::Cut { tablet, server, kept, .. } => {
                self.ledgers.insert((*server, *tablet), kept.iter().copied().collect());
                return cut(oracle, observation);
            }
            Observation::Appended { .. }
            | Observation::Durable { .. }
            | Observation::Applied { .. }
            | Observation::FenceAnswered { .. }
            | Observation::AckSent { .. }
            | Observation::SaidReverted { .. }
            | Observation::LeaseHeld { .. }
            | Observation::Opened { .. }
            | Observation::Stepped(_)
            | Observation::Reshaped(_)
            | Observation::Leases(_) => {}
            Observation::Metadata(state) => {
                state.tablets().for_each(|tablet| self.forget(oracle, tablet.id));
            }
        }
        Ok(())
    }

    fn finish(&self, end: &End<'_>) -> Result<(), String> {
        for ((tablet, pos), (server, _)) in &self.acked {
            let mut truths = end.truths.iter().filter(|truth| truth.was_in(*tablet)).peekable();
            let is_known = truths.peek().is_some();
            let stands = truths.any(|truth| truth.story.contains(truth.fate.end, *pos));
            let is_there = end.oracle.story(*tablet).has(*server, *pos);
            let is_named = self.ledgers.get(&(*server, *tablet)).is_some_and(|ledger| ledger.contains(pos));
            if is_known && !stands && !is_there && !is_named {
                return Err(format!("{tablet} {pos} was acknowledged by server {server} and is nowhere"));
            }
        }
        Ok(())
    }
}

impl LostIsKept {
    /// A copy went. None of the writes that its server has named since `before` may stand.
    fn check_named(
        &self,
        oracle: &Oracle,
        (tablet, server): (TabletId, usize),
        before: &BTreeSet<Pos>,
    ) -> Result<(), String> {
        let trust = oracle.trust(tablet);
        let stands =
            |pos: &&Pos| self.acked.get(&(tablet, **pos)).is_some_and(|(_, level)| is_owed(*level, trust));
        let named = self.ledgers.get(&(server, tablet)).into_iter().flatten();
        match named.filter(|pos| !before.contains(*pos)).find(stands) {
            Some(pos) => Err(format!("{tablet} {pos} stands, and the ledger of server {server} names it")),
            None => Ok(()),
        }
    }

    /// Forgets what a tablet acknowledged before it lost every copy.
    fn forget(&mut self, oracle: &Oracle, tablet: TabletId) {
        let losses = oracle.losses(tablet);
        if losses > 0 && self.losses.insert(tablet, losses) != Some(losses) {
            self.acked.retain(|(of, _), _| *of != tablet);
        }
    }
}

/// What is cut is named.
fn cut(oracle: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
    let Observation::Cut { tablet, server, keep, kept } = observation else { return Ok(()) };
    let story = oracle.story(*tablet);
    let dropped = story.copies.get(server).into_iter().flatten().filter(|pos| pos.seq > keep.pos.seq);
    for pos in dropped {
        let is_write = story.entries.get(pos).is_some_and(|entry| matches!(entry.payload, Payload::Write(_)));
        if is_write && !kept.contains(pos) {
            return Err(format!("{tablet} server {server} drops {pos}, the ledger has {kept:?}"));
        }
    }
    Ok(())
}
