//! The rows of a range that differ between two timestamps.
//!
//! The log only names the keys. Their rows are read from the store at both timestamps, so a reverted write does no harm.
//! If the log is purged, long or has a range tombstone, a walk through the stored versions names the keys.

use super::begin::{Planning, Watches, for_watch, too_old};
use super::candidates::{Candidates, PageName};
use super::limits::{DIFFERENCE_BYTES, DIFFERENCE_KEYS, DIFFERENCE_LOG_BYTES, DIFFERENCE_WORK};
use super::past::place_after;
use crate::host::backlog::Backlog;
use crate::limits::WATCH_READ_BYTES;
use crate::request::read::{Files, Rows, ScanOptions, TabletRead, from_file, shown, version_to_wire};
use crate::storage::store::changes::ChangesLimits;
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::PageLimits;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::entry::Entry;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, Seq};
use ebla_kernel::key::successor;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Event, Place, Start, Token};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::hooks::schema_of;
use ebla_proto::v1::{self, ChangedRow, ReadChangesRequest, ReadChangesResponse};
use prost::Message as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

/// One page of the difference, from the tablet at the start of `asked`.
///
/// # Errors
/// As the API says of `ReadChanges`.
pub async fn read_changes(
    watches: &Arc<Watches>,
    asked: KeyRange,
    request: ReadChangesRequest,
) -> Result<ReadChangesResponse, ApiError> {
    let (node, since, upto) = (&watches.node, Hlc(request.since_ts), Hlc(request.upto_ts));
    let reads_all = since == Hlc::MIN && upto > Hlc::MIN;
    let table = if reads_all { node.table(&request.table) } else { node.table_of_rows(&request.table) }?;
    if table.id.0 != request.table_id {
        let hint = format!("table {:?} was dropped and created again: look it up", request.table);
        return Err(ApiError::new(Reason::TableNotFound, hint));
    }
    let tablet = node.locate(&table, asked.start())?;
    node.keys.check(&table)?;
    let range = asked.intersect(&tablet.range).ok_or_else(|| node.elsewhere(&table, asked.start()))?;
    let planning = Planning { watches, table: &table, tablet: &tablet, range: &range, began: Instant::now() };
    let end = if upto == Hlc::MIN {
        node.reach(&tablet, &range, Hlc(request.read_ts)).await?;
        tablet.applied_end()
    } else if node.await_publication(&tablet, upto).await? {
        tablet.definite_end().unwrap_or_default()
    } else {
        planning.closed(upto).await?.end
    };
    for piece in Token::decode(&request.seen).map(|seen| seen.within(&range)).unwrap_or_default() {
        check_stands(planning.start(&piece.place).await?)?;
    }
    let has_log = since > Hlc::MIN
        && !request.skips_log
        && matches!(planning.start(&Place::Time(since)).await?, Start::LogSince(_));
    let seen = Token::new(table.id, range.clone(), place_after(&tablet, end)).encode().into();
    let read = Read {
        watches: Arc::clone(watches),
        table: Arc::clone(&table),
        tablet: Arc::clone(&tablet),
        range,
        since,
        upto,
        with_old: request.with_old,
    };
    let _turn = if upto == Hlc::MIN { None } else { watches.pages.acquire().await.ok() };
    node.extensions.get::<Backlog>().space().await;
    let mut page = from_file(move || read.page(has_log.then_some(end.pos))).await??;
    // Any copy has the rows. But the answer also names a position of the log, and only the leader can judge that.
    node.check_serving(&table, &tablet, asked.start())?;
    if page.next.is_empty() {
        (page.next, page.skips_log) = (tablet.range.end().cloned().unwrap_or_default(), false);
    }
    let next = Some(page.next).filter(|next| asked.contains(next)).unwrap_or_default();
    let schema_version =
        schema_of(&node.table(&request.table)?.definitions).map_or(0, |schema| schema.version);
    Ok(ReadChangesResponse { next, seen, schema_version, ..page })
}

