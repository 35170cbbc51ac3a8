//! The responses of one call of `ReadRows`.

use crate::caller::status;
use crate::chunks::Chunks;
use crate::limits::{LONG_SCAN_BYTES, READER_PATIENCE, SCANNED_EVERY, SHORT_BYTES};
use crate::wire::data::{self, ReadRowsResponse};
use ebla_wide::{Piece, RowScan};
use futures::FutureExt as _;
use futures::future::ready;
use futures::stream::{self, BoxStream, StreamExt as _};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tonic::{Extensions, Status};

type Responses = BoxStream<'static, Result<ReadRowsResponse, Status>>;

/// A call of `ReadRows`. It reads a page only when its client takes responses.
pub(crate) struct Reading {
    pub scan: RowScan,
    pub chunks: Chunks,
    pub permit: Permit,
    /// When it last told how far it is, if its client wants to know.
    pub scanned_at: Option<Instant>,
    /// When it began, as long as it owes statistics.
    pub stats_since: Option<Instant>,
}

/// A scan's share of the memory for long ones. A short scan has none.
pub(crate) struct Permit {
    long_scans: Arc<Semaphore>,
    held: Option<OwnedSemaphorePermit>,
}

impl Permit {
    pub(crate) fn among(long_scans: &Arc<Semaphore>) -> Self {
        Self { long_scans: Arc::clone(long_scans), held: None }
    }

    /// Grows or shrinks to so many bytes. A long scan keeps one share to its end.
    pub(crate) fn cover(&mut self, bytes: usize) -> Result<(), Status> {
        if bytes <= SHORT_BYTES && self.held.is_none() {
            return Ok(());
        }
        let shares = bytes.div_ceil(LONG_SCAN_BYTES).max(1);
        let held = self.held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        if let Some(permit) = self.held.as_mut().filter(|_| shares <= held) {
            drop(permit.split(held - shares));
            return Ok(());
        }
        let more = Arc::clone(&self.long_scans)
            .try_acquire_many_owned(u32::try_from(shares - held).unwrap_or(u32::MAX))
            .map_err(|_| {
                Status::unavailable("the port already serves too many long scans: try again later")
            })?;
        match &mut self.held {
            Some(permit) => permit.merge(more),
            None => self.held = Some(more),
        }
        Ok(())
    }
}

impl Reading {
    /// The responses of the call. Unless they are short and all here, a task reads ahead and watches the client. It
    /// keeps the `extensions` of the request, which reserve the memory of its keys.
    pub(crate) async fn responses(mut self, extensions: Extensions) -> Result<Responses, Status> {
        let first = stream::iter(self.next().await?.map(Ok));
        if self.scan.has_all_pages() && self.permit.held.is_none() {
            let next =
                |mut reading: Self| async { Ok(reading.next().await?.map(|response| (response, reading))) };
            return Ok(first.chain(stream::try_unfold(self, next)).boxed());
        }
        let (sender, mut receiver) = mpsc::channel(1);
        let sending = tokio::spawn(self.send_all(sender).inspect(|_| drop(extensions)));
        let failure = stream::once(sending).filter_map(|sent| {
            ready(sent.unwrap_or_else(|error| Err(Status::internal(error.to_string()))).err().map(Err))
        });
        Ok(first
            .chain(stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok))
            .chain(failure)
            .boxed())
    }

    /// Reads one response ahead of the client, until the scan ends or the client is gone.
    async fn send_all(mut self, sender: mpsc::Sender<ReadRowsResponse>) -> Result<(), Status> {
        let too_slow =
            |_| Status::aborted("Response was not consumed in time: resume the scan, and read faster");
        while let Ok(space) = timeout(READER_PATIENCE, sender.reserve()).await.map_err(too_slow)? {
            let next = tokio::select! {
                next = self.next() => next?,
                () = sender.closed() => None,
            };
            let Some(response) = next else { break };
            space.send(response);
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<ReadRowsResponse>, Status> {
        loop {
            let chunks = self.chunks.take()?;
            if !chunks.is_empty() {
                return Ok(Some(ReadRowsResponse { chunks, ..ReadRowsResponse::default() }));
            }
            let Some(first) = self.scan.next_piece().await.map_err(status)? else { return Ok(self.stats()) };
            if let Piece::Scanned(key) = &first
                && let Some(at) = self.scanned_at.as_mut().filter(|at| at.elapsed() >= SCANNED_EVERY)
            {
                *at = Instant::now();
                return Ok(Some(ReadRowsResponse {
                    last_scanned_row_key: key.clone(),
                    ..ReadRowsResponse::default()
                }));
            }
            for piece in [first].into_iter().chain(std::iter::from_fn(|| self.scan.ready_piece())) {
                match piece {
                    Piece::Cells(row, is_last) => self.chunks.add(row, is_last),
                    Piece::Reset => self.chunks.reset(),
                    _ => {}
                }
            }
            self.permit.cover(self.chunks.bytes())?;
        }
    }

    fn stats(&mut self) -> Option<ReadRowsResponse> {
        let (took, stats) = (self.stats_since.take()?.elapsed(), self.scan.stats());
        let took = data::Duration {
            seconds: took.as_secs().cast_signed(),
            nanos: took.subsec_nanos().cast_signed(),
        };
        let iteration = data::IterationStats {
            rows_seen: stats.rows_seen,
            rows_returned: stats.rows_returned,
            cells_seen: stats.cells_seen,
            cells_returned: stats.cells_returned,
        };
        let latency = data::LatencyStats { frontend_server_latency: Some(took) };
        let full = data::FullReadStats { iteration: Some(iteration), latency: Some(latency) };
        Some(ReadRowsResponse {
            request_stats: Some(data::RequestStats { full: Some(full) }),
            ..ReadRowsResponse::default()
        })
    }
}
