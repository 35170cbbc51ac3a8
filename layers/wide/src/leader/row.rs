//! A row while an edit changes it. A packed row is changed in memory, and a spilled one in its cell rows.

use super::ahead::{each_row, first_rows, range_from};
use super::{Table, now_us};
use crate::bug::{Bug, is_seeded};
use crate::head::{Head, SPILLED, cell_bytes, damaged, pack};
use crate::key::{Column, HeadKey, Name};
use crate::limits::POINT_DELETES_MAX;
use bytes::Bytes;
use ebla_kernel::edit::{Rows, Stop};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;

pub(super) struct OpenRow<'a, 'r> {
    table: &'a Table,
    rows: &'a mut Rows<'r>,
    head: &'a HeadKey,
    /// The value of the head before the edit.
    before: Option<Bytes>,
    /// The cells of a packed row.
    packed: Option<BTreeMap<Name, Bytes>>,
    /// Bytes of the cells that the edit has written.
    written: usize,
    pub now_us: i64,
}

impl<'a, 'r> OpenRow<'a, 'r> {
    pub(super) fn open(table: &'a Table, rows: &'a mut Rows<'r>, head: &'a HeadKey) -> Result<Self, Stop> {
        let before = rows.get(&head.0)?;
        let packed = match Head::decode(before.as_ref())? {
            Head::Packed(cells) => Some(cells.collect::<Result<_, _>>()?),
            Head::Spilled => None,
        };
        Ok(Self { table, now_us: now_us(rows), rows, head, before, packed, written: 0 })
    }

    pub(super) fn get(&mut self, name: &Name) -> Result<Option<Bytes>, Stop> {
        match &self.packed {
            Some(cells) => Ok(cells.get(name).cloned()),
            None => self.rows.get(&self.head.cell(name)),
        }
    }

    /// Time and value of the newest cell of a column, unless it is garbage.
    pub(super) fn newest(&mut self, column: &Column) -> Result<Option<(i64, Bytes)>, Stop> {
        let mut newest = None;
        if let Some(cells) = &self.packed {
            let first = cells.range(column.at(i64::MAX)..=column.at(0)).next();
            newest = first.map(|(name, value)| (name.time_us.0, value.clone()));
        } else {
            each_row(self.rows, &KeyRange::prefix(self.head.column(column)), 1, |key, value| {
                newest = Some((self.head.name_in(&key).ok_or_else(damaged)?.time_us.0, value));
                Ok(false)
            })?;
        }
        let family = self.table.families.with_id(column.family);
        Ok(newest
            .filter(|(time_us, _)| family.is_some_and(|family| !family.rule.drops(0, *time_us, self.now_us))))
    }

    pub(super) fn set(&mut self, name: Name, value: Bytes) -> Result<(), Stop> {
        self.written += cell_bytes(&name, &value);
        let Some(cells) = &mut self.packed else { return self.rows.put(self.head.cell(&name), value, None) };
        cells.insert(name, value);
        Ok(())
    }

    /// Deletes the cells of a column from `from_us` up to and including `last_us`.
    pub(super) fn delete_cells(&mut self, column: &Column, from_us: i64, last_us: i64) -> Result<(), Stop> {
        // Otherwise older versions would move up, and be visible again (w3).
        if from_us > 0 && !is_seeded(Bug::DroppedCellReturns) {
            self.purge(column)?;
        }
        self.remove_cells(column, from_us, last_us)
    }

    pub(super) fn delete_family(&mut self, family: u32) -> Result<(), Stop> {
        let Some(cells) = &mut self.packed else { return self.remove(&self.head.family(family)) };
        let all =
            Column::first_of(family).at(i64::MAX)..Column::first_of(family.saturating_add(1)).at(i64::MAX);
        cells.extract_if(all, |_, _| true).for_each(drop);
        Ok(())
    }

    pub(super) fn delete_all(&mut self) -> Result<(), Stop> {
        if self.packed.replace(BTreeMap::new()).is_none() {
            self.remove(&self.head.cells())?;
        }
        Ok(())
    }

    /// Removes the cells of a column that its rule drops.
    pub(super) fn purge(&mut self, column: &Column) -> Result<(), Stop> {
        let Some(family) = self.table.families.with_id(column.family) else { return Ok(()) };
        // Beyond so many versions only the age decides.
        let counted = family.rule.versions_named();
        let times = self.times(column, counted as usize)?;
        let dropped =
            (0..).zip(&times).find(|(newer, time_us)| family.rule.drops(*newer, **time_us, self.now_us));
        let last_us = match dropped {
            Some((_, time_us)) => *time_us,
            None if times.len() < counted as usize => return Ok(()),
            None => {
                let kept_us = family.rule.keeps_from_us(counted, self.now_us);
                let Some(end_us) = times.last().copied().into_iter().chain(kept_us).min() else {
                    return Ok(());
                };
                end_us - 1
            }
        };
        self.remove_cells(column, 0, last_us)
    }

