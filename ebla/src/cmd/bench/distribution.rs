//! How often each row is asked for.
//!
//! Rows have numbers. Under a Zipfian distribution the row of rank `k` is asked for in proportion to
//! `1 / k^0.99`: of 100,000 rows the first one gets 8 % of all calls, and the first hundred get 40 %.
//! The keys of the rows lie in no order (`rows.rs`), so these rows are spread over all tablets.

use crate::cli;
use crate::cli::{Bench, Workload};
use rand::RngExt as _;
use rand::rngs::SmallRng;
use rand_distr::Zipf;

/// The exponent that YCSB uses.
const SKEW: f64 = 0.99;

/// Chooses rows.
pub enum Distribution {
    /// All rows alike.
    Uniform,
    /// A few rows very often.
    Zipfian(Zipfian),
    /// The same, and the newest row has the first rank.
    Latest(Zipfian),
}

impl Distribution {
    /// The one that was asked for, or that of the workload, for a table that begins with `rows` rows.
    pub fn new(args: &Bench, rows: u64) -> Self {
        match (args.distribution, args.workload) {
            (Some(cli::Distribution::Uniform), _)
            | (None, Workload::Get | Workload::Set | Workload::Scan) => Self::Uniform,
            (None, Workload::D) => Self::Latest(Zipfian::new(rows)),
            (Some(cli::Distribution::Zipfian), _)
            | (None, Workload::A | Workload::B | Workload::C | Workload::E | Workload::F) => {
                Self::Zipfian(Zipfian::new(rows))
            }
        }
    }

    /// The number of the next row, below `rows`. There are at least as many as in the beginning.
    pub fn draw(&self, rows: u64, rng: &mut SmallRng) -> u64 {
        match self {
            Self::Uniform => rng.random_range(0..rows),
            Self::Zipfian(ranks) => ranks.draw(rng) - 1,
            Self::Latest(ranks) => rows - ranks.draw(rng),
        }
    }
}

/// Ranks from 1 on, of which rank `k` comes in proportion to `1 / k^SKEW`.
pub struct Zipfian(Zipf<f64>);

impl Zipfian {
    /// Ranks 1 to `ranks`.
    pub fn new(ranks: u64) -> Self {
        Self(Zipf::new(ranks.max(1) as f64, SKEW).expect("there is a rank, and the exponent is positive"))
    }

    /// The next rank.
    pub fn draw(&self, rng: &mut SmallRng) -> u64 {
        rng.sample(self.0) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng as _;

    const ROWS: u64 = 1_000;
    const DRAWS: u32 = 200_000;

    /// How often each of some rows is drawn.
    fn draw(distribution: &Distribution, rows: u64) -> Vec<u32> {
        let mut rng = SmallRng::seed_from_u64(1);
        let mut drawn = vec![0; usize::try_from(rows).unwrap()];
        for _ in 0..DRAWS {
            drawn[usize::try_from(distribution.draw(rows, &mut rng)).unwrap()] += 1;
        }
        drawn
    }

    #[track_caller]
    fn check_share(drawn: u32, share: f64) {
        let wanted = share * f64::from(DRAWS);
        // Five standard deviations.
        assert!((f64::from(drawn) - wanted).abs() < 5.0 * wanted.sqrt(), "{drawn} times instead of {wanted}");
    }

    #[test]
    fn uniform_rows_come_alike() {
        for drawn in draw(&Distribution::Uniform, ROWS) {
            check_share(drawn, 1.0 / ROWS as f64);
        }
    }

    #[test]
    fn zipfian_rows_come_as_their_rank_says() {
        let weight = |rank: u64| (rank as f64).powf(-SKEW);
        let all: f64 = (1..=ROWS).map(weight).sum();
        let drawn = draw(&Distribution::Zipfian(Zipfian::new(ROWS)), ROWS);
        for (rank, drawn) in (1..).zip(drawn) {
            check_share(drawn, weight(rank) / all);
        }
    }

    #[test]
    fn the_latest_rows_come_most_often() {
        // A row was inserted since, and the first one is too old now.
        let drawn = draw(&Distribution::Latest(Zipfian::new(ROWS)), ROWS + 1);
        assert_eq!(drawn.iter().max(), drawn.last());
        assert_eq!(drawn[0], 0);
    }

    #[test]
    fn one_row_is_enough() {
        for distribution in [Distribution::Uniform, Distribution::Zipfian(Zipfian::new(1))] {
            assert_eq!(draw(&distribution, 1), [DRAWS]);
        }
    }
}
