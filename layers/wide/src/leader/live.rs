//! Applies the rules for garbage to the cells of a packed row. Unlike `versions.rs`, it copies no qualifier.

use crate::family::{Families, Family};
use crate::key::{ColumnRef, NameRef};

/// Takes the cells of one row in order.
pub(super) struct Live<'a> {
    families: &'a Families,
    now_us: i64,
    /// The column of the last cell.
    column: Option<ColumnRef<'a>>,
    family: Option<&'a Family>,
    newer: u32,
}

impl<'a> Live<'a> {
    pub(super) fn new(families: &'a Families, now_us: i64) -> Self {
        Self { families, now_us, column: None, family: None, newer: 0 }
    }

    /// If reads show the next cell: its family, and the number of newer versions.
    #[inline]
    pub(super) fn shows(&mut self, name: NameRef<'a>) -> Option<(&'a Family, u32)> {
        match self.column.replace(name.column) {
            Some(last) if last.family == name.column.family => {
                // Sorted qualifiers often share a prefix, so the last byte decides most comparisons.
                let (last, own) = (last.qualifier, name.column.qualifier);
                self.newer = if last.last() == own.last() && last == own { self.newer + 1 } else { 0 };
            }
            _ => (self.family, self.newer) = (self.families.with_id(name.column.family), 0),
        }
        let family = self.family?;
        (!family.rule.drops(self.newer, name.time_us.0, self.now_us)).then_some((family, self.newer))
    }

    /// Whether a write keeps the next cell. Its family may be newer than this server's list (w4).
    #[inline]
    pub(super) fn keeps(&mut self, name: NameRef<'a>) -> bool {
        self.shows(name).is_some() || self.family.is_none() && !self.families.is_dropped(name.column.family)
    }
}
