//! Narrows a scan to the rows that the entries of a constraint or an index name. Entries commit with their rows, so they are
//! exact unless the table has lost writes.

use super::piece::{Job, Output, Outputs, count};
use super::{Scan, Top, scan_of};
use crate::catalog::record::has_stale_entries;
use crate::catalog::rules::Constraint;
use crate::catalog::settings::INDEX_SCAN;
use crate::error::Result;
use crate::limits::{
    ESTIMATE_TIMEOUT, FAST_READ_ROWS_MAX, GETS_AT_ONCE, INDEX_CANDIDATES, INDEX_CANDIDATES_OF_PREFIX,
    INDEX_GETS_BYTES, INDEX_KEY_RANGES_MAX, INDEX_SHARE, INDEX_TRIALS,
};
use crate::plan::access::paths::{Path, Rivals, Via, Wanted, paths};
use crate::plan::access::ranges::key_ranges;
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, ReadSet, Reason, v1};
use ebla_kernel::range::KeyRange;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;

/// The paths of a scan, best first.
fn all_paths(scan @ Scan { table, conditions, reading, top, fragment, .. }: &Scan) -> Vec<Path<'_>> {
    if !table.has_rows() || !table.rules.constraints.iter().any(Constraint::has_entries) {
        return Vec::new();
    }
    let (order, uses_indexes) =
        (top.as_ref().map_or(&[][..], |top| &top.order), reading.settings.is_on(INDEX_SCAN));
    let is_limited = top.is_some() || fragment.first_rows().is_some();
    let mut all = paths(table, Wanted { conditions, order, is_limited, at: scan.at(), uses_indexes });
    // Entries without an order serve only the lookup of a whole key.
    all.retain(|path| !matches!(path.via, Via::Entries(index) if !index.is_ordered && !path.rank.is_unique));
    all
}

/// The index that a scan tries first, unless that is a feed.
pub(super) fn choice(scan: &Scan) -> Option<&Constraint> {
    if let Via::Entries(index) = all_paths(scan).first()?.via { Some(index) } else { None }
}

/// The paths in the order in which a scan tries them, each with the most entries that it may read. The last round has the
/// usual bound. A path that has no entries ends the race, unless it ranks low and has no order to offer.
fn attempts<'p, 't>(rivals: &Rivals<'p, 't>, is_sorted: bool) -> Vec<(&'p Path<'t>, Option<usize>)> {
    let mut round = rivals.narrow.clone();
    let is_useful =
        |path: &&Path<'_>| rivals.is_ordered_best || path.rank.narrows() || is_sorted && path.order.is_total;
    if let Some(ordered) = rivals.ordered.filter(is_useful) {
        round.insert(if rivals.is_ordered_best { 0 } else { round.len() }, ordered);
    }
    let mut is_best = true;
    round.retain(|path| {
        std::mem::take(&mut is_best)
            || matches!(path.via, Via::Entries(_))
            || is_sorted && path.rank.stops_early
    });
    let trials = INDEX_TRIALS.into_iter().filter(|_| round.len() > 1).map(Some);
    trials.chain([None]).flat_map(|budget| round.iter().map(move |path| (*path, budget))).collect()
}

/// The stored rows of a scan; none if it has to read a feed or its ranges. Only these rows and their entries join the read set.
pub(super) async fn read(scan @ Scan { table, reading, .. }: &Scan, job: &Arc<Job>) -> Option<Outputs> {
    let paths = all_paths(scan);
    for (path, budget) in attempts(&Rivals::of(&paths), scan.top.is_some()) {
        let Via::Entries(index) = path.via else { return None };
        let first = path.spans.first().map_or_else(|| index.entries().start(), |span| span.start().clone());
        let mut reader = Reader::new(scan, (index, path), budget).await.ok()?;
        let mut noted = ReadSet::default();
        if reading.read_set.is_some() {
            noted.note_range(&reading.client, &table.name, KeyRange::all(), reading.at()).await.ok()?;
        }
        let Some(outputs) = reader.outputs(job).await.ok()? else { continue };
        // A later schema may have dropped the index, and the reads may have waited for an unclean election.
        let probe = reader
            .client
            .internal()
            .forward_get(v1::GetRequest {
                table: table.name.clone(),
                key: first.clone(),
                ..Default::default()
            })
            .await
            .ok()?;
        let is_stale =
            reading.client.internal().known_table(&table.name).is_some_and(|it| has_stale_entries(&it));
        (probe.schema_version <= table.schema_version() && !is_stale).then_some(())?;
        if let Some(reads) = &reading.read_set {
            reads.note_parts(table, &noted, &reader.read.unwrap_or(reader.ranges)).await;
        }
        return Some(outputs);
    }
    None
}

