//! A sink with one entry for each row. The entry expires with its row (f6).

use super::converter::{Converted, Converter, Derive};
use super::layout::Layout;
use crate::Result;
use crate::claim::Claim;
use crate::cluster::{delete, set};
use crate::limits::{CONVERTED_ROWS, ENTRY_GRACE_MS};
use crate::pure::{Part, Progress, Skipped};
use crate::sink::{Batch, Sink, note_difference};
use bytes::Bytes;
use ebla_client::v1;
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use futures::TryStreamExt as _;
use std::sync::Arc;

/// The key and the value that a row gives. No other row gives the same key.
pub type Entry = (Bytes, Bytes);

/// An index or a migration.
pub struct Mapped {
    converter: Converter<Entry>,
    table: String,
    is_index: bool,
}

impl Mapped {
    /// An index in the hidden table. The value of an entry is the key of its row.
    #[must_use]
    pub fn index(layout: &Arc<Layout>, derive: Derive<Entry>) -> Self {
        Self { converter: Converter::new(derive, layout), table: layout.table.clone(), is_index: true }
    }

    /// A copy in another table. The key of an entry lies in the same part as that of its row.
    #[must_use]
    pub fn copy(layout: &Arc<Layout>, table: String, derive: Derive<Entry>) -> Self {
        Self { converter: Converter::new(derive, layout), table, is_index: false }
    }

    /// An index hears of the end of a lease as a delete. A copy may outlast its feed, so it counts such a row as expired.
    fn row_expires_ms(&self, row: &v1::Row) -> u64 {
        if row.expires_ms == ebla_client::WITH_LEASE { u64::from(!self.is_index) } else { row.expires_ms }
    }

    fn expires_ms(&self, row: &v1::Row) -> u64 {
        let ms = self.row_expires_ms(row);
        ms.saturating_add(if self.is_index && ms > 0 { ENTRY_GRACE_MS } else { 0 })
    }

    /// The delete and the set that a changed row needs.
    fn ops(&self, both: Converted<'_, Entry>) -> [Option<Op>; 2] {
        let [old, new] = both.map(|one| one.map(|(row, (key, value))| (key, value, self.expires_ms(row))));
        if old == new {
            return [None, None];
        }
        let gone = old.map(|old| old.0).filter(|key| new.as_ref().is_none_or(|new| new.0 != key));
        [gone.map(delete), new.map(|(key, value, expires_ms)| set(key, value, expires_ms))]
    }

    /// The entries of a part that never expire.
    async fn count_lasting(&self, claim: &Claim, part: &Part) -> Result<u64> {
        let keys = if self.is_index { &Layout::all_rows() } else { &part.range };
        let (mut entries, mut count) =
            (claim.cluster.scan(&self.table, keys, part.exact_at(part.ts), None), 0);
        while let Some(entry) = entries.try_next().await? {
            count += u64::from(
                entry.expires_ms.is_none()
                    && (!self.is_index || part.range.contains(&entry.value.into_bytes())),
            );
        }
        Ok(count)
    }
}

#[async_trait::async_trait]
impl Sink for Mapped {
    fn table(&self, part: &KeyRange) -> Option<(&str, KeyRange)> {
        Some((&self.table, if self.is_index { KeyRange::all() } else { part.clone() }))
    }

    async fn clear(&self, claim: &Claim) -> Result<()> {
        // The parts of an index share its table, and surplus entries do no harm.
        let keys = claim.part().range;
        if self.is_index && keys != KeyRange::all() { Ok(()) } else { claim.clear(&self.table, &keys).await }
    }

    async fn apply(&self, claim: &Claim, batch: Batch) -> Result<()> {
        let mut ops = Vec::with_capacity(2 * batch.changes.len());
        for changes in batch.changes.chunks(CONVERTED_ROWS) {
            ops.extend(
                self.converter
                    .changes(claim, changes, batch.base)
                    .await?
                    .into_iter()
                    .flat_map(|both| self.ops(both))
                    .flatten(),
            );
        }
        claim.write(&self.table, ops).await
    }

    async fn commit(&self, claim: &Claim, _: &Progress) -> Result<Skipped> {
        self.converter.skipped(claim).await
    }

    async fn verify(&self, claim: &Claim) -> Result<v1::VerifyResponse> {
        let (part, mut report, mut lasting) = (claim.part(), v1::VerifyResponse::default(), 0);
        let (at, mut pages) = (part.exact_at(part.ts), claim.rows_at(part.progress.checkpoint));
        while let Some(rows) = pages.try_next().await? {
            report.checked += rows.len() as u64;
            let wanted = self.converter.rows(&rows);
            let found = claim
                .cluster
                .get(&self.table, wanted.iter().map(|(_, (key, _))| key.clone()).collect(), at)
                .await?;
            for ((row, (_, value)), found) in wanted.into_iter().zip(found) {
                lasting += u64::from(self.row_expires_ms(row) == 0 && found.is_some());
                if found != Some(value) && !(1..=at.ms()).contains(&self.row_expires_ms(row)) {
                    note_difference(&mut report, || {
                        format!("the row {} is missing or differs", row.key.escape_ascii())
                    });
                }
            }
        }
        if let surplus @ 1.. = self.count_lasting(claim, &part).await?.abs_diff(lasting) {
            note_difference(&mut report, || format!("{surplus} entries have no row, or another expiry"));
            report.differences += surplus - 1;
        }
        Ok(report)
    }
}
