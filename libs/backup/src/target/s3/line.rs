//! Connections to a bucket that end when no bytes move any more, and only then.
//!
//! The length of a request is no sign of failure: over a slow line a part takes minutes. Silence is one:
//! a connection with a waiting request is dead when no byte has moved for so long in either direction.

use crate::limits::S3_UNSENT_BYTES;
use hyper::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use std::error::Error;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};
use tower::Service;

/// Makes such connections.
#[derive(Clone, Debug)]
pub(super) struct Lines {
    tcp: HttpConnector,
    silence: Duration,
    forwards: bool,
}

impl Lines {
    /// Connections that end after so much silence; `connecting` bounds how long one takes to be made.
    pub(super) fn new(silence: Duration, connecting: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connecting));
        Self { tcp, silence, forwards: false }
    }

    /// The same to a proxy that forwards requests.
    pub(super) fn forwarding(self) -> Self {
        Self { forwards: true, ..self }
    }
}

pub(super) type Failure = Box<dyn Error + Send + Sync>;

impl Service<Uri> for Lines {
    type Response = TokioIo<Line>;
    type Error = Failure;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<Line>, Failure>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Failure>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let (connecting, silence, forwards) = (self.tcp.call(to), self.silence, self.forwards);
        Box::pin(async move {
            let stream = connecting.await?.into_inner();
            // Otherwise the kernel takes some MiB at once, and says nothing until most of them are sent.
            SockRef::from(&stream).set_tcp_notsent_lowat(S3_UNSENT_BYTES)?;
            Ok(TokioIo::new(Line {
                stream,
                silence,
                forwards,
                moved: false,
                quiet: Box::pin(sleep(silence)),
            }))
        })
    }
}

/// One connection.
pub(super) struct Line {
    stream: TcpStream,
    silence: Duration,
    /// Whether the other end is a proxy that needs the whole URL of each request.
    forwards: bool,
    /// Whether a byte has moved since a read or write last had to wait.
    moved: bool,
    quiet: Pin<Box<Sleep>>,
}

impl Line {
    /// Looks at the time while there is nothing else to do.
    fn listen<T>(&mut self, done: Poll<io::Result<T>>, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        if done.is_ready() {
            self.moved = true;
            return done;
        }
        if std::mem::take(&mut self.moved) {
            self.quiet.as_mut().reset(Instant::now() + self.silence);
        }
        self.quiet.as_mut().poll(context).map(|()| {
            let what = format!("the server received and sent no byte for {:?}", self.silence);
            Err(io::Error::new(ErrorKind::TimedOut, what))
        })
    }
}

impl AsyncRead for Line {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.listen(read, context)
    }
}

impl AsyncWrite for Line {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.listen(written, context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.listen(written, context)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl Connection for Line {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.forwards)
    }
}
