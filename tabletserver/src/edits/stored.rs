//! The store as edits read it: live rows with their values in the clear.

use super::limits::{AT_ONCE_ROWS_MAX, CHUNK_BYTES_MAX, CHUNK_WORK_MAX};
use super::messages::count_subscribers;
use super::preload::Preloaded;
use super::queue::Class;
use super::usage::usage_of;
use crate::heat::Counts;
use crate::request::{Node, body_to_wire, store_error};
use crate::routes::TableInfo;
use crate::store::Unread;
use crate::store::scan::{self, PageLimits, Projection, ScanSpec};
use crate::store::short_scan::{Files, ShortScan};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::{Chunk, Fault, Order, Scope, Stop, Stored, Tally, Usage, sees_newest};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{Body, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::error::{ApiError, Reason};

/// The rows of a tablet at one timestamp. Every version up to it is in the store, or above it in an editor.
pub(super) struct TabletRows<'a> {
    node: &'a Node,
    tablet: &'a TabletHandle,
    at: Hlc,
    files: Files,
    preloaded: Preloaded<'a>,
    /// Its scans use and fill the range cache.
    is_cached: bool,
    is_warming: bool,
    is_full: bool,
    rows_read: usize,
    bytes_read: usize,
    pub tally: Tally,
    pub caller: u64,
}

impl<'a> TabletRows<'a> {
    pub(super) fn new(node: &'a Node, tablet: &'a TabletHandle, at: Hlc, files: Files) -> Self {
        Self {
            node,
            tablet,
            at,
            files,
            preloaded: Preloaded::default(),
            is_cached: true,
            is_warming: false,
            is_full: false,
            rows_read: 0,
            bytes_read: 0,
            tally: Tally::default(),
            caller: 0,
        }
    }

    /// For a walk through the whole tablet, which would drive what clients read out of the range cache.
    pub(super) fn for_walk(node: &'a Node, tablet: &'a TabletHandle, at: Hlc) -> Self {
        Self { is_cached: false, ..Self::new(node, tablet, at, Files::Read) }
    }

    pub(super) fn for_warming(self) -> Self {
        Self { is_warming: true, ..self }
    }

    /// For a call of this class. It takes preloaded rows first.
    pub(super) fn with(self, preloaded: Preloaded<'a>, class: Class) -> Self {
        Self { preloaded, is_full: class.frees_space, ..self }
    }

    /// Counts what was read for reports of busy tablets and keys.
    pub(super) fn note_read(&self, key: &[u8]) {
        self.node.heat.note(self.tablet, key, Counts::read(key.len() + self.bytes_read));
    }

    /// After a read at the tablet's applied timestamp: whether garbage collection has removed none of its versions.
    /// Below the floor, that removes only what a later write has replaced.
    pub(super) fn was_whole(&self) -> bool {
        self.tablet.applied_ts() == self.at || self.node.floors.can_read(self.tablet.table, self.at)
    }

    fn spend(&mut self, rows: usize) -> Result<(), Stop> {
        self.rows_read += rows;
        if self.files == Files::NotRead && self.rows_read > AT_ONCE_ROWS_MAX {
            Err(Stop::WouldWait)
        } else {
            Ok(())
        }
    }

    fn version(&mut self, key: &[u8]) -> Result<Option<Version>, Unread<crate::store::StoreError>> {
        let Self { node: Node { reader, .. }, tablet, at, .. } = *self;
        let may_wait = self.may_wait();
        if ebla_kernel::key::is_large(key) {
            return if may_wait { Ok(reader.at(tablet, key, at)?) } else { Err(Unread::InFile) };
        }
        // The row cache has only newest versions.
        let newest = match self.preloaded.take(key) {
            Some(newest) => newest,
            None if may_wait => reader.newest(tablet, key)?,
            None => reader.newest_in_memory(tablet, key)?,
        };
        match newest {
            Some(version) if sees_newest(at, version.ts) => Ok(Some(version)),
            // Only a later range tombstone can hide a version that this read sees.
            None if !tablet.overlay.tombstones.load().hides(key, at, Hlc::MAX) => Ok(None),
            Some(_) | None if may_wait => Ok(reader.at(tablet, key, at)?),
            Some(_) | None => reader.at_in_memory(tablet, key, at),
        }
    }

    fn read(&mut self, key: &[u8]) -> Result<Option<Version>, Stop> {
        self.spend(1)?;
        self.version(key).map_err(|unread| match unread {
            Unread::InFile => Stop::WouldWait,
            Unread::Failed(error) => failed(store_error(error)),
        })
    }

