//! The messages of one publisher, on their way to the leaders of their rooms. `ebla_kernel::room::order` keeps their order.
//!
//! A message that a leader has refused is tried again until its deadline. One that may have been delivered is not, so
//! that no subscriber gets a message twice.

use super::fan_out::{Leader, Waiter};
use super::link::Waiting;
use super::message::Message;
use super::{PARCEL_BYTES, Rooms, lock};
use crate::host::id_map::IdMap;
use crate::host::intake::Reservation;
use crate::host::mailbox::Held;
use crate::limits;
use bytes::Bytes;
use ebla_kernel::ids::ServerId;
use ebla_kernel::room::order::{Lane, Place};
use ebla_kernel::room::{check_message, is_forgery};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use hashbrown::HashMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// Stands for this server in a lane. No server has this id.
const HERE: ServerId = ServerId(0);

/// The waiter for the outcome of a message.
pub enum Publisher {
    /// A call or a task.
    Once(oneshot::Sender<Result<v1::PublishResponse, ApiError>>),
    /// A message of a stream, with the client's number for it.
    Stream(u64, Arc<StreamFrame>),
    /// No caller waits.
    Nobody,
}

/// What the messages of one frame of a stream hold until they are answered.
pub struct StreamFrame {
    /// The answers of the stream.
    pub answers: Arc<Held<v1::PublishAnswer>>,
    /// The frame's bytes in the server's budget, and in the window of its stream.
    pub _bytes: Option<(Option<Arc<Reservation>>, OwnedSemaphorePermit)>,
}

impl Publisher {
    /// Tells the outcome.
    pub fn answer(self, result: Result<v1::PublishResponse, ApiError>) {
        match self {
            // The caller may have gone.
            Self::Once(to) => drop(to.send(result)),
            Self::Stream(id, frame) => {
                let answer = match result {
                    Ok(v1::PublishResponse { delivered, seq, reply }) => {
                        v1::PublishAnswer { id, delivered, seq, error: None, reply }
                    }
                    Err(error) => v1::PublishAnswer { id, error: Some(error.into()), ..Default::default() },
                };
                let bytes = PARCEL_BYTES + answer.reply.as_ref().map_or(0, |reply| reply.message.len());
                frame.answers.put_or_end(answer, bytes);
            }
            Self::Nobody => {}
        }
    }
}

/// A message that is to be published.
pub struct Publication {
    /// The message.
    pub message: Message,
    /// Who waits.
    pub publisher: Publisher,
    /// Until when it is tried.
    pub deadline: Instant,
    /// It tells of a write that has committed, so its subscribers must learn if it is not published.
    pub is_owed: bool,
}

/// How a try has ended.
pub(super) enum Outcome {
    Published(v1::PublishResponse),
    /// No subscriber has the message.
    Refused(ApiError),
    /// The connection to the leader broke.
    Unknown,
}

impl Outcome {
    pub(super) fn not_sent() -> Self {
        let hint = "the leader of the room cannot be reached or is overloaded, so the message was not published: try again";
        Self::Refused(ApiError::new(Reason::Unavailable, hint))
    }
}

/// The messages of one publisher.
pub struct Outbox {
    rooms: Weak<Rooms>,
    /// Names the publisher for the leaders.
    id: u64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Only rooms with messages that have no answer.
    lanes: HashMap<Bytes, Lane<Publication>>,
    in_flight: IdMap<u64, Publication>,
    next_number: u64,
    parked: usize,
    /// A task resumes the parked messages.
    is_retrying: bool,
}

/// Stands for a message in flight.
pub(super) struct Ticket {
    outbox: Arc<Outbox>,
    number: u64,
}

impl Ticket {
    pub(super) fn finish(self, outcome: Outcome) {
        let mut state = lock(&self.outbox.state);
        let publication = state.in_flight.remove(&self.number).expect("a ticket is finished once");
        let lane = state.lanes.get_mut(&publication.message.room).expect("a message in flight has a lane");
        lane.answered();
        if lane.is_idle() {
            state.lanes.remove(&publication.message.room);
        }
        self.outbox.settle(&mut state, self.number, publication, outcome);
    }
}

impl Outbox {
    pub(super) fn new(rooms: Weak<Rooms>) -> Arc<Self> {
        Arc::new(Self { rooms, id: rand::random(), state: Mutex::default() })
    }

    /// Sends a message on its way; its publisher is answered later.
    pub fn publish(self: &Arc<Self>, rooms: &Rooms, publication: Publication) {
        if let Err(error) = rooms.check(&publication.message) {
            return publication.publisher.answer(Err(error));
        }
        let mut state = lock(&self.state);
        let number = state.next_number;
        state.next_number += 1;
        self.send(rooms, &mut state, number, publication);
    }

    fn send(self: &Arc<Self>, rooms: &Rooms, state: &mut State, number: u64, publication: Publication) {
        let message = &publication.message;
        let leader = match rooms.leader(&message.room) {
            Ok(Leader::Here) => HERE,
            Ok(Leader::At(server)) => server,
            Err(error) => return self.settle(state, number, publication, Outcome::Refused(error)),
        };
        let Some(place) =
            state.lanes.get(&message.room).map_or(Some(Place::First), |lane| lane.admits(leader))
        else {
            return self.settle(state, number, publication, Outcome::not_sent());
        };
        let ticket = || Ticket { outbox: Arc::clone(self), number };
        let outcome = if leader == HERE {
            match rooms.lead(message) {
                Ok(led) => led.result_or_tell(|| Waiter::Outbox(ticket())).map(Outcome::Published),
                Err(error) => Some(Outcome::Refused(error)),
            }
        } else {
            let call = v1::RoomPublish {
                publisher: self.id,
                follows: place == Place::Behind,
                ..message.to_publish()
            };
            rooms
                .links
                .call(leader, Call::Publish(call), Waiting::Publication(ticket()))
                .err()
                .map(|_| Outcome::not_sent())
        };
        if let Some(outcome) = outcome {
            return self.settle(state, number, publication, outcome);
        }
        state.lanes.entry(message.room.clone()).or_default().sent(leader);
        state.in_flight.insert(number, publication);
    }

