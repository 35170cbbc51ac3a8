//! Connections: one per address and lane, opened on first use, kept, and opened again by the
//! transport after a loss. Knows nothing of tables or routes.
//!
//! The clients of a gateway, one for each token, take their connections from one pool.

use crate::error::Error;
use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, POOL_LINES_MAX,
    POOL_STREAMS_MAX, ROOM_STREAM_WINDOW_BYTES, STREAM_WINDOW_BYTES,
};
use crate::users::Users;
use ebla_proto::access::{Credential, Line};
use ebla_proto::error::Reason;
use ebla_proto::message::WIRE_FRAME_BYTES;
use ebla_tls::{OneTask, Transport};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::Semaphore;
use tonic::transport::{Endpoint, Uri};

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

/// The connections of one client. Bounded by the addresses of the cluster.
#[derive(Debug)]
pub(crate) struct Channels {
    transport: Transport,
    open: Mutex<HashMap<(String, Lane), Line>>,
    pool: Arc<Pool>,
    /// The token for connections of the pool; none if this client has its own connections.
    pooled_as: Option<Credential>,
    /// Whether that token is a JWT.
    is_user: bool,
}

/// Connections that clients with different tokens share.
#[derive(Debug)]
struct Pool {
    open: Mutex<HashMap<(String, Lane), Vec<Line>>>,
    lines: Arc<Semaphore>,
    users: Users,
}

impl Pool {
    fn get(&self, transport: &Transport, address: &str, lane: Lane) -> Result<Line, Error> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let connections = open.entry((address.to_owned(), lane)).or_default();
        // The answers of small calls are always read.
        let has_space = |line: &&Line| lane == Lane::Calls || line.users() < POOL_STREAMS_MAX as usize;
        if let Some(line) = connections.iter().find(has_space) {
            return Ok(line.clone());
        }
        let endpoint = lane_endpoint(address, lane)?
            .initial_connection_window_size(POOL_STREAMS_MAX * STREAM_WINDOW_BYTES);
        let line = transport.connect_lazy(&endpoint);
        connections.push(Credential::default().sharing(&line));
        Ok(line)
    }
}

impl Channels {
    /// Connections of this transport.
    pub(crate) fn new(transport: Transport) -> Self {
        let pool = Pool {
            open: Mutex::default(),
            lines: Arc::new(Semaphore::new(POOL_LINES_MAX)),
            users: Users::default(),
        };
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

    /// What the users of a gateway share, if this client is one of them.
    pub(crate) fn users(&self) -> Option<&Users> {
        self.is_user.then_some(&self.pool.users)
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
        if let Some(credential) = self.pooled_as.as_ref().filter(|_| lane != Lane::Rooms || self.is_user) {
            return Ok(credential.sharing(&self.pool.get(&self.transport, address, lane)?));
        }
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = open.get(&(address.to_owned(), lane)) {
            return Ok(line.clone());
        }
        let line = self.transport.connect_lazy(&lane_endpoint(address, lane)?);
        open.insert((address.to_owned(), lane), line.clone());
        Ok(line)
    }

    /// Keeps a connection that was made eagerly, unless the pool serves this client.
    pub(crate) fn keep(&self, address: &str, line: Line) {
        if self.pooled_as.is_some() {
            return;
        }
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.insert((address.to_owned(), Lane::Calls), line);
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

fn lane_endpoint(address: &str, lane: Lane) -> Result<Endpoint, Error> {
    let endpoint = endpoint(address)?;
    Ok(match lane {
        Lane::Calls | Lane::Scans | Lane::Watches | Lane::Subscriptions => endpoint,
        Lane::Rooms => endpoint.initial_stream_window_size(ROOM_STREAM_WINDOW_BYTES),
    })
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
