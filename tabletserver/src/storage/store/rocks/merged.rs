//! A cursor over the engine and the versions that the insert buffer had beside it.

use super::run::Run;
use crate::storage::store::{Cursor, StoreError};
use bytes::Bytes;
use std::cmp::Ordering;

/// Walks over both as one. Where both have a version, that of the buffer counts.
pub(super) struct Merged<C> {
    engine: C,
    /// Stored keys and values in their order, each once.
    buffered: Vec<(Bytes, Bytes)>,
    /// The cursor stands between two of them: this many are before it.
    before: usize,
    is_forward: bool,
    here: Here,
}

/// Who has the version where the cursor is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Here {
    /// Also at an end, and after an error.
    Engine,
    Buffer,
    Both,
}

impl<C: Cursor> Merged<C> {
    pub(super) fn new(engine: C, buffered: Run) -> Self {
        Self { engine, buffered: buffered.into_sorted(), before: 0, is_forward: true, here: Here::Engine }
    }

    /// The next version of the buffer in the cursor's direction.
    fn next_buffered(&self) -> Option<&(Bytes, Bytes)> {
        self.buffered.get(if self.is_forward { self.before } else { self.before.checked_sub(1)? })
    }

    /// The version here, if it is one of the buffer.
    fn buffered_here(&self) -> Option<&(Bytes, Bytes)> {
        self.next_buffered().filter(|_| self.here != Here::Engine)
    }

    /// Ends a move, which the engine has made already.
    fn arrive(&mut self, before: usize, is_forward: bool) {
        (self.before, self.is_forward) = (before, is_forward);
        self.here = match (self.engine.stored_key(), self.next_buffered()) {
            (Err(_), _) | (_, None) => Here::Engine,
            (Ok(None), Some(_)) => Here::Buffer,
            (Ok(Some(engine)), Some((buffered, _))) => match (engine.cmp(buffered), is_forward) {
                (Ordering::Equal, _) => Here::Both,
                (Ordering::Less, true) | (Ordering::Greater, false) => Here::Engine,
                (Ordering::Greater, true) | (Ordering::Less, false) => Here::Buffer,
            },
        };
    }

    /// Seeks the stored key here again, for steps in the other direction.
    fn turn(&mut self) {
        let Ok(Some(here)) = self.stored_key().map(|here| here.map(<[u8]>::to_vec)) else { return };
        if self.is_forward { self.seek_back(&here) } else { self.seek(&here) }
    }

    fn go_on(&mut self, is_forward: bool) {
        if self.is_forward != is_forward {
            self.turn();
        }
        if !matches!(self.stored_key(), Ok(Some(_))) {
            return;
        }
        match self.here {
            Here::Engine | Here::Both if is_forward => self.engine.step(),
            Here::Engine | Here::Both => self.engine.step_back(),
            Here::Buffer => {}
        }
        let passed = usize::from(self.here != Here::Engine);
        self.arrive(if is_forward { self.before + passed } else { self.before - passed }, is_forward);
    }
}

impl<C: Cursor> Cursor for Merged<C> {
    fn seek(&mut self, stored: &[u8]) {
        self.engine.seek(stored);
        self.arrive(self.buffered.partition_point(|(key, _)| key < stored), true);
    }

    fn seek_back(&mut self, stored: &[u8]) {
        self.engine.seek_back(stored);
        self.arrive(self.buffered.partition_point(|(key, _)| key <= stored), false);
    }

    fn seek_first(&mut self) {
        self.engine.seek_first();
        self.arrive(0, true);
    }

    fn seek_last(&mut self) {
        self.engine.seek_last();
        self.arrive(self.buffered.len(), false);
    }

    fn step(&mut self) {
        self.go_on(true);
    }

    fn step_back(&mut self) {
        self.go_on(false);
    }

    fn stored_key(&self) -> Result<Option<&[u8]>, StoreError> {
        self.buffered_here().map_or_else(|| self.engine.stored_key(), |(key, _)| Ok(Some(key)))
    }

    fn stored_value(&self) -> &[u8] {
        self.buffered_here().map_or_else(|| self.engine.stored_value(), |(_, value)| value)
    }
}
