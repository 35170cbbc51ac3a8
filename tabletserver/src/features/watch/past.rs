//! Rows and versions that a watch shows before the log: rows as of a time, versions between two times.

use super::begin::{Watches, for_watch};
use super::feed::{Feed, Frontier};
use crate::features::edits::group_events;
use crate::host::backlog::Backlog;
use crate::limits;
use crate::request::read::{Files, Rows, SCAN_PAGE, ScanOptions, TabletRead, from_file, shown_event};
use crate::storage::store::changes::ChangesLimits;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::InOrder;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::key::is_entry;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Event, LostWhy, Piece, Place};
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Something of the past that is shown.
#[derive(Clone, Debug)]
pub(super) enum Past {
    /// What was seen means nothing any more.
    Break {
        /// Of these keys.
        range: KeyRange,
        /// Why.
        why: LostWhy,
    },
    /// The rows as of a time.
    Rows {
        /// Of these keys.
        range: KeyRange,
        /// The time.
        at: Hlc,
    },
    /// The versions between two times, of each row in their order.
    Versions {
        /// Of these keys.
        range: KeyRange,
        /// Above this time ...
        since: Hlc,
        /// ... and up to what this entry closes.
        upto: Frontier,
    },
}

/// Some of it.
#[derive(Default)]
pub(super) struct Page {
    /// What happened and when.
    pub(super) events: Vec<(Hlc, Event)>,
    /// How far the watch is when all of it was shown.
    pub(super) places: Vec<Piece>,
    /// Where to continue; none when that was all.
    pub(super) next: Option<(Bytes, Hlc)>,
}

/// Reads rows, versions and entries of one tablet.
#[derive(Clone)]
pub(super) struct Pages {
    pub(super) watches: Arc<Watches>,
    pub(super) table: Arc<TableInfo>,
    pub(super) tablet: Arc<TabletHandle>,
    pub(super) shows_hidden: bool,
}

impl Pages {
    /// The next page of `past`, which was read up to `begun`.
    ///
    /// # Errors
    /// `WATCH_TOO_OLD` when some of it may be gone; when the store cannot be read, or a value does not open.
    pub(super) async fn read(
        &self,
        past: &Past,
        read: &Arc<TabletRead>,
        begun: Option<(Bytes, Hlc)>,
        order: &mut InOrder,
    ) -> Result<Page, ApiError> {
        let permit = self.watches.pages.acquire().await;
        permit.as_ref().expect("the semaphore is never closed");
        let oldest = match past {
            Past::Break { .. } => return Ok(Page::default()),
            Past::Rows { at, .. } => *at,
            Past::Versions { since, .. } => *since,
        };
        let refusal = |error| for_watch(error, &self.table, oldest);
        let (backlog, reading, work) =
            (self.watches.node.extensions.get::<Backlog>(), Arc::clone(read), past.clone());
        let page = backlog.read(move || {
            reading.run(Files::Read, |rows| match &work {
                Past::Break { .. } => Ok(Page::default()),
                Past::Rows { range, .. } => read_rows(rows.without_large(), range, begun),
                Past::Versions { range, since, upto } => {
                    read_versions(rows.without_large(), range, *since, *upto, begun)
                }
            })
        });
        let mut page = page.await?.map_err(refusal)?.value;
        self.keep_groups_whole(past, &mut page, order);
        let snapshot = if let Past::Rows { at, .. } = past { Some(*at) } else { None };
        page.events = self.shown(page.events, snapshot).await?;
        // The check comes again, because a dialect reads further rows to make its events.
        read.finish().map(|_| page).map_err(refusal)
    }

    /// For a table with a dialect, sorts the versions of each row group by time, and lets places end between groups.
    fn keep_groups_whole(&self, past: &Past, page: &mut Page, order: &mut InOrder) {
        let Some(groups) = self.table.definitions.groups().filter(|_| self.has_dialect()) else { return };
        let (range, place) = match past {
            Past::Break { .. } => return,
            Past::Rows { range, at } => (range, Place::Time(*at)),
            Past::Versions { range, upto, .. } => {
                let (events, tombstones) =
                    (std::mem::take(&mut page.events), self.tablet.overlay.tombstones.load());
                (page.events, page.next) = order.take((groups, &tombstones), events, page.next.take());
                (range, place_at(&self.tablet, *upto))
            }
        };
        let end = page.next.as_ref().map(|(key, _)| key.slice(..groups.group_of(key).len()));
        let done = KeyRange::new(range.start().clone(), end.or(range.end().cloned()));
        page.places = done.into_iter().map(|range| Piece { range, place }).collect();
        page.places.extend(order.given().map(|(range, ts)| Piece { range, place: Place::Time(ts) }));
    }

    pub(super) fn feed_after(&self, seen: Seq) -> Feed {
        Feed::after(Arc::clone(&self.watches.oplog), Arc::clone(&self.tablet), seen)
    }

