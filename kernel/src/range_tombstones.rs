//! The range tombstones of one tablet: which key is covered by which, since when.
//!
//! A range tombstone is a version like any other, named for ever by (from, ts). The map is
//! cut into fragments at every end of a tombstone; each fragment lists the timestamps that
//! cover it, newest first. So a read costs one look into a tree, and a tablet that has no
//! range tombstone pays one comparison. The trees are persistent: a writer changes a clone, which shares all
//! other nodes with the map that readers hold. Invariants:
//! - the fragments that list a timestamp together are exactly the tombstone's range;
//! - inserting or removing the same tombstone twice changes nothing.

use crate::hlc::Hlc;
use crate::limits::RANGE_TOMBSTONE_FRAMING_BYTES;
use crate::range::KeyRange;
use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::ops::Bound;

/// One range tombstone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeTombstone {
    /// The keys that it covers.
    pub range: KeyRange,
    /// When it was written. It hides older versions. A row of the same timestamp was put after it, by the same
    /// batch.
    pub ts: Hlc,
}

/// All range tombstones of one tablet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeTombstones {
    by_name: RedBlackTreeMapSync<(Bytes, Hlc), Option<Bytes>>,
    fragments: RedBlackTreeMapSync<Bytes, Vec<Hlc>>,
    /// [`bytes_of`] all tombstones, and the timestamps of all fragments.
    bytes: usize,
}

impl Extend<RangeTombstone> for RangeTombstones {
    fn extend<T: IntoIterator<Item = RangeTombstone>>(&mut self, tombstones: T) {
        for RangeTombstone { range, ts } in tombstones {
            self.insert(range.start().clone(), range.end().cloned(), ts);
        }
    }
}

impl FromIterator<RangeTombstone> for RangeTombstones {
    fn from_iter<T: IntoIterator<Item = RangeTombstone>>(tombstones: T) -> Self {
        let mut known = Self::new();
        known.extend(tombstones);
        known
    }
}

impl RangeTombstones {
    /// No range tombstone.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Number of range tombstones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_name.size()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    /// What they count towards the limit of a tablet. Nested tombstones count more, because each fragment lists all
    /// that cover it.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds the tombstone (`from`, `ts`) over `[from, to)`. One of the same name is replaced.
    /// A range that holds no key is ignored.
    pub fn insert(&mut self, from: Bytes, to: Option<Bytes>, ts: Hlc) {
        // It stays for the retention, and must not hold the buffer of its request so long.
        let Ok(range) = KeyRange::new(from, to).map(|range| range.copied()) else { return };
        let (from, to) = (range.start().clone(), range.end().cloned());
        self.remove(&from, ts);
        self.cut_at_ends(&from, to.as_ref());
        self.bytes += bytes_of(&range);
        self.change_fragments(&range, |covering| {
            covering.insert(covering.partition_point(|other| *other > ts), ts);
        });
        self.by_name.insert_mut((from, ts), to);
    }

    /// Removes the tombstone (`from`, `ts`); nothing when there is none.
    pub fn remove(&mut self, from: &Bytes, ts: Hlc) {
        let name = (from.clone(), ts);
        let Some(RangeTombstone { range, .. }) = self.by_name.get_key_value(&name).map(tombstone_of) else {
            return;
        };
        self.by_name.remove_mut(&name);
        // A neighbour of the same timestamp may have been joined to this one meanwhile.
        self.cut_at_ends(from, range.end());
        self.change_fragments(&range, |covering| {
            let removed = covering.remove(covering.partition_point(|other| *other > ts));
            assert_eq!(removed, ts, "every fragment of a tombstone lists it");
        });
        self.bytes -= bytes_of(&range);
        self.join_at(from);
        if let Some(to) = range.end() {
            self.join_at(to);
        }
    }

