//! The budget of write tokens: when a sequencer forgets them, and whose.
//!
//! Tokens normally stay for [`TOKEN_WINDOW_MS`]. Above the budget, the tablet with the most gives up its oldest, so a
//! hot tablet does not shorten the window of a quiet one. Tokens that a client may still retry by default stay in any case.

use super::limits::{TOKEN_BYTES_MAX, TOKEN_WINDOW_MS_MIN, TOKENS_OVER_CHECK_MS};
use super::quota::Quota;
use crate::host::id_map::IdSet;
use crate::limits::TOKENS_CHECK_MS;
use ebla_kernel::ids::{TabletId, Tick};
use ebla_kernel::limits::{TOKEN_WINDOW_MS, TOKENS_PER_SERVER_MAX};
use ebla_kernel::tablet::Tablet;
use std::collections::BinaryHeap;

/// The tokens of one sequencer's tablets.
pub(super) struct TokenBudget {
    /// In bytes.
    quota: Quota,
    /// The tablets that have tokens.
    holders: IdSet<TabletId>,
    checked: Tick,
}

/// The size of one tablet's tokens.
#[derive(Clone, Copy, Default)]
pub(super) struct TokenUse {
    count: usize,
    bytes: usize,
}

impl TokenUse {
    pub(super) fn of(tablet: &Tablet) -> Self {
        Self { count: tablet.token_count(), bytes: tablet.token_bytes() }
    }
}

impl TokenBudget {
    pub(super) fn new(quota: Quota) -> Self {
        Self { quota, holders: IdSet::default(), checked: Tick(0) }
    }

    /// Counts a change of a tablet's tokens.
    pub(super) fn note(&mut self, id: TabletId, before: TokenUse, after: TokenUse) {
        let others = self.quota.used.checked_sub(self.charge(before)).expect("all tokens were counted");
        self.quota.used = others + self.charge(after);
        if before.count == 0 && after.count > 0 {
            self.holders.insert(id);
        } else if before.count > 0 && after.count == 0 {
            self.holders.remove(&id);
        }
    }

    /// A token costs at least so much that the quota also bounds their number.
    fn charge(&self, tokens: TokenUse) -> usize {
        tokens.bytes.max(tokens.count * (self.quota.limit().min(TOKEN_BYTES_MAX) / TOKENS_PER_SERVER_MAX))
    }

    /// Lets the other sequencers see what this one uses.
    pub(super) fn publish(&mut self) {
        self.quota.publish();
    }

    /// Whether tokens must go before their regular check.
    pub(super) fn is_urgent(&self, now: Tick) -> bool {
        now.ms_since(self.checked) >= TOKENS_OVER_CHECK_MS && self.quota.is_exceeded()
    }

    pub(super) fn is_due(&self, now: Tick) -> bool {
        now.ms_since(self.checked) >= TOKENS_CHECK_MS || self.is_urgent(now)
    }

    /// Drops tokens. `keep` leaves a tablet those of the last so many milliseconds, and gives their size before and after.
    pub(super) fn trim(&mut self, now: Tick, mut keep: impl FnMut(TabletId, u64) -> [TokenUse; 2]) {
        self.checked = now;
        let mut shorten = |budget: &mut Self, id: TabletId, window_ms: u64| {
            let [before, after] = keep(id, window_ms);
            budget.note(id, before, after);
            (budget.charge(after), id, window_ms)
        };
        let holders = self.holders.clone().into_iter();
        let mut largest: BinaryHeap<_> = holders.map(|id| shorten(self, id, TOKEN_WINDOW_MS)).collect();
        let equal_share = self.quota.share() / self.holders.len().max(1);
        while self.quota.is_exceeded()
            && let Some((charge, id, window_ms)) = largest.pop()
            && charge > equal_share
        {
            if window_ms > TOKEN_WINDOW_MS_MIN {
                largest.push(shorten(self, id, (window_ms / 4 * 3).max(TOKEN_WINDOW_MS_MIN)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tablet::pipeline::limits::TOKEN_BYTES_MIN;

    const NOW: Tick = Tick(TOKENS_OVER_CHECK_MS);

    /// The windows in seconds that stay of tablets with these writes per second and bytes per token.
    fn trimmed(limit: usize, tablets: [(usize, usize); 2]) -> (TokenBudget, [usize; 2]) {
        let (mut budget, mut windows) = (TokenBudget::new(Quota::new(limit, 1)), [300_usize; 2]);
        let size = |id: TabletId, seconds: usize| {
            let (rate, bytes) = tablets[id.0 as usize];
            TokenUse { count: rate * seconds, bytes: rate * seconds * bytes }
        };
        for id in [TabletId(0), TabletId(1)] {
            budget.note(id, TokenUse::default(), size(id, 300));
        }
        assert!(budget.is_due(NOW));
        budget.trim(NOW, |id, window_ms| {
            let seconds = window_ms as usize / 1_000;
            [size(id, std::mem::replace(&mut windows[id.0 as usize], seconds)), size(id, seconds)]
        });
        (budget, windows)
    }

    #[test]
    fn a_hot_counter_fits_the_least_budget_and_costs_its_neighbour_nothing() {
        let (budget, windows) = trimmed(TOKEN_BYTES_MIN, [(40_000, 12), (100, 40)]);
        assert_eq!((budget.quota.is_exceeded(), windows), (false, [30, 300]));
    }

    #[test]
    fn a_large_budget_still_bounds_the_number_of_tokens() {
        assert_eq!(trimmed(TOKEN_BYTES_MAX, [(40_000, 12), (100, 40)]).1, [40, 300]);
    }

    #[test]
    fn tokens_of_possible_retries_stay_and_the_sequencer_rests_meanwhile() {
        let (budget, windows) = trimmed(TOKEN_BYTES_MIN, [(1_000, 9_000), (100, 40)]);
        assert_eq!(windows, [15, 300]);
        assert!(!budget.is_due(NOW) && budget.is_urgent(NOW.plus_ms(TOKENS_OVER_CHECK_MS)));
    }
}
