//! Plain writes that gather during a round, so that each core can pack its own into one log entry.
//!
//! They go to their cores before any other input, and at the end of the round. So no input passes an earlier one.

use super::sequencer::Sequencer;
use crate::checked::Checked;
use crate::id_map::IdMap;
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::PACKED_VALUE_BYTES_MAX;
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::tablet::{Input, WriteRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

pub(super) struct Packs {
    /// Servers of release 0.3.0 cannot read a packed entry.
    cluster_version: Arc<AtomicU32>,
    writes: IdMap<TabletId, Vec<WriteRequest>>,
    /// A new schema waits until these writes are sequenced.
    checked: Vec<Checked>,
}

impl Packs {
    pub(super) fn new(cluster_version: Arc<AtomicU32>) -> Self {
        Self { cluster_version, writes: IdMap::default(), checked: Vec::new() }
    }

    /// About the most bytes that they add to a group.
    pub(super) fn bytes(&self) -> usize {
        self.checked.len() * PACKED_VALUE_BYTES_MAX
    }

    fn are_allowed(&self) -> bool {
        ClusterVersion(self.cluster_version.load(Ordering::Relaxed)) >= ClusterVersion::FOURTH
    }
}

impl Sequencer {
    /// Gives a client's request to its core, now or with the other plain writes.
    pub(super) fn step_or_gather(&mut self, tablet: TabletId, input: Input, checked: Checked) {
        match input {
            Input::Write(write) if write.is_packable() && self.packs.are_allowed() => {
                self.packs.writes.entry(tablet).or_default().push(write);
                self.packs.checked.push(checked);
            }
            other => {
                self.step_gathered();
                self.step(tablet, other);
            }
        }
    }

    pub(super) fn step_gathered(&mut self) {
        for (tablet, writes) in std::mem::take(&mut self.packs.writes) {
            self.step(tablet, Input::Writes(writes));
        }
        self.packs.checked.clear();
    }
}
