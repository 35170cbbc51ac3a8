//! Clocks that are further off than they may be, for people.

use super::Shared;
use super::warning::{Warning, WarningId};
use ebla_kernel::clocks::Astray;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_kernel::meta::State;
use std::time::Duration;

/// What an operator should know of clocks.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let wall = shared.liveness.clocks_astray().into_iter().map(|clock| {
        WarningId::ClockWrong.says(format!(
            "the clock of {}: set it with NTP; row timestamps and TTLs use the cluster's time",
            off(shared, state, &clock)
        ))
    });
    let issued = shared.liveness.clocks_too_far_ahead().into_iter().map(|clock| {
        WarningId::TimestampsAhead.says(format!(
            "{}: backups fail until that time has passed; stop it until then",
            runs_ahead(shared, state, &clock)
        ))
    });
    wall.chain(issued).collect()
}

/// Why no timestamp can be chosen for a backup that is above everything acknowledged.
pub(crate) fn differ(shared: &Shared, ahead: &[Astray]) -> String {
    let state = shared.raft.view().state();
    let named: Vec<String> = ahead.iter().map(|clock| runs_ahead(shared, &state, clock)).collect();
    format!(
        "clocks differ by more than {CLOCK_OFFSET_MS_MAX} ms, so a backup would lack rows: {}; wait until \
         `ebla status` no longer shows this",
        named.join(", ")
    )
}

fn runs_ahead(shared: &Shared, state: &State, clock: &Astray) -> String {
    let ahead = span(clock.ahead_ms);
    format!("{} issues timestamps that are {ahead} ahead of the cluster's", name(shared, state, clock))
}

fn off(shared: &Shared, state: &State, clock: &Astray) -> String {
    let way = if clock.ahead_ms < 0 { "behind" } else { "ahead of" };
    format!("{} is {} {way} the time of the cluster", name(shared, state, clock), span(clock.ahead_ms))
}

fn name(shared: &Shared, state: &State, clock: &Astray) -> String {
    match clock.server {
        Some(id) => {
            let address = state.server(id).map_or("an unknown address", |server| server.address.as_str());
            format!("tablet server {} at {address}", id.0)
        }
        None => {
            let address = shared.roster.address_of(shared.id);
            format!("master {} at {}", shared.id, address.as_deref().unwrap_or("an unknown address"))
        }
    }
}

/// To a tenth of a second when it is short.
fn span(ms: i64) -> String {
    let ms = ms.unsigned_abs();
    let step_ms = if ms < 60_000 { 100 } else { 1_000 };
    humantime::format_duration(Duration::from_millis(ms / step_ms * step_ms)).to_string()
}
