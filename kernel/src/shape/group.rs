//! One consumer group of a topic: which consumer has which lane, and how far each lane is acknowledged.
//!
//! ```text
//!  lane: idle ──message beyond its place──▶ waiting ──a consumer has space──▶ held ──all acknowledged──▶ idle
//!                                              ▲──── the consumer goes, rejects, or is too slow ────┘
//! ```
//!
//! - The leader of a tablet alone gives out the lanes that end there, lane by lane. There is no coordinator,
//!   and no consumer waits for the others.
//! - The *place* of a group in a lane is a row of that lane. Everything up to its offset is acknowledged. The
//!   results of an acknowledgement are written with it, in one batch.
//! - A lane moves to another consumer when everything that its holder was given is acknowledged, or given up.
//! - Messages that a consumer leaves unacknowledged are redelivered, in their order. A message that has used
//!   up its tries becomes a dead letter, so that it never blocks its lane.
//! - Messages expire. If some may have expired that the group has not seen, its next consumer of the lane
//!   is told of the gap.
//!
//! Knows no messages, only their offsets: the shell reads and writes. Each read and each write that was asked
//! for comes back as an input, and a lane has one of each under way at most.
//!
//! `lane.rs` has what the group knows of one lane, `lanes.rs` sorts all of them. `blame.rs` decides which message
//! a failure counts for, and `retries.rs` holds these counts.

mod blame;
mod lane;
mod lanes;
mod retries;

pub use retries::{Mark, Retries};

use super::log::Offset;
use crate::ids::Tick;
use crate::limits::{CONSUMER_SILENT_MS, LOG_COMMIT_RETRY_MS, LOG_UNACKED_BYTES_MAX, LOG_UNACKED_MAX};
use crate::mutated;
use lane::{Held, Lane, Waiting, Writing};
use lanes::Lanes;
use std::collections::{BTreeMap, BTreeSet};

/// A consumer of the group; the shell gives each a number of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConsumerId(pub u64);

/// An acknowledgement that waits for its answer; the shell gives each a number of its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct AckId(pub u64);

/// Names one stay of a lane with one consumer. An acknowledgement from an earlier stay says nothing of what
/// the consumer was given since.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Turn(pub u64);

/// Where a group is in a lane, as its row says.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Place {
    /// Everything up to here is acknowledged.
    pub offset: Offset,
    /// How often the first message behind it was given in vain.
    pub tries: u8,
}

/// A message that a consumer has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Given {
    /// Its offset.
    pub offset: Offset,
    /// Its bytes.
    pub bytes: u64,
}

