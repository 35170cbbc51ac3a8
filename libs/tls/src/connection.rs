//! A connection, plain or encrypted, and the identity of its other end.

use crate::certificate::{Identity, Role};
use crate::judge::Standing;
use crate::slot::Slot;
use crate::socket::Socket;
use crate::trial::Trial;
use ebla_proto::access::{self, Newcomer, Proof, Visitor};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsStream;
use tonic::Extensions;
use tonic::transport::server::Connected;

/// The other end of a connection. Every request that a server gets has it among its extensions.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its address.
    pub address: Option<SocketAddr>,
    /// Its identity.
    pub standing: Standing,
    /// The connection, for the gate.
    pub visitor: Visitor,
    /// The slot of a connection that arrived above the limit for clients.
    pub(crate) pending_slot: Option<Arc<Slot>>,
}

impl Peer {
    /// The peer that sent a request; none when the request did not come through [`Connection`].
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Option<&Self> {
        request.extensions().get()
    }

    /// The holder of the certificate that the peer showed, if a trusted CA signed it.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        match &self.standing {
            Standing::Known(identity) => Some(identity),
            Standing::Plain | Standing::Anonymous | Standing::Refused(_) => None,
        }
    }

    /// Whether it is a master or a tablet server of the cluster.
    #[must_use]
    pub fn is_node(&self) -> bool {
        self.identity().is_some_and(|identity| identity.role == Role::Node)
    }
}

/// Where a request comes from.
#[must_use]
pub fn address_of<T>(request: &tonic::Request<T>) -> Option<SocketAddr> {
    Peer::of(request).map_or_else(|| request.remote_addr(), |peer| peer.address)
}

/// The other end of a connection as the gate wants to know it, which asks callers for tokens: nodes need
/// none, and the name of a client can stand for one.
#[must_use]
pub fn peer_at_gate(extensions: &Extensions) -> access::Peer {
    let Some(peer) = extensions.get::<Peer>() else { return access::Peer::default() };
    let proof = peer.identity().map_or(Proof::Nothing, |identity| match identity.role {
        Role::Node => Proof::Server,
        Role::Client => Proof::Client(Arc::clone(&identity.name)),
    });
    access::Peer { address: peer.address, proof, visitor: peer.visitor.clone() }
}

/// A connection that carries requests.
pub struct Connection {
    line: Line,
    peer: Peer,
    /// None: it may stay.
    trial: Option<Trial>,
    /// Counts it while it is open.
    _counted: Option<Counted>,
}

enum Line {
    Plain(Socket),
    Encrypted(Box<TlsStream<Socket>>),
}

impl Connection {
    /// A connection in plain text.
    #[must_use]
    pub fn plain(stream: impl Into<Socket>) -> Self {
        Self::new(Line::Plain(stream.into()), Standing::Plain)
    }

    /// An encrypted connection after its hand-shake.
    pub(crate) fn encrypted(stream: TlsStream<Socket>, standing: Standing) -> Self {
        Self::new(Line::Encrypted(Box::new(stream)), standing)
    }

    fn new(line: Line, standing: Standing) -> Self {
        let socket = match &line {
            Line::Plain(stream) => stream,
            Line::Encrypted(stream) => stream.get_ref().0,
        };
        let (address, pending_slot) = (socket.peer_address(), socket.pending_slot());
        let peer = Peer { address, standing, visitor: Visitor::default(), pending_slot };
        Self { line, peer, trial: None, _counted: None }
    }

    /// The connection after a server has accepted it. It has to make a call that is allowed, unless a trusted
    /// CA has signed its certificate and the connection limit has room for it. Call it in a runtime.
    pub(crate) fn accepted(mut self, newcomer: Newcomer) -> Self {
        self.peer.visitor = newcomer.visitor();
        if self.peer.is_node() || self.peer.identity().is_some() && self.peer.pending_slot.is_none() {
            self.peer.visitor.let_in();
        } else {
            self.trial = Some(Trial::new(newcomer));
        }
        self
    }

    /// Looks whether it may stay.
    fn look(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Some(trial) = &mut self.trial else { return Ok(()) };
        if let Poll::Ready(told) = trial.poll(context) {
            told?;
            self.trial = None;
        }
        Ok(())
    }

    /// The connection, counted among the plain ones that are open.
    pub(crate) fn counted(self) -> Self {
        Self { _counted: Some(Counted::new()), ..self }
    }

    /// The other end.
    #[must_use]
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// Whether everybody on the way can read what it carries.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.peer.standing == Standing::Plain
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let connection = self.get_mut();
        connection.look(context)?;
        if connection.trial.as_ref().is_some_and(Trial::is_full) {
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let read = match &mut connection.line {
            Line::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Line::Encrypted(stream) => Pin::new(stream).poll_read(context, buffer),
        };
        if let Some(trial) = &connection.trial {
            trial.note_bytes(buffer.filled().len() - before);
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let connection = self.get_mut();
        connection.look(context)?;
        match &mut connection.line {
            Line::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Line::Encrypted(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let connection = self.get_mut();
        connection.look(context)?;
        match &mut connection.line {
            Line::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Line::Encrypted(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.line {
            Line::Plain(stream) => stream.is_write_vectored(),
            Line::Encrypted(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().line {
            Line::Plain(stream) => Pin::new(stream).poll_flush(context),
            Line::Encrypted(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().line {
            Line::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Line::Encrypted(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}

/// One of the plain connections that the metric shows.
struct Counted;

impl Counted {
    fn new() -> Self {
        metrics::gauge!("ebla_tls_plain_connections").increment(1.0);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!("ebla_tls_plain_connections").decrement(1.0);
    }
}
