//! What programs see of files and uploads.

use crate::limits::{FILE_BYTES_MAX, META_BYTES_MAX, PATH_BYTES_MAX};
use crate::{Result, bad_request};
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_client::{Error, Hlc, Reason};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

/// Names and their values.
pub type Labels = BTreeMap<String, String>;

/// A SHA-256. Its text is what `sha256sum` prints.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Hash(pub [u8; 32]);

/// Names an upload. Its text has 32 hexadecimal digits, and later uploads sort higher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct UploadId(pub(crate) [u8; 16]);

/// A stored file.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct File {
    /// Its id.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// As the leader has computed it.
    pub sha256: Hash,
    /// What its writer has said of it.
    pub attributes: Attributes,
    /// The upload that has stored it.
    pub upload: UploadId,
    /// The timestamp of its commit.
    pub ts: Hlc,
}

/// What a writer says of a file.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Attributes {
    /// A media type; empty if it is unknown.
    pub content_type: String,
    /// The user's metadata.
    pub meta: Labels,
    /// What a gateway keeps for its protocol, such as other checksums.
    pub gateway: Labels,
}

/// An open upload.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Upload {
    /// That of its file.
    pub path: String,
    /// Its name.
    pub id: UploadId,
    /// Whether its parts arrive independently, and its commit names them.
    pub is_multipart: bool,
    /// The expected hash. A `put` with the same one resumes it.
    pub sha256: Option<Hash>,
    /// Those of its file.
    pub attributes: Attributes,
    /// Received so far.
    pub bytes: u64,
    /// Milliseconds since 1970.
    pub began_ms: u64,
    /// The same for its last write.
    pub written_ms: u64,
}

/// A part of an upload.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Part {
    /// Never used twice within its upload.
    pub(crate) id: u32,
    /// Chosen by its writer, from 1. It is 0 until the part is complete.
    pub number: u32,
    /// In bytes.
    pub size: u64,
    /// When it was completed, in milliseconds since 1970.
    pub written_ms: u64,
    /// As [`Attributes::gateway`].
    pub gateway: Labels,
}

/// An entry of a list.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Entry<T = File> {
    /// A file or an upload.
    Item(T),
    /// A common prefix that ends with the delimiter.
    Folder(String),
}

/// What a write requires of the present file. Otherwise it fails with `CONDITION_FAILED`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Condition {
    /// Nothing.
    #[default]
    Always,
    /// There is none.
    Absent,
    /// There is one.
    Present,
    /// It has this hash.
    Sha256(Hash),
}

/// Some bytes of a file. What lies beyond its end is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum ByteRange {
    /// All.
    #[default]
    All,
    /// From the first offset to below the second.
    Between(u64, u64),
    /// The last so many.
    Last(u64),
}

impl ByteRange {
    /// Its offsets in a file of this size.
    #[must_use]
    pub fn within(self, size: u64) -> Range<u64> {
        match self {
            Self::All => 0..size,
            Self::Between(start, end) => start.min(size)..end.max(start).min(size),
            Self::Last(bytes) => size.saturating_sub(bytes)..size,
        }
    }
}

impl Condition {
    pub(crate) fn check(self, path: &str, present: Option<Hash>) -> Result<()> {
        let found = match (self, present) {
            (Self::Absent, Some(_)) => "exists".to_owned(),
            (Self::Present | Self::Sha256(_), None) => "does not exist".to_owned(),
            (Self::Sha256(wanted), Some(hash)) if hash != wanted => format!("has the hash {hash}"),
            (Self::Always | Self::Absent | Self::Present | Self::Sha256(_), _) => return Ok(()),
        };
        Err(Error::new(
            Reason::ConditionFailed,
            format!("the file {path:?} {found}; nothing was changed: check it, or leave out the condition"),
        ))
    }
}

impl Attributes {
    /// With a content type and metadata.
    pub fn new(content_type: impl Into<String>, meta: Labels) -> Self {
        Self { content_type: content_type.into(), meta, gateway: Labels::new() }
    }

    pub(crate) fn check(&self) -> Result<()> {
        if self.meta.contains_key("") {
            return Err(bad_request("a name in the metadata is empty: name it"));
        }
        check_texts(texts(&self.meta).chain([&self.content_type]), META_BYTES_MAX)?;
        check_texts(texts(&self.gateway), META_BYTES_MAX)
    }
}

pub(crate) fn texts(labels: &Labels) -> impl Iterator<Item = &String> + Clone {
    labels.keys().chain(labels.values())
}

pub(crate) fn check_texts<'a>(
    mut texts: impl Iterator<Item = &'a String> + Clone,
    most: usize,
) -> Result<()> {
    if texts.clone().map(String::len).sum::<usize>() > most {
        return Err(bad_request(format!(
            "content type and metadata have more than {most} bytes: shorten them"
        )));
    }
    if texts.any(|text| text.contains(char::is_control)) {
        return Err(bad_request("content type or metadata has a control character: remove or encode it"));
    }
    Ok(())
}

/// Checks a path against the limits. Paths are never normalized.
///
/// # Errors
/// `BAD_REQUEST`.
pub fn check_path(path: &str) -> Result<()> {
    if (1..=PATH_BYTES_MAX).contains(&path.len()) && !path.contains('\0') {
        return Ok(());
    }
    Err(bad_request(format!("a path has 1 to {PATH_BYTES_MAX} bytes and no zero byte: choose another one")))
}

pub(crate) fn check_size(bytes: u64) -> Result<()> {
    if bytes <= FILE_BYTES_MAX {
        return Ok(());
    }
    Err(bad_request(format!("a file has at most {FILE_BYTES_MAX} bytes: split it")))
}

impl UploadId {
    pub(crate) fn new() -> Self {
        Self((u128::from(ebla_proto::clock::wall_ms()) << 80 | rand::random::<u128>() >> 48).to_be_bytes())
    }
}

fn from_hex<const N: usize>(text: &str, what: &str) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let wrong = |_| bad_request(format!("{what} has {} hexadecimal digits: give all of them", 2 * N));
    hex::decode_to_slice(text, &mut bytes).map(|()| bytes).map_err(wrong)
}

impl FromStr for Hash {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        from_hex(text, "a SHA-256").map(Self)
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl FromStr for UploadId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        from_hex(text, "the id of an upload").map(Self)
    }
}

impl fmt::Display for UploadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}
