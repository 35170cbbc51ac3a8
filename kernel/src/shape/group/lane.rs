//! One lane of a consumer group: the messages that its holder has, and the next write.

use super::retries::{Mark, Retries};
use super::{AckId, ConsumerId, Given, Place, Turn};
use crate::ids::Tick;
use crate::limits::{LOG_RESULTS_BYTES_MAX, LOG_TRIES_MAX};
use crate::mutated;
use crate::shape::log::Offset;
use std::collections::VecDeque;

/// An acknowledgement that is not written yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub ack: AckId,
    pub offset: Offset,
    /// Bytes of its results.
    pub bytes: u64,
}

/// A place to write, and what goes with it.
#[derive(Clone, Debug)]
pub(super) struct Writing {
    pub place: Place,
    pub acks: Vec<Waiting>,
    /// New dead letters.
    pub dead: Vec<Offset>,
    /// None if the lane has no row for them, and needs none.
    pub retries: Option<Retries>,
}

/// A message that the holder of a lane has rejected before it acknowledged the earlier ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rejected {
    pub offset: Offset,
    /// The holder can acknowledge the earlier ones until then.
    pub grace_until: Tick,
}

/// A message that the holder of a lane has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub given: Given,
    /// The read that brought it. A consumer deals with messages in this order.
    pub number: u64,
}

/// What the group knows of a lane.
#[derive(Clone, Debug, Default)]
pub(super) struct Lane {
    /// As it is stored; none while the group is new here.
    pub place: Option<Place>,
    /// No message up to here is left to be given.
    pub seen: Offset,
    pub newest: Offset,
    /// No message behind `seen` can expire unnoticed: the core has followed the lane since then.
    pub is_followed: bool,
    pub holder: Option<ConsumerId>,
    pub turn: Turn,
    /// What the holder has, or had when it failed.
    pub given: VecDeque<Held>,
    /// So many of them, from the first one on, the holder has acknowledged.
    pub acked: usize,
    pub rejected: Option<Rejected>,
    /// The messages behind the place that have failed ...
    pub retries: Retries,
    /// ... and the same as it is stored.
    pub stored_retries: Retries,
    /// None for the default.
    pub tries_max: Option<u8>,
    /// Those of the holder, or of the last one: they are written before another consumer gets the lane.
    pub acks: VecDeque<Waiting>,
    pub writing: Option<Writing>,
    /// Results up to here were refused: before the place is there, each acknowledgement is written alone, so
    /// that it fails alone.
    pub careful_upto: Offset,
    /// The read under way.
    pub reading: Option<u64>,
    /// The holder is to get no more of it: another consumer has less to do.
    pub is_to_move: bool,
    /// When something was last acknowledged, or given after everything was.
    pub moved_at: Tick,
    /// No write before this.
    pub write_after: Tick,
    /// No delivery before this.
    pub rests_until: Tick,
}

impl Lane {
    pub fn has_more(&self) -> bool {
        self.newest > self.seen
    }

    /// A lane that was followed up to here, and of which nothing is left to be given, has missed nothing.
    pub fn catch_up(&mut self, upto: Offset) {
        if self.is_followed && !self.has_more() && self.reading.is_none() {
            self.seen = self.seen.max(upto);
        }
    }

    /// How often a message may fail, at least once.
    pub fn tries_max(&self) -> u8 {
        self.tries_max.unwrap_or(LOG_TRIES_MAX).max(1)
    }

    /// The messages that the holder has neither acknowledged nor returned.
    pub fn open(&self) -> impl Iterator<Item = &Held> {
        self.given.iter().skip(self.acked).take_while(|held| !self.is_returned(held.given.offset))
    }

    /// Whether the holder has rejected this message, or an earlier one.
    pub fn is_returned(&self, offset: Offset) -> bool {
        self.rejected.is_some_and(|rejected| rejected.offset <= offset)
    }

    /// Whether the next message is delivered alone.
    pub fn is_isolated(&self) -> bool {
        self.seen < self.retries.isolated_upto
    }

