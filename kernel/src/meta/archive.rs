//! What the metadata knows of continuous backups and standbys, as plain data. `rounds.rs` and `standby.rs` decide.
//!
//! A *timeline* is the history of one source: a chain of *rounds* at a target. A *standby* applies them.
//!
//! ```text
//!             Start                  Demote               Stored (the last round)
//!   source ──────────▶ source with ──────────▶ demoting ──────────▶ standby ◀── Join ── empty cluster
//!                      a timeline  ◀────────────────────────────────────┘
//!                                               Promote
//! ```

use super::backup::NewTable;
use super::keys::WrappedKey;
use super::schedule::Schedule;
use super::spec::TableSpec;
use super::state::ClusterId;
use crate::definition::Definitions;
use crate::hlc::Hlc;
use crate::ids::{JobId, ServerId, TableId};
use crate::shape::Shape;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeMap, BTreeSet};

/// All of it. A cluster has a timeline or is a standby, never both.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Archive {
    /// The timeline that the cluster writes.
    pub timeline: Option<Timeline>,
    /// The round that is committed, until its manifest is stored (y4).
    pub unsent: Option<Round>,
    /// The timeline that the cluster follows.
    pub standby: Option<Standby>,
    /// The time of the last change of a table in a timeline, in milliseconds since 1970.
    pub dated_ms: u64,
    /// The timelines of the running restores to a moment.
    pub restores: BTreeMap<JobId, String>,
    /// The drills of each target, by its URL. Snapshots have them from version 6 on.
    #[borsh(skip)]
    pub drills: BTreeMap<String, super::drill_record::DrillRecord>,
    /// The prefixes of the running restores that have one. Snapshots have them from version 6 on.
    #[borsh(skip)]
    pub prefixes: BTreeMap<JobId, bytes::Bytes>,
}

impl Archive {
    /// The stalled tables of the timeline and of the unsent round.
    pub(super) fn stalls(&self) -> (Option<&Stalls>, Option<&Stalls>) {
        (self.timeline.as_ref().map(|it| &it.stalled), self.unsent.as_ref().map(|it| &it.stalled))
    }

    /// Puts them back after decoding.
    pub(super) fn set_stalls(&mut self, (of_timeline, of_round): (Option<Stalls>, Option<Stalls>)) {
        if let Some((timeline, stalled)) = self.timeline.as_mut().zip(of_timeline) {
            timeline.stalled = stalled;
        }
        if let Some((round, stalled)) = self.unsent.as_mut().zip(of_round) {
            round.stalled = stalled;
        }
    }
}

/// The timeline of a source.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Timeline {
    /// Its name at the target.
    pub id: String,
    /// The target, which also names its schedule.
    pub url: String,
    /// The timeline that it has left.
    pub fork: Option<Fork>,
    /// Where its first round begins.
    pub began: Hlc,
    /// Where the next round begins: S.
    pub since: Hlc,
    /// The greatest end that a round was given: T. No new leader writes at or below it (y1).
    pub opened: Hlc,
    /// Whether the round that ends at `opened` may be committed.
    pub is_open: bool,
    /// No garbage floor passes this (y6). None after the hold was released.
    pub held: Option<Hlc>,
    /// The hash of the last [`TableImage`] of each table that has a name.
    pub known: BTreeMap<TableId, u64>,
    /// The tables that had a name at `since`.
    pub exported: BTreeSet<TableId>,
    /// Tables whose versions do not follow from the earlier rounds (y7).
    pub broken: BTreeSet<TableId>,
    /// Why the next round is a gap as a whole, if it is.
    pub loss: Option<String>,
    /// The changes of tables after `since`, oldest first.
    pub history: Vec<DatedImage>,
    /// The migrations after `since`.
    pub gaps: Vec<Gap>,
    /// What `since` was when the latest backup of all tables to this target began. A restore from it reads the rounds from there on.
    pub backup_since: Option<Hlc>,
    /// Set while the cluster refuses writes, until its last round is stored.
    pub demotion: Option<Demotion>,
    /// The tables that the rounds leave out (y14). One that is also `broken` comes back with the open round. Release 0.5.0
    /// does not know them, so snapshots name them beside the rest.
    #[borsh(skip)]
    pub stalled: Stalls,
}

