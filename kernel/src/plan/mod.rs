//! The automatic planner: it splits tablets that are large or busy, merges neighbours that have long
//! been idle, and spreads leaders and copies over the servers.
//!
//! ```text
//!   what has changed ──▶ picture (who is up, what each tablet weighs) ──▶ plan ──▶ decisions with reasons
//! ```
//!
//! | File | What it decides |
//! |---|---|
//! | `picture.rs`, `index.rs` | what a plan is made from: who is up, the weight of each tablet, the jobs under way; sums and sets of it |
//! | `stale.rs` | which tablets to look at again after a change of the metadata |
//! | `split.rs`, `merge.rs`, `balance.rs` | which tablets to split; which neighbours to merge; what to move |
//! | `tables.rs` | what spreads the leaders of each table |
//! | `home.rs` | what brings leaders into the zone in which their tables want them |
//! | `load_cut.rs` | at which keys a busy tablet is cut |
//! | `reason.rs`, `why.rs` | each decision with its reason; why a tablet stays where it is |
//! | `rates.rs`, `busy.rs`, `steadiness.rs` | what slows a plan down: averages, and how long something has lasted |
//! | `simulated.rs` | an hour of a cluster that follows the plan, as a test |
//!
//! - A round plans from the present state, not from the wishes of an earlier round. Its memory ([`Planner`])
//!   only slows it down. Losing it costs a minute, and an hour before anything is merged.
//! - The cost of a round follows from the changes since the last one and the number of tables, not of tablets.
//! - An imbalance must last before anything is moved, and a tablet that was moved stays where it
//!   is for a while, so that a load that comes and goes moves nothing to and fro.
//! - Nothing is moved that would not make the two servers clearly more equal.
//!
//! Knows nothing of jobs' records, connections and clocks: the leading master carries the decisions
//! out with the commands that operators use.

mod balance;
mod busy;
mod home;
mod index;
mod load_cut;
mod merge;
mod picture;
mod rates;
mod reason;
#[cfg(test)]
mod simulated;
mod split;
mod stale;
mod steadiness;
mod tables;
mod why;

pub use load_cut::{LoadCut, LoadSample, cut_load};
pub use picture::{Capacity, Picture, Seam, ServerView, Size, TabletView, Work};
pub use reason::{Action, Decision, Measure, Reason};
pub use why::Neighbours;

use crate::ids::{ServerId, TabletId, Tick};
use crate::limits::{
    BALANCE_CALM_TIMES, BALANCE_LASTS_MS_DEFAULT, HAND_OVER_PATIENCE_MS, LOAD_SAMPLE_RETRY_MS,
    SPLIT_REFUSED_PAUSE_MS, SPLIT_START_PATIENCE_MS,
};
use crate::meta::{Changes, State};
use busy::Busy;
use merge::Calm;
use rates::Rates;
use std::collections::{BTreeMap, BTreeSet};
use steadiness::Steadiness;
use tables::UnevenTables;

/// Settings of the planner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PlanSettings {
    /// How long an imbalance must last before something is moved, in milliseconds. A tablet
    /// that was moved stays for [`BALANCE_CALM_TIMES`] times as long.
    pub lasts_ms: u64,
}

/// Why something that was decided was not begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// It could not be done, as the decision's outcome says.
    Failed,
    /// One key has most of the requests.
    HotKey,
    /// The requests go along the keys, so that no cut would halve them.
    Wandering,
    /// The leader does not serve yet, or has sampled too few requests.
    TooEarly,
}

impl Default for PlanSettings {
    fn default() -> Self {
        Self { lasts_ms: BALANCE_LASTS_MS_DEFAULT }
    }
}

/// The picture, and what paces the plan. Everything in it can be forgotten.
#[derive(Clone, Debug, Default)]
pub struct Planner {
    settings: PlanSettings,
    picture: Picture,
    /// Whether it was asked for all tablets since it has forgotten everything.
    has_begun: bool,
    /// Tablets that the picture shows as they were decided to be, and not as they are known to be.
    shown: BTreeSet<TabletId>,
    rates: Rates,
    busy: Busy,
    calm: Calm,
    leaders: Steadiness,
    replicas: Steadiness,
    tables: UnevenTables,
    /// Tablets that were moved, and until when they stay.
    resting: BTreeMap<TabletId, Tick>,
    /// Splits and merges that were decided and have no job yet.
    begun: BTreeMap<TabletId, (Work, Tick)>,
    /// Tablets with which something could not be done, and until when that is not tried again.
    refused: BTreeMap<TabletId, (Refusal, Tick)>,
    /// Tablets whose leadership is being handed over, and to whom.
    handed: BTreeMap<TabletId, (ServerId, Tick)>,
}

