//! Stored values and messages: the format byte, a head in `borsh`, and any bytes of the file.

use crate::file::{Attributes, File, Hash, Upload, UploadId};
use crate::limits::CHUNK_BYTES;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::Hlc;
use std::ops::Range;

const FORMAT: u8 = 1;

/// The size of a chunk, as offsets have it.
pub(crate) const CHUNK: u64 = CHUNK_BYTES as u64;

/// The id and the size of each part of a file.
pub(crate) type Parts = Vec<(u32, u64)>;

/// The head of a file row. Without parts, the bytes of the file follow it.
#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct FileRow {
    pub size: u64,
    pub sha256: Hash,
    pub attributes: Attributes,
    pub upload: UploadId,
    pub parts: Parts,
}

impl FileRow {
    pub(crate) fn into_file(self, path: &str, ts: Hlc) -> File {
        let Self { size, sha256, attributes, upload, .. } = self;
        File { path: path.to_owned(), size, sha256, attributes, upload, ts }
    }
}

/// An upload row.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct UploadRow {
    pub shown: Upload,
    pub is_open: bool,
    /// The id of its newest part. Unless it is multipart, only that one takes chunks.
    pub last_part: u32,
    pub hashed: Hashed,
}

/// The state of SHA-256 after the first bytes of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Hashed {
    /// For a multipart upload, the hash of the list of parts that a commit has named.
    pub parts: Hash,
    pub bytes: u64,
    /// As the crate `sha2` serializes it; empty at first.
    pub state: Vec<u8>,
}

/// The bytes of a range that lie in one chunk.
#[derive(Clone, Debug)]
pub(crate) struct Piece {
    pub part: u32,
    pub number: u32,
    pub within: Range<usize>,
}

impl Piece {
    /// None if the chunk is too short.
    pub(crate) fn of(&self, chunk: &Bytes) -> Option<Bytes> {
        (self.within.end <= chunk.len()).then(|| chunk.slice(self.within.clone()))
    }
}

/// The pieces of a range of a file, in order.
pub(crate) fn pieces(parts: Parts, range: Range<u64>) -> impl Iterator<Item = Piece> + Send {
    let mut before = 0_u64;
    parts.into_iter().flat_map(move |(part, size)| {
        let [start, end] = [range.start, range.end].map(|offset| offset.saturating_sub(before).min(size));
        before = before.saturating_add(size);
        (start / CHUNK..end.div_ceil(CHUNK)).filter(move |_| start < end).map(move |number| {
            let [from, to] =
                [start, end].map(|offset| offset.saturating_sub(number * CHUNK).min(CHUNK) as usize);
            Piece { part, number: number as u32, within: from..to }
        })
    })
}

pub(crate) fn encode(head: &impl BorshSerialize, tail: &[u8]) -> Bytes {
    let mut bytes = Vec::with_capacity(1 + borsh::object_length(head).unwrap_or(0) + tail.len());
    (FORMAT, head).serialize(&mut bytes).expect("a vector takes every write");
    bytes.extend_from_slice(tail);
    bytes.into()
}

pub(crate) fn decode<T: BorshDeserialize>(bytes: &Bytes) -> Option<(T, Bytes)> {
    let mut rest = bytes.strip_prefix(&[FORMAT])?;
    Some((T::deserialize(&mut rest).ok()?, bytes.slice(bytes.len() - rest.len()..)))
}
