//! The balancer: splits, merges and moves tablets automatically. It is the shell around `ebla_kernel::plan`.
//!
//! One task runs every few seconds while its master leads, and whenever one of its moves ends. It updates the plan's picture with the changes
//! since the last round, and lets the plan decide. It carries the decisions out as an operator would: with
//! jobs, and with orders to hand leadership over. Only the pause is metadata; everything else is in the
//! memory of the leading master.

use crate::clock;
use crate::controller::Event;
use crate::keys::Keys;
use crate::limits::{
    BALANCE_LASTS_ROUNDS, BALANCE_REST_TIMES, CHANGES_GATHERED_MAX, DECISIONS_KEPT_MAX, MOVES_GATHERED,
    TABLETS_COUNTED_AT_ONCE,
};
use crate::liveness::{Counted, Liveness};
use crate::raft::node::Raft;
use crate::service::spread_series::spread_series;
use crate::service::suggest_split::suggest_split;
use bytes::Bytes;
use ebla_kernel::ids::{ServerId, TabletId, Tick};
use ebla_kernel::meta::{Changes, Command, Origin, Reply, State, Tablet, Wish};
use ebla_kernel::plan::{Action, Decision, Measure, Neighbours, PlanSettings, Planner, Refusal};
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::series::spreads;
use ebla_kernel::text::hide_keys;
use ebla_proto::clock::whole_ms;
use ebla_proto::v1::{self, SplitFinding, SuggestSplitResponse};
use ebla_tls::Transport;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{Notify, mpsc, oneshot};

/// Begins the outcome of a decision that came to nothing.
const NOT_BEGUN: &str = "not begun: ";

/// Names a decision among those that are remembered.
type DecisionId = u64;

/// What the leading master remembers.
struct Memory {
    /// The term that it led in.
    term: Option<u64>,
    planner: Planner,
    /// The last report of each tablet.
    counted: BTreeMap<TabletId, Counted>,
    /// Requests since `requests_since`, the time of the last round, of the tablets that had some.
    requests: BTreeMap<TabletId, u64>,
    requests_since: Instant,
    decisions: VecDeque<(DecisionId, v1::BalancerDecision)>,
    /// Keys that keep busy tablets from being split.
    hot_keys: BTreeMap<TabletId, v1::HotKey>,
    next: DecisionId,
    rounds: u64,
    round: Duration,
}

/// Why something was not begun: for the plan and for people.
struct NotBegun {
    refusal: Refusal,
    why: String,
}

impl From<String> for NotBegun {
    fn from(why: String) -> Self {
        Self { refusal: Refusal::Failed, why }
    }
}

/// Automatic splits, merges and moves.
pub(crate) struct Balancer {
    raft: Raft,
    liveness: Arc<Liveness>,
    keys: Arc<Keys>,
    /// Weak, so that the controller ends with the services.
    events: mpsc::WeakSender<Event>,
    interval: Option<Duration>,
    transport: Transport,
    start: Instant,
    /// What has changed in the metadata since the last look.
    changes: Mutex<Changes>,
    /// Signals that a job has begun or ended.
    jobs_changed: Notify,
    memory: Mutex<Memory>,
}

