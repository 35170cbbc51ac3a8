//! The headers of a file, on which the HTTP port and the S3 port agree.

use crate::{File, Labels};
use std::time::{Duration, SystemTime};

/// Headers that are stored under their names in [`Attributes::gateway`](crate::Attributes::gateway).
pub const HEADERS: [&str; 5] =
    ["cache-control", "content-disposition", "content-encoding", "content-language", "expires"];

/// The stored headers of a file.
#[must_use]
pub fn stored_headers(file: &File) -> Labels {
    let stored = |name: &str| Some((name.to_owned(), file.attributes.gateway.get(name)?.clone()));
    HEADERS.into_iter().filter_map(stored).collect()
}

/// In whole seconds, as HTTP compares it.
#[must_use]
pub fn modified(file: &File) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(file.ts.ms() / 1_000)
}

/// The `Content-Security-Policy` of a response. None allows a script. A browser's player loads its file a second time,
/// and needs the file's origin for that.
#[must_use]
pub fn policy(content_type: &str) -> &'static str {
    let essence = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let is_media =
        essence.starts_with("audio/") || essence.starts_with("video/") || essence == "application/ogg";
    // A browser takes the last of several types, and shows any `+xml` as a document.
    if is_media
        && !essence.contains('+')
        && !content_type.split_once(',').is_some_and(|(_, more)| more.contains('/'))
    {
        "default-src 'none'; style-src 'unsafe-inline'; media-src 'self'; sandbox allow-same-origin"
    } else {
        "default-src 'none'; style-src 'unsafe-inline'; sandbox"
    }
}
