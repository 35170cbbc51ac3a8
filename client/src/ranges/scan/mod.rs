//! Scans: rows of a range in key order, over as many tablets as it covers, at one timestamp.
//!
//! ```text
//! [reader of tablet 1] --pages--\
//! [reader of tablet 2] --pages---> coordinator --pages--> ScanStream
//! ```
//!
//! A short scan needs none of them: one call brings its only page (`first_page.rs`).
//!
//! - All rows are read at one timestamp. The first page tells it. Where several servers lead what is read
//!   after it, the latest of their clocks does, so that no write is missed that any of them had
//!   acknowledged.
//! - A reader begins again after a lost stream exactly where its last page ended: by the
//!   page's resume token at the same tablet, behind the last row elsewhere.
//! - A `crdt` table has no such timestamp. Its scan begins again when it has lost a snapshot (`shown.rs`).
//! - Readers run ahead of the caller by a few pages and a few tablets; a caller that stops
//!   reading stops them.
//! - The coordinator pins the timestamp (`pin.rs`). A reader fails if a failover has dropped its rows (`position.rs`).
//! - Every reader ends with a page marked `last` or with an error, never in silence.

pub(crate) mod first_page;
pub(crate) mod shown;

use crate::calls::position::{ReadPosition, await_replication, position_of};
use crate::calls::row::Row;
use crate::client::{Client, Place, Taker, Tries};
use crate::connections::backoff::Deadline;
use crate::connections::channel::Lane;
use crate::error::Error;
use crate::limits::{COUNT_TABLETS_OPEN, SCAN_PAGES_AHEAD, SCAN_TABLETS_OPEN};
use crate::ranges::pin::ReadPin;
use crate::ranges::scan::first_page::First;
use crate::ranges::scan::shown::Shown;
use crate::retries::silence::Sent;
use crate::routes::cache::TabletRoute;
use bytes::Bytes;
use ebla_kernel::constraint::id_of;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::op::BadRequest;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::non_empty;
use ebla_proto::error::Reason;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use futures::future::{BoxFuture, FutureExt as _};
use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Which rows to read, and how.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Scan {
    /// First key; empty for no lower bound.
    pub from: Bytes,
    /// First key above the range; empty for no upper bound.
    pub to: Bytes,
    /// Only keys with this prefix; narrows `from` and `to`.
    pub prefix: Bytes,
    /// Most rows in all.
    pub limit: Option<u64>,
    /// From the last key to the first.
    pub reverse: bool,
    /// Leave the values out.
    pub keys_only: bool,
    /// Read as of this timestamp; now when none.
    pub at: Option<Hlc>,
    /// In a table with the shape `crdt`: read what so many copies of each tablet together know. With 0 or 1, the copy
    /// that answers asks no other.
    pub merged_copies: u32,
}

