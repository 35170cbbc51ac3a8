//! WebSockets: how one is opened, and what is said by it.
//!
//! | File | What it holds |
//! |---|---|
//! | `frame.rs` | the protocol of WebSockets |
//!
//! Both sides send JSON objects as text, each with a `type`. An answer has the `id` of the request.

pub mod frame;

use super::api::Call;
use super::limits::SOCKET_READ_BYTES;
use super::trouble::Trouble;
use super::{apps, session};
use axum::http::header::{
    CONNECTION, HeaderName, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ebla_client::Reason;
use frame::{Closing, Reader};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use serde_json::{Value, json};
use std::io;
use std::pin::Pin;
use std::task::{self, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// The protocol appends it to the key of a client, so that the answer proves that it was understood.
const PROOF: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// An open socket.
pub type Socket = TokioIo<Upgraded>;

/// A request that opens a socket.
pub struct Handshake {
    proof: HeaderValue,
    upgrade: OnUpgrade,
    has_token: bool,
}

impl Handshake {
    /// Takes the connection of a request.
    ///
    /// # Errors
    /// 426 for a request that opens no WebSocket.
    pub fn of(call: &mut Call) -> Result<Self, Trouble> {
        if let (Some(key), Some(upgrade)) = (key(&call.headers), call.upgrade.take()) {
            return Ok(Self {
                proof: proof(key),
                upgrade,
                has_token: session::subprotocol_token(&call.headers).is_some(),
            });
        }
        let hint = "this route requires a WebSocket: open it with `new WebSocket(...)`";
        let refused = Trouble::new(StatusCode::UPGRADE_REQUIRED, Reason::BadRequest, hint);
        let refused = refused.with_header(UPGRADE, HeaderValue::from_static("websocket"));
        Err(refused.with_header(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13")))
    }

    /// Answers the request. When the client has the answer, `serve` gets the socket.
    pub fn accept<F>(self, serve: impl FnOnce(Socket) -> F + Send + 'static) -> Response
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self { proof, upgrade, has_token } = self;
        tokio::spawn(apps::scope(apps::is_current(), async move {
            match upgrade.await {
                Ok(stream) => serve(TokioIo::new(stream)).await,
                Err(error) => tracing::debug!(%error, "a new WebSocket was lost"),
            }
        }));
        let protocol = has_token.then_some([(SEC_WEBSOCKET_PROTOCOL, session::BEARER)]);
        let headers = [
            (CONNECTION, HeaderValue::from_static("upgrade")),
            (UPGRADE, HeaderValue::from_static("websocket")),
            (SEC_WEBSOCKET_ACCEPT, proof),
        ];
        (StatusCode::SWITCHING_PROTOCOLS, protocol, headers).into_response()
    }
}

/// Hands the next bytes to `reader`, and counts them. The buffer is on the stack, so an idle socket has none.
pub fn poll_read(
    stream: &mut (impl AsyncRead + Unpin),
    reader: &mut Reader,
    context: &mut task::Context<'_>,
) -> Poll<io::Result<usize>> {
    let mut space = [0; SOCKET_READ_BYTES];
    let mut space = ReadBuf::new(&mut space);
    ready!(Pin::new(stream).poll_read(context, &mut space))?;
    if space.filled().is_empty() {
        return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
    }
    reader.put(space.filled());
    Poll::Ready(Ok(space.filled().len()))
}

/// The key of a client that opens a socket.
pub fn key(headers: &HeaderMap) -> Option<&HeaderValue> {
    let has = |name: HeaderName, word: &str| {
        let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|one| one.trim().eq_ignore_ascii_case(word))
    };
    let is_meant =
        has(UPGRADE, "websocket") && has(CONNECTION, "upgrade") && has(SEC_WEBSOCKET_VERSION, "13");
    headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_meant)
}

fn proof(key: &HeaderValue) -> HeaderValue {
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    hash.update(key.as_bytes());
    hash.update(PROOF);
    let proof = HeaderValue::try_from(BASE64_STANDARD.encode(hash.finish()));
    proof.expect("letters and digits may stand in a header")
}

/// An object as a frame. Its type comes first, and the `id` of the request that it answers last.
pub fn told(kind: &str, object: Value, id: Option<Value>) -> Bytes {
    let mut told = json!({ "type": kind });
    if let (Value::Object(told), Value::Object(object)) = (&mut told, object) {
        told.extend(object);
        told.extend(id.map(|id| ("id".to_owned(), id)));
    }
    frame::text(&told.to_string())
}

/// The `id` of an object that is no request.
pub fn id_of(text: &str) -> Option<Value> {
    let mut object: Value = serde_json::from_str(text).ok()?;
    object.get_mut("id").map(Value::take)
}

/// A request that was not carried out, or the end of the socket.
pub fn error(trouble: &Trouble, id: Option<Value>) -> Bytes {
    told("error", trouble.object().clone(), id)
}

/// The close code for an error that ends a socket.
pub fn closing_for(trouble: &Trouble) -> Closing {
    if trouble.may_pass() {
        Closing::Later
    } else if [Reason::Internal, Reason::Corrupt]
        .iter()
        .any(|fault| trouble.object()["reason"] == fault.as_str())
    {
        Closing::Internal
    } else {
        Closing::Policy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_opened_as_the_standard_says() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            (UPGRADE, "WebSocket"),
            (CONNECTION, "keep-alive, Upgrade"),
            (SEC_WEBSOCKET_VERSION, "13"),
            (SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            assert!(key(&headers).is_none());
            headers.insert(name, HeaderValue::from_static(value));
        }
        assert_eq!(proof(key(&headers).unwrap()), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
    }
}
