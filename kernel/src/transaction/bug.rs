//! Seeded bugs of transactions. Each leaves out a part of one rule of `docs/internals/protocol.md`.

macro_rules! bugs {
    ($($name:ident, $rule:literal, $what:literal;)*) => {
        /// A rule that is left out.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum TransactionBug { $(#[doc = $what] $name),* }

        impl TransactionBug {
            /// Every one of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// The rule that it breaks.
            #[must_use]
            pub fn rule(self) -> &'static str {
                match self { $(Self::$name => $rule),* }
            }
        }
    };
}

bugs! {
    PhantomIgnored, "x1", "A span in which a read found nothing is not validated.";
    DeleteIgnored, "x1", "A delete above the snapshot is no conflict.";
    ReadEpochIgnored, "x2", "A read stays valid under a later leader.";
    CheckBeforeSafe, "x2", "A transaction without writes commits before what it saw is safe.";
    ExpiryIgnored, "x3", "A transaction commits after a row that it read has expired.";
    VoteBeforeSafe, "x4", "A participant votes before its prepare is safe.";
    CommitAfterFirstRound, "x4", "A large transaction commits with the votes of its first round.";
    ReadsUnlocked, "x5", "A prepare does not protect its reads.";
    SetIgnoresPrepare, "x5", "A plain write does not wait for a prepare.";
    CommitBelowPrepare, "x6", "The commit timestamp ignores the votes.";
    RowsAtResolveTime, "x6", "Resolved rows get the timestamp of their entry.";
    ResolveBelowCommit, "x6", "The entry of a resolve ignores the commit timestamp.";
    DecisionBeforeSafe, "x7", "The home reports a commit before it is safe.";
    AbortBeforeRevertSafe, "x7", "The home reports an abort before the revert is safe.";
    RunningPresumedAborted, "x8", "The home reports a running attempt as aborted.";
    EndedAttemptCommits, "x8", "An attempt commits although it no longer runs.";
    StaleHomeAnswers, "x9", "A deposed home reports on an attempt of a later epoch.";
    StaleParticipantAnswers, "x9", "A deposed participant reports on a prepare of a later epoch.";
    AnyPrepareCommits, "x10", "A prepare commits although the record does not list it.";
    ForgetBeforeSafe, "x11", "A commit record is deleted before its resolves are safe.";
    DeferredConfirmed, "x11", "A participant confirms a resolve that it has only deferred.";
    RecordExpires, "x11", "A commit record is deleted after some time.";
    NoInquiry, "x11", "A participant never asks the home.";
    GetIgnoresPrepare, "x12", "A get does not wait for a prepare.";
    SnapshotIgnoresPrepare, "x12", "A read at a timestamp does not wait for a prepare.";
    ClosedPassesPrepare, "x12", "The closed timestamp passes an open prepare.";
    AckBeforeResolve, "x13", "A commit is acknowledged before the participants know its timestamp.";
    ResolveWithoutLease, "x13", "A participant without a lease confirms that it knows the timestamp.";
    TokenCheckedOnce, "x14", "The decision does not look the token up again.";
    RefusalAfterLostAnswer, "x14", "A client believes a refusal that follows a lost answer.";
    SealWithPrepare, "x15", "A tablet is sealed with an open prepare.";
    SplitDropsRecord, "x15", "A new tablet lacks the commit records of its parent.";
    CopyWithoutRecords, "x15", "A new copy lacks the open records.";
    PrepareWaits, "x16", "A prepare waits for another one.";
    LocksUnordered, "x16", "Coordinators lock in different orders.";
    RetryWithoutLocks, "x16", "A coordinator tries again without queueing for locks.";
    NoDeadlockDetection, "x16", "No waiter notices a cycle.";
    LockTrusted, "x17", "A commit does not compare the versions of the rows that it has locked.";
    LockBeforeSafe, "x17", "A lock returns versions that can still be lost.";
    SplitDropsLocks, "x17", "A new tablet lacks the row locks of its parent.";
    HomeLossSilent, "x18", "An abort after an unclean election of the home is not recorded.";
    OwnLossSilent, "x18", "An abort after an unclean election of the participant is not recorded.";
    WaiterKeepsSnapshot, "n6", "A leader does not report the end of a table lock.";
    RelockKeepsGrant, "n12", "A lock that is lost and taken again gets the same grant.";
    LockUnproven, "n13", "A commit succeeds with the grant of a lost lock.";
    LockLostAfterVote, "n14", "A prepare does not keep others from the locks that it has proven.";
    SnapshotBelowLock, "n14", "The holder of a lock reads below the timestamp of that lock.";
}