impl Scan {
    /// Every row of a table.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// The rows whose key begins with `prefix`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), ..Self::default() }
    }

    /// The rows in `[from, to)`; an empty `to` means no upper bound.
    #[must_use]
    pub fn range(from: impl Into<Bytes>, to: impl Into<Bytes>) -> Self {
        Self { from: from.into(), to: to.into(), ..Self::default() }
    }

    /// The keys that it covers; none when prefix and range have no key in common.
    pub(crate) fn bounds(&self) -> Result<Option<KeyRange>, Error> {
        let range = KeyRange::asked(self.from.clone(), non_empty(self.to.clone()))
            .map_err(|_| BadRequest::InvertedRange)?;
        if self.limit == Some(0) {
            return Ok(None);
        }
        Ok(range.intersect(&KeyRange::prefix(self.prefix.clone())))
    }
}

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
        self.scan_after(table, scan, None)
    }

    /// The same for a scan that may continue an earlier one, from its [`ScanStream::unreplicated`] position.
    ///
    /// # Errors
    /// As [`Self::scan`].
    #[doc(hidden)]
    pub fn scan_after(
        &self,
        table: &str,
        scan: Scan,
        earlier: Option<ReadPosition>,
    ) -> Result<ScanStream, Error> {
        let (left, at) = (scan.limit, scan.at);
        let source = scan.bounds()?.map(|range| {
            let job = Job { client: self.clone(), table: table.to_owned(), scan, wanted: Wanted::Rows };
            match earlier {
                None => Source::First(Mutex::new(job.first_page(range).boxed())),
                Some(position) => {
                    Source::More(job.stream(Rest { range, left, at, deadline: None, position }))
                }
            }
        });
        Ok(ScanStream {
            source,
            rows: Vec::new().into_iter(),
            ts: None,
            schema_version: None,
            position: None,
            may_lag: false,
        })
    }

    /// Counts the rows of a range without sending them.
    ///
    /// # Errors
    /// As [`Self::scan`], and what the scan meets.
    pub async fn count(&self, table: &str, scan: Scan) -> Result<ScanCount, Error> {
        let limit = scan.limit.unwrap_or(u64::MAX);
        let Some(range) = scan.bounds()? else { return Ok(ScanCount { count: 0, ts: Hlc::MIN }) };
        let (client, wanted) = (self.clone(), Wanted::Count);
        let job = Job { client, table: table.to_owned(), scan, wanted };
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

/// What a scan is to bring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Wanted {
    Rows,
    Count,
}

/// What does not change during a scan.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) client: Client,
    pub(crate) table: String,
    pub(crate) scan: Scan,
    pub(crate) wanted: Wanted,
}

/// What is still to read of a scan.
#[derive(Debug)]
pub(crate) struct Rest {
    pub(crate) range: KeyRange,
    /// Rows that are still wanted.
    pub(crate) left: Option<u64>,
    /// The timestamp of the scan, once it is known.
    pub(crate) at: Option<Hlc>,
    /// When the next page must be there; the usual time from now when none.
    pub(crate) deadline: Option<Deadline>,
    /// What the rows before `range` depend on.
    pub(crate) position: ReadPosition,
}

/// Some rows of one tablet.
#[derive(Default, Debug)]
pub(crate) struct Page {
    pub(crate) rows: Vec<Row>,
    pub(crate) count: u64,
    pub(crate) ts: Hlc,
    /// None unless a server has sent the page.
    pub(crate) schema_version: Option<u64>,
    /// What its rows depend on.
    pub(crate) position: Option<v1::SessionToken>,
    /// Its server may not have waited for replication, as it does if more of the tablet follows.
    pub(crate) ends_tablet: bool,
    /// Nothing follows.
    pub(crate) last: bool,
}

pub(crate) type PageSender = mpsc::Sender<Result<Page, Error>>;

/// Pages as they come; ends what makes them when dropped.
#[derive(Debug)]
pub(crate) struct Pages {
    pages: mpsc::Receiver<Result<Page, Error>>,
    _tasks: JoinSet<()>,
}

impl Pages {
    fn spawn<F: Future<Output = Result<(), Error>> + Send + 'static>(
        make: impl FnOnce(PageSender) -> F,
    ) -> Self {
        let (out, pages) = mpsc::channel(SCAN_PAGES_AHEAD);
        let (making, mut tasks) = (make(out.clone()).boxed(), JoinSet::new());
        tasks.spawn(async move {
            if let Err(error) = making.await {
                // A caller that is gone needs no error.
                let _ = out.send(Err(error)).await;
            }
        });
        Self { pages, _tasks: tasks }
    }

    pub(crate) async fn next(&mut self) -> Result<Page, Error> {
        self.pages.recv().await.unwrap_or_else(|| Err(cut_short()))
    }
}

