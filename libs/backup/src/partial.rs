//! Backups that a schedule has taken without its unavailable tables, and the older backups that still have these.

use crate::inventory::Inventory;
use crate::manifest::Manifest;
use std::collections::BTreeSet;

impl Inventory {
    /// The newest whole backup of a cluster that has a table.
    #[must_use]
    pub fn newest_with(&self, cluster_id: &str, table: u32) -> Option<&Manifest> {
        self.newest_where(cluster_id, |it| it.tables.iter().any(|entry| entry.id == table))
    }

    /// The backups that retention must keep while the newest scheduled one of a cluster lacks tables: the last with each
    /// of these, and the last with all, from which moments are restored.
    #[must_use]
    pub fn last_copies(&self, cluster_id: &str) -> BTreeSet<&str> {
        let scheduled = |wanted: &dyn Fn(&Manifest) -> bool| {
            self.newest_where(cluster_id, |it| it.created.scheduled && wanted(it))
        };
        let Some(newest) = scheduled(&|_| true).filter(|it| !it.lacks.is_empty()) else {
            return BTreeSet::new();
        };
        let with = |id: &u32| scheduled(&|it| it.tables.iter().any(|entry| entry.id == *id));
        let copies = newest.lacks.keys().filter_map(with).chain(scheduled(&|it| it.lacks.is_empty()));
        copies.map(|it| it.id.as_str()).collect()
    }

    fn newest_where(&self, cluster_id: &str, wanted: impl Fn(&Manifest) -> bool) -> Option<&Manifest> {
        let ids = self.ids();
        let manifests = ids.iter().filter_map(|id| self.manifest(id));
        manifests
            .filter(|it| it.cluster_id == cluster_id && wanted(it) && self.fault(&it.id).is_none())
            .max_by_key(|it| it.ts)
    }
}
