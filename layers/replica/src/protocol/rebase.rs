//! Fits a push to the table's rows. It replaces checksums by values (o17), and lets a write succeed whose rows
//! already have its result (o16).
//!
//! The rows may change after they are read. That is safe, because each operation keeps a condition that the tablet checks.

use super::{Base, Blob, Checksum, Op, Push, PushedOp, Value, Write};
use crate::bug::Bug;
use crate::limits::{REQUEST_BYTES_MAX, WRITE_BYTES_MAX};
use std::collections::{BTreeSet, HashMap, HashSet};

/// What rows hold. None stands for a row that does not exist, and an unknown row has no entry.
type Contents<'a> = HashMap<&'a [u8], Option<Checksum>>;

/// A push, and what has been read for it.
#[derive(Debug)]
pub struct Rebase<'a> {
    push: &'a Push<PushedOp>,
    /// The number of the receipt. The rows already show the writes up to it.
    handled: u64,
    rows: Contents<'a>,
    /// How often the push uses each checksum whose value is not found yet.
    missing: HashMap<Checksum, usize>,
    found: HashMap<Checksum, Vec<u8>>,
    bytes: usize,
}

impl<'a> Rebase<'a> {
    #[must_use]
    pub fn new(push: &'a Push<PushedOp>, handled: u64) -> Self {
        let mut missing = HashMap::new();
        for checksum in push.ops().flat_map(PushedOp::checksums) {
            *missing.entry(checksum).or_default() += 1;
        }
        let mut rebase =
            Self { push, handled, rows: Contents::new(), missing, found: HashMap::new(), bytes: 0 };
        if rebase.needs_rows() {
            for value in push.ops().filter_map(|pushed| pushed.op.value()) {
                rebase.take(value);
            }
        }
        rebase
    }

    /// Whether the push names values that it does not contain.
    #[must_use]
    pub fn needs_rows(&self) -> bool {
        !self.missing.is_empty()
    }

    /// The rows to read.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<&'a [u8]> {
        let depends = |pushed: &&PushedOp| pushed.op.seen().is_some() || pushed.checksums().next().is_some();
        self.push.ops().filter(depends).map(|pushed| pushed.op.key()).collect()
    }

    /// Takes a row of the table.
    pub fn learn(&mut self, key: &'a [u8], value: Option<&[u8]>) {
        let checksum = value.map(|value| self.take(value));
        self.rows.insert(key, checksum);
    }

    /// By how many bytes the push grows.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.min(REQUEST_BYTES_MAX)
    }

    /// The push with its values. A write that is handled, or whose base is gone, has no operations left.
    /// None if the replica must send the values themselves.
    #[must_use]
    pub fn finish(mut self) -> Option<Push> {
        if self.bytes > REQUEST_BYTES_MAX {
            return None;
        }
        let Push { after, settled, writes } = self.push;
        let rebased = writes.iter().map(|Write { number, name, ops }| {
            let ops = if *number > self.handled { self.write(ops)? } else { Vec::new() };
            let fits = ops.iter().map(Op::bytes).sum::<usize>() <= WRITE_BYTES_MAX;
            fits.then(|| Write { number: *number, name: name.clone(), ops })
        });
        Some(Push { after: after.clone(), settled: *settled, writes: rebased.collect::<Option<_>>()? })
    }

    fn take(&mut self, value: &[u8]) -> Checksum {
        let checksum = Checksum::of(value);
        if let Some(uses) = self.missing.remove(&checksum) {
            self.bytes = self.bytes.saturating_add(uses.saturating_mul(value.len()));
            if self.bytes <= REQUEST_BYTES_MAX {
                self.found.insert(checksum, value.to_vec());
            }
        }
        checksum
    }

    fn write(&mut self, ops: &'a [PushedOp]) -> Option<Vec<Op>> {
        let Some(agreeing) = self.predict(ops) else {
            return Some(ops.iter().map(|op| self.expand(op)).collect::<Option<_>>().unwrap_or_default());
        };
        let rebased = |(at, op)| if agreeing.contains(&at) { self.confirm(op) } else { self.expand(op) };
        ops.iter().enumerate().map(rebased).collect()
    }

    /// Applies a write to `rows`, and returns which operations find their result there. None if a condition fails.
    fn predict(&mut self, ops: &'a [PushedOp]) -> Option<HashSet<usize>> {
        let (mut written, mut agreeing, mut unchanged) = (Contents::new(), HashSet::new(), 0);
        for (at, PushedOp { op, value, base }) in ops.iter().enumerate() {
            let key = op.key();
            if op.is_add() {
                self.rows.remove(key);
                written.remove(key);
            }
            let Some(&row) = written.get(key).or(self.rows.get(key)) else { continue };
            let result = value.or_else(|| op.value().map(Checksum::of));
            let seen = op.seen().map(|seen| seen.map(|value| Checksum::of(&value.clone().into_bytes())));
            if base.map(Some).or(seen).is_some_and(|base| base != row) {
                (result == row).then(|| agreeing.insert(at))?;
            }
            unchanged += usize::from(result == row);
            written.insert(key, result);
        }
        // Two transfers may leave the same balance and credit different accounts. Only one of them may run.
        let is_safe = unchanged == ops.len() || ops.iter().all(|pushed| pushed.op.leaves(None));
        if !(agreeing.is_empty() || is_safe || Bug::PartialAgreement.is_seeded()) {
            return None;
        }
        self.rows.extend(written);
        Some(agreeing)
    }

    /// The operation as its author wrote it.
    fn expand(&self, pushed: &PushedOp) -> Option<Op> {
        let op = self.with_value(pushed)?;
        let Some(base) = pushed.base else { return Some(op) };
        Some(op.with_base(Base::Seen(Some(Value::Bytes(self.found.get(&base)?.clone())))))
    }

    /// The operation on the condition that it changes nothing.
    fn confirm(&self, pushed: &PushedOp) -> Option<Op> {
        let op = self.with_value(pushed)?;
        let result = op.value().map(|value| Value::Bytes(value.to_vec()));
        Some(op.with_base(Base::Seen(result)))
    }

    fn with_value(&self, pushed: &PushedOp) -> Option<Op> {
        let mut op = pushed.op.clone();
        if let (Op::Set { value, .. }, Some(checksum)) = (&mut op, pushed.value) {
            *value = Blob(self.found.get(&checksum)?.clone());
        }
        Some(op)
    }
}
