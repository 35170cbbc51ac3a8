//! Raft messages to and from the other masters: one stream per peer.
//!
//! Nothing here waits, and no message is retried. A full queue drops messages, and a broken stream is opened
//! again for the next ones. Raft repeats lost messages only after it was told of the loss; after a snapshot
//! it would wait without end. So this module keeps the fate of messages for each peer until the Raft thread
//! asks for it ([`Outbox::news`]).
//!
//! Each message also says which committed entry its sender has on disk, and what the receiver last reported
//! of itself. So a master whose disk dropped the end of its log learns of it, also from a master that asks
//! for its vote.

use super::view::View;
use crate::limits::{
    MASTER_MESSAGE_BYTES_MAX, PEER_CONNECT_TIMEOUT, PEER_PLACES_MAX, PEER_QUEUE_MAX, PEER_REFUSED_RETRY,
    PEER_RETRY, UP_SILENCE,
};
use crate::roster::Known;
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::access::{Gate, Line};
use ebla_proto::v1::meta_raft_service_client::MetaRaftServiceClient;
use ebla_proto::v1::{SendRequest, SendResponse};
use ebla_tls::Transport;
use protobuf::Message as _;
use raft::eraftpb::{EntryType, Message, MessageType};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::AbortHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Endpoint;
use tonic::{Code, Response, Status};

/// The queues to all peers. Peers come and go with the members of the group.
#[derive(Clone, Default)]
pub(crate) struct Outbox {
    links: Arc<Links>,
}

#[derive(Default)]
struct Links {
    peers: RwLock<BTreeMap<u64, Peer>>,
    /// None in tests, whose messages end in a queue.
    ways: Option<Ways>,
    /// Whether this master ends: no stream begins any more.
    ends: AtomicBool,
}

/// What each stream needs.
#[derive(Clone)]
struct Ways {
    runtime: Handle,
    view: Arc<View>,
    transport: Transport,
    /// Knows whether this master asks its callers for tokens.
    gate: Gate,
    /// Where this master is reached.
    own_address: String,
}

struct Peer {
    queue: Sender<Message>,
    connected: Arc<AtomicBool>,
    news: Arc<News>,
    places: Arc<Places>,
    /// The last committed entry that the peer had on disk, as it reports.
    committed: Arc<AtomicU64>,
    task: Option<AbortHandle>,
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

/// Where a peer may be reached, the likeliest place first. There is always one.
struct Places(Mutex<Vec<String>>);

impl Places {
    fn new(address: &str) -> Self {
        Self(Mutex::new(vec![address.to_owned()]))
    }

    fn all(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts an address first: the peer itself reports it.
    fn prefer(&self, address: &str) {
        let mut all = self.all();
        if all.first().is_none_or(|first| first != address) {
            all.retain(|other| other != address);
            all.insert(0, address.to_owned());
            all.truncate(PEER_PLACES_MAX);
        }
    }

    /// Adds an address that the metadata or the flags have.
    fn add(&self, address: &str) {
        let mut all = self.all();
        if !all.iter().any(|other| other == address) {
            all.truncate(PEER_PLACES_MAX - 1);
            all.push(address.to_owned());
        }
    }

    /// The address for the next try, after so many tries that failed.
    fn at(&self, tries: usize) -> String {
        let all = self.all();
        all.get(tries % all.len().max(1)).cloned().unwrap_or_default()
    }
}

/// The fate of the messages to a peer since the Raft thread last asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Fate {
    /// Some were dropped.
    pub lost: bool,
    /// Whether the last snapshot was handed to the network; none if there was none.
    pub snapshot_sent: Option<bool>,
}

#[derive(Default)]
struct News(Mutex<Fate>);

impl News {
    fn tell(&self, message: &Message, sent: bool) {
        let mut fate = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        fate.lost |= !sent;
        if message.msg_type == MessageType::MsgSnapshot as i32 {
            fate.snapshot_sent = Some(sent);
        }
    }

    fn tell_lost(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).lost = true;
    }

