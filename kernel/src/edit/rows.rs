//! The rows of a tablet as one edit sees them: the store, and above it the changes that it does not have yet.

use super::bug::{Bug, is_seeded};
use super::changes::{Changes, Message, Put};
use super::dialect::{Fault, Stop};
use super::limits::{EDIT_BYTES_MAX, ROW_OVERHEAD_BYTES, STORED_KEY_BYTES_MAX, STORED_VALUE_BYTES_MAX};
use super::usage::{Counter, Tally, Usage};
use super::waiters::Awaited;
use crate::hlc::Hlc;
use crate::limits::DELETE_RANGE_EXPANDED_ROWS_MAX;
use crate::range::KeyRange;
use crate::range_tombstones::bytes_of;
use crate::sequence::limits::RANGE_TOMBSTONE_BYTES_MAX;
use crate::shape::row_groups::RowGroups;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The direction of a scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// By rising keys.
    Forward,
    /// By falling keys.
    Reverse,
}

/// The first rows of a range. It may have none although some follow.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Chunk {
    /// Keys and values, in the order of the scan.
    pub rows: Vec<(Bytes, Bytes)>,
    /// When each was written. Empty if that is unknown, as for changes that are not committed.
    pub timestamps: Vec<Hlc>,
    /// The part of the range that was not read.
    pub rest: Option<KeyRange>,
}

/// The live rows in the store, with their values in the clear.
pub trait Stored {
    /// The value of a row.
    ///
    /// # Errors
    /// When the store cannot be read, or not at once.
    fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop>;

    /// The same with the timestamp of its write; the least one if that is unknown.
    ///
    /// # Errors
    /// As [`Self::get`].
    fn get_dated(&mut self, key: &[u8]) -> Result<Option<(Bytes, Hlc)>, Stop> {
        Ok(self.get(key)?.map(|value| (value, Hlc::MIN)))
    }

    /// When a row was last written or deleted; the least timestamp if the store has no trace of it.
    ///
    /// # Errors
    /// As [`Self::get`].
    fn changed_at(&mut self, key: &[u8]) -> Result<Hlc, Stop> {
        Ok(self.get_dated(key)?.map_or(Hlc::MIN, |(_, ts)| ts))
    }

    /// The store may have no trace of deletions up to this timestamp.
    fn garbage_floor(&self) -> Hlc {
        Hlc::MIN
    }

    /// Up to `rows_max` rows of a range, which is at least one. Large rows are left out.
    ///
    /// # Errors
    /// As [`Self::get`].
    fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop>;

    /// Whether this thread may be busy for long. If not, an edit that needs much work ends with [`Stop::WouldWait`].
    fn may_wait(&self) -> bool {
        true
    }

    /// What the edits of the call have counted; none if the store keeps no statistics.
    fn tally(&mut self) -> Option<&mut Tally> {
        None
    }

    /// The statistics of the table at this server.
    fn usage(&self) -> Usage {
        Usage::default()
    }

    /// The id of the token that has sent a write; 0 if there is none.
    fn caller(&self) -> u64 {
        0
    }

    /// The number of subscribers of the room `TABLE/name`. The tablet's writes wait while other servers count.
    ///
    /// # Errors
    /// When they cannot be counted, or not at once.
    fn subscribers(&self, _name: &[u8]) -> Result<u64, Stop> {
        Ok(0)
    }

    /// Whether edits run only to load their rows into the caches. They may then stop at any point.
    fn is_warming(&self) -> bool {
        false
    }

    /// Whether the table has no space for more data.
    fn is_full(&self) -> bool {
        false
    }

    /// The percentage of its memory limit that the table's live rows would take with more bytes. None if it has no limit.
    fn fill_percent(&self, _more_bytes: u64) -> Option<u64> {
        None
    }
}

/// Whether a read at `at` may take the newest version of a row. A batch can be applied between two of its rows.
#[must_use]
pub fn sees_newest(at: Hlc, newest: Hlc) -> bool {
    newest <= at || is_seeded(Bug::ReadAboveApplied)
}

/// Where and when edits run.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The keys of the tablet.
    pub tablet: &'a KeyRange,
    /// An estimate of its bytes.
    pub tablet_bytes: u64,
    /// What its range tombstones count towards their limit.
    pub range_tombstone_bytes: usize,
    /// The rule of its table.
    pub groups: RowGroups<'a>,
    /// Milliseconds since 1970. A read at a timestamp gets that time.
    pub now_ms: u64,
    /// Whether the table may have newer definitions than the dialect. An edit must then delete nothing by their rules.
    pub is_outdated: bool,
}

/// What an edit reads and changes.
pub struct Rows<'a> {
    scope: Scope<'a>,
    stored: &'a mut dyn Stored,
    /// Changes of earlier edits, oldest first.
    earlier: &'a [&'a Changes],
    /// A key of the group that may change; none for a read.
    writable: Option<&'a [u8]>,
    own: Changes,
    messages: Vec<Message>,
    awaited: Vec<Awaited>,
    pub(super) ends_call: bool,
}

