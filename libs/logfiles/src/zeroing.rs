//! The files of a log, with zeros written ahead of short batches.
//!
//! The engine allocates space ahead. But when a batch first touches a block of that space, the file system must
//! record that the block is in use now. The sync then waits for two writes to the disk, one after the other. Blocks
//! that hold zeros are in use already, so one write is enough.
//!
//! Invariants:
//! - zeros stand only behind the last batch, where the file reads as zeros anyway;
//! - they stand only in allocated space, so they fill no disk and make no file longer.

use raft_engine::env::{DefaultFileSystem, FileSystem, Permission, WriteExt};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

/// Longest batch that zeros are written for. A longer one would lose more time to its zeros than they save.
const SHORT_BYTES_MAX: usize = 64 * 1024;

/// Zeros that share the sync of one batch. They take about as long as that sync alone.
const AHEAD_BYTES: usize = 256 * 1024;

/// Zeros of one system call. Linux may cache them as one large page, which each short batch then dirties as a whole.
static ZEROS: [u8; 16 * 1024] = [0; _];

/// The engine's own file system, with writers that write zeros ahead.
pub struct ZeroingFiles;

impl FileSystem for ZeroingFiles {
    type Handle = <DefaultFileSystem as FileSystem>::Handle;
    type Reader = <DefaultFileSystem as FileSystem>::Reader;
    type Writer = Zeroing<<DefaultFileSystem as FileSystem>::Writer>;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        DefaultFileSystem.create(path)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        DefaultFileSystem.open(path, permission)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        DefaultFileSystem.rename(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        DefaultFileSystem.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        DefaultFileSystem.new_writer(handle).map(Zeroing::new)
    }
}

/// Appends to a file, and writes zeros ahead.
pub struct Zeroing<W> {
    file: W,
    /// End of the zeros that were written.
    zeroed: usize,
    /// End of the space that was allocated.
    allocated: usize,
}

impl<W: Write + Seek> Zeroing<W> {
    fn new(file: W) -> Self {
        Self { file, zeroed: 0, allocated: 0 }
    }

    /// Writes zeros from the position of the file on, if the next batch of so many bytes would find none.
    fn zero_ahead(&mut self, batch_bytes: usize) -> io::Result<()> {
        let position = self.file.stream_position()?;
        let end = usize::try_from(position).map_err(io::Error::other)?;
        if end + batch_bytes <= self.zeroed {
            return Ok(());
        }
        let (from, to) = (self.zeroed.max(end), self.allocated.min(end + AHEAD_BYTES));
        self.file.seek(SeekFrom::Start(from as u64))?;
        // Batches are as safe without zeros. If the disk has failed, their sync tells.
        let _ = (from..to)
            .step_by(ZEROS.len())
            .try_for_each(|at| self.file.write_all(&ZEROS[..ZEROS.len().min(to - at)]));
        self.zeroed = to;
        self.file.seek(SeekFrom::Start(position)).map(drop)
    }
}

impl<W: Write + Seek> Write for Zeroing<W> {
    fn write(&mut self, batch: &[u8]) -> io::Result<usize> {
        let written = self.file.write(batch)?;
        if batch.len() <= SHORT_BYTES_MAX {
            self.zero_ahead(batch.len())?;
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl<W: Seek> Seek for Zeroing<W> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl<W: WriteExt> WriteExt for Zeroing<W> {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        (self.zeroed, self.allocated) = (0, 0);
        self.file.truncate(offset)
    }

    fn allocate(&mut self, offset: usize, bytes: usize) -> io::Result<()> {
        self.file.allocate(offset, bytes)?;
        self.allocated = offset + bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    /// What a file has where nothing was written.
    const UNWRITTEN: u8 = 0xFF;

    /// A file in memory, in which allocated space is told from zeros.
    #[derive(Default)]
    struct File(Cursor<Vec<u8>>);

    impl Write for File {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl Seek for File {
        fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
            self.0.seek(to)
        }
    }

    impl WriteExt for File {
        fn truncate(&mut self, offset: usize) -> io::Result<()> {
            self.0.get_mut().truncate(offset);
            self.0.set_position(offset as u64);
            Ok(())
        }

        fn allocate(&mut self, offset: usize, bytes: usize) -> io::Result<()> {
            self.0.get_mut().resize(offset + bytes, UNWRITTEN);
            Ok(())
        }
    }

    /// Each byte of the file, and how often it stands in a row.
    fn runs(log: &Zeroing<File>) -> Vec<(u8, usize)> {
        log.file.0.get_ref().chunk_by(PartialEq::eq).map(|run| (run[0], run.len())).collect()
    }

    #[test]
    fn short_batches_land_on_zeros_and_stay_whole() {
        const BATCH: usize = 10_000;
        let mut log = Zeroing::new(File::default());
        log.allocate(0, 100 * BATCH + 7).unwrap();
        for number in 1..=100 {
            let at = usize::from(number - 1) * BATCH;
            let finds_zeros = log.file.0.get_ref()[at..at + BATCH].iter().all(|byte| *byte == 0);
            assert_eq!(finds_zeros, number > 1, "batch {number}");
            log.write_all(&[number; BATCH]).unwrap();
        }
        let batches = (1..=100).map(|number| (number, BATCH));
        assert_eq!(runs(&log), batches.chain([(0, 7)]).collect::<Vec<_>>());
    }

    #[test]
    fn long_batches_get_no_zeros() {
        let (mut log, long) = (Zeroing::new(File::default()), SHORT_BYTES_MAX + 1);
        log.allocate(0, 10 * long).unwrap();
        log.write_all(&vec![1; long]).unwrap();
        assert_eq!(runs(&log), [(1, long), (UNWRITTEN, 9 * long)]);
        log.write_all(&[2]).unwrap();
        assert_eq!(runs(&log)[..3], [(1, long), (2, 1), (0, AHEAD_BYTES)]);
    }

    #[test]
    fn zeros_take_no_space_that_was_not_allocated() {
        let mut log = Zeroing::new(File::default());
        log.write_all(&[1; 10]).unwrap();
        assert_eq!(runs(&log), [(1, 10)]);
        log.allocate(10, 100).unwrap();
        log.write_all(&[2; 10]).unwrap();
        assert_eq!(runs(&log), [(1, 10), (2, 10), (0, 90)]);
        log.truncate(15).unwrap();
        log.write_all(&[3; 10]).unwrap();
        assert_eq!(runs(&log), [(1, 10), (2, 5), (3, 10)]);
    }
}
