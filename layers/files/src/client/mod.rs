//! The client of buckets. It sends edits through [`Client::edit`].
//!
//! | File | What it holds |
//! |---|---|
//! | `table.rs` | creates and watches a bucket |
//! | `put.rs`, `multipart.rs` | the calls that change files; uploads whose parts arrive independently |
//! | `writer.rs`, `window.rs` | cuts a stream into chunks; the chunks in flight |
//! | `download.rs`, `list.rs` | reads a file; lists files and uploads |

mod download;
mod list;
mod multipart;
mod put;
mod table;
mod window;
mod writer;

pub use download::{Download, GetOptions};
pub use list::ListOptions;
pub use put::{PutOptions, Stored};
pub use table::{FileChange, FileClient, FileEvent, is_bucket, keep_uploads};
pub use writer::Writer;

use crate::Result;
use crate::file::{File, check_path};
use crate::limits::{RETRY_PAUSE, TRANSFERS_MAX, TRIES, TRIES_FOR, WIDE_TRANSFERS, WINDOW_CHUNKS};
use crate::record::encode;
use crate::request::{FILES, Request, malformed, read_answer};
use borsh::BorshDeserialize;
use bytes::Bytes;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_kernel::op::AckLevel;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The way to leaders: a client, the server of `FileService`, or the simulation.
pub(crate) type Link =
    Arc<dyn Fn(v1::EditRequest) -> BoxFuture<'static, Result<v1::EditResponse>> + Send + Sync>;

/// A bucket. The client repeats a write whose outcome is unknown, so transfers continue over failovers and splits.
#[derive(Clone)]
pub struct Bucket {
    name: Arc<str>,
    link: Link,
    ack: Option<AckLevel>,
    /// Chunks in flight.
    window: usize,
    /// Set if it serves one caller of a server.
    admitted: Option<Arc<SemaphorePermit<'static>>>,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Bucket").field(&self.name).finish()
    }
}

impl Bucket {
    pub(crate) fn new(name: &str, link: Link) -> Self {
        Self { name: name.into(), link, ack: None, window: WINDOW_CHUNKS, admitted: None }
    }

    fn through(client: Client, name: &str) -> Self {
        let link = move |request| {
            let client = client.clone();
            async move { client.edit(request).await }.boxed()
        };
        Self::new(name, Arc::new(link))
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Lets commits and deletes wait for more copies than the bucket asks for.
    #[must_use]
    pub fn with_ack(self, ack: Option<AckLevel>) -> Self {
        Self { ack, ..self }
    }

    /// For servers: a handle for one transfer of a caller. It bounds the buffers of the process and the silence of the
    /// sender. The transfer counts until the handle and its streams are dropped.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub fn admit(self) -> Result<Self> {
        static TRANSFERS: Semaphore = Semaphore::const_new(TRANSFERS_MAX);
        let full = |_| {
            Error::new(
                Reason::Overloaded,
                format!("the server runs {TRANSFERS_MAX} transfers of files: try again later"),
            )
        };
        let admitted = Some(Arc::new(TRANSFERS.try_acquire().map_err(full)?));
        let window =
            if TRANSFERS_MAX - TRANSFERS.available_permits() <= WIDE_TRANSFERS { self.window } else { 1 };
        Ok(Self { window, admitted, ..self })
    }

    /// Runs one edit. A read may name a timestamp, of which the least stands for now. Gives the answer, and the
    /// timestamp of the commit or of that read.
    fn send(
        &self,
        path: &str,
        (request, bytes): (&Request, &[u8]),
        at: Option<Hlc>,
    ) -> BoxFuture<'static, Result<(Bytes, Hlc)>> {
        let checked = if matches!(request, Request::List(_)) { Ok(()) } else { check_path(path) };
        let is_chunk = matches!(request, Request::Append { .. } | Request::Chunk { .. });
        let wire = v1::EditRequest {
            table: self.name().to_owned(),
            dialect: FILES.to_owned(),
            key: request.key(path),
            edits: vec![encode(&(path, request), bytes)],
            reads_only: request.is_read(),
            snapshot: at.is_some(),
            at_ts: at.unwrap_or_default().0,
            ack: self.ack.filter(|_| !is_chunk).map(ebla_proto::convert::ack_to_wire),
            ..Default::default()
        };
        let link = Arc::clone(&self.link);
        Box::pin(async move {
            checked?;
            let (mut response, may_have_run) = persist(&link, &wire, is_chunk).await?;
            let result = response.results.pop().ok_or_else(malformed)?;
            let answer = result.error.map_or(Ok(result.answer), |error| Err(Error::from(error)))?;
            if may_have_run && !wire.reads_only {
                // The first try may be the cause of a refusal.
                read_answer::<()>(&answer).map_err(Error::indefinite)?;
            }
            Ok((answer, Hlc(response.ts)))
        })
    }

    async fn call<T: BorshDeserialize>(
        &self,
        path: &str,
        request: Request,
        bytes: &[u8],
    ) -> Result<(T, Hlc)> {
        let (answer, ts) = self.send(path, (&request, bytes), None).await?;
        Ok((read_answer(&answer)?.0, ts))
    }
}

/// Repeats an edit whose outcome is unknown. Also tells whether an earlier try may have run.
async fn persist(link: &Link, request: &v1::EditRequest, is_chunk: bool) -> Result<(v1::EditResponse, bool)> {
    let (began, mut tries, mut may_have_run) = (Instant::now(), 0, false);
    loop {
        let error = match link(request.clone()).await {
            Ok(response) => return Ok((response, may_have_run)),
            Err(error) => error,
        };
        (tries, may_have_run) = (tries + 1, may_have_run || !error.is_definite());
        // The timeout of a chunk also runs while the other end of its transfer is slow.
        let may_pass = !error.is_definite() || is_chunk && error.is_retryable();
        if may_pass && began.elapsed() < TRIES_FOR {
            tokio::time::sleep(RETRY_PAUSE * tries).await;
        } else if !may_pass || tries >= TRIES {
            return Err(if may_have_run {
                error.context("`ebla file describe` shows whether the file has changed").indefinite()
            } else {
                error
            });
        }
    }
}

/// A file that a write has stored, with the timestamp of that write.
fn dated((file, ts): (File, Hlc)) -> File {
    if file.ts == Hlc::MIN { File { ts, ..file } } else { file }
}

/// None in place of `FILE_NOT_FOUND`.
fn if_found<T>(result: Result<T>) -> Result<Option<T>> {
    result
        .map(Some)
        .or_else(|error| if error.reason() == Reason::FileNotFound { Ok(None) } else { Err(error) })
}
