//! Stored keys. A path has no zero byte, so they sort as paths do.
//!
//! ```text
//!   file    := path · 00 · 01
//!   upload  := path · 00 · 02 · upload (16)
//!   part    := path · 00 · 03 · upload · part (4 BE)
//!   chunk   := path · 00 · 04 · upload · part · number (4 BE) · the mark of large rows
//!   receipt := path · 00 · 05 · write token (16)
//! ```

use crate::file::UploadId;
use bytes::Bytes;
use ebla_kernel::key::LARGE_MARK;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;

pub(crate) const GROUPS: RowGroups<'static> = RowGroups { count: 1, separator: &[0] };

pub(crate) const FILE: u8 = 1;
pub(crate) const UPLOAD: u8 = 2;
const PART: u8 = 3;
const CHUNK: u8 = 4;
pub(crate) const RECEIPT: u8 = 5;

pub(crate) fn file(path: &str) -> Bytes {
    [path.as_bytes(), &[0, FILE]].concat().into()
}

pub(crate) fn uploads(path: &str) -> KeyRange {
    KeyRange::prefix([path.as_bytes(), &[0, UPLOAD]].concat().into())
}

pub(crate) fn upload(path: &str, id: UploadId) -> Bytes {
    [path.as_bytes(), &[0, UPLOAD], &id.0].concat().into()
}

pub(crate) fn parts(path: &str, id: UploadId) -> KeyRange {
    KeyRange::prefix([path.as_bytes(), &[0, PART], &id.0].concat().into())
}

pub(crate) fn part(path: &str, id: UploadId, part: u32) -> Bytes {
    [path.as_bytes(), &[0, PART], &id.0, &part.to_be_bytes()].concat().into()
}

pub(crate) fn chunk(path: &str, id: UploadId, part: u32, number: u32) -> Bytes {
    [path.as_bytes(), &[0, CHUNK], &id.0, &part.to_be_bytes(), &number.to_be_bytes(), LARGE_MARK]
        .concat()
        .into()
}

pub(crate) fn receipt(path: &str, token: u128) -> Bytes {
    [path.as_bytes(), &[0, RECEIPT], &token.to_be_bytes()].concat().into()
}

pub(crate) fn after_receipts(path: &str) -> Bytes {
    [path.as_bytes(), &[0, RECEIPT + 1]].concat().into()
}

/// The bytes of a stored key before its first zero.
pub(crate) fn path_of(stored: &[u8]) -> &[u8] {
    stored.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// The path and the kind of a stored key.
pub(crate) fn parse(stored: &[u8]) -> Option<(&str, u8)> {
    let path = path_of(stored);
    Some((str::from_utf8(path).ok()?, *stored.get(path.len() + 1)?))
}

/// The least path that is not below any bytes.
pub(crate) fn path_from(bound: &[u8]) -> Bytes {
    match path_of(bound) {
        whole if whole == bound => Bytes::copy_from_slice(bound),
        path => [path, &[1]].concat().into(),
    }
}

/// The stored keys of a range of paths.
pub(crate) fn stored_range(paths: &KeyRange) -> Option<KeyRange> {
    let group = |bound: &Bytes| Bytes::from([&path_from(bound)[..], &[0]].concat());
    KeyRange::new(group(paths.start()), paths.end().map(group)).ok()
}

/// The paths that have a stored key in a range.
pub(crate) fn paths_of(stored: &KeyRange) -> Option<KeyRange> {
    let end = stored.end().map(|end| path_from(end.strip_suffix(&[0]).unwrap_or(end)));
    KeyRange::new(Bytes::copy_from_slice(path_of(stored.start())), end).ok()
}
