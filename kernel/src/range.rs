//! Half-open key ranges, sets of them, and their algebra. No other file compares bounds.

use crate::key::LARGE_MARK;
use crate::limits::KEY_BYTES_MAX;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::fmt;
use std::ops::Bound;

/// The keys from `start` (inclusive) to `end` (exclusive); no `end` means no upper bound.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, BorshSerialize, BorshDeserialize)]
pub struct KeyRange {
    start: Bytes,
    end: Option<Bytes>,
}

/// A range whose end is not above its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct InvertedRange;

impl KeyRange {
    /// Every key.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// The keys in `[start, end)`.
    ///
    /// # Errors
    /// `InvertedRange` when `end` is not above `start`.
    pub fn new(start: Bytes, end: Option<Bytes>) -> Result<Self, InvertedRange> {
        match &end {
            Some(end) if *end <= start => Err(InvertedRange),
            _ => Ok(Self { start, end }),
        }
    }

    /// A range as a caller names it. The range from a key to the same key is empty, and a `KeyRange` never is, so
    /// [`Self::rowless`] stands for it. The call then checks its table and its rights as usual, and finds no row.
    ///
    /// # Errors
    /// `InvertedRange` when `end` is below `start`.
    pub fn asked(start: Bytes, end: Option<Bytes>) -> Result<Self, InvertedRange> {
        if end.as_ref() == Some(&start) { Ok(Self::rowless(&start)) } else { Self::new(start, end) }
    }

    /// One reserved key, which clients cannot write. It follows `near` closely, so it almost always has the same tablet.
    #[must_use]
    pub fn rowless(near: &[u8]) -> Self {
        let suffix = [&[0; 16][..], LARGE_MARK].concat();
        Self::only(&[&near[..near.len().min(KEY_BYTES_MAX - suffix.len() - 1)], &suffix].concat())
    }

    /// Exactly one key.
    #[must_use]
    pub fn only(key: &[u8]) -> Self {
        let end = Bytes::from([key, &[0]].concat());
        Self { start: end.slice(..key.len()), end: Some(end) }
    }

