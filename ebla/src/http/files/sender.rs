//! The body of a put. Many clients read no answer before they have sent all of it. So the server discards what it
//! does not need, instead of resetting the connection.

use crate::http::limits::REFUSED_BODY_TIMEOUT;
use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::http::HeaderMap;
use axum::http::header::EXPECT;
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_files::limits::SILENCE_MAX;
use futures::stream::Fuse;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use tokio::time::timeout;

pub struct Sender {
    /// None for a chunked or compressed body.
    pub length: Option<u64>,
    body: Fuse<BodyDataStream>,
    /// False while the client waits for `100 Continue`, which the first read sends.
    is_sending: bool,
}

impl Sender {
    pub fn new(headers: &HeaderMap, body: Body) -> Self {
        Self {
            length: body.size_hint().exact(),
            body: body.into_data_stream().fuse(),
            is_sending: !headers.contains_key(EXPECT),
        }
    }

    pub fn bytes(&mut self) -> impl Stream<Item = Result<Bytes, Error>> {
        self.body.by_ref().inspect(|_| self.is_sending = true).map_err(|error| {
            Error::new(
                Reason::BadRequest,
                format!("cannot read the request body ({error}); the old file stays: send it again"),
            )
        })
    }

    /// Reads the rest, until it ends or the client falls silent.
    pub async fn discard(mut self) {
        while self.is_sending && matches!(timeout(SILENCE_MAX, self.body.next()).await, Ok(Some(Ok(_)))) {}
    }

    /// The same for a limited time, while the refusal is sent.
    pub fn refuse(self) {
        tokio::spawn(timeout(REFUSED_BODY_TIMEOUT, self.discard()));
    }
}
