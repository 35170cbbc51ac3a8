//! One page of a resync: its digests, and the corrections for a replica that differs (o10).

use super::{Blob, Digests, Have, Row, add_hashes};
use crate::bug::Bug;
use crate::limits::DIGEST_ROWS;
use std::collections::{BTreeMap, HashSet};

/// All rows of the table from a key on, in order.
#[derive(Debug)]
pub struct Page {
    pub from: Blob,
    pub rows: Vec<Row>,
    /// The first key of the next page; none if this is the last one.
    pub end: Option<Blob>,
}

impl Page {
    #[must_use]
    pub fn digests(&self) -> Digests {
        let later = self.rows.iter().step_by(DIGEST_ROWS).skip(1).map(|Row(key, ..)| Some(key.clone()));
        let ends = later.chain([self.end.clone()]);
        let sum = |rows: &[Row]| rows.iter().map(|Row(.., hash)| *hash).fold(0, add_hashes);
        // A page without rows has one range.
        let sums = self.rows.chunks(DIGEST_ROWS).map(sum).chain([0]);
        Digests { from: self.from.clone(), ranges: ends.zip(sums).collect() }
    }

    /// The rows that the replica lacks, and the keys that it must delete.
    #[must_use]
    pub fn corrections(self, mut have: Have) -> (Vec<Row>, Vec<Blob>) {
        if Bug::ResyncByTime.is_seeded() {
            have.ranges.clear();
        }
        let differing: HashSet<usize> = have.ranges.iter().map(|(index, _)| *index).collect();
        let mut theirs: BTreeMap<Blob, u64> = have.ranges.into_iter().flat_map(|(_, rows)| rows).collect();
        let compared =
            self.rows.into_iter().enumerate().filter(|(at, _)| differing.contains(&(at / DIGEST_ROWS)));
        let lacking =
            compared.map(|(_, row)| row).filter(|Row(key, _, hash)| theirs.remove(key) != Some(*hash));
        (lacking.collect(), theirs.into_keys().collect())
    }
}
