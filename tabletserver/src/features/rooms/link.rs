//! Streams to other servers about rooms: one to each, opened with the first call and closed when idle.
//!
//! A call ends with its answer. When the stream breaks it ends with an error that says that the call may
//! have been carried out. Calls wait while a connection is being made. A server that is silent for three
//! seconds is *down*: calls to it fail at once, until a message from it arrives.

use super::losses::note_loss;
use super::publish::{Flight, Publication};
use crate::copies::replication::connect_peer;
use crate::host::mailbox::{FrameLimits, Frames, Mailbox};
use crate::limits;
use crate::request::Node;
use ebla_kernel::ids::ServerId;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_peer_service_client::RoomPeerServiceClient;
use ebla_proto::v1::room_reply::Reply;
use futures::{Stream, StreamExt as _, stream};
use prost::Message as _;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot};
use tonic::{Status, Streaming};

/// Frames between servers.
pub const FRAME: FrameLimits =
    FrameLimits { items: limits::ROOM_FRAME_ITEMS_MAX, bytes: limits::ROOM_FRAME_BYTES_MAX };

/// The waiter for the answer to a call.
pub enum Waiting {
    /// A message on its way to the leader of its room's row.
    Publication(Box<Publication>),
    /// A message on its way to subscribers.
    Flight(Arc<Flight>),
    /// A task.
    Task(oneshot::Sender<Result<Reply, CallFailed>>),
}

/// Why a call has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFailed {
    /// The server is down, or too much waits for it: nothing was sent.
    NotSent,
    /// It was sent, perhaps, and no answer came.
    Lost,
}

/// Publications of a failed link: they are retried, or their publishers get an error.
pub type FailedPublications = mpsc::UnboundedSender<(Box<Publication>, CallFailed)>;

/// All ways to other servers.
pub struct Links {
    links: Mutex<HashMap<ServerId, Arc<Link>>>,
    node: Arc<Node>,
    failed: FailedPublications,
}

/// The way to one server.
pub struct Link {
    node: Weak<Node>,
    server: ServerId,
    state: Mutex<State>,
    failed: FailedPublications,
    /// Told when it is worth to try a connection at once.
    wake: Notify,
}

struct State {
    /// Where calls go. A connection takes them once the other server has greeted.
    mailbox: Arc<Mailbox<v1::RoomCall>>,
    is_down: bool,
    waiting: HashMap<u64, Waiting>,
    next: u64,
    heard: Instant,
    used: Instant,
    is_closed: bool,
}

impl Links {
    /// No way yet.
    #[must_use]
    pub fn new(node: Arc<Node>, failed: FailedPublications) -> Self {
        Self { links: Mutex::default(), node, failed }
    }

    /// Calls a server.
    pub fn call(&self, server: ServerId, call: Call, waiting: Waiting) {
        let mut call = Some((call, waiting));
        while let Some((next, waiting)) = call.take() {
            // A link that has just closed is replaced.
            call = self.link(server).call(next, waiting);
        }
    }

    /// Calls a server and waits for the answer.
    pub async fn ask(&self, server: ServerId, call: Call) -> Result<Reply, CallFailed> {
        let (waiting, answer) = oneshot::channel();
        self.call(server, call, Waiting::Task(waiting));
        answer.await.unwrap_or(Err(CallFailed::Lost))
    }

    /// A server said something by a way of its own: it is there, and calls may wait for this way.
    pub fn heard_of(&self, server: ServerId) {
        let link = self.links.lock().expect("no holder of this lock panics").get(&server).map(Arc::clone);
        if let Some(link) = link {
            link.hear();
            link.wake.notify_one();
        }
    }

    /// For how long a server has been silent; it counts as heard when it is first called.
    #[must_use]
    pub fn silence(&self, server: ServerId) -> Duration {
        self.link(server).state().heard.elapsed()
    }

    fn link(&self, server: ServerId) -> Arc<Link> {
        let mut links = self.links.lock().expect("no holder of this lock panics");
        if let Some(link) = links.get(&server).filter(|link| !link.state().is_closed) {
            return Arc::clone(link);
        }
        let link = Arc::new(Link::new(Arc::downgrade(&self.node), server, self.failed.clone()));
        links.insert(server, Arc::clone(&link));
        self.node.spawn(keep(Arc::clone(&self.node), Arc::clone(&link)));
        link
    }
}