/// By table.
pub type Stalls = BTreeMap<TableId, Stall>;

/// A table that is unavailable, so that the rounds go on without its writes.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Stall {
    /// Its name at that time.
    pub name: String,
    /// The rounds have its versions up to here.
    pub since: Hlc,
}

/// Where a timeline has left its parent.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Fork {
    /// The parent.
    pub parent: String,
    /// The ids of the tables there and here. None if the rows at the fork may differ.
    pub inherited: Option<Vec<(TableId, TableId)>>,
}

/// What follows the last round.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Demotion {
    /// The only cluster that may promote without `--force` (y11).
    pub successor: Option<ClusterId>,
    /// The timeline that the cluster follows instead, after it has dropped its tables (y13).
    pub rejoins: Option<String>,
    /// See [`Standby::replicas`].
    pub replicas: Option<u8>,
}

/// A table as rounds describe it: without its rows, and without what only its own cluster needs.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct TableImage {
    /// Its name.
    pub name: String,
    /// Its settings, with the shape `Rows`. A stored spec lacks its shape.
    pub spec: TableSpec,
    /// Its shape.
    pub shape: Shape,
    /// The zone of its leaders; empty for any.
    pub leader_zone: String,
    /// Its definitions, without versions.
    pub definitions: Definitions,
    /// How many keys it has; 0 if they were destroyed, and none unless it is encrypted.
    pub keys: Option<u16>,
}

/// A table from a timestamp on.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct DatedImage {
    /// The first timestamp at which it holds.
    pub ts: Hlc,
    /// The storage.
    pub table: TableId,
    /// None if it was dropped or replaced.
    pub image: Option<TableImage>,
}

/// Timestamps that cannot be restored. Both ends belong to it.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Gap {
    /// The first.
    pub from: Hlc,
    /// The last.
    pub until: Hlc,
    /// The cause, for people.
    pub reason: String,
}

/// A file with the versions of one server.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RoundFile {
    /// Unique within the timeline.
    pub name: String,
    /// Its size at the target.
    pub stored_bytes: u64,
    /// The digest of those bytes, in hexadecimal.
    pub sha256: String,
    /// Names the key that encrypts it; empty for none.
    pub key_id: String,
    /// How many versions it has.
    pub versions: u64,
    /// The tables that it has versions of.
    pub tables: Vec<TableId>,
}

/// A committed round: the content of its manifest.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Round {
    /// Its timeline.
    pub timeline: String,
    /// S.
    pub since: Hlc,
    /// T.
    pub ts: Hlc,
    /// Together they have all versions in (S, T].
    pub files: Vec<RoundFile>,
    /// The files have all versions of these tables up to T.
    pub full: BTreeSet<TableId>,
    /// The changes of tables in (S, T], oldest first.
    pub changes: Vec<DatedImage>,
    /// What cannot be restored of it.
    pub gaps: Vec<Gap>,
    /// Set if it is the last round of its timeline.
    pub end: Option<End>,
    /// The tables whose versions it lacks. Stored as [`Timeline::stalled`] is.
    #[borsh(skip)]
    pub stalled: Stalls,
}

/// The end of a timeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct End {
    /// As [`Demotion::successor`].
    pub successor: Option<ClusterId>,
}

/// A cluster that follows a timeline.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Standby {
    /// The schedule of the source, which a promotion inherits. Its URL is the target.
    pub schedule: Schedule,
    /// The timeline.
    pub timeline: String,
    /// The copies of each tablet; none for as many as the source has.
    pub replicas: Option<u8>,
    /// The timestamp of reads (y9). The least one until the first restore is done.
    pub applied: Hlc,
    /// The index of the last command that changed what the tables are. A read at `applied` needs a map that has it.
    pub defined: u64,
    /// Set once the last round is published.
    pub end: Option<End>,
    /// The batch that is being applied. A promotion finishes it (y12).
    pub begun: Option<Batch>,
    /// As [`Demotion::rejoins`].
    pub rejoins: Option<String>,
    /// The writes that the last rejoin has left behind.
    pub lost: Option<LostWrites>,
}