    /// The keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: Bytes) -> Self {
        let end = prefix_end(&prefix);
        Self { start: prefix, end }
    }

    /// First key of the range; empty when unbounded below.
    #[must_use]
    pub fn start(&self) -> &Bytes {
        &self.start
    }

    /// First key above the range; none when unbounded above.
    #[must_use]
    pub fn end(&self) -> Option<&Bytes> {
        self.end.as_ref()
    }

    /// Its bounds, for a search in an ordered map.
    pub(crate) fn bounds(&self) -> (Bound<&Bytes>, Bound<&Bytes>) {
        (Bound::Included(&self.start), self.end.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Bytes of its bounds, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.start.len() + self.end.as_ref().map_or(0, Bytes::len)
    }

    /// The same range, which shares no buffer with this one.
    pub(crate) fn copied(&self) -> Self {
        Self {
            start: Bytes::copy_from_slice(&self.start),
            end: self.end.as_deref().map(Bytes::copy_from_slice),
        }
    }

    /// Whether `key` lies in the range.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        key >= &self.start[..] && !self.is_below(key)
    }

    /// Whether the whole range lies below `key`.
    #[must_use]
    pub fn is_below(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_some_and(|end| key >= &end[..])
    }

    /// Whether every key of `other` lies in this range.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.start <= other.start && end_at_most(other.end.as_ref(), self.end.as_ref())
    }

    /// Whether some key lies in both.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        !self.ends_below(other) && !other.ends_below(self)
    }

    /// The keys in both, if any.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        let start = self.start.clone().max(other.start.clone());
        let end = match (&self.end, &other.end) {
            (Some(a), Some(b)) => Some(a.clone().min(b.clone())),
            (Some(end), None) | (None, Some(end)) => Some(end.clone()),
            (None, None) => None,
        };
        Self::new(start, end).ok()
    }

    /// Both as one, if some key lies in both.
    #[must_use]
    pub fn joined(&self, other: &Self) -> Option<Self> {
        let end = match (&self.end, &other.end) {
            (Some(a), Some(b)) => Some(a.clone().max(b.clone())),
            (None, _) | (_, None) => None,
        };
        let start = self.start.clone().min(other.start.clone());
        self.overlaps(other).then_some(Self { start, end })
    }

    /// Whether `other` begins where this range ends.
    #[must_use]
    pub fn is_followed_by(&self, other: &Self) -> bool {
        self.end.as_ref() == Some(&other.start)
    }

    /// The smallest range that covers both.
    #[must_use]
    pub fn hull(&self, other: &Self) -> Self {
        let end = self.end().zip(other.end()).map(|(own, other)| own.max(other).clone());
        Self { start: self.start().min(other.start()).clone(), end }
    }

    /// Both as one, if `other` begins where this one ends.
    #[must_use]
    pub fn followed_by(&self, other: &Self) -> Option<Self> {
        let is_next = self.is_followed_by(other);
        is_next.then(|| Self { start: self.start.clone(), end: other.end.clone() })
    }

    /// The parts of this range outside of `other`, in key order.
    pub fn without(&self, other: &Self) -> impl Iterator<Item = Self> + use<> {
        let below = self.intersect(&Self { start: Bytes::new(), end: Some(other.start.clone()) });
        let above = other.end.clone().and_then(|end| self.intersect(&Self { start: end, end: None }));
        [below, above].into_iter().flatten()
    }

    /// The keys that a scan of this range meets after `key`: those above it, or in reverse those below it.
    #[must_use]
    pub fn after(&self, key: &Bytes, is_reverse: bool) -> Option<Self> {
        let rest = if is_reverse {
            Self::new(Bytes::new(), Some(key.clone())).ok()?
        } else {
            // The successor of a longest key is too long for a bound.
            let start = if key.len() < KEY_BYTES_MAX { Self::only(key).end } else { prefix_end(key) };
            Self { start: start?, end: None }
        };
        self.intersect(&rest)
    }

    /// Its key, if it holds exactly one.
    #[must_use]
    pub fn only_key(&self) -> Option<&Bytes> {
        let end = self.end.as_ref()?;
        let is_next = end.split_last() == Some((&0, &self.start[..]));
        is_next.then_some(&self.start)
    }

    /// Whether `other` begins where this range ends, or above.
    #[must_use]
    pub fn ends_below(&self, other: &Self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= other.start)
    }

    /// Whether at least one key lies between this range and `other`, which does not begin below it.
    fn ends_before(&self, other: &Self) -> bool {
        self.end.as_ref().is_some_and(|end| *end < other.start)
    }

    /// Whether its end is above its start, as [`Self::new`] makes sure; a range that was read
    /// from bytes may be otherwise.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.end.as_ref().is_none_or(|end| *end > self.start)
    }

    /// Cuts the whole key space at `keys`.
    ///
    /// # Errors
    /// `InvertedRange` when `keys` do not strictly rise or hold the empty key.
    pub fn cut_at(keys: &[Bytes]) -> Result<Vec<Self>, InvertedRange> {
        let mut ranges = Vec::with_capacity(keys.len() + 1);
        let mut start = Bytes::new();
        for key in keys {
            ranges.push(Self::new(start, Some(key.clone()))?);
            start = key.clone();
        }
        ranges.push(Self { start, end: None });
        Ok(ranges)
    }
}

/// Keys as ranges that rise, do not overlap and do not touch.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct RangeSet(Vec<KeyRange>);

impl RangeSet {
    /// The keys that at least one of `ranges` holds.
    #[must_use]
    pub fn new(mut ranges: Vec<KeyRange>) -> Self {
        ranges.sort_unstable();
        let mut joined: Vec<KeyRange> = Vec::with_capacity(ranges.len());
        for range in ranges {
            match joined.last_mut() {
                Some(last) if !last.ends_before(&range) => {
                    if !end_at_most(range.end.as_ref(), last.end.as_ref()) {
                        last.end = range.end;
                    }
                }
                Some(_) | None => joined.push(range),
            }
        }
        Self(joined)
    }

