//! When to try again: a deadline and a pause with full jitter below a doubling bound.

use crate::error::Error;
use crate::limits::{BACKOFF_FIRST, BACKOFF_MAX, COPIES_PATIENCE, OVERLOADED_TRY_MIN, THROTTLED_TIMEOUT_MAX};
use ebla_proto::error::Reason;
use rand::RngExt as _;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;

/// The deadline of one request and how it was set, for messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) at: Instant,
    pub(crate) timeout: Duration,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Self { at: Instant::now() + timeout, timeout }
    }

    /// The deadline of a request that a rate limit has delayed, and that needs `left` from now on.
    pub(crate) fn throttled(self, left: Duration) -> Self {
        let timeout = (self.start().elapsed() + left).min(THROTTLED_TIMEOUT_MAX).max(self.timeout);
        Self { at: self.start() + timeout, timeout }
    }

    /// The part of it for one of several servers, so that one that hangs leaves time for the others.
    pub(crate) fn for_one_server(self) -> Self {
        Self::after(self.left().min(self.timeout / 4))
    }

    /// When it was set.
    pub(crate) fn start(&self) -> Instant {
        self.at - self.timeout
    }

    /// Time that is left; zero when it has passed.
    pub(crate) fn left(&self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.left().is_zero()
    }

    /// Whether to retry after a refusal for too few copies. A failed copy soon leaves the in-sync set.
    pub(crate) fn waits_for_copies(&self, error: &Error) -> bool {
        error.lacks_replicas() && self.start().elapsed() < COPIES_PATIENCE.min(self.timeout / 2)
    }
}

/// The pauses of one request.
#[derive(Debug)]
pub(crate) struct Backoff {
    bound: Duration,
    bound_max: Duration,
}

impl Backoff {
    pub(crate) fn new() -> Self {
        Self::up_to(BACKOFF_MAX)
    }

    pub(crate) fn up_to(bound_max: Duration) -> Self {
        Self { bound: BACKOFF_FIRST, bound_max }
    }

    /// The next pause: evenly drawn below the bound, which then doubles.
    pub(crate) fn next_pause(&mut self) -> Duration {
        let pause = self.bound.mul_f64(rand::rng().random::<f64>());
        self.bound = (self.bound * 2).min(self.bound_max);
        pause
    }

    /// Sleeps as long as `error` asks for or as the bound says, not past the deadline.
    /// False when the deadline has passed. It sleeps until then if too little time would be left for a try.
    pub(crate) async fn pause(&mut self, deadline: Deadline, error: &Error) -> bool {
        let asked = error.retry_after().unwrap_or_default();
        let pause = asked.max(self.next_pause());
        let for_answer =
            if error.reason() == Reason::Overloaded { asked.min(OVERLOADED_TRY_MIN) } else { Duration::ZERO };
        if pause + for_answer >= deadline.left() {
            tokio::time::sleep_until(deadline.at).await;
            return false;
        }
        tokio::time::sleep(pause).await;
        true
    }
}

/// Waits for a gRPC call until the deadline. `what` names it in the error.
pub(crate) async fn in_time<T>(
    what: &str,
    deadline: Deadline,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Error> {
    let answer = tokio::time::timeout_at(deadline.at, call).await;
    Ok(answer.map_err(|_| Error::timed_out(what, deadline.timeout, None))??)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_limit_extends_a_deadline_up_to_a_bound() {
        let first = Deadline::after(THROTTLED_TIMEOUT_MAX / 10);
        let second = first.throttled(THROTTLED_TIMEOUT_MAX / 2);
        assert!(second.at >= first.start() + THROTTLED_TIMEOUT_MAX / 2);
        assert!(second.throttled(Duration::ZERO).at >= second.at);
        assert_eq!(second.throttled(2 * THROTTLED_TIMEOUT_MAX).at, first.start() + THROTTLED_TIMEOUT_MAX);
    }

    #[test]
    fn pauses_stay_below_a_bound_that_doubles_and_ends() {
        let mut backoff = Backoff::new();
        let mut bound = BACKOFF_FIRST;
        for _ in 0..20 {
            assert!(backoff.next_pause() <= bound);
            bound = (bound * 2).min(BACKOFF_MAX);
        }
        assert_eq!(backoff.bound, BACKOFF_MAX);
    }

    #[tokio::test]
    async fn a_pause_ends_at_the_deadline() {
        let deadline = Deadline::after(Duration::from_millis(50));
        let mut error = crate::error::Error::new(Reason::Overloaded, "full");
        assert!(Backoff::new().pause(deadline, &error).await);
        error = Error::from_api(
            ebla_proto::error::ApiError::new(Reason::Overloaded, "full").with("retry_ms", 1_000),
        );
        assert!(!Backoff::new().pause(deadline, &error).await);
        assert!(deadline.has_passed());
    }

    #[tokio::test]
    async fn no_try_after_overload_begins_just_before_the_deadline() {
        let error = Error::from_api(
            ebla_proto::error::ApiError::new(Reason::Overloaded, "full").with("retry_ms", 40),
        );
        assert!(!Backoff::new().pause(Deadline::after(Duration::from_millis(60)), &error).await);
        assert!(Backoff::new().pause(Deadline::after(Duration::from_secs(10)), &error).await);
    }
}
