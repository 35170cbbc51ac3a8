//! Why the token of a call is not accepted, and what to do.

use super::jwt::BadJwt;
use super::limits::TOKEN_BYTES_MAX;
use crate::convert::time_text;
use crate::error::{ApiError, Reason};
use ebla_kernel::ids::AccessTokenId;
use std::fmt;
use std::sync::Arc;

/// A caller who is not known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Stranger {
    /// There are several headers, and no telling which one counts.
    Several,
    /// The header is not `Bearer TOKEN`.
    OtherScheme,
    /// There is a blank in the token.
    Blank,
    /// It is neither an access token nor a secret of the masters' file.
    NoToken,
    /// The token is longer than any that is accepted.
    TooLong,
    /// The token is a JWT that is not accepted.
    Jwt(BadJwt),
    /// The end of the token is missing.
    CutOff,
    /// A letter of the token is another one.
    Misspelled,
    /// The token is one of another cluster.
    OtherCluster,
    /// No token of this id was ever given, as far as is known here.
    NotKnown(AccessTokenId),
    /// The token was revoked.
    Revoked(AccessTokenId),
    /// The token has another secret now.
    OtherSecret(AccessTokenId),
    /// The token expired at this time, in milliseconds since 1970.
    Expired(AccessTokenId, u64),
    /// There is no token, and none belongs to the certificate of this name.
    Certificate(Arc<str>),
    /// No master has told this server yet which tokens there are.
    NothingHeard,
}

impl fmt::Display for Stranger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const WHOLE: &str = "give the whole text that `ebla token create` printed";
        match self {
            Self::Several => f.write_str("the call has several `authorization` headers: send one"),
            Self::OtherScheme => f.write_str("the header `authorization` must be `Bearer TOKEN`"),
            Self::Blank => write!(f, "the token contains a space: {WHOLE}"),
            Self::NoToken => write!(
                f,
                "the token does not begin with `ebla_`, and the masters' --admin-token-file does not have \
                 it: {WHOLE}, or a secret of that file"
            ),
            Self::TooLong => write!(f, "the token is too long: give at most {TOKEN_BYTES_MAX} bytes"),
            Self::Jwt(bad) => bad.fmt(f),
            Self::CutOff => write!(f, "the token is cut off: {WHOLE}"),
            Self::Misspelled => write!(f, "the token is misspelled: copy it again, and {WHOLE}"),
            Self::OtherCluster => f.write_str(
                "the token belongs to another cluster: check --endpoints, or use a token of this cluster",
            ),
            Self::NotKnown(id) => write!(
                f,
                "this cluster has no token {}: `ebla token list` shows all; if it is new, try again",
                id.0
            ),
            Self::Revoked(id) => write!(
                f,
                "token {} was revoked: ask an administrator for another one, see `ebla token create`",
                id.0
            ),
            Self::OtherSecret(id) => write!(
                f,
                "token {} has a new secret, and this one is no longer accepted: use the text that \
                 `ebla token rotate` printed",
                id.0
            ),
            Self::Expired(id, at_ms) => write!(
                f,
                "token {} expired at {}: ask an administrator for another one, see `ebla token create`",
                id.0,
                time_text(*at_ms)
            ),
            Self::Certificate(name) => write!(
                f,
                "no access token belongs to the certificate of {name}: create one with `ebla token create \
                 {} --certificate`, or give the secret of a token with --token-file or EBLA_TOKEN",
                crate::shell::word(name)
            ),
            Self::NothingHeard => f.write_str(
                "no master has sent the access tokens to this server yet: try again, or another server",
            ),
        }
    }
}

impl From<Stranger> for ApiError {
    fn from(stranger: Stranger) -> Self {
        let reason = match stranger {
            Stranger::NothingHeard => Reason::Unavailable,
            Stranger::Several
            | Stranger::OtherScheme
            | Stranger::Blank
            | Stranger::NoToken
            | Stranger::TooLong
            | Stranger::Jwt(_)
            | Stranger::CutOff
            | Stranger::Misspelled
            | Stranger::OtherCluster
            | Stranger::NotKnown(_)
            | Stranger::Revoked(_)
            | Stranger::OtherSecret(_)
            | Stranger::Expired(..)
            | Stranger::Certificate(_) => Reason::Unauthenticated,
        };
        Self::new(reason, stranger.to_string())
    }
}