    /// Whether the tablet is still served here. What was shown stands either way.
    pub(super) fn check_serving(&self, key: &[u8]) -> Result<(), ApiError> {
        let node = &self.watches.node;
        if node.stopping.load(Ordering::Relaxed) {
            let hint = "this server is stopping: continue with the token at another server";
            return Err(ApiError::new(Reason::Draining, hint));
        }
        node.check_name(&self.table)?;
        let (tablet, directory) = (&self.tablet, node.directory.load());
        let is_here = directory.tablet(tablet.id).is_some_and(|known| Arc::ptr_eq(known, tablet));
        if is_here && tablet.serving().is_some() {
            return Ok(());
        }
        Err(node.elsewhere(&self.table, key))
    }

    fn hides(&self, event: &Event) -> bool {
        event.key().is_some_and(|key| {
            if self.shows_hidden { is_entry(key) } else { self.table.definitions.hides(key) }
        })
    }

    pub(super) fn has_dialect(&self) -> bool {
        self.table.definitions.dialect().is_some()
    }

    /// Events as their consumer gets them. They are rows of a snapshot, or else changes.
    ///
    /// # Errors
    /// When a value is sealed and cannot be opened, or a row is damaged.
    pub(super) async fn shown(
        &self,
        events: Vec<(Hlc, Event)>,
        snapshot: Option<Hlc>,
    ) -> Result<Vec<(Hlc, Event)>, ApiError> {
        let node = &self.watches.node;
        node.check_name(&self.table)?;
        let open = |(ts, event)| {
            let event = node.keys.open_event(self.tablet.table, event)?;
            Ok((ts, shown_event(&self.table, event, node.clock.now())?))
        };
        let events = events
            .into_iter()
            .filter(|(_, event)| !self.hides(event))
            .map(open)
            .collect::<Result<Vec<_>, ApiError>>()?;
        if events.is_empty() || !self.has_dialect() {
            return Ok(events);
        }
        let (node, table, tablet) = (Arc::clone(node), Arc::clone(&self.table), Arc::clone(&self.tablet));
        from_file(move || group_events(&node, (&table, &tablet), &events, snapshot)).await?
    }
}

fn read_rows(rows: Rows<'_>, range: &KeyRange, begun: Option<(Bytes, Hlc)>) -> Result<Page, ApiError> {
    let (at, from) = (rows.at, begun.map_or_else(|| range.start().clone(), |(key, _)| key));
    let Ok(rest) = KeyRange::new(from.clone(), range.end().cloned()) else { return Ok(Page::default()) };
    // `Pages::shown` hides and decrypts rows, as it does those from the log.
    let page = rows.stored_page(rest, ScanOptions { shows_hidden: true, ..ScanOptions::ROWS }, &SCAN_PAGE)?;
    let set = |row: crate::storage::store::scan::Row| {
        row.body.map(|body| (row.ts, Event::Set { key: row.key, body, expires_ms: None }))
    };
    let done = KeyRange::new(from, page.next.clone().or(range.end().cloned()));
    let places = done.ok().map(|range| Piece { range, place: Place::Time(at) });
    Ok(Page {
        events: page.rows.into_iter().filter_map(set).collect(),
        places: places.into_iter().collect(),
        next: page.next.map(|key| (key, at)),
    })
}

/// How far a watch is when it has shown the versions that an entry closes.
pub(super) fn place_at(tablet: &TabletHandle, upto: Frontier) -> Place {
    if upto.lags() { Place::Time(upto.closed.ts()) } else { place_after(tablet, upto.end) }
}

/// How far a watch is when it has shown the versions up to an entry.
pub(super) fn place_after(tablet: &TabletHandle, upto: LogEnd) -> Place {
    if tablet.is_sealed() {
        // The end may be the beginning of an epoch behind the seal, which no child knows.
        Place::Time(upto.ts)
    } else {
        Place::Entry { lineage: tablet.ancestry.lineage, pos: upto.pos, ts: upto.ts }
    }
}

fn read_versions(
    rows: Rows<'_>,
    range: &KeyRange,
    since: Hlc,
    upto: Frontier,
    begun: Option<(Bytes, Hlc)>,
) -> Result<Page, ApiError> {
    let limits = ChangesLimits {
        bytes_max: limits::SCAN_PAGE_BYTES,
        changes_max: limits::SCAN_PAGE_ROWS,
        work_max: limits::SCAN_PAGE_WORK,
    };
    let page = rows.changes(range.clone(), since, begun.as_ref(), &limits)?;
    let from = begun.map_or_else(|| range.start().clone(), |(key, _)| key);
    let done = place_at(rows.tablet, upto);
    let mut places = Vec::new();
    match &page.next {
        None => {
            places.extend(
                KeyRange::new(from, range.end().cloned()).ok().map(|range| Piece { range, place: done }),
            );
        }
        Some((key, ts)) => {
            let below = KeyRange::new(from, Some(key.clone())).ok();
            places.extend(below.map(|range| Piece { range, place: done }));
            let row = KeyRange::new(key.clone(), Some(successor(key))).ok();
            places.extend(row.map(|range| Piece { range, place: Place::Time(*ts) }));
        }
    }
    Ok(Page { events: page.changes, places, next: page.next })
}
