//! Paces a transfer whose access token has a rate limit. The leader would discard chunks that overtake a refused one, and
//! still count them. So after a refusal, calls leave one at a time and in order, until none has been refused for a while.

use crate::Result;
use crate::limits::{THROTTLE_PATIENCE, THROTTLED_AFTER_WAIT};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Until when the calls of one transfer take turns. The lock is fair.
#[derive(Default)]
pub(super) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    /// Repeats a call until the limit lets it pass.
    pub(super) async fn pass<T, F: Future<Output = Result<T>>>(&self, call: impl Fn() -> F) -> Result<T> {
        // Even a free lock may yield, which would reorder chunks.
        let lock = || tokio::task::coop::unconstrained(self.0.lock());
        let mut turn = Some(lock().await).filter(|until| **until > Some(Instant::now()));
        let mut patience = THROTTLE_PATIENCE;
        loop {
            let result = call().await;
            let wait = result.as_ref().err().and_then(ebla_client::Error::throttled_for);
            let Some(wait) = wait.filter(|wait| *wait < patience) else { return result };
            let next = Instant::now() + wait;
            let mut until = match turn {
                Some(until) => until,
                None => lock().await,
            };
            tokio::time::sleep_until(next).await;
            *until = Some(Instant::now() + THROTTLED_AFTER_WAIT);
            (turn, patience) = (Some(until), patience - wait);
        }
    }
}
