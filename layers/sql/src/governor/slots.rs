//! The limit of concurrent statements, and the queue before it.

use crate::error::{Result, failure};
use crate::limits::{QUERIES_MAX, QUEUED_MAX};
use ebla_client::Reason;
use tokio::sync::{Semaphore, SemaphorePermit};

#[derive(Debug)]
pub(crate) struct Slots {
    running: Semaphore,
    queued: Semaphore,
}

impl Slots {
    pub(crate) fn new() -> Self {
        Self { running: Semaphore::new(QUERIES_MAX), queued: Semaphore::new(QUEUED_MAX) }
    }

    pub(crate) fn running(&self) -> usize {
        QUERIES_MAX - self.running.available_permits()
    }

    pub(crate) fn queued(&self) -> usize {
        QUEUED_MAX - self.queued.available_permits()
    }

    /// Waits for a slot, in order of arrival.
    pub(crate) async fn acquire(&self) -> Result<SemaphorePermit<'_>> {
        let full = || {
            let hint = format!(
                "the worker runs {QUERIES_MAX} statements, and {QUEUED_MAX} are waiting: try again, or add a worker"
            );
            failure(Reason::Overloaded, "53000", hint)
        };
        let _place = self.queued.try_acquire().map_err(|_| full())?;
        self.running.acquire().await.map_err(|_| full())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn the_queue_is_ordered_and_bounded() {
        let slots = Slots::new();
        let mut running: Vec<_> = (0..QUERIES_MAX).map(|_| slots.acquire().now_or_never()).collect();
        let mut queued: Vec<_> = (0..QUEUED_MAX).map(|_| slots.acquire().boxed()).collect();
        assert!(queued.iter_mut().all(|waiting| waiting.now_or_never().is_none()));
        assert_eq!(slots.acquire().now_or_never().unwrap().unwrap_err().error.reason(), Reason::Overloaded);
        running.pop();
        assert!(queued.remove(1).now_or_never().is_none());
        assert!(queued.remove(0).now_or_never().unwrap().is_ok());
        assert_eq!(slots.queued(), QUEUED_MAX - 2);
    }
}
