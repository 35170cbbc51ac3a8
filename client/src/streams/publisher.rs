//! The fast path of publishers: messages travel in frames over one stream.
//!
//! It also has shortcuts to the leaders of rooms, which save a hop. When one breaks, the first stream takes its messages.
//! A room keeps its stream when its leader changes, so that its messages stay in order.
//!
//! A frame is made when the transport is ready for one, and takes all messages that wait by then. When
//! a stream ends, each waiting call fails with the error that its message may have been published. Without its first
//! stream, the publisher cannot be used again.

use super::room::{Published, RoomMessage, bad_room, reply_of};
use crate::client::Client;
use crate::connections::{Deadline, in_time};
use crate::error::Error;
use crate::limits::{
    FRAME_BYTES_MAX, PUBLISH_CALLS_MAX, PUBLISH_LEADER_PATIENCE, PUBLISH_LEADERS_MAX, PUBLISH_QUEUE_MAX,
};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::{ROOMS_TABLE, check_message};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use futures::Stream;
use futures::future::join_all;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tonic::Streaming;

/// One stream of messages. Clones share it; many calls may wait at the same time.
#[derive(Clone, Debug)]
pub struct RoomPublisher {
    first: Arc<Outlet>,
    shortcuts: Arc<[Outlet]>,
    /// The first room of each tablet, and the shortcut to its leader when the publisher was made.
    tablets: Arc<[(Bytes, Option<usize>)]>,
    client: Client,
}

/// The sending end of a stream.
#[derive(Debug)]
struct Outlet {
    address: String,
    queue: mpsc::Sender<Queued>,
    /// The task that reads its answers.
    answers: AbortHandle,
}

#[derive(Debug)]
struct Queued {
    room: Bytes,
    message: Bytes,
    /// Set for a request: how long the server waits for a reply.
    reply_timeout_ms: Option<u64>,
    answer: Answer,
}

type Answer = oneshot::Sender<Result<v1::PublishResponse, Error>>;

/// Calls that were sent and not answered yet, in the order of their numbers.
#[derive(Default, Debug)]
struct Waiting {
    first: u64,
    calls: VecDeque<Option<Answer>>,
}

impl Waiting {
    /// Notes a call; gives its number.
    fn add(&mut self, answer: Answer) -> u64 {
        self.calls.push_back(Some(answer));
        self.first + self.calls.len() as u64 - 1
    }

    /// The waiter for a call, if there is one.
    fn remove(&mut self, id: u64) -> Option<Answer> {
        let at = usize::try_from(id.checked_sub(self.first)?).ok()?;
        let answer = self.calls.get_mut(at)?.take();
        while let Some(None) = self.calls.front() {
            self.calls.pop_front();
            self.first += 1;
        }
        answer
    }
}

/// Shared by the ends of a stream.
type Shared = Arc<Mutex<Waiting>>;

fn lock(waiting: &Shared) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A message on its way. Await it for the result, or drop it if the result does not matter.
#[derive(Debug)]
pub struct Sending(oneshot::Receiver<Result<v1::PublishResponse, Error>>);

impl Future for Sending {
    type Output = Result<Published, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answered = Pin::new(&mut self.0).poll(context);
        answered.map(|answered| {
            let v1::PublishResponse { delivered, seq, .. } =
                answered.map_err(|_| broken().indefinite())??;
            Ok(Published { delivered, seq })
        })
    }
}

fn broken() -> Error {
    Error::new(Reason::Unavailable, "the publisher's stream was lost: create a new publisher")
}

impl Client {
    /// A stream of messages to rooms.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no tablet server answers.
    pub async fn publisher(&self) -> Result<RoomPublisher, Error> {
        let deadline = Deadline::after(self.timeout);
        let mut opened = Err(Error::new(Reason::Unavailable, "no tablet server is known"));
        for address in self.room_servers(deadline).await? {
            opened = self.publish_stream(&address, deadline.for_one_server()).await;
            if opened.is_ok() {
                break;
            }
        }
        let (first, routes) = (Arc::new(opened?), self.routes());
        let open = async |key: Bytes| {
            let leader = routes.leader(ROOMS_TABLE, &key).filter(|leader| *leader != first.address)?;
            self.publish_stream(&leader, Deadline::after(PUBLISH_LEADER_PATIENCE)).await.ok()
        };
        let mut opening = Vec::new();
        for key in routes.key_per_leader(ROOMS_TABLE, &KeyRange::all()).into_iter().take(PUBLISH_LEADERS_MAX)
        {
            opening.push(open(key));
        }
        let shortcuts: Arc<[Outlet]> = join_all(opening).await.into_iter().flatten().collect();
        let shortcut_of = |(rooms, _): (KeyRange, u64)| {
            let leader = routes.leader(ROOMS_TABLE, rooms.start());
            (rooms.start().clone(), shortcuts.iter().position(|it| Some(&it.address) == leader.as_ref()))
        };
        let tablets = routes.epochs(ROOMS_TABLE, &KeyRange::all()).into_iter().map(shortcut_of).collect();
        Ok(RoomPublisher { first, shortcuts, tablets, client: self.clone() })
    }

