//! The tries of one edit. It takes effect once, or its error says that the outcome is unknown.

use super::removal::CLOSED;
use super::{Bucket, Link, Throttle};
use crate::Result;
use crate::file::check_path;
use crate::limits::{REPEATED_WITHIN, RETRY_PAUSE, TRIES, TRIES_FOR};
use crate::record::{decode, encode};
use crate::request::{FILES, Once, Request, malformed, read_answer};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason, v1};
use ebla_proto::clock::wall_ms;
use futures::future::BoxFuture;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Instant;

struct Call {
    link: Link,
    throttle: Arc<Throttle>,
    /// All but the edit.
    wire: v1::EditRequest,
    path: String,
    request: Request,
    bytes: Bytes,
    /// Names its receipt.
    token: Option<u128>,
    /// When the first try began, if any try of a write may have run.
    in_doubt_ms: Option<u64>,
}

impl Bucket {
    /// Runs one edit. A read may name a timestamp, of which the least stands for now. Gives the answer, and the
    /// timestamp of the commit or of that read.
    pub(super) fn send(
        &self,
        path: &str,
        (request, bytes): (Request, Bytes),
        at: Option<Hlc>,
    ) -> BoxFuture<'static, Result<(Bytes, Hlc)>> {
        let wire = v1::EditRequest {
            table: self.name().to_owned(),
            dialect: FILES.to_owned(),
            key: request.key(path),
            reads_only: request.is_read(),
            snapshot: at.is_some(),
            at_ts: at.unwrap_or_default().0,
            ack: self.ack.filter(|_| !request.is_chunk()).map(ebla_proto::convert::ack_to_wire),
            ..Default::default()
        };
        let token = match self.token {
            Some(token) if request.needs_receipt() || matches!(request, Request::Commit(_)) => {
                // Each kind of request has its own kind of answer.
                Some(derived_token(token, &encode(&request, &[])[..2]))
            }
            _ => request.needs_receipt().then(rand::random),
        };
        let (link, path) = (Arc::clone(&self.link), path.to_owned());
        let throttle = self.throttle.clone().unwrap_or_default();
        Box::pin(Call { link, throttle, wire, path, request, bytes, token, in_doubt_ms: None }.run())
    }
}

impl Call {
    async fn run(mut self) -> Result<(Bytes, Hlc)> {
        if !matches!(self.request, Request::List(_)) {
            check_path(&self.path)?;
        }
        let mut result = self.answer().await;
        let is_malformed = result.as_ref().is_err_and(|error| error.reason() == Reason::BadRequest);
        if is_malformed && self.in_doubt_ms.is_none() && self.token.take().is_some() {
            // The leader is of a release without receipts.
            result = self.answer().await;
        }
        if self.in_doubt_ms.is_none() {
            return result;
        }
        // An earlier try may be the cause of a refusal, or may still arrive.
        result.and_then(|(answer, ts)| read_answer::<()>(&answer).map(|_| (answer, ts))).map_err(unknown)
    }

    async fn answer(&mut self) -> Result<(Bytes, Hlc)> {
        let mut response = self.persist().await?;
        let result = response.results.pop().ok_or_else(malformed)?;
        let answer = result.error.map_or(Ok(result.answer), |error| Err(Error::from(error)))?;
        let (first, answer) =
            if self.token.is_some() { decode(&answer).ok_or_else(malformed)? } else { (Hlc::MIN, answer) };
        Ok((answer, if first == Hlc::MIN { Hlc(response.ts) } else { first }))
    }

    /// Repeats the edit while its outcome is unknown, if that is safe (b9).
    async fn persist(&mut self) -> Result<v1::EditResponse> {
        let (began, began_ms, mut tries) = (Instant::now(), wall_ms(), 0);
        loop {
            let error = match self.throttle.pass(|| (self.link)(self.next_try())).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            tries += 1;
            let may_pass = if error.is_definite() {
                // The timeout of a chunk also runs while the other end of its transfer is slow.
                self.request.is_chunk() && error.is_retryable() || error.message() == CLOSED
            } else {
                self.in_doubt_ms = (!self.request.is_read()).then_some(began_ms);
                !self.request.needs_receipt() || self.token.is_some() && began.elapsed() < REPEATED_WITHIN
            };
            if may_pass && began.elapsed() < TRIES_FOR {
                tokio::time::sleep(RETRY_PAUSE * tries).await;
            } else if !may_pass || tries >= TRIES {
                return Err(error);
            }
        }
    }

    fn next_try(&self) -> v1::EditRequest {
        let edit = match self.token.map(|token| Once { token, repeats_ms: self.in_doubt_ms }) {
            Some(once) => encode(&(&self.path, Request::Once(once)), &encode(&self.request, &self.bytes)),
            None => encode(&(&self.path, &self.request), &self.bytes),
        };
        v1::EditRequest { edits: vec![edit], ..self.wire.clone() }
    }
}

/// A write token that also depends on `more`.
pub(super) fn derived_token(token: u128, more: &[u8]) -> u128 {
    let hash: [u8; 32] = Sha256::new().chain_update(token.to_be_bytes()).chain_update(more).finalize().into();
    u128::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
}

/// It hides the last reason, because callers take one such as `CONDITION_FAILED` for a write that changed nothing.
fn unknown(last: Error) -> Error {
    let hint = format!(
        "the outcome is unknown: `ebla file describe` shows whether the file has changed (the last try: {last})"
    );
    Error::new(Reason::Unavailable, hint).indefinite()
}
