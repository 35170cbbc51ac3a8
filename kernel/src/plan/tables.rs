//! Leaders spread within each table.
//!
//! Servers can lead equally many tablets while one of them gets all requests of a table. So a server hands a
//! tablet to a copy whose server leads at least two fewer of that table. [`Tally`] keeps this from undoing the
//! balance of requests.
//!
//! An imbalance must last, as all others. Only the parts of a recent split go earlier: they all begin with the
//! leader of their parent, so waiting would change nothing.

use super::balance::Tally;
use super::picture::Picture;
use super::reason::{Action, Decision, Reason};
use crate::ids::{ServerId, TableId, TabletId, Tick};
use crate::limits::{SPLIT_SETTLES_PART, TABLE_HAND_OVERS_PER_SERVER_MAX};
use crate::meta::{Job, State, Tablet};
use std::collections::{BTreeMap, BTreeSet};

/// Since when one server has led at least two more tablets of a table than another.
#[derive(Clone, Debug, Default)]
pub(super) struct UnevenTables {
    since: BTreeMap<TableId, Tick>,
}

impl UnevenTables {
    /// Notes which tables are uneven now.
    pub fn note(&mut self, now: Tick, picture: &Picture) {
        let uneven = picture.index.tables.iter().filter(|(_, led)| {
            let most = led.values().map(BTreeSet::len).max().unwrap_or(0);
            let mut counts = picture.servers.iter().map(|server| led.get(server).map_or(0, BTreeSet::len));
            most >= 2 && counts.any(|count| count + 2 <= most)
        });
        self.since = uneven.map(|(id, _)| (*id, self.since.get(id).copied().unwrap_or(now))).collect();
    }

    /// Leaderships to hand over now.
    pub fn plan(
        &mut self,
        now: Tick,
        lasts_ms: u64,
        picture: &Picture,
        rests: impl Fn(TabletId) -> bool,
    ) -> Vec<Decision> {
        let parts = &picture.parts;
        let were_split: BTreeSet<TableId> =
            parts.iter().filter_map(|id| Some(picture.tablet(*id)?.table)).collect();
        let tally = Tally::new(picture);
        let mut round = Round { picture, tally, hand_overs: BTreeMap::new(), decisions: BTreeMap::new() };
        for (table, since) in &mut self.since {
            if now.ms_since(*since) >= lasts_ms {
                if !round.spread(*table, |id| !rests(id)) {
                    // The search visits every tablet of the table, so it is not repeated in each round.
                    *since = now;
                }
            } else if were_split.contains(table) {
                round.spread(*table, |id| parts.contains(&id) && !rests(id));
            }
        }
        round.decisions.into_values().collect()
    }
}

/// The tablets of recent splits that still have their first leader.
pub(super) fn recent_parts(state: &State, time_ms: u64, lasts_ms: u64) -> BTreeSet<TabletId> {
    let ages_ms = lasts_ms / SPLIT_SETTLES_PART..lasts_ms;
    let recent = state.jobs().filter(|job| ages_ms.contains(&time_ms.saturating_sub(job.ended_ms)));
    let is_part = |tablet: &Tablet| matches!(tablet.parents.as_slice(), [one] if one.epoch == tablet.epoch);
    recent.flat_map(Job::children).filter(|id| state.tablet(*id).is_some_and(is_part)).collect()
}

/// The decisions of one round.
struct Round<'a> {
    picture: &'a Picture,
    tally: Tally<'a>,
    /// How many leaderships each server gives or takes.
    hand_overs: BTreeMap<ServerId, usize>,
    decisions: BTreeMap<TabletId, Decision>,
}

impl Round<'_> {
    /// Hands over tablets of one table, always from the server that leads most. Returns whether any could go,
    /// now or in the next round.
    fn spread(&mut self, table: TableId, may_go: impl Fn(TabletId) -> bool) -> bool {
        let picture = self.picture;
        let Some(led) = picture.index.tables.get(&table) else { return false };
        let tablets = led.values().flatten().filter_map(|id| picture.tablet(*id));
        let mut sources: BTreeSet<ServerId> = tablets.flat_map(|tablet| picture.heirs(tablet)).collect();
        let (total, servers) = (led.values().map(BTreeSet::len).sum::<usize>(), sources.len());
        let mut has_found = false;
        while let Some(from) = sources.iter().copied().max_by_key(|server| self.tally.led(table, *server)) {
            let more = self.tally.led(table, from);
            if more < 2 || more * servers < total {
                break;
            }
            let ids = led.get(&from).into_iter().flatten().copied().filter(|id| may_go(*id));
            // A server above the mean would have to pass the leadership on.
            let best = self.best(from, ids, (more - 2).min(total / servers));
            has_found |= best.is_some();
            if let Some((id, to)) = best.filter(|(_, to)| self.has_capacity(from) && self.has_capacity(*to)) {
                let reason = Reason::TableUneven { from: more, to: self.tally.led(table, to) };
                self.decisions
                    .insert(id, Decision { tablet: id, action: Action::HandOver { from, to }, reason });
                self.tally.hand_over(id, from, to);
                *self.hand_overs.entry(from).or_default() += 1;
                *self.hand_overs.entry(to).or_default() += 1;
            } else {
                sources.remove(&from);
            }
        }
        has_found
    }

    /// The server that leads the fewest tablets of the table, at most `led_max`, and the idlest tablet for it.
    fn best(
        &self,
        from: ServerId,
        ids: impl Iterator<Item = TabletId>,
        led_max: usize,
    ) -> Option<(TabletId, ServerId)> {
        let (picture, tally) = (self.picture, &self.tally);
        let free = ids.filter(|id| !self.decisions.contains_key(id));
        let tablets = free.filter_map(|id| Some((id, picture.tablet(id)?)));
        let ranks = tablets.filter(|(_, tablet)| tablet.work.is_none()).flat_map(move |(id, tablet)| {
            let able = picture.heirs(tablet).filter(move |to| tally.keeps_load_even(tablet, from, *to));
            able.map(move |to| (tally.led(tablet.table, to), tablet.requests, tally.weights.of(to), id, to))
        });
        let (led, _, _, id, to) = ranks.min()?;
        (led <= led_max).then_some((id, to))
    }

    fn has_capacity(&self, server: ServerId) -> bool {
        self.hand_overs.get(&server).is_none_or(|count| *count < TABLE_HAND_OVERS_PER_SERVER_MAX)
    }
}
