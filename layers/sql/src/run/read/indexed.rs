//! Narrows a scan to the keys that an index names. An index changes speed, never answers (q3).
//!
//! A row that meets the conditions either has not changed since the index's checkpoint, and then has its entry, or it
//! has, and then the log of its tablet names it. The scan reads both kinds at its own timestamp, and applies the
//! conditions. So no query waits for the feed, and surplus entries are harmless.

use super::ordered::{Walk, open_keys};
use super::piece::{Job, Outputs};
use super::{Reading, Scan, Top};
use crate::catalog::settings::INDEX_SCAN;
use crate::catalog::table::{Content, Table};
use crate::error::Failure;
use crate::limits::{
    INDEX_CANDIDATES, INDEX_CANDIDATES_OF_PREFIX, INDEX_KEY_RANGES_MAX, INDEX_LAG_MS, INDEX_SHARE,
    INDEX_TIMEOUT, INDEX_WRITTEN_MAX, PIECES_AGGREGATING,
};
use crate::plan::access::indexes::{IndexKeys, Spelled};
use crate::plan::access::ranges::key_ranges;
use crate::plan::access::seeks::{Seek, seeks};
use crate::plan::fragment::{Fragment, Term};
use bytes::Bytes;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::logical_expr::Expr;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Hlc, ScanStream};
use ebla_feed::{Feed, Generation, Layout, Part};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Place, Token};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

/// An index that suits a scan.
pub(super) struct Choice<'a> {
    pub feed: &'a Feed,
    keys: &'a IndexKeys,
    seeks: Vec<Seek>,
    /// How much the seeks narrow.
    merit: usize,
    /// Set if the index has its order. It is spelled for the index.
    top: Option<Top>,
    /// What the scan would read without it.
    ranges: Vec<KeyRange>,
    /// The entries that it may read while it races with other paths.
    budget: Option<usize>,
}

/// Why a scan does without its index. It tells nothing of rows outside of the scan's ranges.
#[derive(PartialEq, Eq)]
pub(super) struct Unused(&'static str);

pub(super) const TOO_MANY: Unused = Unused("so many rows match that a scan is faster");
const BEHIND: Unused = Unused("its feed is paused or behind");

impl From<Failure> for Unused {
    fn from(_: Failure) -> Self {
        Self("the rows that it names cannot be read now")
    }
}

impl From<Error> for Unused {
    fn from(_: Error) -> Self {
        Self("its entries or the latest changes cannot be read now")
    }
}

/// The indexes to try, best first.
pub(super) fn choices(scan: &Scan) -> Vec<Choice<'_>> {
    let mut usable = usable(scan).into_iter();
    let Some(best) = usable.next() else { return Vec::new() };
    // Where many rows match, an order finds the first ones soon. Where an order finds none, few may match.
    let second = usable.min_by_key(|choice| choice.top.is_some() == best.top.is_some());
    [best].into_iter().chain(second).collect()
}

/// All indexes that suit a scan, best first.
fn usable(Scan { table, conditions, reading, top, .. }: &Scan) -> Vec<Choice<'_>> {
    if (conditions.is_empty() && top.is_none())
        || !matches!(table.content, Content::Tablets)
        || !reading.settings.is_on(INDEX_SCAN)
        || reading.uncommitted.draft.has(&table.name)
        || table.indexes().feeds.is_empty()
    {
        return Vec::new();
    }
    let (ranges, has_order) = (key_ranges(table, conditions), !table.is_encrypted());
    if ranges.len() > INDEX_KEY_RANGES_MAX || ranges.iter().all(|range| range.only_key().is_some()) {
        return Vec::new();
    }
    let (parts, _) = reading.feeds.recent_parts();
    let usable = table.indexes().feeds.iter().filter_map(|(feed, keys)| {
        let Spelled { conditions, order } =
            keys.spell(conditions, top.as_ref().map_or(&[], |top| &top.order))?;
        let columns = Vec::from_iter(&keys.columns);
        let seeks = seeks(&columns, &conditions, has_order);
        let merit = seeks.iter().map(|seek| seek.merit(&columns)).min()? + keys.merit();
        let ordered = seeks.iter().filter(|_| has_order && seeks.len() <= INDEX_KEY_RANGES_MAX);
        let served = ordered.map(|seek| open_keys(&order, &keys.columns, seek).1).max().unwrap_or(0);
        let top = top.as_ref().filter(|_| served > 0).map(|top| Top { order: order.to_vec(), ..top.clone() });
        let is_ready = !feed.spec.paused && Generation::serving(feed, &parts).is_some();
        let choice = Choice { feed, keys, seeks, merit, top, ranges: ranges.clone(), budget: None };
        (merit + served > 0).then_some(((is_ready, merit, served), choice))
    });
    let mut usable: Vec<_> = usable.collect();
    usable.sort_by_key(|(rank, _)| Reverse(*rank));
    usable.into_iter().map(|(_, choice)| choice).collect()
}

