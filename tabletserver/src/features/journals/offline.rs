//! Copies that serve as soon as their server starts: those with a journal. Others wait for a master, or for
//! [`crate::copies::resume`].
//!
//! The registry says which copies are here, and the file `MAP` what their tables are called and who has the
//! other copies. When the server registers, the masters' word takes its place.

use crate::copies::recovery::{Opened, RecoveredReplica};
use crate::copies::resume::map;
use crate::request::Node;
use crate::storage::error::Error;
use crate::storage::registry::{ReplicaRecord, ReplicaState};
use crate::tablet::tablets::{Directory, HandleSpec, TabletHandle};
use ebla_kernel::ids::TabletId;
use ebla_proto::shape::shape;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use tracing::info;

/// Looks through the journals that a start finds, and lets the copies serve that need no master for it.
///
/// # Errors
/// When a journal cannot be read: the server must end.
pub fn begin_alone(node: &Arc<Node>, opened: &Opened, data_dir: &Path) -> Result<(), Error> {
    // While a new copy is built here, leaders may already take what an earlier one has left.
    let is_here = |record: ReplicaRecord| record.state == ReplicaState::Active;
    node.journals.sort_out(|tablet| opened.replicas.get(tablet).is_some_and(is_here))?;
    serve(node, data_dir, &opened.recovered);
    Ok(())
}

/// Gives copies their journals, also when there is no map and so no request finds them: a master may let them
/// go, and then their writes must stay.
fn serve(node: &Arc<Node>, data_dir: &Path, recovered: &[RecoveredReplica]) {
    let journals: BTreeSet<TabletId> = node.journals.disk().oplog().journals().into_iter().collect();
    let copies = recovered.iter().filter(|replica| journals.contains(&replica.record.tablet));
    let handles: Vec<Arc<TabletHandle>> = copies.map(|replica| Arc::new(handle(replica))).collect();
    if handles.is_empty() {
        return;
    }
    if let Some(mut map) = map::read(data_dir) {
        map.tables.retain(|table| shape(&table.spec.unwrap_or_default()).is_crdt());
        let tables: BTreeSet<u32> = map.tables.iter().map(|table| table.id).collect();
        map.tablets.retain(|tablet| tables.contains(&tablet.table_id));
        map::install(&node.routes, map);
        info!(copies = handles.len(), "copies take writes before a master is reached");
    }
    let mut directory = Directory::default();
    handles.iter().for_each(|handle| directory.insert(Arc::clone(handle)));
    node.directory.store(Arc::new(directory));
    handles.iter().for_each(|handle| node.journals.attach(node, handle));
}

fn handle(replica: &RecoveredReplica) -> TabletHandle {
    let record = &replica.record;
    let handle = TabletHandle::new(HandleSpec {
        id: record.tablet,
        table: record.table,
        kind: record.kind,
        range: record.range.clone(),
        replica: record.replica,
        // No copy that has registered has this one.
        generation: 0,
        tombstones: replica.tombstones.clone(),
        applied: record.flushed,
        end: replica.end,
        epochs: replica.epochs.iter().map(|span| (span.epoch, span.first)).collect(),
        ancestry: record.ancestry,
        base: record.base,
    });
    handle.size.set(record.rows_estimate, record.bytes_estimate);
    handle
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery;
    use crate::shared_by_tests::{open_server, settings};
    use crate::storage::oplog::JournalChange;
    use crate::tablet::journal_state::record::{Folded, folded};
    use ebla_kernel::ids::{ReplicaId, TableId};

    #[tokio::test]
    async fn copies_have_their_journals_without_a_map() {
        let dir = tempfile::tempdir().unwrap();
        let (tablet, record) = (TabletId(5), folded(&Folded::default()));
        let opened = recovery::open(&settings(dir.path())).unwrap();
        opened.replicas.put(vec![ReplicaRecord::blank(tablet, TableId(1), ReplicaId(9))]).unwrap();
        let written = JournalChange::Append { number: 1, record };
        opened.oplog.change_journals(std::iter::once((tablet, &written))).unwrap();
        drop(opened);

        let (opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        begin_alone(&node, &opened, dir.path()).unwrap();
        assert!(node.directory.load().tablet(tablet).is_some_and(|copy| copy.journal().is_some()));
    }
}
