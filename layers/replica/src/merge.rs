//! Merges conflicts that share a row, so that the user decides once for each row (o15).
//!
//! The writes `{a: 0 → 1, b: 0 → 1}` and `{a: 1 → 2}` become the one conflict `{a: 0 → 2, b: 0 → 1}`. It has the number of
//! the later write, so a decision on the earlier conflict cannot discard an edit that it did not show.

use crate::bug::Bug;
use crate::limits::{WRITE_BYTES_MAX, WRITE_OPS_MAX};
use crate::protocol::{Base, Op};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A conflict as it is stored.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) reason: String,
    pub(crate) message: String,
    pub(crate) ops: Vec<Op>,
}

impl Refused {
    /// A lost write may have the last copy of a synced value. Of several unknown adds, only some may have run.
    fn stands_alone(&self) -> bool {
        self.reason == "lost" || (self.reason == "unknown" && self.ops.iter().any(Op::is_add))
    }
}

/// Takes conflicts and applied operations in the order of their writes.
#[derive(Default)]
pub(crate) struct Merger {
    pub(crate) conflicts: BTreeMap<u64, Refused>,
    /// The conflicts that were altered or removed.
    pub(crate) changed: BTreeSet<u64>,
    /// The last conflict of each row.
    owners: HashMap<Vec<u8>, u64>,
    /// Conflicts that merge with no later one.
    closed: BTreeSet<u64>,
}

impl Merger {
    pub(crate) fn refuse(&mut self, number: u64, mut conflict: Refused) {
        let owners = conflict.ops.iter().filter_map(|op| self.owners.get(op.key()).copied());
        let mut earlier: BTreeSet<_> = owners.filter(|owner| !self.closed.contains(owner)).collect();
        let stands_alone = conflict.stands_alone();
        self.closed.extend(stands_alone.then_some(number));
        let all = earlier.iter().flat_map(|owner| &self.conflicts[owner].ops).chain(&conflict.ops);
        if stands_alone || !fits_one_write(all) || Bug::ConflictPerWrite.is_seeded() {
            self.closed.append(&mut earlier);
        }
        let (count, mut ops) = (conflict.ops.len(), Vec::new());
        for old in earlier.iter().filter_map(|owner| self.conflicts.remove(owner)) {
            // A write that builds on a refused one fails with `changed`, which hides the cause.
            if conflict.reason == "changed" || old.reason == "unknown" {
                (conflict.reason, conflict.message) = (old.reason, old.message);
            }
            ops.extend(old.ops);
        }
        conflict.ops = fold(ops.into_iter().chain(conflict.ops));
        if !earlier.is_empty() || conflict.ops.len() != count {
            self.changed.extend(earlier.into_iter().chain([number]));
        }
        self.owners.extend(conflict.ops.iter().map(|op| (op.key().to_vec(), number)));
        self.conflicts.insert(number, conflict);
    }

    /// The table has applied `op`. If that builds on a refused edit, the edit is no longer in conflict.
    pub(crate) fn apply(&mut self, op: &Op) {
        let (Some(&owner), Some(seen)) = (self.owners.get(op.key()), op.seen()) else { return };
        let Some(Refused { ops, .. }) = self.conflicts.get_mut(&owner) else { return };
        if ops.iter().rfind(|old| old.key() == op.key()).is_some_and(|old| old.leaves(seen)) {
            ops.retain(|old| old.key() != op.key());
            self.owners.remove(op.key());
            self.changed.insert(owner);
        }
    }
}

/// Keeping a conflict makes one write of it.
fn fits_one_write<'a>(ops: impl Iterator<Item = &'a Op>) -> bool {
    let sizes: HashMap<_, _> = ops.map(|op| ((op.key(), op.is_add()), op.bytes())).collect();
    sizes.len() <= WRITE_OPS_MAX && sizes.values().sum::<usize>() <= WRITE_BYTES_MAX
}

/// Leaves for each row its last set or delete with the first base, and the sum of the later adds.
fn fold(ops: impl Iterator<Item = Op>) -> Vec<Op> {
    let (mut rows, mut places) = (Vec::<Vec<Op>>::new(), HashMap::new());
    for op in ops {
        let place = *places.entry(op.key().to_vec()).or_insert(rows.len());
        rows.resize_with(places.len(), Vec::new);
        let row = &mut rows[place];
        match (row.last_mut(), &op) {
            (Some(Op::Add { delta: sum, .. }), Op::Add { delta, .. })
                if sum.0.checked_add(delta.0).is_some() =>
            {
                sum.0 += delta.0;
            }
            (Some(Op::Set { .. }), Op::Add { .. }) | (None, _) => *row = vec![op],
            (Some(_), Op::Add { .. }) => row.push(op),
            (Some(_), _) if Bug::FirstDraftKept.is_seeded() => {}
            (Some(_), Op::Set { .. } | Op::Delete { .. }) => {
                let base = row[0].seen().or(op.seen()).map_or(Base::Any, |seen| Base::Seen(seen.cloned()));
                *row = vec![op.with_base(base)];
            }
        }
    }
    rows.into_iter().flatten().collect()
}
