//! Scans: one timestamp, page by page.
//!
//! A scan continues in the next tablet while this server serves it. Otherwise the last page carries a
//! resume token for the server that does. A scan that is a call in a frame ends with its first page
//! (`scan_call.rs`).
//!
//! A scan reads in stretches. Each ends with its tablet or before a prepared row, so only a scan that reaches such a
//! row waits for it. A stretch also ends with its [`Burst`], so a scan that waits for its reader holds only its pin.
//!
//! A page that is a part of its tablet names its log position (`position.rs`).

use super::crdt_scan;
use super::scan_messages::{first_message, messages};
use crate::backlog::{Burst, PageSender, PageStream};
use crate::heat::Counts;
use crate::limits;
use crate::request::{FRAME_PAGE, Node, SCAN_PAGE, folded, not_merged, row_to_wire, store_error};
use crate::routes::TableInfo;
use crate::store::StoreError;
use crate::store::page_rows::LentRows;
use crate::store::pins::{PinKind, ReadPin};
use crate::store::scan::{Order, Page, PageLimits, Projection, Row, ScanSpec, Scanner};
use crate::store::short_scan::ShortScan;
use crate::tablets::TabletHandle;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::constraint::id_of;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Seq};
use ebla_kernel::key::successor;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::op::{Body, Cause, Version};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::page::{RowWriter, is_unreplicated};
use ebla_proto::v1;
use prost::Message as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

type Pages = PageSender<v1::ScanResponse>;

/// A tablet, and what to read of it from one snapshot.
type Stretch = (Arc<TabletHandle>, ScanSpec);

/// How the reading of a stretch has ended.
enum StretchEnd {
    /// With what is left of the scan.
    Sent(Option<KeyRange>),
    /// Its first page must wait for replication. Nothing was sent.
    Unreplicated(Stretch),
}

/// What a message adds to the key and the value of a row, at most.
const ROW_FRAMING_BYTES: usize = 48;

/// First byte of a resume token.
const RESUME_FORMAT: u8 = 1;

/// Where a scan continues.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Resume {
    format: u8,
    /// The scan's timestamp. A scan without one has the state of its copy here (`crdt_scan.rs`).
    pub at: Hlc,
    /// First key of a forward scan, exclusive upper end of a reverse one.
    pub key: Bytes,
    /// Rows given so far, for the limit.
    pub given: u64,
    /// What the tablet of `key` must still have. It follows the other fields. Older servers refuse such a token.
    #[borsh(skip)]
    unreplicated: Option<v1::SessionToken>,
}

impl Resume {
    pub fn new(at: Hlc, key: Bytes, given: u64) -> Self {
        Self { format: RESUME_FORMAT, at, key, given, unreplicated: None }
    }

    pub fn encode(&self) -> Bytes {
        let mut token = borsh::to_vec(self).expect("writing to a vector does not fail");
        if let Some(position) = self.unreplicated {
            token.extend(position.encode_to_vec());
        }
        token.into()
    }

    fn decode(mut token: &[u8]) -> Option<Self> {
        let mut resume =
            Self::deserialize(&mut token).ok().filter(|resume| resume.format == RESUME_FORMAT)?;
        if !token.is_empty() {
            resume.unreplicated = Some(v1::SessionToken::decode(token).ok().filter(is_unreplicated)?);
        }
        Some(resume)
    }
}

/// What is left of a scan.
pub struct Scan {
    node: Arc<Node>,
    pub table: Arc<TableInfo>,
    range: KeyRange,
    pub at: Hlc,
    /// The epoch of its current tablet, from before the first read there (x2).
    epoch: Epoch,
    /// What its pages of the current tablet depend on.
    position: Option<v1::SessionToken>,
    /// Whether the current stretch has waited for replication.
    has_waited: bool,
    order: Order,
    projection: Projection,
    /// Whether its prefix is that of a constraint's entries. No other scan shows those.
    reads_entries: bool,
    /// Rows that may still be given; none without limit.
    left: Option<u64>,
    given: u64,
    reader: ReaderLimit,
    /// None while the scan waits for its client.
    pin: Option<ReadPin>,
}

