//! Scans of tables whose every copy takes writes: the rows of the copy here, and what its journal has that
//! is not folded there.
//!
//! A stream reads each tablet from one snapshot. Without one, a page is what the copy shows when it is read.
//! A scan continues within a tablet only from its snapshot, or while the copy is unchanged. Anything else could show a
//! part of a batch, and fails with `CONFLICT`.
//! A scan at a timestamp reads folded rows only, like one of any other table (`scan.rs`).

use super::file_reads::from_file;
use super::rows::{FRAME_PAGE, SCAN_PAGE, ScanOptions};
use super::scan_messages::{first_message, messages, nothing_left};
use super::scan_request::{Remainder, Resume};
use super::wire::{crdt_row, version_to_wire};
use crate::host::backlog::{Burst, PageSender, PageStream};
use crate::limits;
use crate::request::{Node, not_open};
use crate::storage::store::pins::{PinKind, ReadPin};
use crate::storage::store::scan::{Order, PageLimits, Projection};
use crate::storage::store::short_scan::Files;
use crate::tablet::heat::Counts;
use crate::tablet::journal_state::limits::SNAPSHOT_PIN_MS;
use crate::tablet::journal_state::snapshot::{JournalSnapshot, SnapshotBudget};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::journal::operation::Row;
use ebla_kernel::op::Version;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use prost::Message as _;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

/// Whether the copy here answers with what it has itself. At a timestamp all copies show the same.
pub(super) fn is_local(table: &TableInfo, request: &v1::ScanRequest) -> bool {
    request.at_ts == 0 && table.shape.is_crdt() && !table.is_replayed()
}

/// What is left of a scan.
struct LocalScan {
    table: Arc<TableInfo>,
    rest: Remainder,
    /// The state of the copy that this page shows, or an older one.
    state: CopyState,
}

/// The rows of one page in the store.
struct Folded {
    /// The keys that the page covers.
    range: KeyRange,
    rows: BTreeMap<Bytes, Row>,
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
    if let Some(scan) = LocalScan::new(&node, &request)? {
        scan.wait(&node, request.merged_copies).await?;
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
    let Some(mut scan) = LocalScan::new(node, request)? else { return Ok(false) };
    let tablet = scan.tablet(node)?;
    drop(snapshot.take_if(|snapshot| !Arc::ptr_eq(&snapshot.tablet, &tablet)));
    let limits = PageLimits { bytes_max: burst.page_bytes(SCAN_PAGE.bytes_max), ..SCAN_PAGE };
    let is_first = snapshot.is_none();
    let mut page = if is_first { scan.probe(node, &tablet, &limits)? } else { None };
    if page.as_ref().is_none_or(|page| !page.tablet_done) {
        let snapshot = snapshot.get_or_insert_with(|| Snapshot::take(node, Arc::clone(&tablet)));
        if is_first {
            scan.check_unchanged(&tablet)?;
        }
        scan.state = snapshot.state;
        page = scan.read_snapshot(node, snapshot, &limits)?.or(page);
    }
    let page = page.map_or_else(|| scan.read(node, &tablet, &limits), Ok)?;
    request.resume = page.resume.clone();
    let bytes = page.encoded_len() + size_of_val(&page.rows[..]);
    burst.send(
        messages(page, scan.rest.message_limit, |row, before| scan.token(scan.rest.key_at(row), before)),
        bytes,
    );
    Ok(!request.resume.is_empty())
}

/// The bytes of the one page that answers a call in a frame.
///
/// # Errors
/// As the API says of `Scan`.
pub(super) async fn page(node: &Arc<Node>, request: &v1::ScanRequest) -> Result<Bytes, ApiError> {
    let Some(mut scan) = LocalScan::new(node, request)? else { return Ok(nothing_left()) };
    scan.wait(node, request.merged_copies).await?;
    let node = Arc::clone(node);
    let read = from_file(move || {
        let tablet = scan.tablet(&node)?;
        let page = scan.read(&node, &tablet, &FRAME_PAGE)?;
        let resume_at = |row: &v1::Row, before| scan.token(scan.rest.key_at(row), before);
        Ok(first_message(page.encode_to_vec().into(), scan.rest.message_limit.in_frame(), resume_at))
    });
    read.await?
}

impl LocalScan {
    /// Checks the request; none when there is nothing left to read.
    fn new(node: &Node, request: &v1::ScanRequest) -> Result<Option<Self>, ApiError> {
        let table = node.table_of_rows(&request.table)?;
        Ok(Remainder::of(request)?.map(|rest| Self { table, rest, state: CopyState::default() }))
    }

