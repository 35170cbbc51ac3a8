//! Admission control for writes: one budget for all requests between the wire and their answers.
//!
//! ```text
//!   length ──▶ allowance of the connection, or a turn at the budget ──▶ read ──▶ throttle ──▶ run ──▶ answered
//! ```
//!
//! - The server reads a request only when it has reserved its bytes. Until then, flow control holds up the client.
//! - A request that is longer than the budget runs alone.
//! - Access tokens take turns by bytes (fair queueing). Without tokens, short requests overtake long ones for a while.
//! - A reservation is a lease, which expires while other requests wait. So waiting cannot deadlock, even if the
//!   holders wait for row locks of those behind them.
//! - Messages of other servers reserve nothing here.
//!
//! `backlog/` does the same for answers. Knows nothing of tables or transports.
//!
//! | File | What it holds |
//! |---|---|
//! | `inflow.rs` | the requests of one connection, and how one is read |
//! | `throttle.rs` | the writes that each token may have in progress while others are active |
//! | `permits.rs` | its state: the requests that run and wait |
//! | `concurrency.rs` | adapts its limit to the latency of writes |
//! | `limits.rs` | bounds, each with its reason |
//! | `tests.rs`, `throttle_tests.rs` | tests |

mod concurrency;
mod inflow;
mod limits;
mod permits;
#[cfg(test)]
mod tests;
mod throttle;
#[cfg(test)]
mod throttle_tests;

pub use inflow::{Inflow, Reservation, Source, Stalled, weight};

use crate::host::id_map::IdMap;
use ebla_kernel::ids::AccessTokenId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use throttle::Throttle;
use tokio::sync::{Notify, oneshot};

/// The requests in progress of a server. It is an extension of the node.
pub struct Intake {
    state: Mutex<State>,
    /// Tells that a request waits.
    contended: Notify,
    throttle: Arc<Throttle>,
}

/// A place in the queue: the virtual time at which the request is due, and a number of its own.
type Turn = (u64, u64);

struct State {
    bytes_max: usize,
    /// The sum over `holders`.
    bytes: usize,
    /// Bytes and expiry, by the number of the turn.
    holders: IdMap<u64, (usize, Instant)>,
    queue: BTreeMap<Turn, (usize, oneshot::Sender<()>)>,
    /// The virtual time: about the bytes that each waiting token has got.
    served: u64,
    /// When the last request of each token is due. It is cleared with the queue.
    due: IdMap<AccessTokenId, u64>,
    next_number: u64,
    gauges: [metrics::Gauge; 2],
    /// What this server has added to `gauges`. The servers of one process share them.
    shown: [usize; 2],
}

/// Bytes of the budget, or a place in its queue. Dropping it gives either up.
struct Lease {
    intake: Arc<Intake>,
    turn: Turn,
}

impl Default for Intake {
    fn default() -> Self {
        let state = State {
            bytes_max: limits::BYTES_DEFAULT,
            bytes: 0,
            holders: IdMap::default(),
            queue: BTreeMap::new(),
            served: 0,
            due: IdMap::default(),
            next_number: 0,
            gauges: [metrics::gauge!("ebla_request_bytes"), metrics::gauge!("ebla_requests_waiting_count")],
            shown: [0; 2],
        };
        Self { state: Mutex::new(state), contended: Notify::new(), throttle: Arc::default() }
    }
}

impl Intake {
    /// Sets the budget, and expires leases whenever requests wait.
    pub async fn keep(self: Arc<Self>, bytes_max: usize) {
        self.state().bytes_max = bytes_max;
        loop {
            self.contended.notified().await;
            while self.expire(Instant::now()) {
                tokio::time::sleep(limits::EXPIRY_INTERVAL).await;
            }
        }
    }

    /// Waits for so many bytes of the budget.
    async fn lease(self: &Arc<Self>, token: Option<AccessTokenId>, bytes: usize) -> Lease {
        loop {
            let (grant, mut granted) = oneshot::channel();
            let turn = self.state().enqueue(token, bytes, grant);
            let lease = Lease { intake: Arc::clone(self), turn };
            if granted.try_recv().is_err() {
                self.contended.notify_one();
                granted.await.expect("only a grant, or the drop of its lease, takes a turn out of the queue");
            }
            if lease.renew() {
                return lease;
            }
        }
    }

    /// Ends overdue leases if requests wait. Tells whether some still wait.
    fn expire(&self, now: Instant) -> bool {
        let mut state = self.state();
        if !state.queue.is_empty() {
            let expired = state.holders.extract_if(|_, (_, expiry)| *expiry <= now);
            let freed: usize = expired.map(|(_, (bytes, _))| bytes).sum();
            state.bytes -= freed;
            state.grant();
        }
        !state.queue.is_empty()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn enqueue(&mut self, token: Option<AccessTokenId>, bytes: usize, grant: oneshot::Sender<()>) -> Turn {
        let before = token.and_then(|token| self.due.get(&token)).copied().unwrap_or(0);
        let turn = (before.max(self.served) + bytes as u64, self.next_number);
        self.next_number += 1;
        self.due.extend(token.map(|token| (token, turn.0)));
        self.queue.insert(turn, (bytes, grant));
        self.grant();
        turn
    }

    /// Grants the first requests of the queue, as far as they fit.
    fn grant(&mut self) {
        while let Some(first) = self.queue.first_entry()
            && (self.bytes == 0 || self.bytes + first.get().0 <= self.bytes_max)
        {
            let ((due, number), (bytes, grant)) = first.remove_entry();
            let share = bytes.div_ceil(1 + self.queue.len());
            self.served = (self.served + share as u64).max(due - bytes as u64);
            self.bytes += bytes;
            self.holders.insert(number, (bytes, Instant::now() + limits::CLAIM_WITHIN));
            // A request that was cancelled meanwhile drops its lease.
            let _ = grant.send(());
        }
        if self.queue.is_empty() {
            self.due.clear();
        }
        let values = [self.bytes, self.queue.len()];
        for ((gauge, shown), value) in self.gauges.iter().zip(&mut self.shown).zip(values) {
            gauge.increment(value as f64 - std::mem::replace(shown, value) as f64);
        }
    }
}

impl Lease {
    /// Starts its time again. False if it has expired.
    fn renew(&self) -> bool {
        let mut state = self.intake.state();
        let Some((_, expiry)) = state.holders.get_mut(&self.turn.1) else { return false };
        *expiry = Instant::now() + limits::LEASE;
        true
    }

    /// Whether other requests wait for its bytes, or have taken them.
    fn is_contended(&self) -> bool {
        let state = self.intake.state();
        !state.queue.is_empty() || !state.holders.contains_key(&self.turn.1)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.intake.state();
        state.queue.remove(&self.turn);
        if let Some((bytes, _)) = state.holders.remove(&self.turn.1) {
            state.bytes -= bytes;
        }
        state.grant();
    }
}
