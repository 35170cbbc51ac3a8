//! Which leaderships leave a drained server first.
//!
//! A server hands over a few leaderships at a time: writes of a tablet wait during its handover, and many
//! handovers at once would delay each other.

use crate::ids::{ServerId, TabletId, Tick};
use crate::limits::{DRAINS_AT_ONCE, REPLICA_CHANGE_RETRY_MS};
use std::collections::{BTreeMap, BTreeSet};

/// Paces drains. A master that begins to lead starts with none of this.
#[derive(Debug, Default)]
pub(super) struct Drains {
    /// Tablets that each server was told to hand over, and until when they count.
    under_way: BTreeMap<ServerId, BTreeMap<TabletId, Tick>>,
    /// Tablets that wait for their turn on each server.
    waiting: BTreeMap<ServerId, BTreeSet<TabletId>>,
}

impl Drains {
    /// Updates `tablet`. `from` is the draining server that still leads it, if any. Returns the server whose
    /// list the tablet has left.
    pub fn look(&mut self, tablet: TabletId, from: Option<ServerId>) -> Option<ServerId> {
        let mut left = None;
        self.under_way.retain(|server, tablets| {
            if Some(*server) != from && tablets.remove(&tablet).is_some() {
                left = Some(*server);
            }
            !tablets.is_empty()
        });
        self.waiting.retain(|server, tablets| {
            if tablets.remove(&tablet) {
                left = Some(*server);
            }
            !tablets.is_empty()
        });
        left
    }

    /// Whether `from` may hand the tablet over now; otherwise the tablet waits. A tablet whose handover
    /// took too long lets others go first.
    pub fn begin(&mut self, now: Tick, tablet: TabletId, from: ServerId) -> bool {
        let going = self.under_way.entry(from).or_default();
        let was_slow = going.get(&tablet).is_some_and(|until| *until <= now);
        going.retain(|_, until| *until > now);
        let gives_way = was_slow && self.waiting.contains_key(&from);
        let may_go = !gives_way && (going.len() < DRAINS_AT_ONCE || going.contains_key(&tablet));
        if may_go {
            going.insert(tablet, now.plus_ms(REPLICA_CHANGE_RETRY_MS));
        } else {
            self.waiting.entry(from).or_default().insert(tablet);
        }
        may_go
    }

    /// The next tablet that `from` may hand over, if it may hand over one more.
    pub fn next(&self, from: ServerId) -> Option<TabletId> {
        let going = self.under_way.get(&from).map_or(0, BTreeMap::len);
        self.waiting.get(&from)?.first().copied().filter(|_| going < DRAINS_AT_ONCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: ServerId = ServerId(1);

    #[test]
    fn a_few_go_at_a_time_and_each_that_has_gone_lets_one_follow() {
        let mut drains = Drains::default();
        let tablets = || (1..=2 * DRAINS_AT_ONCE as u64).map(TabletId);
        let begun = tablets().filter(|tablet| drains.begin(Tick(0), *tablet, FROM)).count();
        assert_eq!((begun, drains.next(FROM)), (DRAINS_AT_ONCE, None));
        let mut gone = 0;
        for tablet in tablets() {
            assert_eq!(drains.look(tablet, None), Some(FROM));
            gone += 1;
            if let Some(next) = drains.next(FROM) {
                assert_eq!(drains.look(next, Some(FROM)), Some(FROM));
                assert!(drains.begin(Tick(0), next, FROM));
            }
        }
        assert_eq!((gone, drains.next(FROM)), (2 * DRAINS_AT_ONCE, None));
        assert!(drains.under_way.is_empty() && drains.waiting.is_empty());
    }

    #[test]
    fn those_that_do_not_go_are_in_nobodys_way() {
        let mut drains = Drains::default();
        let slow: Vec<TabletId> = (1..=DRAINS_AT_ONCE as u64).map(TabletId).collect();
        assert!(slow.iter().all(|tablet| drains.begin(Tick(0), *tablet, FROM)));
        let other = TabletId(1_000);
        assert!(!drains.begin(Tick(0), other, FROM));
        let later = Tick(0).plus_ms(REPLICA_CHANGE_RETRY_MS);
        assert_eq!(drains.look(slow[0], Some(FROM)), None);
        assert!(!drains.begin(later, slow[0], FROM));
        assert_eq!(drains.look(other, Some(FROM)), Some(FROM));
        assert!(drains.begin(later, other, FROM));
    }
}
