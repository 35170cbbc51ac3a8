//! The regulator: lets backpressure follow the debt of the store, and reports it.

use crate::host::backpressure::limits::{IDLE_PACE, PACE, WARN_EVERY};
use crate::host::backpressure::{Backpressure, DEBT_FULL, bytes_per_s};
use crate::storage::store::StoreHealth;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// The regulator of one server.
#[derive(Default)]
pub struct Regulator {
    warned: Option<Instant>,
}

impl Regulator {
    /// Takes the health of the store. Gives the time until the next call.
    pub fn look(&mut self, backpressure: &Backpressure, health: &StoreHealth) -> Duration {
        let level = backpressure.follow(if health.is_stopped { DEBT_FULL } else { health.debt });
        metrics::gauge!("ebla_store_backpressure_ratio").set(f64::from(level) / f64::from(DEBT_FULL));
        metrics::gauge!("ebla_store_level0_files_count").set(health.first_level_files as f64);
        let is_due = self.warned.is_none_or(|at| at.elapsed() >= WARN_EVERY);
        if level > 0 && is_due {
            self.warned = Some(Instant::now());
            warn!(
                level0_files = health.first_level_files,
                pending_bytes = health.compaction_pending_bytes,
                is_stalled = health.is_stopped,
                write_bytes_per_s = bytes_per_s(level).round(),
                "compaction is behind, so writes are slowed down; if this lasts, write less or add servers"
            );
        } else if is_due && self.warned.take().is_some() {
            info!("compaction has caught up");
        }
        if level > 0 { PACE } else { IDLE_PACE }
    }
}
