//! Merges: a leader asks the masters for the commit only when no copy holds anything from before its seal
//! (k16).
//!
//! ```text
//! order to seal ─▶ all copies rest, the leader folds ─▶ seal ─▶ copies write again, nothing is folded
//!                                                                 └─▶ all are past the seal ─▶ commit
//! ```
//!
//! The pause only makes it likely that nothing is left. It ends automatically, also on a copy that is cut
//! off.

use super::exchange::copies_of;
use crate::request::Node;
use crate::tablet::journal_state::copy::{CopyJournal, Open};
use crate::tablet::journal_state::{Journals, limits};
use crate::tablet::pipeline::Control;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::entry::SealRecord;
use ebla_kernel::ids::{Attempt, Epoch, TabletId};
use ebla_kernel::journal::fold::{Awaited, Folder};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An order to seal a tablet in an epoch.
type SealOrder = (TabletId, Epoch, SealRecord);

impl Journals {
    /// Gives the orders that can be carried out at once. The others follow when the copies of their tablets are
    /// at rest.
    pub fn rest_before_seals(&self, node: &Arc<Node>, orders: Vec<SealOrder>) -> Vec<SealOrder> {
        let directory = node.directory.load();
        let rests = |(tablet, _, seal): &SealOrder| {
            let handle = directory.tablet(*tablet).filter(|handle| !handle.is_sealed());
            handle.is_some_and(|handle| handle.journal().is_some() && seal.merges(&handle.range))
        };
        let (later, at_once): (Vec<SealOrder>, Vec<SealOrder>) = orders.into_iter().partition(rests);
        for order in later {
            node.spawn(seal_at_rest(Arc::clone(node), order));
        }
        at_once
    }
}

async fn seal_at_rest(node: Arc<Node>, order: SealOrder) {
    let handle = node.directory.load().tablet(order.0).map(Arc::clone);
    let Some(handle) = handle else { return };
    let Some(journal) = handle.journal() else { return };
    // The order comes again, also while copies are being brought to rest.
    if std::mem::replace(&mut journal.merging().is_resting, true) {
        return;
    }
    let is_at_rest = journal.come_to_rest(&node, &handle, order.2.attempt).await;
    journal.merging().is_resting = false;
    if is_at_rest {
        node.sequencers.send_each(vec![order], Control::Seal);
    }
}

impl CopyJournal {
    /// Lets all copies take no writes until everything is folded. Whether that was soon. While some copy does
    /// not answer, or may return, the others continue.
    async fn come_to_rest(&self, node: &Node, handle: &TabletHandle, attempt: Attempt) -> bool {
        if self.awaits_copies_until_ms(node, handle) > 0 {
            return false;
        }
        let is = |look: fn(&Folder) -> bool| {
            let folder = |open: &mut Open| Some(look(&open.leading.as_ref()?.folder));
            self.with(folder).flatten().unwrap_or(false)
        };
        // At first only whether all of them answer.
        let (began, mut rest_ms) = (Instant::now(), 0);
        self.ask_all(node, handle, rest_ms);
        while began.elapsed() < limits::REST_PATIENCE {
            tokio::time::sleep(limits::REST_PACE).await;
            if !is(Folder::is_answered) {
                continue;
            }
            if rest_ms > 0 && is(Folder::is_at_rest) {
                return true;
            }
            if rest_ms == 0 && !self.begin_rest(attempt) {
                return is(Folder::is_at_rest);
            }
            rest_ms = limits::REST_MS;
            self.ask_all(node, handle, rest_ms);
        }
        false
    }

    /// Whether copies may rest now. They do so once for an attempt: what cannot be folded then is not folded
    /// soon, and clients wait.
    fn begin_rest(&self, attempt: Attempt) -> bool {
        std::mem::replace(&mut self.merging().rested_for, attempt) != attempt
    }

    /// Asks all copies of a tablet that is to be merged whether they are past its seal. Gives how soon there
    /// is more to do.
    pub(super) fn ask_for_merge(&self, node: &Node, handle: &TabletHandle, epoch: Epoch) -> Option<Duration> {
        let wanted = {
            let merging = self.merging();
            merging.wanted.filter(|wanted| wanted.0 == epoch && merging.past != Some(*wanted))?
        };
        let (copies, since_ms) = (copies_of(handle), self.returned_since_ms(node));
        let (is_past, asks) = self.with(|open| {
            let leading = open.leading.as_ref()?;
            let marks = leading.folder.marks();
            let awaits = !marks.has_members(&copies) || marks.has_lost_copies(&copies, since_ms);
            let is_past = !awaits && leading.folder.may_merge(wanted.1, &copies, Awaited::default());
            // An answer may be lost.
            let patience =
                if leading.folder.is_answered() { limits::RETRY_PAUSE } else { limits::ANSWER_PATIENCE };
            Some((is_past, leading.asked_on.is_none_or(|asked| asked.elapsed() >= patience)))
        })??;
        if is_past {
            self.merging().past = Some(wanted);
            return None;
        }
        if asks {
            self.ask_all(node, handle, 0);
        }
        Some(limits::RETRY_PAUSE)
    }

    /// Until when a copy may return that has left the tablet, milliseconds since 1970; 0 if none may. The
    /// tablet is not merged before.
    #[must_use]
    pub fn awaits_copies_until_ms(&self, node: &Node, handle: &TabletHandle) -> u64 {
        let (copies, now_ms) = (copies_of(handle), node.clock.now_ms());
        let left_ms = self.with(|open| open.journal.marks().copy_left_ms(&copies, now_ms)).unwrap_or(0);
        let until_ms = left_ms.saturating_add(self.rejoin_ms(node));
        if left_ms > 0 && until_ms > now_ms { until_ms } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::oplog::{Oplog, OplogConfig};
    use crate::tablet::journal_state::disk::Disk;
    use ebla_kernel::ids::{Lineage, ReplicaId, TableId};
    use ebla_kernel::range::KeyRange;

    #[test]
    fn copies_rest_once_for_an_attempt() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let ids = (TabletId(5), TableId(1), ReplicaId(9));
        let journal = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::new(Disk::new(oplog)));
        let rests = |attempt: u64| journal.begin_rest(Attempt(attempt));
        assert_eq!([rests(1), rests(1)], [true, false]);
        journal.end_merge();
        assert_eq!([rests(1), rests(2)], [false, true]);
    }
}
