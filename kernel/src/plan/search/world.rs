//! A cluster with disks that fill and moves that take time. It repairs and elects as the control core does.

use super::super::picture::{Seam, TabletView, Work};
use super::super::{Action, Decision, Planner};
use super::oracle;
use crate::allocator::{Allocator, Disk, Load, Member, Space, TableLayout};
use crate::ids::{ServerId, TableId, TabletId, Tick};
use crate::meta::Duty;
use crate::splitmix::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const MINUTE_MS: u64 = 60_000;

/// The time of a round, and of a move.
const ROUND_MS: u64 = 5_000;

/// A cluster has settled when nothing has moved for longer than any tablet rests.
const QUIET_MS: u64 = 15 * MINUTE_MS;

/// Something that happens to a cluster.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    ServerFails,
    ZoneFails,
    /// All servers that have failed return without their copies.
    ServersReturn,
    /// Up to half as many servers are added.
    Grows,
    /// Another program fills a server's disk, and a second server fails at the same time.
    DiskFills,
    /// A day passes in which the load of each table rises and falls once.
    Day,
}

impl Event {
    pub const ALL: [Self; 6] =
        [Self::ServerFails, Self::ZoneFails, Self::ServersReturn, Self::Grows, Self::DiskFills, Self::Day];
}

pub(super) struct World {
    pub members: BTreeMap<ServerId, Member>,
    pub tablets: BTreeMap<TabletId, TabletView>,
    /// The bytes of all copies that were built.
    pub bytes_moved: u64,
    /// Those of them that replaced a lost copy or mended a rule.
    pub bytes_forced: u64,
    zones: u64,
    /// Tablets that the planner has not seen as they are now.
    changed: BTreeSet<TabletId>,
    moving: Vec<TabletId>,
    planner: Planner,
    now: Tick,
    random: SplitMix64,
}

impl World {
    pub fn new(mut random: SplitMix64, servers_max: u64) -> Self {
        let servers = (servers_max / 4).max(3) + random.draw() % (servers_max - (servers_max / 4).max(3) + 1);
        let mut world = Self {
            members: BTreeMap::new(),
            tablets: BTreeMap::new(),
            bytes_moved: 0,
            bytes_forced: 0,
            zones: 1 + random.draw() % 5,
            changed: BTreeSet::new(),
            moving: Vec::new(),
            planner: Planner::default(),
            now: Tick(0),
            random,
        };
        (0..servers).for_each(|_| world.add_server());
        (1..=3).for_each(|table| world.create(TableId(table), servers as usize));
        world
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.random.draw() % limit
    }

    fn add_server(&mut self) {
        let id = ServerId(self.members.len() as u64 + 1);
        // The lesser of two draws makes the first zones larger than the last.
        let zone = self.below(self.zones).min(self.below(self.zones + 1));
        let bytes = [64, 64, 128, 256][self.below(4) as usize] * GIB;
        let disk = Disk { bytes, bytes_free: bytes };
        let own = Member {
            zone: format!("z{zone}"),
            host: format!("h{}", id.0),
            is_up: true,
            disk,
            ..Member::default()
        };
        let shares_host = self.below(4) == 0;
        let member = match self.members.values().next_back().filter(|_| shares_host) {
            Some(last) => Member { zone: last.zone.clone(), host: last.host.clone(), ..own },
            None => own,
        };
        self.members.insert(id, member);
    }

