//! Reads a file as the disk has it.
//!
//! When a sync fails, Linux marks the pages that it could not write as clean, and still returns them to
//! readers. A process that reads them back would take data for durable that never reached the disk.

use rustix::fs::{Advice, fadvise};
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// The bytes of the file `path` on the disk.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    forget_cached(&File::open(path)?)?;
    fs::read(path)
}

/// Makes the kernel drop what it remembers of a file. It keeps pages that are yet to be written, so
/// these are written first; if that fails, the disk is not to be trusted.
fn forget_cached(file: &File) -> io::Result<()> {
    file.sync_all()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    use std::io::IoSliceMut;

    /// Whether the kernel can give bytes of `file` without asking the disk; none if it does not say.
    fn is_cached(file: &File, offset: u64) -> Option<bool> {
        let mut byte = [0];
        match preadv2(file, &mut [IoSliceMut::new(&mut byte)], offset, ReadWriteFlags::NOWAIT) {
            Ok(read) => Some(read == 1),
            Err(Errno::AGAIN) => Some(false),
            Err(_) => None,
        }
    }

    #[test]
    fn what_was_just_written_is_read_from_the_disk() {
        const BYTES: usize = 50_000;
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), [7; BYTES]).unwrap();
        let file = File::open(file.path()).unwrap();
        let places = [0, 20_000, BYTES as u64 - 1];
        if places.map(|place| is_cached(&file, place)) != [Some(true); 3] {
            return; // a file system that does not tell, such as one in memory
        }
        // A probe starts a read, which a fast disk may finish before the probe returns.
        let is_forgotten = |place| {
            (0..100).any(|_| {
                forget_cached(&file).unwrap();
                is_cached(&file, place) == Some(false)
            })
        };
        // The last page goes, too, though it is not full.
        assert_eq!(places.map(is_forgotten), [true; 3]);
    }
}
