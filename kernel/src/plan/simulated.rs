//! A cluster that does what the plan says, for tests: an hour passes in milliseconds.

use super::picture::{Picture, Seam, TabletView};
use super::reason::{Action, Decision};
use super::{PlanSettings, Planner};
use crate::allocator::{Allocator, Disk, Member};
use crate::ids::{ServerId, TableId, TabletId, Tick};
use std::collections::{BTreeMap, BTreeSet};

/// Time between two rounds.
const ROUND_MS: u64 = 5_000;

/// Servers and tablets. The tablets belong to one table unless a test changes that.
pub(super) struct Cluster {
    pub servers: BTreeMap<ServerId, Member>,
    pub tablets: BTreeMap<TabletId, TabletView>,
    pub split_bytes: u64,
    pub split_load: u64,
    /// Which share of the keys each tablet has, for loads that go by keys.
    spans: BTreeMap<TabletId, (f64, f64)>,
    next: u64,
}

impl Cluster {
    /// Servers 1, 2, ... in these zones.
    pub fn new(zones: &[&str]) -> Self {
        let view = |zone: &&str| Member { zone: (*zone).to_owned(), is_up: true, ..Member::default() };
        let servers = (1..).zip(zones).map(|(id, zone)| (ServerId(id), view(zone))).collect();
        let (tablets, spans) = (BTreeMap::new(), BTreeMap::new());
        Self { servers, tablets, split_bytes: u64::MAX, split_load: 0, spans, next: 1_000_000 }
    }

    /// A tablet with copies on these servers, led by the first.
    pub fn add(&mut self, id: u64, servers: &[u64], bytes: u64) {
        let replicas: Vec<ServerId> = servers.iter().map(|server| ServerId(*server)).collect();
        let tablet = TabletView {
            table: TableId(1),
            split_bytes: self.split_bytes,
            split_load: self.split_load,
            seam: Seam::First,
            wanted: replicas.len(),
            is_in_memory: false,
            bytes,
            requests: 0,
            recent: 0,
            leader: replicas.first().copied(),
            in_sync: replicas.clone(),
            replicas,
            work: None,
            home: String::new(),
        };
        self.tablets.insert(TabletId(id), tablet);
        self.spans.insert(TabletId(id), (0.0, 1.0));
    }

    /// A picture of it as it is now. No tablet has requests in it.
    pub fn picture(&self) -> Picture {
        let mut picture = Picture::default();
        self.show(&mut picture);
        picture
    }

    /// Puts everything into a picture.
    pub fn show(&self, picture: &mut Picture) {
        picture.look_at_servers(Allocator::new(self.servers.clone()));
        let gone: Vec<TabletId> = picture.ids().filter(|id| !self.tablets.contains_key(id)).collect();
        gone.into_iter().for_each(|id| picture.put(id, None));
        self.tablets.iter().for_each(|(id, view)| picture.put(*id, Some(view.clone())));
    }

    /// Carries a decision out.
    fn carry_out(&mut self, decision: &Decision) {
        let tablet = self.tablets.get_mut(&decision.tablet);
        let tablet = tablet.expect("decisions are about tablets that are there");
        match decision.action {
            Action::HandOver { from, to } => {
                assert_eq!(tablet.leader, Some(from));
                assert!(tablet.in_sync.contains(&to));
                tablet.leader = Some(to);
            }
            Action::Move { from, to } => {
                assert!(tablet.replicas.contains(&from) && !tablet.replicas.contains(&to));
                tablet
                    .replicas
                    .iter_mut()
                    .filter(|replica| **replica == from)
                    .for_each(|replica| *replica = to);
                tablet.in_sync = tablet.replicas.clone();
                tablet.leader = tablet.leader.map(|leader| if leader == from { to } else { leader });
            }
            Action::Split { parts, .. } => self.split(decision.tablet, parts),
            Action::Merge { right } => self.merge(decision.tablet, right),
        }
    }

    /// Cuts a tablet into parts of the same bytes and the same share of the keys.
    fn split(&mut self, id: TabletId, parts: u32) {
        let parent = self.tablets.remove(&id).expect("it was found");
        let (from, to) = self.spans.remove(&id).expect("every tablet has a span");
        for part in 0..parts {
            let at = |part: u32| from + (to - from) * f64::from(part) / f64::from(parts);
            let child = TabletView { bytes: parent.bytes / u64::from(parts), ..parent.clone() };
            self.insert(child, (at(part), at(part + 1)));
        }
        self.join_seams();
    }

