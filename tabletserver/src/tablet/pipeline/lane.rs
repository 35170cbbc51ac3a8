//! The group that gathers for one log thread while it is busy, and the places of each tablet's entries in it.
//! There are two lanes, one for tablets on disk and one for those in memory, so that a write in memory never
//! waits for a sync; a tablet stays in its lane, so its entries stay in order.
//!
//! The log may be syncing for another sequencer when it is offered a group. The group then grows until the log takes it.

use super::limits::GROUP_TABLETS_MAX;
use super::{Group, Item, TabletEntries};
use crate::host::id_map::{IdMap, IdSet};
use crate::tablet::tablets::TabletHandle;
use crossbeam::channel::Sender;
use ebla_kernel::ids::{Seq, TabletId};
use ebla_kernel::meta::TableKind;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::OwnedSemaphorePermit;

/// The ways to both log threads.
pub(super) struct Lanes {
    pub(super) disk: Lane,
    pub(super) memory: Lane,
}

impl Lanes {
    /// The lane of tablets of this kind.
    pub(super) fn of(&mut self, kind: TableKind) -> &mut Lane {
        match kind {
            TableKind::Durable => &mut self.disk,
            TableKind::Memory => &mut self.memory,
        }
    }
}

/// A group that waits for the log.
#[derive(Clone)]
pub struct Offer(Arc<Mutex<Option<Group>>>);

impl Offer {
    pub(crate) fn new(group: Group) -> Self {
        Self(Arc::new(Mutex::new(Some(group))))
    }

    /// Takes the group with all that was added to it.
    pub(super) fn take(self) -> Group {
        let group = self.lock().take().expect("the log gets each offer once");
        assert!(
            (1..=GROUP_TABLETS_MAX).contains(&group.parts.len()),
            "a group is neither empty nor too large"
        );
        group
    }

    fn lock(&self) -> MutexGuard<'_, Option<Group>> {
        self.0.lock().expect("no holder of this lock panics")
    }
}

/// The way to one log thread.
pub(super) struct Lane {
    group: Group,
    /// Where a tablet's entries stand in `group`.
    parts: IdMap<TabletId, usize>,
    log: Sender<Offer>,
    /// The last group for the log, until the log tells how it ended.
    offer: Option<Offer>,
    /// Where a tablet's entries stand in that group.
    offered_parts: IdMap<TabletId, usize>,
    /// Bytes up to which that group grows.
    bytes_max: usize,
}

impl Lane {
    pub(super) fn new(log: Sender<Offer>, bytes_max: usize) -> Self {
        let (parts, offered_parts) = (IdMap::default(), IdMap::default());
        Self { group: Group::default(), parts, log, offer: None, offered_parts, bytes_max }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.group.parts.is_empty()
    }

    /// Whether the log was offered a group. It will tell the sequencer how that ended.
    pub(super) fn is_busy(&self) -> bool {
        self.offer.is_some()
    }

    /// Whether the log has taken that group, so that further entries wait for the end of its sync.
    pub(super) fn is_syncing(&self) -> bool {
        self.offer.as_ref().is_some_and(|offer| offer.lock().is_none())
    }

    /// Whether the log has a group, or is about to get one. It will tell the sequencer how that ended.
    pub(super) fn has_work(&self) -> bool {
        self.is_busy() || !self.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.group.bytes
    }

    /// Adds an entry.
    pub(super) fn push(&mut self, handle: &Arc<TabletHandle>, item: Item) {
        let bytes = item.bytes();
        self.group.bytes += bytes;
        let at = *self.parts.entry(handle.id).or_insert_with(|| {
            self.group.parts.push(TabletEntries::new(Arc::clone(handle), Vec::new()));
            self.group.parts.len() - 1
        });
        let part = &mut self.group.parts[at];
        assert_eq!(part.handle.generation, handle.generation, "a copy leaves before the next one appends");
        part.push(item, bytes);
    }

    /// Keeps permits until the group that gathers is durable.
    pub(super) fn hold(&mut self, permits: Arc<OwnedSemaphorePermit>) {
        assert!(!self.is_empty(), "only a group that goes to the log gives permits back");
        self.group.permits.push(permits);
    }

