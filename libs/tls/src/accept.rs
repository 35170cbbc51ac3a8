//! The accepting side: from sockets to connections that carry requests.
//!
//! One port takes plain and encrypted connections. A TLS record begins with 0x16, and nothing else that Ebla
//! speaks does. Where TLS is required, the server still accepts a plain connection, so that
//! [`Guard`](crate::Guard) can answer its requests with the reason.
//!
//! Each hand-shake runs in a task of its own, bounded in time. A silent client keeps no other client out: the
//! lobby of the server closes the oldest connection when it needs its place.

use crate::connection::Connection;
use crate::judge::Standing;
use crate::limits::{CONNECTIONS_READY_MAX, HANDSHAKE_TIMEOUT, REFUSED_PAUSE};
use crate::settings::Mode;
use crate::socket::{Listener, Socket, Source};
use crate::transport::{Live, Transport};
use ebla_proto::access::{Lobby, Newcomer};
use ebla_proto::address::is_memory;
use futures::stream::{BoxStream, StreamExt as _};
use std::io;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tracing::{debug, info, warn};

/// The first byte of an encrypted connection: a record of the hand-shake.
const TLS_RECORD: u8 = 0x16;

/// Connections as the gRPC server takes them.
pub type Connections = BoxStream<'static, io::Result<Connection>>;

/// An accepted stream, and its place in the lobby of the server.
pub type Arrival = (Socket, Newcomer);

/// Gives each accepted stream a place in the lobby. When the system accepts no more, because too many files
/// are open, the lobby closes its oldest connection.
pub fn enter(
    lobby: Lobby,
    streams: impl Stream<Item = io::Result<impl Into<Socket>>> + Send + 'static,
) -> impl Stream<Item = io::Result<Arrival>> + Send + 'static {
    streams.map(move |stream| match stream {
        Ok(stream) => Ok((stream.into(), lobby.enter())),
        Err(error) => {
            lobby.make_room();
            Err(error)
        }
    })
}