impl Balancer {
    pub fn new(
        (raft, liveness, keys): (Raft, Arc<Liveness>, Arc<Keys>),
        events: mpsc::WeakSender<Event>,
        interval: Option<Duration>,
        transport: Transport,
    ) -> Self {
        let lasts = interval.unwrap_or_default().saturating_mul(BALANCE_LASTS_ROUNDS);
        let settings = PlanSettings { lasts_ms: whole_ms(lasts) };
        let memory = Memory {
            term: None,
            planner: Planner::new(settings),
            counted: BTreeMap::new(),
            requests: BTreeMap::new(),
            requests_since: Instant::now(),
            decisions: VecDeque::new(),
            hot_keys: BTreeMap::new(),
            next: 0,
            rounds: 0,
            round: Duration::ZERO,
        };
        let (changes, memory) = (Mutex::new(Changes::everything()), Mutex::new(memory));
        Self {
            raft,
            liveness,
            keys,
            events,
            interval,
            transport,
            start: Instant::now(),
            changes,
            jobs_changed: Notify::new(),
            memory,
        }
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Tick {
        clock::tick_since(self.start)
    }

    /// Gathers the changes of the metadata until the master ends.
    pub async fn follow(self: Arc<Self>) {
        let mut changes = self.raft.view().watch_changes();
        self.changes().all = true;
        loop {
            match changes.recv().await {
                Ok(more) => {
                    gather(&mut self.changes(), &more);
                    if !more.jobs.is_empty() {
                        self.jobs_changed.notify_one();
                    }
                }
                Err(RecvError::Lagged(_)) => *self.changes() = Changes::everything(),
                Err(RecvError::Closed) => return,
            }
        }
    }

    /// Runs one round after the other until the master ends.
    pub async fn run(self: Arc<Self>) {
        let Some(interval) = self.interval else { return };
        let mut rounds = tokio::time::interval(interval);
        rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let has_moves = self.memory().planner.has_moves();
            let plan: fn(&Self) -> Vec<(DecisionId, Decision)> = tokio::select! {
                biased;
                _ = rounds.tick() => Self::round,
                () = self.jobs_changed.notified(), if has_moves => {
                    tokio::time::sleep(MOVES_GATHERED).await;
                    Self::continue_moves
                }
            };
            let (begun, this) = (Instant::now(), Arc::clone(&self));
            // The first look at a very large cluster takes a second: no other task waits for it.
            let Ok(decisions) = tokio::task::spawn_blocking(move || plan(&this)).await else { return };
            for (id, decision) in decisions {
                tokio::spawn(Arc::clone(&self).carry_out(id, decision));
            }
            tokio::time::sleep(begun.elapsed() * BALANCE_REST_TIMES).await;
        }
    }

    /// One look. Gives what is to be done.
    fn round(&self) -> Vec<(DecisionId, Decision)> {
        let begun = Instant::now();
        let mut memory = self.look();
        if memory.term.is_none() {
            return Vec::new();
        }
        let requests = memory.take_requests();
        let decisions = memory.planner.step(self.now(), &requests);
        let Memory { hot_keys, planner, .. } = &mut *memory;
        hot_keys.retain(|tablet, _| planner.is_too_busy(*tablet));
        (memory.rounds, memory.round) = (memory.rounds + 1, begun.elapsed());
        memory.remember_all(decisions, self.liveness.now_ms())
    }

    /// Gives the moves that can begin because others have ended.
    fn continue_moves(&self) -> Vec<(DecisionId, Decision)> {
        let mut memory = self.look();
        let decisions = memory.planner.continue_moves(self.now());
        memory.remember_all(decisions, self.liveness.now_ms())
    }

