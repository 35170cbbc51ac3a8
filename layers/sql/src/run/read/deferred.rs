//! Materialized views whose groups release 0.3.0 may compute differently.
//!
//! Until the upgrade is finalized, such a view has no stamp, and only workers of that release write its groups. This
//! release derives the groups from the table for each read, until it has built its own generation.

use super::{Reading, wire_row};
use crate::bind::materialized::Parts;
use crate::catalog::derived::materialized::{Materialized, Stamp};
use crate::catalog::table::{Table, feed_settings};
use crate::error::Result;
use crate::governor::memory::Charge;
use crate::governor::{checkpoint, memory};
use crate::limits::BATCH_ROWS;
use crate::plan::evaluator::feed_context;
use ebla_client::{Hlc, Reason, Scan};
use ebla_feed::{Feed, Generation, Group, Kind, Part};
use ebla_kernel::range::KeyRange;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::collections::BTreeMap;
use std::sync::Arc;

fn lacks_stamp(json: &str) -> bool {
    feed_settings(json).is_ok_and(|view: Materialized| view.stamp.is_none())
}

fn plan(feed: &Feed) -> Result<(Parts, Arc<Table>)> {
    let table = Arc::new(Table::of(Arc::clone(&feed.table))?);
    let view: Materialized = feed_settings(&feed.spec.settings)?;
    Ok((view.parts(&table, &feed.spec.fields, &feed_context())?, table))
}

impl Materialized {
    /// Whether a feed is such a view, and its rebuild has not begun.
    pub(crate) fn is_deferred(feed: &Feed) -> bool {
        feed.spec.sink == Kind::View
            && lacks_stamp(&feed.spec.settings)
            && plan(feed).is_ok_and(|(parts, _)| !parts.stamp().is_portable())
    }
}

/// Whether a reader with this stamp derives the groups itself.
pub(crate) fn reads_table(stamp: &Stamp, feed: &Feed, parts: &[Part], at: Hlc) -> bool {
    !stamp.is_portable()
        && match Generation::serving(feed, parts) {
            Some(serving) => lacks_stamp(&serving.first().settings),
            // A right to the view does not cover the table's earlier states.
            None if at.ms() < feed.spec.asked_ms => false,
            // No worker may have built the first generation.
            None => lacks_stamp(&feed.spec.settings) || feed.spec.generation > 1,
        }
}

/// The groups that a feed would have at a timestamp.
pub(crate) async fn groups(
    reading: &Arc<Reading>,
    feed: &Feed,
    at: Hlc,
) -> Result<BoxStream<'static, Result<Group>>> {
    let derive = plan(feed).and_then(|(parts, table)| parts.derive(&table))?;
    let scan = Scan { at: Some(at), ..Scan::all() };
    // The bytes count towards the caller's limits, unless it has a right only to the view.
    let client = match reading.client.check_read(&feed.table.name, &KeyRange::all(), false).await {
        Ok(()) => &reading.client,
        Err(error) if error.reason() == Reason::PermissionDenied => reading.feeds.client().await?,
        Err(error) => return Err(error.into()),
    };
    let mut batches = client.scan(&feed.table.name, scan)?.ready_chunks(BATCH_ROWS);
    let (mut groups, mut charge, mut skipped) =
        (BTreeMap::<Vec<Vec<u8>>, Group>::new(), Charge::to(&memory()), 0_u64);
    while let Some(batch) = batches.next().await {
        let rows =
            batch.into_iter().map(|row| row.map(|row| wire_row(row.key, row.value, row.ts, row.expires_ms)));
        let rows = rows.collect::<Result<Vec<_>, _>>()?;
        for derived in derive(&Vec::from_iter(&rows)) {
            checkpoint()?;
            skipped += u64::from(derived.is_err());
            let Ok(Some(row)) = derived else { continue };
            let before = groups.get(&row.values).map_or(0, size);
            let group = groups.entry(row.values.clone()).or_default();
            group.add(&row, 1);
            charge.resize(charge.bytes() + size(group) - before)?;
        }
    }
    Materialized::check_complete(feed, skipped)?;
    let groups = groups.into_values().map(move |group| {
        charge.resize(charge.bytes() - size(&group))?;
        Ok(group)
    });
    Ok(stream::iter(groups).boxed())
}

/// The bytes of a group and of its key.
fn size(group: &Group) -> usize {
    let values = group.values.iter().chain(&group.values).chain(group.minimums.iter().flatten());
    size_of_val(group)
        + size_of_val(&group.sums[..])
        + values.map(|value| size_of_val(value) + value.len()).sum::<usize>()
}
