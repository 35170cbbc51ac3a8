//! Downloads one file, and checks its hash.

use super::draft::Draft;
use super::folder::Folder;
use super::upload::Hashed;
use super::{blocking, hash_of, hasher};
use crate::terminal::Printer;
use ebla_client::{Error, Reason};
use ebla_files::{Download, Hash};
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write as _};
use std::sync::Arc;

/// Whether a local file has this size and hash. It blocks.
pub fn has_bytes_of(file: File, (size, sha256): (u64, Hash)) -> io::Result<bool> {
    Ok(file.metadata()?.len() == size && Hashed::read(file, &ProgressBar::hidden())?.sha256 == sha256)
}

/// Writes the bytes as they arrive. A part of a file has no hash to check.
pub async fn download(from: &mut Download, to: &Arc<File>, bar: &ProgressBar) -> anyhow::Result<()> {
    let (mut hasher, mut to) = (hasher(), Printer::new(&**to, Arc::clone(to)));
    while let Some(bytes) = from.try_next().await? {
        bar.inc(bytes.len() as u64);
        hasher.update(&bytes);
        to = blocking(move || to.write_all(&bytes).map(|()| to)).await?;
    }
    let (file, found) = (&from.file, hash_of(hasher));
    if from.range == (0..file.size) && found != file.sha256 {
        let hint = format!(
            "the received bytes of {:?} have the hash {found}, not {}: get the file again",
            file.path, file.sha256
        );
        return Err(Error::new(Reason::HashMismatch, hint).into());
    }
    Ok(())
}

/// Replaces a local file atomically. Without `syncs`, the caller syncs the folder later.
pub async fn save(
    from: &mut Download,
    (folder, name): (Folder, OsString),
    syncs: bool,
    bar: &ProgressBar,
) -> anyhow::Result<()> {
    let draft = Draft::new(folder, name)?;
    download(from, &draft.file, bar).await?;
    Ok(blocking(move || draft.finish(syncs)).await?)
}
