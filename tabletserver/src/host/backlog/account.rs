//! What one reader is charged. A reader is a gRPC call, a line or a subscription.
//!
//! The transport and the service of a call find its account in a task-local value. The first of them to ask creates it,
//! so a call with a short answer allocates nothing.

use super::Backlog;
use super::limits::{LONG_BYTES, PROGRESS_BYTES};
use futures::task::AtomicWaker;
use std::cell::OnceCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::task::{Context, Poll};
use std::time::Instant;

tokio::task_local! {
    static ACCOUNT: OnceCell<Arc<Account>>;
}

/// The unsent answers of one reader.
pub struct Account {
    /// The budget that it draws on.
    pub backlog: Arc<Backlog>,
    /// Only a reader that can be evicted is charged. A client in this process cannot.
    is_evictable: bool,
    is_evicted: AtomicBool,
    is_writer: AtomicBool,
    /// The sum of its charges. It changes under the lock of the backlog.
    bytes: AtomicUsize,
    /// Bytes that have left, and that do not count as progress yet.
    sent: AtomicUsize,
    /// The task of its call.
    task: AtomicWaker,
}

/// Bytes of the budget. Dropping it frees them, and counts as progress of the reader.
pub struct Charge {
    /// Who is charged.
    pub account: Arc<Account>,
    bytes: usize,
}

/// Runs a call until it ends, or until its reader is evicted.
///
/// # Errors
/// The account of an evicted reader. Drop the call to free its charges.
pub fn evictable<F: Future + Unpin>(mut call: F) -> impl Future<Output = Result<F::Output, Arc<Account>>> {
    let watched = poll_fn(move |context| {
        if let Poll::Ready(output) = Pin::new(&mut call).poll(context) {
            return Poll::Ready(Ok(output));
        }
        ACCOUNT.with(|account| {
            let Some(account) = account.get() else { return Poll::Pending };
            account.task.register(context.waker());
            if account.is_evicted() { Poll::Ready(Err(Arc::clone(account))) } else { Poll::Pending }
        })
    });
    ACCOUNT.scope(OnceCell::new(), watched)
}

impl Account {
    /// The account of the [evictable] call that is running. Outside of one, an account that is never charged.
    #[must_use]
    pub fn current(backlog: &Arc<Backlog>) -> Arc<Self> {
        let new = |is_evictable| {
            let (is_evicted, is_writer, bytes, sent, task) = Default::default();
            Arc::new(Self {
                backlog: Arc::clone(backlog),
                is_evictable,
                is_evicted,
                is_writer,
                bytes,
                sent,
                task,
            })
        };
        ACCOUNT
            .try_with(|account| Arc::clone(account.get_or_init(|| new(true))))
            .unwrap_or_else(|_| new(false))
    }

    /// Charges an answer, even if the budget is full. None if there is nothing to charge.
    #[must_use]
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        if bytes == 0 || !self.is_evictable {
            return None;
        }
        let mut state = self.backlog.state();
        if self.bytes.fetch_add(bytes, SeqCst) == 0 {
            state.holders.insert(self.key(), (Instant::now(), Arc::clone(self)));
        }
        let all = state.bytes + bytes;
        self.backlog.set_bytes(&mut state, all);
        Some(Charge { account: Arc::clone(self), bytes })
    }

    /// The same, but only for a long answer.
    #[must_use]
    pub fn charge_long(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        if bytes < LONG_BYTES { None } else { self.charge(bytes) }
    }

    /// Notes that the reader has taken a part of an answer.
    pub fn note_sent(&self, bytes: usize) {
        if self.bytes() > 0 && self.sent.fetch_add(bytes, SeqCst) + bytes >= PROGRESS_BYTES {
            self.sent.store(0, SeqCst);
            self.backlog.state().holders.entry(self.key()).and_modify(|(since, _)| *since = Instant::now());
        }
    }

    /// Notes that the reader also sends writes which it cannot retry.
    pub fn note_writer(&self) {
        if !self.is_writer() {
            self.is_writer.store(true, SeqCst);
        }
    }

    pub(super) fn is_writer(&self) -> bool {
        self.is_writer.load(SeqCst)
    }

    /// Ready when nothing is charged. Only the task of the call may ask.
    pub fn poll_empty(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        if self.bytes() == 0 { Poll::Ready(()) } else { Poll::Pending }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(SeqCst)
    }

    pub(super) fn is_evicted(&self) -> bool {
        self.is_evicted.load(SeqCst)
    }

    pub(super) fn evict(&self) {
        self.is_evicted.store(true, SeqCst);
        self.task.wake();
    }

    fn key(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let account = &self.account;
        let mut state = account.backlog.state();
        if account.bytes.fetch_sub(self.bytes, SeqCst) == self.bytes {
            state.holders.remove(&account.key());
            account.task.wake();
        } else {
            state.holders.entry(account.key()).and_modify(|(since, _)| *since = Instant::now());
        }
        let all = state.bytes - self.bytes;
        account.backlog.set_bytes(&mut state, all);
    }
}
