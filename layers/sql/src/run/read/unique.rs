//! Narrows a scan to the rows that the entries of a unique constraint name. Entries commit with their rows, so they are exact
//! unless the table has lost writes.

use super::Scan;
use crate::catalog::record::has_stale_entries;
use crate::catalog::rules::Constraint;
use crate::catalog::rules::entries::unique_entry;
use crate::catalog::settings::INDEX_SCAN;
use crate::limits::GETS_AT_ONCE;
use crate::plan::access::ranges::key_ranges;
use crate::plan::access::seeks::{nulls, seeks};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};

/// A constraint all of whose columns the conditions fix, and the entries that they name.
pub(super) fn choice(
    scan @ Scan { table, conditions, reading, .. }: &Scan,
) -> Option<(&Constraint, Vec<Bytes>)> {
    let mut usable = table
        .rules
        .uniques()
        .filter(|(it, index)| index.expressions.is_empty() && it.built_at <= scan.at().0);
    let found = usable.find_map(|(unique, _)| {
        let columns: Vec<_> = unique.columns.iter().map(|name| table.column(name)).collect::<Option<_>>()?;
        let entries = seeks(&columns, conditions, false).into_iter().map(|seek| {
            let is_whole =
                seek.equal.len() == columns.len() && !seek.equal.iter().any(|value| nulls().contains(value));
            is_whole.then(|| unique_entry(unique.id, &seek.equal))
        });
        Some((unique, entries.collect::<Option<_>>()?))
    });
    found.filter(|_| {
        reading.settings.is_on(INDEX_SCAN)
            && table.confined_to.is_none()
            && !table.stored.as_deref().is_some_and(has_stale_entries)
            && key_ranges(table, conditions).iter().any(|range| range.only_key().is_none())
    })
}

/// The sorted keys of the stored rows. None if the scan has to read its ranges, as with rights to a prefix.
pub(super) async fn keys(scan @ Scan { table, reading, .. }: &Scan) -> Option<Vec<Bytes>> {
    let ((_, entries), client) = (choice(scan)?, &reading.client);
    let first = entries.first()?.clone();
    let read =
        |entry: Bytes| async move { reading.positions.get(client, &table.name, &entry, scan.at()).await };
    let reads = stream::iter(entries).map(read).buffered(GETS_AT_ONCE);
    let (found, probe): (Vec<_>, _) =
        tokio::try_join!(reads.try_collect(), client.get_with_metadata(&table.name, &first)).ok()?;
    let mut keys: Vec<_> = found.into_iter().flatten().map(|cell| cell.value.into_bytes()).collect();
    keys.sort_unstable();
    keys.dedup();
    // A later schema may have dropped the constraint, and the reads may have waited for an unclean election.
    let is_stale = client.known_table(&table.name).is_some_and(|it| has_stale_entries(&it));
    (probe.schema_version <= table.schema_version() && !is_stale).then_some(keys)
}
