//! Journals: every copy of a table with the shape `crdt` takes writes.
//!
//! ```text
//!   write ──▶ journal (one sync) ──▶ answer
//!                 └──▶ leader ──fold──▶ the tablet's log ──▶ rows of every copy ──▶ journals shrink
//!   read  ◀── rows at the position that the journal knows + what is not folded there
//! ```
//!
//! The rules are in `ebla_kernel::journal`. A copy needs neither leader nor master for reads and writes, also
//! after a restart. [`crate::tablet::journal_state`] has the data and its limits; the work on it is here.
//!
//! | File | What it holds |
//! |---|---|
//! | `keeper.rs` | the task that looks after one journal |
//! | `fold.rs` | what a leader folds |
//! | `exchange.rs` | messages between copies |
//! | `write.rs`, `read.rs` | writes; what reads wait for. The reads themselves are in `request/read/` |
//! | `merging.rs` | when a sealed tablet may become one with its neighbour |
//! | `folded.rs` | waits until everything is folded, for a backup or before files are replaced |
//! | `succession.rs` | splits and merges; copies that leave, and what becomes of their journals |
//! | `finished.rs` | copies that have left with nothing open, and need not be awaited |
//! | `lost.rs` | writes that are never folded, and their way into the loss ledger |
//! | `salvage.rs` | opens a journal when no copy knows what is folded |
//! | `offline.rs` | copies that serve before their server has registered |

mod exchange;
mod finished;
mod fold;
mod folded;
mod keeper;
mod lost;
mod merging;
mod offline;
mod read;
mod salvage;
mod succession;
mod write;

pub use finished::hear_finished;
pub use offline::begin_alone;
pub use succession::{Heir, LeftJournals};

use crate::request::Node;
use crate::tablet::journal_state::{CopyJournal, Journals};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::{ServerId, TableId, TabletId};
use ebla_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Journals {
    /// Gives a copy its journal, if its table has them.
    pub fn attach_expected(&self, node: &Arc<Node>, handle: &TabletHandle) {
        let is_expected = self.tables().contains(&handle.table);
        if is_expected {
            self.attach(node, handle);
        }
    }

    /// Gives a copy that has registered the journal that it had before.
    pub fn carry_over(&self, node: &Node, handle: &TabletHandle) {
        let directory = node.directory.load();
        let before = directory.tablet(handle.id).and_then(|before| before.journal());
        if let Some(journal) = before.filter(|journal| journal.replica == handle.replica) {
            handle.set_journal(Arc::clone(journal));
            journal.news.notify_one();
        }
    }

    /// Gives a copy its journal, if it has none.
    pub fn attach(&self, node: &Arc<Node>, handle: &TabletHandle) {
        if handle.journal().is_none() {
            let ids = (handle.id, handle.table, handle.replica);
            let (range, lineage) = (handle.range.clone(), handle.ancestry.lineage);
            let journal = Arc::new(CopyJournal::new(ids, range, lineage, Arc::clone(self.disk())));
            self.begin(node, handle, journal);
        }
    }

    /// Lets a copy continue with a journal that is there.
    pub fn begin(&self, node: &Arc<Node>, handle: &TabletHandle, journal: Arc<CopyJournal>) {
        if handle.set_journal(Arc::clone(&journal)) {
            node.spawn(keeper::keep(Arc::clone(node), journal));
        }
    }

    /// The tables of which this server has a journal: of a copy that is here, or of one that has left. A finished
    /// copy counts until its leaders know of it, so that a decommission waits for that.
    #[must_use]
    pub fn held_tables(&self, node: &Node) -> BTreeSet<TableId> {
        let mut tables: BTreeSet<TableId> = self.left().values().copied().collect();
        let routes = node.routes.look();
        tables.extend(
            self.finished().iter().map(|copy| copy.table).filter(|id| routes.table_of(*id).is_some()),
        );
        let directory = node.directory.load();
        if directory.tables().any(|id| routes.table_of(id).is_none_or(|table| table.shape.is_crdt())) {
            tables.extend(directory.tablets().filter(|copy| copy.journal().is_some()).map(|copy| copy.table));
        }
        tables
    }

    /// Closes all journals, and lets their thread end. Their records are on disk.
    pub fn end(&self, node: &Node) {
        let directory = node.directory.load();
        let journals = directory.tablets().filter_map(|tablet| tablet.journal());
        journals.for_each(|journal| drop(journal.close()));
        self.disk().end();
    }

    /// Takes what a copy on another server says.
    pub fn hear(&self, node: &Arc<Node>, from: ServerId, message: v1::JournalMessage) {
        let handle = node.directory.load().tablet(TabletId(message.tablet_id)).map(Arc::clone);
        let Some(handle) = handle else { return };
        if let Some(journal) = handle.journal() {
            journal.hear(node, &handle, from, message);
        }
    }
}