impl Link {
    fn new(node: Weak<Node>, server: ServerId, failed: FailedPublications) -> Self {
        let now = Instant::now();
        let state = State {
            mailbox: Mailbox::new(limits::ROOM_CALLS_BYTES_MAX),
            is_down: false,
            waiting: HashMap::new(),
            next: 0,
            heard: now,
            used: now,
            is_closed: false,
        };
        Self { node, server, state: Mutex::new(state), failed, wake: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// Makes a call; gives it back when this link is closed.
    fn call(&self, call: Call, waiting: Waiting) -> Option<(Call, Waiting)> {
        let mut state = self.state();
        if state.is_closed {
            return Some((call, waiting));
        }
        state.used = Instant::now();
        if state.is_down || state.waiting.len() >= limits::ROOM_CALLS_WAITING_MAX {
            drop(state);
            self.fail(waiting, CallFailed::NotSent);
            return None;
        }
        let id = state.next;
        state.next += 1;
        state.waiting.insert(id, waiting);
        let call = v1::RoomCall { id, call: Some(call) };
        let bytes = call.encoded_len() + super::PARCEL_BYTES;
        // Still under the lock: calls leave in the order in which they were made.
        let refused = state.mailbox.put(call, bytes).is_err().then(|| state.waiting.remove(&id)).flatten();
        drop(state);
        if let Some(waiting) = refused {
            self.fail(waiting, CallFailed::NotSent);
        }
        None
    }

    fn fail(&self, waiting: Waiting, why: CallFailed) {
        match waiting {
            // The receiver is gone when the server ends.
            Waiting::Publication(publication) => drop(self.failed.send((publication, why))),
            Waiting::Flight(flight) => {
                self.note_loss(&flight.room, Some(self.server));
                flight.landed(0);
            }
            Waiting::Task(task) => drop(task.send(Err(why))),
        }
    }

    fn note_loss(&self, room: &[u8], server: Option<ServerId>) {
        if let Some(node) = self.node.upgrade() {
            note_loss(&node, room, server);
        }
    }

    fn answered(&self, reply: v1::RoomReply) {
        let Some(waiting) = self.state().waiting.remove(&reply.id) else { return };
        match (waiting, reply.reply) {
            (Waiting::Publication(publication), Some(Reply::Published(published))) => {
                publication.answer(Ok(published));
            }
            (Waiting::Publication(publication), Some(Reply::Error(error))) => {
                publication.refused(error.into(), &self.failed, |room| self.note_loss(room, None));
            }
            (Waiting::Flight(flight), Some(Reply::Reached(reached))) => flight.landed(reached),
            (Waiting::Task(task), Some(reply)) => drop(task.send(Ok(reply))),
            (waiting, _) => self.fail(waiting, CallFailed::Lost),
        }
    }

    fn hear(&self) {
        let mut state = self.state();
        (state.heard, state.is_down) = (Instant::now(), false);
    }

    /// An attempt to connect has failed. If the server was heard after it `began`, the calls wait for the next one.
    fn did_not_connect(&self, began: Instant) {
        let state = self.state();
        if state.heard <= began {
            self.fail_all(state, CallFailed::NotSent);
        }
    }

    fn fail_all(&self, mut state: MutexGuard<'_, State>, why: CallFailed) {
        state.is_down = state.heard.elapsed() >= limits::ROOM_SILENCE;
        let mailbox = std::mem::replace(&mut state.mailbox, Mailbox::new(limits::ROOM_CALLS_BYTES_MAX));
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        mailbox.end(None);
        // Publications are retried in the order of their calls.
        for waiting in BTreeMap::from_iter(waiting).into_values() {
            self.fail(waiting, why);
        }
    }

    /// Closes the stream if it was not used lately and no call waits.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state();
        state.is_closed = state.waiting.is_empty() && state.used.elapsed() > limits::ROOM_LINK_IDLE;
        state.is_closed
    }
}

/// Keeps a connection until it is idle.
async fn keep(node: Arc<Node>, link: Arc<Link>) {
    loop {
        if let Err(status) = connect(&node, &link).await {
            tracing::debug!(server = %link.server, %status, "cannot connect for rooms");
        }
        if link.close_if_idle() {
            return;
        }
        // It is over earlier when the server itself says something.
        let _ = tokio::time::timeout(limits::ROOM_RETRY_PAUSE, link.wake.notified()).await;
    }
}

/// Connects and serves the connection until it breaks or is idle.
async fn connect(node: &Node, link: &Link) -> Result<(), Status> {
    let (began, mailbox) = (Instant::now(), Arc::clone(&link.state().mailbox));
    let opened = tokio::time::timeout(limits::ROOM_SILENCE, open(node, link.server, &mailbox)).await;
    let opened = opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("the server sends no greeting")));
    let replies = opened.inspect_err(|_| link.did_not_connect(began))?;
    link.hear();
    let ended = take_replies(link, &mailbox, replies).await;
    link.fail_all(link.state(), CallFailed::Lost);
    ended
}

