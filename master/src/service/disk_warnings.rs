//! Servers with disks that hang or are full, for people.

use super::Shared;
use super::warning::{Warning, WarningId};
use ebla_kernel::allocator::Space;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{Server, State};

const MIB: u64 = 1024 * 1024;

const PURGE_HINT: &str = "; it keeps dropped tables: see `ebla table list --dropped`, and free their space with `ebla table purge NAME`";

/// What an operator should know of disks.
pub(super) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let name = |id: ServerId| {
        let address = state.server(id).map_or("an unknown address", |server| server.address.as_str());
        format!("tablet server {} at {address}", id.0)
    };
    let hung = state.servers().filter_map(|server| hung(shared, server));
    let hung = hung.map(|text| WarningId::DiskHangs.says(text));
    let full = state.servers().filter_map(|server| {
        let health = shared.liveness.health(server.id);
        (health.connected && health.disk.space() == Space::Full).then(|| {
            WarningId::DiskFull.says(format!(
                "{} has only {} MiB of its disk free: it accepts no more copies, gives up those that other \
                 servers can take, and rejects writes now or soon{}",
                name(server.id),
                health.disk.bytes_free / MIB,
                if has_dropped_table(state, server.id) { PURGE_HINT } else { "" }
            ))
        })
    });
    hung.chain(full).collect()
}

fn has_dropped_table(state: &State, server: ServerId) -> bool {
    let dropped =
        state.tables().filter(|table| table.definitions.retirement().is_some_and(|it| !it.is_replaced));
    dropped.flat_map(|table| state.tablets_of(table.id)).any(|tablet| tablet.replica_on(server).is_some())
}

/// That the disk of a server hangs; none if it answers, as far as is known. Such a server is silent, and its
/// process runs.
pub(super) fn hung(shared: &Shared, server: &Server) -> Option<String> {
    shared.liveness.health(server.id).disk_hangs.then(|| {
        format!(
            "tablet server {} at {} has a disk that hangs, and leads no tablet meanwhile: check `dmesg` \
             there, and replace the disk if it does not recover",
            server.id.0, server.address
        )
    })
}
