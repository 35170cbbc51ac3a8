//! Requests per second, averaged twice: over a quarter of an hour for balance, so that what
//! passes moves nothing, and over seconds for splits, so that a hot spot is seen soon.

use super::picture::Picture;
use crate::ids::{TabletId, Tick};
use crate::limits::{RATE_SMOOTHING_TIMES, RECENT_SMOOTHING_PART};
use std::collections::BTreeMap;

/// What is remembered of a tablet, in thousandths of a request per second.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Rate {
    lasting: u64,
    recent: u64,
}

/// Rates of the tablets with recent requests. Those of all others are zero.
#[derive(Clone, Debug, Default)]
pub(super) struct Rates {
    at: Option<Tick>,
    rates: BTreeMap<TabletId, Rate>,
}

impl Rates {
    /// Puts averages into a picture. `requests` has the requests per second since the last time, of the
    /// tablets that had any. The long average of a new tablet begins at the mean of all tablets, and its
    /// short one at zero. The time constants follow from `lasts_ms`.
    pub fn smooth(
        &mut self,
        now: Tick,
        picture: &mut Picture,
        requests: &BTreeMap<TabletId, u64>,
        lasts_ms: u64,
    ) {
        let passed = self.at.map_or(0, |at| now.ms_since(at));
        let has_begun = self.at.replace(now).is_some();
        let long = lasts_ms.saturating_mul(RATE_SMOOTHING_TIMES).max(1);
        let short = (lasts_ms / RECENT_SMOOTHING_PART).max(1);
        let samples = requests.values().map(|requests| requests.saturating_mul(1_000));
        let mut all = samples.fold(0, u64::saturating_add);
        if has_begun {
            // A burst must not count more for a new tablet than for those that served it.
            all = all.min(self.rates.values().map(|rate| rate.lasting).fold(0, u64::saturating_add));
        }
        let mean = all / (picture.tablet_count() as u64).max(1);
        for id in picture.take_new() {
            self.rates.insert(id, Rate { lasting: mean, recent: 0 });
        }
        for id in requests.keys() {
            self.rates.entry(*id).or_default();
        }
        self.rates.retain(|id, rate| {
            let sample = requests.get(id).map_or(0, |requests| requests.saturating_mul(1_000));
            *rate = Rate {
                lasting: towards(rate.lasting, sample, passed, long),
                recent: towards(rate.recent, sample, passed, short),
            };
            picture.set_rates(*id, rate.lasting / 1_000, rate.recent / 1_000);
            *rate != Rate::default() && picture.tablet(*id).is_some()
        });
    }
}

/// `before` after it went towards `sample` for `passed` of the time constant.
fn towards(before: u64, sample: u64, passed: u64, constant: u64) -> u64 {
    // Of 32 bits, 49 days, so that no product overflows.
    let bounded = |ms: u64| u128::from(ms.min(u64::from(u32::MAX)));
    let (whole, passed) = (bounded(passed) + bounded(constant), bounded(passed));
    let sum = u128::from(before) * (whole - passed) + u128::from(sample) * passed;
    u64::try_from(sum / whole).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::super::simulated::Cluster;
    use super::*;

    #[test]
    fn a_steady_rate_is_reached_and_a_short_one_hardly_counts() {
        let mut rate = 0;
        (0..12).for_each(|_| rate = towards(rate, 1_000_000, 5_000, 600_000));
        assert!((80_000..110_000).contains(&rate), "{rate}");
        (0..1_200).for_each(|_| rate = towards(rate, 1_000_000, 5_000, 600_000));
        assert!(rate > 990_000, "{rate}");
        assert_eq!(towards(u64::MAX, u64::MAX, u64::MAX, u64::MAX), u64::MAX);
    }

    #[test]
    fn a_tablet_that_is_made_during_a_burst_does_not_inherit_it() {
        let mut cluster = Cluster::new(&["a"]);
        cluster.add(1, &[1], 0);
        let mut rates = Rates::default();
        rates.smooth(Tick(0), &mut cluster.picture(), &BTreeMap::from([(TabletId(1), 100)]), 60_000);
        cluster.add(2, &[1], 0);
        let mut picture = cluster.picture();
        rates.smooth(Tick(1), &mut picture, &BTreeMap::from([(TabletId(1), 100_000)]), 60_000);
        let requests = picture.tablet(TabletId(2)).unwrap().requests;
        assert!((49..=50).contains(&requests), "{requests}");
    }

    #[test]
    fn only_tablets_with_requests_are_remembered() {
        let mut cluster = Cluster::new(&["a"]);
        (1..=1_000).for_each(|id| cluster.add(id, &[1], 0));
        let (mut picture, mut rates) = (cluster.picture(), Rates::default());
        let busy = BTreeMap::from([(TabletId(7), 50), (TabletId(5_000), 50)]);
        rates.smooth(Tick(0), &mut picture, &BTreeMap::new(), 60_000);
        rates.smooth(Tick(5_000), &mut picture, &busy, 60_000);
        assert_eq!(rates.rates.keys().collect::<Vec<_>>(), [&TabletId(7)]);
        assert!(picture.tablet(TabletId(7)).is_some_and(|tablet| tablet.recent > 0));
        (2..20_000).for_each(|at| rates.smooth(Tick(at * 5_000), &mut picture, &BTreeMap::new(), 60_000));
        assert!(rates.rates.is_empty(), "what has gone is forgotten: {rates:?}");
        assert!(picture.tablet(TabletId(7)).is_some_and(|tablet| (tablet.recent, tablet.requests) == (0, 0)));
    }
}
