//! Errors of the device, the network and the server.

use crate::State;
use rusqlite::{ErrorCode, ffi};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Why a call failed. No error removes a pending write.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Error {
    reason: String,
    message: String,
}

impl Error {
    pub(crate) fn new(reason: &str, message: impl Into<String>) -> Self {
        Self { reason: reason.to_owned(), message: message.into() }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new("BAD_REQUEST", message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new("UNAVAILABLE", message)
    }

    pub(crate) fn corrupt(cause: impl fmt::Display) -> Self {
        Self::new(
            "CORRUPT",
            format!("the replica is damaged ({cause}): create a new one in another directory"),
        )
    }

    /// A reason of `docs/reference/errors.md`, such as `UNAVAILABLE` or `DISK_FULL`.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// The state of a replica whose sync ended with this error.
    #[must_use]
    pub fn state(&self) -> State {
        match self.reason() {
            "UNAUTHENTICATED" | "PERMISSION_DENIED" => State::Denied,
            "BAD_REQUEST" | "WRONG_SHAPE" | "READ_ONLY" | "TABLE_NOT_FOUND" => State::Failed,
            _ => State::Offline,
        }
    }

    /// Whether a token has expired. A revoked one has the same reason.
    pub(crate) fn is_expiry(&self) -> bool {
        self.reason == "UNAUTHENTICATED" && self.message.contains("expired")
    }

    /// Whether a live replica reconnects. A table is missing for a while during its restore.
    pub(crate) fn is_retried(&self) -> bool {
        self.state() == State::Offline || self.reason == "TABLE_NOT_FOUND"
    }

    /// Whether it may pass within seconds, as a failover does.
    pub(crate) fn is_transient(&self) -> bool {
        let transient = [
            "UNAVAILABLE",
            "TIMED_OUT",
            "OVERLOADED",
            "RATE_LIMITED",
            "DRAINING",
            "REVERTED",
            "NOT_ENOUGH_REPLICAS",
            "NOT_LEADER",
            "STALE_ROUTE",
            "TOKEN_FENCED",
        ];
        transient.contains(&self.reason())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

#[doc(hidden)]
impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        let Some(cause) = error.sqlite_error() else { return Self::corrupt(error) };
        match (cause.code, cause.extended_code.get()) {
            (ErrorCode::DiskFull, _) | (_, ffi::SQLITE_IOERR_SHMSIZE) => Self::new(
                "DISK_FULL",
                "the device is full, and nothing was changed: free space for the replica and for temporary files",
            ),
            (ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase, _) => Self::corrupt(error),
            (ErrorCode::DatabaseBusy, _) => {
                Self::new("TIMED_OUT", "another process keeps the replica locked: end it, and try again")
            }
            _ => Self::new(
                "INTERNAL",
                format!("cannot use the replica's file ({error}): check its permissions and the free space"),
            ),
        }
    }
}
