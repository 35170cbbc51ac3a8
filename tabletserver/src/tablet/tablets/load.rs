//! Counts the requests of a tablet with relaxed atomics. When the tablet is nearly busy enough to be split, its
//! sampler takes one request in sixteen.
//!
//! The *work* of a tablet is measured in requests for one small row. Each call counts one, and its further rows and its
//! bytes add to that.

use super::news::News;
use super::sampler::{Sampler, Span};
use crate::limits;
use arc_swap::ArcSwapOption;
use ebla_kernel::heat::Counts;
use ebla_kernel::op::{Action, Op};
use ebla_kernel::transaction::Check;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The further rows of a call that cost as much as a call.
const ROWS_PER_CALL: u64 = 10;

/// The bytes that cost as much as a call.
const BYTES_PER_CALL: u64 = 16 * 1024;

/// The requests of a tablet since its copy was opened here.
#[derive(Default)]
pub struct TabletLoad {
    reads: AtomicU64,
    writes: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    /// Those of the reads and writes that were not the first row of their call.
    further_rows: AtomicU64,
    /// Whether it has taken a write of several keys.
    has_batches: AtomicBool,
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

    /// Notes a call whose `rows` were each counted as a request. Only a sampled tablet asks for its span.
    pub fn note_call<'a>(&self, rows: usize, span: impl FnOnce() -> Option<Span<'a>>) {
        if rows > 1 {
            self.further_rows.fetch_add(rows as u64 - 1, Ordering::Relaxed);
        }
        if let Some(sampler) = &*self.sampler.load()
            && let Some(span) = span()
        {
            sampler.note_span(span, rows);
        }
    }

    /// Notes that these operations and the checks of what they read were one call, which a split could divide.
    pub fn note_batch(&self, ops: &[Op], checks: &[Check]) {
        let [first, rest @ ..] = ops else { return };
        let is_range = |op: &Op| matches!(op.action, Action::DeleteRange { .. });
        if rest
            .iter()
            .any(|op| is_range(first) || is_range(op) || op.action.route_key() != first.action.route_key())
        {
            self.has_batches.store(true, Ordering::Relaxed);
        }
        let read = checks.iter().map(|check| &check.span.start()[..]);
        self.note_call(ops.len(), || Span::of(ops.iter().map(|op| &op.action.route_key()[..]).chain(read)));
    }

    /// Notes the batches in a write that a client has joined of so many `calls`. The write does not say where each ends.
    pub fn note_batches(&self, ops: &[Op], calls: usize) {
        match ops.len() / calls.max(1) {
            _ if ops.len() <= calls => {}
            // Most calls have one row, so only the further rows count for the span.
            1 => {
                self.has_batches.store(true, Ordering::Relaxed);
                self.note_call(ops.len() - calls + 1, || {
                    Span::of(ops.iter().map(|op| &op.action.route_key()[..]))
                });
            }
            // If their lengths differ, a span seems too wide, which can only prevent a split.
            rows => ops.chunks(rows).for_each(|batch| self.note_batch(batch, &[])),
        }
    }

    /// Whether it has taken a write of several keys.
    #[must_use]
    pub fn has_batches(&self) -> bool {
        self.has_batches.load(Ordering::Relaxed)
    }

    /// Its work so far.
    #[must_use]
    pub fn work(&self) -> u64 {
        let (counts, further_rows) = (self.get(), self.further_rows.load(Ordering::Relaxed));
        let calls = counts.requests().saturating_sub(further_rows);
        calls + further_rows / ROWS_PER_CALL + (counts.read_bytes + counts.written_bytes) / BYTES_PER_CALL
    }

    /// The sampler, while the tablet is busy.
    #[must_use]
    pub fn sampler(&self) -> Option<Arc<Sampler>> {
        self.sampler.load_full()
    }

    /// Notes how many requests came within so many milliseconds. Only one thread calls this.
    /// Gives the requests per second of the last seconds.
    pub fn look(&self, passed_ms: u64) -> u64 {
        let requests = self.work();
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
