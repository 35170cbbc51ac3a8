//! Seeded bugs of continuous backups and standbys. Each leaves out a part of one rule of `docs/protocol.md`.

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
    RetiredTabletDone, "y3", "The keys of a tablet that was split count as covered.";
    ManifestNotRepeated, "y4", "A round begins before the manifest of the last one is stored.";
    DefinitionBelowRound, "y5", "A definition is dated below the end of the open round.";
    WriteBelowDefinition, "y5", "Servers use a definition before their clocks pass its date.";
    HalfMigration, "y5", "A round ends between the writes and the definitions of a migration.";
    NoHold, "y6", "Garbage collection removes versions that the next round needs.";
    PurgedBeforeExport, "y6", "A dropped table is purged before its last round.";
    ImportIgnored, "y7", "Only the new versions of a restored table are exported.";
    LossIgnored, "y7", "Only the new versions of a table that has lost writes are exported.";
    LossDuringRound, "y7", "A loss does not cancel the open round.";
    AppliedBeforeSafe, "y8", "An `Apply` entry counts when it is durable on the leader.";
    CutRemovesVersions, "y8", "Cutting an `Apply` entry removes versions that an earlier one has put too.";
    DefinitionsEarly, "y9", "Definitions change when a batch begins.";
    RoundSkipped, "y10", "A standby continues after a missing round.";
    OwnLossIgnored, "y10", "A standby serves a table that has lost writes.";
    LeaderStillWrites, "y11", "A round is the last although the cluster takes writes.";
    AnyStandbyPromotes, "y11", "A standby that is not the successor promotes without `--force`.";
    HalfRoundStays, "y12", "A promotion keeps a part of a batch.";
    RejoinDropsFirst, "y13", "A source rejoins before its last round is stored.";
    RejoinKeepsRows, "y13", "A cluster keeps its tables when it rejoins.";
}
