//! A call whose edit waits for rows. It ends with its stream.

use super::call::CheckedEdits;
use super::limits::{WAITER_UNIT_BYTES, WAITERS_MAX};
use super::probe::Probe;
use super::queue::{Queue, Wait};
use crate::request::Node;
use ebla_kernel::edit::WaiterId;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{EditRequest, EditResponse, EditResult};
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, Semaphore};

/// An extension of the [`Node`].
struct Waits {
    next_id: AtomicU64,
    places: Arc<Semaphore>,
}

impl Default for Waits {
    fn default() -> Self {
        Self { next_id: AtomicU64::new(0), places: Arc::new(Semaphore::new(WAITERS_MAX)) }
    }
}

/// Dropping it ends the wait.
struct Waiting(Arc<Queue>, Arc<Wait>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.end_wait(&self.1);
    }
}

/// The responses of `WaitEdit`. `requests` are those after the first.
///
/// # Errors
/// `LIMIT_REACHED` if too many edits wait.
pub fn wait(
    node: Arc<Node>,
    edit: CheckedEdits,
    requests: impl Stream<Item = EditRequest>,
) -> Result<impl Stream<Item = Result<EditResponse, ApiError>>, ApiError> {
    let waits = node.extensions.get::<Waits>();
    let units = u32::try_from(1 + edit.bytes() / WAITER_UNIT_BYTES).unwrap_or(u32::MAX);
    let place = Arc::clone(&waits.places).try_acquire_many_owned(units).map_err(|_| {
        let hint = format!("at most {WAITERS_MAX} calls can wait at one server: use fewer, or add servers");
        ApiError::new(Reason::LimitReached, hint)
    })?;
    let id = WaiterId(waits.next_id.fetch_add(1, Ordering::Relaxed));
    let probe = Probe::default();
    let wait = Arc::new(Wait { id, parked: Notify::new(), has_ended: AtomicBool::new(false), probe });
    let (waiting, noticed) = (Waiting(edit.queue(), Arc::clone(&wait)), Arc::clone(&wait));
    let outcome = async move {
        let _place = place;
        tokio::select! {
            biased;
            outcome = edit.write_or_wait(&node, Some(wait)) => outcome,
            () = listen(requests, waiting) => {
                Ok(EditResponse { results: vec![EditResult::default()], unknown: true, ..EditResponse::default() })
            }
        }
    };
    let outcome = outcome.shared();
    let probes = stream::unfold(Arc::clone(&noticed), |wait: Arc<Wait>| async move {
        wait.probe.asked.notified().await;
        Some((Ok::<_, ApiError>(EditResponse { ts: 1, ..EditResponse::default() }), wait))
    });
    let notice = async move { noticed.parked.notified().map(|()| Ok(EditResponse::default())).await };
    Ok(stream::select(stream::once(notice), probes).take_until(outcome.clone()).chain(stream::once(outcome)))
}

/// Takes the answers to probes. Any other request ends the wait, and so does the end of the requests.
async fn listen(requests: impl Stream<Item = EditRequest>, waiting: Waiting) {
    let (mut requests, Waiting(queue, wait)) = (pin!(requests), &waiting);
    while let Some(request) = requests.next().await {
        match request.at_ts {
            0 => queue.end_wait(wait),
            _ => wait.probe.answered.notify_waiters(),
        }
    }
}
