//! Seeded bugs: each leaves out one rule, so that the simulator can be shown to find it.
//!
//! Only built with the feature `mutations`, never in a release. The code asks through
//! [`mutated!`](crate::mutated), which is the constant `false` without the feature. `mutation/rules.rs` names
//! the rule of each bug.

mod rules;

use crate::backup::bug::ArchiveBug;
use crate::journal::bug::JournalBug;
use crate::transaction::bug::TransactionBug;
use std::cell::Cell;

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutation {
    /// A copy takes part in epochs below its promise.
    LowerEpochAccepted,
    /// An appointment counts also if it names another process.
    AnyIncarnationLeads,
    /// A restarted leader continues its epoch although its tablet has other copies.
    SharedEpochResumed,
    /// Q counts entries of older epochs.
    QCountsOlderEpochs,
    /// A fence is answered while appends are queued.
    FenceAnsweredUndrained,
    /// A promise that is on its way to the registry does not count yet.
    PromiseInFlightIgnored,
    /// A leader counts its own copy before it is durable.
    OwnCopyCountedEarly,
    /// Tokens in the log are forgotten at a restart.
    TokensNotRebuilt,
    /// A token counts only when its entry is durable.
    QueuedTokensIgnored,
    /// Purging a log leaves no trace of the tokens in it.
    TokenFloorForgotten,
    /// After a restart a copy that was built does not know the tokens that came with its rows.
    BuiltTokensForgotten,
    /// Rows are put into the store before their entry is durable.
    ApplyBeforeDurable,
    /// A refusal is told while what it saw may still be lost.
    RefusalBeforeDurable,
    /// What a request read is believed however old it is.
    StaleEvidenceAccepted,
    /// A restarted clock begins anywhere.
    ClockBoundIgnored,
    /// The leading master goes by the clock of its own machine.
    MasterHearsNoClock,
    /// `flushed` is recorded when the flush begins.
    FlushedBeforeFlush,
    /// A reader fills the cache although the row changed meanwhile.
    CacheFillUnchecked,
    /// A member on its way out of the in-sync set counts for copies and Q.
    RemovedMemberCounts,
    /// Acknowledgements from outside of the in-sync set count.
    OutsiderCounts,
    /// A member on its way into the in-sync set does not count for "all".
    AddedMemberIgnored,
    /// The in-sync set shrinks although the rest lacks entries.
    ShrinkUnchecked,
    /// The in-sync set grows by a copy that lacks entries.
    ExpandUnchecked,
    /// Elections count on a higher D as soon as an operator asks for it.
    HigherDCountsAtOnce,
    /// A leader confirms a higher D before every in-sync copy has what was written under the lower one.
    HigherDBeforeC,
    /// A write that asks for the old D is acknowledged at that level after the leader has raised it.
    LowerLevelAccepted,
    /// "Reverted" is said when the revert is appended.
    RevertedSaidEarly,
    /// A leader that comes back reverts what it wrote in an older epoch.
    OlderEpochReverted,
    /// What a follower acknowledged in an earlier run still counts.
    ProgressSurvivesRun,
    /// A lease looks at the in-sync set that was last learned only.
    LeaseOwnViewOnly,
    /// A fence is answered although a promise is in force.
    FenceNotHeld,
    /// A promise counts without an acknowledgement of the epoch.
    UnattachedPromiseCounts,
    /// A promise does not tell which higher epochs are known.
    ExceptionsForgotten,
    /// A restarted server answers fences at once.
    NoBootWait,
    /// The leader counts on a promise for longer than the follower.
    FollowerLapsesFirst,
    /// A proposal of unknown fate is dropped when it is not answered.
    ProposalForgotten,
    /// A revert removes writes that a published Q has reached.
    RevertBelowQ,
    /// A Q is published between a write and its revert.
    QBetweenOpAndRevert,
    /// Entries of a higher epoch are taken before the promise is durable.
    PromiseInMemoryOnly,
    /// An acknowledgement counts although the leader's log has another entry there.
    AckByLength,
    /// A revert leaves the token of its write as it was.
    RevertedTokensForgotten,
    /// Only the token of the last write of a pack is remembered.
    PackedTokensForgotten,
    /// Only the last write of a pack is sure to get a timestamp above all earlier ones.
    PackTimeGoesBack,
    /// A follower applies what is durable, safe or not.
    FollowerAppliesEarly,
    /// A write above `leader` is visible as soon as it is durable.
    PendingShown,
    /// A write at `leader` is acknowledged without looking at the lease.
    LeaseUncheckedAtAck,
    /// A follower cuts its log at its own watermark.
    CutByWatermark,
    /// A follower cuts what it knows to be safe.
    SafeEntriesCut,
    /// Rows of entries that are cut stay.
    TruncationUndoForgotten,
    /// An election is content with one answer less.
    ElectionQuotaShort,
    /// An election cuts the in-sync set to those who answered.
    ElectionEditsInSync,
    /// The longest log leads, also with an older last epoch.
    LongestLogWins,
    /// A copy whose data is lost does not count for the quota.
    LostLeavesQuota,
    /// A memory table that lost every copy comes back under its old lineage.
    EmptyUnderOldLineage,
    /// A copy counts although its process or its data is another one now.
    AnyGenerationCounts,
    /// A start of a data directory counts as the newest, whichever it is.
    StartsUnchecked,
    /// A copy whose data is lost answers and leads.
    LostCopyAnswers,
    /// A strict table's in-sync set shrinks below D.
    StrictShrinksBelowD,
    /// A former leader that is not connected is taken for gone.
    GoneIsGuessed,
    /// A new copy takes part in every epoch.
    NewCopyPromisesNothing,
    /// A copy applies writes and never what reverts them.
    RevertIgnored,
    /// A flush that began before a cut counts for what was cut.
    FlushedOverCut,
    /// A log is cut without noting that first.
    CutIntentSkipped,
    /// A log is cut before the undo of its rows is flushed.
    CutBeforeFlush,
    /// A revert is cut, and the writes that it had reverted stay reverted.
    CutRevertForgotten,
    /// A log is cut without naming what is dropped.
    LossLedgerSkipped,
    /// A copy goes without naming what only it has.
    OwedForgotten,
    /// A copy that goes also names entries that a later leader has sent it.
    FollowedIsLost,
    /// Copies are told of a Q that their leader's own rows have not reached.
    CopiesRunAhead,
    /// A session believes any log that is long enough.
    SessionEpochIgnored,
    /// A copy that has not heard of a merge yet takes what was written since for lost.
    LaterHistoryIsLost,
    /// A copy reads from what is not safe.
    FollowerReadsUnsafe,
    /// A lease is looked at before the work only.
    LeaseCheckedBefore,
    /// A clock does not rise above the timestamps of copied entries.
    LogRaisesNoClock,
    /// A write that waited comes before what was read meanwhile.
    ReadFloorForgotten,
    /// Rows are applied up to the durable part of a Q.
    SafeSplitByDisk,
    /// Logs are purged of entries that other copies lack, or that are not safe.
    PurgeUnchecked,
    /// A condition is decided by a write that may still be reverted.
    ConditionsRestOnPending,
    /// What a delete range read is believed however old it is.
    StaleRangeAccepted,
    /// A leader keeps the version that a pending write has replaced, after that write is settled.
    SettledVersionsKept,
    /// A write is sequenced after its deadline.
    ExpiredWriteSequenced,
    /// A split is aborted after it was committed.
    AbortAfterCommit,
    /// A commit counts for any attempt.
    CommitOfAnyAttempt,
    /// A commit counts although its proposer led an older epoch.
    CommitOfAnyEpoch,
    /// A commit counts though the leader is not ready.
    CommitWithoutLeader,
    /// A commit counts with fewer than D ready copies.
    CommitTooFew,
    /// A ready copy counts although its data is lost.
    CommitOfAnyDisk,
    /// A sealed tablet takes writes.
    WritesAfterSeal,
    /// Children are staged before the seal is at or below Q.
    SealAppliedEarly,
    /// A copy counts as ready although it was ready for another attempt.
    ReadyOfAnyAttempt,
    /// A leader that waits for the commit for too long takes the seal back.
    UnsealedByItself,
    /// The lease of a sealed tablet does not look at the copies that were named ready.
    ReadySetIgnored,
    /// A child answers fences before the promise to the leader of its parent ends.
    ChildFenceNotHeld,
    /// Children do not know the tokens of their parent.
    ParentTokensForgotten,
    /// A merge is committed without a look at its second tablet.
    MergeGuardsOneParent,
    /// A merge takes the copies that are ready for its first tablet.
    MergeReadyOfOneParent,
    /// A merge takes the copies that are ready for both tablets, also if their leaders named others.
    MergeReadyIntersects,
    /// What a merged tablet begins with is older than what one of its parents said.
    MergedTimeGoesBack,
    /// Children serve before the commit is known.
    StagedChildServes,
    /// A copy retires a tablet in one step and makes its children in another.
    SwitchInTwoSteps,
    /// A copy that reads its log again stages the children of any seal in it.
    EarlierSealStaged,
    /// A restart does not apply the rows of a sealed tablet.
    StagedNotReplayed,
    /// A restart does not read the logs of retired tablets.
    RetiredNotReplayed,
    /// The log of a retired tablet goes before its rows are flushed.
    RetiredDroppedEarly,
    /// A copy acknowledges before its record says that it is whole.
    BuiltBeforeRecord,
    /// A copy is built up to what other in-sync copies lack.
    BaseAboveOthers,
    /// A copy is built over rows that are already there.
    BootstrapWithoutClear,
    /// Rows are ingested before what was cleared for them is flushed.
    IngestBeforeFlush,
    /// A copy that goes is forgotten before its cleared rows are flushed.
    ForgottenBeforeFlush,
    /// Clearing a copy takes rows beyond its range.
    ClearTouchesNeighbour,
    /// A compaction takes a version that was removed for one that has replaced others.
    LeftoversBelieved,
    /// After a crash the store has forgotten which files hold removed versions.
    LeftoversForgotten,
    /// A clear removes a room's bit also if it has another stamp.
    ClearUnconditional,
    /// The bit of a run that is over counts.
    OldRunsBitCounts,
    /// A server does not send its bits again when another leads the row.
    DoubtIgnored,
    /// A leader confirms a room's bit before its map has the incarnation of the bit's server.
    UnknownRunConfirmed,
    /// A subscriber is told that it is in before the bit is set.
    SubscribedBeforeSet,
    /// A publisher's messages to one room are in flight at two leaders.
    TwoLeadersInFlight,
    /// A leader publishes a message that was sent behind one that it has refused.
    RefusedMessageOvertaken,
    /// A server ignores a leader's count of the messages that it could not send.
    DroppedMessagesUntold,
    /// A server delivers the messages of a new leader before it reports the crash of the former one.
    FailoverUntold,
    /// The turn of a group goes to a server that is down.
    DownServerChosen,
    /// A client may publish to the room of a row whose table publishes its changes.
    ChangeForged,
    /// A copy of a server's members takes a change for all of them.
    ChangeTakenForWhole,
    /// All servers get the same share of a group's messages, however many members they have.
    GroupWeightsIgnored,
    /// Packed points win over those that were written later.
    PackedWins,
    /// Packing removes runs that it has not merged.
    PackDeletesUnread,
    /// A spread begins at once, below points that are there.
    SpreadBelowNewest,
    /// A point lies where the last spread says, whatever its time is.
    SpreadTimeIgnored,
    /// A watch shows what is not at or below a Q.
    FeedAboveQ,
    /// A watch shows reverted writes.
    FeedShowsReverted,
    /// A watch continues from any entry with its sequence number.
    ResumeUnchecked,
    /// A watch continues in the log of a child although it has not seen all of the parent's log.
    ChildFeedSkips,
    /// The time of a backup is chosen before garbage collection is held back.
    TimeBeforeSafePoint,
    /// A backup believes that nothing follows because a leader's own log ends there.
    DeposedLeaderCloses,
    /// What a server refuses to export, because the tablet was split, is left out.
    SplitRangeSkipped,
    /// What was deleted since the last backup is not in the next one.
    DeletesNotExported,
    /// The tables of a restore open although some copies lack rows.
    HalfRestoreOpens,
    /// A server deletes copies that the metadata does not list, also if the metadata is old.
    AbsenceIsAnOrder,
    /// Metadata that was rebuilt continues with the next epochs.
    RebuiltEpochsRepeat,
    /// A server that was declared dead registers again.
    DeadServerReturns,
    /// A leader whose own copy is wrong has the others rebuilt from it.
    RepairedFromDamaged,
    /// A master that was removed keeps its vote.
    RemovedMasterVotes,
    /// A change of who votes counts before it is committed.
    UncommittedChangeCounts,
    /// Masters write what members of the release before cannot read.
    OlderMembersForgotten,
    /// A message's key has the milliseconds of its entry only.
    AppendKeyByClock,
    /// A reader of a log sees what is not closed.
    LogReadsAboveClosed,
    /// A group passes messages that its consumers were only given.
    OffsetBeforeAck,
    /// A consumer that lost a lane still counts for it.
    LaneGivenTwice,
    /// Results are written although their consumer does not hold the lane.
    ResultWithoutOffset,
    /// Messages expire unseen, and no consumer is told.
    GapUntold,
    /// A rejection counts for the first message that the consumer has of the lane, whichever it names.
    RejectBlamesFirst,
    /// A consumer that dies with several messages makes a dead letter of the first one.
    DeathBlamesFirst,
    /// A draft gets a key of its own.
    RewriteGetsNewKey,
    /// Storage that is dropped or replaced is purged at once.
    DropAtOnce,
    /// Storage that takes a used name answers reads of the time before.
    ReplacedReadsEmpty,
    /// A stream continues after its storage loses the name.
    StreamKeepsOldTable,
    /// The masters change the settings of a table while a rewrite has its lease.
    SettingDuringLease,
    /// The resolve of a DDL commit checks its edits again.
    ResolveRefuses,
    /// A leader serves a marked table.
    ReadPassesMark,
    /// A leader checks rows in retired storage.
    ParentCheckedInRetired,
    /// A DDL commit ignores the date of its marks and the clocks of their leaders.
    CommitBelowMark,
    /// The resolve of a DDL commit is dated by the masters' clock alone.
    DefinitionBelowWrite,
    /// The masters discard abandoned marks without asking the decision row.
    MarkExpires,
    /// A decision row is swept while it has marks.
    DecisionForgottenEarly,
    /// A rule of journals; a world of its own finds these (`cluster-tests/sim/src/journals`).
    Journal(JournalBug),
    /// A rule of transactions.
    Transaction(TransactionBug),
    /// A rule of continuous backups and standbys.
    Archive(ArchiveBug),
}

