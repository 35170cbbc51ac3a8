//! Disk space for the next start.
//!
//! A server writes some records before it serves anything, even reads: its run, the bound of its clock, the
//! epoch that it promises. If other programs have filled the disk, the start first removes a file that only
//! keeps space for these records.

use super::limits::RESERVE_BYTES;
use crate::host::disk::statvfs;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use tracing::{debug, warn};

fn file_in(data_dir: &Path) -> PathBuf {
    data_dir.join("reserve")
}

/// Frees the space for a start that finds less on the disk. If another process uses the directory, that one
/// reserves the space again later.
pub fn give(data_dir: &Path) {
    let is_short = statvfs(data_dir).is_some_and(|(_, bytes_free)| bytes_free < RESERVE_BYTES);
    if is_short && fs::remove_file(file_in(data_dir)).is_ok() {
        warn!("the disk is full: the server starts with the space that it has reserved");
    }
}

/// Reserves the space if that has not been done. A server can do without it.
pub fn keep(data_dir: &Path) {
    if let Err(error) = take(&file_in(data_dir), RESERVE_BYTES) {
        debug!(%error, "no space is reserved for a start on a full disk");
    }
}

/// Allocates a file of this size, unless it exists.
pub fn take(path: &Path, bytes: u64) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|file| file.len() == bytes) {
        return Ok(());
    }
    Ok(fallocate(File::create(path)?, FallocateFlags::empty(), 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt as _;

    fn allocated_bytes(path: &Path) -> u64 {
        let inside =
            fs::read_dir(path).into_iter().flatten().map(|file| allocated_bytes(&file.unwrap().path()));
        fs::metadata(path).map_or(0, |file| file.blocks() * 512) + inside.sum::<u64>()
    }

    #[test]
    fn a_start_and_what_its_engines_allocate_ahead_fit_into_the_space() {
        let dir = tempfile::tempdir().unwrap();
        drop(crate::shared_by_tests::open_server(dir.path()));
        let (_opened, node) = crate::shared_by_tests::open_server(dir.path());
        node.clock.extend_bound().unwrap();
        let bytes = allocated_bytes(dir.path());
        assert!(bytes <= RESERVE_BYTES * 5 / 6, "{bytes} bytes");
    }

    #[test]
    fn space_is_kept_while_the_disk_has_more() {
        let dir = tempfile::tempdir().unwrap();
        if take(&file_in(dir.path()), RESERVE_BYTES).is_err() {
            return; // a file system that reserves nothing
        }
        keep(dir.path());
        give(dir.path());
        let kept = fs::metadata(file_in(dir.path())).unwrap();
        assert!(kept.blocks() * 512 >= RESERVE_BYTES, "{kept:?}");
    }
}