/// An event for the core.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// A lane that ends in the tablet.
    Lane {
        /// Which.
        lane: u16,
        /// The place of the group; none if it has no row there.
        place: Option<Place>,
        /// The first message behind the place; none if there is none.
        oldest: Option<Offset>,
        /// The newest message that may be there.
        newest: Offset,
    },
    /// The stored failures of a lane. It follows `Lane`.
    Retries {
        /// Which.
        lane: u16,
        /// As the last write left them.
        retries: Retries,
    },
    /// The group has a number of tries of its own in a lane.
    TriesMax {
        /// Which.
        lane: u16,
        /// A message that fails so often becomes a dead letter.
        tries_max: u8,
    },
    /// Messages of a lane can be read up to here.
    Appended {
        /// Which.
        lane: u16,
        /// The newest of them.
        offset: Offset,
    },
    /// Every message up to `upto` can be read and was told of. Those up to `expired` may have expired.
    Closed {
        /// As far as anything can be read.
        upto: Offset,
        /// As far as something may be gone.
        expired: Offset,
    },
    /// A consumer comes.
    Join {
        /// Who.
        consumer: ConsumerId,
        /// How long it may hold a lane without an acknowledgement, in milliseconds.
        patience_ms: u64,
        /// Messages that it may have without acknowledging them, one at least.
        messages_max: usize,
    },
    /// A consumer goes.
    Leave {
        /// Who.
        consumer: ConsumerId,
        /// Whether it said so: then nothing was tried in vain.
        is_clean: bool,
    },
    /// A consumer lives.
    Heard(ConsumerId),
    /// A consumer has dealt with everything in a lane up to an offset.
    Ack {
        /// Who.
        consumer: ConsumerId,
        /// Names the acknowledgement.
        ack: AckId,
        /// The lane.
        lane: u16,
        /// The stay in which it got the messages.
        turn: Turn,
        /// Up to here.
        offset: Offset,
        /// Bytes of its results.
        bytes: u64,
    },
    /// A consumer could not deal with a message. It returns the later ones of the lane, too.
    Reject {
        /// Who.
        consumer: ConsumerId,
        /// The lane.
        lane: u16,
        /// The stay in which it got the message.
        turn: Turn,
        /// The message; none for the first one that it has not acknowledged.
        offset: Option<Offset>,
    },
    /// What a read gave.
    Read {
        /// The lane.
        lane: u16,
        /// The number of the read.
        number: u64,
        /// The messages, in their order.
        messages: Vec<Given>,
        /// There is no other message up to here.
        upto: Offset,
        /// At the time of the read, messages up to here may have expired.
        expired: Offset,
    },
    /// The place of a lane is written, with everything that belongs to it.
    Committed {
        /// The lane.
        lane: u16,
    },
    /// It was not written, and will not be.
    Refused {
        /// The lane.
        lane: u16,
        /// Whether another try would be refused, too.
        is_final: bool,
    },
    /// Time passes.
    Tick,
}

impl Input {
    /// A lane that can be read up to `upto`. Its messages up to `gone` may have expired or been deleted.
    #[must_use]
    pub fn lane(
        lane: u16,
        place: Option<Place>,
        oldest: Option<Offset>,
        (upto, gone): (Offset, Offset),
    ) -> Self {
        // A group that may have missed messages hears of the gap by a read, also if none is left. A new group
        // has missed nothing.
        let may_have_missed = place.is_some_and(|place| place.offset < gone);
        let has_more = oldest.is_some() || may_have_missed;
        let newest = if has_more { upto } else { place.unwrap_or_default().offset };
        Self::Lane { lane, place, oldest, newest }
    }
}

/// How an acknowledgement ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AckAnswer {
    /// It stands, with its results.
    Done,
    /// The consumer does not hold the lane any more; nothing was written.
    Taken,
    /// The consumer was not given that message; nothing was written.
    Unknown,
    /// Its results cannot be written. The consumer does not hold the lane any more.
    Refused,
}

/// An order to the shell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Read messages of a lane, then say `Read`.
    Read {
        /// The lane.
        lane: u16,
        /// Names the read.
        number: u64,
        /// Those behind this one.
        after: Offset,
        /// Not more than so many.
        messages_max: usize,
        /// Nor more bytes, but one message at least.
        bytes_max: u64,
    },
    /// Give a consumer the messages of a read.
    Give {
        /// Who gets them.
        consumer: ConsumerId,
        /// The lane.
        lane: u16,
        /// Names the stay.
        turn: Turn,
        /// The number of the read.
        number: u64,
        /// Those that have failed before, in order. The consumer does not get the dead letters.
        marks: Vec<(Offset, Mark)>,
        /// The number of tries of the group.
        tries_max: u8,
    },
    /// Tell a consumer that messages behind `from` and up to `to` may have expired unseen.
    Gap {
        /// Who is told.
        consumer: ConsumerId,
        /// The lane.
        lane: u16,
        /// The last offset that the group has seen.
        from: Offset,
        /// What follows is complete.
        to: Offset,
    },
    /// Tell a consumer that it does not hold a lane any more.
    Take {
        /// Who.
        consumer: ConsumerId,
        /// The lane.
        lane: u16,
        /// The stay that is over.
        turn: Turn,
    },
    /// Write the place of a lane and all that goes with it in one batch, then say `Committed` or `Refused`.
    Commit {
        /// The lane.
        lane: u16,
        /// The place.
        place: Place,
        /// Acknowledgements whose results go with it.
        acks: Vec<AckId>,
        /// Messages that become dead letters.
        dead: Vec<Offset>,
        /// The failures behind the place; none if the lane has no row for them, and needs none.
        retries: Option<Retries>,
    },
    /// Tell a consumer how its acknowledgement ended.
    Answer {
        /// Names the acknowledgement.
        ack: AckId,
        /// How.
        answer: AckAnswer,
    },
    /// End the stream of a consumer that says nothing.
    End(ConsumerId),
}

