//! Checks that the files of a bucket have their chunks, from its stored rows alone.

use crate::key;
use crate::record::{FileRow, decode, pieces};
use bytes::Bytes;
use std::iter::Peekable;

/// The key and the size of each chunk of a file, in key order.
type Chunks = Peekable<Box<dyn Iterator<Item = (Bytes, usize)> + Send>>;

/// Takes the stored rows of a bucket at one timestamp, in key order.
#[derive(Default)]
pub struct ChunkCheck {
    /// The chunks of the last file that have not come yet.
    awaited: Option<Chunks>,
    incomplete: Vec<String>,
}

impl ChunkCheck {
    /// Takes the next row.
    pub fn add(&mut self, stored: &[u8], value: &Bytes) {
        if let Some((path, key::FILE)) = key::parse(stored) {
            self.end_file();
            self.awaited = chunks(path.to_owned(), value);
            if self.awaited.is_none() {
                self.incomplete.push(path.to_owned());
            }
        } else if let Some(awaited) = &mut self.awaited {
            awaited.next_if(|(key, size)| key == stored && *size <= value.len());
        }
    }

    /// The paths of the files that cannot be read to their end.
    #[must_use]
    pub fn finish(mut self) -> Vec<String> {
        self.end_file();
        self.incomplete
    }

    fn end_file(&mut self) {
        if let Some((missing, _)) = self.awaited.take().and_then(|mut awaited| awaited.next()) {
            self.incomplete.push(String::from_utf8_lossy(key::path_of(&missing)).into_owned());
        }
    }
}

/// None if the file row is malformed.
fn chunks(path: String, file_row: &Bytes) -> Option<Chunks> {
    let (FileRow { upload, mut parts, .. }, _) = decode(file_row)?;
    parts.sort_unstable();
    let chunks = pieces(parts, 0..u64::MAX)
        .map(move |piece| (key::chunk(&path, upload, piece.part, piece.number), piece.within.end));
    Some((Box::new(chunks) as Box<dyn Iterator<Item = _> + Send>).peekable())
}
