//! Opens the logs of masters and tablet servers, and tells a torn tail from damage before.
//!
//! The engine that keeps a log cuts the last file at the first batch that it cannot read, whatever stands
//! behind. So this crate checks the files first. It cuts the rest of a write that a crash interrupted. If
//! synced data is unreadable, it returns an error and changes nothing. Invariants:
//! - the last file of a log is read from the disk, not from what the kernel remembers of it;
//! - no file is used again for another part of a log, so what was not written reads as zeros.
//!
//! This crate does not know the meaning of records.
//!
//! | File | What it holds |
//! |---|---|
//! | `log.rs` | an open log, also beside others in one process |
//! | `zeroing.rs` | zeros ahead of short batches, which shorten their syncs |
//! | `batches.rs`, `lz4.rs` | damage in files of raft-engine, and in their compressed blocks |
//! | `numbers.rs` | gaps in the numbers of entries |
//! | `reach.rs` | from where to where a log reaches |
//! | `store.rs` | damage in the logs of RocksDB, and the end of its manifest |
//! | `sectors.rs`, `disk.rs` | what a power cut leaves of a write; a file as the disk has it |

mod batches;
mod disk;
mod log;
mod lz4;
mod numbers;
mod reach;
mod sectors;
mod store;
mod zeroing;

pub use batches::cut_damage;
pub use log::Log;
pub use reach::{Extent, Follower, Reach};
pub use store::{inspect as inspect_store, manifest_end};

use batches::{inspect, lost_of, remove_unbegun};
use raft_engine::internals::{EventListener, LogQueue};
use raft_engine::{Config, Error, RecoveryMode};
use std::any::Any;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use zeroing::ZeroingFiles;

/// The engine that keeps a log.
type Engine = raft_engine::Engine<ZeroingFiles>;

/// Why a log is not opened.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Something is broken or gone that was synced.
    #[error("{0}")]
    Damaged(String),
    /// The disk failed, or another process has the log.
    #[error("the log cannot be opened")]
    Failed(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Where the files of a log come from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Files {
    /// Each was new when it was first written. A gap in their numbers is a lost file.
    New,
    /// Release 0.1.0 may have used some again. They may end in batches of their earlier use, and old ones
    /// that waited for that may leave gaps: the caller looks whether the log has all entries.
    MaybeReused,
}

/// A log of which nothing was missing.
pub struct Opened {
    /// The log.
    pub engine: Log,
    /// Knows how far it reaches from now on.
    pub written: Arc<Follower>,
    /// What was there.
    pub found: Extent,
}

/// Opens the log in `config.dir`, creating it if there is none. A torn last batch is cut.
///
/// # Errors
/// [`LogError`]; the files are as they were if something is damaged.
pub fn open(config: Config, files: Files) -> Result<Log, LogError> {
    open_with(config, files, Extent::default(), Vec::new()).map(|(engine, _)| engine)
}

/// Opens a log of new files as [`open`] does, if it still has everything that `wanted` names.
///
/// # Errors
/// [`LogError`]; the files are as they were if something is damaged or gone.
pub fn open_whole(config: Config, wanted: Extent) -> Result<Opened, LogError> {
    let written = Arc::new(Follower::default());
    let listeners = vec![Arc::clone(&written) as Arc<dyn EventListener>];
    let (engine, found) = open_with(config, Files::New, wanted, listeners)?;
    Ok(Opened { engine, written, found })
}

/// Number of the first file that a log has now.
#[must_use]
pub fn first_file(log: &Log) -> u64 {
    log.file_span(LogQueue::Append).0
}

fn open_with(
    config: Config,
    files: Files,
    wanted: Extent,
    listeners: Vec<Arc<dyn EventListener>>,
) -> Result<(Log, Extent), LogError> {
    let dir = config.dir.clone();
    let dir = Path::new(&dir);
    fs::create_dir_all(dir).map_err(failed)?;
    remove_unbegun(dir, wanted.end.file).map_err(failed)?;
    let found = inspect(dir, files).map_err(failed)?.map_err(LogError::Damaged)?;
    if let Some(lost) = lost_of(dir, wanted, found).map_err(failed)? {
        return Err(LogError::Damaged(lost));
    }
    let config =
        Config { recovery_mode: RecoveryMode::TolerateTailCorruption, enable_log_recycle: false, ..config };
    let engine =
        catch_unwind(AssertUnwindSafe(|| Engine::open_with(config, Arc::new(ZeroingFiles), listeners)))
            .map_err(|panic| LogError::Damaged(panic_message(&*panic)))?
            .map_err(
                |error| if is_damage(&error) { LogError::Damaged(error.to_string()) } else { failed(error) },
            )?;
    // The first files of a new log are there after a power cut, too.
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(failed)?;
    Ok((Log::new(engine), found))
}

/// The message of a panic of the engine: it panics where it cannot continue, above all when a sync fails.
#[must_use]
pub fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "the log engine panicked".to_owned())
}

