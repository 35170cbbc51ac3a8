//! Counts the requests of a tablet with relaxed atomics. When the tablet is nearly busy enough to be split, its
//! sampler takes one request in sixteen.

use super::news::News;
use super::sampler::Sampler;
use crate::limits;
use arc_swap::ArcSwapOption;
use ebla_kernel::heat::Counts;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The requests of a tablet since its copy was opened here.
#[derive(Default)]
pub struct TabletLoad {
    reads: AtomicU64,
    writes: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    /// Looks at keys while the tablet is busy.
    sampler: ArcSwapOption<Sampler>,
    /// What the janitor saw: requests by its last look, and their rate in thousandths a second.
    seen: AtomicU64,
    rate: AtomicU64,
    /// Changes of the counts.
    pub(super) news: News,
}

impl TabletLoad {
    /// Adds to the counts. Gives the number of the request among those of its kind.
    pub fn add(&self, more: Counts) -> u64 {
        let pairs = [
            (&self.read_bytes, more.read_bytes),
            (&self.written_bytes, more.written_bytes),
            (&self.reads, more.reads),
            (&self.writes, more.writes),
        ];
        let counted = pairs.into_iter().filter(|(_, count)| *count > 0);
        let number = counted.fold(0, |_, (counter, count)| counter.fetch_add(count, Ordering::Relaxed));
        self.news.note();
        number
    }

    /// Lets the sampler, if there is one, look at some of the requests.
    pub fn sample(&self, drawn: u64, key: &[u8]) {
        if (drawn >> 32).is_multiple_of(limits::HEAT_SAMPLE_EVERY)
            && let Some(sampler) = &*self.sampler.load()
        {
            sampler.note(key);
        }
    }

    /// The sampler, while the tablet is busy.
    #[must_use]
    pub fn sampler(&self) -> Option<Arc<Sampler>> {
        self.sampler.load_full()
    }

    /// Notes how many requests came within so many milliseconds. Only one thread calls this.
    /// Gives the requests per second of the last seconds.
    pub fn look(&self, passed_ms: u64) -> u64 {
        let requests = self.get().requests();
        let came = requests.saturating_sub(self.seen.swap(requests, Ordering::Relaxed));
        let now = came.saturating_mul(1_000_000) / passed_ms.max(1);
        let before = self.rate.load(Ordering::Relaxed);
        let after = before - before / limits::LOAD_RATE_LOOKS + now / limits::LOAD_RATE_LOOKS;
        self.rate.store(after, Ordering::Relaxed);
        after / 1_000
    }

    /// Begins to look at keys, or ends it.
    pub fn set_sampled(&self, is_sampled: bool) {
        self.sampler.store(is_sampled.then(Arc::default));
    }

    /// All of them.
    #[must_use]
    pub fn get(&self) -> Counts {
        Counts {
            reads: self.reads.load(Ordering::Relaxed),
            writes: self.writes.load(Ordering::Relaxed),
            read_bytes: self.read_bytes.load(Ordering::Relaxed),
            written_bytes: self.written_bytes.load(Ordering::Relaxed),
        }
    }
}
