//! Counts the versions of columns, while it is given the cells of a row in order.

use crate::bug::{Bug, is_seeded};
use crate::family::Families;
use crate::key::{Column, ColumnRef, NameRef};
use borsh::{BorshDeserialize, BorshSerialize};

#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Versions {
    column: Column<Vec<u8>>,
    seen: u32,
}

impl Versions {
    /// Counts a cell. Gives the number of newer versions.
    pub(crate) fn count(&mut self, column: ColumnRef<'_>) -> u32 {
        if self.column.borrowed() != column {
            self.column.family = column.family;
            column.qualifier.clone_into(&mut self.column.qualifier);
            self.seen = 0;
        }
        let newer = self.seen;
        self.seen = newer.saturating_add(1);
        newer
    }

    /// Counts a cell. Gives the time at which it becomes garbage.
    pub(crate) fn due_us(&mut self, families: &Families, name: NameRef<'_>) -> i64 {
        let newer = self.count(if is_seeded(Bug::TidyCountsAcrossColumns) {
            Column::first_of(0)
        } else {
            name.column
        });
        match families.with_id(name.column.family) {
            Some(family) => family.rule.due_us(newer, name.time_us.0),
            None if families.is_dropped(name.column.family) => i64::MIN,
            None => i64::MAX,
        }
    }
}
