//! The limits of a token, as the gate and the services ask for them.
//!
//! | What | Above the limit |
//! |---|---|
//! | a call, alone or in a frame of `Pipe` | it is refused, and told how long to wait |
//! | several edits in one call | the first ones run, and the client sends the others again |
//! | a message to a room, a request of a subscriber | it waits |
//! | the next piece of a stream of answers | it waits ([`Metered`](super::metered::Metered)) |
//!
//! A server that refuses nothing writes down what it would refuse, and lets nothing wait.

use super::caller::Caller;
use super::gate::Mode;
use super::limits::PAUSE_MAX;
use super::lobby::Visitor;
use super::usage::{Kind, Reached};
use crate::error::{ApiError, RETRY_MS, Reason};

impl Caller {
    /// Counts bytes that were read for the caller and are not sent. Tells whether it is still within its limit.
    #[must_use]
    pub fn count_read(&self, bytes: usize) -> bool {
        self.usage().is_none_or(|usage| {
            usage.count_bytes(bytes);
            usage.wait_for_bytes().is_none()
        })
    }

    /// Counts a call, alone or in a frame.
    ///
    /// # Errors
    /// `RATE_LIMITED` with the time to wait, when the token of the caller is above one of its limits.
    pub fn count_call(&self) -> Result<(), ApiError> {
        self.count_calls(1)
    }

    /// Counts calls that the client has put together: all of them or none.
    ///
    /// # Errors
    /// As [`Self::count_call`].
    pub fn count_calls(&self, calls: u32) -> Result<(), ApiError> {
        let Some(usage) = self.usage() else { return Ok(()) };
        usage.count_calls(calls).or_else(|reached| self.refuse(refusal(self.name(), &reached)))?;
        self.tally(calls);
        Ok(())
    }

    /// Counts the first of these calls, up to one second's quota, and gives their number. More would never pass.
    ///
    /// # Errors
    /// As [`Self::count_call`].
    #[doc(hidden)]
    pub fn count_burst(&self, calls: u32) -> Result<u32, ApiError> {
        let enforced = self.usage().filter(|_| self.mode() == Mode::Required);
        let calls = enforced.map_or(calls, |usage| calls.min(usage.burst()));
        self.count_calls(calls).map(|()| calls)
    }

    /// Counts a further part of an admitted call. False if that part has to come again later.
    #[doc(hidden)]
    #[must_use]
    pub fn count_part(&self) -> bool {
        self.usage().is_none_or(|usage| usage.count_requests(1).is_ok() || self.mode() != Mode::Required)
    }

    /// Counts a message that waits for its turn in place of being refused. Whether it had to wait.
    pub async fn take_turn(&self) -> bool {
        let Some(usage) = self.usage().filter(|_| self.mode() == Mode::Required) else { return false };
        let mut has_waited = false;
        while let Err(reached) = usage.count_call() {
            has_waited = true;
            tokio::time::sleep(reached.wait.min(PAUSE_MAX)).await;
        }
        self.tally(1);
        has_waited
    }

    /// Counts a WebSocket for the token of the caller, until the result is dropped.
    ///
    /// # Errors
    /// `RATE_LIMITED` when the token has as many as it may have connections.
    pub fn count_socket(self) -> Result<impl Send, ApiError> {
        let counted = self.usage().map(|usage| usage.connect(Kind::Socket)).transpose();
        let counted =
            counted.or_else(|reached| self.refuse(refusal(self.name(), &reached)).map(|()| None))?;
        // The gate forgets the count of a user who has no caller.
        Ok((counted, self))
    }

    /// Counts the connection of a call for the token of the caller.
    pub(super) fn count_connection(&self, visitor: &Visitor, kind: Kind) -> Result<(), ApiError> {
        let Some(usage) = self.usage().filter(|usage| usage.limits_connections()) else { return Ok(()) };
        visitor.count_for(usage, kind).or_else(|reached| self.refuse(refusal(self.name(), &reached)))
    }
}

/// The text is the same each time, so that the audit log has one line a minute. The time stands beside it.
fn refusal(holder: &str, reached: &Reached) -> ApiError {
    let hint = format!(
        "token {holder} is at its limit of {} {} at this server: try again a little later, or let an \
         administrator raise the limit with `ebla token limit`",
        reached.limit, reached.what
    );
    // Rounded up: a caller that comes back earlier is refused again.
    let wait_ms = reached.wait.as_nanos().div_ceil(1_000_000).max(1);
    ApiError::new(Reason::RateLimited, hint).with(RETRY_MS, wait_ms)
}
