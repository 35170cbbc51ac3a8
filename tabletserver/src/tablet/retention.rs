//! The retentions that this server has collected garbage by.
//!
//! A longer retention brings back nothing that garbage collection has removed, and garbage floors end with the
//! process. So the server records each retention before it collects by it, together with the time up to which
//! earlier ones may have collected. A copy that is built brings that time from its source.
//!
//! A table whose retention never changed has no record.

use crate::storage::registry::{Registry, RegistryBatch, RegistryError, RetentionRecord};
use crate::tablet::routes::TableInfo;
use arc_swap::ArcSwap;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The retentions that this server has recorded.
pub struct Retentions {
    /// Locked while a record changes.
    registry: Mutex<Arc<Registry>>,
    records: ArcSwap<BTreeMap<TableId, RetentionRecord>>,
}

impl Retentions {
    /// The records as they were found at start.
    #[must_use]
    pub fn new(registry: Arc<Registry>, records: BTreeMap<TableId, RetentionRecord>) -> Self {
        Self { registry: Mutex::new(registry), records: ArcSwap::from_pointee(records) }
    }

    /// What the server last collected by; none if the table has always had one retention.
    #[must_use]
    pub fn of(&self, table: &TableInfo) -> Option<RetentionRecord> {
        let first = |retention_ms| RetentionRecord { retention_ms, complete_from: Hlc::MIN };
        // The map may be older than the record.
        self.records.load().get(&table.id).copied().or_else(|| table.table.first_retention_ms.map(first))
    }

    /// Replaces the record of a table durably, if the table has one and `change` gives another.
    ///
    /// # Errors
    /// When the registry fails.
    pub fn change(
        &self,
        table: &TableInfo,
        change: impl FnOnce(RetentionRecord) -> Option<RetentionRecord>,
    ) -> Result<(), RegistryError> {
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(record) = self.of(table).and_then(change) else { return Ok(()) };
        let mut batch = RegistryBatch::new();
        batch.set_retention(table.id, record);
        registry.commit(batch)?;
        let mut records = BTreeMap::clone(&self.records.load());
        records.insert(table.id, record);
        self.records.store(Arc::new(records));
        Ok(())
    }
}
