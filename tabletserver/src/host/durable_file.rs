//! Small files that are there whole or not at all, also after a power cut. Some say themselves whether they
//! are whole:
//!
//! ```text
//! version · crc32 of the content (4 LE) · content
//! ```

use std::path::Path;
use std::{fs, io};

pub(crate) use ebla_durable::{replace, replace_private, replace_private_with, take_place};

/// Removes a directory with everything in it, if it is there.
pub(crate) fn remove_dir(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// The bytes of a file that says whether it is whole.
pub(crate) fn frame(version: u8, content: &[u8]) -> Vec<u8> {
    [&[version][..], &crc32fast::hash(content).to_le_bytes(), content].concat()
}

/// The content of such a file; none when it is damaged or has another version.
pub(crate) fn content(version: u8, bytes: &[u8]) -> Option<&[u8]> {
    let ([found, sum @ ..], content) = bytes.split_first_chunk::<5>()?;
    let is_whole = *found == version && crc32fast::hash(content) == u32::from_le_bytes(*sum);
    is_whole.then_some(content)
}
