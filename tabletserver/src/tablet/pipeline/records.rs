//! What the flusher, new copies and a table drop ask of the prepares and commit records of the cores.
//!
//! The cores forget earlier records as their logs advance. So a position and its checkpoint are taken in one step.

use super::slot::Slot;
use crate::host::id_map::IdMap;
use crate::storage::registry::kept_checkpoint;
use crate::storage::replica_records::Checkpointed;
use crossbeam::channel::Sender;
use ebla_kernel::ids::{Seq, TableId, TabletId, Tick};
use ebla_kernel::tablet::Tablet;
use ebla_kernel::transaction::{Checkpoint, CommitRecord};
use tokio::sync::oneshot;

/// A question to a sequencer, and where its answer goes.
pub enum RecordsQuery {
    /// The checkpoints of all copies at their stable positions.
    Stable(Sender<Vec<Checkpointed>>),
    /// The position that a function picks in a tablet, with its checkpoint; none if that is forgotten.
    At(TabletId, fn(&Tablet) -> Seq, oneshot::Sender<Option<(Seq, Checkpoint)>>),
    /// Closes the homes in a table until a time, and counts the records by which other tables still need them.
    Drain(TableId, Tick, oneshot::Sender<u64>),
}

impl RecordsQuery {
    /// Answers it. The asker may have given up.
    pub(super) fn answer(self, slots: &mut IdMap<TabletId, Slot>) {
        match self {
            Self::Stable(answer) => drop(answer.send(slots.values_mut().filter_map(stable).collect())),
            Self::At(tablet, position, answer) => {
                let _ = answer.send(slots.get(&tablet).and_then(|slot| {
                    let seq = position(&slot.tablet);
                    Some((seq, slot.tablet.records().checkpoint(seq)?))
                }));
            }
            Self::Drain(table, until, answer) => {
                let _ = answer.send(slots.values_mut().map(|slot| drain(slot, table, until) as u64).sum());
            }
        }
    }
}

fn stable(slot: &mut Slot) -> Option<Checkpointed> {
    let (upto, checkpoint) = slot.tablet.take_checkpoint()?;
    let (tablet, replica) = (slot.handle.id, slot.handle.replica);
    Some(Checkpointed { tablet, replica, upto, checkpoint: kept_checkpoint(checkpoint) })
}

fn drain(slot: &mut Slot, table: TableId, until: Tick) -> usize {
    if slot.handle.table != table {
        return slot.tablet.records().prepares().filter(|it| it.attempt.home.table == table).count();
    }
    slot.tablet.close_home(until);
    let has_others = |commit: &&CommitRecord| commit.prepares.iter().any(|it| it.address.table != table);
    slot.tablet.records().commits().filter(has_others).count()
}
