//! Reads rows in rising key order. Where they lie close together, a step of a cursor costs a fraction of a get.

use super::limits::{NEIGHBOUR_PAUSE_MAX, NEIGHBOUR_STEPS_MAX};
use super::{Cursor, Store, StoreError, split_stored, ts_of, value};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::Version;
use ebla_kernel::range::KeyRange;

/// A cursor that declines rows that are far apart. A get finds those sooner, because it has bloom filters.
pub struct Neighbours<'a> {
    cursor: Box<dyn Cursor + 'a>,
    table: TableId,
    wanted: Vec<u8>,
    /// Reads to decline before the next seek. None while the cursor follows the reads.
    pause: Option<usize>,
    /// It doubles with each miss, and shrinks by one with each hit.
    next_pause: usize,
}

/// The caller has to get the row.
#[derive(PartialEq, Eq, Debug)]
pub struct Declined;

impl<'a> Neighbours<'a> {
    /// For rows in `range`.
    ///
    /// # Errors
    /// As [`Store::cursor`].
    pub fn new(store: &'a dyn Store, table: TableId, range: &KeyRange) -> Result<Self, StoreError> {
        // A few rows are not worth a seek.
        let (pause, next_pause) = (Some(NEIGHBOUR_STEPS_MAX), NEIGHBOUR_STEPS_MAX);
        Ok(Self { cursor: store.cursor(table, range)?, table, wanted: Vec::new(), pause, next_pause })
    }

    /// As [`Store::get`]. Keys must not fall, and the timestamps of one key must not rise.
    ///
    /// # Errors
    /// Those of the cursor, and `Corrupt`.
    pub fn get(&mut self, key: &[u8], at: Hlc) -> Result<Result<Option<Version>, Declined>, StoreError> {
        if let Some(pause @ 1..) = &mut self.pause {
            *pause -= 1;
            return Ok(Err(Declined));
        }
        self.wanted.clear();
        key::put_row(self.table, key, at, &mut self.wanted);
        if self.pause.take().is_some() {
            self.cursor.seek(&self.wanted);
        } else if self.step_to_wanted()? {
            self.next_pause = self.next_pause.saturating_sub(1);
        } else {
            self.pause = Some(self.next_pause);
            self.next_pause = NEIGHBOUR_PAUSE_MAX.min(2 * self.next_pause + NEIGHBOUR_STEPS_MAX);
            return Ok(Err(Declined));
        }
        let ts = ts_of(&*self.cursor, split_stored(&self.wanted)?.0)?;
        ts.map(|ts| value::decode_copied(ts, self.cursor.checked_value()?)).transpose().map(Ok)
    }

    fn step_to_wanted(&mut self) -> Result<bool, StoreError> {
        for _ in 0..NEIGHBOUR_STEPS_MAX {
            if self.cursor.stored_key()?.is_none_or(|here| *here >= *self.wanted) {
                return Ok(true);
            }
            self.cursor.step();
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::tests::{Disk, TABLE, apply_all, at};
    use ebla_kernel::op::{Body, Change};

    #[test]
    fn close_rows_are_read_as_by_gets_and_distant_ones_are_declined() {
        let (disk, key) = (Disk::new(), |row: u64| row.to_be_bytes().to_vec());
        for time in 2..6 {
            let put = |row| Change::Put { key: key(row).into(), body: Body::Counter(time), expires_ms: None };
            apply_all(
                disk.store(),
                at(time as u64),
                &Vec::from_iter((0..6_000).step_by(time as usize).map(put)),
            );
            if time == 3 {
                disk.store().flush().unwrap();
            }
        }
        for (stride, percents) in [(1, 99..=100), (7, 0..=100), (31, 0..=5)] {
            let mut rows = Neighbours::new(disk.store(), TABLE, &KeyRange::all()).unwrap();
            let reads = Vec::from_iter((0..6_010).step_by(stride).flat_map(|row| [(row, 4), (row, 2)]));
            let found = reads.iter().filter_map(|&(row, time)| {
                let version = rows.get(&key(row), at(time)).unwrap().ok()?;
                assert_eq!(version, disk.store().get(TABLE, &key(row), at(time)).unwrap());
                Some(())
            });
            assert!(percents.contains(&(100 * found.count() / reads.len())), "stride {stride}");
        }
    }
}