    /// What is known of the present term, with all that has changed since the last look. It is nothing while
    /// another master leads.
    fn look(&self) -> MutexGuard<'_, Memory> {
        let role = self.raft.view().role();
        let term = role.leading.then_some(role.term);
        let mut memory = self.memory();
        // First: a server reports the size of an idle tablet once in a term, and it must not be forgotten.
        if memory.term != term {
            memory.forget(term);
        }
        if term.is_some() {
            self.see(&mut memory);
        }
        memory
    }

    /// Puts into the plan's picture what has changed since the last look. The metadata is free between two
    /// pieces: commands wait while it is read.
    fn see(&self, memory: &mut Memory) {
        let changes = std::mem::take(&mut *self.changes());
        let mut stale = memory.planner.take_stale(&self.raft.view().state(), &changes);
        for (id, counted) in self.liveness.take_reported() {
            memory.count(id, counted);
            stale.insert(id);
        }
        let stale: Vec<TabletId> = stale.into_iter().collect();
        for piece in stale.chunks(TABLETS_COUNTED_AT_ONCE) {
            let state = self.raft.view().state();
            piece.iter().for_each(|id| memory.look_at(&state, *id));
        }
        let state = self.raft.view().state();
        memory.planner.picture().look_at_servers(self.liveness.allocator(&state));
        memory.planner.look_at_cluster(&state, self.liveness.now_ms());
    }

    /// Begins a decision, and remembers its outcome.
    async fn carry_out(self: Arc<Self>, id: DecisionId, decision: Decision) {
        let tablet = decision.tablet;
        let begun = match decision.action {
            Action::Split { parts, by } => self.split(tablet, parts, by).await,
            Action::Merge { right } => self.merge(tablet, right).await,
            Action::Move { from, to } => {
                self.start(Wish::Move { tablet, from, to }).await.map_err(NotBegun::from)
            }
            Action::HandOver { to, .. } => self.hand_over(tablet, to).await.map_err(NotBegun::from),
        };
        let outcome = match begun {
            Ok(begun) => {
                tracing::info!(%tablet, action = %decision.action, reason = %decision.reason, %begun, "the balancer began a step");
                begun
            }
            Err(NotBegun { refusal, why }) => {
                let told = hide_keys(&why);
                tracing::info!(%tablet, action = %decision.action, why = %told, "the balancer cannot begin a step");
                self.memory().planner.not_begun(self.now(), &decision, refusal);
                format!("{NOT_BEGUN}{why}")
            }
        };
        self.memory().note(id, outcome);
    }

    async fn split(&self, tablet: TabletId, parts: u32, by: Measure) -> Result<String, NotBegun> {
        let (address, table, shape) = {
            let state = self.raft.view().state();
            let known = state.tablet(tablet).ok_or_else(|| "it is gone".to_owned())?;
            let server = known.leader.and_then(|leader| state.server(leader.server));
            let address = server.ok_or_else(|| "it has no leader".to_owned())?.address.clone();
            let shape = state.table(known.table).map(|table| table.spec.shape).unwrap_or_default();
            (address, state.name_of_table(known.table).to_owned(), shape)
        };
        let refuse = |refusal, why: &str| Err(NotBegun { refusal, why: why.to_owned() });
        if self.liveness.has_batches(tablet) {
            return refuse(
                Refusal::HasBatches,
                "it takes batches, which its table refuses when they span tablets",
            );
        }
        let Some(found) = suggest_split((&self.transport, &address), tablet, parts, by).await? else {
            return refuse(Refusal::TooEarly, "its leader is changing");
        };
        let is_alone = found.has_one_sequencer && self.memory().planner.picture().server_count() < 2;
        match found.finding() {
            SplitFinding::Cut if is_alone => {
                refuse(Refusal::Alone, "no other server or sequencer could take a part")
            }
            SplitFinding::Crossed => refuse(Refusal::Crossed, "many batches or reads would span its parts"),
            SplitFinding::Cut => Ok(self.start(Wish::Split { tablet, at: found.split_keys }).await?),
            SplitFinding::HotKey if matches!(shape, Shape::Series { .. }) => {
                match self.spread(table, found.hot_key).await? {
                    0 => {
                        refuse(Refusal::HotKey, "one series gets most of its requests, and is already spread")
                    }
                    ways => {
                        Ok(format!("its busiest series will be spread over {ways} tablets in a few minutes"))
                    }
                }
            }
            SplitFinding::HotKey => {
                let hot = hot_key(tablet, table, &found, self.liveness.now_ms());
                let why = format!("the key {} has {} % of its requests", shown(&hot.key), hot.percent);
                self.memory().hot_keys.insert(tablet, hot);
                Err(NotBegun { refusal: Refusal::HotKey, why })
            }
            SplitFinding::OneGroup => {
                let why =
                    format!("its rows are the row group {}, which is never split", shown(&found.hot_key));
                refuse(Refusal::Failed, &why)
            }
            SplitFinding::Wandering => refuse(Refusal::Wandering, "its keys are accessed sequentially"),
            SplitFinding::TooFewSamples => refuse(Refusal::TooEarly, "it had too few requests so far"),
            SplitFinding::TooFewRows | SplitFinding::Unspecified => {
                refuse(Refusal::Failed, "it has too few rows to be split by size")
            }
        }
    }

    /// Lets the later points of a series lie in twice as many slots. One tablet of the table tells writers
    /// which.
    async fn spread(&self, table: String, series: Bytes) -> Result<u32, String> {
        let address = {
            let state = self.raft.view().state();
            let known = state.table_named(&table).ok_or_else(|| "its table is gone".to_owned())?;
            let first = state.tablet_at(known.id, spreads().start());
            let leader = first.and_then(|tablet| state.server(tablet.leader?.server));
            leader.ok_or_else(|| "the first tablet of its table has no leader".to_owned())?.address.clone()
        };
        spread_series((&self.transport, &address), table, series).await
    }

    /// The smaller one goes where the larger one is.
    async fn merge(&self, left: TabletId, right: TabletId) -> Result<String, NotBegun> {
        let wish = self.liveness.merge_of(left, right).map_err(|awaits| awaits.to_string())?;
        Ok(self.start(wish).await?)
    }

    async fn start(&self, wish: Wish) -> Result<String, String> {
        let command = Command::StartJob { wish, origin: Origin::Automatic, time_ms: self.liveness.now_ms() };
        match self.raft.propose(command).await {
            Ok(Reply::Job(job)) => Ok(format!("job {}", job.id.0)),
            Ok(Reply::Rejected(why)) => Err(why.to_string()),
            Ok(other) => Err(format!("an unexpected answer: {other:?}")),
            Err(why) => Err(why.to_string()),
        }
    }

    async fn hand_over(&self, tablet: TabletId, server: ServerId) -> Result<String, String> {
        self.keys.check_leader(&self.raft.view().state(), tablet, server)?;
        let gone = || "this master is stopping".to_owned();
        let (answer, answered) = oneshot::channel();
        let event = Event::Transfer { tablet, server, answer };
        self.events.upgrade().ok_or_else(gone)?.send(event).await.map_err(|_| gone())?;
        let ordered = answered.await.map_err(|_| gone())?;
        ordered.map(|()| "ordered".to_owned()).map_err(|why| why.to_string())
    }

    /// The state of the balancer, for operators.
    pub fn status(&self) -> v1::GetBalancerResponse {
        let paused = self.raft.view().state().balancer_paused();
        let memory = self.memory();
        v1::GetBalancerResponse {
            paused,
            interval_ms: self.interval.map_or(0, whole_ms),
            rounds: memory.rounds,
            round_us: u64::try_from(memory.round.as_micros()).unwrap_or(u64::MAX),
            decisions: memory.decisions.iter().map(|(_, decision)| decision.clone()).collect(),
            hot_keys: memory.hot_keys.values().cloned().collect(),
            planned: Vec::new(),
        }
    }

    /// The steps that it would begin now.
    pub fn dry_run(&self) -> Vec<v1::BalancerDecision> {
        let decisions = self.look().planner.dry_run(self.now());
        let time_ms = self.liveness.now_ms();
        decisions.iter().map(|decision| decision_to_wire(decision, time_ms)).collect()
    }

    /// Why a tablet is where it is.
    pub fn explain(&self, tablet: TabletId) -> v1::ExplainTabletResponse {
        let mut memory = self.look();
        let (next, paused) = {
            let state = self.raft.view().state();
            (neighbours(&state, tablet), state.balancer_paused())
        };
        let mut findings = Vec::new();
        if paused {
            findings.push("the balancer is paused, and only mends misplaced copies: resume it with `ebla balancer resume`".to_owned());
        }
        if self.interval.is_none() {
            findings.push("the leading master was started with --balance-interval off".to_owned());
        }
        findings.extend(memory.planner.why(self.now(), tablet, next));
        if let Some(hot) = memory.hot_keys.get(&tablet) {
            findings.push(format!(
                "the key {} has {} % of its requests, so no split helps: spread them over more keys",
                shown(&hot.key),
                hot.percent
            ));
        }
        let of_it = memory.decisions.iter().filter(|(_, decision)| decision.tablet_id == tablet.0);
        v1::ExplainTabletResponse { findings, decisions: of_it.map(|(_, one)| one.clone()).collect() }
    }
}

