//! Bounds the time, the CPU share and the memory of statements, fragments and feeds.
//!
//! A statement computes on a thread of the async runtime for at most one turn, so timers, connections and cancel requests
//! are always served. Its threads know it as their current [`Activity`]. At a [`checkpoint`] they pause or fail.
//!
//! | File | What it holds |
//! |---|---|
//! | `slots.rs`, `memory.rs` | the queue of statements; the memory of one |
//! | `threads.rs`, `watchdog.rs` | polls futures outside of the runtime; enforces deadlines and shares the cores |
//! | `guard.rs`, `checkpoints.rs`, `windows.rs` | checks between operators; within joins and the optimizer; within windows |
//! | `batching.rs`, `joins.rs` | shorter batches for wide rows; predicts the batches of joins |
//! | `scratch.rs`, `sizes.rs` | the memory of functions; sizes of values |

pub(crate) mod batching;
pub(crate) mod checkpoints;
pub(crate) mod guard;
mod joins;
pub(crate) mod memory;
pub(crate) mod scratch;
pub(crate) mod sizes;
pub(crate) mod slots;
pub(crate) mod threads;
mod watchdog;
pub(crate) mod windows;

use crate::error::Result;
use crate::limits::FAST_TURN;
use ebla_pgtypes::{Interrupt, Supervisor};
use memory::{Account, Charge};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;
use tokio::runtime::Handle;

tokio::task_local! {
    static CURRENT: Arc<Activity>;
}

/// When an activity is interrupted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Until {
    Deadline(Instant),
    /// After so many checkpoints. Unlike a deadline, this does not depend on the load.
    Steps(u64),
    /// Once it has computed for a whole turn without waiting.
    EndOfTurn,
}

/// A statement, or one batch of a fragment or a feed.
#[derive(Debug)]
pub(crate) struct Activity {
    interrupt: Interrupt,
    until: Until,
    /// The statement that runs this batch of a feed, if any. Both pause and stop together.
    parent: Option<Arc<Self>>,
    /// The alerts that it has met. With a deadline, these are the turns in which it really got a core.
    pub(crate) steps: AtomicU64,
    pub(crate) turn_began: Mutex<Instant>,
    memory: Arc<Account>,
    /// The large constants of its plan.
    constants: Mutex<Charge>,
    /// Threads that are working for it, or are paused.
    threads: AtomicUsize,
    /// Whether it has begun, and now waits for a slot.
    pub(crate) is_queued: AtomicBool,
    is_paused: Mutex<bool>,
    resumed: Condvar,
    /// The runtime whose blocking pool polls it, if that is not the current one.
    pub(crate) pool: OnceLock<Handle>,
}

impl Activity {
    pub(crate) fn new(until: Until, memory: Arc<Account>) -> Arc<Self> {
        let activity = Arc::new(Self {
            interrupt: Interrupt::supervised(&Current),
            until,
            parent: Self::current(),
            steps: AtomicU64::new(0),
            turn_began: Mutex::new(Instant::now()),
            constants: Mutex::new(Charge::to(&memory)),
            memory,
            threads: AtomicUsize::new(0),
            is_queued: AtomicBool::new(false),
            is_paused: Mutex::new(false),
            resumed: Condvar::new(),
            pool: OnceLock::new(),
        });
        match until {
            Until::Deadline(deadline) => watchdog::watch(&activity, deadline),
            Until::Steps(_) | Until::EndOfTurn => activity.interrupt.set_alert(true),
        }
        activity
    }

    fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// Runs `work` as a part of this activity.
    pub(crate) fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(Arc::clone(self), || scratch::scope(work))
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.interrupt.is_raised()
    }

    pub(crate) fn stop(&self) {
        self.interrupt.raise();
        self.set_paused(false);
    }

    /// Begins a turn, or a pause.
    fn set_paused(&self, pauses: bool) {
        let mut is_paused = lock(&self.is_paused);
        self.interrupt.set_alert(true);
        if std::mem::replace(&mut *is_paused, pauses) && !pauses {
            self.resumed.notify_all();
        }
    }

    fn attend(&self) {
        if let Until::Deadline(_) = self.until {
            let _running =
                self.resumed.wait_while(lock(&self.is_paused), |is_paused| *is_paused && !self.is_stopped());
            self.interrupt.set_alert(false);
        }
        let steps = self.steps.fetch_add(1, Relaxed);
        // `CURRENT` is borrowed here, so the parent cannot be entered.
        let has_stopped = |parent: &Self| {
            if parent.interrupt.is_alert() {
                parent.attend();
            }
            parent.is_stopped()
        };
        let is_over = match self.until {
            Until::Deadline(_) => false,
            Until::Steps(most) => steps >= most,
            Until::EndOfTurn => lock(&self.turn_began).elapsed() > FAST_TURN,
        };
        if is_over || self.parent.as_deref().is_some_and(has_stopped) {
            self.interrupt.raise();
        }
    }
}

/// Passes the checks of functions on to the activity of their thread.
#[derive(Debug)]
struct Current;

impl Supervisor for Current {
    fn attend(&self) {
        _ = CURRENT.try_with(|activity| activity.attend());
    }

    fn reserve(&self, bytes: usize) -> ebla_pgtypes::Result<()> {
        scratch::reserve(bytes)
    }
}

/// Waits while the current activity is paused, and fails once it is interrupted.
pub(crate) fn checkpoint() -> Result<()> {
    Ok(CURRENT.try_with(|activity| activity.interrupt.check()).unwrap_or(Ok(()))?)
}

/// Lets other tasks run if a statement on the fast path has used a part of its turn. That begins a new one.
pub(crate) async fn give_way() {
    let is_due = |activity: &Arc<Activity>| lock(&activity.turn_began).elapsed() > FAST_TURN / 4;
    while CURRENT.try_with(is_due).unwrap_or(false) {
        tokio::task::yield_now().await;
    }
}

/// The interrupt of the current activity.
pub(crate) fn interrupt() -> Interrupt {
    CURRENT.try_with(|activity| activity.interrupt.clone()).unwrap_or_default()
}

/// The memory of the current activity.
pub(crate) fn memory() -> Arc<Account> {
    CURRENT.try_with(|activity| Arc::clone(&activity.memory)).unwrap_or_else(|_| Account::standalone())
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
