//! What outlasts the locks of a commit, so that their next holder sees its writes (n6, n14).
//!
//! | The tablet is | The next holder waits |
//! |---|---|
//! | the home | until the commit is stable, although its entry has released the locks |
//! | a participant | until the prepare is resolved, even if the locks are lost or released after the vote |
//!
//! A prepare logs only the spans of its proven locks, among its reads. So a later leader takes all those for locked.

use super::Transactions;
use crate::hlc::Hlc;
use crate::ids::Seq;
use crate::mutated;
use crate::transaction::{Lock, Owner, Part, Prepare};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Exclusion {
    /// No table lock has ended above this timestamp.
    pub unlocked: Hlc,
    /// No lock is reported before this entry is stable.
    pub released: Seq,
    /// The prepares up to this timestamp are those of earlier leaders.
    inherited: Hlc,
    /// By the timestamp of their prepare.
    proven: BTreeMap<Hlc, ProvenLocks>,
}

#[derive(Debug)]
struct ProvenLocks {
    unwritten: Vec<(Owner, Lock)>,
    has_table_lock: bool,
}

impl Exclusion {
    /// Of a leader whose log ends at `ts`. Without a known `unlocked`, any entry may have ended a table lock.
    pub(super) fn after(ts: Hlc, unlocked: Option<Hlc>) -> Self {
        Self { unlocked: unlocked.unwrap_or(ts), inherited: ts, ..Self::default() }
    }

    /// Whether a prepare has proven a lock that conflicts with this one.
    pub(super) fn blocks(&self, prepare: &Prepare, owner: Owner, lock: &Lock) -> bool {
        let conflicts = |(holder, held): &(Owner, Lock)| *holder != owner && held.conflicts_with(lock);
        !lock.mode.is_of_commit()
            && prepare.reads.overlaps(&lock.span)
            && (prepare.id.ts <= self.inherited
                || self.proven.get(&prepare.id.ts).is_some_and(|it| it.unwritten.iter().any(conflicts)))
            && !mutated!(transaction LockLostAfterVote)
    }

    /// Ends the locks of a prepare.
    pub(super) fn resolve(&mut self, prepare: Hlc, committed: Option<Hlc>) {
        if self.proven.remove(&prepare).is_some_and(|it| it.has_table_lock) || prepare <= self.inherited {
            self.unlocked = self.unlocked.max(committed.unwrap_or_default());
        }
    }
}

impl Transactions {
    /// Keeps the locks that the prepare at `ts` has proven.
    pub(super) fn keep_proven(&mut self, ts: Hlc, owner: Owner, part: &Part) {
        let unwritten: Vec<_> =
            part.unwritten_proofs().filter_map(|(span, grant)| self.locks.proven(span, grant)).collect();
        let has_table_lock = self.locks.has_table_lock(owner);
        if has_table_lock || !unwritten.is_empty() {
            self.exclusion.proven.insert(ts, ProvenLocks { unwritten, has_table_lock });
        }
    }

    /// Releases these locks of an owner at `ts`, or else all of them. Tells whether that may have freed any.
    pub(super) fn release(&mut self, owner: Owner, locks: Option<&[Lock]>, ts: Hlc) -> bool {
        let had_table_lock = self.locks.has_table_lock(owner);
        let has_freed = match locks {
            Some(locks) => {
                self.locks.release(owner, locks);
                true
            }
            None => self.locks.release_all(owner),
        };
        if had_table_lock && !self.locks.has_table_lock(owner) {
            self.exclusion.unlocked = self.exclusion.unlocked.max(ts);
        }
        self.should_wake |= has_freed;
        has_freed
    }
}
