//! Replays writes that a failover dropped.
//!
//! A replay makes only the last dropped change of each row, and only if the row has no newer version. So a
//! replay that ended half way can run again. Messages of logs: `lost_messages.rs`; points of series:
//! `lost_points.rs`; tables with constraints: `lost_commits.rs`.
//!
//! An offline replica pushes a dropped write again, because the table lacks its receipt. So a replay never writes a
//! receipt, nor a count that includes a pushed add.

use crate::calls::{Batch, WriteOptions};
use crate::client::Client;
use crate::error::Error;
use crate::limits::REPLAYS_IN_FLIGHT;
use crate::ranges::{LogMessage, Scan, SeriesPoints};
use bytes::Bytes;
use ebla_kernel::definition::Definitions;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::is_hidden;
use ebla_kernel::op::{Action, BadRequest, Cause, Condition};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::convert::non_empty;
use ebla_proto::definition::definitions;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::lost_row::Change;
use futures::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

/// Keys, each with the batch that deletes its row.
type Deletes = BoxStream<'static, Result<(Bytes, Batch), Error>>;

/// How a record of lost writes was replayed.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Replayed {
    /// Rows that were written or deleted again; messages of a log, or points of series.
    pub rows: u64,
    /// Keys of the rows that the replay left alone, because they have newer versions or an offline replica pushed them.
    pub newer: Vec<Bytes>,
    /// Messages that the replay left alone, because an equal one was appended since. With their topics.
    pub repeated: Vec<(Bytes, LogMessage)>,
    /// Points that the replay left alone, because the series has others at their times.
    pub newer_points: Vec<SeriesPoints>,
    /// Changes that the server left out, because the caller may not read them.
    pub hidden: u64,
}

/// The last dropped change of a row.
struct Dropped {
    ts: Hlc,
    change: Change,
    expires_ms: u64,
}

/// The changes to make: the last one of each row, and the deleted ranges.
#[derive(Default)]
pub(super) struct Plan {
    rows: BTreeMap<Bytes, Dropped>,
    pub(super) deleted: Vec<(KeyRange, Hlc)>,
    changes: u64,
    definitions: Definitions,
    /// The last change of a row, if an offline replica pushed it or it is a count that includes a push.
    pushed: BTreeMap<Bytes, Dropped>,
    /// What others added to such a count, and when they did so last.
    added: BTreeMap<Bytes, (i64, Hlc)>,
}

pub(super) fn has_constraints(table: &v1::Table) -> bool {
    definitions(table).constraints().next().is_some()
}

impl Client {
    /// A record of a server, and its table.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`; `TABLE_NOT_FOUND` when the table was dropped.
    pub async fn describe_lost(
        &self,
        server: &v1::Server,
        id: u64,
    ) -> Result<(v1::LostRecord, v1::Table), Error> {
        let listed = self.list_lost_of(server, "", id.saturating_sub(1), 1).await?;
        let record = listed.into_iter().find(|record| record.id == id);
        let record = record.ok_or_else(|| {
            let hint = format!("server {} has no record {id}: `ebla lost list` shows all records", server.id);
            Error::new(Reason::RecordNotFound, hint)
        })?;
        let mut tables = self
            .admin()
            .list_tables(Default::default())
            .await?
            .into_iter()
            .filter_map(|summary| summary.table);
        let table = tables.find(|table| table.id == record.table_id).ok_or_else(|| {
            let hint = "the table of the record was dropped, or the token has no right to it";
            Error::new(Reason::TableNotFound, hint)
        })?;
        Ok((record, table))
    }