/// Fails if a position that the caller has seen is no longer in the history of the tablet.
fn check_stands(start: Start) -> Result<(), ApiError> {
    match start {
        Start::Log(_) | Start::LogSince(_) | Start::Versions(_) | Start::Rows(_) => Ok(()),
        Start::Wait => Err(ApiError::new(Reason::Unavailable, "the leader waits for its copies: try again")),
        Start::Lost(why) => {
            Err(ApiError::new(Reason::WriteLost, format!("{}: read all rows again", why.as_str())))
        }
    }
}

struct Read {
    watches: Arc<Watches>,
    table: Arc<TableInfo>,
    tablet: Arc<TabletHandle>,
    range: KeyRange,
    since: Hlc,
    /// The least timestamp asks for keys only.
    upto: Hlc,
    with_old: bool,
}

impl Read {
    /// `log_end` is the last entry that counts, if the log reaches back far enough.
    fn page(&self, log_end: Option<Pos>) -> Result<ReadChangesResponse, ApiError> {
        if self.since == self.upto && self.upto > Hlc::MIN {
            return Ok(ReadChangesResponse::default());
        }
        if self.upto == Hlc::MIN {
            let logged = log_end.and_then(|end| self.logged_keys(end.seq));
            return self
                .compare(&mut logged.ok_or_else(|| too_old(&self.table, self.since))?, |_, _| Ok(None));
        }
        let Watches { node, later_pages, .. } = &*self.watches;
        let logged = log_end.and_then(|end| {
            let name = PageName {
                log: (self.tablet.id, end.epoch),
                times: (self.since, self.upto),
                range: self.range.clone(),
            };
            Some((later_pages.take(&name).or_else(|| self.logged_keys(end.seq))?, name))
        });
        let skips_log = logged.is_none();
        let oldest =
            if self.since > Hlc::MIN && (self.with_old || skips_log) { self.since } else { self.upto };
        // A feed holds versions beyond the retention, so the pin is not judged by that.
        let pin = node.pins.pin(self.table.id, PinKind::Firm, oldest);
        if oldest < node.oldest_held(&self.table) {
            return Err(too_old(&self.table, oldest));
        }
        let read =
            TabletRead::at_closed(node, Arc::clone(&self.table), Arc::clone(&self.tablet), self.upto, pin);
        let page = read.run(Files::Read, |rows| match logged {
            _ if self.since == Hlc::MIN => self.all_rows(rows),
            Some((mut candidates, name)) => {
                let page = self.compare_rows(rows, &mut candidates)?;
                let rest = candidates
                    .keys
                    .front()
                    .map(|next| KeyRange::new(next.clone(), self.range.end().cloned()));
                if let Some(Ok(range)) = rest {
                    later_pages.keep(PageName { range, ..name }, candidates);
                }
                Ok(page)
            }
            None => self.compare_rows(rows, &mut self.stored_keys(rows)?),
        });
        Ok(ReadChangesResponse {
            skips_log,
            ..page.map_err(|error| for_watch(error, &self.table, oldest))?.value
        })
    }

    fn logged_keys(&self, end: Seq) -> Option<Candidates> {
        let upto = if self.upto == Hlc::MIN { Hlc::MAX } else { self.upto };
        let (mut from, mut candidates, mut bytes) = (self.first_after_since(end)?, Candidates::default(), 0);
        let is_between = |(ts, _): &(Hlc, &Change)| self.since < *ts && *ts <= upto;
        while from <= end {
            let entries = self.watches.oplog.read(self.tablet.id, from, WATCH_READ_BYTES).ok()?;
            let last = entries.last()?;
            let is_last = last.closed().covers(upto.max(self.watches.node.replayed_until(&self.tablet)));
            from = if is_last { end.next() } else { last.seq().next() };
            for (_, change) in entries.iter().flat_map(Entry::versions).filter(is_between) {
                bytes += change.bytes();
                if let Change::Put { key, .. } = change
                    && self.range.contains(key)
                {
                    candidates.add(key);
                } else if let Some(event) = Event::of(change, &self.range) {
                    candidates.add(event.key()?);
                }
            }
            if bytes > DIFFERENCE_LOG_BYTES {
                return None;
            }
        }
        candidates.sort();
        Some(candidates)
    }

