//! The log thread: the waiting groups in, one append with one fsync, the groups out to be applied.
//!
//! The log wakes the apply thread only for a group with rows that are applied at once, and for a large one.

use super::handle::SequencerHandle;
use super::lane::Offer;
use super::limits::{GROUP_TABLETS_MAX, LOG_YIELDS_AFTER_WRITES};
use super::messages::Control;
use super::router::index_of;
use super::{Group, Item, TabletEntries};
use crate::host::disk::{DiskGauge, SyncWatch};
use crate::host::slow_log::SlowLog;
use crate::limits;
use crate::storage::oplog::{Append, Fsync, Oplog, OplogError, Tail};
use crossbeam::channel::{Receiver, Select, Sender, TrySendError};
use ebla_failpoints::failpoint;
use ebla_kernel::entry::{Entry, Payload};
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::TableKind;
use ebla_kernel::transaction::Record;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Instant;
use tracing::error;

/// The log thread.
pub struct Log {
    /// Where groups come from.
    pub groups: Receiver<Offer>,
    /// Where the groups of each sequencer go next.
    pub outlets: Vec<LogOutlet>,
    /// The log of all tablets.
    pub oplog: Arc<Oplog>,
    /// The disk that groups go to; none for groups of tablets in memory.
    pub disk: Option<LogDisk>,
}

/// The ways to a sequencer and its apply thread.
#[derive(Clone)]
pub struct LogOutlet {
    /// Where durable groups go.
    pub durable: Sender<Group>,
    /// Wakes the apply thread, which then takes all of them. It holds one ring: the log waits until the apply
    /// thread has heard the one before.
    pub bell: Sender<()>,
    /// Where completions go.
    pub sequencer: SequencerHandle,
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
    /// Runs until the sequencers are gone.
    ///
    /// An append that fails costs the epochs of its tablets: their cores step down and what
    /// was in flight ends unknown.
    ///
    /// # Errors
    /// A failed fsync is final: nothing unsynced may be acknowledged, the server must end.
    pub fn run(self) -> Result<(), OplogError> {
        let mut uncertain = HashSet::new();
        while let Some(groups) = self.next_groups() {
            let parts = || groups.iter().flat_map(|group| &group.parts);
            let tablets = || parts().map(|part| part.handle.id);
            let writes: usize =
                parts().flat_map(|part| &part.items).map(|item| item.logged.entry.writes().count()).sum();
            let goes_on = match self.write(&groups, &uncertain) {
                Ok(()) => {
                    if !uncertain.is_empty() {
                        uncertain.retain(|id| tablets().all(|written| written != *id));
                    }
                    // The rounds of several sequencers run in parallel, not one after the other on this thread.
                    let may_run_round = groups.len() == 1;
                    groups.into_iter().all(|group| self.outlet(&group).pass_on(group, may_run_round))
                }
                Err(error @ OplogError::SyncFailed { .. }) => return Err(error),
                Err(error) => {
                    error!(%error, "an append failed; the tablets of the group give up leadership");
                    uncertain.extend(tablets());
                    groups.iter().all(|group| {
                        let failed = Control::AppendFailed(group.kind(), group.starts());
                        self.outlet(group).sequencer.control.send(failed).is_ok()
                    })
                }
            };
            if !goes_on {
                break;
            }
            if writes >= LOG_YIELDS_AFTER_WRITES && self.disk.is_some() {
                // On a busy core, ready connections add their writes to the next sync. On a free one nothing waits.
                std::thread::yield_now();
            }
        }
        Ok(())
    }

    /// Waits for a group, and adds those of other sequencers until they reach the limits of one. None when the
    /// sequencers are gone.
    fn next_groups(&self) -> Option<Vec<Group>> {
        // A plain `recv` would spin and yield first, and take the processor from the threads that make that group.
        let mut select = Select::new();
        select.recv(&self.groups);
        let first = select.select().recv(&self.groups).ok()?.take();
        let (mut bytes, mut tablets, mut groups) = (first.bytes, first.parts.len(), vec![first]);
        while bytes < limits::GROUP_BYTES_MAX
            && tablets < GROUP_TABLETS_MAX
            && groups.len() < self.outlets.len()
            && let Ok(group) = self.groups.try_recv().map(Offer::take)
        {
            let is_other = |earlier: &Group| !std::ptr::eq(self.outlet(earlier), self.outlet(&group));
            assert!(groups.iter().all(is_other), "a sequencer has one group in the log at a time");
            (bytes, tablets) = (bytes + group.bytes, tablets + group.parts.len());
            groups.push(group);
        }
        Some(groups)
    }

