//! Reads a few keys or one range. A single read needs no call for its timestamp: its leader chooses that.

use super::{FastPath, require};
use crate::error::Result;
use crate::limits::{FAST_KEYS_AT_ONCE, FAST_KEYS_MAX, INLINE_VALUE_BYTES};
use crate::run::Run;
use crate::run::read::{scan_of, wire_row};
use ebla_client::{Hlc, Scan, v1};
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;
use futures::future::try_join_all;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) struct Fetch<'a> {
    pub(crate) run: &'a Run,
    pub(crate) path: &'a FastPath,
    /// In order and disjoint.
    pub(crate) ranges: Vec<KeyRange>,
    pub(crate) is_reverse: bool,
}

impl Fetch<'_> {
    /// The rows as the transaction sees them, and whether these are all. Of a range, it reads the first `count`.
    pub(crate) async fn rows(&self, count: usize) -> Result<(Vec<v1::Row>, bool)> {
        let (reading, table) = (&self.run.reading, &self.path.table);
        let are_keys = self.ranges.iter().all(|range| range.only_key().is_some());
        require((1..=if are_keys { FAST_KEYS_MAX } else { 1 }).contains(&self.ranges.len()))?;
        self.path.note_key(self.ranges[0].start());
        reading.has_scanned.fetch_or(!are_keys || self.ranges.len() > 1, Relaxed);
        if reading.read_set.is_some() {
            // The read set outlasts an attempt that gives up.
            self.path.confirm(&reading.client).await?;
            reading.note_scan(table, &self.ranges).await?;
        }
        let mut rows = match &self.ranges[..] {
            _ if reading.uncommitted.is_truncated(&table.name) => Vec::new(),
            [key] if are_keys && self.may_get() => self.get(key).await?,
            [range] => self.scan(range, count).await?,
            _ => Box::pin(self.scan_keys()).await?,
        };
        let is_complete = are_keys || rows.len() < count;
        rows.retain(|row| reading.uncommitted.get(&table.name, &row.key).is_none());
        rows.extend(self.ranges.iter().flat_map(|range| reading.uncommitted.rows_in(&table.name, range)));
        Ok((rows, is_complete))
    }

    /// Unlike a read at a timestamp, a get waits for no write of another row.
    fn may_get(&self) -> bool {
        self.run.reading.at() == Hlc::MIN && !self.path.reports_timestamp && self.path.gets_expiry()
    }

    async fn get(&self, key: &KeyRange) -> Result<Vec<v1::Row>> {
        let row = self.path.get(&self.run.reading.client, key.start()).await?;
        self.run.observe(row.as_ref().map_or(Hlc::MIN, |row| Hlc(row.ts)));
        Ok(Vec::from_iter(row))
    }

    async fn scan_keys(&self) -> Result<Vec<v1::Row>> {
        self.run.choose_time().await?;
        let mut rows = Vec::new();
        for keys in self.ranges.chunks(FAST_KEYS_AT_ONCE) {
            let scans: Vec<_> = keys.iter().map(|key| self.scan(key, 1)).collect();
            rows.extend(try_join_all(scans).await?.into_iter().flatten());
            require(rows.iter().map(|row| row.value.len()).sum::<usize>() <= INLINE_VALUE_BYTES)?;
        }
        Ok(rows)
    }

    /// It reads again if the leader's clock is behind what the session has seen.
    async fn scan(&self, range: &KeyRange, count: usize) -> Result<Vec<v1::Row>> {
        let reading = &self.run.reading;
        if reading.at() == Hlc::MIN {
            let (rows, ts) = self.scan_at(range, count, None).await?;
            reading.summary().ts = self.run.observe(ts).0;
            if reading.at() == ts {
                return Ok(rows);
            }
        }
        Ok(self.scan_at(range, count, Some(reading.at())).await?.0)
    }

    async fn scan_at(&self, range: &KeyRange, count: usize, at: Option<Hlc>) -> Result<(Vec<v1::Row>, Hlc)> {
        let scan =
            Scan { at, limit: Some(count as u64), reverse: self.is_reverse, ..scan_of(range, Hlc::MIN) };
        let mut stream = self.run.reading.client.scan(&self.path.table.name, scan)?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while let Some(row) = stream.try_next().await? {
            bytes += rows.push_mut(wire_row(row.key, row.value, row.ts, row.expires_ms)).value.len();
            require(bytes <= INLINE_VALUE_BYTES)?;
        }
        if let Some(at) = at.filter(|_| self.ranges.len() > 1) {
            let (reading, table, position) =
                (&self.run.reading, &self.path.table.name, stream.log_position());
            Box::pin(reading.positions.add(&reading.client, table, range.start(), at, position)).await?;
        }
        self.path.compare(&self.run.reading.client, stream.schema_version())?;
        Ok((rows, stream.ts().unwrap_or_default()))
    }
}
