//! The connection limit. Each open connection holds a slot, and the metrics count slots.

use crate::limits::CONNECTIONS_MAX;
use metrics::{Counter, Gauge};
use rustix::process::{Resource, getrlimit};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many connections may be open. Clones share the limit, so give all ports of a process the same one.
#[derive(Clone, Debug)]
pub struct ConnectionLimit(Arc<Semaphore>);

impl ConnectionLimit {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self(Arc::new(Semaphore::new(connections_max)))
    }
}

impl Default for ConnectionLimit {
    /// Half of the files that the process may open, and at most 100,000. The other half is for storage.
    fn default() -> Self {
        let half = getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files / 2).ok());
        Self::new(half.unwrap_or(CONNECTIONS_MAX).min(CONNECTIONS_MAX))
    }
}

/// Admits the connections of one port.
pub(crate) struct Slots {
    limit: ConnectionLimit,
    open: Gauge,
    accepted: Counter,
    refused: Counter,
}

/// One open connection.
pub(crate) struct Slot {
    _permit: OwnedSemaphorePermit,
    open: Gauge,
}

impl Slots {
    pub fn new(limit: ConnectionLimit, protocol: &'static str) -> Self {
        Self {
            limit,
            open: metrics::gauge!("ebla_gateway_connections", "protocol" => protocol),
            accepted: metrics::counter!("ebla_gateway_connections_accepted_total", "protocol" => protocol),
            refused: metrics::counter!("ebla_gateway_connections_refused_total", "protocol" => protocol),
        }
    }

    /// A slot for a new connection; none at the limit.
    pub fn take(&self) -> Option<Slot> {
        let Ok(permit) = Arc::clone(&self.limit.0).try_acquire_owned() else {
            self.refused.increment(1);
            return None;
        };
        self.accepted.increment(1);
        self.open.increment(1.0);
        Some(Slot { _permit: permit, open: self.open.clone() })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open.decrement(1.0);
    }
}
