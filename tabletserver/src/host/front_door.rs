//! The one port of the server, and the thread that each connection goes to.
//!
//! A connection that carries promises says so in its first bytes. It stays with the thread of
//! promises, which also accepts. So a server that is busy with requests still answers in time for leases.
//! Lines say what they are, too, and TLS of both begins behind these bytes. Every other connection speaks
//! HTTP/2 or TLS from the first byte.
//!
//! ```text
//!   accept ── first bytes? ──┬── EBLA-PROMISES ──▶ promises, on this thread
//!                            ├── EBLA-KV-LINES ──▶ main runtime, lines of clients
//!                            ├── EBLA-REPLICAS ──▶ main runtime, lines of other servers
//!                            └── anything else ──▶ main runtime, gRPC
//! ```
//!
//! Each connection is in the lobby of the server from the beginning. So silent clients keep no other client
//! out: the server closes the oldest of them when it needs their places.

use crate::limits;
use ebla_proto::access::{Line, Lobby, Newcomer};
use ebla_proto::line;
use ebla_tls::{Arrival, Connection, Detached, Listener, Socket, Transport};
use std::io;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tracing::{debug, info, warn};

/// First bytes of a connection that carries promises; no HTTP method begins like it.
const PROMISES: [u8; 16] = *b"EBLA-PROMISES 1\n";

/// First bytes of a line between servers.
pub const PEER_LINES: [u8; 16] = *b"EBLA-REPLICAS 1\n";

/// Pause after a connection could not be accepted: too many connections or files are open.
const REFUSED_PAUSE: Duration = Duration::from_millis(50);

type ToMain = mpsc::Sender<(Detached, Newcomer)>;
type ToPromises = mpsc::Sender<Arrival>;

/// The door, and where those go who come in by it.
pub struct FrontDoor {
    /// Where to accept.
    pub listener: Listener,
    lobby: Lobby,
    ways: Ways,
}

/// The ways from the door.
#[derive(Clone)]
struct Ways {
    to_grpc: ToMain,
    to_lines: ToMain,
    to_peer_lines: ToMain,
    to_promises: ToPromises,
}

/// Connections of the main runtime.
pub struct MainConnections {
    /// Those that carry gRPC.
    pub grpc: Unclaimed,
    /// Lines of clients.
    pub lines: Unclaimed,
    /// Lines of other servers.
    pub peer_lines: Unclaimed,
}

/// Connections that no runtime knows yet.
pub struct Unclaimed(mpsc::Receiver<(Detached, Newcomer)>);

/// Connections that carry promises.
pub struct PromiseConnections(mpsc::Receiver<Arrival>);

/// A door on `listener` that leads into a lobby.
#[must_use]
pub fn open(listener: impl Into<Listener>, lobby: Lobby) -> (FrontDoor, MainConnections, PromiseConnections) {
    let (to_grpc, grpc) = mpsc::channel(limits::CONNECTIONS_AT_THE_DOOR_MAX);
    let (to_lines, lines) = mpsc::channel(limits::CONNECTIONS_AT_THE_DOOR_MAX);
    let (to_peer_lines, peer_lines) = mpsc::channel(limits::CONNECTIONS_AT_THE_DOOR_MAX);
    let (to_promises, promises) = mpsc::channel(limits::CONNECTIONS_AT_THE_DOOR_MAX);
    let door = FrontDoor {
        listener: listener.into(),
        lobby,
        ways: Ways { to_grpc, to_lines, to_peer_lines, to_promises },
    };
    let main =
        MainConnections { grpc: Unclaimed(grpc), lines: Unclaimed(lines), peer_lines: Unclaimed(peer_lines) };
    (door, main, PromiseConnections(promises))
}

impl Unclaimed {
    /// Connections as [`Transport::welcome`] takes them; belongs to the runtime that polls it.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Arrival>> {
        let known = |(stream, newcomer): (Detached, Newcomer)| -> io::Result<Arrival> {
            Ok((stream.attach()?, newcomer))
        };
        ReceiverStream::new(self.0).map(known)
    }

    /// Serves lines, each in a task of its own. Those that are open stay open when this ends.
    pub async fn serve_each<F>(self, transport: &Transport, run: impl Fn(Connection) -> F)
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let mut connections = transport.welcome(self.into_stream());
        while let Some(connection) = connections.next().await {
            // Why one was lost stands in the log already.
            let Ok(connection) = connection else { continue };
            let address = connection.peer().address;
            let line = run(connection);
            tokio::spawn(async move {
                match line.await {
                    Ok(()) => debug!(?address, "a line has ended"),
                    Err(why) if why.code() == Code::InvalidArgument => {
                        info!(?address, why = why.message(), "ended a line");
                    }
                    Err(why) => debug!(?address, why = why.message(), "a line has broken"),
                }
            });
        }
    }
}

impl PromiseConnections {
    /// Connections as the gRPC server takes them.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Arrival>> {
        ReceiverStream::new(self.0).map(Ok)
    }
}

