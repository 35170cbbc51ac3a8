//! The files of a round. They have no order, and are read from end to end.
//!
//! ```text
//!   file  := "EBLARND" · 01 · block ...
//!   block := length (4 LE) · CRC-32 (4 LE) · unpacked length (4 LE) · LZ4 of the Borsh of a `Block`
//! ```

use super::{DATA, directory};
use crate::error::BackupError;
use crate::limits::{ROUND_BLOCK_BYTES, ROUND_BLOCK_BYTES_MAX};
use crate::pace::Pace;
use crate::repository::Repository;
use crate::target::Content;
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::backup::round::Stamped;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::RoundFile;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, ErrorKind, Read as _, Write as _};
use std::path::{Path, PathBuf};

const MAGIC: &[u8; 7] = b"EBLARND";
const VERSION: u8 = 1;
const ENDING: &str = ".rnd";

/// About what a version adds to its key and value.
const VERSION_BYTES: usize = 24;

/// Versions of one table.
#[derive(PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Block {
    /// Its id in the timeline.
    pub table: TableId,
    /// In any order.
    pub versions: Vec<Stamped>,
}

/// A new name for a file of the round that begins at `since`. No attempt reuses one (y4).
#[must_use]
pub fn file_name(since: Hlc) -> String {
    format!("{}-{:016x}{ENDING}", since.0, rand::random::<u64>())
}

/// Where the round of a file begins; none unless [`file_name`] gives such names.
#[must_use]
pub fn since_of(name: &str) -> Option<Hlc> {
    let (since, number) = name.strip_suffix(ENDING)?.split_once('-')?;
    let is_plain = number.bytes().all(|byte| byte.is_ascii_hexdigit());
    since.parse().ok().filter(|_| is_plain).map(Hlc)
}

fn local(error: io::Error) -> BackupError {
    BackupError::local("use a file of a round", error)
}

/// Writes a local file.
pub struct RoundWriter {
    path: PathBuf,
    out: BufWriter<File>,
    block: Block,
    block_bytes: usize,
    bytes: u64,
    versions: u64,
    tables: BTreeSet<TableId>,
}

impl RoundWriter {
    /// Begins a new file.
    ///
    /// # Errors
    /// `Local`.
    pub fn create(path: PathBuf) -> Result<Self, BackupError> {
        let mut out = BufWriter::new(File::create_new(&path).map_err(local)?);
        out.write_all(&[&MAGIC[..], &[VERSION]].concat()).map_err(local)?;
        let block = Block { table: TableId(0), versions: Vec::new() };
        Ok(Self { path, out, block, block_bytes: 0, bytes: 0, versions: 0, tables: BTreeSet::new() })
    }

    /// Adds a version.
    ///
    /// # Errors
    /// `Local`.
    pub fn add(&mut self, table: TableId, version: Stamped) -> Result<(), BackupError> {
        if table != self.block.table || self.block_bytes >= ROUND_BLOCK_BYTES {
            self.close_block().map_err(local)?;
            self.block.table = table;
        }
        self.block_bytes += VERSION_BYTES + version.1.bytes();
        self.block.versions.push(version);
        Ok(())
    }

    /// The size of the file so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    fn close_block(&mut self) -> io::Result<()> {
        if self.block.versions.is_empty() {
            return Ok(());
        }
        let packed = lz4_flex::block::compress_prepend_size(&borsh::to_vec(&self.block)?);
        let length = u32::try_from(packed.len()).map_err(io::Error::other)?;
        self.out.write_all(&[length, crc32fast::hash(&packed)].map(u32::to_le_bytes).concat())?;
        self.out.write_all(&packed)?;
        self.bytes += u64::from(length);
        self.versions += self.block.versions.len() as u64;
        self.tables.insert(self.block.table);
        self.block.versions.clear();
        self.block_bytes = 0;
        Ok(())
    }

    /// Ends the file. Gives its path, and its entry without what [`Repository::put_round_file`] adds.
    ///
    /// # Errors
    /// `Local`.
    pub fn finish(mut self, name: String) -> Result<(PathBuf, RoundFile), BackupError> {
        self.close_block().and_then(|()| self.out.flush()).map_err(local)?;
        let (sha256, key_id, tables) = (String::new(), String::new(), self.tables.into_iter().collect());
        Ok((self.path, RoundFile { name, stored_bytes: 0, sha256, key_id, versions: self.versions, tables }))
    }
}

/// Reads a local file.
pub struct RoundReader {
    input: BufReader<File>,
    name: String,
    /// By the manifest.
    versions_left: u64,
}

impl RoundReader {
    /// Opens the local copy of `file`.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat`, `Local`.
    pub fn open(path: &Path, file: &RoundFile) -> Result<Self, BackupError> {
        let input = BufReader::new(File::open(path).map_err(local)?);
        let mut reader = Self { input, name: file.name.clone(), versions_left: file.versions };
        match reader.take(MAGIC.len() + 1)?.strip_prefix(MAGIC) {
            Some([VERSION]) => Ok(reader),
            Some([version]) if *version > VERSION => Err(BackupError::NewerFormat(format!(
                "{} has format {version}, but this release knows only {VERSION}: use a newer release",
                file.name
            ))),
            Some(_) | None => Err(reader.damaged("has an unknown header")),
        }
    }

    fn damaged(&self, what: &str) -> BackupError {
        BackupError::damaged(&self.name, what)
    }

