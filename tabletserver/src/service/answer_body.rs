//! The body of a gRPC response. Its long chunks are charged to the backlog until HTTP/2 has written them.
//!
//! HTTP/2 accepts a chunk of any length, and a stream cannot be reset once it has its trailers. So the trailers wait
//! for the charged chunks. Until then, dropping the call resets the stream and frees them.

use crate::host::backlog::{Account, Backlog, Charge, LONG_BYTES};
use bytes::{Buf, Bytes};
use hyper::body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// Each connection has its own outer `Arc`, so that the calls of different cores share no counter.
#[derive(Clone)]
pub(super) struct ConnectionBacklog(Arc<Shared>);

struct Shared(Arc<Backlog>);

impl ConnectionBacklog {
    pub(super) fn new(backlog: Arc<Backlog>) -> Self {
        Self(Arc::new(Shared(backlog)))
    }
}

pub(super) struct AnswerBody {
    body: Body,
    /// None if the call is exempt.
    backlog: Option<ConnectionBacklog>,
    /// None before the first long chunk.
    account: Option<Arc<Account>>,
    trailers: Option<Box<Frame<Chunk>>>,
}

pub(super) struct Chunk {
    bytes: Bytes,
    charge: Option<Charge>,
}

impl AnswerBody {
    pub(super) fn new(body: Body, backlog: Option<ConnectionBacklog>) -> Self {
        Self { body, backlog, account: None, trailers: None }
    }

    fn charge(&mut self, bytes: usize) -> Option<Charge> {
        let ConnectionBacklog(shared) = self.backlog.as_ref().filter(|_| bytes >= LONG_BYTES)?;
        self.account.get_or_insert_with(|| Account::current(&shared.0)).charge(bytes)
    }
}

impl hyper::body::Body for AnswerBody {
    type Data = Chunk;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk>, Status>>> {
        let this = self.get_mut();
        if let Some(frame) = ready!(Pin::new(&mut this.body).poll_frame(context)) {
            let frame = frame?.map_data(|bytes| Chunk { charge: this.charge(bytes.len()), bytes });
            if frame.is_data() || this.account.is_none() {
                return Poll::Ready(Some(Ok(frame)));
            }
            // A stream that ends early may still hold charges.
            (this.body, this.trailers) = (Body::empty(), Some(Box::new(frame)));
        }
        if let Some(account) = &this.account {
            ready!(account.poll_empty(context));
        }
        Poll::Ready(this.trailers.take().map(|trailers| *trailers).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.trailers.is_none() && self.body.is_end_stream()
    }
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
        if let Some(charge) = &self.charge {
            charge.account.note_sent(count);
        }
    }
}
