//! From a request to a durable, visible row: threads that each do one thing to a whole group
//! at a time.
//!
//! ```text
//!  request tasks ──requests──▶ sequencer ──group──▶ log ──group──▶ apply
//!   (bounded, refuse            │   ▲    (one fsync)     (one batch,   │
//!    when full)                 │   └── Persisted, Held ◀┘  publish)   │
//!  other servers ──control────▶ │   └──── Applied, Settled ◀───────────┤
//!   (bounded by bytes)          ├──▶ answers                           ▼
//!                               ├──▶ entries to other servers        cut (loss ledger,
//!                               └──▶ orders to apply                  undo, flush, cut)
//! ```
//!
//! Only the sequencer uses the tablet cores. There is no lock over I/O and no latch: one thread at a time makes
//! the order, for a short input the thread that brings it. A group waits in the sequencer and grows while the log is busy, so the time of an fsync
//! sets the size of groups.
//!
//! A large machine runs several sequencers. Each has a part of the tablets and its own apply thread. They share the log
//! thread, which writes the waiting groups of all of them with one fsync (`docs/internals/protocol.md`).
//!
//! Rows of level `leader` are applied with their group. The apply stage holds entries that may still be
//! reverted or cut, which are writes that wait for copies and all entries on a follower. It applies
//! them when the core orders it. A group of nothing but such entries wakes no thread when it is durable,
//! beside the sequencer: the apply stage finds it when the order comes.
//!
//! | File | What it holds |
//! |---|---|
//! | `messages.rs` | requests and orders to the sequencer, and its answers |
//! | `wiring.rs` | makes the stages and the channels between them |
//! | `router.rs` | which sequencer has a tablet |
//! | `handle.rs` | the way to one sequencer, and which thread runs its rounds |
//! | `sequencer.rs` | owns the cores and feeds them, round by round |
//! | `packs.rs` | plain writes that may share a log entry |
//! | `deadlines.rs` | when the cores want to be called again |
//! | `quota.rs` | limits that the sequencers or their apply threads share |
//! | `tokens.rs` | the budget of write tokens |
//! | `slot.rs` | one copy as the sequencer holds it, and what readers are told of it |
//! | `effects.rs` | carries out the effects of the cores, all in one place |
//! | `answers.rs` | answers on their way to clients |
//! | `departures.rs` | messages on their way to other servers |
//! | `transactions.rs` | notices on their way to other leaders; surveys of prepares and locks |
//! | `records.rs` | checkpoints of transactions for the flusher and for new copies; the drain before a drop |
//! | `orders.rs` | orders on their way to the apply thread |
//! | `lane.rs` | the group that gathers for a log, on disk or in memory |
//! | `leaving.rs` | copies that were let go, until nothing of them is under way |
//! | `log.rs` | appends a group and syncs it |
//! | `apply.rs`, `unapplied.rs` | puts rows into the store; the entries that wait for that |
//! | `cut.rs` | cuts the tail of a deposed leader, rows and log |
//! | `early_probes.rs` | probes for copies that are not here yet |
//! | `limits.rs` | bounds of timers, groups and tokens |

mod answers;
mod apply;
mod cut;
mod deadlines;
mod departures;
mod early_probes;
mod effects;
mod handle;
mod lane;
mod leaving;
mod limits;
mod log;
mod messages;
mod orders;
mod packs;
mod quota;
mod records;
mod router;
mod sequencer;
mod slot;
#[cfg(test)]
mod tests;
mod tokens;
mod transactions;
mod unapplied;
mod wiring;

pub use cut::{CutStores, finish as finish_cuts};
pub use log::LogDisk;
pub use messages::{
    Answered, Appointed, Ask, Control, CoreCall, Fenced, Outward, PeerMessages, Reply, Request, Requests,
    Staging, SubmitError,
};
pub use records::RecordsQuery;
pub use router::Sequencers;
pub use transactions::Outbox;
pub use wiring::{Stages, Surroundings, Wiring};
#[cfg(test)]
pub use {
    apply::Apply,
    handle::{Rounds, SequencerHandle},
    lane::Offer,
    log::{Log, LogOutlet},
    quota::Quota,
    sequencer::{Sequencer, SequencerParts},
};

use crate::storage::oplog::{Logged, Record};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::{Seq, TabletId};
use ebla_kernel::meta::TableKind;
use ebla_kernel::tablet::ApplyWhen;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// An entry on its way through the stages.
pub struct Item {
    /// The entry.
    pub logged: Arc<Logged>,
    /// When its rows may be applied.
    pub when: ApplyWhen,
}

impl Item {
    /// Bytes of its keys and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.logged.entry.bytes()
    }
}

/// Entries of one tablet in a group, in log order.
pub struct TabletEntries {
    /// The tablet as readers see it.
    pub handle: Arc<TabletHandle>,
    /// At least one, consecutive.
    pub items: Vec<Item>,
    /// The log records of the first of them. The log thread encodes the others.
    records: Vec<Record>,
}

impl TabletEntries {
    /// Entries that are not encoded yet.
    #[must_use]
    pub fn new(handle: Arc<TabletHandle>, items: Vec<Item>) -> Self {
        Self { handle, items, records: Vec::new() }
    }

    /// Adds an entry. It encodes a small one now: the one log thread would spend more on cache misses than on that.
    fn push(&mut self, item: Item, bytes: usize) {
        let is_logged = self.handle.kind == TableKind::Durable;
        if is_logged && bytes <= limits::ENCODED_EARLY_BYTES_MAX && self.is_encoded() {
            self.records.push(item.logged.record());
        }
        self.items.push(item);
    }

    /// Adds the entries that follow.
    fn extend(&mut self, later: Self) {
        if self.is_encoded() {
            self.records.extend(later.records);
        }
        self.items.extend(later.items);
    }

    fn is_encoded(&self) -> bool {
        self.records.len() == self.items.len()
    }

    /// Index of the last entry.
    #[must_use]
    pub fn last(&self) -> Seq {
        self.items.last().expect("a group has no empty part").logged.entry.seq()
    }

    /// Index of the first entry.
    #[must_use]
    pub fn first(&self) -> Seq {
        self.items.first().expect("a group has no empty part").logged.entry.seq()
    }
}

/// The appends of one sequencer that become durable with one fsync.
#[derive(Default)]
pub struct Group {
    /// One part per tablet.
    pub parts: Vec<TabletEntries>,
    /// Bytes of keys and values.
    pub bytes: usize,
    /// Held for entries from other servers until they are durable.
    pub permits: Vec<Arc<OwnedSemaphorePermit>>,
}

impl Group {
    /// The kind of all its tablets, which names its log.
    #[must_use]
    pub fn kind(&self) -> TableKind {
        self.parts.first().expect("no empty group leaves the sequencer").handle.kind
    }

    /// Last index of each tablet.
    #[must_use]
    pub fn ends(&self) -> Vec<(TabletId, Seq)> {
        self.parts.iter().map(|part| (part.handle.id, part.last())).collect()
    }

    /// Whether nothing of it is applied before a core orders it.
    #[must_use]
    pub fn waits_for_orders(&self) -> bool {
        let mut items = self.parts.iter().flat_map(|part| &part.items);
        items.all(|item| item.when == ApplyWhen::Safe)
    }

    /// First index of each tablet.
    #[must_use]
    pub fn starts(&self) -> Vec<(TabletId, Seq)> {
        self.parts.iter().map(|part| (part.handle.id, part.first())).collect()
    }
}
