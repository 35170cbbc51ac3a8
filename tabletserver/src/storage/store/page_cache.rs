//! Reads of data files that fail instead of waiting for the disk.
//!
//! A get costs several times as much if another thread has to read its block. The block is often in the operating
//! system's page cache, and Linux can fail a read that would wait (`RWF_NOWAIT`). RocksDB has no option for that. So
//! the program intercepts RocksDB's system calls (`ebla/src/no_wait.rs`), and asks [`may_wait`] before each of them.
//!
//! One wait remains: while another thread opens a file, a get of that file waits for RocksDB's lock.
//!
//! A program that embeds Ebla intercepts nothing. There every file read goes to another thread.

use super::limits::{MISSES_IN_A_ROW, MISSES_SKIPPED, WARMING_READ_BYTES};
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// Set once a system call of a get was intercepted.
static IS_INTERCEPTED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static DOING: Cell<Doing> = const { Cell::new(Doing::Other) };
}

/// What this thread does in the store.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Doing {
    Other,
    /// A get that may wait.
    Get,
    /// The same, and it reads ahead.
    GetAhead,
    /// A get that must not wait.
    GetAtOnce,
    /// The same, and one of its system calls would have waited.
    Missed,
}

/// How the last gets at once have ended. If most rows need the disk, the try costs more than it saves.
#[derive(Default)]
pub(super) struct Misses {
    in_a_row: AtomicU8,
}

impl Misses {
    /// Runs a get that must not wait, and gives none if it needs the disk. After several such gets in a row, some are
    /// not tried. Threads may overwrite each other's counts.
    pub(super) fn try_at_once<T>(&self, get: impl FnOnce() -> T) -> Option<T> {
        let misses = self.in_a_row.load(Ordering::Relaxed);
        let is_tried = misses < MISSES_IN_A_ROW;
        let found = if is_tried { at_once(get) } else { None };
        let now = match misses + 1 {
            _ if found.is_some() => 0,
            next if next == MISSES_IN_A_ROW + MISSES_SKIPPED => MISSES_IN_A_ROW - 1,
            next => next,
        };
        if now != misses {
            self.in_a_row.store(now, Ordering::Relaxed);
        }
        found
    }
}

/// Whether a system call of this thread may wait for the disk. If it may not and would, the caller reports that with
/// [`note_miss`] and lets it fail.
#[must_use]
pub fn may_wait() -> bool {
    match DOING.get() {
        Doing::Other => true,
        Doing::Get | Doing::GetAhead => {
            IS_INTERCEPTED.store(true, Ordering::Relaxed);
            true
        }
        Doing::GetAtOnce | Doing::Missed => false,
    }
}

/// The offset and length that this thread should read ahead before it reads at `offset`.
#[must_use]
pub fn ahead_of(offset: i64) -> Option<(i64, usize)> {
    let start = offset - offset % i64::from(WARMING_READ_BYTES);
    (DOING.get() == Doing::GetAhead).then_some((start, WARMING_READ_BYTES as usize))
}

/// Notes that a system call of this thread has failed because it must not wait.
pub fn note_miss() {
    DOING.set(Doing::Missed);
}

/// Whether [`Misses::try_at_once`] keeps system calls from waiting.
pub(super) fn is_intercepted() -> bool {
    IS_INTERCEPTED.load(Ordering::Relaxed)
}

/// Runs a get that may wait.
pub(super) fn waiting<T>(reads_ahead: bool, get: impl FnOnce() -> T) -> T {
    run(if reads_ahead { Doing::GetAhead } else { Doing::Get }, get).0
}

/// Runs a get that must not wait. None if it needs the disk.
pub(super) fn at_once<T>(get: impl FnOnce() -> T) -> Option<T> {
    let (result, doing) = run(Doing::GetAtOnce, get);
    (doing != Doing::Missed).then_some(result)
}

fn run<T>(doing: Doing, get: impl FnOnce() -> T) -> (T, Doing) {
    /// Also ends the get after a panic.
    struct End;

    impl Drop for End {
        fn drop(&mut self) {
            DOING.set(Doing::Other);
        }
    }

    let _end = End;
    DOING.set(doing);
    (get(), DOING.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_warming_get_reads_ahead() {
        let ahead = || ahead_of(300_000);
        assert_eq!(
            [waiting(true, ahead), waiting(false, ahead), ahead()],
            [Some((256 << 10, 128 << 10)), None, None]
        );
    }

    #[test]
    fn only_a_get_at_once_must_not_wait_and_a_miss_voids_its_result() {
        assert_eq!(at_once(may_wait), Some(false));
        assert_eq!(at_once(note_miss), None);
        assert!(may_wait());
        assert_eq!(at_once(|| 7), Some(7), "a miss ends with its get");
    }

    #[test]
    fn after_misses_in_a_row_few_gets_are_tried_until_one_finds_its_row() {
        let (misses, tries) = (Misses::default(), Cell::new(0));
        let miss = || {
            tries.set(tries.get() + 1);
            note_miss();
        };
        (0..MISSES_IN_A_ROW + 3 * (MISSES_SKIPPED + 1))
            .for_each(|_| assert_eq!(misses.try_at_once(miss), None));
        assert_eq!(tries.get(), MISSES_IN_A_ROW + 3);
        assert_eq!((0..).find(|_| misses.try_at_once(|| ()).is_some()), Some(MISSES_SKIPPED));
        assert_eq!(misses.try_at_once(|| 7), Some(7));
    }
}