/// The rows of a page that answers a call in a frame.
pub enum Rows {
    /// They are as they travel.
    Written(RowWriter),
    /// Their values have to be opened first, or made of what several copies wrote.
    Kept(Vec<Row>),
}

/// Starts a scan; its pages come out of the stream.
///
/// # Errors
/// As the API says of `Scan`, for everything that can be known before reading.
pub async fn scan(
    node: Arc<Node>,
    request: v1::ScanRequest,
) -> Result<PageStream<v1::ScanResponse>, ApiError> {
    node.meters.scan();
    if is_alone(&node, &request) {
        return crdt_scan::scan(node, request).await;
    }
    let (pages, out) = Pages::open(&node.extensions.get(), limits::SCAN_CLIENT_PATIENCE);
    if let Some(mut scan) = Scan::new(node, &request)? {
        let stretch = scan.reach_stretch().await?;
        Arc::clone(&scan.node).spawn(run(scan, stretch, pages));
    }
    Ok(out)
}

/// Whether the copy here answers with what it has itself. At a timestamp all copies show the same.
pub fn is_alone(node: &Node, request: &v1::ScanRequest) -> bool {
    request.at_ts == 0 && node.crdt_table(&request.table).is_some()
}

pub fn resume(token: &Bytes) -> Result<Option<Resume>, ApiError> {
    if token.is_empty() {
        return Ok(None);
    }
    let hint = "the resume token is not from a scan of this version: restart the scan";
    Resume::decode(token).map(Some).ok_or_else(|| ApiError::new(Reason::BadRequest, hint))
}

/// What of `range` is left from `key` on.
pub fn cut(range: &KeyRange, order: Order, key: &Bytes) -> Option<KeyRange> {
    match order {
        Order::Forward => range.intersect(&KeyRange::new(key.clone(), None).ok()?),
        Order::Reverse => range.intersect(&KeyRange::new(Bytes::new(), Some(key.clone())).ok()?),
    }
}

async fn run(scan: Scan, first: Stretch, pages: Pages) {
    let node = Arc::clone(&scan.node);
    if let Err(error) = node.meters.count_refusal(read_stretches(scan, first, &pages).await) {
        pages.fail(error).await;
    }
}

async fn read_stretches(mut scan: Scan, mut stretch: Stretch, pages: &Pages) -> Result<(), ApiError> {
    loop {
        let tablet = Arc::clone(&stretch.0);
        let read = pages.burst(move |burst| Ok((scan.send_pages(stretch, burst)?, scan)));
        let Some((end, back)) = read.await? else { return Ok(()) };
        scan = match end {
            StretchEnd::Sent(None) => return Ok(()),
            StretchEnd::Sent(Some(range)) => Scan { range, has_waited: false, ..back },
            StretchEnd::Unreplicated(same) => {
                back.node.await_replication(&back.table, &tablet, back.at).await?;
                (scan, stretch) = (Scan { has_waited: true, ..back }, same);
                continue;
            }
        };
        // First, because the tablet may split during a pause.
        if !pages.space().await {
            return Ok(());
        }
        stretch = match scan.reach_stretch().await {
            Ok(next) => next,
            Err(error) if scan.range.overlaps(&tablet.range) => return Err(error),
            // The client has a token to continue in the next tablet.
            Err(_) => return Ok(()),
        };
    }
}

impl Scan {
    /// Checks the request; none when there is nothing left to read.
    pub fn new(node: Arc<Node>, request: &v1::ScanRequest) -> Result<Option<Self>, ApiError> {
        Self::of(node, request, Node::table_of_rows)
    }

