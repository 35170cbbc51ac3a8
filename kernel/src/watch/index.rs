//! Which of many watched ranges a change touches.
//!
//! The index is an interval tree: a treap in the order of first keys, in which each node knows the hull of its subtree.
//! An insertion, a removal and each result of a lookup take logarithmic time.

use crate::op::Change;
use crate::range::KeyRange;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// Ranges that may overlap, each with a unique id.
#[derive(Debug, Default)]
pub struct RangeIndex(Option<Box<Node>>);

#[derive(Debug)]
struct Node {
    id: u64,
    range: KeyRange,
    hull: KeyRange,
    left: RangeIndex,
    right: RangeIndex,
}

impl Node {
    fn priority(&self) -> u64 {
        xxh3_64(&self.id.to_le_bytes())
    }

    /// Restores the hull after a child has changed.
    fn into_tree(mut self: Box<Self>) -> RangeIndex {
        let children = self.left.0.iter().chain(&self.right.0);
        self.hull = children.fold(self.range.clone(), |hull, child| hull.hull(&child.hull));
        RangeIndex(Some(self))
    }
}

impl RangeIndex {
    /// Adds a range.
    pub fn insert(&mut self, id: u64, range: KeyRange) {
        let (below, above) = std::mem::take(self).split((range.start(), id));
        let node = Node { id, hull: range.clone(), range, left: Self(None), right: Self(None) };
        *self = below.join(Self(Some(Box::new(node)))).join(above);
    }

    /// Removes the range that was added with this id.
    pub fn remove(&mut self, id: u64, range: &KeyRange) {
        let (below, rest) = std::mem::take(self).split((range.start(), id));
        let (_, above) = rest.split((range.start(), id + 1));
        *self = below.join(above);
    }

    /// Calls `found` with the id of each range that `change` touches.
    pub fn touched_by(&self, change: &Change, mut found: impl FnMut(u64)) {
        match change {
            Change::Put { key, .. } => self.find(&|range| range.contains(key), &mut found),
            Change::RangeTombstone { from, to } => {
                let Ok(deleted) = KeyRange::new(from.clone(), to.clone()) else { return };
                self.find(&|range| range.overlaps(&deleted), &mut found);
            }
        }
    }

    /// The ids of the ranges that overlap `span`.
    pub(crate) fn overlapping<'a>(&'a self, span: &'a KeyRange) -> impl Iterator<Item = u64> + 'a {
        let overlaps = |tree: &'a Self| tree.0.as_deref().filter(|node| node.hull.overlaps(span));
        let mut open = Vec::from_iter(overlaps(self));
        let nodes = std::iter::from_fn(move || {
            let node = open.pop()?;
            open.extend([&node.left, &node.right].into_iter().filter_map(overlaps));
            Some(node)
        });
        nodes.filter(|node| node.range.overlaps(span)).map(|node| node.id)
    }

    fn find(&self, touches: &impl Fn(&KeyRange) -> bool, found: &mut impl FnMut(u64)) {
        let Some(node) = self.0.as_ref().filter(|node| touches(&node.hull)) else { return };
        if touches(&node.range) {
            found(node.id);
        }
        node.left.find(touches, found);
        node.right.find(touches, found);
    }

    /// The nodes below `at`, and the others.
    fn split(self, at: (&Bytes, u64)) -> (Self, Self) {
        let Some(mut node) = self.0 else { return (Self(None), Self(None)) };
        if (node.range.start(), node.id) < at {
            let (below, above) = node.right.split(at);
            node.right = below;
            (node.into_tree(), above)
        } else {
            let (below, above) = node.left.split(at);
            node.left = above;
            (below, node.into_tree())
        }
    }

    fn join(self, above: Self) -> Self {
        match (self.0, above.0) {
            (None, only) | (only, None) => Self(only),
            (Some(mut low), Some(high)) if low.priority() > high.priority() => {
                low.right = low.right.join(Self(Some(high)));
                low.into_tree()
            }
            (low, Some(mut high)) => {
                high.left = Self(low).join(high.left);
                high.into_tree()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::Body;
    use crate::watch::Event;
    use proptest::prelude::*;
    use std::cell::Cell;

    fn range() -> impl Strategy<Value = KeyRange> {
        (0u8..20, proptest::option::of(1u8..8)).prop_map(|(start, length)| {
            KeyRange::new(vec![start].into(), length.map(|length| vec![start + length].into())).unwrap()
        })
    }

    proptest! {
        #[test]
        fn a_change_touches_the_ranges_for_which_it_is_an_event(
            ranges in proptest::collection::vec((range(), any::<bool>()), 0..50),
            changed in range(),
        ) {
            let mut index = RangeIndex::default();
            (0..).zip(&ranges).for_each(|(id, (range, _))| index.insert(id, range.clone()));
            let (kept, removed): (Vec<_>, Vec<_>) = (0..).zip(&ranges).partition(|(_, (_, stays))| *stays);
            removed.into_iter().for_each(|(id, (range, _))| index.remove(id, range));
            let (from, to) = (changed.start().clone(), changed.end().cloned());
            let put = Change::Put { key: from.clone(), body: Body::Counter(1), expires_ms: None };
            for change in [put, Change::RangeTombstone { from, to }] {
                let mut found = Vec::new();
                index.touched_by(&change, |id| found.push(id));
                found.sort_unstable();
                let wanted = kept.iter().filter_map(|(id, (range, _))| Event::of(&change, range).map(|_| *id));
                prop_assert_eq!(found, wanted.collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn a_lookup_visits_few_ranges() {
        let (mut index, visits) = (RangeIndex::default(), Cell::new(0));
        (0..10_000).for_each(|id| index.insert(id, KeyRange::prefix(format!("{id:04}/").into())));
        let touches = |range: &KeyRange| {
            visits.set(visits.get() + 1);
            range.contains(b"7777/a")
        };
        index.find(&touches, &mut |id| assert_eq!(id, 7_777));
        assert!(visits.get() < 100, "{visits:?}");
    }
}
