//! Scenarios, their workloads, and which databases take part in each.

use super::database::Kind;
use super::ycsb::Mix;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;

/// Who calls, and on how much data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Scenario {
    /// Each caller has its own client and connections, as a separate program does
    Separate,
    /// The same with a client for Ebla that is as thin as the one for Redis
    Thin,
    /// All callers share one client
    Shared,
    /// More data than the caches hold, with separate clients; only Ebla and Kvrocks
    Large,
    /// The same with text values, which compress
    Text,
    /// One server on one core, and separate clients on another
    Pinned,
    /// One hot counter, and queues with many finished jobs; separate clients
    Skewed,
    /// The workloads A to F of YCSB, with three copies and separate clients
    Ycsb,
}

/// What each caller does with random rows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Call {
    Get,
    /// The same as a call of generated gRPC stubs.
    UnaryGet,
    /// A short scan that begins at the row.
    Scan,
    /// To the only copy, which syncs it.
    Set,
    UnarySet,
    /// To three copies, two of which have synced it when it returns.
    ReplicatedSet,
    /// The same as a transaction.
    Commit,
    /// A transaction that sets two rows of different tablets.
    CommitTwo,
    /// One that first reads both, one after the other. It runs again after a conflict.
    Transfer,
    /// One that reads and sets the row that all callers want.
    HotRow,
    /// Takes a lock that is free, and releases it.
    Lock,
    /// Adds to the counter that all callers share, on the only copy.
    HotCounter,
    /// The same on two of three copies.
    ReplicatedHotCounter,
    /// Appends a job to the caller's queue, and takes the oldest.
    AgedQueue,
    /// The calls of a workload of YCSB, which prefers some rows. Its writes are replicated sets.
    Ycsb(Mix),
}

/// One line of the result.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Workload {
    pub scenario: Scenario,
    pub call: Call,
    pub callers: usize,
}

impl Workload {
    /// Its name for `--workloads`.
    pub fn name(self) -> String {
        let call = match self.call {
            Call::Get => "get",
            Call::UnaryGet => "unary-get",
            Call::Scan => "scan",
            Call::Set => "set",
            Call::UnarySet => "unary-set",
            Call::ReplicatedSet => "replicated-set",
            Call::Commit => "commit",
            Call::CommitTwo => "commit-two",
            Call::Transfer => "transfer",
            Call::HotRow => "hot-row",
            Call::Lock => "lock",
            Call::HotCounter => "hot-counter",
            Call::ReplicatedHotCounter => "replicated-hot-counter",
            Call::AgedQueue => "aged-queue",
            Call::Ycsb(mix) => mix.name(),
        };
        format!("{call}-{}", self.callers)
    }

    /// Copies of each row. Gets of small rows use three, so that etcd takes part.
    pub fn copies(self) -> usize {
        let is_single = self.scenario > Scenario::Shared || self.call == Call::Set;
        if is_single && !matches!(self.call, Call::ReplicatedHotCounter | Call::Ycsb(_)) { 1 } else { 3 }
    }

    /// Workloads for which this is equal share their servers and rows.
    pub fn setup(self) -> (Scenario, usize) {
        (self.scenario.max(Scenario::Shared), self.copies())
    }

    /// Whether a database takes part.
    pub fn is_for(self, kind: Kind) -> bool {
        match kind {
            Kind::Ebla | Kind::Before => true,
            _ if matches!(self.call, Call::UnaryGet | Call::UnarySet | Call::Scan) => false,
            // The others keep no keys in order.
            _ if self.call == Call::Ycsb(Mix::E) => kind == Kind::Etcd,
            Kind::Kvrocks => true,
            Kind::Redis | Kind::Valkey => !matches!(self.scenario, Scenario::Large | Scenario::Text),
            Kind::Etcd => self.copies() == 3 && !matches!(self.scenario, Scenario::Thin | Scenario::Skewed),
        }
    }
}

/// The workloads of `scenarios` with these names, or all without any. They are ordered by setup, and gets
/// come before sets.
///
/// # Errors
/// When a name is not that of a workload of these scenarios.
pub fn choose(scenarios: &[Scenario], names: &[String]) -> Result<Vec<Workload>> {
    let mut all = Vec::new();
    for &scenario in scenarios {
        let calls: &[(Call, &[usize])] = match scenario {
            Scenario::Separate => &[
                (Call::Get, &[1, 16, 256]),
                (Call::Scan, &[16]),
                (Call::Set, &[1, 16, 256]),
                (Call::ReplicatedSet, &[1, 16, 256]),
            ],
            Scenario::Thin | Scenario::Shared => {
                &[Call::Get, Call::Set, Call::ReplicatedSet].map(|call| (call, &[256][..]))
            }
            Scenario::Large | Scenario::Text => &[(Call::Get, &[1, 256]), (Call::Set, &[256])],
            Scenario::Pinned => {
                &[Call::Get, Call::UnaryGet, Call::Set, Call::UnarySet].map(|call| (call, &[256][..]))
            }
            Scenario::Skewed => &[
                (Call::HotCounter, &[1, 256]),
                (Call::ReplicatedHotCounter, &[256]),
                (Call::AgedQueue, &[1, 16]),
            ],
            Scenario::Ycsb => &Mix::ALL.map(|mix| (Call::Ycsb(mix), &[256][..])),
        };
        for &(call, callers) in calls {
            all.extend(callers.iter().map(|&callers| Workload { scenario, call, callers }));
        }
    }
    let known: BTreeSet<_> = all.iter().map(|workload| workload.name()).collect();
    for name in names {
        ensure!(known.contains(name), "these scenarios have no workload {name}: choose from {known:?}");
    }
    all.retain(|workload| names.is_empty() || names.contains(&workload.name()));
    all.sort_by_key(|workload| (workload.setup(), workload.call, *workload));
    all.dedup();
    Ok(all)
}
