//! Writes that have passed their checks and are not yet sequenced. A new schema waits for them.
//!
//! A write joins the current generation before it reads its table's definitions. So once a generation that ended
//! after a change is empty, every unsequenced write knows that change.

use arc_swap::ArcSwap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How often a wait looks at its generation.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// It keeps its successor alive, so generations end in order.
#[derive(Default, Debug)]
struct Generation(OnceLock<Arc<Generation>>);

impl Drop for Generation {
    /// Frees its successors in a loop: one slow write may hold too many for recursion.
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some(mut ended) = next.and_then(Arc::into_inner) {
            next = ended.0.take();
        }
    }
}

/// The checked writes of a server.
#[derive(Default)]
pub struct CheckedWrites(ArcSwap<Generation>);

/// Held by a write until it is sequenced. The default is for writes that no schema applies to.
#[derive(Clone, Default, Debug)]
pub struct Checked {
    _generation: Option<Arc<Generation>>,
}

impl CheckedWrites {
    /// Counts a write that is about to be checked.
    #[must_use]
    pub fn enter(&self) -> Checked {
        Checked { _generation: Some(self.0.load_full()) }
    }

    /// Waits for all writes that have entered so far.
    pub async fn drain(&self) {
        let next = Arc::<Generation>::default();
        let ended = self.0.swap(Arc::clone(&next));
        ended.0.get_or_init(|| next);
        while Arc::strong_count(&ended) > 1 {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::pin::pin;

    #[tokio::test]
    async fn a_drain_waits_for_earlier_writes_even_after_a_cancelled_one_and_not_for_later_writes() {
        let writes = CheckedWrites::default();
        let earlier = writes.enter();
        assert!(writes.drain().now_or_never().is_none());
        let mut drain = pin!(writes.drain());
        assert!(drain.as_mut().now_or_never().is_none());
        let _later = writes.enter();
        drop(earlier);
        drain.await;
    }

    #[tokio::test]
    async fn a_long_chain_of_generations_needs_no_deep_stack() {
        let writes = CheckedWrites::default();
        let slow = writes.enter();
        for _ in 0..100_000 {
            assert!(writes.drain().now_or_never().is_none());
        }
        drop(slow);
        writes.drain().await;
    }
}
