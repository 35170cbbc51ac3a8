//! Streams to other servers about rooms: one to each, opened with the first call and closed when idle.
//!
//! A call ends with its answer. When the stream breaks it ends with an error that says that the call may
//! have been carried out. Calls wait while a connection is being made. A server that is silent for three
//! seconds is *down*: calls to it fail at once, until a message from it arrives.

use super::delivery::Delivered;
use super::fan_out::Leg;
use super::limits::{LINK_FULL_BYTES, SUSPECT_AFTER};
use super::lock;
use super::outbox::{Outcome, Ticket};
use crate::copies::replication::connect_peer;
use crate::host::id_map::IdMap;
use crate::host::mailbox::{FrameLimits, Frames, Mailbox};
use crate::limits;
use crate::request::Node;
use ebla_kernel::ids::{Incarnation, ServerId, ServerRun};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_peer_service_client::RoomPeerServiceClient;
use ebla_proto::v1::room_reply::Reply;
use futures::{Stream, StreamExt as _, stream};
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc, oneshot};
use tonic::{Status, Streaming};

/// Frames between servers.
pub const FRAME: FrameLimits =
    FrameLimits { items: limits::ROOM_FRAME_ITEMS_MAX, bytes: limits::ROOM_FRAME_BYTES_MAX };

/// The waiter for the answer to a call.
pub enum Waiting {
    /// A message on its way to the leader of its room's row.
    Publication(Ticket),
    /// A message on its way to subscribers.
    Flight(Leg),
    /// A task.
    Task(oneshot::Sender<Reply>),
}

/// Why a call has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CallFailed {
    /// No connection could be made.
    NotSent,
    /// It was sent, perhaps, and no answer came.
    Lost,
}

impl Waiting {
    fn fail(self, why: CallFailed) {
        match (self, why) {
            (Self::Publication(ticket), CallFailed::NotSent) => ticket.finish(Outcome::not_sent()),
            (Self::Publication(ticket), CallFailed::Lost) => ticket.finish(Outcome::Unknown),
            (Self::Flight(leg), CallFailed::NotSent) => leg.not_sent(),
            (Self::Flight(leg), CallFailed::Lost) => leg.land(Delivered::default()),
            (Self::Task(_), _) => {}
        }
    }

    fn answer(self, reply: Reply) {
        match (self, reply) {
            (Self::Publication(ticket), Reply::Published(published)) => {
                ticket.finish(Outcome::Published(published))
            }
            (Self::Publication(ticket), Reply::Error(error)) => ticket.finish(Outcome::Refused(error.into())),
            (Self::Publication(ticket), _) => ticket.finish(Outcome::Unknown),
            (Self::Flight(leg), reply) => leg.land(Delivered::of(reply).unwrap_or_default()),
            // The task may have given up.
            (Self::Task(task), reply) => drop(task.send(reply)),
        }
    }
}

type OwnCall = (ServerRun, Call, oneshot::Sender<Reply>);

/// The calls of a server to itself, in their order.
pub type OwnCalls = mpsc::UnboundedReceiver<OwnCall>;

/// All ways to other servers.
pub struct Links {
    links: Mutex<IdMap<ServerId, Arc<Link>>>,
    own: mpsc::UnboundedSender<OwnCall>,
    node: Arc<Node>,
}

/// The way to one server.
struct Link {
    server: ServerId,
    state: Mutex<State>,
    /// Told when it is worth to try a connection at once.
    wake: Notify,
}

struct State {
    /// Where calls go. A connection takes them once the other server has greeted.
    mailbox: Arc<Mailbox<v1::RoomCall>>,
    /// The run that has greeted on the present connection.
    connected: Option<ServerRun>,
    /// The last connection or attempt has failed.
    is_broken: bool,
    is_down: bool,
    /// Each with its bytes.
    waiting: IdMap<u64, (Waiting, usize)>,
    waiting_bytes: usize,
    next: u64,
    /// The latest run for which there was a message, and how often messages for it were lost.
    dropped: (Incarnation, u64),
    heard: Instant,
    used: Instant,
    /// No task keeps a connection.
    is_closed: bool,
}

impl Links {
    /// No way yet.
    pub fn new(node: Arc<Node>) -> (Self, OwnCalls) {
        let (own, calls) = mpsc::unbounded_channel();
        (Self { links: Mutex::default(), own, node }, calls)
    }