#[derive(Clone, Copy, Debug, Default)]
struct Consumer {
    patience_ms: u64,
    messages_max: usize,
    heard_at: Tick,
    /// What it was given, until its place is written.
    messages: usize,
    bytes: u64,
    /// How many of these messages it has acknowledged.
    acked: usize,
    lanes: usize,
    /// One of them is to move to another consumer.
    gives_lane: bool,
    is_reading: bool,
    /// Its last read was that of an isolated message.
    is_isolated: bool,
    /// It held a lane for too long, and seems to hang: until then others get lanes in its place.
    rests_until: Tick,
}

/// The core of a group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    lanes: Lanes,
    consumers: BTreeMap<ConsumerId, Consumer>,
    expired: Offset,
    /// How old a stored place may become while its lane is idle, in milliseconds.
    refresh_ms: Option<u64>,
    reads: u64,
    turns: u64,
    /// The lane that was read last: the next one has its turn.
    cursor: u16,
}

impl Consumer {
    /// How many messages it can get. Those that it has acknowledged do not count while their places are written,
    /// as long as they are fewer than it may have. So one that takes one message at a time gets the next one
    /// after the answer.
    fn room(&self) -> usize {
        (self.messages_max + self.acked.min(self.messages_max - 1)).saturating_sub(self.messages)
    }

    fn has_room(&self) -> bool {
        let is_busy = self.is_reading || (self.is_isolated && self.messages > 0);
        !is_busy && self.room() > 0 && self.bytes < LOG_UNACKED_BYTES_MAX
    }

    /// How many messages it has not acknowledged.
    fn open(&self) -> usize {
        self.messages - self.acked
    }

    /// Whether it would soon wait for places, at the speed at which it acknowledges.
    fn needs_places(&self) -> bool {
        4 * self.acked >= self.messages_max || 2 * self.bytes >= LOG_UNACKED_BYTES_MAX
    }
}

impl Group {
    /// A group without lanes and consumers, in a table that keeps messages for `keep_ms`.
    #[must_use]
    pub fn new(keep_ms: Option<u64>) -> Self {
        Self { refresh_ms: keep_ms.map(|keep_ms| keep_ms / 4), ..Self::default() }
    }