    /// The newest tombstone at or before `at` that covers `key`.
    #[must_use]
    pub fn newest_covering(&self, key: &[u8], at: Hlc) -> Option<Hlc> {
        if self.by_name.is_empty() {
            return None;
        }
        let up_to_key = (Bound::Unbounded, Bound::Included(key));
        let (_, covering) = self.fragments.range::<[u8], _>(up_to_key).next_back()?;
        covering.get(covering.partition_point(|ts| *ts > at)).copied()
    }

    /// Whether a read of `key` at `at` does not see the version that was written at `ts`, because the range was
    /// deleted later.
    #[must_use]
    pub fn hides(&self, key: &[u8], ts: Hlc, at: Hlc) -> bool {
        self.newest_covering(key, at).is_some_and(|deleted| deleted > ts)
    }

    /// The newest tombstone that covers some key of `range`.
    #[must_use]
    pub fn newest_overlapping(&self, range: &KeyRange) -> Option<Hlc> {
        let first = self.newest_covering(range.start(), Hlc::MAX);
        let fragments = self.fragments.range::<Bytes, _>(range.bounds());
        fragments.filter_map(|(_, covering)| covering.first().copied()).chain(first).max()
    }

    /// The tombstone of `ts` that covers `key`. It passes those that begin between its first key and `key`.
    #[must_use]
    pub fn covering(&self, key: &[u8], ts: Hlc) -> Option<RangeTombstone> {
        let below = self.by_name.range(..=(Bytes::copy_from_slice(key), Hlc::MAX)).rev();
        below.filter(|((_, own), _)| *own == ts).map(tombstone_of).find(|found| found.range.contains(key))
    }

    /// The tombstones that lie wholly in `range`, by first key and time.
    pub fn inside<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = RangeTombstone> + 'a {
        let above = self.by_name.range((range.start().clone(), Hlc::MIN)..);
        let begun = above.take_while(|((from, _), _)| range.contains(from)).map(tombstone_of);
        begun.filter(|tombstone| range.covers(&tombstone.range))
    }

    /// The tombstones that cover some key of `range`, by first key and time.
    pub fn overlapping<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = RangeTombstone> + 'a {
        self.iter().filter(|tombstone| tombstone.range.overlaps(range))
    }

    /// Every tombstone, by first key and time.
    pub fn iter(&self) -> impl Iterator<Item = RangeTombstone> + '_ {
        self.by_name.iter().map(tombstone_of)
    }

    /// Changes the timestamps of each fragment that begins in `range`.
    fn change_fragments(&mut self, range: &KeyRange, change: impl Fn(&mut Vec<Hlc>)) {
        let fragments = self.fragments.range::<Bytes, _>(range.bounds());
        let starts: Vec<Bytes> = fragments.map(|(start, _)| start.clone()).collect();
        for start in &starts {
            let covering = self.fragments.get_mut(start).expect("it was found a moment ago");
            self.bytes -= size_of_val(&covering[..]);
            change(covering);
            self.bytes += size_of_val(&covering[..]);
        }
    }

    fn cut_at_ends(&mut self, from: &Bytes, to: Option<&Bytes>) {
        self.cut_at(from);
        if let Some(to) = to {
            self.cut_at(to);
        }
    }

    /// Makes `key` the start of a fragment.
    fn cut_at(&mut self, key: &Bytes) {
        if self.fragments.contains_key(key) {
            return;
        }
        let below =
            self.fragments.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(&key[..]))).next_back();
        let covering = below.map(|(_, covering)| covering.clone()).unwrap_or_default();
        self.bytes += size_of_val(&covering[..]);
        self.fragments.insert_mut(key.clone(), covering);
    }

    /// Drops the start of a fragment that no longer differs from the one below it.
    fn join_at(&mut self, key: &Bytes) {
        let Some(covering) = self.fragments.get(key) else { return };
        let below =
            self.fragments.range::<[u8], _>((Bound::Unbounded, Bound::Excluded(&key[..]))).next_back();
        let same = below.map_or(covering.is_empty(), |(_, other)| other == covering);
        if same {
            self.bytes -= size_of_val(&covering[..]);
            self.fragments.remove_mut(key);
        }
    }
}

