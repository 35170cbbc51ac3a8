//! Uploads one file. A regular file is hashed first, so that it resumes, and is not sent if it is unchanged.

use super::folder::Folder;
use super::{blocking, hash_of, hasher, turn};
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_files::limits::{CHUNK_BYTES, FILE_BYTES_MAX};
use ebla_files::{Bucket, Condition, Hash, Labels, PutOptions, Stored};
use futures::{Stream, TryStreamExt as _, stream};
use indicatif::ProgressBar;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

/// A regular file, as it was when it was hashed. Bytes that are appended later are not sent.
pub struct Hashed {
    file: Arc<File>,
    pub size: u64,
    pub sha256: Hash,
    /// All bytes of a file of at most one chunk.
    whole: Option<Bytes>,
}

impl Hashed {
    /// Reads a file to its end. It blocks.
    pub fn read(file: File, bar: &ProgressBar) -> io::Result<Self> {
        let expected = file.metadata()?.len();
        if expected > FILE_BYTES_MAX {
            let hint = format!("a file has at most {FILE_BYTES_MAX} bytes: split it");
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, hint));
        }
        let (mut hasher, mut size) = (hasher(), 0);
        let mut chunk = Vec::with_capacity(expected.min(CHUNK_BYTES as u64) as usize);
        loop {
            let read = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            hasher.update(&chunk);
            size += read as u64;
            bar.inc(read as u64);
            if read < CHUNK_BYTES {
                let whole = (size == read as u64).then(|| chunk.into());
                return Ok(Self { file: Arc::new(file), size, sha256: hash_of(hasher), whole });
            }
            chunk.clear();
        }
    }

    /// Reads a file of a folder.
    pub async fn of(folder: &Folder, path: &str) -> io::Result<Self> {
        let (folder, path) = (folder.clone(), path.to_owned());
        blocking(move || Self::read(folder.file(&path)?, &ProgressBar::hidden())).await
    }

    /// Stores it, unless the bucket has these bytes. It advances `bar` by its size.
    pub async fn put(
        &self,
        bucket: &Bucket,
        path: &str,
        mut options: PutOptions,
        bar: &ProgressBar,
    ) -> Result<Stored, Error> {
        let (_turn, fresh) = (turn(self.size).await, options.clone());
        options.sha256 = Some(self.sha256);
        match self.send(bucket, path, options, bar).await {
            // Another put of the same bytes has resumed the upload. Nobody can resume one without a hash.
            Err(error) if error.reason() == Reason::UploadEnded => self.send(bucket, path, fresh, bar).await,
            stored => stored,
        }
    }

    /// As [`Self::put`], for a caller that has compared the hashes. The type comes from the extension.
    pub async fn put_changed(
        &self,
        bucket: &Bucket,
        path: &str,
        condition: Condition,
        bar: &ProgressBar,
    ) -> Result<Stored, Error> {
        let mut options = PutOptions::default();
        (options.attributes.content_type, options.condition) = (content_type(&[path.as_ref()]), condition);
        match self.whole {
            Some(_) => self.send(bucket, path, options, bar).await,
            None => self.put(bucket, path, options, bar).await,
        }
    }

    async fn send(
        &self,
        bucket: &Bucket,
        path: &str,
        mut options: PutOptions,
        bar: &ProgressBar,
    ) -> Result<Stored, Error> {
        options.size = Some(self.size);
        let mut writer = bucket.writer(path, options).await?;
        let (from, mut shown) = (writer.offset(), 0);
        let mut show = |offset: u64| bar.inc(offset.saturating_sub(std::mem::replace(&mut shown, offset)));
        let offsets = stream::iter((from..self.size).step_by(CHUNK_BYTES).map(Ok));
        writer.copy(offsets.and_then(|offset| self.chunk(offset)), from, &mut show).await?;
        writer.expect(self.sha256);
        writer.commit(Labels::new()).await.inspect(|_| show(self.size))
    }

    async fn chunk(&self, offset: u64) -> Result<Bytes, Error> {
        if let Some(whole) = &self.whole {
            return Ok(whole.slice(offset as usize..));
        }
        let (file, mut chunk) =
            (Arc::clone(&self.file), vec![0; (self.size - offset).min(CHUNK_BYTES as u64) as usize]);
        blocking(move || file.read_exact_at(&mut chunk, offset).map(|()| chunk.into()))
            .await
            .map_err(unreadable)
    }
}

/// Stores what can be read only once, such as a pipe.
pub async fn put_stream(
    bucket: &Bucket,
    path: &str,
    source: impl Read + Send + 'static,
    options: PutOptions,
    bar: &ProgressBar,
) -> Result<Stored, Error> {
    let (mut writer, mut hasher) = (bucket.writer(path, options).await?, hasher());
    writer
        .copy(chunks(source).inspect_ok(|chunk| hasher.update(chunk)), 0, |offset| bar.set_position(offset))
        .await?;
    writer.expect(hash_of(hasher));
    writer.commit(Labels::new()).await
}

/// A short chunk is the last one: a terminal reports its end only once.
fn chunks(source: impl Read + Send + 'static) -> impl Stream<Item = Result<Bytes, Error>> {
    let chunks = stream::try_unfold(Some(source), |source| {
        blocking(move || {
            let Some(mut source) = source else { return Ok(None) };
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            let read = source.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            Ok(Some((chunk.into(), (read == CHUNK_BYTES).then_some(source))))
        })
    });
    chunks.map_err(unreadable)
}

fn unreadable(error: io::Error) -> Error {
    let why = if error.kind() == io::ErrorKind::UnexpectedEof {
        "it has shrunk".to_owned()
    } else {
        error.to_string()
    };
    Error::new(
        Reason::BadRequest,
        format!("cannot read the local file ({why}); nothing was stored: try again"),
    )
}

/// The media type of the first name with a known extension.
pub fn content_type(names: &[&Path]) -> String {
    let known = names.iter().find_map(|name| mime_guess::from_path(name).first_raw());
    known.unwrap_or("application/octet-stream").to_owned()
}
