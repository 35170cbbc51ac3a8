//! Counts the requests of each access token while `ebla top` watches. Without a watcher, a request costs one load.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The requests of a server, by the names of their tokens.
#[derive(Default)]
pub struct Tally {
    watchers: AtomicUsize,
    /// Since the first of the present watchers began.
    requests: Mutex<HashMap<String, u64>>,
}

/// Counts until it is dropped.
pub struct Counting<'a> {
    tally: &'a Tally,
    before: HashMap<String, u64>,
}

impl Tally {
    /// Begins to count.
    #[must_use]
    pub fn watch(&self) -> Counting<'_> {
        let mut requests = self.requests();
        if self.watchers.fetch_add(1, Relaxed) == 0 {
            requests.clear();
        }
        Counting { tally: self, before: requests.clone() }
    }

    #[inline]
    pub(super) fn note<'a>(&self, token: impl FnOnce() -> &'a str, count: u32) {
        if self.watchers.load(Relaxed) > 0 {
            self.add(token(), count.into());
        }
    }

    #[cold]
    fn add(&self, token: &str, count: u64) {
        let mut requests = self.requests();
        match requests.get_mut(token) {
            Some(known) => *known += count,
            None => drop(requests.insert(token.to_owned(), count)),
        }
    }

    fn requests(&self) -> MutexGuard<'_, HashMap<String, u64>> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Counting<'_> {
    /// The tokens that have made requests since it began, the busiest first.
    #[must_use]
    pub fn busiest(&self) -> Vec<(String, u64)> {
        let since = |(token, all): (&String, &u64)| {
            let count = all - self.before.get(token).unwrap_or(&0);
            (count > 0).then(|| (token.clone(), count))
        };
        let mut tokens: Vec<_> = self.tally.requests().iter().filter_map(since).collect();
        tokens.sort_by(|a, b| (b.1, &a.0).cmp(&(a.1, &b.0)));
        tokens
    }
}

impl Drop for Counting<'_> {
    fn drop(&mut self) {
        self.tally.watchers.fetch_sub(1, Relaxed);
    }
}
