//! The group that gathers for one log thread while it is busy, and the places of each tablet's entries in it.
//! There are two lanes, one for tablets on disk and one for those in memory, so that a write in memory never
//! waits for a sync; a tablet stays in its lane, so its entries stay in order.

use super::limits::GROUP_TABLETS_MAX;
use super::{Group, Item, TabletEntries};
use crate::id_map::{IdMap, IdSet};
use crate::tablets::TabletHandle;
use crossbeam::channel::Sender;
use ebla_kernel::ids::{Seq, TabletId};
use ebla_kernel::meta::TableKind;
use std::sync::Arc;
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

/// The way to one log thread.
pub(super) struct Lane {
    group: Group,
    /// Where a tablet's entries stand in `group`.
    parts: IdMap<TabletId, usize>,
    log: Sender<Group>,
    /// The log has a group, and has not told how that ended.
    is_busy: bool,
}

impl Lane {
    pub(super) fn new(log: Sender<Group>) -> Self {
        Self { group: Group::default(), parts: IdMap::default(), log, is_busy: false }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.group.parts.is_empty()
    }

    /// Whether the log has a group. It will tell the sequencer how that ended.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Whether the log has a group, or is about to get one. It will tell the sequencer how that ended.
    pub(super) fn has_work(&self) -> bool {
        self.is_busy || !self.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.group.bytes
    }

    /// Adds an entry.
    pub(super) fn push(&mut self, handle: &Arc<TabletHandle>, item: Item) {
        self.group.bytes += item.bytes();
        let at = *self.parts.entry(handle.id).or_insert_with(|| {
            self.group.parts.push(TabletEntries { handle: Arc::clone(handle), items: Vec::new() });
            self.group.parts.len() - 1
        });
        self.group.parts[at].items.push(item);
    }

    /// Keeps permits until the group that gathers is durable.
    pub(super) fn hold(&mut self, permits: OwnedSemaphorePermit) {
        self.group.permits.push(permits);
    }

    /// Hands the group on if the log is free; whether it was.
    pub(super) fn hand_on(&mut self) -> bool {
        if self.is_busy || self.is_empty() {
            return false;
        }
        self.is_busy = true;
        let group = self.take_first();
        // Without that thread the server ends.
        let _ = self.log.send(group);
        true
    }

    /// Takes out the entries of the tablets that came first, as many as one group may have.
    fn take_first(&mut self) -> Group {
        if self.group.parts.len() <= GROUP_TABLETS_MAX {
            self.parts.clear();
            return std::mem::take(&mut self.group);
        }
        let parts: Vec<TabletEntries> = self.group.parts.drain(..GROUP_TABLETS_MAX).collect();
        let bytes: usize = parts.iter().flat_map(|part| &part.items).map(Item::bytes).sum();
        self.group.bytes -= bytes;
        self.number();
        // The permits stay with the rest. If they run out, other servers wait until the rest is written.
        Group { parts, bytes, permits: Vec::new() }
    }

    /// The log has told how its group ended.
    pub(super) fn set_free(&mut self) {
        self.is_busy = false;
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
    use super::*;
    use crate::instruction_tests::{TABLET, handle};
    use crate::tablets::HandleSpec;
    use bytes::Bytes;
    use crossbeam::channel;
    use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, ReplicaId, TableId};
    use ebla_kernel::op::{AckLevel, Body, Change};
    use ebla_kernel::tablet::ApplyWhen;
    use tokio::sync::Semaphore;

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
        let mut lane = Lane::new(log);
        let mut push = || {
            lane.push(&handle(), item(1));
            lane.hand_on()
        };
        assert!(push() && groups.recv().unwrap().bytes == 1);
        assert!(!push() && !push());
        lane.set_free();
        assert!(lane.hand_on() && groups.recv().unwrap().bytes == 2);
    }

    #[test]
    fn entries_of_very_many_tablets_become_several_groups() {
        let (log, groups) = channel::bounded(1);
        let mut lane = Lane::new(log);
        let handle =
            |id| Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(id), TableId(1), ReplicaId(1))));
        let last = GROUP_TABLETS_MAX as u64;
        (0..=last).for_each(|id| lane.push(&handle(id), item(2)));
        assert!(lane.hand_on());
        let first = groups.recv().unwrap();
        assert_eq!(
            (first.parts.len(), first.bytes, lane.bytes()),
            (GROUP_TABLETS_MAX, 2 * GROUP_TABLETS_MAX, 2)
        );
        [0, last].into_iter().for_each(|id| lane.push(&handle(id), item(2)));
        lane.set_free();
        assert!(lane.hand_on() && lane.is_empty());
        let second = groups.recv().unwrap();
        let entries: Vec<_> = second.parts.iter().map(|part| (part.handle.id.0, part.items.len())).collect();
        assert_eq!(entries, [(last, 2), (0, 1)]);
    }

    #[test]
    fn entries_that_are_never_written_give_their_room_back() {
        let permits = Arc::new(Semaphore::new(5));
        let mut lane = Lane::new(channel::unbounded().0);
        lane.push(&handle(), item(5));
        lane.hold(Arc::clone(&permits).try_acquire_many_owned(5).unwrap());
        assert_eq!((lane.bytes(), permits.available_permits()), (5, 0));
        lane.drop_after(&[(TABLET, Seq(1))]);
        assert_eq!((lane.bytes(), permits.available_permits()), (0, 5));
    }
}
