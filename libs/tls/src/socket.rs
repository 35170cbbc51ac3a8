//! Byte streams below TLS: TCP, or pipes within the process.

use crate::limits::{ACCEPTED_KEEPALIVE_IDLE, ACCEPTED_KEEPALIVE_INTERVAL, TCP_KEEPALIVE_PROBES};
use crate::network::Fuse;
use crate::slot::{ConnectionLimit, Slot};
use futures::stream::{self, BoxStream, StreamExt as _};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, DuplexStream, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// One end of a TCP connection or of a pipe.
pub struct Socket<T = TcpStream> {
    kind: Kind<T>,
    /// Breaks the socket when its network closes; none outside of a network.
    fuse: Option<Arc<Fuse>>,
    /// None unless a [`Listener`] has accepted it by TCP.
    slot: Option<Arc<Slot>>,
}

/// A socket that belongs to no runtime, on its way to another one.
pub type Detached = Socket<std::net::TcpStream>;

enum Kind<T> {
    Tcp(T),
    Pipe {
        stream: DuplexStream,
        /// The byte that [`Socket::peek`] has taken out of the stream.
        peeked: Option<u8>,
    },
}

impl From<TcpStream> for Socket {
    fn from(stream: TcpStream) -> Self {
        Self { kind: Kind::Tcp(stream), fuse: None, slot: None }
    }
}

impl<T> Socket<T> {
    fn convert<U>(self, convert: impl FnOnce(T) -> io::Result<U>) -> io::Result<Socket<U>> {
        let kind = match self.kind {
            Kind::Tcp(stream) => Kind::Tcp(convert(stream)?),
            Kind::Pipe { stream, peeked } => Kind::Pipe { stream, peeked },
        };
        Ok(Socket { kind, fuse: self.fuse, slot: self.slot })
    }
}

impl Detached {
    /// Hands the socket to the runtime of the caller.
    ///
    /// # Errors
    /// When the system cannot watch another socket.
    pub fn attach(self) -> io::Result<Socket> {
        self.convert(TcpStream::from_std)
    }
}

impl Socket {
    fn accepted(stream: TcpStream, slot: Slot) -> Self {
        configure_accepted(&stream);
        Self { slot: Some(Arc::new(slot)), ..stream.into() }
    }

    pub(crate) fn of_pipe(stream: DuplexStream) -> Self {
        Self { kind: Kind::Pipe { stream, peeked: None }, fuse: None, slot: None }
    }

    pub(crate) fn fused(self, fuse: Arc<Fuse>) -> Self {
        Self { fuse: Some(fuse), ..self }
    }

    /// Takes the socket from its runtime.
    ///
    /// # Errors
    /// When the runtime cannot release it.
    pub fn detach(self) -> io::Result<Detached> {
        self.convert(TcpStream::into_std)
    }

    /// Whether the connection limit has room for it as a client.
    #[must_use]
    pub fn admit_client(&self) -> bool {
        self.slot.as_deref().is_none_or(Slot::admit_client)
    }

    /// Its slot, unless it is admitted already.
    pub(crate) fn pending_slot(&self) -> Option<Arc<Slot>> {
        self.slot.clone().filter(|slot| !slot.is_admitted())
    }

    /// The address of the other end; none for a pipe.
    #[must_use]
    pub fn peer_address(&self) -> Option<SocketAddr> {
        match &self.kind {
            Kind::Tcp(stream) => stream.peer_addr().ok(),
            Kind::Pipe { .. } => None,
        }
    }

    /// Waits for the next byte, and leaves it for the next read. None at the end of the stream.
    ///
    /// # Errors
    /// When the connection is lost.
    pub async fn peek(&mut self) -> io::Result<Option<u8>> {
        let mut first = [0];
        match &mut self.kind {
            Kind::Tcp(stream) => Ok((stream.peek(&mut first).await? > 0).then_some(first[0])),
            Kind::Pipe { stream, peeked } => {
                if peeked.is_none() && stream.read(&mut first).await? > 0 {
                    *peeked = Some(first[0]);
                }
                Ok(*peeked)
            }
        }
    }

