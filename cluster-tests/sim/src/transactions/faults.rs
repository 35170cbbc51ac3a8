//! What a seed draws for its transactions, and the faults that aim at them.

use super::mail::Event;
use crate::env::Env;
use crate::fault::{Profile, SECOND_US, SpanUs};
use crate::rng::Rng;
use crate::server::Server;
use ebla_kernel::entry::{Entry, Payload};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::DEGRADED_ELECTION_MS;
use ebla_kernel::meta::Policy;
use ebla_kernel::op::AckLevel;
use ebla_kernel::transaction::Record;

/// How a transaction runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Style {
    /// It reads rows and ranges at a snapshot, and commits writes and checks.
    Optimistic,
    /// It locks rows in any order, and writes some of them.
    Locking,
    /// It writes single rows, and reads nothing.
    Batch,
    /// The same with so many rows that it prepares and resolves them in several rounds.
    Large,
    /// It reads at a snapshot, and has that validated.
    ReadOnly,
    /// It locks a key without a row, or the whole table, reads and writes other rows, and proves its locks.
    Guarded,
}

/// The kind of entry whose leader is cut off from the other servers and the masters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// A prepare.
    Prepare,
    /// A write with a commit record.
    Decision,
    /// The resolve of a commit.
    Resolve,
    /// A write at level `leader`, which transactions can read before it is lost.
    LeaderWrite,
}

/// What transactions are owed beyond safety, because the seed lacks the faults that would excuse it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Calm {
    /// Nothing.
    #[default]
    Faulty,
    /// Tablets are only split, merged and moved: no lock is lost.
    Reshaping,
    /// Not even that: no call times out either, and no commit starves.
    Still,
}

/// The transactions of one seed. The default has none.
#[derive(Clone, Debug, Default)]
pub struct TransactionFaults {
    /// Clients, each with one transaction at a time.
    pub clients: usize,
    /// What they choose from; empty once they are to begin no more.
    pub styles: &'static [Style],
    /// Pause of a client between two transactions.
    pub think_us: SpanUs,
    /// How long a commit may take, in milliseconds.
    pub deadline_ms: SpanUs,
    /// Sets with a TTL, per mille.
    pub ttl_pm: u64,
    /// Steps of clients and coordinators that are their last, per mille.
    pub death_pm: u64,
    /// Messages that are held up for seconds, and prepares that arrive again, per mille.
    pub late_pm: u64,
    /// Notices and responses to clients that are lost, per mille.
    pub lost_pm: u64,
    /// Messages that go to a deposed leader if there is one, per mille.
    pub stale_pm: u64,
    /// How far a server's clock leaps ahead of the slowest one, in milliseconds.
    pub leap_ms_max: u64,
    /// At which entries a leader is cut off.
    pub target: Option<Target>,
    /// For how long.
    pub cut_off_us: SpanUs,
    /// What progress is owed.
    pub calm: Calm,
}

impl TransactionFaults {
    /// No more faults.
    pub fn heal(&mut self) {
        (self.death_pm, self.late_pm, self.lost_pm, self.stale_pm) = (0, 0, 0, 0);
        (self.leap_ms_max, self.target) = (0, None);
    }
}

