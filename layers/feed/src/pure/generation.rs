//! The generations of a feed. An older one keeps following the table, and answers until the newest is live.

use super::part::Part;
use crate::bug::{Bug, is_seeded};
use crate::definition::{Feed, Kind};
use ebla_kernel::hlc::Hlc;

/// All copies of all parts of one generation. There is at least one.
#[derive(Clone, Copy, Debug)]
pub struct Generation<'a>(&'a [Part]);

/// Those of a feed, among sorted parts.
pub(crate) fn parts_of<'a>(feed: &Feed, parts: &'a [Part]) -> &'a [Part] {
    let order = |part: &Part| (part.id.table, part.id.feed).cmp(&(feed.table.id, feed.spec.id));
    &parts
        [parts.partition_point(|part| order(part).is_lt())..parts.partition_point(|part| order(part).is_le())]
}

/// Whether workers keep a generation. Two of a migration would write the same table.
pub(crate) fn is_wanted(feed: &Feed, parts: &[Part], generation: u32) -> bool {
    generation >= feed.spec.generation
        || feed.spec.sink != Kind::Migration
            && Generation::serving(feed, parts)
                .is_some_and(|serving| serving.first().id.generation == generation)
}

impl<'a> Generation<'a> {
    fn all(feed: &Feed, parts: &'a [Part]) -> impl DoubleEndedIterator<Item = Self> + use<'a> {
        parts_of(feed, parts).chunk_by(|a, b| a.id.generation == b.id.generation).map(Self)
    }

    /// The generation that the feed names, or a later one.
    #[must_use]
    pub fn newest(feed: &Feed, parts: &'a [Part]) -> Option<Self> {
        Self::all(feed, parts).next_back().filter(|last| last.first().id.generation >= feed.spec.generation)
    }

    /// The generation that answers queries.
    #[must_use]
    pub fn serving(feed: &Feed, parts: &'a [Part]) -> Option<Self> {
        Self::all(feed, parts).rfind(|generation| generation.is_live())
    }

    /// The first copy of its first part.
    #[must_use]
    pub fn first(self) -> &'a Part {
        &self.0[0]
    }

    /// All copies of all parts.
    #[must_use]
    pub fn copies(self) -> &'a [Part] {
        self.0
    }

    /// The copies of each part.
    pub fn parts(self) -> impl Iterator<Item = &'a [Part]> {
        self.0.chunk_by(|a, b| a.id.part == b.id.part)
    }

    /// The copy of each part that is furthest.
    pub(crate) fn leading(self) -> impl Iterator<Item = &'a Part> {
        self.parts()
            .filter_map(|copies| copies.iter().max_by_key(|copy| (copy.progress.checkpoint, copy.claim_ends)))
    }

    pub(crate) fn is_live(self) -> bool {
        self.parts().all(|copies| copies.iter().any(|copy| copy.progress.is_live))
    }

    /// Whether it needs a successor (f8).
    #[must_use]
    pub fn is_broken(self) -> bool {
        self.0.iter().any(|copy| copy.is_broken)
    }

    /// Every part has a copy with all changes up to this timestamp.
    #[must_use]
    pub fn checkpoint(self) -> Hlc {
        let checkpoints = self.leading().map(|copy| copy.progress.checkpoint);
        if is_seeded(Bug::PartLeftOut) { checkpoints.max() } else { checkpoints.min() }.unwrap_or_default()
    }

    /// Whether it confirms a wait for `ts` (f9).
    #[must_use]
    pub fn has_reached(self, ts: Hlc) -> bool {
        self.is_live() && !self.is_broken() && self.checkpoint() >= ts
    }
}
