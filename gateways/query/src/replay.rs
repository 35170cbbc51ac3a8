//! The requests of a forwarded call. Until a server takes the call, they are kept, so that the next try can send them again.

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker, ready};
use tonic::{Status, Streaming};

/// The messages behind the first one that are kept. A server that refuses a call does so after its first message.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// The requests of one call.
#[derive(Clone)]
pub(crate) struct Replay(Arc<Mutex<State>>);

struct State {
    caller: Streaming<Bytes>,
    kept: Vec<Bytes>,
    /// How many further bytes may be kept; none once `kept` lacks a message, or no other try can follow.
    room: Option<usize>,
    /// The number of the present try, and how many of the kept messages it has sent.
    attempt: (u32, usize),
    has_ended: bool,
    /// Why the caller's requests have ended early, and the task that waits for that.
    failure: (Option<Status>, Option<Waker>),
}

impl Replay {
    pub(crate) fn new(caller: Streaming<Bytes>) -> Self {
        let (kept, room, failure) = (Vec::new(), Some(KEPT_BYTES_MAX), (None, None));
        Self(Arc::new(Mutex::new(State { caller, kept, room, attempt: (0, 0), has_ended: false, failure })))
    }

    /// All requests, for another try. The stream of the previous try gets no more. None if some are no longer kept.
    pub(crate) fn again(&self) -> Option<impl Stream<Item = Result<Bytes, Status>> + Send + use<>> {
        let (replay, mut state) = (self.clone(), self.state());
        state.room?;
        state.attempt = (state.attempt.0 + 1, 0);
        let attempt = state.attempt.0;
        Some(futures::stream::poll_fn(move |context| replay.state().poll(attempt, context)))
    }

    /// A server has taken the call.
    pub(crate) fn forget(&self) {
        let mut state = self.state();
        let sent = std::mem::take(&mut state.attempt.1);
        state.kept.drain(..sent);
        state.room = None;
    }

    /// Resolves if the caller's requests break off. The stream of the present try then fails, which cancels the forwarded
    /// call. Its regular end would mean something else, such as the end of a file.
    pub(crate) fn failure(&self) -> impl Future<Output = Status> + use<> {
        let replay = self.clone();
        std::future::poll_fn(move |context| {
            let (failure, waker) = &mut replay.state().failure;
            *waker = Some(context.waker().clone());
            failure.clone().map_or(Poll::Pending, Poll::Ready)
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn poll(&mut self, attempt: u32, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        if attempt != self.attempt.0 || self.failure.0.is_some() {
            return Poll::Ready(Some(Err(Status::cancelled("the call has ended: make it again"))));
        }
        if let Some(message) = self.kept.get(self.attempt.1) {
            self.attempt.1 += 1;
            return Poll::Ready(Some(Ok(message.clone())));
        }
        if self.has_ended {
            return Poll::Ready(None);
        }
        let message = match ready!(self.caller.poll_next_unpin(context)) {
            Some(Ok(message)) => message,
            Some(Err(status)) => {
                self.failure.0 = Some(status.clone());
                self.failure.1.take().into_iter().for_each(Waker::wake);
                return Poll::Ready(Some(Err(status)));
            }
            None => {
                self.has_ended = true;
                return Poll::Ready(None);
            }
        };
        let counted = if self.kept.is_empty() { 0 } else { message.len() + size_of::<Bytes>() };
        self.room = self.room.and_then(|room| room.checked_sub(counted));
        if self.room.is_some() {
            self.kept.push(message.clone());
        } else {
            self.kept.clear();
        }
        self.attempt.1 = self.kept.len();
        Poll::Ready(Some(Ok(message)))
    }
}