impl Mutation {
    /// Rules of which the lack does no harm that a search could find, and why.
    pub const REDUNDANT: [(Self, &'static str); 6] = [
        (Self::SafeEntriesCut, "no leader asks for it as long as every other rule holds"),
        (Self::CommitOfAnyDisk, "a child's copy has the data of the parent's: lost data stays lost (m16)"),
        (Self::EarlierSealStaged, "a restart applies the log up to the staged seal, and Q never goes back"),
        (Self::BaseAboveOthers, "a copy that its leader's log cannot bring up is built anew"),
        (Self::BootstrapWithoutClear, "whatever was there went with the copy before, cleared and flushed"),
        (Self::IngestBeforeFlush, "whatever was there went with the copy before, cleared and flushed"),
    ];

    /// The seeded bugs that the simulator is to find, or not to find.
    pub const ALL: [Self; 123] = [
        Self::LowerEpochAccepted,
        Self::AnyIncarnationLeads,
        Self::SharedEpochResumed,
        Self::QCountsOlderEpochs,
        Self::FenceAnsweredUndrained,
        Self::PromiseInFlightIgnored,
        Self::OwnCopyCountedEarly,
        Self::TokensNotRebuilt,
        Self::QueuedTokensIgnored,
        Self::TokenFloorForgotten,
        Self::BuiltTokensForgotten,
        Self::ApplyBeforeDurable,
        Self::RefusalBeforeDurable,
        Self::StaleEvidenceAccepted,
        Self::ClockBoundIgnored,
        Self::MasterHearsNoClock,
        Self::FlushedBeforeFlush,
        Self::CacheFillUnchecked,
        Self::RemovedMemberCounts,
        Self::OutsiderCounts,
        Self::AddedMemberIgnored,
        Self::ShrinkUnchecked,
        Self::ExpandUnchecked,
        Self::HigherDCountsAtOnce,
        Self::HigherDBeforeC,
        Self::LowerLevelAccepted,
        Self::RevertedSaidEarly,
        Self::OlderEpochReverted,
        Self::ProgressSurvivesRun,
        Self::LeaseOwnViewOnly,
        Self::FenceNotHeld,
        Self::UnattachedPromiseCounts,
        Self::ExceptionsForgotten,
        Self::NoBootWait,
        Self::FollowerLapsesFirst,
        Self::ProposalForgotten,
        Self::RevertBelowQ,
        Self::QBetweenOpAndRevert,
        Self::PromiseInMemoryOnly,
        Self::AckByLength,
        Self::RevertedTokensForgotten,
        Self::PackedTokensForgotten,
        Self::PackTimeGoesBack,
        Self::FollowerAppliesEarly,
        Self::PendingShown,
        Self::LeaseUncheckedAtAck,
        Self::CutByWatermark,
        Self::SafeEntriesCut,
        Self::TruncationUndoForgotten,
        Self::ElectionQuotaShort,
        Self::ElectionEditsInSync,
        Self::LongestLogWins,
        Self::LostLeavesQuota,
        Self::AnyGenerationCounts,
        Self::StartsUnchecked,
        Self::LostCopyAnswers,
        Self::StrictShrinksBelowD,
        Self::GoneIsGuessed,
        Self::NewCopyPromisesNothing,
        Self::RevertIgnored,
        Self::FlushedOverCut,
        Self::CutIntentSkipped,
        Self::CutBeforeFlush,
        Self::CutRevertForgotten,
        Self::LossLedgerSkipped,
        Self::OwedForgotten,
        Self::FollowedIsLost,
        Self::CopiesRunAhead,
        Self::SessionEpochIgnored,
        Self::LaterHistoryIsLost,
        Self::FollowerReadsUnsafe,
        Self::LeaseCheckedBefore,
        Self::LogRaisesNoClock,
        Self::ReadFloorForgotten,
        Self::SafeSplitByDisk,
        Self::PurgeUnchecked,
        Self::ConditionsRestOnPending,
        Self::StaleRangeAccepted,
        Self::ExpiredWriteSequenced,
        Self::SettledVersionsKept,
        Self::AbortAfterCommit,
        Self::CommitOfAnyAttempt,
        Self::CommitOfAnyEpoch,
        Self::CommitWithoutLeader,
        Self::CommitTooFew,
        Self::CommitOfAnyDisk,
        Self::WritesAfterSeal,
        Self::SealAppliedEarly,
        Self::ReadyOfAnyAttempt,
        Self::UnsealedByItself,
        Self::ChildFenceNotHeld,
        Self::ParentTokensForgotten,
        Self::MergeReadyOfOneParent,
        Self::MergedTimeGoesBack,
        Self::StagedChildServes,
        Self::EarlierSealStaged,
        Self::SwitchInTwoSteps,
        Self::StagedNotReplayed,
        Self::RetiredNotReplayed,
        Self::RetiredDroppedEarly,
        Self::BuiltBeforeRecord,
        Self::BaseAboveOthers,
        Self::BootstrapWithoutClear,
        Self::IngestBeforeFlush,
        Self::ForgottenBeforeFlush,
        Self::ClearTouchesNeighbour,
        Self::LeftoversBelieved,
        Self::LeftoversForgotten,
        Self::FeedAboveQ,
        Self::FeedShowsReverted,
        Self::ChildFeedSkips,
        Self::TimeBeforeSafePoint,
        Self::DeposedLeaderCloses,
        Self::SplitRangeSkipped,
        Self::DeletesNotExported,
        Self::OldRunsBitCounts,
        Self::DoubtIgnored,
        Self::SubscribedBeforeSet,
        Self::HalfRestoreOpens,
        Self::AbsenceIsAnOrder,
        Self::RebuiltEpochsRepeat,
        Self::DeadServerReturns,
        Self::RepairedFromDamaged,
    ];

    /// Why an honest search finds nothing when this rule is left out, if so: another rule holds
    /// the line behind it. Such a rule stays as an assertion or a guard (`docs/internals/testing.md`).
    #[must_use]
    pub fn redundant(self) -> Option<&'static str> {
        Self::REDUNDANT.iter().find(|(mutation, _)| *mutation == self).map(|(_, reason)| *reason)
    }

