//! A part of what is watched: a stream of one tablet's changes, opened again wherever the tablet,
//! or what took its place, is served.
//!
//! A piece knows how far it is by the token of its last event. When a stream covers less of it
//! than it asked for, because a tablet ends there, the rest becomes one piece for each
//! tablet that the routes name. These open concurrently.

use crate::client::Client;
use crate::connections::{Deadline, Lane, Subscription, open_stream};
use crate::error::Error;
use crate::limits::{QUIET_WATCH_SILENCE, WATCH_SILENCE};
use crate::retries::{ServedBy, Tries};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::Line;
use ebla_proto::convert::non_empty;
use ebla_proto::error::Reason;
use ebla_proto::previous_release::{WATCH_COMMITS, WATCH_EDITS, WatchCommitsRequest, WatchEditsRequest};
use ebla_proto::subscription::WATCH;
use ebla_proto::v1;
use ebla_proto::v1::watch_request::Begin;
use prost::Message;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tonic::{Status, Streaming};

/// What a watch asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Rows,
    /// The same. It is asked again when the server has disconnected a paused consumer.
    ResumingRows,
    /// With the name of the dialect.
    Edits(&'static str),
    Commits,
}

/// What pieces tell.
#[derive(Debug)]
pub(crate) enum Told {
    /// A stream began; the rest of the piece's range is for another.
    Covered {
        /// What the server says of it.
        cover: v1::WatchCover,
        /// What it does not cover, and how to begin there.
        rest: Option<(KeyRange, Option<Begin>)>,
    },
    /// A piece has begun; that of a commit watch has also caught up. Each piece tells it once.
    Begun,
    /// Changes, in order.
    Events(KeyRange, Vec<v1::WatchEvent>),
    /// A piece cannot continue.
    Failed(Error),
}

/// One piece.
pub(crate) struct Piece {
    pub(crate) client: Client,
    pub(crate) table: String,
    pub(crate) kind: Kind,
    /// Whether it is the only piece of a commit watch, so that no other waits for its resolved timestamps.
    pub(crate) is_quiet: bool,
    pub(crate) range: KeyRange,
    /// Where to begin; none for now.
    pub(crate) begin: Option<Begin>,
    pub(crate) out: mpsc::Sender<Box<Told>>,
    /// Becomes true when every piece has shown its rows.
    pub(crate) go: watch::Receiver<bool>,
    pub(crate) has_begun: bool,
    /// Whether the watch had begun before this piece. Then it has no timeout.
    pub(crate) continues: bool,
    /// Its turn among the pieces that open, until its first stream has begun.
    pub(crate) turn: Option<OwnedSemaphorePermit>,
}

/// The stream of a piece.
enum Responses {
    Own(Box<Streaming<v1::WatchResponse>>),
    /// That of a gateway's user.
    Shared(Subscription),
}

impl Responses {
    async fn message(&mut self) -> Result<Option<v1::WatchResponse>, Status> {
        match self {
            Self::Own(stream) => stream.message().await,
            Self::Shared(subscription) => subscription.message().await,
        }
    }
}

/// The consumer is gone.
struct Enough;

impl Piece {
    pub(crate) async fn run(&mut self, turns: Arc<Semaphore>) {
        self.turn = turns.acquire_owned().await.ok();
        let mut tries = self.tries();
        loop {
            let error = match self.stream(&mut tries).await {
                Ok(Enough) => return,
                Err(error) => error,
            };
            let may_pause = self.kind == Kind::ResumingRows || !*self.go.borrow();
            let is_held = may_pause && error.reason() == Reason::WatchTooSlow;
            if !error.is_worth_a_retry() && !is_held {
                let _ = self.out.send(Box::new(Told::Failed(error))).await;
                return;
            }
            tracing::debug!(table = self.table, %error, "a watch continues at another server");
            if Box::pin(tries.again(&self.client, &self.table, &error)).await {
                continue;
            }
            if !self.has_begun && !self.continues {
                let error = Error::timed_out("the watch", self.client.timeout, Some(&error));
                let _ = self.out.send(Box::new(Told::Failed(error))).await;
                return;
            }
            // A watch continues when the cluster is back, however long that takes.
            tries = self.tries();
        }
    }

    fn tries(&self) -> Tries {
        Tries::new(Deadline::after(self.client.timeout), ServedBy::Leader)
    }

    async fn open(&self, tries: &mut Tries) -> Result<Responses, Error> {
        let address = self.client.target(&self.table, self.range.start(), tries).await?.address;
        let line = self.client.channels().get(&address, Lane::Watches)?;
        heard(tokio::time::timeout(WATCH_SILENCE, self.call(&address, line)).await)
    }

