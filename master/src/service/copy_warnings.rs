//! Damaged files, copies whose writes no leader has folded for long, writes that failovers dropped, and
//! copies for which a person has to decide: they differ without a majority, or cannot be read.

use super::Shared;
use super::warning::{Warning, WarningId};
use crate::limits::UNFOLDED_PATIENCE_MS;
use ebla_kernel::meta::{Server, State};
use std::time::Duration;

/// What an operator should know of copies.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    // A server that was forgotten replaces nothing any more.
    let damaged = shared.liveness.damaged().into_iter().filter_map(|(id, what)| {
        let address = &state.server(id)?.address;
        Some(WarningId::FilesDamaged.says(format!(
            "tablet server {} at {address} has damaged files ({what}): it replaces them when other copies \
             have all rows",
            id.0
        )))
    });
    let doubtful = shared.liveness.doubtful();
    let first = doubtful.first().map(|first| {
        WarningId::CopiesDoubtful.says(format!(
            "{} tablets have copies that differ or cannot be read: `ebla tablet verify {}` shows where",
            doubtful.len(),
            first.0
        ))
    });
    let lost = state.servers().filter_map(|server| {
        let writes = shared.liveness.health(server.id).lost_writes;
        (writes > 0).then(|| WarningId::WritesLost.says(lost(server, writes)))
    });
    damaged.chain(first).chain(unfolded(shared, state)).chain(lost).collect()
}

fn lost(server: &Server, writes: u64) -> String {
    let (id, address) = (server.id.0, &server.address);
    format!(
        "failovers dropped {writes} writes that tablet server {id} at {address} has kept: `ebla lost list` \
         shows them; replay them with `ebla lost replay`, or remove them with `ebla lost discard`"
    )
}

/// Copies that are cut off send no reports. So the last report counts, and they may have taken writes since.
fn unfolded(shared: &Shared, state: &State) -> Option<Warning> {
    let since_ms = shared.now_ms().saturating_sub(UNFOLDED_PATIENCE_MS);
    let mut tablets = shared.liveness.long_unfolded(state, since_ms);
    tablets.extend(shared.liveness.long_silent(state, Duration::from_millis(UNFOLDED_PATIENCE_MS)));
    let first = tablets.first()?;
    Some(WarningId::WritesNotFolded.says(format!(
        "{} tablets may have writes that no leader has folded for {} minutes: `ebla tablet describe {}` \
         shows which copies; reconnect their servers to the leader",
        tablets.len(),
        UNFOLDED_PATIENCE_MS / 60_000,
        first.0
    )))
}