impl FrontDoor {
    /// Accepts for ever, on the runtime of the promises.
    ///
    /// # Errors
    /// When the listener cannot be used.
    pub async fn run(self) -> io::Result<()> {
        let mut incoming = self.listener.incoming()?;
        while let Some(accepted) = incoming.next().await {
            let stream = match accepted {
                Ok(stream) => stream,
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    self.lobby.make_room();
                    tokio::time::sleep(REFUSED_PAUSE).await;
                    continue;
                }
            };
            let newcomer = self.lobby.enter();
            let ways = self.ways.clone();
            tokio::spawn(async move {
                if let Err(error) = let_in((stream, newcomer), &ways).await {
                    debug!(%error, "a new connection was lost");
                }
            });
        }
        Ok(())
    }
}

async fn let_in((mut stream, mut newcomer): Arrival, ways: &Ways) -> io::Result<()> {
    let way = tokio::select! {
        way = way_of(&mut stream, ways) => way?,
        _ = &mut newcomer => return Err(io::Error::other("closed to admit a newer connection")),
        () = tokio::time::sleep(limits::FIRST_BYTES_TIMEOUT) => {
            return Err(io::Error::other(newcomer.time_out()));
        }
    };
    match way {
        Some(Way::Main(place)) => place.send((stream.detach()?, newcomer)),
        Some(Way::Promises(place)) => place.send((stream, newcomer)),
        None => {}
    }
    Ok(())
}

/// Where a connection goes, and its place on the way there.
enum Way<'a> {
    Main(mpsc::Permit<'a, (Detached, Newcomer)>),
    Promises(mpsc::Permit<'a, Arrival>),
}

/// Where the first bytes of a connection lead. None: nowhere, the server has no room for a client's line, or it ends.
async fn way_of<'a>(stream: &mut Socket, ways: &'a Ways) -> io::Result<Option<Way<'a>>> {
    let Some(first) = stream.peek().await? else { return Ok(None) };
    if first != PROMISES[0] {
        return Ok(ways.to_grpc.reserve().await.ok().map(Way::Main));
    }
    let mut preface = [0; PROMISES.len()];
    stream.read_exact(&mut preface).await?;
    Ok(match preface {
        PROMISES => ways.to_promises.reserve().await.ok().map(Way::Promises),
        line::PREFACE if stream.admit_client() => ways.to_lines.reserve().await.ok().map(Way::Main),
        PEER_LINES => ways.to_peer_lines.reserve().await.ok().map(Way::Main),
        _ => None,
    })
}

/// Connects to the thread of promises of another server.
///
/// # Errors
/// When the server does not answer.
pub async fn connect_for_promises(transport: &Transport, endpoint: &Endpoint) -> Result<Line, Status> {
    let connected = transport.connect_after(endpoint, &PROMISES).await;
    connected.map_err(|error| Status::unavailable(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpStream;

    /// What came in by a new door: the first bytes of each connection, by where it went.
    async fn door(places: usize) -> (std::net::SocketAddr, MainConnections, PromiseConnections) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (door, main, promises) = open(listener, Lobby::new(places));
        tokio::spawn(door.run());
        (address, main, promises)
    }

    #[tokio::test]
    async fn connections_go_where_their_first_bytes_say() {
        let (address, main, promises) = door(10).await;
        let (mut lines, mut peer_lines) =
            (Box::pin(main.lines.into_stream()), Box::pin(main.peer_lines.into_stream()));
        let mut promises = Box::pin(promises.into_stream());
        let mut main = Box::pin(main.grpc.into_stream());
        let mut silent = TcpStream::connect(address).await.unwrap();
        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(b"PRI * HTTP/2.0").await.unwrap();
        let (mut stream, _newcomer) = main.next().await.unwrap().unwrap();
        let mut bytes = [0; 14];
        let _ = stream.read_exact(&mut bytes).await.unwrap();
        assert_eq!(&bytes, b"PRI * HTTP/2.0", "nothing is taken away");
        let mut promise = TcpStream::connect(address).await.unwrap();
        promise.write_all(&PROMISES).await.unwrap();
        promise.write_all(b"x").await.unwrap();
        let (mut stream, _newcomer) = promises.next().await.unwrap().unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'x', "the preface is gone");
        let mut line = TcpStream::connect(address).await.unwrap();
        line.write_all(&line::PREFACE).await.unwrap();
        line.write_all(b"y").await.unwrap();
        let (mut stream, _newcomer) = lines.next().await.unwrap().unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'y');
        let mut peer_line = TcpStream::connect(address).await.unwrap();
        peer_line.write_all(&PEER_LINES).await.unwrap();
        peer_line.write_all(b"z").await.unwrap();
        let (mut stream, _newcomer) = peer_lines.next().await.unwrap().unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'z');
        let mut garbled = TcpStream::connect(address).await.unwrap();
        garbled.write_all(b"EBLA-PROMISES 9\n").await.unwrap();
        assert_eq!(garbled.read(&mut bytes).await.unwrap(), 0, "it is closed");
        silent.write_all(b"P").await.unwrap();
        assert!(main.next().await.unwrap().is_ok(), "whoever waits holds up nobody");
    }

    #[tokio::test]
    async fn silent_connections_make_room() {
        const PLACES: usize = 4;
        let (address, main, _promises) = door(PLACES).await;
        let mut silent = Vec::new();
        for _ in 0..10 * PLACES {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(b"PRI * HTTP/2.0").await.unwrap();
        let mut main = Box::pin(main.grpc.into_stream());
        let came = tokio::time::timeout(limits::FIRST_BYTES_TIMEOUT / 2, main.next()).await;
        assert!(came.unwrap().unwrap().is_ok());
        assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0, "the oldest is closed");
    }
}
