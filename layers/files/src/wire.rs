//! The messages of `FileService`.

use crate::file::{Attributes, Condition, Entry, File, Hash, Upload};
use crate::{Result, bad_request};
use ebla_client::v1;

pub(crate) fn hash(text: &str) -> Result<Option<Hash>> {
    (!text.is_empty()).then(|| text.parse()).transpose()
}

pub(crate) fn condition(if_absent: bool, if_sha256: &str) -> Result<Condition> {
    match (if_absent, hash(if_sha256)?) {
        (false, None) => Ok(Condition::Always),
        (true, None) => Ok(Condition::Absent),
        (false, Some(hash)) => Ok(Condition::Sha256(hash)),
        (true, Some(_)) => Err(bad_request("if_absent and if_sha256 exclude each other: give one")),
    }
}

pub(crate) fn attributes(
    content_type: String,
    meta: impl IntoIterator<Item = (String, String)>,
) -> Attributes {
    Attributes::new(content_type, meta.into_iter().collect())
}

pub(crate) fn file(File { path, size, sha256, attributes, ts, .. }: File) -> v1::File {
    v1::File {
        path,
        size,
        sha256: sha256.to_string(),
        content_type: attributes.content_type,
        meta: attributes.meta.into_iter().collect(),
        ts: ts.0,
    }
}

pub(crate) fn upload(Upload { path, id, bytes, written_ms, .. }: Upload) -> v1::Upload {
    v1::Upload { path, upload: id.to_string(), bytes, written_ms }
}

/// The items and the folders of a page.
pub(crate) fn entries<T, W>(entries: Vec<Entry<T>>, convert: fn(T) -> W) -> (Vec<W>, Vec<String>) {
    let (mut items, mut folders) = (Vec::new(), Vec::new());
    for entry in entries {
        match entry {
            Entry::Item(item) => items.push(convert(item)),
            Entry::Folder(folder) => folders.push(folder),
        }
    }
    (items, folders)
}
