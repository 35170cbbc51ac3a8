//! Decides when the subscribers of a server may have missed a message.
//!
//! Sequence numbers show neither the loss of the last message, nor a loss before the room's leader. So a server with
//! subscribers polls their *sources*: the leaders of rooms, and those of tables that publish to rooms.
//!
//! - A source answers a query after its last message, or its rooms are reported. So a crash is a gap, and a handover,
//!   split or merge is none.
//! - A source counts the messages that it could not send to a server. The count travels with each message and answer.
//! - Both are checked before a message is delivered, so the report precedes the next message of the room.

use crate::ids::{ServerId, ServerRun, Tick};
use crate::limits::{ROOM_FORMER_SOURCE_MS, ROOM_SOURCE_SILENCE_MS};
use crate::mutated;
use crate::range::{KeyRange, RangeSet};
use std::collections::BTreeMap;

/// The sources of one server.
#[derive(Debug, Default)]
pub struct Sources {
    polled: BTreeMap<ServerRun, Source>,
    /// The greatest count of dropped messages that the latest run of each server has told.
    dropped: BTreeMap<ServerId, (ServerRun, u64)>,
}

#[derive(Debug)]
struct Source {
    /// The rooms whose messages come from it now.
    led: RangeSet,
    /// Those that it has given up, and when it last gave up one.
    former: RangeSet,
    gave_up: Tick,
    /// When the last query that it has answered was sent.
    confirmed: Tick,
    /// When that answer came.
    answered: Tick,
}

impl Source {
    fn rooms(&self) -> RangeSet {
        RangeSet::new(self.led.iter().chain(self.former.iter()).cloned().collect())
    }
}

impl Sources {
    /// Takes the present sources from the map, each with its rooms.
    pub fn lead(&mut self, now: Tick, mut leaders: BTreeMap<ServerRun, RangeSet>) {
        for (run, source) in &mut self.polled {
            let led = leaders.remove(run).unwrap_or_default();
            let lost: Vec<KeyRange> = source.led.iter().filter(|range| !led.covers(range)).cloned().collect();
            if !lost.is_empty() {
                source.former =
                    RangeSet::new(lost.into_iter().chain(source.former.iter().cloned()).collect());
                source.gave_up = now;
            }
            source.led = led;
        }
        let source =
            |led| Source { led, former: RangeSet::default(), gave_up: now, confirmed: now, answered: now };
        self.polled.extend(leaders.into_iter().map(|(run, led)| (run, source(led))));
    }

    /// Forgets all sources, because the server has no subscribers.
    pub fn rest(&mut self) {
        self.polled.clear();
    }

    /// The sources to poll.
    pub fn runs(&self) -> impl Iterator<Item = ServerRun> {
        self.polled.keys().copied()
    }

    /// The rooms whose messages may have come from a source.
    #[must_use]
    pub fn rooms_of(&self, run: ServerRun) -> RangeSet {
        self.polled.get(&run).map(Source::rooms).unwrap_or_default()
    }

    /// Notes the answer to a query that was sent at `asked`.
    pub fn answered(&mut self, now: Tick, run: ServerRun, asked: Tick) {
        let Some(source) = self.polled.get_mut(&run) else { return };
        (source.confirmed, source.answered) = (asked, now);
        if asked.ms_since(source.gave_up) > ROOM_FORMER_SOURCE_MS {
            source.former = RangeSet::default();
            if source.led.is_empty() {
                self.polled.remove(&run);
            }
        }
    }

    /// Notes a query without an answer. Returns the rooms to report.
    pub fn unanswered(&mut self, now: Tick, run: ServerRun) -> Option<RangeSet> {
        let source = self.polled.get_mut(&run)?;
        if source.led.is_empty() {
            return self.polled.remove(&run).map(|source| source.former);
        }
        (now.ms_since(source.answered) > ROOM_SOURCE_SILENCE_MS).then(|| {
            source.answered = now;
            source.rooms()
        })
    }

    /// Notes a source's count of dropped messages. Tells whether it has risen, so that all rooms must be reported.
    pub fn has_dropped(&mut self, run: ServerRun, count: u64) -> bool {
        if count == 0 || mutated!(DroppedMessagesUntold) {
            return false;
        }
        let known = self.dropped.entry(run.server).or_insert((run, 0));
        let has_risen = *known < (run, count);
        *known = (run, count).max(*known);
        has_risen
    }

    /// Returns the rooms to report before a message of `sender`: those of a source that it has replaced, and that
    /// `is_lost` before it could confirm that it had sent everything.
    pub fn replaced(
        &mut self,
        sender: ServerRun,
        room: &[u8],
        is_lost: impl Fn(ServerRun) -> bool,
    ) -> Option<RangeSet> {
        // The message can be ahead of the map.
        let is_known = self.polled.get(&sender).is_some_and(|source| source.led.contains(room));
        let is_replaced = |source: &Source| {
            source.confirmed <= source.gave_up && source.former.contains(room)
                || !is_known && source.led.contains(room)
        };
        let (&run, _) =
            self.polled.iter().find(|(run, it)| **run != sender && is_replaced(it) && is_lost(**run))?;
        self.polled.remove(&run).filter(|_| !mutated!(FailoverUntold)).map(|source| source.rooms())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    const OLD: ServerRun = ServerRun { server: ServerId(1), incarnation: Incarnation(1) };
    const NEW: ServerRun = ServerRun { server: ServerId(2), incarnation: Incarnation(1) };

    fn all() -> RangeSet {
        RangeSet::new(vec![KeyRange::all()])
    }

    /// All rooms have gone from the old leader to the new one at 1,000 ms.
    fn after_a_change() -> Sources {
        let mut sources = Sources::default();
        sources.lead(Tick(0), [(OLD, all())].into());
        sources.lead(Tick(1_000), [(NEW, all())].into());
        sources
    }

    #[test]
    fn a_stall_of_a_leader_is_no_gap_but_a_partition_is() {
        let mut sources = after_a_change();
        assert_eq!(sources.unanswered(Tick(1_000 + ROOM_SOURCE_SILENCE_MS), NEW), None);
        assert_eq!(sources.unanswered(Tick(1_001 + ROOM_SOURCE_SILENCE_MS), NEW), Some(all()));
    }

    #[test]
    fn a_former_leader_retires_only_with_an_answer() {
        let (mut sources, end) = (after_a_change(), Tick(1_001 + ROOM_FORMER_SOURCE_MS));
        sources.answered(Tick(1_200), OLD, Tick(1_199));
        assert_eq!(sources.replaced(NEW, b"room", |_| true), None, "it has confirmed the handover");
        sources.answered(end, OLD, end);
        assert_eq!(Vec::from_iter(sources.runs()), [NEW]);
        assert_eq!(after_a_change().unanswered(Tick(1_001), OLD), Some(all()));
        assert_eq!(after_a_change().replaced(NEW, b"room", |_| true), Some(all()));
    }
}
