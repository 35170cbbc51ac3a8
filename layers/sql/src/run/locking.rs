//! Locks the rows that a query has found at its snapshot, and evaluates it again for those that have changed since.
//!
//! As in PostgreSQL, only the locked scans see the new versions. All other scans stay at the snapshot.

use super::Run;
use super::read::{Reading, wire_row};
use super::transaction::locks::{Assumed, Granted, Locker, Request, Wait};
use crate::bind::locking::{LockingQuery, RowMark, VERSION};
use crate::bind::source::fill;
use crate::catalog::table::Content;
use crate::error::{Result, changed, failed, unsupported};
use crate::expr::arrays::{self, Row, bytes};
use crate::expr::trees::{one_row, project, runs_effects};
use crate::expr::typed::Typed;
use crate::governor::lock;
use crate::limits::{BATCH_ROWS, CANDIDATES_GROWTH, CANDIDATES_SPARE};
use bytes::Bytes;
use datafusion::common::TableReference;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use ebla_client::Hlc;
use ebla_client::v1::{self, LockMode};
use ebla_schema::{Datum, Type};
use futures::TryStreamExt as _;
use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

/// A row of a locking query.
struct Candidate {
    row: Row,
    /// The key and the version of the stored row of each mark.
    keys: Vec<Bytes>,
    versions: Vec<Hlc>,
    /// A join can repeat these keys. It counts the earlier rows that have them.
    repetition: usize,
    is_outdated: bool,
}

impl Candidate {
    /// `counts` has the repetitions of the earlier rows of the query.
    fn all(rows: Vec<Row>, marks: &[RowMark], counts: &mut HashMap<Vec<Bytes>, usize>) -> VecDeque<Self> {
        let candidate = |mut row: Row| {
            let version = |pair: &[Datum<'static>]| {
                let ts = if let Datum::Integer(ts) = pair[1] { ts.cast_unsigned() } else { 0 };
                (bytes(&pair[0]).unwrap_or_default(), Hlc(ts))
            };
            let hidden = row.split_off(row.len() - VERSION.len() * marks.len());
            let (keys, versions): (Vec<_>, _) = hidden.chunks(VERSION.len()).map(version).unzip();
            let repetition = *counts.entry(keys.clone()).and_modify(|count| *count += 1).or_insert(0);
            Self { row, keys, versions, repetition, is_outdated: false }
        };
        rows.into_iter().map(candidate).collect()
    }

    fn id(&self) -> (Vec<Bytes>, usize) {
        (self.keys.clone(), self.repetition)
    }
}

impl Reading {
    /// None if there are no row locks in this kind of table.
    pub(crate) async fn lock(
        &self,
        locker: Option<&Locker>,
        request: Request<'_>,
    ) -> Result<Option<Vec<Granted>>> {
        let Some(locker) = locker else { return Ok(None) };
        // The transaction holds the whole table, and has written all of its rows.
        if self.uncommitted.is_truncated(request.table) {
            let granted =
                |(place, key)| Granted { place, key, row: None, is_new: false, table: Default::default() };
            return Ok(Some(
                request.keys.iter().take(request.limit).cloned().enumerate().map(granted).collect(),
            ));
        }
        let granted = locker.lock(&self.client, request, self.assumed(request.table)).await?;
        if let Some(cached) = self.fast_path.as_ref().and_then(|path| path.cached(request.table)) {
            cached.note_locks(&self.client, request.mode, granted.as_deref().unwrap_or_default())?;
        }
        Ok(granted)
    }

    /// None for a table that the transaction has made or altered itself.
    fn assumed(&self, table: &str) -> Option<Assumed> {
        let table_id = match self.fast_path.as_ref().and_then(|path| path.cached(table)) {
            Some(cached) => Some(cached.table.record().id),
            None => lock(&self.table_ids).get(table).copied(),
        };
        let snapshot = Some(self.at()).filter(|at| *at > Hlc::MIN && !self.settings.is_repeatable());
        (!self.uncommitted.draft.has(table)).then_some(Assumed { table_id, snapshot })
    }