/// The stored rows of a scan; none if it has to read its ranges.
pub(super) fn read<'a>(scan: &'a Scan, job: &'a Arc<Job>) -> BoxFuture<'a, Option<Outputs>> {
    Box::pin(first_that_serves(scan, job, choices(scan)))
}

async fn first_that_serves(scan: &Scan, job: &Arc<Job>, choices: Vec<Choice<'_>>) -> Option<Outputs> {
    // The scan reports a missing right.
    if choices.first()?.is_short(scan).await.ok()? {
        return None;
    }
    for choice in choices {
        match choice.look_up(scan, Arc::clone(job)).await {
            Ok(outputs) => return Some(outputs),
            Err(why) if why == TOO_MANY && choice.budget.is_some() => {}
            Err(Unused(why)) => {
                scan.reading.note(format!("the index {} was not used: {why}", choice.feed.name()))
            }
        }
    }
    None
}

/// The `output` columns of the stored rows that a feed names, for the fast path. None if it cannot serve them, or
/// if that takes more entries than the `budget`.
pub(crate) async fn by_feed(
    (table, reading): (&Arc<Table>, &Arc<Reading>),
    (name, budget): (&str, Option<usize>),
    output: &SchemaRef,
    conditions: &[Expr],
    top: Option<Top>,
) -> Result<Option<Outputs>, Failure> {
    let columns = output.fields().iter().map(|field| Term::Column(field.name().clone())).collect();
    let fragment = Fragment {
        revision: table.schema_version(),
        layout: table.layout.clone(),
        columns,
        ..Fragment::default()
    };
    let (table, reading, conditions, output) =
        (Arc::clone(table), Arc::clone(reading), conditions.to_vec(), Arc::clone(output));
    let scan = Arc::new(Scan { table, reading, conditions, fragment, is_reverse: false, top, output });
    let mut named = usable(&scan);
    named.retain(|choice| choice.feed.name() == name);
    named.iter_mut().for_each(|choice| choice.budget = budget);
    Ok(Box::pin(first_that_serves(&scan, &Job::new(&scan)?, named)).await)
}

