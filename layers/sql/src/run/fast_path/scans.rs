//! Reads a table by its best [path](paths), as the transaction sees it.

use super::demand::Demand;
use super::fetch::{Fetch, Reach};
use super::pipeline::Executor;
use super::rows::Rows;
use super::{Cached, gives_up, require};
use crate::bind::source::Source;
use crate::catalog::rules::entries::Entries;
use crate::catalog::settings::INDEX_SCAN;
use crate::catalog::table::{Content, Table};
use crate::error::Result;
use crate::expr::builder::array;
use crate::governor::{give_way, lock, sizes};
use crate::limits::FAST_READ_ROWS_MAX;
use crate::plan::access::paths::{Path, Rivals, Via, Wanted, paths, union};
use crate::plan::access::ranges::key_ranges;
use crate::plan::fragment::decoder::{Counts, Decoder, Records};
use crate::run::read::{Top, by_feed};
use bytes::Bytes;
use datafusion::common::{Column, DFSchema, DFSchemaRef};
use datafusion::logical_expr::{Expr, TableScan};
use ebla_client::{ReadSet, v1};
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Ranges that `EXPLAIN` shows.
const RANGES_SHOWN: usize = 4;

/// The stored rows of one span, in the order in which they were read.
struct Page {
    rows: Vec<v1::Row>,
    is_complete: bool,
}

/// One scan of a plan.
pub(super) struct Scanning<'a> {
    pub(super) executor: &'a Executor<'a>,
    table: &'a Arc<Table>,
    schema: DFSchemaRef,
    decoder: Decoder,
}

impl Executor<'_> {
    pub(super) fn wanted<'d>(&self, demand: &'d Demand) -> Wanted<'d> {
        let (Demand { conditions, order, count, .. }, reading) = (demand, &self.run.reading);
        Wanted {
            conditions,
            order,
            is_limited: count.is_some(),
            at: reading.at(),
            uses_indexes: reading.settings.is_on(INDEX_SCAN),
        }
    }

    pub(super) async fn scan(&self, node: &TableScan, demand: Demand) -> Result<Rows> {
        give_way().await;
        let table = &Source::of(node).ok_or_else(gives_up)?.table;
        // The result of a locking query, or the rows of a default.
        if let Content::Listed(rows) = &table.content {
            require(table.columns.len() == node.projected_schema.fields().len())?;
            let columns = node.projected_schema.fields().iter().enumerate().map(|(place, field)| {
                array(rows.iter().map(|row| row[place].clone()).collect(), field.data_type())
            });
            return Rows::new(
                Arc::clone(&node.projected_schema),
                columns.collect::<Result<_>>()?,
                rows.len(),
            );
        }
        let is_read = |name: &str| self.reads(&Column::new(Some(node.table_name.clone()), name));
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), is_read);
        let schema = Arc::new(DFSchema::try_from_qualified_schema(node.table_name.clone(), &decoder.output)?);
        let scanning = Scanning { executor: self, table, schema, decoder };
        match &table.content {
            Content::Given(rows) => scanning.decode(rows, 0),
            Content::Tablets => scanning.stored(&demand).await,
            Content::Listed(_) | Content::Groups(..) | Content::Hits(_) => Err(gives_up()),
        }
    }
}

