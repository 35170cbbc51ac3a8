//! The metrics of this process, in the text format of Prometheus.

use crate::limits::{STATEMENT_BUCKETS, UPKEEP_EVERY};
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder, PrometheusHandle};
use std::sync::OnceLock;

static METRICS: OnceLock<PrometheusHandle> = OnceLock::new();

/// Collects metrics from now on. Call it once, before any server starts: what the program counts earlier is
/// lost.
///
/// # Errors
/// When something else collects them.
pub fn collect() -> Result<(), BuildError> {
    let handle = PrometheusBuilder::new()
        .set_buckets_for_metric(Matcher::Suffix("_statement_seconds".to_owned()), &STATEMENT_BUCKETS)?
        .install_recorder()?;
    // A second recorder is refused above.
    let _ = METRICS.set(handle);
    Ok(())
}

/// The metrics as they are now; empty when nothing collects them.
#[must_use]
pub fn text() -> String {
    METRICS.get().map(PrometheusHandle::render).unwrap_or_default()
}

/// Folds old samples together at intervals. Never returns.
pub async fn keep() {
    let mut interval = tokio::time::interval(UPKEEP_EVERY);
    loop {
        interval.tick().await;
        if let Some(metrics) = METRICS.get() {
            metrics.run_upkeep();
        }
    }
}
