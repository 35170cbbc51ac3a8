//! The gRPC services of a master, and the one place where requests of operators arrive. A service
//! checks its input, asks the group and answers; the kernel decides.
//!
//! | File | What it holds |
//! |---|---|
//! | `admin.rs` | `AdminService`: all calls of operators; lists and status itself |
//! | `definitions.rs` | `DefinitionService`: the settings that features keep with a table |
//! | `holds.rs`, `quotas.rs` | `HoldService`: named watches and snapshots; `QuotaService` |
//! | `tables.rs`, `reconfigure.rs` | creates and changes tables; gives them other copies, levels and retentions |
//! | `growth.rs` | gives the tables of a small cluster their copies when servers arrive |
//! | `drop_table.rs`, `drain_table.rs` | drops a table; lets its transactions end first |
//! | `edit_tables.rs` | changes several tables at once; ends abandoned leases |
//! | `marks.rs`, `renewals.rs` | the same in two steps, for a commit that also writes rows; which of those are abandoned |
//! | `leases.rs` | refuses changes to a table that a transaction is altering |
//! | `retired_tables.rs` | purges dropped and replaced tables |
//! | `rights.rs` | what a caller must be allowed, where that depends on what it names |
//! | `job.rs`, `check_job.rs` | starts, lists and ends jobs for operators; dry runs of jobs and other changes |
//! | `split.rs`, `merge.rs`, `moves.rs`, `transfer.rs` | the jobs about tablets; duties of servers |
//! | `unclean_recovery.rs` | tablets that continue without copies that are gone |
//! | `dead_servers.rs` | forgets servers, or declares them dead; what only they may hold |
//! | `backup.rs` | backups, restores and their schedules |
//! | `standby.rs` | `StandbyService`: continuous backups and standbys |
//! | `access.rs`, `key_refresh.rs` | `AccessService`: access tokens; keeps the keys of their issuers current |
//! | `keys.rs` | keys of encrypted tables: new, wrapped by another master key, destroyed |
//! | `balancer.rs` | the state of the balancer, its pause, its reasons |
//! | `summary.rs` | records with what the leading master knows of their health |
//! | `clock_warnings.rs` | clocks that are wrong |
//! | `copy_warnings.rs` | copies that differ or cannot be read, and writes that were lost |
//! | `constraint_warnings.rs` | tables whose constraints may not hold after a loss |
//! | `disk_warnings.rs` | disks that hang or are full |
//! | `slow_warnings.rs` | servers that stall, or whose disk or network is slow |
//! | `leaving_servers.rs` | what holds a server that is being decommissioned |
//! | `protection_warnings.rs` | certificates that end soon, servers that ask less of callers than others |
//! | `warning.rs`, `tablet_faults.rs` | kinds of warnings, each with its id; what is wrong with tablets |
//! | `warning_counts.rs` | how many warnings there are, as a metric |
//! | `peer_reports.rs` | what other masters and tablet servers report of themselves |
//! | `upgrade.rs` | `UpgradeService`: which version of the cluster members know, and the step to the newest |
//! | `migration.rs` | brings the metadata of an old release to the version from which this one serves |
//! | `answers.rs` | answers that several of these give |
//! | `damaged_servers.rs` | whether a server may replace damaged files by empty ones |
//! | `sessions.rs` | `ServerControlService`: the sessions of tablet servers |
//! | `journal.rs` | tells tablet servers the metadata, which they keep for masters that are lost |
//! | `route.rs` | `RouteService`: the map of the cluster, and its changes |
//! | `meta_raft.rs` | `MetaRaftService`: between masters |
//! | `masters.rs` | lists, adds, replaces and removes masters |
//! | `spread_series.rs` | lets the points of a busy series go to several tablets |
//! | `suggest_split.rs` | asks a tablet server for keys at which a tablet can be split |
//! | `workers.rs` | `WorkerService` |

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod answers;
mod backup;
mod balancer;
mod check_job;
pub(crate) mod clock_warnings;
mod constraint_warnings;
mod copy_warnings;
mod damaged_servers;
mod dead_servers;
pub(crate) mod definitions;
mod disk_warnings;
mod drain_table;
mod drop_table;
pub(crate) mod edit_tables;
pub(crate) mod growth;
pub(crate) mod holds;
mod job;
mod journal;
pub(crate) mod key_refresh;
pub(crate) mod keys;
mod leases;
mod leaving_servers;
pub(crate) mod marks;
mod masters;
mod merge;
pub(crate) mod meta_raft;
pub(crate) mod migration;
mod moves;
pub(crate) mod peer_reports;
mod protection_warnings;
pub(crate) mod quotas;
mod reconfigure;
mod renewals;
pub(crate) mod retired_tables;
mod rights;
pub(crate) mod route;
pub(crate) mod sessions;
mod slow_warnings;
mod split;
pub(crate) mod spread_series;
pub(crate) mod standby;
pub(crate) mod suggest_split;
mod summary;
mod tables;
mod tablet_faults;
mod transfer;
mod unclean_recovery;
pub(crate) mod upgrade;
pub(crate) mod warning;
pub(crate) mod warning_counts;
pub(crate) mod workers;

use self::peer_reports::{KnownVersions, PeerProtection};
use self::renewals::Renewals;
use crate::access::Access;
use crate::backup::Backups;
use crate::balancer::Balancer;
use crate::controller::not_leader;
use crate::keys::Keys;
use crate::limits::SETTLE_POLL;
use crate::liveness::Liveness;
use crate::placement::Candidate;
use crate::raft::NoAnswer;
use crate::raft::node::Raft;
use crate::raft::transport::Outbox;
use crate::raft::view::Role;
use crate::roster::{Known, Roster};
use ebla_kernel::meta::{ClusterVersion, Duty, Server, State};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_tls::Transport;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_stream::Stream;
use tonic::Status;