/// Reads the entries of one path, until a scan would be faster.
struct Reader<'a> {
    scan: &'a Scan,
    index: &'a Constraint,
    path: &'a Path<'a>,
    /// The worker's, if the caller may read only some rows.
    client: Client,
    /// Rows outside of these do not count.
    ranges: Vec<KeyRange>,
    /// The entries that are worth reading. None while that may still depend on the size of the table.
    most: Option<usize>,
    taken: usize,
    /// What a serializable transaction has read. None if its commit must validate the `ranges`.
    read: Option<Vec<KeyRange>>,
}

impl<'a> Reader<'a> {
    async fn new(
        scan: &'a Scan,
        (index, path): (&'a Constraint, &'a Path<'a>),
        budget: Option<usize>,
    ) -> Result<Self> {
        let Scan { table, reading, conditions, fragment, .. } = scan;
        let (mut client, ranges, few) =
            (reading.client.clone(), key_ranges(table, conditions), *INDEX_CANDIDATES.start());
        // With many matches, a scan finds its first rows sooner.
        let mut most = budget.or(fragment.first_rows().map(|rows| rows.saturating_mul(few).max(few)));
        let is_narrow =
            reading.read_set.is_some() && index.is_ordered && !reading.uncommitted.draft.has(&table.name);
        let mut read = is_narrow.then(|| path.spans.clone());
        match client.internal().check_read(&table.name, &KeyRange::all(), false).await {
            Err(error)
                if error.reason() == Reason::PermissionDenied && ranges.len() <= INDEX_KEY_RANGES_MAX =>
            {
                for range in &ranges {
                    client.internal().check_read(&table.name, range, false).await?;
                }
                // The choice must not tell how many other rows there are.
                (client, most) = (reading.feeds.client().await?.clone(), Some(INDEX_CANDIDATES_OF_PREFIX));
                read = None;
            }
            checked => checked?,
        }
        Ok(Self {
            scan,
            index,
            path,
            client,
            ranges,
            most: if path.rank.is_unique { Some(usize::MAX) } else { most },
            taken: 0,
            read,
        })
    }

    /// None if so many rows match that a scan is faster.
    async fn outputs(&mut self, job: &Arc<Job>) -> Result<Option<Outputs>> {
        let (scan, Path { rank, spans, order, .. }) = (self.scan, self.path);
        if let Some(top) = scan
            .top
            .as_ref()
            .filter(|_| order.is_total && !rank.is_unique && spans.len() <= INDEX_KEY_RANGES_MAX)
        {
            let mut output = Output::new();
            for span in spans {
                let Some(first) = self.first_rows(job, span, top).await? else { return Ok(None) };
                output.extend(first);
            }
            return Ok(Some(stream::iter([Ok(output)]).boxed()));
        }
        if !rank.narrows() {
            return Ok(None);
        }
        let reads: Vec<_> = spans.iter().map(|span| self.entries(span, false)).collect();
        let (mut entries, mut keys) =
            (stream::iter(reads).flatten_unordered(GETS_AT_ONCE).boxed(), Vec::new());
        while let Some((_, key)) = entries.try_next().await? {
            if !self.admit(key, &mut keys).await {
                return Ok(None);
            }
        }
        keys.sort_unstable();
        let outputs = Arc::clone(job).read_keys(keys);
        Ok(Some(super::rows::first_rows(outputs, scan.fragment.first_rows().unwrap_or(usize::MAX))))
    }

    /// At least the first rows of a span that pass the filters. They are held back, because the walk may still give up.
    async fn first_rows(&mut self, job: &Arc<Job>, span: &KeyRange, top: &Top) -> Result<Option<Output>> {
        let (mut entries, mut output, mut passed) =
            (self.entries(span, self.path.order.is_reverse), Output::new(), 0);
        let (mut keys, mut wanted, mut unordered, mut held_bytes) = (Vec::new(), top.rows, None::<Bytes>, 0);
        loop {
            let next = entries.try_next().await?;
            let is_tied = next
                .as_ref()
                .zip(unordered.as_ref())
                .is_some_and(|((entry, _), part)| entry.starts_with(part));
            if next.is_none() || keys.len() >= wanted && !is_tied {
                let mut batches = Arc::clone(job).read_keys(std::mem::take(&mut keys));
                while let Some(rows) = batches.try_next().await? {
                    passed +=
                        count(&rows.iter().map(|rows| top.kept(rows.clone())).collect::<Result<Vec<_>>>()?);
                    held_bytes += rows.iter().map(|rows| rows.get_array_memory_size()).sum::<usize>();
                    output.extend(rows);
                    if held_bytes > INDEX_GETS_BYTES {
                        return Ok(None);
                    }
                }
                wanted = wanted.saturating_mul(2);
            }
            let Some((entry, key)) = next.filter(|_| passed < top.rows) else { return Ok(Some(output)) };
            unordered = self.index.entries().unordered_part(&entry).map(Bytes::copy_from_slice);
            if !self.admit(key, &mut keys).await {
                return Ok(None);
            }
        }
    }

    /// The entries of a span, each with the key of its row.
    fn entries(&self, span: &KeyRange, reverse: bool) -> BoxStream<'a, Result<(Bytes, Bytes)>> {
        let (Scan { table, reading, .. }, client, at) = (self.scan, self.client.clone(), self.scan.at());
        if let Some(entry) = span.only_key().cloned() {
            let get = async move {
                let found = reading.positions.get(&client, &table.name, &entry, at).await?;
                Ok(found.map(|cell| (entry, cell.value.into_bytes())))
            };
            return stream::once(get).try_filter_map(|found| std::future::ready(Ok(found))).boxed();
        }
        let (scan, start) = (
            ebla_client::Scan { prefix: self.index.entries().start(), reverse, ..scan_of(span, at) },
            span.start().clone(),
        );
        let open = async move {
            let mut rest = client.scan(&table.name, scan)?;
            let first = rest.try_next().await?;
            let key = first.as_ref().map_or(&start, |entry| &entry.key);
            reading.positions.add(&client, &table.name, key, at, rest.internal().log_position()).await?;
            Ok::<_, ebla_client::Error>(stream::iter(first.map(Ok)).chain(rest))
        };
        stream::once(open)
            .try_flatten()
            .map_ok(|entry| (entry.key, entry.value.into_bytes()))
            .err_into()
            .boxed()
    }

    /// Adds a key if it lies in the ranges. False once there are too many.
    async fn admit(&mut self, key: Bytes, keys: &mut Vec<Bytes>) -> bool {
        if self.ranges.iter().any(|range| range.contains(&key)) {
            keys.push(Bytes::copy_from_slice(&key));
            self.taken += 1;
            self.read.iter_mut().for_each(|read| read.push(KeyRange::only(&key)));
        }
        if self.most.is_none() && self.taken > FAST_READ_ROWS_MAX {
            let table = &self.scan.table;
            let described =
                self.client.with_timeout(ESTIMATE_TIMEOUT).admin().describe_table(&table.name).await;
            let rows = described
                .ok()
                .and_then(|it| it.table)
                .map_or(0, |it| table.rules.rows_among(it.rows_estimate));
            self.most = Some((rows as usize / INDEX_SHARE).min(*INDEX_CANDIDATES.end()));
        }
        self.most.is_none_or(|most| self.taken <= most)
    }
}
