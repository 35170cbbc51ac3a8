//! The token that a program shows with its calls, in the header `authorization: Bearer TOKEN`.

use super::limits::TOKEN_BYTES_MAX;
use super::stranger::Stranger;
use crate::error::{ApiError, Reason};
use http_body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::codegen::{BoxFuture, Bytes};
use tonic::transport::{Channel, Error};
use tower::Service;

/// A token, or none.
#[derive(Clone, Default, Debug)]
pub struct Credential(Option<HeaderValue>);

impl Credential {
    /// Shows `token`. Blanks and line ends around it do not count: files end with one.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a text that cannot be a token.
    pub fn new(token: &str) -> Result<Self, ApiError> {
        let token = token.trim();
        let bad = |what: &str| {
            let hint = format!("the token {what}: give the whole line that `ebla token create` printed");
            ApiError::new(Reason::BadRequest, hint)
        };
        if token.is_empty() {
            return Err(bad("is empty"));
        }
        if token.contains(char::is_whitespace) {
            return Err(bad("contains a space or a line break"));
        }
        if token.len() > TOKEN_BYTES_MAX {
            return Err(ApiError::new(Reason::BadRequest, Stranger::TooLong.to_string()));
        }
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(bad("contains invalid characters"));
        }
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| bad("is malformed"))?;
        // Neither logs nor tables of compressed headers keep it.
        value.set_sensitive(true);
        Ok(Self(Some(value)))
    }

    /// Whether there is no token to show.
    #[must_use]
    pub fn is_none(&self) -> bool {
        self.0.is_none()
    }

    /// The value of its header; empty without a token.
    #[must_use]
    pub fn authorization(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], HeaderValue::as_bytes)
    }

    /// A connection whose calls show the token.
    #[must_use]
    pub fn on(&self, channel: Channel) -> Line {
        Line { channel, authorization: self.0.clone(), users: Arc::default() }
    }

    /// The connection of `line`, with this token in place of its own.
    #[must_use]
    pub fn sharing(&self, line: &Line) -> Line {
        Line { authorization: self.0.clone(), ..line.clone() }
    }
}

/// A connection to a server, and the token that goes with each call.
#[derive(Clone, Debug)]
pub struct Line {
    channel: Channel,
    authorization: Option<HeaderValue>,
    users: Arc<()>,
}

impl Line {
    /// How many clones and unfinished calls use the connection.
    #[must_use]
    pub fn users(&self) -> usize {
        Arc::strong_count(&self.users)
    }
}

impl Service<Request<Body>> for Line {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<Response<Body>, Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Service::<Request<Body>>::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(value) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        let (response, user) = (self.channel.call(request), Arc::clone(&self.users));
        Box::pin(async move { Ok(response.await?.map(|body| Body::new(Counted { body, _user: user }))) })
    }
}

/// A response that counts as a user of its connection.
struct Counted {
    body: Body,
    _user: Arc<()>,
}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_that_is_no_token_is_told_with_the_cause() {
        for (text, cause) in [
            ("", "empty"),
            (" \n", "empty"),
            ("a b", "a space"),
            ("a\nb", "line break"),
            ("ä", "invalid characters"),
        ] {
            let error = Credential::new(text).unwrap_err();
            assert_eq!(error.reason, Reason::BadRequest);
            assert!(error.message.contains(cause) && error.message.contains("token create"), "{error}");
        }
        let credential = Credential::new(" secret-of-mine\n").unwrap();
        assert_eq!(credential.0.as_ref().unwrap(), "Bearer secret-of-mine");
        assert!(!format!("{credential:?}").contains("secret-of-mine"));
    }
}