    /// Those that show themselves only where there are rooms; a smaller world of its own finds them
    /// all (`kernel/tests/kernel/room_world.rs`).
    pub const OF_ROOMS: [Self; 5] = [
        Self::ClearUnconditional,
        Self::OldRunsBitCounts,
        Self::DoubtIgnored,
        Self::SubscribedBeforeSet,
        Self::UnknownRunConfirmed,
    ];

    /// Those that break a guarantee of messages or members; another small world finds them all
    /// (`kernel/tests/kernel/message_world.rs`).
    pub const OF_MESSAGES: [Self; 8] = [
        Self::TwoLeadersInFlight,
        Self::RefusedMessageOvertaken,
        Self::DroppedMessagesUntold,
        Self::FailoverUntold,
        Self::DownServerChosen,
        Self::ChangeForged,
        Self::ChangeTakenForWhole,
        Self::GroupWeightsIgnored,
    ];

    /// Those that show themselves only in series; a smaller world of its own finds them all
    /// (`kernel/tests/kernel/series_world.rs`).
    pub const OF_SERIES: [Self; 4] =
        [Self::PackedWins, Self::PackDeletesUnread, Self::SpreadBelowNewest, Self::SpreadTimeIgnored];

    /// Those that show themselves only in logs; a smaller world of its own finds them all
    /// (`kernel/tests/kernel/log_world.rs`).
    pub const OF_LOGS: [Self; 8] = [
        Self::AppendKeyByClock,
        Self::LogReadsAboveClosed,
        Self::OffsetBeforeAck,
        Self::LaneGivenTwice,
        Self::ResultWithoutOffset,
        Self::GapUntold,
        Self::RejectBlamesFirst,
        Self::DeathBlamesFirst,
    ];

