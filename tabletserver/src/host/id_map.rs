//! Maps by ids, for lookups that each request makes.
//!
//! Ids come from metadata, or from a counter of this process. No client chooses them, so none can choose many
//! that fall into one place. So one multiplication is enough to spread them.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};

/// A map by ids of up to 64 bits.
pub type IdMap<K, V> = HashMap<K, V, BuildHasherDefault<IdHasher>>;

/// A set of ids of up to 64 bits.
pub type IdSet<K> = HashSet<K, BuildHasherDefault<IdHasher>>;

/// An odd number whose bits look like chance: that of the golden ratio.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// Spreads ids over all bits: maps use the highest and the lowest ones.
#[derive(Default)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u32(&mut self, id: u32) {
        self.write_u64(id.into());
    }

    fn write_u64(&mut self, id: u64) {
        let product = u128::from(self.0 ^ id) * u128::from(FACTOR);
        self.0 = (product >> 64) as u64 ^ product as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::TabletId;
    use std::hash::BuildHasher as _;

    #[test]
    fn ids_are_spread_whatever_their_distance_is() {
        let hasher = BuildHasherDefault::<IdHasher>::default();
        for distance in [1_u64, 3, 8, 4_096, 1 << 32] {
            let hashes = (1..=4_096).map(|id| hasher.hash_one(TabletId(id * distance)));
            // The places of a map for so many, and the bits by which it tells neighbours apart.
            let (places, marks): (HashSet<u64>, HashSet<u64>) =
                hashes.map(|hash| (hash % 8_192, hash >> 57)).unzip();
            assert!(places.len() > 2_500 && marks.len() > 100, "{distance}: {} places", places.len());
        }
    }
}
