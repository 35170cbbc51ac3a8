//! Answers of any length: a line of JSON for each thing, and a last line that says where to continue.
//!
//! ```text
//! {"key":"a","value":"1","ts":"117652486214909952"}
//! {"next":"/v1/tables/demo/rows?from=a%00&limit=1&at=117652486300000000"}
//! ```
//!
//! - Every complete answer ends with a line that has `next`; it is null when nothing follows.
//! - An error in the midst of an answer is such a last line, too: there is no other place for it.

use super::answers::Answer;
use super::limits::CHUNK_BYTES;
use super::trouble::Trouble;
use crate::operations::Returns;
use axum::body::Body;
use axum::http::HeaderValue;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ebla_client::Error;
use futures::future::BoxFuture;
use futures::stream::unfold;
use futures::{FutureExt as _, Stream, StreamExt as _};
use serde::Serialize;
use serde_json::json;
use std::convert::Infallible;
use tokio::sync::OwnedSemaphorePermit;

/// What an answer lists.
pub trait Listing: Send + 'static {
    /// Where it comes from.
    type Source: Stream<Item = Result<Self::Item, Error>> + Send + Unpin + 'static;
    /// One thing.
    type Item: Send + 'static;
    /// Its line.
    type Object: Serialize;

    /// The most things that were asked for; none: all.
    fn limit(&self) -> Option<u64>;

    /// The next thing as an object.
    fn object(&mut self, item: Self::Item) -> Self::Object;

    /// Runs before [`Self::rest`] when the limit is reached.
    fn prepare_rest<'a>(&'a self, _source: &'a mut Self::Source) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The address of what follows behind the last thing.
    fn rest(&self, source: &Self::Source) -> Option<String>;
}

/// Answers with a listing.
///
/// # Errors
/// What is refused before the first thing: then there is a status for it.
pub async fn answer<L: Listing>(
    _: Returns<L::Object>,
    listing: L,
    mut source: L::Source,
    place: OwnedSemaphorePermit,
) -> Answer {
    let first = source.next().await.transpose()?;
    let lines = Lines { listing, source, first, sent: 0, is_done: false, _place: place };
    let chunks = unfold(lines, |mut lines| async move {
        let chunk = lines.next().await?;
        Some((Ok::<_, Infallible>(chunk), lines))
    });
    let kind = HeaderValue::from_static("application/x-ndjson");
    Ok(([(CONTENT_TYPE, kind)], Body::from_stream(chunks)).into_response())
}

/// An address with those of the fields that have a value.
pub fn address<const N: usize>(path: &str, fields: [(&str, Option<String>); N]) -> String {
    let fields = fields.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
    let fields: Vec<String> = fields.collect();
    format!("{path}?{}", fields.join("&"))
}

/// A number of things that is asked for.
///
/// # Errors
/// When it is none.
pub fn limit(text: &str) -> Result<u64, String> {
    match text.parse() {
        Ok(limit @ 1_u64..) => Ok(limit),
        Ok(0) | Err(_) => Err("give a number above zero".to_owned()),
    }
}

/// A number of things that is asked for of a list that is in memory.
///
/// # Errors
/// When it is none.
pub fn count(text: &str) -> Result<usize, String> {
    limit(text).map(|limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// An answer under way.
struct Lines<L: Listing> {
    listing: L,
    source: L::Source,
    /// The first thing, until it is sent.
    first: Option<L::Item>,
    sent: u64,
    is_done: bool,
    _place: OwnedSemaphorePermit,
}

impl<L: Listing> Lines<L> {
    /// The lines that go out together: all that are there, or the next one.
    async fn next(&mut self) -> Option<Bytes> {
        let mut text = String::new();
        while !self.is_done && text.len() < CHUNK_BYTES {
            let next = match self.first.take() {
                Some(first) => Some(Ok(first)),
                None => match self.source.next().now_or_never() {
                    Some(next) => next,
                    None if text.is_empty() => self.source.next().await,
                    None => break,
                },
            };
            if next.is_none() && self.is_cut() {
                let prepared = self.listing.prepare_rest(&mut self.source);
                prepared.await;
            }
            text.push_str(&self.line(next));
            text.push('\n');
        }
        (!text.is_empty()).then(|| text.into())
    }

    fn is_cut(&self) -> bool {
        self.listing.limit().is_some_and(|limit| self.sent >= limit)
    }

    fn line(&mut self, next: Option<Result<L::Item, Error>>) -> String {
        match next {
            Some(Ok(item)) => {
                self.sent += 1;
                serde_json::to_string(&self.listing.object(item)).expect("its keys are strings")
            }
            Some(Err(error)) => {
                self.is_done = true;
                Trouble::from(error).with_field("next", self.listing.rest(&self.source)).object().to_string()
            }
            None => {
                self.is_done = true;
                let rest = if self.is_cut() { self.listing.rest(&self.source) } else { None };
                json!({ "next": rest }).to_string()
            }
        }
    }
}
