//! A sink with the totals of groups.
//!
//! A batch reads its groups as of its base timestamp, and writes absolute totals. So it can be repeated (f4). A minimum
//! keeps a count of each value, to find its successor. A row that will expire leaves its contribution in a queue (f6).

use super::converter::{Converter, Derive, outdated};
use super::layout::Layout;
use crate::Result;
use crate::bug::{Bug, is_seeded};
use crate::claim::Claim;
use crate::cluster::{delete, set, value_bytes};
use crate::limits::{BATCH_ROWS, CALLS_AT_ONCE, GROUP_BYTES_MAX};
use crate::pure::{Progress, Skipped};
use crate::sink::{Batch, Sink, note_difference};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_client::{Hlc, Row, v1};
use ebla_kernel::limits::VALUE_BYTES_MAX;
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The totals of some rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct Group {
    /// What they are grouped by.
    pub values: Vec<Vec<u8>>,
    /// How many they are.
    pub rows: i64,
    /// Sums and counts. Those that are missing at the end are zero.
    pub sums: Vec<i128>,
    /// The least of some values. A maximum is the minimum of inverted bytes.
    pub minimums: Vec<Option<Vec<u8>>>,
}

/// What one row adds to its group. Its own `rows` is ignored.
pub type Contribution = Group;

impl Group {
    /// Refuses a contribution that could make its group too large for a row. Each minimum may come from another row,
    /// so each gets an equal share.
    fn bounded(self) -> std::result::Result<Self, String> {
        let longest = self.minimums.iter().flatten().map(Vec::len).max().unwrap_or(0);
        let fixed = size_of::<i128>() * (self.values.len() + self.sums.len() + self.minimums.len());
        if fixed + self.values.iter().map(Vec::len).sum::<usize>() + longest * self.minimums.len()
            > GROUP_BYTES_MAX
        {
            return Err(
                "its values are too long for a group: shorten them, or use left() in the view".to_owned()
            );
        }
        Ok(self)
    }

    /// The same totals without the zeros that removed rows have left at the end of the sums.
    fn trimmed(mut self) -> Self {
        self.sums.truncate(self.sums.iter().rposition(|sum| *sum != 0).map_or(0, |last| last + 1));
        self
    }

    /// Adds `other`, or with a negative `sign` subtracts it. The minimums then remain to be checked.
    pub fn add(&mut self, other: &Self, sign: i64) {
        self.values.clone_from(&other.values);
        self.rows += sign * other.rows;
        self.sums.resize(self.sums.len().max(other.sums.len()), 0);
        self.sums
            .iter_mut()
            .zip(&other.sums)
            .for_each(|(sum, more)| *sum = sum.wrapping_add(more.wrapping_mul(sign.into())));
        self.minimums.resize(other.minimums.len(), None);
        for (least, value) in self.minimums.iter_mut().zip(&other.minimums) {
            if sign > 0 && value.is_some() && (least.is_none() || value < least) {
                least.clone_from(value);
            }
        }
    }
}

type Totals = BTreeMap<Bytes, Group>;

/// What a batch adds to groups, and to the counts of their values.
#[derive(Default)]
struct Delta {
    groups: Totals,
    values: Totals,
}

/// A materialized view.
pub struct Grouped {
    converter: Converter<Contribution>,
    layout: Arc<Layout>,
}

impl Grouped {
    /// Keeps its groups in the hidden table.
    #[must_use]
    pub fn new(layout: Arc<Layout>, derive: Derive<Contribution>) -> Self {
        let bounded: Derive<Contribution> = Box::new(move |rows| {
            derive(rows).into_iter().map(|derived| derived?.map(Group::bounded).transpose()).collect()
        });
        Self { converter: Converter::new(bounded, &layout), layout }
    }

    fn count(&self, delta: &mut Delta, row: Contribution, sign: i64) {
        let key = self.layout.group(&row.values);
        for (place, value) in
            row.minimums.iter().enumerate().filter_map(|(place, value)| Some((place, value.as_ref()?)))
        {
            let counted = delta
                .values
                .entry(self.layout.value(&self.layout.values_of(&key, place), value))
                .or_default();
            counted.add(&Group { values: vec![value.clone()], rows: 1, ..Group::default() }, sign);
        }
        delta.groups.entry(key).or_default().add(&Group { rows: 1, ..row }, sign);
    }

    async fn add_stored(&self, claim: &Claim, totals: &mut Totals, base: Hlc) -> Result<()> {
        let at = if is_seeded(Bug::StepAddedTwice) { claim.written() } else { base };
        let stored = claim.cluster.get(&self.layout.table, totals.keys().cloned().collect(), at).await?;
        for ((key, total), stored) in totals.iter_mut().zip(stored) {
            if let Some(stored) = stored {
                total.add(&self.layout.open(key, stored)?, 1);
            }
        }
        Ok(())
    }

    fn stores<'a>(&'a self, totals: &'a Totals) -> impl Iterator<Item = Op> + 'a {
        totals.iter().map(|(key, total)| {
            if total.rows == 0 {
                delete(key.clone())
            } else {
                set(key.clone(), self.layout.seal(key, total), 0)
            }
        })
    }

    /// Replaces the minimums of a group whose last row is `gone`.
    async fn renew_minimums(
        &self,
        claim: &Claim,
        (key, group): (&Bytes, &mut Group),
        gone: &BTreeSet<&Bytes>,
    ) -> Result<()> {
        for (place, least) in group.minimums.iter_mut().enumerate() {
            let prefix = self.layout.values_of(key, place);
            if least.as_ref().is_some_and(|least| gone.contains(&self.layout.value(&prefix, least))) {
                *least = self.least(claim, prefix).await?;
            }
        }
        Ok(())
    }

