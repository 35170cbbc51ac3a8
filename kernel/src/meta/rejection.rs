//! Why the metadata refuses a command: closed, typed, with the record as it stands.

use super::cluster_version::ClusterVersion;
use super::issuer::BadIssuer;
use super::job::{Job, JobKind};
use super::masters::MasterRefusal;
use super::spec::BadTable;
use super::split::BadSplitPoint;
use super::state::{ClusterId, Server, Table, Tablet};
use crate::ids::{JobId, ServerId, TableId, TabletId};
use crate::limits::{
    ACCESS_TOKEN_NAME_BYTES_MAX, BACKUP_EVERY_MS_MIN, BACKUP_KEEP_MAX, BACKUP_TEXT_BYTES_MAX,
    GRANTS_BYTES_MAX, GRANTS_PER_TOKEN_MAX, SERVER_TEXT_BYTES_MAX, SPLIT_CHILDREN_MAX, TABLE_KEYS_MAX,
};
use std::collections::BTreeSet;
use std::fmt;

/// Why a command changed nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// No cluster id yet.
    NotFormed,
    /// The server belongs to another cluster.
    WrongCluster {
        /// This cluster.
        ours: ClusterId,
        /// Its cluster.
        theirs: ClusterId,
    },
    /// The server's directory names an id that this cluster never gave.
    UnknownServer(ServerId),
    /// A later run of the same server is registered.
    Superseded(Box<Server>),
    /// An address or a zone that is too long.
    TextTooLong,
    /// A limit of the cluster is reached.
    LimitReached(&'static str),
    /// The table's name is taken.
    TableExists(Box<Table>),
    /// The table breaks a rule.
    BadTable(BadTable),
    /// The tablets do not cover every key once, or a placement names no usable server.
    BadPlacement,
    /// No such table.
    NoTable(TableId),
    /// No such tablet.
    NoTablet(TabletId),
    /// The tablet's epoch is another.
    StaleEpoch(Box<Tablet>),
    /// The tablet waits for a leader already.
    AlreadyRecovering(Box<Tablet>),
    /// The tablet does not wait for a leader.
    NotRecovering(Box<Tablet>),
    /// The copy is not in the in-sync set, or its data is lost.
    NotEligible(Box<Tablet>),
    /// The run that was to lead is over.
    StaleIncarnation(Box<Tablet>),
    /// The proposer does not lead the tablet.
    NotLeader(Box<Tablet>),
    /// The in-sync set is of another version.
    StaleConfig(Box<Tablet>),
    /// The copy is none of the tablet's.
    NoReplica(Box<Tablet>),
    /// The copy's process or data is another than the one that was meant, or is lost.
    StaleReplica(Box<Tablet>),
    /// The copy is in the set already, or out of it, or leads.
    NothingToChange(Box<Tablet>),
    /// The in-sync set may not become smaller.
    TooFewInSync(Box<Tablet>),
    /// The job is past its commit point.
    JobCommitted(Box<Job>),
    /// The server holds no copy of the tablet.
    NoReplicaOn(TabletId, ServerId),
    /// The server takes no copies any more.
    ServerLeaves(ServerId),
    /// Too few servers would be left for the copies of a table.
    TooFewLeft(ServerId, u8),
    /// No other server may lead.
    LastToServe(ServerId),
    /// The server still holds copies, or is not to leave.
    ServerInUse(ServerId),
    /// The server holds a copy of the tablet already.
    HasReplica(TabletId, ServerId),
    /// The table wants its copies in different zones, and that of the server has one.
    ZoneTaken(TabletId, ServerId),
    /// The copy leads or is in the in-sync set.
    ReplicaIsNeeded(Box<Tablet>),
    /// The tablet has as many copies as its table wants.
    EnoughReplicas(Box<Tablet>),
    /// No such server.
    NoServer(ServerId),
    /// The tablet was split or merged; these took its place.
    Retired(TabletId, BTreeSet<TabletId>),
    /// A split point is not strictly inside of the tablet, or they do not rise.
    BadSplitPoint(Box<BadSplitPoint>),
    /// More tablets than one split makes, or only one.
    BadSplitCount,
    /// Another job is about the tablet.
    JobRuns(Box<Job>),
    /// No such job.
    NoJob(JobId),
    /// The job is over, or past its commit point.
    JobEnded(Box<Job>),
    /// The attempt is not the one under way.
    StaleAttempt(Box<Job>),
    /// The copies that are ready are too few, lack the leader, or one of them is not what it was.
    NotReady(Box<Tablet>),
    /// The copies that are ready for these tablets lie on different servers.
    ReadyApart(Vec<TabletId>),
    /// A tablet cannot be merged with itself.
    SameTablet(TabletId),
    /// The tablets are of different tables, or others lie between them.
    NotNeighbours(Box<Tablet>, Box<Tablet>),
    /// The tablets belong to different tables.
    OtherTable(TabletId, TabletId),
    /// The copies of tablets lie on different servers, and none moves for a merge: two share a zone and should not.
    CopiesApart(TabletId, TabletId),
    /// The tablet has no leader, or not all of its copies are in sync.
    NotWhole(Box<Tablet>),
    /// The copies of the tablets of a merge do not lie together.
    NotGathered(Box<Job>),
    /// A copy of the tablet may still have its rows, so the tablet does not restart empty.
    HasData(Box<Tablet>),
    /// Another backup is under way.
    BackupRuns(Box<Job>),
    /// The table is being brought back from a backup.
    TableRestoring(Box<Table>),
    /// A copy has not taken its rows in yet.
    NotRestored(JobId),
    /// Two tables of a restore would get one name.
    NameTwice(String),
    /// A URL or a name of a backup is too long.
    BackupTextTooLong,
    /// A schedule's times or counts are out of bounds.
    BadSchedule,
    /// No schedule of that target.
    NoSchedule(String),
    /// No access token of that name.
    NoAccessToken(String),
    /// An access token has that name.
    AccessTokenExists(String),
    /// The access token of that name belongs to a certificate.
    NoSecret(String),
    /// The name of an access token is empty, too long, or has other letters than it may.
    BadAccessTokenName,
    /// An access token would have no right, or too many.
    BadAccessTokenRights,
    /// A command about a token for JWTs is invalid.
    Issuer(BadIssuer),
    /// The table of this name is not encrypted.
    NotEncrypted(String),
    /// The keys of the table of this name were destroyed.
    KeyDestroyed(String),
    /// The table of this name has as many keys as a table may have.
    KeysFull(String),
    /// Keys of a table do not continue the present ones, or are too long.
    BadKeys,
    /// A member of an older release, which may still return, would not know the command.
    NeedsVersion(ClusterVersion),
    /// The members of the metadata group stay as they are.
    Masters(MasterRefusal),
    /// The server was declared dead or forgotten.
    ServerRemoved(ServerId),
    /// The server may hold acknowledged writes to the `crdt` table of this name, and to so many others.
    JournalsAwaited(ServerId, String, usize),
    /// A definition breaks a rule, which the text names.
    BadDefinition(&'static str),
    /// The definition has another version than the command expects.
    StaleDefinition,
    /// The table of this name must not be dropped.
    TableProtected(String),
    /// The cluster is a standby, or is demoting.
    Standby,
    /// Only the successor that a demotion has named may promote without force.
    NotSuccessor,
    /// A promotion would keep rows that the source never had together.
    StandbyIncomplete,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotFormed => f.write_str("the cluster is not formed yet: try again"),
            Self::WrongCluster { ours, theirs } => write!(
                f,
                "the data directory belongs to cluster {theirs}, the masters to {ours}: point --masters at \
                 its own cluster; if the masters were started with empty directories, stop them, and start \
                 them with their own or run `ebla masters rebuild`; an empty --data-dir here discards the \
                 rows"
            ),
            Self::UnknownServer(id) => write!(
                f,
                "the data directory belongs to server {}, which this cluster never had: start with an empty --data-dir",
                id.0
            ),
            Self::Superseded(server) => write!(
                f,
                "server {} ran later at {}, and this data directory does not have that run: it is an older copy, or another process uses a copy of it; the masters never accept it again: start with an empty --data-dir",
                server.id.0, server.address
            ),
            Self::TextTooLong => {
                write!(f, "an address or a zone is above {SERVER_TEXT_BYTES_MAX} bytes: shorten it")
            }
            Self::LimitReached(what) => {
                write!(f, "the limit of {what} per cluster is reached: remove some first")
            }
            Self::TableExists(table) => match table.restoring {
                Some(job) => write!(
                    f,
                    "table {} is being restored by job {}: wait for it, cancel it, or choose another name",
                    table.name, job.0
                ),
                None => {
                    write!(f, "table {} already exists: drop it first or choose another name", table.name)
                }
            },
            Self::BadTable(bad) => bad.fmt(f),
            Self::BadPlacement => f.write_str("the tablets could not be placed: try again"),
            Self::NoTable(_) => f.write_str("the table is gone"),
            Self::NoTablet(id) => {
                write!(f, "there is no tablet {}: `ebla tablet list` shows them", id.0)
            }
            Self::StaleEpoch(tablet) => write!(f, "tablet {} is at epoch {}", tablet.id, tablet.epoch),
            Self::AlreadyRecovering(tablet) => {
                write!(f, "tablet {} is already waiting for a leader of {}", tablet.id, tablet.epoch)
            }
            Self::NotRecovering(tablet) => write!(f, "tablet {} is not waiting for a leader", tablet.id),
            Self::NotEligible(tablet) => write!(f, "the copy may not lead tablet {}", tablet.id),
            Self::StaleIncarnation(tablet) => {
                write!(f, "the process that should lead tablet {} has ended", tablet.id)
            }
            Self::NotLeader(tablet) => write!(f, "another process leads tablet {}", tablet.id),
            Self::StaleConfig(tablet) => {
                write!(f, "the in-sync set of tablet {} is at {}", tablet.id, tablet.config_version)
            }
            Self::NoReplica(tablet) => write!(f, "tablet {} has no such copy", tablet.id),
            Self::StaleReplica(tablet) => write!(f, "the copy of tablet {} is a different one", tablet.id),
            Self::NothingToChange(tablet) => {
                write!(f, "the in-sync set of tablet {} needs no change", tablet.id)
            }
            Self::TooFewInSync(tablet) => {
                write!(f, "the in-sync set of tablet {} must not shrink", tablet.id)
            }
            Self::JobCommitted(job) => write!(
                f,
                "job {} is past its commit point and can only finish: wait with `ebla job wait {}`",
                job.id.0, job.id.0
            ),
            Self::NoReplicaOn(tablet, server) => write!(
                f,
                "server {} has no copy of tablet {}: `ebla tablet describe {}` shows the servers that have one",
                server.0, tablet.0, tablet.0
            ),
            Self::ServerLeaves(id) => write!(
                f,
                "server {} is drained or being decommissioned and takes no copies: choose another, see `ebla server list`",
                id.0
            ),
            Self::TooFewLeft(id, replicas) => write!(
                f,
                "without server {} too few servers would take copies for tables with {replicas}: start another first, or activate one that `ebla server list` shows as drained",
                id.0
            ),
            Self::LastToServe(id) => write!(
                f,
                "only server {} may lead, so no other could take over its tablets: start another first, or activate one that `ebla server list` shows as drained",
                id.0
            ),
            Self::ServerInUse(ServerId(id)) => write!(
                f,
                "server {id} still holds copies or is not being decommissioned: run `ebla server \
                 decommission {id}` and wait until it holds none; if it is permanently lost, see `ebla \
                 server declare-dead {id} --dry-run`"
            ),
            Self::ServerRemoved(id) => write!(
                f,
                "server {} was declared dead or forgotten, and the masters never accept it again: to use its machine, start a tablet server there with an empty --data-dir",
                id.0
            ),
            Self::JournalsAwaited(ServerId(id), table, others) => {
                write!(f, "server {id} may hold the only copy of acknowledged writes to table {table}")?;
                if *others > 0 {
                    write!(f, " and {others} more")?;
                }
                write!(
                    f,
                    ": start it with its data directory, and it delivers them; if its data is permanently \
                     lost, see `ebla server declare-dead {id} --dry-run`"
                )
            }
            Self::HasReplica(tablet, server) => {
                write!(f, "server {} already has a copy of tablet {}: choose another", server.0, tablet.0)
            }
            Self::ZoneTaken(tablet, server) => write!(
                f,
                "the zone of server {} already has a copy of tablet {}, and its table has --spread zone: choose a server of another zone",
                server.0, tablet.0
            ),
            Self::ReplicaIsNeeded(tablet) => {
                write!(f, "the copy of tablet {} leads or is in sync", tablet.id)
            }
            Self::EnoughReplicas(tablet) => {
                write!(f, "tablet {} has as many copies as its table wants", tablet.id)
            }
            Self::NoServer(id) => {
                write!(f, "there is no server {}: `ebla server list` shows them", id.0)
            }
            Self::Retired(id, successors) => {
                let ids = successors.iter().map(|id| id.0.to_string()).collect::<Vec<_>>();
                let (id, ids) = (id.0, ids.join(", "));
                match successors.len() {
                    1 => write!(f, "tablet {id} is gone, its keys are in tablet {ids}: use that one"),
                    _ => write!(f, "tablet {id} is gone, its keys are in tablets {ids}: use one of them"),
                }
            }
            Self::BadSplitPoint(bad) => bad.fmt(f),
            Self::BadSplitCount => {
                write!(f, "one split makes 2 to {SPLIT_CHILDREN_MAX} tablets: give parts in that range")
            }
            Self::JobRuns(job) => write!(
                f,
                "job {} ({}) is under way: wait with `ebla job wait {}` or cancel it with `ebla job cancel {}`",
                job.id.0,
                job.kind.name(),
                job.id.0,
                job.id.0
            ),
            Self::NoJob(id) => write!(f, "there is no job {}: `ebla job list` shows them", id.0),
            Self::JobEnded(job) => {
                write!(f, "job {} is {} already: nothing was changed", job.id.0, job.state.name())
            }
            Self::StaleAttempt(job) => write!(f, "job {} is at attempt {}", job.id, job.attempt),
            Self::NotReady(tablet) => write!(f, "the copies of tablet {} are not ready", tablet.id),
            Self::ReadyApart(tablets) => {
                write!(f, "the ready copies are on different servers for {tablets:?}")
            }
            Self::SameTablet(id) => {
                write!(f, "tablet {} cannot be merged with itself: name two neighbours", id.0)
            }
            Self::NotNeighbours(one, other) => write!(
                f,
                "tablets {} {} and {} {} are not neighbours: `ebla tablet list TABLE` shows them in order",
                one.id.0, one.range, other.id.0, other.range
            ),
            Self::OtherTable(one, other) => write!(
                f,
                "tablets {} and {} belong to different tables: name two neighbours of one",
                one.0, other.0
            ),
            Self::CopiesApart(one, other) => write!(
                f,
                "the copies of tablets {} and {} are on different servers, and one of the tablets has two \
                 copies in one zone, although its table has --spread zone: bring one of these to a server \
                 of a free zone with `ebla tablet move` first",
                one.0, other.0
            ),
            Self::NotWhole(tablet) => write!(
                f,
                "tablet {} lacks its leader or an in-sync copy: wait until `ebla tablet describe {}` shows \
                 all of them",
                tablet.id.0, tablet.id.0
            ),
            Self::HasData(tablet) => {
                write!(f, "a copy of tablet {} may still have its rows", tablet.id)
            }
            Self::BackupRuns(job) => {
                let backup = match &job.kind {
                    JobKind::Backup(backup) => &backup.wish.backup[..],
                    JobKind::Split(_)
                    | JobKind::Merge(_)
                    | JobKind::Move(_)
                    | JobKind::Restore(_)
                    | JobKind::Transfer(_)
                    | JobKind::Reconfigure(_) => "",
                };
                write!(
                    f,
                    "job {} runs backup {backup}, and only one backup runs at a time: wait with `ebla job \
                     wait {}` or cancel it with `ebla job cancel {}`",
                    job.id.0, job.id.0, job.id.0
                )
            }
            Self::TableRestoring(table) => {
                let job = table.restoring.map_or(0, |job| job.0);
                write!(
                    f,
                    "table {} is being restored by job {job}: wait with `ebla job wait {job}` or cancel it with `ebla job cancel {job}`",
                    table.name
                )
            }
            Self::NotRestored(job) => {
                write!(f, "some copies of the tables of {job} do not have their rows yet")
            }
            Self::NameTwice(name) => {
                write!(
                    f,
                    "two tables would get the name {name}: restore them one by one with --table and --as"
                )
            }
            Self::BackupTextTooLong => write!(
                f,
                "the URL or a name of the backup is above {BACKUP_TEXT_BYTES_MAX} bytes: shorten it"
            ),
            Self::BadSchedule => write!(
                f,
                "a schedule makes a backup every {} s or more, a full one not more often, and keeps 1 to {BACKUP_KEEP_MAX}: choose values in these limits",
                BACKUP_EVERY_MS_MIN / 1_000
            ),
            Self::NoSchedule(url) => {
                write!(f, "there is no schedule to {url}: `ebla backup schedule list` shows them")
            }
            Self::NoAccessToken(name) => {
                write!(f, "there is no access token {name}: `ebla token list` shows them")
            }
            Self::AccessTokenExists(name) => write!(
                f,
                "there is an access token {name}: choose another name, or give it a new secret with `ebla \
                 token rotate {name}`"
            ),
            Self::NoSecret(name) => write!(
                f,
                "access token {name} has no secret: its holder authenticates with a certificate, which \
                 `ebla cert client {name}` renews"
            ),
            Self::Issuer(bad) => bad.fmt(f),
            Self::BadAccessTokenName => write!(
                f,
                "the name of an access token has 1 to {ACCESS_TOKEN_NAME_BYTES_MAX} letters, digits and \
                 characters of _-.@:/ : choose another"
            ),
            Self::BadAccessTokenRights => write!(
                f,
                "an access token has 1 to {GRANTS_PER_TOKEN_MAX} rights with at most {GRANTS_BYTES_MAX} \
                 bytes: name fewer, or wider ones"
            ),
            Self::NotEncrypted(name) => {
                write!(f, "table {name} is not encrypted: `ebla table describe {name}` shows it")
            }
            Self::KeyDestroyed(name) => {
                write!(f, "the keys of table {name} were destroyed, so its values are lost: drop the table")
            }
            Self::KeysFull(name) => write!(
                f,
                "table {name} has {TABLE_KEYS_MAX} keys, and a table can have no more: load its rows into a new \
                 encrypted table"
            ),
            Self::BadKeys => f.write_str("the keys of the table have changed meanwhile: try again"),
            Self::Masters(refusal) => refusal.fmt(f),
            Self::BadDefinition(why) => f.write_str(why),
            Self::StaleDefinition => f.write_str("the definition has changed meanwhile: read it again"),
            Self::TableProtected(name) => write!(
                f,
                "table {name} is protected against deletion: run `ebla table unprotect {name}` first"
            ),
            Self::Standby => f.write_str(
                "this cluster is a standby, and only follows its source: use the source, or see `ebla standby status`",
            ),
            Self::NotSuccessor => f.write_str(
                "no source has named this cluster as its successor: run `ebla standby demote` there first; if the source is lost, give --force",
            ),
            Self::StandbyIncomplete => f.write_str(
                "the tables of this standby are incomplete, and `ebla standby status` tells why: bring the target back, or give --accept-loss",
            ),
            Self::NotGathered(job) => write!(f, "the copies of job {} are not on the same servers", job.id),
            Self::NeedsVersion(version) => write!(
                f,
                "this needs cluster version {version}, and the cluster still runs at an older one to allow \
                 a downgrade: run `ebla upgrade finalize` first"
            ),
        }
    }
}
