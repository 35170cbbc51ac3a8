//! The client of buckets. It sends edits through [`ebla_client::internal::Internal::edit`].
//!
//! | File | What it holds |
//! |---|---|
//! | `table.rs`, `removal.rs` | creates and watches a bucket; drops an empty one |
//! | `call.rs`, `throttle.rs` | the tries of one edit; its wait for a rate limit |
//! | `put.rs`, `multipart.rs` | the calls that change files; uploads whose parts arrive independently |
//! | `writer.rs`, `window.rs` | cuts a stream into chunks; the chunks in flight |
//! | `download.rs`, `list.rs` | reads a file; lists files and uploads |

mod call;
mod download;
mod list;
mod multipart;
mod put;
mod removal;
mod table;
mod throttle;
mod window;
mod writer;

pub use download::{Download, GetOptions};
pub use list::ListOptions;
pub use put::{PutOptions, Stored};
pub use removal::{drop_if_empty, reopen};
pub use table::{FileChange, FileClient, FileEvent, is_bucket, keep_uploads};
pub use writer::Writer;

use crate::Result;
use crate::file::File;
use crate::limits::{TRANSFERS_MAX, WIDE_TRANSFERS, WINDOW_CHUNKS};
use crate::request::{Request, read_answer};
use borsh::BorshDeserialize;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, Reason, v1};
use ebla_kernel::op::AckLevel;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use throttle::Throttle;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The way to leaders: a client, the server of `FileService`, or the simulation.
pub(crate) type Link =
    Arc<dyn Fn(v1::EditRequest) -> BoxFuture<'static, Result<v1::EditResponse>> + Send + Sync>;

/// A bucket. The client repeats a write whose outcome is unknown, so transfers continue over failovers and splits. The
/// write takes effect at most once.
#[derive(Clone)]
pub struct Bucket {
    name: Arc<str>,
    link: Link,
    ack: Option<AckLevel>,
    /// The write token that the caller has chosen.
    token: Option<u128>,
    /// Chunks in flight.
    window: usize,
    /// Set if it sends the chunks of one transfer.
    throttle: Option<Arc<Throttle>>,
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
        Self {
            name: name.into(),
            link,
            ack: None,
            token: None,
            window: WINDOW_CHUNKS,
            throttle: None,
            admitted: None,
        }
    }

    fn through(client: Client, name: &str) -> Self {
        let link = move |request| {
            let client = client.clone();
            async move { client.internal().edit_until(request, |error| error.throttled_for().is_some()).await }.boxed()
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

    /// A handle for one put, delete or change of attributes that the caller may repeat. For five minutes, a repetition with
    /// the same token, path and file gets the first answer, and changes nothing.
    #[must_use]
    pub fn with_token(self, token: &[u8]) -> Self {
        Self { token: Some(call::derived_token(0, token)), ..self }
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

    fn for_transfer(self) -> Self {
        Self { throttle: Some(Arc::default()), ..self }
    }

    async fn call<T: BorshDeserialize>(
        &self,
        path: &str,
        request: Request,
        bytes: &[u8],
    ) -> Result<(T, Hlc)> {
        let (answer, ts) = self.send(path, (request, Bytes::copy_from_slice(bytes)), None).await?;
        Ok((read_answer(&answer)?.0, ts))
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
