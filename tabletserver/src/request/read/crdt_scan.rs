//! Scans of tables whose every copy takes writes: the rows of the copy here, and what its journal has that
//! is not folded there.
//!
//! A stream reads each tablet from one snapshot. Without one, a page is what the copy shows when it is read.
//! A scan continues within a tablet only from its snapshot, or while the copy is unchanged. Anything else could show a
//! part of a batch, and fails with `CONFLICT`.
//! A scan at a timestamp reads folded rows only, like one of any other table (`scan.rs`).

use super::scan::{Resume, cut, resume};
use super::scan_messages::{first_message, messages, nothing_left};
use crate::backlog::{Burst, PageSender, PageStream};
use crate::heat::Counts;
use crate::journal_state::limits::SNAPSHOT_PIN_MS;
use crate::journal_state::snapshot::{JournalSnapshot, SnapshotBudget};
use crate::limits;
use crate::request::not_open;
use crate::request::{FRAME_PAGE, Node, SCAN_PAGE, body_to_wire, from_file, store_error};
use crate::routes::TableInfo;
use crate::store::pins::{PinKind, ReadPin};
use crate::store::scan::{Order, PageLimits, Projection, ScanSpec, scan_page};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::journal::operation::Row;
use ebla_kernel::key::successor;
use ebla_kernel::op::Version;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1;
use prost::Message as _;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

/// What is left of a scan.
struct Asked {
    table: Arc<TableInfo>,
    range: KeyRange,
    order: Order,
    keys_only: bool,
    count_only: bool,
    /// Rows given so far, and those that may still be; none without limit.
    given: u64,
    left: Option<u64>,
    reader: ReaderLimit,
    /// The state of the copy that the page before has shown.
    earlier: Option<CopyState>,
    /// That which this page shows, or an older one.
    state: CopyState,
}

/// A hash of the writes that a copy has. It changes with each of them.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct CopyState(u64);

impl CopyState {
    fn of(tablet: &TabletHandle) -> Self {
        let mut hash = DefaultHasher::new();
        let writes =
            tablet.journal().and_then(|copy| copy.with(|open| (open.at.pos, open.journal.unfolded())));
        (tablet.id, writes).hash(&mut hash);
        Self(hash.finish())
    }
}

/// A tablet at the time when a stream reached it.
struct Snapshot {
    tablet: Arc<TabletHandle>,
    /// None if it was too large, or its rows are gone. The pin keeps the folded rows that belong to it.
    journal: Option<(JournalSnapshot, ReadPin)>,
    /// Decides which values have expired.
    now: Hlc,
    state: CopyState,
}

impl Snapshot {
    fn take(node: &Node, tablet: Arc<TabletHandle>) -> Self {
        let (now, budget) = (node.time_alone(), node.extensions.get::<SnapshotBudget>());
        // Only a firm pin stops a floor that is above it. No `crdt` table is in memory, so none has to revoke it.
        let pin =
            node.pins.pin(tablet.table, PinKind::Firm, Hlc::new(now.ms().saturating_sub(SNAPSHOT_PIN_MS), 0));
        let state = CopyState::of(&tablet);
        let journal = tablet.journal().and_then(|copy| JournalSnapshot::take(copy, &budget));
        if journal.is_none() {
            tracing::debug!(tablet = tablet.id.0, "a scan gets no snapshot, and reads the present");
        }
        Self { tablet, journal: journal.map(|journal| (journal, pin)), now, state }
    }
}

/// Starts a scan; its pages come out of the stream.
///
/// # Errors
/// As the API says of `Scan`, for everything that can be known before reading.
pub(super) async fn scan(
    node: Arc<Node>,
    mut request: v1::ScanRequest,
) -> Result<PageStream<v1::ScanResponse>, ApiError> {
    let (pages, out) = PageSender::open(&node.extensions.get(), limits::SCAN_CLIENT_PATIENCE);
    if let Some(asked) = Asked::new(&node, &request)? {
        asked.wait(&node, request.merged_copies).await?;
        let (mut is_first, mut snapshot) = (true, None);
        Arc::clone(&node).spawn(pages.run(move |burst| {
            let sent = send_page(&node, &mut request, &mut snapshot, burst);
            // After a later error, the client continues elsewhere with the token of the last page.
            if std::mem::take(&mut is_first) { sent } else { Ok(sent.unwrap_or(false)) }
        }));
    }
    Ok(out)
}

