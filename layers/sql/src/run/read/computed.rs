//! The rows of a materialized view, and those of `search()`.

use super::rows::listed;
use super::{Scan, Top, scan_of};
use crate::catalog::derived::materialized::{Materialized, Stamp};
use crate::catalog::derived::totals::{Total, row_of};
use crate::catalog::settings::FRESH;
use crate::catalog::table::{SCORE, Table};
use crate::error::{Failure, Result, failure, not_text, row_named};
use crate::expr::arrays::Row;
use crate::limits::{BATCH_ROWS, GETS_AT_ONCE};
use crate::plan::access::operands::sorted_column;
use crate::plan::access::seeks::seeks;
use ebla_client::{Cell, Reason, Value, v1};
use ebla_feed::limits::LAG_WARNED_MS;
use ebla_feed::{Feed, Feeds, Generation, Group, Layout};
use ebla_schema::{Column, Datum, members};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;

pub(super) type Rows = BoxStream<'static, Result<Vec<Row>>>;

/// The groups of a view, as of the last step that had ended at the scan's timestamp (q4).
pub(super) async fn groups(
    Scan { table, reading, conditions, .. }: &Scan,
    feed: &Feed,
    (totals, stamp): (&[Total], &Stamp),
) -> Result<Rows> {
    let (feeds, name) = (&reading.feeds, &table.name);
    // A standby builds its views by its own clock, which is ahead of its tables.
    let steps_at = (!feed.is_mirrored()).then_some(reading.at());
    let parts = async {
        match reading.settings.is_on(FRESH) {
            true => feeds.parts_at(feed, steps_at).await,
            false => feeds.parts_or_last(feed, steps_at).await,
        }
    };
    let (key, (parts, at)) = tokio::try_join!(feeds.key(feed), parts)?;
    let part = match Generation::serving(feed, &parts) {
        // A broken generation may have a write that was lost, or lack some groups.
        Some(serving) if !serving.is_broken() => serving.first(),
        None if parts.is_empty() => {
            let hint =
                format!("the view {name:?} was not built at this timestamp: see `ebla feed describe {name}`");
            return Err(failure(Reason::FeedBehind, "55000", hint));
        }
        Some(_) | None => return Err(Feeds::behind(feed, &parts, at).into()),
    };
    if !stamp.fits(&part.settings) {
        let hint = format!(
            "another release has built the view {name:?}: upgrade all workers, and run `ebla feed wait {name}`"
        );
        return Err(failure(Reason::FeedBehind, "55000", hint));
    }
    Materialized::check_complete(feed, part.skipped.count)?;
    let is_stalled = feeds.is_stalled() && at == feeds.recent_parts().1;
    let now = if is_stalled { feeds.now().await? } else { at };
    let lag_ms = now.ms().saturating_sub(part.progress.checkpoint.ms());
    if lag_ms > LAG_WARNED_MS || feed.spec.paused || is_stalled {
        reading
            .note(format!("the view {name} is {} s behind: see `ebla feed describe {name}`", lag_ms / 1_000));
    }
    reading.note_view(part.progress.checkpoint);

    let (layout, client, at) = (Layout::new(part.id, key)?, feeds.client().await?.clone(), part.exact_at(at));
    let columns = table.columns.iter().zip(totals);
    let keys: Vec<_> = columns.filter_map(|(it, total)| (*total == Total::Key).then_some(it)).collect();
    let ranges = crate::plan::access::ranges::disjoint(
        seeks(&keys, conditions, true).iter().map(|seek| layout.range(&seek.equal, &seek.next)).collect(),
    );
    let hidden = layout.table.clone();
    let stored =
        stream::iter(ranges).map(move |range| client.scan(&hidden, scan_of(&range, at))).try_flatten();
    let groups =
        stored.map(move |row| row.and_then(|row| layout.open::<Group>(&row.key, row.value.into_bytes())));
    Ok(rows_of(groups.map_err(Failure::from).boxed(), table, totals))
}

fn rows_of(groups: BoxStream<'static, Result<Group>>, table: &Arc<Table>, totals: &[Total]) -> Rows {
    // An aggregate without keys has one row, also of an empty table.
    let groups = if totals.contains(&Total::Key) {
        groups
    } else {
        groups.chain(stream::iter([Ok(Group::default())])).take(1).boxed()
    };
    let (table, totals) = (Arc::clone(table), totals.to_vec());
    groups
        .map(move |group| row_of(group?, &totals, &table.columns))
        .ready_chunks(BATCH_ROWS)
        .map(|rows| rows.into_iter().collect())
        .boxed()
}

