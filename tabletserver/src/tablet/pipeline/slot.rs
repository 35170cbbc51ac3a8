//! One copy as the sequencer holds it, and what readers and the rest of the server are told of it.

use super::limits::LEASES_SHARED_MAX;
use crate::tablet::tablets::{Lag, TabletHandle};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, Seq, ServerId, Tick};
use ebla_kernel::lease::LeaseConditions;
use ebla_kernel::meta::TableKind;
use ebla_kernel::tablet::{Membership, Tablet};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// One copy here. Its core stands elsewhere: the table of all copies may have twice as many places as it
/// needs.
pub(super) struct Slot {
    pub(super) tablet: Box<Tablet>,
    pub(super) handle: Arc<TabletHandle>,
    /// Where the other copies are.
    pub(super) servers: BTreeMap<ReplicaId, ServerId>,
    /// The in-sync set as metadata last told it.
    pub(super) in_sync: BTreeSet<ReplicaId>,
    /// There are other copies.
    pub(super) has_peers: bool,
    /// Which entries the survivors of a failover hold, and which are safe.
    held_by_survivors: Marks,
    safe: Marks,
    /// Whether D is above 1, and the in-sync set has so many copies.
    awaits_copies: bool,
    /// None until it leads, serves and is written.
    lag: Option<Box<Lag>>,
    /// Stepped in this round.
    pub(super) is_touched: bool,
}

impl Slot {
    /// A copy of which no other copies are known yet.
    pub(super) fn new(mut tablet: Box<Tablet>, handle: Arc<TabletHandle>) -> Self {
        assert_eq!((tablet.id(), tablet.replica()), (handle.id, handle.replica), "a core has its own handle");
        assert_eq!(tablet.end(), handle.recovered, "a core and the apply stage begin at the same entry");
        publish_prepared(&mut tablet, &handle);
        Self {
            tablet,
            handle,
            servers: BTreeMap::new(),
            in_sync: BTreeSet::new(),
            has_peers: false,
            held_by_survivors: Marks::default(),
            safe: Marks::default(),
            awaits_copies: false,
            lag: None,
            is_touched: false,
        }
    }

    /// Takes what metadata tells of the copies.
    pub(super) fn learn(&mut self, membership: &Membership) {
        self.in_sync.clone_from(&membership.in_sync);
        self.servers.extend(&membership.members);
        self.handle.set_members(membership.members.clone());
        self.has_peers |= membership.members.len() > 1;
        self.awaits_copies = (2..=membership.in_sync.len()).contains(&membership.quorum.wanted.into());
    }

    /// Counts an entry of this leader against its credit.
    pub(super) fn count_appended(&mut self, bytes: usize) {
        if self.awaits_copies && self.tablet.serving().is_some() {
            self.lag.get_or_insert_default().append(bytes);
        }
    }

    /// Tells writers how far they may run ahead of the copies.
    pub(super) fn publish_credit(&mut self, now: Tick) {
        let (Some(lag), credit) = (&mut self.lag, &self.handle.tail.credit) else { return };
        if self.awaits_copies && self.tablet.serving().is_some() {
            lag.publish(now, (self.tablet.safe(), self.tablet.end().pos.seq), credit);
        } else {
            self.lag = None;
            credit.lift();
        }
    }

    /// Takes an entry that an earlier run knew to be safe, if the core agrees. Rows above it may be in the store.
    pub(super) fn note_closed(&mut self, closed: LogEnd) {
        if closed.pos.seq <= self.tablet.safe() {
            self.safe.reached = closed;
        }
    }

    /// The entries that are appended and not durable yet.
    pub(super) fn unsynced(&self) -> RangeInclusive<Seq> {
        self.tablet.durable_end().pos.seq.next()..=self.tablet.end().pos.seq
    }

    /// Whether a writer, an election or a split may wait for its rows. Those in memory wait for no disk.
    pub(super) fn is_awaited(&self) -> bool {
        self.tablet.follows().is_none()
            || self.tablet.sealed().is_some()
            || self.handle.kind == TableKind::Memory
    }

    /// Whether it is sealed, and all rows up to the seal are in the store.
    pub(super) fn has_applied_its_seal(&self) -> bool {
        self.tablet.sealed().is_some_and(|(_, seal)| self.handle.applied_seq() >= seal.pos.seq)
    }

