//! Connections: one per address and lane, opened on first use, kept, and opened again by the
//! transport after a loss. Knows nothing of tables or routes.
//!
//! The clients of a gateway, one for each token, take their connections from one pool.
//!
//! An unread stream keeps its flow control window. So the window of a connection for scans is the sum of its
//! streams' windows, and a further connection takes the scans that do not fit.

use crate::error::Error;
use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, FIRST_SCANS_MAX, FRAGMENT_OUTPUT_BYTES_MAX,
    FURTHER_SCAN_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, MESSAGE_BYTES_MAX, POOL_LINES_MAX,
    POOL_STREAMS_MAX, ROOM_STREAM_WINDOW_BYTES, STREAM_WINDOW_BYTES,
};
use ebla_proto::access::{Credential, Line};
use ebla_proto::codec::Whole;
use ebla_proto::error::Reason;
use ebla_proto::message::WIRE_FRAME_BYTES;
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_tls::{OneTask, Transport};
use futures::Stream;
use prost::Message;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Endpoint, Uri};
use tonic::{Request, Status, Streaming};

/// What a connection carries: a scan's rows must not stand in the way of small calls.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Lane {
    /// Small calls, frames and pushes.
    Calls,
    /// Streams of rows.
    Scans,
    /// Everything about rooms.
    Rooms,
    /// Streams of changes, which a slow consumer may leave unread.
    Watches,
    /// The rooms and watches of a gateway's users.
    Subscriptions,
}

type Connections = Mutex<HashMap<(String, Lane), Vec<Line>>>;

/// The window of a connection whose streams may stay unread.
const SHARED_WINDOW_BYTES: u32 = POOL_STREAMS_MAX * STREAM_WINDOW_BYTES;

/// The connections of one client. Bounded by the addresses of the cluster.
#[derive(Debug)]
pub(crate) struct Channels {
    transport: Transport,
    open: Connections,
    pool: Arc<Pool>,
    /// The token for connections of the pool; none if this client has its own connections.
    pooled_as: Option<Credential>,
    /// Whether that token is a JWT. Then the client is a *user* of a gateway.
    pub(crate) is_user: bool,
}

/// Connections that clients with different tokens share.
#[derive(Debug)]
struct Pool {
    open: Connections,
    lines: Arc<Semaphore>,
}

impl Lane {
    /// The window of each stream on the connection with this index, and how many streams that takes.
    fn streams(self, index: usize) -> (u32, usize) {
        match self {
            // The answers of small calls are always read.
            Self::Calls => (STREAM_WINDOW_BYTES, usize::MAX),
            Self::Scans if index == 0 => (STREAM_WINDOW_BYTES, FIRST_SCANS_MAX),
            Self::Scans => {
                (FURTHER_SCAN_WINDOW_BYTES, (SHARED_WINDOW_BYTES / FURTHER_SCAN_WINDOW_BYTES) as usize)
            }
            Self::Rooms => (ROOM_STREAM_WINDOW_BYTES, POOL_STREAMS_MAX as usize),
            Self::Watches | Self::Subscriptions => (STREAM_WINDOW_BYTES, POOL_STREAMS_MAX as usize),
        }
    }
}

impl Channels {
    /// Connections of this transport.
    pub(crate) fn new(transport: Transport) -> Self {
        let pool = Pool { open: Mutex::default(), lines: Arc::new(Semaphore::new(POOL_LINES_MAX)) };
        Self { transport, open: Mutex::default(), pool: Arc::new(pool), pooled_as: None, is_user: false }
    }

    /// Connections of the pool, for the holder of a token.
    pub(crate) fn pooled_as(&self, credential: Credential, is_user: bool) -> Self {
        let transport = self.transport.clone().showing(credential.clone());
        Self {
            transport,
            open: Mutex::default(),
            pool: Arc::clone(&self.pool),
            pooled_as: Some(credential),
            is_user,
        }
    }

    /// The header with its token, if this client uses the pool.
    pub(crate) fn authorization(&self) -> bytes::Bytes {
        self.pooled_as.as_ref().map(Credential::authorization).unwrap_or_default().to_vec().into()
    }

    /// The permits for lines, if this client uses the pool.
    pub(crate) fn pooled_lines(&self) -> Option<Arc<Semaphore>> {
        self.pooled_as.as_ref().map(|_| Arc::clone(&self.pool.lines))
    }