    /// Writes the rows of a record again, except those with newer versions; with `force` also these. In a
    /// range that the record deleted, it deletes only rows that are older than that. The sets and deletes of offline
    /// replicas need `force`, and even then replace no newer version.
    ///
    /// Of a log it appends the messages again, except those of which an equal one was appended since. Of a
    /// series table it writes the points again, except at times at which the series has others.
    ///
    /// In a table with constraints it writes the rows in one commit, with those of the records that have other parts of
    /// the same transactions.
    ///
    /// # Errors
    /// `RECORD_NOT_FOUND`; `TABLE_NOT_FOUND` when the table was dropped; what reads and writes meet. Some
    /// rows may be written then: replay the record again.
    pub async fn replay_lost(&self, server: &v1::Server, id: u64, force: bool) -> Result<Replayed, Error> {
        let (record, table) = self.describe_lost(server, id).await?;
        if has_constraints(&table) {
            return Box::pin(self.replay_commits(server, &record, force)).await;
        }
        let mut plan = Plan::of(&table);
        let mut entries = self.show_lost(server, id).await?;
        while let Some(entry) = entries.try_next().await? {
            plan.add(entry)?;
        }
        let hidden = record.rows.saturating_sub(plan.changes);
        let mut replayed = Replayed { hidden, ..Replayed::default() };
        let (shape, now) = (self.shape(&table.name).await?, self.now(&table.name).await?);
        match shape {
            Shape::Rows | Shape::Crdt { .. } => {
                self.write_lost_rows(&table.name, (plan, now.ms()), force, &mut replayed).await?;
            }
            Shape::Log { .. } => {
                let messages = plan.values(now.ms()).filter_map(|(key, row)| LogMessage::of_row(key, row));
                self.append_lost(&table.name, messages.collect(), force, &mut replayed).await?;
            }
            Shape::Series { .. } => {
                let runs = plan.values(now.ms());
                let runs = runs.filter_map(|(key, run)| SeriesPoints::of_row(key, run, shape)).collect();
                self.write_lost_points(&table.name, (runs, now), force, &mut replayed).await?;
            }
            Shape::Dialect => {
                let hint = format!(
                    "lost writes of table {:?} are the results of edits, which cannot be replayed: write the rows again",
                    table.name
                );
                return Err(Error::new(Reason::WrongShape, hint));
            }
        }
        Ok(replayed)
    }

    async fn write_lost_rows(
        &self,
        table: &str,
        (mut plan, now_ms): (Plan, u64),
        force: bool,
        replayed: &mut Replayed,
    ) -> Result<(), Error> {
        let batches = plan.take_batches(now_ms, force, replayed);
        let writes = batches.into_iter().map(|(key, (_, batch))| self.again(table, key, batch));
        let mut writes = stream::iter(writes).buffer_unordered(REPLAYS_IN_FLIGHT);
        while let Some(newer) = writes.try_next().await? {
            match newer {
                None => replayed.rows += 1,
                Some(key) => replayed.newer.push(key),
            }
        }
        replayed.newer.sort();
        replayed.newer.dedup();
        // Last, because the rows that were just written are newer.
        for (range, ts) in &plan.deleted {
            replayed.rows += self.delete_older(table, range, *ts).await?;
        }
        Ok(())
    }

    /// Returns the key if the row has a newer version, or is no counter for an add.
    async fn again(&self, table: &str, key: Bytes, batch: Batch) -> Result<Option<Bytes>, Error> {
        match self.write(table, batch, WriteOptions::default()).await {
            Ok(outcome) => outcome.committed().map(|_| None),
            Err(error) if matches!(error.reason(), Reason::ConditionFailed | Reason::NotACounter) => {
                Ok(Some(key))
            }
            Err(error) => Err(error),
        }
    }

    /// Deletes the rows of a range that were written before a time, and counts them.
    async fn delete_older(&self, table: &str, range: &KeyRange, ts: Hlc) -> Result<u64, Error> {
        let deletes =
            self.deletes_of_older(table, range, ts)?.map_ok(|(key, batch)| self.again(table, key, batch));
        let mut deletes = std::pin::pin!(deletes.try_buffer_unordered(REPLAYS_IN_FLIGHT));
        let mut count = 0;
        while let Some(newer) = deletes.try_next().await? {
            count += u64::from(newer.is_none());
        }
        Ok(count)
    }

    /// The key of each such row, and the batch that deletes it.
    pub(super) fn deletes_of_older(&self, table: &str, range: &KeyRange, ts: Hlc) -> Result<Deletes, Error> {
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        let rows = self.scan(table, Scan { keys_only: true, ..Scan::range(from, to) })?;
        let older = rows.try_filter(move |row| std::future::ready(row.ts <= ts));
        let deletes = older.map_ok(move |row| {
            let delete = Action::Delete { key: row.key.clone(), cause: Cause::Deleted };
            (row.key, Batch::new().op(Some(Condition::NotAfter(ts)), delete))
        });
        Ok(deletes.boxed())
    }
}

