//! Short reads of several keys and ranges of one tablet, and of the rows that their entries name.
//!
//! A call only saves gets and scans. So it may end after any span, and it has no resume token. It runs in the task that
//! reads its frame under the same rules as a scan (`scan_call.rs`).

use super::scan_call::in_turn;
use crate::heat::Counts;
use crate::limits::FRAME_PAGE_WORK;
use crate::request::{FRAME_PAGE, Node, from_file, row_to_wire, store_error, wrong_shape};
use crate::request::{check_right, span};
use crate::routes::TableInfo;
use crate::store::pins::ReadPin;
use crate::store::scan::{Order, PageLimits, Projection, Row, ScanSpec};
use crate::store::short_scan::{Files, ShortScan};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::constraint::has_only_entries;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use futures::future::try_join_all;
use prost::Message as _;
use std::sync::Arc;

/// What a message adds to a row, at most.
const FRAMING_BYTES: usize = 8;

/// A request that its caller may make.
pub struct CheckedSpans {
    /// Without its spans.
    request: v1::SpansRequest,
    /// At least one.
    spans: Vec<KeyRange>,
    /// Of the rows of its answer.
    bytes_max: usize,
}

impl CheckedSpans {
    pub fn new(caller: &Caller, mut request: v1::SpansRequest, bytes_max: usize) -> Result<Self, ApiError> {
        let asked = request.spans.len().clamp(1, FRAME_PAGE_WORK);
        let admitted = caller.count_burst(asked as u32)?;
        caller.count_admitted(|| request.encoded_len());
        let wire = std::mem::take(&mut request.spans);
        let spans: Vec<_> = wire.iter().take(admitted as usize).map(span).collect::<Result<_, _>>()?;
        if spans.is_empty() {
            return Err(ApiError::new(Reason::BadRequest, "there is nothing to read: give a span"));
        }
        let whole = request.follows_entries.then(KeyRange::all);
        spans
            .iter()
            .chain(&whole)
            .try_for_each(|span| check_right(caller, Action::Read, &request.table, span))?;
        Ok(Self { request, spans, bytes_max: bytes_max.min(FRAME_PAGE.bytes_max) })
    }

    /// The answer, unless it needs a wait or a file. It takes the versions that it looks at from `work_left`.
    pub fn at_once(
        self: &Arc<Self>,
        node: &Arc<Node>,
        work_left: &mut usize,
    ) -> Result<Option<Bytes>, ApiError> {
        let read = SpansRead::new(node, self)?;
        if !read.has_reached()? {
            return Ok(None);
        }
        let mut page = SpansPage::default();
        let answer = read.answer(&mut page, Files::NotRead);
        *work_left = work_left.saturating_sub(page.work);
        // An error that says more than "not in memory" comes again.
        Ok(answer.ok())
    }

    /// Waits for the writes before it, and for files.
    pub async fn read(self: &Arc<Self>, node: &Arc<Node>) -> Result<Bytes, ApiError> {
        let read = SpansRead::new(node, self)?;
        if !read.has_reached()? {
            try_join_all(read.spans().iter().map(|span| node.reach(&read.tablet, span, read.at))).await?;
        }
        match in_turn(node, || read.answer(&mut SpansPage::default(), Files::NotRead)).await {
            Ok(answer) => Ok(answer),
            Err(_) => from_file(move || read.answer(&mut SpansPage::default(), Files::Read)).await?,
        }
    }
}

/// A call with its tablet and its timestamp.
struct SpansRead {
    node: Arc<Node>,
    call: Arc<CheckedSpans>,
    table: Arc<TableInfo>,
    tablet: Arc<TabletHandle>,
    /// So many of the first spans lie in the tablet.
    count: usize,
    at: Hlc,
    /// From before the read: a later one may have lost what it sees (x2).
    epoch: u64,
    _pin: ReadPin,
}

/// The rows so far.
#[derive(Default)]
struct SpansPage {
    rows: Vec<v1::Row>,
    /// With those of the span that is being read.
    bytes: usize,
    /// Stored versions looked at.
    work: usize,
}

fn wire_bytes(row: &v1::Row) -> usize {
    FRAMING_BYTES + row.encoded_len()
}

/// It is no failure of the store, so it is not logged. The read runs again with files.
fn not_in_memory() -> ApiError {
    ApiError::new(Reason::Unavailable, "the rows are not in memory: try again")
}

impl SpansRead {
    fn new(node: &Arc<Node>, call: &Arc<CheckedSpans>) -> Result<Self, ApiError> {
        let table = node.table(&call.request.table)?;
        if table.shape != Shape::Rows {
            return Err(wrong_shape(&table));
        }
        let at = if call.request.at_ts == 0 { node.present_of(&table)? } else { Hlc(call.request.at_ts) };
        let (_pin, tablet) = (node.pin(&table, at)?, node.locate_at(&table, call.spans[0].start(), at)?);
        let count = call.spans.iter().take_while(|span| tablet.range.covers(span)).count();
        let epoch = tablet.serving().unwrap_or_default().0;
        Ok(Self { node: Arc::clone(node), call: Arc::clone(call), table, tablet, count, at, epoch, _pin })
    }

    fn spans(&self) -> &[KeyRange] {
        &self.call.spans[..self.count]
    }