impl<'a> Rows<'a> {
    /// The rows of the store, which cannot be changed.
    pub fn reading(scope: Scope<'a>, stored: &'a mut dyn Stored) -> Self {
        Self::above(scope, stored, &[], None)
    }

    pub(super) fn above(
        scope: Scope<'a>,
        stored: &'a mut dyn Stored,
        earlier: &'a [&'a Changes],
        writable: Option<&'a [u8]>,
    ) -> Self {
        Self {
            scope,
            stored,
            earlier,
            writable,
            own: Changes::default(),
            messages: Vec::new(),
            awaited: Vec::new(),
            ends_call: false,
        }
    }

    pub(super) fn into_effects(self) -> (Changes, Vec<Message>, Vec<Awaited>) {
        (self.own, self.messages, self.awaited)
    }

    /// Where and when the edit runs.
    #[must_use]
    pub fn scope(&self) -> Scope<'a> {
        self.scope
    }

    /// As [`Stored::may_wait`].
    #[must_use]
    pub fn may_wait(&self) -> bool {
        self.stored.may_wait()
    }

    /// As [`Stored::tally`].
    pub fn tally(&mut self) -> Option<&mut Tally> {
        self.stored.tally()
    }

    /// Adds one to the tally.
    pub fn count(&mut self, counter: Counter) {
        if let Some(tally) = self.tally() {
            tally.count(counter);
        }
    }

    /// As [`Stored::usage`].
    #[must_use]
    pub fn usage(&self) -> Usage {
        self.stored.usage()
    }

    /// As [`Stored::caller`].
    #[must_use]
    pub fn caller(&self) -> u64 {
        self.stored.caller()
    }

    /// As [`Stored::subscribers`].
    ///
    /// # Errors
    /// As there.
    pub fn subscribers(&self, name: &[u8]) -> Result<u64, Stop> {
        self.stored.subscribers(name)
    }

    /// As [`Stored::is_warming`].
    #[must_use]
    pub fn is_warming(&self) -> bool {
        self.stored.is_warming()
    }

    /// As [`Stored::is_full`].
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.stored.is_full()
    }

    /// As [`Stored::fill_percent`], including the changes that have not committed.
    #[must_use]
    pub fn fill_percent(&self, more_bytes: usize) -> Option<u64> {
        self.stored.fill_percent((self.changes().map(Changes::bytes).sum::<usize>() + more_bytes) as u64)
    }

    /// As [`Stored::garbage_floor`].
    #[must_use]
    pub fn garbage_floor(&self) -> Hlc {
        self.stored.garbage_floor()
    }

    /// How much of [`EDIT_BYTES_MAX`] this edit has used.
    #[must_use]
    pub fn changed_bytes(&self) -> usize {
        self.own.bytes()
    }

    /// Whether this edit has changed a row.
    #[must_use]
    pub fn has_changed(&self, key: &[u8]) -> bool {
        self.own.get(key).is_some()
    }

    /// As [`Stored::changed_at`], and the greatest timestamp for a change that has not committed.
    ///
    /// # Errors
    /// As [`Stored::get`].
    pub fn changed_at(&mut self, key: &[u8]) -> Result<Hlc, Stop> {
        if self.changes().any(|changes| changes.get(key).is_some()) {
            Ok(Hlc::MAX)
        } else {
            self.stored.changed_at(key)
        }
    }

    /// Asks to run again after a change of this row. If the call can wait, this run has no effect. Otherwise its answer
    /// stands.
    ///
    /// # Errors
    /// As [`Stored::get`].
    pub fn wait_for(&mut self, key: Bytes) -> Result<(), Stop> {
        let exists = self.get(&key)?.is_some();
        self.awaited.push(Awaited { key, exists });
        Ok(())
    }

    /// The later edits of the call do not run, also if this one fails.
    pub fn end_call(&mut self) {
        self.ends_call = true;
    }

    /// Publishes a message after the commit.
    ///
    /// # Errors
    /// In a read, and past the limit of an edit.
    pub fn publish(&mut self, message: Message) -> Result<(), Stop> {
        self.writable.ok_or_else(outside)?;
        self.own.add_messages(ROW_OVERHEAD_BYTES + message.room.len() + message.body.len());
        self.messages.push(message);
        self.check_size()
    }

    /// The value of a row of the tablet.
    ///
    /// # Errors
    /// As [`Stored::get`].
    pub fn get(&mut self, key: &[u8]) -> Result<Option<Bytes>, Stop> {
        Ok(self.get_dated(key)?.map(|(value, _)| value))
    }

    /// The same with the timestamp of its write; the least one if that has not committed.
    ///
    /// # Errors
    /// As [`Stored::get`].
    pub fn get_dated(&mut self, key: &[u8]) -> Result<Option<(Bytes, Hlc)>, Stop> {
        if let Some(value) = self.changes().rev().find_map(|changes| changes.get(key)) {
            return Ok(value.map(|value| (value.clone(), Hlc::MIN)));
        }
        if self.scope.tablet.contains(key) { self.stored.get_dated(key) } else { Ok(None) }
    }

    /// The first rows of a range within the tablet: about `rows_max`, or fewer if they are large.
    ///
    /// # Errors
    /// As [`Stored::scan`].
    pub fn scan(&mut self, range: &KeyRange, order: Order, rows_max: usize) -> Result<Chunk, Stop> {
        let Some(range) = range.intersect(self.scope.tablet) else { return Ok(Chunk::default()) };
        let chunk = self.stored.scan(&range, order, rows_max)?;
        let read = match &chunk.rest {
            Some(rest) => range.without(rest).next(),
            None => Some(range),
        };
        let Some(read) = read.filter(|read| self.changes().any(|changes| changes.touch(read))) else {
            return Ok(chunk);
        };
        let mut rows: BTreeMap<Bytes, Bytes> = chunk.rows.into_iter().collect();
        self.changes().for_each(|changes| changes.apply_to(&read, &mut rows));
        let rows = match order {
            Order::Forward => rows.into_iter().collect(),
            Order::Reverse => rows.into_iter().rev().collect(),
        };
        Ok(Chunk { rows, timestamps: Vec::new(), rest: chunk.rest })
    }

    /// Writes a row of the group. It expires after `ttl_ms`, which is not zero.
    ///
    /// # Errors
    /// For a row outside of the group, and past a limit.
    pub fn put(&mut self, key: Bytes, value: Bytes, ttl_ms: Option<u64>) -> Result<(), Stop> {
        if value.len() > STORED_VALUE_BYTES_MAX {
            let bytes = value.len();
            let hint =
                format!("a value of {bytes} bytes is above the limit of {STORED_VALUE_BYTES_MAX}: split it");
            return Err(Stop::bad_request(hint));
        }
        self.change(key, Some(Put { value, ttl_ms }))
    }

    /// Deletes a row of the group.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub fn delete(&mut self, key: Bytes) -> Result<(), Stop> {
        self.change(key, None)
    }

    /// Deletes a range within the group, or the part of a range of whole groups that lies in the tablet.
    ///
    /// # Errors
    /// As [`Self::put`], and for a long range when the tablet has too many range tombstones.
    pub fn delete_range(&mut self, range: &KeyRange) -> Result<(), Stop> {
        let groups = self.scope.groups;
        let is_inside = self.may_change(range.start()) && groups.has_range_in_one(range);
        let is_cut = |key: &Bytes| groups.group_of(key).len() == key.len();
        let is_whole = self.writable.is_some() && is_cut(range.start()) && range.end().is_none_or(is_cut);
        if !is_inside && !is_whole {
            return Err(outside());
        }
        // The sequencer would refuse the other edits of the batch too.
        if self.scope.range_tombstone_bytes + bytes_of(range) > RANGE_TOMBSTONE_BYTES_MAX
            && self.is_long(range)?
        {
            let hint = format!(
                "the tablet has reached its limit of {RANGE_TOMBSTONE_BYTES_MAX} bytes of range tombstones: wait for \
                 the table's retention to pass"
            );
            return Err(Stop::Failed(Fault::LimitReached, hint));
        }
        if let Some(range) = range.intersect(self.scope.tablet) {
            self.own.delete_range(range);
        }
        self.check_size()
    }

    /// Whether a range has so many rows that its deletion needs a range tombstone.
    fn is_long(&mut self, range: &KeyRange) -> Result<bool, Stop> {
        let (mut rows, mut rest) = (0, Some(range.clone()));
        while let Some(range) = rest.filter(|_| rows <= DELETE_RANGE_EXPANDED_ROWS_MAX) {
            let chunk = self.scan(&range, Order::Forward, DELETE_RANGE_EXPANDED_ROWS_MAX + 1 - rows)?;
            rows += chunk.rows.len();
            rest = chunk.rest;
        }
        Ok(rows > DELETE_RANGE_EXPANDED_ROWS_MAX)
    }

    fn change(&mut self, key: Bytes, put: Option<Put>) -> Result<(), Stop> {
        if !self.may_change(&key) || key.len() > STORED_KEY_BYTES_MAX {
            return Err(outside());
        }
        self.own.change(key, put);
        self.check_size()
    }

    fn may_change(&self, key: &[u8]) -> bool {
        let groups = self.scope.groups;
        self.writable
            .is_some_and(|writable| writable == key || groups.group_of(writable) == groups.group_of(key))
    }

    fn check_size(&self) -> Result<(), Stop> {
        if self.own.bytes() <= EDIT_BYTES_MAX {
            return Ok(());
        }
        Err(Stop::bad_request(format!("one write may change at most {EDIT_BYTES_MAX} bytes: split it")))
    }

    /// All changes above the store, oldest first.
    fn changes(&self) -> impl DoubleEndedIterator<Item = &Changes> {
        self.earlier.iter().copied().chain([&self.own])
    }
}

fn outside() -> Stop {
    Stop::bad_request("the edit changes a row outside of its row group: report this as a bug")
}