    /// One tablet of two that lie side by side, where the left one was.
    fn merge(&mut self, left: TabletId, right: TabletId) {
        let mut take = |id| {
            let tablet = self.tablets.remove(&id).expect("both are there");
            (tablet, self.spans.remove(&id).expect("every tablet has a span"))
        };
        let ((first, (from, middle)), (second, (begin, to))) = (take(left), take(right));
        assert!((middle - begin).abs() < 1e-9, "neighbours are merged");
        self.insert(TabletView { bytes: first.bytes + second.bytes, ..first }, (from, to));
        self.join_seams();
    }

    fn insert(&mut self, tablet: TabletView, span: (f64, f64)) {
        self.next += 1;
        self.tablets.insert(TabletId(self.next), tablet);
        self.spans.insert(TabletId(self.next), span);
    }

    /// Every boundary may go.
    fn join_seams(&mut self) {
        let mut order: Vec<_> = self.spans.iter().map(|(id, (from, _))| (*from, *id)).collect();
        order.sort_by(|a, b| a.0.total_cmp(&b.0));
        for pair in order.windows(2) {
            let tablet = self.tablets.get_mut(&pair[1].1).expect("every span has a tablet");
            tablet.seam = Seam::Loose(pair[0].1);
        }
    }

    /// Runs the plan for so long. `load` gives the requests per second of a share of the keys
    /// at a time in seconds.
    fn run_over_keys(
        &mut self,
        seconds: u64,
        load: impl Fn((f64, f64), f64) -> u64,
    ) -> Vec<(Tick, Decision)> {
        self.run_with(seconds, |cluster, seconds| {
            for (id, tablet) in &mut cluster.tablets {
                tablet.requests = load(cluster.spans[id], seconds);
            }
        })
    }

    /// Runs the plan for so long; `load` gives a tablet's requests at a time in seconds.
    fn run(&mut self, seconds: u64, load: impl Fn(TabletId, f64) -> u64) -> Vec<(Tick, Decision)> {
        self.run_with(seconds, |cluster, seconds| {
            for (id, tablet) in &mut cluster.tablets {
                tablet.requests = load(*id, seconds);
            }
        })
    }

    fn run_with(&mut self, seconds: u64, set_load: impl Fn(&mut Self, f64)) -> Vec<(Tick, Decision)> {
        let mut planner = Planner::new(PlanSettings::default());
        let mut done = Vec::new();
        for round in 0..seconds * 1_000 / ROUND_MS {
            let now = Tick(round * ROUND_MS);
            set_load(self, now.0 as f64 / 1_000.0);
            self.show(planner.picture());
            let requests = self.tablets.iter().map(|(id, tablet)| (*id, tablet.requests)).collect();
            let decisions = planner.step(now, &requests);
            decisions.iter().for_each(|decision| self.carry_out(decision));
            done.extend(decisions.into_iter().map(|decision| (now, decision)));
        }
        done
    }

    /// How many of something each server has.
    fn count(&self, of: impl Fn(&TabletView) -> Vec<ServerId>) -> Vec<usize> {
        let mut counts: BTreeMap<ServerId, usize> = self.servers.keys().map(|server| (*server, 0)).collect();
        for server in self.tablets.values().flat_map(of) {
            *counts.entry(server).or_default() += 1;
        }
        counts.into_values().collect()
    }

    fn leaders(&self) -> Vec<usize> {
        self.count(|tablet| tablet.leader.into_iter().collect())
    }

    fn leaders_of(&self, table: u32) -> Vec<usize> {
        self.count(|tablet| tablet.leader.filter(|_| tablet.table == TableId(table)).into_iter().collect())
    }

    fn replicas(&self) -> Vec<usize> {
        self.count(|tablet| tablet.replicas.clone())
    }
}

fn idle(_: TabletId, _: f64) -> u64 {
    0
}

/// No tablet goes back to where it was.
fn assert_nothing_returns(done: &[(Tick, Decision)]) {
    let mut left: BTreeSet<(TabletId, ServerId, &str)> = BTreeSet::new();
    for (at, decision) in done {
        let (from, to) = match decision.action {
            Action::HandOver { from, to } | Action::Move { from, to } => (from, to),
            Action::Split { .. } | Action::Merge { .. } => continue,
        };
        let name = decision.action.name();
        assert!(!left.contains(&(decision.tablet, to, name)), "at {at} {decision:?} returns");
        left.insert((decision.tablet, from, name));
    }
}

