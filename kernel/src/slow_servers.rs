//! Which servers are slow: they stall, or their disk or network is much slower than those of the others.
//!
//! Other copies lead the tablets of a slow server, because every request waits for the leader. The server
//! keeps its copies. A server that stops altogether is another matter: its leases end.
//!
//! - Delays are compared between servers, so a cluster that is busy everywhere has no slow server.
//! - Round trips are compared between servers of one zone, as seen from a third server. So distance is no fault.
//! - A server is not found slow if that would make more than half of them slow for one cause. Otherwise a load
//!   that overwhelms any leader would be chased around the cluster.
//! - A server that is not heard from stays as it is. A restarted one begins without a history.

use crate::ids::{ServerId, ServerRun, Tick};
use crate::limits::{
    SLOW_AFTER_MS, SLOW_DISK_AFTER_MS, SLOW_DISK_OVER_AFTER_MS, SLOW_DISK_TIMES, SLOW_DISK_US_MIN,
    SLOW_FORGOTTEN_AFTER_MS, SLOW_LOOK_MS_MAX, SLOW_NETWORK_TIMES, SLOW_NETWORK_US_MIN, SLOW_OVER_AFTER_MS,
    SLOW_RELAPSES_MAX, SLOW_STALL_TIMES, SLOW_STALL_US_MIN,
};
use std::collections::BTreeMap;

/// What makes a server slow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Cause {
    /// Its process does not run for part of the time.
    Stalls,
    /// Syncs of its log take long.
    Disk,
    /// Round trips to it take long.
    Network,
}

/// What one server reports. Times are in microseconds, and 0 means unknown.
#[derive(Clone, Debug, Default)]
pub struct Delays {
    /// Its failure zone.
    pub zone: String,
    /// The mean lateness of a periodic timer.
    pub stall_us: u64,
    /// The time of a sync.
    pub sync_us: u64,
    /// The round-trip times to other servers.
    pub round_trips_us: BTreeMap<ServerId, u64>,
}

/// A delay of one server beside that of comparable servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Comparison {
    /// What was measured.
    pub cause: Cause,
    /// The server's delay in microseconds.
    pub own_us: u64,
    /// The median of the others in microseconds.
    pub others_us: u64,
}

impl Comparison {
    /// The excess over the others, in percent of the excess at which a server is slow.
    fn percent(&self) -> u64 {
        let (times, least_us) = match self.cause {
            Cause::Stalls => (SLOW_STALL_TIMES, SLOW_STALL_US_MIN),
            Cause::Disk => (SLOW_DISK_TIMES, SLOW_DISK_US_MIN),
            Cause::Network => (SLOW_NETWORK_TIMES, SLOW_NETWORK_US_MIN),
        };
        let margin_us = self.others_us.saturating_mul(times - 1).max(least_us);
        self.own_us.saturating_sub(self.others_us).saturating_mul(100) / margin_us
    }

    fn is_slow(&self) -> bool {
        self.percent() >= 100
    }
}

/// The slow servers of a cluster.
#[derive(Clone, Debug, Default)]
pub struct SlowServers {
    looked: Tick,
    histories: BTreeMap<(ServerRun, Cause), History>,
}

impl SlowServers {
    /// Compares the current reports of servers. It is called about once a second.
    pub fn look(&mut self, now: Tick, reports: &BTreeMap<ServerRun, Delays>) {
        let passed_ms = now.ms_since(std::mem::replace(&mut self.looked, now)).min(SLOW_LOOK_MS_MAX);
        let stalls = compare(Cause::Stalls, reports.iter().map(|(run, said)| (run.server, said.stall_us)));
        let disks = compare(Cause::Disk, reports.iter().map(|(run, said)| (run.server, said.sync_us)));
        let mut network = compare_round_trips(reports);
        // A server that stalls also answers late.
        network.retain(|server, _| !stalls.get(server).is_some_and(Comparison::is_slow));
        for (cause, compared) in [(Cause::Stalls, stalls), (Cause::Disk, disks), (Cause::Network, network)] {
            let known = reports.keys().filter_map(|run| self.histories.get(&(*run, cause))?.slow);
            let mut places = (reports.len() / 2).saturating_sub(known.count());
            for run in reports.keys() {
                let history = self.histories.entry((*run, cause)).or_default();
                match compared.get(&run.server) {
                    Some(found) if found.is_slow() => history.worsen(passed_ms, *found, &mut places),
                    // Recovery needs a delay well below the limit.
                    Some(found) if found.percent() >= 50 && history.slow.is_some() => {}
                    Some(_) | None => history.improve(passed_ms, cause),
                }
            }
        }
    }

    /// Forgets the runs that have ended.
    pub fn retain(&mut self, is_current: impl Fn(ServerRun) -> bool) {
        self.histories.retain(|(run, _), _| is_current(*run));
    }

    /// The slow servers, with the last comparison above the limit for each of their causes.
    pub fn slow(&self) -> impl Iterator<Item = (ServerId, Comparison)> {
        self.histories.iter().filter_map(|((run, _), history)| Some((run.server, history.slow?)))
    }
}