    async fn call(&self, address: &str, line: Line) -> Result<Responses, Status> {
        let request = self.request();
        match (self.kind, self.client.router().may_meet_previous_release()) {
            (Kind::Commits, true) => {
                self.subscribe(address, line, WATCH_COMMITS, WatchCommitsRequest::of(request)).await
            }
            (Kind::Edits(_), true) => own_stream(line, WATCH_EDITS, WatchEditsRequest::of(request)).await,
            (Kind::Rows | Kind::ResumingRows, _) | (_, false) => {
                self.subscribe(address, line, WATCH, request).await
            }
        }
    }

    async fn subscribe(
        &self,
        address: &str,
        line: Line,
        path: &'static str,
        request: impl Message + 'static,
    ) -> Result<Responses, Status> {
        match self.client.router().users() {
            Some(users) => Ok(Responses::Shared(
                users.subscriptions.open(self.client.channels(), address, path, &request).await?,
            )),
            None => own_stream(line, path, request).await,
        }
    }

    /// Its steps are boxed, so that the task of an idle watch is small.
    async fn stream(&mut self, tries: &mut Tries) -> Result<Enough, Error> {
        let mut messages = Box::pin(self.open(tries)).await?;
        loop {
            let silence = if self.is_quiet { QUIET_WATCH_SILENCE } else { WATCH_SILENCE };
            let message = heard(tokio::time::timeout(silence, messages.message()).await)?;
            let Some(message) = message else {
                return Err(Error::new(Reason::Unavailable, "the server ended the watch"));
            };
            *tries = self.tries();
            if !Box::pin(self.take(message)).await {
                return Ok(Enough);
            }
        }
    }

    fn request(&self) -> v1::WatchRequest {
        v1::WatchRequest {
            table: self.table.clone(),
            key: Bytes::new(),
            prefix: Bytes::new(),
            from: self.range.start().clone(),
            to: self.range.end().cloned().unwrap_or_default(),
            begin: self.begin.clone(),
            message_bytes_max: 0,
            commits: self.kind == Kind::Commits,
            quiet: self.is_quiet,
            dialect: if let Kind::Edits(dialect) = self.kind { dialect.to_owned() } else { String::new() },
            ..Default::default()
        }
    }

    /// Passes a message on. False when the consumer is gone.
    async fn take(&mut self, message: v1::WatchResponse) -> bool {
        if let Some(cover) = message.cover
            && !self.cover(cover).await
        {
            return false;
        }
        let Some(last) = message.events.last() else { return true };
        self.begin = Some(Begin::Token(last.token.clone()));
        let is_resolved = message.events.iter().any(|event| event.r#type() == v1::WatchEventType::Resolved);
        if self.out.send(Box::new(Told::Events(self.range.clone(), message.events))).await.is_err() {
            return false;
        }
        // Rows come before changes, those of other pieces too.
        !is_resolved || self.tell_begun().await && self.go.wait_for(|go| *go).await.is_ok()
    }

    async fn cover(&mut self, cover: v1::WatchCover) -> bool {
        self.turn = None;
        let covered = KeyRange::new(cover.from.clone(), non_empty(cover.to.clone())).unwrap_or_default();
        let above = covered.end().and_then(|end| KeyRange::new(end.clone(), self.range.end().cloned()).ok());
        let begin = match &self.begin {
            // The rest begins at the time at which this piece began, so that it has one.
            None => Some(Begin::SinceTs(cover.begin_ts)),
            Some(Begin::SnapshotTs(0)) => Some(Begin::SnapshotTs(cover.begin_ts)),
            Some(begin) => Some(begin.clone()),
        };
        self.begin = begin.clone();
        if let Some(within) = self.range.intersect(&covered) {
            self.range = within;
        }
        self.is_quiet &= above.is_none();
        let rest = above.map(|above| (above, begin));
        self.out.send(Box::new(Told::Covered { cover, rest })).await.is_ok()
            && (self.kind == Kind::Commits || self.tell_begun().await)
    }

    async fn tell_begun(&mut self) -> bool {
        std::mem::replace(&mut self.has_begun, true) || self.out.send(Box::new(Told::Begun)).await.is_ok()
    }
}

async fn own_stream(
    line: Line,
    path: &'static str,
    request: impl Message + 'static,
) -> Result<Responses, Status> {
    Ok(Responses::Own(Box::new(open_stream(line, path, futures::stream::iter([request])).await?)))
}

fn heard<T>(result: Result<Result<T, Status>, tokio::time::error::Elapsed>) -> Result<T, Error> {
    match result {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(Error::new(Reason::Unavailable, "the server stopped answering")),
    }
}