fn failed(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> LogError {
    LogError::Failed(source.into())
}

/// Whether the engine found no space on its disk. Then the log has nothing of what it was to write.
#[must_use]
pub fn is_disk_full(error: &Error) -> bool {
    match error {
        Error::Io(error) => error.kind() == ErrorKind::StorageFull,
        // So it says, after several tries, that there is no space, and nothing else.
        Error::TryAgain(_) => true,
        Error::InvalidArgument(_)
        | Error::Corruption(_)
        | Error::Codec(_)
        | Error::Protobuf(_)
        | Error::EntryCompacted
        | Error::EntryNotFound
        | Error::Full
        | Error::Other(_) => false,
    }
}

fn is_damage(error: &Error) -> bool {
    match error {
        Error::Corruption(_) | Error::Codec(_) | Error::Protobuf(_) => true,
        Error::InvalidArgument(_)
        | Error::Io(_)
        | Error::TryAgain(_)
        | Error::EntryCompacted
        | Error::EntryNotFound
        | Error::Full
        | Error::Other(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_engine::LogBatch;

    /// A full disk has no space for the first bytes of the next file. Later the log continues in the one
    /// before.
    #[test]
    fn a_file_that_was_never_begun_does_not_keep_a_log_from_being_opened() {
        let place = tempfile::tempdir().unwrap();
        let (dir, crashed) = (place.path().join("log"), place.path().join("crashed"));
        let config = |dir: &Path| Config { dir: dir.to_string_lossy().into_owned(), ..Config::default() };
        let engine = open(config(&dir), Files::New).unwrap();
        let mut batch = LogBatch::default();
        batch.put(1, b"k".to_vec(), b"v".to_vec()).unwrap();
        engine.write(&mut batch, true).unwrap();
        fs::create_dir(&crashed).unwrap();
        for file in fs::read_dir(&dir).unwrap() {
            let path = file.unwrap().path();
            fs::copy(&path, crashed.join(path.file_name().unwrap())).unwrap();
        }
        let path = |number: u64| crashed.join(format!("{number:016}.raftlog"));
        // Space that was allocated ahead.
        File::options().write(true).open(path(1)).unwrap().set_len(1 << 20).unwrap();
        fs::write(path(2), b"").unwrap();
        let engine = open(config(&crashed), Files::New).unwrap();
        assert_eq!(engine.get(1, b"k"), Some(b"v".to_vec()));
    }

    #[test]
    fn a_file_that_was_used_and_is_empty_stays_for_people_to_see() {
        let place = tempfile::tempdir().unwrap();
        let path = |number: u64| place.path().join(format!("{number:016}.raftlog"));
        fs::write(path(1), [1; 100]).unwrap();
        fs::write(path(2), b"").unwrap();
        remove_unbegun(place.path(), 2).unwrap();
        assert!(path(2).exists());
        remove_unbegun(place.path(), 1).unwrap();
        assert!(path(1).exists() && !path(2).exists());
    }
}