/// One delay of one server over time.
#[derive(Clone, Copy, Debug, Default)]
struct History {
    slow: Option<Comparison>,
    /// The time above the limit minus the time below it, until the server is found slow.
    excess_ms: u64,
    /// The time of good health since it was last above the limit.
    healthy_ms: u64,
    /// How often it has recovered. Each time doubles the next wait.
    recoveries: u32,
}

impl History {
    /// `places` is the number of servers that may still be found slow.
    fn worsen(&mut self, passed_ms: u64, found: Comparison, places: &mut usize) {
        self.healthy_ms = 0;
        if self.slow.is_none() {
            let after_ms = if found.cause == Cause::Disk { SLOW_DISK_AFTER_MS } else { SLOW_AFTER_MS };
            self.excess_ms = (self.excess_ms + passed_ms).min(after_ms);
            if self.excess_ms < after_ms || *places == 0 {
                return;
            }
            *places -= 1;
        }
        (self.slow, self.excess_ms) = (Some(found), 0);
    }

    fn improve(&mut self, passed_ms: u64, cause: Cause) {
        self.healthy_ms += passed_ms;
        self.excess_ms = self.excess_ms.saturating_sub(passed_ms);
        let wait_ms = if cause == Cause::Disk { SLOW_DISK_OVER_AFTER_MS } else { SLOW_OVER_AFTER_MS };
        if self.slow.is_some() && self.healthy_ms >= wait_ms << self.recoveries {
            *self = Self { recoveries: (self.recoveries + 1).min(SLOW_RELAPSES_MAX), ..Self::default() };
        } else if self.slow.is_none() && self.healthy_ms >= SLOW_FORGOTTEN_AFTER_MS {
            self.recoveries = 0;
        }
    }
}

/// Compares each known delay with the median of the others; of two middle ones with the greater.
fn compare(cause: Cause, delays_us: impl Iterator<Item = (ServerId, u64)>) -> BTreeMap<ServerId, Comparison> {
    let mut sorted: Vec<(ServerId, u64)> = delays_us.filter(|(_, us)| *us > 0).collect();
    sorted.sort_by_key(|(_, us)| *us);
    let middle = sorted.len().saturating_sub(1) / 2;
    let compared = sorted.iter().enumerate().filter_map(|(at, (server, own_us))| {
        let (_, others_us) = *sorted.get(if at <= middle { middle + 1 } else { middle })?;
        Some((*server, Comparison { cause, own_us: *own_us, others_us }))
    });
    compared.collect()
}

