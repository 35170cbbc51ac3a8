//! Predicts the bytes of the batches of a join, before DataFusion builds them.
//!
//! While the plan can start again, the worst case decides. After that it would refuse too much, so a hash join counts
//! the partners of each row.

use super::batching::Batching;
use super::memory;
use super::memory::Charge;
use crate::error::Result;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::JoinType;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::physical_expr::PhysicalExprRef;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use std::collections::HashMap;

/// The input that a join reads first, and keeps.
pub(super) const BUILD: usize = 0;
const PROBE: usize = 1;

/// What a join has read.
#[derive(Debug)]
pub(super) struct Forecast {
    sides: [Side; 2],
    /// None if every row meets every row of the other side.
    partners: Option<Partners>,
}

#[derive(Clone, Copy, Default, Debug)]
struct Side {
    rows: usize,
    /// 0 if all rows are narrow.
    widest: usize,
}

impl Forecast {
    /// None unless the operator is a join that can meet wide rows.
    pub(super) fn of(plan: &dyn ExecutionPlan) -> Option<Self> {
        let partners = plan.downcast_ref().map(Partners::of);
        let is_join = partners.is_some() || plan.is::<NestedLoopJoinExec>() || plan.is::<CrossJoinExec>();
        let has_variable_width = (plan.children().iter())
            .any(|input| input.schema().fields().iter().any(|field| !field.data_type().is_primitive()));
        (is_join && has_variable_width).then(|| Self { sides: Default::default(), partners })
    }

    /// Begins another run of the join.
    pub(super) fn restart(&mut self) {
        if let Some(partners) = &mut self.partners {
            partners.hashes.clear();
            partners.wide.clear();
        }
    }

    /// The most rows that one batch of its output can have, and the most bytes of wide ones.
    pub(super) fn worst_batch(&self, batching: &Batching) -> (usize, usize) {
        let [left, right] = self.sides;
        let pairs = left.rows.saturating_mul(right.rows).min(batching.rows);
        (pairs, pairs * (left.widest + right.widest))
    }

    /// The bytes of wide rows that a hash join adds to its output for a batch. The side has had `rows` so far.
    pub(super) fn read(
        &mut self,
        side: usize,
        batch: &RecordBatch,
        rows: usize,
        batching: &Batching,
    ) -> Result<usize> {
        let (own, widest) = (&mut self.sides[side], batching.wide_bytes(batch, 0..batch.num_rows()));
        *own = Side { rows: own.rows.max(rows), widest: own.widest.max(widest) };
        let [left, right] = self.sides;
        let (pairs, worst) = self.worst_batch(batching);
        batching.check(worst, pairs)?;
        match &mut self.partners {
            Some(partners) if side == BUILD => partners.build(batch, batching).map(|()| 0),
            Some(_) if worst <= batching.bytes => Ok(0),
            Some(partners) => Ok(partners.probe(batch, batching)?.min(worst)),
            None => {
                let bytes = left.widest * right.rows.min(pairs) + right.widest * left.rows.min(pairs);
                Ok(Charge::to(&memory()).check(bytes).map(|()| 0)?)
            }
        }
    }
}

/// The build side of a hash join, by the hashes of its keys.
#[derive(Debug)]
struct Partners {
    keys: [Vec<PhysicalExprRef>; 2],
    /// Whether it copies each pair of rows, for its output or its condition.
    copies_pairs: bool,
    /// Whether it returns the rows of the probe side that have no partner.
    keeps_unmatched: bool,
    /// One for each row. They are sorted on demand, because most joins never meet a wide row.
    hashes: Vec<u64>,
    is_sorted: bool,
    /// The bytes of the wide rows with each hash.
    wide: HashMap<u64, usize>,
    charge: Charge,
}

impl Partners {
    fn of(join: &HashJoinExec) -> Self {
        let (kind, (build, probe)) = (*join.join_type(), join.on().iter().cloned().unzip());
        let has_condition = join.filter().is_some_and(|filter| !filter.column_indices().is_empty());
        Self {
            keys: [build, probe],
            copies_pairs: kind == JoinType::Inner || kind.is_outer() || has_condition,
            keeps_unmatched: matches!(
                kind,
                JoinType::Right | JoinType::Full | JoinType::RightAnti | JoinType::RightMark
            ),
            hashes: Vec::new(),
            is_sorted: false,
            wide: HashMap::new(),
            charge: Charge::to(&memory()),
        }
    }

    fn hash(&self, side: usize, batch: &RecordBatch) -> Result<Vec<u64>> {
        let keys = self.keys[side].iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
        let mut hashes = vec![0; batch.num_rows()];
        create_hashes(&keys.collect::<Result<Vec<_>, _>>()?, &RandomState::default(), &mut hashes)?;
        Ok(hashes)
    }

    fn build(&mut self, batch: &RecordBatch, batching: &Batching) -> Result<()> {
        let hashes = self.hash(BUILD, batch)?;
        if batching.wide_bytes(batch, 0..batch.num_rows()) > 0 {
            for (row, hash) in hashes.iter().enumerate() {
                if let bytes @ 1.. = batching.wide_bytes(batch, row..row + 1) {
                    *self.wide.entry(*hash).or_default() += bytes;
                }
            }
        }
        self.hashes.extend(hashes);
        self.is_sorted = false;
        Ok(self.charge.resize(size_of_val(&self.hashes[..]))?)
    }

    fn probe(&mut self, batch: &RecordBatch, batching: &Batching) -> Result<usize> {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.hashes.sort_unstable();
        }
        let bytes = self.hash(PROBE, batch)?.into_iter().enumerate().map(|(row, hash)| {
            let from = &self.hashes[self.hashes.partition_point(|other| *other < hash)..];
            let copies = from.partition_point(|other| *other == hash).max(self.keeps_unmatched.into());
            let own = batching.wide_bytes(batch, row..row + 1);
            if self.copies_pairs {
                own * copies + self.wide.get(&hash).unwrap_or(&0)
            } else {
                own * copies.min(1)
            }
        });
        Ok(bytes.sum())
    }
}
