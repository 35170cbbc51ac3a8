//! Where files may still hold versions that were removed.
//!
//! RocksDB records a removal first, and deletes the bytes later, when a compaction reads both. Until then a
//! compaction filter sees the removed version, a **leftover**, like any other. It would delete older versions
//! because of it, although they count again: the rows of a copy that was cleared and rebuilt, or rows below
//! the end of a log that was cut (`ebla_kernel::garbage`).
//!
//! So the store notes the range of such a removal first. In a noted range no version counts as a newer one. A
//! compaction of the range that began after the removal ends the note.
//!
//! ```text
//! note, synced ─▶ removal ─▶ flush, compaction of the range ─▶ note removed, synced
//! ```
//!
//! The notes are in the file `LEFTOVERS` beside the rows. If it is missing, because an earlier release wrote
//! the directory, or unreadable, every range counts as noted until the store has found its files with
//! removals.

use super::limits::LEFTOVER_NOTES_MAX;
use super::{StoreError, after_row};
use crate::host::durable_file;
use arc_swap::ArcSwap;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FILE: &str = "LEFTOVERS";

/// Version of the file's layout, its first byte.
const FORMAT: u8 = 1;

/// Stored keys from one up to below another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub(super) struct Span {
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl Span {
    /// Every key that a store may hold.
    pub(super) fn all() -> Self {
        Self { from: Vec::new(), to: vec![0xFF; 16] }
    }

    /// All versions of the rows between two prefixes, both among them.
    pub(super) fn of_rows(first: &[u8], last: &[u8]) -> Self {
        Self { from: first.to_vec(), to: after_row(last) }
    }

    fn touches(&self, other: &Self) -> bool {
        self.from <= other.to && other.from <= self.to
    }

    fn covers(&self, other: &Self) -> bool {
        self.from <= other.from && other.to <= self.to
    }

    fn join(&mut self, other: Self) {
        self.from = std::mem::take(&mut self.from).min(other.from);
        self.to = std::mem::take(&mut self.to).max(other.to);
    }
}

/// Ranges that are noted: rising, and none touches the next.
#[derive(Default)]
pub(super) struct Noted(Vec<Span>);

impl Noted {
    fn new(mut spans: Vec<Span>) -> Self {
        spans.sort();
        let mut apart: Vec<Span> = Vec::with_capacity(spans.len());
        for span in spans {
            match apart.last_mut().filter(|last| last.touches(&span)) {
                Some(last) => last.join(span),
                None => apart.push(span),
            }
        }
        Self(apart)
    }

    /// Whether versions of the row with this prefix may have been removed.
    pub(super) fn has(&self, prefix: &[u8]) -> bool {
        let at = self.0.partition_point(|span| &span.to[..] <= prefix);
        self.0.get(at).is_some_and(|span| &span.from[..] <= prefix)
    }
}

/// The notes of a store.
pub(super) struct Leftovers {
    path: PathBuf,
    notes: Mutex<Notes>,
    noted: ArcSwap<Noted>,
}

#[derive(Default)]
struct Notes {
    next: u64,
    known: BTreeMap<u64, Note>,
}

struct Note {
    span: Span,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The removal is not written yet.
    Removing,
    /// A compaction that begins now gets rid of what was removed.
    Removed,
    /// One has begun.
    UnderWay,
}

impl Leftovers {
    /// What is noted in `dir`; everything when that cannot be said.
    pub(super) fn open(dir: &Path) -> Self {
        let path = dir.join(FILE);
        // Whatever is wrong with the file, to note everything is safe.
        let spans = std::fs::read(&path).ok().and_then(|bytes| read(&bytes));
        let leftovers = Self { path, notes: Mutex::default(), noted: ArcSwap::default() };
        leftovers.set(&mut leftovers.lock(), spans.unwrap_or_else(|| vec![Span::all()]));
        leftovers
    }

    /// Whether nothing is known but that there may be leftovers anywhere.
    pub(super) fn are_unknown(&self) -> bool {
        self.lock().known.values().any(|note| note.span == Span::all())
    }

    /// The store has looked: there are none but in these ranges.
    ///
    /// # Errors
    /// `Engine` when that is not durable.
    pub(super) fn found(&self, spans: Vec<Span>) -> Result<(), StoreError> {
        let mut notes = self.lock();
        self.set(&mut notes, Noted::new(spans).0);
        self.write(&notes)
    }

