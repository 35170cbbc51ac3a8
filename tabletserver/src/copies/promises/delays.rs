//! Measures stalls of this process and round trips to other servers. Heartbeats report both, and the leading
//! master compares them (`ebla_kernel::slow_servers`).
//!
//! Both are measured on the thread of promises, so queued requests do not count as a delay.

use super::limits::{ROUND_TRIP_SAMPLES, STALL_PROBE_EVERY, STALL_SAMPLES};
use ebla_kernel::ids::ServerId;
use ebla_kernel::limits::ROUND_TRIPS_REPORTED_MAX;
use ebla_proto::v1;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// The recent delays of this server. It is one of the server's extensions.
#[derive(Default)]
pub struct DelayMeter {
    samples: Mutex<Samples>,
}

#[derive(Default)]
struct Samples {
    stalls_us: VecDeque<u64>,
    round_trips_us: BTreeMap<ServerId, VecDeque<u64>>,
}

impl DelayMeter {
    /// Records how late each tick of a timer is, including those that were missed during a stall. Their mean is
    /// the time that a request waits for the process to run. Never returns.
    pub(super) async fn probe(&self) {
        let mut timer = tokio::time::interval(STALL_PROBE_EVERY);
        loop {
            let late = timer.tick().await.elapsed();
            record(&mut self.samples().stalls_us, late, STALL_SAMPLES);
        }
    }

    pub(super) fn note_round_trip(&self, server: ServerId, took: Duration) {
        record(self.samples().round_trips_us.entry(server).or_default(), took, ROUND_TRIP_SAMPLES);
    }

    /// Forgets the round trips to all other servers than those that `keep` accepts.
    pub(super) fn retain(&self, keep: impl Fn(ServerId) -> bool) {
        self.samples().round_trips_us.retain(|server, _| keep(*server));
    }

    /// The mean lateness of the timer in microseconds; 0 before its first tick.
    pub fn stall_us(&self) -> u64 {
        let samples = self.samples();
        samples.stalls_us.iter().sum::<u64>() / (samples.stalls_us.len() as u64).max(1)
    }

    /// The median round trips to the peers whose ids follow `own`. So every server of a large cluster is
    /// reported by some others.
    pub fn round_trips(&self, own: ServerId) -> Vec<v1::PeerRoundTrip> {
        let samples = self.samples();
        let peers = samples.round_trips_us.range(own..).chain(samples.round_trips_us.range(..own));
        let medians = peers.take(ROUND_TRIPS_REPORTED_MAX).map(|(server, times)| {
            let mut sorted = Vec::from(times.clone());
            sorted.sort_unstable();
            v1::PeerRoundTrip { server_id: server.0, time_us: sorted[sorted.len() / 2] }
        });
        medians.collect()
    }

    fn samples(&self) -> MutexGuard<'_, Samples> {
        self.samples.lock().expect("no holder of this lock panics")
    }
}

/// Adds a sample of at least 1, because 0 means unknown.
fn record(samples_us: &mut VecDeque<u64>, time: Duration, kept: usize) {
    samples_us.truncate(kept - 1);
    samples_us.push_front(u64::from(u32::try_from(time.as_micros()).unwrap_or(u32::MAX)).max(1));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_has_the_recent_medians_of_the_next_peers() {
        let meter = DelayMeter::default();
        for server in (1..=40).filter(|server| *server != 38) {
            for ms in [[300; 20].as_slice(), &[2; 7], &[1, 5_000]].concat() {
                meter.note_round_trip(ServerId(server), Duration::from_millis(ms));
            }
        }
        meter.retain(|server| server != ServerId(40));
        let trips = meter.round_trips(ServerId(38));
        assert_eq!((trips.len(), trips[0].server_id, trips[1].server_id), (ROUND_TRIPS_REPORTED_MAX, 39, 1));
        assert!(trips.iter().all(|trip| trip.time_us == 2_000), "{trips:?}");
    }
}