    /// Answers the publisher, or parks the message for another try.
    fn settle(self: &Arc<Self>, state: &mut State, number: u64, publication: Publication, outcome: Outcome) {
        let error = match outcome {
            Outcome::Published(response) => return publication.publisher.answer(Ok(response)),
            Outcome::Refused(error) if !is_passing(error.reason) => error,
            Outcome::Refused(error)
                if state.parked >= limits::ROOM_PUBLISHES_PARKED_MAX
                    || publication.deadline <= Instant::now() =>
            {
                ApiError::new(Reason::Unavailable, error.message)
            }
            Outcome::Refused(_) => return self.park(state, number, publication),
            Outcome::Unknown => {
                let hint = "the connection to the leader of the room was lost: the message may have reached some of the subscribers";
                ApiError::new(Reason::TimedOut, hint)
            }
        };
        if let Some(rooms) = self.rooms.upgrade().filter(|_| publication.is_owed) {
            rooms.note_loss(&publication.message.room);
        }
        publication.publisher.answer(Err(error));
    }

    fn park(self: &Arc<Self>, state: &mut State, number: u64, publication: Publication) {
        state.parked += 1;
        state.lanes.entry(publication.message.room.clone()).or_default().park(number, publication);
        if let Some(rooms) = self.rooms.upgrade().filter(|_| !state.is_retrying) {
            state.is_retrying = true;
            rooms.node.spawn(Arc::clone(self).retry(Arc::clone(&rooms)));
        }
    }

    async fn retry(self: Arc<Self>, rooms: Arc<Rooms>) {
        loop {
            tokio::time::sleep(limits::ROOM_LEADER_PAUSE).await;
            let mut state = lock(&self.state);
            let resumed: Vec<_> = state.lanes.values_mut().flat_map(Lane::resume).collect();
            state.lanes.retain(|_, lane| !lane.is_idle());
            state.parked -= resumed.len();
            resumed
                .into_iter()
                .for_each(|(number, publication)| self.send(&rooms, &mut state, number, publication));
            if state.parked == 0 {
                state.is_retrying = false;
                return;
            }
        }
    }
}

/// Whether another try may find a leader.
pub(super) fn is_passing(reason: Reason) -> bool {
    matches!(reason, Reason::NotLeader | Reason::StaleRoute | Reason::Unavailable | Reason::TableNotFound)
}

impl Rooms {
    /// The outbox for a new stream of a publisher.
    #[must_use]
    pub fn outbox(&self) -> Arc<Outbox> {
        Outbox::new(self.this.clone())
    }

    /// The outbox that the publishers of a room share if they have no stream.
    #[must_use]
    pub fn shared_outbox(&self, room: &[u8]) -> &Arc<Outbox> {
        &self.outboxes[self.seqs.hash(room) % self.outboxes.len()]
    }

    /// Publishes a message at once. The future waits for the answer.
    pub fn publish(
        &self,
        outbox: &Arc<Outbox>,
        message: Message,
        timeout: Duration,
    ) -> impl Future<Output = Result<v1::PublishResponse, ApiError>> + use<> {
        let ((to, answer), is_owed) = (oneshot::channel(), message.is_row_change);
        outbox.publish(
            self,
            Publication {
                message,
                publisher: Publisher::Once(to),
                deadline: Instant::now() + timeout,
                is_owed,
            },
        );
        // The outbox gives up first, and knows whether the message was sent.
        let answer = tokio::time::timeout(timeout + 2 * limits::ROOM_LEADER_PAUSE, answer);
        async move {
            match answer.await {
                Ok(Ok(result)) => result,
                Ok(Err(_)) => {
                    Err(ApiError::new(Reason::Draining, "this server is stopping: ask another one"))
                }
                Err(_) => Err(ApiError::new(
                    Reason::TimedOut,
                    "some servers with subscribers did not answer in time: the message may have reached only some subscribers",
                )),
            }
        }
    }

    /// How long a call may wait.
    #[must_use]
    pub fn timeout(timeout_ms: u64) -> Duration {
        let default_ms = ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT;
        let timeout_ms = if timeout_ms == 0 { default_ms } else { timeout_ms };
        Duration::from_millis(timeout_ms.min(limits::REQUEST_TIMEOUT_MS_MAX))
    }

    fn check(&self, message: &Message) -> Result<(), ApiError> {
        check_message(&message.room, &message.body)?;
        let publishes_changes =
            |table: &str| self.node.routes.look().table(table).is_some_and(|it| it.publish_changes);
        if !message.is_row_change && is_forgery(&message.room, publishes_changes) {
            let hint = "this room carries the changes of a table, and only the cluster publishes to it: write the row, \
                        or use a room that does not begin with the table's name";
            return Err(ApiError::new(Reason::PermissionDenied, hint));
        }
        Ok(())
    }
}