    /// The marks of the messages that were just read.
    pub fn marks_of(&mut self, messages: &[Given]) -> Vec<(Offset, Mark)> {
        let (Some(first), Some(last)) = (messages.first(), messages.last()) else { return Vec::new() };
        // Release 0.2.0 counts tries in the place only.
        let tries = self.place.unwrap_or_default().tries;
        if tries > 0 && self.given.is_empty() && self.retries.is_empty() {
            self.retries.marks.insert(first.offset, Mark::Tried(tries));
            self.stored_retries = self.retries.clone();
        }
        let marks = self.retries.marks.range(first.offset..=last.offset);
        marks.map(|(offset, mark)| (*offset, *mark)).collect()
    }

    pub fn is_settled(&self) -> bool {
        let is_written = self.acks.is_empty() && self.writing.is_none();
        self.given.is_empty() && is_written && self.reading.is_none()
    }

    /// The next place to write, if there is one.
    pub fn next_place(&mut self, expired: Offset, refresh_ms: Option<u64>) -> Option<Writing> {
        let Some(stored) = self.place else {
            // From here on it is known what the group has not seen.
            let start = Place { offset: self.seen.max(expired), tries: 0 };
            return self.has_more().then(|| self.write_of(start, Vec::new()));
        };
        if !self.acks.is_empty() {
            let (offset, acks) = self.after_acks(stored.offset);
            return Some(self.write_of(self.place_at(offset), acks));
        }
        let mut place = stored;
        if let Some(first) = self.given.front().filter(|_| self.holder.is_none()) {
            // What the last holder left unacknowledged is redelivered, or given up.
            let first = first.given.offset;
            self.seen = if self.retries.is_dead(first) { first } else { stored.offset };
            place = self.place_at(stored.offset);
            self.given.clear();
        }
        // The place passes dead letters when everything before them is acknowledged.
        let passed = self.retries.dead().rfind(|dead| *dead <= self.seen && self.given.is_empty());
        let is_old = |refresh_ms: u64| self.seen.ts.ms() >= place.offset.ts.ms().saturating_add(refresh_ms);
        let is_idle = self.holder.is_none() && !self.has_more() && self.is_settled();
        let refreshed = (is_idle && refresh_ms.is_some_and(is_old)).then_some(self.seen);
        let place = refreshed.or(passed).map_or(place, |offset| Place { offset, tries: 0 });
        (place != stored || self.retries != self.stored_retries).then(|| self.write_of(place, Vec::new()))
    }

    /// A place with the tries of the message behind it.
    fn place_at(&self, offset: Offset) -> Place {
        let next = self.given.partition_point(|held| held.given.offset <= offset);
        Place { offset, tries: self.given.get(next).map_or(0, |held| self.retries.tries(held.given.offset)) }
    }

    /// A write of the place, with the failures that are not stored yet.
    fn write_of(&self, place: Place, acks: Vec<Waiting>) -> Writing {
        let dead = self.retries.dead().filter(|dead| !self.stored_retries.is_dead(*dead)).collect();
        let mut retries = self.retries.clone();
        retries.pass(place.offset);
        let has_row = !retries.is_empty() || !self.stored_retries.is_empty();
        Writing { place, acks, dead, retries: has_row.then_some(retries) }
    }

    /// As many acknowledgements as fit into one batch. One may come after that of a later message: then the
    /// place stays, and only its results are written.
    fn after_acks(&mut self, place: Offset) -> (Offset, Vec<Waiting>) {
        let (mut acks, mut bytes, mut offset) = (Vec::new(), 0, place);
        while let Some(waiting) = self.acks.front().copied() {
            bytes += waiting.bytes;
            if !acks.is_empty() && (place < self.careful_upto || bytes > LOG_RESULTS_BYTES_MAX) {
                break;
            }
            self.acks.pop_front();
            acks.push(waiting);
            offset = offset.max(waiting.offset);
        }
        if mutated!(OffsetBeforeAck) {
            offset = self.seen;
        }
        (offset, acks)
    }
}
