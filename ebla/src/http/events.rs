//! Changes of a table as server-sent events, which every browser reads with `EventSource`.
//!
//! ```text
//! retry: 2000
//!
//! id: w0101...
//! data: {"type":"set","key":"a","value":"1","ts":"117652486214909952"}
//! ```
//!
//! - The id of an event is its watch token. A browser whose connection was lost sends the last one back by
//!   itself, and so misses nothing.
//! - In a log, the offset of a message can stand in its place.
//! - A browser never comes back after an answer that is an error. So where a later try may succeed, a browser
//!   that resumes gets an answer without events ([`farewell`]).

use super::answers::Answer;
use super::api::Call;
use super::limits::{CHUNK_BYTES, EVENTS_RETRY_MS, EVENTS_SILENCE};
use super::query::Query;
use super::trouble::Trouble;
use crate::cli::WatchSince;
use crate::feed::{Feed, FeedEvent, FeedEvents, News, OpenWatch, WatchOptions, open_watch};
use crate::output::Notation;
use crate::parse::{self, Begin};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use ebla_client::{Error, MalformedWatchToken, Offset, Since, Watch, WatchEvent};
use futures::stream::{BoxStream, unfold};
use futures::{FutureExt as _, StreamExt as _};
use std::convert::Infallible;
use std::fmt::{self, Write as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// The header with the id of the last event that a browser has seen.
const LAST_EVENT_ID: &str = "last-event-id";

/// With `no`, nginx passes each event on at once. Otherwise it waits until its buffer is full.
const BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// `ebla watch`.
pub async fn watch(mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let query = std::mem::take(&mut call.query);
    let chunks = open(&call, &table, query).await?;
    Ok(stream(Body::from_stream(chunks.map(Ok::<_, Infallible>))))
}

/// Starts a watch, and gives the text of its events.
pub async fn open(call: &Call, table: &str, mut query: Query) -> Result<BoxStream<'static, String>, Trouble> {
    let key = query.take_bytes("key");
    let mut bytes = |name: &str| query.take_bytes(name).unwrap_or_default();
    let (from, to, prefix) = (bytes("from"), bytes("to"), bytes("prefix"));
    let begin = begin(&mut query)?;
    let (name, old_values) = (query.take("name", parse::name)?, query.take_switch("old_values")?);
    query.end()?;
    // The id of the last event is at or behind the saved position of a named watch.
    let name = name.as_deref().filter(|_| last_id(&call.headers).is_none());
    let begin = last_id(&call.headers).map_or(Ok(begin), resumed)?;
    let place = call.site.place_for_stream()?;
    let watch = Watch { key, from, to, prefix, since: Since::Now };
    let OpenWatch { feed, mut events, .. } =
        open_watch(&call.client().await?, table, (watch, begin), WatchOptions { name, old_values }).await?;
    // What is refused is refused before the first event: then there is a status for it.
    let first = events.next().await.transpose()?;
    let told = Told { events, feed, first, is_begun: false, is_done: false, _place: place };
    let chunks = unfold(told, |mut told| async move {
        let chunk = told.next().await?;
        Some((chunk, told))
    });
    Ok(chunks.boxed())
}

/// Where a watch begins that has no last event.
fn begin(query: &mut Query) -> Result<WatchSince, Trouble> {
    match (query.take("since", str::parse)?, query.take_switch("snapshot")?) {
        (None, false) => Ok(WatchSince::Other(Begin::Now)),
        (None, true) => Ok(WatchSince::Other(Begin::Snapshot)),
        (Some(begin), false) => Ok(begin),
        (Some(_), true) => Err(Trouble::bad_request("give since or snapshot, not both")),
    }
}

/// Where a watch continues behind the event with this id.
fn resumed(last: &HeaderValue) -> Result<WatchSince, Trouble> {
    let last = last.to_str().unwrap_or_default();
    if let Some(offset) = Offset::parse(last) {
        return Ok(WatchSince::Offset(offset));
    }
    last.parse().map(|token| WatchSince::Other(Begin::Token(token))).map_err(|error: MalformedWatchToken| {
        Trouble::bad_request(format!("Last-Event-ID is not a token of this watch: {error}"))
    })
}

fn stream(body: Body) -> Response {
    ([(CONTENT_TYPE, "text/event-stream"), (BUFFERING, "no")], body).into_response()
}

