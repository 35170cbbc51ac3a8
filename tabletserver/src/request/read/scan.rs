//! The pages of a scan at one timestamp.
//!
//! A scan reads in stretches. Each ends with its tablet or before a prepared row, so only a scan that reaches such a
//! row waits for it. A page that is a part of its tablet names its log position (`position.rs`).

use super::rows::{FRAME_PAGE, ReadResult, ScanOptions};
use super::scan_messages::{first_message, messages};
use super::scan_request::{Remainder, Resume};
use super::tablet_read::{At, CheckedScanner, PendingRead, ReadSpec, Stamp, Stamped, TabletRead};
use super::wire::{row_to_wire, shown_row};
use crate::request::{Node, not_merged};
use crate::storage::store::page_rows::LentRows;
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::{Order, Page, PageLimits, Projection, Row};
use crate::storage::store::short_scan::Files;
use crate::tablet::heat::Counts;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::Span;
use bytes::Bytes;
use ebla_kernel::constraint::id_of;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::ApiError;
use ebla_proto::page::RowWriter;
use ebla_proto::v1;
use prost::Message as _;
use std::sync::Arc;

/// What a message adds to the key and the value of a row, at most.
const ROW_FRAMING_BYTES: usize = 48;

/// How far a scan has come.
pub struct Scan {
    pub(super) rest: Remainder,
    pub options: ScanOptions,
    /// What its pages of the current tablet depend on.
    position: Option<v1::SessionToken>,
}

/// A scan, and the read of its next stretch.
pub struct Stretch<R = TabletRead> {
    pub scan: Scan,
    pub read: R,
}

/// The rows of a page that answers a call in a frame.
pub(super) enum FrameRows {
    /// They are as they travel.
    Written(RowWriter),
    /// They were decrypted, or have to be made of what several copies wrote.
    Kept(Vec<Row>),
}

/// A page whose rows were lent to a function.
pub struct LentPage {
    /// Of keys and values.
    pub bytes: usize,
    /// The key at which the scan continues; empty at its end.
    pub next: Bytes,
    pub ends_stretch: bool,
    pub stamp: Stamp,
}

impl Stretch<PendingRead> {
    /// Checks a request, and finds its first stretch. None if it has nothing left to read.
    pub fn first(
        node: &Arc<Node>,
        table: Arc<TableInfo>,
        request: &v1::ScanRequest,
    ) -> Result<Option<Self>, ApiError> {
        // No copy of a standby takes writes, so its leader has all that a merge would find.
        if request.merged_copies > 1 && !(table.shape.is_crdt() && table.is_replayed()) {
            return Err(not_merged());
        }
        let Some(rest) = Remainder::of(request)? else { return Ok(None) };
        let at = rest.resume.as_ref().map_or(At::from_wire(request.at_ts), |resume| At::Exactly(resume.at));
        let read = node.begin_read(
            table,
            ReadSpec { range: &rest.range, order: rest.order, at, pin: PinKind::Revocable },
        )?;
        // Only a scan of the prefix of a constraint shows its entries.
        let options = ScanOptions {
            order: rest.order,
            projection: rest.projection,
            shows_hidden: id_of(&request.prefix).is_some(),
        };
        let position = rest.resume.as_ref().and_then(|resume| resume.unreplicated);
        Self::new(Scan { rest, options, position }, read).map(Some)
    }

    fn new(mut scan: Scan, mut read: PendingRead) -> Result<Self, ApiError> {
        if let Some(earlier) = scan.position
            && !read.continue_after(earlier)?
        {
            scan.position = None;
        }
        if let Some(range) = scan.before_prepared(&read) {
            read = read.with_range(range);
        }
        Ok(Self { scan, read })
    }

    /// Waits until the store has all versions of the stretch.
    pub async fn reach(self) -> Result<Stretch, ApiError> {
        Ok(Stretch { scan: self.scan, read: self.read.reach().await? })
    }
}

impl Stretch {
    /// The stretch with which `range` begins, if its tablet is served here.
    pub(super) fn continue_with(mut self, range: KeyRange) -> Result<Stretch<PendingRead>, ApiError> {
        let read = self.read.continue_with(&range, self.scan.rest.order)?;
        self.scan.rest.range = range;
        Stretch::new(self.scan, read)
    }

