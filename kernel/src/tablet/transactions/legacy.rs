//! What the next leader inherits, so that a split, a merge or a handover aborts no transaction that holds locks (x17).
//!
//! After a split or merge the same process leads, with the same clock and every entry. So earlier reads stay valid too.

use super::Transactions;
use super::participant::Inquiries;
use crate::entry::{Entry, Payload};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Tick};
use crate::mutated;
use crate::range::KeyRange;
use crate::tablet::{Effect, Tablet};
use crate::transaction::limits::{HANDED_LOCKS_BYTES_MAX, INHERITED_EPOCHS_MAX};
use crate::transaction::{Lock, LockTable, Owner, Record};

/// The state that one epoch begins with.
#[derive(Debug)]
pub(in crate::tablet) struct Legacy {
    /// It is void in every other epoch.
    epoch: Epoch,
    locks: Vec<(Owner, Lock)>,
    led_since: Vec<(KeyRange, Epoch)>,
}

impl Legacy {
    /// What a new tablet of `range` inherits for its first epoch.
    pub(in crate::tablet) fn of<'a>(
        parents: impl Iterator<Item = &'a Tablet>,
        range: &KeyRange,
        epoch: Epoch,
    ) -> Option<Box<Self>> {
        let (mut locks, mut led_since) = (Vec::new(), Vec::new());
        for left in
            parents.filter_map(|parent| parent.legacy.as_ref()).filter(|left| !left.led_since.is_empty())
        {
            let part = |(owner, lock): &(Owner, Lock)| {
                Some((*owner, Lock { span: lock.span.intersect(range)?, ..*lock }))
            };
            locks.extend(
                left.locks.iter().filter_map(part).filter(|_| !mutated!(transaction SplitDropsLocks)),
            );
            led_since.extend(
                left.led_since.iter().filter_map(|(led, since)| Some((led.intersect(range)?, *since))),
            );
        }
        led_since.sort_unstable();
        led_since.dedup_by(|later, earlier| later.0 == earlier.0);
        led_since.truncate(INHERITED_EPOCHS_MAX);
        (!led_since.is_empty()).then(|| Box::new(Self { epoch, locks, led_since }))
    }
}

impl Tablet {
    /// Keeps what the successors of a retiring leader inherit.
    pub(in crate::tablet) fn leave_legacy(&mut self) {
        let Some(leader) = &self.leader else { return };
        let state = &leader.transactions;
        let led_since = state.led_since.iter().cloned().chain([(self.range.clone(), leader.epoch)]).collect();
        self.legacy = Some(Box::new(Legacy { epoch: leader.epoch, locks: held(&state.locks), led_since }));
    }

    /// Logs the row locks for the next leader. During a handover, only resolves change them.
    pub(in crate::tablet) fn append_handover(&mut self, effects: &mut Vec<Effect>) {
        let locks = self.locks().filter(|locks| locks.bytes() <= HANDED_LOCKS_BYTES_MAX).map(held);
        if let Some(locks) = locks.filter(|_| self.seals.sealed().is_none()) {
            self.append_record(self.next_ts(Hlc::MIN), Record::Handover(locks), effects);
        }
    }

    /// Takes an entry of the leader. A write after its handover shows that the handover has failed.
    pub(in crate::tablet) fn note_handover(&mut self, entry: &Entry) {
        if let Payload::Transaction(Record::Handover(locks)) = &entry.payload {
            let epoch = entry.pos.epoch.next();
            self.legacy = Some(Box::new(Legacy { epoch, locks: locks.clone(), led_since: Vec::new() }));
        } else if matches!(entry.payload, Payload::Write(_) | Payload::EpochStart { .. }) {
            self.legacy = None;
        }
    }

    /// Lets a new leader continue the transactions of its log and of its predecessor.
    pub(in crate::tablet) fn inherit_transactions(&mut self, now: Tick, unclean: Epoch) {
        let Some(leader) = &mut self.leader else { return };
        let inquiries = Inquiries::after(self.log.end().ts);
        let mut state = Transactions { unclean, inquiries, ..Transactions::default() };
        if let Some(legacy) = self.legacy.take().filter(|legacy| legacy.epoch == leader.epoch) {
            for (owner, lock) in &legacy.locks {
                state.locks.try_take(now, *owner, lock);
            }
            state.led_since = legacy.led_since;
        }
        self.records.commits().for_each(|record| state.home.add(leader.start, record));
        let is_idle = state.locks.is_empty() && state.home.is_idle() && self.records.prepares().len() == 0;
        leader.transactions = Transactions { timer: (!is_idle).then_some(now), ..state };
    }
}

fn held(locks: &LockTable) -> Vec<(Owner, Lock)> {
    locks.held().map(|(owner, lock)| (owner, lock.clone())).collect()
}
