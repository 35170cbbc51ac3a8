//! Events on their way to a consumer: few messages wait for it, and never for long.

use crate::host::backlog::{Account, Charge};
use crate::limits;
use crate::request::read::body_to_wire;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Cause;
use ebla_kernel::watch::{Event, Token};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::{Filling, ReaderLimit};
use ebla_proto::v1::{WatchCover, WatchEvent, WatchEventType, WatchResponse};
use prost::Message as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::{mpsc, oneshot};

/// A channel always has space for 32 items, so they are boxed.
type Queued = Box<(WatchResponse, Option<Charge>)>;

/// The sending half of a watch's stream.
pub(super) struct Messages {
    out: mpsc::Sender<Queued>,
    account: Arc<Account>,
    /// For the page whose events are being added. It has had its turn.
    page: Option<Charge>,
    /// Why the stream ends; told behind everything that was sent.
    end: Option<oneshot::Sender<ApiError>>,
    message: WatchResponse,
    filling: Filling,
    /// What the consumer takes.
    reader: ReaderLimit,
}

/// Why nothing more can be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unsent {
    /// The consumer is gone.
    Gone,
    /// The consumer took nothing for too long.
    TooSlow,
}

/// The messages of a watch, then why it ended.
pub struct Responses {
    messages: mpsc::Receiver<Queued>,
    end: Option<oneshot::Receiver<ApiError>>,
}

pub(super) fn channel(reader: ReaderLimit, account: Arc<Account>) -> (Messages, Responses) {
    let (out, messages) = mpsc::channel(limits::WATCH_MESSAGES_WAITING);
    let (end, ended) = oneshot::channel();
    let (message, filling) = (WatchResponse::default(), Filling::new(reader.together));
    let sending = Messages { out, account, page: None, end: Some(end), message, filling, reader };
    (sending, Responses { messages, end: Some(ended) })
}

impl futures::Stream for Responses {
    type Item = Result<WatchResponse, ApiError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(message) = ready!(self.messages.poll_recv(context)) {
            return Poll::Ready(Some(Ok(message.0)));
        }
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        let error = ready!(Pin::new(end).poll(context));
        self.end = None;
        Poll::Ready(error.ok().map(Err))
    }
}

impl Messages {
    /// Says what the stream covers, in its first message.
    pub(super) fn cover(&mut self, cover: WatchCover) {
        self.filling.takes(cover.encoded_len());
        self.message.cover = Some(cover);
    }

    /// Charges a page of so many bytes in place of the last one.
    pub(super) fn hold_page(&mut self, bytes: usize) {
        self.page = self.account.charge_long(bytes);
    }

    /// Adds an event, whole or in parts; a full message is sent.
    pub(super) async fn add(&mut self, event: WatchEvent) -> Result<(), Unsent> {
        for part in self.reader.cut(event, 0) {
            let bytes = part.encoded_len();
            if !self.filling.takes(bytes) {
                self.send().await?;
                self.filling.takes(bytes);
            }
            self.message.events.push(part);
            let is_full = self.filling.bytes() >= limits::WATCH_MESSAGE_BYTES
                || self.message.events.len() >= limits::WATCH_MESSAGE_EVENTS;
            if is_full {
                self.send().await?;
            }
        }
        Ok(())
    }

    /// Sends what was added, if anything was.
    pub(super) async fn flush(&mut self) -> Result<(), Unsent> {
        if self.message == WatchResponse::default() { Ok(()) } else { self.send().await }
    }

    /// Sends what was added, or that the stream lives.
    pub(super) async fn send(&mut self) -> Result<(), Unsent> {
        let (bytes, backlog) = (self.filling.bytes(), &self.account.backlog);
        if self.page.is_none() && backlog.holds_up(bytes) {
            drop(Box::pin(backlog.turn()).await);
        }
        let message = Box::new((std::mem::take(&mut self.message), self.account.charge_long(bytes)));
        self.filling = Filling::new(self.reader.together);
        metrics::counter!("ebla_watch_events_total").increment(message.0.events.len() as u64);
        let sending = tokio::time::timeout(limits::WATCH_CONSUMER_PATIENCE, self.out.send(message));
        match sending.await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Unsent::Gone),
            Err(_) => Err(Unsent::TooSlow),
        }
    }

    /// Resolves when the consumer is gone.
    pub(super) async fn gone(&self) {
        self.out.closed().await;
    }

    /// Ends the stream with an error that has the token in it.
    pub(super) fn fail(&mut self, error: ApiError, token: &Token) {
        if let Some(end) = self.end.take() {
            // A consumer that is gone needs no reason.
            let _ = end.send(error.with("token", token));
        }
    }
}

/// What a consumer is told that did not keep up.
pub(super) fn too_slow() -> ApiError {
    metrics::counter!("ebla_watch_cut_off_total").increment(1);
    let hint = format!(
        "the consumer read no events of the watch for {} s and was disconnected; nothing is lost: continue \
         with the token of the last event, and read faster or watch less",
        limits::WATCH_CONSUMER_PATIENCE.as_secs()
    );
    ApiError::new(Reason::WatchTooSlow, hint)
}

/// A change, for the wire.
pub(super) fn to_wire(event: Event, ts: Hlc, token: &Token) -> WatchEvent {
    let base = WatchEvent { ts: ts.0, token: token.encode().into(), ..WatchEvent::default() };
    match event {
        Event::Set { key, body, .. } => {
            let (counter, value) = (matches!(body, ebla_kernel::op::Body::Counter(_)), body_to_wire(body));
            WatchEvent { r#type: WatchEventType::Set as i32, key, value, counter, ..base }
        }
        Event::Gone { key, cause } => {
            let (kind, reason) = match cause {
                Cause::Deleted => (WatchEventType::Delete, ""),
                Cause::Expired => (WatchEventType::Expire, ""),
                Cause::Evicted => (WatchEventType::Delete, "evicted"),
            };
            WatchEvent { r#type: kind as i32, key, reason: reason.to_owned(), ..base }
        }
        Event::RangeGone { range } => WatchEvent {
            r#type: WatchEventType::DeleteRange as i32,
            from: range.start().clone(),
            to: range.end().cloned().unwrap_or_default(),
            ..base
        },
    }
}

/// "No event at or below `ts` follows".
pub(super) fn resolved(ts: Hlc, token: &Token) -> WatchEvent {
    let token = token.encode().into();
    WatchEvent { r#type: WatchEventType::Resolved as i32, ts: ts.0, token, ..WatchEvent::default() }
}
