//! The core workloads of YCSB (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010).
//!
//! A row is one value, so an update replaces all of it.

use super::data::Data;
use super::database::{Link, SCAN_ROWS};
use anyhow::Result;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand_distr::Zipf;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

/// The row of rank `k` is chosen in proportion to `1 / k^SKEW`.
const SKEW: f64 = 0.99;

/// A workload. Those that insert rows come last, so that the others find the same rows in every database.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mix {
    /// 50 % gets, 50 % sets.
    A,
    /// 95 % gets, 5 % sets.
    B,
    /// Only gets.
    C,
    /// 50 % gets, 50 % gets that a set of the same row follows.
    F,
    /// 95 % gets of the newest rows, 5 % inserts.
    D,
    /// 95 % scans of up to 100 rows, 5 % inserts.
    E,
}

impl Mix {
    pub const ALL: [Self; 6] = [Self::A, Self::B, Self::C, Self::F, Self::D, Self::E];

    pub fn name(self) -> &'static str {
        match self {
            Self::A => "ycsb-a",
            Self::B => "ycsb-b",
            Self::C => "ycsb-c",
            Self::D => "ycsb-d",
            Self::E => "ycsb-e",
            Self::F => "ycsb-f",
        }
    }

    /// Makes one of its calls.
    pub async fn call(
        self,
        link: &mut Link,
        data: Data,
        inserts: &Inserts,
        rng: &mut SmallRng,
    ) -> Result<()> {
        let ranks = Zipf::new(data.rows as f64, SKEW).expect("there is a row, and the exponent is positive");
        let rank = rng.sample(ranks) as u64;
        let (popular, percentile) = (rank - 1, rng.random_range(0..100));
        match (self, percentile) {
            (Self::A, ..50) | (Self::B, ..5) => link.set(data.row(popular, rng)).await,
            (Self::F, ..50) => {
                link.get(popular, data).await?;
                link.set(data.row(popular, rng)).await
            }
            (Self::A | Self::B | Self::C | Self::F, _) => link.get(popular, data).await,
            (Self::D | Self::E, ..5) => {
                let number = inserts.next.fetch_add(1, Relaxed);
                link.set(data.row(number, rng)).await.inspect(|()| inserts.acknowledge(number))
            }
            (Self::D, _) => link.get(inserts.complete.load(Relaxed) - rank, data).await,
            (Self::E, _) => link.scan(popular, rng.random_range(1..=SCAN_ROWS), data).await,
        }
    }
}

/// The numbers of the new rows of one database. Inserts end in any order, and a get must find its row.
pub struct Inserts {
    next: AtomicU64,
    /// All rows below this number exist.
    complete: AtomicU64,
    /// The rows above it that exist too.
    ahead: Mutex<BTreeSet<u64>>,
}

impl Inserts {
    /// They follow the rows that were loaded.
    pub fn new(data: Data) -> Self {
        Self { next: data.rows.into(), complete: data.rows.into(), ahead: Mutex::default() }
    }

    fn acknowledge(&self, number: u64) {
        let mut ahead = self.ahead.lock().unwrap_or_else(PoisonError::into_inner);
        ahead.insert(number);
        while ahead.remove(&self.complete.load(Relaxed)) {
            self.complete.fetch_add(1, Relaxed);
        }
    }
}
