//! Reports of other masters and tablet servers about themselves. [`super::Shared`] holds it for all services.

use crate::limits::UP_SILENCE;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::ClusterVersion;
use ebla_proto::v1::Protection;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// What the other masters require of their callers, as they report.
#[derive(Default)]
pub(crate) struct PeerProtection {
    known: Mutex<BTreeMap<u64, Protection>>,
}

impl PeerProtection {
    /// Notes the report of a master.
    pub fn note(&self, master: u64, protection: Protection) {
        lock(&self.known).insert(master, protection);
    }

    /// None before the first report of the master.
    pub(super) fn of(&self, master: u64) -> Option<Protection> {
        lock(&self.known).get(&master).copied()
    }
}

/// The newest version that each member knows, and the `--memory` of each tablet server, as they report.
#[derive(Default)]
pub(crate) struct KnownVersions {
    /// Each with the time of its last report: another release may run there now.
    masters: Mutex<BTreeMap<u64, (ClusterVersion, Instant)>>,
    servers: Mutex<BTreeMap<ServerId, (ClusterVersion, u64)>>,
}

impl KnownVersions {
    /// Notes the version that a master reports with every message.
    pub fn note_master(&self, id: u64, version: ClusterVersion) {
        lock(&self.masters).insert(id, (version, Instant::now()));
    }

    /// Notes what a tablet server reports when it registers; 0 bytes stand for unknown.
    pub fn note_server(&self, id: ServerId, version: ClusterVersion, memory_bytes: u64) {
        lock(&self.servers).insert(id, (version, memory_bytes));
    }

    /// None if the master is silent.
    pub(super) fn of_master(&self, id: u64) -> Option<ClusterVersion> {
        let said = lock(&self.masters).get(&id).copied();
        said.filter(|(_, at)| at.elapsed() < UP_SILENCE).map(|(version, _)| version)
    }

    pub(super) fn of_server(&self, id: ServerId) -> Option<ClusterVersion> {
        lock(&self.servers).get(&id).map(|(version, _)| *version)
    }

    pub(super) fn memory_of(&self, id: ServerId) -> Option<u64> {
        lock(&self.servers).get(&id).map(|(_, bytes)| *bytes).filter(|bytes| *bytes > 0)
    }

    pub(super) fn has_heard(&self, id: u64, since: Instant) -> bool {
        lock(&self.masters).get(&id).is_some_and(|(_, at)| *at > since)
    }
}

fn lock<T>(known: &Mutex<T>) -> MutexGuard<'_, T> {
    // A map is whole after every statement.
    known.lock().unwrap_or_else(PoisonError::into_inner)
}