/// Sends the next page, and moves `request` behind it. Tells whether more follow.
fn send_page(
    node: &Node,
    request: &mut v1::ScanRequest,
    snapshot: &mut Option<Snapshot>,
    burst: &Burst<v1::ScanResponse>,
) -> Result<bool, ApiError> {
    let Some(mut asked) = Asked::new(node, request)? else { return Ok(false) };
    let tablet = asked.tablet(node)?;
    drop(snapshot.take_if(|snapshot| !Arc::ptr_eq(&snapshot.tablet, &tablet)));
    let limits = PageLimits { bytes_max: burst.page_bytes(SCAN_PAGE.bytes_max), ..SCAN_PAGE };
    let is_first = snapshot.is_none();
    let mut page = if is_first { asked.probe(node, &tablet, &limits)? } else { None };
    if page.as_ref().is_none_or(|page| !page.tablet_done) {
        let snapshot = snapshot.get_or_insert_with(|| Snapshot::take(node, Arc::clone(&tablet)));
        if is_first {
            asked.check_unchanged(&tablet)?;
        }
        asked.state = snapshot.state;
        page = asked.read_snapshot(node, snapshot, &limits)?.or(page);
    }
    let page = page.map_or_else(|| asked.read(node, &tablet, &limits), Ok)?;
    request.resume = page.resume.clone();
    let bytes = page.encoded_len() + size_of_val(&page.rows[..]);
    burst.send(messages(page, asked.reader, |row, before| asked.resume_at(row, before)), bytes);
    Ok(!request.resume.is_empty())
}

/// The bytes of the one page that answers a call in a frame.
///
/// # Errors
/// As the API says of `Scan`.
pub(super) async fn page(node: &Arc<Node>, request: &v1::ScanRequest) -> Result<Bytes, ApiError> {
    let Some(mut asked) = Asked::new(node, request)? else { return Ok(nothing_left()) };
    asked.wait(node, request.merged_copies).await?;
    let node = Arc::clone(node);
    let read = from_file(move || {
        let tablet = asked.tablet(&node)?;
        let page = asked.read(&node, &tablet, &FRAME_PAGE)?;
        let resume_at = |row: &v1::Row, before| asked.resume_at(row, before);
        Ok(first_message(page.encode_to_vec().into(), asked.reader.in_frame(), resume_at))
    });
    read.await?
}

impl Asked {
    /// Checks the request; none when there is nothing left to read.
    fn new(node: &Node, request: &v1::ScanRequest) -> Result<Option<Self>, ApiError> {
        let order = if request.reverse { Order::Reverse } else { Order::Forward };
        let asked = convert::scan_range(&request.from, &request.to, &request.prefix)?;
        let table = node.table_of_rows(&request.table)?;
        let (resume, reader) = (resume(&request.resume)?, ReaderLimit::new(request.message_bytes_max)?);
        let given = resume.as_ref().map_or(0, |resume| resume.given);
        let range = match &resume {
            None => asked,
            Some(resume) => asked.and_then(|range| cut(&range, order, &resume.key)),
        };
        let left = (request.limit > 0).then(|| request.limit.saturating_sub(given));
        let (keys_only, count_only) = (request.keys_only, request.count_only);
        let range = range.filter(|_| left != Some(0));
        let (earlier, state) = (resume.map(|resume| CopyState(resume.at.0)), CopyState::default());
        Ok(range.map(|range| Self {
            table,
            range,
            order,
            keys_only,
            count_only,
            given,
            left,
            reader,
            earlier,
            state,
        }))
    }

