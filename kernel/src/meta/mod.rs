//! The metadata core: who serves which range of keys.
//!
//! - Every master runs [`apply()`] over the same commands in the same order, and so all of them hold
//!   the same [`State`]. Guards are evaluated there, never when a command is proposed.
//! - Work that takes more than one command is a record ([`Job`]), so that any master continues or
//!   ends it.
//! - Only the leading master runs the control core ([`Control`]). It reads the state and proposes
//!   the next command. Nothing else in this folder knows it.
//! - A new record of the state gets a file that imports no guard. Otherwise `state.rs` and the guards import
//!   each other, and people have to read them as one.
//!
//! **One election, step by step.** Tablet 1 has three copies in sync and a write needs two of them
//! (D = 2), so an election needs 3 - 2 + 1 = 2 answers.
//!
//! | Step | Epoch | Who leads |
//! |---|---|---|
//! | server 2, whose copy r2 leads, restarts and registers a new incarnation | 1 | r2, whose run is over |
//! | the control core proposes `Recover`; it is applied | 2 | none |
//! | servers 1 and 3 get a fence: promise epoch 2, say where your log ends | 2 | none |
//! | r1 answers `e1:12`, r3 answers `e1:11`: two answers are enough | 2 | none |
//! | `Appoint` names r1, which has the greatest (last epoch, position) | 2 | r1 |
//!
//! The golden script `kernel/tests/scripts/meta/best_candidate` plays such an election with every message.
//!
//! | File | What it holds |
//! |---|---|
//! | `state.rs`, `command.rs` | the records that masters agree on; the commands that change them |
//! | `tablet_changes.rs` | what commands ask for of tablets, as plain data |
//! | `cluster_version.rs`, `command_12.rs` | which members may take part; reads the commands of release 0.1.0 |
//! | `apply.rs`, `rejection.rs`, `reply.rs` | guards and their application; why a command is refused; what it gave |
//! | `tables.rs`, `spec.rs` | tables that come and go; what a table may promise |
//! | `define.rs` | the definitions of tables |
//! | `alter.rs`, `revisions.rs` | changes of a table at a known time; what it had before them |
//! | `edit_tables.rs` | renames, defines and drops several tables at once |
//! | `marks.rs` | the same in two steps, for a commit that also writes rows |
//! | `qualified.rs`, `namespaces.rs` | the names of tables in databases and schemas; the guards and the identity of those |
//! | `identity.rs`, `role.rs` | the oid of a table, its retired storage, and names that are used again; what storage is for |
//! | `purge.rs` | which retired storage goes next |
//! | `registration.rs`, `duty.rs` | runs of servers; servers that are drained, decommissioned, forgotten |
//! | `dead_servers.rs`, `left_journals.rs` | servers that are declared dead; servers that may hold undelivered `crdt` writes |
//! | `in_sync.rs`, `replicas.rs` | who joins and leaves an in-sync set; copies that come and go |
//! | `job.rs`, `split.rs`, `merge.rs` | jobs; which splits and merges are allowed |
//! | `guarantees.rs`, `reconfigure.rs` | R, D, level and retention of a table; the job that changes them |
//! | `safe_defaults.rs` | which tables get more copies; what version 6 raises in older tables |
//! | `copies.rs` | the copies of a standby's tables, and those that their users have declared |
//! | `succession.rs` | the commit of a split or a merge |
//! | `backup.rs`, `schedule.rs` | records of backups, restores and schedules |
//! | `drill.rs`, `drill_record.rs` | restores that are compared with the cluster, and when they are due; their results |
//! | `totals.rs` | the size of a backup, a restore or a drill |
//! | `backup_holds.rs`, `losses.rs` | the old versions that backups need; when a table last lost writes |
//! | `archive.rs`, `archive_guards.rs` | records of continuous backups and standbys; what these add to every command |
//! | `rounds.rs`, `standby.rs` | the steps of a source; those of a standby |
//! | `masters.rs`, `master_steps.rs` | the members of the metadata group; the steps in which they change |
//! | `journal.rs`, `refound.rs` | metadata as tablet servers keep it; a new group on that |
//! | `access_token.rs`, `access.rs` | access tokens; how masters create, change and revoke them |
//! | `issuer.rs` | the identity provider whose users share an access token |
//! | `keys.rs` | keys of encrypted tables |
//! | `owed.rs` | which deposed leaders may alone hold acknowledged writes |
//! | `unclean.rs` | tablets that continue without copies that they needed, because an operator says so |
//! | `memory_reset.rs` | tablets that lost every copy and restart empty |
//! | `past.rs` | what the state remembers of reigns, deposed leaders and unclean recoveries, as plain data |
//! | `history.rs` | whether metadata is as new as what a server has seen |
//! | `snapshot.rs` | the state as bytes, and its hash |
//! | `control/` | which command the leading master proposes next |
//!
//! Nothing here knows how commands travel, where state is stored or what time it is.