    fn take(&self) -> Fate {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Outbox {
    /// An outbox without peers. Call it in a runtime.
    pub fn new(view: &Arc<View>, (transport, gate): (&Transport, Gate), own_address: &str) -> Self {
        let (runtime, view, transport) = (Handle::current(), Arc::clone(view), transport.clone());
        let ways = Some(Ways { runtime, view, transport, gate, own_address: own_address.to_owned() });
        Self { links: Arc::new(Links { ways, ..Links::default() }) }
    }

    /// Keeps a stream to each of these masters, and to no other one.
    pub fn follow(&self, own_id: u64, masters: &BTreeMap<u64, Known>) {
        let mut peers = self.links.change();
        peers.retain(|id, _| masters.contains_key(id));
        for (id, known) in masters.iter().filter(|(id, _)| **id != own_id) {
            match peers.get(id) {
                Some(peer) => peer.places.add(&known.address),
                None => self.links.open(&mut peers, *id, &known.address),
            }
        }
    }

    /// Notes an address at which a master may be reached.
    pub fn suggest(&self, id: u64, address: &str) {
        if let Some(peer) = self.links.peers().get(&id) {
            peer.places.add(address);
        }
    }

    /// Notes the address that a master reports for itself. It may have joined while this one was offline.
    pub fn meet(&self, id: u64, address: &str) {
        if let Some(peer) = self.links.peers().get(&id) {
            peer.places.prefer(address);
            return;
        }
        self.links.open(&mut self.links.change(), id, address);
    }

    /// A master says which committed entry it has on disk.
    pub fn hear_committed(&self, id: u64, index: u64) {
        if let Some(peer) = self.links.peers().get(&id) {
            peer.committed.fetch_max(index, Ordering::AcqRel);
        }
    }

    /// The last committed entry that a master has reported.
    pub fn committed_of(&self, id: u64) -> u64 {
        self.links.peers().get(&id).map_or(0, |peer| peer.committed.load(Ordering::Acquire))
    }

    /// Puts a message into its peer's queue, or drops it when the queue is full.
    pub fn send(&self, message: Message) {
        let peers = self.links.peers();
        let Some(peer) = peers.get(&message.to) else { return };
        if let Err(error) = peer.queue.try_send(message) {
            let (TrySendError::Full(message) | TrySendError::Closed(message)) = error;
            peer.news.tell(&message, false);
        }
    }

    /// The fate of the messages since the last call, by peer.
    pub fn news(&self) -> Vec<(u64, Fate)> {
        self.links.peers().iter().map(|(id, peer)| (*id, peer.news.take())).collect()
    }

    /// Whether the stream to a peer stands.
    pub fn is_connected(&self, peer: u64) -> bool {
        self.links.peers().get(&peer).is_some_and(|peer| peer.connected.load(Ordering::Relaxed))
    }

    /// Ends every stream for good.
    pub fn end(&self) {
        let mut peers = self.links.change();
        self.links.ends.store(true, Ordering::Relaxed);
        peers.clear();
    }
}

impl Links {
    fn peers(&self) -> RwLockReadGuard<'_, BTreeMap<u64, Peer>> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self) -> RwLockWriteGuard<'_, BTreeMap<u64, Peer>> {
        self.peers.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn open(&self, peers: &mut BTreeMap<u64, Peer>, id: u64, address: &str) {
        if let Some(ways) = self.ways.as_ref().filter(|_| !self.ends.load(Ordering::Relaxed)) {
            peers.entry(id).or_insert_with(|| ways.open(id, address));
        }
    }
}

impl Ways {
    /// Begins to keep a stream to a master.
    fn open(&self, peer: u64, address: &str) -> Peer {
        let (queue, messages) = channel(PEER_QUEUE_MAX);
        let (connected, news) = (Arc::<AtomicBool>::default(), Arc::<News>::default());
        let (places, committed) = (Arc::new(Places::new(address)), Arc::<AtomicU64>::default());
        let link = Link {
            peer,
            places: Arc::clone(&places),
            connected: Arc::clone(&connected),
            news: Arc::clone(&news),
            committed: Arc::clone(&committed),
            ways: self.clone(),
        };
        let task = self.runtime.spawn(link.run(messages)).abort_handle();
        Peer { queue, connected, news, places, committed, task: Some(task) }
    }
}

#[cfg(test)]
impl Outbox {
    /// The way to one peer, as far as the queue.
    pub fn to_queue(peer: u64, capacity: usize) -> (Self, Receiver<Message>) {
        let outbox = Self::default();
        (outbox.clone(), outbox.queue_to(peer, capacity))
    }

    /// Notes that a message has left, as the stream to its peer does.
    pub fn note_left(&self, message: &Message) {
        if let Some(peer) = self.links.peers().get(&message.to) {
            peer.news.tell(message, true);
        }
    }

    /// The way to one more peer, as far as the queue.
    pub fn queue_to(&self, peer: u64, capacity: usize) -> Receiver<Message> {
        let (queue, messages) = channel(capacity);
        let (connected, news, places) = (Arc::default(), Arc::default(), Arc::new(Places::new("")));
        let committed = Arc::default();
        let peer_here = Peer { queue, connected, news, places, committed, task: None };
        self.links.change().insert(peer, peer_here);
        messages
    }
}

/// How masters reach each other.
pub(crate) fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint
        .connect_timeout(PEER_CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(UP_SILENCE)
        .keep_alive_timeout(UP_SILENCE)
        .keep_alive_while_idle(true))
}

/// Whether a server does not accept the secret of this master.
pub(crate) fn is_refusal(status: &Status) -> bool {
    matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
}

/// A message out of its bytes.
pub(crate) fn decode(bytes: &[u8]) -> Option<Message> {
    let mut message = Message::default();
    message.merge_from_bytes(bytes).ok()?;
    // Reading an unknown kind panics inside the library: such a message is none.
    let known = MessageType::from_i32(message.msg_type).is_some()
        && message.entries.iter().all(|entry| EntryType::from_i32(entry.entry_type).is_some());
    known.then_some(message)
}

struct Link {
    peer: u64,
    places: Arc<Places>,
    connected: Arc<AtomicBool>,
    news: Arc<News>,
    committed: Arc<AtomicU64>,
    ways: Ways,
}

impl Link {
    async fn run(self, mut messages: Receiver<Message>) {
        // Why the last connection ended: one that is refused is tried again several times a second.
        let mut told: Option<String> = None;
        let mut tries_in_vain = 0;
        loop {
            let (began, address) = (Instant::now(), self.places.at(tries_in_vain));
            let why = match self.connect(&address).await {
                Ok(line) => self.stream(line, &mut messages).await,
                Err(why) => why,
            };
            let is_refused = is_refusal(&why);
            let has_lasted = began.elapsed() > UP_SILENCE;
            if self.connected.swap(false, Ordering::Relaxed) {
                // What the stream had taken may not have arrived.
                self.news.tell_lost();
                let why = why.message().to_owned();
                if has_lasted || told.as_ref() != Some(&why) {
                    tracing::warn!(peer = self.peer, address, %why, "lost the connection to a master");
                }
                told = Some(why);
            }
            tries_in_vain = if has_lasted { 0 } else { tries_in_vain + 1 };
            self.drop_waiting(&mut messages);
            tokio::time::sleep(if is_refused { PEER_REFUSED_RETRY } else { PEER_RETRY }).await;
        }
    }

    async fn connect(&self, address: &str) -> Result<Line, Status> {
        let endpoint = endpoint(address).map_err(|error| Status::invalid_argument(error.to_string()))?;
        let connected = self.ways.transport.connect(&endpoint).await;
        connected.map_err(|error| Status::unavailable(error.to_string()))
    }

    /// Sends until the stream breaks. Gives the reason.
    async fn stream(&self, line: Line, messages: &mut Receiver<Message>) -> Status {
        let why = |ended: Result<Response<SendResponse>, Status>| match ended {
            Ok(_) => Status::unavailable("the master is stopping"),
            Err(status) => status,
        };
        let mut client = MetaRaftServiceClient::new(line).max_decoding_message_size(MASTER_MESSAGE_BYTES_MAX);
        let (sink, requests) = channel_pair();
        let mut call = std::pin::pin!(client.send(ReceiverStream::new(requests)));
        self.connected.store(true, Ordering::Relaxed);
        loop {
            let message = tokio::select! {
                ended = &mut call => return why(ended),
                message = messages.recv() => message,
            };
            let Some(message) = message else { return Status::unavailable("this master is stopping") };
            let Some(request) = self.request(&message) else {
                self.news.tell(&message, false);
                continue;
            };
            let sent = tokio::select! {
                ended = &mut call => Err(why(ended)),
                sent = sink.send(request) => sent.map_err(|_| Status::unavailable("the stream is closed")),
            };
            self.news.tell(&message, sent.is_ok());
            if let Err(why) = sent {
                return why;
            }
        }
    }

    fn request(&self, message: &Message) -> Option<SendRequest> {
        let bytes = message.write_to_bytes().ok()?;
        let cluster_id = self.ways.view.state().cluster_id().map(|id| id.to_string());
        Some(SendRequest {
            message: bytes.into(),
            cluster_id: cluster_id.unwrap_or_default(),
            protection: Some(self.ways.transport.protection(self.ways.gate.mode())),
            address: self.ways.own_address.clone(),
            cluster_version: ClusterVersion::NEWEST.0,
            committed: self.ways.view.committed(),
            receiver_committed: self.committed.load(Ordering::Acquire),
        })
    }

    /// What waited for a peer that is offline is of no use when it is back.
    fn drop_waiting(&self, messages: &mut Receiver<Message>) {
        while let Ok(message) = messages.try_recv() {
            self.news.tell(&message, false);
        }
    }
}

fn channel_pair() -> (Sender<SendRequest>, Receiver<SendRequest>) {
    channel(PEER_QUEUE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_looked_for_where_it_says_first_and_then_elsewhere() {
        let places = Places::new("recorded:1");
        places.add("flag:1");
        places.prefer("said:1");
        assert_eq!([0, 1, 2, 3].map(|tries| places.at(tries)), ["said:1", "recorded:1", "flag:1", "said:1"]);
        (0..10).for_each(|number| places.prefer(&format!("said:{number}")));
        let all = places.all().clone();
        assert_eq!((all.len(), all[0].as_str()), (PEER_PLACES_MAX, "said:9"));
        places.add("newer:1");
        let all = places.all().clone();
        assert_eq!((all.len(), all[PEER_PLACES_MAX - 1].as_str()), (PEER_PLACES_MAX, "newer:1"));
    }
}