/// The hits of a search, best first.
pub(super) fn hits(scan: &Arc<Scan>, search: &v1::SearchRequest) -> Rows {
    let is_by_score =
        |top: &Top| top.order.first().is_some_and(|key| !key.asc && sorted_column(&key.expr) == Some(SCORE));
    let best = scan.top.clone().filter(is_by_score).map(|top| Best { top, found: 0, score: None });
    let page_size = best.as_ref().map(|best| best.top.rows).or(scan.fragment.limit);
    let page_size = page_size.unwrap_or(BATCH_ROWS).clamp(1, BATCH_ROWS) as u32;
    let first = v1::SearchRequest { page_size, fresh: scan.reading.settings.is_on(FRESH), ..search.clone() };
    let next = |(request, scan, mut best): (Option<v1::SearchRequest>, Arc<Scan>, Option<Best>)| async move {
        let Some(request) = request else { return Ok::<_, Failure>(None) };
        let page = scan.reading.client.search(request.clone()).await?;
        if ebla_client::Hlc(page.indexed_ts).ms() > scan.reading.at().ms() + 1_000 {
            scan.reading.note(
                "search() has read the current rows, not those at the timestamp of the statement".to_owned(),
            );
        }
        let rows: Vec<_> = page.hits.iter().map(|hit| verbatim_row(&scan, hit)).collect();
        let rows: Vec<_> = stream::iter(rows).buffered(GETS_AT_ONCE).try_collect().await?;
        let is_done = best.as_mut().map_or(Ok(false), |best| best.add(&scan, &rows))? || page.next.is_empty();
        let page_size = (2 * request.page_size).min(BATCH_ROWS as u32);
        let next = (!is_done).then(|| v1::SearchRequest { page: page.next, page_size, ..request });
        Ok(Some((rows, (next, scan, best))))
    };
    stream::try_unfold((Some(first), Arc::clone(scan), best), next).boxed()
}

/// Counts the hits for a sort that begins with the highest score.
struct Best {
    top: Top,
    found: usize,
    /// The score at which enough were found.
    score: Option<Datum<'static>>,
}

impl Best {
    /// Takes the next hits, and tells whether the sort needs no more. Further sort keys need all ties.
    fn add(&mut self, scan: &Scan, rows: &[Row]) -> Result<bool> {
        for batch in listed(scan, rows)? {
            self.found += self.top.kept(batch)?.num_rows();
        }
        // The score is the last column.
        let lowest = rows.last().and_then(|row| row.last()).filter(|_| self.found >= self.top.rows);
        Ok(lowest.is_some_and(|lowest| {
            self.top.order.len() == 1 || self.score.get_or_insert_with(|| lowest.clone()) != lowest
        }))
    }
}

/// A hit has its row as one line of JSON. Only the stored row has the white space of its `json` columns.
async fn verbatim_row(scan: &Scan, hit: &v1::SearchHit) -> Result<Row> {
    let (table, mut row) = (&scan.table, hit_row(scan, hit));
    check_text(scan, hit, &row).await?;
    let verbatim: Vec<_> = row
        .iter_mut()
        .zip(&table.columns)
        .filter(|(value, column)| {
            column.is_verbatim && !value.is_null() && scan.output.column_with_name(&column.name).is_some()
        })
        .collect();
    if !verbatim.is_empty()
        && has_white_space(&hit.row)
        && let Some(schema) = &table.schema
        && let Some(cell) = scan.reading.client.get(&table.name, hit.key.clone()).await?
        && cell.ts.0 == hit.ts
    {
        let bytes = cell.value.into_bytes();
        let (mut stored, _) = schema.row(Some(&hit.key), &bytes);
        for (value, column) in verbatim {
            if let Some(place) = schema.fields().place(&column.name) {
                *value = std::mem::take(&mut stored[place]).into_owned();
            }
        }
    }
    Ok(row)
}

/// A hit has NULL for a key or a plain value that is not UTF-8, and also for the value of a counter.
async fn check_text(scan: &Scan, hit: &v1::SearchHit, row: &Row) -> Result<()> {
    let Scan { table, reading, output, .. } = scan;
    for (value, Column { name, .. }) in row.iter().zip(&table.columns) {
        if !value.is_null() || output.column_with_name(name).is_none() {
            continue;
        }
        let is_binary =
            |cell: Cell| matches!(cell.value, Value::Bytes(bytes) if str::from_utf8(&bytes).is_err());
        if table.is_key(name)
            || table.schema.is_none()
                && name == "value"
                && reading.client.get(&table.name, hit.key.clone()).await?.is_some_and(is_binary)
        {
            return Err(not_text(name, &row_named(&hit.key)));
        }
    }
    Ok(())
}

/// Whether JSON has any outside of its strings.
fn has_white_space(json: &str) -> bool {
    let (mut is_in_string, mut is_escaped) = (false, false);
    json.bytes().any(|byte| {
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        byte.is_ascii_whitespace() && !is_in_string
    })
}

fn hit_row(Scan { table, .. }: &Scan, hit: &v1::SearchHit) -> Row {
    let own = |name: &str| match name {
        SCORE => Datum::Double((f64::from(hit.score) * 1e3).round() / 1e3),
        "_ts" => Datum::Integer(hit.ts.cast_signed()),
        _ if table.is_key(name) => {
            String::from_utf8(hit.key.to_vec()).map_or(Datum::Null, |key| Datum::Text(key.into()))
        }
        _ => Datum::Null,
    };
    let mut row: Row = table.columns.iter().map(|column| own(&column.name)).collect();
    members(hit.row.as_bytes(), |name, json| {
        if let Some((value, column)) =
            row.iter_mut().zip(&table.columns).find(|(value, column)| column.name == name && value.is_null())
        {
            *value = match json {
                "null" if column.holds_json_null() => Datum::Text("null".into()),
                _ => Datum::from_json(json, &column.kind).unwrap_or_default().into_owned(),
            };
        }
    });
    row
}