    /// The same for any table that `find` accepts.
    pub fn of(
        node: Arc<Node>,
        request: &v1::ScanRequest,
        find: fn(&Node, &str) -> Result<Arc<TableInfo>, ApiError>,
    ) -> Result<Option<Self>, ApiError> {
        let order = if request.reverse { Order::Reverse } else { Order::Forward };
        let asked = convert::scan_range(&request.from, &request.to, &request.prefix)?;
        let table = find(&node, &request.table)?;
        // No copy of a standby takes writes, so its leader has all that a merge would find.
        if request.merged_copies > 1 && !(table.shape.is_crdt() && table.is_replayed()) {
            return Err(not_merged());
        }
        let resume = resume(&request.resume)?;
        let reader = ReaderLimit::new(request.message_bytes_max)?;
        let at = match (&resume, request.at_ts) {
            (Some(resume), _) => resume.at,
            (None, 0) => node.present_of(&table)?,
            (None, at) => Hlc(at),
        };
        let given = resume.as_ref().map_or(0, |resume| resume.given);
        let range = match &resume {
            None => asked,
            Some(resume) => asked.and_then(|range| cut(&range, order, &resume.key)),
        };
        let left = (request.limit > 0).then(|| request.limit.saturating_sub(given));
        let pin = node.pin_as(&table, PinKind::Revocable, at)?;
        let Some(range) = range.filter(|_| left != Some(0)) else { return Ok(None) };
        let projection = match (request.count_only, request.keys_only) {
            (true, _) => Projection::Count,
            (false, true) => Projection::Keys,
            (false, false) => Projection::Rows,
        };
        Ok(Some(Self {
            node,
            table,
            range,
            at,
            epoch: Epoch(0),
            position: resume.and_then(|resume| resume.unreplicated),
            has_waited: false,
            order,
            projection,
            reads_entries: id_of(&request.prefix).is_some(),
            left,
            given,
            reader,
            pin: Some(pin),
        }))
    }

    /// Lets garbage collection pass the scan's timestamp.
    pub fn unpin(&mut self) {
        self.pin = None;
    }

    /// Holds garbage collection back again. False if it has passed the timestamp meanwhile.
    pub fn pin_again(&mut self) -> bool {
        self.pin = self.node.pin_as(&self.table, PinKind::Revocable, self.at).ok();
        self.pin.is_some()
    }

    /// The next stretch, if its tablet is served here.
    pub fn begin(&mut self) -> Result<Stretch, ApiError> {
        let tablet = self.locate(&self.range)?;
        let spec = self.spec(&tablet).ok_or_else(|| self.node.elsewhere(&self.table, self.range.start()))?;
        self.epoch = tablet.serving().unwrap_or_default();
        if let Some(earlier) = self.position.take_if(|position| position.epoch != self.epoch.0) {
            self.node.check_position(&self.table, &tablet, earlier)?;
        }
        Ok((tablet, spec))
    }

    /// That stretch, once the store has all its versions.
    pub async fn reach_stretch(&mut self) -> Result<Stretch, ApiError> {
        let (tablet, spec) = self.begin()?;
        self.node.reach(&tablet, &spec.range, self.at).await?;
        Ok((tablet, spec))
    }

    /// The tablet in which the scan of `range` continues, if it is served here.
    fn locate(&self, range: &KeyRange) -> Result<Arc<TabletHandle>, ApiError> {
        if self.order == Order::Forward {
            return self.node.locate_at(&self.table, range.start(), self.at);
        }
        let directory = self.node.directory.load();
        let handle =
            directory.table(self.table.id).and_then(|t| t.find_below(range.end().map(|end| &end[..])));
        match handle {
            Some(handle)
                if handle.serves_by(self.table.map_version) || self.node.serves_past(handle, self.at) =>
            {
                Ok(Arc::clone(handle))
            }
            Some(_) | None => {
                // Any key just below the end finds the tablet's leader in the map.
                let probe = range.end().map_or_else(|| Bytes::from_static(&[0xFF; 64]), just_below);
                Err(self.node.elsewhere(&self.table, &probe))
            }
        }
    }

    fn beyond(&self, spec: &ScanSpec) -> Option<KeyRange> {
        match self.order {
            Order::Forward => cut(&self.range, self.order, spec.range.end()?),
            Order::Reverse if spec.range.start().is_empty() => None,
            Order::Reverse => cut(&self.range, self.order, spec.range.start()),
        }
    }

