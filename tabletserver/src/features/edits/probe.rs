//! Asks the client of a waiting edit whether it is still there, before the edit changes rows.
//!
//! A cancellation can arrive after a write that was sent later, over another connection. The answer to a probe cannot overtake it.
//! The editor runs nothing else meanwhile, so probes have a budget of time. Beyond it, edits run without an answer.

use super::limits::{PROBE_REST_FACTOR, PROBE_TIME};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Connects the editor with the stream of a client that answers probes.
#[derive(Default)]
pub struct Probe {
    pub(super) asked: Notify,
    pub(super) answered: Notify,
}

impl Probe {
    /// Waits for the answer, for `cancelled`, or for the end of the budget. Gives the time that this took.
    pub(super) async fn ask(&self, budget: &ProbeBudget, cancelled: impl Future<Output = ()>) -> Duration {
        let (began, answered) = (Instant::now(), self.answered.notified());
        self.asked.notify_one();
        tokio::select! {
            () = answered => {}
            () = cancelled => {}
            () = tokio::time::sleep(budget.left(began).unwrap_or_default()) => {}
        }
        let took = began.elapsed();
        budget.spend(began, took);
        took
    }
}

/// The token bucket of a tablet's probes.
#[derive(Default)]
pub(super) struct ProbeBudget {
    full_at: Mutex<Option<Instant>>,
}

impl ProbeBudget {
    /// None if too little is left for a probe.
    pub(super) fn left(&self, now: Instant) -> Option<Duration> {
        let full_at = self.full_at.lock().unwrap_or_else(PoisonError::into_inner).unwrap_or(now);
        let spent = full_at.saturating_duration_since(now) / PROBE_REST_FACTOR;
        PROBE_TIME.end().checked_sub(spent).filter(|left| PROBE_TIME.contains(left))
    }

    fn spend(&self, began: Instant, took: Duration) {
        let mut full_at = self.full_at.lock().unwrap_or_else(PoisonError::into_inner);
        *full_at =
            Some(full_at.unwrap_or(began).max(began) + took.min(*PROBE_TIME.end()) * PROBE_REST_FACTOR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_never_answer_take_a_bounded_share_of_the_editor() {
        let (budget, start, span) = (ProbeBudget::default(), Instant::now(), Duration::from_secs(50));
        let (mut now, mut stalled) = (start, Duration::ZERO);
        while now < start + span {
            let took = budget.left(now).unwrap_or_default();
            budget.spend(now, took);
            stalled += took;
            now += took + Duration::from_millis(1);
        }
        assert!(stalled.abs_diff(span / PROBE_REST_FACTOR) <= *PROBE_TIME.end(), "{stalled:?}");
        assert_eq!(budget.left(now + span), Some(*PROBE_TIME.end()));
    }
}
