//! Which busy series lie in several places, as far as a writer or a reader must know it.
//!
//! One answer suffices for points up to twenty minutes later (`ebla_kernel::shape::spread`), so clients ask
//! rarely.

use crate::limits::TABLES_CACHED_MAX;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::shape::spread::Spreads;
use ebla_proto::clock::whole_ms;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::time::Instant;

/// All spreads of a table, and when they were read.
#[derive(Clone, Debug)]
pub(crate) struct KnownSpreads {
    pub(crate) spreads: Arc<Spreads>,
    pub(crate) at: Instant,
}

impl KnownSpreads {
    /// The time of the cluster, or somewhat before.
    pub(crate) fn now(&self) -> Hlc {
        Hlc::new(self.spreads.known_at.ms().saturating_add(whole_ms(self.at.elapsed())), 0)
    }
}

/// The spreads of the tables that a client uses.
#[derive(Default, Debug)]
pub(crate) struct SpreadCache {
    tables: Mutex<HashMap<String, KnownSpreads>>,
}

impl SpreadCache {
    pub(crate) fn get(&self, table: &str) -> Option<KnownSpreads> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).get(table).cloned()
    }

    pub(crate) fn put(&self, table: &str, known: KnownSpreads) {
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        if tables.len() >= TABLES_CACHED_MAX && !tables.contains_key(table) {
            tables.clear();
        }
        tables.insert(table.to_owned(), known);
    }

    /// Lets the next user of the table ask.
    pub(crate) fn forget(&self, table: &str) {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner).remove(table);
    }
}
