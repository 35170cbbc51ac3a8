//! Streams of pages. A thread reads them in bursts, for as long as the reader keeps up. Between two bursts, a stream
//! holds no thread and no iterator.

use super::limits::{LINGER, LONG_BYTES, PAGES_PER_STREAM, TIME_SLICE};
use super::{Account, Backlog, Charge};
use crate::limits::SCAN_PAGES_WAITING;
use ebla_proto::error::ApiError;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

/// The messages of all pages.
pub type PageStream<T> = BoxStream<'static, Result<T, ApiError>>;

struct Page<T> {
    messages: Vec<T>,
    /// It follows the messages, and ends the stream.
    error: Option<ApiError>,
    charge: Option<Charge>,
}

/// The sending half of a stream. Use it in a task of its own. Dropping it ends the stream after the pages that wait.
pub struct PageSender<T> {
    to: mpsc::Sender<Page<T>>,
    account: Arc<Account>,
    patience: Duration,
    _counted: Arc<()>,
}

/// A stream's time on a thread. It begins with space for one page.
pub struct Burst<T> {
    to: mpsc::Sender<Page<T>>,
    account: Arc<Account>,
    began: Instant,
}

impl<T: Send + 'static> PageSender<T> {
    /// A stream for the current call. It ends if its reader takes no page within `patience`.
    pub fn open(backlog: &Arc<Backlog>, patience: Duration) -> (Self, PageStream<T>) {
        let (to, pages) = mpsc::channel::<Page<T>>(SCAN_PAGES_WAITING);
        let messages = ReceiverStream::new(pages).flat_map(|Page { messages, error, charge }| {
            let all = messages.into_iter().map(Ok).chain(error.map(Err));
            stream::iter(all).inspect(move |_| {
                let _until_all_are_taken = &charge;
            })
        });
        let (account, _counted) = (Account::current(backlog), Arc::clone(&backlog.streams));
        (Self { to, account, patience, _counted }, messages.boxed())
    }

    /// Waits for space for a page. False if the reader has left, or has paused for too long.
    pub async fn space(&self) -> bool {
        matches!(timeout(self.patience, self.to.reserve()).await, Ok(Ok(_)))
    }

    /// Runs one burst, when it has [space](Self::space) and a turn. None if the stream is to end instead.
    ///
    /// # Errors
    /// Those of `read`.
    pub async fn burst<R: Send + 'static>(
        &self,
        read: impl FnOnce(&Burst<T>) -> Result<R, ApiError> + Send + 'static,
    ) -> Result<Option<R>, ApiError> {
        if !self.space().await {
            return Ok(None);
        }
        let (to, account) = (self.to.clone(), Arc::clone(&self.account));
        let reading = self.account.backlog.read(move || read(&Burst { to, account, began: Instant::now() }));
        tokio::select! {
            biased;
            () = self.to.closed() => Ok(None),
            result = reading => result?.map(Some),
        }
    }

    /// Runs the whole stream. `next` sends at most one page, and tells whether more follow.
    pub async fn run(self, mut next: impl FnMut(&Burst<T>) -> Result<bool, ApiError> + Send + 'static) {
        loop {
            let read = self.burst(move |burst| {
                while next(burst)? {
                    if !burst.continues() {
                        return Ok(Some(next));
                    }
                }
                Ok(None)
            });
            next = match read.await.map(Option::flatten) {
                Ok(Some(next)) => next,
                Ok(None) => return,
                Err(error) => return self.fail(error).await,
            };
        }
    }

    /// Tells the reader why the stream ends.
    pub async fn fail(&self, error: ApiError) {
        // A reader that has left needs no reason.
        let _ = self.to.send(Page { messages: Vec::new(), error: Some(error), charge: None }).await;
    }
}

impl<T> Burst<T> {
    /// The length for the next page: `bytes_max`, or less while many streams share the budget.
    #[must_use]
    pub fn page_bytes(&self, bytes_max: usize) -> usize {
        let backlog = &self.account.backlog;
        let share = backlog.bytes_max() / PAGES_PER_STREAM / Arc::strong_count(&backlog.streams);
        share.max(LONG_BYTES).min(bytes_max)
    }

    /// Sends a page that takes so many bytes of memory.
    ///
    /// # Panics
    /// If a further page is sent without asking [`Self::continues`], and the stream is full.
    pub fn send(&self, messages: Vec<T>, bytes: usize) {
        let sent = self.to.try_send(Page { messages, error: None, charge: self.account.charge(bytes) });
        assert!(sent.is_ok() || self.to.is_closed(), "a page is read only when the stream has space for it");
    }

    /// Whether to read another page. Otherwise the burst must end.
    #[must_use]
    pub fn continues(&self) -> bool {
        let backlog = &self.account.backlog;
        let gives_way = backlog.turns.available_permits() == 0 && self.began.elapsed() >= TIME_SLICE;
        !gives_way
            && matches!(Handle::current().block_on(timeout(LINGER, self.to.reserve())), Ok(Ok(_)))
            && !backlog.is_full()
    }
}
