//! Everything that can happen to a copy, as one closed enum.

use super::quorum::Quorum;
use crate::entry::{Entry, LogEnd, SealRecord};
use crate::hlc::Hlc;
use crate::ids::{
    Attempt, ConfigVersion, Epoch, Generation, Incarnation, Pos, ReplicaId, RequestId, Seq, ServerId,
    ServerRun, Tick,
};
use crate::journal::marks::Record;
use crate::op::{AckLevel, Op, Token};
use crate::sealing::Sealer;
use crate::sequence::Evidence;
use crate::transaction::{Call, Found, Notice};
use std::collections::{BTreeMap, BTreeSet};

/// An event for a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Metadata asks for a promise to refuse every epoch below `epoch`.
    Fence {
        /// The epoch to come.
        epoch: Epoch,
        /// Every leader of an epoch up to this has released the tablet or is over: a promise
        /// to it has no effect.
        gone: Epoch,
    },
    /// Metadata named a leader.
    Appoint(Appointment),
    /// No master has answered this process. The copy continues from what the process before has recorded.
    Resume {
        /// A position up to which it had applied safe entries; zero for none.
        safe: Pos,
        /// The epoch that it led as the sole copy of its tablet.
        sole: Option<Epoch>,
    },
    /// The masters have numbered this process, whose copies were opened before.
    Registered {
        /// This run of the process.
        incarnation: Incarnation,
    },
    /// Metadata tells the in-sync set of the epoch that this copy leads.
    InSync {
        /// The epoch.
        epoch: Epoch,
        /// The set and who holds the copies.
        membership: Membership,
    },
    /// Metadata refused for good the change of the set of this version.
    ProposalRefused {
        /// The epoch.
        epoch: Epoch,
        /// The version that was to be changed.
        version: ConfigVersion,
    },
    /// The promise of `epoch` is durable.
    PromisePersisted {
        /// The promised epoch.
        epoch: Epoch,
    },
    /// Another copy of the tablet says something.
    Peer(PeerInput),
    /// The way to a server is open again.
    Connected {
        /// The server.
        server: ServerId,
    },
    /// Nothing was heard from a server for `IN_SYNC_LAG_MS`.
    Silent {
        /// The server.
        server: ServerId,
    },
    /// A promise told that its giver knows a higher epoch (m20).
    Superseded {
        /// The higher epoch.
        epoch: Epoch,
    },
    /// A batch of inputs is over: what gathered for others leaves together.
    Flush,
    /// Entries are on their way to a copy.
    Sent {
        /// The copy.
        to: ReplicaId,
        /// Index of the last of them, or the one before the first if none went.
        upto: Seq,
    },
    /// Entries could not be sent: the log has them no longer, or there is no way to the copy.
    StreamFailed {
        /// The copy.
        to: ReplicaId,
    },
    /// The next entries for a copy are no longer in the log.
    Purged {
        /// The copy.
        to: ReplicaId,
    },
    /// A scrub found that a copy has other rows than the rest: it is to be replaced.
    Distrust {
        /// The copy.
        replica: ReplicaId,
    },
    /// A client's batch, already checked against the limits.
    Write(WriteRequest),
    /// Several of them, in order. They may share an entry.
    Writes(Vec<WriteRequest>),
    /// A call of a transaction, already checked against the limits.
    Call(Box<CallRequest>),
    /// Another leader says something about a prepare.
    Notice {
        /// What it says.
        notice: Box<Notice>,
        /// A fresh timestamp.
        ts: Hlc,
    },
    /// The leader's server has folded operations of journals.
    Fold(FoldRequest),
    /// Versions of a round are to be logged.
    Replay(Box<ReplayRequest>),
    /// A reader wants to know that everything sequenced so far is applied. The shell has
    /// raised its clock to the reader's timestamp before.
    Barrier {
        /// Who asks.
        request: RequestId,
        /// The reader's timestamp, or a later one: no write that comes later is at or below it.
        ts: Hlc,
        /// When to give up.
        deadline: Tick,
    },
    /// A reader wants that nothing at or below `ts` can follow.
    CloseWanted {
        /// The reader's timestamp.
        ts: Hlc,
        /// A fresh one, above it, for the entry that may be needed.
        fresh: Hlc,
    },
    /// A client asks how a write ended.
    GetOutcome {
        /// Who asks.
        request: RequestId,
        /// The write.
        token: Token,
        /// Wall time in milliseconds since 1970.
        wall_ms: u64,
        /// A fresh timestamp, for the fence if one is needed.
        ts: Hlc,
        /// When to give up.
        deadline: Tick,
    },
    /// Hand the epoch over to another copy.
    Transfer {
        /// The epoch.
        epoch: Epoch,
        /// The copy that is to lead.
        to: ReplicaId,
        /// When to continue leading instead.
        until: Tick,
    },
    /// Metadata wants the tablet sealed, so that others can take its place.
    Seal {
        /// The epoch.
        epoch: Epoch,
        /// What is to be.
        seal: SealRecord,
        /// Not later: the masters may be out of reach by then.
        until: Tick,
    },
    /// What the seal names is known to the registry, or nothing is staged any more.
    Staged {
        /// The attempt; none when a seal was reverted.
        attempt: Option<Attempt>,
    },
    /// Metadata refused for good the commit that was asked for.
    SuccessionRefused {
        /// The epoch.
        epoch: Epoch,
        /// The attempt.
        attempt: Attempt,
    },
    /// Metadata shows that no attempt up to this one will ever be committed.
    SuccessionAborted {
        /// The attempt.
        attempt: Attempt,
    },
    /// Others have taken the tablet's place; nothing follows.
    Retire,
    /// Appended entries up to here are durable.
    Persisted {
        /// Index of the last of them.
        upto: Seq,
    },
    /// Every entry up to here that was to be applied when durable is in the store.
    Applied {
        /// Index of the last of them.
        upto: Seq,
    },
    /// Every entry up to here is in the store, except reverted writes.
    Settled {
        /// Index of the last of them.
        upto: Seq,
    },
    /// The log's entry that was asked for.
    Located {
        /// Its position, hash and timestamp.
        end: LogEnd,
    },
    /// The tail was cut, in every place.
    Truncated {
        /// The end of the log now.
        end: LogEnd,
        /// Nothing above this counts as applied.
        applied: Seq,
    },
    /// An append was refused or failed; nothing from here on was written.
    AppendFailed {
        /// Index of the first entry that was not written.
        from: Seq,
    },
    /// Tokens issued before this are no longer remembered.
    ForgetTokens {
        /// Milliseconds since 1970.
        issued_before_ms: u64,
    },
    /// Give up leading for good: the server stops or its disk is sick.
    StepDown,
    /// Time passed.
    Tick,
}

