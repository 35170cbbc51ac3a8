//! The versions of one tablet in a round: from its log if that reaches back far enough, otherwise from the store (y3).

use super::limits::{ROUND_LOG_BYTES_MAX, ROUND_LOG_READ_BYTES, VERSION_BYTES};
use super::work::Stop;
use crate::request::{Node, store_error};
use crate::storage::oplog::Oplog;
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::live::change_of;
use crate::storage::store::pins::PinKind;
use crate::storage::store::{StoreError, split_stored};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::backup::round::{Stamped, log_reaches, logged_versions, store_reaches};
use ebla_kernel::entry::Entry;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::op::Change;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::within;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

/// Keys whose versions up to the end of the round are final.
pub(super) struct Wanted {
    pub tablet: Arc<TabletHandle>,
    pub range: KeyRange,
    /// The entries up to here have them all, and are safe.
    pub applied: Seq,
    /// Whether the older versions are wanted too.
    pub is_full: bool,
}

/// The round (`since`, `ts`] on this server.
pub(super) struct Window<'a> {
    pub node: &'a Node,
    pub oplog: &'a Oplog,
    pub replicas: &'a ReplicaRecords,
    pub since: Hlc,
    pub ts: Hlc,
}

/// Takes a version. None tells that work goes on.
type Sink<'a> = dyn FnMut(Option<Stamped>) -> Result<(), Stop> + 'a;

/// Why a walk has ended early.
enum Failed {
    Sink(Stop),
    Store(StoreError),
}

impl From<StoreError> for Failed {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl Window<'_> {
    /// Gives all wanted versions to `sink`. The inner error says that it got only some. Those do no harm.
    pub(super) fn export(&self, wanted: &Wanted, sink: &mut Sink<'_>) -> Result<Result<(), ApiError>, Stop> {
        if let Some(entries) =
            Some(wanted).filter(|wanted| !wanted.is_full).and_then(|wanted| self.entries(wanted))
        {
            for (ts, change) in logged_versions(&entries, self.since, self.ts) {
                sink(cut(change, &wanted.range).map(|change| (ts, change)))?;
            }
            return Ok(Ok(()));
        }
        let _pin = self.node.pins.pin(wanted.tablet.table, PinKind::Firm, self.since);
        if let Err(error) = self.check_kept(wanted) {
            return Ok(Err(error));
        }
        match self.walk(wanted, sink) {
            Ok(()) => Ok(self.node.check_replica(&wanted.tablet).and_then(|()| self.check_kept(wanted))),
            Err(Failed::Store(error)) => Ok(Err(store_error(error))),
            Err(Failed::Sink(stop)) => Err(stop),
        }
    }

    /// The entries above `since`; none if the log lacks some, or if they are too many.
    fn entries(&self, Wanted { tablet, applied, .. }: &Wanted) -> Option<Vec<Entry>> {
        let (mut next, mut entries, mut bytes) = (self.first_above_since(tablet, *applied)?, Vec::new(), 0);
        while next <= *applied {
            let read = self.oplog.read(tablet.id, next, ROUND_LOG_READ_BYTES).ok()?;
            next = read.last()?.seq().next();
            bytes += read
                .iter()
                .flat_map(Entry::changes)
                .map(|change| VERSION_BYTES + change.bytes())
                .sum::<usize>();
            if bytes > ROUND_LOG_BYTES_MAX {
                return None;
            }
            entries.extend(read.into_iter().filter(|entry| entry.seq() <= *applied));
        }
        // A cut may have replaced entries meanwhile.
        (tablet.applied_seq() >= *applied).then_some(entries)
    }

    /// No version lies above its entry. So those of the round begin here.
    fn first_above_since(&self, tablet: &TabletHandle, end: Seq) -> Option<Seq> {
        let (first, _) = self.oplog.bounds(tablet.id)?;
        let (mut low, mut high, mut stride) = (first.0, end.0 + 1, 1);
        while low < high {
            let probe = high - stride.min((high - low).div_ceil(2));
            if self.oplog.read(tablet.id, Seq(probe), 1).ok()?.first()?.ts <= self.since {
                low = probe + 1;
            } else {
                (high, stride) = (probe, 2 * stride);
            }
        }
        // Otherwise the round began in a part that is purged, in a parent, or before the copy was built.
        let precedes = |end| log_reaches(first, end, self.since);
        (low > first.0 || precedes(tablet.base) || precedes(self.replicas.flushed_end(tablet.id)))
            .then_some(Seq(low))
    }

    fn check_kept(&self, Wanted { tablet, is_full, .. }: &Wanted) -> Result<(), ApiError> {
        let (node, id) = (self.node, tablet.table);
        let complete_from =
            node.routes.now().table_of(id).map_or(Hlc::MIN, |table| node.complete_from(table));
        let floor = node.floors.floor(id).max(node.pins.inherited.floor(id)).max(complete_from);
        if store_reaches(floor, (!is_full).then_some(self.since), self.ts) {
            return Ok(());
        }
        Err(ApiError::new(
            Reason::TimestampOutOfRange,
            format!("tablet {} lacks old versions: it is exported in full", tablet.id.0),
        ))
    }

    fn walk(
        &self,
        Wanted { tablet, range, is_full, .. }: &Wanted,
        sink: &mut Sink<'_>,
    ) -> Result<(), Failed> {
        let (store, since) = (&*self.node.reader.store, if *is_full { Hlc::MIN } else { self.since });
        let has = |ts: Hlc| since < ts && ts <= self.ts;
        // Before the rows: garbage collection removes a range tombstone after what it hid.
        let tombstones = store.load_range_tombstones(tablet.table, range)?;
        for tombstone in within(tombstones.into_iter().filter(|tombstone| has(tombstone.ts)), range) {
            let (from, to) = (tombstone.range.start().clone(), tombstone.range.end().cloned());
            sink(Some((tombstone.ts, Change::RangeTombstone { from, to }))).map_err(Failed::Sink)?;
        }
        let mut cursor = store.cold_cursor(tablet.table, range)?;
        cursor.seek_first();
        while let Some(stored_key) = cursor.stored_key()? {
            let (_, ts) = split_stored(stored_key)?;
            let version =
                if has(ts) { Some((ts, change_of(stored_key, cursor.checked_value()?)?)) } else { None };
            sink(version).map_err(Failed::Sink)?;
            cursor.step();
        }
        Ok(())
    }
}

/// The part of a change that lies in `range`.
pub(super) fn cut(change: &Change, range: &KeyRange) -> Option<Change> {
    match change {
        Change::Put { key, .. } => range.contains(key).then(|| change.clone()),
        Change::RangeTombstone { from, to } => {
            let part = KeyRange::new(from.clone(), to.clone()).ok()?.intersect(range)?;
            Some(Change::RangeTombstone { from: part.start().clone(), to: part.end().cloned() })
        }
    }
}
