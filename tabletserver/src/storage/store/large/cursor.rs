//! Cursors over large rows. Garbage collection and counts need only heads, so a value is read when it is asked for.

use super::engine::{Engine, HEAD, VALUE, read_head, tagged};
use crate::storage::store::rocks::scan_options;
use crate::storage::store::{Cursor, StoreError};
use rocksdb::{DBPinnableSlice, DBRawIterator, ReadOptions, Snapshot};
use std::cell::OnceCell;

/// A value that cannot be read is empty, which no reader accepts, and the cursor fails from then on.
pub(super) struct Heads<'a> {
    engine: &'a Engine,
    heads: DBRawIterator<'a>,
    snapshot: Snapshot<'a>,
    value: OnceCell<Option<DBPinnableSlice<'a>>>,
    error: OnceCell<rocksdb::Error>,
}

impl<'a> Heads<'a> {
    /// Over the keys of the engine between two bounds.
    pub(super) fn new(engine: &'a Engine, from: Vec<u8>, to: Vec<u8>) -> Self {
        let (snapshot, mut options) = (engine.db.snapshot(), scan_options(from, to));
        options.set_snapshot(&snapshot);
        Self {
            engine,
            heads: engine.db.raw_iterator_opt(options),
            snapshot,
            value: OnceCell::new(),
            error: OnceCell::new(),
        }
    }

    fn moving(&mut self) -> &mut DBRawIterator<'a> {
        self.value.take();
        &mut self.heads
    }

    fn read_value(&self) -> Option<DBPinnableSlice<'a>> {
        let mut options = ReadOptions::default();
        options.set_snapshot(&self.snapshot);
        let read = self.engine.db.get_pinned_opt(tagged(VALUE, self.heads.key()?.get(1..)?), &options);
        read.map_err(|error| {
            self.engine.failed("read a large value", self.error.get_or_init(|| error).clone())
        })
        .ok()?
    }
}

impl Cursor for Heads<'_> {
    fn seek(&mut self, stored: &[u8]) {
        self.moving().seek(tagged(HEAD, stored));
    }

    fn seek_back(&mut self, stored: &[u8]) {
        self.moving().seek_for_prev(tagged(HEAD, stored));
    }

    fn seek_first(&mut self) {
        self.moving().seek_to_first();
    }

    fn seek_last(&mut self) {
        self.moving().seek_to_last();
    }

    fn step(&mut self) {
        self.moving().next();
    }

    fn step_back(&mut self) {
        self.moving().prev();
    }

    fn stored_key(&self) -> Result<Option<&[u8]>, StoreError> {
        let status = self.error.get().cloned().map_or_else(|| self.heads.status(), Err);
        status.map(|()| self.heads.key()?.get(1..)).map_err(|e| self.engine.failed("read large rows", e))
    }

    fn stored_head(&self) -> (&[u8], usize) {
        read_head(self.heads.value().unwrap_or_default())
    }

    fn stored_value(&self) -> &[u8] {
        match self.stored_head() {
            (whole, length) if whole.len() == length => whole,
            _ => self.value.get_or_init(|| self.read_value()).as_deref().unwrap_or_default(),
        }
    }
}

/// Two cursors without a common key, as one.
pub(super) struct Joined<'a> {
    both: [Box<dyn Cursor + 'a>; 2],
    /// The one that has the present key, or has failed.
    here: usize,
    is_forward: bool,
}

impl<'a> Joined<'a> {
    pub(super) fn new(both: [Box<dyn Cursor + 'a>; 2]) -> Self {
        Self { both, here: 0, is_forward: true }
    }

    fn move_both(&mut self, is_forward: bool, seek: impl Fn(&mut dyn Cursor)) {
        self.both.iter_mut().for_each(|cursor| seek(&mut **cursor));
        self.is_forward = is_forward;
        self.choose();
    }

    fn choose(&mut self) {
        self.here = match self.both.each_ref().map(|cursor| cursor.stored_key()) {
            [Err(_), _] | [_, Ok(None)] => 0,
            [_, Err(_)] | [Ok(None), _] => 1,
            [Ok(Some(first)), Ok(Some(second))] => usize::from((second < first) == self.is_forward),
        };
    }

    fn advance(&mut self, is_forward: bool) {
        let Ok(Some(here)) = self.stored_key() else { return };
        if self.is_forward != is_forward {
            let here = here.to_vec();
            if is_forward { self.seek(&here) } else { self.seek_back(&here) }
        }
        if is_forward {
            self.both[self.here].step()
        } else {
            self.both[self.here].step_back()
        }
        self.choose();
    }
}

impl Cursor for Joined<'_> {
    fn seek(&mut self, stored: &[u8]) {
        self.move_both(true, |cursor| cursor.seek(stored));
    }

    fn seek_back(&mut self, stored: &[u8]) {
        self.move_both(false, |cursor| cursor.seek_back(stored));
    }

    fn seek_first(&mut self) {
        self.move_both(true, |cursor| cursor.seek_first());
    }

    fn seek_last(&mut self) {
        self.move_both(false, |cursor| cursor.seek_last());
    }

    fn step(&mut self) {
        self.advance(true);
    }

    fn step_back(&mut self) {
        self.advance(false);
    }

    fn stored_key(&self) -> Result<Option<&[u8]>, StoreError> {
        self.both[self.here].stored_key()
    }

    fn stored_head(&self) -> (&[u8], usize) {
        self.both[self.here].stored_head()
    }

    fn stored_value(&self) -> &[u8] {
        self.both[self.here].stored_value()
    }
}
