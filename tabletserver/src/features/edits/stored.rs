//! The store as edits read it: live rows with their values in the clear.

use super::limits::{AT_ONCE_ROWS_MAX, CHUNK_BYTES_MAX, CHUNK_WORK_MAX};
use super::messages::count_subscribers;
use super::preload::{Preloaded, Preloader};
use super::queue::Class;
use super::usage::usage_of;
use crate::request::Node;
use crate::request::read::{CacheUse, Files, ReadResult, Rows, ScanOptions, body_to_wire};
use crate::storage::store::Unread;
use crate::storage::store::scan::{self, PageLimits};
use crate::tablet::heat::Counts;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::{Chunk, Fault, Order, Scope, Stop, Stored, Tally, Usage};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Version;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::error::{ApiError, Reason};

/// The rows of a tablet at one timestamp. Every version up to it is in the store, or above it in an editor.
pub(super) struct TabletRows<'a> {
    node: &'a Node,
    rows: Rows<'a>,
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
    /// For an editor, or for a reader that checks itself that it has missed nothing.
    pub(super) fn new(node: &'a Node, tablet: &'a TabletHandle, at: Hlc, files: Files) -> Self {
        Self::of(node, node.reader.unchecked(tablet, at, files))
    }

    pub(super) fn of(node: &'a Node, rows: Rows<'a>) -> Self {
        Self {
            node,
            rows: rows.without_large(),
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

    /// For a call of this class, whose edits have these keys.
    pub(super) fn with(
        self,
        preloader: &Preloader,
        keys: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
        class: Class,
    ) -> Self {
        Self { preloaded: preloader.load(self.rows, keys), is_full: class.frees_space, ..self }
    }

    /// Counts what was read for reports of busy tablets and keys.
    pub(super) fn note_read(&self, key: &[u8]) {
        self.node.heat.note(self.rows.tablet, key, Counts::read(key.len() + self.bytes_read));
    }

    /// After a read at the tablet's applied timestamp: whether garbage collection has removed none of its versions.
    /// Below the floor, that removes only what a later write has replaced.
    pub(super) fn was_whole(&self) -> bool {
        self.rows.tablet.applied_ts() == self.rows.at
            || self.node.floors.can_read(self.rows.tablet.table, self.rows.at)
    }

    fn spend(&mut self, rows: usize) -> Result<(), Stop> {
        self.rows_read += rows;
        if self.rows.files == Files::NotRead && self.rows_read > AT_ONCE_ROWS_MAX {
            Err(Stop::WouldWait)
        } else {
            Ok(())
        }
    }

    fn version(&mut self, key: &[u8]) -> Result<Option<Version>, Stop> {
        self.spend(1)?;
        stop_unless(match self.preloaded.take(key) {
            Some(version) => Ok(version),
            None if !ebla_kernel::key::is_large(key) => self.rows.version(key),
            None if self.may_wait() => self.rows.with_cache(CacheUse::Bypass).version(key),
            None => Err(Unread::InFile),
        })
    }
}

impl Stored for TabletRows<'_> {
    fn may_wait(&self) -> bool {
        self.rows.files == Files::Read
    }

    fn caller(&self) -> u64 {
        self.caller
    }

    fn subscribers(&self, name: &[u8]) -> Result<u64, Stop> {
        if !self.may_wait() || self.is_warming {
            return Err(Stop::WouldWait);
        }
        let hint = "the subscribers could not be counted, and nothing was written: try again";
        count_subscribers(self.node, self.rows.tablet.table, name)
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
        usage_of(self.node, self.rows.tablet.table)
    }

    fn fill_percent(&self, more_bytes: u64) -> Option<u64> {
        self.node.memory.tables().get(self.rows.tablet.table)?.fill_percent(more_bytes)
    }

    fn changed_at(&mut self, key: &[u8]) -> Result<Hlc, Stop> {
        let written = self.version(key)?.map(|version| version.ts);
        Ok(written.or_else(|| self.rows.range_deleted_at(key)).unwrap_or(Hlc::MIN))
    }

    fn garbage_floor(&self) -> Hlc {
        self.node.floors.floor(self.rows.tablet.table)
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.get_dated(key)?.map(|(value, _)| value))
    }

    fn get_dated(&mut self, key: &[u8]) -> Result<Option<(Bytes, Hlc)>, Stop> {
        let version = self.version(key)?;
        let row = self.rows.live(key, version).map_err(failed)?.map(|row| (body_to_wire(row.body), row.ts));
        Ok(row.inspect(|(value, _)| self.bytes_read += value.len()))
    }

    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        self.spend(rows_max)?;
        let order = match order {
            Order::Forward => scan::Order::Forward,
            Order::Reverse => scan::Order::Reverse,
        };
        let options = ScanOptions { order, shows_hidden: true, ..ScanOptions::ROWS };
        let limits = PageLimits { rows_max, bytes_max: CHUNK_BYTES_MAX, work_max: CHUNK_WORK_MAX };
        let read = if self.is_cached { Rows::cached_page } else { Rows::page };
        let page = stop_unless(read(&self.rows, range.clone(), options, &limits))?;
        self.rows_read += page.work.saturating_sub(rows_max);
        let timestamps = page.rows.iter().map(|row| row.ts).collect();
        let rows: Vec<_> = page
            .rows
            .into_iter()
            .map(|row| (row.key, row.body.map(body_to_wire).unwrap_or_default()))
            .collect();
        self.bytes_read += rows.iter().map(|(_, value)| value.len()).sum::<usize>();
        Ok(Chunk { rows, timestamps, rest: page.next.and_then(|next| order.rest(range, &next)) })
    }
}

/// Where and when edits of a tablet run.
pub(super) fn scope<'a>(table: &'a TableInfo, tablet: &'a TabletHandle, now_ms: u64) -> Scope<'a> {
    Scope {
        tablet: &tablet.range,
        tablet_bytes: tablet.size.get().1,
        range_tombstone_bytes: tablet.overlay.tombstones.load().bytes(),
        // The metadata accepts no dialect without groups.
        groups: table.definitions.groups().unwrap_or(RowGroups::by_slashes(0)),
        now_ms,
        is_outdated: false,
    }
}

fn stop_unless<T>(read: ReadResult<T>) -> Result<T, Stop> {
    read.map_err(|unread| match unread {
        Unread::InFile => Stop::WouldWait,
        Unread::Failed(error) => failed(error),
    })
}

fn failed(error: ApiError) -> Stop {
    Stop::Failed(
        if error.reason == Reason::Corrupt { Fault::Corrupt } else { Fault::Unavailable },
        error.message,
    )
}
