//! All lanes of a consumer group, sorted by who can get messages of them.
//!
//! A topic may have a thousand lanes and a group a hundred consumers, and every acknowledgement is an input.
//! So the group looks only at the lanes that an input changes. [`Lanes::get_mut`] notes each of them.

use super::ConsumerId;
use super::lane::{Lane, Writing};
use crate::ids::Tick;
use crate::shape::log::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// The group checks idle lanes so often within the time after which their places are written again.
const LOOKS: u64 = 16;

/// Who can get messages of a lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Reader {
    /// Every consumer.
    Any,
    /// Only the one that holds it.
    Holder(ConsumerId),
}

/// The lanes of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Lanes {
    all: BTreeMap<u16, Lane>,
    /// Lanes with messages that can be read now, but for those that rest.
    ready: BTreeSet<(Reader, u16)>,
    /// The same by lane.
    readers: BTreeMap<u16, Reader>,
    /// Lanes whose reader may have changed.
    unsorted: BTreeSet<u16>,
    /// Lanes that may have something to write.
    unwritten: BTreeSet<u16>,
    /// Lanes that may not be followed yet.
    new: BTreeSet<u16>,
    /// Every message up to here was told of.
    upto: Offset,
    /// When the group checks idle lanes again, in milliseconds since 1970.
    look_at_ms: u64,
}

impl Lanes {
    pub fn insert(&mut self, id: u16, lane: Lane) {
        self.all.insert(id, lane);
        self.new.insert(id);
        self.note(id);
    }

    pub fn get(&self, id: u16) -> Option<&Lane> {
        self.all.get(&id)
    }

    /// The lane. The group checks it again after the change.
    pub fn get_mut(&mut self, id: u16) -> Option<&mut Lane> {
        self.note(id);
        self.all.get_mut(&id)
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (u16, &Lane)> {
        self.all.iter().map(|(id, lane)| (*id, lane))
    }

    /// The lanes that meet a condition.
    pub fn ids(&self, is_wanted: impl Fn(&Lane) -> bool) -> Vec<u16> {
        self.iter().filter(|(_, lane)| is_wanted(lane)).map(|(id, _)| id).collect()
    }

    fn note(&mut self, id: u16) {
        self.unsorted.insert(id);
        self.unwritten.insert(id);
    }

    /// A message was appended.
    pub fn append(&mut self, id: u16, offset: Offset) {
        let upto = self.upto;
        if let Some(lane) = self.get_mut(id) {
            lane.catch_up(upto);
            lane.newest = lane.newest.max(offset);
        }
    }

    /// Every message up to `upto` was told of, and those up to `expired` may have expired.
    pub fn close(&mut self, upto: Offset, expired: Offset, refresh_ms: Option<u64>) {
        self.upto = self.upto.max(upto);
        for id in std::mem::take(&mut self.new) {
            let Some(lane) = self.all.get_mut(&id).filter(|lane| !lane.is_followed) else { continue };
            if lane.has_more() || lane.reading.is_some() {
                self.new.insert(id);
                continue;
            }
            if lane.place.is_some() && lane.seen < expired {
                // Nothing is there, but something may have been: the next read tells of the gap.
                lane.newest = upto;
            } else {
                lane.seen = lane.seen.max(upto);
            }
            lane.is_followed = true;
            self.note(id);
        }
        if let Some(refresh_ms) = refresh_ms.filter(|_| upto.ts.ms() >= self.look_at_ms) {
            self.look_at_ms = upto.ts.ms().saturating_add(refresh_ms / LOOKS);
            self.all.values_mut().for_each(|lane| lane.catch_up(upto));
            self.unwritten.extend(self.all.keys());
        }
    }

    /// Lets each lane that has changed say which place is to be written now: one at a time.
    pub fn writes(&mut self, now: Tick, expired: Offset, refresh_ms: Option<u64>) -> Vec<(u16, Writing)> {
        let mut writes = Vec::new();
        for id in std::mem::take(&mut self.unwritten) {
            let Some(lane) = self.all.get_mut(&id).filter(|lane| lane.writing.is_none()) else { continue };
            if now < lane.write_after {
                self.unwritten.insert(id);
                continue;
            }
            lane.write_after = Tick(0);
            lane.writing = lane.next_place(expired, refresh_ms);
            writes.extend(lane.writing.clone().map(|writing| (id, writing)));
            self.unsorted.insert(id);
        }
        writes
    }

    /// The next lane behind `cursor` from which a consumer can get messages: its own ones and free ones
    /// take turns.
    pub fn next(&mut self, now: Tick, consumer: ConsumerId, cursor: u16) -> Option<u16> {
        self.sort();
        if self.ready.is_empty() {
            return None;
        }
        let behind = cursor.checked_add(1).and_then(|next| self.first(now, consumer, next..=u16::MAX));
        behind.or_else(|| self.first(now, consumer, 0..=cursor))
    }

    fn first(&self, now: Tick, consumer: ConsumerId, ids: RangeInclusive<u16>) -> Option<u16> {
        let is_rested = |id: &u16| self.get(*id).is_some_and(|lane| lane.rests_until <= now);
        let first_of = |reader: Reader| {
            let ready = self.ready.range((reader, *ids.start())..=(reader, *ids.end()));
            ready.map(|(_, id)| *id).find(is_rested)
        };
        [Reader::Any, Reader::Holder(consumer)].into_iter().filter_map(first_of).min()
    }

    fn sort(&mut self) {
        for id in std::mem::take(&mut self.unsorted) {
            if let Some(before) = self.readers.remove(&id) {
                self.ready.remove(&(before, id));
            }
            if let Some(reader) = self.get(id).and_then(reader) {
                self.readers.insert(id, reader);
                self.ready.insert((reader, id));
            }
        }
    }

    /// Forgets the rests that are over.
    pub fn end_rests(&mut self, now: Tick) {
        let rests = self.all.values_mut().map(|lane| &mut lane.rests_until);
        rests.filter(|until| **until <= now).for_each(|until| *until = Tick(0));
    }
}

/// Who can get messages of a lane now; none while there is nothing to read.
fn reader(lane: &Lane) -> Option<Reader> {
    let is_ready = lane.place.is_some() && lane.reading.is_none() && lane.has_more();
    let reader = match lane.holder {
        Some(holder) => (!lane.is_to_move && lane.rejected.is_none()).then_some(Reader::Holder(holder)),
        None => lane.is_settled().then_some(Reader::Any),
    };
    reader.filter(|_| is_ready)
}
