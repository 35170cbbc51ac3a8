//! Purges dropped and replaced tables. The kernel chooses them.

use super::Shared;
use crate::limits::PURGE_LOOK_EVERY;
use ebla_kernel::allocator::Space;
use ebla_kernel::ids::{ServerId, TableId};
use ebla_kernel::meta::{Command, Table, TableEdit};

/// Never returns.
pub(crate) async fn purge(shared: Shared) {
    loop {
        tokio::time::sleep(PURGE_LOOK_EVERY).await;
        while let Some((Table { id, name, .. }, time_ms)) = next(&shared) {
            // An undrop must not come between the choice and the command.
            let _names_stay = shared.naming.lock().await;
            if shared.raft.view().state().name_of_table(id) != name {
                break;
            }
            let edits = vec![TableEdit { table: id, name: None, definitions: Vec::new() }];
            if shared.propose(Command::EditTables { edits, time_ms }).await.is_err() {
                break;
            }
            tracing::info!(table = name, "purged a dropped or replaced table");
        }
    }
}

fn next(shared: &Shared) -> Option<(Table, u64)> {
    if !shared.role().leading {
        return None;
    }
    let now_ms = shared.now_ms();
    let state = shared.raft.view().state();
    let is_full = |server: &ServerId| {
        let health = shared.liveness.health(*server);
        health.connected && health.disk.space() == Space::Full
    };
    let full: Vec<_> = state.servers().map(|server| server.id).filter(is_full).collect();
    let needs_space = |table: TableId| {
        full.iter().any(|server| state.tablets_of(table).any(|tablet| tablet.replica_on(*server).is_some()))
    };
    Some((state.table(state.next_purge(now_ms, needs_space)?)?.clone(), now_ms))
}
