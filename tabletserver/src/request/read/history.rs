//! How far back the versions of a table are complete on this server, by the records of [`crate::tablet::retention`].

use crate::request::Node;
use crate::storage::registry::{RegistryError, RetentionRecord};
use crate::storage::store::pins::PinKind;
use crate::tablet::routes::TableInfo;
use ebla_kernel::hlc::Hlc;

impl Node {
    /// Reads before this timestamp may miss versions, because an earlier retention let them go.
    pub fn complete_from(&self, table: &TableInfo) -> Hlc {
        match self.retentions.of(table) {
            None => Hlc::MIN,
            Some(record) if record.retention_ms == table.collected_after_ms(self.clock.now()) => {
                record.complete_from
            }
            // What a backup holds now, it may not have held then.
            Some(record) => {
                // Once this process has a floor, that shows whether a snapshot or a named watch has kept its versions.
                let floor = self.floors.floor(table.id);
                let held =
                    if floor > Hlc::MIN { table.reader_holds.oldest(self.clock.now()) } else { Hlc::MAX };
                record.complete_from.max(self.ago(record.retention_ms).min(held)).max(floor)
            }
        }
    }

    /// The timestamp up to which this server may have collected garbage of a table, by any retention.
    pub fn collected_until(&self, table: &TableInfo) -> Hlc {
        let kept = table.floor_at(self.now_of(table)).min(self.routes.now().held_at(table));
        let floor = self.floors.floor(table.id).max(self.pins.inherited.floor(table.id));
        kept.min(self.pins.oldest(table.id, PinKind::Shared, floor)).max(floor).max(self.complete_from(table))
    }

    /// How far back the retention of a table reaches, or the hold of its feeds.
    pub fn oldest_held(&self, table: &TableInfo) -> Hlc {
        table.kept_from(self.now_of(table))
    }

    fn ago(&self, ms: u64) -> Hlc {
        Hlc::new(self.clock.now().ms().saturating_sub(ms), 0)
    }

    /// Records the present retention of a table. `arrived_from` is the timestamp from which the versions of a
    /// new copy are complete.
    ///
    /// # Errors
    /// When the registry fails. The server must not collect by this retention then.
    pub fn record_retention(&self, table: &TableInfo, arrived_from: Hlc) -> Result<(), RegistryError> {
        self.retentions.change(table, |known| {
            let retention_ms = table.collected_after_ms(self.clock.now());
            if known.retention_ms == retention_ms && known.complete_from >= arrived_from {
                return None;
            }
            let has_rows = self.directory.load().tablets().any(|tablet| tablet.table == table.id);
            let own = if has_rows { self.complete_from(table) } else { known.complete_from };
            Some(RetentionRecord { retention_ms, complete_from: own.max(arrived_from) })
        })
    }
}
