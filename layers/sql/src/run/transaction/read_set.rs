//! What a serializable transaction has read. Its commit fails if any of that has changed.

use crate::catalog::table::Table;
use crate::error::{Result, unsupported};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Hlc, ReadSet, v1};
use ebla_kernel::constraint::has_only_entries;
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use tokio::sync::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Reads {
    spans: Mutex<ReadSet>,
    /// The id that each table had at its first scan.
    table_ids: Mutex<BTreeMap<String, u32>>,
    /// The version of each schema whose entries were read. Writers under a later one may keep other entries.
    schema_versions: Mutex<BTreeMap<String, u64>>,
    /// A relation that was read, and that no commit can validate.
    unsupported: OnceLock<String>,
}

impl Reads {
    pub(crate) async fn note_scan(
        &self,
        client: &Client,
        (table, id): (&str, u32),
        ranges: &[KeyRange],
        at: Hlc,
    ) -> Result<()> {
        self.table_ids.lock().await.entry(table.to_owned()).or_insert(id);
        for range in ranges {
            self.spans.lock().await.note_range(client, table, range.clone(), at).await?;
        }
        Ok(())
    }

    /// The same after the scan, which has read these parts of what was `noted` before it.
    pub(crate) async fn note_parts(&self, table: &Table, noted: &ReadSet, ranges: &[KeyRange]) {
        self.table_ids.lock().await.entry(table.name.clone()).or_insert(table.record().id);
        if ranges.iter().any(has_only_entries) {
            self.schema_versions.lock().await.entry(table.name.clone()).or_insert(table.schema_version());
        }
        self.spans.lock().await.internal_mut().note_parts(noted, ranges);
    }

    /// Makes the commit conflict if a scanned table was dropped and created again, or if it may have other indexes.
    pub(crate) async fn identify_tables(&self, parts: &mut [v1::CommitPart]) {
        let (ids, versions) = (self.table_ids.lock().await, self.schema_versions.lock().await);
        for part in parts {
            part.schema_version = versions.get(&part.table).copied();
            part.table_id = ids.get(&part.table).copied().unwrap_or_default();
        }
    }

    pub(crate) fn note_unsupported(&self, relation: &str) {
        self.unsupported.get_or_init(|| relation.to_owned());
    }

    pub(crate) async fn note_row(&self, table: &str, key: Bytes, version: Hlc) {
        self.spans.lock().await.note_row(table, key, version);
    }

    /// Those that were scanned. None if no commit can validate the reads.
    pub(crate) async fn tables(&self) -> Option<Vec<String>> {
        let ids = self.table_ids.lock().await;
        self.unsupported.get().is_none().then(|| ids.keys().cloned().collect())
    }

    pub(crate) async fn take(&self) -> Result<ReadSet> {
        match self.unsupported.get() {
            Some(name) => {
                Err(unsupported(format!("this read of {name:?} in a serializable transaction that writes")))
            }
            None => Ok(std::mem::take(&mut *self.spans.lock().await)),
        }
    }
}
