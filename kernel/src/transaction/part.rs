//! The operations and checks of a transaction, and how they are divided among tablets.

use super::limits::{CHECKS_BYTES_MAX, CHECKS_MAX, PART_BYTES, SPAN_FRAMING_BYTES, size_of_writes};
use super::locks::{Grant, Lock, Mode};
use super::record::Address;
use crate::hlc::Hlc;
use crate::ids::{Epoch, TableId};
use crate::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::op::{AckLevel, Action, Condition, Op};
use crate::range::KeyRange;
use crate::sequence::Reject;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

/// Gives the first key of the next tablet after that of a key; none in the last tablet. It may be out of date.
pub type TabletMap<'a> = &'a dyn Fn(TableId, &[u8]) -> Option<Bytes>;

/// What must hold of a span, before the transaction's own writes.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Test {
    /// It has no version above a snapshot (x1).
    Unchanged {
        /// The snapshot.
        at: Hlc,
        /// The epoch that served the read, or an earlier one (x2).
        epoch: Epoch,
    },
    /// Its only key meets a condition.
    Holds(Condition),
    /// Its only key has a live row.
    Exists,
    /// It has no live row.
    Empty,
    /// The lock with this grant still holds it (n13). It needs cluster version 5.
    Granted(Grant),
}

impl Test {
    /// Whether it can fail and later hold again. Any other test that holds has held since before the commit began.
    pub(super) fn can_recur(&self) -> bool {
        !matches!(self, Self::Unchanged { .. } | Self::Holds(Condition::TsIs(_)) | Self::Granted(_))
    }
}

/// A read to validate, or a check that the caller asked for.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Check {
    /// A key or a range.
    pub span: KeyRange,
    /// What must hold.
    pub test: Test,
    /// The number that its failure reports, as that of an operation. None for a read, whose failure is a conflict.
    pub index: Option<usize>,
}

impl Check {
    /// The grant of a *proof*, which tests a lock and reads no row.
    #[must_use]
    pub fn grant(&self) -> Option<Grant> {
        if let Test::Granted(grant) = self.test { Some(grant) } else { None }
    }

    /// Its bytes, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let value = if let Test::Holds(Condition::ValueIs(value)) = &self.test { value.len() } else { 0 };
        SPAN_FRAMING_BYTES + self.span.bytes() + value
    }
}

/// What a transaction does in one table, or in one tablet.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Part {
    /// How many copies to wait for. The leader raises a number of copies to its D.
    pub level: AckLevel,
    /// In the order in which they run.
    pub ops: Vec<Op>,
    /// The number of each operation in the whole transaction, from 0.
    pub indexes: Vec<usize>,
    /// Reads and checks.
    pub checks: Vec<Check>,
}

impl Part {
    /// The lowest level that survives a failover.
    pub const SAFE: AckLevel = AckLevel::Copies(1);

    /// A part that does nothing yet.
    #[must_use]
    pub fn new(level: AckLevel) -> Self {
        Self { level, ops: Vec::new(), indexes: Vec::new(), checks: Vec::new() }
    }

    /// Adds the operation with this number.
    pub fn push(&mut self, index: usize, op: Op) {
        self.indexes.push(index);
        self.ops.push(op);
    }

    /// The key that finds its tablet: that of its first operation, or else of its first check.
    #[must_use]
    pub fn key(&self) -> Bytes {
        let written = self.ops.first().map(|op| op.action.route_key());
        written.or(self.checks.first().map(|check| check.span.start())).cloned().unwrap_or_default()
    }

    /// The locks that its commit needs, in no order.
    pub fn locks(&self) -> impl Iterator<Item = Lock> {
        let reads = self.reads().map(|check| Lock { span: check.span.clone(), mode: Mode::Read });
        self.ops.iter().map(Lock::of).chain(reads)
    }