    /// An exponential search from the end, because callers are usually a few entries behind.
    fn first_after_since(&self, end: Seq) -> Option<Seq> {
        let (oplog, id) = (&self.watches.oplog, self.tablet.id);
        let (first, _) = oplog.bounds(id)?;
        let (mut low, mut high, mut stride) = (first.0, end.0 + 1, 1);
        while low < high {
            let probe = high - stride.min((high - low).div_ceil(2));
            if oplog.read(id, Seq(probe), 1).ok()?.first()?.ts <= self.since {
                low = probe + 1;
            } else {
                (high, stride) = (probe, 2 * stride);
            }
        }
        // Otherwise the log was purged meanwhile.
        (low > first.0 || first == self.tablet.base.pos.seq.next()).then_some(Seq(low))
    }

    fn stored_keys(&self, rows: Rows<'_>) -> Result<Candidates, ApiError> {
        let limits = ChangesLimits {
            bytes_max: DIFFERENCE_BYTES / 2,
            changes_max: DIFFERENCE_KEYS,
            work_max: DIFFERENCE_WORK,
        };
        let page = rows.changes(self.range.clone(), self.since, None, &limits)?;
        let keys: BTreeSet<_> = page.changes.iter().filter_map(|(_, event)| event.key()).cloned().collect();
        let next = page.next.map(|(key, _)| if keys.contains(&key) { successor(&key) } else { key });
        Ok(Candidates { keys: keys.into_iter().collect(), next })
    }

    fn compare_rows(
        &self,
        rows: Rows<'_>,
        candidates: &mut Candidates,
    ) -> Result<ReadChangesResponse, ApiError> {
        if candidates.keys.is_empty() {
            return self.compare(candidates, |_, _| Ok(None));
        }
        Ok(rows.in_key_order(&self.range, |version_at| {
            Ok(self.compare(candidates, |key, at| {
                self.shown(rows.as_of(at).live(key, version_at(key, at)?)?, at)
            })?)
        })?)
    }

    /// Takes the candidates of one page.
    fn compare(
        &self,
        Candidates { keys, next }: &mut Candidates,
        mut row_at: impl FnMut(&Bytes, Hlc) -> Result<Option<v1::Row>, ApiError>,
    ) -> Result<ReadChangesResponse, ApiError> {
        let (mut changes, mut bytes) = (Vec::with_capacity(keys.len().min(DIFFERENCE_KEYS)), 0);
        while let Some(key) =
            keys.pop_front_if(|_| bytes < DIFFERENCE_BYTES && changes.len() < DIFFERENCE_KEYS)
        {
            if self.table.definitions.hides(&key) {
                continue;
            }
            let new = row_at(&key, self.upto)?;
            let change =
                ChangedRow { new, old: if self.with_old { row_at(&key, self.since)? } else { None }, key };
            bytes += change.encoded_len();
            changes.push(change);
        }
        let next = keys.front().or(next.as_ref()).cloned().unwrap_or_default();
        Ok(ReadChangesResponse { changes, next, ..Default::default() })
    }

    fn all_rows(&self, rows: Rows<'_>) -> Result<ReadChangesResponse, ApiError> {
        let limits =
            PageLimits { rows_max: DIFFERENCE_KEYS, bytes_max: DIFFERENCE_BYTES, work_max: DIFFERENCE_WORK };
        let page = rows.page(self.range.clone(), ScanOptions::ROWS, &limits)?;
        let mut changes = Vec::with_capacity(page.rows.len());
        for row in page.rows {
            let version = row.body.map(|body| Version { ts: row.ts, body, expires_ms: row.expires_ms });
            changes.push(ChangedRow { old: None, new: self.shown(version, self.upto)?, key: row.key });
        }
        Ok(ReadChangesResponse { changes, next: page.next.unwrap_or_default(), ..Default::default() })
    }

    /// A live row without its key. It keeps the timestamp of its stored version, by which a feed orders changes.
    fn shown(&self, row: Option<Version>, at: Hlc) -> Result<Option<v1::Row>, ApiError> {
        let ts = row.as_ref().map_or(Hlc::MIN, |row| row.ts);
        Ok(shown(&self.table, row, at)?.map(|row| version_to_wire(Bytes::new(), Version { ts, ..row })))
    }
}
