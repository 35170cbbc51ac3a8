//! Errors as responses: the object that the command line prints with `-o json`, and the status that fits its
//! reason.

use super::apps;
use crate::exit::{self, Failure, NOT_FOUND, UNAVAILABLE, USAGE};
use axum::Json;
use axum::http::header::{HeaderName, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use ebla_client::{Error, Reason};
use ebla_proto::error::{ApiError, RETRY_MS};
use serde_json::Value;

/// Why a request has no other answer.
#[derive(Debug)]
pub struct Trouble(Box<Parts>);

#[derive(Debug)]
struct Parts {
    status: StatusCode,
    headers: HeaderMap,
    object: Value,
}

impl Trouble {
    /// An error that no server of the cluster has found. Nothing was changed.
    pub fn new(status: StatusCode, reason: Reason, message: impl AsRef<str>) -> Self {
        Self::of(status, exit::error_json(reason.as_str(), message.as_ref(), true), None)
    }

    /// The request breaks a rule.
    pub fn bad_request(message: impl AsRef<str>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, Reason::BadRequest, message)
    }

    fn of(status: StatusCode, mut object: Value, retry_ms: Option<u64>) -> Self {
        if status.is_server_error() && apps::is_current() {
            object["message"] =
                apps::without_addresses(object["message"].as_str().unwrap_or_default()).into();
        }
        let mut headers = HeaderMap::new();
        if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
            // The header has whole seconds.
            let seconds = retry_ms.unwrap_or(0).div_ceil(1_000).max(1);
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        Self(Box::new(Parts { status, headers, object }))
    }

    /// The same with a header.
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.headers.insert(name, value);
        self
    }

    /// The same with a field that programs want to continue with.
    pub fn with_field(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.object[name] = value.into();
        self
    }

    /// The status of the response.
    #[cfg(test)]
    pub fn status(&self) -> StatusCode {
        self.0.status
    }

    /// Whether the same request may succeed later.
    pub fn may_pass(&self) -> bool {
        let passing =
            [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];
        passing.contains(&self.0.status)
    }

    /// What programs are told.
    pub fn object(&self) -> &Value {
        &self.0.object
    }
}

impl From<anyhow::Error> for Trouble {
    fn from(error: anyhow::Error) -> Self {
        let (code, object) = exit::described(&error);
        let status = match object["reason"].as_str().and_then(Reason::parse) {
            Some(reason) => status_of(reason),
            // Reasons that only the command line has.
            None => match code {
                USAGE => StatusCode::BAD_REQUEST,
                NOT_FOUND => StatusCode::NOT_FOUND,
                UNAVAILABLE => StatusCode::SERVICE_UNAVAILABLE,
                _ if error.downcast_ref::<Failure>().is_some() => StatusCode::CONFLICT,
                _ => StatusCode::INTERNAL_SERVER_ERROR,
            },
        };
        let retry_ms = error.downcast_ref::<Error>().and_then(|error| error.fact(RETRY_MS)?.parse().ok());
        Self::of(status, object, retry_ms)
    }
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        anyhow::Error::from(error).into()
    }
}

impl From<ApiError> for Trouble {
    fn from(error: ApiError) -> Self {
        let retry_ms = error.metadata.get(RETRY_MS).and_then(|ms| ms.parse().ok());
        let object = exit::error_json(error.reason.as_str(), &error.message, true);
        Self::of(status_of(error.reason), object, retry_ms)
    }
}

impl IntoResponse for Trouble {
    fn into_response(self) -> Response {
        let Parts { status, headers, object } = *self.0;
        (status, headers, Json(object)).into_response()
    }
}

