//! Short reads of several keys and ranges of one tablet, and of the rows that their entries name.
//!
//! A call only saves gets and scans. So it may end after any span, and it has no resume token. It runs in the task that
//! reads its frame under the same rules as a scan (`scan_call.rs`).

use super::file_reads::{in_turn, or_from_file};
use super::rows::{FRAME_PAGE, ReadResult, Rows, ScanOptions};
use super::tablet_read::{At, PendingRead, Reach, ReadSpec, Stamped, TabletRead};
use super::wire::{row_to_wire, version_to_wire};
use crate::limits::FRAME_PAGE_WORK;
use crate::request::{Node, check_right, span, wrong_shape};
use crate::storage::store::Unread;
use crate::storage::store::scan::{Order, PageLimits};
use crate::storage::store::short_scan::Files;
use crate::tablet::heat::Counts;
use crate::tablet::tablets::Span;
use bytes::Bytes;
use ebla_kernel::constraint::has_only_entries;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::access::{Action, Caller};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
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
    pub fn at_once(&self, node: &Arc<Node>, work_left: &mut usize) -> Result<Option<Bytes>, ApiError> {
        let read = self.begin(node)?;
        let spans = self.within(&read.tablet().range);
        let Reach::Reached(read) = read.try_reach(spans)? else { return Ok(None) };
        match self.answer(&read, Files::NotRead, work_left) {
            Err(Unread::InFile) => Ok(None),
            answer => Ok(Some(answer?)),
        }
    }

    /// Waits for the writes before it, and for files.
    pub async fn read(self: &Arc<Self>, node: &Arc<Node>) -> Result<Bytes, ApiError> {
        let read = self.begin(node)?;
        let spans = self.within(&read.tablet().range);
        let read = read.reach_spans(spans).await?;
        let in_memory = in_turn(&node.extensions, || self.answer(&read, Files::NotRead, &mut 0)).await;
        let call = Arc::clone(self);
        or_from_file(in_memory, || move || call.answer(&read, Files::Read, &mut 0)).await
    }

    fn begin(&self, node: &Arc<Node>) -> Result<PendingRead, ApiError> {
        let table = node.table(&self.request.table)?;
        if table.shape != Shape::Rows {
            return Err(wrong_shape(&table));
        }
        node.begin_read(table, ReadSpec::new(&self.spans[0], At::from_wire(self.request.at_ts)))
    }

    /// The first spans, as far as they lie in one tablet.
    fn within(&self, tablet: &KeyRange) -> &[KeyRange] {
        &self.spans[..self.spans.iter().take_while(|span| tablet.covers(span)).count()]
    }

    fn answer(&self, read: &TabletRead, files: Files, work_left: &mut usize) -> ReadResult<Bytes> {
        let mut page = SpansPage { call: self, read, rows: Vec::new(), bytes: 0, work: 0, requests: 0 };
        let filled = read.run(files, |rows| page.fill(rows));
        *work_left = work_left.saturating_sub(page.work);
        let Stamped { value: count, stamp } = filled?;
        let answer = v1::ScanResponse {
            rows: page.rows,
            count,
            ts: stamp.at.0,
            tablet_id: read.tablet.id.0,
            epoch: stamp.epoch.0,
            schema_version: read.table.schema_version,
            position: stamp.unreplicated_position(),
            ..v1::ScanResponse::default()
        };
        Ok(answer.encode_to_vec().into())
    }
}

/// The rows of an answer so far.
struct SpansPage<'a> {
    call: &'a CheckedSpans,
    read: &'a TabletRead,
    rows: Vec<v1::Row>,
    /// With those of the span that is being read.
    bytes: usize,
    /// Stored versions looked at.
    work: usize,
    /// The rows and ranges that were counted as requests.
    requests: usize,
}

fn wire_bytes(row: &v1::Row) -> usize {
    FRAMING_BYTES + row.encoded_len()
}

impl SpansPage<'_> {
    /// Tells how many spans it has read.
    fn fill(&mut self, rows: Rows<'_>) -> ReadResult<u64> {
        let mut count = 0;
        for span in self.call.within(&rows.tablet.range) {
            let Some(found) = self.first_rows(rows, span)? else { break };
            let follows = self.call.request.follows_entries && has_only_entries(span);
            for row in found {
                let named = follows.then(|| row.value.clone());
                self.rows.push(row);
                if let Some(key) = named {
                    self.follow(rows, &key)?;
                }
            }
            count += 1;
        }
        let asked = self.call.within(&rows.tablet.range).iter().map(|span| &span.start()[..]);
        let keys = asked.take(count as usize).chain(self.rows.iter().map(|row| &row.key[..]));
        rows.tablet.load.note_call(self.requests, || Span::of(keys));
        Ok(count)
    }

    fn is_full(&self) -> bool {
        self.work >= FRAME_PAGE.work_max || self.bytes >= self.call.bytes_max
    }

    /// None if the page has no space for them.
    fn first_rows(&mut self, rows: Rows<'_>, span: &KeyRange) -> ReadResult<Option<Vec<v1::Row>>> {
        let found = match span.only_key() {
            _ if self.is_full() => None,
            Some(key) => Some(Vec::from_iter(self.row(rows, key)?)),
            None => self.range(rows, span)?,
        };
        self.bytes += found.iter().flatten().map(wire_bytes).sum::<usize>();
        Ok(found.filter(|_| self.bytes <= self.call.bytes_max))
    }

    /// Adds the row that an entry names, if that is easy.
    fn follow(&mut self, rows: Rows<'_>, key: &Bytes) -> ReadResult<()> {
        // The call has waited only for the writes of its spans.
        let is_easy = !self.is_full()
            && rows.tablet.range.contains(key)
            && self.read.has_reached(&[KeyRange::only(key)])?;
        if is_easy && let Some(row) = self.row(rows, key)? {
            self.bytes += wire_bytes(&row);
            self.rows.extend((self.bytes <= self.call.bytes_max).then_some(row));
        }
        Ok(())
    }

    fn row(&mut self, rows: Rows<'_>, key: &Bytes) -> ReadResult<Option<v1::Row>> {
        self.work += 1;
        self.requests += 1;
        let row = rows.get(key)?;
        self.read.node.note_read(rows.tablet, key, row.as_ref());
        Ok(row.map(|row| version_to_wire(key.clone(), row)))
    }

    fn range(&mut self, rows: Rows<'_>, span: &KeyRange) -> ReadResult<Option<Vec<v1::Row>>> {
        let request = &self.call.request;
        let order = if request.reverse { Order::Reverse } else { Order::Forward };
        let limit = if request.limit == 0 { u64::MAX } else { request.limit };
        let limits = PageLimits {
            rows_max: limit.min(FRAME_PAGE.rows_max as u64) as usize,
            bytes_max: self.call.bytes_max - self.bytes,
            work_max: FRAME_PAGE.work_max - self.work,
        };
        let options = ScanOptions { order, shows_hidden: has_only_entries(span), ..ScanOptions::ROWS };
        let found = rows.cached_page(span.clone(), options, &limits);
        // How far a page came that failed is not known. An empty range costs a seek.
        self.work += found.as_ref().map_or(limits.work_max, |found| found.work.max(1));
        let found = found?;
        if found.next.is_some() && found.count < limit {
            return Ok(None);
        }
        let first = found.rows.first().map_or(span.start(), |row| &row.key);
        self.requests += 1;
        self.read.node.heat.note_page(rows.tablet, first, Counts::read(found.bytes));
        Ok(Some(found.rows.into_iter().map(row_to_wire).collect()))
    }
}