    /// Calls another server. Calls leave in the order in which they were made.
    ///
    /// # Errors
    /// The waiter, if the server is down or too much waits for it. Nothing was sent then.
    pub fn call(&self, server: ServerId, mut call: Call, waiting: Waiting) -> Result<(), Waiting> {
        let link = self.link(server);
        let mut state = self.using(&link);
        if let Call::Deliver(deliver) = &mut call {
            state.dropped = state.dropped.max((Incarnation(deliver.incarnation), 0));
            state.dropped.1 += u64::from(state.is_down);
            deliver.dropped = state.dropped.1;
        }
        // The leader has asked for space before it numbered a message.
        let is_full = match &waiting {
            Waiting::Publication(_) => state.is_full(),
            Waiting::Flight(_) => false,
            Waiting::Task(_) => state.waiting_bytes >= limits::ROOM_CALLS_BYTES_MAX,
        };
        if state.is_down || is_full {
            return Err(waiting);
        }
        state.enqueue(call, waiting);
        Ok(())
    }

    /// Calls a server, which may be this one, at once. The future waits for the answer; none if the call has failed.
    pub fn ask(&self, server: ServerId, call: Call) -> impl Future<Output = Option<Reply>> + use<> {
        let (task, answer) = oneshot::channel();
        // A call that is not made drops its waiter.
        match self.own_run(server) {
            Some(own) => drop(self.own.send((own, call, task))),
            None => drop(self.call(server, call, Waiting::Task(task))),
        }
        async move { answer.await.ok() }
    }

    /// A server said something by a way of its own: it is there, and calls may wait for this way.
    pub fn heard_of(&self, server: ServerId) {
        if let Some(link) = lock(&self.links).get(&server) {
            link.hear();
            link.wake.notify_one();
        }
    }

    /// For how long a server has been silent. The link stays open to find that out; a new one counts as just heard.
    #[must_use]
    pub fn silence(&self, server: ServerId) -> Duration {
        if self.own_run(server).is_some() {
            Duration::ZERO
        } else {
            self.using(&self.link(server)).heard.elapsed()
        }
    }

    /// Whether a server is connected, and has just been heard.
    #[must_use]
    pub fn answers(&self, server: ServerId) -> bool {
        self.silence(server) < SUSPECT_AFTER
            && (self.own_run(server).is_some() || self.run_of(server).is_some())
    }

    /// Whether the connection to a server has broken, or calls to it have had no answer for too long.
    #[must_use]
    pub fn is_lost(&self, server: ServerId) -> bool {
        self.look(server, |state| {
            state.is_broken || !state.waiting.is_empty() && state.heard.elapsed() >= SUSPECT_AFTER
        })
    }

    /// Whether calls to a server fail at once.
    #[must_use]
    pub fn is_down(&self, server: ServerId) -> bool {
        self.look(server, |state| state.is_down)
    }

    /// Whether a server must answer some messages before it gets more.
    #[must_use]
    pub fn is_full(&self, server: ServerId) -> bool {
        self.look(server, State::is_full)
    }

    /// The run of a server that is connected.
    #[must_use]
    pub fn run_of(&self, server: ServerId) -> Option<ServerRun> {
        self.look(server, |state| state.connected)
    }

    /// How often messages for a run were lost.
    #[must_use]
    pub fn dropped(&self, run: ServerRun) -> u64 {
        self.look(run.server, |state| if state.dropped.0 == run.incarnation { state.dropped.1 } else { 0 })
    }

    /// Notes that a run has not got messages that it wanted.
    pub fn note_drop(&self, run: ServerRun) {
        let link = self.link(run.server);
        let dropped = &mut link.state().dropped;
        *dropped = (*dropped).max((run.incarnation, 0));
        dropped.1 += 1;
    }

    fn own_run(&self, server: ServerId) -> Option<ServerRun> {
        self.node.peers.identity().map(|own| own.run).filter(|own| own.server == server)
    }

    fn look<T: Default>(&self, server: ServerId, look: impl FnOnce(&State) -> T) -> T {
        lock(&self.links).get(&server).map(|link| look(&link.state())).unwrap_or_default()
    }

    fn link(&self, server: ServerId) -> Arc<Link> {
        Arc::clone(lock(&self.links).entry(server).or_insert_with(|| Arc::new(Link::new(server))))
    }

