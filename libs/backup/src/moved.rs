//! Bytes sent and received: they show that a slow transfer still makes progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A count of bytes. Clones share it.
#[derive(Clone, Default, Debug)]
pub struct Moved(Arc<AtomicU64>);

tokio::task_local! {
    static HEARER: Moved;
}

/// A bucket has sent so many bytes of an object or a listing.
pub(crate) fn received(bytes: usize) {
    // Most callers do not listen.
    let _ = HEARER.try_with(|moved| moved.add(bytes as u64));
}

impl Moved {
    /// Runs `work`, and counts what buckets send for it.
    pub async fn hear<T>(&self, work: impl Future<Output = T>) -> T {
        HEARER.scope(self.clone(), work).await
    }

    /// So many more were sent or received.
    pub fn add(&self, bytes: u64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// How many there are.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a thing that may have to begin again: each of its bytes counts once.
    #[must_use]
    pub fn once(&self) -> Once {
        Once { moved: self.clone(), upto: Arc::default() }
    }
}

/// How far one thing has come at its best try.
#[derive(Clone, Debug)]
pub struct Once {
    moved: Moved,
    upto: Arc<AtomicU64>,
}

impl Once {
    /// This try has come so far.
    pub fn upto(&self, bytes: u64) {
        let before = self.upto.fetch_max(bytes, Ordering::Relaxed);
        self.moved.add(bytes.saturating_sub(before));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_begins_again_counts_once() {
        let moved = Moved::default();
        let (one, other) = (moved.once(), moved.once());
        [10, 30].iter().for_each(|bytes| one.upto(*bytes));
        [10, 20, 30, 40].iter().for_each(|bytes| one.clone().upto(*bytes));
        other.upto(5);
        assert_eq!(moved.get(), 45);
    }
}
