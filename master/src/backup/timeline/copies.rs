//! How many copies the tables of a standby get. A server that is down stops none of them.
//!
//! A table that gets too few has its own number as a definition, and grows to it when the servers are back.

use super::super::restore::new_table;
use crate::placement::{Candidate, fill_up};
use crate::service::Shared;
use ebla_backup::TableEntry;
use ebla_backup::timeline::table_entry;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, TableId};
use ebla_kernel::meta::{Batch, NewTable, TableImage};
use ebla_kernel::shape::Shape;
use std::collections::BTreeSet;

/// How many copies of a tablet these servers can hold.
fn room(shape: Shape, servers: &[Candidate]) -> usize {
    let zones: BTreeSet<&str> = servers.iter().map(|server| server.member.zone.as_str()).collect();
    if shape.is_apart() { zones.len() } else { servers.len() }
}

fn fitted(shared: &Shared, image: &TableImage, room: usize) -> TableImage {
    shared.raft.view().state().fitted(image, room)
}

/// Places empty storage. Copies on a server that is down catch up later, if the others suffice for writes.
pub(super) fn place(shared: &Shared, source: TableId, image: &TableImage) -> Result<NewTable, String> {
    let (members, mut servers) = (shared.members(), shared.candidates());
    fill_up(&mut servers, &members, &fitted(shared, image, room(image.shape, &members)).shaped_spec());
    let entry = table_entry(source, &fitted(shared, image, room(image.shape, &servers)));
    new_table(&servers, None, &entry, &image.name)
}

/// Gives the images of a batch the copies that their tables have here, or can get now.
pub(super) fn fit(shared: &Shared, mut batch: Batch) -> Batch {
    let (servers, state) = (shared.candidates(), shared.raft.view().state());
    for (id, image) in batch.changes.values_mut().flatten() {
        *image = state.fitted(image, room(image.shape, &servers).max(state.replicas_wanted(*id)));
    }
    batch
}

/// A table as the restore of a standby wants it.
pub(crate) fn to_restore(shared: &Shared, image: &TableImage) -> TableImage {
    fitted(shared, image, room(image.shape, &shared.members()).max(image.spec.replicas.into()))
}

/// The copies with which a restore creates a table. Each imports its own rows, so a standby only uses servers that are
/// up. Its first restore fails if the cluster is too small, so that the operator chooses `--replicas`.
pub(crate) fn restored_replicas(shared: &Shared, entry: &TableEntry, wished: Option<u8>) -> Option<u8> {
    let applied = shared.raft.view().state().archive().standby.as_ref().map(|standby| standby.applied);
    let (Some(applied), Ok(spec)) = (applied, entry.settings.spec()) else { return wished };
    let wanted = usize::from(wished.unwrap_or(spec.replicas));
    if applied == Hlc::MIN && room(spec.shape, &shared.members()) < wanted {
        return wished;
    }
    u8::try_from(wanted.min(room(spec.shape, &shared.candidates()).max(1))).ok()
}

/// Whether a restore waits for a copy whose server is not connected.
pub(super) fn lacks_server(shared: &Shared, job: JobId, tables: &[TableId]) -> bool {
    let state = shared.raft.view().state();
    let Some(ledger) = state.ledger(job) else { return false };
    let mut copies = tables.iter().flat_map(|table| state.tablets_of(*table)).flat_map(|it| &it.replicas);
    copies.any(|it| !ledger.replicas.contains(&it.id) && !shared.liveness.health(it.server).connected)
}