#[test]
fn leaders_of_one_server_are_spread_over_all() {
    let mut cluster = Cluster::new(&["", "", "", "", ""]);
    (1..=100).for_each(|tablet| cluster.add(tablet, &[1, 2 + tablet % 4, 2 + (tablet + 1) % 4], 0));
    // The first server holds twice as many copies as the others, as its disk allows.
    for (id, server) in &mut cluster.servers {
        server.disk = Disk { bytes: if id.0 == 1 { 2 << 40 } else { 1 << 40 }, bytes_free: 1 << 40 };
    }
    let done = cluster.run(600, idle);
    assert!(
        done.first().is_some_and(|(at, _)| at.0 == 60_000),
        "not before it has lasted: {:?}",
        done.first()
    );
    let leaders = cluster.leaders();
    assert!(leaders.iter().all(|count| (17..=23).contains(count)), "{leaders:?}");
    assert_nothing_returns(&done);
}

#[test]
fn copies_of_three_servers_are_spread_over_six_and_zones_stay_apart() {
    let zones = ["a", "b", "c", "a", "b", "c"];
    let mut cluster = Cluster::new(&zones);
    (1..=60).for_each(|tablet| cluster.add(tablet, &[1, 2, 3], 10_000_000));
    let done = cluster.run(1_800, idle);
    let replicas = cluster.replicas();
    assert!(replicas.iter().all(|count| (26..=34).contains(count)), "{replicas:?}");
    let leaders = cluster.leaders();
    assert!(leaders.iter().all(|count| (7..=13).contains(count)), "{leaders:?}");
    for tablet in cluster.tablets.values() {
        let zone = |server: &ServerId| zones[server.0 as usize - 1];
        assert_eq!(tablet.replicas.iter().map(zone).collect::<BTreeSet<_>>().len(), 3);
    }
    assert_nothing_returns(&done);
}

#[test]
fn leaders_go_home_and_stay_there() {
    let mut cluster = Cluster::new(&["a", "b", "c", "d"]);
    (1..=20).for_each(|tablet| cluster.add(tablet, &[1, 2, 3], 0));
    for (id, tablet) in &mut cluster.tablets {
        // Half of them have no copy at home yet.
        tablet.home = if id.0.is_multiple_of(2) { "b" } else { "d" }.to_owned();
    }
    let done = cluster.run(3_600, idle);
    let leaders: Vec<Option<ServerId>> = cluster.tablets.values().map(|tablet| tablet.leader).collect();
    let homes = (1..=20).map(|id: u64| Some(ServerId(if id.is_multiple_of(2) { 2 } else { 4 })));
    assert_eq!(leaders, homes.collect::<Vec<_>>());
    let (moves, hand_overs): (Vec<_>, Vec<_>) =
        done.into_iter().partition(|(_, one)| one.action.name() == "move");
    assert_nothing_returns(&hand_overs);
    // The fourth server gets its 15 copies. Those that are at home stay, so the others even out once more afterwards.
    assert!(moves.len() <= 18 && moves.iter().all(|(at, _)| at.0 < 900_000), "{moves:?}");
}

#[test]
fn the_only_copies_follow_bytes() {
    let mut cluster = Cluster::new(&["", ""]);
    (1..=4).for_each(|tablet| cluster.add(tablet, &[1], 500_000_000));
    (5..=8).for_each(|tablet| cluster.add(tablet, &[2], 5_000_000));
    cluster.run(1_800, idle);
    let on = |server: u64| {
        let here = cluster.tablets.values().filter(|tablet| tablet.replicas == [ServerId(server)]);
        here.map(|tablet| tablet.bytes).sum::<u64>() / 1_000_000
    };
    assert!(on(1).abs_diff(on(2)) < 50, "{} and {} MB", on(1), on(2));
}

#[test]
fn what_is_even_is_left_alone() {
    let mut cluster = Cluster::new(&["", "", ""]);
    for tablet in 1..=10 {
        let at = |more| 1 + (tablet + more) % 3;
        cluster.add(tablet, &[at(0), at(1), at(2)], 1_000 * tablet);
    }
    assert_eq!(cluster.run(3_600, |tablet, _| tablet.0), []);
}