    /// Sends the pages of a stretch, until it or the burst ends.
    fn send_pages(
        &mut self,
        (tablet, spec): Stretch,
        burst: &Burst<v1::ScanResponse>,
    ) -> Result<StretchEnd, ApiError> {
        let (store, tombstones) = (Arc::clone(&self.node.reader.store), tablet.overlay.tombstones.load());
        let mut scanner = Scanner::open(&*store, &tombstones, &spec).map_err(store_error)?;
        let (rest, mut may_wait) = (self.beyond(&spec), !self.has_waited);
        loop {
            let (began, bytes_max) = (Instant::now(), burst.page_bytes(SCAN_PAGE.bytes_max));
            let limits = self.page_limits(PageLimits { bytes_max, ..SCAN_PAGE });
            let page = scanner.next_page(&limits).map_err(store_error)?;
            self.node.note_slow_page(&tablet, began, Duration::ZERO, &page);
            if std::mem::take(&mut may_wait) && self.needs_replication(&tablet, &spec, &page) {
                return Ok(StretchEnd::Unreplicated((Arc::clone(&tablet), spec)));
            }
            let (given, next) = (self.given, page.next.clone());
            let bytes = page.bytes + page.rows.len() * size_of::<v1::Row>();
            let page = self.answer(&tablet, &spec, rest.as_ref(), page)?;
            let position = page.position;
            let resume_at =
                |row: &v1::Row, before| self.resume_token(self.key_at(row), given + before, position);
            burst.send(messages(page, self.reader, resume_at), bytes);
            return Ok(StretchEnd::Sent(match next {
                _ if self.left == Some(0) => None,
                None => rest,
                Some(_) if burst.continues() => continue,
                Some(next) => cut(&self.range, self.order, &next),
            }));
        }
    }

    /// Whether the first page of a stretch must wait for [`Node::await_replication`].
    pub fn needs_replication<R>(&self, tablet: &TabletHandle, spec: &ScanSpec, page: &Page<R>) -> bool {
        !self.node.is_replicated(tablet, tablet.applied_seq(), self.at) && self.is_partial(tablet, spec, page)
    }

    /// Whether the caller may get only a part of the tablet's rows with the first message of this page.
    fn is_partial<R>(&self, tablet: &TabletHandle, spec: &ScanSpec, page: &Page<R>) -> bool {
        page.bytes + ROW_FRAMING_BYTES * page.count as usize > self.reader.together / 2
            || self.continues_in(tablet, spec, page)
    }

    /// Whether it reads more of the same tablet after this page.
    fn continues_in<R>(&self, tablet: &TabletHandle, spec: &ScanSpec, page: &Page<R>) -> bool {
        self.left.is_none_or(|left| left > page.count)
            && (page.next.is_some() || self.beyond(spec).is_some_and(|rest| rest.overlaps(&tablet.range)))
    }

    /// What to read of `tablet`, if the scan has a key there.
    fn spec(&self, tablet: &TabletHandle) -> Option<ScanSpec> {
        let range = self.range.intersect(&tablet.range)?;
        let range = self.before_prepared(tablet, &range).unwrap_or(range);
        let (table, at) = (self.table.id, self.at);
        Some(ScanSpec {
            table,
            range,
            at,
            order: self.order,
            projection: self.projection,
            skips_hidden: self.table.definitions.hides_rows() && !self.reads_entries,
        })
    }

    /// The part of `range` before the first prepared row that it does not begin with. None if all is read at once.
    fn before_prepared(&self, tablet: &TabletHandle, range: &KeyRange) -> Option<KeyRange> {
        if self.projection == Projection::Count && self.left.is_none() {
            return None;
        }
        let spans = tablet.in_doubt(range, self.at);
        // A caller may send the key back as a bound.
        let is_inside =
            |key: &&Bytes| *key != range.start() && range.contains(key) && key.len() <= KEY_BYTES_MAX;
        let key = match self.order {
            Order::Forward => spans.iter().map(KeyRange::start).filter(is_inside).min(),
            Order::Reverse => spans.iter().filter_map(KeyRange::end).filter(is_inside).max(),
        };
        range.without(&cut(range, self.order, key?)?).next()
    }

    /// Reads the page that answers a call in a frame.
    pub fn read(&self, scan: &ShortScan<'_>) -> Result<Page<Rows>, StoreError> {
        let limits = self.page_limits(FRAME_PAGE);
        if self.table.encrypted || self.table.shape.is_crdt() {
            return Ok(scan.page(&limits)?.map(Rows::Kept));
        }
        Ok(scan.written_page(&limits)?.map(Rows::Written))
    }

