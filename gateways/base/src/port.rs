//! The accept loop. Each connection gets a task that runs the handler of the protocol.
//!
//! A stop has three steps:
//!
//! 1. The listener closes, and each [`StopSignal`] fires.
//! 2. Handlers finish their requests and return. Those that miss the timeout are cancelled.
//! 3. Connections that outlive their handler fail. A stop never waits for these, so a handler should move an
//!    endless session, such as a WebSocket, to a task of its own.

use crate::connection::{Incoming, StopSignal};
use crate::limits::{ACCEPT_PAUSE, PROBE_TIMEOUT, PROBES_MAX};
use crate::slot::Slots;
use ebla_tls::ConnectionLimit;
use futures::FutureExt as _;
use std::collections::VecDeque;
use std::fmt::Display;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle, JoinSet, yield_now};
use tokio::time::{sleep, timeout};

/// A port that is being served. Dropping the value leaves it running.
#[derive(Debug)]
pub struct Port {
    /// Takes the timeout of the stop.
    stop: oneshot::Sender<Duration>,
    task: JoinHandle<()>,
}

impl Port {
    /// Runs `handler` for each connection. Connections above `limit` are closed at once. `protocol` labels
    /// metrics and log lines. An error of a handler concerns one peer, so it is logged at the debug level.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start<F, E>(
        listener: TcpListener,
        protocol: &'static str,
        limit: ConnectionLimit,
        handler: impl FnMut(Incoming) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        Self::spawn(listener, Acceptor::new(protocol, limit, None), handler)
    }

    /// The same for a port that answers health checks. A few connections above `limit` reach the handler too, for a few
    /// seconds or until newer ones evict them. [`Incoming::is_above_limit`] tells them from the others.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn start_with_probes<F, E>(
        listener: TcpListener,
        protocol: &'static str,
        limit: ConnectionLimit,
        handler: impl FnMut(Incoming) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        Self::spawn(listener, Acceptor::new(protocol, limit, Some(VecDeque::new())), handler)
    }

    fn spawn<F, E>(
        listener: TcpListener,
        mut acceptor: Acceptor,
        handler: impl FnMut(Incoming) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let (stop, stopped) = oneshot::channel();
        let stopped = async {
            match stopped.await {
                Ok(within) => within,
                // The port was dropped.
                Err(_) => pending().await,
            }
        };
        let task = tokio::spawn(async move {
            let within = acceptor.accept(listener, handler, stopped).await;
            acceptor.drain(within).await;
        });
        Self { stop, task }
    }

    /// Stops accepting, waits at most `within` for the handlers, and closes all connections. The stop
    /// continues if this future is dropped.
    pub async fn stop(self, within: Duration) {
        // Both fail only if the task is gone, and then the port is closed.
        let _ = self.stop.send(within);
        let _ = self.task.await;
    }
}

struct Acceptor {
    protocol: &'static str,
    slots: Slots,
    /// Becomes true when a stop begins. Dropping it closes the remaining connections.
    stopping: watch::Sender<bool>,
    handlers: JoinSet<()>,
    /// The handlers of connections above the limit, the oldest first. None if the port closes such connections.
    probes: Option<VecDeque<AbortHandle>>,
}

impl Acceptor {
    fn new(protocol: &'static str, limit: ConnectionLimit, probes: Option<VecDeque<AbortHandle>>) -> Self {
        let (slots, stopping) = (Slots::new(limit, protocol), watch::Sender::new(false));
        Self { protocol, slots, stopping, handlers: JoinSet::new(), probes }
    }

    /// Accepts connections until `stopped` gives the timeout of a stop.
    async fn accept<F, E>(
        &mut self,
        listener: TcpListener,
        mut handler: impl FnMut(Incoming) -> F,
        stopped: impl Future<Output = Duration>,
    ) -> Duration
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let (protocol, mut stopped) = (self.protocol, pin!(stopped));
        loop {
            let accepted = tokio::select! {
                within = &mut stopped => return within,
                // The set keeps a finished task until it is joined.
                Some(_) = self.handlers.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            let (stream, address) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(protocol, %error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                    continue;
                }
            };
            let slot = self.slots.take();
            let is_above_limit = slot.is_none();
            if is_above_limit && self.probes.is_none() {
                continue;
            }
            ebla_tls::configure_accepted(&stream);
            let stop = StopSignal(self.stopping.subscribe());
            // Without the box, the task would reserve the size of this future twice.
            let handling = Box::pin(handler(Incoming { stream, address, slot, stop }));
            let handling = async move {
                if let Err(error) = handling.await {
                    tracing::debug!(protocol, %address, %error, "a connection was lost");
                }
            };
            let Some(probes) = self.probes.as_mut().filter(|_| is_above_limit) else {
                self.handlers.spawn(handling);
                continue;
            };
            probes.retain(|probe| !probe.is_finished());
            probes.push_back(self.handlers.spawn(timeout(PROBE_TIMEOUT, handling).map(drop)));
            if probes.len() > PROBES_MAX
                && let Some(oldest) = probes.pop_front()
            {
                oldest.abort();
                // Its task must run to close the socket.
                yield_now().await;
            }
        }
    }

    async fn drain(mut self, within: Duration) {
        self.stopping.send_replace(true);
        let finished = async { while self.handlers.join_next().await.is_some() {} };
        if timeout(within, finished).await.is_err() {
            let (protocol, connections) = (self.protocol, self.handlers.len());
            tracing::info!(
                protocol,
                connections,
                "the stop timed out: closing connections with open requests"
            );
            self.handlers.shutdown().await;
        }
    }
}
