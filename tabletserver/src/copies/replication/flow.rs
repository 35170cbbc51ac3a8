//! Flow control of one link: long streams of entries wait here, and not in the buffers of the network.
//!
//! Nothing can overtake a byte in a socket. So a link has only so many bytes of long streams in flight as the other
//! server has lately acknowledged. Further long streams wait, and their tables take turns. Short streams and other
//! messages leave at once.

use super::limits::{FLIGHT_TIME_MAX, SHORT_STREAM_BYTES, WINDOW_BYTES_MIN, WINDOW_TIME};
use crate::host::id_map::IdMap;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::{Seq, TableId, TabletId};
use ebla_kernel::tablet::Stream;
use ebla_proto::v1::ReplicaMessage;
use ebla_proto::v1::replica_message::Message;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;
use tokio::sync::Notify;

/// The long streams in flight on a link. Both of its halves use it.
pub(super) struct Window {
    state: Mutex<State>,
    /// Tells that some have arrived.
    pub(super) opened: Notify,
}

struct State {
    /// In the order of the link.
    flights: VecDeque<Flight>,
    /// The sum over `flights`.
    bytes: usize,
    /// Bytes that had arrived at `arrived_at`. They fade exponentially, with [`WINDOW_TIME`].
    arrived: f64,
    arrived_at: Instant,
}

/// Entries that have left.
pub(super) struct Flight {
    pub(super) tablet: TabletId,
    pub(super) upto: Seq,
    pub(super) bytes: usize,
    pub(super) left_at: Instant,
}

impl Window {
    pub(super) fn new(now: Instant) -> Self {
        let state = State { flights: VecDeque::new(), bytes: 0, arrived: 0.0, arrived_at: now };
        Self { state: Mutex::new(state), opened: Notify::new() }
    }

    /// How many bytes of long streams may leave.
    pub(super) fn room(&self, now: Instant) -> usize {
        let mut state = self.state();
        // Entries for a copy that is gone get no answer.
        while let Some(lost) = state.flights.pop_front_if(|first| first.left_at + FLIGHT_TIME_MAX <= now) {
            state.bytes -= lost.bytes;
        }
        (state.arrived_lately(now) as usize).max(WINDOW_BYTES_MIN).saturating_sub(state.bytes)
    }

    pub(super) fn note(&self, flight: Flight) {
        let mut state = self.state();
        state.bytes += flight.bytes;
        state.flights.push_back(flight);
    }

    /// Takes the messages of the other server. The link keeps its order, so an answer also covers all earlier flights.
    pub(super) fn hear(&self, messages: &[ReplicaMessage]) {
        let mut state = self.state();
        let last = |message| state.flights.iter().rposition(|flight| answers(message, flight));
        let Some(last) = messages.iter().filter_map(last).max() else { return };
        let (bytes, now) =
            (state.flights.drain(..=last).map(|flight| flight.bytes).sum::<usize>(), Instant::now());
        state.bytes -= bytes;
        state.arrived = state.arrived_lately(now) + bytes as f64;
        state.arrived_at = now;
        self.opened.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }
}

impl State {
    fn arrived_lately(&self, now: Instant) -> f64 {
        self.arrived * (-now.saturating_duration_since(self.arrived_at).div_duration_f64(WINDOW_TIME)).exp()
    }
}

/// Whether a message shows that no acknowledgement of a flight is still to come.
fn answers(message: &ReplicaMessage, flight: &Flight) -> bool {
    message.tablet_id == flight.tablet.0
        && match &message.message {
            Some(Message::Ack(ack)) => ack.seq >= flight.upto.0,
            Some(Message::Hello(_) | Message::Refusal(_)) => true,
            Some(Message::Probe(_) | Message::Append(_) | Message::CloseWanted(_)) | None => false,
        }
}

/// Whether all entries of a stream are in memory, and few enough to leave at any time.
pub(super) fn is_short(handle: &TabletHandle, stream: Stream) -> bool {
    stream.from > stream.upto
        || handle.tail.take(stream.from, stream.upto, SHORT_STREAM_BYTES).is_some_and(|entries| {
            entries.last().is_some_and(|last| {
                last.entry.seq() == stream.upto && last.entry.bytes() < SHORT_STREAM_BYTES
            })
        })
}