    /// Notes a range, then removes something from it.
    ///
    /// # Errors
    /// `Engine` when the note is not durable, in which case nothing was removed; as `removal`.
    pub(super) fn around(
        &self,
        span: Span,
        removal: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let number = self.note(span)?;
        let removed = removal();
        // Also after a failure: the removal may be tried again.
        if let Some(note) = self.lock().known.get_mut(&number) {
            note.state = State::Removed;
        }
        removed
    }

    fn note(&self, mut span: Span) -> Result<u64, StoreError> {
        // Held while the file is written: notes are rare, and none may overtake another.
        let mut notes = self.lock();
        let is_full = notes.known.len() >= LEFTOVER_NOTES_MAX;
        let waits = |note: &Note| note.state == State::Removed;
        let is_known = notes.known.values().any(|note| waits(note) && note.span.covers(&span));
        let joined =
            notes.known.extract_if(.., |_, note| waits(note) && (is_full || note.span.touches(&span)));
        let joined: Vec<Span> = joined.map(|(_, note)| note.span).collect();
        joined.iter().cloned().for_each(|other| span.join(other));
        let number = notes.next;
        notes.next += 1;
        notes.known.insert(number, Note { span, state: State::Removing });
        if is_known {
            return Ok(number);
        }
        if let Err(error) = self.write(&notes) {
            // What the file names already is noted as before.
            notes.known.remove(&number);
            for span in joined {
                let number = notes.next;
                notes.next += 1;
                notes.known.insert(number, Note { span, state: State::Removed });
            }
            return Err(error);
        }
        self.publish(&notes);
        Ok(number)
    }

    /// A range that is to be worked through, if there is one. `done` says how that ended.
    pub(super) fn next(&self) -> Option<(u64, Span)> {
        let mut notes = self.lock();
        let (number, note) = notes.known.iter_mut().find(|(_, note)| note.state == State::Removed)?;
        note.state = State::UnderWay;
        Some((*number, note.span.clone()))
    }

    /// A range was worked through, or could not be.
    ///
    /// # Errors
    /// `Engine` when that is not durable.
    pub(super) fn done(&self, number: u64, is_worked_through: bool) -> Result<(), StoreError> {
        let mut notes = self.lock();
        if !is_worked_through {
            notes.known.entry(number).and_modify(|note| note.state = State::Removed);
            return Ok(());
        }
        notes.known.remove(&number);
        self.write(&notes)?;
        self.publish(&notes);
        Ok(())
    }

    /// What is noted now, for a compaction that begins.
    pub(super) fn noted(&self) -> Arc<Noted> {
        self.noted.load_full()
    }

    fn set(&self, notes: &mut Notes, spans: Vec<Span>) {
        let removed = |span| Note { span, state: State::Removed };
        notes.known = (notes.next..).zip(spans.into_iter().map(removed)).collect();
        notes.next += notes.known.len() as u64;
        self.publish(notes);
    }

    fn publish(&self, notes: &Notes) {
        let spans = notes.known.values().map(|note| note.span.clone());
        self.noted.store(Arc::new(Noted::new(spans.collect())));
    }

    fn write(&self, notes: &Notes) -> Result<(), StoreError> {
        let spans: Vec<&Span> = notes.known.values().map(|note| &note.span).collect();
        let failed = |source: io::Error| StoreError::Engine {
            tried: "record where removed versions may be",
            source: source.into(),
        };
        durable_file::replace(&self.path, &render(&spans)).map_err(failed)
    }