    /// Whether a locked row must be evaluated again. A transaction with one snapshot fails instead.
    pub(crate) fn is_outdated(
        &self,
        (table, key): (&str, &Bytes),
        read: Hlc,
        newest: Option<&v1::Row>,
    ) -> Result<bool> {
        let is_outdated =
            newest.is_none_or(|row| row.ts != read.0) && self.uncommitted.get(table, key).is_none();
        if is_outdated && self.settings.is_repeatable() { Err(changed()) } else { Ok(is_outdated) }
    }
}

impl Run {
    /// The one snapshot of a transaction precedes its first wait for a lock.
    pub(crate) async fn take_snapshot(&self) -> Result<()> {
        if self.reading.settings.is_repeatable() { Box::pin(self.choose_time()).await } else { Ok(()) }
    }

    /// Makes a statement that has locked no row wait for the holder of its table, in the tablet of `key` if it has one.
    pub(crate) async fn queue_for_table(&self, table: &str, key: Option<&Bytes>) -> Result<()> {
        let (Some(locker), Some(assumed)) = (&self.locker, self.reading.assumed(table)) else {
            return Ok(());
        };
        let key = key.or(self.reading.fast_path.as_ref().and_then(|path| path.cached(table)?.key()));
        let key = key.map_or(&[][..], |key| key);
        Box::pin(locker.queue_for_table(&self.reading.client, (table, key), assumed)).await
    }

    /// The plan in which one scan of `table` reads only the newest versions of `keys`.
    pub(crate) async fn with_newest(
        &self,
        plan: LogicalPlan,
        (table, scan): (&str, &TableReference),
        keys: &BTreeSet<Bytes>,
    ) -> Result<LogicalPlan> {
        let rows = self.reading.newest(table, keys.iter().cloned().collect()).await?;
        let content = Content::Given(rows.into_iter().flatten().collect());
        fill(plan, |name, _| (name == scan).then(|| content.clone()))
    }

    /// Locks rows in the order of the query until its limit is met. Those of `OFFSET` are locked too.
    pub(super) async fn locked_rows(&self, query: &LockingQuery) -> Result<Vec<Row>> {
        let offset = self.row_count(query.offset.as_ref(), "2201X").await?.unwrap_or(0);
        let wanted = match self.row_count(query.limit.as_ref(), "2201W").await? {
            Some(0) => 0,
            limit => limit.unwrap_or(usize::MAX).saturating_add(offset),
        };
        let (mut rows, mut tried, mut window) =
            (Vec::new(), HashSet::new(), wanted.saturating_add(CANDIDATES_SPARE));
        let first = |count: usize| match u32::try_from(count) {
            Ok(_) => LogicalPlanBuilder::from(query.plan.clone()).limit(0, Some(count))?.build(),
            Err(_) => Ok(query.plan.clone()),
        };
        let (mut has_more, mut counts, mut stream) = (true, HashMap::new(), None);
        // A query with effects runs once, and reads no spare rows. The limit tells the optimizer that it may stop early.
        if (1..usize::MAX).contains(&wanted) && self.reading.fast_path.is_none() && runs_effects(&query.plan)
        {
            let plan = first(u32::MAX as usize)?;
            stream = Some(Box::pin(self.stream(plan)).await?);
        }
        while has_more && rows.len() < wanted {
            let found = if let Some(stream) = &mut stream {
                let Some(batch) = stream.try_next().await? else { break };
                arrays::rows(batch.columns(), batch.num_rows())?
            } else {
                let found = self.collect(first(window)?).await?;
                (has_more, window) = (found.len() == window, window.saturating_mul(CANDIDATES_GROWTH));
                counts.clear();
                found
            };
            let mut candidates = Candidate::all(found, &query.marks, &mut counts);
            candidates.retain(|candidate| tried.insert(candidate.id()));
            while rows.len() < wanted && !candidates.is_empty() {
                let locked = self.lock_next(&mut candidates, &query.marks, wanted - rows.len()).await?;
                rows.extend(self.recheck(query, locked).await?);
            }
        }
        if rows.is_empty() {
            for mark in &query.marks {
                if mark.wait == Wait::Block {
                    self.queue_for_table(&mark.table, None).await?;
                }
            }
        }
        Ok(rows.into_iter().skip(offset).collect())
    }

