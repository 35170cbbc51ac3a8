//! Waits until leaders have folded what copies here have, so that a backup has it, or that it outlives the
//! files of this server.

use crate::request::Node;
use crate::tablet::journal_state::{Journals, limits};
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::journal::operation::Known;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tracing::warn;

impl Journals {
    /// Waits until everything is folded that copies of these tables have here now, also copies that have left
    /// this server. After `longest` it gives the tables of which something is left.
    pub async fn until_folded(
        &self,
        node: &Node,
        tables: &BTreeSet<TableId>,
        longest: Duration,
    ) -> BTreeSet<TableId> {
        let (began, mut wanted) = (Instant::now(), BTreeMap::new());
        loop {
            let left = self.not_folded(node, tables, &mut wanted);
            if left.is_empty() || began.elapsed() >= longest {
                return left;
            }
            tokio::time::sleep(limits::RETRY_PAUSE).await;
        }
    }

    /// Lets leaders fold everything that only copies here have: the next start begins with other files. The
    /// server takes no more writes.
    pub async fn give_up(&self, node: &Node, longest: Duration) {
        node.stopping.store(true, Ordering::Relaxed);
        let tables = self.tables().clone();
        let left = self.until_folded(node, &tables, longest).await;
        if !left.is_empty() {
            warn!(tables = ?left, "writes to these tables are only in the old log, which damaged/ keeps");
        }
    }

    /// Tables of which something is not folded that was here when their copies were first looked at. `wanted`
    /// remembers what that was.
    fn not_folded(
        &self,
        node: &Node,
        tables: &BTreeSet<TableId>,
        wanted: &mut BTreeMap<TabletId, Known>,
    ) -> BTreeSet<TableId> {
        let gone: Vec<TableId> = self.left().values().copied().collect();
        let mut left: BTreeSet<TableId> = gone.into_iter().filter(|table| tables.contains(table)).collect();
        let directory = node.directory.load();
        for copy in directory.tablets().filter(|copy| tables.contains(&copy.table)) {
            let Some(journal) = copy.journal() else { continue };
            let is_folded = journal.with(|open| {
                let wanted = wanted.entry(copy.id).or_insert_with(|| open.journal.unfolded());
                open.journal.has_folded(wanted)
            });
            // A journal that is not open yet may have something, and others continue with one that is closed.
            if is_folded != Some(true) {
                left.insert(copy.table);
            }
        }
        left
    }
}
