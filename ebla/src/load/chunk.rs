//! The rows of a file in chunks with distinct keys, as they are written.

use super::oddity::Oddity;
use super::row::{Line, Lines, LoadedRow};
use bytes::Bytes;
use hashbrown::HashTable;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use tokio::sync::mpsc;

/// Rows at which a chunk is full: enough to share the cost of a log entry, few enough for
/// many chunks in flight.
const CHUNK_ROWS_MAX: usize = 256;

/// Bytes at which a chunk is full.
const CHUNK_BYTES_MAX: usize = 1024 * 1024;

/// Keys that are remembered to find those that come again, at some ten bytes each.
pub const KEYS_REMEMBERED_MAX: usize = 3_500_000;

/// A row and the line that it stood on, counted from 1.
#[derive(Debug)]
pub struct Loaded {
    pub line: u64,
    pub row: LoadedRow,
}

/// A line, and what is to be said of it.
#[derive(Debug)]
pub struct Said<T> {
    pub line: u64,
    pub what: T,
}

/// Some rows with distinct keys, and the lines among them that are none.
#[derive(Default, Debug)]
pub struct Chunk {
    pub rows: Vec<Loaded>,
    pub rejected: Vec<Said<String>>,
    /// The first of its kind, each.
    pub oddities: Vec<Said<Oddity>>,
    /// Lines whose key had stood in the file before.
    pub repeated: Vec<u64>,
}

impl Chunk {
    /// Rejects the rows whose key had stood in the file before.
    pub fn reject_repeated(&mut self) {
        let why = "an earlier line has the same key: remove one, or give --replace to keep the last";
        self.rows.retain(|row| self.repeated.binary_search(&row.line).is_err());
        self.rejected.extend(self.repeated.iter().map(|line| Said { line: *line, what: why.to_owned() }));
    }
}

/// Reads everything into chunks, until the end or an error of the file, or until the receiver is gone.
pub fn read_all(lines: Lines, chunks: &mpsc::Sender<io::Result<Chunk>>) {
    let mut filling = Filling::default();
    let mut seen = Seen::default();
    for line in lines {
        let line = match line {
            Ok(line) => line,
            Err(error) => {
                // What was read before the error is still written.
                let _ = chunks.blocking_send(Ok(filling.chunk));
                let _ = chunks.blocking_send(Err(error));
                return;
            }
        };
        if let Some(full) = filling.add(line, &mut seen)
            && chunks.blocking_send(Ok(full)).is_err()
        {
            return;
        }
    }
    let _ = chunks.blocking_send(Ok(filling.chunk));
}

/// What of a file has been seen before.
#[derive(Default)]
struct Seen {
    /// Hashes of keys.
    keys: HashTable<u64>,
    hasher: RandomState,
    oddities: HashSet<Oddity>,
}

impl Seen {
    /// Whether the key has come before, and is known still.
    fn has(&mut self, key: &Bytes) -> bool {
        let hash = self.hasher.hash_one(key);
        let is_known = self.keys.find(hash, |known| *known == hash).is_some();
        if !is_known && self.keys.len() < KEYS_REMEMBERED_MAX {
            self.keys.insert_unique(hash, hash, |known| *known);
        }
        is_known
    }
}

/// A chunk that grows.
#[derive(Default)]
struct Filling {
    chunk: Chunk,
    keys: HashSet<Bytes>,
    bytes: usize,
}

impl Filling {
    /// Adds a line; gives the chunk back when it is full or already has the row's key.
    fn add(&mut self, line: Line, seen: &mut Seen) -> Option<Chunk> {
        let is_full = match &line.parsed {
            Ok((row, _)) => {
                self.keys.contains(&row.key)
                    || self.chunk.rows.len() >= CHUNK_ROWS_MAX
                    || (!self.chunk.rows.is_empty() && self.bytes + row.bytes() > CHUNK_BYTES_MAX)
            }
            Err(_) => self.chunk.rejected.len() >= CHUNK_ROWS_MAX,
        };
        let full = is_full.then(|| std::mem::take(self).chunk);
        let number = line.number;
        match line.parsed {
            Ok((row, oddity)) => {
                let is_new = |oddity: &Oddity| seen.oddities.insert(oddity.clone());
                self.chunk.oddities.extend(
                    oddity
                        .into_iter()
                        .flat_map(Oddity::each)
                        .filter(is_new)
                        .map(|what| Said { line: number, what }),
                );
                self.chunk.repeated.extend(seen.has(&row.key).then_some(number));
                self.bytes += row.bytes();
                self.keys.insert(row.key.clone());
                self.chunk.rows.push(Loaded { line: number, row });
            }
            Err(what) => self.chunk.rejected.push(Said { line: number, what }),
        }
        full
    }
}

#[cfg(test)]
mod tests {
    use super::super::line::TextLines;
    use super::super::tsv;
    use super::*;

    #[test]
    fn chunks_have_distinct_keys_and_lose_no_line() {
        let (sender, mut receiver) = mpsc::channel(100);
        let file: &[u8] = b"a\t1\nb\t2\nbad\na\t3\n\nc \t4\nd \t5\nb\t6";
        read_all(Box::new(TextLines::new(file, Box::new(tsv::parse))), &sender);
        drop(sender);
        let mut chunks = Vec::new();
        while let Some(chunk) = receiver.blocking_recv() {
            let mut chunk = chunk.unwrap();
            chunk.reject_repeated();
            chunks.push((
                chunk.rows.iter().map(|row| row.line).collect::<Vec<_>>(),
                chunk.rejected.iter().map(|rejected| rejected.line).collect::<Vec<_>>(),
                chunk.repeated,
                chunk.oddities.iter().map(|oddity| oddity.line).collect::<Vec<_>>(),
            ));
        }
        assert_eq!(
            chunks,
            [(vec![1, 2], vec![3], vec![], vec![]), (vec![6, 7], vec![4, 8], vec![4, 8], vec![6])]
        );
    }
}
