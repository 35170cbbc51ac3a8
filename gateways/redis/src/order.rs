//! Keeps a message behind the subscriptions that have reached the port before it. Many clients do not wait for the
//! confirmation of `SUBSCRIBE`, because Redis runs commands in the order of their arrival.
//!
//! A connection is *pending* from a change of its subscriptions until it runs out of input or runs another command. A command that
//! may publish first waits for the pending connections.
//!
//! Tasks do not run in the order in which they were woken. So a connection that is new or has just subscribed becomes
//! pending in its waker, before it has read anything. Other connections pay nothing for this.

use crate::limits::{FOREIGN_SUBSCRIPTION_AWAITED, GREETING_COMMANDS, SUBSCRIPTION_AWAITED};
use crate::lock;
use crate::peer::Peer;
use ebla_redis::Request;
use futures::task::AtomicWaker;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The pending connections of a port.
#[derive(Default)]
pub(crate) struct Order {
    pending: Mutex<BTreeMap<u64, Pending>>,
    has_pending: AtomicBool,
    /// A connection has subscribed to keyspace events, so every write may publish.
    has_events: AtomicBool,
}

#[derive(Clone)]
struct Pending {
    peer: Arc<Peer>,
    /// How often it has emptied its socket. The channel closes when it is no longer pending.
    reads: watch::Receiver<u64>,
    /// When its last input came.
    since: Instant,
}

/// The waker of a connection that may subscribe next.
struct Mark {
    order: Arc<Order>,
    peer: Arc<Peer>,
    task: AtomicWaker,
    state: Mutex<MarkState>,
}

#[derive(Default)]
struct MarkState {
    awaits_input: bool,
    /// Set while it is pending.
    reads: Option<watch::Sender<u64>>,
}

impl Mark {
    fn raise(&self, state: &mut MarkState) {
        state.awaits_input = false;
        let reads = state.reads.get_or_insert_with(|| watch::Sender::new(0)).subscribe();
        let mut pending = lock(&self.order.pending);
        pending.insert(self.peer.id, Pending { peer: Arc::clone(&self.peer), reads, since: Instant::now() });
        self.order.has_pending.store(true, Ordering::Release);
    }

    fn lower(&self, state: &mut MarkState) {
        if state.reads.take().is_some() {
            let mut pending = lock(&self.order.pending);
            pending.remove(&self.peer.id);
            self.order.has_pending.store(!pending.is_empty(), Ordering::Release);
        }
    }
}

impl Wake for Mark {
    fn wake(self: Arc<Self>) {
        let mut state = lock(&self.state);
        if state.awaits_input {
            self.raise(&mut state);
        }
        drop(state);
        self.task.wake();
    }
}

/// The place of one connection in the order.
pub(crate) struct Turn {
    mark: Arc<Mark>,
    /// After so many more commands of the port, it is no longer expected to subscribe. At 0 it is not pending.
    expected_for: u8,
    has_subscribed: bool,
    /// It has waited since its last input.
    pub has_waited: bool,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.release();
    }
}

impl Turn {
    pub(crate) fn new(order: Arc<Order>, peer: Arc<Peer>) -> Self {
        let mark = Arc::new(Mark { order, peer, task: AtomicWaker::new(), state: Mutex::default() });
        Self { mark, expected_for: GREETING_COMMANDS, has_subscribed: false, has_waited: false }
    }

    /// The waker for the next read, if that may bring a subscription. [`Self::idle`] or [`Self::read`] must follow.
    pub(crate) fn waker(&self, context: &Context<'_>) -> Option<Waker> {
        (self.expected_for > 0).then(|| {
            self.mark.task.register(context.waker());
            lock(&self.mark.state).awaits_input = true;
            Waker::from(Arc::clone(&self.mark))
        })
    }

    /// There was no input. Some may have come since.
    pub(crate) fn idle(&self) {
        let mut state = lock(&self.mark.state);
        if state.awaits_input {
            self.mark.lower(&mut state);
        }
    }

    /// There was input. If it has left space in the buffer, the socket is empty.
    pub(crate) fn read(&self, spare_bytes: usize) {
        let mut state = lock(&self.mark.state);
        self.mark.raise(&mut state);
        if let Some(reads) = state.reads.as_ref().filter(|_| spare_bytes > 0) {
            reads.send_modify(|reads| *reads += 1);
        }
    }

    /// Nobody waits for this connection any longer.
    pub(crate) fn release(&self) {
        if self.expected_for > 0 {
            let mut state = lock(&self.mark.state);
            state.awaits_input = false;
            self.mark.lower(&mut state);
        }
    }

    /// Notes the next command, and tells whether [`Self::wait`] must precede it.
    pub(crate) fn must_wait(&mut self, request: &Request) -> bool {
        let (command, order) = (request.command, &self.mark.order);
        if command.is_local() && command.name.ends_with("subscribe") {
            self.mark.raise(&mut lock(&self.mark.state));
            (self.expected_for, self.has_subscribed) = (GREETING_COMMANDS, true);
            if request.args().iter().any(|name| name.starts_with(b"__key")) {
                order.has_events.store(true, Ordering::Relaxed);
            }
            return false;
        }
        if self.expected_for > 0 && !(self.has_subscribed && command.name == "ping") {
            self.release();
            self.expected_for = if command.is_local() { self.expected_for - 1 } else { 0 };
        }
        let may_publish = || {
            command.is_script()
                || command.name == "exec"
                || (!command.is_read() && order.has_events.load(Ordering::Relaxed))
        };
        !self.has_waited
            && (command.name.ends_with("publish")
                || (order.has_pending.load(Ordering::Acquire) && may_publish()))
    }

    /// Waits until the pending connections have run the subscriptions that have arrived.
    pub(crate) async fn wait(&mut self) {
        self.has_waited = true;
        // A connection that was not expected to subscribe may be next on this thread.
        tokio::task::yield_now().await;
        if self.mark.order.has_pending.load(Ordering::Acquire) {
            Box::pin(self.wait_for_pending()).await;
        }
    }

    async fn wait_for_pending(&self) {
        let pending: Vec<Pending> = lock(&self.mark.order.pending).values().cloned().collect();
        // The next read takes all that has arrived. The one after it shows that this has run.
        let goals: Vec<u64> = pending.iter().map(|other| *other.reads.borrow() + 2).collect();
        let token = self.mark.peer.state().token.clone();
        for (Pending { peer, mut reads, since }, goal) in pending.into_iter().zip(goals) {
            let is_own = peer.state().token == token;
            let patience = if is_own { SUBSCRIPTION_AWAITED } else { FOREIGN_SUBSCRIPTION_AWAITED };
            drop(timeout_at(since + patience, reads.wait_for(|reads| *reads >= goal)).await);
        }
    }
}
