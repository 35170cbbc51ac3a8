//! The meaning of an error of S3, or of a missing answer, and the advice that fits it.

use super::proxy::ProxyRefusal;
use crate::target::TargetError;
use aws_credential_types::provider::error::CredentialsError;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use std::error::Error;
use std::io;

const CHECK_NETWORK: &str = "check the S3 server and the network";

/// One failed attempt at a request.
pub(super) struct Failure {
    pub error: TargetError,
    /// Whether the attempt has waited for the server in vain.
    pub is_timeout: bool,
}

impl Failure {
    /// The failure of a request that has `tried` something with `place`.
    pub fn of<E>(tried: &str, place: &str, error: &SdkError<E>) -> Self
    where
        E: ProvideErrorMetadata + Error + 'static,
    {
        let detail = match (error.code(), error.message()) {
            (Some(code), Some(message)) => format!("{code}: {message}"),
            (code, _) if status(error) > 0 => format!("HTTP {} {}", status(error), code.unwrap_or_default()),
            _ => described(error),
        };
        let what = format!("cannot {tried} {place}: {}", detail.trim_end());
        let region = error.raw_response().and_then(|answer| answer.headers().get("x-amz-bucket-region"));
        let meaning = match (error.code().unwrap_or_default(), status(error)) {
            // Only S3's own code proves that an object is absent. Any proxy can answer 404.
            ("NoSuchKey" | "NoSuchUpload", _) => TargetError::NotFound(place.to_owned()),
            _ if matches!(error, SdkError::ConstructionFailure(_)) && !has_no_credentials(error) => {
                TargetError::Refused(format!("{what}; check the URL"))
            }
            (_, 0) => unanswered(what, error),
            (code, status) => answered(&what, code, status, region),
        };
        Self { error: meaning, is_timeout: is_timeout(error) }
    }

    /// The failure of an answer that has ended early.
    pub fn cut_off(place: &str, error: &(dyn Error + 'static)) -> Self {
        let what =
            format!("cannot get {place}: the answer was cut off: {}; {CHECK_NETWORK}", described(error));
        Self { error: TargetError::Unavailable(what), is_timeout: is_timeout(error) }
    }
}

impl From<TargetError> for Failure {
    fn from(error: TargetError) -> Self {
        Self { error, is_timeout: false }
    }
}

/// The meaning of an error code of Amazon S3, MinIO or Ceph, or else of the HTTP status.
fn answered(what: &str, code: &str, status: u16, region: Option<&str>) -> TargetError {
    let refused = |advice: &str| TargetError::Refused(format!("{what}; {advice}"));
    let passing = |advice: &str| TargetError::Unavailable(format!("{what}; {advice}"));
    match (code, status) {
        ("XMinioStorageFull" | "XMinioAdminBucketQuotaExceeded" | "QuotaExceeded" | "EntityTooLarge", _)
        | ("InsufficientStorage", _)
        | (_, 507) => TargetError::Full(format!(
            "{what}; free some space there (`ebla backup prune --to URL` shows unneeded files), or give another target"
        )),
        ("NoSuchBucket", _) => refused("create the bucket, or name another"),
        ("AuthorizationHeaderMalformed" | "IllegalLocationConstraintException" | "InvalidRegion", _)
        | (_, 300..=399) => refused(&format!(
            "the bucket is in another region or at another endpoint: put `region={}` into the URL, and check `endpoint`",
            region.unwrap_or("NAME")
        )),
        ("InvalidObjectState", _) => refused(
            "the object is in an archive storage class: restore the backup's objects in the bucket, and repeat the command",
        ),
        ("RequestTimeTooSkewed", _) => refused("the clocks of this machine and the bucket differ: check NTP"),
        ("RequestTimeout" | "IncompleteBody" | "BadDigest" | "OperationAborted", _) => passing(CHECK_NETWORK),
        ("KMS.ThrottlingException" | "ThrottlingException", _) | (_, 429) => {
            passing("the bucket throttles requests: raise its limit, or `timeout` in the URL")
        }
        _ if code.starts_with("KMS.") => refused("check the bucket's KMS key, and the right to use it"),
        ("AccessDenied", _) => refused("check the permissions of the credentials, and the bucket's policy"),
        ("ExpiredToken" | "InvalidToken", _) | (_, 401 | 403) => {
            refused("check the credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE)")
        }
        (_, 404) => {
            passing("that is no answer of S3: check `endpoint` in the URL, and the proxy in front of it")
        }
        (_, 413) => refused("let the proxy in front of the bucket accept bodies of 16 MiB"),
        (_, 400..=407 | 409..=498 | 501) => {
            refused("check that `endpoint` in the URL is that of an S3 server")
        }
        _ => passing(CHECK_NETWORK),
    }
}

/// The meaning of a request that has got no answer.
fn unanswered(what: String, error: &(dyn Error + 'static)) -> TargetError {
    let is_untrusted = |cause: &(dyn Error + 'static)| {
        matches!(cause.downcast_ref(), Some(rustls::Error::InvalidCertificate(_)))
    };
    if causes(error).any(<dyn Error>::is::<ProxyRefusal>) {
        TargetError::Refused(what)
    } else if causes(error).any(is_untrusted) {
        TargetError::Refused(format!(
            "{what}; the certificate of the server is not trusted here: give `ca=` or AWS_CA_BUNDLE the \
             file with its CA certificate, for every Ebla process"
        ))
    } else if has_no_credentials(error) {
        TargetError::Refused(format!(
            "{what}; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, for every Ebla process"
        ))
    } else {
        TargetError::Unavailable(format!("{what}; {CHECK_NETWORK}"))
    }
}

/// Whether the target does not know such a request.
pub(super) fn is_unknown_request<E: ProvideErrorMetadata>(error: &SdkError<E>) -> bool {
    matches!(status(error), 405 | 501) || matches!(error.code(), Some("NotImplemented" | "MethodNotAllowed"))
}

/// The HTTP status, or 0 if there was no answer.
fn status<E>(error: &SdkError<E>) -> u16 {
    error.raw_response().map_or(0, |response| response.status().as_u16())
}

fn has_no_credentials(error: &(dyn Error + 'static)) -> bool {
    causes(error).any(<dyn Error>::is::<CredentialsError>)
}

fn is_timeout(error: &(dyn Error + 'static)) -> bool {
    causes(error)
        .filter_map(<dyn Error>::downcast_ref::<io::Error>)
        .any(|io| io.kind() == io::ErrorKind::TimedOut)
}

/// An error and its causes. `source` skips the error that an I/O error wraps.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner as &(dyn Error + 'static)),
        None => error.source(),
    })
}

fn described(error: &(dyn Error + 'static)) -> String {
    let texts: Vec<_> =
        std::iter::successors(Some(error), |&error| error.source()).map(ToString::to_string).collect();
    texts.join(": ")
}