#[test]
fn a_busy_tablet_is_split_by_itself() {
    let mut cluster = Cluster::new(&["", "", ""]);
    (1..=30).for_each(|tablet| {
        let at = |more| 1 + (tablet + more) % 3;
        cluster.add(tablet, &[at(0), at(1), at(2)], 0);
    });
    let busy = |tablet: TabletId, _| if tablet.0.is_multiple_of(3) { 1_000 } else { 10 };
    let done = cluster.run(3_600, busy);
    let load = |server: u64| {
        let led = cluster.tablets.iter().filter(|(_, tablet)| tablet.leader == Some(ServerId(server)));
        led.map(|(id, _)| busy(*id, 0.0)).sum::<u64>()
    };
    let loads = [load(1), load(2), load(3)];
    assert!(loads.iter().all(|load| (2_000..=6_000).contains(load)), "{loads:?} {:?}", cluster.leaders());
    // The averages reach the load only after a quarter of an hour, so that an idle tablet may
    // go and come back once; it does not repeat.
    for id in cluster.tablets.keys() {
        let moves = done.iter().filter(|(_, decision)| decision.tablet == *id).count();
        assert!(moves <= 2, "{id} was moved {moves} times");
    }
}

/// Requests between 0 and 2,000 in waves of `period` seconds, each server's at another time.
fn wave(tablet: TabletId, seconds: f64, period: f64) -> u64 {
    let phase = (tablet.0 % 3) as f64 / 3.0;
    let turn = (seconds / period + phase) * std::f64::consts::TAU;
    (1_000.0 * (1.0 + turn.sin())) as u64
}

#[test]
fn waves_of_load_do_not_flap_in_an_hour() {
    for period in [30.0, 120.0, 300.0, 600.0] {
        let mut cluster = Cluster::new(&["", "", ""]);
        for tablet in 1..=30 {
            let at = |more| 1 + (tablet + more) % 3;
            cluster.add(tablet, &[at(0), at(1), at(2)], 1_000_000);
        }
        let done = cluster.run(3_600, |tablet, seconds| wave(tablet, seconds, period));
        assert!(done.len() <= 6, "period {period}: {} moves: {done:?}", done.len());
        assert_nothing_returns(&done);
    }
}

#[test]
fn a_tablet_that_grows_is_split_and_its_parts_are_spread() {
    let mut cluster = Cluster::new(&["", "", "", ""]);
    cluster.split_bytes = 100_000_000;
    cluster.add(1, &[1], 3_000_000_000);
    let done = cluster.run(3_600, idle);
    let splits = done.iter().filter(|(_, decision)| matches!(decision.action, Action::Split { .. }));
    assert_eq!(splits.count(), 1, "the parts need no split");
    let replicas = cluster.replicas();
    assert!(replicas.iter().all(|count| (6..=9).contains(count)), "{replicas:?}");
    assert_nothing_returns(&done);
}

#[test]
fn a_server_with_little_space_takes_nothing_for_balance() {
    let mut cluster = Cluster::new(&["", ""]);
    (1..=20).for_each(|tablet| cluster.add(tablet, &[1], 0));
    cluster.servers.get_mut(&ServerId(2)).expect("there are two").disk =
        Disk { bytes: 1 << 40, bytes_free: 1 << 30 };
    assert_eq!(cluster.run(600, idle), []);
}

fn splits_and_merges(done: &[(Tick, Decision)]) -> (usize, usize) {
    let count = |name| done.iter().filter(|(_, decision)| decision.action.name() == name).count();
    (count("split"), count("merge"))
}

#[test]
fn a_sudden_hot_spot_is_split_within_about_a_minute_and_spread() {
    for factor in [3, 8] {
        let mut cluster = Cluster::new(&["", "", ""]);
        cluster.split_load = 1_000;
        cluster.add(1, &[1, 2, 3], 1_000_000);
        let begins = 300.0;
        let rate = move |seconds: f64| if seconds < begins { 10.0 } else { 500.0 * f64::from(factor) };
        let done = cluster.run_over_keys(1_200, |(from, to), seconds| (rate(seconds) * (to - from)) as u64);
        let first = done.first().map(|(at, decision)| (at.0 / 1_000, decision.action.name()));
        let (at, name) = first.expect("something is done");
        assert!(name == "split" && (330..=375).contains(&at), "{name} at {at}");
        // The parts have less than is wanted at most, and each server leads some.
        let (splits, merges) = splits_and_merges(&done);
        assert!(splits <= 3 && merges == 0, "{done:?}");
        let tablets = cluster.tablets.len();
        assert!((2..=16).contains(&tablets), "{tablets}");
        let leading = cluster.leaders().into_iter().filter(|count| *count > 0).count();
        assert_eq!(leading, tablets.min(3), "{:?}", cluster.leaders());
    }
}

