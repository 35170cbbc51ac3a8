//! Calls to a leader, its replies, and notices between leaders.
//!
//! Messages go to keys, so they follow splits, merges and elections. A shell delivers a call at most once. It may lose,
//! delay or repeat a notice. Servers exchange their borsh bytes, so a new case goes last.

use super::locks::{Grant, Lock, Owner};
use super::part::Part;
use super::record::{Address, AttemptId, PrepareId};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Seq};
use crate::op::{OpResult, Token};
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};

/// A request to the leader of a key.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Call {
    /// The key.
    pub to: Address,
    /// Whose row locks it uses.
    pub owner: Owner,
    /// What the leader is to do.
    pub method: Method,
}

/// The content of a call.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Method {
    /// Begins an attempt at the home, which runs until the deadline of the call. Gives [`Reply::Begun`], or the outcome
    /// of an earlier commit with this token.
    Begin(Token),
    /// Prepares a participant's part. Gives [`Reply::Prepared`].
    Prepare(AttemptId, Part),
    /// Writes the home's part and releases the owner's locks there. Gives the answer of a write.
    Commit {
        /// Names the transaction.
        token: Token,
        /// The home's part.
        part: Part,
        /// None if there is no other part.
        attempt: Option<AttemptId>,
        /// One for each other part.
        votes: Vec<Vote>,
    },
    /// Ends an attempt that did not commit. Gives [`Reply::Done`], or the outcome of another commit with its token.
    End(AttemptId),
    /// Validates a part of a transaction without writes, and releases the owner's locks. Gives [`Reply::Valid`].
    Validate(Part),
    /// Queues for locks in this order. Gives [`Reply::Locked`] or [`Reply::Waiting`].
    Lock(Vec<Lock>),
    /// Takes the first so many of these locks that are free. Gives [`Reply::Locked`].
    TryLock(Vec<Lock>, usize),
    /// Extends the lease of the owner's locks. A list replaces the owners that it waits for.
    Renew(Option<Vec<Owner>>),
    /// Releases these locks of the owner, or else all of them. The owner leaves the queue.
    Unlock(Option<Vec<Lock>>),
    /// Waits until the store has every version of a span up to a timestamp, and no other can follow (x12). Unlike a
    /// barrier, it waits for no write of other rows. The shell has raised its clock to that timestamp.
    Reach(KeyRange, Hlc),
    /// As [`Self::Validate`], but it keeps the locks and counts as a read. Gives [`Reply::Observed`].
    Observe(Part),
    /// As [`Self::Lock`], but it breaks the locks of clients and passes the queue, as an overdue plain write does.
    Seize(Vec<Lock>),
}

impl Method {
    /// The part for which the shell reads evidence.
    #[must_use]
    pub fn part(&self) -> Option<&Part> {
        match self {
            Self::Prepare(_, part)
            | Self::Commit { part, .. }
            | Self::Validate(part)
            | Self::Observe(part) => Some(part),
            Self::Begin(_)
            | Self::End(_)
            | Self::Lock(_)
            | Self::Seize(_)
            | Self::TryLock(..)
            | Self::Renew(_)
            | Self::Unlock(_)
            | Self::Reach(..) => None,
        }
    }
}

/// A participant's promise that its part can commit.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Vote {
    /// The prepare. The commit timestamp must be above its timestamp (x6).
    pub prepare: PrepareId,
    /// Its index in the log, for a session token.
    pub seq: Seq,
    /// The greatest commit timestamp at which its reads hold (x3).
    pub until: Hlc,
    /// What its operations gave, by their numbers; sealed in an encrypted table.
    pub results: Vec<(usize, OpResult)>,
}

/// The answer to a call that has succeeded.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Reply {
    /// The attempt runs.
    Begun(AttemptId),
    /// The prepare is safe.
    Prepared(Vote),
    /// The checks held at this timestamp.
    Valid(Hlc),
    /// The owner holds locks, and the store has the newest versions of their rows.
    Locked {
        /// Which of the locks of the call.
        granted: Vec<usize>,
        /// The timestamp at which to read the rows.
        ts: Hlc,
        /// The leader's epoch.
        epoch: Epoch,
        /// One for each of `granted`, from cluster version 5 on. Only clients get them, and their calls are not relayed.
        #[borsh(skip)]
        grants: Vec<Grant>,
        /// No table lock has ended here above this timestamp (n6).
        #[borsh(skip)]
        unlocked: Hlc,
    },
    /// The owner keeps its place in the queue, and is to ask again. The list is for deadlock detection.
    Waiting(Vec<Owner>),
    /// There is nothing to report.
    Done,
    /// The checks held at this timestamp, in this epoch.
    Observed(Hlc, Epoch),
}

/// What becomes of a prepare.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Decision {
    /// It commits at this timestamp.
    Committed(Hlc),
    /// The home has no commit record of it.
    PresumedAborted,
    /// The same, but an unclean election or a table drop may have lost that record (x18).
    Lost,
    /// Its attempt has certainly failed, or the loss ledger has its changes.
    Aborted,
}

/// A message about one prepare. It has no reply, and timers repeat it.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Notice {
    /// The attempt, which names the home.
    pub attempt: AttemptId,
    /// The prepare, which names the participant.
    pub prepare: PrepareId,
    /// What is said.
    pub topic: Topic,
}

/// The content of a notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Topic {
    /// The participant asks for the decision.
    Inquire,
    /// The participant learns it.
    Resolve(Decision),
    /// The home learns that the participant has logged the commit.
    Resolved {
        /// The commit timestamp.
        ts: Hlc,
        /// Whether that entry is safe.
        is_safe: bool,
    },
}

impl Notice {
    /// The key whose leader gets it.
    #[must_use]
    pub fn to(&self) -> &Address {
        match self.topic {
            Topic::Inquire | Topic::Resolved { .. } => &self.attempt.home,
            Topic::Resolve(_) => &self.prepare.address,
        }
    }

    /// The notice that goes back when the table of [`Self::to`] was dropped.
    #[must_use]
    pub fn bounced(self) -> Option<Self> {
        let topic = match self.topic {
            Topic::Inquire => Topic::Resolve(Decision::Lost),
            Topic::Resolve(Decision::Committed(ts)) => Topic::Resolved { ts, is_safe: true },
            Topic::Resolve(Decision::PresumedAborted | Decision::Lost | Decision::Aborted)
            | Topic::Resolved { .. } => return None,
        };
        Some(Self { topic, ..self })
    }
}
