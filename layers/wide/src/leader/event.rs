//! What a watch shows of a row: the mutations that turn its previous version into the new one (w8).
//!
//! A write that changes a head brings all cells of its row: they are in the head, or the row has just spilled. These
//! are compared with the previous version. If that is too large or gone, the event deletes the row and sets them all.

use super::ahead::first_rows;
use super::row::few_cells;
use super::{Table, now_us};
use crate::bug::{Bug, is_seeded};
use crate::head::{Head, SPILLED, cell_bytes, damaged};
use crate::key::{ColumnRef, HeadKey, Name, NameRef};
use crate::mutation::Time;
use crate::mutations::MutationRef;
use crate::versions::Versions;
use bytes::Bytes;
use ebla_kernel::edit::{Context, Fault, GroupChange, Rows, Stop};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;

type Cells<'a> = BTreeMap<NameRef<'a>, &'a [u8]>;

/// The mutations as a list of `mutations.rs`. None if no cell has changed.
pub(super) fn of(
    table: &Table,
    change: &GroupChange,
    context: Context<'_, '_>,
) -> Result<Option<Bytes>, Stop> {
    let (head, mut event) = (HeadKey(change.group.clone()), Event { table, list: Vec::new() });
    let (mut set, mut deleted) = (Vec::new(), Vec::new());
    // Other stored rows are the head and tokens.
    for (name, value) in change.rows.iter().filter_map(|(key, value)| Some((head.name_in(key)?, value))) {
        match value {
            Some(value) => set.push((name, value.clone())),
            None => deleted.push(name),
        }
    }
    let new_head = change.rows.get(&head.0).map(Option::as_ref);
    let cells = cells(new_head.map_or(Ok(Head::Spilled), Head::decode)?, &set)?;
    match (context, new_head) {
        (Context::Snapshot(rows), _) => event.set_live(rows, &head, &cells)?,
        (_, None) => {
            change.ranges.iter().try_for_each(|range| event.delete_range(&head, range))?;
            deleted.iter().try_for_each(|name| event.delete(name.borrowed()))?;
            event.set_all(&cells)?;
        }
        (Context::Before(rows), Some(Some(_))) => event.compare(rows, &head, &cells)?,
        (Context::Unknown, Some(Some(_))) if is_seeded(Bug::UnknownPastIsEmpty) => event.set_all(&cells)?,
        (_, Some(_)) => event.replace(&cells)?,
    }
    Ok((!event.list.is_empty()).then(|| event.list.into()))
}

/// The cells in a head, or else the `spilled` ones.
fn cells<'a>(head: Head<'a>, spilled: &'a [(Name, Bytes)]) -> Result<Cells<'a>, Stop> {
    match head {
        Head::Packed(cells) => cells.collect(),
        Head::Spilled => Ok(spilled.iter().map(|(name, value)| (name.borrowed(), &value[..])).collect()),
    }
}

struct Event<'a> {
    table: &'a Table,
    list: Vec<u8>,
}

impl<'a> Event<'a> {
    fn compare(&mut self, before: &mut Rows<'_>, head: &HeadKey, new: &Cells<'_>) -> Result<(), Stop> {
        let value = before.get(&head.0)?;
        let form = Head::decode(value.as_ref())?;
        let spilled = match form {
            Head::Packed(_) => Some(Vec::new()),
            Head::Spilled => few_cells(before, head, self.table.sizes.packed_bytes)?,
        };
        let Some(spilled) = spilled else { return self.replace(new) };
        let mut old = cells(form, &spilled)?;
        for name in old.keys().filter(|name| !new.contains_key(name) && !is_seeded(Bug::EventLacksDeletes)) {
            self.delete(*name)?;
        }
        // A small write must not cause a large event.
        let new_bytes = new.iter().map(|(name, value)| cell_bytes(*name, value)).sum();
        if self.list.len() > self.table.sizes.packed_bytes.max(new_bytes) {
            self.list.clear();
            return self.replace(new);
        }
        // A snapshot has not shown garbage, so a cell that returns from it is new.
        let mut versions = Versions::default();
        old.retain(|name, _| versions.due_us(&self.table.families, *name) > now_us(before));
        let mut changed = new.iter().filter(|(name, value)| old.get(name) != Some(value));
        changed.try_for_each(|(name, value)| self.set(*name, value))
    }

