//! How far a log reaches.
//!
//! A log that lost its end, or all of it, looks like a log that never had it. So its owner keeps the
//! place of a synced batch elsewhere, and a start looks whether the log still reaches it. Such places only
//! rise: files have rising numbers, batches are only added at the end, and the last file is never purged.
//! Batches that are moved out of old files go to files of their own, which do not count here.

use raft_engine::internals::{EventListener, FileBlockHandle, LogQueue};
use std::sync::{Mutex, PoisonError};

/// A place in the files that are appended to. The default is before all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Reach {
    /// Number of the file.
    pub file: u64,
    /// Bytes of it.
    pub bytes: u64,
}

/// The files that a log has. The default is a log without files, or one of which nothing is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Extent {
    /// Number of the first file.
    pub first_file: u64,
    /// Where the last batch ends.
    pub end: Reach,
}

/// Knows where the last batch ends that this process has appended, synced or not.
#[derive(Default)]
pub struct Follower(Mutex<Reach>);

impl Follower {
    /// Where that batch ends.
    #[must_use]
    pub fn reach(&self) -> Reach {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl EventListener for Follower {
    fn on_append_log_file(&self, batch: FileBlockHandle) {
        if batch.id.queue == LogQueue::Append {
            let reach = Reach { file: batch.id.seq, bytes: batch.offset + batch.len as u64 };
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = reach;
        }
    }
}