    fn has_reached(&self) -> Result<bool, ApiError> {
        let reached = |span| self.node.has_reached(&self.tablet, span, self.at);
        self.spans().iter().try_fold(true, |all, span| Ok(all && reached(span)?))
    }

    /// Every version of its spans is in the store.
    fn answer(&self, page: &mut SpansPage, files: Files) -> Result<Bytes, ApiError> {
        let (Self { node, table, tablet, at, .. }, mut count) = (self, 0);
        for span in self.spans() {
            let Some(rows) = self.first_rows(span, page, files)? else { break };
            let follows = self.call.request.follows_entries && has_only_entries(span);
            for row in rows {
                let named = follows.then(|| row.value.clone());
                page.rows.push(row);
                if let Some(key) = named {
                    self.follow(&key, page, files)?;
                }
            }
            count += 1;
        }
        let unreplicated = Some(tablet.read_upto(*at)).filter(|upto| *upto > tablet.safe_seq());
        let position = unreplicated.and_then(|upto| node.position(tablet, upto));
        node.check_floor(table, *at)?;
        node.check_serving_at(table, tablet, self.call.spans[0].start(), *at)?;
        let answer = v1::ScanResponse {
            rows: std::mem::take(&mut page.rows),
            count,
            ts: at.0,
            tablet_id: tablet.id.0,
            epoch: self.epoch,
            schema_version: table.schema_version,
            position,
            ..v1::ScanResponse::default()
        };
        Ok(answer.encode_to_vec().into())
    }

    fn is_full(&self, page: &SpansPage) -> bool {
        page.work >= FRAME_PAGE.work_max || page.bytes >= self.call.bytes_max
    }

    /// None if the page has no space for them.
    fn first_rows(
        &self,
        span: &KeyRange,
        page: &mut SpansPage,
        files: Files,
    ) -> Result<Option<Vec<v1::Row>>, ApiError> {
        let rows = match span.only_key() {
            _ if self.is_full(page) => None,
            Some(key) => Some(Vec::from_iter(self.row(key, page, files)?)),
            None => self.range(span, page, files)?,
        };
        page.bytes += rows.iter().flatten().map(wire_bytes).sum::<usize>();
        Ok(rows.filter(|_| page.bytes <= self.call.bytes_max))
    }

    /// Adds the row that an entry names, if that is easy.
    fn follow(&self, key: &Bytes, page: &mut SpansPage, files: Files) -> Result<(), ApiError> {
        let is_easy = !self.is_full(page)
            && self.tablet.range.contains(key)
            && self.node.has_reached(&self.tablet, &KeyRange::only(key), self.at)?;
        if is_easy && let Some(row) = self.row(key, page, files)? {
            page.bytes += wire_bytes(&row);
            page.rows.extend((page.bytes <= self.call.bytes_max).then_some(row));
        }
        Ok(())
    }

    fn row(&self, key: &Bytes, page: &mut SpansPage, files: Files) -> Result<Option<v1::Row>, ApiError> {
        let Self { node, tablet, at, .. } = self;
        page.work += 1;
        let version = match (node.reader.newest_in_memory(tablet, key), files) {
            (Ok(Some(newest)), _) if newest.ts <= *at => Some(newest),
            (_, Files::Read) => node.reader.at(tablet, key, *at).map_err(store_error)?,
            (_, Files::NotRead) => node.reader.at_in_memory(tablet, key, *at).map_err(|_| not_in_memory())?,
        };
        node.note_read(tablet, key, version.as_ref());
        let Some(version) = version.filter(|version| version.is_live(*at)) else { return Ok(None) };
        let body = Some(node.keys.open(tablet.table, key, version.body)?);
        Ok(Some(row_to_wire(Row { key: key.clone(), ts: version.ts, body, expires_ms: version.expires_ms })))
    }

    fn range(
        &self,
        span: &KeyRange,
        page: &mut SpansPage,
        files: Files,
    ) -> Result<Option<Vec<v1::Row>>, ApiError> {
        let (Self { node, table, tablet, .. }, request) = (self, &self.call.request);
        let spec = &ScanSpec {
            table: table.id,
            range: span.clone(),
            at: self.at,
            order: if request.reverse { Order::Reverse } else { Order::Forward },
            projection: Projection::Rows,
            skips_hidden: table.definitions.hides_rows() && !has_only_entries(span),
        };
        let limit = if request.limit == 0 { u64::MAX } else { request.limit };
        let limits = PageLimits {
            rows_max: limit.min(FRAME_PAGE.rows_max as u64) as usize,
            bytes_max: self.call.bytes_max - page.bytes,
            work_max: FRAME_PAGE.work_max - page.work,
        };
        let tombstones = &tablet.overlay.tombstones.load();
        let found = ShortScan { store: &*node.reader.store, tombstones, spec, files }.page(&limits);
        // How far a page came that failed is not known. An empty range costs a seek.
        page.work += found.as_ref().map_or(limits.work_max, |found| found.work.max(1));
        let mut found = found.map_err(|error| match files {
            Files::Read => store_error(error),
            Files::NotRead => not_in_memory(),
        })?;
        if found.next.is_some() && found.count < limit {
            return Ok(None);
        }
        node.keys.open_rows(table.id, &mut found.rows)?;
        node.heat.note_page(
            tablet,
            found.rows.first().map_or(span.start(), |row| &row.key),
            Counts::read(found.bytes),
        );
        Ok(Some(found.rows.into_iter().map(row_to_wire).collect()))
    }
}
