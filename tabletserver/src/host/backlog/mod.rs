//! Admission control for reads: one budget for all answers that wait for their readers.
//!
//! ```text
//!   turn ──▶ space in the budget ──▶ read ──▶ charge ──▶ sent, or its reader is evicted
//! ```
//!
//! - The length of an answer is known only after the read. So a charge never fails, and the budget can be exceeded by
//!   one answer for each turn.
//! - While the budget is full, bulk reads wait, and the readers that have paused the longest are evicted.
//! - The block cache shrinks by the charges, so they count against the memory of the server.
//! - A charge never waits for a turn, and no holder of a turn takes another one. So waiting cannot deadlock.
//! - Only a future that is polled whatever its reader does may wait for a turn.
//!
//! `ScyllaDB`'s reader concurrency semaphore has the same parts. Knows nothing of tables or transports.
//!
//! | File | What it holds |
//! |---|---|
//! | `account.rs` | what one reader is charged, and how its call ends on eviction |
//! | `pages.rs` | streams of pages that hold a thread only while their reader keeps up |
//! | `limits.rs` | bounds, each with its reason |
//! | `tests.rs` | tests of all parts |

mod account;
mod limits;
mod pages;
#[cfg(test)]
mod tests;

pub use account::{Account, Charge, evictable};
pub use limits::LONG_BYTES;
pub use pages::{Burst, PageSender, PageStream};

use crate::host::machine;
use ebla_proto::error::{ApiError, Reason};
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The unsent answers of a server. It is an extension of the node.
pub struct Backlog {
    bytes_max: AtomicUsize,
    /// `state.bytes >= bytes_max`, without the lock.
    is_full: AtomicBool,
    /// Tells of each change of `is_full`.
    changed: Notify,
    /// Tells that the charges have crossed a step of the reservation.
    stepped: Notify,
    state: Mutex<State>,
    turns: Arc<Semaphore>,
    /// Each stream of pages has a clone.
    streams: Arc<()>,
    gauge: metrics::Gauge,
}

#[derive(Default)]
struct State {
    /// The sum over `holders`.
    bytes: usize,
    /// The accounts with charges, by their address. Each has the time of its reader's last progress.
    holders: HashMap<usize, (Instant, Arc<Account>)>,
    /// The time of the last eviction, and the patience after it.
    last_eviction: Option<(Instant, Duration)>,
}

impl Default for Backlog {
    fn default() -> Self {
        let turns = limits::TURNS_PER_CORE * machine::cores();
        Self {
            bytes_max: AtomicUsize::new(limits::BYTES_DEFAULT),
            is_full: AtomicBool::new(false),
            changed: Notify::new(),
            stepped: Notify::new(),
            state: Mutex::default(),
            turns: Arc::new(Semaphore::new(turns.clamp(*limits::TURNS.start(), *limits::TURNS.end()))),
            streams: Arc::default(),
            gauge: metrics::gauge!("ebla_unsent_bytes"),
        }
    }
}

impl Backlog {
    /// Sets the budget, and evicts paused readers whenever it is full.
    pub async fn keep(self: Arc<Self>, bytes_max: usize) {
        self.bytes_max.store(bytes_max, SeqCst);
        loop {
            self.until(Self::is_full).await;
            self.evict(Instant::now());
            tokio::time::sleep(limits::EVICTION_INTERVAL).await;
        }
    }

    /// Calls `reserve` with the sum of the charges, in whole steps, whenever that has changed. It may block.
    pub async fn keep_reserved(self: Arc<Self>, reserve: impl Fn(usize) + Clone + Send + 'static) {
        loop {
            self.stepped.notified().await;
            let bytes = self.state().bytes / limits::RESERVE_STEP_BYTES * limits::RESERVE_STEP_BYTES;
            let reserve = reserve.clone();
            let _ = tokio::task::spawn_blocking(move || reserve(bytes)).await;
            tokio::time::sleep(limits::RESERVE_INTERVAL).await;
        }
    }

    /// The budget.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.bytes_max.load(SeqCst)
    }

    /// Whether the charges have reached the budget.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(SeqCst)
    }

    /// Whether an answer of this length needs a [turn](Self::turn) now.
    #[must_use]
    pub fn holds_up(&self, bytes: usize) -> bool {
        bytes >= LONG_BYTES && self.is_full()
    }

    /// Waits until the budget is not full. All who wait continue together, so something else must bound their number.
    pub async fn space(&self) {
        self.until(|backlog| !backlog.is_full()).await;
    }

    /// The same in the order of arrival, for a few at once. Keep the turn until the answer is charged.
    pub async fn turn(&self) -> OwnedSemaphorePermit {
        let turn = Arc::clone(&self.turns).acquire_owned().await.expect("the semaphore is never closed");
        self.space().await;
        turn
    }

    /// Runs a bulk read on another thread, in its turn. It does not run if the future is dropped before that.
    ///
    /// # Errors
    /// `INTERNAL` if that thread has failed.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = self.turn().await;
        match tokio::task::spawn_blocking(move || (read(), turn)).await {
            Ok((read, _turn)) => Ok(read),
            Err(error) => Err(ApiError::new(Reason::Internal, format!("the read failed: {error}"))),
        }
    }

    async fn until(&self, holds: fn(&Self) -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds(self) {
                return;
            }
            changed.await;
        }
    }

    /// Evicts the readers that have paused the longest, until a quarter of the budget is about to be free.
    fn evict(&self, now: Instant) {
        let mut state = self.state();
        let recent = state.last_eviction.filter(|(at, _)| now < *at + limits::PATIENCE_MAX);
        let patience = recent.map_or(limits::PATIENCE_MAX, |(_, patience)| patience);
        let mut holders: Vec<_> =
            state.holders.values().filter(|(_, account)| !account.is_evicted()).collect();
        holders.sort_unstable_by_key(|(since, _)| *since);
        let before: usize = holders.iter().map(|(_, account)| account.bytes()).sum();
        let mut staying = before;
        for (since, account) in holders {
            if staying <= self.bytes_max() / 4 * 3 || now < *since + patience {
                break;
            }
            if account.is_writer() && now < *since + limits::WRITER_PATIENCE {
                continue;
            }
            staying -= account.bytes();
            account.evict();
            metrics::counter!("ebla_readers_evicted_total").increment(1);
        }
        if staying < before {
            state.last_eviction = Some((now, (patience / 2).max(limits::PATIENCE_MIN)));
        }
    }

    fn set_bytes(&self, state: &mut State, bytes: usize) {
        // The servers of one process share the gauge.
        self.gauge.increment(bytes as f64 - state.bytes as f64);
        if bytes / limits::RESERVE_STEP_BYTES != state.bytes / limits::RESERVE_STEP_BYTES {
            self.stepped.notify_one();
        }
        state.bytes = bytes;
        let is_full = bytes >= self.bytes_max();
        if is_full != self.is_full() {
            self.is_full.store(is_full, SeqCst);
            self.changed.notify_waiters();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