async fn take_replies(
    link: &Link,
    mailbox: &Mailbox<v1::RoomCall>,
    mut replies: Streaming<v1::TalkResponse>,
) -> Result<(), Status> {
    let mut nudges = tokio::time::interval(limits::ROOM_NUDGE_EVERY);
    loop {
        tokio::select! {
            heard = tokio::time::timeout(limits::ROOM_SILENCE, replies.message()) => {
                let heard = heard.map_err(|_| Status::deadline_exceeded("the server does not answer"))??;
                let Some(frame) = heard else { return Ok(()) };
                link.hear();
                frame.replies.into_iter().for_each(|reply| link.answered(reply));
            }
            _ = nudges.tick() => {
                mailbox.nudge();
                let idle = link.state().used.elapsed() > limits::ROOM_LINK_IDLE;
                if idle {
                    return Ok(());
                }
            }
        }
    }
}

async fn open(
    node: &Node,
    server: ServerId,
    mailbox: &Arc<Mailbox<v1::RoomCall>>,
) -> Result<Streaming<v1::TalkResponse>, Status> {
    let own = node.peers.identity().ok_or_else(|| Status::unavailable("not registered yet"))?;
    let mut client = RoomPeerServiceClient::new(connect_peer(node, server).await?)
        .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
    let greeting = v1::TalkRequest { greeting: Some(own.greeting(server)), calls: Vec::new() };
    let (attach, attached) = oneshot::channel();
    let mut replies = client.talk(requests(greeting, attached)).await?.into_inner();
    let greeted = replies.message().await?.and_then(|frame| frame.greeting);
    let greeting = greeted.ok_or_else(|| Status::unavailable("the server sent no greeting"))?;
    let run = node.peers.check_address(&greeting)?;
    if run.server != server {
        let hint = format!("server {} answered for {server}", run.server);
        return Err(ApiError::new(Reason::StaleRoute, hint).into());
    }
    attach.send(Arc::clone(mailbox)).map_err(|_| Status::unavailable("the stream has ended"))?;
    Ok(replies)
}

/// The greeting, and then the calls of the mailbox, once it is attached.
fn requests(
    greeting: v1::TalkRequest,
    attached: oneshot::Receiver<Arc<Mailbox<v1::RoomCall>>>,
) -> impl Stream<Item = v1::TalkRequest> + Send + 'static {
    let frames = |mailbox| Frames::new(mailbox, FRAME, |calls| v1::TalkRequest { greeting: None, calls });
    let calls = stream::once(attached).flat_map(stream::iter).flat_map(frames).flat_map(stream::iter);
    stream::iter([greeting]).chain(calls)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_outlast_an_attempt_that_began_before_the_server_returned() {
        let link = Link::new(Weak::new(), ServerId(1), mpsc::unbounded_channel().0);
        let ask = || {
            let (task, answer) = oneshot::channel();
            assert!(link.call(Call::Count(v1::RoomCount::default()), Waiting::Task(task)).is_none());
            answer
        };
        let long_ago = Instant::now().checked_sub(limits::ROOM_SILENCE).unwrap();
        link.state().heard = long_ago;
        link.did_not_connect(long_ago);
        assert_eq!(ask().try_recv(), Ok(Err(CallFailed::NotSent)));
        link.hear();
        let mut answer = ask();
        link.did_not_connect(long_ago);
        assert_eq!(answer.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        link.did_not_connect(Instant::now());
        assert_eq!(answer.try_recv(), Ok(Err(CallFailed::NotSent)));
    }
}
