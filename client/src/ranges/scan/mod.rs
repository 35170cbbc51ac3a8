//! Scans: rows of a range in key order, over as many tablets as it covers, at one timestamp.
//!
//! ```text
//! [reader of tablet 1] --pages--\
//! [reader of tablet 2] --pages---> coordinator --pages--> ScanStream
//! ```
//!
//! A short scan needs none of them: one call brings its only page (`first_page.rs`). `readers.rs` has the
//! readers and the coordinator, and `job.rs` what they share.
//!
//! - All rows are read at one timestamp. The first page tells it. Where several servers lead what is read
//!   after it, the latest of their clocks does, so that no write is missed that any of them had
//!   acknowledged.
//! - A reader begins again after a lost stream exactly where its last page ended: by the
//!   page's resume token at the same tablet, behind the last row elsewhere.
//! - A `crdt` table has no such timestamp. Its scan begins again when it has lost a snapshot (`shown.rs`).
//! - Readers run ahead of the caller by a few pages and a few tablets; a caller that stops
//!   reading stops them.
//! - The coordinator pins the timestamp (`ReadPin`). A reader fails if a failover has dropped its rows (`ReadPosition`).
//! - Every reader ends with a page marked `last` or with an error, never in silence.

mod first_page;
mod job;
mod readers;
mod shown;

pub use job::Scan;
pub(crate) use job::beyond;
pub use shown::Shown;

use crate::calls::{ReadPosition, Row, await_replication};
use crate::client::{Client, Internal};
use crate::error::Error;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use first_page::First;
use futures::future::{BoxFuture, FutureExt as _};
use job::{Page, Pages, Rest, ScanJob, Wanted, cut_short};
use std::fmt;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};

/// How many rows a range has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ScanCount {
    /// Rows counted.
    pub count: u64,
    /// When they were counted; zero when there was nothing to read.
    pub ts: Hlc,
}

impl Client {
    /// Streams the rows of a range. The scan begins when the stream is first polled. The deadline
    /// bounds a wait without progress, not the whole scan.
    ///
    /// # Errors
    /// `BAD_REQUEST` for an inverted range; everything else comes through the stream.
    pub fn scan(&self, table: &str, scan: Scan) -> Result<ScanStream, Error> {
        Internal(self).scan_after(table, scan, None)
    }

    /// Counts the rows of a range without sending them.
    ///
    /// # Errors
    /// As [`Self::scan`], and what the scan meets.
    pub async fn count(&self, table: &str, scan: Scan) -> Result<ScanCount, Error> {
        let limit = scan.limit.unwrap_or(u64::MAX);
        let Some(range) = scan.bounds()? else { return Ok(ScanCount { count: 0, ts: Hlc::MIN }) };
        let (client, wanted) = (self.clone(), Wanted::Count);
        let job = ScanJob { client, table: table.to_owned(), scan, wanted };
        let First { page, more } = job.first_page(range).await?;
        let mut counted = ScanCount { count: page.count.min(limit), ts: page.ts };
        let Some(mut pages) = more else { return Ok(counted) };
        loop {
            let page = pages.next().await?;
            counted.count = counted.count.saturating_add(page.count).min(limit);
            counted.ts = counted.ts.max(page.ts);
            if page.last || counted.count >= limit {
                return Ok(counted);
            }
        }
    }
}

impl Internal<&Client> {
    /// As [`Client::scan`], but it may continue an earlier scan from its [`Internal::unreplicated`] position.
    ///
    /// # Errors
    /// As [`Client::scan`].
    pub fn scan_after(
        self,
        table: &str,
        scan: Scan,
        earlier: Option<ReadPosition>,
    ) -> Result<ScanStream, Error> {
        let (left, at) = (scan.limit, scan.at);
        let source = scan.bounds()?.map(|range| {
            let job = ScanJob { client: self.0.clone(), table: table.to_owned(), scan, wanted: Wanted::Rows };
            match earlier {
                None => Source::First(Mutex::new(job.first_page(range).boxed())),
                Some(position) => {
                    Source::More(job.stream(Rest { range, left, at, deadline: None, position }))
                }
            }
        });
        let (rows, ts, schema_version, position) = Default::default();
        Ok(ScanStream { source, rows, ts, schema_version, position, may_lag: false })
    }
}

/// Rows in key order. A stream of `Result<Row, Error>`; after an error it ends.
#[derive(Debug)]
pub struct ScanStream {
    /// Where further pages come from; none after the last.
    source: Option<Source>,
    rows: std::vec::IntoIter<Row>,
    ts: Option<Hlc>,
    schema_version: Option<u64>,
    position: Option<v1::SessionToken>,
    /// The replication of `position` has not been awaited.
    may_lag: bool,
}

enum Source {
    /// A future cannot be shared between threads, and a stream of rows can: hence the lock, which is never
    /// taken.
    First(Mutex<BoxFuture<'static, Result<First, Error>>>),
    More(Pages),
}

impl Source {
    fn poll_page(&mut self, context: &mut Context<'_>) -> Poll<Result<Page, Error>> {
        match self {
            Self::First(first) => {
                let first = first.get_mut().unwrap_or_else(PoisonError::into_inner);
                let First { page, more } = ready!(first.as_mut().poll(context))?;
                if let Some(pages) = more {
                    *self = Self::More(pages);
                }
                Poll::Ready(Ok(page))
            }
            Self::More(pages) => {
                let page = ready!(pages.pages.poll_recv(context));
                Poll::Ready(page.unwrap_or_else(|| Err(cut_short())))
            }
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::First(_) => "First",
            Self::More(_) => "More",
        })
    }
}

impl ScanStream {
    /// The timestamp at which the rows are read, once the first page is here.
    #[must_use]
    pub fn ts(&self) -> Option<Hlc> {
        self.ts
    }

    /// The highest version of the table's schema definition that its servers have reported; 0 for no schema.
    #[must_use]
    pub fn schema_version(&self) -> Option<u64> {
        self.schema_version
    }
}

impl Internal<&ScanStream> {
    /// The log position that the last row depends on, if its replication lagged.
    #[must_use]
    pub fn unreplicated(self) -> Option<v1::SessionToken> {
        self.position.filter(is_unreplicated)
    }

    /// The position of the last row, or else of the first page.
    #[must_use]
    pub fn log_position(self) -> Option<v1::SessionToken> {
        self.position
    }
}

impl Internal<&mut ScanStream> {
    /// Makes [`Internal::unreplicated`] exact, before a token continues the scan at the `last` row.
    pub async fn await_replication(self, client: &Client, table: &str, last: &Bytes) {
        if let Some(position) = self.0.position.filter(|_| self.0.may_lag) {
            self.0.position = await_replication(client, table, last, position).await;
            self.0.may_lag = false;
        }
    }
}

impl futures::Stream for ScanStream {
    type Item = Result<Row, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(row) = self.rows.next() {
                return Poll::Ready(Some(Ok(row)));
            }
            let Some(source) = &mut self.source else { return Poll::Ready(None) };
            let page = match ready!(source.poll_page(context)) {
                Ok(page) => page,
                Err(error) => {
                    self.source = None;
                    return Poll::Ready(Some(Err(error)));
                }
            };
            if page.last {
                self.source = None;
            }
            if page.ts != Hlc::MIN {
                self.ts.get_or_insert(page.ts);
            }
            self.schema_version = self.schema_version.max(page.schema_version);
            if !page.rows.is_empty() || self.position.is_none() {
                self.position = page.position;
                self.may_lag = page.ends_tablet;
            }
            self.rows = page.rows.into_iter();
        }
    }
}