/// The status that fits a reason.
fn status_of(reason: Reason) -> StatusCode {
    match reason {
        Reason::BadQuery
        | Reason::SchemaMismatch
        | Reason::SqlUnsupported
        | Reason::QueryFailed
        | Reason::BadRequest
        | Reason::HashMismatch
        | Reason::PointTime => StatusCode::BAD_REQUEST,
        Reason::Unauthenticated => StatusCode::UNAUTHORIZED,
        Reason::PermissionDenied => StatusCode::FORBIDDEN,
        Reason::TableNotFound
        | Reason::TabletNotFound
        | Reason::ServerNotFound
        | Reason::JobNotFound
        | Reason::BackupNotFound
        | Reason::FeedNotFound
        | Reason::FileNotFound
        | Reason::NoSubscribers
        | Reason::LeaseNotFound
        | Reason::HoldNotFound
        | Reason::RecordNotFound => StatusCode::NOT_FOUND,
        Reason::TableExists
        | Reason::TabletRetired
        | Reason::ClaimEnded
        | Reason::UploadEnded
        | Reason::Conflict
        | Reason::Deadlock
        | Reason::Locked
        | Reason::LockLost
        | Reason::FileChanged
        | Reason::ConstraintViolated
        | Reason::NeedsTransaction
        | Reason::ReadOnly
        | Reason::Standby
        | Reason::JobConflict
        | Reason::JobEnded
        | Reason::JobFailed
        | Reason::BatchSpansTablets
        | Reason::WrongShape
        | Reason::LaneTaken
        | Reason::SeriesSpread
        | Reason::NotACounter
        | Reason::CounterOverflow
        | Reason::LimitReached
        | Reason::TokenTooOld
        | Reason::TokenFenced
        | Reason::Reverted
        | Reason::NotMovable
        | Reason::NotTransferable
        | Reason::TooFewServers
        | Reason::KeyDestroyed
        | Reason::TableProtected
        | Reason::SchemaConflict
        | Reason::BackupTarget
        | Reason::NotFinalized => StatusCode::CONFLICT,
        Reason::TimestampOutOfRange | Reason::WatchTooOld | Reason::PageTooOld => StatusCode::GONE,
        Reason::ConditionFailed => StatusCode::PRECONDITION_FAILED,
        Reason::RateLimited | Reason::SubscriberTooSlow | Reason::WatchTooSlow => {
            StatusCode::TOO_MANY_REQUESTS
        }
        Reason::NotLeader
        | Reason::StaleRoute
        | Reason::TableRestoring
        | Reason::NotEnoughReplicas
        | Reason::CopyBehind
        | Reason::Unavailable
        | Reason::Draining
        | Reason::NoWorker
        | Reason::FeedBehind
        | Reason::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
        Reason::TimedOut => StatusCode::GATEWAY_TIMEOUT,
        Reason::MemoryLimit | Reason::DiskFull | Reason::QuotaExceeded => StatusCode::INSUFFICIENT_STORAGE,
        Reason::WriteLost
        | Reason::Superseded
        | Reason::WrongCluster
        | Reason::MetadataBehind
        | Reason::Corrupt
        | Reason::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_error_has_the_object_of_the_command_line_and_a_status() {
        let trouble = Trouble::from(Error::new(Reason::ConditionFailed, "too late"));
        assert_eq!(trouble.status(), StatusCode::PRECONDITION_FAILED);
        let object = json!({ "reason": "CONDITION_FAILED", "message": "too late", "definite": true });
        assert_eq!(trouble.object(), &object);
        let missing = Trouble::from(anyhow::Error::from(Failure::key_not_found("no key")));
        assert_eq!(missing.status(), StatusCode::NOT_FOUND);
        assert_eq!(missing.object()["reason"], "KEY_NOT_FOUND");
        let refused = Trouble::from(anyhow::Error::from(Failure::refused("it cannot be split")));
        assert_eq!(refused.status(), StatusCode::CONFLICT);
    }

    #[test]
    fn a_client_hears_when_to_come_back() {
        let after =
            |error: ApiError| Trouble::from(error).into_response().headers().get(RETRY_AFTER).cloned();
        let limited = ApiError::new(Reason::RateLimited, "slower").with(RETRY_MS, 1_500);
        assert_eq!(after(limited), Some(HeaderValue::from(2)));
        assert_eq!(after(ApiError::new(Reason::Overloaded, "full")), Some(HeaderValue::from(1)));
        assert_eq!(after(ApiError::new(Reason::BadRequest, "no")), None);
    }
}
