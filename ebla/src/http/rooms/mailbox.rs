//! Frames that wait for one socket. The sockets of a room share them. So a slow client costs its places in a
//! bounded queue, and no copy of a message.

use super::told;
use crate::http::limits::{SOCKET_BYTES_WAITING_MAX, SOCKET_FRAMES_WAITING_MAX};
use crate::http::websocket::frame::Closing;
use bytes::Bytes;
use ebla_client::{Error, Reason};
use futures::task::AtomicWaker;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

/// The queue of one socket.
#[derive(Default)]
pub struct Mailbox {
    state: Mutex<State>,
    waker: AtomicWaker,
}

#[derive(Default)]
struct State {
    frames: VecDeque<Bytes>,
    bytes: usize,
    /// No frame follows.
    has_ended: bool,
}

impl Mailbox {
    /// Puts a frame in. A socket that has too much unread is closed: others must not wait for it.
    pub fn put(&self, frame: Bytes) {
        let mut state = self.state();
        if state.has_ended {
            return;
        }
        let is_full = state.frames.len() >= SOCKET_FRAMES_WAITING_MAX
            || (state.bytes + frame.len() > SOCKET_BYTES_WAITING_MAX && !state.frames.is_empty());
        if is_full {
            drop(state);
            let hint = "this socket read too slowly and is closed; messages are missing: open it again";
            let slow = Error::new(Reason::SubscriberTooSlow, hint);
            return self.end(told::error(&slow.into(), None), Closing::Later);
        }
        state.bytes += frame.len();
        state.frames.push_back(frame);
        let was_empty = state.frames.len() == 1;
        drop(state);
        // Otherwise the socket is at work, or waits for its client.
        if was_empty {
            self.waker.wake();
        }
    }

    /// Throws away what waits, and closes the socket behind a last frame.
    pub fn end(&self, last: Bytes, closing: Closing) {
        let mut state = self.state();
        if !state.has_ended {
            (state.frames, state.bytes, state.has_ended) = ([last, closing.frame()].into(), 0, true);
        }
        drop(state);
        self.waker.wake();
    }

    /// Closes the socket behind what waits.
    pub fn close(&self, closing: Closing) {
        let mut state = self.state();
        if !state.has_ended {
            state.frames.push_back(closing.frame());
            state.has_ended = true;
        }
        drop(state);
        self.waker.wake();
    }

    /// The next frame; none at the end.
    pub fn poll_next(&self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.waker.register(context.waker());
        let mut state = self.state();
        if let Some(frame) = state.frames.pop_front() {
            state.bytes = state.bytes.saturating_sub(frame.len());
            if state.frames.is_empty() {
                // An idle socket keeps no memory for a queue.
                state.frames = VecDeque::new();
            }
            return Poll::Ready(Some(frame));
        }
        if state.has_ended { Poll::Ready(None) } else { Poll::Pending }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    async fn all(mailbox: &Mailbox) -> Vec<Bytes> {
        let mut all = Vec::new();
        while let Some(frame) = poll_fn(|context| mailbox.poll_next(context)).await {
            all.push(frame);
        }
        all
    }

    #[tokio::test]
    async fn a_slow_socket_is_closed_with_the_reason() {
        let mailbox = Mailbox::default();
        let large = Bytes::from(vec![0; SOCKET_BYTES_WAITING_MAX]);
        mailbox.put(large.clone());
        mailbox.put(large);
        mailbox.put(Bytes::from_static(b"later"));
        let told = all(&mailbox).await;
        assert_eq!((told.len(), &told[1]), (2, &Closing::Later.frame()));
        assert!(String::from_utf8_lossy(&told[0]).contains("SUBSCRIBER_TOO_SLOW"));
        let mailbox = Mailbox::default();
        (0..=SOCKET_FRAMES_WAITING_MAX).for_each(|_| mailbox.put(Bytes::new()));
        assert_eq!(all(&mailbox).await.len(), 2);
    }

    #[tokio::test]
    async fn a_socket_is_closed_behind_its_answers() {
        let mailbox = Mailbox::default();
        mailbox.put(Bytes::from_static(b"answer"));
        mailbox.close(Closing::Echo(1_000));
        assert_eq!(all(&mailbox).await, [Bytes::from_static(b"answer"), Closing::Echo(1_000).frame()]);
    }
}
