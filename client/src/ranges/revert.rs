//! Brings the rows of a range back to what they were, by writing new versions.
//!
//! Two scans run side by side: one of the past, and one of the time when the revert began. Each difference becomes a write,
//! on the condition that the row is still as the second scan saw it. So a revert never overwrites a later write, and
//! one that is repeated writes only what is left.

use super::scan::{Scan, ScanStream};
use crate::calls::{Batch, Row, Value, WriteOptions};
use crate::client::Client;
use crate::error::Error;
use crate::limits::{REVERT_BATCH_BYTES, REVERT_BATCH_ROWS, REVERT_EXPIRY_SLACK_MS, REVERT_ROOM_WITHIN};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::{Action, Cause, Condition, NEVER_EXPIRES, Op, WITH_LEASE};
use ebla_kernel::shape::Shape;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::Reason;
use futures::TryStreamExt as _;
use std::cmp::Ordering;
use tokio::time::Instant;

/// What [`Client::revert`] brings back.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Revert {
    /// Only keys with this prefix; empty for the whole table.
    pub prefix: Bytes,
    /// The rows become what they were at this timestamp; now when none, which needs a `source`.
    pub to: Option<Hlc>,
    /// Takes the old rows from another table, such as a restored backup.
    pub source: Option<String>,
    /// Only counts the rows.
    pub dry_run: bool,
}

/// The rows that a revert has changed, or would change.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Reverted {
    /// Rows that were missing or different.
    pub restored: u64,
    /// Rows that did not exist then, or would have expired by now.
    pub deleted: u64,
    /// Rows that needed no write.
    pub unchanged: u64,
    /// Rows that another client wrote while the revert ran. They keep that write.
    pub skipped: u64,
}

/// A row that differs.
struct Difference {
    key: Bytes,
    past: Option<Row>,
    /// The timestamp of its present version.
    present: Option<Hlc>,
}

impl Client {
    /// Makes the rows of a prefix what they were, with their counters and expiries. It is not atomic. After an error, call
    /// it again with the same timestamp.
    ///
    /// # Errors
    /// As [`Self::scan`] and [`Self::write`]: `TIMESTAMP_OUT_OF_RANGE` if the table has no versions that old.
    pub async fn revert(&self, table: &str, revert: Revert) -> Result<Reverted, Error> {
        let source = revert.source.as_deref().unwrap_or(table);
        for name in [table, source] {
            if self.shape(name).await? != Shape::Rows {
                let hint = format!(
                    "only tables with the shape rows can be reverted: restore a backup of {name:?} under another name"
                );
                return Err(Error::new(Reason::WrongShape, hint));
            }
        }
        let now = self.now(table).await?;
        if revert.to.map_or(source == table, |to| to.ms() > now.ms()) {
            return Err(Error::new(
                Reason::BadRequest,
                "a revert needs a time in the past, or another table: give one",
            ));
        }
        let scan = |table, at| self.scan(table, Scan { at, ..Scan::prefix(revert.prefix.clone()) });
        let scans = || Ok((scan(source, revert.to)?, scan(table, Some(now))?));
        let mut run = RevertRun {
            client: self,
            table,
            dry_run: revert.dry_run,
            began: (Instant::now(), now),
            counts: Reverted::default(),
            refused: Bytes::new(),
            room_expected_until: None,
        };
        match Box::pin(run.all(scans)).await {
            Ok(()) => Ok(run.counts),
            Err(error) if run.dry_run || run.counts.restored + run.counts.deleted == 0 => Err(error),
            Err(error) => Err(error
                .indefinite()
                .context(format!("some rows were reverted, which a revert to {} undoes", now.0))),
        }
    }
}

struct RevertRun<'a> {
    client: &'a Client,
    table: &'a str,
    dry_run: bool,
    /// The same moment here and in the cluster.
    began: (Instant, Hlc),
    counts: Reverted,
    /// The first key of the batch that a quota has refused.
    refused: Bytes,
    /// Until then a refusal by a quota may stem from a count before the deletes.
    room_expected_until: Option<Instant>,
}

