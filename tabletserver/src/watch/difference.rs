//! The rows of a range that differ between two timestamps.
//!
//! The log only names the keys. Their rows are read from the store at both timestamps, so a reverted write does no harm.
//! If the log is purged, long or has a range tombstone, a walk through the stored versions names the keys.

use super::begin::{Planning, Watches, too_old};
use super::limits::{DIFFERENCE_BYTES, DIFFERENCE_KEYS, DIFFERENCE_LOG_BYTES, DIFFERENCE_WORK};
use super::past::place_after;
use crate::limits::WATCH_READ_BYTES;
use crate::request::{body_to_wire, from_file, shown_event, store_error};
use crate::routes::TableInfo;
use crate::store::changes::{ChangesLimits, ChangesSpec, changes_page};
use crate::store::scan::{Order, PageLimits, Projection, ScanSpec, scan_page};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::key::successor;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Event, Place, Start, Token, events_of};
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
    let table = node.table_of_rows(&request.table)?;
    if table.id.0 != request.table_id {
        let hint = format!("table {:?} was dropped and created again: look it up", request.table);
        return Err(ApiError::new(Reason::TableNotFound, hint));
    }
    let tablet = node.locate(&table, asked.start())?;
    node.keys.check(&table)?;
    let range = asked.intersect(&tablet.range).ok_or_else(|| node.elsewhere(&table, asked.start()))?;
    let planning = Planning { watches, table: &table, tablet: &tablet, began: Instant::now() };
    let end = if upto == Hlc::MIN {
        node.reach(&tablet, Hlc(request.read_ts)).await?;
        tablet.applied_end()
    } else {
        planning.closed(upto).await?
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
    let mut page = from_file(move || read.page(has_log.then_some(end.pos.seq))).await??;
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

/// Keys that may have changed, and the key at which to look further.
type Candidates = (BTreeSet<Bytes>, Option<Bytes>);

impl Read {
    /// `log_end` is the last entry that counts, if the log reaches back far enough.
    fn page(&self, log_end: Option<Seq>) -> Result<ReadChangesResponse, ApiError> {
        if self.since == self.upto && self.upto > Hlc::MIN {
            return Ok(ReadChangesResponse::default());
        }
        let (node, logged) = (&self.watches.node, log_end.and_then(|end| self.logged_keys(end)));
        if self.upto == Hlc::MIN {
            return self.compare(logged.ok_or_else(|| too_old(&self.table, self.since))?);
        }
        let skips_log = logged.is_none();
        let oldest =
            if self.since > Hlc::MIN && (self.with_old || skips_log) { self.since } else { self.upto };
        let _pin = node.pins.pin(oldest);
        let page = match logged {
            _ if oldest < node.oldest_held(&self.table) => return Err(too_old(&self.table, oldest)),
            _ if self.since == Hlc::MIN => self.all_rows()?,
            Some(keys) => self.compare(keys)?,
            None => self.compare(self.stored_keys()?)?,
        };
        node.check_floor(&self.table, oldest).map_err(|_| too_old(&self.table, oldest))?;
        Ok(ReadChangesResponse { skips_log, ..page })
    }

    fn logged_keys(&self, end: Seq) -> Option<Candidates> {
        let upto = if self.upto == Hlc::MIN { Hlc::MAX } else { self.upto };
        let (mut from, mut keys, mut next, mut bytes) =
            (self.first_after_since(end)?, BTreeSet::new(), None, 0);
        while from <= end {
            let entries = self.watches.oplog.read(self.tablet.id, from, WATCH_READ_BYTES).ok()?;
            let last = entries.last()?;
            from = if last.ts > upto { end.next() } else { last.seq().next() };
            for entry in entries.iter().take_while(|entry| entry.ts <= upto) {
                bytes += entry.changes().iter().map(Change::bytes).sum::<usize>();
                for event in events_of(entry, &self.range) {
                    keys.insert(Bytes::copy_from_slice(event.key()?));
                    if keys.len() > DIFFERENCE_KEYS {
                        next = keys.pop_last().into_iter().chain(next).min();
                    }
                }
            }
            if bytes > DIFFERENCE_LOG_BYTES {
                return None;
            }
        }
        Some((keys, next))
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

    fn stored_keys(&self) -> Result<Candidates, ApiError> {
        let spec = ChangesSpec {
            table: self.table.id,
            range: self.range.clone(),
            since: self.since,
            upto: self.upto,
        };
        let limits = ChangesLimits {
            bytes_max: DIFFERENCE_BYTES / 2,
            changes_max: DIFFERENCE_KEYS,
            work_max: DIFFERENCE_WORK,
        };
        let page = changes_page(
            &*self.watches.node.reader.store,
            &self.tablet.tombstones.load(),
            &spec,
            None,
            &limits,
        )
        .map_err(store_error)?;
        let keys: BTreeSet<_> = page.changes.iter().filter_map(|(_, event)| event.key()).cloned().collect();
        let next = page.next.map(|(key, _)| if keys.contains(&key) { successor(&key) } else { key });
        Ok((keys, next))
    }

    fn compare(&self, (keys, mut next): Candidates) -> Result<ReadChangesResponse, ApiError> {
        let (mut changes, mut bytes) = (Vec::with_capacity(keys.len()), 0);
        for key in keys.into_iter().filter(|key| !self.table.definitions.hides(key)) {
            if bytes >= DIFFERENCE_BYTES {
                next = Some(key);
                break;
            }
            let old = if self.with_old { self.row_at(&key, self.since)? } else { None };
            let change = ChangedRow { old, new: self.row_at(&key, self.upto)?, key };
            bytes += change.encoded_len();
            changes.push(change);
        }
        Ok(ReadChangesResponse { changes, next: next.unwrap_or_default(), ..Default::default() })
    }

    fn all_rows(&self) -> Result<ReadChangesResponse, ApiError> {
        let spec = ScanSpec {
            table: self.table.id,
            range: self.range.clone(),
            at: self.upto,
            order: Order::Forward,
            projection: Projection::Rows,
            skips_hidden: self.table.definitions.hides_rows(),
        };
        let limits =
            PageLimits { rows_max: DIFFERENCE_KEYS, bytes_max: DIFFERENCE_BYTES, work_max: DIFFERENCE_WORK };
        let page =
            scan_page(&*self.watches.node.reader.store, &self.tablet.tombstones.load(), &spec, &limits)
                .map_err(store_error)?;
        let mut changes = Vec::with_capacity(page.rows.len());
        for row in page.rows {
            let version = row.body.map(|body| Version { ts: row.ts, body, expires_ms: row.expires_ms });
            changes.push(ChangedRow {
                old: None,
                new: self.shown(&row.key, version, self.upto)?,
                key: row.key,
            });
        }
        Ok(ReadChangesResponse { changes, next: page.next.unwrap_or_default(), ..Default::default() })
    }

    fn row_at(&self, key: &Bytes, at: Hlc) -> Result<Option<v1::Row>, ApiError> {
        if self.upto == Hlc::MIN {
            return Ok(None);
        }
        let reader = &self.watches.node.reader;
        // The row cache usually has the new version.
        let cached = (at == self.upto).then(|| reader.newest_in_memory(&self.tablet, key).ok()?).flatten();
        let version = match cached.filter(|newest| newest.ts <= at) {
            // The first way reuses an iterator.
            None => reader
                .at_in_memory(&self.tablet, key, at)
                .or_else(|_| reader.at(&self.tablet, key, at))
                .map_err(store_error)?,
            cached => cached,
        };
        self.shown(key, version, at)
    }

    /// A version as readers see it.
    fn shown(&self, key: &Bytes, version: Option<Version>, at: Hlc) -> Result<Option<v1::Row>, ApiError> {
        let Some(Version { ts, body, expires_ms }) = version.filter(|version| version.is_live(at)) else {
            return Ok(None);
        };
        let stored = Event::Set {
            key: key.clone(),
            body: self.watches.node.keys.open(self.table.id, key, body)?,
            expires_ms,
        };
        let Event::Set { body, expires_ms, .. } = shown_event(&self.table, stored, at)? else {
            return Ok(None);
        };
        let (value, counter) = body_to_wire(body);
        Ok(Some(v1::Row {
            value,
            counter,
            ts: ts.0,
            expires_ms: expires_ms.unwrap_or(0),
            ..Default::default()
        }))
    }
}
