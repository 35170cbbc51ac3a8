//! The row of patterns. Each hub of a port has a lease on the patterns of its subscribers, and replaces it as a whole.
//!
//! ```text
//! row     := packed patterns, then packed leases
//! pattern := end · text
//! lease   := 0 · end · token · hub · version · the places of its patterns
//! ```
//!
//! Patterns that release 0.4.0 stored have no lease. They get one with token and hub 0, which ends only by time.

use super::channels::{Topic, live};
use super::context::{Context, Result};
use super::keys::PATTERNS;
use crate::bug::Bug;
use crate::limits::{PATTERN_KEPT_MS, PATTERNS_LEFT_FACTOR, PATTERNS_MAX, TABLE_PATTERNS_MAX};
use crate::protocol::{Args, err, packed};
use ebla_kernel::access::{Action, Keys};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
struct Lease<'a> {
    until_ms: u64,
    token: u64,
    hub: u64,
    version: u64,
    patterns: Vec<&'a [u8]>,
}

/// The leases that have not expired.
fn decode(row: &[u8], now_ms: u64) -> Vec<Lease<'_>> {
    let (all, mut leases) = (Vec::from_iter(live(row, 0)), Vec::new());
    for ([_, until_ms, token, hub, version], mut rest) in
        packed::unpack(row).skip(all.len()).filter_map(packed::read_record::<5>)
    {
        let places = std::iter::from_fn(|| packed::take_number(&mut rest));
        let patterns =
            places.filter_map(|place| all.get(place as usize)).map(|(pattern, _)| *pattern).collect();
        leases.push(Lease { until_ms, token, hub, version, patterns });
    }
    if leases.is_empty() {
        leases.extend(all.iter().map(|&(pattern, until_ms)| Lease {
            until_ms,
            patterns: vec![pattern],
            ..Lease::default()
        }));
    }
    leases.retain(|lease| lease.until_ms > now_ms);
    leases
}

fn encode(leases: &[Lease<'_>]) -> Vec<u8> {
    let (mut all, mut places, mut tail) = (Vec::<(&[u8], u64)>::new(), BTreeMap::new(), Vec::new());
    for lease in leases {
        let mut numbers = vec![0, lease.until_ms, lease.token, lease.hub, lease.version];
        for &pattern in &lease.patterns {
            let place: usize = *places.entry(pattern).or_insert(all.len());
            match all.get_mut(place) {
                Some((_, until_ms)) => *until_ms = lease.until_ms.max(*until_ms),
                None => all.push((pattern, lease.until_ms)),
            }
            numbers.push(place as u64);
        }
        tail.push(packed::record(&numbers, &[]));
    }
    packed::pack(all.into_iter().map(|(pattern, until_ms)| packed::record(&[until_ms], pattern)).chain(tail))
}

/// How many different patterns a token has, and how many the table has.
fn count(leases: &[Lease<'_>], token: u64) -> [usize; 2] {
    [Some(token), None].map(|token| {
        let counted = leases.iter().filter(|lease| token.is_none_or(|token| lease.token == token));
        counted.flat_map(|lease| &lease.patterns).collect::<BTreeSet<_>>().len()
    })
}

impl Context<'_, '_> {
    /// Replaces the lease of a hub. If the row has lost its `confirmed` version, this changes nothing and gives false, so that a
    /// retry gets the same answer (r9).
    pub(crate) fn lease_patterns(
        &mut self,
        [token, hub, version, confirmed]: [u64; 4],
        patterns: Args<'_>,
    ) -> Result<bool> {
        let row = self.get(&PATTERNS)?.unwrap_or_default();
        self.spend(row.len() / self.table.page_bytes)?;
        for pattern in patterns {
            self.require(Action::Subscribe, Keys::One(&Topic::Pattern.room(pattern)?))?;
        }
        let (mut leases, patterns) =
            (decode(&row, self.now_ms), patterns.iter().copied().collect::<BTreeSet<_>>());
        let stored = leases.iter().find(|lease| lease.hub == hub).map_or(0, |lease| lease.version);
        if stored < confirmed && !Bug::LapseUnnoticed.is_seeded() {
            return Ok(false);
        }
        if stored > version && !Bug::LateLeaseWins.is_seeded() {
            return Ok(true);
        }
        let [own_before, all_before] = count(&leases, token);
        leases.retain(|lease| lease.hub != hub);
        let until_ms = self.now_ms + PATTERN_KEPT_MS;
        leases.push(Lease { until_ms, token, hub, version, patterns: patterns.into_iter().collect() });
        let [own, all] = count(&leases, token);
        let most =
            PATTERNS_MAX.min(TABLE_PATTERNS_MAX.saturating_sub(all - own) / (PATTERNS_LEFT_FACTOR + 1));
        if own > most && (own > own_before || all > all_before) {
            return Err(err(format!("this token may have {most} patterns: subscribe to channels")).into());
        }
        self.put(PATTERNS, encode(&leases)).map(|()| true)
    }
}