    fn writer(&mut self, context: &Context<'_>) -> io::Result<Pin<&mut (dyn AsyncWrite + Unpin)>> {
        if let Some(fuse) = &self.fuse {
            fuse.check(&fuse.writer, context)?;
        }
        Ok(Pin::new(match &mut self.kind {
            Kind::Tcp(stream) => stream,
            Kind::Pipe { stream, .. } => stream,
        }))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(fuse) = &self.fuse {
            fuse.check(&fuse.reader, context)?;
        }
        match &mut self.kind {
            Kind::Tcp(stream) => Pin::new(stream).poll_read(context, buffer),
            Kind::Pipe { stream, peeked } => match peeked.take_if(|_| buffer.remaining() > 0) {
                Some(byte) => {
                    buffer.put_slice(&[byte]);
                    Poll::Ready(Ok(()))
                }
                None => Pin::new(stream).poll_read(context, buffer),
            },
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().writer(context)?.poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().writer(context)?.poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer(context)?.poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().writer(context)?.poll_shutdown(context)
    }
}

/// A bound TCP port, or an address of pipes. It belongs to no runtime until it accepts.
pub struct Listener {
    pub(crate) source: Source,
    pub(crate) network: Option<crate::Network>,
}

pub(crate) enum Source {
    Tcp(std::net::TcpListener),
    Pipes(mpsc::Receiver<DuplexStream>),
}

impl From<std::net::TcpListener> for Listener {
    /// The listener must be in non-blocking mode.
    fn from(listener: std::net::TcpListener) -> Self {
        Self { source: Source::Tcp(listener), network: None }
    }
}

impl Listener {
    /// The bound address; `0.0.0.0:0` for pipes.
    ///
    /// # Errors
    /// When the system does not tell it.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match &self.source {
            Source::Tcp(listener) => listener.local_addr(),
            Source::Pipes(_) => Ok((Ipv4Addr::UNSPECIFIED, 0).into()),
        }
    }

    /// The sockets that arrive, within the connection limit of the process. Call it in the runtime that accepts them.
    /// An error in the stream asks the caller to make room and to pause.
    ///
    /// # Errors
    /// When the system cannot watch the port.
    pub fn incoming(self) -> io::Result<BoxStream<'static, io::Result<Socket>>> {
        let sockets = match self.source {
            Source::Tcp(listener) => {
                accept_within(TcpListener::from_std(listener)?, ConnectionLimit::of_process())
            }
            // A network that has closed is no failure of the listener.
            Source::Pipes(pipes) => ReceiverStream::new(pipes)
                .map(|pipe| Ok(Socket::of_pipe(pipe)))
                .chain(stream::pending())
                .boxed(),
        };
        let Some(network) = self.network else { return Ok(sockets) };
        Ok(sockets.map(move |socket| Ok(network.adopt(socket?))).boxed())
    }
}

/// A connection that finds no slot causes an error, and is tried once more after the caller has made room.
pub(crate) fn accept_within(
    listener: TcpListener,
    limit: ConnectionLimit,
) -> BoxStream<'static, io::Result<Socket>> {
    let mut waiting = None;
    let sockets = stream::poll_fn(move |context| {
        if let Some(stream) = waiting.take()
            && let Some(slot) = limit.take_for_server()
        {
            return Poll::Ready(Some(Ok(Socket::accepted(stream, slot))));
        }
        let (stream, _) = ready!(listener.poll_accept(context))?;
        let Some(slot) = limit.take_for_server() else {
            waiting = Some(stream);
            let hint = "the connection limit is reached: raise the limit of open files";
            return Poll::Ready(Some(Err(io::Error::other(hint))));
        };
        Poll::Ready(Some(Ok(Socket::accepted(stream, slot))))
    });
    sockets.boxed()
}

/// Sets the options of an accepted connection. Nagle's algorithm would delay small messages. Without keepalive, a peer
/// whose machine has died would keep its connection, and with it its session and its locks.
pub fn configure_accepted(stream: &TcpStream) {
    let keepalive = TcpKeepalive::new()
        .with_time(ACCEPTED_KEEPALIVE_IDLE)
        .with_interval(ACCEPTED_KEEPALIVE_INTERVAL)
        .with_retries(TCP_KEEPALIVE_PROBES);
    // Only a connection that is lost already refuses an option.
    let _ = stream.set_nodelay(true).and_then(|()| SockRef::from(stream).set_tcp_keepalive(&keepalive));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Transport;

    #[tokio::test]
    async fn an_accepted_connection_is_probed_when_it_is_silent() {
        let listener = Transport::default().listen("127.0.0.1:0").await.unwrap();
        let _peer = TcpStream::connect(listener.address().unwrap()).await.unwrap();
        let socket = listener.incoming().unwrap().next().await.unwrap().unwrap();
        let Kind::Tcp(stream) = &socket.kind else { panic!("it came by TCP") };
        let options = SockRef::from(stream);
        assert!(options.keepalive().unwrap() && stream.nodelay().unwrap());
        assert_eq!(options.tcp_keepalive_time().unwrap(), ACCEPTED_KEEPALIVE_IDLE);
    }
}
