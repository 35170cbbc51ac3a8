//! Narrows a scan to the keys that an index names. An index changes speed, never answers (q3).
//!
//! A row that meets the conditions either has not changed since the index's checkpoint, and then has its entry, or it
//! has, and then the log of its tablet names it. The scan reads both kinds at its own timestamp, and applies the
//! conditions. So no query waits for the feed, and surplus entries are harmless.

use super::Scan;
use super::ranges::{Seek, key_ranges, seeks};
use crate::derived::index::Index;
use crate::limits::{
    INDEX_CANDIDATES, INDEX_CANDIDATES_OF_PREFIX, INDEX_KEY_RANGES_MAX, INDEX_LAG_MS, INDEX_SHARE,
    INDEX_TIMEOUT, INDEX_WRITTEN_MAX, PIECES_AGGREGATING,
};
use crate::settings::INDEX_SCAN;
use crate::table::Content;
use bytes::Bytes;
use ebla_client::{Error, Hlc};
use ebla_feed::{Feed, Generation, Layout, Part};
use ebla_kernel::range::KeyRange;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The index that suits a scan best.
pub(super) struct Choice {
    pub feed: Feed,
    seeks: Vec<Seek>,
    /// What the scan would read without it.
    ranges: Vec<KeyRange>,
}

/// Why a scan does without its index. It tells nothing of rows outside of the scan's ranges.
struct Unused(&'static str);

impl From<Error> for Unused {
    fn from(_: Error) -> Self {
        Self("its entries or the latest changes cannot be read now")
    }
}

pub(super) fn choose(Scan { table, conditions, reading, .. }: &Scan) -> Option<Choice> {
    if conditions.is_empty()
        || !matches!(table.content, Content::Tablets)
        || !reading.settings.is_on(INDEX_SCAN)
    {
        return None;
    }
    let (parts, _) = reading.feeds.recent_parts();
    let usable = Index::all(table).filter_map(|(feed, index)| {
        let columns: Vec<_> = index
            .columns
            .iter()
            .map(|name| table.columns.iter().find(|column| column.name == *name))
            .collect::<Option<_>>()?;
        let seeks = seeks(&columns, conditions, !table.is_encrypted());
        let merit = seeks.iter().map(Seek::merit).min().filter(|merit| *merit > 0)?;
        Some(((!feed.spec.paused && Generation::serving(&feed, &parts).is_some(), merit), feed, seeks))
    });
    let ((_, feed, seeks), ranges) =
        (usable.max_by_key(|(merit, ..)| *merit)?, key_ranges(table, conditions));
    (ranges.len() <= INDEX_KEY_RANGES_MAX && ranges.iter().any(|range| range.only_key().is_none()))
        .then_some(Choice { feed, seeks, ranges })
}

/// Keys among which are all rows of the scan; none if it has to read its ranges.
pub(super) async fn candidates(scan: &Scan) -> Option<BTreeSet<Bytes>> {
    let choice = choose(scan)?;
    // The scan reports a missing right.
    if choice.is_short(scan).await.ok()? {
        return None;
    }
    let note =
        |Unused(why)| scan.reading.note(format!("the index {} was not used: {why}", choice.feed.name()));
    choice.look_up(scan).await.map_err(note).ok()
}

impl Choice {
    /// Checks the caller's rights. Tells whether the conditions on keys leave few rows anyway.
    async fn is_short(&self, Scan { table, reading, .. }: &Scan) -> Result<bool, Error> {
        let (mut is_short, few) = (self.ranges != [KeyRange::all()], *INDEX_CANDIDATES.start() as u64);
        for range in &self.ranges {
            reading.client.check_read(&table.name, range, false).await?;
            is_short = is_short
                && reading
                    .client
                    .count(
                        &table.name,
                        ebla_client::Scan { limit: Some(few), ..super::scan_of(range, reading.at()) },
                    )
                    .await?
                    .count
                    < few;
        }
        Ok(is_short)
    }

    async fn look_up(&self, scan: &Scan) -> Result<BTreeSet<Bytes>, Unused> {
        let (at, slow) = (scan.reading.at(), |_| Unused("its feed does not answer"));
        let (parts, mut read_at) =
            tokio::time::timeout(INDEX_TIMEOUT, self.parts(scan)).await.map_err(slow)??;
        let serving = Generation::serving(&self.feed, &parts)
            .ok_or(Unused("it was not built at the timestamp of the query"))?;
        if self.feed.spec.paused
            || serving.is_broken()
            || serving.checkpoint().ms() + INDEX_LAG_MS < at.max(read_at).ms()
        {
            return Err(Unused("its feed is paused or behind"));
        }
        let mut behind = serving.copies();
        if let [only] = behind
            && only.progress.checkpoint == at
        {
            (behind, read_at) = (&[], only.exact_at(read_at));
        }
        let written =
            async { tokio::time::timeout(INDEX_TIMEOUT, self.written(scan, behind)).await.map_err(slow)? };
        let (mut keys, written) = tokio::try_join!(self.entries(scan, serving, read_at), written)?;
        keys.extend(written.into_iter().filter(|_| !ebla_schema::is_seeded("RecentWritesMissed")));
        Ok(keys)
    }

    /// A state of the feed whose checkpoints are not after the scan's timestamp, and when it was read.
    async fn parts(&self, Scan { reading, .. }: &Scan) -> Result<(Arc<[Part]>, Hlc), Error> {
        let recent = reading.feeds.recent_parts();
        let is_before = |part: &Part| {
            part.progress.checkpoint <= reading.at() || ebla_schema::is_seeded("CheckpointAfterQuery")
        };
        if Generation::newest(&self.feed, &recent.0)
            .is_some_and(|newest| newest.has_reached(Hlc::MIN) && newest.copies().iter().all(is_before))
        {
            return Ok(recent);
        }
        reading.feeds.parts_at(&self.feed, Some(reading.at())).await.map(|(parts, at)| (parts.into(), at))
    }

    async fn entries(
        &self,
        Scan { table, reading, fragment, .. }: &Scan,
        serving: Generation<'_>,
        at: Hlc,
    ) -> Result<BTreeSet<Bytes>, Unused> {
        let layout = Layout::new(serving.first().id, reading.feeds.key(&self.feed).await?)?;
        let (client, rows) = (
            reading.feeds.client().await?.with_timeout(INDEX_TIMEOUT),
            serving.copies().iter().map(|part| part.progress.rows as usize).sum::<usize>(),
        );
        // With so many matches, a scan finds its first rows sooner.
        let worth = fragment
            .first_rows()
            .map_or(usize::MAX, |wanted| wanted.saturating_mul(rows).isqrt())
            .min(rows / INDEX_SHARE);
        // For a caller with a prefix, the choice must not tell how many other rows there are.
        let sees_all = reading.client.check_read(&table.name, &KeyRange::all(), false).await.is_ok();
        let most = if sees_all {
            worth.clamp(*INDEX_CANDIDATES.start(), *INDEX_CANDIDATES.end())
        } else {
            INDEX_CANDIDATES_OF_PREFIX
        };
        let (began, mut examined) = (std::time::Instant::now(), 0);
        let ranges: Vec<_> = self.seeks.iter().map(|seek| layout.range(&seek.equal, &seek.next)).collect();
        let scans =
            stream::iter(ranges).map(move |range| client.scan(&layout.table, super::scan_of(&range, at)));
        let (mut entries, mut keys) =
            (scans.try_flatten_unordered(PIECES_AGGREGATING).boxed(), BTreeSet::new());
        while let Some(entry) = entries.try_next().await? {
            keys.extend(
                Some(entry.value.into_bytes())
                    .filter(|key| self.ranges.iter().any(|range| range.contains(key)))
                    .map(|key| Bytes::copy_from_slice(&key)),
            );
            examined += 1;
            if keys.len() > most || (examined > most && (sees_all || began.elapsed() > INDEX_TIMEOUT)) {
                return Err(Unused("so many rows match that a scan is faster"));
            }
        }
        Ok(keys)
    }

    /// The keys that were written after the checkpoints of these parts.
    async fn written(&self, Scan { reading, .. }: &Scan, parts: &[Part]) -> Result<Vec<Bytes>, Unused> {
        let mut keys = Vec::new();
        for part in parts {
            for range in
                self.ranges.iter().filter_map(|range| range.intersect(&part.range)).collect::<Vec<_>>()
            {
                let mut pages = reading.feeds.written_since(&self.feed, part, range, reading.at()).await?;
                while let Some(page) = pages.try_next().await? {
                    keys.extend(page);
                    if keys.len() > INDEX_WRITTEN_MAX {
                        return Err(Unused("its feed is paused or behind"));
                    }
                }
            }
        }
        Ok(keys)
    }
}
