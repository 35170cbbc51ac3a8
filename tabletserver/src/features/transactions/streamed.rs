//! A commit that arrives in chunks. Only a few run at once, and the others wait before their upload.

use super::Transactions;
use super::limits::{CHUNK_TIMEOUT, COMMIT_BYTES_MAX, STREAMED_AT_ONCE};
use super::request::{bad_request, check_available, check_rights, too_large};
use super::usage::too_many_large_commits;
use ebla_kernel::transaction::limits::{CHECKS_MAX, TRANSACTION_OPS_MAX};
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use prost::Message as _;
use std::future::poll_fn;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};
use tokio::task::block_in_place;
use tokio::time::timeout;

pub(super) struct Slots {
    all: Semaphore,
    /// Commits without locks may queue for rows. They leave a slot to the holder of those.
    queueing: Semaphore,
}

impl Default for Slots {
    fn default() -> Self {
        Self { all: Semaphore::new(STREAMED_AT_ONCE), queueing: Semaphore::new(STREAMED_AT_ONCE - 1) }
    }
}

impl Slots {
    async fn take(&self, request: &v1::CommitRequest) -> Result<[SemaphorePermit<'_>; 2], AcquireError> {
        let may_queue = request.owner.is_none() && !request.nowait;
        Ok([self.queueing.acquire_many(may_queue.into()).await?, self.all.acquire().await?])
    }
}

struct Upload<'a> {
    caller: &'a Caller,
    chunks: BoxStream<'static, Result<v1::CommitChunk, ApiError>>,
    is_complete: bool,
    bytes: usize,
    /// Parts, operations and checks. Even an empty one takes memory.
    items: usize,
}

impl Upload<'_> {
    async fn next(&mut self, patience: Duration) -> Result<v1::CommitRequest, ApiError> {
        let Ok(chunk) = timeout(patience.min(CHUNK_TIMEOUT), self.chunks.try_next()).await else {
            let hint =
                "the commit has not arrived in time; nothing was written: try again, or raise its timeout";
            return Err(ApiError::new(Reason::Unavailable, hint));
        };
        let chunk = chunk?.unwrap_or_default();
        let request = chunk.request.filter(|request| !request.parts.is_empty()).ok_or_else(|| {
            bad_request("the commit is incomplete: give each chunk a part, and set `is_last` in the last one")
        })?;
        check_rights(self.caller, &request.parts)?;
        let items = |part: &v1::CommitPart| 1 + part.ops.len() + part.checks.len() + part.reads.len();
        self.items += request.parts.iter().map(items).sum::<usize>();
        self.bytes += request.encoded_len();
        self.is_complete = chunk.is_last;
        if self.bytes > COMMIT_BYTES_MAX || self.items > TRANSACTION_OPS_MAX + CHECKS_MAX {
            return Err(too_large());
        }
        Ok(request)
    }
}

impl Transactions {
    /// Receives a commit, and runs it.
    ///
    /// # Errors
    /// As the API says of `Commit`; this call has written nothing.
    pub async fn commit_stream(
        &self,
        caller: &Caller,
        chunks: BoxStream<'static, Result<v1::CommitChunk, ApiError>>,
    ) -> Result<v1::CommitResponse, ApiError> {
        let mut upload = Upload { caller, chunks, is_complete: false, bytes: 0, items: 0 };
        let mut request = upload.next(CHUNK_TIMEOUT).await?;
        check_available(&self.node)?;
        let deadline = self.node.deadline(request.timeout_ms);
        let left_ms = || deadline.ms_since(self.node.clock.tick()).max(1);
        let Ok(Ok([_queueing, slot])) =
            timeout(Duration::from_millis(left_ms()), self.state.slots.take(&request)).await
        else {
            return Err(too_many_large_commits());
        };
        while !upload.is_complete {
            request.parts.extend(upload.next(Duration::from_millis(left_ms())).await?.parts);
        }
        request.timeout_ms = left_ms();
        let mut commit = Box::pin(self.commit(request, Some(slot)));
        if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
            return commit.await;
        }
        // One step can compute for seconds, so another thread takes over the tasks of this one.
        poll_fn(|context| block_in_place(|| commit.as_mut().poll(context))).await
    }
}
