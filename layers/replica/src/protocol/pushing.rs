//! Turns a push into batches of a tablet. Many writes share a batch, which is repeated without a refused one.

use super::{Op, Push, Receipt, Refusal, Write};
use crate::bug::Bug;
use crate::limits::{BATCH_OPS, BATCH_WRITES_MIN, REFUSAL_BYTES_MAX, WRITE_BYTES_MAX};
use std::collections::BTreeMap;

/// A push on its way into the table.
#[derive(Debug)]
pub struct Pushing<'a> {
    /// What the table holds, as far as is known.
    receipt: Receipt,
    settled: u64,
    /// The writes behind the receipt.
    rest: &'a [Write],
    /// Those of them that the table has refused.
    refused: BTreeMap<u64, Refusal>,
    /// Most writes in the next batch.
    width: usize,
}

/// One batch: if the receipt is still `before`, it becomes `after`, and `ops` run (o1).
#[derive(Debug)]
pub struct Attempt<'a> {
    pub before: Receipt,
    pub after: Receipt,
    pub ops: Vec<&'a Op>,
}

impl<'a> Pushing<'a> {
    /// None unless the receipt names a write of the push, or the one before them (o2).
    /// A write that the rebase has left without operations is refused.
    #[must_use]
    pub fn begin(receipt: Receipt, push: &'a Push) -> Option<Self> {
        let mut names = std::iter::once(&push.after).chain(push.writes.iter().map(|write| &write.name));
        let rest = &push.writes[names.position(|name| *name == receipt.name)?..];
        let follows = rest.first().is_none_or(|next| receipt.number < next.number);
        let changed =
            |number| (number, Refusal { number, reason: "changed".to_owned(), message: String::new() });
        follows.then(|| Self {
            receipt,
            settled: push.settled,
            rest,
            refused: rest
                .iter()
                .filter(|write| write.ops.is_empty())
                .map(|write| changed(write.number))
                .collect(),
            width: rest.len(),
        })
    }

    /// The next batch; none when every write is handled.
    #[must_use]
    pub fn attempt(&self) -> Option<Attempt<'a>> {
        let ops = self.candidates().flat_map(|(_, write)| &write.ops).collect();
        Some(Attempt { before: self.receipt.clone(), after: self.next_receipt()?, ops })
    }

    /// The last attempt has committed.
    pub fn commit(&mut self) {
        let Some(receipt) = self.next_receipt() else { return };
        let (handled, refusals) = (self.batch().len(), self.refused.len());
        self.refused.retain(|number, _| *number > receipt.number);
        self.width = if self.refused.len() == refusals { 2 * handled } else { BATCH_WRITES_MIN };
        (self.receipt, self.rest) = (receipt, &self.rest[handled..]);
    }

    /// The table has refused the last attempt for good, because of the operation `op` if that is known.
    /// False if the attempt had no write to blame.
    pub fn refuse(&mut self, op: Option<usize>, reason: &str, message: &str) -> bool {
        let suspects: Vec<_> = match op {
            Some(op) => {
                let of_ops = self.candidates().flat_map(|one| std::iter::repeat_n(one, one.1.ops.len()));
                of_ops.skip(op).take(1).collect()
            }
            None => self.candidates().collect(),
        };
        match suspects[..] {
            [] => return false,
            [(at, &Write { number, .. })] => {
                let message = message[..message.floor_char_boundary(REFUSAL_BYTES_MAX)].to_owned();
                self.refused.insert(number, Refusal { number, reason: reason.to_owned(), message });
                self.width = self.width.min(at + BATCH_WRITES_MIN);
            }
            _ => self.width = suspects[suspects.len() / 2].0,
        }
        true
    }

    /// The receipt after the batches so far.
    #[must_use]
    pub fn into_receipt(self) -> Receipt {
        self.receipt
    }

    /// The writes that the next batch handles.
    fn batch(&self) -> &'a [Write] {
        let (mut ops, mut bytes) = (0, 0);
        let fitting = self.rest.iter().take(self.width).take_while(|write| {
            let has_space = ops < BATCH_OPS && bytes < WRITE_BYTES_MAX;
            ops += write.ops.len();
            bytes += write.ops.iter().map(Op::bytes).sum::<usize>();
            has_space
        });
        &self.rest[..fitting.count()]
    }

    /// Those of them that it runs, with their places.
    fn candidates(&self) -> impl Iterator<Item = (usize, &'a Write)> {
        self.batch().iter().enumerate().filter(|(_, write)| !self.refused.contains_key(&write.number))
    }

    /// A refusal advances the receipt too, which lists it until it is settled (o4).
    fn next_receipt(&self) -> Option<Receipt> {
        let last = self.batch().last()?;
        let listed = &self.receipt.refused;
        let (settled, known) =
            listed.split_at(listed.partition_point(|refusal| refusal.number <= self.settled));
        let pruned = settled.last().map_or(self.receipt.pruned, |refusal| refusal.number);
        let new = self.refused.range(..=last.number).filter(|_| !Bug::RefusalForgotten.is_seeded());
        let refused = known.iter().chain(new.map(|(_, refusal)| refusal)).cloned().collect();
        Some(Receipt { number: last.number, name: last.name.clone(), refused, pruned })
    }
}
