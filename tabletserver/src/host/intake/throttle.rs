//! Keeps the backlog of a greedy access token in front of the write pipeline, so that other tokens do not queue behind it.
//!
//! While several tokens use the server, each may have the same weight of writes in progress (`concurrency.rs`). A request
//! above that waits for a permit, behind the earlier requests of its token. A token that is alone is not limited.

use super::limits::PERMIT_PATIENCE;
use super::permits::{Permits, Ticket};
use ebla_kernel::ids::AccessTokenId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::time::timeout;

pub(super) struct Throttle(Mutex<Permits>);

/// A request's right to run, or its place in the queue. Dropping it gives either up.
pub(super) struct Permit {
    throttle: Arc<Throttle>,
    ticket: Ticket,
}

impl Default for Throttle {
    fn default() -> Self {
        Self(Mutex::new(Permits::new(Instant::now())))
    }
}

impl Throttle {
    /// Notes a request, and tells whether other tokens are active too.
    pub(super) fn note(&self, token: AccessTokenId) -> bool {
        let now = Instant::now();
        self.permits().note(token, now)
    }

    /// Waits until the token may add writes of this weight. A request above the limit runs alone.
    pub(super) async fn admit(self: &Arc<Self>, token: AccessTokenId, weight: usize) -> Permit {
        let (ticket, granted) = self.permits().begin(token, weight, Instant::now());
        let permit = Permit { throttle: Arc::clone(self), ticket };
        if let Some(mut granted) = granted {
            metrics::counter!("ebla_requests_throttled_total").increment(1);
            while timeout(PERMIT_PATIENCE, &mut granted).await.is_err() {
                self.permits().forget_stalled(token, Instant::now());
            }
        }
        permit
    }

    fn permits(&self) -> MutexGuard<'_, Permits> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.throttle.permits().end(self.ticket, Instant::now());
    }
}
