//! The logs of RocksDB: what was committed (`*.log`) and which files there are (`MANIFEST-*`).
//!
//! A log is blocks of 32 KiB with records `crc32c, masked (4 LE) · length (2 LE) · type (1) · body`. No
//! checksum covers the length. One that is too long at the end of the log is taken for a torn last
//! record, and with it everything behind is dropped without a word. So a readable record behind an
//! unreadable one is looked for here.

use crate::disk;
use crate::reach::Reach;
use crate::sectors::has_unwritten;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

const BLOCK_BYTES: usize = 32 * 1024;
const HEADER_BYTES: usize = 7;
/// Types of records: whole ones, and first, middle and last parts.
const TYPES: std::ops::RangeInclusive<u8> = 1..=4;

/// The damage in the logs of the RocksDB in `dir`, as far as they show it; nothing if there is none.
///
/// # Errors
/// When a file cannot be read.
pub fn inspect(dir: &Path) -> io::Result<Option<String>> {
    for path in logs(dir)? {
        if let Some(offset) = damage_in(&disk::read(&path)?) {
            return Ok(Some(format!("{} is broken at byte {offset}", path.display())));
        }
    }
    Ok(None)
}

/// The end of the readable records in the current manifest of the RocksDB in `dir`; the default if there is none.
/// Records before `known` are not read again. The engine may be running: the place is durable on return.
///
/// # Errors
/// When a file cannot be read or synced.
pub fn manifest_end(dir: &Path, known: Reach) -> io::Result<Reach> {
    // A running engine may replace the manifest that `CURRENT` has just named.
    let (number, mut file) = match open_manifest(dir).or_else(|_| open_manifest(dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Reach::default()),
        opened => opened?,
    };
    let start = if number == known.file { known.bytes - known.bytes % BLOCK_BYTES as u64 } else { 0 };
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(start))?;
    file.read_to_end(&mut bytes)?;
    let end = Reach { file: number, bytes: start + readable_bytes(&bytes) as u64 };
    // A compaction may not have synced its record yet.
    if end != known {
        file.sync_data()?;
    }
    if end.file != known.file {
        File::open(dir)?.sync_all()?;
    }
    Ok(end)
}

fn open_manifest(dir: &Path) -> io::Result<(u64, File)> {
    let name = String::from_utf8(fs::read(dir.join("CURRENT"))?).unwrap_or_default();
    let name = name.trim_end();
    let number = name.strip_prefix("MANIFEST-").and_then(|number| number.parse().ok());
    Ok((number.ok_or(io::ErrorKind::NotFound)?, File::open(dir.join(name))?))
}

fn logs(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let files = match fs::read_dir(dir) {
        Ok(files) => files,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut logs = Vec::new();
    for file in files {
        let path = file?.path();
        let is_manifest =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"MANIFEST-"));
        if is_manifest || path.extension().is_some_and(|extension| extension == "log") {
            logs.push(path);
        }
    }
    logs.sort_unstable();
    Ok(logs)
}

/// Where the first unreadable record begins. `bytes` begin with a block.
fn readable_bytes(bytes: &[u8]) -> usize {
    let mut offset = 0;
    while offset < bytes.len() {
        let left = BLOCK_BYTES - offset % BLOCK_BYTES;
        offset += match read_record(bytes, offset) {
            Some(len) => len,
            None if left < HEADER_BYTES => left,
            None => break,
        };
    }
    offset.min(bytes.len())
}

/// Where a log is broken although readable records follow, and all of it was written.
fn damage_in(bytes: &[u8]) -> Option<usize> {
    let offset = readable_bytes(bytes);
    let behind = (offset + 1..bytes.len()).find(|at| {
        bytes.get(at + 6).is_some_and(|kind| TYPES.contains(kind)) && read_record(bytes, *at).is_some()
    })?;
    (!has_unwritten(&bytes[offset..behind], offset)).then_some(offset)
}

/// The length of the record at `at`, if it is whole.
fn read_record(bytes: &[u8], at: usize) -> Option<usize> {
    let in_block = &bytes[at..bytes.len().min((at / BLOCK_BYTES + 1) * BLOCK_BYTES)];
    let (header, _) = in_block.split_first_chunk::<HEADER_BYTES>()?;
    let [c0, c1, c2, c3, l0, l1, kind] = *header;
    let len = HEADER_BYTES + usize::from(u16::from_le_bytes([l0, l1]));
    let checked = in_block.get(HEADER_BYTES - 1..len)?;
    let is_whole = kind != 0 && masked(crc32c::crc32c(checked)) == u32::from_le_bytes([c0, c1, c2, c3]);
    is_whole.then_some(len)
}

/// Checksums are stored so, because data with checksums in it makes poor ones.
fn masked(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xA282_EAD8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(body: &[u8]) -> Vec<u8> {
        let checked = [&[1], body].concat();
        let crc = masked(crc32c::crc32c(&checked)).to_le_bytes();
        [&crc[..], &(body.len() as u16).to_le_bytes(), &checked].concat()
    }

    #[test]
    fn damage_is_told_from_a_torn_tail() {
        let bytes: Vec<u8> = (1..=20).flat_map(|number| record(&[number; 1_000])).collect();
        assert_eq!(damage_in(&bytes), None);
        for len in 19 * 1_007..bytes.len() {
            assert_eq!(damage_in(&bytes[..len]), None);
        }
        for at in 18 * 1_007..19 * 1_007 {
            let mut flipped = bytes.clone();
            flipped[at] ^= 0x40;
            assert_eq!(damage_in(&flipped), Some(18 * 1_007), "byte {at}");
        }
        let mut unwritten = bytes.clone();
        unwritten[10_240..10_752].fill(0);
        assert_eq!(damage_in(&unwritten), None);
    }
}