    /// Whether it holds no key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it holds `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.around(key).is_some()
    }

    /// Whether it holds some key of `range`.
    #[must_use]
    pub fn overlaps(&self, range: &KeyRange) -> bool {
        self.reaching(&range.start).is_some_and(|held| held.overlaps(range))
    }

    /// Its ranges in key order.
    pub fn iter(&self) -> impl Iterator<Item = &KeyRange> {
        self.0.iter()
    }

    /// Whether it holds every key of `range`.
    #[must_use]
    pub fn covers(&self, range: &KeyRange) -> bool {
        self.around(&range.start).is_some_and(|held| held.covers(range))
    }

    /// The part of a tablet for a reader who may know these keys and no others; none when it holds none
    /// of them. A bound that is not among the keys is moved to the next one that is, and the first and the
    /// last such tablet have no bound towards the outside. So the tablets that are told of still hold every
    /// key once, and each of the known keys lies where it truly does.
    #[must_use]
    pub fn seen_of(&self, tablet: &KeyRange) -> Option<KeyRange> {
        let first = self.0.first()?;
        let entry = self.reaching(&tablet.start).filter(|range| range.overlaps(tablet))?;
        let start = if tablet.contains(&first.start) {
            Bytes::new()
        } else {
            tablet.start.clone().max(entry.start.clone())
        };
        let next = |end: &Bytes| Some(end.clone().max(self.reaching(end)?.start.clone()));
        Some(KeyRange { start, end: tablet.end.as_ref().and_then(next) })
    }

    /// The range that holds `key`.
    fn around(&self, key: &[u8]) -> Option<&KeyRange> {
        self.reaching(key).filter(|range| range.contains(key))
    }

    /// The first range that holds `key` or a higher one.
    fn reaching(&self, key: &[u8]) -> Option<&KeyRange> {
        self.0.get(self.0.partition_point(|range| range.is_below(key)))
    }
}

/// The least key above every key with `prefix`; none when there is no such key.
fn prefix_end(prefix: &[u8]) -> Option<Bytes> {
    let last = prefix.iter().rposition(|byte| *byte != 0xFF)?;
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    Some(end.into())
}

fn end_at_most(a: Option<&Bytes>, b: Option<&Bytes>) -> bool {
    match (a, b) {
        (_, None) => true,
        (None, Some(_)) => false,
        (Some(a), Some(b)) => a <= b,
    }
}

impl fmt::Display for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}, ", self.start.escape_ascii())?;
        match &self.end {
            Some(end) => write!(f, "{})", end.escape_ascii()),
            None => write!(f, "+inf)"),
        }
    }
}

