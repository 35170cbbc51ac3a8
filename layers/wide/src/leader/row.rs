//! A row while an edit changes it. A packed row is changed in memory, and a spilled one in its cell rows.

use super::ahead::{each_row, first_rows, range_from};
use super::live::Live;
use super::unpacked::{Unpacked, Value};
use super::{Table, now_us};
use crate::bug::{Bug, is_seeded};
use crate::head::{Head, SPILLED, cell_bytes, damaged, pack};
use crate::key::{Column, ColumnRef, HeadKey, Name, NameRef};
use crate::limits::POINT_DELETES_MAX;
use crate::rule::Rule;
use bytes::Bytes;
use ebla_kernel::edit::{Fault, Rows, Stop};
use ebla_kernel::range::KeyRange;

pub(super) struct OpenRow<'a, 'r> {
    table: &'a Table,
    rows: &'a mut Rows<'r>,
    head: &'a HeadKey,
    /// The value of the head before the edit.
    before: Option<&'a Bytes>,
    /// The cells of a packed row.
    packed: Option<Unpacked<'a>>,
    /// Bytes of the cells that the edit has written.
    written: usize,
    pub now_us: i64,
}

impl<'a, 'r> OpenRow<'a, 'r> {
    /// Opens a row whose head has the value `before`.
    pub(super) fn open(
        table: &'a Table,
        rows: &'a mut Rows<'r>,
        head: &'a HeadKey,
        before: Option<&'a Bytes>,
    ) -> Result<Self, Stop> {
        let packed = match Head::decode(before)? {
            Head::Packed(cells) => Some(Unpacked::new(cells)?),
            Head::Spilled => None,
        };
        Ok(Self { table, now_us: now_us(rows), rows, head, before, packed, written: 0 })
    }

