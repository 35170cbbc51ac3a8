//! When a plain write waits for a transaction: for a prepare until it is resolved (x5), for a row lock only briefly.

use crate::constraint::has_only_entries;
use crate::ids::Tick;
use crate::mutated;
use crate::range::RangeSet;
use crate::tablet::{Patience, Refusal, Tablet, WriteRequest};
use crate::transaction::limits::PLAIN_WRITE_PATIENCE_MS;
use crate::transaction::{Lock, Part};

impl Patience {
    /// The patience of a write that was first tried at `began`. It does not begin again with each try.
    #[must_use]
    pub fn since(self, began: Tick) -> Self {
        if self == Self::Waits { Self::WaitsSince(began) } else { self }
    }
}

fn is_overdue(since: Tick, now: Tick) -> bool {
    now.ms_since(since) >= PLAIN_WRITE_PATIENCE_MS
}

impl Tablet {
    /// Whether the tablet has any prepare or row lock.
    pub(in crate::tablet) fn has_locks(&self) -> bool {
        self.records.prepares().len() > 0 || self.locks().is_some_and(|locks| !locks.is_empty())
    }

    /// Whether a write has to wait. One that has waited long enough breaks the row locks in its way.
    pub(in crate::tablet) fn is_blocked(
        &mut self,
        now: Tick,
        write: &mut WriteRequest,
    ) -> Result<bool, Refusal> {
        let since = match write.patience {
            Patience::Behind(_, prepare) if self.records.prepare(prepare).is_some() => return Ok(true),
            Patience::Behind(since, _) | Patience::WaitsSince(since) => since,
            Patience::Waits | Patience::Fails => now,
        };
        let mut needed: Vec<Lock> = write.ops.iter().map(Lock::of).collect();
        let prepare = needed
            .iter()
            .find_map(|lock| self.blocker(lock))
            .filter(|_| !mutated!(transaction SetIgnoresPrepare));
        // These are the entries of a constraint that is being built or was dropped. The builder holds the table lock.
        needed.retain(|lock| !has_only_entries(&lock.span));
        let locks = &mut self.led().transactions.locks;
        if prepare.is_none() && is_overdue(since, now) {
            needed.iter().for_each(|lock| locks.break_for(lock));
        }
        if prepare.is_none() && needed.iter().all(|lock| locks.conflicts(lock).next().is_none()) {
            return Ok(false);
        }
        if write.patience == Patience::Fails {
            return Err(Refusal::Locked);
        }
        write.patience =
            prepare.map_or(Patience::WaitsSince(since), |prepare| Patience::Behind(since, prepare));
        Ok(true)
    }

    /// Whether a prepare of `part` would hold up a write that overlapping prepares have kept waiting for too long.
    pub(super) fn would_starve_a_write(&self, now: Tick, part: &Part) -> bool {
        // A write that waits for a prepare in doubt gains nothing from that.
        let starves = |write: &&WriteRequest| matches!(write.patience, Patience::Behind(since, ts) if is_overdue(since, now) && !self.is_in_doubt(ts));
        let starving = self.leader.iter().flat_map(|leader| &leader.parked).filter(starves);
        let spans = RangeSet::new(starving.flat_map(|write| &write.ops).map(|op| op.action.span()).collect());
        !spans.is_empty() && part.locks().any(|lock| spans.overlaps(&lock.span))
    }
}