impl fmt::Debug for KeyRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xFE), Just(0xFF)], 0..4)
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        (key(), proptest::option::of(key()))
            .prop_filter_map("inverted", |(a, b)| KeyRange::new(a.into(), b.map(Into::into)).ok())
    }

    proptest! {
        #[test]
        fn prefix_holds_exactly_the_keys_that_begin_with_it(prefix in key(), probe in key()) {
            prop_assert_eq!(KeyRange::prefix(prefix.clone().into()).contains(&probe), probe.starts_with(&prefix));
        }

        #[test]
        fn intersection_holds_what_both_hold(a in range(), b in range(), probe in key()) {
            let both = a.intersect(&b).is_some_and(|r| r.contains(&probe));
            prop_assert_eq!(both, a.contains(&probe) && b.contains(&probe));
        }

        #[test]
        fn joined_ranges_hold_what_either_holds(a in range(), b in range(), probe in key()) {
            let joined = a.joined(&b);
            prop_assert_eq!(joined.is_some(), a.overlaps(&b));
            if let Some(joined) = joined {
                prop_assert_eq!(joined.contains(&probe), a.contains(&probe) || b.contains(&probe));
            }
        }

        #[test]
        fn without_holds_what_only_the_first_holds(a in range(), b in range(), probe in key()) {
            let left: Vec<KeyRange> = a.without(&b).collect();
            let holders = left.iter().filter(|range| range.contains(&probe)).count();
            prop_assert_eq!(holders, usize::from(a.contains(&probe) && !b.contains(&probe)));
            prop_assert!(left.iter().all(KeyRange::is_sound));
        }

        #[test]
        fn the_only_key_is_the_only_one(key in key()) {
            let one = KeyRange::new(key.clone().into(), Some(crate::key::successor(&key))).unwrap();
            prop_assert_eq!(one.only_key().map(|key| key.to_vec()), Some(key));
        }

        #[test]
        fn covering_is_containing_every_key(a in range(), b in range(), probe in key()) {
            if a.covers(&b) && b.contains(&probe) {
                prop_assert!(a.contains(&probe));
            }
        }

        #[test]
        fn cuts_are_total_and_disjoint(mut keys in proptest::collection::vec(key(), 0..5), probe in key()) {
            keys.sort();
            keys.dedup();
            keys.retain(|k| !k.is_empty());
            let keys: Vec<Bytes> = keys.into_iter().map(Into::into).collect();
            let ranges = KeyRange::cut_at(&keys).unwrap();
            prop_assert_eq!(ranges.iter().filter(|r| r.contains(&probe)).count(), 1);
            prop_assert!(ranges.windows(2).all(|w| w[0].is_followed_by(&w[1])));
        }
    }

    proptest! {
        #[test]
        fn a_set_holds_what_one_of_its_ranges_holds(
            ranges in proptest::collection::vec(range(), 0..5),
            other in range(),
            probe in key(),
        ) {
            let set = RangeSet::new(ranges.clone());
            prop_assert_eq!(set.contains(&probe), ranges.iter().any(|range| range.contains(&probe)));
            prop_assert!(set.0.windows(2).all(|pair| pair[0].ends_before(&pair[1])));
            // Where a range leaves the set it does so at its start or at the end of one of the ranges.
            let ends = ranges.iter().filter_map(|range| range.end.clone());
            let mut turns = ends.chain([other.start.clone()]).filter(|key| other.contains(key));
            prop_assert_eq!(set.covers(&other), turns.all(|key| set.contains(&key)));
        }

        /// Who may know some keys finds each of them in its tablet, and learns no other key.
        #[test]
        fn a_map_that_is_told_in_part_is_whole_and_tells_no_foreign_key(
            known in proptest::collection::vec(range(), 1..4),
            mut cuts in proptest::collection::vec(key(), 0..5),
            probe in key(),
        ) {
            cuts.sort();
            cuts.dedup();
            cuts.retain(|key| !key.is_empty());
            let cuts: Vec<Bytes> = cuts.into_iter().map(Into::into).collect();
            let tablets = KeyRange::cut_at(&cuts).unwrap();
            let set = RangeSet::new(known);
            let seen: Vec<_> = tablets.iter().map(|tablet| set.seen_of(tablet)).collect();
            let holders: Vec<usize> = (0..tablets.len())
                .filter(|at| seen[*at].as_ref().is_some_and(|seen| seen.contains(&probe)))
                .collect();
            prop_assert_eq!(holders.len(), 1, "{:?} of {:?} for {:?}", seen, tablets, set);
            if set.contains(&probe) {
                prop_assert!(tablets[holders[0]].contains(&probe));
            }
            for seen in seen.iter().flatten() {
                prop_assert!(seen.is_sound());
                prop_assert!(seen.start.is_empty() || set.contains(&seen.start));
                prop_assert!(seen.end.as_ref().is_none_or(|end| set.contains(end)));
            }
        }
    }

    #[test]
    fn the_range_from_a_key_to_itself_holds_only_a_reserved_key() {
        for key in [Bytes::from_static(b"k"), Bytes::from(vec![7; KEY_BYTES_MAX])] {
            let range = KeyRange::asked(key.clone(), Some(key)).unwrap();
            assert!(crate::key::is_large(range.only_key().unwrap()));
            assert!(range.end().unwrap().len() <= KEY_BYTES_MAX);
        }
        assert_eq!(KeyRange::asked("b".into(), Some("a".into())), Err(InvertedRange));
    }

    #[test]
    fn cutting_at_unordered_keys_is_refused() {
        let keys = [Bytes::from_static(b"m"), Bytes::from_static(b"c")];
        assert_eq!(KeyRange::cut_at(&keys), Err(InvertedRange));
        assert_eq!(KeyRange::cut_at(&[Bytes::new()]), Err(InvertedRange));
    }
}
