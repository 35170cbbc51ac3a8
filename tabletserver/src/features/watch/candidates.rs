//! The keys that a difference has to compare. A server keeps those of later pages, so it reads the log once for many pages.

use super::limits::{CANDIDATE_KEYS, CANDIDATES_KEPT};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, TabletId};
use ebla_kernel::range::KeyRange;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

/// Keys that may have changed.
#[derive(Default)]
pub(super) struct Candidates {
    /// Sorted and distinct after [`Self::sort`].
    pub keys: VecDeque<Bytes>,
    /// Keys from here on are left out.
    pub next: Option<Bytes>,
}

impl Candidates {
    pub(super) fn add(&mut self, key: &[u8]) {
        if self.next.as_ref().is_none_or(|next| key < next) {
            self.keys.push_back(Bytes::copy_from_slice(key));
        }
        if self.keys.len() == 2 * CANDIDATE_KEYS {
            self.sort();
        }
    }

    /// Keeps the lowest keys.
    pub(super) fn sort(&mut self) {
        let mut keys = Vec::from(std::mem::take(&mut self.keys));
        keys.sort();
        keys.dedup();
        self.next = keys.get(CANDIDATE_KEYS).cloned().or(self.next.take());
        keys.truncate(CANDIDATE_KEYS);
        self.keys = keys.into();
    }
}

/// Names a page. Within one epoch, the log up to a closed timestamp does not change.
#[derive(PartialEq, Eq)]
pub(super) struct PageName {
    pub log: (TabletId, Epoch),
    pub times: (Hlc, Hlc),
    pub range: KeyRange,
}

/// Candidates, by the page that begins with them. The oldest are evicted.
#[derive(Default)]
pub(super) struct LaterPages(Mutex<VecDeque<(PageName, Candidates)>>);

impl LaterPages {
    pub(super) fn keep(&self, name: PageName, candidates: Candidates) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.truncate(CANDIDATES_KEPT - 1);
        kept.push_front((name, candidates));
    }

    pub(super) fn take(&self, name: &PageName) -> Option<Candidates> {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let place = kept.iter().position(|(known, _)| known == name)?;
        kept.remove(place).map(|(_, candidates)| candidates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_key_below_the_next_page_is_left_out() {
        let (mut candidates, count) = (Candidates::default(), 3 * CANDIDATE_KEYS);
        (0..2 * count).for_each(|number| candidates.add(&(7 * number % count).to_be_bytes()));
        candidates.sort();
        let keys = candidates.keys.into_iter().chain(candidates.next);
        assert!(keys.eq((0..=CANDIDATE_KEYS).map(|number| number.to_be_bytes().to_vec())));
    }
}
