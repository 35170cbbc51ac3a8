//! Two clusters, one target and an operator. First anything happens, then the faults stop and the standby must catch up.

use super::cluster::{Cluster, SKEW_MS};
use super::log::DELETED;
use super::target::{Checked, Line, Target};
use ebla_kernel::backup::limits::HOLD_STEP_MS;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{
    ClusterId, Demotion, Schedule, SchedulePast, SourceStep, StandbyStep, Tablet, decode_snapshot,
    encode_snapshot,
};
use ebla_kernel::splitmix::SplitMix64;
use std::collections::BTreeMap;

const STEPS: usize = 1_200;
const HEALING_STEPS_MAX: usize = 400;

pub struct World {
    random: SplitMix64,
    now_ms: u64,
    /// The next event happens in `here`. The two change places at random.
    pub here: Cluster,
    pub there: Cluster,
    pub target: Target,
}

impl World {
    /// `here` is an empty source, and `there` its standby.
    pub fn new(seed: u64) -> Self {
        let mut random = SplitMix64(seed);
        let [here, there] = [1, 2].map(|id| Cluster::new(ClusterId(id), random.draw()));
        let mut world = Self { random, now_ms: 1_000, here, there, target: Target::default() };
        let (url, tables, key_id, by) = ("file:///b".to_owned(), Vec::new(), String::new(), String::new());
        let (every_ms, full_every_ms, past) = (60_000, 60_000, SchedulePast::default());
        let schedule =
            Schedule { url, every_ms, full_every_ms, keep: 1, tables, rate_bytes: 0, key_id, by, past };
        let timeline = "t0".to_owned();
        world.tick();
        assert!(
            world
                .here
                .change_source(SourceStep::Start { schedule: schedule.clone(), timeline: timeline.clone() })
        );
        world
            .there
            .change_standby(StandbyStep::Join { schedule, timeline, replicas: None, lost: None })
            .unwrap();
        world.record_line().unwrap();
        world
    }