/// What a browser that comes back to its events has seen last. It sends an empty id before its first event.
pub fn last_id(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get(LAST_EVENT_ID).filter(|last| !last.is_empty())
}

/// An answer after which a browser comes back; people see why.
pub fn farewell(trouble: &Trouble) -> Response {
    stream(Body::from(without_events(trouble.object()["message"].as_str().unwrap_or_default())))
}

fn without_events(why: &str) -> String {
    format!("retry: {EVENTS_RETRY_MS}\n: {}\n\n", why.replace(['\r', '\n'], " "))
}

/// An answer under way.
struct Told {
    events: FeedEvents,
    /// Of a log or a series table.
    feed: Option<Feed>,
    /// The first event, until it is sent.
    first: Option<FeedEvent>,
    is_begun: bool,
    is_done: bool,
    _place: OwnedSemaphorePermit,
}

impl Told {
    /// What goes out together: all events that are there, or the next one.
    async fn next(&mut self) -> Option<String> {
        let mut text = String::new();
        if !std::mem::replace(&mut self.is_begun, true) {
            write!(text, "retry: {EVENTS_RETRY_MS}\n\n").expect("a string takes everything");
        }
        while !self.is_done && text.len() < CHUNK_BYTES {
            let next = match self.first.take() {
                Some(first) => Some(Ok(first)),
                None => match self.events.next().now_or_never() {
                    Some(next) => next,
                    None if !text.is_empty() => break,
                    None => match timeout(EVENTS_SILENCE, self.events.next()).await {
                        Ok(next) => next,
                        // A comment, for proxies that close what is silent.
                        Err(_) => return Some(":\n\n".to_owned()),
                    },
                },
            };
            self.put(next, &mut text);
        }
        (!text.is_empty()).then_some(text)
    }

    fn put(&mut self, next: Option<Result<FeedEvent, Error>>, text: &mut String) {
        let written = match next {
            Some(Ok(FeedEvent::Stored(news, offset))) => put_news(&news, offset, text),
            Some(Ok(FeedEvent::Edited(news, token))) => put_news(&news, Some(token), text),
            Some(Ok(FeedEvent::Live(WatchEvent { change, token }))) => {
                match self.feed.as_ref().and_then(|feed| feed.news(&change)) {
                    Some(news) => put_news(&news, Some(&token), text),
                    None => {
                        write!(
                            text,
                            "id: {token}\ndata: {}\n\n",
                            Notation::default().change_json(&change, None)
                        )
                    }
                }
            }
            Some(Ok(FeedEvent::Replaced(WatchEvent { change, token }, old))) => {
                write!(
                    text,
                    "id: {token}\ndata: {}\n\n",
                    Notation::default().change_json(&change, Some(&old))
                )
            }
            Some(Err(error)) => {
                self.is_done = true;
                write!(text, "event: failed\ndata: {}\n\n", Trouble::from(error).object())
            }
            None => {
                self.is_done = true;
                Ok(())
            }
        };
        written.expect("a string takes everything");
    }
}

/// What was just written. The last event has the id: a browser that comes back gets all that it has not seen
/// to the end.
fn put_news(news: &News, id: Option<impl fmt::Display>, text: &mut String) -> fmt::Result {
    let objects = news.objects(&Notation::default());
    for (place, object) in (1..).zip(&objects) {
        if let Some(id) = id.as_ref().filter(|_| place == objects.len()) {
            writeln!(text, "id: {id}")?;
        }
        write!(text, "data: {object}\n\n")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_begins_at_one_place() {
        let place = |text: &str| begin(&mut Query::parse(text).unwrap());
        assert!(matches!(place(""), Ok(WatchSince::Other(Begin::Now))));
        assert!(matches!(place("snapshot=true"), Ok(WatchSince::Other(Begin::Snapshot))));
        assert!(matches!(place("since=17&snapshot=false"), Ok(WatchSince::Other(Begin::At(_)))));
        assert!(matches!(place("since=01a2310c010000000000"), Ok(WatchSince::Offset(_))));
        for wrong in ["since=17&snapshot", "since=yesterday", "since=w00"] {
            assert!(place(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_farewell_is_no_event() {
        assert_eq!(without_events("no\ndata: leader"), "retry: 2000\n: no data: leader\n\n");
    }
}
