//! What the gate does for a line. Its frames are no requests, so that they do not pass the layer.
//!
//! A line has the caller who opened it. Its calls count and are refused as those of `KvService.Pipe` are.

use super::caller::Caller;
use super::calls::Call;
use super::lobby::Visitor;
use super::usage::Kind;
use crate::error::ApiError;

/// The call whose frames a line carries.
const PIPE: &str = "/ebla.v1.KvService/Pipe";

impl Caller {
    /// The caller of the frames on a connection, which counts as a line of the token, and leaves the lobby.
    ///
    /// # Errors
    /// `RATE_LIMITED` when the token has as many lines as it may have connections.
    pub fn on_line(&self, visitor: &Visitor) -> Result<Self, ApiError> {
        let caller = Call::find(PIPE).map_or_else(|| self.clone(), |pipe| self.of_call(pipe));
        caller.count_connection(visitor, Kind::Line)?;
        visitor.let_in();
        Ok(caller)
    }

    /// Counts bytes that left.
    pub fn count_bytes(&self, bytes: usize) {
        if let Some(usage) = self.usage() {
            usage.count_bytes(bytes);
        }
    }

    /// Whether its calls have to be counted, because its token has a limit of requests or bytes.
    #[must_use]
    pub fn has_rate_limit(&self) -> bool {
        self.usage().is_some_and(|usage| usage.limits_rates())
    }

    /// Counts the bytes of a call in a frame. They are computed only for a token with such a limit.
    pub fn count_admitted(&self, bytes: impl FnOnce() -> usize) {
        if let Some(usage) = self.usage().filter(|usage| usage.limits_bytes()) {
            usage.count_bytes(bytes());
        }
    }

    /// Resolves when the line must end, because the token of the caller is no longer accepted.
    pub async fn line_ended(self) -> ApiError {
        if self.may_end() { self.ended().await } else { std::future::pending().await }
    }
}
