//! What `pg_locks` cannot learn from the leaders: the leases of a session, and its wait for the lease of another.
//!
//! An idle transaction loses its table locks and keeps its leases. So a forgotten migration blocks in this way.

use super::lease::Lease;
use crate::governor::lock;
use ebla_client::v1::{self, LockMode};
use std::sync::{Arc, Mutex, Weak};

#[derive(Debug, Default)]
pub(crate) struct Waits(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    locking_us: Option<i64>,
    awaited: Option<v1::SessionLock>,
    leases: Vec<(String, Weak<Lease>)>,
}

/// One attempt to get a lock or a lease.
pub(crate) struct Waiting<'a>(&'a Waits);

pub(crate) fn now_us() -> i64 {
    ebla_proto::clock::wall_ms().cast_signed() * 1_000
}

fn whole(table: &str) -> v1::SessionLock {
    let (table, mode) = (table.to_owned(), LockMode::Update.into());
    v1::SessionLock { table, mode, is_table: true, ..Default::default() }
}

impl Waits {
    pub(crate) fn begin(&self) -> Waiting<'_> {
        lock(&self.0).locking_us = Some(now_us());
        Waiting(self)
    }

    pub(super) fn note_lease(&self, table: &str, lease: &Arc<Lease>) {
        let leases = &mut lock(&self.0).leases;
        leases.retain(|(_, lease)| lease.strong_count() > 0);
        leases.push((table.to_owned(), Arc::downgrade(lease)));
    }

    pub(crate) fn show_in(&self, session: &mut v1::SqlSession) {
        let State { locking_us, awaited, leases } = &*lock(&self.0);
        (session.locking_us, session.awaited) = (*locking_us, awaited.clone());
        let held = leases.iter().filter(|(_, lease)| lease.strong_count() > 0);
        session.locks.extend(held.map(|(table, _)| whole(table)));
    }
}

impl Waiting<'_> {
    /// Another transaction has the lease. Without a mode for rows, this one wants the whole table.
    pub(super) fn meet_lease(&self, table: &str, rows: Option<LockMode>) {
        let of_rows = |mode: LockMode| v1::SessionLock { mode: mode.into(), is_table: false, ..whole(table) };
        lock(&self.0.0).awaited = Some(rows.map_or_else(|| whole(table), of_rows));
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let state = &mut *lock(&self.0.0);
        (state.locking_us, state.awaited) = (None, None);
    }
}
