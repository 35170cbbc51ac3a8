//! The streams to other servers: one to each, opened by the first message. Messages that wait share a frame.
//!
//! A call leaves only on a stream that its server has accepted. So a server that is down causes no unknown outcome.

use super::limits::{ANSWER_GRACE_MS, FRAME, LINK_BYTES_MAX, LINK_OPEN_TIMEOUT, LINK_RETRY_PAUSE};
use super::message::{Message, encode};
use crate::copies::replication::connect_peer;
use crate::host::id_map::IdMap;
use crate::host::mailbox::{Frames, Mailbox};
use crate::request::Node;
use borsh::BorshDeserialize;
use bytes::Bytes;
use ebla_kernel::ids::ServerId;
use ebla_kernel::transaction::Notice;
use ebla_proto::error::ApiError;
use ebla_proto::v1::transaction_peer_service_client::TransactionPeerServiceClient;
use ebla_proto::v1::{RelayRequest, RelayResponse, RelayedAnswer};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_stream::StreamExt as _;
use tonic::{Status, Streaming};

/// The streams of a server, each with its task.
#[derive(Default)]
pub(super) struct Links(Mutex<IdMap<ServerId, Kept>>);

type Kept = (Arc<Link>, JoinHandle<()>);

/// One stream. Another link replaces it when it has ended.
pub(super) struct Link {
    mailbox: Arc<Mailbox<Bytes>>,
    is_accepted: watch::Receiver<bool>,
    next_id: AtomicU64,
    waiting: Mutex<Waiting>,
}

type Waiting = IdMap<u64, oneshot::Sender<RelayedAnswer>>;

impl Links {
    pub fn to(&self, node: &Arc<Node>, server: ServerId) -> Arc<Link> {
        let mut links = self.0.lock().expect("no holder of this lock panics");
        if let Some((link, _)) = links.get(&server).filter(|(_, task)| !task.is_finished()) {
            return Arc::clone(link);
        }
        let ((accepted, is_accepted), mailbox) = (watch::channel(false), Mailbox::new(LINK_BYTES_MAX));
        let link =
            Arc::new(Link { mailbox, is_accepted, next_id: AtomicU64::new(0), waiting: Mutex::default() });
        let task = node.spawn(Arc::clone(&link).keep(Arc::clone(node), server, accepted));
        links.insert(server, (Arc::clone(&link), task));
        link
    }
}

impl Link {
    pub fn notify(&self, notice: Notice) {
        self.send(&Message::Notice(notice));
    }

    /// Sends the message that `make` builds with its id. Without an answer it gives `unsent` or `lost`.
    pub async fn ask<T: BorshDeserialize>(
        &self,
        make: impl FnOnce(u64) -> Message,
        timeout_ms: u64,
        [unsent, lost]: [T; 2],
    ) -> Result<T, ApiError> {
        let until = Instant::now() + Duration::from_millis(timeout_ms + ANSWER_GRACE_MS);
        if !matches!(
            timeout_at(until, self.is_accepted.clone().wait_for(|is_accepted| *is_accepted)).await,
            Ok(Ok(_))
        ) {
            return Ok(unsent);
        }
        let (id, (reply, answer)) = (self.next_id.fetch_add(1, Ordering::Relaxed), oneshot::channel());
        self.waiting().insert(id, reply);
        if !self.send(&make(id)) {
            self.waiting().remove(&id);
            return Ok(unsent);
        }
        match timeout_at(until, answer).await {
            Ok(Ok(RelayedAnswer { error: Some(error), .. })) => Err(error.into()),
            Ok(Ok(RelayedAnswer { answer, .. })) => Ok(borsh::from_slice(&answer).unwrap_or(lost)),
            Ok(Err(_)) | Err(_) => Ok(lost),
        }
    }

    /// False if the stream has ended or is full.
    fn send(&self, message: &Message) -> bool {
        let encoded = encode(message);
        let bytes = encoded.len();
        self.mailbox.put(encoded, bytes).is_ok()
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().expect("no holder of this lock panics")
    }

    async fn keep(self: Arc<Self>, node: Arc<Node>, server: ServerId, accepted: watch::Sender<bool>) {
        if let Err(status) = self.serve(node, server, accepted).await {
            tracing::debug!(%server, %status, "the stream for transactions has ended");
        }
        self.mailbox.end(Some(Status::cancelled("the stream has ended")));
        self.waiting().clear();
        tokio::time::sleep(LINK_RETRY_PAUSE).await;
    }

    /// Serves the stream until it breaks. The pings of its connection find a silent server.
    async fn serve(
        &self,
        node: Arc<Node>,
        server: ServerId,
        accepted: watch::Sender<bool>,
    ) -> Result<(), Status> {
        let opened = timeout(LINK_OPEN_TIMEOUT, self.open(node, server)).await;
        let mut frames = opened.map_err(|_| Status::deadline_exceeded("the server does not answer"))??;
        accepted.send_replace(true);
        while let Some(frame) = frames.message().await? {
            let mut waiting = self.waiting();
            for answer in frame.answers {
                if let Some(reply) = waiting.remove(&answer.id) {
                    // Its caller may have given up.
                    let _ = reply.send(answer);
                }
            }
        }
        Ok(())
    }

    async fn open(&self, node: Arc<Node>, server: ServerId) -> Result<Streaming<RelayResponse>, Status> {
        let greeting = node.peers.identity().map(|own| own.greeting(server));
        let first = tokio_stream::once(RelayRequest { greeting, messages: Vec::new() });
        let frames = Frames::new(Arc::clone(&self.mailbox), FRAME, |messages| RelayRequest {
            greeting: None,
            messages,
        });
        let mut client = TransactionPeerServiceClient::new(connect_peer(&node, server).await?)
            .max_decoding_message_size(LINK_BYTES_MAX);
        Ok(client.relay(first.chain(frames.map_while(Result::ok))).await?.into_inner())
    }
}
