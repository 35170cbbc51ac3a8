//! The slots that one port takes from the connection limit, and their metrics.

use ebla_tls::ConnectionLimit;
use metrics::{Counter, Gauge};

/// Admits the connections of one port.
pub(crate) struct Slots {
    limit: ConnectionLimit,
    open: Gauge,
    accepted: Counter,
    refused: Counter,
}

/// One open connection.
pub(crate) struct Slot {
    _slot: ebla_tls::Slot,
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
        let Some(slot) = self.limit.take_for_gateway() else {
            self.refused.increment(1);
            return None;
        };
        self.accepted.increment(1);
        self.open.increment(1.0);
        Some(Slot { _slot: slot, open: self.open.clone() })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.open.decrement(1.0);
    }
}