    /// Those of a table's identity. `kernel/tests/kernel/identity_world.rs` finds them.
    pub const OF_IDENTITY: [Self; 5] = [
        Self::RewriteGetsNewKey,
        Self::DropAtOnce,
        Self::ReplacedReadsEmpty,
        Self::StreamKeepsOldTable,
        Self::SettingDuringLease,
    ];

    /// Those of DDL commits. `kernel/tests/kernel/ddl_world.rs` finds them.
    pub const OF_DDL: [Self; 7] = [
        Self::ResolveRefuses,
        Self::ReadPassesMark,
        Self::ParentCheckedInRetired,
        Self::CommitBelowMark,
        Self::DefinitionBelowWrite,
        Self::MarkExpires,
        Self::DecisionForgottenEarly,
    ];

    /// Those that show themselves only where a table in memory loses every copy; its golden script
    /// finds them.
    pub const OF_LOSS: [Self; 1] = [Self::EmptyUnderOldLineage];

    /// Those that show themselves only where masters come and go; `master/src/raft/node/change_tests.rs`
    /// finds them.
    pub const OF_MASTERS: [Self; 3] =
        [Self::RemovedMasterVotes, Self::UncommittedChangeCounts, Self::OlderMembersForgotten];

    /// Those that show themselves only where tablets are split or merged; the golden scripts hold
    /// the rules of those that chance does not bring about.
    pub const OF_SPLITS: [Self; 17] = [
        Self::AbortAfterCommit,
        Self::CommitOfAnyAttempt,
        Self::CommitOfAnyEpoch,
        Self::CommitWithoutLeader,
        Self::CommitTooFew,
        Self::CommitOfAnyDisk,
        Self::WritesAfterSeal,
        Self::SealAppliedEarly,
        Self::ReadyOfAnyAttempt,
        Self::UnsealedByItself,
        Self::ReadySetIgnored,
        Self::ChildFenceNotHeld,
        Self::ParentTokensForgotten,
        Self::MergeGuardsOneParent,
        Self::MergeReadyOfOneParent,
        Self::MergeReadyIntersects,
        Self::MergedTimeGoesBack,
    ];
}

