//! Rows by their numbers: their keys, their values, and how many there are.
//!
//! - Keys lie evenly over the table, in no order. So rows that are asked for often, and new rows, meet
//!   all tablets.
//! - Values are parts of one text that is made once. No call makes or copies bytes of a value.
//! - Callers read while others insert. All rows below `count()` have been written; of those above, some
//!   are on their way.

use bytes::Bytes;
use ebla_kernel::splitmix::SplitMix64;
use rand::distr::Alphanumeric;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// How much longer the text is than a value: so much that values of one block of a data file rarely
/// overlap, which would let them compress.
const TEXT_BYTES: usize = 1024 * 1024;

/// The rows of one table.
pub struct Rows {
    text: Bytes,
    value_bytes: usize,
    /// Number of the next row to insert.
    next: AtomicU64,
    count: AtomicU64,
    /// Rows at or above `count` that have been written.
    ahead: Mutex<BTreeSet<u64>>,
}

impl Rows {
    /// A table of `count` rows with values of `value_bytes`.
    pub fn new(count: u64, value_bytes: usize, seed: u64) -> Self {
        let letters = SmallRng::seed_from_u64(seed).sample_iter(Alphanumeric);
        Self {
            text: letters.take(TEXT_BYTES + value_bytes).collect::<Vec<u8>>().into(),
            value_bytes,
            next: AtomicU64::new(count),
            count: AtomicU64::new(count),
            ahead: Mutex::default(),
        }
    }

    /// Key of a row.
    pub fn key(number: u64) -> Bytes {
        key_at(scatter(number))
    }

    /// Keys that cut all rows into so many equal parts.
    pub fn split_keys(parts: u64) -> Vec<Bytes> {
        (1..parts).map(|part| key_at(u64::MAX / parts * part)).collect()
    }

    /// Any value.
    pub fn value(&self, rng: &mut SmallRng) -> Bytes {
        let begin = rng.random_range(0..=self.text.len() - self.value_bytes);
        self.text.slice(begin..begin + self.value_bytes)
    }

    /// Bytes of each value.
    pub fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// How many rows can be read: those with lower numbers.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// The number of a new row, which the caller writes now.
    pub fn begin_insert(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Notes that the write of a new row has ended. One that failed counts too, or no later row would
    /// ever be read.
    pub fn end_insert(&self, number: u64) {
        let mut ahead = self.ahead.lock().expect("no holder panics");
        ahead.insert(number);
        let mut count = self.count();
        while ahead.remove(&count) {
            count += 1;
        }
        self.count.store(count, Ordering::Release);
    }
}

fn key_at(place: u64) -> Bytes {
    format!("user{place:016x}").into()
}

/// Gives each number a place of its own among all numbers, far from that of the next.
fn scatter(number: u64) -> u64 {
    SplitMix64(number).draw()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_differ_and_fill_all_tablets_alike() {
        const ROWS: u64 = 60_000;
        let keys: BTreeSet<Bytes> = (0..ROWS).map(Rows::key).collect();
        assert_eq!(keys.len() as u64, ROWS);
        let mut splits = Rows::split_keys(6);
        assert_eq!(splits.len(), 5);
        splits.push("v".into());
        let mut begin = Bytes::new();
        for end in splits {
            let inside = keys.range(begin..end.clone()).count();
            assert!((9_500..10_500).contains(&inside), "{inside} rows below {end:?}");
            begin = end;
        }
    }

    #[test]
    fn values_have_their_size_and_differ() {
        let mut rng = SmallRng::seed_from_u64(1);
        let rows = Rows::new(1, 100, 0);
        let (one, other) = (rows.value(&mut rng), rows.value(&mut rng));
        assert_eq!((one.len(), other.len()), (100, 100));
        assert_ne!(one, other);
    }

    #[test]
    fn a_new_row_is_read_once_all_before_it_are_written() {
        let rows = Rows::new(10, 1, 0);
        let numbers = [rows.begin_insert(), rows.begin_insert(), rows.begin_insert()];
        assert_eq!(numbers, [10, 11, 12]);
        for (number, count) in [(11, 10), (10, 12), (12, 13)] {
            rows.end_insert(number);
            assert_eq!(rows.count(), count);
        }
    }
}