/// The parts of `tombstones` that lie in `range`, by first key and time. The start of `range` may give
/// two of one time the same first key, and so the same name: the one that reaches further stays.
pub fn within(tombstones: impl IntoIterator<Item = RangeTombstone>, range: &KeyRange) -> Vec<RangeTombstone> {
    let mut parts = BTreeMap::<(Bytes, Hlc), KeyRange>::new();
    for RangeTombstone { range: whole, ts } in tombstones {
        let Some(part) = whole.intersect(range) else { continue };
        let widest = parts.entry((part.start().clone(), ts)).or_insert_with(|| part.clone());
        if part.covers(widest) {
            *widest = part;
        }
    }
    parts.into_iter().map(|((_, ts), range)| RangeTombstone { range, ts }).collect()
}

/// What a tombstone over `range` counts towards the limit of a tablet, without its fragments.
#[must_use]
pub fn bytes_of(range: &KeyRange) -> usize {
    range.bytes() + RANGE_TOMBSTONE_FRAMING_BYTES
}

fn tombstone_of(((from, ts), to): (&(Bytes, Hlc), &Option<Bytes>)) -> RangeTombstone {
    let range = KeyRange::new(from.clone(), to.clone());
    RangeTombstone { range: range.expect("empty ranges are not inserted"), ts: *ts }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Naive = BTreeMap<(Bytes, Hlc), Option<Bytes>>;

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(prop_oneof![Just(b'a'), Just(b'b'), Just(b'c')], 0..3).prop_map(Into::into)
    }

    #[derive(Clone, Debug)]
    enum Step {
        Insert(Bytes, Option<Bytes>, Hlc),
        Remove(Bytes, Hlc),
    }

    fn step() -> impl Strategy<Value = Step> {
        let ts = || (1u64..6).prop_map(Hlc);
        prop_oneof![
            3 => (key(), proptest::option::of(key()), ts()).prop_map(|(a, b, t)| Step::Insert(a, b, t)),
            1 => (key(), ts()).prop_map(|(a, t)| Step::Remove(a, t)),
        ]
    }

    fn run(steps: Vec<Step>) -> (RangeTombstones, Naive) {
        let (mut real, mut naive) = (RangeTombstones::new(), Naive::new());
        for step in steps {
            match step {
                Step::Insert(from, to, ts) => {
                    real.insert(from.clone(), to.clone(), ts);
                    if to.as_ref().is_none_or(|to| *to > from) {
                        naive.insert((from, ts), to);
                    }
                }
                Step::Remove(from, ts) => {
                    real.remove(&from, ts);
                    naive.remove(&(from, ts));
                }
            }
        }
        (real, naive)
    }

    fn naive_newest(naive: &Naive, key: &[u8], at: Hlc) -> Option<Hlc> {
        let covers =
            |from: &Bytes, to: &Option<Bytes>| *from <= key && to.as_ref().is_none_or(|to| key < *to);
        naive.iter().filter(|((from, ts), to)| *ts <= at && covers(from, to)).map(|((_, ts), _)| *ts).max()
    }

    proptest! {
        #[test]
        fn covers_what_a_plain_list_covers(
            steps in proptest::collection::vec(step(), 0..40), probe in key(), at in 0u64..7,
        ) {
            let (real, naive) = run(steps);
            prop_assert_eq!(real.len(), naive.len());
            prop_assert_eq!(real.newest_covering(&probe, Hlc(at)), naive_newest(&naive, &probe, Hlc(at)));
            let covers = |found: &RangeTombstone| found.ts == Hlc(at) && found.range.contains(&probe);
            prop_assert_eq!(real.covering(&probe, Hlc(at)), real.iter().filter(covers).last());
        }

        #[test]
        fn removing_everything_leaves_nothing(steps in proptest::collection::vec(step(), 0..40)) {
            let (mut real, naive) = run(steps);
            for (from, ts) in naive.keys() {
                real.remove(from, *ts);
                real.remove(from, *ts);
            }
            prop_assert_eq!(real, RangeTombstones::new());
        }

        #[test]
        fn overlapping_is_what_a_plain_list_gives(
            steps in proptest::collection::vec(step(), 0..40), from in key(), to in proptest::option::of(key()),
        ) {
            if let Ok(range) = KeyRange::new(from, to) {
                let (real, naive) = run(steps);
                let mut expected = Vec::new();
                for ((from, ts), to) in naive {
                    let own = KeyRange::new(from, to).unwrap();
                    if own.overlaps(&range) {
                        expected.push(RangeTombstone { range: own, ts });
                    }
                }
                prop_assert_eq!(real.newest_overlapping(&range), expected.iter().map(|it| it.ts).max());
                prop_assert!(real.inside(&range).eq(expected.iter().filter(|it| range.covers(&it.range)).cloned()));
                prop_assert_eq!(real.overlapping(&range).collect::<Vec<_>>(), expected);
            }
        }
    }

    #[test]
    fn a_border_hides_no_tombstone_behind_a_shorter_one() {
        let over = |from: &'static str, to: &'static str| {
            let range = KeyRange::new(Bytes::from_static(from.as_bytes()), Some(to.into())).unwrap();
            RangeTombstone { range, ts: Hlc(3) }
        };
        let (long, short, other) = (over("a", "x"), over("b", "n"), over("p", "z"));
        for written in [[&long, &short, &other], [&other, &short, &long]] {
            let parts = within(written.into_iter().cloned(), &over("m", "y").range);
            assert_eq!(parts, [over("m", "x"), over("p", "y")]);
        }
    }

    #[test]
    fn two_tombstones_of_one_time_are_told_apart() {
        let mut real = RangeTombstones::new();
        real.insert(Bytes::from_static(b"a"), None, Hlc(3));
        real.insert(Bytes::from_static(b"b"), None, Hlc(3));
        real.remove(&Bytes::from_static(b"a"), Hlc(3));
        assert_eq!(real.newest_covering(b"a", Hlc(9)), None);
        assert_eq!(real.newest_covering(b"c", Hlc(9)), Some(Hlc(3)));
    }

    #[test]
    fn a_tombstone_does_not_hold_the_buffer_of_its_request() {
        let (mut tombstones, request) = (RangeTombstones::default(), Bytes::from(b"from to".to_vec()));
        tombstones.insert(request.slice(..4), Some(request.slice(5..)), Hlc(1));
        assert!(request.is_unique() && tombstones.len() == 1);
    }

    #[test]
    fn readers_keep_their_map_while_thousands_of_channels_are_trimmed() {
        let mut maps = vec![RangeTombstones::new()];
        for channel in 0..5_000_usize {
            let mut next = maps[channel].clone();
            next.insert(format!("{channel:04}/").into(), Some(format!("{channel:04}/5").into()), Hlc(2));
            maps.push(next);
        }
        for (channel, maps) in maps.windows(2).enumerate() {
            let hides =
                |map: &RangeTombstones| map.hides(format!("{channel:04}/1").as_bytes(), Hlc(1), Hlc(2));
            assert!(!hides(&maps[0]) && hides(&maps[1]));
        }
        assert_eq!(maps[5_000].bytes(), 5_000 * (11 + RANGE_TOMBSTONE_FRAMING_BYTES + size_of::<Hlc>()));
    }

    #[test]
    fn nested_tombstones_count_in_every_fragment() {
        let upto = |end: u8| KeyRange::new(Bytes::new(), Some(vec![end].into())).unwrap();
        let nested: RangeTombstones =
            (1..=100).map(|end| RangeTombstone { range: upto(end), ts: Hlc(end.into()) }).collect();
        assert_eq!(nested.bytes(), 100 * bytes_of(&upto(1)) + 5_050 * size_of::<Hlc>());
    }
}