    /// The bytes of the answer to a call in a frame: what of `page` its reader takes, and a token for what is
    /// left.
    pub fn only_answer(
        mut self,
        tablet: &TabletHandle,
        spec: &ScanSpec,
        page: Page<Rows>,
    ) -> Result<Bytes, ApiError> {
        let (rest, given) = (self.beyond(spec), self.given);
        let (rows, page) = page.split();
        let (page, position) = match rows {
            Rows::Written(rows) => {
                let first = rows.first_key().unwrap_or(spec.range.start());
                self.node.heat.note_page(tablet, first, Counts::read(page.bytes));
                let end = self.end(tablet, spec, rest.as_ref(), &page)?;
                (rows.finish(&end), end.position)
            }
            Rows::Kept(rows) => {
                let page = self.answer(tablet, spec, rest.as_ref(), page.map(|()| rows))?;
                (Bytes::from(page.encode_to_vec()), page.position)
            }
        };
        let resume_at = |row: &v1::Row, before| self.resume_token(self.key_at(row), given + before, position);
        Ok(first_message(page, self.reader.in_frame(), resume_at))
    }

    /// Takes in a page of `tablet`, and makes the answer of it.
    fn answer(
        &mut self,
        tablet: &TabletHandle,
        spec: &ScanSpec,
        rest: Option<&KeyRange>,
        mut page: Page,
    ) -> Result<v1::ScanResponse, ApiError> {
        if self.table.encrypted {
            self.node.keys.open_rows(self.table.id, &mut page.rows)?;
        }
        if self.table.shape.is_crdt() {
            page.rows = page.rows.into_iter().map(|row| shown(row, self.at)).collect::<Result<_, _>>()?;
        }
        let bytes =
            page.rows.iter().map(|row| row.key.len() + row.body.as_ref().map_or(0, Body::bytes)).sum();
        let first = page.rows.first().map_or(spec.range.start(), |row| &row.key);
        self.node.heat.note_page(tablet, first, Counts::read(bytes));
        let end = self.end(tablet, spec, rest, &page)?;
        Ok(v1::ScanResponse { rows: page.rows.into_iter().map(row_to_wire).collect(), ..end })
    }

    /// Replaces `lent` by the next page. Gives the bytes that were read, and the answer without its rows.
    pub fn lend(
        &mut self,
        (tablet, spec): (&TabletHandle, &ScanSpec),
        scanner: &mut Scanner<'_>,
        limits: &PageLimits,
        lent: &mut LentRows,
    ) -> Result<(usize, v1::ScanResponse), ApiError> {
        let (rest, limits) = (self.beyond(spec), &self.page_limits(*limits));
        lent.clear();
        if self.table.encrypted || self.table.shape.is_crdt() {
            let page = scanner.next_page(limits).map_err(store_error)?;
            let (bytes, mut answer) = (page.bytes, self.answer(tablet, spec, rest.as_ref(), page)?);
            answer.rows.drain(..).for_each(|row| lent.push((&row).into()));
            return Ok((bytes, answer));
        }
        let page = scanner.lend_page(limits, lent).map_err(store_error)?;
        let first = lent.rows().next().map_or(&spec.range.start()[..], |row| row.key);
        self.node.heat.note_page(tablet, first, Counts::read(page.bytes));
        Ok((page.bytes, self.end(tablet, spec, rest.as_ref(), &page)?))
    }

    /// Counts the rows of a page of `tablet`, and gives what the answer says beside them. What was read
    /// counts only if it was all still there and the tablet still serves.
    fn end<R>(
        &mut self,
        tablet: &TabletHandle,
        spec: &ScanSpec,
        rest: Option<&KeyRange>,
        page: &Page<R>,
    ) -> Result<v1::ScanResponse, ApiError> {
        let position = self.position_of(tablet, spec, page);
        self.node.check_floor(&self.table, self.at)?;
        self.node.check_serving_at(&self.table, tablet, spec.range.start(), self.at)?;
        let tablet_done = !self.continues_in(tablet, spec, page);
        self.position = position.filter(|_| !tablet_done);
        self.given += page.count;
        self.left = self.left.map(|left| left.saturating_sub(page.count));
        let is_full = self.left == Some(0);
        let next = page.next.clone().or_else(|| rest.map(|rest| self.resume_key(rest)));
        let resume = next.filter(|_| !is_full).map(|key| self.resume_token(key, self.given, self.position));
        Ok(v1::ScanResponse {
            rows: Vec::new(),
            resume: resume.unwrap_or_default(),
            count: page.count,
            ts: self.at.0,
            tablet_done,
            tablet_id: tablet.id.0,
            epoch: self.epoch.0,
            schema_version: self.table.schema_version,
            position,
        })
    }