    /// Whether it has consumers.
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.consumers.is_empty()
    }

    /// Whether a consumer soon gets no more messages, unless places are written.
    #[must_use]
    pub fn needs_places(&self) -> bool {
        self.consumers.values().any(Consumer::needs_places)
    }

    /// Takes an input and tells what to do.
    pub fn step(&mut self, now: Tick, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Lane { lane, place, oldest, newest } => {
                // A new group has missed nothing.
                let start = oldest.unwrap_or_default().prev();
                let seen = place.map_or(start, |place| place.offset);
                self.lanes.insert(lane, Lane { place, seen, newest, ..Lane::default() });
            }
            Input::Retries { lane, retries } => {
                if let Some(lane) = self.lanes.get_mut(lane) {
                    (lane.stored_retries, lane.retries) = (retries.clone(), retries);
                }
            }
            Input::TriesMax { lane, tries_max } => {
                if let Some(lane) = self.lanes.get_mut(lane) {
                    lane.tries_max = Some(tries_max);
                }
            }
            Input::Appended { lane, offset } => self.lanes.append(lane, offset),
            Input::Closed { upto, expired } => {
                self.expired = self.expired.max(expired);
                self.lanes.close(upto, expired, self.refresh_ms);
            }
            Input::Join { consumer, patience_ms, messages_max } => {
                let messages_max = messages_max.clamp(1, LOG_UNACKED_MAX);
                let new = Consumer { patience_ms, messages_max, heard_at: now, ..Consumer::default() };
                self.consumers.insert(consumer, new);
            }
            Input::Leave { consumer, is_clean } => {
                if !is_clean {
                    self.suspect(now, consumer);
                }
                self.leave(consumer, effects);
            }
            Input::Heard(consumer) => self.heard(now, consumer),
            Input::Ack { consumer, ack, lane, turn, offset, bytes } => {
                self.works(now, consumer);
                self.ack(consumer, (lane, turn), Waiting { ack, offset, bytes }, effects);
            }
            Input::Reject { consumer, lane, turn, offset } => {
                self.works(now, consumer);
                if self.holds(consumer, (lane, turn)) {
                    self.reject(now, lane, offset, effects);
                }
            }
            Input::Read { lane, number, messages, upto, expired } => {
                self.read(now, (lane, number), &messages, (upto, expired), effects);
            }
            Input::Committed { lane } => self.committed(now, lane, effects),
            Input::Refused { lane, is_final } => self.refused(now, lane, is_final, effects),
            Input::Tick => self.tick(now, effects),
        }
        self.write(now, effects);
        self.share(now, effects);
    }

    /// When `Tick` has something to do.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let silent = self.consumers.values().map(|consumer| consumer.heard_at.plus_ms(CONSUMER_SILENT_MS));
        let lanes = || self.lanes.iter().map(|(_, lane)| lane);
        let slow = lanes().filter_map(|lane| self.is_slow_at(lane));
        let unwritten = lanes().filter(|lane| lane.write_after > Tick(0) && lane.writing.is_none());
        let resting = lanes().map(|lane| lane.rests_until);
        let resting = resting.chain(self.consumers.values().map(|consumer| consumer.rests_until));
        let resting = resting.filter(|until| *until > Tick(0));
        silent.chain(slow).chain(unwritten.map(|lane| lane.write_after)).chain(resting).min()
    }

    /// When the holder of a lane has taken too long.
    fn is_slow_at(&self, lane: &Lane) -> Option<Tick> {
        let holder = lane.holder.and_then(|holder| self.consumers.get(&holder))?;
        let grace = lane.rejected.map(|rejected| rejected.grace_until);
        grace.or_else(|| (!lane.given.is_empty()).then(|| lane.moved_at.plus_ms(holder.patience_ms)))
    }

    fn heard(&mut self, now: Tick, consumer: ConsumerId) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            consumer.heard_at = now;
        }
    }

    /// A consumer that is done with a message does not hang, even if it is late.
    fn works(&mut self, now: Tick, consumer: ConsumerId) {
        if let Some(consumer) = self.consumers.get_mut(&consumer) {
            (consumer.heard_at, consumer.rests_until) = (now, Tick(0));
        }
    }

    fn holds(&self, consumer: ConsumerId, (lane, turn): (u16, Turn)) -> bool {
        let is_holder =
            |lane: &Lane| (lane.holder == Some(consumer) && lane.turn == turn) || mutated!(LaneGivenTwice);
        self.lanes.get(lane).is_some_and(is_holder)
    }

    fn leave(&mut self, consumer: ConsumerId, effects: &mut Vec<Effect>) {
        let held = self.lanes.ids(|lane| lane.holder == Some(consumer));
        held.into_iter().for_each(|lane| self.give_up(lane, effects));
        self.consumers.remove(&consumer);
    }

    /// Takes a lane back from its holder. Its acknowledgements count, also those that are not written yet.
    /// The other messages are to be redelivered.
    fn give_up(&mut self, id: u16, effects: &mut Vec<Effect>) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let Some(holder) = lane.holder.take() else { return };
        lane.rejected = None;
        let was_to_move = std::mem::take(&mut lane.is_to_move);
        let was_reading = lane.reading.take().is_some();
        let acked = std::mem::take(&mut lane.acked);
        effects.push(Effect::Take { consumer: holder, lane: id, turn: lane.turn });
        let (messages, bytes) = total(lane.given.iter().map(|held| &held.given));
        if let Some(consumer) = self.consumers.get_mut(&holder) {
            consumer.lanes -= 1;
            consumer.gives_lane &= !was_to_move;
            consumer.messages -= messages;
            consumer.bytes -= bytes;
            consumer.acked -= acked;
            consumer.is_reading &= !was_reading;
        }
    }

    fn ack(
        &mut self,
        consumer: ConsumerId,
        (id, turn): (u16, Turn),
        waiting: Waiting,
        effects: &mut Vec<Effect>,
    ) {
        let is_returned = self.lanes.get(id).is_some_and(|lane| lane.is_returned(waiting.offset));
        if !self.holds(consumer, (id, turn)) || is_returned {
            if mutated!(ResultWithoutOffset)
                && let Some(place) = self.lanes.get(id).and_then(|lane| lane.place)
            {
                let (acks, dead) = (vec![waiting.ack], Vec::new());
                effects.push(Effect::Commit { lane: id, place, acks, dead, retries: None });
            }
            effects.push(answer(waiting.ack, AckAnswer::Taken));
            return;
        }
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let is_acked = lane.place.is_some_and(|place| waiting.offset <= place.offset);
        if let Ok(at) = lane.given.binary_search_by_key(&waiting.offset, |held| held.given.offset) {
            lane.acks.push_back(waiting);
            if let Some(holder) = lane.holder.and_then(|holder| self.consumers.get_mut(&holder)) {
                let acked = lane.acked.max(at + 1);
                holder.acked += acked - lane.acked;
                lane.acked = acked;
            }
            if lane.rejected.is_some() && lane.open().next().is_none() {
                self.give_up(id, effects);
            }
        } else if is_acked && waiting.bytes == 0 {
            effects.push(answer(waiting.ack, AckAnswer::Done));
        } else {
            effects.push(answer(waiting.ack, AckAnswer::Unknown));
        }
    }

    fn read(
        &mut self,
        now: Tick,
        (id, number): (u16, u64),
        messages: &[Given],
        (upto, expired): (Offset, Offset),
        effects: &mut Vec<Effect>,
    ) {
        let Some(lane) = self.lanes.get_mut(id).filter(|lane| lane.reading == Some(number)) else { return };
        lane.reading = None;
        let Some(holder) = lane.holder else { return };
        let Some(consumer) = self.consumers.get_mut(&holder) else { return };
        consumer.is_reading = false;
        if lane.rejected.is_some() {
            return;
        }
        if lane.seen < expired && !mutated!(GapUntold) {
            effects.push(Effect::Gap { consumer: holder, lane: id, from: lane.seen, to: expired });
        }
        lane.seen = lane.seen.max(upto);
        lane.is_followed = true;
        let marks = lane.marks_of(messages);
        let live = || messages.iter().filter(|given| !lane.retries.is_dead(given.offset));
        let (count, bytes) = total(live());
        if count > 0 {
            consumer.messages += count;
            consumer.bytes += bytes;
            if lane.given.is_empty() {
                lane.moved_at = now;
            }
            lane.given.extend(live().map(|given| Held { given: *given, number }));
            let (turn, tries_max) = (lane.turn, lane.tries_max());
            effects.push(Effect::Give { consumer: holder, lane: id, turn, number, marks, tries_max });
        }
        self.release_if_done(id);
    }

    fn committed(&mut self, now: Tick, id: u16, effects: &mut Vec<Effect>) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let Some(Writing { place, acks, retries, .. }) = lane.writing.take() else { return };
        lane.place = Some(place);
        lane.stored_retries = retries.unwrap_or_default();
        lane.retries.pass(place.offset);
        lane.seen = lane.seen.max(place.offset);
        lane.moved_at = now;
        let done = lane.given.partition_point(|held| held.given.offset <= place.offset);
        let (messages, bytes) = total(lane.given.iter().take(done).map(|held| &held.given));
        lane.given.drain(..done);
        let acked = lane.acked.min(done);
        lane.acked -= acked;
        if let Some(consumer) = lane.holder.and_then(|holder| self.consumers.get_mut(&holder)) {
            consumer.messages -= messages;
            consumer.bytes -= bytes;
            consumer.acked -= acked;
        }
        effects.extend(acks.iter().map(|waiting| answer(waiting.ack, AckAnswer::Done)));
        self.release_if_done(id);
    }

    fn refused(&mut self, now: Tick, id: u16, is_final: bool, effects: &mut Vec<Effect>) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let Some(Writing { acks, .. }) = lane.writing.take() else { return };
        lane.write_after = now.plus_ms(LOG_COMMIT_RETRY_MS);
        if is_final && !acks.is_empty() {
            let refused = acks.iter().map(|waiting| waiting.offset);
            lane.careful_upto = refused.fold(lane.careful_upto, Offset::max);
            effects.extend(acks.iter().map(|waiting| answer(waiting.ack, AckAnswer::Refused)));
            // Those that follow would acknowledge the same messages.
            effects.extend(lane.acks.drain(..).map(|waiting| answer(waiting.ack, AckAnswer::Taken)));
            self.give_up(id, effects);
            // Of several it is not known whose results are wrong: next time each is written alone.
            let place = self.lanes.get(id).and_then(|lane| lane.place).unwrap_or_default();
            if let [only] = acks[..]
                && only.offset > place.offset
            {
                self.blame(now, id, only.offset);
            }
        } else {
            acks.into_iter().rev().for_each(|waiting| lane.acks.push_front(waiting));
        }
    }

    /// A lane of which everything is acknowledged has no holder, unless more is there for the same one.
    fn release_if_done(&mut self, id: u16) {
        let Some(lane) = self.lanes.get_mut(id) else { return };
        let is_done = lane.is_settled() && (!lane.has_more() || lane.is_to_move || lane.is_isolated());
        if !is_done {
            return;
        }
        let was_to_move = std::mem::take(&mut lane.is_to_move);
        if let Some(consumer) = lane.holder.take().and_then(|holder| self.consumers.get_mut(&holder)) {
            consumer.lanes -= 1;
            consumer.gives_lane &= !was_to_move;
        }
    }

    fn tick(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        self.lanes.end_rests(now);
        let rests = self.consumers.values_mut().map(|consumer| &mut consumer.rests_until);
        rests.filter(|until| **until <= now).for_each(|until| *until = Tick(0));
        let is_silent = |consumer: &Consumer| now.ms_since(consumer.heard_at) >= CONSUMER_SILENT_MS;
        let silent: Vec<ConsumerId> =
            self.consumers.iter().filter(|(_, consumer)| is_silent(consumer)).map(|(id, _)| *id).collect();
        for consumer in silent {
            self.suspect(now, consumer);
            self.leave(consumer, effects);
            effects.push(Effect::End(consumer));
        }
        let slow = self.lanes.ids(|lane| self.is_slow_at(lane).is_some_and(|at| at <= now));
        let hangs = |id: &u16| self.lanes.get(*id).filter(|lane| lane.rejected.is_none())?.holder;
        let hanging: BTreeSet<ConsumerId> = slow.iter().filter_map(hangs).collect();
        for id in hanging {
            if self.busy_message(id).is_some_and(|(busy, _)| slow.contains(&busy)) {
                self.suspect(now, id);
            }
            if let Some(consumer) = self.consumers.get_mut(&id) {
                consumer.rests_until = now.plus_ms(consumer.patience_ms);
            }
        }
        slow.into_iter().for_each(|id| self.give_up(id, effects));
    }

    /// Writes the places that have changed, one write for each lane at a time.
    fn write(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        for (lane, writing) in self.lanes.writes(now, self.expired, self.refresh_ms) {
            let Writing { place, acks, dead, retries } = writing;
            let acks = acks.iter().map(|waiting| waiting.ack).collect();
            effects.push(Effect::Commit { lane, place, acks, dead, retries });
        }
    }

    /// Gives lanes that have messages to consumers that have space, least busy consumers first. One that seems
    /// to hang gets a lane only if all seem so.
    fn share(&mut self, now: Tick, effects: &mut Vec<Effect>) {
        let rests = |consumer: &Consumer| consumer.rests_until > now;
        let do_all_rest = self.consumers.values().all(rests);
        let mut free: Vec<(usize, ConsumerId)> = self
            .consumers
            .iter()
            .filter(|(_, consumer)| consumer.has_room() && (do_all_rest || !rests(consumer)))
            .map(|(id, consumer)| (consumer.lanes, *id))
            .collect();
        free.sort_unstable();
        let mut can_ask = true;
        for (_, consumer) in free {
            let mut lane = self.lanes.next(now, consumer, self.cursor);
            if lane.is_none() && can_ask {
                // Later ones have as many lanes at least: after one that asked in vain, they would, too.
                can_ask = self.ask_for_a_lane(consumer);
                lane = self.lanes.next(now, consumer, self.cursor);
            }
            if let Some(lane) = lane {
                self.begin_read(consumer, lane, effects);
            }
        }
    }

    fn begin_read(&mut self, id: ConsumerId, lane_id: u16, effects: &mut Vec<Effect>) {
        let (Some(lane), Some(consumer)) = (self.lanes.get_mut(lane_id), self.consumers.get_mut(&id)) else {
            return;
        };
        if lane.is_isolated() && consumer.open() > 0 {
            // The cursor stays. So consumers get nothing behind this lane, until one has no message left.
            return;
        }
        consumer.is_isolated = lane.is_isolated();
        if lane.holder != Some(id) {
            self.turns += 1;
            (lane.holder, lane.turn) = (Some(id), Turn(self.turns));
            consumer.lanes += 1;
        }
        self.reads += 1;
        self.cursor = lane_id;
        lane.reading = Some(self.reads);
        consumer.is_reading = true;
        effects.push(Effect::Read {
            lane: lane_id,
            number: self.reads,
            after: lane.seen,
            messages_max: if consumer.is_isolated { 1 } else { consumer.room() },
            bytes_max: LOG_UNACKED_BYTES_MAX - consumer.bytes,
        });
    }

    /// A consumer with nothing to do gets a lane of one that has two more than it, when that one is done with
    /// it. Whether it is free at once.
    fn ask_for_a_lane(&mut self, consumer: ConsumerId) -> bool {
        let own = self.consumers.get(&consumer).map_or(0, |consumer| consumer.lanes);
        let busiest = self.consumers.iter_mut().max_by_key(|(_, consumer)| consumer.lanes);
        let Some((holder, busiest)) = busiest.filter(|(_, busy)| busy.lanes >= own + 2 && !busy.gives_lane)
        else {
            return false;
        };
        let Some((id, _)) = self.lanes.iter().rfind(|(_, lane)| lane.holder == Some(*holder)) else {
            return false;
        };
        busiest.gives_lane = true;
        if let Some(lane) = self.lanes.get_mut(id) {
            lane.is_to_move = true;
        }
        self.release_if_done(id);
        self.lanes.get(id).is_some_and(|lane| lane.holder.is_none())
    }
}

fn answer(ack: AckId, answer: AckAnswer) -> Effect {
    Effect::Answer { ack, answer }
}

fn total<'a>(messages: impl Iterator<Item = &'a Given>) -> (usize, u64) {
    messages.fold((0, 0), |(count, bytes), given| (count + 1, bytes + given.bytes))
}
