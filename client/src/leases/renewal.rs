//! Renews a lease or a lock in the background.
//!
//! ```text
//!   request sent        next renewal                      holder is told        earliest expiry
//!        │───────────────────│─────────────────────────────────────│───────────────────│
//!        0                 ttl/4                                 3·ttl/4              ttl
//! ```
//!
//! The time counts from when a successful request was sent, which is before the server's time begins. The last quarter is the
//! holder's time to stop, and covers clocks that run at different rates.

use crate::connections::Backoff;
use crate::error::Error;
use ebla_proto::error::Reason;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Until when the holder may rely on it, or why it no longer may.
type State = Result<Instant, Error>;

/// Dropping it ends the renewals.
#[derive(Debug)]
pub(super) struct Renewal {
    state: watch::Receiver<State>,
    task: AbortHandle,
}

impl Renewal {
    /// Renews what a request has begun that was `sent` then. A loss by lateness has the `reason`.
    pub(super) fn start(
        (ttl, sent): (Duration, Instant),
        reason: Reason,
        renew: impl Fn() -> BoxFuture<'static, Result<(), Error>> + Send + Sync + 'static,
    ) -> Self {
        let (tell, state) = watch::channel(Ok(safe_until(sent, ttl)));
        let task = tokio::spawn(async move {
            let mut sent = sent;
            let loss = loop {
                sleep_until(sent + ttl / 4).await;
                match timeout_at(safe_until(sent, ttl), until_renewed(&renew)).await {
                    // After a pause of the process, the holder may have seen that it is late.
                    Ok(Ok(next)) if Instant::now() < safe_until(sent, ttl) => sent = next,
                    Ok(Err(error)) => break error,
                    Ok(Ok(_)) | Err(_) => {
                        break Error::new(
                            reason,
                            "no renewal has succeeded in time: stop the work, and begin again",
                        );
                    }
                }
                drop(tell.send_replace(Ok(safe_until(sent, ttl))));
            };
            drop(tell.send_replace(Err(loss)));
        });
        Self { state, task: task.abort_handle() }
    }

    pub(super) fn is_held(&self) -> bool {
        self.state.borrow().as_ref().is_ok_and(|until| Instant::now() < *until)
    }

    pub(super) fn lost(&self) -> impl Future<Output = Error> + Send + use<> {
        let mut state = self.state.clone();
        async move {
            let loss = state.wait_for(Result::is_err).await.ok().and_then(|state| state.clone().err());
            loss.unwrap_or_else(|| Error::new(Reason::BadRequest, "it was released: begin again"))
        }
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Lets a release outlive its caller. Outside of a runtime, the time to live runs out instead.
pub(super) fn in_background(release: impl Future<Output = Result<(), Error>> + Send + 'static) {
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(release);
    }
}

fn safe_until(sent: Instant, ttl: Duration) -> Instant {
    sent + ttl * 3 / 4
}

/// Returns when the successful request was sent.
async fn until_renewed(
    renew: &(impl Fn() -> BoxFuture<'static, Result<(), Error>> + Sync),
) -> Result<Instant, Error> {
    let mut backoff = Backoff::new();
    loop {
        let sent = Instant::now();
        match renew().await {
            Err(error)
                if error.is_retryable() || !error.is_definite() || error.reason() == Reason::Reverted =>
            {
                sleep(backoff.next_pause()).await;
            }
            renewed => return renewed.map(|()| sent),
        }
    }
}