    /// Offers the group to the log, or adds it to the offer that still waits. True for a new offer.
    pub(super) fn hand_on(&mut self) -> bool {
        assert_eq!(self.parts.len(), self.group.parts.len(), "a group has one part for each tablet");
        if self.is_empty() {
            assert_eq!(self.group.bytes, 0, "an empty group keeps no writes out");
            return false;
        }
        if self.is_busy() {
            self.add_to_offer();
            return false;
        }
        let offer = Offer::new(self.take_first());
        self.offer = Some(offer.clone());
        assert!(!self.log.is_full(), "the log has a place for each sequencer, so none of them waits");
        // Without that thread the server ends.
        let _ = self.log.send(offer);
        true
    }

    fn add_to_offer(&mut self) {
        let Some(mut offer) = self.offer.as_ref().map(Offer::lock) else { return };
        let is_new = |part: &&TabletEntries| !self.offered_parts.contains_key(&part.handle.id);
        let fits = |offered: &&mut Group| {
            offered.bytes + self.group.bytes <= self.bytes_max
                && offered.parts.len() + self.group.parts.iter().filter(is_new).count() <= GROUP_TABLETS_MAX
        };
        let Some(offered) = offer.as_mut().filter(fits) else { return };
        offered.bytes += std::mem::take(&mut self.group.bytes);
        offered.permits.append(&mut self.group.permits);
        self.parts.clear();
        for part in self.group.parts.drain(..) {
            let at = *self.offered_parts.entry(part.handle.id).or_insert(offered.parts.len());
            match offered.parts.get_mut(at) {
                Some(earlier) => earlier.extend(part),
                None => offered.parts.push(part),
            }
        }
    }

    /// Takes out the entries of the tablets that came first, as many as one group may have.
    fn take_first(&mut self) -> Group {
        std::mem::swap(&mut self.parts, &mut self.offered_parts);
        self.parts.clear();
        if self.group.parts.len() <= GROUP_TABLETS_MAX {
            return std::mem::take(&mut self.group);
        }
        self.offered_parts.retain(|_, at| *at < GROUP_TABLETS_MAX);
        let parts: Vec<TabletEntries> = self.group.parts.drain(..GROUP_TABLETS_MAX).collect();
        let bytes: usize = parts.iter().flat_map(|part| &part.items).map(Item::bytes).sum();
        self.group.bytes = self.group.bytes.checked_sub(bytes).expect("a group counts all its entries");
        self.number();
        // The permits stay with the rest. If they run out, other servers wait until the rest is written.
        Group { parts, bytes, permits: Vec::new() }
    }

    /// The log has told how its group ended.
    pub(super) fn set_free(&mut self) {
        assert!(self.is_syncing(), "the log reports once on each group, after it has taken it");
        self.offer = None;
    }

    /// Entries that were sequenced after ones that could not be written are never written.
    pub(super) fn drop_after(&mut self, starts: &[(TabletId, Seq)]) {
        let failed: IdSet<TabletId> = starts.iter().map(|(id, _)| *id).collect();
        self.group.parts.retain(|part| !failed.contains(&part.handle.id));
        if self.group.parts.is_empty() {
            // An empty group never goes to the log thread. Its bytes and permits would keep writes out.
            self.group = Group::default();
        }
        self.number();
    }

    fn number(&mut self) {
        self.parts = self.group.parts.iter().enumerate().map(|(at, part)| (part.handle.id, at)).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::super::limits::ENCODED_EARLY_BYTES_MAX;
    use super::*;
    use crate::instruction_tests::{TABLET, handle};
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use crossbeam::channel;
    use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, ReplicaId, TableId};
    use ebla_kernel::op::{AckLevel, Body, Change};
    use ebla_kernel::tablet::ApplyWhen;
    use tokio::sync::Semaphore;

