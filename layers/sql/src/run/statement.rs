//! Runs a statement until it ends, times out, is cancelled or loses its caller.

use super::engine::Engine;
use super::fast_path::gives_up;
use crate::error::{Failure, Result, failure, panicked};
use crate::governor::slots::Slots;
use crate::governor::threads::offload;
use crate::governor::{Activity, Until, lock};
use crate::limits::{SLOT_GRACE, TURNS_WITHOUT_SLOT};
use ebla_client::Reason;
use futures::FutureExt as _;
use futures::future::{BoxFuture, poll_fn};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::futures::OwnedNotified;
use tokio::sync::{SemaphorePermit, watch};
use tokio::task::JoinHandle;

/// The conditions under which a statement runs.
pub(crate) struct Terms {
    pub(crate) engine: Arc<Engine>,
    pub(crate) timeout: Duration,
    /// The part of it that the fast path has used.
    pub(crate) spent: Duration,
    pub(crate) cancelled: OwnedNotified,
    /// Whether it begins without a slot. It needs one after [`TURNS_WITHOUT_SLOT`].
    pub(crate) skips_queue: bool,
}

/// A statement sets it while it waits for its caller to read rows, or for a row lock.
pub(crate) type Idle = watch::Sender<bool>;

/// A statement that is queued or running. Dropping it stops the statement.
pub(crate) struct Running<T>(JoinHandle<Result<T>>);

impl<T> Running<T> {
    /// After an interrupt it returns at once. The work ends at its next checkpoint.
    pub(crate) async fn end(&mut self) -> Result<T> {
        (&mut self.0).await.map_err(|_| panicked())?
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Even a statement that succeeds can leave tasks behind, such as those below a `LIMIT`.
struct StopOnDrop(Arc<Activity>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Terms {
    pub(crate) fn start<T: Send + 'static>(
        self,
        work: impl FnOnce(Idle) -> BoxFuture<'static, Result<T>>,
    ) -> Running<T> {
        let idle = Idle::new(false);
        Running(tokio::spawn(self.supervise(work(idle.clone()), idle)))
    }

    async fn supervise<T: Send + 'static>(
        self,
        work: BoxFuture<'static, Result<T>>,
        idle: Idle,
    ) -> Result<T> {
        let (engine, skips_queue, timeout) = (Arc::clone(&self.engine), self.skips_queue, self.timeout);
        let deadline = Instant::now() + timeout.saturating_sub(self.spent);
        let run = async {
            let slot = if skips_queue { None } else { Some(engine.slots.acquire().await?) };
            let activity = Activity::new(Until::Deadline(deadline), engine.statement_memory());
            if let Some(pool) = engine.pool.get() {
                activity.pool.get_or_init(|| pool.clone());
            }
            let _stop = StopOnDrop(Arc::clone(&activity));
            tokio::select! {
                biased;
                ended = offload(Arc::clone(&activity), work) => {
                    ended.map_err(|failure| if activity.is_stopped() { late(timeout) } else { failure })
                }
                refusal = hold_slot(&engine.slots, slot, &activity, &idle) => Err(refusal),
            }
        };
        self.wait_for(run).await
    }

    /// Runs a statement of the fast path in the caller's task. It gives up once it has computed for a whole turn.
    pub(crate) async fn inline<T>(self, work: BoxFuture<'_, Result<T>>) -> Result<T> {
        let activity = Activity::new(Until::EndOfTurn, self.engine.fast_path_memory());
        let mut work = AssertUnwindSafe(work).catch_unwind();
        let turns = poll_fn(|context| {
            *lock(&activity.turn_began) = Instant::now();
            activity.enter(|| work.poll_unpin(context))
        });
        let ended = turns.map(|ended| match ended.map_err(|_| panicked())? {
            Err(_) if activity.is_stopped() => Err(gives_up()),
            ended => ended,
        });
        self.wait_for(ended).await
    }

    /// Applies only the timeout and the cancellation. That is enough for work that does not compute.
    pub(crate) async fn wait_for<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            ended = work => ended,
            () = self.cancelled => Err(failure(Reason::TimedOut, "57014", "the statement was cancelled")),
            () = tokio::time::sleep(self.timeout.saturating_sub(self.spent)) => Err(late(self.timeout)),
        }
    }
}

fn late(timeout: Duration) -> Failure {
    let hint = format!("the statement took longer than {timeout:?}: raise --timeout or statement_timeout");
    failure(Reason::TimedOut, "57014", hint)
}

/// Holds a slot while the statement works, and none while it is idle. Ends only if the queue is full.
async fn hold_slot<'a>(
    slots: &'a Slots,
    mut slot: Option<SemaphorePermit<'a>>,
    activity: &Activity,
    idle: &Idle,
) -> Failure {
    let mut idle = idle.subscribe();
    loop {
        let has_slot = slot.is_some();
        _ = idle.wait_for(|is_idle| *is_idle == has_slot).await;
        let has_lasted = tokio::time::timeout(SLOT_GRACE, idle.changed()).await.is_err();
        if has_lasted && slot.take().is_none() && activity.steps.load(Relaxed) >= TURNS_WITHOUT_SLOT {
            activity.is_queued.store(true, Relaxed);
            match slots.acquire().await {
                Ok(acquired) => slot = Some(acquired),
                Err(refusal) => return refusal,
            }
            activity.is_queued.store(false, Relaxed);
        }
    }
}