    /// The value of `LIMIT` or `OFFSET`. A negative one fails with `state`.
    async fn row_count(&self, count: Option<&Expr>, state: &str) -> Result<Option<usize>> {
        let Some(count) = count else { return Ok(None) };
        let mut value = Typed::new(count.clone(), Type::Bigint).value();
        if value.is_none() {
            let plan = project(one_row(), vec![count.clone().alias("count")])?;
            value = Box::pin(self.collect(plan)).await?.concat().pop();
        }
        let Some(Datum::Integer(count)) = value else { return Ok(None) };
        count.try_into().map(Some).map_err(|_| failed(state, "a count of rows is negative: give 0 or more"))
    }

    /// Takes candidates from the front, and returns at most `limit` whose rows are all locked.
    async fn lock_next(
        &self,
        candidates: &mut VecDeque<Candidate>,
        marks: &[RowMark],
        limit: usize,
    ) -> Result<Vec<Candidate>> {
        // One call for all wanted rows locks in key order, which avoids deadlocks.
        let mut chosen: Vec<_> = candidates.drain(..candidates.len().min(limit.max(BATCH_ROWS))).collect();
        for (index, &RowMark { ref table, mode, wait, .. }) in marks.iter().enumerate() {
            let asked = if wait == Wait::Skip { chosen.len() } else { limit };
            let keys: Vec<_> =
                chosen.iter().take(asked).map(|candidate| candidate.keys[index].clone()).collect();
            let request =
                Request { table, keys: &keys, mode, wait, limit, is_explicit: true, delegate: None };
            let granted = self
                .reading
                .lock(self.locker.as_ref(), request)
                .await?
                .ok_or_else(|| unsupported("a FOR clause on this kind of table"))?;
            if let Some(last) = granted.get(limit - 1) {
                chosen.drain(last.place + 1..).rev().for_each(|untried| candidates.push_front(untried));
            }
            for Granted { place, key, row, .. } in &granted {
                let (read, row) = (chosen[*place].versions[index], row.as_ref());
                if mode != LockMode::KeyShare || Box::pin(self.has_lost_key(table, read, row)).await? {
                    chosen[*place].is_outdated |=
                        self.reading.is_outdated((table.as_str(), key), read, row)?;
                }
            }
            let mut are_granted =
                (0..).map(|place| granted.binary_search_by_key(&place, |it| it.place).is_ok());
            chosen.retain(|_| are_granted.next() == Some(true));
        }
        Ok(chosen)
    }

    /// Whether a row may have been deleted, or have got another unique key, since a version of it was read.
    async fn has_lost_key(&self, name: &str, read: Hlc, newest: Option<&v1::Row>) -> Result<bool> {
        let (Some(new), at) = (newest, self.reading.at()) else { return Ok(true) };
        let table = self.tables().find(|it| it.name == name && it.unique_columns().next().is_some());
        let Some(table) = table.filter(|_| new.ts != read.0) else { return Ok(false) };
        if at == Hlc::MIN || self.reading.uncommitted.get(name, &new.key).is_some() {
            return Ok(true);
        }
        let old = self.reading.client.get_at(name, new.key.clone(), at).await?;
        Ok(old
            .is_none_or(|old| table.changes_unique(&wire_row(new.key.clone(), old.value, old.ts, None), new)))
    }

    /// A changed row keeps its place in the order, if it still meets the conditions.
    async fn recheck(&self, query: &LockingQuery, locked: Vec<Candidate>) -> Result<Vec<Row>> {
        let (outdated, mut newer): (Vec<_>, _) =
            (locked.iter().filter(|it| it.is_outdated).collect(), HashMap::new());
        if !outdated.is_empty() {
            let mut plan = query.plan.clone();
            for (index, mark) in query.marks.iter().enumerate() {
                let keys = outdated.iter().map(|candidate| candidate.keys[index].clone()).collect();
                plan = self.with_newest(plan, (&mark.table, &mark.scan), &keys).await?;
            }
            let found = Candidate::all(self.collect(plan).await?, &query.marks, &mut HashMap::new());
            newer.extend(found.into_iter().map(|it| (it.id(), it.row)));
        }
        let current = |it: Candidate| if it.is_outdated { newer.remove(&it.id()) } else { Some(it.row) };
        Ok(locked.into_iter().filter_map(current).collect())
    }
}