    /// Refuses to continue within a tablet that has changed since the page before. Ask after the read.
    fn check_unchanged(&self, tablet: &TabletHandle) -> Result<(), ApiError> {
        let begins_tablet = match self.order {
            Order::Forward => self.range.start() == tablet.range.start(),
            Order::Reverse => self.range.end() == tablet.range.end(),
        };
        if begins_tablet || self.earlier.is_none_or(|earlier| earlier == CopyState::of(tablet)) {
            return Ok(());
        }
        let hint = "the crdt table has changed since the last page, and the scan has no snapshot of it: discard its \
                    rows, and scan again, a smaller range, or at a timestamp";
        Err(ApiError::new(Reason::Conflict, hint))
    }

    async fn wait(&self, node: &Node, merged_copies: u32) -> Result<(), ApiError> {
        let tablet = self.tablet(node)?;
        node.wait_for(&tablet, v1::Consistency::Unspecified as i32, None, merged_copies).await
    }

    /// The tablet in which the scan continues, if a copy of it is here.
    fn tablet(&self, node: &Node) -> Result<Arc<TabletHandle>, ApiError> {
        if self.order == Order::Forward {
            return node.replica_of(&self.table, self.range.start());
        }
        let directory = node.directory.load();
        let end = self.range.end().map(|end| &end[..]);
        let found = directory.table(self.table.id).and_then(|tablets| tablets.find_below(end));
        found.map(Arc::clone).ok_or_else(|| node.elsewhere(&self.table, self.range.start()))
    }

    /// Reads a page of what the copy shows now.
    fn read(
        &mut self,
        node: &Node,
        tablet: &TabletHandle,
        limits: &PageLimits,
    ) -> Result<v1::ScanResponse, ApiError> {
        let journal = tablet.journal().ok_or_else(|| not_open(tablet))?;
        let whole = self.range.intersect(&tablet.range);
        let whole = whole.ok_or_else(|| node.elsewhere(&self.table, self.range.start()))?;
        self.state = CopyState::of(tablet);
        loop {
            let at = journal.at().ok_or_else(|| not_open(tablet))?;
            let range = journal.narrowed(&whole, self.order == Order::Reverse, limits.rows_max);
            let (seen, folded) = self.folded(node, tablet, (range, at.ts), limits)?;
            if let Some(shown) = journal.show_all(&seen, folded, at.pos.seq) {
                self.check_unchanged(tablet)?;
                return Ok(self.answer(node, tablet, (&whole, &seen), shown, node.time_alone()));
            }
        }
    }

    /// The first page of a scan that may be short. If it is the only one of its tablet, the scan needs no snapshot.
    fn probe(
        &mut self,
        node: &Node,
        tablet: &TabletHandle,
        limits: &PageLimits,
    ) -> Result<Option<v1::ScanResponse>, ApiError> {
        let wants_all = self.range.intersect(&tablet.range).is_some_and(|part| part == tablet.range);
        if wants_all && self.left.is_none_or(|left| left > limits.rows_max as u64) {
            return Ok(None);
        }
        self.read(node, tablet, limits).map(Some)
    }

    /// Reads a page of a snapshot. None if it cannot be read, which releases its journal and its pin.
    fn read_snapshot(
        &self,
        node: &Node,
        snapshot: &mut Snapshot,
        limits: &PageLimits,
    ) -> Result<Option<v1::ScanResponse>, ApiError> {
        let tablet = &*snapshot.tablet;
        if let Some((journal, _)) = &snapshot.journal
            && let Some(copy) = tablet.journal()
            && let Some(whole) = self.range.intersect(&tablet.range)
        {
            let range = journal.narrowed(&whole, self.order == Order::Reverse, limits.rows_max);
            let (seen, folded) = self.folded(node, tablet, (range, journal.at.ts), limits)?;
            if journal.is_readable(copy, node.floors.floor(self.table.id))
                && let Some(shown) = journal.show_all(&seen, folded)
            {
                return Ok(Some(self.answer(node, tablet, (&whole, &seen), shown, snapshot.now)));
            }
        }
        if snapshot.journal.take().is_some() {
            tracing::debug!(tablet = tablet.id.0, "a scan has lost its snapshot, and reads the present");
        }
        Ok(None)
    }