    /// Its reads and checks, without the proofs.
    pub fn reads(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.grant().is_none())
    }

    /// Its proofs, except those of the keys that it writes. The next holder of such a key waits for the write anyway.
    pub(crate) fn unwritten_proofs(&self) -> impl Iterator<Item = (&KeyRange, Grant)> {
        let written =
            LazyCell::new(|| self.ops.iter().filter_map(|op| op.action.key()).collect::<BTreeSet<_>>());
        let proofs = self.checks.iter().filter_map(|check| Some((&check.span, check.grant()?)));
        proofs.filter(move |(span, _)| span.only_key().is_none_or(|key| !written.contains(key)))
    }

    /// Its bytes, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.op_bytes() + self.check_bytes()
    }

    /// What it counts towards the limit of a transaction.
    #[must_use]
    pub fn size(&self) -> usize {
        size_of_writes(self.ops.len(), self.op_bytes())
    }

    fn op_bytes(&self) -> usize {
        self.ops.iter().map(|op| op.action.bytes()).sum()
    }

    /// The bytes of its reads and checks.
    #[must_use]
    pub fn check_bytes(&self) -> usize {
        self.checks.iter().map(Check::bytes).sum()
    }

    /// Whether a leader takes it in one call.
    pub(super) fn fits(&self, ops_max: usize) -> bool {
        self.ops.len() <= ops_max && self.op_bytes() <= BATCH_BYTES_MAX && self.checks.len() <= CHECKS_MAX
    }

    /// Whether all its spans lie in `range`.
    pub(crate) fn lies_in(&self, range: &KeyRange) -> bool {
        self.ops.iter().all(|op| op.action.lies_in(range))
            && self.checks.iter().all(|check| range.covers(&check.span))
    }

    /// Names the operation of a refusal by its number in the whole transaction.
    pub(crate) fn renumber(&self, mut reject: Reject) -> Reject {
        if let Reject::ConditionFailed { op, .. }
        | Reject::NotACounter { op }
        | Reject::CounterOverflow { op, .. } = &mut reject
        {
            *op = self.indexes.get(*op).copied().unwrap_or(*op);
        }
        reject
    }

    /// None if it fits one log entry. Otherwise rising keys between which it has at most `ops_max` operations and checks,
    /// and [`PART_BYTES`], unless one key has more.
    pub(super) fn cuts(&self, ops_max: usize) -> Vec<&Bytes> {
        if self.fits(ops_max) && self.check_bytes() <= CHECKS_BYTES_MAX {
            return Vec::new();
        }
        let mut items: Vec<_> =
            self.ops.iter().filter_map(|op| Some((op.action.key()?, op.action.bytes()))).collect();
        // A range may have a piece everywhere.
        let room = ops_max.saturating_sub(self.ops.len() - items.len());
        items.extend(self.checks.iter().map(|check| (check.span.start(), check.bytes())));
        items.sort_unstable();
        let (mut cuts, mut count, mut bytes) = (Vec::new(), 0, 0);
        for equal in items.chunk_by(|a, b| a.0 == b.0) {
            let (key, more) = (equal[0].0, equal.iter().map(|(_, bytes)| bytes).sum::<usize>());
            let is_full = count + equal.len() > room || bytes + more > PART_BYTES;
            // A check can begin behind the longest key, and the piece of a range delete cannot.
            if count > 0 && is_full && key.len() <= KEY_BYTES_MAX {
                cuts.push(key);
                (count, bytes) = (0, 0);
            }
            (count, bytes) = (count + equal.len(), bytes + more);
        }
        cuts
    }

    /// One part for each tablet, in key order. Ranges are cut where tablets end. None if `budget` has too few pieces.
    pub(super) fn divide(
        &self,
        table: TableId,
        map: TabletMap<'_>,
        budget: &mut usize,
    ) -> Option<Vec<(Address, Self)>> {
        let mut parts = BTreeMap::new();
        for (op, index) in self.ops.iter().zip(&self.indexes) {
            for (end, piece) in pieces(op.action.span(), table, map) {
                *budget = budget.checked_sub(1)?;
                let mut op = op.clone();
                if let Action::DeleteRange { from, to } = &mut op.action {
                    (*from, *to) = (piece.start().clone(), piece.end().cloned());
                }
                parts.entry(end).or_insert_with(|| Self::new(self.level)).push(*index, op);
            }
        }
        for check in &self.checks {
            for (end, span) in pieces(check.span.clone(), table, map) {
                *budget = budget.checked_sub(1)?;
                let part = parts.entry(end).or_insert_with(|| Self::new(self.level));
                part.checks.push(Check { span, test: check.test.clone(), index: check.index });
            }
        }
        let last = parts.remove(&None);
        Some(parts.into_values().chain(last).map(|part| (Address { table, key: part.key() }, part)).collect())
    }
}

/// The pieces of a span, each with the end of its tablet.
fn pieces(
    span: KeyRange,
    table: TableId,
    map: TabletMap<'_>,
) -> impl Iterator<Item = (Option<Bytes>, KeyRange)> {
    let mut rest = Some(span);
    std::iter::from_fn(move || {
        let span = rest.take()?;
        let end = map(table, span.start());
        if span.only_key().is_some() {
            return Some((end, span));
        }
        let tablet = KeyRange::new(span.start().clone(), end.clone()).unwrap_or_default();
        rest = span.without(&tablet).next();
        Some((end, span.intersect(&tablet)?))
    })
}
