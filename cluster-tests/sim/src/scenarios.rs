//! Scenarios that show what a rule is for, where chance shows it too seldom. Tests play them with all rules;
//! `make sim-mutants` leaves the rule out, and must see a violation.

use super::directed::{Directed, Masters, Step};
use super::fault::Profile;
use crate::invariants::Violation;

/// How far a clock is ahead of all others: more than they adopt, and for longer than an election takes.
const AHEAD_MS: u64 = 10_000;

/// A world, and what happens in it.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// What the world needs.
    pub suit: fn(&mut Profile),
    /// What happens.
    pub play: fn(&mut Directed) -> Step,
}

impl Scenario {
    /// Plays it from beginning to end.
    ///
    /// # Errors
    /// The first invariant that was broken.
    pub fn run(&self, seed: u64) -> Result<(), Violation> {
        self.run_in(&mut Directed::new(seed, self.suit))
    }

    /// Plays it in a cluster that has not started.
    pub(super) fn run_in(&self, cluster: &mut Directed) -> Step {
        cluster.start_all()?;
        (self.play)(cluster)?;
        cluster.end()
    }
}

/// A deposed leader has followed the next one when its copy is removed. What that one has sent stands, so
/// the loss ledger must not name it.
///
/// ```text
/// deposed   e1:6 ── e1:7 ── e2:8 ── e2:9      removed: nothing is lost
/// others    e1:6 ── e1:7 ── e2:8 ── e2:9 ── e2:10
/// ```
pub const DEPOSED_LEADER_FOLLOWS: Scenario = Scenario {
    suit: |profile| {
        profile.servers = 3;
        (profile.clients, profile.log_entries_max) = (6, 100_000);
    },
    play: |cluster| {
        let deposed = cluster.leader_of_row(0).unwrap_or_default();
        let led = cluster.last_epoch(deposed, 0);
        // The masters do not hear where its log ends, nor that it follows the next leader.
        cluster.cut_off_from_masters(deposed);
        cluster.depose(0);
        cluster.wait("it follows", |cluster| cluster.last_epoch(deposed, 0) > led)?;
        cluster.play(300_000)?;
        // It hears of no seal, so its copy is not split but removed when it is back.
        cluster.cut_off(deposed, Masters::Cut);
        cluster.split_at(6);
        cluster.wait("the split", |cluster| cluster.tablets() == 2)?;
        cluster.join();
        cluster.play(1_500_000)
    },
};

/// A leader whose clock is far ahead dies. The next one has its entries, and the masters' word does not take
/// it there: too far ahead is not believed. So its own log must have raised its clock. Else it reads
/// snapshots at times before what is acknowledged.
///
/// ```text
/// writes of the first leader                              12:00:10.1   12:00:10.2
/// a snapshot of the next one, without the rule   12:00:03
/// ```
pub const LEADER_WAS_AHEAD: Scenario = Scenario {
    suit: |profile| (profile.clients, profile.follower_read_pm) = (6, 0),
    play: |cluster| {
        let ahead = cluster.leader_of_row(0).unwrap_or_default();
        cluster.put_ahead(ahead, AHEAD_MS);
        cluster.play(500_000)?;
        cluster.crash(ahead);
        cluster.wait("another leader", |cluster| {
            cluster.leader_of_row(0).is_some_and(|leader| leader != ahead && cluster.serves_row(leader, 0))
        })?;
        cluster.play(1_500_000)
    },
};

/// The only copy of a tablet reads a snapshot while its clock is far ahead, and dies before its log has an entry
/// of that time. Only the persisted bound of its clock remembers the read. Without it, later writes change the
/// snapshot.
///
/// ```text
/// a snapshot before the crash                          12:00:10.1
/// writes after the restart, without the rule   12:00:01
/// ```
pub const ONLY_COPY_WAS_AHEAD: Scenario = Scenario {
    suit: |profile| {
        (profile.spec.replicas, profile.spec.min_in_sync) = (1, 1);
        (profile.clients, profile.follower_read_pm, profile.wait_pm, profile.keys) = (3, 0, 0, 2);
    },
    play: |cluster| {
        let only = cluster.leader_of_row(0).unwrap_or_default();
        // In some round a snapshot comes before the crash, and no write.
        for round in 1..=8 {
            cluster.put_ahead(only, AHEAD_MS);
            cluster.play(round * 2_000)?;
            cluster.crash(only);
            cluster.start(only);
            cluster.wait("it serves again", |cluster| cluster.serves_row(only, 0))?;
            cluster.play(500_000)?;
        }
        Ok(())
    },
};

/// The leader of three copies restarts where it reaches neither masters nor other servers. It must not continue its
/// epoch: the others elect a new leader.
pub const LEADER_RESTARTS_ALONE: Scenario = Scenario {
    suit: |profile| profile.resumes_after_us = Some((1_000, 100_000)),
    play: |cluster| {
        let alone = cluster.leader_of_row(0).unwrap_or_default();
        cluster.crash(alone);
        cluster.cut_off(alone, Masters::Cut);
        cluster.start(alone);
        cluster.wait("another leader", |cluster| {
            cluster.leader_of_row(0).is_some_and(|leader| leader != alone && cluster.serves_row(leader, 0))
        })?;
        cluster.play(500_000)
    },
};

/// A leader loses its session, and keeps its lease because its followers still hear it. Then it loses them too, and
/// an election begins at once. The masters must not take it for gone: the followers hold their answers back until
/// its lease has ended (m18).
///
/// ```text
/// lease of the first leader             ────────────────────────────────┤
///                                       session ends   cut off
/// appointment of the next one                                              ▲
/// the same, without the rule                                   ▲
/// ```
pub const LEADER_OUTLIVES_ITS_SESSION: Scenario = Scenario {
    suit: |_| {},
    play: |cluster| {
        let unheard = cluster.leader_of_row(0).unwrap_or_default();
        cluster.cut_off_from_masters(unheard);
        cluster.wait("its session ends", |cluster| !cluster.has_session(unheard))?;
        // Otherwise the next promise of a follower would tell it of the election, and it would step down.
        cluster.cut_off(unheard, Masters::Cut);
        cluster.depose(0);
        cluster.wait("another leader", |cluster| {
            cluster.leader_of_row(0).is_some_and(|leader| leader != unheard && cluster.serves_row(leader, 0))
        })?;
        cluster.play(500_000)
    },
};
