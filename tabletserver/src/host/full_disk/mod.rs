//! Writes that a full disk refuses wait, and are tried again when it has space.
//!
//! Each try writes everything again, and relies on nothing that an earlier one has left in a file. Other
//! failures, above all those of a sync, do not wait: they end the server.
//!
//! `reserve.rs` keeps space for a start. `limits.rs` holds every bound with its reason.

mod limits;
pub mod reserve;

pub(crate) use limits::ALLOCATED_AHEAD_BYTES;

use crate::host::disk::statvfs;
use crate::limits::DISK_FULL_PAUSE;
use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tracing::warn;

/// How long writes wait for space on one disk: until the server stops.
pub struct Patience {
    /// A place on the disk.
    path: PathBuf,
    pause: Duration,
    is_over: AtomicBool,
}

impl Patience {
    /// Patience with the disk that holds `path`.
    #[must_use]
    pub fn new(path: &Path) -> Self {
        // Tests have no time to lose.
        let pause = if cfg!(test) { Duration::from_millis(10) } else { DISK_FULL_PAUSE };
        Self { path: path.to_owned(), pause, is_over: AtomicBool::new(false) }
    }

    /// Lets writes fail from now on that would wait: the server stops.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Whether the server stops.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Writes, and again until the disk has space. `waiting` tells people what waits. `is_full` tells which
    /// errors come of a full disk.
    ///
    /// # Errors
    /// Other errors of `write` at once. That of a full disk when the server stops, or when the disk has had
    /// much space for a while and `write` still finds none.
    pub fn with_room<T, E>(
        &self,
        waiting: &str,
        is_full: impl Fn(&E) -> bool,
        mut write: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut is_told = false;
        let mut tried_every = limits::TRIED_FIRST_AFTER;
        let mut has_much_since: Option<Instant> = None;
        loop {
            let written = write();
            if !written.as_ref().is_err_and(&is_full) || self.is_over() {
                return written;
            }
            has_much_since = match self.bytes_free() >= limits::MUCH_ROOM_BYTES {
                true => has_much_since.or_else(|| Some(Instant::now())),
                false => None,
            };
            if has_much_since.is_some_and(|since| since.elapsed() >= limits::IN_VAIN_AFTER) {
                return written;
            }
            if !std::mem::replace(&mut is_told, true) {
                warn!("the disk is full: {waiting} wait until it has space");
            }
            self.rest(tried_every);
            tried_every = (2 * tried_every).min(limits::TRIED_EVERY_MAX);
        }
    }

    /// Waits until another try may succeed, and no longer than `most`.
    fn rest(&self, most: Duration) {
        let began = Instant::now();
        loop {
            sleep(self.pause);
            let has_room = self.bytes_free() >= limits::ROOM_BYTES;
            if has_room || self.is_over() || began.elapsed() >= most {
                return;
            }
        }
    }

    /// As the system says; everything when it does not answer.
    fn bytes_free(&self) -> u64 {
        statvfs(&self.path).map_or(u64::MAX, |(_, bytes_free)| bytes_free)
    }
}

/// Whether an engine or the system says that the disk is full. RocksDB gives no more than a text.
pub(crate) fn says_full(error: &(dyn Error + 'static)) -> bool {
    let mut causes = std::iter::successors(Some(error), |&error| error.source());
    causes.any(|error| {
        let of_system = error.downcast_ref::<io::Error>().map(io::Error::kind);
        of_system == Some(io::ErrorKind::StorageFull) || error.to_string().contains("No space left on device")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_waits_for_room_and_for_nothing_else() {
        let patience = Patience::new(Path::new("/"));
        let is_full = |error: &&str| *error == "full";
        let mut tries = 0;
        let written = patience.with_room("rows", is_full, || {
            tries += 1;
            if tries < 3 { Err("full") } else { Ok(tries) }
        });
        assert_eq!(written, Ok(3));
        assert_eq!(patience.with_room("rows", is_full, || Err::<(), _>("broken")), Err("broken"));
        patience.end();
        assert_eq!(patience.with_room("rows", is_full, || Err::<(), _>("full")), Err("full"));
    }
}