impl Plan {
    pub(super) fn of(table: &v1::Table) -> Self {
        Self { definitions: definitions(table), ..Self::default() }
    }

    /// For each row, the timestamp of its last change and the batch that makes that again.
    pub(super) fn take_batches(
        &mut self,
        now_ms: u64,
        force: bool,
        replayed: &mut Replayed,
    ) -> BTreeMap<Bytes, (Hlc, Batch)> {
        let mut unforced = BTreeSet::new();
        for (key, dropped) in take(&mut self.pushed) {
            if force && !matches!(dropped.change, Change::Counter(_)) {
                self.added.remove(&key);
                self.rows.insert(key.clone(), dropped);
            } else {
                replayed.newer.push(key.clone());
            }
            unforced.insert(key);
        }
        let mut batches = BTreeMap::new();
        for (key, dropped) in take(&mut self.rows) {
            let change = (dropped.ts, dropped.batch(&key, now_ms, force && !unforced.contains(&key)));
            batches.insert(key, change);
        }
        for (key, (delta, ts)) in take(&mut self.added) {
            let condition = (!batches.contains_key(&key)).then_some(Condition::NotAfter(ts));
            let (_, batch) = batches.remove(&key).unwrap_or_default();
            batches.insert(key.clone(), (ts, batch.op(condition, Action::Add { key, delta, ttl_ms: None })));
        }
        batches
    }

    /// Takes the next entry of a record.
    pub(super) fn add(&mut self, entry: v1::LostEntry) -> Result<(), Error> {
        let ts = Hlc(entry.ts);
        let is_receipt = |row: &v1::LostRow| {
            matches!(row.change, Some(Change::Value(_)))
                && is_hidden(&row.key)
                && self.definitions.hides_rows()
        };
        let is_push = entry.rows.iter().any(is_receipt);
        for row in entry.rows {
            self.changes += 1;
            match row.change {
                Some(Change::DeletedTo(to)) => {
                    let range =
                        KeyRange::new(row.key, non_empty(to)).map_err(|_| BadRequest::InvertedRange)?;
                    self.rows.retain(|key, _| !range.contains(key));
                    self.pushed.retain(|key, _| !range.contains(key));
                    self.added.retain(|key, _| !range.contains(key));
                    self.deleted.push((range, ts));
                }
                Some(_) if self.definitions.hides(&row.key) => {}
                Some(change) => {
                    let rows = match (self.pushed.remove(&row.key).map(|pushed| pushed.change), &change) {
                        _ if is_push => &mut self.pushed,
                        (Some(before), Change::Counter(count)) => {
                            let before = if let Change::Counter(before) = before { before } else { 0 };
                            let added = self.added.entry(row.key.clone()).or_default();
                            *added = (added.0.wrapping_add(count.wrapping_sub(before)), ts);
                            &mut self.pushed
                        }
                        _ => {
                            self.added.remove(&row.key);
                            &mut self.rows
                        }
                    };
                    // A row of a lease counts as expired, because no lease would end its new version.
                    let expires_ms =
                        if row.expires_ms == ebla_kernel::op::WITH_LEASE { 1 } else { row.expires_ms };
                    rows.insert(row.key, Dropped { ts, change, expires_ms });
                }
                None => {
                    let hint = "the record has a change that this version does not know: use a newer ebla";
                    return Err(Error::new(Reason::Internal, hint));
                }
            }
        }
        Ok(())
    }

    /// The values that rows had, except those that have expired.
    fn values(&self, now_ms: u64) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let is_there = move |dropped: &Dropped| dropped.expires_ms == 0 || dropped.expires_ms > now_ms;
        self.rows.iter().filter_map(move |(key, dropped)| match &dropped.change {
            Change::Value(value) if is_there(dropped) => Some((key, value)),
            Change::Value(_) | Change::Counter(_) | Change::Deleted(_) | Change::DeletedTo(_) => None,
        })
    }
}

