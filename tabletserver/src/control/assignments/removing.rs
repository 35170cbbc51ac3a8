//! Copies that the masters take from this server.
//!
//! Rows of such a copy may still be on their way into the store. On a full disk they find no space there,
//! although the copy may be what fills it. So the masters' orders do not wait for them for long: the copy
//! leaves beside everything else. If nothing of it is to be kept, its files go first.

use super::AssignedReplicas;
use crate::copies::backup::Imports;
use crate::limits;
use crate::storage::error::Error;
use crate::tablet::journal_state::all::Finished;
use crate::tablet::pipeline::Control;
use crate::tablet::tablets::{Directory, TabletHandle};
use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;
use tracing::info;

impl AssignedReplicas {
    /// Lets copies go for good: what only they have into the loss ledger, then a tombstone, then log
    /// and rows, then the record. Those that cannot leave soon are cleared later. The directory is locked.
    pub(super) async fn remove(self: &Arc<Self>, mut tablets: Vec<TabletId>) -> Result<(), Error> {
        tablets.iter().for_each(|tablet| self.members().forget(*tablet));
        tablets.retain(|tablet| !self.removals.is_leaving(*tablet));
        if tablets.is_empty() {
            return Ok(());
        }
        info!(replicas = tablets.len(), "removing copies");
        let mut directory = Directory::clone(&self.node.directory.load());
        let handles: Vec<Arc<TabletHandle>> =
            tablets.iter().filter_map(|tablet| directory.remove(*tablet)).collect();
        for handle in &handles {
            handle.set_serving(None);
        }
        self.node.directory.store(Arc::new(directory));
        self.removals.begin_leaving(&handles);
        let (set, gone) = (Arc::clone(self), tablets.clone());
        let mut leaving = tokio::spawn(async move { set.let_go(gone, handles).await });
        if let Ok(left) = timeout(limits::REMOVAL_PATIENCE, &mut leaving).await {
            return self.clear(&tablets, left).await;
        }
        info!(?tablets, "removed copies still have rows on their way to the disk: they go later");
        let set = Arc::clone(self);
        self.node.spawn(async move {
            let left = leaving.await;
            let _changing = set.changing.lock().await;
            if let Err(error) = set.clear(&tablets, left).await {
                let _ = set.failed.send(error);
            }
        });
        Ok(())
    }

    /// Counts a `crdt` copy as finished whose files were replaced, so that no merge waits for it. It does not while
    /// any journal of the table is here: that of a parent or a successor could hold its writes.
    pub(super) fn finish_lost(&self, table: TableId, copy: ReplicaId, range: KeyRange) {
        // The records first: a copy leaves its journal before its record goes.
        let has_no_copy = self.replicas.pick(|record| record.table == table).is_empty();
        if has_no_copy && !self.node.journals.has_left_some_of(table) {
            self.node.journals.finished().push(Finished::new(table, copy, range));
        }
    }

    /// The journals here, for the masters. None while a copy is on its way out: its journal is then neither in
    /// the directory nor among those that were left.
    #[must_use]
    pub fn held_journals(&self) -> Option<ebla_proto::v1::HeldJournals> {
        let metadata_index = self.replicas.newest().map_or(0, |newest| newest.index);
        let table_ids = || self.node.journals.held_tables(&self.node).iter().map(|table| table.0).collect();
        let is_settled = !self.removals.is_any_leaving();
        is_settled.then(|| ebla_proto::v1::HeldJournals { table_ids: table_ids(), metadata_index })
    }

    /// Clears copies that have left.
    async fn clear(
        &self,
        tablets: &[TabletId],
        left: Result<Result<(), Error>, JoinError>,
    ) -> Result<(), Error> {
        left.map_err(|error| Error::Fatal { what: format!("removal of copies ({error})") })??;
        self.removals.end_leaving(tablets);
        self.removals.clear().await
    }

    /// Waits until nothing of the copies is under way, and records that they are gone.
    async fn let_go(&self, tablets: Vec<TabletId>, copies: Vec<Arc<TabletHandle>>) -> Result<(), Error> {
        let mut under_way = Vec::new();
        for tablet in &tablets {
            let (done, removed) = oneshot::channel();
            self.node.sequencers.send(*tablet, Control::Remove(*tablet, done));
            under_way.push(removed);
        }
        {
            let mut settled = pin!(async {
                for removed in under_way {
                    // The server may end first.
                    let _ = removed.await;
                }
                self.node.extensions.get::<Imports>().settled(&tablets).await;
                self.node.journals.leave(&copies).await;
            });
            if timeout(limits::REMOVAL_PATIENCE, &mut settled).await.is_err() {
                self.make_room(&copies).await?;
                settled.await;
            }
        }
        let (owed, oplog) = (Arc::clone(&self.owed), Arc::clone(&self.oplog));
        let enter = move || {
            let enter = || owed.enter(&copies);
            oplog.patience().with_room("writes that only removed copies have", Error::is_disk_full, enter)
        };
        spawn_blocking(enter)
            .await
            .map_err(|error| Error::Fatal { what: format!("loss ledger ({error})") })??;
        self.change_records(move |replicas| replicas.tombstone(&tablets)).await
    }

