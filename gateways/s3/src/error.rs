//! Errors as S3's codes. Clients repeat a request after the status 500 or 503, and after `RequestTimeout`.

use ebla_client::{Error, Reason};
use ebla_gateway::BudgetError;
use hyper::StatusCode;
use s3s::{S3Error, S3ErrorCode as Code, StdError};
use std::fmt::Display;

/// An error of S3 that those of the cluster convert to.
#[derive(Debug)]
pub(crate) struct Failure(pub S3Error);

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

/// A failure with a code and a formatted message.
macro_rules! refusal {
    ($code:ident, $($message:tt)+) => {
        $crate::error::Failure(s3s::S3Error::with_message(s3s::S3ErrorCode::$code, format!($($message)+)))
    };
}
pub(crate) use refusal;

/// The fact with which an error of a body keeps its code on the way through a writer.
const CODE: &str = "s3_code";

const CODES: &[(Reason, Code)] = &[
    (Reason::BadRequest, Code::InvalidArgument),
    (Reason::ConditionFailed, Code::PreconditionFailed),
    (Reason::FileChanged, Code::ServiceUnavailable),
    (Reason::FileNotFound, Code::NoSuchKey),
    (Reason::HashMismatch, Code::BadDigest),
    (Reason::Overloaded, Code::SlowDown),
    (Reason::PermissionDenied, Code::AccessDenied),
    (Reason::RateLimited, Code::SlowDown),
    (Reason::ReadOnly, Code::AccessDenied),
    (Reason::Reverted, Code::ServiceUnavailable),
    (Reason::Standby, Code::AccessDenied),
    (Reason::TableExists, Code::BucketAlreadyExists),
    (Reason::TableNotFound, Code::NoSuchBucket),
    (Reason::TableProtected, Code::AccessDenied),
    (Reason::TableRestoring, Code::ServiceUnavailable),
    (Reason::TokenFenced, Code::ServiceUnavailable),
    (Reason::Unauthenticated, Code::AccessDenied),
    (Reason::UploadEnded, Code::NoSuchUpload),
    (Reason::WriteLost, Code::ServiceUnavailable),
    (Reason::WrongShape, Code::NoSuchBucket),
];

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let mut failure = S3Error::with_message(code_of(&error), error.message().to_owned());
        if error.reason() == Reason::DiskFull {
            failure.set_code(Code::Custom("InsufficientStorage".into()));
            failure.set_status_code(StatusCode::INSUFFICIENT_STORAGE);
        }
        Self(failure)
    }
}

fn code_of(error: &Error) -> Code {
    let listed = CODES.iter().find(|(reason, _)| *reason == error.reason() && error.is_definite());
    let carried = error.fact(CODE).and_then(|code| code.parse().ok());
    match carried.or_else(|| listed.map(|(_, code)| code.clone())) {
        Some(code) => code,
        None if error.fact("silent").is_some() => Code::RequestTimeout,
        None if matches!(error.reason(), Reason::Internal | Reason::Corrupt) => Code::InternalError,
        None if error.is_retryable() || !error.is_definite() => Code::ServiceUnavailable,
        None => Code::InvalidRequest,
    }
}

/// `s3s` does not export the errors of its streams, so only their text tells them apart.
pub(crate) fn of_body(error: StdError) -> Error {
    let cause = error.to_string();
    let (code, problem) = if cause.ends_with("Sha256Mismatch") {
        ("XAmzContentSHA256Mismatch", "the body does not match x-amz-content-sha256".to_owned())
    } else if cause.ends_with("SignatureMismatch") {
        ("SignatureDoesNotMatch", "the body does not match its signature".to_owned())
    } else if cause.ends_with(&BudgetError::Exhausted.to_string()) {
        ("SlowDown", "too many large requests are in flight".to_owned())
    } else {
        ("IncompleteBody", format!("cannot read the body ({cause})"))
    };
    Error::new(Reason::BadRequest, format!("{problem}; nothing was changed: send it again"))
        .with_fact(CODE, code)
}

pub(crate) fn not_implemented(what: impl Display) -> Failure {
    refusal!(NotImplemented, "Ebla does not serve {what}: leave it out, and see docs/s3.md")
}

pub(crate) fn no_such_key(key: &str) -> Failure {
    refusal!(NoSuchKey, "there is no file {key:?}: check the key")
}