    /// Reads the page that answers a call in a frame.
    pub(super) fn frame_page(&self, files: Files) -> ReadResult<Stamped<Page<FrameRows>>> {
        let (Self { scan, read }, limits) = (self, &self.scan.page_limits(FRAME_PAGE));
        read.run(files, |rows| {
            Ok(if is_stored_as_shown(&read.table) {
                rows.written_page(read.range.clone(), scan.options, limits)?.map(FrameRows::Written)
            } else {
                rows.cached_page(read.range.clone(), scan.options, limits)?.map(FrameRows::Kept)
            })
        })
    }

    /// The bytes of the answer to a call in a frame: what of `page` its client takes, and a token for what is left.
    pub(super) fn frame_answer(
        self,
        Stamped { value: page, stamp }: Stamped<Page<FrameRows>>,
    ) -> Result<Bytes, ApiError> {
        let Self { mut scan, read } = self;
        let (given, (rows, page)) = (scan.rest.given, page.split());
        let (page, position) = match rows {
            FrameRows::Written(rows) => {
                let end = scan.end_page(&read, stamp, &page, rows.first_key());
                (rows.finish(&end), end.position)
            }
            FrameRows::Kept(rows) => {
                let page = scan.answer(&read, stamp, page.map(|()| rows))?;
                (Bytes::from(page.encode_to_vec()), page.position)
            }
        };
        let resume_at = |row: &v1::Row, before| {
            Resume::new(stamp.at, scan.rest.key_at(row), given + before, position).encode()
        };
        Ok(first_message(page, scan.rest.message_limit.in_frame(), resume_at))
    }
}

impl Scan {
    /// Where a page ends that is to end by `limits`, or with the scan.
    pub(super) fn page_limits(&self, limits: PageLimits) -> PageLimits {
        let rows_max = match self.rest.projection {
            Projection::Count => self.rest.rows_left(),
            Projection::Rows | Projection::Keys => limits.rows_max.min(self.rest.rows_left()),
        };
        PageLimits { rows_max, ..limits }
    }

    /// Whether the first page of a stretch must wait for [`TabletRead::await_replication`].
    pub(super) fn needs_replication<R>(&self, read: &TabletRead, page: &Page<R>) -> bool {
        !read.is_replicated() && self.is_partial(read, page)
    }

    /// A page of a stream, in messages that its client takes.
    pub(super) fn messages(
        &mut self,
        read: &TabletRead,
        Stamped { value: page, stamp }: Stamped<Page>,
    ) -> Result<Vec<v1::ScanResponse>, ApiError> {
        let given = self.rest.given;
        let page = self.answer(read, stamp, page)?;
        let position = page.position;
        let resume_at = |row: &v1::Row, before| {
            Resume::new(stamp.at, self.rest.key_at(row), given + before, position).encode()
        };
        Ok(messages(page, self.rest.message_limit, resume_at))
    }

    /// Replaces `lent` by the next page.
    pub fn lend(
        &mut self,
        scanner: &mut CheckedScanner<'_, '_>,
        limits: PageLimits,
        lent: &mut LentRows,
    ) -> Result<LentPage, ApiError> {
        let (read, limits) = (scanner.read, &self.page_limits(limits));
        lent.clear();
        let (bytes, stamp, end) = if is_stored_as_shown(&read.table) {
            let Stamped { value: page, stamp } = scanner.lend_page(limits, lent)?;
            (page.bytes, stamp, self.end_page(read, stamp, &page, lent.rows().next().map(|row| row.key)))
        } else {
            let Stamped { value: page, stamp } = scanner.next_page(limits)?;
            let (bytes, answer) = (page.bytes, self.answer(read, stamp, page)?);
            answer.rows.iter().for_each(|row| lent.push(row.into()));
            (bytes, stamp, answer)
        };
        let next = Resume::of(&end.resume)?.map(|resume| resume.key).unwrap_or_default();
        let ends_stretch = end.tablet_done || self.rest.order.rest(&read.range, &next).is_none();
        Ok(LentPage { bytes, next, ends_stretch, stamp })
    }