    fn open(&mut self, key: &[u8], body: Body) -> Result<Bytes, Stop> {
        let (value, _) = body_to_wire(self.node.keys.open(self.tablet.table, key, body).map_err(failed)?);
        self.bytes_read += value.len();
        Ok(value)
    }
}

impl Stored for TabletRows<'_> {
    fn may_wait(&self) -> bool {
        self.files == Files::Read
    }

    fn caller(&self) -> u64 {
        self.caller
    }

    fn subscribers(&self, name: &[u8]) -> Result<u64, Stop> {
        if !self.may_wait() || self.is_warming {
            return Err(Stop::WouldWait);
        }
        let hint = "the subscribers could not be counted, and nothing was written: try again";
        count_subscribers(self.node, self.tablet.table, name)
            .ok_or_else(|| Stop::Failed(Fault::Unavailable, hint.to_owned()))
    }

    fn is_warming(&self) -> bool {
        self.is_warming
    }

    fn is_full(&self) -> bool {
        self.is_full
    }

    fn tally(&mut self) -> Option<&mut Tally> {
        Some(&mut self.tally)
    }

    fn usage(&self) -> Usage {
        usage_of(self.node, self.tablet.table)
    }

    fn fill_percent(&self, more_bytes: u64) -> Option<u64> {
        self.node.memory.tables().get(self.tablet.table)?.fill_percent(more_bytes)
    }

    fn changed_at(&mut self, key: &[u8]) -> Result<Hlc, Stop> {
        let written = self.read(key)?.map(|version| version.ts);
        let covered = || self.tablet.overlay.tombstones.load().newest_covering(key, self.at);
        Ok(written.or_else(covered).unwrap_or(Hlc::MIN))
    }

    fn garbage_floor(&self) -> Hlc {
        self.node.floors.floor(self.tablet.table)
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.get_dated(key)?.map(|(value, _)| value))
    }

    fn get_dated(&mut self, key: &[u8]) -> Result<Option<(Bytes, Hlc)>, Stop> {
        let live = self.read(key)?.filter(|version| version.is_live(self.at));
        live.map(|version| Ok((self.open(key, version.body)?, version.ts))).transpose()
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        self.spend(rows_max)?;
        let order = match order {
            Order::Forward => scan::Order::Forward,
            Order::Reverse => scan::Order::Reverse,
        };
        let (table, tombstones) = (self.tablet.table, self.tablet.overlay.tombstones.load());
        let spec = ScanSpec {
            table,
            range: range.clone(),
            at: self.at,
            order,
            projection: Projection::Rows,
            skips_hidden: false,
        };
        let store = self.node.reader.small_rows();
        let limits = PageLimits { rows_max, bytes_max: CHUNK_BYTES_MAX, work_max: CHUNK_WORK_MAX };
        let page = if self.is_cached {
            ShortScan { store, tombstones: &tombstones, spec: &spec, files: self.files }.page(&limits)
        } else {
            scan::scan_page(store, &tombstones, &spec, &limits)
        };
        let page =
            page.map_err(|error| if self.may_wait() { failed(store_error(error)) } else { Stop::WouldWait })?;
        self.rows_read += page.work.saturating_sub(rows_max);
        let timestamps = page.rows.iter().map(|row| row.ts).collect();
        let mut rows = Vec::with_capacity(page.rows.len());
        for scan::Row { key, body, .. } in page.rows {
            let value = body.map(|body| self.open(&key, body)).transpose()?;
            rows.push((key, value.unwrap_or_default()));
        }
        Ok(Chunk {
            rows,
            timestamps,
            rest: page.next.and_then(|next| spec.resume(&next)).map(|rest| rest.range),
        })
    }
}

/// Where and when edits of a tablet run.
pub(super) fn scope<'a>(table: &'a TableInfo, tablet: &'a TabletHandle, now_ms: u64) -> Scope<'a> {
    Scope {
        tablet: &tablet.range,
        tablet_bytes: tablet.size.get().1,
        range_tombstones: tablet.overlay.tombstones.load().len(),
        // The metadata accepts no dialect without groups.
        groups: table.definitions.groups().unwrap_or(RowGroups::by_slashes(0)),
        now_ms,
        is_outdated: false,
    }
}

fn failed(error: ApiError) -> Stop {
    Stop::Failed(
        if error.reason == Reason::Corrupt { Fault::Corrupt } else { Fault::Unavailable },
        error.message,
    )
}
