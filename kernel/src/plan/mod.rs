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
//! | `split.rs`, `merge.rs` | which tablets to split; which neighbours to merge |
//! | `checker.rs` | which copies break a rule of the allocator, and where they go |
//! | `copies.rs`, `moves.rs` | which copies move for balance; how many move at a time |
//! | `balance.rs`, `tables.rs` | what spreads the leaders of all tables, and of each one |
//! | `home.rs` | what brings leaders into the zone in which their tables want them |
//! | `load_cut.rs` | at which keys a busy tablet is cut |
//! | `reason.rs`, `why.rs` | each decision with its reason; why a tablet stays where it is |
//! | `rates.rs`, `busy.rs`, `steadiness.rs` | what slows a plan down: averages, and how long something has lasted |
//! | `simulated.rs`, `search/` | tests: hours of a cluster that follows the plan; a seeded search over such clusters |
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
mod checker;
mod copies;
mod home;
mod index;
mod limits;
mod load_cut;
mod merge;
mod moves;
mod picture;
mod rates;
mod reason;
#[cfg(test)]
mod search;
#[cfg(test)]
mod simulated;
mod split;
mod stale;
mod steadiness;
mod tables;
mod why;

pub use load_cut::{CallSpan, LoadCut, LoadSample, cut_load, uncrossed};
pub use picture::{Picture, Seam, Size, TabletView, Work};
pub use reason::{Action, Decision, Measure, Reason};
pub use why::Neighbours;

