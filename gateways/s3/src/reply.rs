//! Responses.

use crate::error::{Failure, Result};
use crate::limits::KEEPALIVE_INTERVAL;
use crate::xml::{DECLARATION, Xml};
use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, StatusCode};
use s3s::{Body, S3ErrorCode, StdError};
use std::fmt::Display;
use tokio::time::timeout;

#[derive(Default)]
pub(crate) struct Reply {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Body,
}

impl Reply {
    pub fn no_content() -> Self {
        Self { status: StatusCode::NO_CONTENT, ..Self::default() }
    }

    fn of_xml(body: Body) -> Self {
        let mut reply = Self { body, ..Self::default() };
        reply.set("content-type", "application/xml");
        reply
    }

    /// Sets a header. False if HTTP cannot carry it.
    pub fn set(&mut self, name: &str, value: impl Display) -> bool {
        let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value.to_string()).ok());
        header.is_some_and(|(name, value)| self.headers.try_insert(name, value).is_ok())
    }
}

impl From<Xml> for Reply {
    fn from(xml: Xml) -> Self {
        Self::of_xml(xml.finish().into())
    }
}

impl From<Failure> for Reply {
    /// The id connects the response with its line in the log.
    fn from(Failure(error): Failure) -> Self {
        let id = format!("{:016X}", rand::random::<u64>());
        let (code, hint) = (error.code().as_str(), error.message().unwrap_or_default());
        if *error.code() == S3ErrorCode::InternalError {
            tracing::warn!(id, hint, "an S3 request has failed");
        } else {
            tracing::debug!(id, code, hint, "an S3 request was refused");
        }
        let mut xml = Xml::error();
        xml.add("Code", code).add("Message", hint).add("RequestId", &id);
        let mut reply = Self { status: error.status_code().unwrap_or(StatusCode::BAD_REQUEST), ..xml.into() };
        reply.set("x-amz-request-id", id);
        if *error.code() == S3ErrorCode::NoSuchKey {
            reply.set("x-amz-delete-marker", false);
        }
        reply
    }
}

pub(crate) fn streamed(bytes: impl Stream<Item = Result<Bytes, StdError>> + Send + 'static) -> Body {
    Body::http_body_unsync(StreamBody::new(bytes.map_ok(Frame::data)))
}

/// Keeps the connection of a long call alive, as S3 does: the status 200, spaces, and then the result or the error.
pub(crate) async fn keep_alive(work: impl Future<Output = Result<Xml>> + Send + 'static) -> Result<Reply> {
    let mut work = Box::pin(work);
    if let Ok(result) = timeout(KEEPALIVE_INTERVAL, &mut work).await {
        return result.map(Reply::from);
    }
    let rest = stream::unfold(Some(work), |work| async {
        let mut work = work?;
        let Ok(result) = timeout(KEEPALIVE_INTERVAL, &mut work).await else {
            return Some((Bytes::from(" "), Some(work)));
        };
        let document = result.map_or_else(Reply::from, Reply::from).body.bytes()?;
        Some((document.slice(DECLARATION.len()..), None))
    });
    Ok(Reply::of_xml(streamed(stream::iter([DECLARATION.into()]).chain(rest).map(Ok))))
}