impl Choice<'_> {
    /// Checks the caller's rights. Tells whether the conditions on keys leave few rows anyway.
    async fn is_short(&self, Scan { table, reading, .. }: &Scan) -> Result<bool, Error> {
        let (mut is_short, few) = (self.ranges != [KeyRange::all()], *INDEX_CANDIDATES.start() as u64);
        for range in &self.ranges {
            reading.client.internal().check_read(&table.name, range, false).await?;
            let first = ebla_client::Scan { limit: Some(few), ..super::scan_of(range, reading.at()) };
            is_short = is_short && reading.client.count(&table.name, first).await?.count < few;
        }
        Ok(is_short)
    }

    async fn look_up(&self, scan: &Scan, job: Arc<Job>) -> Result<Outputs, Unused> {
        let (at, slow) = (scan.reading.at(), |_| Unused("its feed does not answer"));
        let (parts, mut read_at) =
            tokio::time::timeout(INDEX_TIMEOUT, self.parts(scan)).await.map_err(slow)??;
        let serving = Generation::serving(self.feed, &parts)
            .ok_or(Unused("it was not built at the timestamp of the query"))?;
        if self.feed.spec.paused
            || serving.is_broken()
            || serving.checkpoint().ms() + INDEX_LAG_MS < at.max(read_at).ms()
        {
            return Err(BEHIND);
        }
        if serving.copies().iter().any(|part| part.skipped.count > 0) {
            return Err(Unused("its feed has skipped rows"));
        }
        let mut behind = serving.copies();
        if let [only] = behind
            && only.progress.checkpoint == at
        {
            (behind, read_at) = (&[], only.exact_at(read_at));
        }
        let written =
            async { tokio::time::timeout(INDEX_TIMEOUT, self.written(scan, behind)).await.map_err(slow)? };
        let mut entries = self.entries(scan, serving, read_at).await?;
        let Some(top) = self.top.as_ref().filter(|top| top.rows <= entries.most) else {
            if self.merit == 0 {
                return Err(TOO_MANY);
            }
            let (mut keys, written) = tokio::try_join!(entries.keys(&self.seeks), written)?;
            keys.extend(written.into_iter().filter(|_| !ebla_schema::is_seeded("RecentWritesMissed")));
            return Ok(job.read_keys(keys.into_iter().collect()));
        };
        let written = written.await?;
        if self.merit == 0 && written.len() > entries.most {
            return Err(BEHIND);
        }
        let mut walk = Walk::new(scan, job, top, self.keys, entries)?;
        for seek in &self.seeks {
            walk.follow(seek.clone()).await?;
        }
        walk.fetch(written).await?;
        Ok(stream::iter([Ok(walk.output)]).boxed())
    }

    /// A state of the feed whose checkpoints are not after the scan's timestamp, and when it was read.
    async fn parts(&self, Scan { reading, .. }: &Scan) -> Result<(Arc<[Part]>, Hlc), Error> {
        let recent = reading.feeds.recent_parts();
        let is_before = |part: &Part| {
            part.progress.checkpoint <= reading.at() || ebla_schema::is_seeded("CheckpointAfterQuery")
        };
        if Generation::newest(self.feed, &recent.0)
            .is_some_and(|newest| newest.has_reached(Hlc::MIN) && newest.copies().iter().all(is_before))
        {
            return Ok(recent);
        }
        reading.feeds.parts_at(self.feed, Some(reading.at())).await.map(|(parts, at)| (parts.into(), at))
    }

    async fn entries(
        &self,
        Scan { table, reading, fragment, .. }: &Scan,
        serving: Generation<'_>,
        at: Hlc,
    ) -> Result<Entries<'_>, Unused> {
        let layout = Layout::new(serving.first().id, reading.feeds.key(self.feed).await?)?;
        let client = reading.feeds.client().await?.with_timeout(INDEX_TIMEOUT);
        let rows: usize = serving.copies().iter().map(|part| part.progress.rows as usize).sum();
        // With so many matches, a scan finds its first rows sooner.
        let worth = fragment
            .first_rows()
            .map_or(usize::MAX, |wanted| wanted.saturating_mul(rows).isqrt())
            .min(rows / INDEX_SHARE);
        // For a caller with a prefix, the choice must not tell how many other rows there are.
        let sees_all =
            reading.client.internal().check_read(&table.name, &KeyRange::all(), false).await.is_ok();
        let most = if sees_all {
            worth.clamp(*INDEX_CANDIDATES.start(), *INDEX_CANDIDATES.end())
        } else {
            INDEX_CANDIDATES_OF_PREFIX
        };
        let (most, ranges, began) = (self.budget.unwrap_or(most), &self.ranges[..], Instant::now());
        Ok(Entries { layout, client, at, ranges, most, sees_all, began, examined: 0, taken: 0 })
    }

    /// The keys that were written after the checkpoints of these parts.
    async fn written(&self, scan: &Scan, parts: &[Part]) -> Result<Vec<Bytes>, Unused> {
        let (reading, mut keys) = (&scan.reading, Vec::new());
        for part in parts {
            for range in &self.ranges {
                let Some(range) = range.intersect(&part.range) else { continue };
                let mut pages = reading.feeds.written_since(self.feed, part, range, reading.at()).await?;
                while let Some((page, seen)) = pages.try_next().await? {
                    note_epoch(scan, seen.as_ref()).await?;
                    keys.extend(page);
                    reading.feeds.note_backlog(&reading.client, part, keys.len()).await?;
                    if keys.len() > INDEX_WRITTEN_MAX {
                        return Err(BEHIND);
                    }
                }
            }
        }
        Ok(keys)
    }
}

