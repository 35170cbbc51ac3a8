//! The one error of the client: a reason for programs, a message for people, and whether it
//! is certain that nothing was changed.

use crate::row::Row;
use ebla_kernel::op::BadRequest;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_tls::innermost;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tonic::Status;
use tonic_types::StatusExt as _;

/// A call that did not succeed. The message says what to do next.
#[derive(Clone, Debug)]
pub struct Error {
    reason: Reason,
    message: String,
    metadata: BTreeMap<String, String>,
    definite: bool,
    retry_after: Option<Duration>,
    found: Option<Box<Row>>,
}

impl Error {
    /// An error of which it is certain that nothing was changed.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            metadata: BTreeMap::new(),
            definite: true,
            retry_after: None,
            found: None,
        }
    }

    /// Says that the request may have taken effect.
    #[must_use]
    pub fn indefinite(mut self) -> Self {
        self.definite = false;
        self
    }

    /// Says that nothing was begun, whatever its reason says elsewhere.
    pub(crate) fn definite(mut self) -> Self {
        self.definite = true;
        self
    }

    /// Adds a fact.
    pub fn with_fact(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.metadata.insert(name.to_owned(), value.to_string());
        self
    }

    /// Puts `context` in front of the message.
    #[must_use]
    pub fn context(mut self, context: impl fmt::Display) -> Self {
        self.message = format!("{context}: {}", self.message);
        self
    }

    /// What went wrong, in a word that programs can compare.
    #[must_use]
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// What went wrong and what to do next.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// A fact that goes with the reason, by name.
    #[must_use]
    pub fn fact(&self, name: &str) -> Option<&str> {
        self.metadata.get(name).map(String::as_str)
    }

    /// The row that the failed condition of a write has found. None if there was no row, which the fact `actual_ts` also
    /// tells, or if the token may not read it.
    #[must_use]
    pub fn found(&self) -> Option<&Row> {
        self.found.as_deref()
    }

    pub(crate) fn with_found(self, row: Option<Row>) -> Self {
        Self { found: row.map(Box::new), ..self }
    }

    /// Whether it is certain that the request changed nothing and never will.
    #[must_use]
    pub fn is_definite(&self) -> bool {
        self.definite
    }

    /// Whether the same request may succeed later without a change. The client has already tried again until
    /// the deadline.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self.reason {
            Reason::NotLeader
            | Reason::StaleRoute
            | Reason::NotEnoughReplicas
            | Reason::CopyBehind
            | Reason::Unavailable
            | Reason::Draining
            | Reason::Overloaded
            | Reason::RateLimited
            | Reason::TimedOut => true,
            Reason::BadRequest
            | Reason::TableNotFound
            | Reason::TableExists
            | Reason::TableRestoring
            | Reason::TabletNotFound
            | Reason::TabletRetired
            | Reason::JobNotFound
            | Reason::JobConflict
            | Reason::JobEnded
            | Reason::JobFailed
            | Reason::ServerNotFound
            | Reason::RecordNotFound
            | Reason::NotMovable
            | Reason::NotTransferable
            | Reason::TooFewServers
            | Reason::WriteLost
            | Reason::ConditionFailed
            | Reason::BatchSpansTablets
            | Reason::WrongShape
            | Reason::LaneTaken
            | Reason::PointTime
            | Reason::SeriesSpread
            | Reason::NotACounter
            | Reason::CounterOverflow
            | Reason::LimitReached
            | Reason::SubscriberTooSlow
            | Reason::NoSubscribers
            | Reason::LeaseNotFound
            | Reason::LockLost
            | Reason::HoldNotFound
            | Reason::QuotaExceeded
            | Reason::MemoryLimit
            | Reason::DiskFull
            | Reason::TimestampOutOfRange
            | Reason::WatchTooOld
            | Reason::WatchTooSlow
            | Reason::TokenTooOld
            | Reason::TokenFenced
            | Reason::Reverted
            | Reason::Superseded
            | Reason::WrongCluster
            | Reason::MetadataBehind
            | Reason::BackupNotFound
            | Reason::BackupTarget
            | Reason::KeyDestroyed
            | Reason::TableProtected
            | Reason::SchemaMismatch
            | Reason::SchemaConflict
            | Reason::BadQuery
            | Reason::SqlUnsupported
            | Reason::QueryFailed
            | Reason::NoWorker
            | Reason::FeedNotFound
            | Reason::FeedBehind
            | Reason::ClaimEnded
            | Reason::UploadEnded
            | Reason::Conflict
            | Reason::Deadlock
            | Reason::Locked
            | Reason::FileChanged
            | Reason::ConstraintViolated
            | Reason::NeedsTransaction
            | Reason::FileNotFound
            | Reason::HashMismatch
            | Reason::PageTooOld
            | Reason::ReadOnly
            | Reason::Standby
            | Reason::NotFinalized
            | Reason::Corrupt
            | Reason::Unauthenticated
            | Reason::PermissionDenied
            | Reason::Internal => false,
        }
    }

    /// Whether the client itself should try again until the deadline: not for too few copies,
    /// of which the caller wants to know soon.
    pub(crate) fn is_worth_a_retry(&self) -> bool {
        self.is_retryable() && !self.lacks_replicas()
    }

    /// Whether too few copies are in sync.
    pub(crate) fn lacks_replicas(&self) -> bool {
        self.reason == Reason::NotEnoughReplicas
    }

    /// Whether a batch was refused for its tablets, and not for its row groups.
    pub(crate) fn spans_tablets(&self) -> bool {
        self.reason == Reason::BatchSpansTablets && self.fact("groups").is_none()
    }

    /// Whether the route that led here is in doubt.
    pub(crate) fn is_about_the_route(&self) -> bool {
        matches!(self.reason, Reason::NotLeader | Reason::StaleRoute | Reason::Draining | Reason::Unavailable)
    }

    /// How long to wait, if the access token is above its limit of requests or bytes per second.
    #[must_use]
    pub fn throttled_for(&self) -> Option<Duration> {
        // Only the text tells these limits from that of connections, which no wait lifts.
        self.retry_after
            .filter(|_| self.reason == Reason::RateLimited && self.message.contains(" per second "))
    }

    /// How long the server asks to wait.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        self.retry_after
    }

    /// An answer of a server, out of a frame.
    pub(crate) fn from_api(error: ApiError) -> Self {
        Self {
            reason: error.reason,
            // A server says so if it does not know the outcome.
            definite: is_refusal(error.reason)
                && error.metadata.get("definite").is_none_or(|said| said != "false"),
            retry_after: error.retry_after(),
            message: error.message,
            metadata: error.metadata,
            found: None,
        }
    }

    /// A status of a unary call or a stream. One that no server of Ebla made came from the
    /// transport: the request may have arrived, and the cause at its end says more than its message.
    pub(crate) fn from_status(status: &Status) -> Self {
        let from_server = status.get_details_error_info().is_some();
        let mut error = Self::from_api(ApiError::from_status(status));
        if let Some(info) = status.get_details_retry_info() {
            error.retry_after = info.retry_delay;
        }
        error.definite &= from_server;
        let cause = if from_server { None } else { last_cause(status) };
        if let Some(cause) = cause.filter(|cause| !error.message.contains(cause)) {
            error.message = format!("{}: {cause}", error.message);
        }
        error
    }

    /// The deadline of a call that changes nothing has passed.
    pub(crate) fn timed_out(what: impl fmt::Display, timeout: Duration, last: Option<&Self>) -> Self {
        let why = last.map(|last| format!("; the last error: {}", last.message)).unwrap_or_default();
        let timeout = timeout.as_millis();
        let message = format!(
            "{what} did not succeed within {timeout} ms: check the cluster with `ebla status` or raise the \
             timeout{why}"
        );
        let unavailable = last.is_some_and(|last| last.reason == Reason::Unavailable);
        Self::new(if unavailable { Reason::Unavailable } else { Reason::TimedOut }, message)
    }
}

