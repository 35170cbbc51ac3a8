//! Polls the futures of statements on a blocking pool. One poll of an operator can take minutes.
//!
//! A future holds a thread only while it is polled. Its timers and sockets stay with the runtime.

use super::{Activity, lock};
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::any::Any;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` as a part of `activity`. Dropping the result drops `work` after its current poll.
pub(crate) async fn offload<T: Send + 'static>(activity: Arc<Activity>, work: BoxFuture<'static, T>) -> T {
    let (work, result) = work.remote_handle();
    let (future, wakes) = (Mutex::new(Some(work.boxed())), AtomicUsize::new(0));
    let task = Arc::new(Task { activity, runtime: Handle::current(), future, wakes });
    task.wake_by_ref();
    result.await
}

struct Task {
    activity: Arc<Activity>,
    runtime: Handle,
    /// None once it has ended.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    /// Wake-ups that no poll has served. The task has a thread while there are any.
    wakes: AtomicUsize,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        if self.wakes.fetch_add(1, Ordering::AcqRel) == 0 {
            let task = Arc::clone(&self);
            self.activity.pool.get().unwrap_or(&self.runtime).spawn_blocking(move || task.run());
        }
    }
}

impl Task {
    fn run(self: Arc<Self>) {
        let waker = Waker::from(Arc::clone(&self));
        self.activity.threads.fetch_add(1, Ordering::Relaxed);
        loop {
            let served = self.wakes.load(Ordering::Acquire);
            // `block_on` gives the poll a cooperative budget, so that operators yield.
            let has_ended = self.runtime.block_on(async { self.activity.enter(|| self.poll(&waker)) });
            if has_ended || self.wakes.fetch_sub(served, Ordering::AcqRel) == served {
                break;
            }
        }
        self.activity.threads.fetch_sub(1, Ordering::Relaxed);
    }

    /// True if the future has ended.
    fn poll(&self, waker: &Waker) -> bool {
        lock(&self.future)
            .take_if(|future| future.poll_unpin(&mut Context::from_waker(waker)).is_ready())
            .is_some()
    }
}

/// Makes each task that DataFusion spawns a part of the activity that spawns it.
pub(crate) fn adopt_spawned_tasks() {
    // It fails if another engine has done the same.
    _ = set_join_set_tracer(&Adoption);
}

struct Adoption;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for Adoption {
    fn trace_future(&self, future: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        match Activity::current() {
            Some(activity) => offload(activity, future).boxed(),
            None => future,
        }
    }

    fn trace_block(&self, block: Box<dyn FnOnce() -> Output + Send>) -> Box<dyn FnOnce() -> Output + Send> {
        block
    }
}

/// Runs `work` on this thread. If it `is_long`, another thread takes over the runtime's tasks meanwhile.
pub fn blocking_if<T>(is_long: bool, work: impl FnOnce() -> T) -> T {
    if is_long
        && Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
    {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}