impl Scanning<'_> {
    fn cached(&self) -> Result<&Cached> {
        let cached = self.executor.path.cached(&self.table.name);
        cached.filter(|it| Arc::ptr_eq(&it.table, self.table)).ok_or_else(gives_up)
    }

    /// So many of the rows count as `fetched`.
    fn decode(&self, rows: &[v1::Row], fetched: usize) -> Result<Rows> {
        let mut counts = Counts::default();
        let decoded = self
            .decoder
            .batch(Records::Stored(&rows.iter().map(Into::into).collect::<Vec<_>>()), &mut counts)?;
        self.executor.run.reading.count(fetched as u64, fetched as u64, counts.misfits);
        Rows::new(Arc::clone(&self.schema), decoded.columns().to_vec(), rows.len())
    }

    fn stored<'b>(&'b self, demand: &'b Demand) -> BoxFuture<'b, Result<Rows>> {
        Box::pin(async move {
            let wanted = self.executor.wanted(demand);
            let all = paths(self.table, wanted);
            if !all.first().is_some_and(|best| best.rank.narrows()) {
                if let Some(arms) = union(self.table, wanted) {
                    return self.union(&arms, demand).await;
                }
                // The leaders filter faster.
                require(!self.executor.is_chain || demand.conditions.is_empty() || !demand.order.is_empty())?;
            }
            let rivals = Rivals::of(&all);
            if rivals.compete() {
                return self.race(&rivals, demand).boxed().await;
            }
            for path in &all {
                match self.read(path, demand, None).await? {
                    Some(found) => return Ok(found),
                    None => require(matches!(path.via, Via::Feed(_)))?,
                }
            }
            Err(gives_up())
        })
    }

    /// None if the path has more than `most` rows, or more than the statement may read, and cannot stop early.
    pub(super) async fn read(
        &self,
        path: &Path<'_>,
        demand: &Demand,
        most: Option<usize>,
    ) -> Result<Option<Rows>> {
        let found = match &path.via {
            Via::Keys | Via::Entries(_) => self.by_spans(path, demand, most).await?,
            Via::Feed(feed) => self.by_feed((feed, most), path, demand).boxed().await?,
        };
        Ok(found.inspect(|_| self.note_step(path, demand)))
    }

    /// Each row comes with the first arm that it meets.
    async fn union(&self, arms: &[&Expr], demand: &Demand) -> Result<Rows> {
        self.executor.prepare_time().await?;
        let (mut parts, mut earlier) = (Vec::new(), Vec::new());
        for &arm in arms {
            self.executor.run.reading.has_scanned.store(true, Relaxed);
            let found = self
                .stored(
                    &Demand { conditions: vec![arm.clone()], ..Demand::default() }.and(&demand.conditions),
                )
                .await?;
            parts.push(found.filter(std::slice::from_ref(arm))?.filter(&earlier)?);
            earlier.push(arm.clone().is_not_true());
        }
        Rows::concat(&parts)
    }

    fn note_step(&self, Path { via, rank, spans, order, .. }: &Path<'_>, demand: &Demand) {
        let Some(steps) = &self.executor.path.steps else { return };
        let mut step = format!(
            "TabletScan: table={}{}",
            self.table.title(),
            if order.is_reverse { ", reverse" } else { "" }
        );
        let mut details = String::new();
        match via {
            Via::Entries(index) => step += &format!(", index={}", index.name),
            Via::Feed(name) => step += &format!(", index={name}"),
            Via::Keys => {
                let more = (spans.len() > RANGES_SHOWN).then(|| "...".to_owned());
                let shown: Vec<_> =
                    spans.iter().take(RANGES_SHOWN).map(ToString::to_string).chain(more).collect();
                details = format!(", ranges=[{}]", shown.join(", "));
            }
        }
        details.extend(demand.count.filter(|_| rank.stops_early).map(|count| format!(", limit=[{count}]")));
        let mut steps = lock(steps);
        if steps.iter().all(|(known, _)| *known != step) {
            steps.push((step, details));
        }
    }

    async fn by_spans(&self, path: &Path<'_>, demand: &Demand, trial: Option<usize>) -> Result<Option<Rows>> {
        let (Executor { run, path: fast, .. }, name) = (self.executor, &self.table.name);
        let entries = if let Via::Entries(index) = path.via { Some(index.entries()) } else { None };
        let is_alone = self.executor.is_chain
            && entries.is_none()
            && path.spans.len() == 1
            && !run.reading.has_scanned.load(Relaxed);
        run.reading.has_scanned.fetch_or(!is_alone || !path.rank.is_unique, Relaxed);
        if !is_alone {
            self.executor.prepare_time().await?;
        }
        let most = trial.unwrap_or_else(|| fast.rows_left());
        let first = demand.count.filter(|_| path.rank.stops_early && !path.rank.is_unique);
        let count = first.map_or(most, |count| count - usize::from(path.order.is_total)).min(most) + 1;
        let follows = entries.is_some() && trial.is_none();
        let fetch = Fetch::new(run, fast, self.cached()?, is_alone);
        let reach = Reach { entries, count, is_reverse: path.order.is_reverse, follows };
        let (changes, mut own) = (&run.reading.uncommitted, Vec::new());
        let spans = if changes.is_truncated(name) { &[][..] } else { &path.spans };
        let mut pages = self.pages(&fetch, spans, reach).await?;
        if first.is_none() && pages.iter().map(|page| page.rows.len()).sum::<usize>() > most {
            return Ok(None);
        }
        if let Some(entries) = entries {
            // An entry of the transaction names one of its rows, and so may a stored one.
            let named = pages
                .iter()
                .flat_map(|page| &page.rows)
                .chain(path.spans.iter().flat_map(|span| changes.written_in(name, span)));
            let keys: BTreeSet<_> = named.map(|entry| &entry.value).collect();
            own.extend(keys.into_iter().filter_map(|key| changes.get(name, key)?.written().cloned()));
            self.follow(&fetch, entries, &mut pages).boxed().await?;
        } else {
            own.extend(path.spans.iter().flat_map(|range| changes.rows_in(name, range)));
        }
        give_way().await;
        let unfinished = pages.iter().position(|page| !page.is_complete);
        if let Some(place) = unfinished.filter(|_| path.order.keys.is_empty() && !demand.is_per_value) {
            // Then pages without an order still follow each other.
            pages.truncate(place + 1);
            own.clear();
        }
        self.merged(pages, own, path).map(Some)
    }

    /// Tables with entries have no expiry.
    fn reads_expiry(&self) -> bool {
        self.decoder.output.column_with_name("_expires").is_some() && !self.table.rules.are_enforced()
    }

    /// The first rows or entries of each span. A serializable transaction validates no more than those.
    async fn pages(&self, fetch: &Fetch<'_>, spans: &[KeyRange], reach: Reach) -> Result<Vec<Page>> {
        let (reading, needs_expiry) = (&self.executor.run.reading, self.reads_expiry());
        let (Some(reads), Some((first, last))) = (&reading.read_set, spans.first().zip(spans.last())) else {
            return Ok(pages_of(fetch.spans(spans, reach, needs_expiry).await?, spans, reach.count));
        };
        let (mut noted, all) =
            (ReadSet::default(), reach.entries.map_or_else(|| first.hull(last), |_| KeyRange::all()));
        Box::pin(noted.note_range(&reading.client, &self.table.name, all, reading.at())).await?;
        let pages = pages_of(fetch.spans(spans, reach, needs_expiry).await?, spans, reach.count);
        let mut read: Vec<_> = pages.iter().zip(spans).map(|(page, span)| page.extent(span, reach)).collect();
        match reach.entries {
            // Entries without an order form no range that could be validated.
            Some(entries) if !entries.is_ordered => read = vec![KeyRange::all()],
            Some(_) => read
                .extend(pages.iter().flat_map(|page| &page.rows).map(|entry| KeyRange::only(&entry.value))),
            None => {}
        }
        // The read set outlasts an attempt that gives up.
        fetch.cached.confirm(&reading.client).await?;
        reads.note_parts(self.table, &noted, &read).await;
        Ok(pages)
    }

    /// Replaces entries by their rows. A page that ends among entries without an order loses those.
    async fn follow(&self, fetch: &Fetch<'_>, entries: Entries, pages: &mut [Page]) -> Result<()> {
        for Page { rows, .. } in pages.iter_mut().filter(|page| !page.is_complete) {
            if let Some(part) =
                rows.last().and_then(|last| entries.unordered_part(&last.key)).map(Bytes::copy_from_slice)
            {
                rows.retain(|entry| !entry.key.starts_with(&part));
                require(!rows.is_empty())?;
            }
        }
        let mut rows = std::mem::take(&mut *lock(&fetch.followed));
        let (known, open): (Vec<_>, Vec<_>) = pages
            .iter()
            .flat_map(|page| &page.rows)
            .map(|entry| &entry.value)
            .partition(|key| rows.contains_key(*key));
        fetch.path.count(known.len(), 0)?;
        known.first().into_iter().for_each(|key| fetch.cached.note_key(key));
        let mut open: Vec<_> = open.into_iter().map(|key| KeyRange::only(key)).collect();
        open.sort_unstable();
        let found = fetch.spans(&open, Reach::rows(1, false), false).await?;
        rows.extend(found.into_iter().flatten().map(|row| (row.key.clone(), row)));
        for entry in pages.iter_mut().flat_map(|page| &mut page.rows) {
            *entry = rows.remove(&entry.value).ok_or_else(gives_up)?;
        }
        Ok(())
    }

    /// The stored rows with the transaction's `own`, as far as no unread row can come before them.
    fn merged(&self, pages: Vec<Page>, own: Vec<v1::Row>, Path { order, .. }: &Path<'_>) -> Result<Rows> {
        let changes = &self.executor.run.reading.uncommitted;
        self.executor.path.count(own.len(), own.iter().map(|row| row.value.len()).sum())?;
        let (mut all, mut lasts) = (Vec::new(), Vec::new());
        for Page { rows, is_complete } in pages {
            all.extend(rows);
            lasts.extend((!is_complete).then(|| all.len() - 1));
        }
        let mut kept: Vec<_> =
            all.iter().map(|row| changes.get(&self.table.name, &row.key).is_none()).collect();
        let fetched = all.len();
        all.extend(own);
        kept.resize(all.len(), true);
        let found = Rows { is_complete: lasts.is_empty(), ..self.decode(&all, fetched)? };
        if !lasts.is_empty() && !order.keys.is_empty() {
            let keys = found.sort_keys(&order.keys)?;
            let bound = lasts.into_iter().map(|place| keys.row(place)).min();
            for (is_kept, key) in kept.iter_mut().zip(keys.iter().map(Some)) {
                *is_kept &= key < bound || order.is_total && key == bound;
            }
        }
        if kept.contains(&false) { found.keep(kept) } else { Ok(found) }
    }

    /// None if the feed cannot serve the scan now within its budget, or if it names more rows than the statement may read.
    async fn by_feed(
        &self,
        feed: (&str, Option<usize>),
        path: &Path<'_>,
        demand: &Demand,
    ) -> Result<Option<Rows>> {
        let (Executor { run, path: fast, .. }, name) = (self.executor, &self.table.name);
        let (changes, ranges) = (&run.reading.uncommitted, key_ranges(self.table, &demand.conditions));
        require(!changes.is_truncated(name))?;
        run.reading.has_scanned.store(true, Relaxed);
        run.choose_time().await?;
        if run.reading.read_set.is_some() {
            self.cached()?.confirm(&run.reading.client).await?;
            run.reading.note_scan(self.table, &ranges).await?;
        }
        let first = demand.count.filter(|_| path.rank.stops_early);
        let top = first.filter(|_| !path.order.keys.is_empty()).map(|rows| Top {
            order: path.order.keys.clone(),
            rows,
            filter: None,
        });
        let (is_ordered, output) = (top.is_some(), &self.decoder.output);
        let Some(mut outputs) =
            by_feed((self.table, &run.reading), feed, output, &demand.conditions, top).await?
        else {
            return Ok(None);
        };
        let (mut parts, mut count, most) = (Vec::new(), 0, fast.rows_left());
        while let Some(batches) = outputs.try_next().await? {
            for batch in batches {
                count += batch.num_rows();
                if count > most {
                    return Ok(None);
                }
                fast.count(batch.num_rows(), sizes::of_rows(batch.columns(), 0..batch.num_rows()))?;
                parts.push(Rows::new(Arc::clone(&self.schema), batch.columns().to_vec(), batch.num_rows())?);
            }
            if !is_ordered && first.is_some_and(|first| count > first) {
                return Ok(Some(Rows { is_complete: false, ..Rows::concat(&parts)? }));
            }
        }
        let own: Vec<_> = ranges.iter().flat_map(|range| changes.rows_in(name, range)).collect();
        require(own.len() <= FAST_READ_ROWS_MAX)?;
        parts.push(self.decode(&own, 0)?);
        let found = Rows::concat(&parts)?;
        // A feed also names rows that were changed lately, wherever they sort.
        Ok(Some(match first.filter(|first| is_ordered && found.len() >= *first) {
            Some(first) => Rows { is_complete: false, ..found.sort(&path.order.keys)?.slice(0, first) },
            None => found,
        }))
    }
}

impl Page {
    /// The part of its span that was read.
    fn extent(&self, span: &KeyRange, reach: Reach) -> KeyRange {
        let Some(last) = self.rows.last().filter(|_| !self.is_complete) else { return span.clone() };
        let part = match reach.is_reverse {
            true => KeyRange::new(last.key.clone(), span.end().cloned()),
            false => KeyRange::new(span.start().clone(), Some(successor(&last.key))),
        };
        part.unwrap_or_else(|_| span.clone())
    }
}

fn pages_of(found: Vec<Vec<v1::Row>>, spans: &[KeyRange], count: usize) -> Vec<Page> {
    let page = |(rows, span): (Vec<_>, &KeyRange)| Page {
        is_complete: rows.len() < count || span.only_key().is_some(),
        rows,
    };
    found.into_iter().zip(spans).map(page).collect()
}