impl Memory {
    fn forget(&mut self, term: Option<u64>) {
        self.term = term;
        self.planner.reset();
        self.counted.clear();
        self.requests.clear();
        self.decisions.clear();
        self.hot_keys.clear();
        self.rounds = 0;
    }

    /// Notes the report of a tablet. Its requests count from the second report of a server on.
    fn count(&mut self, id: TabletId, now: Counted) {
        let before = self.counted.insert(id, now).filter(|before| before.server == now.server);
        let more = before.map_or(0, |before| now.requests.saturating_sub(before.requests));
        if more > 0 {
            *self.requests.entry(id).or_default() += more;
        }
    }

    /// Requests per second since the last round, of the tablets that had some.
    fn take_requests(&mut self) -> BTreeMap<TabletId, u64> {
        let passed = self.requests_since.elapsed().as_secs_f64().max(0.001);
        self.requests_since = Instant::now();
        let requests = std::mem::take(&mut self.requests).into_iter();
        requests.map(|(id, requests)| (id, (requests as f64 / passed) as u64)).collect()
    }

    /// Puts a tablet into the picture as it is now, or forgets it.
    fn look_at(&mut self, state: &State, id: TabletId) {
        let bytes = self.counted.get(&id).map_or(0, |counted| counted.bytes);
        self.planner.picture().look_at(state, id, bytes);
        if state.tablet(id).is_none() {
            self.counted.remove(&id);
            self.requests.remove(&id);
        }
    }

    fn remember_all(&mut self, decisions: Vec<Decision>, time_ms: u64) -> Vec<(DecisionId, Decision)> {
        decisions.into_iter().map(|decision| (self.remember(&decision, time_ms), decision)).collect()
    }