    /// Publishes the state of the copy to readers and to the rest of the server.
    pub(super) fn publish(&mut self) {
        publish_prepared(&mut self.tablet, &self.handle);
        let (handle, tablet) = (&self.handle, &self.tablet);
        assert!(tablet.applied_seq() <= tablet.durable_end().pos.seq, "I5: applied <= durable");
        handle.set_in_flight(tablet.has_in_flight());
        handle.set_sealed(tablet.sealed().map(|(_, seal)| seal.pos.seq));
        handle.set_leading(tablet.leading());
        handle.set_safe(tablet.safe());
        handle.set_held_by_survivors(tablet.held_by_survivors());
        handle.set_behind(tablet.behind());
        handle.set_everywhere(tablet.everywhere().map(|pos| pos.seq));
        handle.set_wanted(tablet.wanted_above());
        if handle.epochs.load().as_slice() != tablet.epochs() {
            handle.epochs.store(Arc::new(tablet.epochs().to_vec()));
        }
        handle.set_kept(self.held_by_survivors.at(tablet.held_by_survivors(), tablet.end()));
        self.safe.at(tablet.safe(), tablet.end());
        handle.set_safe_end(self.safe.reached);
    }
}

/// Readers must know a prepare before they learn that the copy serves, or that its entry is applied or safe.
fn publish_prepared(tablet: &mut Tablet, handle: &TabletHandle) {
    if let Some(prepared) = tablet.take_prepared() {
        handle.overlay.set_prepared(prepared, tablet.stable().max(tablet.records().floor()));
    }
}

/// The conditions of leases that were published last. Tablets with copies on the same servers share them, so each read
/// finds them in the processor's caches.
#[derive(Default)]
pub(super) struct SharedLeases(VecDeque<Arc<LeaseConditions>>);

impl SharedLeases {
    pub(super) fn share(&mut self, conditions: LeaseConditions) -> Arc<LeaseConditions> {
        if let Some(known) = self.0.iter().find(|known| ***known == conditions) {
            return Arc::clone(known);
        }
        let conditions = Arc::new(conditions);
        self.0.truncate(LEASES_SHARED_MAX - 1);
        self.0.push_front(Arc::clone(&conditions));
        conditions
    }
}

/// Which entry a position of the log that rises, known by its number alone, has reached. It is
/// followed by marks, one at a time.
#[derive(Default)]
struct Marks {
    /// An entry at or below the position, the newest known.
    reached: LogEnd,
    mark: Option<LogEnd>,
}

impl Marks {
    /// Where the log ends at `end`: above the timestamp that is returned an entry may lie above `upto`.
    fn at(&mut self, upto: Seq, end: LogEnd) -> Hlc {
        if upto >= end.pos.seq {
            *self = Self { reached: end, mark: None };
            return Hlc::MAX;
        }
        match self.mark {
            Some(mark) if mark.pos.seq <= upto => *self = Self { reached: mark, mark: Some(end) },
            // A cut has taken the marked entry.
            Some(mark) if mark.pos.seq > end.pos.seq => self.mark = Some(end),
            Some(_) => {}
            None => self.mark = Some(end),
        }
        self.reached.ts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::{Epoch, Pos};

    #[test]
    fn cores_are_not_in_the_table_of_tablets() {
        let bytes = size_of::<Slot>();
        assert!(bytes <= 256, "{bytes} bytes");
    }

    fn end(seq: u64) -> LogEnd {
        LogEnd { pos: Pos::new(Epoch(1), Seq(seq)), ts: Hlc(seq * 10), hash: 0 }
    }

    #[test]
    fn marks_follow_a_position() {
        let mut marks = Marks::default();
        assert_eq!(marks.at(Seq(0), end(4)), Hlc(0));
        assert_eq!(marks.at(Seq(3), end(6)), Hlc(0));
        assert_eq!(marks.at(Seq(4), end(8)), Hlc(40));
        assert_eq!(marks.at(Seq(7), end(9)), Hlc(40));
        assert_eq!(marks.at(Seq(9), end(9)), Hlc::MAX);
        assert_eq!(marks.at(Seq(9), end(12)), Hlc(90));
        assert_eq!(marks.at(Seq(9), end(10)), Hlc(90));
        assert_eq!(marks.at(Seq(10), end(12)), Hlc(100));
    }
}