    /// The connection to `address`; made lazily, so this never waits.
    pub(crate) fn get(&self, address: &str, lane: Lane) -> Result<Line, Error> {
        // A server slows a publisher down by not reading its stream. Users have credits instead of a connection.
        let pooled_as = self.pooled_as.as_ref().filter(|_| lane != Lane::Rooms || self.is_user);
        let open = if pooled_as.is_some() { &self.pool.open } else { &self.open };
        let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
        let connections = open.entry((address.to_owned(), lane)).or_default();
        // Connections count against the limit of a token, and most watches are idle.
        let grows = pooled_as.is_some() || lane == Lane::Scans;
        let has_space = |(index, line): &(usize, &Line)| !grows || line.users() < lane.streams(*index).1;
        if let Some((_, line)) = connections.iter().enumerate().find(has_space) {
            return Ok(pooled_as.map_or_else(|| line.clone(), |credential| credential.sharing(line)));
        }
        let mut endpoint = endpoint(address)?.initial_stream_window_size(lane.streams(connections.len()).0);
        if grows || lane == Lane::Watches {
            endpoint = endpoint.initial_connection_window_size(SHARED_WINDOW_BYTES);
        }
        // It shows the token of this client, which the pool must not keep.
        let line = self.transport.connect_lazy(&endpoint);
        connections.push(if pooled_as.is_some() {
            Credential::default().sharing(&line)
        } else {
            line.clone()
        });
        Ok(line)
    }

    /// Keeps a connection that was made eagerly, unless the pool serves this client.
    pub(crate) fn keep(&self, address: &str, line: Line) {
        if self.pooled_as.is_some() {
            return;
        }
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.insert((address.to_owned(), Lane::Calls), vec![line]);
    }

    /// What it takes to open a connection to `address` that carries no gRPC.
    pub(crate) fn way_to(&self, address: &str) -> Result<(Transport, Uri), Error> {
        Ok((self.transport.clone(), endpoint(address)?.uri().clone()))
    }

    /// Opens a connection to `address` now.
    pub(crate) async fn connect(&self, address: &str) -> Result<Line, Error> {
        let endpoint = endpoint(address)?;
        match tokio::time::timeout(CONNECT_TIMEOUT, self.transport.connect(&endpoint)).await {
            Ok(Ok(line)) => Ok(line),
            Ok(Err(error)) => Err(Error::new(Reason::Unavailable, error.to_string())),
            Err(_) => Err(Error::new(Reason::Unavailable, "no answer")),
        }
    }
}

/// Opens a stream as a generated client does, for callers that choose the path or encode the requests themselves.
pub(crate) async fn open_stream<Q: Message + 'static, A: Message + Default + 'static>(
    line: Line,
    path: &'static str,
    requests: impl Stream<Item = Q> + Send + 'static,
) -> Result<Streaming<A>, Status> {
    // The rows of a query are the longest responses.
    let mut grpc = Grpc::new(line).max_decoding_message_size(FRAGMENT_OUTPUT_BYTES_MAX);
    grpc.ready().await.map_err(|error| Status::unknown(format!("the connection is not ready: {error}")))?;
    let path = PathAndQuery::from_static(path);
    Ok(grpc.streaming(Request::new(requests), path, Whole::default()).await?.into_inner())
}

fn endpoint(address: &str) -> Result<Endpoint, Error> {
    let refuse = || {
        let hint = format!("the address {address:?} is not HOST:PORT: give for example 127.0.0.1:7400");
        Error::new(Reason::BadRequest, hint)
    };
    let (host, port) = address.rsplit_once(':').ok_or_else(refuse)?;
    if host.is_empty() || host.contains('/') || port.parse::<u16>().is_err() {
        return Err(refuse());
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|_| refuse())?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .executor(OneTask::default())
        .tcp_nodelay(true)
        .max_frame_size(WIRE_FRAME_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        // TCP keepalive covers a connection without calls. Pings of thousands of clients would load the server.
        .keep_alive_while_idle(false))
}

pub(crate) fn kv(line: Line) -> KvServiceClient<Line> {
    let client = KvServiceClient::new(line);
    client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_pool_opens_another_connection_only_while_the_others_are_full() {
        let gateway = Channels::new(Transport::default());
        let get =
            || gateway.pooled_as(Credential::default(), false).get("127.0.0.1:1", Lane::Watches).unwrap();
        let connections = || gateway.pool.open.lock().unwrap().values().flatten().count();
        (0..POOL_STREAMS_MAX).for_each(|_| drop(get()));
        assert_eq!(connections(), 1);
        let _held: Vec<_> = (0..POOL_STREAMS_MAX).map(|_| get()).collect();
        assert_eq!(connections(), 2);
    }

    #[tokio::test]
    async fn the_windows_of_unread_scans_never_fill_their_connection() {
        let client = Channels::new(Transport::default());
        let _held: Vec<_> = (0..10_000).map(|_| client.get("127.0.0.1:1", Lane::Scans).unwrap()).collect();
        let open = client.open.lock().unwrap();
        assert_eq!(open.values().flatten().count(), 3);
        for (index, line) in open.values().flatten().enumerate() {
            assert!(line.users() * Lane::Scans.streams(index).0 as usize <= SHARED_WINDOW_BYTES as usize);
        }
    }

    #[test]
    fn addresses_are_checked() {
        for bad in ["", "localhost", ":7400", "localhost:", "localhost:99999", "http://a:1", "a b:1"] {
            assert_eq!(endpoint(bad).unwrap_err().reason(), Reason::BadRequest, "{bad}");
        }
        for good in ["127.0.0.1:7400", "localhost:1", "[::1]:7400"] {
            assert!(endpoint(good).is_ok(), "{good}");
        }
    }
}
