//! Connections: one per address and lane, opened on first use, kept, and opened again by the
//! transport after a loss. Knows nothing of tables or routes.

use crate::error::Error;
use crate::limits::{
    CONNECT_TIMEOUT, CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT,
    ROOM_STREAM_WINDOW_BYTES, STREAM_WINDOW_BYTES,
};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::message::WIRE_FRAME_BYTES;
use ebla_tls::{OneTask, Transport};
use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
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
}

/// The connections of one client. Bounded by the addresses of the cluster.
#[derive(Debug)]
pub(crate) struct Channels {
    transport: Transport,
    open: Mutex<HashMap<(String, Lane), Line>>,
}

impl Channels {
    /// Connections of this transport.
    pub(crate) fn new(transport: Transport) -> Self {
        Self { transport, open: Mutex::default() }
    }

    /// The connection to `address`; made lazily, so this never waits.
    pub(crate) fn get(&self, address: &str, lane: Lane) -> Result<Line, Error> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(line) = open.get(&(address.to_owned(), lane)) {
            return Ok(line.clone());
        }
        let endpoint = endpoint(address)?;
        let endpoint = match lane {
            Lane::Calls | Lane::Scans | Lane::Watches => endpoint,
            Lane::Rooms => endpoint.initial_stream_window_size(ROOM_STREAM_WINDOW_BYTES),
        };
        let line = self.transport.connect_lazy(&endpoint);
        open.insert((address.to_owned(), lane), line.clone());
        Ok(line)
    }

    /// Keeps a connection that was made eagerly.
    pub(crate) fn keep(&self, address: &str, line: Line) {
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
