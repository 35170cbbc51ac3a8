//! The warnings of `ebla status`. Each kind has an id that never changes.
//!
//! The id stands in a row of the runbook, in a label of `ebla_status_warnings_count` and in a rule of
//! `docs/alerts.yml`: `ebla/tests/program/manual.rs` compares them.

macro_rules! warnings {
    ($($(#[$meta:meta])* $name:ident = $text:literal;)*) => {
        /// The subject of a warning of `ebla status`.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum WarningId { $($(#[$meta])* $name),* }

        impl WarningId {
            /// Every kind of warning.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];

            /// The id as people and programs read it.
            #[must_use]
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }
        }
    };
}

warnings! {
    /// A master is down or cut off.
    MasterUnreachable = "master-unreachable";
    /// The cluster has two masters, and none may go.
    TwoMasters = "two-masters";
    /// A tablet server has seen newer metadata than the masters have.
    OldMetadata = "old-metadata";
    /// A tablet server of another cluster comes to these masters.
    OtherCluster = "other-cluster";
    /// No tablet server has registered.
    NoServers = "no-servers";
    /// A tablet server has been silent for seconds.
    ServerSilent = "server-silent";
    /// A tablet server that holds copies is down.
    ServerDown = "server-down";
    /// A tablet server that holds no copies is down.
    ServerDownEmpty = "server-down-empty";
    /// The process of a tablet server is stopping.
    ServerStopping = "server-stopping";
    /// The rows of tablets can be neither read nor written.
    TabletsNotServing = "tablets-not-serving";
    /// Tablets have fewer copies in sync than their tables want.
    CopiesMissing = "copies-missing";
    /// Copies of a tablet share a zone or a host, although other servers could hold them.
    CopiesMisplaced = "copies-misplaced";
    /// Copies hold another history than their leaders.
    CopiesDiverged = "copies-diverged";
    /// Copies have writes that no leader has folded for long.
    WritesNotFolded = "writes-not-folded";
    /// Copies differ without a majority, or cannot be read: a person has to decide.
    CopiesDoubtful = "copies-doubtful";
    /// A tablet server has met damage in its data files.
    FilesDamaged = "files-damaged";
    /// The disk of a tablet server does not answer.
    DiskHangs = "disk-hangs";
    /// The disk of a tablet server is much slower than those of the others.
    DiskSlow = "disk-slow";
    /// The disk of a tablet server is almost full.
    DiskFull = "disk-full";
    /// Tablets have a leader that was appointed with too few answers.
    LeadersDegraded = "leaders-degraded";
    /// An operator let tablets continue without copies that they needed.
    CopiesLeftOut = "copies-left-out";
    /// A former leader is offline and may have writes that no other copy has.
    WritesAwaited = "writes-awaited";
    /// Failovers dropped writes, and an operator has yet to decide about them.
    WritesLost = "writes-lost";
    /// The clock of a machine is wrong.
    ClockWrong = "clock-wrong";
    /// A tablet server issues timestamps from the future.
    TimestampsAhead = "timestamps-ahead";
    /// A certificate or its CA ends soon.
    CertificateEnds = "certificate-ends";
    /// Some servers take plain connections, and others refuse them.
    PlainConnections = "plain-connections";
    /// Some servers ask for no access tokens, and others do.
    TokensNotAsked = "tokens-not-asked";
    /// A process tells others an address such as 0.0.0.0.
    WildcardAddress = "wildcard-address";
    /// A tablet server lacks a master key of encrypted tables.
    MasterKeyMissing = "master-key-missing";
    /// A tablet server would lack a master key of encrypted tables after a restart.
    MasterKeyAtRisk = "master-key-at-risk";
    /// Some masters or tablet servers run a release that does not know the newest version of the cluster.
    UpgradeUnderWay = "upgrade-under-way";
    /// All members know a newer version than the cluster works with.
    UpgradeNotFinalized = "upgrade-not-finalized";
    /// An operator has paused the balancer.
    BalancerPaused = "balancer-paused";
    /// Scheduled backups fail.
    BackupsFail = "backups-fail";
    /// A schedule names a table that does not exist.
    BackupTableMissing = "backup-table-missing";
    /// Tablets have lost every copy of their data.
    TabletsLost = "tablets-lost";
    /// The process of a tablet server often does not run.
    ServerStalls = "server-stalls";
    /// Round trips to a tablet server take much longer than to the others of its zone.
    NetworkSlow = "network-slow";
    /// The constraints of a table may disagree with its rows.
    ConstraintsUnchecked = "constraints-unchecked";
    /// The target of a continuous backup is far behind.
    BackupLags = "backup-lags";
    /// A standby is far behind its source.
    StandbyLags = "standby-lags";
    /// Another cluster was promoted, and this one still takes writes.
    TimelineForked = "timeline-forked";
    /// A drill could not prove a restore.
    DrillFailed = "drill-failed";
    /// The drills of a schedule have proven nothing for two intervals.
    DrillOverdue = "drill-overdue";
}

impl WarningId {
    /// A warning of this kind.
    pub(crate) fn says(self, text: impl Into<String>) -> Warning {
        Warning { id: self, text: text.into() }
    }
}

/// A line of `ebla status`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Warning {
    pub id: WarningId,
    /// What is wrong, and what to do about it.
    pub text: String,
}
