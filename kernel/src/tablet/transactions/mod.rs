//! A leader's part in [transactions](crate::transaction).
//!
//! | File | What it decides |
//! |---|---|
//! | `calls.rs` | which calls run, wait or are refused; locks, validation and reads of a span |
//! | `home.rs` | attempts, the decision, and how long its record stays |
//! | `participant.rs` | prepares, and how they are resolved |
//! | `exclusion.rs` | how a lock keeps its next holder waiting until the commit is visible |
//! | `plain.rs` | when a plain write waits for a transaction |
//! | `legacy.rs` | what the next leader inherits after a split, a merge or a handover |

mod calls;
mod exclusion;
mod home;
mod legacy;
mod participant;
mod plain;

pub(super) use legacy::Legacy;

use super::leader::Leader;
use super::{Answer, Context, Effect, Refusal, Tablet};
use crate::entry::{Annex, Entry, Payload};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Seq, Tick};
use crate::range::KeyRange;
use crate::transaction::limits::TIMER_MS;
use crate::transaction::{Checkpoint, CommitRecord, LockTable, Notice, Prepared, Record, Records, Topic};
use calls::Parked;
use exclusion::Exclusion;
use home::Home;
use participant::Inquiries;
use std::collections::BTreeMap;

/// What a leader keeps of transactions in memory.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// The last epoch whose election may have lost safe entries (x18).
    unclean: Epoch,
    /// From which earlier epoch on this process has led a range without a break (x2).
    led_since: Vec<(KeyRange, Epoch)>,
    locks: LockTable,
    exclusion: Exclusion,
    /// The log has a handover with grants, which a successor would still inherit.
    has_handed_over: bool,
    parked: Vec<Parked>,
    /// Something has happened that parked calls and writes may wait for.
    should_wake: bool,
    pub home: Home,
    inquiries: Inquiries,
    /// The commit timestamps of the prepares that wait for earlier resolves of their transaction.
    deferred: BTreeMap<Hlc, Hlc>,
    /// None while there is nothing to time out or repeat.
    pub timer: Option<Tick>,
}

impl Transactions {
    /// Whether a call waits that has its timestamp already.
    pub(super) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Answers every call that waits, at the end of the epoch.
    pub(super) fn end(self, effects: &mut Vec<Effect>) {
        let parked = self.parked.iter().map(|parked| (parked.request(), Answer::Refused(Refusal::NotLeader)));
        let held = self.home.into_held().map(|request| (request, Answer::Unknown));
        effects.extend(parked.chain(held).map(|(request, answer)| Effect::Reply { request, answer }));
    }
}

impl Tablet {
    /// The prepares and commit records of the log.
    #[must_use]
    pub fn records(&self) -> &Records {
        &self.records
    }

    /// The row locks, if this copy leads.
    #[must_use]
    pub fn locks(&self) -> Option<&LockTable> {
        self.leader.as_ref().map(|leader| &leader.transactions.locks)
    }

    /// The prepared writes, if they have changed. Readers must get them before the newest entries are applied.
    pub fn take_prepared(&mut self) -> Option<Prepared> {
        self.records.take_prepared()
    }

    /// Entries up to here are applied, and only an unclean election can lose them.
    #[must_use]
    pub fn stable(&self) -> Seq {
        self.applied.min(self.held_by_survivors())
    }

    /// The records at the stable position, for the shell to persist. Earlier ones are forgotten, so that a silent
    /// in-sync copy does not keep them in memory.
    pub fn take_checkpoint(&mut self) -> Option<(Seq, Checkpoint)> {
        let stable = self.stable();
        self.records.settle(stable, stable);
        Some((stable, self.records.checkpoint(stable)?))
    }

    /// The entry that follows the log. It names the oldest open prepare, which bounds its closed timestamp.
    pub(super) fn next_entry(&self, epoch: Epoch, ts: Hlc, payload: Payload) -> Entry {
        self.next_entry_with(epoch, ts, payload, None)
    }

    pub(super) fn next_entry_with(
        &self,
        epoch: Epoch,
        ts: Hlc,
        payload: Payload,
        commit: Option<CommitRecord>,
    ) -> Entry {
        let annex = Annex { oldest_prepare: self.records.oldest_after(&payload), commit, packed: Vec::new() };
        self.log.end().follow_with(epoch, ts, payload, annex)
    }

    /// The timestamp of the next entry, which is `least` or above.
    pub(super) fn next_ts(&self, least: Hlc) -> Hlc {
        least.max(self.log.end().ts.next()).max(self.read_floor.next())
    }

    fn append_record(&mut self, ts: Hlc, record: Record, effects: &mut Vec<Effect>) {
        let epoch = self.led().epoch;
        let entry = self.next_entry(epoch, ts, Payload::Transaction(record));
        self.led().count_bytes(&entry);
        if !entry.changes().is_empty() {
            self.led().last_write = entry.seq();
        }
        self.append_immediate(entry, effects);
    }

    pub(super) fn led(&mut self) -> &mut Leader {
        self.leader.as_mut().expect("only a leader takes part in transactions")
    }

    /// Takes a notice. A leader whose first entry is not stable may still lose entries of earlier epochs.
    pub(super) fn notice(
        &mut self,
        context: Context<'_>,
        notice: Notice,
        ts: Hlc,
        effects: &mut Vec<Effect>,
    ) {
        let has_begun = self.serving_leader().is_some_and(|leader| leader.start <= self.stable());
        if !has_begun || !self.range.contains(&notice.to().key) {
            return;
        }
        match notice.topic {
            Topic::Inquire => self.answer_inquiry(notice, effects),
            Topic::Resolve(decision) => self.resolve(context, notice, decision, ts, effects),
            Topic::Resolved { ts, is_safe } => {
                self.led().transactions.home.note(&notice, ts, is_safe, effects)
            }
        }
        self.wake(context, effects);
        self.proceed_seal(context, effects);
    }

    /// Continues what waited for entries to become stable.
    pub(super) fn proceed_transactions(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        if !self.records.is_settled() {
            // A new copy begins at an entry that all others have.
            let floor = self.everywhere().map_or(self.stable(), |pos| pos.seq);
            self.records.settle(self.stable(), floor);
        }
        if self.serving_leader().is_some_and(|leader| leader.transactions.timer.is_some()) {
            self.announce_decisions(context.now, effects);
            self.wake(context, effects);
        }
    }

    pub(super) fn tick_transactions(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let now = context.now;
        let Some(leader) = &mut self.leader else { return };
        let state = &mut leader.transactions;
        if state.timer.is_none_or(|due| now < due) {
            return;
        }
        let is_idle = state.locks.is_empty() && state.parked.is_empty() && state.home.is_idle();
        state.timer = (!is_idle || self.records.prepares().len() > 0).then(|| now.plus_ms(TIMER_MS));
        state.locks.expire(now);
        state.should_wake = true;
        if leader.serving {
            self.resolve_deferred(effects);
            self.inquire(now, effects);
            self.tick_home(now, effects);
            self.wake(context, effects);
        }
    }

    /// Lets waiting writes and calls try again. Plain writes go first, because they have no place in the queue.
    fn wake(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        while std::mem::take(&mut self.led().transactions.should_wake) {
            self.run_parked(context, effects);
            self.led().transactions.locks.grant();
            self.run_parked_calls(context, effects);
        }
    }
}
