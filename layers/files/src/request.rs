//! Edits. Each is idempotent, or needs a receipt before it can be repeated. An answer is a `Result` of what its request
//! names, or of the reason and the message of a refusal.

use crate::Result;
use crate::file::{Attributes, ByteRange, Condition, Entry, Hash, Labels, Upload, UploadId};
use crate::record::{Parts, decode};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_kernel::range::KeyRange;

/// The name of the dialect, and of the shape.
pub(crate) const FILES: &str = "files";

/// The definition of the kind [`FILES`] with the milliseconds for which an idle upload stays.
pub(crate) const KEEP_UPLOADS_MS: &str = "keep_uploads_ms";

/// On the wire it follows its path.
#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) enum Request {
    /// Gives the file row and its timestamp. The bytes follow if they are no more than a chunk.
    Read(ByteRange),
    /// The answer is only the chunk. It is empty if there is none.
    Chunk { upload: UploadId, part: u32, number: u32 },
    /// It has no path. Gives a [`Page`].
    List(List),
    /// Gives the upload and its complete parts.
    Parts(UploadId),
    /// Stores a file of up to one chunk, which follows. Gives the file.
    Put(Upload, Condition),
    /// Opens an upload, or resumes the one with its hash. Gives its id and its parts. The last one is new.
    Begin(Upload, Condition),
    /// Gives the id of a new part of a multipart upload.
    OpenPart(UploadId),
    /// Adds the chunk that follows, if the part ends at `offset`. Gives the size of the part.
    Append { upload: UploadId, part: u32, offset: u64 },
    /// Gives the part.
    ClosePart { upload: UploadId, part: u32, number: u32, gateway: Labels },
    /// Gives the file; none if the hash needs another step.
    Commit(Commit),
    /// Gives nothing.
    Abort(UploadId),
    /// Gives the file.
    SetAttributes(Attributes, Condition),
    /// Tells whether the file existed.
    Delete(Condition),
    /// Ends an upload if it is idle for too long, and deletes some rows of an ended one.
    Sweep(UploadId),
    /// Runs the request that follows, unless the path has its receipt (b9). Gives the timestamp of that receipt, or the
    /// least one. The first answer follows.
    Once(Once),
}

#[derive(Clone, Copy, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Once {
    pub token: u128,
    /// If an earlier try may have run: when the first one began, in milliseconds since 1970.
    pub repeats_ms: Option<u64>,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Commit {
    pub upload: UploadId,
    pub parts: Parts,
    pub sha256: Option<Hash>,
    pub gateway: Labels,
    pub condition: Condition,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct List {
    /// The kind of the stored keys: files or uploads.
    pub kind: u8,
    pub keys: KeyRange,
    /// The delimiter counts only behind so many bytes.
    pub prefix_bytes: u32,
    pub delimiter: String,
    pub limit: u32,
}

/// Entries, and the stored keys that are left.
pub(crate) type Page<T> = (Vec<Entry<T>>, Option<KeyRange>);

impl Request {
    pub(crate) fn key(&self, path: &str) -> Bytes {
        if let Self::List(list) = self { list.keys.start().clone() } else { crate::key::file(path) }
    }

    /// Whether a second run could undo the write of another client.
    pub(crate) fn needs_receipt(&self) -> bool {
        matches!(self, Self::Put(..) | Self::SetAttributes(..) | Self::Delete(_))
    }

    pub(crate) fn is_chunk(&self) -> bool {
        matches!(self, Self::Append { .. } | Self::Chunk { .. })
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self, Self::Read(_) | Self::Chunk { .. } | Self::List(_) | Self::Parts(_))
    }
}

pub(crate) fn read_answer<T: BorshDeserialize>(answer: &Bytes) -> Result<(T, Bytes)> {
    match decode::<Result<T, (String, String)>>(answer).ok_or_else(malformed)? {
        (Ok(head), tail) => Ok((head, tail)),
        (Err((reason, message)), _) => {
            Err(Error::new(Reason::parse(&reason).unwrap_or(Reason::Internal), message))
        }
    }
}

pub(crate) fn malformed() -> Error {
    Error::new(Reason::Internal, "the answer about a file is malformed: use a client of the server's version")
        .indefinite()
}