/// The copies of a tablet and which of them are in sync.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// Version of the in-sync set.
    pub version: ConfigVersion,
    /// The in-sync set.
    pub in_sync: BTreeSet<ReplicaId>,
    /// Every copy that holds its data, and its server.
    pub members: BTreeMap<ReplicaId, ServerId>,
    /// A copy whose place another has taken: it is to leave the set for good.
    pub leaving: Option<ReplicaId>,
    /// Durability factor D.
    pub quorum: Quorum,
}

/// A leader as metadata named it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Appointment {
    /// The epoch.
    pub epoch: Epoch,
    /// The copy that leads.
    pub replica: ReplicaId,
    /// The process that leads.
    pub incarnation: Incarnation,
    /// The copies.
    pub membership: Membership,
    /// The last epoch of these keys whose election may have lost safe entries, or a later one; 0 for none (x18).
    pub unclean: Epoch,
    /// A fresh timestamp, above everything in the log and every floor.
    pub ts: Hlc,
}

/// A client's batch on its way to the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteRequest {
    /// Who asks.
    pub request: RequestId,
    /// At least one, within the limits.
    pub ops: Vec<Op>,
    /// How many copies to wait for.
    pub level: AckLevel,
    /// The write's name for retries.
    pub token: Option<Token>,
    /// What was read for it.
    pub evidence: Evidence,
    /// A fresh timestamp.
    pub ts: Hlc,
    /// Wall time in milliseconds since 1970.
    pub wall_ms: u64,
    /// When to answer `Unknown`.
    pub deadline: Tick,
    /// Seals what the log gets; none: the log says it in the clear.
    pub sealer: Option<Sealer>,
    /// What it does when a transaction holds one of its rows.
    pub patience: Patience,
}

