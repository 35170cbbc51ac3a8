//! Reads spans and keys of one table. The first read needs no call for its timestamp if its leader can choose that.

use super::{Cached, FastPath, gives_up, require};
use crate::catalog::rules::entries::Entries;
use crate::catalog::table::Table;
use crate::error::Result;
use crate::governor::lock;
use crate::limits::{GETS_AT_ONCE, INDEX_GETS_FIRST};
use crate::run::Run;
use crate::run::read::{scan_of, wire_row};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Hlc, Scan, v1};
use ebla_kernel::key::{ENTRY_MARK, is_entry};
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::span_to_wire;
use ebla_schema::State;
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use std::collections::HashMap;
use std::sync::Mutex;

pub(crate) struct Fetch<'a> {
    pub(crate) run: &'a Run,
    pub(crate) path: &'a FastPath,
    pub(crate) cached: &'a Cached,
    /// Whether the statement makes no other read.
    pub(crate) is_alone: bool,
    /// The rows that have come along with their entries.
    pub(crate) followed: Mutex<HashMap<Bytes, v1::Row>>,
}

/// How to read each span.
#[derive(Clone, Copy)]
pub(crate) struct Reach {
    /// None for rows.
    pub(crate) entries: Option<Entries>,
    pub(crate) count: usize,
    pub(crate) is_reverse: bool,
    /// Whether the rows of its entries will probably be needed.
    pub(crate) follows: bool,
}

impl Reach {
    /// For so many rows.
    pub(crate) fn rows(count: usize, is_reverse: bool) -> Self {
        Self { entries: None, count, is_reverse, follows: false }
    }
}

impl<'a> Fetch<'a> {
    pub(crate) fn new(run: &'a Run, path: &'a FastPath, cached: &'a Cached, is_alone: bool) -> Self {
        Self { run, path, cached, is_alone, followed: Mutex::default() }
    }

    /// The first stored rows or entries of each span. A statement without a timestamp gets that of the first.
    pub(super) async fn spans(
        &self,
        spans: &[KeyRange],
        reach: Reach,
        needs_expiry: bool,
    ) -> Result<Vec<Vec<v1::Row>>> {
        require(spans.len() <= self.path.rows_left())?;
        // One scan takes a range of any length.
        let is_one_range = reach.entries.is_none() && matches!(spans, [only] if only.only_key().is_none());
        if self.is_alone || is_one_range {
            return self.separately(spans, reach, needs_expiry).await;
        }
        let (reading, mut found) = (&self.run.reading, Vec::with_capacity(spans.len()));
        let mut tablets = &reading.client.internal().spans_by_tablet(&self.cached.table.name, spans)[..];
        while !tablets.is_empty() {
            let (some, rest) = tablets.split_at(self.at_once(INDEX_GETS_FIRST).min(tablets.len()));
            let reads: Vec<_> = some.iter().map(|spans| self.in_tablet(spans, reach)).collect();
            found.extend(try_join_all(reads).await?.into_iter().flatten());
            tablets = rest;
        }
        let open: Vec<_> =
            spans.iter().zip(&found).filter(|it| it.1.is_none()).map(|it| it.0.clone()).collect();
        let mut others = Box::pin(self.separately(&open, reach, needs_expiry)).await?.into_iter();
        Ok(found.into_iter().filter_map(|rows| rows.or_else(|| others.next())).collect())
    }

    /// Reads that run side by side must not choose a timestamp each.
    fn at_once(&self, most: usize) -> usize {
        if self.run.reading.at() == Hlc::MIN { 1 } else { most }
    }

    /// Reads the spans of one tablet together. None for those that need a call of their own.
    async fn in_tablet(&self, spans: &[KeyRange], reach: Reach) -> Result<Vec<Option<Vec<v1::Row>>>> {
        let (Self { cached, path, .. }, reading, mut all) = (self, &self.run.reading, Vec::new());
        while let rest @ [first, ..] = &spans[all.len()..] {
            let request = v1::SpansRequest {
                table: cached.table.name.clone(),
                spans: rest.iter().take(GETS_AT_ONCE).map(span_to_wire).collect(),
                limit: reach.count as u64,
                reverse: reach.is_reverse,
                at_ts: reading.at().0,
                follows_entries: reach.follows,
            };
            let Some(page) = reading.client.internal().read_spans(&request).await? else { break };
            if request.at_ts == 0 && !self.adopt(Hlc(page.ts)) {
                continue;
            }
            cached.compare(&reading.client, Some(page.schema_version))?;
            reading
                .positions
                .add(&reading.client, &request.table, first.start(), reading.at(), page.position)
                .await?;
            let mut rows = page.rows;
            path.count(
                if reach.entries.is_none() { rows.len() } else { 0 },
                rows.iter().map(|row| row.value.len()).sum(),
            )?;
            if reach.entries.is_some() {
                lock(&self.followed)
                    .extend(rows.extract_if(.., |row| !is_entry(&row.key)).map(|row| (row.key.clone(), row)));
            } else {
                cached.note_key(first.start());
            }
            let mut rows = rows.into_iter().peekable();
            for span in rest.iter().take(page.count as usize) {
                all.push(Some(std::iter::from_fn(|| rows.next_if(|row| span.contains(&row.key))).collect()));
            }
        }
        all.resize(spans.len(), None);
        Ok(all)
    }

