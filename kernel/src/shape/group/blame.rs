//! Which message a failure counts for.
//!
//! - A rejection names its message. The consumer can still acknowledge the earlier ones for a moment. Otherwise
//!   they are redelivered, and their tries stay as they are.
//! - A consumer that dies or hangs names nothing. The try counts for the first message that it got and did not
//!   acknowledge. That is a guess: the consumer may work on batches, or on many messages at once.
//! - A guess makes no dead letter (g6). Before the last try, all messages of that consumer are *isolated*: each
//!   is delivered alone, until one of them has used up its tries.
//!
//! For example, a consumer gets `a b c`, dies of `b`, and acknowledges only whole batches. Four tries count for
//! `a`. Then `a` comes alone and is acknowledged. Then `b` comes alone five times, and becomes a dead letter.

use super::lane::Rejected;
use super::retries::Mark;
use super::{ConsumerId, Effect, Group};
use crate::ids::Tick;
use crate::limits::{LOG_MARKS_MAX, LOG_REJECT_GRACE_MS, LOG_REST_MS, LOG_REST_MS_MAX};
use crate::mutated;
use crate::shape::log::Offset;

impl Group {
    /// The holder of a lane returns a message with all later ones; without an offset, the first open one.
    pub(super) fn reject(&mut self, now: Tick, id: u16, offset: Option<Offset>, effects: &mut Vec<Effect>) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let first = lane.open().next().map(|held| held.given.offset);
        let named = if mutated!(RejectBlamesFirst) { first } else { offset.or(first) };
        // A message that is acknowledged or returned already has no try left to lose.
        let named = named.filter(|named| lane.open().any(|held| held.given.offset == *named));
        if let Some(offset) = named {
            lane.rejected = Some(Rejected { offset, grace_until: now.plus_ms(LOG_REJECT_GRACE_MS) });
        }
        if lane.rejected.is_none() || lane.open().next().is_none() {
            self.give_up(id, effects);
        }
        if let Some(offset) = named {
            self.blame(now, id, offset);
        }
    }

    /// Counts a try for a message that has certainly failed. Its lane rests, each time twice as long.
    pub(super) fn blame(&mut self, now: Tick, id: u16, offset: Offset) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let before = lane.retries.tries(offset);
        let is_first = lane.given.front().is_some_and(|held| held.given.offset == offset);
        if before == 0 && !is_first && lane.retries.marks.len() >= LOG_MARKS_MAX {
            // Its tries count when it is the first message.
            lane.retries.isolated_upto = lane.retries.isolated_upto.max(offset);
        } else if before >= lane.tries_max() - 1 {
            lane.retries.marks.insert(offset, Mark::Dead);
        } else {
            lane.retries.marks.insert(offset, Mark::Tried(before + 1));
            let rest_ms = LOG_REST_MS.saturating_mul(2_u64.saturating_pow(before.into()));
            lane.rests_until = now.plus_ms(rest_ms.min(LOG_REST_MS_MAX));
        }
    }

    /// The lane and the offset of the message that a consumer is probably working on.
    pub(super) fn busy_message(&self, consumer: ConsumerId) -> Option<(u16, Offset)> {
        let held = self.lanes.iter().filter(|(_, lane)| lane.holder == Some(consumer));
        let held = held.filter(|(_, lane)| lane.rejected.is_none());
        let first = held.filter_map(|(id, lane)| Some((id, lane.open().next()?)));
        first.min_by_key(|(_, held)| held.number).map(|(id, held)| (id, held.given.offset))
    }

    /// Counts a try for a consumer that has died or hangs.
    pub(super) fn suspect(&mut self, now: Tick, id: ConsumerId) {
        let (Some((busy, offset)), Some(consumer)) = (self.busy_message(id), self.consumers.get(&id)) else {
            return;
        };
        // One that rests may still hang at a message that was taken from it.
        let has_one = consumer.open() == 1 && consumer.rests_until <= now;
        let is_certain = consumer.is_isolated || has_one || mutated!(DeathBlamesFirst);
        let Some(lane) = self.lanes.get_mut(busy) else { return };
        let (tries, last) = (lane.retries.tries(offset).saturating_add(1), lane.tries_max() - 1);
        if tries > last && is_certain {
            lane.retries.marks.insert(offset, Mark::Dead);
            return self.end_isolation();
        }
        if last > 0 {
            lane.retries.marks.insert(offset, Mark::Tried(tries.min(last)));
        }
        if tries >= last {
            self.isolate(id);
        }
    }

    fn isolate(&mut self, consumer: ConsumerId) {
        for id in self.lanes.ids(|lane| lane.holder == Some(consumer)) {
            if let Some(lane) = self.lanes.get_mut(id) {
                let last = lane.open().last().map_or(Offset::FIRST, |held| held.given.offset);
                lane.retries.isolated_upto = lane.retries.isolated_upto.max(last);
            }
        }
    }

    /// The message that kills consumers is found: the others come in batches again.
    fn end_isolation(&mut self) {
        for id in self.lanes.ids(|lane| lane.retries.isolated_upto > Offset::FIRST) {
            if let Some(lane) = self.lanes.get_mut(id) {
                lane.retries.isolated_upto = Offset::FIRST;
            }
        }
    }
}