/// Long streams that wait for the window.
#[derive(Default)]
pub(super) struct Deferred {
    tables: BTreeMap<TableId, VecDeque<(Arc<TabletHandle>, Stream)>>,
    /// The table that had the last turn.
    last: Option<TableId>,
    /// Their tablets, each with the probe that follows its stream.
    probes: IdMap<TabletId, Option<ReplicaMessage>>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    pub(super) fn push(&mut self, handle: Arc<TabletHandle>, stream: Stream) {
        self.probes.entry(handle.id).or_default();
        self.tables.entry(handle.table).or_default().push_back((handle, stream));
    }

    /// Keeps a probe whose tablet has a waiting stream, and gives any other message back. The answer to a probe that
    /// overtook its stream would make the leader send the entries twice.
    pub(super) fn hold_probe(&mut self, message: ReplicaMessage) -> Option<ReplicaMessage> {
        let is_probe = matches!(message.message, Some(Message::Probe(_)));
        let place = is_probe.then(|| self.probes.get_mut(&TabletId(message.tablet_id))).flatten();
        let Some(place) = place else { return Some(message) };
        *place = Some(message);
        None
    }

    /// The first stream of the next table, and the probe that follows it.
    pub(super) fn pop(&mut self) -> Option<(Arc<TabletHandle>, Stream, Option<ReplicaMessage>)> {
        let later = self.tables.range((self.last.map_or(Unbounded, Excluded), Unbounded));
        let table = *later.chain(&self.tables).next()?.0;
        self.last = Some(table);
        let streams = self.tables.get_mut(&table)?;
        let (handle, stream) = streams.pop_front()?;
        if streams.is_empty() {
            self.tables.remove(&table);
        }
        let probe = self.probes.remove(&handle.id).flatten();
        Some((handle, stream, probe))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::{Epoch, Pos, ReplicaId};
    use ebla_proto::v1::{ReplicaAck, ReplicaProbe};

    fn message(tablet_id: u64, message: Message) -> ReplicaMessage {
        ReplicaMessage { tablet_id, message: Some(message), ..ReplicaMessage::default() }
    }

    #[test]
    fn the_window_grows_with_what_arrives_and_forgets_what_gets_no_answer() {
        let now = Instant::now();
        let window = Window::new(now);
        let send = |tablet| {
            window.note(Flight {
                tablet: TabletId(tablet),
                upto: Seq(5),
                bytes: WINDOW_BYTES_MIN,
                left_at: now,
            });
        };
        let ack = |tablet, seq| [message(tablet, Message::Ack(ReplicaAck { seq, ..ReplicaAck::default() }))];
        assert_eq!(window.room(now), WINDOW_BYTES_MIN);
        (1..=3).for_each(send);
        window.hear(&ack(2, 4));
        assert_eq!(window.room(now), 0);
        window.hear(&ack(2, 5));
        assert_eq!(window.room(now), WINDOW_BYTES_MIN, "two have arrived, and one is in flight");
        assert_eq!(window.room(Instant::now() + FLIGHT_TIME_MAX), WINDOW_BYTES_MIN);
        assert!(window.state().flights.is_empty());
    }

    #[test]
    fn tables_take_turns_and_a_probe_stays_behind_its_stream() {
        let mut deferred = Deferred::default();
        let (to, epoch, from) = (ReplicaId(2), Epoch(1), Seq(1));
        for (tablet, table) in [(1, 7), (2, 7), (3, 7), (4, 8)] {
            let handle = TabletHandle::new(HandleSpec::blank(TabletId(tablet), TableId(table), ReplicaId(1)));
            let stream = Stream { to, epoch, prev: Pos::ZERO, from, upto: from, q: Pos::ZERO };
            assert!(!is_short(&handle, stream), "its entry is not in memory");
            deferred.push(Arc::new(handle), stream);
        }
        let probe = |tablet| message(tablet, Message::Probe(ReplicaProbe {}));
        assert_eq!([2, 2, 9].map(|tablet| deferred.hold_probe(probe(tablet)).is_none()), [true, true, false]);
        let turns =
            std::iter::from_fn(|| deferred.pop()).map(|(handle, _, probe)| (handle.id.0, probe.is_some()));
        assert_eq!(turns.collect::<Vec<_>>(), [(1, false), (4, false), (2, true), (3, false)]);
        assert!(deferred.is_empty() && deferred.hold_probe(probe(2)).is_some());
    }
}
