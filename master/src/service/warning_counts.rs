//! Tells the metrics which warnings `ebla status` would print, so that alerts need no command.

use super::Shared;
use super::summary;
use super::tablet_faults::TabletFaults;
use super::warning::WarningId;
use crate::limits::{TABLETS_COUNTED_AT_ONCE, WARNINGS_COUNTED_EVERY, WARNINGS_REST_TIMES};
use std::collections::BTreeMap;
use std::time::Instant;

/// Counts the warnings at intervals until the master ends. Only the leading master knows of warnings. If
/// several masters run in one process, the others set no metric, unless they have just led.
pub(crate) async fn keep(shared: Shared) {
    let mut has_led = false;
    loop {
        let (begun, of) = (Instant::now(), shared.clone());
        let Ok(counts) = tokio::task::spawn_blocking(move || count(&of)).await else { return };
        let leads = counts.is_some();
        if leads || has_led {
            tell(&counts.unwrap_or_default());
            crate::backup::drill::set_metric(&shared);
        }
        has_led = leads;
        tokio::time::sleep(WARNINGS_COUNTED_EVERY.max(begun.elapsed() * WARNINGS_REST_TIMES)).await;
    }
}

fn tell(counts: &BTreeMap<WarningId, usize>) {
    for id in WarningId::ALL {
        let warnings = counts.get(id).copied().unwrap_or(0);
        metrics::gauge!("ebla_status_warnings_count", "id" => id.as_str()).set(warnings as f64);
    }
}

/// How many warnings of each kind there are; none when this master does not lead.
fn count(shared: &Shared) -> Option<BTreeMap<WarningId, usize>> {
    if !shared.role().leading {
        return None;
    }
    let mut faults = TabletFaults::default();
    // Each turn locks the metadata again, so that commands can change it in between.
    while faults.count_next(shared, &shared.raft.view().state(), TABLETS_COUNTED_AT_ONCE) {}
    let warnings = summary::warnings(shared, &shared.raft.view().state(), &faults);
    let mut counts = BTreeMap::new();
    for warning in warnings {
        *counts.entry(warning.id).or_default() += 1;
    }
    Some(counts)
}
