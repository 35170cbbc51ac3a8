//! When this master has last heard from the worker of each DDL commit that has marks.

use ebla_kernel::ddl::DdlCommit;
use ebla_kernel::transaction::limits::MARK_LEASE_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

#[derive(Default)]
pub(crate) struct Renewals(Mutex<BTreeMap<DdlCommit, Instant>>);

impl Renewals {
    pub(super) fn note(&self, commit: DdlCommit) {
        self.lock().insert(commit, Instant::now());
    }

    /// Those of the `marked` commits whose deadline has passed. It forgets all that have no marks.
    pub(super) fn overdue(&self, mut marked: BTreeSet<DdlCommit>) -> BTreeSet<DdlCommit> {
        let (mut heard, deadline) = (self.lock(), Duration::from_millis(MARK_LEASE_MS));
        heard.retain(|commit, _| marked.contains(commit));
        marked.retain(|commit| heard.entry(*commit).or_insert_with(Instant::now).elapsed() >= deadline);
        marked
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<DdlCommit, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