    fn replace(&mut self, cells: &Cells<'_>) -> Result<(), Stop> {
        MutationRef::DeleteRow.put(&mut self.list);
        self.set_all(cells)
    }

    fn set_all(&mut self, cells: &Cells<'_>) -> Result<(), Stop> {
        cells.iter().try_for_each(|(name, value)| self.set(*name, value))
    }

    /// Sets the cells that are no garbage. They may continue a column of an earlier event.
    fn set_live(&mut self, rows: &mut Rows<'_>, head: &HeadKey, cells: &Cells<'_>) -> Result<(), Stop> {
        let (families, mut versions) = (&self.table.families, Versions::default());
        if let Some((first, _)) = cells.first_key_value()
            && let Some(counted @ 1..) =
                families.with_id(first.column.family).map(|family| family.rule.versions_named())
            && rows.get(&head.0)? == Some(SPILLED)
            && let Ok(newer) = KeyRange::new(head.column(first.column), Some(head.cell(*first)))
        {
            for _ in first_rows(rows, &newer, counted as usize)? {
                versions.count(first.column);
            }
        }
        let mut live = cells.iter().filter(|(name, _)| versions.due_us(families, **name) > now_us(rows));
        live.try_for_each(|(name, value)| self.set(*name, value))
    }

    fn set(&mut self, name: NameRef<'_>, value: &[u8]) -> Result<(), Stop> {
        if let Some(family) = self.family(name.column)? {
            MutationRef::Set((family, name.column.qualifier), Time::Exact(name.time_us.0), value)
                .put(&mut self.list);
        }
        Ok(())
    }

    fn delete(&mut self, name: NameRef<'_>) -> Result<(), Stop> {
        self.delete_from(name, name.time_us.0)
    }

    /// Deletes a cell, and the older ones of its column from `from_us` on.
    fn delete_from(&mut self, newest: NameRef<'_>, from_us: i64) -> Result<(), Stop> {
        if let Some(family) = self.family(newest.column)? {
            let to_us = newest.time_us.0.checked_add(self.table.families.unit_us());
            MutationRef::DeleteColumn((family, newest.column.qualifier), from_us, to_us).put(&mut self.list);
        }
        Ok(())
    }

    /// A range begins at a live cell. It ends with that cell's family, or after an older time of its column. Any
    /// other range is all of the row.
    fn delete_range(&mut self, head: &HeadKey, range: &KeyRange) -> Result<(), Stop> {
        let Some(first) = head.name_in(range.start()) else { return self.replace(&Cells::new()) };
        let end = range.end().ok_or_else(damaged)?;
        if head.family(first.column.family).end() != Some(end) {
            let last = head.name_in(&end.slice(..end.len() - 1)).ok_or_else(damaged)?;
            return self.delete_from(first.borrowed(), last.time_us.0);
        }
        if let Some(family) = self.family(first.column.borrowed())? {
            MutationRef::DeleteFamily(family).put(&mut self.list);
        }
        Ok(())
    }

    /// The name of a column's family; none if that was dropped.
    fn family(&self, column: ColumnRef<'_>) -> Result<Option<&'a str>, Stop> {
        let families = &self.table.families;
        match families.with_id(column.family) {
            Some(family) => Ok(Some(&family.name)),
            None if families.is_dropped(column.family) => Ok(None),
            None => Err(Stop::Failed(
                Fault::Unavailable,
                "the server does not know a new family yet: try again".into(),
            )),
        }
    }
}