thread_local! {
    static SEEDED: Cell<Option<Mutation>> = const { Cell::new(None) };
}

/// Seeds a bug on this thread, or takes it out again.
pub fn seed_bug(mutation: Option<Mutation>) {
    SEEDED.set(mutation);
}

/// Whether this bug is seeded on this thread.
#[must_use]
pub fn is_seeded(mutation: Mutation) -> bool {
    SEEDED.get() == Some(mutation)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_rule_has_a_seeded_bug() {
        let rules = (1..=40).map(|n| format!("m{n}"));
        let order = (1..=11).map(|n| format!("d{n}"));
        let seeded: BTreeSet<&str> =
            Mutation::ALL.into_iter().flat_map(Mutation::stands_for).copied().collect();
        let wanted: Vec<String> = rules.chain(order).collect();
        let missing: Vec<&String> = wanted.iter().filter(|id| !seeded.contains(id.as_str())).collect();
        assert!(missing.is_empty(), "rules without a seeded bug: {missing:?}");
        let elsewhere = seeded.len() - wanted.len();
        assert!(elsewhere >= 10, "only {elsewhere} bugs of other systems");
    }

    #[test]
    fn every_seeded_bug_is_listed_once() {
        let names: BTreeSet<String> = Mutation::ALL.iter().map(|mutation| format!("{mutation:?}")).collect();
        assert_eq!(names.len(), Mutation::ALL.len());
    }
}