    fn outlet(&self, group: &Group) -> &LogOutlet {
        &self.outlets[index_of(group.parts[0].handle.id, self.outlets.len())]
    }

    fn write(&self, groups: &[Group], uncertain: &HashSet<TabletId>) -> Result<(), OplogError> {
        let parts = groups.iter().flat_map(|group| &group.parts);
        let parts: Vec<_> = parts.map(|part| append(part, uncertain)).collect();
        let Some(LogDisk { gauge, syncs, slow }) = &self.disk else { return self.append(groups, &parts) };
        assert!(
            groups.iter().all(|group| group.kind() == TableKind::Durable),
            "writes in memory await no sync"
        );
        let bytes = groups.iter().map(|group| group.bytes as u64).sum();
        gauge.add_unflushed(bytes);
        gauge.read_in_time(bytes);
        let began = Instant::now();
        let appended = syncs.watch(|| self.append(groups, &parts));
        let time = began.elapsed();
        slow.syncs.note(time);
        gauge.backpressure.bulk.note_append(bytes, time);
        appended
    }

    fn append(&self, groups: &[Group], parts: &[Append<'_>]) -> Result<(), OplogError> {
        let has = |kind: fn(&Entry) -> bool| {
            let mut items = groups.iter().flat_map(|group| &group.parts).flat_map(|part| &part.items);
            items.any(|item| kind(&item.logged.entry))
        };
        failpoint!("log.append");
        failpoint!("split.seal", if has(is_seal));
        failpoint!("transaction.prepare", if has(is_prepare));
        failpoint!("transaction.decide", if has(is_decision));
        failpoint!("transaction.resolve", if has(is_resolve));
        failpoint!("transaction.forget", if has(is_forget));
        self.oplog.append_group(parts, Fsync::Now)?;
        failpoint!("split.sealed", if has(is_seal));
        failpoint!("transaction.prepared", if has(is_prepare));
        failpoint!("transaction.decided", if has(is_decision));
        failpoint!("transaction.resolved", if has(is_resolve));
        failpoint!("transaction.forgotten", if has(is_forget));
        failpoint!("log.appended");
        Ok(())
    }
}

impl LogOutlet {
    /// Tells the sequencer of a durable group, and passes it to the apply thread. False when the other
    /// threads are gone.
    fn pass_on(&self, mut group: Group, may_run_round: bool) -> bool {
        // First, because the calls below may wait for the apply thread, and other servers wait for these permits.
        group.permits.clear();
        let (kind, ends) = (group.kind(), group.ends());
        let steps = if may_run_round { ends.len() } else { usize::MAX };
        let tell = |word: fn(_, _) -> Control| self.sequencer.tell(steps, word(kind, ends));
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
}

fn is_seal(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Seal(_))
}

fn is_prepare(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Transaction(Record::Prepare(_)))
}

fn is_decision(entry: &Entry) -> bool {
    entry.commit_record().is_some()
}

fn is_resolve(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Transaction(Record::Resolve { .. }))
}

fn is_forget(entry: &Entry) -> bool {
    matches!(entry.payload, Payload::Transaction(Record::Forget(_)))
}

/// After a failed append it is unknown which entries are in the log: the next append cuts there.
fn append<'a>(part: &'a TabletEntries, uncertain: &HashSet<TabletId>) -> Append<'a> {
    let is_chained = |[earlier, later]: &[Item; 2]| later.logged.entry.prev == earlier.logged.entry.pos;
    assert!(part.items.array_windows().all(is_chained), "I2: entries reach the log in order, without gaps");
    assert!(part.records.len() <= part.items.len(), "each early record belongs to an entry");
    let starts_epoch = matches!(part.items[0].logged.entry.payload, Payload::EpochStart { .. });
    let cuts = starts_epoch || uncertain.contains(&part.handle.id);
    let tail = if cuts { Tail::Cut } else { Tail::Continue };
    let entries = part.items.iter().map(|item| &item.logged).collect();
    Append { tablet: part.handle.id, tail, entries, records: &part.records }
}
