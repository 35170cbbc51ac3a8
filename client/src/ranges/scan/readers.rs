//! The streams of a scan: a reader for each tablet, and the coordinator that puts their pages in order.

use super::job::{Page, PageSender, Pages, Rest, ScanJob, Wanted, beyond, cut_short};
use super::shown::Shown;
use crate::calls::{ReadPosition, Row, position_of};
use crate::client::Internal;
use crate::connections::{Deadline, Lane, in_time, kv};
use crate::error::Error;
use crate::limits::{COUNT_TABLETS_OPEN, SCAN_PAGES_AHEAD, SCAN_RESTARTS_MAX, SCAN_TABLETS_OPEN};
use crate::ranges::pin::ReadPin;
use crate::retries::{Target, Tries};
use crate::routes::RangeCut;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use std::collections::{BTreeSet, VecDeque};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

impl ScanJob {
    /// Lets streams bring what is left of the scan.
    pub(crate) fn stream(self, rest: Rest) -> Pages {
        if rest.at.is_none() && self.client.known_shape(&self.table).is_crdt() {
            return Pages::spawn(|out| async move { scan_crdt(&self, rest, &out).await });
        }
        self.stream_once(rest)
    }

    /// The same, but it never begins again.
    fn stream_once(self, rest: Rest) -> Pages {
        Pages::spawn(|out| async move { coordinate(&self, rest, &out).await })
    }

    /// Pins the timestamp once it is known, and notes progress. A scan of what copies show alone has none.
    fn keep_pinned(&self, pin: &mut Option<ReadPin>, at: Option<Hlc>) {
        if let Some(at) = at.filter(|at| *at != Hlc::MIN) {
            pin.get_or_insert_with(|| ReadPin::new(&self.client, &self.table, at)).progress.note();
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

    /// As `Client::common_time`. A `crdt` table has none.
    async fn common_time(&self, range: &KeyRange) -> Result<Option<Hlc>, Error> {
        self.route(range, Deadline::after(self.client.timeout)).await?;
        if self.client.known_shape(&self.table).is_crdt() {
            return Ok(Some(Hlc::MIN));
        }
        self.client.common_time(&self.table, range).await
    }
}

/// Opens readers in key order, a few ahead, and passes their pages on in that order.
async fn coordinate(job: &ScanJob, rest: Rest, out: &PageSender) -> Result<(), Error> {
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
            let route = job.route(&range, Deadline::after(job.client.timeout)).await?;
            let RangeCut { inside: range, beyond } = route.cut(&range, job.scan.reverse);
            rest = beyond;
            let (pages, reader) = mpsc::channel(SCAN_PAGES_AHEAD);
            open.push_back(reader);
            let (deadline, position) = (deadline.take(), std::mem::take(&mut position));
            let rest = Rest { range, left, at, deadline, position };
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

/// Passes on the pages of a scan of a `crdt` table, and begins again whenever it loses a snapshot (`shown.rs`).
async fn scan_crdt(job: &ScanJob, first: Rest, out: &PageSender) -> Result<(), Error> {
    let Rest { range, left, mut deadline, .. } = first;
    let (mut shown, mut restarts) = (Shown::default(), 0);
    loop {
        let (before, position) = (shown, ReadPosition::default());
        let rest = Rest { range: range.clone(), left, at: None, deadline: deadline.take(), position };
        let Some(lost) = pass_on(job, rest, &mut shown, out).await? else { return Ok(()) };
        restarts = if shown == before { restarts + 1 } else { 0 };
        if restarts >= SCAN_RESTARTS_MAX {
            return Err(lost);
        }
    }
}

/// Reads the range from its start, and passes on what follows `shown`. Gives the error with which it has lost a snapshot.
async fn pass_on(
    job: &ScanJob,
    rest: Rest,
    shown: &mut Shown,
    out: &PageSender,
) -> Result<Option<Error>, Error> {
    let range = rest.range.clone();
    let (starts, mut pages) = (tablet_starts(job, &range).await?, job.clone().stream_once(rest));
    let (mut again, mut counted) = (Shown::default(), 0);
    loop {
        let mut page = match pages.next().await {
            Err(lost) if lost.reason() == Reason::Conflict => return Ok(Some(lost)),
            page => page?,
        };
        let known = page.rows.len().min(usize::try_from(shown.count() - again.count()).unwrap_or(usize::MAX));
        page.rows.drain(..known).for_each(|row| again.add(&row));
        if again != *shown && (page.last || again.count() == shown.count()) {
            return Err(Shown::changed());
        }
        // After a merge, a batch can have rows on both sides of a place where the scan took a new snapshot.
        if page.last && !starts.is_subset(&tablet_starts(job, &range).await?) {
            return Ok(Some(Shown::changed()));
        }
        for row in &page.rows {
            shown.add(row);
            again = *shown;
        }
        counted += page.count;
        let count = match job.wanted {
            Wanted::Rows => page.rows.len() as u64,
            Wanted::Count if page.last => counted,
            Wanted::Count => 0,
        };
        let last = page.last;
        if out.send(Ok(Page { count, ..page })).await.is_err() || last {
            return Ok(None);
        }
    }
}

async fn tablet_starts(job: &ScanJob, range: &KeyRange) -> Result<BTreeSet<Bytes>, Error> {
    Ok(Internal(&job.client)
        .tablet_ranges(&job.table, range)
        .await?
        .iter()
        .map(|clip| clip.start().clone())
        .collect())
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
    job: ScanJob,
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
    fn new(job: ScanJob, rest: Rest) -> Self {
        let Rest { range, left, at, deadline, position } = rest;
        let deadline = deadline.unwrap_or_else(|| Deadline::after(job.client.timeout));
        let (rest, resume) = (Some(range), None);
        Self { job, rest, at, left, resume, counted: 0, counted_here: 0, deadline, position }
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
            if !tries.again(&self.job.client, &self.job.table, &error).await {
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
        let RangeCut { inside: clip, beyond: after } = route.cut(&rest, self.job.scan.reverse);
        // Without a timestamp, only a token lets a server continue within a tablet.
        if self.at == Some(Hlc::MIN)
            && self.resume.as_ref().is_some_and(|(tablet, _)| *tablet != route.tablet_id)
        {
            return Err(Shown::changed());
        }
        let server = self.job.client.target_of(&self.job.table, &route, tries).await?;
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
        server: &Target,
        tablet_id: u64,
        request: v1::ScanRequest,
        tries: &mut Tries,
        out: &PageSender,
        progress: &mut bool,
    ) -> Result<End, Error> {
        let timeout = self.job.client.timeout;
        let mut client = kv(self.job.client.channels().get(&server.address, Lane::Scans)?);
        let mut paused = false;
        let silence = server.silence.unwrap_or(timeout);
        let opened_by = tries.deadline.at.min(tokio::time::Instant::now() + silence);
        let opening = in_time("the scan", Deadline { at: opened_by, timeout }, client.scan(request.clone()));
        let mut pages = opening.await?.into_inner();
        loop {
            let deadline = Deadline { at: tries.deadline.at, timeout };
            let Some(page) = in_time("the scan", deadline, pages.message()).await? else {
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