impl Transport {
    /// Takes `address`: HOST:PORT, or `memory:N` in the network of an embedded database.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub async fn listen(&self, address: &str) -> io::Result<Listener> {
        if let Some(network) = self.network.as_ref().filter(|_| is_memory(address)) {
            return network.listen(address);
        }
        let source = Source::Tcp(TcpListener::bind(address).await?.into_std()?);
        Ok(Listener { source, network: self.network.clone() })
    }

    /// Makes connections of accepted streams, for as long as the result is polled. Call it in the runtime
    /// that serves them.
    pub fn welcome(&self, arrivals: impl Stream<Item = io::Result<Arrival>> + Send + 'static) -> Connections {
        let Some(live) = &self.live else { return arrivals.then(welcome_plain).boxed() };
        let (ready, connections) = mpsc::channel(CONNECTIONS_READY_MAX);
        tokio::spawn(welcome_all(Arc::clone(live), arrivals.boxed(), ready));
        ReceiverStream::new(connections).boxed()
    }

    /// Makes a connection of a stream that a browser has opened, or another client of HTTP. It may be plain
    /// in every mode: [`Connection::is_plain`] tells, and the HTTP server decides what it answers then.
    ///
    /// # Errors
    /// When the hand-shake fails or takes too long.
    pub async fn welcome_web(&self, stream: TcpStream) -> io::Result<Connection> {
        self.welcome_stranger(stream, None).await
    }

    /// The same for a client of a gateway with another protocol, which TLS names `alpn`.
    ///
    /// # Errors
    /// As [`Self::welcome_web`].
    pub async fn welcome_stranger(&self, stream: TcpStream, alpn: Option<&[u8]>) -> io::Result<Connection> {
        let Some(live) = &self.live else { return Ok(Connection::plain(stream)) };
        match timeout(HANDSHAKE_TIMEOUT, live.shake_web(stream.into(), alpn)).await {
            Ok(shaken) => shaken,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

/// A connection that needs no hand-shake.
async fn welcome_plain(arrival: io::Result<Arrival>) -> io::Result<Connection> {
    match arrival {
        Ok((stream, newcomer)) => Ok(Connection::plain(stream).accepted(newcomer)),
        Err(error) => {
            pause(&error).await;
            Err(error)
        }
    }
}

/// Waits a little after the system refused to accept.
async fn pause(error: &io::Error) {
    warn!(%error, "cannot accept a connection");
    tokio::time::sleep(REFUSED_PAUSE).await;
}

async fn welcome_all(
    live: Arc<Live>,
    mut arrivals: BoxStream<'static, io::Result<Arrival>>,
    ready: mpsc::Sender<io::Result<Connection>>,
) {
    loop {
        let next = tokio::select! {
            // The server ends.
            () = ready.closed() => return,
            next = arrivals.next() => next,
        };
        let (stream, newcomer) = match next {
            Some(Ok(arrival)) => arrival,
            Some(Err(error)) => {
                pause(&error).await;
                continue;
            }
            None => return,
        };
        let (live, ready) = (Arc::clone(&live), ready.clone());
        tokio::spawn(async move {
            if let Some(connection) = live.greet(stream, newcomer).await {
                // A server that ends takes no more connections.
                let _ = ready.send(Ok(connection)).await;
            }
        });
    }
}

/// Whether the first byte of a connection is one of TLS.
async fn begins_with_tls(stream: &mut Socket) -> io::Result<bool> {
    Ok(stream.peek().await?.ok_or(io::ErrorKind::UnexpectedEof)? == TLS_RECORD)
}

impl Live {
    /// Brings a new connection to where it carries requests; none when it does not get there.
    async fn greet(&self, stream: Socket, mut newcomer: Newcomer) -> Option<Connection> {
        let address = stream.peer_address()?.ip();
        let shaken = tokio::select! {
            shaken = timeout(HANDSHAKE_TIMEOUT, self.shake_hands(stream)) => shaken,
            _ = &mut newcomer => {
                debug!(%address, "closed a new connection during its handshake: others needed its place");
                return None;
            }
        };
        match shaken {
            Ok(Ok(connection)) => return Some(connection.accepted(newcomer)),
            // A look whether the port is open.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                debug!(%address, "a new connection was closed");
            }
            Ok(Err(error)) if self.said.is_due(&format!("{address} {error}")) => {
                info!(%address, %error, "a TLS handshake failed");
            }
            Ok(Err(error)) => debug!(%address, %error, "a TLS handshake failed"),
            Err(_) => {
                newcomer.time_out();
                debug!(%address, "a new connection sent nothing");
            }
        }
        None
    }

    async fn shake_web(&self, mut stream: Socket, alpn: Option<&[u8]>) -> io::Result<Connection> {
        let material = self.material.load_full();
        let Some(server) = &material.server else { return Ok(Connection::plain(stream)) };
        if !begins_with_tls(&mut stream).await? {
            return Ok(Connection::plain(stream));
        }
        let mut config = Arc::clone(&server.web);
        if let Some(alpn) = alpn {
            Arc::make_mut(&mut config).alpn_protocols = vec![alpn.to_vec()];
        }
        let stream = TlsAcceptor::from(config).accept(stream).await?;
        Ok(Connection::encrypted(stream.into(), Standing::Anonymous))
    }

    async fn shake_hands(&self, mut stream: Socket) -> io::Result<Connection> {
        if !begins_with_tls(&mut stream).await? {
            let connection = Connection::plain(stream).counted();
            self.note_plain(&connection);
            return Ok(connection);
        }
        let material = self.material.load_full();
        let server = material.server.as_ref().ok_or_else(|| io::Error::other("there is no certificate"))?;
        let stream = TlsAcceptor::from(Arc::clone(&server.config)).accept(stream).await?;
        let standing = server.judge.judge(stream.get_ref().1.peer_certificates());
        Ok(Connection::encrypted(stream.into(), standing))
    }

    /// Names those that would be shut out if TLS were required.
    fn note_plain(&self, connection: &Connection) {
        let Some(address) = connection.peer().address.map(|address| address.ip()) else { return };
        if self.settings.mode == Mode::Optional && self.said.is_due(&address.to_string()) {
            info!(%address, "took a plain connection, which --tls required would refuse");
        }
    }
}