impl Dropped {
    /// The batch that makes the change again. It deletes the row if the value has expired meanwhile.
    fn batch(self, key: &Bytes, now_ms: u64, force: bool) -> Batch {
        let condition = (!force).then_some(Condition::NotAfter(self.ts));
        let delete = Action::Delete { key: key.clone(), cause: Cause::Deleted };
        let ttl_ms = (self.expires_ms > 0).then(|| self.expires_ms.saturating_sub(now_ms));
        match self.change {
            Change::Value(value) if ttl_ms != Some(0) => {
                Batch::new().op(condition, Action::Set { key: key.clone(), value, ttl_ms })
            }
            // A row that is gone counts as zero.
            Change::Counter(value) => Batch::new().op(condition, delete).add(key.clone(), value),
            Change::Value(_) | Change::Deleted(_) | Change::DeletedTo(_) => {
                Batch::new().op(condition, delete)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(ts: u64, rows: &[(&'static str, Change)]) -> v1::LostEntry {
        let row = |(key, change): &(&'static str, Change)| v1::LostRow {
            key: Bytes::from_static(key.as_bytes()),
            change: Some(change.clone()),
            expires_ms: 0,
        };
        v1::LostEntry { ts, rows: rows.iter().map(row).collect(), ..v1::LostEntry::default() }
    }

    fn value(text: &'static str) -> Change {
        Change::Value(Bytes::from_static(text.as_bytes()))
    }

    #[test]
    fn the_last_change_of_each_row_counts() {
        let mut plan = Plan::default();
        plan.add(entry(1, &[("a", value("1")), ("b", value("1")), ("x", value("1"))])).unwrap();
        plan.add(entry(2, &[("a", Change::DeletedTo("c".into()))])).unwrap();
        plan.add(entry(3, &[("b", value("3"))])).unwrap();
        plan.add(entry(4, &[("x", Change::Deleted(true))])).unwrap();
        let left: Vec<(&[u8], u64)> = plan.rows.iter().map(|(key, row)| (&key[..], row.ts.0)).collect();
        assert_eq!(left, [(&b"b"[..], 3), (&b"x"[..], 4)]);
        assert_eq!((plan.deleted.len(), plan.changes), (1, 6));
        assert!(plan.add(v1::LostEntry { rows: vec![v1::LostRow::default()], ..entry(5, &[]) }).is_err());
    }

    #[test]
    fn a_push_and_the_counts_that_include_it_are_left_to_the_device() {
        use ebla_kernel::definition::{Definition, GROUPS, TABLE};
        let definitions = [Definition::new(TABLE, GROUPS, &b"\x01/"[..])].into_iter().collect();
        let mut plan = Plan { definitions, ..Plan::default() };
        let mut push = entry(
            2,
            &[("", value("")), ("a/n", Change::Counter(11)), ("a/x", value("2")), ("a/y", value("2"))],
        );
        push.rows[0].key = Bytes::from_static(b"a/\xffreplica0123456789abcdef");
        plan.add(entry(1, &[("a/n", Change::Counter(1))])).unwrap();
        plan.add(push).unwrap();
        plan.add(entry(3, &[("a/n", Change::Counter(111)), ("a/x", value("3"))])).unwrap();
        let left: Vec<(&[u8], u64)> = plan.rows.iter().map(|(key, row)| (&key[..], row.ts.0)).collect();
        assert_eq!(left, [(&b"a/n"[..], 1), (&b"a/x"[..], 3)]);
        assert_eq!(Vec::from_iter(plan.pushed.into_keys()), ["a/n", "a/y"]);
        assert_eq!(Vec::from_iter(plan.added.into_values()), [(100, Hlc(3))]);
    }

    #[test]
    fn a_value_keeps_what_is_left_of_its_life() {
        let key = Bytes::from_static(b"k");
        let batch = |expires_ms, force| {
            Dropped { ts: Hlc(7), change: value("v"), expires_ms }.batch(&key, 1_000, force)
        };
        let set = |ttl_ms| Action::Set { key: key.clone(), value: Bytes::from_static(b"v"), ttl_ms };
        let delete = Action::Delete { key: key.clone(), cause: Cause::Deleted };
        let not_after = Some(Condition::NotAfter(Hlc(7)));
        assert_eq!(batch(0, false), Batch::new().op(not_after.clone(), set(None)));
        assert_eq!(batch(1_500, false), Batch::new().op(not_after.clone(), set(Some(500))));
        assert_eq!(batch(900, false), Batch::new().op(not_after, delete));
        assert_eq!(batch(0, true), Batch::new().op(None, set(None)));
    }
}
