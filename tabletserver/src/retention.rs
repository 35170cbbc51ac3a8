//! How far back the versions of a table are complete here after its retention has changed.
//!
//! A longer retention brings back nothing that garbage collection has removed, and garbage floors end with the
//! process. So the server records each retention before it collects by it, together with the time up to which
//! earlier ones may have collected. A copy that is built brings that time from its source.
//!
//! A table whose retention never changed has no record.

use crate::registry::{Registry, RegistryBatch, RegistryError, RetentionRecord};
use crate::request::Node;
use crate::routes::TableInfo;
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
    fn of(&self, table: &TableInfo) -> Option<RetentionRecord> {
        let first =
            RetentionRecord { retention_ms: table.table.first_retention_ms?, complete_from: Hlc::MIN };
        Some(self.records.load().get(&table.id).copied().unwrap_or(first))
    }
}

impl Node {
    /// Reads before this timestamp may miss versions, because an earlier retention let them go.
    #[must_use]
    pub fn complete_from(&self, table: &TableInfo) -> Hlc {
        match self.retentions.of(table) {
            None => Hlc::MIN,
            Some(record) if record.retention_ms == table.retention_ms => record.complete_from,
            Some(record) => record.complete_from.max(self.collected_by(table.id, record.retention_ms)),
        }
    }

    /// The timestamp up to which this server may have collected garbage of a table, by any retention.
    #[must_use]
    pub fn collected_until(&self, table: &TableInfo) -> Hlc {
        self.complete_from(table).max(self.collected_by(table.id, table.retention_ms))
    }

    fn collected_by(&self, table: TableId, retention_ms: u64) -> Hlc {
        let kept = Hlc::new(self.clock.now().ms().saturating_sub(retention_ms), 0);
        kept.min(self.routes.now().held_at()).max(self.floors.floor(table))
    }

    /// Records the present retention of a table. `arrived_from` is the timestamp from which the versions of a
    /// new copy are complete.
    ///
    /// # Errors
    /// When the registry fails. The server must not collect by this retention then.
    pub fn record_retention(&self, table: &TableInfo, arrived_from: Hlc) -> Result<(), RegistryError> {
        let registry = self.retentions.registry.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(known) = self.retentions.of(table) else { return Ok(()) };
        if known.retention_ms == table.retention_ms && known.complete_from >= arrived_from {
            return Ok(());
        }
        let has_rows = self.directory.load().tablets().any(|tablet| tablet.table == table.id);
        let own = if has_rows { self.complete_from(table) } else { known.complete_from };
        let record =
            RetentionRecord { retention_ms: table.retention_ms, complete_from: own.max(arrived_from) };
        let mut batch = RegistryBatch::new();
        batch.set_retention(table.id, record);
        registry.commit(batch)?;
        let mut records = BTreeMap::clone(&self.retentions.records.load());
        records.insert(table.id, record);
        self.retentions.records.store(Arc::new(records));
        Ok(())
    }
}