    async fn least(&self, claim: &Claim, prefix: Bytes) -> Result<Option<Vec<u8>>> {
        let least_of = async |prefix: Bytes, limit| {
            let (mut rows, mut least) = (
                claim.cluster.scan(&self.layout.table, &KeyRange::prefix(prefix), claim.written(), limit),
                None,
            );
            while let Some(row) = rows.try_next().await? {
                least = self
                    .layout
                    .open::<Group>(&row.key, row.value.into_bytes())?
                    .values
                    .into_iter()
                    .chain(least)
                    .min();
            }
            Result::Ok(least)
        };
        match least_of(prefix.clone(), Some(1)).await? {
            // Keys do not order the values that begin like this one.
            Some(first) if self.layout.ordered(&first) != first => {
                least_of([&prefix, self.layout.ordered(&first)].concat().into(), None).await
            }
            first => Ok(first),
        }
    }

    /// The head of the queue of expiries, as it was `at`.
    async fn expired(&self, claim: &Claim, upto: Hlc, at: Hlc, limit: usize) -> Result<Vec<Row>> {
        let Some(due) = Layout::expiries(claim.part().progress.checkpoint.ms(), upto.ms()) else {
            return Ok(Vec::new());
        };
        claim.cluster.scan(&self.layout.table, &due, at, Some(limit as u64)).try_collect().await
    }
}

#[async_trait::async_trait]
impl Sink for Grouped {
    fn table(&self, _: &KeyRange) -> Option<(&str, KeyRange)> {
        Some((&self.layout.table, KeyRange::all()))
    }

    /// The table has totals already if the progress of the feed was lost.
    async fn clear(&self, claim: &Claim) -> Result<()> {
        claim.clear(&self.layout.table, &KeyRange::all()).await
    }

    async fn apply(&self, claim: &Claim, batch: Batch) -> Result<()> {
        let (mut delta, mut queue) = (Delta::default(), BTreeMap::new());
        for both in self.converter.changes(claim, &batch.changes, batch.base).await? {
            for ((row, contribution), sign) in
                both.into_iter().zip([-1, 1]).filter_map(|(one, sign)| Some((one?, sign)))
            {
                if row.expires_ms > 0 && (sign > 0 || !is_seeded(Bug::ExpiredSubtracted)) {
                    let key = self.layout.expiry(row.expires_ms, &row.key);
                    let value = self.layout.seal(&key, &contribution);
                    queue.insert(key.clone(), if sign > 0 { set(key, value, 0) } else { delete(key) });
                }
                self.count(&mut delta, contribution, sign);
            }
        }
        if let Some(upto) = batch.expired_by {
            for row in self.expired(claim, upto, batch.base, BATCH_ROWS).await? {
                self.count(&mut delta, self.layout.open(&row.key, row.value.into_bytes())?, -1);
                queue.insert(row.key.clone(), delete(row.key));
            }
        }
        let Delta { mut groups, mut values } = delta;
        values.retain(|_, counted| counted.rows != 0);
        self.add_stored(claim, &mut values, batch.base).await?;
        self.add_stored(claim, &mut groups, batch.base).await?;
        claim.write(&self.layout.table, self.stores(&values).chain(queue.into_values()).collect()).await?;
        let gone = values.iter().filter(|(_, counted)| counted.rows == 0).map(|(key, _)| key).collect();
        let renewals: Vec<_> = groups
            .iter_mut()
            .filter(|(_, group)| group.rows > 0)
            .map(|group| self.renew_minimums(claim, group, &gone))
            .collect();
        stream::iter(renewals).buffer_unordered(CALLS_AT_ONCE).try_collect::<()>().await?;
        let ops: Vec<_> = self.stores(&groups).collect();
        // Release 0.3.0 counted rows of any size.
        if ops.iter().any(|op| value_bytes(op) > VALUE_BYTES_MAX) {
            return Err(outdated());
        }
        claim.write(&self.layout.table, ops).await
    }

    async fn has_expired(&self, claim: &Claim, upto: Hlc) -> Result<bool> {
        Ok(!self.expired(claim, upto, claim.written(), 1).await?.is_empty()
            && !is_seeded(Bug::ExpiredCounted))
    }

    async fn commit(&self, claim: &Claim, _: &Progress) -> Result<Skipped> {
        self.converter.skipped(claim).await
    }

    async fn verify(&self, claim: &Claim) -> Result<v1::VerifyResponse> {
        let (part, mut report, mut wanted) = (claim.part(), v1::VerifyResponse::default(), Totals::new());
        let mut pages = claim.rows_at(part.progress.checkpoint);
        while let Some(rows) = pages.try_next().await? {
            report.checked += rows.len() as u64;
            for (_, row) in self.converter.rows(&rows) {
                wanted.entry(self.layout.group(&row.values)).or_default().add(&Group { rows: 1, ..row }, 1);
            }
        }
        let mut stored =
            claim.cluster.scan(&self.layout.table, &Layout::all_rows(), part.exact_at(part.ts), None);
        while let Some(row) = stored.try_next().await? {
            let (group, wanted) =
                (self.layout.open::<Group>(&row.key, row.value.into_bytes()).ok(), wanted.remove(&row.key));
            if group.is_none() || group.map(Group::trimmed) != wanted.clone().map(Group::trimmed) {
                note_difference(&mut report, || {
                    format!("a group of {} rows has other totals", wanted.unwrap_or_default().rows)
                });
            }
        }
        wanted.values().for_each(|group| {
            note_difference(&mut report, || format!("a group of {} rows is missing", group.rows))
        });
        Ok(report)
    }
}