    /// Makes the timestamp of a first read that of the statement. False if the session has seen a later one.
    fn adopt(&self, ts: Hlc) -> bool {
        let at = self.run.observe(ts);
        self.run.reading.summary().ts = at.0;
        at == ts
    }

    async fn separately(
        &self,
        mut spans: &[KeyRange],
        reach: Reach,
        needs_expiry: bool,
    ) -> Result<Vec<Vec<v1::Row>>> {
        // Each value may have 8 MiB, so the first ones show how large they are.
        let (mut all, mut at_once) = (Vec::with_capacity(spans.len()), INDEX_GETS_FIRST);
        while !spans.is_empty() {
            let count = self.at_once(at_once).min(spans.len());
            let (some, rest) = spans.split_at(count);
            let reads: Vec<_> = some.iter().map(|span| self.span(span, reach, needs_expiry)).collect();
            all.extend(try_join_all(reads).await?);
            if count > 1 && rest.iter().all(|span| span.only_key().is_some()) {
                at_once = GETS_AT_ONCE;
            }
            spans = rest;
        }
        Ok(all)
    }

    async fn span(&self, span: &KeyRange, reach: Reach, needs_expiry: bool) -> Result<Vec<v1::Row>> {
        let (reading, Self { cached, path, .. }) = (&self.run.reading, self);
        let row = match span.only_key() {
            // Unlike a read at a timestamp, a get waits for no write of another row.
            Some(key) if self.is_alone && reading.at() == Hlc::MIN && !path.reports_timestamp => {
                let row = cached.get(&reading.client, key).await?;
                self.run.observe(row.as_ref().map_or(Hlc::MIN, |row| Hlc(row.ts)));
                row
            }
            // Entries without an order serve only the lookup of a whole key.
            Some(key) if reach.entries.is_some_and(|it| !it.is_ordered) => self.get_at(key).await?,
            None if reach.entries.is_some_and(|it| !it.is_ordered) => return Err(gives_up()),
            // Only a scan brings the expiry, a timestamp and the version of the schema.
            Some(key)
                if !needs_expiry && reading.at() > Hlc::MIN && cached.unconfirmed_version().is_none() =>
            {
                self.get_at(key).await?
            }
            Some(_) | None => return self.scan(span, reach).await,
        };
        path.count(usize::from(reach.entries.is_none()), row.as_ref().map_or(0, |row| row.value.len()))?;
        Ok(Vec::from_iter(row))
    }

    async fn get_at(&self, key: &Bytes) -> Result<Option<v1::Row>> {
        Box::pin(self.run.choose_time()).await?;
        let reading = &self.run.reading;
        let found =
            reading.positions.get(&reading.client, &self.cached.table.name, key, reading.at()).await?;
        Ok(found.map(|cell| wire_row(key.clone(), cell.value, cell.ts, None)))
    }

    /// It reads again if the leader's clock is behind what the session has seen.
    pub(crate) async fn scan(&self, span: &KeyRange, reach: Reach) -> Result<Vec<v1::Row>> {
        let reading = &self.run.reading;
        let span = &if reach.entries.is_none() {
            self.cached.note_key(span.start());
            self.before_entries(span)
        } else {
            span.clone()
        };
        if reading.at() == Hlc::MIN {
            let (rows, ts) = self.scan_at(span, reach, None).await?;
            if self.adopt(ts) {
                return Ok(rows);
            }
        }
        Ok(self.scan_at(span, reach, Some(reading.at())).await?.0)
    }

    /// The last tablets may hold only entries, and a reverse scan must not begin there. Keys that fit a pattern are
    /// UTF-8, so they sort before all entries.
    fn before_entries(&self, span: &KeyRange) -> KeyRange {
        let Table { schema, rules, .. } = &*self.cached.table;
        let has_text_keys = schema.as_ref().is_some_and(|it| it.state == State::Valid && it.key().is_some());
        let rows = KeyRange::new(Bytes::new(), Some(Bytes::from_static(ENTRY_MARK))).ok();
        let rows = rows.filter(|_| has_text_keys && rules.are_enforced());
        rows.and_then(|rows| rows.intersect(span)).unwrap_or_else(|| span.clone())
    }

    async fn scan_at(&self, span: &KeyRange, reach: Reach, at: Option<Hlc>) -> Result<(Vec<v1::Row>, Hlc)> {
        let (reading, table, Reach { entries, count, is_reverse: reverse, .. }) =
            (&self.run.reading, &self.cached.table.name, reach);
        let (prefix, limit) = (entries.map(Entries::start).unwrap_or_default(), Some(count as u64));
        let mut stream =
            reading.client.scan(table, Scan { at, prefix, limit, reverse, ..scan_of(span, Hlc::MIN) })?;
        let mut rows = Vec::new();
        while let Some(row) = stream.try_next().await? {
            let row = rows.push_mut(wire_row(row.key, row.value, row.ts, row.expires_ms));
            // An entry counts once its row is read.
            self.path.count(usize::from(entries.is_none()), row.value.len())?;
        }
        let ts = stream.ts().unwrap_or_default();
        if !self.is_alone {
            let key = rows.last().map_or(span.start(), |row| &row.key);
            Box::pin(reading.positions.add(
                &reading.client,
                table,
                key,
                ts,
                stream.internal().log_position(),
            ))
            .await?;
        }
        self.cached.compare(&reading.client, stream.schema_version())?;
        Ok((rows, ts))
    }
}