    /// Refuses to continue within a tablet that has changed since the page before. Ask after the read.
    fn check_unchanged(&self, tablet: &TabletHandle) -> Result<(), ApiError> {
        let begins_tablet = match self.rest.order {
            Order::Forward => self.rest.range.start() == tablet.range.start(),
            Order::Reverse => self.rest.range.end() == tablet.range.end(),
        };
        if begins_tablet
            || self.rest.resume.as_ref().is_none_or(|resume| CopyState(resume.at.0) == CopyState::of(tablet))
        {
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
        node.first_replica(&self.table, &self.rest.range, self.rest.order)
    }

    /// Reads a page of what the copy shows now.
    fn read(
        &mut self,
        node: &Node,
        tablet: &TabletHandle,
        limits: &PageLimits,
    ) -> Result<v1::ScanResponse, ApiError> {
        let journal = tablet.journal().ok_or_else(|| not_open(tablet))?;
        let whole = self.rest.range.intersect(&tablet.range);
        let whole = whole.ok_or_else(|| node.elsewhere(&self.table, self.rest.range.start()))?;
        self.state = CopyState::of(tablet);
        loop {
            let at = journal.at().ok_or_else(|| not_open(tablet))?;
            let range = journal.narrowed(&whole, self.rest.order == Order::Reverse, limits.rows_max);
            let folded = self.folded(node, tablet, range, at.ts, limits)?;
            if let Some(shown) = journal.show_all(&folded.range, folded.rows, at.pos.seq) {
                self.check_unchanged(tablet)?;
                return Ok(self.answer(node, tablet, &folded.range, shown, node.time_alone()));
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
        let wants_all = self.rest.range.intersect(&tablet.range).is_some_and(|part| part == tablet.range);
        if wants_all && self.rest.rows_left() > limits.rows_max {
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
            && let Some(whole) = self.rest.range.intersect(&tablet.range)
        {
            let range = journal.narrowed(&whole, self.rest.order == Order::Reverse, limits.rows_max);
            let folded = self.folded(node, tablet, range, journal.at.ts, limits)?;
            if journal.is_readable(copy, node.floors.floor(self.table.id))
                && let Some(shown) = journal.show_all(&folded.range, folded.rows)
            {
                return Ok(Some(self.answer(node, tablet, &folded.range, shown, snapshot.now)));
            }
        }
        if snapshot.journal.take().is_some() {
            tracing::debug!(tablet = tablet.id.0, "a scan has lost its snapshot, and reads the present");
        }
        Ok(None)
    }

    fn folded(
        &self,
        node: &Node,
        tablet: &TabletHandle,
        range: KeyRange,
        at: Hlc,
        limits: &PageLimits,
    ) -> Result<Folded, ApiError> {
        let order = self.rest.order;
        let page = node.reader.unchecked(tablet, at, Files::Read).page(
            range.clone(),
            ScanOptions { order, ..ScanOptions::ROWS },
            limits,
        )?;
        let unread = page.next.and_then(|next| order.rest(&range, &next));
        let range = unread.and_then(|unread| range.without(&unread).next()).unwrap_or(range);
        let mut rows = BTreeMap::new();
        for row in page.rows {
            let version = row.body.map(|body| Version { ts: row.ts, body, expires_ms: row.expires_ms });
            rows.insert(row.key, crdt_row(version.as_ref())?);
        }
        Ok(Folded { range, rows })
    }

    /// The answer for a page that covers the keys of `read`.
    fn answer(
        &self,
        node: &Node,
        tablet: &TabletHandle,
        read: &KeyRange,
        shown: BTreeMap<Bytes, Row>,
        now: Hlc,
    ) -> v1::ScanResponse {
        let rest = &self.rest;
        let live = |(key, row): (Bytes, Row)| row.shown(now).map(|version| self.row(key, version));
        let mut rows: Vec<v1::Row> = match rest.order {
            Order::Forward => shown.into_iter().filter_map(live).collect(),
            Order::Reverse => shown.into_iter().rev().filter_map(live).collect(),
        };
        rows.truncate(rest.rows_left());
        let (count, is_full) = (rows.len() as u64, rows.len() == rest.rows_left());
        let bytes = rows.iter().map(|row| row.key.len() + row.value.len()).sum();
        node.heat.note_page(tablet, read.start(), Counts::read(bytes));
        let unread = rest.after(read).filter(|_| !is_full);
        let next = rest.key_after(read).filter(|_| unread.is_some());
        v1::ScanResponse {
            resume: next.map(|key| self.token(key.clone(), count)).unwrap_or_default(),
            rows: if rest.projection == Projection::Count { Vec::new() } else { rows },
            count,
            tablet_done: unread.is_none_or(|unread| !unread.overlaps(&tablet.range)),
            ..v1::ScanResponse::default()
        }
    }

    fn row(&self, key: Bytes, version: Version) -> v1::Row {
        let row = version_to_wire(key, version);
        if self.rest.projection == Projection::Rows {
            row
        } else {
            v1::Row { value: Bytes::new(), expires_ms: 0, ..row }
        }
    }

    /// The token that continues at `key`, after so many rows of this page.
    fn token(&self, key: Bytes, rows: u64) -> Bytes {
        Resume::new(Hlc(self.state.0), key, self.rest.given + rows, None).encode()
    }
}