    pub(super) fn get(&mut self, name: NameRef<'a>) -> Result<Option<Value<'a>>, Stop> {
        match &mut self.packed {
            Some(cells) => Ok(cells.tree().get(&name).cloned()),
            None => Ok(self.rows.get(&self.head.cell(name))?.map(|value| Vec::from(value).into())),
        }
    }

    /// Time and value of the newest cell of a column, unless it is garbage.
    pub(super) fn newest(&mut self, column: ColumnRef<'a>) -> Result<Option<(i64, Value<'a>)>, Stop> {
        let mut newest = None;
        if let Some(cells) = &mut self.packed {
            let first = cells.tree().range(column.at(i64::MAX)..=column.at(0)).next();
            newest = first.map(|(name, value)| (name.time_us.0, value.clone()));
        } else {
            each_row(self.rows, &KeyRange::prefix(self.head.column(column)), 1, |key, value| {
                newest =
                    Some((self.head.name_in(&key).ok_or_else(damaged)?.time_us.0, Vec::from(value).into()));
                Ok(false)
            })?;
        }
        let family = self.table.families.with_id(column.family);
        Ok(newest
            .filter(|(time_us, _)| family.is_some_and(|family| !family.rule.drops(0, *time_us, self.now_us))))
    }

    pub(super) fn set(&mut self, name: NameRef<'a>, value: Value<'a>) -> Result<(), Stop> {
        self.written += cell_bytes(name, &value);
        let Some(cells) = &mut self.packed else {
            return self.rows.put(self.head.cell(name), value.into_owned().into(), None);
        };
        cells.set(name, value);
        Ok(())
    }

    /// Deletes the cells of a column from `from_us` up to and including `last_us`.
    pub(super) fn delete_cells(
        &mut self,
        column: ColumnRef<'a>,
        from_us: i64,
        last_us: i64,
    ) -> Result<(), Stop> {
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
        cells.tree().extract_if(all, |_, _| true).for_each(drop);
        Ok(())
    }

    pub(super) fn delete_all(&mut self) -> Result<(), Stop> {
        if self.packed.replace(Unpacked::default()).is_none() {
            self.remove(&self.head.cells())?;
        }
        Ok(())
    }

    /// Removes the cells of a column that its rule drops.
    pub(super) fn purge(&mut self, column: ColumnRef<'a>) -> Result<(), Stop> {
        let Some(family) = self.table.families.with_id(column.family) else { return Ok(()) };
        // Beyond so many versions only the age decides.
        let counted = family.rule.versions_named();
        if self.rows.scope().is_outdated {
            return self.check_no_surplus(column, &family.rule);
        }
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

    /// Fails if an outdated rule hides a cell only because of newer versions. That cell may neither go nor move up.
    fn check_no_surplus(&mut self, column: ColumnRef<'a>, rule: &Rule) -> Result<(), Stop> {
        let (counted, now_us) = (rule.versions_named(), self.now_us);
        let is_surplus = |(newer, time_us)| {
            !rule.drops(0, time_us, now_us) && (newer == counted || rule.drops(newer, time_us, now_us))
        };
        if counted == 0 || !(0..).zip(self.times(column, counted as usize + 1)?).any(is_surplus) {
            return Ok(());
        }
        let hint = "this also deletes old versions by the family's rule, which no master confirms now: \
                    try again, or start the masters";
        Err(Stop::Failed(Fault::Unavailable, hint.to_owned()))
    }

    /// Writes the head. A packed row loses its garbage, and spills if it is too large.
    pub(super) fn close(self) -> Result<(), Stop> {
        let Self { table, rows, head, before, packed, written, now_us } = self;
        let Some(mut packed) = packed else { return Ok(()) };
        let mut live = Live::new(&table.families, now_us);
        let keeps_all = rows.scope().is_outdated || rows.scope().now_ms < table.grace_until_ms;
        let mut cells = packed.sorted(|name| keeps_all || live.keeps(name));
        if cells.is_empty() {
            return if before.is_some() { rows.delete(head.0.clone()) } else { Ok(()) };
        }
        let bytes: usize = cells.iter().map(|(name, value)| cell_bytes(*name, value)).sum();
        let is_whole = (written == 0 || 2 * written >= bytes) && bytes <= table.sizes.whole_packed_bytes;
        if bytes <= table.sizes.packed_bytes || is_whole {
            let value = pack(cells.into_iter(), bytes);
            return if before == Some(&value) { Ok(()) } else { rows.put(head.0.clone(), value, None) };
        }
        if is_seeded(Bug::SpillLosesCell) {
            cells.pop();
        }
        rows.put(head.0.clone(), SPILLED, None)?;
        cells
            .into_iter()
            .try_for_each(|(name, value)| rows.put(head.cell(name), Bytes::copy_from_slice(value), None))
    }

    /// The times of the newest `count` cells of a column.
    fn times(&mut self, column: ColumnRef<'a>, count: usize) -> Result<Vec<i64>, Stop> {
        match &mut self.packed {
            _ if count == 0 => Ok(Vec::new()),
            Some(cells) => Ok(cells
                .tree()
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

    fn remove_cells(&mut self, column: ColumnRef<'a>, from_us: i64, last_us: i64) -> Result<(), Stop> {
        if last_us < from_us {
            return Ok(());
        }
        if let Some(cells) = &mut self.packed {
            cells.tree().extract_if(column.at(last_us)..=column.at(from_us), |_, _| true).for_each(drop);
            return Ok(());
        }
        let to = ebla_kernel::key::successor(&self.head.cell(column.at(from_us)));
        KeyRange::new(self.head.cell(column.at(last_us)), Some(to))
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

/// Packs a row that is spilled and small.
pub(super) fn pack_if_small(table: &Table, rows: &mut Rows<'_>, head: &HeadKey) -> Result<(), Stop> {
    if rows.get(&head.0)? != Some(SPILLED) {
        return Ok(());
    }
    let bytes_max = table.sizes.packed_bytes / 2;
    let Some(cells) = few_cells(rows, head, bytes_max)? else { return Ok(()) };
    for (name, _) in cells.iter().filter(|_| !is_seeded(Bug::PackLeavesCellRows)) {
        rows.delete(head.cell(name.borrowed()))?;
    }
    rows.put(
        head.0.clone(),
        pack(cells.iter().map(|(name, value)| (name.borrowed(), &value[..])), bytes_max),
        None,
    )
}

/// The cells of a spilled row, unless they have more than `bytes_max`.
pub(super) fn few_cells(
    rows: &mut Rows<'_>,
    head: &HeadKey,
    bytes_max: usize,
) -> Result<Option<Vec<(Name, Bytes)>>, Stop> {
    let (mut cells, mut bytes) = (Vec::new(), 0);
    each_row(rows, &head.cells(), POINT_DELETES_MAX, |key, value| {
        let name = head.name_in(&key).ok_or_else(damaged)?;
        bytes += cell_bytes(name.borrowed(), &value);
        cells.push((name, value));
        Ok(bytes <= bytes_max)
    })?;
    Ok((bytes <= bytes_max).then_some(cells))
}