use crate::ids::{ServerId, TabletId, Tick};
use crate::limits::{
    BALANCE_CALM_TIMES, BALANCE_LASTS_MS_DEFAULT, HAND_OVER_PATIENCE_MS, LOAD_SAMPLE_RETRY_MS,
    SPLIT_REFUSED_PAUSE_MS, SPLIT_START_PATIENCE_MS,
};
use crate::meta::{Changes, State};
use busy::Busy;
use checker::Checker;
use copies::Deficits;
use merge::Calm;
use moves::{MoveHistory, Moves, Route};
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
    /// Too many calls would have rows on both sides of each cut.
    Crossed,
    /// No other server or sequencer could take a part of its load.
    Alone,
    /// It has taken batches, and its table refuses a batch that spans tablets.
    HasBatches,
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
    checker: Checker,
    deficits: Deficits,
    history: MoveHistory,
    tables: UnevenTables,
    /// Tablets whose leadership was handed over, and until when it stays.
    resting: BTreeMap<TabletId, Tick>,
    /// Splits, merges and moves that were decided and have no job yet.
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

    /// Takes in whether the balancer is paused, and which splits have just ended. `time_ms` is the cluster's time, in
    /// milliseconds since 1970.
    pub fn look_at_cluster(&mut self, state: &State, time_ms: u64) {
        self.picture.is_paused = state.balancer_paused();
        self.picture.parts = tables::recent_parts(state, time_ms, self.settings.lasts_ms);
    }

    /// Says what to do now. `requests` has what tablets had per second since the last round, as far as they
    /// had any. While the balancer is paused, only the rule checker decides anything.
    pub fn step(&mut self, now: Tick, requests: &BTreeMap<TabletId, u64>) -> Vec<Decision> {
        self.look(now, requests);
        self.decide(now)
    }

    /// Whether moves that it has decided are under way. Then [`Self::continue_moves`] is due whenever a job ends.
    #[must_use]
    pub fn has_moves(&self) -> bool {
        self.history.has_moves()
    }

    /// The moves that take the places of those that have ended since the last round.
    pub fn continue_moves(&mut self, now: Tick) -> Vec<Decision> {
        self.follow_work(now);
        self.plan_moves(now)
    }

    /// The decisions that it would make now if it were not paused. The planner does not remember them.
    #[must_use]
    pub fn dry_run(&self, now: Tick) -> Vec<Decision> {
        let mut planner = self.clone();
        planner.picture.is_paused = false;
        planner.follow_work(now);
        planner.decide(now)
    }

    fn decide(&mut self, now: Tick) -> Vec<Decision> {
        if self.picture.is_paused {
            return self.plan_moves(now);
        }
        // Each step shows its decisions in the picture, so no later one touches the same tablet. A large tablet is
        // split before it moves, and a misplaced one moves before a merge can follow it to its servers.
        let steps: [fn(&mut Self, Tick) -> Vec<Decision>; 6] = [
            Self::plan_splits,
            Self::plan_moves,
            Self::plan_merges,
            Self::plan_homes,
            Self::plan_tables,
            Self::plan_leaders,
        ];
        steps.into_iter().flat_map(|step| step(self, now)).collect()
    }

    fn plan_moves(&mut self, now: Tick) -> Vec<Decision> {
        self.checker.note(&mut self.picture);
        let mut moves = Moves::new(&mut self.picture, &self.history);
        self.checker.plan(&mut moves);
        if !moves.picture.is_paused {
            self.deficits.plan(now, self.settings.lasts_ms, &mut moves);
        }
        let decisions = moves.decisions;
        self.begin(now, decisions)
    }

    fn plan_homes(&mut self, now: Tick) -> Vec<Decision> {
        let decisions = home::plan(&self.picture, |tablet| self.resting.contains_key(&tablet));
        self.begin(now, decisions)
    }

    fn plan_tables(&mut self, now: Tick) -> Vec<Decision> {
        let rests = |tablet: TabletId| self.resting.contains_key(&tablet);
        let decisions = self.tables.plan(now, self.settings.lasts_ms, &self.picture, rests);
        self.begin(now, decisions)
    }

    fn plan_leaders(&mut self, now: Tick) -> Vec<Decision> {
        let lasting = self.leaders.lasting(now, self.settings.lasts_ms);
        let decisions =
            balance::leaders(&self.picture, &lasting, |tablet| self.resting.contains_key(&tablet));
        self.begin(now, decisions)
    }

    fn plan_splits(&mut self, now: Tick) -> Vec<Decision> {
        let patience_ms = busy::patience_ms(self.settings.lasts_ms);
        let is_busy = |tablet: TabletId| {
            let is_now = self.picture.tablet(tablet).is_some_and(busy::is_too_busy);
            is_now && self.busy.lasting_ms(now, tablet).is_some_and(|ms| ms >= patience_ms)
        };
        let decisions = split::plan(&self.picture, is_busy, |tablet| self.refused.contains_key(&tablet));
        self.begin(now, decisions)
    }

    fn plan_merges(&mut self, now: Tick) -> Vec<Decision> {
        let patience_ms = merge::patience_ms(self.settings.lasts_ms);
        let is_calm = |tablet| self.calm.lasting_ms(now, tablet).is_some_and(|ms| ms >= patience_ms);
        let is_refused = |tablet| self.refused.contains_key(&tablet);
        let decisions = merge::plan(&self.picture, self.calm.old(), is_calm, is_refused);
        self.begin(now, decisions)
    }

    /// Remembers decisions until the metadata shows them, and shows them in the picture.
    fn begin(&mut self, now: Tick, decisions: Vec<Decision>) -> Vec<Decision> {
        let until = now.plus_ms(SPLIT_START_PATIENCE_MS);
        let stays_until = now.plus_ms(self.settings.lasts_ms.saturating_mul(BALANCE_CALM_TIMES));
        for &Decision { tablet, action, .. } in &decisions {
            match action {
                Action::Split { .. } => self.begun.extend([(tablet, (Work::Split, until))]),
                Action::Merge { right } => {
                    self.begun.extend([tablet, right].map(|id| (id, (Work::Merge, until))))
                }
                Action::Move { from, to } => {
                    self.begun.insert(tablet, (Work::Move { from: Some(from), to }, until));
                    self.history.note_begun(tablet, Route { from, to }, stays_until);
                }
                Action::HandOver { to, .. } => {
                    self.resting.insert(tablet, stays_until);
                    self.handed.insert(tablet, (to, now.plus_ms(HAND_OVER_PATIENCE_MS)));
                }
            }
        }
        if !decisions.is_empty() {
            self.show_known();
        }
        decisions
    }

    /// Notes what has lasted for how long.
    fn look(&mut self, now: Tick, requests: &BTreeMap<TabletId, u64>) {
        self.resting.retain(|_, until| *until > now);
        self.refused.retain(|_, (_, until)| *until > now);
        self.history.forget_old(now);
        let lasts_ms = self.settings.lasts_ms;
        self.rates.smooth(now, &mut self.picture, requests, lasts_ms);
        self.follow_work(now);
        self.busy.note(now, &self.picture);
        self.calm.note(now, merge::patience_ms(lasts_ms), &mut self.picture);
        self.tables.note(now, &self.picture);
        self.leaders.note(now, balance::leader_weights(&self.picture).sides());
        self.deficits.note(now, &self.picture, lasts_ms);
    }

    /// Forgets the decisions that the metadata shows by now, and shows the others in the picture.
    fn follow_work(&mut self, now: Tick) {
        self.handed.retain(|_, (_, until)| *until > now);
        self.begun.retain(|id, (work, until)| {
            let Some(tablet) = self.picture.tablet(*id) else { return false };
            // A small copy can move between two looks.
            let is_done = matches!(work, Work::Move { to, .. } if tablet.replicas.contains(to));
            *until > now && tablet.work.is_none() && !is_done
        });
        self.show_known();
        self.history.note_ended(now, &self.picture, self.settings.lasts_ms);
    }

    /// Lets the picture show decisions that the metadata does not show yet.
    fn show_known(&mut self) {
        for (id, (to, _)) in &self.handed {
            self.picture.change(*id, |tablet| tablet.leader = tablet.leader.map(|_| *to));
        }
        for (id, (work, _)) in &self.begun {
            self.picture.change(*id, |tablet| tablet.work = Some(*work));
        }
        self.shown.extend(self.handed.keys().chain(self.begun.keys()));
    }

    /// Whether a tablet has more requests than its table wants.
    #[must_use]
    pub fn is_too_busy(&self, tablet: TabletId) -> bool {
        self.busy.is_noted(tablet)
    }

    /// The master could not begin a decision.
    pub fn not_begun(&mut self, now: Tick, decision: &Decision, why: Refusal) {
        if !matches!(decision.action, Action::HandOver { .. }) {
            self.begun.remove(&decision.tablet);
        }
        match decision.action {
            Action::Merge { right } => drop(self.begun.remove(&right)),
            Action::Split { .. } => {}
            Action::Move { .. } => return self.history.note_refused(decision.tablet),
            Action::HandOver { .. } => return,
        }
        let pause_ms = match why {
            Refusal::Failed
            | Refusal::HotKey
            | Refusal::Wandering
            | Refusal::Crossed
            | Refusal::Alone
            | Refusal::HasBatches => SPLIT_REFUSED_PAUSE_MS,
            Refusal::TooEarly => LOAD_SAMPLE_RETRY_MS,
        };
        self.refused.insert(decision.tablet, (why, now.plus_ms(pause_ms)));
    }
}
