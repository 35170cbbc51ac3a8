//! The chunks of a part that are in flight. The leader takes them only in order, so the protocol is go-back-N.

use super::Bucket;
use crate::Result;
use crate::bug::{Bug, is_seeded};
use crate::file::UploadId;
use crate::request::{Request, read_answer};
use bytes::Bytes;
use ebla_client::{Error, Hlc, Reason};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use std::collections::VecDeque;

pub(super) struct Window {
    bucket: Bucket,
    path: String,
    pub upload: UploadId,
    pub part: u32,
    /// The bytes of the part whose writes have committed.
    safe: u64,
    /// The chunks behind them (b4), and the call of each.
    chunks: VecDeque<Bytes>,
    calls: FuturesOrdered<BoxFuture<'static, Result<(Bytes, Hlc)>>>,
    /// The offset from which chunks were last sent again.
    repeated_from: Option<u64>,
    /// Nobody can resume the upload, so it ends with this value.
    pub aborts: bool,
}

impl Window {
    pub(super) fn new(bucket: Bucket, (path, upload): (&str, UploadId), part: u32, aborts: bool) -> Self {
        let (safe, chunks, calls, repeated_from) = Default::default();
        Self {
            bucket: bucket.for_transfer(),
            path: path.to_owned(),
            upload,
            part,
            safe,
            chunks,
            calls,
            repeated_from,
            aborts,
        }
    }

    pub(super) fn in_flight(&self) -> usize {
        self.chunks.len()
    }

    pub(super) fn safe(&self) -> u64 {
        if is_seeded(Bug::OffsetUnsafe) { self.end() } else { self.safe }
    }

    fn end(&self) -> u64 {
        self.safe + self.chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>()
    }

    /// The chunk leaves when [`Self::advance`] is polled.
    pub(super) fn push(&mut self, chunk: Bytes) {
        let request = Request::Append { upload: self.upload, part: self.part, offset: self.end() };
        self.calls.push_back(self.bucket.send(&self.path, (request, chunk.clone()), None));
        self.chunks.push_back(chunk);
    }

    /// Waits for the answer to the oldest chunk. Cancel safe.
    pub(super) async fn advance(&mut self) -> Result<()> {
        let lost = || Error::new(Reason::UploadEnded, "chunks of the upload were lost: put the file again");
        let (answer, _) = self.calls.next().await.ok_or_else(lost)??;
        if read_answer::<u64>(&answer)?.0 > self.safe {
            self.safe += self.chunks.pop_front().map_or(0, |chunk| chunk.len() as u64);
        } else if self.repeated_from.replace(self.safe) == Some(self.safe) {
            return Err(lost());
        } else {
            self.calls = FuturesOrdered::new();
            std::mem::take(&mut self.chunks).into_iter().for_each(|chunk| self.push(chunk));
        }
        Ok(())
    }
}

impl Drop for Window {
    /// If the abort fails, the leader ends the upload when it has been idle for long enough.
    fn drop(&mut self) {
        if self.aborts
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(self.bucket.send(&self.path, (Request::Abort(self.upload), Bytes::new()), None));
        }
    }
}