    fn tablet(id: u64) -> Arc<TabletHandle> {
        Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(id), TableId(1), ReplicaId(1))))
    }

    /// An entry that writes a key of so many bytes.
    fn item(bytes: usize) -> Item {
        let body = Body::Value(Bytes::new());
        let changes = vec![Change::Put { key: vec![1; bytes].into(), body, expires_ms: None }];
        let write = WriteRecord { token: None, level: AckLevel::Leader, changes, results: Vec::new() };
        let entry = LogEnd::default().follow(Epoch(1), Hlc(1), Payload::Write(write));
        Item { logged: Arc::new(entry.into()), when: ApplyWhen::Safe }
    }

    #[test]
    fn a_group_grows_until_the_log_has_ended_the_one_before() {
        let (log, groups) = channel::bounded(1);
        let mut lane = Lane::new(log, usize::MAX);
        let mut push = || {
            lane.push(&handle(), item(1));
            lane.hand_on()
        };
        assert!(push() && groups.recv().unwrap().take().bytes == 1);
        assert!(!push() && !push());
        lane.set_free();
        assert!(lane.hand_on() && groups.recv().unwrap().take().bytes == 2);
    }

    #[test]
    fn an_offer_grows_within_its_limit_until_the_log_takes_it() {
        let (log, groups) = channel::bounded(1);
        let mut lane = Lane::new(log, 4);
        for (id, bytes) in [(1, 1), (2, 1), (1, 2), (2, 1)] {
            lane.push(&tablet(id), item(bytes));
            lane.hand_on();
        }
        assert!(lane.is_busy() && !lane.is_syncing());
        let group = groups.recv().unwrap().take();
        let sizes = |part: &TabletEntries| part.items.iter().map(Item::bytes).collect::<Vec<_>>();
        assert_eq!(group.parts.iter().map(sizes).collect::<Vec<_>>(), [vec![1, 2], vec![1]]);
        assert_eq!((group.bytes, lane.bytes(), lane.is_syncing()), (4, 1, true));
    }

    #[test]
    fn records_are_those_of_the_entries_before_the_first_large_one() {
        let (log, groups) = channel::bounded(1);
        let mut lane = Lane::new(log, usize::MAX);
        for round in [&[1, 2][..], &[3, ENCODED_EARLY_BYTES_MAX + 1, 4], &[5]] {
            round.iter().for_each(|bytes| lane.push(&handle(), item(*bytes)));
            lane.hand_on();
        }
        let part = groups.recv().unwrap().take().parts.remove(0);
        let records: Vec<_> = part.items[..3].iter().map(|item| item.logged.record()).collect();
        assert_eq!((part.items.len(), part.records), (6, records));
    }

    #[test]
    fn entries_of_very_many_tablets_become_several_groups() {
        let (log, groups) = channel::bounded(1);
        let mut lane = Lane::new(log, usize::MAX);
        let last = GROUP_TABLETS_MAX as u64;
        (0..=last).for_each(|id| lane.push(&tablet(id), item(2)));
        assert!(lane.hand_on());
        let first = groups.recv().unwrap().take();
        assert_eq!(
            (first.parts.len(), first.bytes, lane.bytes()),
            (GROUP_TABLETS_MAX, 2 * GROUP_TABLETS_MAX, 2)
        );
        [0, last].into_iter().for_each(|id| lane.push(&tablet(id), item(2)));
        lane.set_free();
        assert!(lane.hand_on() && lane.is_empty());
        let second = groups.recv().unwrap().take();
        let entries: Vec<_> = second.parts.iter().map(|part| (part.handle.id.0, part.items.len())).collect();
        assert_eq!(entries, [(last, 2), (0, 1)]);
    }

    #[test]
    fn entries_that_are_never_written_give_their_room_back() {
        let permits = Arc::new(Semaphore::new(5));
        let mut lane = Lane::new(channel::unbounded().0, usize::MAX);
        lane.push(&handle(), item(5));
        lane.hold(Arc::new(Arc::clone(&permits).try_acquire_many_owned(5).unwrap()));
        assert_eq!((lane.bytes(), permits.available_permits()), (5, 0));
        lane.drop_after(&[(TABLET, Seq(1))]);
        assert_eq!((lane.bytes(), permits.available_permits()), (0, 5));
    }
}
