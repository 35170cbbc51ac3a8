//! Which calls a workload consists of. A to F are the core workloads of YCSB (Cooper et al.,
//! "Benchmarking Cloud Serving Systems with YCSB", 2010).

use crate::cli::Workload;
use rand::RngExt as _;
use rand::rngs::SmallRng;

/// A kind of call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Call {
    /// Reads a row.
    Get,
    /// Writes a row that is there.
    Set,
    /// Writes a new row.
    Insert,
    /// Reads some rows in key order.
    Scan,
    /// Reads a row and then writes it.
    ReadModifyWrite,
}

impl Call {
    /// What people call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Set => "set",
            Self::Insert => "insert",
            Self::Scan => "scan",
            Self::ReadModifyWrite => "read-modify-write",
        }
    }
}

/// Kinds of calls, each with its share in percent; together they have 100.
pub type Shares = &'static [(Call, u32)];

/// The calls of a workload.
pub fn shares(workload: Workload) -> Shares {
    match workload {
        Workload::A => &[(Call::Get, 50), (Call::Set, 50)],
        Workload::B => &[(Call::Get, 95), (Call::Set, 5)],
        Workload::C | Workload::Get => &[(Call::Get, 100)],
        Workload::D => &[(Call::Get, 95), (Call::Insert, 5)],
        Workload::E => &[(Call::Scan, 95), (Call::Insert, 5)],
        Workload::F => &[(Call::Get, 50), (Call::ReadModifyWrite, 50)],
        Workload::Set => &[(Call::Set, 100)],
        Workload::Scan => &[(Call::Scan, 100)],
    }
}

/// The place in `shares` of the next call.
pub fn draw(shares: Shares, rng: &mut SmallRng) -> usize {
    let (drawn, mut below) = (rng.random_range(0..100), 0);
    let is_drawn = |(_, percent): &(Call, u32)| {
        below += percent;
        drawn < below
    };
    shares.iter().position(is_drawn).expect("the shares add up to 100")
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum as _;
    use rand::SeedableRng as _;

    #[test]
    fn calls_come_as_often_as_their_shares_say() {
        const CALLS: u32 = 100_000;
        let mut rng = SmallRng::seed_from_u64(1);
        for workload in Workload::value_variants() {
            let shares = shares(*workload);
            assert_eq!(shares.iter().map(|(_, percent)| percent).sum::<u32>(), 100, "{workload:?}");
            let mut drawn = vec![0; shares.len()];
            (0..CALLS).for_each(|_| drawn[draw(shares, &mut rng)] += 1);
            for ((call, percent), drawn) in shares.iter().zip(drawn) {
                let wanted = CALLS / 100 * percent;
                assert!(wanted.abs_diff(drawn) < CALLS / 100, "{workload:?}: {drawn} times {call:?}");
            }
        }
    }
}