impl Planner {
    /// A planner that has seen nothing.
    #[must_use]
    pub fn new(settings: PlanSettings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Forgets everything: another master led meanwhile.
    pub fn reset(&mut self) {
        *self = Self::new(self.settings);
    }

    /// The picture from which the plan is made.
    pub fn picture(&mut self) -> &mut Picture {
        &mut self.picture
    }

    /// Tablets whose view in the picture may be out of date after these changes of the metadata. Before each
    /// round the caller updates them ([`Picture::look_at`]), and also those whose sizes have changed.
    pub fn take_stale(&mut self, state: &State, changes: &Changes) -> BTreeSet<TabletId> {
        let shown = std::mem::take(&mut self.shown);
        if !std::mem::replace(&mut self.has_begun, true) || changes.all {
            return self.picture.ids().chain(state.tablets().map(|tablet| tablet.id)).collect();
        }
        let mut ids = stale::after(state, changes);
        ids.extend(shown);
        // The record of a job that has ended may be deleted before the next round.
        ids.extend(&self.picture.index.working);
        ids
    }

    /// Takes in which splits have just ended. `time_ms` is the cluster's time, in milliseconds since 1970.
    pub fn look_at_splits(&mut self, state: &State, time_ms: u64) {
        self.picture.parts = tables::recent_parts(state, time_ms, self.settings.lasts_ms);
    }

    /// Says what to do now. `requests` has what tablets had per second since the last round, as far as they
    /// had any.
    pub fn step(&mut self, now: Tick, requests: &BTreeMap<TabletId, u64>) -> Vec<Decision> {
        self.look(now, requests);
        self.decide(now)
    }

    /// The decisions that it would make now. The planner does not remember them.
    #[must_use]
    pub fn dry_run(&self, now: Tick) -> Vec<Decision> {
        let mut planner = self.clone();
        planner.show_known();
        planner.decide(now)
    }

    fn decide(&mut self, now: Tick) -> Vec<Decision> {
        let mut decisions = self.plan_splits(now);
        self.begin(now, &decisions);
        let merges = self.plan_merges(now);
        self.begin(now, &merges);
        let homeward = home::plan(&self.picture, |tablet| self.resting.contains_key(&tablet));
        for decision in &homeward {
            self.rest(now, decision);
        }
        let rests = |tablet: TabletId| self.resting.contains_key(&tablet);
        let lasts_ms = self.settings.lasts_ms;
        let mut moves = balance::replicas(&self.picture, &self.replicas.lasting(now, lasts_ms), rests);
        for decision in &moves {
            self.rest(now, decision);
        }
        let rests = |tablet: TabletId| self.resting.contains_key(&tablet);
        let spread = self.tables.plan(now, lasts_ms, &self.picture, rests);
        for decision in &spread {
            self.rest(now, decision);
        }
        self.show_known();
        let rests = |tablet: TabletId| self.resting.contains_key(&tablet);
        let handed = balance::leaders(&self.picture, &self.leaders.lasting(now, lasts_ms), rests);
        for decision in &handed {
            self.rest(now, decision);
        }
        decisions.extend(merges);
        decisions.extend(homeward);
        decisions.append(&mut moves);
        decisions.extend(spread);
        decisions.extend(handed);
        decisions
    }

    fn plan_splits(&self, now: Tick) -> Vec<Decision> {
        let patience_ms = busy::patience_ms(self.settings.lasts_ms);
        let is_busy = |tablet: TabletId| {
            let is_now = self.picture.tablet(tablet).is_some_and(busy::is_too_busy);
            is_now && self.busy.lasting_ms(now, tablet).is_some_and(|ms| ms >= patience_ms)
        };
        split::plan(&self.picture, is_busy, |tablet| self.refused.contains_key(&tablet))
    }

    fn plan_merges(&self, now: Tick) -> Vec<Decision> {
        let patience_ms = merge::patience_ms(self.settings.lasts_ms);
        let is_calm = |tablet| self.calm.lasting_ms(now, tablet).is_some_and(|ms| ms >= patience_ms);
        merge::plan(&self.picture, self.calm.old(), is_calm, |tablet| self.refused.contains_key(&tablet))
    }

    /// Remembers splits and merges until their jobs are there, and shows them in the picture.
    fn begin(&mut self, now: Tick, decisions: &[Decision]) {
        let until = now.plus_ms(SPLIT_START_PATIENCE_MS);
        for decision in decisions {
            match decision.action {
                Action::Split { .. } => {
                    self.begun.insert(decision.tablet, (Work::Split, until));
                }
                Action::Merge { right } => {
                    self.begun.insert(decision.tablet, (Work::Merge, until));
                    self.begun.insert(right, (Work::Merge, until));
                }
                Action::HandOver { .. } | Action::Move { .. } => {}
            }
        }
        self.show_begun();
    }

    /// Follows the picture without deciding anything, while an operator has paused the balancer.
    pub fn look(&mut self, now: Tick, requests: &BTreeMap<TabletId, u64>) {
        self.resting.retain(|_, until| *until > now);
        self.refused.retain(|_, (_, until)| *until > now);
        self.handed.retain(|_, (_, until)| *until > now);
        let picture = &mut self.picture;
        let has_no_job = |id: &TabletId| picture.tablet(*id).is_some_and(|tablet| tablet.work.is_none());
        self.begun.retain(|id, (_, until)| *until > now && has_no_job(id));
        let lasts_ms = self.settings.lasts_ms;
        self.rates.smooth(now, picture, requests, lasts_ms);
        self.show_known();
        self.busy.note(now, &self.picture);
        self.calm.note(now, merge::patience_ms(lasts_ms), &mut self.picture);
        self.tables.note(now, &self.picture);
        self.leaders.note(now, balance::leader_weights(&self.picture).sides());
        self.replicas.note(now, balance::replica_weights(&self.picture).sides());
    }

    /// Lets the picture show decisions that the metadata does not show yet.
    fn show_known(&mut self) {
        for (id, (to, _)) in &self.handed {
            self.picture.change(*id, |tablet| tablet.leader = tablet.leader.map(|_| *to));
            self.shown.insert(*id);
        }
        self.show_begun();
    }

    /// Lets the picture show splits and merges that have no job yet.
    fn show_begun(&mut self) {
        for (id, (work, _)) in &self.begun {
            self.picture.change(*id, |tablet| tablet.work = Some(*work));
            self.shown.insert(*id);
        }
    }

    /// Whether a tablet has more requests than its table wants.
    #[must_use]
    pub fn is_too_busy(&self, tablet: TabletId) -> bool {
        self.busy.is_noted(tablet)
    }

    /// The master could not begin a decision.
    pub fn not_begun(&mut self, now: Tick, decision: &Decision, why: Refusal) {
        self.begun.remove(&decision.tablet);
        match decision.action {
            Action::Merge { right } => drop(self.begun.remove(&right)),
            Action::Split { .. } => {}
            Action::HandOver { .. } | Action::Move { .. } => return,
        }
        let pause_ms = match why {
            Refusal::Failed | Refusal::HotKey | Refusal::Wandering => SPLIT_REFUSED_PAUSE_MS,
            Refusal::TooEarly => LOAD_SAMPLE_RETRY_MS,
        };
        self.refused.insert(decision.tablet, (why, now.plus_ms(pause_ms)));
    }

    fn rest(&mut self, now: Tick, decision: &Decision) {
        let calm_ms = self.settings.lasts_ms.saturating_mul(BALANCE_CALM_TIMES);
        self.resting.insert(decision.tablet, now.plus_ms(calm_ms));
        if let Action::HandOver { to, .. } = decision.action {
            self.handed.insert(decision.tablet, (to, now.plus_ms(HAND_OVER_PATIENCE_MS)));
        }
    }
}