    /// Packs a spilled row again, if it is small.
    pub(super) fn pack_if_small(&mut self) -> Result<(), Stop> {
        if self.packed.is_some() {
            return Ok(());
        }
        let (mut cells, mut bytes, bytes_max) = (BTreeMap::new(), 0, self.table.sizes.packed_bytes / 2);
        each_row(self.rows, &self.head.cells(), POINT_DELETES_MAX, |key, value| {
            let name = self.head.name_in(&key).ok_or_else(damaged)?;
            bytes += cell_bytes(&name, &value);
            cells.insert(name, value);
            Ok(bytes <= bytes_max)
        })?;
        if bytes <= bytes_max {
            for name in cells.keys().filter(|_| !is_seeded(Bug::PackLeavesCellRows)) {
                self.rows.delete(self.head.cell(name))?;
            }
            self.packed = Some(cells);
        }
        Ok(())
    }

    /// Writes the head. A packed row loses its garbage, and spills if it is too large.
    pub(super) fn close(self) -> Result<(), Stop> {
        let Self { table, rows, head, before, packed, written, now_us } = self;
        let Some(mut cells) = packed else { return Ok(()) };
        let mut versions = Versions::default();
        cells.retain(|name, _| versions.due_us(table, name) > now_us);
        if cells.is_empty() {
            return if before.is_some() { rows.delete(head.0.clone()) } else { Ok(()) };
        }
        let bytes: usize = cells.iter().map(|(name, value)| cell_bytes(name, value)).sum();
        let is_whole = (written == 0 || 2 * written >= bytes) && bytes <= table.sizes.whole_packed_bytes;
        if bytes <= table.sizes.packed_bytes || is_whole {
            let value = pack(cells.iter());
            return if before.as_ref() == Some(&value) {
                Ok(())
            } else {
                rows.put(head.0.clone(), value, None)
            };
        }
        if is_seeded(Bug::SpillLosesCell) {
            cells.pop_last();
        }
        rows.put(head.0.clone(), SPILLED, None)?;
        cells.into_iter().try_for_each(|(name, value)| rows.put(head.cell(&name), value, None))
    }

    /// The times of the newest `count` cells of a column.
    fn times(&mut self, column: &Column, count: usize) -> Result<Vec<i64>, Stop> {
        match &self.packed {
            _ if count == 0 => Ok(Vec::new()),
            Some(cells) => Ok(cells
                .range(column.at(i64::MAX)..=column.at(0))
                .take(count)
                .map(|(name, _)| name.time_us.0)
                .collect()),
            None => {
                let keys = first_rows(self.rows, &KeyRange::prefix(self.head.column(column)), count)?;
                keys.iter().map(|key| Ok(self.head.name_in(key).ok_or_else(damaged)?.time_us.0)).collect()
            }
        }
    }

    fn remove_cells(&mut self, column: &Column, from_us: i64, last_us: i64) -> Result<(), Stop> {
        if last_us < from_us {
            return Ok(());
        }
        if let Some(cells) = &mut self.packed {
            cells.extract_if(column.at(last_us)..=column.at(from_us), |_, _| true).for_each(drop);
            return Ok(());
        }
        let to = crate::key::successor(&self.head.cell(&column.at(from_us)));
        KeyRange::new(self.head.cell(&column.at(last_us)), Some(to))
            .map_or(Ok(()), |range| self.remove(&range))
    }

    /// Deletes cell rows.
    fn remove(&mut self, range: &KeyRange) -> Result<(), Stop> {
        let keys = first_rows(self.rows, range, POINT_DELETES_MAX + 1)?;
        match keys
            .first()
            .filter(|_| keys.len() > POINT_DELETES_MAX)
            .and_then(|first| range_from(range, first.clone()))
        {
            Some(range) => self.rows.delete_range(&range),
            None => keys.into_iter().try_for_each(|key| self.rows.delete(key)),
        }
    }
}

/// Counts the versions of columns, while it is given the cells of a row in order.
#[derive(Default, borsh::BorshSerialize, borsh::BorshDeserialize)]
pub(super) struct Versions {
    column: Option<Column>,
    newer: u32,
}

impl Versions {
    /// When the next cell becomes garbage.
    pub(super) fn due_us(&mut self, table: &Table, name: &Name) -> i64 {
        let continues = self
            .column
            .as_ref()
            .is_some_and(|column| *column == name.column || is_seeded(Bug::TidyCountsAcrossColumns));
        if continues {
            self.newer = self.newer.saturating_add(1);
        } else {
            *self = Self { column: Some(name.column.clone()), newer: 0 };
        }
        match table.families.with_id(name.column.family) {
            Some(family) => family.rule.due_us(self.newer, name.time_us.0),
            None if table.families.is_dropped(name.column.family) => i64::MIN,
            None => i64::MAX,
        }
    }
}
