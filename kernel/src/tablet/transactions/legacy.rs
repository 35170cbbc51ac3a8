//! What the next leader inherits, so that a split, a merge or a handover aborts no transaction that holds locks (x17).
//!
//! After a split or merge the same process leads, with the same clock and every entry. So earlier reads stay valid too.

use super::Transactions;
use super::exclusion::Exclusion;
use super::participant::Inquiries;
use crate::entry::{Entry, Payload};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Tick};
use crate::mutated;
use crate::range::KeyRange;
use crate::tablet::{Effect, Refusal, Tablet};
use crate::transaction::limits::{HANDED_LOCKS_BYTES_MAX, INHERITED_EPOCHS_MAX};
use crate::transaction::{Grant, Lock, LockTable, Owner, Record};

/// The state that one epoch begins with.
#[derive(Debug)]
pub(in crate::tablet) struct Legacy {
    /// It is void in every other epoch.
    epoch: Epoch,
    locks: Vec<(Owner, Lock, Option<Grant>)>,
    led_since: Vec<(KeyRange, Epoch)>,
    /// When the last table lock ended, if that is known.
    unlocked: Option<Hlc>,
}

impl Legacy {
    /// What a new tablet of `range` inherits for its first epoch.
    pub(in crate::tablet) fn of<'a>(
        parents: impl Iterator<Item = &'a Tablet>,
        range: &KeyRange,
        epoch: Epoch,
    ) -> Option<Box<Self>> {
        let (mut locks, mut led_since, mut unlocked) = (Vec::new(), Vec::new(), Some(Hlc::MIN));
        for left in parents.map(|parent| parent.legacy.as_ref().filter(|left| !left.led_since.is_empty())) {
            unlocked = unlocked.zip(left.and_then(|left| left.unlocked)).map(|(a, b)| a.max(b));
            let Some(left) = left else { continue };
            let part = |(owner, lock, grant): &(Owner, Lock, Option<Grant>)| {
                Some((*owner, Lock { span: lock.span.intersect(range)?, ..*lock }, *grant))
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
        (!led_since.is_empty()).then(|| Box::new(Self { epoch, locks, led_since, unlocked }))
    }
}

impl Tablet {
    /// Keeps what the successors of a retiring leader inherit.
    pub(in crate::tablet) fn leave_legacy(&mut self) {
        let Some(leader) = &self.leader else { return };
        let state = &leader.transactions;
        let led_since = state.led_since.iter().cloned().chain([(self.range.clone(), leader.epoch)]).collect();
        let (locks, unlocked) = (state.locks.with_grants(), Some(state.exclusion.unlocked));
        self.legacy = Some(Box::new(Legacy { epoch: leader.epoch, locks, led_since, unlocked }));
    }

    /// Logs the row locks for the next leader. During a handover, only resolves change them.
    pub(in crate::tablet) fn append_handover(&mut self, effects: &mut Vec<Effect>) {
        let locks =
            self.locks().filter(|locks| locks.bytes() <= HANDED_LOCKS_BYTES_MAX).map(LockTable::with_grants);
        let Some(locks) = locks.filter(|_| self.seals.sealed().is_none()) else { return };
        // Without a grant, the cluster may still have servers that know none.
        let record = if locks.iter().any(|(.., grant)| grant.is_some()) {
            self.led().transactions.has_handed_over = true;
            Record::GrantedHandover(locks)
        } else {
            Record::Handover(locks.into_iter().map(|(owner, lock, _)| (owner, lock)).collect())
        };
        self.append_record(self.next_ts(Hlc::MIN), record, effects);
    }

    /// Precedes the first lock after a failed handover. A failover would otherwise bring back grants that have ended (n12).
    pub(super) fn revoke_handover(&mut self, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        if !self.led().transactions.has_handed_over {
            return Ok(());
        }
        if self.seals.sealed().is_some() {
            return Err(Refusal::Sealed);
        }
        self.append_record(self.next_ts(Hlc::MIN), Record::Handover(Vec::new()), effects);
        let (seq, state) = (self.log.end().pos.seq, &mut self.led().transactions);
        (state.has_handed_over, state.exclusion.released) = (false, seq);
        Ok(())
    }

    /// Takes an entry of the leader. A write after its handover shows that the handover has failed.
    pub(in crate::tablet) fn note_handover(&mut self, entry: &Entry) {
        let handed = |locks| {
            Some(Box::new(Legacy {
                epoch: entry.pos.epoch.next(),
                locks,
                led_since: Vec::new(),
                unlocked: None,
            }))
        };
        if let Payload::Transaction(Record::GrantedHandover(locks)) = &entry.payload {
            self.legacy = handed(locks.clone());
        } else if let Payload::Transaction(Record::Handover(locks)) = &entry.payload {
            self.legacy = handed(locks.iter().map(|(owner, lock)| (*owner, lock.clone(), None)).collect());
        } else if matches!(entry.payload, Payload::Write(_) | Payload::EpochStart { .. }) {
            self.legacy = None;
        }
    }

    /// Lets a new leader continue the transactions of its log and of its predecessor.
    pub(in crate::tablet) fn inherit_transactions(&mut self, now: Tick, unclean: Epoch) {
        let Some(leader) = &mut self.leader else { return };
        let (ts, legacy) =
            (self.log.end().ts, self.legacy.take().filter(|legacy| legacy.epoch == leader.epoch));
        let exclusion = Exclusion::after(ts, legacy.as_ref().and_then(|legacy| legacy.unlocked));
        let mut state =
            Transactions { unclean, exclusion, inquiries: Inquiries::after(ts), ..Transactions::default() };
        if let Some(legacy) = legacy {
            for held in &legacy.locks {
                state.locks.inherit(now, held);
            }
            state.led_since = legacy.led_since;
        }
        self.records.commits().for_each(|record| state.home.add(leader.start, record));
        let is_idle = state.locks.is_empty() && state.home.is_idle() && self.records.prepares().len() == 0;
        leader.transactions = Transactions { timer: (!is_idle).then_some(now), ..state };
    }
}
