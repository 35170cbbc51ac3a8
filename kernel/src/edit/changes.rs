//! Changes that are not in the store: those of an edit, of a call, or of a batch.

use super::limits::{RANGE_BYTES, ROW_OVERHEAD_BYTES};
use crate::op::{Action, Cause, Op};
use crate::range::KeyRange;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The new version of a row.
#[derive(Clone, Debug)]
pub(super) struct Put {
    pub value: Bytes,
    pub ttl_ms: Option<u64>,
}

/// What an edit publishes once it has committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The name of its room after `TABLE/`.
    pub room: Bytes,
    /// Its content.
    pub body: Bytes,
    /// Set if the caller waits for the number of its subscribers. That is added to a count of the call, so many places
    /// after the count of its edit. Only the last edit of a call may use later places.
    pub count_offset: Option<usize>,
}

/// Deleted ranges, and the rows that were changed after them. A later change of a row replaces the earlier one.
#[derive(Default, Debug)]
pub(super) struct Changes {
    ranges: Vec<KeyRange>,
    /// None deletes the row.
    rows: BTreeMap<Bytes, Option<Put>>,
    bytes: usize,
    message_bytes: usize,
}

impl Changes {
    /// What they take in a log entry at most, plus their messages.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.message_bytes
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.rows.keys()
    }

    pub(super) fn has_ranges(&self) -> bool {
        !self.ranges.is_empty()
    }

    /// Counts messages that wait for the commit.
    pub(super) fn add_messages(&mut self, bytes: usize) {
        self.message_bytes += bytes;
    }

    /// The value of a row, if these changes decide it.
    pub(super) fn get(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        match self.rows.get(key) {
            Some(put) => Some(put.as_ref().map(|put| &put.value)),
            None => self.ranges.iter().any(|range| range.contains(key)).then_some(None),
        }
    }

    pub(super) fn change(&mut self, key: Bytes, put: Option<Put>) {
        let key_bytes = key.len();
        self.bytes += row_bytes(key_bytes, put.as_ref());
        if let Some(replaced) = self.rows.insert(key, put) {
            self.bytes -= row_bytes(key_bytes, replaced.as_ref());
        }
    }

    pub(super) fn delete_range(&mut self, range: KeyRange) {
        let covered: Vec<Bytes> = self.rows_in(&range).map(|(key, _)| key.clone()).collect();
        for key in covered {
            self.bytes -= row_bytes(key.len(), self.rows.remove(&key).flatten().as_ref());
        }
        self.bytes += RANGE_BYTES + range.start().len() + range.end().map_or(0, Bytes::len);
        self.ranges.push(range);
    }

    /// Adds changes that were made after these.
    pub(super) fn append(&mut self, later: Self) {
        if self.bytes() == 0 {
            *self = later;
            return;
        }
        self.add_messages(later.message_bytes);
        later.ranges.into_iter().for_each(|range| self.delete_range(range));
        later.rows.into_iter().for_each(|(key, put)| self.change(key, put));
    }

    /// Whether they change a key of `range`.
    pub(super) fn touch(&self, range: &KeyRange) -> bool {
        self.rows_in(range).next().is_some() || self.ranges.iter().any(|deleted| deleted.overlaps(range))
    }

    /// Applies them to the `rows` of a range.
    pub(super) fn apply_to(&self, range: &KeyRange, rows: &mut BTreeMap<Bytes, Bytes>) {
        for deleted in self.ranges.iter().filter(|deleted| deleted.overlaps(range)) {
            rows.retain(|key, _| !deleted.contains(key));
        }
        for (key, put) in self.rows_in(range) {
            match put {
                Some(put) => rows.insert(key.clone(), put.value.clone()),
                None => rows.remove(key),
            };
        }
    }

    /// The operations of a write that makes these changes.
    pub(super) fn ops(&self) -> Vec<Op> {
        let ranges = self.ranges.iter();
        let ranges =
            ranges.map(|range| Action::DeleteRange { from: range.start().clone(), to: range.end().cloned() });
        let rows = self.rows.iter().map(|(key, put)| match put.clone() {
            Some(Put { value, ttl_ms }) => Action::Set { key: key.clone(), value, ttl_ms },
            None => Action::Delete { key: key.clone(), cause: Cause::Deleted },
        });
        ranges.chain(rows).map(|action| Op { condition: None, action }).collect()
    }

    fn rows_in(&self, range: &KeyRange) -> impl Iterator<Item = (&Bytes, &Option<Put>)> {
        let from = self.rows.range::<[u8], _>((Bound::Included(&range.start()[..]), Bound::Unbounded));
        from.take_while(|(key, _)| !range.is_below(key))
    }
}

fn row_bytes(key_bytes: usize, put: Option<&Put>) -> usize {
    ROW_OVERHEAD_BYTES + key_bytes + put.map_or(0, |put| put.value.len())
}
