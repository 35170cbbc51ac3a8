//! The commands of the metadata log. A command is a value: it can be printed, encoded and
//! replayed. It carries everything that is not deterministic: ids, times, placement.

use super::access_token::{NewAccessToken, SecretHash, TokenLimitsChange};
use super::backup::{BackupStep, RefusedWish, RestoreStep};
use super::cluster_version::ClusterVersion;
use super::command_12;
use super::guarantees::GuaranteeChange;
use super::issuer::{Issuer, IssuerKey};
use super::job::{JobEnd, Origin, TransferJob, Wish};
use super::keys::{KeyChange, WrappedKey};
use super::left_journals::JournalReport;
use super::masters::MasterStep;
use super::merge::MergeStep;
use super::past::Reign;
use super::registration::Runs;
use super::rejection::Rejection;
use super::revisions::Alteration;
use super::schedule::Schedule;
use super::spec::{TableChange, TableSpec};
use super::state::{ClusterId, Duty};
use super::succession::SuccessionCommit;
use super::tablet_changes::{Appointment, InSyncChange, NewBeginning, NewTablet, ReplicaChange};
use super::unclean::UncleanRecovery;
use crate::access::Grant;
use crate::ddl::{DdlCommit, Outcome};
use crate::definition::{Definition, Definitions};
use crate::ids::{Attempt, DiskGeneration, Epoch, Incarnation, JobId, ServerId, TableId, TabletId};
use crate::mutated;
use crate::shape::{KeepChange, Shape};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The newest version of the command layout, the first byte of every command. A master that reads one that it
/// does not know must halt: skipping it would split the group.
pub const COMMAND_FORMAT: u8 = 17;

/// That of all commands that do not need version 6.
const FORMAT_16: u8 = 16;

/// That of release 0.2.0. Later formats only add commands.
const FORMAT_13: u8 = 13;

