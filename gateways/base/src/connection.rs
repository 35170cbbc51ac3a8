//! One connection, before and after its TLS handshake. It holds its slot until it is dropped, in whichever task.

use crate::limits::STALL_TIMEOUT;
use crate::slot::Slot;
use ebla_tls::Transport;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Sleep, sleep};

/// An accepted connection before its handshake.
#[non_exhaustive]
pub struct Incoming {
    /// A protocol that negotiates TLS in plain text does so on this stream, with a timeout of its own.
    pub stream: TcpStream,
    /// The address of the peer.
    pub address: SocketAddr,
    pub(crate) slot: Option<Slot>,
    pub(crate) stop: StopSignal,
}

impl Incoming {
    /// Whether it has no slot, so that the handler should answer only a health check.
    #[must_use]
    pub fn is_above_limit(&self) -> bool {
        self.slot.is_none()
    }

    /// Tells the handler when the port stops.
    #[must_use]
    pub fn stop_signal(&self) -> StopSignal {
        self.stop.clone()
    }

    /// Runs the TLS handshake if `transport` has a certificate and the next byte of the peer begins one.
    /// Otherwise the connection stays plain, and the protocol decides what it allows there.
    ///
    /// # Errors
    /// When the handshake fails or times out, or the port stops.
    pub async fn handshake(self, transport: &Transport) -> io::Result<Connection> {
        self.handshake_for(transport, None).await
    }

    /// The same for a protocol that TLS names `alpn`, such as `h2`. With none it is HTTP/1.1.
    ///
    /// # Errors
    /// As [`Self::handshake`].
    pub async fn handshake_for(self, transport: &Transport, alpn: Option<&[u8]>) -> io::Result<Connection> {
        let Self { stream, slot, mut stop, .. } = self;
        let inner = tokio::select! {
            biased;
            inner = transport.welcome_stranger(stream, alpn) => inner?,
            () = stop.requested() => return Err(stopped()),
        };
        let port_closed: PortClosed = Box::pin(stop.completed());
        Ok(Connection {
            inner,
            stall: None,
            stalls: Stalls::default(),
            port_closed: Some(port_closed),
            _slot: slot,
        })
    }
}

/// Tells a handler that its port stops.
#[derive(Clone, Debug)]
pub struct StopSignal(pub(crate) watch::Receiver<bool>);

impl StopSignal {
    /// Returns once the stop has begun. The handler should then finish its requests and return. Cancel safe.
    pub async fn requested(&mut self) {
        // An error means that the stop is over.
        let _ = self.0.wait_for(|is_stopping| *is_stopping).await;
    }

    async fn completed(mut self) {
        while self.0.changed().await.is_ok() {}
    }
}

/// Switches off the write timeout of a connection.
#[derive(Clone, Default, Debug)]
pub struct Stalls(Arc<AtomicBool>);

impl Stalls {
    /// Lets writes block for any time. The protocol must then detect a lost peer itself.
    pub fn allow(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn are_allowed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

type PortClosed = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A connection, plain or encrypted.
///
/// - A write that blocks for a minute fails with `TimedOut`, unless [`Stalls::allow`] was called.
/// - After the port has stopped, reads and blocked writes fail with `ConnectionAborted`.
pub struct Connection {
    inner: ebla_tls::Connection,
    /// Runs while a write blocks.
    stall: Option<Pin<Box<Sleep>>>,
    stalls: Stalls,
    /// None once it has fired.
    port_closed: Option<PortClosed>,
    _slot: Option<Slot>,
}

impl Connection {
    /// Whether it is not encrypted.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.inner.is_plain()
    }

    /// The switch of its write timeout.
    #[must_use]
    pub fn stalls(&self) -> Stalls {
        self.stalls.clone()
    }

    /// Fails if the port has stopped. Otherwise the task is woken when it does.
    fn check_port(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        if self.port_closed.as_mut().is_some_and(|closed| closed.as_mut().poll(context).is_pending()) {
            return Ok(());
        }
        self.port_closed = None;
        Err(stopped())
    }

    /// Bounds the time for which a write blocks.
    fn bound<T>(&mut self, context: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_pending() {
            self.check_port(context)?;
        }
        if written.is_ready() || self.stalls.are_allowed() {
            self.stall = None;
            return written;
        }
        let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
        stall.as_mut().poll(context).map(|()| Err(ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_port(context)?;
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(context, bytes);
        self.bound(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(context, slices);
        self.bound(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.inner).poll_flush(context);
        self.bound(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let ended = Pin::new(&mut self.inner).poll_shutdown(context);
        self.bound(context, ended)
    }
}

fn stopped() -> io::Error {
    io::Error::new(ErrorKind::ConnectionAborted, "the port has stopped")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::detached;
    use std::future::poll_fn;
    use std::time::Duration;
    use tokio::time::timeout;

    /// Whether a blocked write fails when its time is over.
    async fn times_out(connection: &mut Connection) -> bool {
        connection.stall = Some(Box::pin(sleep(Duration::ZERO)));
        let written = poll_fn(|context| connection.bound::<()>(context, Poll::Pending));
        let written = timeout(Duration::from_millis(50), written).await;
        matches!(written, Ok(Err(error)) if error.kind() == ErrorKind::TimedOut)
    }

    #[tokio::test]
    async fn a_blocked_write_times_out_unless_it_may_stall() {
        let (_port, _peer, mut connection) = detached().await;
        assert!(times_out(&mut connection).await);
        connection.stalls().allow();
        assert!(!times_out(&mut connection).await);
    }
}
