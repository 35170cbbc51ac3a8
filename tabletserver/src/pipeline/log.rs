//! The log thread: a group in, one append with one fsync, the group out to be applied.
//!
//! The log wakes the apply thread only for a group with rows that are applied at once, and for a large one.

use super::handle::SequencerHandle;
use super::messages::Control;
use super::{Group, TabletEntries};
use crate::disk::{DiskGauge, SyncWatch};
use crate::limits;
use crate::oplog::{Append, Fsync, Oplog, OplogError, Tail};
use crate::slow_log::SlowLog;
use crossbeam::channel::{Receiver, Select, Sender, TrySendError};
use ebla_failpoints::failpoint;
use ebla_kernel::entry::Payload;
use ebla_kernel::ids::TabletId;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Instant;
use tracing::error;

/// The log thread.
pub struct Log {
    /// Where groups come from.
    pub groups: Receiver<Group>,
    /// Where durable groups go.
    pub durable: Sender<Group>,
    /// Wakes the apply thread, which then takes all of them. It holds one ring: the log waits until the apply
    /// thread has heard the one before.
    pub bell: Sender<()>,
    /// Where completions go.
    pub sequencer: SequencerHandle,
    /// The log of all tablets.
    pub oplog: Arc<Oplog>,
    /// The disk that groups go to; none for groups of tablets in memory.
    pub disk: Option<LogDisk>,
}

/// Who looks after the disk of the log.
pub struct LogDisk {
    /// Told of every group, so that the disk never fills unseen between two looks.
    pub gauge: Arc<DiskGauge>,
    /// Told of every sync, so that a disk that hangs is noticed.
    pub syncs: Arc<SyncWatch>,
    /// Told how long they took.
    pub slow: Arc<SlowLog>,
}

impl Log {
    /// Runs until the sequencer is gone.
    ///
    /// An append that fails costs the epochs of its tablets: their cores step down and what
    /// was in flight ends unknown.
    ///
    /// # Errors
    /// A failed fsync is final: nothing unsynced may be acknowledged, the server must end.
    pub fn run(self) -> Result<(), OplogError> {
        let mut uncertain = HashSet::new();
        while let Some(mut group) = self.next_group() {
            let parts: Vec<_> = group.parts.iter().map(|part| append(part, &uncertain)).collect();
            let appended = match &self.disk {
                Some(LogDisk { gauge, syncs, slow }) => {
                    gauge.add_unflushed(group.bytes as u64);
                    gauge.read_in_time(group.bytes as u64);
                    let began = Instant::now();
                    let appended = syncs.watch(|| self.append(&group, &parts));
                    slow.syncs.note(began.elapsed());
                    appended
                }
                None => self.append(&group, &parts),
            };
            match appended {
                Ok(()) => {
                    group.permits.clear();
                    if !uncertain.is_empty() {
                        uncertain.retain(|id| group.parts.iter().all(|part| part.handle.id != *id));
                    }
                    if !self.pass_on(group) {
                        break;
                    }
                }
                Err(error @ OplogError::SyncFailed { .. }) => return Err(error),
                Err(error) => {
                    error!(%error, "an append failed; the tablets of the group give up leadership");
                    uncertain.extend(group.parts.iter().map(|part| part.handle.id));
                    let failed = Control::AppendFailed(group.kind(), group.starts());
                    if self.sequencer.control.send(failed).is_err() {
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    /// Waits for the next group; none when the sequencer is gone.
    fn next_group(&self) -> Option<Group> {
        // A plain `recv` would spin and yield first, and take the processor from the threads that make that group.
        let mut groups = Select::new();
        groups.recv(&self.groups);
        groups.select().recv(&self.groups).ok()
    }

    /// Tells the sequencer of a durable group, and passes it to the apply thread. False when the other
    /// threads are gone.
    fn pass_on(&self, group: Group) -> bool {
        let (kind, ends) = (group.kind(), group.ends());
        let tell = |word: fn(_, _) -> Control| self.sequencer.tell(ends.len(), word(kind, ends));
        if !group.waits_for_orders() {
            // m38: said before the rows of the group can be applied.
            return tell(Control::Persisted) && self.wake_apply(group);
        }
        let is_large = group.bytes > limits::HELD_ASLEEP_BYTES_MAX;
        match self.durable.try_send(group) {
            // The orders that it waits for follow from this word, and find it.
            Ok(()) => tell(Control::Held) && (!is_large || self.bell.send(()).is_ok()),
            Err(TrySendError::Full(group)) => tell(Control::Held) && self.wake_apply(group),
            Err(TrySendError::Disconnected(_)) => false,
        }
    }

    fn wake_apply(&self, group: Group) -> bool {
        let is_handed = match self.durable.try_send(group) {
            Ok(()) => true,
            Err(TrySendError::Full(group)) => {
                // It is full of groups for which the bell did not ring. An earlier ring is as good.
                let _ = self.bell.try_send(());
                self.durable.send(group).is_ok()
            }
            Err(TrySendError::Disconnected(_)) => false,
        };
        is_handed && self.bell.send(()).is_ok()
    }

    fn append(&self, group: &Group, parts: &[Append<'_>]) -> Result<(), OplogError> {
        failpoint!("log.append");
        failpoint!("split.seal", if has_seal(group));
        self.oplog.append_group(parts, Fsync::Now)?;
        failpoint!("split.sealed", if has_seal(group));
        failpoint!("log.appended");
        Ok(())
    }
}

fn has_seal(group: &Group) -> bool {
    let mut items = group.parts.iter().flat_map(|part| &part.items);
    items.any(|item| matches!(item.logged.entry.payload, Payload::Seal(_)))
}

/// After a failed append it is unknown which entries are in the log: the next append cuts there.
fn append<'a>(part: &'a TabletEntries, uncertain: &HashSet<TabletId>) -> Append<'a> {
    let starts_epoch = matches!(part.items[0].logged.entry.payload, Payload::EpochStart { .. });
    let cuts = starts_epoch || uncertain.contains(&part.handle.id);
    let tail = if cuts { Tail::Cut } else { Tail::Continue };
    Append { tablet: part.handle.id, tail, entries: part.items.iter().map(|item| &item.logged).collect() }
}