    fn remember(&mut self, decision: &Decision, time_ms: u64) -> DecisionId {
        let id = self.next;
        self.next += 1;
        let wire = decision_to_wire(decision, time_ms);
        // A decision that is tried again and again is listed once.
        let is_same = |other: &v1::BalancerDecision| {
            (other.tablet_id, &other.kind) == (wire.tablet_id, &wire.kind) && is_not_begun(&other.outcome)
        };
        self.decisions.retain(|(_, other)| !is_same(other));
        self.decisions.push_back((id, wire));
        if self.decisions.len() > DECISIONS_KEPT_MAX {
            self.decisions.pop_front();
        }
        id
    }

    fn note(&mut self, id: DecisionId, outcome: String) {
        if let Some((_, decision)) = self.decisions.iter_mut().find(|(known, _)| *known == id) {
            decision.outcome = outcome;
        }
    }
}

/// Adds changes. Where they are very many, the next look is at all tablets.
fn gather(changes: &mut Changes, more: &Changes) {
    changes.merge(more);
    let tablets = changes.tablets.len() + changes.removed_tablets.len() + changes.jobs.len();
    if changes.all || tablets > CHANGES_GATHERED_MAX {
        *changes = Changes::everything();
    }
}

fn decision_to_wire(decision: &Decision, time_ms: u64) -> v1::BalancerDecision {
    v1::BalancerDecision {
        time_ms,
        tablet_id: decision.tablet.0,
        kind: decision.action.name().to_owned(),
        action: decision.action.to_string(),
        reason: decision.reason.to_string(),
        outcome: String::new(),
    }
}

fn is_not_begun(outcome: &str) -> bool {
    outcome.starts_with(NOT_BEGUN)
}

fn neighbours(state: &State, tablet: TabletId) -> Neighbours {
    let tablet = state.tablet(tablet);
    let id = |tablet: &Tablet| tablet.id;
    Neighbours {
        before: tablet.and_then(|tablet| state.tablet_before(tablet)).map(id),
        after: tablet.and_then(|tablet| state.tablet_after(tablet)).map(id),
    }
}

fn hot_key(tablet: TabletId, table: String, found: &SuggestSplitResponse, time_ms: u64) -> v1::HotKey {
    v1::HotKey {
        tablet_id: tablet.0,
        table,
        key: found.hot_key.clone(),
        percent: found.hot_key_percent,
        time_ms,
    }
}

/// A key as people can read it.
fn shown(key: &[u8]) -> String {
    format!("\"{}\"", key.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::view::View;
    use ebla_kernel::meta::{ClusterId, NewTablet, RegisterServer, TableSpec, apply};
    use ebla_kernel::range::KeyRange;

    /// A cluster with one server and one tablet.
    fn state() -> State {
        let mut state = State::default();
        apply(&mut state, 1, Command::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() });
        apply(&mut state, 2, Command::RegisterServer(RegisterServer::first(1, "h:1")));
        let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![ServerId(1)] }];
        let (name, spec) = ("t".to_owned(), TableSpec::default());
        apply(&mut state, 3, Command::CreateTable { name, spec, tablets, time_ms: 1 });
        state
    }

    #[test]
    fn an_idle_tablet_keeps_its_size_when_people_ask_before_the_first_round() {
        let view = Arc::new(View::new(state()));
        let (raft, _inputs) = Raft::new(Arc::clone(&view));
        let (liveness, keys) = (Arc::new(Liveness::new()), Arc::new(Keys::new(None, &view)));
        let (events, _received) = mpsc::channel(1);
        let parts = (raft, Arc::clone(&liveness), keys);
        let balancer = Balancer::new(parts, events.downgrade(), None, Transport::default());
        let tablet = view.state().tablets().next().unwrap().id;
        view.lead(2);
        liveness.opened(ServerId(1));
        let report = v1::TabletReport { tablet_id: tablet.0, bytes: 5, ..v1::TabletReport::default() };
        let heartbeat = v1::Heartbeat { tablets: vec![report], ..v1::Heartbeat::default() };
        liveness.heartbeat(&view.state(), ServerId(1), &heartbeat);
        for _ in 0..2 {
            let told = balancer.explain(tablet).findings;
            assert!(told.iter().any(|finding| finding.starts_with("it has 5 bytes")), "{told:?}");
            balancer.round();
        }
    }
}