#[test]
fn waves_of_load_do_not_split_and_merge_in_turns() {
    for period in [30.0, 120.0, 300.0, 600.0, 1_800.0] {
        let mut cluster = Cluster::new(&["", "", ""]);
        cluster.split_load = 1_500;
        cluster.add(1, &[1, 2, 3], 1_000_000);
        let wave = |seconds: f64| 4_000.0 * (1.0 + (seconds / period * std::f64::consts::TAU).sin());
        let load = |(from, to): (f64, f64), seconds: f64| (wave(seconds) * (to - from)) as u64;
        let done = cluster.run_over_keys(4 * 3_600, load);
        let (splits, merges) = splits_and_merges(&done);
        assert!((1..=8).contains(&splits) && merges == 0, "{period}: {splits} splits, {merges} merges");
        let late = done.iter().filter(|(at, _)| at.0 > 3_600_000);
        assert_eq!(splits_and_merges(&late.copied().collect::<Vec<_>>()), (0, 0), "{period}");
    }
}

#[test]
fn what_was_split_for_a_load_is_merged_an_hour_after_it_has_gone() {
    let mut cluster = Cluster::new(&["", "", ""]);
    cluster.split_load = 1_000;
    cluster.add(1, &[1, 2, 3], 1_000_000);
    let rate = |seconds: f64| if seconds < 1_800.0 { 6_000.0 } else { 20.0 };
    let done = cluster.run_over_keys(12 * 3_600, |(from, to), seconds| (rate(seconds) * (to - from)) as u64);
    let (splits, merges) = splits_and_merges(&done);
    assert!(splits >= 1 && merges >= 5, "{splits} splits, {merges} merges");
    assert_eq!(cluster.tablets.len(), 1, "one tablet is enough again");
    let first = done.iter().find(|(_, decision)| decision.action.name() == "merge");
    let at = first.map_or(0, |(at, _)| at.0 / 1_000);
    assert!((1_800 + 3_600..1_800 + 3 * 3_600).contains(&at), "the first merge at {at} s");
}

/// Three servers with a copy of every tablet. `place` gives the table and the leader of a tablet.
fn three_servers(tablets: u32, place: impl Fn(u32) -> (u32, u32)) -> Cluster {
    let mut cluster = Cluster::new(&["", "", ""]);
    for id in 1..=tablets {
        let (table, leader) = place(id);
        cluster.add(id.into(), &[0, 1, 2].map(|more: u32| u64::from(1 + (leader - 1 + more) % 3)), 0);
        cluster.tablets.get_mut(&TabletId(id.into())).expect("it was added").table = TableId(table);
    }
    cluster
}

#[test]
fn each_table_is_spread_although_the_servers_are_even() {
    for requests in [0, 1_000] {
        let mut cluster = three_servers(18, |id| (id % 3, 1 + id % 3));
        let done = cluster.run(3_600, |_, _| requests);
        assert!((0..3).all(|table| cluster.leaders_of(table) == [2, 2, 2]), "{done:?}");
        assert_eq!((done.len(), done[0].0), (12, Tick(60_000)));
    }
}

#[test]
fn a_large_gap_closes_in_a_few_rounds_and_without_detours() {
    let mut cluster = three_servers(300, |id| (1, 1 + id / 201));
    assert_eq!(cluster.run(100, idle).len(), 100);
    assert_eq!(cluster.leaders(), [100, 100, 100]);
}

#[test]
fn the_parts_of_a_split_are_spread_at_once_over_the_servers_that_may_lead() {
    for (home, leaders) in [("", [4, 4, 4, 0, 0]), ("a", [6, 6, 0, 0, 0])] {
        let mut cluster = Cluster::new(&["a", "a", "b", "b", "b"]);
        (1..=12).for_each(|id| cluster.add(id, &[1, 2, 3], 0));
        for tablet in cluster.tablets.values_mut() {
            home.clone_into(&mut tablet.home);
        }
        let mut planner = Planner::new(PlanSettings::default());
        cluster.show(planner.picture());
        assert_eq!(planner.step(Tick(0), &BTreeMap::new()), []);
        planner.picture().parts = cluster.tablets.keys().copied().collect();
        for decision in planner.step(Tick(ROUND_MS), &BTreeMap::new()) {
            cluster.carry_out(&decision);
        }
        assert_eq!(cluster.leaders(), leaders);
    }
}

#[test]
fn leaders_that_left_the_server_of_a_hot_tablet_stay_away() {
    let mut cluster = three_servers(13, |id| (u32::from(id == 3), 1 + id % 3));
    let done = cluster.run(7_200, |tablet, _| if tablet.0 == 3 { 5_000 } else { 0 });
    assert_eq!(cluster.leaders_of(0), [0, 6, 6]);
    assert!(done.iter().all(|(at, _)| at.0 < 3_600_000), "{done:?}");
}