/// One change of the metadata.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Command {
    /// Forms the cluster; nothing is done before it. A second one changes nothing.
    InitCluster {
        /// The cluster's name.
        cluster_id: ClusterId,
        /// Master id to the number of its data directory.
        masters: BTreeMap<u64, u64>,
    },
    /// A server process presents itself, whose data directory only counts its starts.
    RegisterServer(RegisterServer),
    /// Creates a table with its tablets.
    CreateTable {
        /// Its name.
        name: String,
        /// Its promises.
        spec: TableSpec,
        /// Its tablets in key order, placed.
        tablets: Vec<NewTablet>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Changes what may be changed of a table.
    ChangeTable {
        /// Which.
        table: TableId,
        /// What.
        change: TableChange,
    },
    /// Removes a table and its tablets.
    DropTable {
        /// Which.
        table: TableId,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Raises the epochs of tablets that need a leader.
    Recover {
        /// Tablets and their epochs as the proposer knows them.
        tablets: Vec<(TabletId, Epoch)>,
    },
    /// Gives recovering tablets their leaders.
    Appoint {
        /// Whom.
        appointments: Vec<Appointment>,
    },
    /// Lets every master compare its state with the proposer's; changes nothing.
    CompareState {
        /// Index of the last command that the proposer's state held.
        applied: u64,
        /// Hash of that state.
        hash: u64,
    },
    /// Changes in-sync sets, each on its own, as a leader asks for.
    AlterInSync {
        /// The server that leads, and its run.
        proposer: (ServerId, Incarnation),
        /// What it asks for.
        changes: Vec<InSyncChange>,
    },
    /// Adds and removes copies, each on its own.
    ChangeReplicas {
        /// What is to change.
        changes: Vec<ReplicaChange>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Says what a server is wanted for from now on.
    SetDuty {
        /// Which.
        server: ServerId,
        /// What for.
        duty: Duty,
    },
    /// Forgets a server that is to leave and holds nothing.
    ForgetServer {
        /// Which.
        server: ServerId,
    },
    /// Starts a job, with its first attempt. For a split this is the intent.
    StartJob {
        /// What it is to do.
        wish: Wish,
        /// Who wants it.
        origin: Origin,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Ends a job before its commit point: a compare-and-set on its record, final for its
    /// attempt (m29). For a split this is the abort.
    EndJob {
        /// Which.
        job: JobId,
        /// The attempt that is ended; none for whichever is under way.
        attempt: Option<Attempt>,
        /// How it ends.
        end: JobEnd,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Takes a merge a step further, or back: a compare-and-set on its attempt.
    ChangeMerge {
        /// Which.
        job: JobId,
        /// The attempt that it is at.
        attempt: Attempt,
        /// The step.
        step: MergeStep,
    },
    /// The commit point of a split or a merge: the parents are retired, their children are
    /// there.
    CommitSuccession {
        /// The server that leads the parents, and its run.
        proposer: (ServerId, Incarnation),
        /// What it asks for, of every parent in key order.
        commits: Vec<SuccessionCommit>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Restarts tablets of memory tables empty after the loss of every copy, each on its own.
    Empty {
        /// Which, and where.
        tablets: Vec<NewBeginning>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Pauses automatic splits, merges and moves, or resumes them. Lost copies are replaced either way.
    PauseBalancer {
        /// Whether it is to pause.
        paused: bool,
    },
    /// Takes a backup a step further: a compare-and-set on its attempt.
    ChangeBackup {
        /// Which.
        job: JobId,
        /// The attempt that it is at.
        attempt: Attempt,
        /// The step.
        step: BackupStep,
    },
    /// Takes a restore a step further: a compare-and-set on its attempt.
    ChangeRestore {
        /// Which.
        job: JobId,
        /// The attempt that it is at.
        attempt: Attempt,
        /// The step.
        step: RestoreStep,
    },
    /// Sets the schedule of a target.
    SetSchedule {
        /// What.
        schedule: Box<Schedule>,
    },
    /// A backup of a schedule could not even be begun.
    FailSchedule {
        /// URL of the target.
        url: String,
        /// Why, and what to do about it.
        error: String,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Removes the schedule of a target; its backups stay.
    RemoveSchedule {
        /// URL of the target.
        url: String,
    },
    /// Notes that leadership was handed over for an operator, as a job that is done.
    RecordTransfer {
        /// What went where.
        transfer: TransferJob,
        /// When it was ordered, milliseconds since 1970.
        started_ms: u64,
        /// When the other copy led.
        ended_ms: u64,
    },
    /// Notes a backup or a restore that was refused before it began, for audits.
    RecordRefusal {
        /// What was asked for, as far as that is known.
        wish: RefusedWish,
        /// Why not.
        error: String,
        /// When it was asked for, milliseconds since 1970.
        started_ms: u64,
        /// When it was refused.
        ended_ms: u64,
    },
    /// A server process presents itself, and what its data directory knows of earlier runs.
    RegisterRun(RegisterServer, Runs),
    /// A leading master names its reign, before anything else that it puts into the log.
    BeginReign {
        /// Random.
        reign: Reign,
    },
    /// What a server alone had of tablets that it led, up to these epochs, is gone from its logs and
    /// stands in its loss ledger.
    TakeWord {
        /// Whose.
        server: ServerId,
        /// Of what.
        tablets: Vec<(TabletId, Epoch)>,
    },
    /// Lets tablets continue without copies that an election needs, each on its own: an operator says that
    /// those are gone for good. Since format 13.
    RecoverUnclean {
        /// Which, and with what.
        tablets: Vec<UncleanRecovery>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Creates an access token. Since format 13.
    CreateAccessToken {
        /// What.
        token: Box<NewAccessToken>,
    },
    /// Revokes an access token. Since format 13.
    RevokeAccessToken {
        /// Its name.
        name: String,
    },
    /// Gives an access token another secret. Since format 13.
    RotateAccessToken {
        /// Its name.
        name: String,
        /// The new secret.
        secret: SecretHash,
        /// Until when the present one is accepted, milliseconds since 1970.
        former_until_ms: u64,
    },
    /// Changes how much servers take from the holder of an access token. Since format 13.
    LimitAccessToken {
        /// Its name.
        name: String,
        /// What is to change.
        change: TokenLimitsChange,
    },
    /// Creates an encrypted table with its tablets. Since format 13.
    CreateEncryptedTable {
        /// Its name.
        name: String,
        /// Its promises.
        spec: TableSpec,
        /// Its tablets in key order, placed.
        tablets: Vec<NewTablet>,
        /// When, milliseconds since 1970.
        time_ms: u64,
        /// Its first key.
        key: WrappedKey,
    },
    /// Changes the keys of an encrypted table. Since format 13.
    ChangeKeys {
        /// Which.
        table: TableId,
        /// What.
        change: KeyChange,
    },
    /// Raises the version of the cluster: every member must know it from now on. Since format 13.
    Finalize {
        /// The new version.
        version: ClusterVersion,
    },
    /// Changes the members of the metadata group. Raft is told of it when it is applied. Since format 13.
    ChangeMasters {
        /// Addresses of the masters that formed the cluster: they count before the first such change.
        founders: BTreeMap<u64, String>,
        /// What.
        step: MasterStep,
    },
    /// Creates a table of another shape than rows, with its tablets. Since format 13.
    CreateShapedTable {
        /// Its name.
        name: String,
        /// Its promises.
        spec: TableSpec,
        /// Its shape, which the promises do not say when they are stored.
        shape: Shape,
        /// Its tablets in key order, placed.
        tablets: Vec<NewTablet>,
        /// When, milliseconds since 1970.
        time_ms: u64,
        /// Its first key, if it is encrypted.
        key: Option<WrappedKey>,
    },
    /// Changes how long a table keeps what it holds. Since format 13.
    ChangeKeep {
        /// Which.
        table: TableId,
        /// What.
        change: KeepChange,
    },
    /// Says where the leaders of a table are wanted. Since format 13.
    SetLeaderZone {
        /// Which.
        table: TableId,
        /// The zone; empty: anywhere.
        zone: String,
    },
    /// Starts a job that gives a table other guarantees. Since format 14.
    StartReconfiguration {
        /// Which.
        table: TableId,
        /// What is to change.
        change: GuaranteeChange,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Takes a job that reconfigures a table as far as its tablets allow. Since format 14.
    AdvanceReconfiguration {
        /// Which.
        job: JobId,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Gives up servers for good, with everything that only they have. Since format 14.
    DeclareDead {
        /// Which.
        servers: BTreeSet<ServerId>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// A server has delivered the journals of copies that left it, except those that it names. Since format 14.
    ReportJournals(JournalReport),
    /// Creates a table that has definitions from the start, with its tablets. Since format 14.
    CreateDefinedTable {
        /// Its name.
        name: String,
        /// Its promises.
        spec: Box<TableSpec>,
        /// Its shape, which the promises do not say when they are stored.
        shape: Shape,
        /// Its tablets in key order, placed.
        tablets: Vec<NewTablet>,
        /// When, milliseconds since 1970.
        time_ms: u64,
        /// Its first key, if it is encrypted.
        key: Option<WrappedKey>,
        /// Its first definitions.
        definitions: Definitions,
    },
    /// Sets or removes a definition: a compare-and-set on its version. Since format 14.
    Define {
        /// Whose.
        table: TableId,
        /// The new content, with the version that it replaces; 0 for none.
        definition: Definition,
        /// Whether to remove it instead.
        removes: bool,
    },
    /// Creates an access token for the users of an identity provider. Since format 14.
    CreateJwtToken {
        /// What. Its secret is ignored.
        token: Box<NewAccessToken>,
        /// Whose JWTs it accepts.
        issuer: Issuer,
    },
    /// Replaces the keys of such a token. Since format 14.
    SetTokenKeys {
        /// Its name.
        name: String,
        /// The new keys.
        keys: Vec<IssuerKey>,
    },
    /// Changes the settings or a definition of a table, and keeps what it had for backups. Since format 15.
    AlterTable {
        /// Which.
        table: TableId,
        /// What.
        alteration: Alteration,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Renames, defines and drops tables, all or none. Since format 15.
    EditTables {
        /// One for each table.
        edits: Vec<super::revisions::TableEdit>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// As `CreateJwtToken`, with keys that the leading master fetches. Since format 15.
    CreateJwksToken {
        /// The token.
        token: Box<NewAccessToken>,
        /// With its present keys.
        issuer: Issuer,
        /// Where they are.
        url: String,
    },
    /// As `SetTokenKeys`, with keys that the leading master has fetched. Since format 15.
    SetFetchedKeys {
        /// The name of the token.
        name: String,
        /// Where they are.
        url: String,
        /// The new keys.
        keys: Vec<IssuerKey>,
        /// It has no effect unless the token still has this URL.
        is_refresh: bool,
    },
    /// Checks edits as `EditTables` does, and only marks their tables. Since format 16.
    PrepareTables {
        /// Whose.
        commit: DdlCommit,
        /// One for each table.
        edits: Vec<super::revisions::TableEdit>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Applies or discards the marked edits of a commit. Since format 16.
    ResolveTables {
        /// Whose.
        commit: DdlCommit,
        /// What its decision row says, if it has one.
        outcome: Outcome,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Takes the continuous backup a step further. Since format 16.
    ChangeSource {
        /// The step.
        step: Box<super::archive::SourceStep>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Takes a standby a step further. Since format 16.
    ChangeStandby {
        /// The step.
        step: Box<super::archive::StandbyStep>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
    /// Takes the drills of a target a step further. Since format 17.
    ChangeDrill {
        /// The target.
        url: String,
        /// The step.
        step: Box<super::drill::DrillStep>,
        /// When, milliseconds since 1970.
        time_ms: u64,
    },
}

/// How a server process presents itself.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RegisterServer {
    /// The cluster that its data directory names.
    pub cluster_id: Option<ClusterId>,
    /// The server id that its data directory names.
    pub server_id: Option<ServerId>,
    /// The number of its data directory.
    pub disk_generation: DiskGeneration,
    /// The random number of its run.
    pub boot_id: u64,
    /// How often its data directory was opened, this run among them.
    pub starts: u64,
    /// HOST:PORT under which clients reach it.
    pub address: String,
    /// Its failure zone.
    pub zone: String,
    /// When, milliseconds since 1970.
    pub time_ms: u64,
}

impl RegisterServer {
    /// A server that comes for the first time, at 0 ms. Its data directory is new, and has the same number as
    /// this first run.
    #[must_use]
    pub fn first(number: u64, address: &str) -> Self {
        Self {
            cluster_id: None,
            server_id: None,
            disk_generation: DiskGeneration(number),
            boot_id: number,
            starts: 1,
            address: address.to_owned(),
            zone: String::new(),
            time_ms: 0,
        }
    }
}

/// A command that this version cannot read. Always fatal for the master that meets it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CommandError {
    /// No bytes.
    Empty,
    /// Written by another version.
    UnknownFormat(u8),
    /// Not a command.
    Malformed(String),
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("the metadata command is empty"),
            Self::UnknownFormat(format) => write!(
                f,
                "this version does not know metadata command format {format}, only {} to {COMMAND_FORMAT}: start the version that wrote it",
                command_12::FORMAT
            ),
            Self::Malformed(reason) => write!(f, "the metadata command is malformed: {reason}"),
        }
    }
}

impl std::error::Error for CommandError {}

impl Command {
    /// Creates a table of any shape; one that has a key is encrypted.
    #[must_use]
    pub fn create_table(
        (name, time_ms): (String, u64),
        spec: TableSpec,
        tablets: Vec<NewTablet>,
        key: Option<WrappedKey>,
    ) -> Self {
        match (spec.shape, key) {
            (Shape::Rows, None) => Self::CreateTable { name, spec, tablets, time_ms },
            (Shape::Rows, Some(key)) => Self::CreateEncryptedTable { name, spec, tablets, time_ms, key },
            (shape, key) => Self::CreateShapedTable { name, spec, shape, tablets, time_ms, key },
        }
    }

    /// The first version of the cluster at which masters may propose the command.
    #[must_use]
    pub fn since(&self) -> ClusterVersion {
        // A master that does not know the next version must stop at this command.
        if let Self::Finalize { version } = self {
            return (*version).max(ClusterVersion::OLDEST);
        }
        let is_new = match self {
            Self::StartJob { wish: super::job::Wish::RestorePrefix { .. }, .. }
            | Self::ChangeDrill { .. }
            | Self::ChangeRestore { step: RestoreStep::FallBack { .. }, .. } => true,
            Self::ChangeSource { step, .. } => matches!(**step, super::archive::SourceStep::Stall { .. }),
            Self::CreateAccessToken { token }
            | Self::CreateJwtToken { token, .. }
            | Self::CreateJwksToken { token, .. } => token.grants.iter().any(Grant::needs_sixth_version),
            _ => false,
        };
        if is_new { ClusterVersion::SIXTH } else { ClusterVersion::OLDEST }
    }

    /// The command's bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![if self.since() > ClusterVersion::FIFTH { COMMAND_FORMAT } else { FORMAT_16 }];
        self.serialize(&mut out).expect("writing to a vector does not fail");
        out
    }

    /// The command's bytes, if all members of a cluster of this version read them. Below [`ClusterVersion::OLDEST`]
    /// only `Finalize` passes, so the previous program can return until then.
    ///
    /// # Errors
    /// `NeedsVersion` if an older member would not know the command.
    pub fn encode_for(&self, version: ClusterVersion) -> Result<Vec<u8>, Rejection> {
        let is_allowed = version >= self.since() || matches!(self, Self::Finalize { .. });
        if is_allowed || mutated!(OlderMembersForgotten) {
            return Ok(self.encode());
        }
        Err(Rejection::NeedsVersion(self.since()))
    }

    /// The version that a cluster has reached if its log has a command of this format. Older formats tell nothing.
    #[must_use]
    pub fn version_of_format(format: u8) -> ClusterVersion {
        match format {
            ..FORMAT_16 => ClusterVersion::FIRST,
            FORMAT_16 => ClusterVersion::FIFTH,
            COMMAND_FORMAT.. => ClusterVersion::SIXTH,
        }
    }

    /// Reads a command back.
    ///
    /// # Errors
    /// `CommandError` for bytes that this version has not written.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.split_first() {
            None => Err(CommandError::Empty),
            Some((&(FORMAT_13..=COMMAND_FORMAT), body)) => {
                borsh::from_slice(body).map_err(|error| CommandError::Malformed(error.to_string()))
            }
            Some((&command_12::FORMAT, body)) => {
                command_12::to_13(body).map_err(|error| CommandError::Malformed(error.to_string()))
            }
            Some((&format, _)) => Err(CommandError::UnknownFormat(format)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn commands_survive_encoding() {
        let command = Command::Recover { tablets: vec![(TabletId(7), Epoch(3))] };
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn a_command_has_the_format_of_the_version_that_it_needs() {
        let format = |version| Command::Finalize { version }.encode()[0];
        assert_eq!([5, 6].map(ClusterVersion).map(format), [16, 17]);
        assert_eq!(Command::PauseBalancer { paused: true }.encode()[0], 16);
        assert_eq!([15, 16, 17].map(|format| Command::version_of_format(format).0), [1, 5, 6]);
    }

    #[test]
    fn below_the_oldest_version_only_the_step_to_it_is_written() {
        let (pause, oldest) = (Command::PauseBalancer { paused: true }, ClusterVersion::OLDEST);
        for version in (1..oldest.0).map(ClusterVersion) {
            assert_eq!(pause.encode_for(version), Err(Rejection::NeedsVersion(oldest)));
            assert!(Command::Finalize { version: oldest }.encode_for(version).is_ok());
        }
        assert_eq!(pause.encode_for(oldest), Ok(pause.encode()));
    }

    #[test]
    fn another_format_is_named() {
        for format in [command_12::FORMAT - 1, COMMAND_FORMAT + 1] {
            assert_eq!(Command::decode(&[format, 0]), Err(CommandError::UnknownFormat(format)));
        }
        assert_eq!(Command::decode(&[]), Err(CommandError::Empty));
    }

    proptest! {
        #[test]
        fn garbage_is_an_error_not_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100)) {
            let mut command = vec![COMMAND_FORMAT];
            command.extend(bytes);
            let _ = Command::decode(&command);
        }
    }
}
