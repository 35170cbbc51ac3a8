//! Events of stored rows, brought together for the watch of a table with a dialect.

use super::dialect::GroupChange;
use crate::hlc::Hlc;
use crate::key::successor;
use crate::op::Body;
use crate::range::KeyRange;
use crate::range_tombstones::RangeTombstones;
use crate::shape::row_groups::RowGroups;
use crate::watch::Event;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A part of a commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Part {
    /// A range of whole groups was deleted.
    Groups(KeyRange),
    /// A group has changed, at this timestamp at the latest. The flag tells that an earlier part has deleted it.
    Group(Hlc, GroupChange, bool),
}

/// The parts of events whose values are in the clear: deleted ranges of groups first, then each changed group.
#[must_use]
pub fn parts(groups: RowGroups<'_>, events: &[(Hlc, Event)]) -> Vec<Part> {
    let (mut ranges, mut changes) = (Vec::new(), BTreeMap::<Bytes, (Hlc, GroupChange)>::new());
    for (ts, event) in events {
        let (key, group) = (key_of(event), group_of(groups, key_of(event)));
        if let Event::RangeGone { range } = event
            && group == key
        {
            ranges.push(range.clone());
            continue;
        }
        let (newest, change) = changes.entry(group).or_default();
        *newest = (*ts).max(*newest);
        match event {
            Event::Set { body: Body::Value(value), .. } => {
                drop(change.rows.insert(key.clone(), Some(value.clone())))
            }
            Event::Set { .. } | Event::Gone { .. } => drop(change.rows.insert(key.clone(), None)),
            Event::RangeGone { range } => change.ranges.push(range.clone()),
        }
    }
    let changed = changes.into_iter().map(|(group, (ts, change))| {
        let was_deleted = ranges.iter().any(|range| range.contains(&group));
        Part::Group(ts, GroupChange { group, ..change }, was_deleted)
    });
    ranges.iter().cloned().map(Part::Groups).chain(changed).collect()
}

/// Sorts old versions by time within each group. The store gives them by key, in pages.
///
/// It holds the oldest changes of one group. If they are too many, the group is read again for the later ones.
#[derive(Debug)]
pub struct InOrder {
    bytes_max: usize,
    group: Bytes,
    /// The changes of the group up to here were given out.
    given: Hlc,
    /// Those from here on wait for another pass.
    later: Option<Hlc>,
    held: BTreeMap<Hlc, Vec<Event>>,
    bytes: usize,
}

/// Where reading continues: at a key, and in that row above a timestamp. None at the end.
type Next = Option<(Bytes, Hlc)>;

