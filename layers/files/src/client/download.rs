//! Reads a file. Up to one chunk comes with the file row. More chunks are read at the timestamp of that row's read (b7).

use super::{Bucket, if_found};
use crate::Result;
use crate::bug::{Bug, is_seeded};
use crate::file::{ByteRange, File};
use crate::limits::FIRST_WINDOW_CHUNKS;
use crate::record::{FileRow, Piece, pieces};
use crate::request::{Request, read_answer};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::sync::Semaphore;

const NO_BYTES: ByteRange = ByteRange::Last(0);

/// What to read of a file.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct GetOptions {
    /// Its bytes.
    pub range: ByteRange,
    /// A timestamp within the retention; none for now.
    pub at: Option<Hlc>,
}

/// The bytes of one version of a file. Further chunks are fetched only while it is polled. It ends after an error, such
/// as `FILE_CHANGED` if the file was replaced and the download has outlived the retention.
#[non_exhaustive]
pub struct Download {
    /// That version.
    pub file: File,
    /// The offsets of the bytes that it gives.
    pub range: Range<u64>,
    bytes: BoxStream<'static, Result<Bytes>>,
}

impl Stream for Download {
    type Item = Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = self.bytes.poll_next_unpin(context);
        if let Poll::Ready(Some(Err(_))) = next {
            self.bytes = stream::empty().boxed();
        }
        next
    }
}

/// The answer to a read of a file row.
struct Read {
    row: FileRow,
    ts: Hlc,
    bytes: Bytes,
    at: Hlc,
}

impl Bucket {
    /// A file without its bytes, now or at a timestamp.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn describe_file(&self, path: &str, at: Option<Hlc>) -> Result<Option<File>> {
        if_found(self.read(path, NO_BYTES, at).await.map(|read| read.row.into_file(path, read.ts)))
    }

    /// Begins a download.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`, and those of a read.
    pub async fn get_file(&self, path: &str, GetOptions { range, at }: GetOptions) -> Result<Download> {
        let mut read = self.read(path, range, at).await?;
        if at.is_none() && !read.row.parts.is_empty() {
            read = self.read(path, range, Some(Hlc::MIN)).await?;
        }
        let (range, parts) = (range.within(read.row.size), std::mem::take(&mut read.row.parts));
        let file = read.row.into_file(path, read.ts);
        let bytes = if parts.is_empty() {
            stream::iter((!read.bytes.is_empty()).then_some(Ok(read.bytes))).boxed()
        } else {
            let source = Arc::new(Source {
                bucket: self.clone().for_transfer(),
                window: Semaphore::new(FIRST_WINDOW_CHUNKS),
                file: file.clone(),
                at: read.at.0.into(),
            });
            stream::iter(pieces(parts, range.clone()))
                .map(move |piece| Arc::clone(&source).fetch(piece))
                .buffered(2 * self.window - 1)
                .boxed()
        };
        Ok(Download { file, range, bytes })
    }

    async fn read(&self, path: &str, range: ByteRange, at: Option<Hlc>) -> Result<Read> {
        let (answer, at) = self.send(path, (Request::Read(range), Bytes::new()), at).await?;
        read_answer(&answer).map(|((row, ts), bytes)| Read { row, ts, bytes, at })
    }
}

struct Source {
    bucket: Bucket,
    /// Slow start: each chunk that arrives adds a permit.
    window: Semaphore,
    file: File,
    /// A timestamp at which the file row names its upload.
    at: AtomicU64,
}

impl Source {
    async fn fetch(self: Arc<Self>, piece: Piece) -> Result<Bytes> {
        let _permit = self.window.acquire().await;
        let (path, mut upload, mut at) =
            (&self.file.path, self.file.upload, Hlc(self.at.load(Ordering::Relaxed)));
        let changed = || {
            Error::new(
                Reason::FileChanged,
                format!("the file {path:?} has changed, and its old version is gone: get it again"),
            )
        };
        let mut is_renewed = false;
        loop {
            let request = Request::Chunk { upload, part: piece.part, number: piece.number };
            let error = match self.bucket.send(path, (request, Bytes::new()), Some(at)).await {
                Ok((chunk, _)) => match piece.of(&chunk) {
                    Some(bytes) => {
                        self.window.add_permits(1);
                        return Ok(bytes);
                    }
                    None => Error::new(
                        Reason::Corrupt,
                        format!("a chunk of {path:?} is missing: put the file again, or restore it"),
                    ),
                },
                Err(error) if error.reason() == Reason::TimestampOutOfRange => error,
                Err(error) => return Err(error),
            };
            let now = if_found(self.bucket.read(path, NO_BYTES, Some(Hlc::MIN)).await)?;
            let now = now
                .filter(|now| now.row.upload == upload || is_seeded(Bug::MixedDownload))
                .ok_or_else(changed)?;
            if error.reason() == Reason::Corrupt {
                return Err(error);
            }
            self.at.fetch_max(now.at.0, Ordering::Relaxed);
            // The wait for a rate limit may outlast the retention each time. A chunk never changes, so the newest will do.
            (upload, at, is_renewed) = (now.row.upload, if is_renewed { Hlc::MIN } else { now.at }, true);
        }
    }
}
