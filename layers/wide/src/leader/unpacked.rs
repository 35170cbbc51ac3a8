//! The cells of a packed row while an edit changes them.
//!
//! Most edits only set cells. These collect in a list, which is merged with the stored cells at the end. The first
//! search builds a tree.

use crate::head::Packed;
use crate::key::NameRef;
use ebla_kernel::edit::Stop;
use smallvec::SmallVec;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

pub(super) type Value<'a> = Cow<'a, [u8]>;

type Entry<'a> = (NameRef<'a>, Value<'a>);

/// Cells for which a list needs no allocation.
const LIST_CELLS: usize = 16;

/// A cell of a later field replaces one of an earlier field.
#[derive(Default)]
pub(super) struct Unpacked<'a> {
    /// Well-formed. Empty once the tree is built.
    stored: Packed<'a>,
    tree: BTreeMap<NameRef<'a>, Value<'a>>,
    /// In the order in which they were set.
    list: SmallVec<Entry<'a>, LIST_CELLS>,
}

impl<'a> Unpacked<'a> {
    pub(super) fn new(stored: Packed<'a>) -> Result<Self, Stop> {
        stored.clone().try_for_each(|cell| cell.map(drop))?;
        Ok(Self { stored, tree: BTreeMap::new(), list: SmallVec::new() })
    }

    pub(super) fn set(&mut self, name: NameRef<'a>, value: Value<'a>) {
        self.list.push((name, value));
    }

    pub(super) fn tree(&mut self) -> &mut BTreeMap<NameRef<'a>, Value<'a>> {
        self.tree.extend(self.stored.by_ref().flatten().map(|(name, value)| (name, value.into())));
        self.tree.extend(self.list.drain(..));
        &mut self.tree
    }

    /// The cells in order, without those that `keeps` refuses.
    pub(super) fn sorted(
        &mut self,
        mut keeps: impl FnMut(NameRef<'a>) -> bool,
    ) -> SmallVec<(NameRef<'a>, &[u8]), LIST_CELLS> {
        if !self.list.is_sorted_by(|a, b| a.0 < b.0) {
            // The sort is stable, so the last cell of a name comes first.
            self.list.reverse();
            self.list.sort_by_key(|(name, _)| *name);
            self.list.dedup_by_key(|(name, _)| *name);
        }
        let mut cells = SmallVec::with_capacity(self.tree.len() + self.list.len());
        let mut add = |name, value| {
            if keeps(name) {
                cells.push((name, value));
            }
        };
        let mut later = &self.list[..];
        let mut merge = |name: NameRef<'a>, mut value| {
            while let Some(((set, set_value), rest)) = later.split_first() {
                match set.cmp(&name) {
                    Ordering::Less => add(*set, &set_value[..]),
                    Ordering::Equal => value = &set_value[..],
                    Ordering::Greater => break,
                }
                later = rest;
            }
            add(name, value);
        };
        self.stored.clone().flatten().for_each(|(name, value)| merge(name, value));
        self.tree.iter().for_each(|(name, value)| merge(*name, &value[..]));
        later.iter().for_each(|(name, value)| add(*name, &value[..]));
        cells
    }
}