impl RevertRun<'_> {
    /// If a quota refuses a batch, the remaining deletes go first, and make room for the sets.
    async fn all(
        &mut self,
        scans: impl Fn() -> Result<(ScanStream, ScanStream), Error> + Sync,
    ) -> Result<(), Error> {
        match self.compare(scans()?, |_| true).await {
            Err(error) if error.reason() == Reason::QuotaExceeded => {}
            done => return done,
        }
        let from = self.refused.clone();
        self.compare(scans()?, |it| it.key >= from && it.past.is_none()).await?;
        self.room_expected_until = (self.counts.deleted > 0).then(|| Instant::now() + REVERT_ROOM_WITHIN);
        self.compare(scans()?, |it| it.key >= from && it.past.is_some()).await
    }

    /// Writes the differences that are wanted.
    async fn compare(
        &mut self,
        (mut pasts, mut presents): (ScanStream, ScanStream),
        is_wanted: impl Fn(&Difference) -> bool + Send,
    ) -> Result<(), Error> {
        self.counts.unchanged = 0;
        let (mut past, mut present) = (pasts.try_next().await?, presents.try_next().await?);
        let (mut differences, mut bytes) = (Vec::new(), 0);
        loop {
            let (order, key) = match (&past, &present) {
                (None, None) => break,
                (Some(old), Some(new)) => (old.key.cmp(&new.key), (&old.key).min(&new.key).clone()),
                (Some(old), None) => (Ordering::Less, old.key.clone()),
                (None, Some(new)) => (Ordering::Greater, new.key.clone()),
            };
            let old =
                if order.is_le() { std::mem::replace(&mut past, pasts.try_next().await?) } else { None };
            let new = if order.is_ge() {
                std::mem::replace(&mut present, presents.try_next().await?)
            } else {
                None
            };
            // The rows of leases belong to their holders, which have written and ended them since.
            let is_back = |old: &Row| old.expires_ms.is_none_or(|ms| ms > self.now_ms() && ms != WITH_LEASE);
            match (old.filter(is_back), new) {
                (None, None) => {}
                (_, Some(new)) if new.expires_ms == Some(WITH_LEASE) => self.counts.unchanged += 1,
                (Some(old), Some(new)) if is_same(&old, &new) => self.counts.unchanged += 1,
                (past, new) => {
                    bytes += key.len() + past.as_ref().map_or(0, |row| row.value.bytes());
                    differences.extend(
                        Some(Difference { key, past, present: new.map(|row| row.ts) }).filter(&is_wanted),
                    );
                }
            }
            if differences.len() >= REVERT_BATCH_ROWS || bytes >= REVERT_BATCH_BYTES {
                self.write(&std::mem::take(&mut differences)).await?;
                bytes = 0;
            }
        }
        self.write(&differences).await
    }

    /// A batch that has a changed row, or rows that cannot be written together, is tried again in halves.
    async fn write(&mut self, differences: &[Difference]) -> Result<(), Error> {
        let mut parts = vec![differences];
        while let Some(part) = parts.pop() {
            let ops: Vec<_> = part.iter().flat_map(|difference| difference.ops(self.now_ms())).collect();
            let written = if self.dry_run || ops.is_empty() {
                Ok(())
            } else {
                let batch = ops.into_iter().fold(Batch::new(), |batch, op| batch.op(op.condition, op.action));
                let outcome = self.client.write(self.table, batch, WriteOptions::default()).await;
                outcome.and_then(|outcome| outcome.committed()).map(drop)
            };
            match written {
                Ok(()) => {
                    let restored = part.iter().filter(|difference| difference.past.is_some()).count() as u64;
                    self.counts.restored += restored;
                    self.counts.deleted += part.len() as u64 - restored;
                }
                Err(error)
                    if part.len() > 1
                        && matches!(error.reason(), Reason::ConditionFailed | Reason::BatchSpansTablets) =>
                {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                Err(error) if error.reason() == Reason::ConditionFailed => self.counts.skipped += 1,
                Err(error) if error.reason() == Reason::QuotaExceeded => {
                    if self.room_expected_until.is_none_or(|until| until <= Instant::now()) {
                        self.refused = part[0].key.clone();
                        return Err(error);
                    }
                    tokio::time::sleep(REVERT_ROOM_WITHIN / 100).await;
                    parts.push(part);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        self.began.1.ms() + whole_ms(self.began.0.elapsed())
    }
}

impl Difference {
    fn ops(&self, now_ms: u64) -> Vec<Op> {
        let (key, condition) =
            (|| self.key.clone(), Some(self.present.map_or(Condition::Absent, Condition::TsIs)));
        let delete = Action::Delete { key: key(), cause: Cause::Deleted };
        let Some(past) = &self.past else { return vec![Op { condition, action: delete }] };
        let ttl_ms = Some(past.expires_ms.map_or(NEVER_EXPIRES, |ms| ms.saturating_sub(now_ms).max(1)));
        match &past.value {
            Value::Bytes(value) => {
                vec![Op { condition, action: Action::Set { key: key(), value: value.clone(), ttl_ms } }]
            }
            Value::Counter(count) => {
                let add = Action::Add { key: key(), delta: *count, ttl_ms };
                vec![Op { condition, action: delete }, Op { condition: None, action: add }]
            }
        }
    }
}

fn is_same(past: &Row, present: &Row) -> bool {
    let has_same_expiry = match (past.expires_ms, present.expires_ms) {
        (Some(past), Some(present)) => past.abs_diff(present) <= REVERT_EXPIRY_SLACK_MS,
        (past, present) => past == present,
    };
    has_same_expiry && past.value == present.value
}
