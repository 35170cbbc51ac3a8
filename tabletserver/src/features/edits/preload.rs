//! Reads the rows of a long call together, before its edits run.
//!
//! Most edits read the row of their key, also if that does not exist yet. In a load these rows lie close together, and
//! one multi-get of the store costs a fraction of their gets. Its rows stay out of the row cache, as a load's rows do.

use super::limits::{AT_ONCE_ROWS_MAX, MULTI_GET_ROWS_MIN, MULTI_GETS_SKIPPED};
use crate::request::read::Rows;
use ebla_kernel::key::is_large;
use ebla_kernel::op::Version;
use std::sync::atomic::{AtomicU8, Ordering};

/// What a tablet remembers of its multi-gets. Only its editor uses it.
#[derive(Default)]
pub(super) struct Preloader {
    /// Calls that try no multi-get, because the rows of the last one were far apart or on disk.
    skipped: AtomicU8,
}

/// Rows as [`Rows::version`] gives them, by rising keys. Each can be taken once.
#[derive(Default)]
pub(super) struct Preloaded<'a>(Vec<(&'a [u8], Option<Option<Version>>)>);

impl Preloader {
    /// Reads those of the rows that the row cache lacks, or some of them.
    pub(super) fn load<'a>(
        &self,
        rows: Rows<'_>,
        keys: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    ) -> Preloaded<'a> {
        let skip = |calls: u8| calls.checked_sub(1);
        if keys.len() < MULTI_GET_ROWS_MIN
            || self.skipped.try_update(Ordering::Relaxed, Ordering::Relaxed, skip).is_ok()
        {
            return Preloaded::default();
        }
        let (Rows { reader, tablet, .. }, keys) = (rows, keys.take(AT_ONCE_ROWS_MAX));
        reader.cache.prefetch(keys.clone().map(|key| (tablet.table, key)));
        let is_wanted = |key: &&[u8]| {
            tablet.range.contains(key) && !is_large(key) && !reader.cache.has(tablet.cached_as, key)
        };
        let mut keys: Vec<_> = keys.filter(is_wanted).collect();
        keys.sort_unstable();
        keys.dedup();
        if keys.len() < MULTI_GET_ROWS_MIN {
            return Preloaded::default();
        }
        let versions = rows.nearby_versions(&keys);
        if versions.len() < MULTI_GET_ROWS_MIN {
            self.skipped.store(MULTI_GETS_SKIPPED, Ordering::Relaxed);
        }
        Preloaded(keys.into_iter().zip(versions.into_iter().map(Some)).collect())
    }
}

impl Preloaded<'_> {
    /// None if the caller has to get the row.
    pub(super) fn take(&mut self, key: &[u8]) -> Option<Option<Version>> {
        let at = self.0.binary_search_by_key(&key, |(key, _)| *key).ok()?;
        self.0[at].1.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::read::Files;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::tests::{TABLE, apply_all, at};
    use crate::tablet::tablets::{HandleSpec, TabletHandle};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{ReplicaId, TabletId};
    use ebla_kernel::op::{Body, Change};
    use ebla_kernel::range::KeyRange;
    use ebla_kernel::range_tombstones::RangeTombstone;
    use std::sync::Arc;

    #[test]
    fn close_rows_are_preloaded_as_gets_see_them_and_distant_ones_pause_the_multi_gets() {
        let (dir, keys) =
            (tempfile::tempdir().unwrap(), Vec::from_iter((0..2_000).map(|row| format!("{row:04}"))));
        let (_opened, node) = open_server(dir.path());
        let (reader, tablet) =
            (&node.reader, TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))));
        let put =
            |key: &String| Change::Put { key: key.clone().into(), body: Body::Counter(1), expires_ms: None };
        apply_all(&*reader.store, at(1), &Vec::from_iter(keys[10..].iter().map(put)));
        reader.store.flush().unwrap();
        // Only cached blocks are read here.
        keys.iter().for_each(|key| drop(reader.store.get(TABLE, key.as_bytes(), Hlc::MAX)));
        let deleted = RangeTombstone { range: KeyRange::prefix("002".into()), ts: at(2) };
        tablet.overlay.tombstones.store(Arc::new([deleted].into_iter().collect()));

        let (preloader, newest) = (Preloader::default(), reader.newest(&tablet, Files::Read));
        let preloaded_rows = |stride: usize| {
            let keys = keys.iter().step_by(stride).take(40).rev().map(String::as_bytes);
            let mut rows = preloader.load(newest, keys.clone());
            let is_preloaded = |key: &&[u8]| {
                rows.take(key).inspect(|row| assert_eq!(*row, newest.version(key).unwrap())).is_some()
            };
            keys.filter(is_preloaded).count()
        };
        assert_eq!(preloaded_rows(1), 40);
        assert!(preloaded_rows(50) < MULTI_GET_ROWS_MIN);
        assert!((0..MULTI_GETS_SKIPPED).all(|_| preloaded_rows(1) == 0));
        assert_eq!(preloaded_rows(2), 40);
    }
}
