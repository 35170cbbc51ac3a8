//! The cached segments in key order. No two of them overlap.
//!
//! When they take too much memory, a hand goes round them. It evicts a segment that no scan has read since the hand
//! came by last.

use super::Segment;
use crate::storage::store::limits::{SEGMENT_SHARE_MAX, SEGMENTS_SPARED_MAX};
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

/// The segments of a table, by their starts. Short keys lie in the nodes, so a comparison causes no further cache miss.
type OfTable = BTreeMap<SmallVec<u8, 64>, Arc<Segment>>;

/// The segments of all tables.
pub(super) struct Segments {
    /// Only tables that have some.
    tables: BTreeMap<TableId, OfTable>,
    bytes: usize,
    bytes_max: usize,
    /// Table and start of the segment that the hand came by last.
    hand: (TableId, Bytes),
}

impl Segments {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { tables: BTreeMap::new(), bytes: 0, bytes_max, hand: (TableId(0), Bytes::new()) }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The segment whose range has `key`.
    pub(super) fn holding(&self, table: TableId, key: &[u8]) -> Option<&Arc<Segment>> {
        self.last_up_to(table, key).filter(|segment| !segment.range().is_below(key))
    }

    /// The same for a scan, which is about to search the segment.
    pub(super) fn for_scan(&self, table: TableId, key: &[u8]) -> Option<&Arc<Segment>> {
        let segment = self.last_up_to(table, key)?;
        segment.prefetch();
        (!segment.range().is_below(key)).then_some(segment)
    }

    fn last_up_to(&self, table: TableId, key: &[u8]) -> Option<&Arc<Segment>> {
        let (_, segment) =
            self.tables.get(&table)?.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        Some(segment)
    }

    /// The first start of a segment above `key`.
    pub(super) fn next_start(&self, table: TableId, key: &[u8]) -> Option<&Bytes> {
        self.following(table, key).map(|segment| segment.range().start())
    }

    fn following(&self, table: TableId, key: &[u8]) -> Option<&Arc<Segment>> {
        let (_, segment) = self.tables.get(&table)?.range::<[u8], _>((Excluded(key), Unbounded)).next()?;
        Some(segment)
    }

    fn first_overlapping(&self, table: TableId, range: &KeyRange) -> Option<&Arc<Segment>> {
        let first = self.holding(table, range.start()).or_else(|| self.following(table, range.start()));
        first.filter(|segment| !range.ends_below(segment.range()))
    }

    /// Caches a segment, unless it is very large or another scan was quicker with a part of its range.
    pub(super) fn insert(&mut self, table: TableId, segment: &Arc<Segment>) {
        let is_large = segment.weight() > self.bytes_max / SEGMENT_SHARE_MAX;
        if is_large || self.first_overlapping(table, segment.range()).is_some() {
            return;
        }
        let segment = self.join_neighbours(table, Arc::clone(segment));
        self.bytes += segment.weight();
        self.tables.entry(table).or_default().insert(segment.range().start()[..].into(), segment);
        while self.bytes > self.bytes_max {
            self.evict();
        }
    }

    /// Takes short neighbours out of the cache, and into `segment`. Otherwise many narrow scans would leave a wide
    /// one a lookup for each of them.
    fn join_neighbours(&mut self, table: TableId, mut segment: Arc<Segment>) -> Arc<Segment> {
        let start = segment.range().start().clone();
        if let Some(before) = self.last_up_to(table, &start).cloned()
            && let Some(joined) = before.followed_by(&segment)
        {
            self.remove(table, &before);
            segment = Arc::new(joined);
        }
        if let Some(next) = self.following(table, &start).cloned()
            && let Some(joined) = segment.followed_by(&next)
        {
            self.remove(table, &next);
            segment = Arc::new(joined);
        }
        segment
    }

    pub(super) fn remove_holding(&mut self, table: TableId, key: &[u8]) {
        if let Some(segment) = self.holding(table, key).cloned() {
            self.remove(table, &segment);
        }
    }

    pub(super) fn remove_overlapping(&mut self, table: TableId, range: &KeyRange) {
        while let Some(segment) = self.first_overlapping(table, range).cloned() {
            self.remove(table, &segment);
        }
    }

    fn remove(&mut self, table: TableId, segment: &Segment) {
        let Some(segments) = self.tables.get_mut(&table) else { return };
        self.bytes -= segments.remove(&segment.range().start()[..]).map_or(0, |removed| removed.weight());
        if segments.is_empty() {
            self.tables.remove(&table);
        }
    }

    /// Removes one segment, if there is any.
    fn evict(&mut self) {
        for spared in 0..=SEGMENTS_SPARED_MAX {
            let Some((table, segment)) = self.after_hand() else { return };
            self.hand = (table, segment.range().start().clone());
            if !segment.take_read() || spared == SEGMENTS_SPARED_MAX {
                return self.remove(table, &segment);
            }
        }
    }

    fn after_hand(&self) -> Option<(TableId, Arc<Segment>)> {
        let (table, start) = &self.hand;
        if let Some(segment) = self.following(*table, start) {
            return Some((*table, Arc::clone(segment)));
        }
        let (table, segments) = self.tables.range((Excluded(table), Unbounded)).chain(&self.tables).next()?;
        segments.values().next().map(|segment| (*table, Arc::clone(segment)))
    }
}
