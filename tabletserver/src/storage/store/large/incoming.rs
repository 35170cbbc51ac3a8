//! Divides the versions of an arriving range between both engines.
//!
//! RocksDB ingests no blob files, and converting ingested values would need their space twice. So large rows wait as
//! write batches in files, and each file is deleted when its batch is written.

use super::WithLarge;
use super::engine::put;
use crate::storage::store::limits::LARGE_MEMTABLE_BYTES;
use crate::storage::store::{Incoming, Rising, Store, StoreError};
use ebla_kernel::ids::TableId;
use ebla_kernel::key::is_stored_large;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use rocksdb::WriteBatch;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) struct Divided<'a, S> {
    store: &'a WithLarge<S>,
    small: Box<dyn Incoming + 'a>,
    rising: Rising,
    dir: PathBuf,
    /// The full batches, with their checksums.
    files: Vec<(PathBuf, u32)>,
    batch: WriteBatch,
}

impl<'a, S> Divided<'a, S> {
    pub(super) fn new(
        store: &'a WithLarge<S>,
        small: Box<dyn Incoming + 'a>,
        (table, range): (TableId, &KeyRange),
        dir: &Path,
    ) -> Self {
        Self {
            store,
            small,
            rising: Rising::new(table, range),
            dir: dir.to_owned(),
            files: Vec::new(),
            batch: WriteBatch::default(),
        }
    }
}

impl<S: Store> Incoming for Divided<'_, S> {
    fn add(&mut self, stored_key: &[u8], stored_value: &[u8]) -> Result<(), StoreError> {
        if !is_stored_large(stored_key) {
            return self.small.add(stored_key, stored_value);
        }
        self.rising.check(stored_key, stored_value)?;
        if self.batch.size_in_bytes() >= LARGE_MEMTABLE_BYTES / 2 {
            let path = self.dir.join(format!("{:06}.batch", self.files.len()));
            fs::write(&path, self.batch.data()).map_err(failed)?;
            self.files.push((path, crc32fast::hash(self.batch.data())));
            self.batch.clear();
        }
        put(&mut self.batch, stored_key, stored_value);
        Ok(())
    }

    fn install(self: Box<Self>, tombstones: &[RangeTombstone]) -> Result<(), StoreError> {
        let Rising { table, range, .. } = self.rising;
        self.store.of(table).map_or(Ok(()), |engine| engine.clear(table, &range))?;
        let last = Some(self.batch).filter(|batch| !batch.is_empty());
        for batch in self.files.into_iter().map(take_file).chain(last.map(Ok)) {
            let engine = self.store.created()?;
            engine.note(table);
            engine.write(batch.map_err(failed)?, 0)?;
            // The other memtables stay free for uploads.
            engine.flush()?;
        }
        self.small.install(tombstones)?;
        self.store.record()
    }
}

fn take_file((path, checksum): (PathBuf, u32)) -> io::Result<WriteBatch> {
    let data = Some(fs::read(&path)?)
        .filter(|data| crc32fast::hash(data) == checksum)
        .ok_or(io::ErrorKind::InvalidData)?;
    fs::remove_file(path).map(|()| WriteBatch::from_data(&data))
}

fn failed(source: io::Error) -> StoreError {
    StoreError::Engine { tried: "keep arriving rows in a file", source: source.into() }
}
