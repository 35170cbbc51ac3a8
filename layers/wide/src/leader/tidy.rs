//! Finds and removes garbage. The walk only proposes edits, and each edit looks at its row again.

use super::ahead::{range_above, range_from};
use super::row::{OpenRow, pack_if_small};
use super::{Table, now_us};
use crate::codec::encode;
use crate::head::{Head, cell_bytes};
use crate::key::{Column, HeadKey};
use crate::versions::Versions;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Order, RowEdit, Rows, Stop, Tidied};
use std::sync::Arc;

/// Where a walk is.
#[derive(Default, BorshSerialize, BorshDeserialize)]
struct Place {
    from: Bytes,
    /// The head of the spilled row that it is in, and the bytes of that row's live cells so far.
    spilled: Option<(Bytes, usize)>,
    versions: Versions,
}

enum Task {
    /// Rewrites a packed row, or packs a small spilled one.
    Pack,
    Purge(Column),
}

struct TidyEdit {
    table: Arc<Table>,
    head: HeadKey,
    task: Task,
}

struct Step<'a> {
    table: &'a Arc<Table>,
    now_us: i64,
    place: Place,
    tidied: Tidied,
    /// The last column for which it has proposed an edit.
    purged: Option<(HeadKey, Column)>,
}

pub(super) fn step(table: &Arc<Table>, rows: &mut Rows<'_>, place: &Bytes) -> Result<Tidied, Stop> {
    if table.families.keep_all() {
        return Ok(Tidied::default());
    }
    if rows.scope().now_ms < table.grace_until_ms {
        return Ok(Tidied { due_ms: Some(table.grace_until_ms), ..Tidied::default() });
    }
    let (place, tablet): (Place, _) = (borsh::from_slice(place).unwrap_or_default(), rows.scope().tablet);
    let Some(range) = range_from(tablet, place.from.clone()) else { return Ok(Tidied::default()) };
    let chunk = rows.scan(&range, Order::Forward, table.sizes.tidy_rows)?;
    let mut step = Step { table, now_us: now_us(rows), place, tidied: Tidied::default(), purged: None };
    let mut rest = chunk.rest;
    for (key, value) in chunk.rows {
        // The edit removes all the rest of this column or family.
        if let Some(skipped) = step.take(&key, &value).filter(|_| rest.is_some()) {
            rest =
                rest.and_then(|rest| range_above(&rest, &skipped).and_then(|above| above.intersect(&rest)));
        }
    }
    let Some(rest) = rest else {
        step.end_row();
        return Ok(step.tidied);
    };
    let place = Place { from: rest.start().clone(), ..step.place };
    Ok(Tidied { next: Some(encode(&place)), ..step.tidied })
}

impl Step<'_> {
    /// Looks at a stored row. Gives the last key that the walk can skip. Damaged rows are left alone.
    fn take(&mut self, key: &Bytes, value: &Bytes) -> Option<Bytes> {
        let (head, _) = HeadKey::within(key)?;
        if head.0 == key {
            self.end_row();
            match Head::decode(Some(value)).ok()? {
                Head::Spilled => self.place.spilled = Some((head.0, 0)),
                Head::Packed(cells) => {
                    let due_us = cells
                        .flatten()
                        .map(|(name, _)| self.place.versions.due_us(&self.table.families, name))
                        .min()?;
                    if self.is_due(due_us) {
                        self.propose(head, Task::Pack);
                    }
                }
            }
            return None;
        }
        let name = head.name_in(key)?;
        let due_us = self.place.versions.due_us(&self.table.families, name.borrowed());
        if !self.is_due(due_us) {
            self.place.spilled.as_mut()?.1 += cell_bytes(name.borrowed(), value);
            return None;
        }
        let is_dropped = self.table.families.is_dropped(name.column.family);
        let column = if is_dropped { Column::first_of(name.column.family) } else { name.column };
        let last = head.cell(column.borrowed().at(0));
        if self.purged.replace((head.clone(), column.clone())) != self.purged {
            self.propose(head, Task::Purge(column));
        }
        Some(last)
    }

    fn end_row(&mut self) {
        self.place.versions = Versions::default();
        if let Some((head, bytes)) = self.place.spilled.take()
            && bytes <= self.table.sizes.packed_bytes / 2
        {
            self.propose(HeadKey(head), Task::Pack);
        }
    }

    /// Whether something is garbage now. Otherwise it notes when it will be.
    fn is_due(&mut self, due_us: i64) -> bool {
        if self.now_us < due_us && due_us < i64::MAX {
            let due_ms = due_us.cast_unsigned().div_ceil(1_000);
            self.tidied.due_ms = Some(self.tidied.due_ms.map_or(due_ms, |known| known.min(due_ms)));
        }
        due_us <= self.now_us
    }

    fn propose(&mut self, head: HeadKey, task: Task) {
        self.tidied.edits.push(Box::new(TidyEdit { table: Arc::clone(self.table), head, task }));
    }
}

impl RowEdit for TidyEdit {
    fn key(&self) -> &Bytes {
        &self.head.0
    }

    fn is_read(&self) -> bool {
        false
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        vec![(Action::Write, Keys::All)]
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        if matches!(self.task, Task::Pack) {
            pack_if_small(&self.table, rows, &self.head)?;
        }
        let before = rows.get(&self.head.0)?;
        let mut row = OpenRow::open(&self.table, rows, &self.head, before.as_ref())?;
        match &self.task {
            Task::Pack => {}
            Task::Purge(column) if self.table.families.is_dropped(column.family) => {
                row.delete_family(column.family)?
            }
            Task::Purge(column) => row.purge(column.borrowed())?,
        }
        row.close().map(|()| Bytes::new())
    }
}