fn cut_short() -> Error {
    Error::new(Reason::Internal, "the scan ended before its last page: report this as a bug")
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

    /// The log position that the last row depends on, if its replication lagged.
    #[doc(hidden)]
    #[must_use]
    pub fn unreplicated(&self) -> Option<v1::SessionToken> {
        self.position.filter(is_unreplicated)
    }

    /// The position of the last row, or else of the first page.
    #[doc(hidden)]
    #[must_use]
    pub fn log_position(&self) -> Option<v1::SessionToken> {
        self.position
    }

    /// Makes [`Self::unreplicated`] exact, before a token continues the scan at the `last` row.
    #[doc(hidden)]
    pub async fn await_replication(&mut self, client: &Client, table: &str, last: &Bytes) {
        if let Some(position) = self.position.filter(|_| self.may_lag) {
            self.position = await_replication(client, table, last, position).await;
            self.may_lag = false;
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

/// Opens readers in key order, a few ahead, and passes their pages on in that order.
async fn coordinate(job: &Job, rest: Rest, out: &PageSender) -> Result<(), Error> {
    let Rest { range, mut left, at, mut deadline, mut position } = rest;
    let mut at = match at {
        None => job.common_time(&range).await?,
        known => known,
    };
    let mut rest = Some(range);
    let mut readers = JoinSet::new();
    let mut open: VecDeque<mpsc::Receiver<Result<Page, Error>>> = VecDeque::new();
    let mut pin = None;
    job.keep_pinned(&mut pin, at);
    loop {
        while open.len() < job.readers_max(at, left) {
            let Some(range) = rest.take() else { break };
            let (clip, after) = job.cut(range).await?;
            rest = after;
            let (pages, reader) = mpsc::channel(SCAN_PAGES_AHEAD);
            open.push_back(reader);
            let rest = Rest {
                range: clip,
                left,
                at,
                deadline: deadline.take(),
                position: std::mem::take(&mut position),
            };
            readers.spawn(Reader::new(job.clone(), rest).run(pages));
        }
        let Some(reader) = open.front_mut() else {
            let _ = out.send(Ok(Page { last: true, ..Page::default() })).await;
            return Ok(());
        };
        let mut page = reader.recv().await.unwrap_or_else(|| Err(cut_short()))?;
        if page.last {
            open.pop_front();
        }
        if page.ts != Hlc::MIN {
            at.get_or_insert(page.ts);
        }
        job.keep_pinned(&mut pin, at);
        left = left.map(|left| left.saturating_sub(page.count));
        page.last = left == Some(0);
        let last = page.last;
        if out.send(Ok(page)).await.is_err() || last {
            return Ok(());
        }
    }
}

impl Job {
    /// Lets streams bring what is left of the scan.
    pub(crate) fn stream(self, rest: Rest) -> Pages {
        if rest.at.is_none() && self.client.known_shape(&self.table).is_crdt() {
            return Pages::spawn(|out| async move { shown::scan(&self, rest, &out).await });
        }
        self.stream_once(rest)
    }

    /// The same, but it never begins again.
    pub(crate) fn stream_once(self, rest: Rest) -> Pages {
        Pages::spawn(|out| async move { coordinate(&self, rest, &out).await })
    }

    /// Pins the timestamp once it is known, and notes progress. A scan of what copies show alone has none.
    fn keep_pinned(&self, pin: &mut Option<ReadPin>, at: Option<Hlc>) {
        if let Some(at) = at.filter(|at| *at != Hlc::MIN) {
            pin.get_or_insert_with(|| ReadPin::new(&self.client, &self.table, at)).progress.note();
        }
    }

    /// Asks for up to `left` rows of `clip`.
    pub(crate) fn request(&self, clip: &KeyRange, left: Option<u64>, at: Option<Hlc>) -> v1::ScanRequest {
        v1::ScanRequest {
            table: self.table.clone(),
            from: clip.start().clone(),
            to: clip.end().cloned().unwrap_or_default(),
            // The bounds say the rest, but only this prefix asks for entries.
            prefix: id_of(&self.scan.prefix).map(|_| self.scan.prefix.clone()).unwrap_or_default(),
            limit: left.unwrap_or(0),
            reverse: self.scan.reverse,
            keys_only: self.scan.keys_only,
            at_ts: at.map_or(0, |at| at.0),
            resume: Bytes::new(),
            count_only: self.wanted == Wanted::Count,
            message_bytes_max: 0,
            merged_copies: self.scan.merged_copies,
        }
    }

    /// Tries of a part of the scan.
    pub(crate) fn tries(&self, deadline: Deadline) -> Tries {
        match self.scan.at {
            None => Tries::new(deadline, Taker::AnyCopy),
            Some(_) => Tries::new(deadline, Taker::Leader),
        }
    }

    /// How many tablets may be read at once. One until the timestamp is known, and one when
    /// a limit may end the scan in this very tablet.
    fn readers_max(&self, at: Option<Hlc>, left: Option<u64>) -> usize {
        match (at, left, self.wanted) {
            (None, _, _) | (_, Some(_), _) => 1,
            (Some(_), None, Wanted::Rows) => SCAN_TABLETS_OPEN,
            (Some(_), None, Wanted::Count) => COUNT_TABLETS_OPEN,
        }
    }

    /// As [`Client::common_time`]. A `crdt` table has none.
    async fn common_time(&self, range: &KeyRange) -> Result<Option<Hlc>, Error> {
        self.route(range, Deadline::after(self.client.timeout)).await?;
        if self.client.known_shape(&self.table).is_crdt() {
            return Ok(Some(Hlc::MIN));
        }
        self.client.common_time(&self.table, range).await
    }

    /// A key of `range` for each server that leads a part of it, as far as is known.
    pub(crate) fn key_per_leader(&self, range: &KeyRange) -> Vec<Bytes> {
        self.client.shared.routes.key_per_leader(&self.table, range)
    }

    /// The part of `range` that lies in its first tablet, in scan order, and what follows.
    async fn cut(&self, range: KeyRange) -> Result<(KeyRange, Option<KeyRange>), Error> {
        let route = self.route(&range, Deadline::after(self.client.timeout)).await?;
        Ok(cut_at_tablet(&range, &route, self.scan.reverse))
    }

    /// The tablet in which a scan of `range` begins.
    pub(crate) async fn route(&self, range: &KeyRange, deadline: Deadline) -> Result<TabletRoute, Error> {
        let end = range.end().cloned().unwrap_or_default();
        let place = if self.scan.reverse { Place::Below(&end) } else { Place::At(range.start()) };
        self.client.find_route(&self.table, place, deadline).await
    }
}

/// Cuts `range` at the borders of the tablet in which its scan begins.
pub(crate) fn cut_at_tablet(
    range: &KeyRange,
    route: &TabletRoute,
    reverse: bool,
) -> (KeyRange, Option<KeyRange>) {
    let tablet = KeyRange::new(route.start.clone(), non_empty(route.end.clone())).unwrap_or_default();
    let clip = range.intersect(&tablet).unwrap_or_else(|| range.clone());
    let after = if reverse {
        KeyRange::new(range.start().clone(), Some(clip.start().clone())).ok()
    } else {
        clip.end().and_then(|end| KeyRange::new(end.clone(), range.end().cloned()).ok())
    };
    (clip, after)
}

/// How one stream of a reader ended.
enum End {
    /// The clip has no more rows.
    Done,
    /// The server ended the stream in good order; continue by the resume token.
    Paused,
    /// The caller is gone or has enough.
    Enough,
}

/// Reads a range that lay in one tablet when it was cut; copes if it no longer does.
struct Reader {
    job: Job,
    /// What is still to read; none when every row has been passed on.
    rest: Option<KeyRange>,
    at: Option<Hlc>,
    left: Option<u64>,
    /// Where the tablet continues, with the request that its token belongs to.
    resume: Option<(u64, v1::ScanRequest)>,
    /// Rows counted in tablets that are done; told at the end of all.
    counted: u64,
    /// Rows counted in the present tablet, where beginning again begins at zero.
    counted_here: u64,
    /// When the first page must be there.
    deadline: Deadline,
    position: ReadPosition,
}

impl Reader {
    fn new(job: Job, rest: Rest) -> Self {
        let Rest { range, left, at, deadline, position } = rest;
        let deadline = deadline.unwrap_or_else(|| Deadline::after(job.client.timeout));
        Self {
            job,
            rest: Some(range),
            at,
            left,
            resume: None,
            counted: 0,
            counted_here: 0,
            deadline,
            position,
        }
    }

    async fn run(mut self, out: PageSender) {
        if let Err(error) = self.read(&out).await {
            let _ = out.send(Err(error)).await;
        }
    }

    async fn read(&mut self, out: &PageSender) -> Result<(), Error> {
        let timeout = self.job.client.timeout;
        let mut tries = self.job.tries(self.deadline);
        while let Some(rest) = self.rest.clone() {
            let mut progress = false;
            let error = match self.read_once(rest, &mut tries, out, &mut progress).await {
                Ok(true) => {
                    tries = self.job.tries(Deadline::after(timeout));
                    continue;
                }
                Ok(false) => return Ok(()),
                Err(error) if !error.is_worth_a_retry() => return Err(error),
                Err(error) => error,
            };
            if progress || self.job.client.outwaits(&error) {
                tries = self.job.tries(Deadline::after(timeout));
            }
            if !tries.again(&self.job.client.shared, &self.job.table, &error).await {
                return Err(Error::timed_out("the scan", timeout, Some(&error)));
            }
        }
        let end =
            Page { count: self.counted, last: true, ts: self.at.unwrap_or_default(), ..Page::default() };
        // A caller that is gone needs no end.
        let _ = out.send(Ok(end)).await;
        Ok(())
    }

    /// Reads the part of `rest` that lies in one tablet. False when the consumer is gone.
    async fn read_once(
        &mut self,
        rest: KeyRange,
        tries: &mut Tries,
        out: &PageSender,
        progress: &mut bool,
    ) -> Result<bool, Error> {
        tries.began = tokio::time::Instant::now();
        let route = self.job.route(&rest, tries.deadline).await?;
        let (clip, after) = cut_at_tablet(&rest, &route, self.job.scan.reverse);
        // Without a timestamp, only a token lets a server continue within a tablet.
        if self.at == Some(Hlc::MIN)
            && self.resume.as_ref().is_some_and(|(tablet, _)| *tablet != route.tablet_id)
        {
            return Err(Shown::changed());
        }
        let server = self.job.client.server_of(&self.job.table, &route, tries).await?;
        loop {
            let request = self.request(&clip, route.tablet_id);
            match self.stream(&server, route.tablet_id, request, tries, out, progress).await? {
                End::Paused => tries.deadline = Deadline::after(self.job.client.timeout),
                End::Enough => return Ok(false),
                End::Done => break,
            }
        }
        self.resume = None;
        self.rest = after;
        self.counted += std::mem::take(&mut self.counted_here);
        Ok(true)
    }

    fn request(&mut self, clip: &KeyRange, tablet_id: u64) -> v1::ScanRequest {
        if let Some((_, request)) = self.resume.as_ref().filter(|(tablet, _)| *tablet == tablet_id) {
            return request.clone();
        }
        self.counted_here = 0;
        self.job.request(clip, self.left, self.at)
    }

    async fn stream(
        &mut self,
        server: &Sent,
        tablet_id: u64,
        request: v1::ScanRequest,
        tries: &mut Tries,
        out: &PageSender,
        progress: &mut bool,
    ) -> Result<End, Error> {
        let timeout = self.job.client.timeout;
        let mut client = self.job.client.kv(&server.address, Lane::Scans)?;
        let mut paused = false;
        let silence = server.silence.unwrap_or(timeout);
        let opened_by = tries.deadline.at.min(tokio::time::Instant::now() + silence);
        let opening = tokio::time::timeout_at(opened_by, client.scan(request.clone()));
        let mut pages = in_time(opening.await, timeout)?.into_inner();
        loop {
            let message = tokio::time::timeout_at(tries.deadline.at, pages.message()).await;
            let Some(page) = in_time(message, timeout)? else {
                // Nothing more behind a token means that the range is done.
                let is_resumed = !request.resume.is_empty();
                let error = Error::new(Reason::Unavailable, "the server ended the scan before its last page");
                return match (paused, is_resumed) {
                    (true, _) => Ok(End::Paused),
                    (false, true) => Ok(End::Done),
                    (false, false) => Err(error),
                };
            };
            self.position.check_epoch(&self.job.client, &self.job.table, page.epoch).await?;
            let own_key = (page.tablet_id == tablet_id).then_some(&request.from);
            if let Some(key) = own_key.or(page.rows.last().map(|row| &row.key)) {
                self.position = ReadPosition::new(key, page.position);
            }
            (*progress, paused) = (true, true);
            let resume = page.resume.clone();
            if !self.take(page, out).await? {
                return Ok(End::Enough);
            }
            tries.deadline = Deadline::after(timeout);
            // A tablet that is done is not all when it was split since the range was cut: the token
            // continues in the next one, on this stream or elsewhere.
            if resume.is_empty() {
                return Ok(End::Done);
            }
            let at_ts = self.at.map_or(request.at_ts, |at| at.0);
            self.resume = Some((tablet_id, v1::ScanRequest { resume, at_ts, ..request.clone() }));
        }
    }

    /// Passes a page on and remembers how far it reached. False when the consumer is gone.
    async fn take(&mut self, page: v1::ScanResponse, out: &PageSender) -> Result<bool, Error> {
        if page.ts != 0 {
            self.at.get_or_insert(Hlc(page.ts));
        }
        let (ts, schema_version) = (self.at.unwrap_or_default(), Some(page.schema_version));
        if self.job.wanted == Wanted::Count {
            self.counted_here += page.count;
        }
        let (position, ends_tablet) = (position_of(&page), page.tablet_done);
        let keys_only = self.job.scan.keys_only;
        let mut rows =
            page.rows.into_iter().map(|row| Row::from_wire(row, keys_only)).collect::<Result<Vec<_>, _>>()?;
        if let Some(left) = self.left {
            rows.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        }
        let Some(last) = rows.last() else {
            // Even an empty page tells the timestamp, for which the next tablet waits.
            return Ok(out.send(Ok(Page { ts, schema_version, position, ..Page::default() })).await.is_ok());
        };
        self.rest = self.rest.as_ref().and_then(|rest| beyond(rest, &last.key, self.job.scan.reverse));
        let count = rows.len() as u64;
        self.left = self.left.map(|left| left.saturating_sub(count));
        let page = Page { rows, count, ts, schema_version, position, ends_tablet, last: false };
        Ok(out.send(Ok(page)).await.is_ok() && self.left != Some(0))
    }
}

/// What is left of `range` once `key` has been read.
pub(crate) fn beyond(range: &KeyRange, key: &Bytes, reverse: bool) -> Option<KeyRange> {
    let rest = if reverse {
        KeyRange::new(range.start().clone(), Some(key.clone()))
    } else {
        KeyRange::new(successor(key), range.end().cloned())
    };
    rest.ok()
}

fn in_time<T>(
    result: Result<Result<T, tonic::Status>, tokio::time::error::Elapsed>,
    timeout: std::time::Duration,
) -> Result<T, Error> {
    match result {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(status)) => Err(status.into()),
        Err(_) => Err(Error::timed_out("the scan", timeout, None)),
    }
}
