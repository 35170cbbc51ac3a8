//! Keeps the versions of a long read on the servers that it has not reached yet.
//!
//! All servers are asked, because a failover or a move can take the read to any of them. A short read ends before the
//! first call. No failure is reported: a read whose versions are gone fails by itself.

use crate::client::Client;
use crate::connections::Lane;
use crate::error::Error;
use crate::limits::{PIN_DELAY_MAX, PIN_DELAY_MIN, PIN_IDLE_MAX, PIN_INTERVAL};
use ebla_kernel::hlc::Hlc;
use ebla_proto::v1;
use ebla_proto::v1::reader_service_client::ReaderServiceClient;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// Counts the steps of a read for its pins.
#[derive(Clone, Default, Debug)]
pub struct ReadProgress(Arc<AtomicU64>);

impl ReadProgress {
    /// Notes that the read continues.
    pub fn note(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Keeps a table readable at a timestamp until it is dropped, or its read has long been idle.
#[derive(Debug)]
pub struct ReadPin {
    /// The progress of its read.
    pub progress: ReadProgress,
    task: AbortHandle,
}

impl ReadPin {
    /// A pin for a read of one table.
    #[must_use]
    pub fn new(client: &Client, table: &str, at: Hlc) -> Self {
        Self::with_progress(client, table, at, ReadProgress::default())
    }

    /// One of several pins of a read.
    #[must_use]
    pub fn with_progress(client: &Client, table: &str, at: Hlc, progress: ReadProgress) -> Self {
        let request = v1::PinRequest { table: table.to_owned(), at_ts: at.0 };
        let task = tokio::spawn(keep(client.clone(), request, progress.clone())).abort_handle();
        Self { progress, task }
    }
}

impl Drop for ReadPin {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A read pins its timestamp when that has used up a quarter of the history which the table is sure to keep.
fn delay(spec: &v1::TableSpec, age_ms: u64) -> Duration {
    let kept_ms = if spec.memory_bytes_max.is_some_and(|limit| limit > 0) { 0 } else { spec.retention_ms };
    Duration::from_millis((kept_ms / 4).saturating_sub(age_ms)).clamp(PIN_DELAY_MIN, PIN_DELAY_MAX)
}

async fn keep(client: Client, request: v1::PinRequest, progress: ReadProgress) {
    let age_ms = client.shared.now_ms().saturating_sub(Hlc(request.at_ts).ms());
    sleep(delay(&client.routes().spec(&request.table).unwrap_or_default(), age_ms)).await;
    let (mut calls, mut asked) = (JoinSet::new(), HashSet::new());
    let (mut steps, mut since) = (0, Instant::now());
    loop {
        let now = progress.0.load(Ordering::Relaxed);
        if now != steps {
            (steps, since) = (now, Instant::now());
        }
        if since.elapsed() < PIN_IDLE_MAX {
            for address in client.routes().servers() {
                if asked.insert(address.clone()) {
                    calls.spawn(keep_at(client.clone(), address, request.clone()));
                }
            }
        } else {
            calls.shutdown().await;
            asked.clear();
        }
        sleep(PIN_INTERVAL).await;
    }
}

/// Ends if the server refuses for good.
async fn keep_at(client: Client, address: String, request: v1::PinRequest) {
    while call(&client, &address, request.clone()).await.is_err_and(|error| error.is_retryable()) {
        sleep(PIN_INTERVAL).await;
    }
}

async fn call(client: &Client, address: &str, request: v1::PinRequest) -> Result<(), Error> {
    // Its response is always read, so it needs no place among the scans, nor their connection.
    let mut service = ReaderServiceClient::new(client.channels().get(address, Lane::Calls)?);
    let mut responses = service.pin(request).await?.into_inner();
    while responses.message().await?.is_some() {}
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_pins_only_when_its_versions_are_at_risk() {
        let disk = v1::TableSpec { retention_ms: 8_000, ..Default::default() };
        assert_eq!([delay(&disk, 0), delay(&disk, 7_000)], [Duration::from_secs(2), PIN_DELAY_MIN]);
        assert_eq!(delay(&v1::TableSpec { retention_ms: u64::MAX, ..disk }, 0), PIN_DELAY_MAX);
        assert_eq!(delay(&v1::TableSpec { memory_bytes_max: Some(1), ..disk }, 0), PIN_DELAY_MIN);
    }
}
