//! The shell of `ebla_kernel::slow_servers`: collects the delays that heartbeats report.
//!
//! Nothing here is stored. A master that begins to lead finds the slow servers again.

use crate::limits::UP_SILENCE;
use ebla_kernel::ids::{ServerId, ServerRun, Tick};
use ebla_kernel::limits::ROUND_TRIPS_REPORTED_MAX;
use ebla_kernel::meta::State;
use ebla_kernel::slow_servers::{Comparison, Delays, SlowServers};
use ebla_proto::v1::Heartbeat;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// What the leading master knows of slow servers.
#[derive(Default)]
pub(crate) struct Slowness {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The last report of each server, and when it came.
    reports: BTreeMap<ServerRun, (Instant, Delays)>,
    core: SlowServers,
    slow: BTreeSet<ServerId>,
}

impl Slowness {
    /// Forgets everything: a new term begins.
    pub fn reset(&self) {
        *self.lock() = Inner::default();
    }

    /// Notes the delays of a server.
    pub fn heartbeat(&self, state: &State, server: ServerId, heartbeat: &Heartbeat) {
        let Some(known) = state.server(server) else { return };
        let trips = heartbeat.round_trips.iter().take(ROUND_TRIPS_REPORTED_MAX);
        let delays = Delays {
            zone: known.zone.clone(),
            stall_us: heartbeat.stall_us,
            sync_us: heartbeat.sync_us,
            round_trips_us: trips.map(|trip| (ServerId(trip.server_id), trip.time_us)).collect(),
        };
        let run = ServerRun { server, incarnation: known.incarnation };
        self.lock().reports.insert(run, (Instant::now(), delays));
    }

    /// Compares the servers. Returns the slow ones if they have changed.
    pub fn look(&self, now: Tick, state: &State) -> Option<BTreeSet<ServerId>> {
        let is_current = |run: ServerRun| {
            state.server(run.server).is_some_and(|known| known.incarnation == run.incarnation)
        };
        let mut inner = self.lock();
        inner.reports.retain(|run, (heard, _)| is_current(*run) && heard.elapsed() < UP_SILENCE);
        let reports = inner.reports.iter().map(|(run, (_, delays))| (*run, delays.clone())).collect();
        inner.core.retain(is_current);
        inner.core.look(now, &reports);
        let slow: BTreeSet<ServerId> = inner.core.slow().map(|(server, _)| server).collect();
        (std::mem::replace(&mut inner.slow, slow.clone()) != slow).then_some(slow)
    }

    /// Whether other servers should lead in the place of this one.
    pub fn is_slow(&self, server: ServerId) -> bool {
        self.lock().slow.contains(&server)
    }

    /// The slow servers, once for each cause.
    pub fn findings(&self) -> Vec<(ServerId, Comparison)> {
        self.lock().core.slow().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