/// Consecutive rounds that a standby publishes together.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Batch {
    /// Where the first begins. None if a restore has brought all tables.
    pub since: Option<Hlc>,
    /// Where the last ends.
    pub ts: Hlc,
    /// Their files.
    pub files: Vec<StagedFile>,
    /// The tables that change, by their ids in the rounds: the storage here and its image, or none for a drop.
    pub changes: BTreeMap<TableId, Option<(TableId, TableImage)>>,
    /// That of the last round.
    pub end: Option<End>,
}

/// A file of a [`Batch`].
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct StagedFile {
    /// The file.
    pub file: RoundFile,
    /// The tables to take from it: their ids there and here.
    pub tables: Vec<(TableId, TableId)>,
    /// The servers that have it on their disks.
    pub holders: Vec<ServerId>,
}

/// Writes of an old timeline that its child lacks.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct LostWrites {
    /// The old timeline, from which they can be restored.
    pub timeline: String,
    /// The fork.
    pub from: Hlc,
    /// Its end.
    pub until: Hlc,
    /// The names of the tables that changed in between.
    pub tables: Vec<String>,
}

/// A step of a source.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum SourceStep {
    /// Sets a schedule, and begins its timeline unless it has one.
    Start {
        /// The schedule, for all tables.
        schedule: Schedule,
        /// The id of a new timeline.
        timeline: String,
    },
    /// Begins another timeline, because the target has rounds that this metadata does not know.
    Restart {
        /// Its id.
        timeline: String,
    },
    /// Gives the next round its end, about now (y1).
    Open,
    /// The answers cover all keys of the open round.
    Commit {
        /// Its end.
        ts: Hlc,
        /// What the servers have stored.
        files: Vec<RoundFile>,
        /// Whether every leader refuses writes, and has nothing open or above `ts` (y11).
        is_quiet: bool,
    },
    /// The manifest of the round that ends at `ts` is at the target.
    Stored {
        /// Its end.
        ts: Hlc,
    },
    /// A server lacks versions of these tables that the round needs.
    Lose {
        /// The tables.
        tables: Vec<TableId>,
    },
    /// Lets garbage collection go on, although the next round may need the versions.
    Release,
    /// Refuses writes from now on.
    Demote(Demotion),
    /// The rounds leave these tables out, and no others. Since format 17.
    Stall {
        /// The tables.
        tables: BTreeSet<TableId>,
    },
}

/// A step of a standby.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum StandbyStep {
    /// Follows a timeline from scratch. Only a standby that `rejoins` it may have tables, and drops them.
    Join {
        /// That of the source.
        schedule: Schedule,
        /// The timeline.
        timeline: String,
        /// See [`Standby::replicas`].
        replicas: Option<u8>,
        /// See [`Standby::lost`].
        lost: Option<LostWrites>,
    },
    /// Leaves the present timeline for another one. With the present one, it only sets `replicas`.
    Rejoin {
        /// The other one.
        timeline: String,
        /// See [`Standby::replicas`].
        replicas: Option<u8>,
    },
    /// The source has changed its schedule.
    Inherit(Schedule),
    /// Creates hidden storage for a table that is new, or that comes in full (y10).
    Create {
        /// Its id in the rounds.
        source: TableId,
        /// Its settings and tablets.
        table: NewTable,
        /// Gives its shape, and the definitions that cannot change.
        image: TableImage,
        /// Its keys, if it is encrypted.
        keys: Option<Vec<WrappedKey>>,
    },
    /// Replaces the keys of a table; none destroys them.
    SetKeys {
        /// The storage here.
        table: TableId,
        /// Oldest first.
        keys: Vec<WrappedKey>,
    },
    /// A server was started with `--accept-loss`, and had copies of these tables.
    Damage(Vec<TableId>),
    /// Drops hidden storage that an interrupted attempt has left.
    Discard,
    /// The files of a batch are staged.
    Begin(Batch),
    /// The batch that ends at `ts` is applied (y9).
    Publish {
        /// Its end.
        ts: Hlc,
    },
    /// Goes on in the child of a timeline that has ended.
    Switch {
        /// The child.
        timeline: String,
        /// As [`Fork::inherited`].
        inherited: Vec<(TableId, TableId)>,
    },
    /// Takes writes again, in a new timeline (y12).
    Promote {
        /// Its id.
        timeline: String,
        /// Also if the cluster is not the successor.
        force: bool,
        /// Also if a table is damaged, or a batch is unfinished.
        accepts_loss: bool,
    },
}