    /// Gives the counts of events, or the invariant that is broken.
    pub fn run(mut self) -> Result<BTreeMap<&'static str, u64>, String> {
        for _ in 0..STEPS {
            if self.random.draw().is_multiple_of(2) {
                std::mem::swap(&mut self.here, &mut self.there);
            }
            self.tick();
            self.step()?;
        }
        self.heal()?;
        self.check_lines().map(|()| self.target.counts)
    }

    /// Checks all rounds again, because a write may have come below one that was checked.
    pub fn check_lines(&self) -> Checked {
        for (id, line) in &self.target.lines {
            self.target.check_restores(id, line.began)?;
            if line.rounds.last().is_some_and(|round| round.end.is_some()) {
                line.check_complete("switchover")?;
            }
        }
        Ok(())
    }

    fn tick(&mut self) {
        self.now_ms +=
            if self.random.draw().is_multiple_of(400) { HOLD_STEP_MS } else { self.random.draw() % 2 };
        (self.here.now_ms, self.there.now_ms) = (self.now_ms, self.now_ms);
    }

    fn step(&mut self) -> Checked {
        let Self { here, target, .. } = self;
        let (event, line) = (here.below(200), target.lines.get_mut(&here.line));
        match event {
            0..55 => return self.take_turn(),
            55..165 => {
                if let Some(tablet) = here.pick(here.state.tablets().cloned().collect()) {
                    use_tablet(here, &tablet, line);
                }
            }
            165..175 => {
                let server = ServerId(1 + here.below(3) as u64);
                if event < 172 {
                    here.hear(server);
                } else {
                    here.receive_map(server);
                    here.send_map(server);
                }
            }
            175..183 => here.change_tables(line.unwrap_or(&mut Line::default())),
            183..193 => _ = line.and_then(|line| here.migrate(line)),
            193 => here.purge_table(),
            194 => {
                if let Some(line) = line {
                    let last = line.rounds.last().filter(|round| round.end.is_none());
                    line.missing.extend(last.map(|round| round.since));
                }
            }
            195 => return self.restart_master(),
            _ => self.operate()?,
        }
        Ok(())
    }

    pub fn take_turn(&mut self) -> Checked {
        match self.here.state.archive().standby.clone() {
            Some(standby) => self.here.follow(standby, &mut self.target)?,
            None => self.here.lead(&mut self.target)?,
        }
        let Some(standby) = &self.here.state.archive().standby else { return Ok(()) };
        let (found, ts) = (self.here.read(), standby.applied);
        let mut truth = self.target.lines[&standby.timeline].truth(ts);
        truth.retain(|name, _| self.here.state.table_named(name).is_none_or(|table| !table.is_damaged()));
        let invariant = if ts == Hlc::MIN { "rejoin" } else { "standby" };
        if found == truth {
            Ok(())
        } else {
            Err(format!("{invariant}: a read at {ts} gives {found:?}, not {truth:?}"))
        }
    }

    /// Another master leads, with another clock and the state of a snapshot.
    fn restart_master(&mut self) -> Checked {
        let here = &mut self.here;
        (here.export, here.roster, here.master_skew_ms) = (None, None, here.below(SKEW_MS) as u64);
        match decode_snapshot(&encode_snapshot(&here.state)) {
            Ok(state) if state == here.state => Ok(()),
            other => Err(format!("snapshot: {:?} comes back as {other:?}", here.state)),
        }
    }

    fn operate(&mut self) -> Checked {
        let Self { here, there, target, .. } = self;
        match (here.below(17), here.state.archive().timeline.clone()) {
            (0..3, Some(_)) if there.state.archive().standby.is_some() => {
                here.change_source(SourceStep::Demote(Demotion {
                    successor: there.state.cluster_id(),
                    ..Demotion::default()
                }));
            }
            (3, Some(timeline)) if timeline.demotion.is_none() => {
                here.change_source(SourceStep::Release);
                target.line(&timeline.id).excused.extend([timeline.since, timeline.opened]);
            }
            // Without its inherited tables, a fork needs a backup, and the world has none.
            (4 | 5, timeline) if timeline.as_ref().is_none_or(|it| it.broken.is_empty()) => self.force()?,
            (6..11, _) => self.rejoin(),
            _ => {
                self.promote()?;
                std::mem::swap(&mut self.here, &mut self.there);
                self.promote()?;
            }
        }
        Ok(())
    }

    fn promotion(&self) -> String {
        format!("t{}", self.target.lines.len())
    }

    fn promote(&mut self) -> Checked {
        let step = StandbyStep::Promote { timeline: self.promotion(), force: false, accepts_loss: false };
        let parent = self.here.state.archive().standby.as_ref().map(|standby| standby.timeline.clone());
        let Some(parent) = self.here.change_standby(step).and(parent) else { return Ok(()) };
        self.target.count("switchovers");
        let line = self.target.line(&parent);
        if std::mem::replace(&mut line.is_handed_over, true) {
            return Err(format!("successor: a second cluster leaves {parent} without force"));
        }
        line.check_complete("switchover")?;
        let until = line.until();
        self.record_line()?;
        let began = self.target.lines[&self.here.line].began;
        if began == until { Ok(()) } else { Err(format!("switchover: it forks at {began}, not at {until}")) }
    }

    pub fn force(&mut self) -> Checked {
        let step = StandbyStep::Promote { timeline: self.promotion(), force: true, accepts_loss: false };
        if self.here.change_standby(step).is_some() {
            self.target.count("forced promotions");
        }
        self.record_line()
    }

    /// Follows the timeline of the other cluster, if that takes writes.
    fn rejoin(&mut self) {
        let (timeline, replicas) = (self.there.line.clone(), None);
        if self.there.state.refuses_writes() {
            return;
        }
        if self.here.state.archive().standby.is_some() {
            self.here.change_standby(StandbyStep::Rejoin { timeline, replicas });
        } else if !self.here.state.refuses_writes() {
            self.here.change_source(SourceStep::Demote(Demotion {
                successor: None,
                rejoins: Some(timeline),
                replicas,
            }));
        }
    }

    /// Begins the oracle of a new timeline. The cluster must have exactly the state of its parent at the fork.
    fn record_line(&mut self) -> Checked {
        let Self { here, target, .. } = self;
        let Some(timeline) = here.state.archive().timeline.clone().filter(|it| it.id != here.line) else {
            return Ok(());
        };
        let mut line = Line { fork: timeline.fork, began: timeline.began, ..Line::default() };
        let truth =
            line.fork.as_ref().map(|fork| target.lines[&fork.parent].truth(line.began)).unwrap_or_default();
        let found = here.read();
        if found != truth {
            return Err(format!("promotion: the cluster has {found:?}, not {truth:?}"));
        }
        for (name, (schema, rows)) in truth {
            let id = here.state.table_named(&name).unwrap().id;
            line.writes.extend(rows.into_values().map(|version| (id, version, Hlc::MAX)));
            line.changes.push((line.began, id, Some((name, schema))));
        }
        here.line.clone_from(&timeline.id);
        target.lines.insert(timeline.id, line);
        Ok(())
    }

    /// One cluster must become the source, and the other its standby with all writes.
    fn heal(&mut self) -> Checked {
        for _ in 0..HEALING_STEPS_MAX {
            std::mem::swap(&mut self.here, &mut self.there);
            self.tick();
            let Self { here, target, .. } = self;
            (1..=3).for_each(|server| here.hear(ServerId(server)));
            _ = target.lines.get_mut(&here.line).and_then(|line| here.migrate(line));
            for tablet in here.state.tablets().cloned().collect::<Vec<_>>() {
                match tablet.leader {
                    None => here.appoint(&tablet),
                    Some(leader) if here.log(&tablet).prepare.is_some() => {
                        here.transact(&tablet, leader.server)
                    }
                    Some(_) => {}
                }
                here.replicate(&tablet, target.lines.get_mut(&here.line));
            }
            if [&self.here, &self.there].iter().all(|it| it.state.archive().standby.is_some()) {
                self.force()?;
            }
            self.rejoin();
            self.take_turn()?;
            if self.has_caught_up() {
                return Ok(());
            }
        }
        Err(format!("progress: {:?} and {:?}", self.here.state.archive(), self.there.state.archive()))
    }

    fn has_caught_up(&self) -> bool {
        let (Some(standby), source) = (&self.here.state.archive().standby, &self.there) else { return false };
        !source.state.refuses_writes()
            && standby.timeline == source.line
            && standby.applied > Hlc::MIN
            && self.here.read() == source.read()
    }
}

fn use_tablet(cluster: &mut Cluster, tablet: &Tablet, line: Option<&mut Line>) {
    let Some(leader) = tablet.leader else { return cluster.appoint(tablet) };
    match (cluster.below(200), cluster.writable(tablet), cluster.log(tablet).revert()) {
        (0..40, Some(schema), _) => _ = cluster.write(tablet, schema),
        (40..50, Some(_), _) => _ = cluster.write(tablet, DELETED),
        (50..75, _, Some(revert)) => _ = cluster.append(tablet, Hlc::MIN, revert),
        (75..85, ..) => cluster.transact(tablet, leader.server),
        (85..145, ..) if cluster.log(tablet).open_prepare().is_some() => {
            cluster.transact(tablet, leader.server)
        }
        (165..175, None, _) if cluster.sent.contains_key(&tablet.table) => {
            let late = cluster.pick(cluster.sent[&tablet.table].clone()).unwrap();
            cluster.deliver(tablet, late);
        }
        (175..185, ..) => cluster.depose(tablet),
        (185..193, ..) => cluster.collect_garbage(tablet, leader.server),
        (193..199, ..) => cluster.split(tablet),
        (199, ..) => cluster.lose(tablet, line),
        _ => cluster.replicate(tablet, line),
    }
}