impl Profile {
    /// Whether the seed has transactions.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.transactions.clients > 0
    }

    /// Adds transactions to a table on disk.
    pub fn add_transactions(&mut self, rng: &mut Rng) {
        let targets = [Target::Prepare, Target::Decision, Target::Resolve, Target::LeaderWrite];
        self.transactions = TransactionFaults {
            clients: 2 + rng.index(4),
            styles: &[Style::Optimistic, Style::Optimistic, Style::Locking, Style::Batch, Style::ReadOnly],
            think_us: (0, 20_000 << rng.below(4)),
            deadline_ms: (100, 1_500 << rng.below(3)),
            ttl_pm: [0, 200][rng.index(2)],
            death_pm: [0, 0, 3][rng.index(3)],
            late_pm: [0, 0, 10][rng.index(3)],
            lost_pm: [0, 20, 300][rng.index(3)],
            stale_pm: [100, 500][rng.index(2)],
            // A backup relies on the masters' time.
            leap_ms_max: if self.backups.is_some() { 0 } else { [0, 50, 400, 900][rng.index(4)] },
            target: targets.get(rng.index(2 * targets.len())).copied(),
            cut_off_us: (SECOND_US, 4 * SECOND_US),
            calm: Calm::Faulty,
        };
        (self.tablets, self.keys) = (self.tablets + 1, self.keys + 2);
        // Otherwise most transactions would only conflict, or have their tokens purged.
        (self.think_us.1, self.client_skew_ms_max) = (self.think_us.1.max(40_000), 0);
    }

    /// Makes half of the transactions large, and gives each tablet enough rows for them.
    pub fn enlarge_transactions(&mut self) {
        self.transactions.styles = &[Style::Large, Style::Large, Style::Optimistic, Style::Locking];
        (self.tablets, self.keys) = (2, 16);
    }

    /// Makes most transactions rely on the mutual exclusion of their locks.
    pub fn guard_transactions(&mut self) {
        self.transactions.styles = &[Style::Guarded, Style::Guarded, Style::Guarded, Style::Batch];
    }

    /// Takes away every fault but clock offsets, and the plain writes, which break locks.
    pub fn calm_down(&mut self, calm: Calm) {
        self.heal();
        (self.odd_clock, self.masters_lost_us, self.backups) = (None, None, None);
        (self.servers, self.log_entries_max) = (self.servers.max(4), 100_000);
        let faults = &mut self.transactions;
        (faults.calm, faults.ttl_pm, faults.leap_ms_max) = (calm, 0, 400);
        faults.deadline_ms = (10_000, 10_000);
        if calm == Calm::Reshaping {
            self.reshape_often();
        }
    }

    /// Takes away the faults that only stall transactions, so that failovers and splits meet many of them.
    pub fn recover_quickly(&mut self) {
        (self.network.drop_pm, self.network.late_pm, self.network.cut_us) = (0, 0, None);
        (self.network.delay_us, self.disk.sync_us, self.down_us) =
            ((50, 2_000), (100, 4_000), (1_000, 50_000));
        (self.disk.hang_pm, self.disk.append_failure_pm, self.slow_task_us) = (0, 0, (1_000, 20_000));
        (self.wall_jump_us, self.sleep_us) = (None, None);
        self.depose_us = self.depose_us.and(Some((100_000, SECOND_US)));
        (self.transactions.clients, self.transactions.lost_pm) = (6, self.transactions.lost_pm / 10);
        if self.repairs {
            self.reshape_often();
        }
    }

    /// Tablets are split, merged and moved all the time.
    pub fn reshape_often(&mut self) {
        let often = Some((100_000, 600_000));
        (self.repairs, self.split_us, self.merge_us, self.move_us) = (true, often, often, often);
    }

    /// A leader alone makes entries safe, and is cut off until the other copy is elected without them.
    pub fn elect_uncleanly(&mut self) {
        (self.servers, self.spec.replicas, self.spec.min_in_sync) = (self.servers.max(4), 2, 1);
        (self.spec.policy, self.repairs, self.wipe) = (Policy::Degraded, true, None);
        let election_us = DEGRADED_ELECTION_MS * 1_000;
        self.transactions.cut_off_us = (election_us + 2 * SECOND_US, election_us + 5 * SECOND_US);
        self.chaos_us = election_us + 8 * SECOND_US;
    }
}

impl Target {
    fn is(self, entry: &Entry) -> bool {
        let payload = &entry.payload;
        match self {
            Self::Prepare => matches!(payload, Payload::Transaction(Record::Prepare(_))),
            Self::Decision => entry.commit_record().is_some(),
            Self::Resolve => {
                matches!(payload, Payload::Transaction(Record::Resolve { committed: Some(_), .. }))
            }
            Self::LeaderWrite => matches!(payload, Payload::Write(write) if write.level == AckLevel::Leader),
        }
    }
}

/// A leader appends an entry. It may be cut off before it sends that, or before it hears of the copies.
pub(crate) fn ambush(env: &mut Env, server: usize, entry: &Entry) {
    let is_target = env.profile.transactions.target.is_some_and(|target| target.is(entry));
    if is_target && env.network.is_whole() {
        match env.rng.below(20) {
            0 => cut_off(env, server),
            1 => Event::Ambush(server).after(env, 0),
            _ => {}
        }
    }
}

pub(super) fn cut_off(env: &mut Env, server: usize) {
    let us = env.rng.between(env.profile.transactions.cut_off_us);
    env.isolate(server, env.profile.servers, us);
}

/// The clock of a random server leaps ahead.
pub(super) fn leap(env: &mut Env, servers: &mut [Server]) {
    let ms_max = env.profile.transactions.leap_ms_max;
    if ms_max == 0 {
        return;
    }
    let running = servers.iter().map(|server| server.clocks(env)).filter(|clock| clock.runs);
    let slowest_ms = running.map(|clock| clock.now.ms()).min().unwrap_or_default();
    let server = &mut servers[env.rng.index(servers.len())];
    let now = server.now(env);
    if let Some(run) = &mut server.run {
        run.clock.raise(Hlc::new(slowest_ms + env.rng.below(ms_max), 0), now);
    }
    let pause_us = env.rng.below(SECOND_US);
    Event::Leap.after(env, pause_us);
}
