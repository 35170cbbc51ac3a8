//! The cells of a packed row while an edit changes them.
//!
//! Most edits only set cells, so these collect in a list that is sorted once. The first search builds a tree.

use crate::key::NameRef;
use std::borrow::Cow;
use std::collections::BTreeMap;

pub(super) type Value<'a> = Cow<'a, [u8]>;

/// Cells for which a list has space at first: those of a usual row, and as many new ones.
const LIST_CELLS: usize = 32;

pub(super) struct Unpacked<'a> {
    tree: BTreeMap<NameRef<'a>, Value<'a>>,
    /// Set after those of the tree, in this order.
    list: Vec<(NameRef<'a>, Value<'a>)>,
}

impl<'a> Unpacked<'a> {
    pub(super) fn new() -> Self {
        Self { tree: BTreeMap::new(), list: Vec::with_capacity(LIST_CELLS) }
    }

    pub(super) fn set(&mut self, name: NameRef<'a>, value: Value<'a>) {
        self.list.push((name, value));
    }

    pub(super) fn tree(&mut self) -> &mut BTreeMap<NameRef<'a>, Value<'a>> {
        self.tree.extend(self.list.drain(..));
        &mut self.tree
    }

    pub(super) fn into_sorted(self) -> Vec<(NameRef<'a>, Value<'a>)> {
        let Self { tree, mut list } = self;
        list.splice(..0, tree);
        list.sort_by_key(|(name, _)| *name);
        list.dedup_by(|later, earlier| {
            let replaces = later.0 == earlier.0;
            if replaces {
                std::mem::swap(later, earlier);
            }
            replaces
        });
        list
    }
}