    fn take(&mut self, length: usize) -> Result<Vec<u8>, BackupError> {
        let mut bytes = vec![0; length];
        match self.input.read_exact(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(self.damaged("is cut short")),
            read => read.map(|()| bytes).map_err(local),
        }
    }

    /// The next block; none at the end.
    ///
    /// # Errors
    /// `Damaged`, `Local`.
    pub fn next_block(&mut self) -> Result<Option<Block>, BackupError> {
        if self.input.fill_buf().map_err(local)?.is_empty() {
            return if self.versions_left == 0 { Ok(None) } else { Err(self.damaged("is cut short")) };
        }
        let head = self.take(8)?;
        let size = |bytes: &[u8]| {
            Some(u32::from_le_bytes(*bytes.first_chunk()?) as usize)
                .filter(|size| *size <= ROUND_BLOCK_BYTES_MAX)
        };
        let length = size(&head).ok_or_else(|| self.damaged("has a block that is too long"))?;
        let packed = self.take(length)?;
        let unpack = || {
            let size = size(&packed).filter(|_| crc32fast::hash(&packed).to_le_bytes() == head[4..])?;
            let block: Block =
                borsh::from_slice(&lz4_flex::block::decompress(&packed[4..], size).ok()?).ok()?;
            Some((self.versions_left.checked_sub(block.versions.len() as u64)?, block))
        };
        let (left, block) = unpack().ok_or_else(|| self.damaged("has a malformed block"))?;
        self.versions_left = left;
        Ok(Some(block))
    }
}

pub(super) fn place(timeline: &str, name: &str) -> Result<String, BackupError> {
    let place = format!("{}{DATA}{name}", directory(timeline)?);
    since_of(name).ok_or_else(|| BackupError::damaged(&place, "is not a valid name"))?;
    Ok(place)
}

impl Repository {
    /// Puts a finished file, encrypted unless `key_id` is empty. Gives its whole entry.
    ///
    /// # Errors
    /// `Key`, and as the target says.
    pub async fn put_round_file(
        &self,
        timeline: &str,
        (path, file): (&Path, RoundFile),
        key_id: &str,
        pace: &dyn Pace,
    ) -> Result<RoundFile, BackupError> {
        let place = place(timeline, &file.name)?;
        let (stored_bytes, sha256) =
            self.put_at(&place, place.clone(), path, self.key(key_id)?, pace).await?;
        Ok(RoundFile { stored_bytes, sha256, key_id: key_id.to_owned(), ..file })
    }

    /// Brings a file here, checked and decrypted. `to` must not be there yet.
    ///
    /// # Errors
    /// `Damaged`, `Key`, and as the target says.
    pub async fn get_round_file(
        &self,
        timeline: &str,
        file: &RoundFile,
        to: &Path,
        pace: &dyn Pace,
    ) -> Result<(), BackupError> {
        let place = place(timeline, &file.name)?;
        let content = Content { bytes: file.stored_bytes, sha256: file.sha256.clone() };
        self.get_at((&place, place.clone()), &content, self.key(&file.key_id)?, to, pace).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::op::{Body, Change};
    use proptest::prelude::*;

    fn written(dir: &Path, rows: &[(u32, u64, Vec<u8>)]) -> (PathBuf, RoundFile, Vec<(TableId, Stamped)>) {
        let version = |(table, ts, bytes): &(u32, u64, Vec<u8>)| {
            let (key, body) = (bytes.clone().into(), Body::Value(bytes.repeat(2_000).into()));
            (TableId(*table), (Hlc(*ts), Change::Put { key, body, expires_ms: None }))
        };
        let versions: Vec<_> = rows.iter().map(version).collect();
        let mut writer = RoundWriter::create(dir.join("file")).unwrap();
        versions.iter().for_each(|(table, version)| writer.add(*table, version.clone()).unwrap());
        let (path, file) = writer.finish(file_name(Hlc(7))).unwrap();
        (path, file, versions)
    }

    fn read(path: &Path, file: &RoundFile) -> Result<Vec<(TableId, Stamped)>, BackupError> {
        let (mut reader, mut all) = (RoundReader::open(path, file)?, Vec::new());
        while let Some(Block { table, versions }) = reader.next_block()? {
            all.extend(versions.into_iter().map(|version| (table, version)));
        }
        Ok(all)
    }

    fn rows() -> impl Strategy<Value = Vec<(u32, u64, Vec<u8>)>> {
        prop::collection::vec((0..2_u32, any::<u64>(), prop::collection::vec(any::<u8>(), 1..60)), 1..12)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn versions_come_back_and_no_damage_goes_unnoticed(rows in rows(), at: prop::sample::Index, bit in 0..8_u8) {
            let dir = tempfile::tempdir().unwrap();
            let (path, file, versions) = written(dir.path(), &rows);
            prop_assert_eq!(since_of(&file.name), Some(Hlc(7)));
            prop_assert_eq!(read(&path, &file).unwrap(), versions);
            let mut bytes = std::fs::read(&path).unwrap();
            let at = at.index(bytes.len());
            std::fs::write(&path, &bytes[..at]).unwrap();
            prop_assert!(read(&path, &file).is_err());
            bytes[at] ^= 1 << bit;
            std::fs::write(&path, &bytes).unwrap();
            prop_assert!(read(&path, &file).is_err());
        }
    }
}