    /// The part of `range` that one page covers, and its rows in the store.
    fn folded(
        &self,
        node: &Node,
        tablet: &TabletHandle,
        (range, at): (KeyRange, Hlc),
        limits: &PageLimits,
    ) -> Result<(KeyRange, BTreeMap<Bytes, Row>), ApiError> {
        let (table, order, projection) = (self.table.id, self.order, Projection::Rows);
        let spec = ScanSpec { table, range: range.clone(), at, order, projection, skips_hidden: false };
        let page = scan_page(&*node.reader.store, &tablet.overlay.tombstones.load(), &spec, limits);
        let page = page.map_err(store_error)?;
        let seen = match &page.next {
            Some(next) => seen(&range, self.order, next),
            None => range,
        };
        let mut folded = BTreeMap::new();
        for row in page.rows {
            let version = row.body.map(|body| Version { ts: row.ts, body, expires_ms: row.expires_ms });
            let decoded = Row::of(version.as_ref()).map_err(|bad| {
                ApiError::new(Reason::Corrupt, format!("a row of tablet {} is damaged: {bad}", tablet.id.0))
            })?;
            folded.insert(row.key, decoded);
        }
        Ok((seen, folded))
    }

    fn answer(
        &self,
        node: &Node,
        tablet: &TabletHandle,
        (whole, seen): (&KeyRange, &KeyRange),
        shown: BTreeMap<Bytes, Row>,
        now: Hlc,
    ) -> v1::ScanResponse {
        let live = |(key, row): (Bytes, Row)| row.shown(now).map(|version| self.row(key, version));
        let mut rows: Vec<v1::Row> = match self.order {
            Order::Forward => shown.into_iter().filter_map(live).collect(),
            Order::Reverse => shown.into_iter().rev().filter_map(live).collect(),
        };
        let left = self.left.map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
        rows.truncate(left);
        let (count, is_full) = (rows.len() as u64, rows.len() == left);
        let bytes = rows.iter().map(|row| row.key.len() + row.value.len()).sum();
        node.heat.note_page(tablet, seen.start(), Counts::read(bytes));
        let (is_done, next) = match self.order {
            Order::Forward => (seen.end() == whole.end(), seen.end().cloned()),
            Order::Reverse => (seen.start() == whole.start(), Some(seen.start().clone())),
        };
        let goes_on = next.filter(|next| !is_full && cut(&self.range, self.order, next).is_some());
        v1::ScanResponse {
            resume: goes_on.map(|key| self.token(key, self.given + count)).unwrap_or_default(),
            rows: if self.count_only { Vec::new() } else { rows },
            count,
            tablet_done: is_done || is_full,
            ..v1::ScanResponse::default()
        }
    }

    fn row(&self, key: Bytes, version: Version) -> v1::Row {
        let (value, counter) = body_to_wire(version.body);
        let (value, expires_ms) = match self.keys_only || self.count_only {
            true => (Bytes::new(), 0),
            false => (value, version.expires_ms.unwrap_or(0)),
        };
        v1::Row { key, value, ts: version.ts.0, counter, expires_ms, value_bytes: 0 }
    }

    /// Where a scan continues that begins with `row`.
    fn resume_at(&self, row: &v1::Row, before: u64) -> Bytes {
        let key = match self.order {
            Order::Forward => row.key.clone(),
            Order::Reverse => successor(&row.key),
        };
        self.token(key, self.given + before)
    }

    fn token(&self, key: Bytes, given: u64) -> Bytes {
        Resume::new(Hlc(self.state.0), key, given).encode()
    }
}

/// What of a range a page has looked at that continues with `next`.
fn seen(range: &KeyRange, order: Order, next: &Bytes) -> KeyRange {
    let seen = match order {
        Order::Forward => KeyRange::new(range.start().clone(), Some(next.clone())),
        Order::Reverse => KeyRange::new(next.clone(), range.end().cloned()),
    };
    seen.unwrap_or_else(|_| range.clone())
}
