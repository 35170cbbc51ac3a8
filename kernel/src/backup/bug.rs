//! Seeded bugs of continuous backups and standbys. Each leaves out a part of one rule of `docs/internals/protocol.md`.

macro_rules! bugs {
    ($($name:ident, $rule:literal, $what:literal;)*) => {
        /// A rule that is left out.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum ArchiveBug { $(#[doc = $what] $name),* }

        impl ArchiveBug {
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
    LeaderBelowRound, "y1", "A new leader may write below the end of the open round.";
    StaleLeaderCounts, "y1", "The answer of a deposed leader covers its keys.";
    TailIgnored, "y2", "A leader answers before its entries are safe.";
    PrepareIgnored, "y2", "A leader answers while a prepare is open.";
    RevertShipped, "y3", "A round has the versions of a reverted write.";
    ResolveByEntryTime, "y3", "Resolved rows are chosen by the timestamp of their entry.";
    ShortLogTrusted, "y3", "A log that begins within the round counts as complete.";
    RetiredTabletDone, "y3", "The keys of a tablet that was split count as covered.";
    ManifestNotRepeated, "y4", "A round begins before the manifest of the last one is stored.";
    DefinitionBelowRound, "y5", "A definition is dated below the end of the open round.";
    DefinitionBelowWrite, "y5", "The definitions of a migration are dated below its writes.";
    WriteBelowDefinition, "y5", "Servers use a definition before their clocks pass its date.";
    HalfMigration, "y5", "A round ends between the writes and the definitions of a migration.";
    NoHold, "y6", "Garbage collection removes versions that the next round needs.";
    PurgedBeforeExport, "y6", "A dropped table is purged before its last round.";
    DraftsLeftOut, "y6", "The hold leaves drafts out.";
    ImportIgnored, "y7", "Only the new versions of a restored table are exported.";
    LossIgnored, "y7", "Only the new versions of a table that has lost writes are exported.";
    FloorUnchecked, "y7", "A leader exports although it has collected versions of the round.";
    LossDuringRound, "y7", "A loss does not cancel the open round.";
    GapRestored, "y7", "The round after a loss is no gap.";
    AppliedBeforeSafe, "y8", "An `Apply` entry counts when it is durable on the leader.";
    CutRemovesVersions, "y8", "Cutting an `Apply` entry removes versions that an earlier one has put too.";
    LateRoundApplied, "y8", "A leader logs the versions of a published round.";
    ReadsNewest, "y9", "A standby reads its newest versions.";
    DefinitionsEarly, "y9", "Definitions change when a batch begins.";
    StandbyCollects, "y9", "A standby collects garbage by its clock.";
    ReplacedInPlace, "y10", "A table that comes in full keeps its storage.";
    RoundSkipped, "y10", "A standby continues after a missing round.";
    OwnLossIgnored, "y10", "A standby serves a table that has lost writes.";
    LeaderStillWrites, "y11", "A round is the last although the cluster takes writes.";
    EarlierDemotionCounts, "y11", "A leader is quiet although its map shows an earlier demotion.";
    WriteAboveLastRound, "y11", "A leader is quiet although it has a version above the round.";
    AnyStandbyPromotes, "y11", "A standby that is not the successor promotes without `--force`.";
    HalfRoundStays, "y12", "A promotion keeps a part of a batch.";
    ClockBelowFork, "y12", "A promoted cluster may write below its fork.";
    SharedTimeline, "y12", "A source that is promoted after its last round keeps its timeline.";
    RejoinDropsFirst, "y13", "A source rejoins before its last round is stored.";
    RejoinKeepsRows, "y13", "A cluster keeps its tables when it rejoins.";
    LastRoundLacksTable, "y14", "A round is the last although it leaves a table out.";
}