    /// Removes the files of copies of which nothing is to be kept.
    async fn make_room(&self, copies: &[Arc<TabletHandle>]) -> Result<(), Error> {
        let useless = self.useless(copies);
        let tablets: Vec<TabletId> = useless.iter().map(|copy| copy.id).collect();
        self.change_records(move |replicas| replicas.tombstone(&tablets)).await?;
        self.removals.drop_files(useless).await
    }

    /// The copies of which nothing is to be kept, neither for the loss ledger nor for leaders elsewhere.
    fn useless(&self, copies: &[Arc<TabletHandle>]) -> Vec<Arc<TabletHandle>> {
        let routes = self.node.routes.now();
        // An old map may not know a new table.
        let is_new = routes.version > 0 && self.node.routes.old_ms() == 0;
        let is_dropped = |copy: &TabletHandle| is_new && routes.table_of(copy.table).is_none();
        let is_useless = |copy: &&Arc<TabletHandle>| {
            !self.owed.owes(copy) && (copy.journal().is_none() || is_dropped(copy))
        };
        copies.iter().filter(is_useless).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::bootstrap::Target;
    use crate::copies::recovery;
    use crate::copies::resume::Resumption;
    use crate::shared_by_tests::{open_server_with, settings};
    use crate::storage::registry::{ReplicaRecord, ReplicaState};
    use crate::tablet::owed::Owed;
    use crate::tablet::pipeline::SequencerHandle;
    use crossbeam::channel;
    use ebla_proto::v1;
    use ebla_tiers::DEADLINE;
    use std::time::Duration;
    use tokio::sync::mpsc;
    use tokio::time::sleep;

    const TABLET: TabletId = TabletId(5);

    /// A server with one copy, of table 2, and the orders that its sequencer gets.
    fn open(dir: &tempfile::TempDir) -> (Arc<AssignedReplicas>, channel::Receiver<Control>) {
        let settings = settings(dir.path());
        let opened = recovery::open(&settings).unwrap();
        let record = ReplicaRecord::blank(TABLET, TableId(2), ReplicaId(9));
        opened.replicas.put(vec![record]).unwrap();
        drop(opened);
        let (control, told) = channel::unbounded();
        let sequencer = SequencerHandle::new(channel::unbounded().0, control);
        let (opened, node) = open_server_with(&settings, sequencer);
        let (owed, node) = (Owed::new(opened.cut_stores()), Arc::new(node));
        let resumption = Resumption::open(&settings, String::new(), Arc::clone(&node), opened.dir);
        let target = Target {
            node,
            replicas: Arc::clone(&opened.replicas),
            oplog: opened.oplog,
            tokens: opened.tokens,
            dir: dir.path().join("incoming"),
        };
        let (failed, _failures) = mpsc::unbounded_channel();
        let set =
            Arc::new(AssignedReplicas::new(target, Arc::new(resumption), opened.recovered, owed, failed));
        (set, told)
    }

    #[tokio::test]
    async fn a_lost_copy_is_finished_unless_a_journal_of_its_table_is_here() {
        let dir = tempfile::tempdir().unwrap();
        let (set, _told) = open(&dir);
        set.node.journals.left().insert(TabletId(6), TableId(3));
        for table in 2..=4 {
            set.finish_lost(TableId(table), ReplicaId(7), KeyRange::all());
        }
        let finished: Vec<TableId> = set.node.journals.finished().iter().map(|copy| copy.table).collect();
        assert_eq!(finished, [TableId(4)]);
    }

    /// Rows in flight find no space on a full disk, and the dropped table is what fills it.
    #[tokio::test]
    async fn orders_do_not_wait_for_rows_of_a_dropped_table() {
        let dir = tempfile::tempdir().unwrap();
        let (set, told) = open(&dir);
        let dropped = v1::Assignments { removed_tablet_ids: vec![TABLET.0], ..v1::Assignments::default() };
        timeout(DEADLINE, set.assign(dropped)).await.unwrap().unwrap();
        let state = || set.replicas.get(TABLET).map(|record| record.state);
        let until = async |wanted: Option<ReplicaState>| {
            let reached = async {
                while state() != wanted {
                    sleep(Duration::from_millis(5)).await;
                }
            };
            timeout(DEADLINE, reached).await.unwrap();
        };
        // Its files go while its rows are under way, and nothing is forgotten before they have come.
        until(Some(ReplicaState::Tombstoned)).await;
        set.removals.clear().await.unwrap();
        assert!(state().is_some());
        let removed = told.try_iter().find_map(|control| match control {
            Control::Remove(TABLET, done) => Some(done),
            _ => None,
        });
        removed.unwrap().send(()).unwrap();
        until(None).await;
    }
}
