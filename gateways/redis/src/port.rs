//! What the connections of a port share.

use crate::hub::Hub;
use crate::limits::{BUFFERS_BYTES_MAX, CLIENTS_MAX, TOKEN_CHECK_KEPT};
use crate::lock;
use crate::order::{Order, Turn};
use crate::peer::Peer;
use crate::session::Session;
use crate::socket::Socket;
use crate::statistics::{KeyCounts, Statistics};
use crate::table::RedisTable;
use ebla_client::Error;
use ebla_gateway::{Accounts, Budget, ConnectionLimit, Incoming, LazyClient, Port};
use ebla_tls::Transport;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

/// How a port reaches its table, and whom it lets in.
pub struct Settings {
    /// The name of the table.
    pub table: String,
    /// The host and port that `CLUSTER` names. By default it is the address at which the connection arrived.
    pub advertised: Option<(String, u16)>,
    /// A client for each token.
    pub accounts: Accounts<Account>,
    /// The TLS of connections.
    pub transport: Transport,
    /// If set, only programs of this machine may connect without TLS.
    pub needs_tls: bool,
}

/// What the connections of one token share.
pub struct Account {
    pub(crate) client: LazyClient,
    pub(crate) key_counts: Arc<KeyCounts>,
    checked: Mutex<Option<(Instant, Result<(), Error>)>>,
    hub: OnceLock<Hub>,
}

impl From<LazyClient> for Account {
    fn from(client: LazyClient) -> Self {
        Self { client, key_counts: Arc::default(), checked: Mutex::default(), hub: OnceLock::new() }
    }
}

impl Account {
    /// Whether the cluster accepts its token, or its lack of one.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        if let Some((_, verdict)) =
            lock(&self.checked).as_ref().filter(|(at, _)| at.elapsed() < TOKEN_CHECK_KEPT)
        {
            return verdict.clone();
        }
        let verdict = self.client.get().await?.authenticate().await;
        // Only an accepted token can be throttled.
        let verdict = verdict.or_else(|error| error.throttled_for().map(drop).ok_or(error));
        lock(&self.checked).insert((Instant::now(), verdict)).1.clone()
    }

    pub(crate) fn hub(&self, table: &RedisTable, token: &str) -> &Hub {
        self.hub.get_or_init(|| Hub::start(table.clone(), token))
    }
}

pub(crate) struct Gateway {
    pub settings: Settings,
    pub began: Instant,
    /// Names it as a node of Redis Cluster.
    pub id: String,
    pub accepted: AtomicU64,
    pub rejected: AtomicU64,
    pub statistics: Mutex<Statistics>,
    /// Those of closed connections.
    past_commands: AtomicU64,
    peers: Mutex<BTreeMap<u64, Arc<Peer>>>,
    buffers: Budget,
    order: Arc<Order>,
}

/// Serves Redis's protocol until the port is stopped.
#[must_use]
pub fn start(listener: TcpListener, limit: ConnectionLimit, settings: Settings) -> Port {
    let (id, buffers) = (format!("{:040x}", rand::random::<u128>()), Budget::new(BUFFERS_BYTES_MAX));
    let gateway = Arc::new(Gateway {
        settings,
        began: Instant::now(),
        id,
        accepted: 0.into(),
        rejected: 0.into(),
        statistics: Mutex::default(),
        past_commands: 0.into(),
        peers: Mutex::default(),
        buffers,
        order: Arc::default(),
    });
    Port::start(listener, "redis", limit, move |incoming| Arc::clone(&gateway).attend(incoming))
}

impl Gateway {
    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        lock(&self.peers).values().cloned().collect()
    }

    pub(crate) fn forget(&self, peer: &Peer) {
        let mut peers = lock(&self.peers);
        if peers.remove(&peer.id).is_some() {
            self.past_commands.fetch_add(peer.commands(), Ordering::Relaxed);
        }
    }

    /// The commands that all its connections have sent.
    pub(crate) fn commands(&self) -> u64 {
        let peers = lock(&self.peers);
        self.past_commands.load(Ordering::Relaxed) + peers.values().map(|peer| peer.commands()).sum::<u64>()
    }

    async fn attend(self: Arc<Self>, incoming: Incoming) -> io::Result<()> {
        let (id, stop) = (self.accepted.fetch_add(1, Ordering::Relaxed) + 1, incoming.stop_signal());
        let peer = Arc::new(Peer::new(id, incoming.address, incoming.stream.local_addr()?));
        let mut connection = incoming.handshake(&self.settings.transport).await?;
        if self.settings.needs_tls && connection.is_plain() && !peer.address.ip().to_canonical().is_loopback()
        {
            return connection.write_all(b"-ERR this port needs TLS: connect with rediss://\r\n").await;
        }
        if lock(&self.peers).len() >= CLIENTS_MAX {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return connection.write_all(b"-ERR max number of clients reached\r\n").await;
        }
        lock(&self.peers).insert(id, Arc::clone(&peer));
        let turn = Turn::new(Arc::clone(&self.order), Arc::clone(&peer));
        let mut session =
            Session::new(Socket::new(connection, self.buffers.clone(), turn), self, Arc::clone(&peer), stop);
        let ended = tokio::select! {
            biased;
            () = peer.killed.notified() => Ok(()),
            ended = session.run() => ended,
        };
        Box::pin(session.finish()).await;
        peer.state().has_ended = true;
        peer.settled.notify_waiters();
        ended
    }
}