/// After a failover, a log may lack keys that another scan of the query has seen.
async fn note_epoch(Scan { table, reading, .. }: &Scan, seen: Option<&Token>) -> Result<(), Error> {
    let Some(piece) = seen.and_then(|seen| seen.pieces().first()) else { return Ok(()) };
    let epoch = match &piece.place {
        Place::Entry { pos, .. } => pos.epoch.0,
        Place::Time(_) | Place::Rows(_) => 0,
    };
    reading.positions.add_epoch(&reading.client, &table.name, piece.range.start(), reading.at(), epoch).await
}

/// Reads the entries of the rows in some ranges, until a scan would be faster.
pub(super) struct Entries<'a> {
    pub(super) layout: Layout,
    client: Client,
    at: Hlc,
    ranges: &'a [KeyRange],
    /// The entries that are worth reading.
    most: usize,
    /// Whether the caller may read the whole table.
    sees_all: bool,
    began: Instant,
    examined: usize,
    taken: usize,
}

impl Entries<'_> {
    pub(super) fn scan(&self, seek: &Seek, reverse: bool) -> Result<ScanStream, Error> {
        let scan = super::scan_of(&self.layout.range(&seek.equal, &seek.next), self.at);
        self.client.scan(&self.layout.table, ebla_client::Scan { reverse, ..scan })
    }

    /// Whether entries have only the start of these values. Those with the same start are in no order.
    pub(super) fn truncates(&self, values: &[Vec<u8>]) -> bool {
        self.layout.range(values, &KeyRange::all()).start().get(1..) != Some(&values.concat()[..])
    }

    /// The next entries, each with the key of its row. There are fewer only at the end.
    pub(super) async fn take(
        &mut self,
        entries: &mut ScanStream,
        count: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, Unused> {
        let mut taken = Vec::new();
        while taken.len() < count
            && let Some(entry) = entries.try_next().await?
        {
            taken.extend(self.admit(&entry.value.into_bytes())?.map(|row| (entry.key, row)));
        }
        Ok(taken)
    }

    /// The keys of all rows of these seeks.
    pub(crate) async fn keys(&mut self, seeks: &[Seek]) -> Result<BTreeSet<Bytes>, Unused> {
        let scans: Vec<_> = seeks.iter().map(|seek| self.scan(seek, false)).collect();
        let (mut entries, mut keys) =
            (stream::iter(scans).try_flatten_unordered(PIECES_AGGREGATING).boxed(), BTreeSet::new());
        while let Some(entry) = entries.try_next().await? {
            keys.extend(self.admit(&entry.value.into_bytes())?);
        }
        Ok(keys)
    }

    /// Counts the entry of a row. Returns the key if it lies in the ranges.
    fn admit(&mut self, key: &[u8]) -> Result<Option<Bytes>, Unused> {
        let is_wanted = self.ranges.iter().any(|range| range.contains(key));
        self.examined += 1;
        self.taken += usize::from(is_wanted);
        if self.taken > self.most
            || (self.examined > self.most && (self.sees_all || self.began.elapsed() > INDEX_TIMEOUT))
        {
            return Err(TOO_MANY);
        }
        Ok(is_wanted.then(|| Bytes::copy_from_slice(key)))
    }
}