/// A stream of answers.
pub(crate) type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// What every service needs.
#[derive(Clone)]
pub(crate) struct Shared {
    pub id: u64,
    pub roster: Arc<Roster>,
    /// The cluster that this master joined; empty for one that formed it.
    pub cluster_id: String,
    pub raft: Raft,
    pub outbox: Outbox,
    pub liveness: Arc<Liveness>,
    pub access: Arc<Access>,
    pub keys: Arc<Keys>,
    pub balancer: Arc<Balancer>,
    pub backups: Arc<Backups>,
    /// Held from the check of a new name until its command is applied.
    pub naming: Arc<tokio::sync::Mutex<()>>,
    pub renewals: Arc<Renewals>,
    /// How other processes are reached, and how they reach this one.
    pub transport: Transport,
    /// What the other masters ask of their callers.
    pub protection: Arc<PeerProtection>,
    /// Which version of the cluster the other members know.
    pub versions: Arc<KnownVersions>,
    /// Address of the last master that takes this one for a member of another cluster.
    pub claims: Arc<watch::Sender<String>>,
    /// Turns true when the master stops: streams end.
    pub stopping: watch::Receiver<bool>,
}

impl Shared {
    /// The cluster's time, in milliseconds since 1970.
    pub fn now_ms(&self) -> u64 {
        self.liveness.now_ms()
    }

    /// Whether the cluster has a version at which this release serves.
    pub fn is_migrated(&self) -> bool {
        self.raft.view().state().cluster_version() >= ClusterVersion::OLDEST
    }

    /// Refuses a process whose release does not know the version of the cluster.
    pub fn check_version(&self, known: ClusterVersion, process: &str) -> Result<(), ApiError> {
        let needed = self.raft.view().state().cluster_version();
        if known >= needed {
            return Ok(());
        }
        let hint = format!(
            "this cluster runs at version {needed}, and the release of {process} supports only version \
             {known}: start it with the release of the masters"
        );
        tracing::warn!("refused a process: {hint}");
        Err(ApiError::new(Reason::BadRequest, hint))
    }

    /// The masters that vote, for the wire.
    pub fn masters(&self) -> Vec<v1::Master> {
        let all = self.roster.all();
        let voters = all.iter().filter(|(_, known)| known.votes);
        voters.map(|(id, known)| self.master_to_wire(*id, known)).collect()
    }

    /// A master for the wire.
    pub fn master_to_wire(&self, id: u64, known: &Known) -> v1::Master {
        let leader = self.role().leader == Some(id);
        v1::Master { id, address: known.address.clone(), leader }
    }

    pub fn not_leader(&self) -> ApiError {
        let leader = self.raft.view().role().leader.filter(|leader| *leader != self.id);
        not_leader(leader.and_then(|leader| self.roster.address_of(leader)).as_deref())
    }

    /// The answer to a call that the group did not answer.
    pub fn no_answer(&self, why: NoAnswer) -> ApiError {
        match why {
            NoAnswer::NotLeader => self.not_leader(),
            NoAnswer::Overloaded => ApiError::new(Reason::Overloaded, format!("{why}: try again")),
            NoAnswer::Changing => ApiError::new(Reason::Unavailable, format!("{why}: try again")),
            NoAnswer::Lost => ApiError::new(
                Reason::Unavailable,
                format!("{why}: check whether the command took effect, then try again"),
            )
            .indefinite(),
            NoAnswer::Stopped => ApiError::new(Reason::Draining, format!("{why}: ask another one")),
        }
    }

    /// Waits until this master is known to lead and its state is up to date.
    pub async fn confirm_leading(&self) -> Result<(), ApiError> {
        if !self.role().leading {
            return Err(self.not_leader());
        }
        self.raft.read().await.map_err(|why| self.no_answer(why))
    }

    /// Waits until every server that should be here is connected, or was silent for so long that
    /// it counts as down: a new leader knows only those that have come to it.
    pub async fn settle(&self) {
        while self.is_settling() {
            tokio::time::sleep(SETTLE_POLL).await;
        }
    }

    fn is_settling(&self) -> bool {
        let state = self.raft.view().state();
        state.servers().filter(|server| server.duty == Duty::Serves).any(|server| {
            let health = self.liveness.health(server.id);
            health.state == v1::ServerState::Up && !health.connected
        })
    }

    /// Servers that are up and not stopping.
    pub fn candidates(&self) -> Vec<Candidate> {
        self.candidates_in(&self.raft.view().state())
    }

    /// The same for a caller that holds the state. A second read lock would deadlock with a waiting command.
    pub fn candidates_in(&self, state: &State) -> Vec<Candidate> {
        let all = state.servers().map(|server| self.candidate(state, server));
        all.filter(|candidate| candidate.member.serves()).collect()
    }

    /// The servers that stay in the cluster, including those that are offline or drained.
    pub fn members(&self) -> Vec<Candidate> {
        let state = self.raft.view().state();
        state.staying_servers().map(|server| self.candidate(&state, server)).collect()
    }

    fn candidate(&self, state: &State, server: &Server) -> Candidate {
        Candidate {
            id: server.id,
            member: self.liveness.member(server),
            copies: state.tablet_count_on(server.id),
        }
    }

    /// Who leads, as far as this master knows.
    pub fn role(&self) -> Role {
        self.raft.view().role()
    }

    /// For how long no master has led, as far as this one knows: what it has applied may be old.
    pub fn leaderless_for(&self) -> Duration {
        self.role().leaderless_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// Resolves when the master stops.
pub(crate) async fn stopped(mut stopping: watch::Receiver<bool>) {
    // A master that is gone has stopped, too.
    let _ = stopping.wait_for(|stopping| *stopping).await;
}