/// What a plain write does when a transaction holds one of its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Patience {
    /// It is refused, because its other rows belong to other callers.
    Fails,
    /// It waits.
    Waits,
    /// It has been waiting since then.
    WaitsSince(Tick),
    /// The same, and now for the prepare with this timestamp.
    Behind(Tick, Hlc),
}

/// A call of a transaction on its way to the leader. After [`crate::sequence::Reject::ReadAgain`] the shell repeats it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CallRequest {
    /// Who asks.
    pub request: RequestId,
    /// What is asked.
    pub call: Call,
    /// What was read for the operations of its part. Its `as_of` covers `found` too.
    pub evidence: Evidence,
    /// What was read for each check of its part.
    pub found: Vec<Found>,
    /// A fresh timestamp.
    pub ts: Hlc,
    /// Wall time in milliseconds since 1970.
    pub wall_ms: u64,
    /// When to give up.
    pub deadline: Tick,
    /// Seals what the log gets. The results in the answer are sealed too.
    pub sealer: Option<Sealer>,
    /// Whether the answer has the grants of its locks.
    pub issues_grants: bool,
}

/// Operations of journals on their way to the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FoldRequest {
    /// Who asks.
    pub request: RequestId,
    /// The epoch that this copy led when the fold was made.
    pub epoch: Epoch,
    /// What the log is to say.
    pub record: Record,
    /// A fresh timestamp.
    pub ts: Hlc,
}

/// Who another copy is: progress counts for exactly this process and this data (m15).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PeerRun {
    /// The process.
    pub server: ServerRun,
    /// What the copy's data lives and dies with.
    pub generation: Generation,
}

/// A message of another copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerInput {
    /// The copy.
    pub from: ReplicaId,
    /// Its process and data.
    pub run: PeerRun,
    /// The epoch that it is about.
    pub epoch: Epoch,
    /// What it says.
    pub message: PeerMessage,
}

/// A message between copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerMessage {
    /// Leader: where does your log end?
    Probe,
    /// Follower: durably there, and so it grew.
    Hello {
        /// Durable end of the log.
        end: Pos,
        /// Which epoch began where, oldest first.
        epochs: Vec<(Epoch, Seq)>,
    },
    /// Leader: entries, and how far they are safe.
    Append {
        /// What stands before them in the leader's log.
        prev: Pos,
        /// Consecutive; none when only Q moved.
        entries: Vec<Entry>,
        /// Q of the epoch; zero while nothing of it is safe.
        q: Pos,
    },
    /// Follower: what it has durably of the leader's log, and the Q that it has heard.
    Ack {
        /// The last durable entry that is the leader's too (m35).
        pos: Pos,
        /// Index of the Q.
        q: Seq,
        /// The attempt whose children are staged there, 0 for none (m28).
        ready: Attempt,
    },
    /// Follower: the message's epoch is promised, yours is over.
    Refuse,
    /// Follower: a reader wants everything up to a timestamp.
    CloseWanted {
        /// The timestamp.
        ts: Hlc,
    },
}

/// Versions of a round for the log of a standby, or of a table that is being restored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplayRequest {
    /// Names the answer.
    pub request: RequestId,
    /// The epoch that the copy led when the request was checked.
    pub epoch: Epoch,
    /// All lie within the tablet.
    pub versions: crate::entry::Replayed,
    /// A fresh timestamp, above the end of the round.
    pub ts: Hlc,
}