    fn lock(&self) -> MutexGuard<'_, Notes> {
        // Notes are whole after every statement, so a panic elsewhere leaves them right.
        self.notes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn render(spans: &[&Span]) -> Vec<u8> {
    let content = borsh::to_vec(spans).expect("writing to a vector does not fail");
    durable_file::frame(FORMAT, &content)
}

fn read(bytes: &[u8]) -> Option<Vec<Span>> {
    borsh::from_slice(durable_file::content(FORMAT, bytes)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(from: &str, to: &str) -> Span {
        Span { from: from.into(), to: to.into() }
    }

    fn remove(leftovers: &Leftovers, from: &str, to: &str) {
        leftovers.around(span(from, to), || Ok(())).unwrap();
    }

    fn has(leftovers: &Leftovers) -> String {
        let noted = leftovers.noted();
        ["a", "b", "c", "d", "e", "f"].into_iter().filter(|key| noted.has(key.as_bytes())).collect()
    }

    #[test]
    fn a_note_outlives_a_crash_and_goes_with_the_compaction_that_began_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let leftovers = Leftovers::open(dir.path());
        assert!(leftovers.are_unknown());
        assert_eq!(has(&leftovers), "abcdef");
        leftovers.found(Vec::new()).unwrap();
        assert_eq!(has(&leftovers), "");
        remove(&leftovers, "b", "d");
        let again = Leftovers::open(dir.path());
        assert!(!again.are_unknown());
        assert_eq!(has(&again), "bc");
        let (number, worked) = again.next().unwrap();
        assert_eq!(worked, span("b", "d"));
        // What is removed meanwhile is not what that compaction works through.
        remove(&again, "b", "c");
        again.done(number, true).unwrap();
        assert_eq!(has(&again), "b");
        let (number, _) = again.next().unwrap();
        assert!(again.next().is_none());
        again.done(number, false).unwrap();
        let (number, _) = again.next().unwrap();
        again.done(number, true).unwrap();
        assert_eq!(has(&Leftovers::open(dir.path())), "");
    }

    #[test]
    fn nothing_is_worked_through_before_it_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let leftovers = Leftovers::open(dir.path());
        leftovers.found(Vec::new()).unwrap();
        let removal = || {
            assert_eq!(has(&leftovers), "b");
            assert!(leftovers.next().is_none());
            Ok(())
        };
        leftovers.around(span("b", "c"), removal).unwrap();
        assert!(leftovers.next().is_some());
    }

    #[test]
    fn a_removal_that_fails_and_is_repeated_leaves_no_note_for_ever() {
        let place = tempfile::tempdir().unwrap();
        let dir = place.path().join("data");
        std::fs::create_dir(&dir).unwrap();
        let leftovers = Leftovers::open(&dir);
        leftovers.found(Vec::new()).unwrap();
        remove(&leftovers, "a", "b");
        std::fs::remove_dir_all(&dir).unwrap();
        assert!(leftovers.around(span("b", "c"), || Ok(())).is_err(), "the note is not durable");
        assert_eq!(has(&leftovers), "a");
        std::fs::create_dir(&dir).unwrap();
        let fails = || Err(StoreError::corrupt("a removal that fails"));
        assert!(leftovers.around(span("b", "c"), fails).is_err());
        remove(&leftovers, "b", "c");
        assert_eq!(has(&Leftovers::open(&dir)), "ab");
        while let Some((number, _)) = leftovers.next() {
            leftovers.done(number, true).unwrap();
        }
        assert_eq!(has(&leftovers), "");
    }

    #[test]
    fn notes_that_touch_become_one_and_there_are_never_too_many() {
        let dir = tempfile::tempdir().unwrap();
        let leftovers = Leftovers::open(dir.path());
        leftovers.found(Vec::new()).unwrap();
        remove(&leftovers, "a", "b");
        remove(&leftovers, "d", "e");
        assert_eq!(has(&leftovers), "ad");
        remove(&leftovers, "b", "d");
        assert_eq!(leftovers.lock().known.len(), 1);
        for number in 0..2 * LEFTOVER_NOTES_MAX {
            remove(&leftovers, &format!("f{number:06}"), &format!("f{number:06}x"));
        }
        assert!(leftovers.lock().known.len() <= LEFTOVER_NOTES_MAX);
        assert!(leftovers.noted().has(b"f000003"));
    }

    #[test]
    fn what_cannot_be_read_says_that_leftovers_may_be_anywhere() {
        let dir = tempfile::tempdir().unwrap();
        let leftovers = Leftovers::open(dir.path());
        leftovers.found(vec![span("b", "c")]).unwrap();
        let path = dir.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            std::fs::write(&path, &flipped).unwrap();
            assert_eq!(has(&Leftovers::open(dir.path())), "abcdef", "byte {at}");
            std::fs::write(&path, &whole[..at]).unwrap();
            assert_eq!(has(&Leftovers::open(dir.path())), "abcdef", "{at} bytes");
        }
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        let spans = [Span { from: b"\0\0\0\x01b".to_vec(), to: b"\0\0\0\x01m".to_vec() }];
        crate::documented::check("leftovers", &render(&spans.iter().collect::<Vec<_>>()));
    }
}