    fn create(&mut self, table: TableId, servers: usize) {
        let replicas = [2, 3, 3, 5][self.below(4) as usize].min(servers);
        let layout = TableLayout { tablets: servers * (1 + self.below(6) as usize), replicas, home: "" };
        let placed = self.allocator().place_table(layout, self.counts().into_iter().collect());
        let bytes_max = [1, 10 * MIB, 200 * MIB][self.below(3) as usize];
        for replicas in placed.expect("there are enough servers") {
            let (id, bytes) = (TabletId(self.tablets.len() as u64 + 1), self.below(bytes_max));
            replicas.iter().for_each(|server| self.disk(*server).bytes_free -= bytes);
            let tablet = TabletView {
                table,
                split_bytes: u64::MAX,
                split_load: 0,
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
            self.tablets.insert(id, tablet);
            self.changed.insert(id);
        }
    }

    fn allocator(&self) -> Allocator {
        Allocator::new(self.members.clone())
    }

    fn counts(&self) -> BTreeMap<ServerId, usize> {
        let mut counts: BTreeMap<ServerId, usize> = self.members.keys().map(|server| (*server, 0)).collect();
        self.tablets
            .values()
            .flat_map(|tablet| &tablet.replicas)
            .for_each(|server| *counts.entry(*server).or_default() += 1);
        counts
    }

    fn disk(&mut self, server: ServerId) -> &mut Disk {
        &mut self.members.get_mut(&server).expect("servers are never forgotten").disk
    }

    fn any_server(&mut self) -> ServerId {
        ServerId(1 + self.below(self.members.len() as u64))
    }

    pub fn suffer(&mut self, event: Event) -> Result<(), String> {
        let server = self.any_server();
        match event {
            Event::ServerFails => self.fail(|id, _| id == server),
            Event::ZoneFails => {
                let zone = self.members[&server].zone.clone();
                self.fail(|_, member| member.zone == zone);
            }
            Event::ServersReturn => self.members.values_mut().for_each(|member| member.is_up = true),
            Event::Grows => (0..=self.below(self.members.len() as u64 / 2)).for_each(|_| self.add_server()),
            Event::DiskFills => {
                // What the server frees does not suffice, so it gives up all copies that can go.
                let held = self.tablets.values().filter(|tablet| tablet.replicas.contains(&server));
                let is_small = held.map(|tablet| tablet.bytes).sum::<u64>() < GIB;
                self.disk(server).bytes_free = if is_small { 0 } else { GIB / 2 };
                let other = self.any_server();
                self.fail(|id, _| id == other && id != server);
            }
            Event::Day => return self.pass_day(),
        }
        Ok(())
    }

    /// Stops servers for longer than the masters wait, unless a tablet would lose all its copies.
    fn fail(&mut self, fails: impl Fn(ServerId, &Member) -> bool) {
        let failed: BTreeSet<ServerId> =
            self.members.iter().filter(|(id, it)| fails(**id, it)).map(|(id, _)| *id).collect();
        if self.tablets.values().any(|tablet| tablet.replicas.iter().all(|server| failed.contains(server))) {
            return;
        }
        for (_, member) in self.members.iter_mut().filter(|(id, _)| failed.contains(id)) {
            (member.is_up, member.disk.bytes_free) = (false, member.disk.bytes);
        }
        for (id, tablet) in &mut self.tablets {
            tablet.replicas.retain(|server| !failed.contains(server));
            tablet.in_sync.clone_from(&tablet.replicas);
            self.changed.insert(*id);
        }
    }

    fn pass_day(&mut self) -> Result<(), String> {
        let mut moves = 0;
        for step in 0..24 * 12_u32 {
            let rate = |tablet: &TabletView| {
                let turn = (f64::from(step) / (24.0 * 12.0) + f64::from(tablet.table.0) / 3.0)
                    * std::f64::consts::TAU;
                (500.0 * (1.0 + turn.sin())) as u64
            };
            let requests = self.tablets.iter().map(|(id, tablet)| (*id, rate(tablet))).collect();
            let decisions = self.round(5 * MINUTE_MS, &requests)?;
            moves +=
                decisions.iter().filter(|decision| matches!(decision.action, Action::Move { .. })).count();
        }
        if moves > 0 { Err(format!("the load of a day moved {moves} copies")) } else { Ok(()) }
    }

    /// Runs rounds until nothing moves any more.
    pub fn settle(&mut self) -> Result<(), String> {
        let (began, mut last) = (self.now, self.now);
        self.repair()?;
        while self.now.ms_since(last) < QUIET_MS {
            // Nothing is under way in a quiet cluster, so longer rounds lose nothing.
            let pause_ms = if self.now.ms_since(last) < 2 * MINUTE_MS { ROUND_MS } else { MINUTE_MS };
            let decisions = self.round(pause_ms, &BTreeMap::new())?;
            if let Some(decision) = decisions.first() {
                last = self.now;
                if last.ms_since(began) > 6 * 60 * MINUTE_MS {
                    return Err(format!("it does not settle: {decision:?}"));
                }
            }
            // A move may have freed the space for a copy that is missing.
            if self.moving.is_empty() && self.repair()? {
                last = self.now;
            }
        }
        Ok(())
    }

    /// Gives the tablets their missing copies, and leaders on the fittest servers. Returns whether it built a copy.
    fn repair(&mut self) -> Result<bool, String> {
        let (allocator, mut counts, mut built) =
            (self.allocator(), self.counts(), BTreeMap::<ServerId, u64>::new());
        for (id, tablet) in &mut self.tablets {
            while tablet.replicas.len() < tablet.wanted {
                let load = |server| Load {
                    bytes_coming: built.get(&server).copied().unwrap_or(0),
                    ..Load::of_copies(counts[&server])
                };
                let vacancy = allocator.vacancy(tablet.replicas.iter().copied(), "");
                let Some(choice) =
                    vacancy.choose(|server| (!tablet.replicas.contains(&server)).then(|| load(server)))
                else {
                    break;
                };
                check_target(choice.server, &self.members[&choice.server])?;
                tablet.replicas.push(choice.server);
                tablet.in_sync.push(choice.server);
                *counts.entry(choice.server).or_default() += 1;
                *built.entry(choice.server).or_default() += tablet.bytes;
                self.changed.insert(*id);
            }
            let rank = |server: &ServerId| {
                (allocator.lead_rank(*server, "").fitness, Some(*server) != tablet.leader)
            };
            let leader = tablet.replicas.iter().copied().min_by_key(rank);
            if std::mem::replace(&mut tablet.leader, leader) != leader {
                self.changed.insert(*id);
            }
        }
        for (server, bytes) in &built {
            *self.disk(*server) = self.disk(*server).after(*bytes);
            self.bytes_moved += bytes;
            self.bytes_forced += bytes;
        }
        Ok(!built.is_empty())
    }

    fn round(&mut self, pause_ms: u64, requests: &BTreeMap<TabletId, u64>) -> Result<Vec<Decision>, String> {
        self.now = self.now.plus_ms(pause_ms);
        std::mem::take(&mut self.moving).into_iter().for_each(|id| self.end_move(id));
        let allocator = self.allocator();
        self.planner.picture().look_at_servers(allocator);
        for id in std::mem::take(&mut self.changed).into_iter().chain(std::mem::take(&mut self.planner.shown))
        {
            self.planner.picture().put(id, self.tablets.get(&id).cloned());
        }
        let decisions = self.planner.step(self.now, requests);
        decisions.iter().try_for_each(|decision| self.begin(decision))?;
        Ok(decisions)
    }

    fn begin(&mut self, decision: &Decision) -> Result<(), String> {
        let mut tablet = self.tablets[&decision.tablet].clone();
        assert_eq!(tablet.work, None, "{decision:?}");
        match decision.action {
            Action::HandOver { to, .. } => tablet.leader = Some(to),
            Action::Move { from, to } => {
                check_target(to, &self.members[&to])?;
                let is_forced = oracle::check_step(self, &tablet, (from, to))?;
                self.bytes_moved += tablet.bytes;
                self.bytes_forced += if is_forced { tablet.bytes } else { 0 };
                tablet.work = Some(Work::Move { from: Some(from), to });
                self.moving.push(decision.tablet);
            }
            Action::Split { .. } | Action::Merge { .. } => {
                unreachable!("no tablet is too large or has a loose boundary")
            }
        }
        self.tablets.insert(decision.tablet, tablet);
        self.changed.insert(decision.tablet);
        Ok(())
    }

    fn end_move(&mut self, id: TabletId) {
        let mut tablet = self.tablets[&id].clone();
        let Some(Work::Move { from: Some(from), to }) = tablet.work else { unreachable!("it was moving") };
        (tablet.leader, tablet.replicas) = (tablet.next_leader(), tablet.holders().collect());
        (tablet.work, tablet.in_sync) = (None, tablet.replicas.clone());
        self.disk(from).bytes_free += tablet.bytes;
        *self.disk(to) = self.disk(to).after(tablet.bytes);
        self.tablets.insert(id, tablet);
        self.changed.insert(id);
    }
}

fn check_target(server: ServerId, member: &Member) -> Result<(), String> {
    let is_able = member.is_up && member.duty == Duty::Serves && member.disk.space() != Space::Full;
    if is_able { Ok(()) } else { Err(format!("{server} cannot build a copy: {member:?}")) }
}