/// No server that could answer can be reached.
pub(crate) fn unreachable(tried: &[String]) -> Error {
    let hint = format!(
        "no endpoint answers, tried {}: check that the cluster runs (`ebla dev` starts one) and that --endpoints or EBLA_ENDPOINTS names it",
        if tried.is_empty() { "none in time".to_owned() } else { tried.join(", ") }
    );
    Error::new(Reason::Unavailable, hint)
}

/// Whether there was no connection to send a request by.
pub(crate) fn was_not_sent(status: &Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(error) = source {
        if error.is::<tonic::ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

/// The end of the chain of causes, such as "Connection refused"; none without any.
fn last_cause(status: &Status) -> Option<String> {
    let cause = std::error::Error::source(status)?;
    Some(innermost(cause))
}

/// Whether a server that answers so has certainly not run the request.
fn is_refusal(reason: Reason) -> bool {
    !matches!(reason, Reason::TimedOut | Reason::Internal | Reason::Corrupt | Reason::TokenTooOld)
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

impl From<ApiError> for Error {
    fn from(error: ApiError) -> Self {
        Self::from_api(error)
    }
}

impl From<Error> for ApiError {
    fn from(Error { reason, message, metadata, definite, .. }: Error) -> Self {
        Self { reason, message, metadata }.with("definite", definite)
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        ApiError::from(error).into()
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        Self::from_status(&status)
    }
}

impl From<v1::CallError> for Error {
    fn from(error: v1::CallError) -> Self {
        Self::from_api(error.into())
    }
}

impl From<BadRequest> for Error {
    fn from(error: BadRequest) -> Self {
        Self::new(Reason::BadRequest, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[derive(Debug)]
    struct Transport(io::Error);

    impl fmt::Display for Transport {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("transport error")
        }
    }

    impl std::error::Error for Transport {
        fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
            Some(&self.0)
        }
    }

    #[test]
    fn an_error_of_the_transport_names_its_cause() {
        let refused = io::Error::new(io::ErrorKind::ConnectionRefused, "nobody listens");
        let error = Error::from_status(&Status::from_error(Box::new(Transport(refused))));
        assert_eq!((error.message(), error.is_definite()), ("transport error: nobody listens", false));
        assert_eq!(Error::from_status(&Status::unavailable("cut")).message(), "cut");
    }
}