    /// What a page depends on, if more of its tablet follows or a failover may drop it. A gateway can cut any page.
    fn position_of<R>(
        &self,
        tablet: &TabletHandle,
        spec: &ScanSpec,
        page: &Page<R>,
    ) -> Option<v1::SessionToken> {
        let is_needed = self.position.is_some()
            || self.is_partial(tablet, spec, page)
            || tablet.applied_seq() > tablet.safe_seq();
        if !is_needed {
            return None;
        }
        // Entries that came after an earlier page lie above the scan's timestamp.
        let earlier = Seq(self.position.map_or(u64::MAX, |position| position.seq));
        self.node.position(tablet, tablet.read_upto(self.at).min(earlier))
    }

    /// Where a page ends that is to end by `limits`, or with the scan.
    fn page_limits(&self, limits: PageLimits) -> PageLimits {
        let left = self.left.map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
        let rows_max = match self.projection {
            Projection::Count => left,
            Projection::Rows | Projection::Keys => limits.rows_max.min(left),
        };
        PageLimits { rows_max, ..limits }
    }

    fn resume_key(&self, rest: &KeyRange) -> Bytes {
        match self.order {
            Order::Forward => rest.start().clone(),
            Order::Reverse => rest.end().cloned().unwrap_or_default(),
        }
    }

    /// Where a scan continues that begins with `row`.
    fn key_at(&self, row: &v1::Row) -> Bytes {
        match self.order {
            Order::Forward => row.key.clone(),
            Order::Reverse => successor(&row.key),
        }
    }

    fn resume_token(&self, key: Bytes, given: u64, position: Option<v1::SessionToken>) -> Bytes {
        Resume { unreplicated: position.filter(is_unreplicated), ..Resume::new(self.at, key, given) }.encode()
    }
}

/// A row as its users know it that was folded out of journals.
fn shown(row: Row, at: Hlc) -> Result<Row, ApiError> {
    let Some(body) = row.body else { return Ok(row) };
    let version = Version { ts: row.ts, body, expires_ms: row.expires_ms };
    let version = folded(Some(&version), at)?;
    let gone = || Version { ts: row.ts, body: Body::Tombstone(Cause::Expired), expires_ms: None };
    let Version { ts, body, expires_ms } = version.unwrap_or_else(gone);
    Ok(Row { key: row.key, ts, body: Some(body), expires_ms })
}

/// Some key below `end`, near enough to lie in the tablet that ends there.
fn just_below(end: &Bytes) -> Bytes {
    let mut below = end.to_vec();
    match below.last_mut() {
        Some(0) | None => drop(below.pop()),
        Some(last) => {
            *last -= 1;
            below.extend([0xFF; 8]);
        }
    }
    below.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn garbage_resume_tokens_are_refused() {
        assert_eq!(resume(&Bytes::new()), Ok(None));
        let error = resume(&Bytes::from_static(b"garbage")).unwrap_err();
        assert_eq!(error.reason, Reason::BadRequest);
    }

    #[test]
    fn only_an_unreplicated_position_extends_a_token() {
        let plain = Resume::new(Hlc(1), "k".into(), 2);
        assert_eq!(plain.encode().len(), 22);
        let unreplicated = Some(v1::SessionToken { lineage: 3, epoch: 4, seq: 5, ts: u64::MAX });
        for token in [plain.clone(), Resume { unreplicated, ..plain }] {
            assert_eq!(resume(&token.encode()), Ok(Some(token)));
        }
    }

    #[test]
    fn a_reverse_scan_is_cut_from_above() {
        let all = KeyRange::all();
        let rest = cut(&all, Order::Reverse, &Bytes::from_static(b"m")).unwrap();
        assert!(rest.contains(b"lzz") && !rest.contains(b"m"));
        assert!(cut(&rest, Order::Forward, &Bytes::from_static(b"z")).is_none());
    }
}
