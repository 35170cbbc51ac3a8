//! Plain writes that gather during a round, so that each core can pack its own into one log entry.
//!
//! They go to their cores before any other input, and at the end of the round. So no input passes an earlier one.

use super::sequencer::Sequencer;
use crate::host::id_map::IdMap;
use crate::tablet::checked::Checked;
use ebla_kernel::ids::TabletId;
use ebla_kernel::limits::PACKED_VALUE_BYTES_MAX;
use ebla_kernel::tablet::{Input, WriteRequest};

#[derive(Default)]
pub(super) struct Packs {
    writes: IdMap<TabletId, Vec<WriteRequest>>,
    /// A new schema waits until these writes are sequenced.
    checked: Vec<Checked>,
}

impl Packs {
    /// About the most bytes that they add to a group.
    pub(super) fn bytes(&self) -> usize {
        self.checked.len() * PACKED_VALUE_BYTES_MAX
    }
}

impl Sequencer {
    /// Gives a client's request to its core, now or with the other plain writes.
    pub(super) fn step_or_gather(&mut self, tablet: TabletId, input: Input, checked: Checked) {
        match input {
            Input::Write(write) if write.is_packable() => {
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