/// Each server compares its peers zone by zone. A peer is slow only if most who compare it find so, because one
/// slow link does not show which end is at fault.
fn compare_round_trips(reports: &BTreeMap<ServerRun, Delays>) -> BTreeMap<ServerId, Comparison> {
    let reports: BTreeMap<ServerId, &Delays> = reports.iter().map(|(run, said)| (run.server, said)).collect();
    let mut views: BTreeMap<ServerId, Vec<Comparison>> = BTreeMap::new();
    for (observer, said) in &reports {
        let mut zones: BTreeMap<&str, Vec<(ServerId, u64)>> = BTreeMap::new();
        for (peer, there_us) in &said.round_trips_us {
            let Some(other) = reports.get(peer) else { continue };
            // Each end has its own connection, and a proxy may delay only one of them.
            let back_us = other.round_trips_us.get(observer).copied().unwrap_or(0);
            zones.entry(other.zone.as_str()).or_default().push((*peer, back_us.max(*there_us)));
        }
        for (peer, found) in zones.into_values().flat_map(|zone| compare(Cause::Network, zone.into_iter())) {
            views.entry(peer).or_default().push(found);
        }
    }
    let medians = views.into_iter().map(|(server, mut found)| {
        found.sort_by_key(Comparison::percent);
        (server, found[(found.len() - 1) / 2])
    });
    medians.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Incarnation;

    /// Servers 1, 2, ... report the same for so many seconds. Returns the slow ones.
    fn after(servers: &mut SlowServers, seconds: u64, said: &[Delays]) -> Vec<(u64, Cause)> {
        let runs = (1..).map(|id| ServerRun { server: ServerId(id), incarnation: Incarnation(1) });
        let reports = runs.zip(said.iter().cloned()).collect();
        for _ in 0..seconds {
            servers.look(servers.looked.plus_ms(1_000), &reports);
        }
        servers.slow().map(|(server, found)| (server.0, found.cause)).collect()
    }

    fn slow_of(said: &[Delays]) -> Vec<(u64, Cause)> {
        after(&mut SlowServers::default(), 60, said)
    }

    fn stalls(ms: &[u64]) -> Vec<Delays> {
        ms.iter().map(|ms| Delays { stall_us: ms * 1_000, ..Delays::default() }).collect()
    }

    fn disks(ms: &[u64]) -> Vec<Delays> {
        ms.iter().map(|ms| Delays { sync_us: ms * 1_000, ..Delays::default() }).collect()
    }

    /// A server for each letter of `zones`. Zones are 150 ms apart, and a slow connection adds 300 ms.
    fn network(zones: &str, is_slow: impl Fn(u64, u64) -> bool) -> Vec<Delays> {
        let servers = || (1_u64..).zip(zones.chars());
        let report = |(from, here): (u64, char)| {
            let trips = servers().filter(|(to, _)| *to != from).map(|(to, there)| {
                let ms = 1 + 150 * u64::from(here != there) + 300 * u64::from(is_slow(from, to));
                (ServerId(to), ms * 1_000)
            });
            Delays { zone: here.to_string(), round_trips_us: trips.collect(), ..Delays::default() }
        };
        servers().map(report).collect()
    }

    #[test]
    fn a_disk_is_slow_when_it_stays_ten_times_slower_than_others() {
        let servers = &mut SlowServers::default();
        assert!(after(servers, 60, &disks(&[3, 39, 4])).is_empty());
        assert!(after(servers, 29, &disks(&[3, 40, 4])).is_empty());
        assert_eq!(after(servers, 1, &disks(&[3, 40, 4])), [(2, Cause::Disk)]);
        assert_eq!(after(servers, 600, &disks(&[3, 25, 4])), [(2, Cause::Disk)]);
        assert_eq!(after(servers, 299, &disks(&[3, 5, 4])), [(2, Cause::Disk)]);
        assert!(after(servers, 1, &disks(&[3, 5, 4])).is_empty());
    }

    #[test]
    fn servers_that_are_equally_slow_or_alone_are_not_slow() {
        for ms in [&[500][..], &[400, 500], &[1, 15, 1], &[30, 140, 25], &[300, 300, 300, 1], &[0, 0, 90]] {
            assert!(slow_of(&disks(ms)).is_empty() && slow_of(&stalls(ms)).is_empty(), "{ms:?}");
        }
        assert!(slow_of(&network("aaa", |_, _| true)).is_empty());
    }

    #[test]
    fn stalls_count_if_they_fill_most_of_the_time() {
        for (bad_s, good_s, slow) in [(15, 15, 0), (5, 2, 1)] {
            let servers = &mut SlowServers::default();
            for _ in 0..20 {
                after(servers, bad_s, &stalls(&[1, 1, 135]));
                after(servers, good_s, &stalls(&[1, 1, 1]));
            }
            assert_eq!(servers.slow().count(), slow);
        }
    }

    #[test]
    fn each_relapse_doubles_the_wait_until_an_hour_has_passed() {
        let (servers, good) = (&mut SlowServers::default(), stalls(&[1, 1, 1]));
        for (pause_s, minutes) in [(0, 1), (0, 2), (0, 4), (0, 8), (0, 16), (0, 16), (3_600, 1)] {
            after(servers, pause_s, &good);
            after(servers, 20, &stalls(&[1, 1, 135]));
            assert_eq!(after(servers, minutes * 60 - 1, &good), [(3, Cause::Stalls)]);
            assert!(after(servers, 1, &good).is_empty());
        }
    }

    #[test]
    fn a_load_that_follows_the_leaders_does_not_make_most_servers_slow() {
        let servers = &mut SlowServers::default();
        after(servers, 20, &stalls(&[90, 1, 1]));
        assert_eq!(after(servers, 50, &stalls(&[1, 90, 1])), [(1, Cause::Stalls)]);
        assert_eq!(slow_of(&stalls(&[90, 90, 1, 1, 1])).len(), 2);
    }

    #[test]
    fn a_silent_server_stays_slow_until_it_restarts() {
        let servers = &mut SlowServers::default();
        after(servers, 20, &stalls(&[1, 1, 135]));
        assert_eq!(after(servers, 600, &stalls(&[1, 1])), [(3, Cause::Stalls)]);
        servers.retain(|run| run.server != ServerId(3));
        assert_eq!(servers.slow().count(), 0);
    }

    #[test]
    fn a_slow_network_is_found_within_a_zone_and_in_either_direction() {
        for zones in ["aaa", "abb", "abcabc"] {
            for (inward, outward) in [(true, true), (true, false), (false, true)] {
                let said = network(zones, |from, to| (inward && to == 3) || (outward && from == 3));
                assert_eq!(slow_of(&said), [(3, Cause::Network)], "{zones}");
            }
        }
    }

    #[test]
    fn distance_and_one_slow_link_blame_no_server() {
        for zones in ["aab", "abc", "aabb"] {
            assert!(slow_of(&network(zones, |from, to| (from < 3) != (to < 3))).is_empty(), "{zones}");
        }
        assert!(slow_of(&network("aaa", |from, to| from + to == 3)).is_empty());
    }

    #[test]
    fn stalls_are_not_taken_for_a_slow_network() {
        let mut said = network("aaa", |_, to| to == 3);
        (said[0].stall_us, said[1].stall_us, said[2].stall_us) = (1_000, 1_000, 135_000);
        assert_eq!(slow_of(&said), [(3, Cause::Stalls)]);
    }
}