    async fn publish_stream(&self, address: &str, deadline: Deadline) -> Result<Outlet, Error> {
        let (queue, queued) = mpsc::channel(PUBLISH_QUEUE_MAX);
        let waiting = Shared::default();
        let mut rooms = self.rooms_at(address)?;
        let frames = Frames { queued, waiting: Arc::clone(&waiting) };
        let answers = in_time("the publisher", deadline, rooms.publish_stream(frames)).await?;
        let answers = tokio::spawn(take_answers(answers.into_inner(), waiting)).abort_handle();
        Ok(Outlet { address: address.to_owned(), queue, answers })
    }
}

impl RoomPublisher {
    /// Sends a message to all subscribers of a room.
    ///
    /// # Errors
    /// As [`Client::publish`]; `UNAVAILABLE` once the stream is broken: make another publisher.
    pub async fn publish(
        &self,
        room: impl Into<Bytes>,
        message: impl Into<Bytes>,
    ) -> Result<Published, Error> {
        self.send(room, message).await?.await
    }

    /// Hands a message over, without waiting for what becomes of it: many may be on their way.
    /// Waits itself while more of them wait for the transport than fit.
    ///
    /// # Errors
    /// `BAD_REQUEST`, and `UNAVAILABLE` once the stream is broken; then it was not sent.
    pub async fn send(&self, room: impl Into<Bytes>, message: impl Into<Bytes>) -> Result<Sending, Error> {
        self.enqueue(room.into(), message.into(), None).await
    }

    /// Sends a message that asks for a reply, and returns the first one.
    ///
    /// # Errors
    /// As [`Client::request`] and [`Self::send`].
    pub async fn request(
        &self,
        room: impl Into<Bytes>,
        message: impl Into<Bytes>,
    ) -> Result<RoomMessage, Error> {
        let (room, message) = (room.into(), message.into());
        self.client.check_room_features().await?;
        let Sending(answered) = self.enqueue(room, message, Some(whole_ms(self.client.timeout))).await?;
        reply_of(answered.await.map_err(|_| broken().indefinite())??.reply)
    }

    async fn enqueue(
        &self,
        room: Bytes,
        message: Bytes,
        reply_timeout_ms: Option<u64>,
    ) -> Result<Sending, Error> {
        check_message(&room, &message).map_err(bad_room)?;
        let (answer, answered) = oneshot::channel();
        let place = match self.shortcut(&room) {
            Some(shortcut) if let Ok(place) = shortcut.queue.reserve().await => place,
            Some(_) | None => self.first.queue.reserve().await.map_err(|_| broken())?,
        };
        place.send(Queued { room, message, reply_timeout_ms, answer });
        Ok(Sending(answered))
    }

    fn shortcut(&self, room: &Bytes) -> Option<&Outlet> {
        let tablet = self.tablets.partition_point(|(start, _)| start <= room).checked_sub(1)?;
        Some(&self.shortcuts[self.tablets[tablet].1?]).filter(|it| !it.answers.is_finished())
    }
}

/// Dropping what waits tells it.
async fn take_answers(mut answers: Streaming<v1::PublishStreamResponse>, waiting: Shared) {
    while let Ok(Some(frame)) = answers.message().await {
        let mut waiting = lock(&waiting);
        for v1::PublishAnswer { id, delivered, seq, error, reply } in frame.answers {
            let Some(answer) = waiting.remove(id) else { continue };
            let result = match error {
                None => Ok(v1::PublishResponse { delivered, seq, reply }),
                Some(error) => Err(Error::from_api(ApiError::from(error))),
            };
            // The caller may no longer wait.
            let _ = answer.send(result);
        }
    }
    lock(&waiting).calls.clear();
}

/// Frames of what waits.
struct Frames {
    queued: mpsc::Receiver<Queued>,
    waiting: Shared,
}

impl Stream for Frames {
    type Item = v1::PublishStreamRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let mut frame = v1::PublishStreamRequest::default();
        let mut bytes = 0;
        while frame.calls.len() < PUBLISH_CALLS_MAX && bytes < FRAME_BYTES_MAX {
            match this.queued.poll_recv(context) {
                Poll::Ready(Some(Queued { room, message, reply_timeout_ms, answer })) => {
                    bytes += room.len() + message.len();
                    let id = lock(&this.waiting).add(answer);
                    let (request, timeout_ms) = (reply_timeout_ms.is_some(), reply_timeout_ms.unwrap_or(0));
                    frame.calls.push(v1::PublishCall { id, room, message, request, timeout_ms });
                }
                Poll::Ready(None) if frame.calls.is_empty() => return Poll::Ready(None),
                Poll::Pending if frame.calls.is_empty() => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Ready(Some(frame))
    }
}
