//! Which worker claims a part. This only spreads the work: the conditional write of the claim decides.

use super::part::{Part, later};
use crate::definition::Kind;
use crate::limits::{COPY_AWAITED_MS, PREFERENCE_MS};
use ebla_client::v1;
use ebla_kernel::hlc::Hlc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What a worker knows when it looks at the parts of a feed.
pub(crate) struct Placement<'a> {
    /// Its own address.
    pub me: &'a str,
    pub workers: &'a [v1::Worker],
    pub sink: Kind,
    pub now: Hlc,
}

impl<'a> Placement<'a> {
    /// The workers in the order in which a part prefers them. The parts of a feed take turns.
    pub(crate) fn ranking(&self, part: &Part) -> Vec<&'a v1::Worker> {
        let mut able: Vec<_> = self
            .workers
            .iter()
            .filter(|worker| worker.does.iter().any(|work| work == self.sink.work()))
            .collect();
        able.sort_by_key(|worker| xxh3_64_with_seed(worker.address.as_bytes(), part.id.feed));
        let turn = usize::from(part.id.part) % able.len().max(1);
        able.rotate_left(turn);
        able
    }

    /// Which of the `copies` of a part this worker claims. `has_files` tells whether it has held one before.
    pub(crate) fn choose<'p>(&self, copies: &'p [Part], has_files: bool) -> Option<&'p Part> {
        // The files of a search index are the worker's own, so its earlier claim needs no fence.
        if let Some(own) = copies.iter().find(|copy| self.sink == Kind::Search && copy.holder == self.me) {
            return Some(own);
        }
        let (free, held): (Vec<_>, Vec<_>) = copies.iter().partition(|copy| copy.claim_ends < self.now);
        let due = |copy: &Part| {
            let is_awaited = !copy.holder.is_empty() && !held.is_empty() && !has_files;
            later(copy.claim_ends, if is_awaited { COPY_AWAITED_MS } else { 0 })
        };
        let copy = free.into_iter().find(|copy| due(copy) <= self.now)?;
        let mut ranking = self.ranking(copy);
        let zones: Vec<_> = ranking
            .extract_if(.., |worker| held.iter().any(|copy| copy.holder == worker.address))
            .map(|worker| &worker.zone)
            .collect();
        // A worker that has let its claim end may be dead, although masters still list it.
        let preferred = ranking
            .into_iter()
            .min_by_key(|worker| (worker.address == copy.holder, zones.contains(&&worker.zone)));
        let is_mine = preferred.is_none_or(|worker| worker.address == self.me);
        (is_mine || has_files || later(due(copy), PREFERENCE_MS) < self.now).then_some(copy)
    }
}