mod access;
mod access_token;
mod alter;
mod apply;
mod archive;
mod archive_guards;
mod backup;
mod backup_holds;
mod cluster_version;
mod command;
mod command_12;
mod control;
mod copies;
mod dead_servers;
mod define;
mod drill;
mod drill_record;
mod duty;
mod edit_tables;
mod guarantees;
mod history;
mod identity;
mod in_sync;
mod issuer;
mod job;
mod journal;
mod keys;
mod left_journals;
mod limits;
mod losses;
mod marks;
mod master_steps;
mod masters;
mod memory_reset;
mod merge;
mod namespaces;
mod owed;
mod past;
mod purge;
mod qualified;
mod reconfigure;
mod refound;
mod registration;
mod rejection;
mod replicas;
mod reply;
mod revisions;
mod role;
mod rounds;
mod safe_defaults;
mod schedule;
mod snapshot;
mod spec;
mod split;
mod standby;
mod state;
mod succession;
mod tables;
mod tablet_changes;
mod totals;
mod unclean;

pub use access_token::{
    AccessToken, AccessTokens, NewAccessToken, SecretHash, TokenLimits, TokenLimitsChange,
};
pub use apply::apply;
pub use archive::{
    Archive, Batch, DatedImage, Demotion, End, Fork, Gap, LostWrites, Round, RoundFile, SourceStep,
    StagedFile, Stall, Stalls, Standby, StandbyStep, TableImage, Timeline,
};
pub use backup::{
    BackupJob, BackupStep, BackupWish, Ledger, MissingServers, NewTable, RefusedWish, RestoreJob,
    RestoreStep, RestoreWish, RestoredReplica,
};
pub use backup_holds::BackupHold;
pub use cluster_version::ClusterVersion;
pub use command::{Command, CommandError, RegisterServer};
pub use control::{
    Control, Effect, Fence, FenceAnswer, GaveUp, Input, SealOrder, Settings, TransferRefusal, UncleanRefusal,
};
pub use dead_servers::{Cost, Costs};
pub use define::check_first as check_first_definitions;
pub use drill::DrillStep;
pub use drill_record::{Drill, DrillFailure, DrillRecord, Proof, Skip};
pub use guarantees::{GuaranteeChange, Guarantees, ReconfigureJob};
pub use history::{HeldReplica, MetaVersion, Seen};
pub use in_sync::PROGRESS_IN_SYNC;
pub use issuer::{BadIssuer, Issuer, IssuerKey, PublicKey};
pub use job::{Job, JobEnd, JobKind, JobState, MoveJob, Origin, TransferJob, Wish};
pub use journal::{journal_entry, journal_with, read_journal};
pub use keys::{KeyChange, Keyring, WrappedKey};
pub use left_journals::JournalReport;
pub use masters::{
    MasterGroup, MasterRefusal, MasterStanding, MasterStep, MasterWork, Member, VoterChange, missed_after,
};
pub use merge::{MergeJob, MergeStep};
pub use past::{Owed, Reign, Unclean};
pub use qualified::{
    DEFAULT_DATABASE, PUBLIC_SCHEMA, QualifiedName, database_of, is_built_in_namespace, is_namespace,
    is_qualified_name, last_part, lies_in, local_name, local_name_beside, name_beside, namespace_name,
    namespaces_of, stored_name, suffixed_name,
};
pub use reconfigure::Remaining;
pub use refound::{NewMaster, best_kept};
pub use registration::Runs;
pub use rejection::Rejection;
pub use reply::{Changes, Comparison, Registered, Reply};
pub use revisions::{Alteration, Revision, Revisions, TableEdit};
pub use role::TableRole;
pub use schedule::{Schedule, SchedulePast};
pub use snapshot::{
    SnapshotError, decode_snapshot, encode_snapshot, encode_snapshot_without_keys, state_hash,
};
pub use spec::{
    AutoMerge, BadTable, Eviction, FEEDS_TABLE, LOCKS_TABLE, Policy, REDO_TABLES, SECRETS_TABLE,
    SYSTEM_TABLES, Superseded, TableChange, TableKind, TableSpec, check_table_name, cut_ranges, draft_name,
    draft_of, hidden_mirror_name, is_feed_table, is_kept_by_clients, is_of_version_4, is_scratch_name,
    is_system_name, retired_of,
};
pub use split::{BadSplitPoint, check_split_keys, split_keys};
pub use state::{
    ClusterId, Duty, Emptied, FormerLeader, Leader, Move, Parent, Replica, Server, State, Table, Tablet,
};
pub use succession::{Succession, SuccessionCommit};
pub use tablet_changes::{Appointment, InSyncChange, NewBeginning, NewTablet, ReplicaChange};
pub use totals::Totals;
pub use unclean::UncleanRecovery;