    /// The part of a read before the first prepared row that it does not begin with. None if all is read at once.
    fn before_prepared(&self, read: &PendingRead) -> Option<KeyRange> {
        if self.rest.projection == Projection::Count && !self.rest.has_limit() {
            return None;
        }
        let (range, order) = (read.range(), self.rest.order);
        let spans = read.tablet().in_doubt(range, read.at());
        // A caller may send the key back as a bound.
        let is_inside =
            |key: &&Bytes| *key != range.start() && range.contains(key) && key.len() <= KEY_BYTES_MAX;
        let key = match order {
            Order::Forward => spans.iter().map(KeyRange::start).filter(is_inside).min(),
            Order::Reverse => spans.iter().filter_map(KeyRange::end).filter(is_inside).max(),
        };
        range.without(&order.rest(range, key?)?).next()
    }

    /// Whether the client may get only a part of the tablet's rows with the first message of this page.
    fn is_partial<R>(&self, read: &TabletRead, page: &Page<R>) -> bool {
        page.bytes + ROW_FRAMING_BYTES * page.count as usize > self.rest.message_limit.together / 2
            || self.continues_in_tablet(read, page)
    }

    fn continues_in_tablet<R>(&self, read: &TabletRead, page: &Page<R>) -> bool {
        let is_in_tablet = |rest: KeyRange| rest.overlaps(&read.tablet.range);
        self.rest.rows_left() as u64 > page.count
            && (page.next.is_some() || self.rest.after(&read.range).is_some_and(is_in_tablet))
    }

    fn answer(&mut self, read: &TabletRead, stamp: Stamp, page: Page) -> Result<v1::ScanResponse, ApiError> {
        let end = self.end_page(read, stamp, &page, page.rows.first().map(|row| &row.key[..]));
        let rows = page.rows.into_iter().map(|row| shown_row(&read.table, row, stamp.at).map(row_to_wire));
        Ok(v1::ScanResponse { rows: rows.collect::<Result<_, _>>()?, ..end })
    }

    /// Counts the rows of a page, and gives what the answer says beside them.
    fn end_page<R>(
        &mut self,
        read: &TabletRead,
        stamp: Stamp,
        page: &Page<R>,
        first_key: Option<&[u8]>,
    ) -> v1::ScanResponse {
        assert!(page.count <= self.rest.rows_left() as u64, "a page ends with the limit of its scan");
        read.node.heat.note_page(
            &read.tablet,
            first_key.unwrap_or(read.range.start()),
            Counts::read(page.bytes),
        );
        read.tablet.load.note_call(1, || {
            let (start, end) = (&read.range.start()[..], read.range.end().map(|end| &end[..]));
            Some(match self.rest.order {
                Order::Forward => {
                    Span { first: first_key.unwrap_or(start), last: page.next.as_deref().or(end) }
                }
                Order::Reverse => {
                    Span { first: page.next.as_deref().unwrap_or(start), last: first_key.or(end) }
                }
            })
        });
        // A gateway can cut any page, so the last one of a tablet names its position too if a failover may drop it.
        let is_needed = self.position.is_some() || !stamp.is_replicated || self.is_partial(read, page);
        let position = stamp.position.filter(|_| is_needed);
        let tablet_done = !self.continues_in_tablet(read, page);
        self.position = position.filter(|_| !tablet_done);
        self.rest.given += page.count;
        let rest = &self.rest;
        let next = page.next.as_ref().or_else(|| rest.after(&read.range).and(rest.key_after(&read.range)));
        let resume = next
            .filter(|_| rest.rows_left() > 0)
            .map(|key| Resume::new(stamp.at, key.clone(), rest.given, self.position).encode());
        v1::ScanResponse {
            rows: Vec::new(),
            resume: resume.unwrap_or_default(),
            count: page.count,
            ts: stamp.at.0,
            tablet_done,
            tablet_id: read.tablet.id.0,
            epoch: stamp.epoch.0,
            schema_version: read.table.schema_version,
            position,
        }
    }
}

/// Whether values need neither decryption, nor a choice among those of several copies.
fn is_stored_as_shown(table: &TableInfo) -> bool {
    !table.encrypted && !table.shape.is_crdt()
}
