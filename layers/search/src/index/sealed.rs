//! A directory that seals every file with the key of its table (t5).
//!
//! A file is a sequence of sealed blocks. The name of the part, that of the file, and the number of the block are
//! associated data. Postings and positions are opened block by block. The other files stay in memory while they are used.

use crate::limits::SEALED_BLOCK_BYTES;
use crate::lock;
use ebla_keys::{Key, TableKey, TableKeys};
use std::collections::HashMap;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use tantivy::directory::error::{DeleteError, LockError, OpenReadError, OpenWriteError};
use tantivy::directory::{
    AntiCallToken, DirectoryLock, FileHandle, Lock, MmapDirectory, OwnedBytes, TerminatingWrite,
    WatchCallback, WatchHandle, WritePtr,
};
use tantivy::{Directory, HasLen};

#[derive(Clone, Debug)]
pub(super) struct SealedDirectory {
    inner: MmapDirectory,
    cipher: Cipher,
    open: Arc<Mutex<HashMap<PathBuf, Weak<dyn FileHandle>>>>,
}

#[derive(Clone)]
struct Cipher {
    keys: Arc<TableKeys>,
    name: String,
    /// What sealing adds to a block.
    overhead: usize,
}

impl std::fmt::Debug for Cipher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl Cipher {
    fn of(&self, file: &Path) -> Self {
        Self { name: format!("{}/{}", self.name, file.display()), ..self.clone() }
    }

    fn seal(&self, block: usize, plain: &[u8]) -> bytes::Bytes {
        self.keys.seal_message(format!("{}/{block}", self.name).as_bytes(), plain)
    }

    fn open(&self, block: usize, sealed: &[u8]) -> io::Result<Vec<u8>> {
        self.keys
            .open_message(format!("{}/{block}", self.name).as_bytes(), sealed)
            .map(Vec::from)
            .map_err(io::Error::other)
    }
}

impl SealedDirectory {
    pub(super) fn new(inner: MmapDirectory, name: String, key: Key) -> io::Result<Self> {
        let keys = TableKeys::new([Arc::new(TableKey::new(1, key).map_err(io::Error::other)?)])
            .expect("there is a key");
        let cipher = Cipher { overhead: keys.seal_message(&[], &[]).len(), keys: Arc::new(keys), name };
        Ok(Self { inner, cipher, open: Arc::default() })
    }
}

impl Directory for SealedDirectory {
    fn get_file_handle(&self, path: &Path) -> Result<Arc<dyn FileHandle>, OpenReadError> {
        if let Some(open) = lock(&self.open).get(path).and_then(Weak::upgrade) {
            return Ok(open);
        }
        let file = SealedFile {
            inner: self.inner.get_file_handle(path)?,
            cipher: self.cipher.of(path),
            last: Mutex::default(),
        };
        let file: Arc<dyn FileHandle> =
            match path.extension().is_some_and(|kind| kind == "idx" || kind == "pos") {
                true => Arc::new(file),
                false => Arc::new(
                    file.read_bytes(0..file.len())
                        .map_err(|error| OpenReadError::wrap_io_error(error, path.to_owned()))?,
                ),
            };
        lock(&self.open).insert(path.to_owned(), Arc::downgrade(&file));
        Ok(file)
    }

    fn delete(&self, path: &Path) -> Result<(), DeleteError> {
        lock(&self.open).remove(path);
        self.inner.delete(path)
    }

    fn exists(&self, path: &Path) -> Result<bool, OpenReadError> {
        self.inner.exists(path)
    }

    fn open_write(&self, path: &Path) -> Result<WritePtr, OpenWriteError> {
        Ok(BufWriter::new(Box::new(SealingWriter {
            inner: self.inner.open_write(path)?,
            cipher: self.cipher.of(path),
            block: Vec::new(),
            blocks: 0,
        })))
    }

    fn atomic_read(&self, path: &Path) -> Result<Vec<u8>, OpenReadError> {
        self.cipher
            .of(path)
            .open(0, &self.inner.atomic_read(path)?)
            .map_err(|error| OpenReadError::wrap_io_error(error, path.to_owned()))
    }

    fn atomic_write(&self, path: &Path, data: &[u8]) -> io::Result<()> {
        self.inner.atomic_write(path, &self.cipher.of(path).seal(0, data))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.inner.sync_directory()
    }

    fn acquire_lock(&self, lock: &Lock) -> Result<DirectoryLock, LockError> {
        self.inner.acquire_lock(lock)
    }

    fn watch(&self, _: WatchCallback) -> tantivy::Result<WatchHandle> {
        Ok(WatchHandle::empty())
    }
}

#[derive(Debug)]
struct SealedFile {
    inner: Arc<dyn FileHandle>,
    cipher: Cipher,
    /// A merge reads many short lists from each block.
    last: Mutex<Option<(usize, OwnedBytes)>>,
}

impl SealedFile {
    fn block(&self, number: usize) -> io::Result<OwnedBytes> {
        if let Some((_, block)) = lock(&self.last).as_ref().filter(|(last, _)| *last == number) {
            return Ok(block.clone());
        }
        let size = SEALED_BLOCK_BYTES + self.cipher.overhead;
        let block = OwnedBytes::new(self.cipher.open(
            number,
            &self.inner.read_bytes(number * size..self.inner.len().min((number + 1) * size))?,
        )?);
        Ok(lock(&self.last).insert((number, block)).1.clone())
    }
}

impl HasLen for SealedFile {
    fn len(&self) -> usize {
        let blocks = self.inner.len().div_ceil(SEALED_BLOCK_BYTES + self.cipher.overhead);
        self.inner.len().saturating_sub(blocks * self.cipher.overhead)
    }
}

impl FileHandle for SealedFile {
    fn read_bytes(&self, range: Range<usize>) -> io::Result<OwnedBytes> {
        let mut plain = Vec::with_capacity(range.len());
        for number in range.start / SEALED_BLOCK_BYTES..range.end.div_ceil(SEALED_BLOCK_BYTES) {
            let (block, start) = (self.block(number)?, number * SEALED_BLOCK_BYTES);
            plain.extend_from_slice(
                &block[range.start.saturating_sub(start)..block.len().min(range.end - start)],
            );
        }
        Ok(OwnedBytes::new(plain))
    }
}

struct SealingWriter {
    inner: WritePtr,
    cipher: Cipher,
    block: Vec<u8>,
    blocks: usize,
}

impl SealingWriter {
    fn seal(&mut self) -> io::Result<()> {
        self.inner.write_all(&self.cipher.seal(self.blocks, &self.block))?;
        self.blocks += 1;
        self.block.clear();
        Ok(())
    }
}

impl Write for SealingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == SEALED_BLOCK_BYTES {
            self.seal()?;
        }
        self.block.write(&bytes[..bytes.len().min(SEALED_BLOCK_BYTES - self.block.len())])
    }

    /// Only the last block may be short, so the open one stays.
    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl TerminatingWrite for SealingWriter {
    fn terminate_ref(&mut self, token: AntiCallToken) -> io::Result<()> {
        self.seal()?;
        self.inner.terminate_ref(token)
    }
}