impl InOrder {
    /// It holds about `bytes_max` bytes, but always a whole commit.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, group: Bytes::new(), given: Hlc::MIN, later: None, held: BTreeMap::new(), bytes: 0 }
    }

    /// Takes a page, and gives the changes that are in order now. Groups below that of the next key are complete.
    pub fn take(
        &mut self,
        (groups, tombstones): (RowGroups<'_>, &RangeTombstones),
        page: Vec<(Hlc, Event)>,
        next: Next,
    ) -> (Vec<(Hlc, Event)>, Next) {
        let mut sorted = Vec::new();
        for (ts, event) in page {
            if let again @ Some(_) = self.come_to(group_of(groups, key_of(&event)), &mut sorted) {
                return (sorted, again);
            }
            if ts > self.given && self.later.is_none_or(|later| ts < later) {
                self.hold(tombstones, ts, event);
            }
        }
        let group = next.as_ref().map(|(key, _)| group_of(groups, key)).unwrap_or_default();
        let next = self.come_to(group, &mut sorted).or(next).map(|(key, ts)| match self.later {
            Some(later) if ts >= later => (successor(&key), self.given),
            _ => (key, ts.max(self.given)),
        });
        (sorted, next)
    }

    /// The keys of a group that takes several passes, and the time up to which its changes were given out.
    #[must_use]
    pub fn given(&self) -> Option<(KeyRange, Hlc)> {
        (self.given > Hlc::MIN).then(|| (KeyRange::prefix(self.group.clone()), self.given))
    }

    /// Ends the present group, unless it is this one. Tells where to read it again, if that is needed.
    fn come_to(&mut self, group: Bytes, sorted: &mut Vec<(Hlc, Event)>) -> Next {
        if group == self.group {
            return None;
        }
        for (ts, events) in std::mem::take(&mut self.held) {
            sorted.extend(events.into_iter().map(|event| (ts, event)));
            self.given = ts;
        }
        self.bytes = 0;
        if self.later.take().is_some() {
            return Some((self.group.clone(), self.given));
        }
        (self.group, self.given) = (group, Hlc::MIN);
        None
    }

    fn hold(&mut self, tombstones: &RangeTombstones, ts: Hlc, mut event: Event) {
        let events = self.held.entry(ts).or_default();
        // The store reports a deleted range row by row, and a group may have millions.
        if let Event::Gone { key, .. } = &event
            && *key != self.group
            && tombstones.newest_covering(key, ts) == Some(ts)
        {
            if events.iter().any(|known| matches!(known, Event::RangeGone { range } if range.contains(key))) {
                return;
            }
            let inside = KeyRange::prefix(self.group.clone()).end().cloned();
            let inside = KeyRange::new(successor(&self.group), inside).ok();
            let covering = tombstones.covering(key, ts);
            if let Some(range) =
                covering.zip(inside).and_then(|(covering, inside)| covering.range.intersect(&inside))
            {
                event = Event::RangeGone { range };
            }
        }
        self.bytes += bytes_of(&event);
        events.push(event);
        while self.bytes > self.bytes_max
            && self.held.len() > 1
            && let Some((later, events)) = self.held.pop_last()
        {
            self.bytes -= events.iter().map(bytes_of).sum::<usize>();
            self.later = Some(later);
        }
    }
}

fn key_of(event: &Event) -> &Bytes {
    match event {
        Event::Set { key, .. } | Event::Gone { key, .. } => key,
        Event::RangeGone { range } => range.start(),
    }
}

fn group_of(groups: RowGroups<'_>, key: &Bytes) -> Bytes {
    key.slice(..groups.group_of(key).len())
}

fn bytes_of(event: &Event) -> usize {
    size_of::<Event>() + event.bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::splitmix::SplitMix64;

    const GROUPS: RowGroups<'static> = RowGroups { count: 1, separator: b"/" };

    #[test]
    fn versions_come_once_and_by_time_within_each_group() {
        for seed in 0..300 {
            let mut random = SplitMix64(seed);
            let mut below = |end: u64| usize::try_from(random.draw() % end).unwrap();
            let keys = ["a/", "a/1", "a/2", "b/", "c/1", "c/2"].map(Bytes::from);
            let all = keys.iter().flat_map(|key| (1..12).map(move |ts| (key.clone(), Hlc(ts))));
            let stored: Vec<_> = all.filter(|_| below(3) == 0).collect();
            let set = |(key, ts): &(Bytes, Hlc)| {
                (*ts, Event::Set { key: key.clone(), body: Body::Value(Bytes::new()), expires_ms: None })
            };
            let (mut order, mut given) = (InOrder::new(below(1_000)), Vec::new());
            let mut next = Some((Bytes::new(), Hlc::MIN));
            while let Some(after) = next {
                let rest = &stored[stored.partition_point(|version| *version <= after)..];
                let page = &rest[..rest.len().min(1 + below(5))];
                let end = page.last().filter(|_| page.len() < rest.len()).cloned();
                let sorted;
                (sorted, next) =
                    order.take((GROUPS, &RangeTombstones::default()), page.iter().map(set).collect(), end);
                given.extend(sorted);
            }
            let mut wanted = stored.clone();
            wanted.sort_by_key(|(key, ts)| (key[0], *ts));
            assert_eq!(given, wanted.iter().map(set).collect::<Vec<_>>(), "seed {seed}");
        }
    }
}