    /// Opens a link that is closed, and keeps it from becoming idle.
    fn using<'a>(&self, link: &'a Arc<Link>) -> MutexGuard<'a, State> {
        let mut state = link.state();
        state.used = Instant::now();
        if std::mem::take(&mut state.is_closed) {
            (state.heard, state.is_down, state.is_broken) = (state.used, false, false);
            self.node.spawn(keep(Arc::clone(&self.node), Arc::clone(link)));
        }
        state
    }
}

impl State {
    fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.used.elapsed() > limits::ROOM_LINK_IDLE
    }

    fn is_full(&self) -> bool {
        self.waiting_bytes >= LINK_FULL_BYTES || self.waiting.len() >= limits::ROOM_CALLS_WAITING_MAX
    }

    fn enqueue(&mut self, call: Call, waiting: Waiting) {
        let call = v1::RoomCall { id: self.next, call: Some(call) };
        let bytes = call.encoded_len() + super::PARCEL_BYTES;
        self.waiting.insert(self.next, (waiting, bytes));
        self.waiting_bytes += bytes;
        self.next += 1;
        // If the connection has just ended, the call fails with all others.
        let _ = self.mailbox.put_within(call, bytes, None);
    }
}

impl Link {
    fn new(server: ServerId) -> Self {
        let now = Instant::now();
        let state = State {
            mailbox: Mailbox::new(limits::ROOM_CALLS_BYTES_MAX),
            connected: None,
            is_broken: false,
            is_down: false,
            waiting: IdMap::default(),
            waiting_bytes: 0,
            next: 0,
            dropped: (Incarnation(0), 0),
            heard: now,
            used: now,
            is_closed: true,
        };
        Self { server, state: Mutex::new(state), wake: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    fn answered(&self, reply: v1::RoomReply) {
        let mut state = self.state();
        let Some((waiting, bytes)) = state.waiting.remove(&reply.id) else { return };
        state.waiting_bytes -= bytes;
        drop(state);
        match reply.reply {
            Some(reply) => waiting.answer(reply),
            None => waiting.fail(CallFailed::Lost),
        }
    }

    fn hear(&self) {
        let mut state = self.state();
        (state.heard, state.is_down, state.is_broken) = (Instant::now(), false, false);
    }

    /// An attempt to connect has failed. If the server was heard after it `began`, the calls wait for the next one.
    fn did_not_connect(&self, began: Instant) {
        let state = self.state();
        if state.heard <= began {
            Self::fail_all(state, CallFailed::NotSent);
        }
    }

    fn fail_all(mut state: MutexGuard<'_, State>, why: CallFailed) {
        (state.connected, state.is_broken) = (None, true);
        state.is_down = state.heard.elapsed() >= limits::ROOM_SILENCE;
        let mailbox = std::mem::replace(&mut state.mailbox, Mailbox::new(limits::ROOM_CALLS_BYTES_MAX));
        let waiting = std::mem::take(&mut state.waiting);
        state.waiting_bytes = 0;
        // The next message carries the new count.
        state.dropped.1 +=
            u64::from(waiting.values().any(|(waiting, _)| matches!(waiting, Waiting::Flight(_))));
        drop(state);
        mailbox.end(None);
        BTreeMap::from_iter(waiting).into_values().for_each(|(waiting, _)| waiting.fail(why));
    }

    /// Closes the stream if it was not used lately and no call waits.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state();
        state.is_closed = state.is_idle();
        if state.is_closed {
            (state.is_broken, state.is_down) = (false, false);
        }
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
    let (run, replies) = opened.inspect_err(|_| link.did_not_connect(began))?;
    link.state().connected = Some(run);
    link.hear();
    let ended = take_replies(link, &mailbox, replies).await;
    Link::fail_all(link.state(), CallFailed::Lost);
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
                if link.state().is_idle() {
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
) -> Result<(ServerRun, Streaming<v1::TalkResponse>), Status> {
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
    Ok((run, replies))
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
        let link = Link::new(ServerId(1));
        let long_ago = Instant::now().checked_sub(limits::ROOM_SILENCE).unwrap();
        link.state().heard = long_ago;
        link.did_not_connect(long_ago);
        assert!(link.state().is_down);
        link.hear();
        let (task, mut answer) = oneshot::channel();
        link.state().enqueue(Call::Count(v1::RoomCount::default()), Waiting::Task(task));
        link.did_not_connect(long_ago);
        assert_eq!(answer.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        link.did_not_connect(Instant::now());
        assert_eq!(answer.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    }
}
