//! Warnings about servers that stall, or whose disk or network is slow.

use super::Shared;
use super::warning::{Warning, WarningId};
use ebla_kernel::meta::{Server, State};
use ebla_kernel::slow_servers::{Cause, Comparison};

/// One warning for each slow server and cause. A server that is offline or whose disk hangs has another warning.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let present = shared.liveness.slowness.findings().into_iter().filter(|(id, _)| {
        let health = shared.liveness.health(*id);
        health.connected && !health.disk_hangs
    });
    present.filter_map(|(id, found)| Some(warning(state.server(id)?, found))).collect()
}

fn warning(server: &Server, found: Comparison) -> Warning {
    let (id, what, others) = match found.cause {
        Cause::Stalls => (WarningId::ServerStalls, "stalls: its mean wait to run is", "other servers"),
        Cause::Disk => (WarningId::DiskSlow, "has a slow disk: a sync takes", "other servers"),
        Cause::Network => {
            (WarningId::NetworkSlow, "has a slow network: a round trip takes", "other servers of its zone")
        }
    };
    id.says(format!(
        "tablet server {} at {} {what} {} ms, against {} ms for {others}; other copies lead its tablets \
         until it has recovered",
        server.id.0,
        server.address,
        found.own_us.div_ceil(1_000),
        found.others_us.div_ceil(1_000)
    ))
}
