//! Servers that are lost for good, and an operator who has only the commands of the runbook.
//!
//! In the middle of the faults some servers die, often in a power cut of all. Others are only cut off from
//! the masters and keep running. New servers join, and the operator acts in rounds. In the end every tablet
//! must serve with all of its copies, and the dead servers must be gone from the metadata (E4). They try to
//! return with their disks, and must be refused (I20).
//!
//! All invariants stay on until the operator accepts a loss. After that only those hold that no loss excuses.

use super::clock::{EPOCH_MS, MonotonicClock, tick};
use super::fault::{Profile, SECOND_US};
use super::network::Address;
use super::rng::Rng;
use super::server::Server;
use super::world::{LATE_US, World};
use crate::invariants::Violation;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{Command, Duty, State, Tablet, UncleanRefusal};
use std::collections::{BTreeMap, BTreeSet};

/// The pause between two rounds of the operator: longer than the masters demand before they give up a server.
const ROUND_US: u64 = 13 * SECOND_US;

/// Rounds after which the cluster must be whole.
const ROUNDS_MAX: usize = 8;

/// The invariants that hold after any loss: one leader for an epoch, and one tablet for a key.
const NEVER_EXCUSED: [&str; 2] = ["I1 one leader", "I9"];

/// Which commands the operator prefers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Habit {
    /// `server declare-dead` with all servers.
    DeclaresAll,
    /// `server declare-dead` with one server in each round.
    DeclaresOne,
    /// `tablet recover`, `server decommission` and `server forget`; `declare-dead` if no copy is left.
    Recovers,
}

/// The loss of some servers.
struct Disaster {
    /// The servers, and their places in the world.
    victims: BTreeMap<ServerId, usize>,
    /// Whether their processes keep running, cut off from the masters.
    keep_running: bool,
    habit: Habit,
    /// Whether the operator has accepted a loss.
    is_lossy: bool,
}

impl Profile {
    /// A cluster that rebuilds copies, and loses disks only with their servers.
    pub(super) fn prepare_deaths(&mut self, rng: &mut Rng) {
        (self.repairs, self.wipe) = (true, None);
        // The cluster's time may die with the servers that kept it, and simulated clients cannot follow it back.
        self.wall_jump_us = None;
        if rng.chance(400) {
            self.merge_us = Some((100_000, 800_000));
        }
        if rng.chance(350) {
            self.keep_in_memory();
        }
    }
}

impl World {
    /// From the first start until the cluster is whole again without its dead servers.
    pub(super) fn run_with_deaths(&mut self) -> Result<(), Violation> {
        self.start();
        self.run_until(self.env.profile.chaos_us, |_| false)?;
        let state = self.meta.replay();
        if state.tablet_count() == 0 {
            return self.finish();
        }
        let mut disaster = self.strike(&state);
        // The first round may come while the faults last.
        for _ in 0..2 {
            let pause_us = self.env.rng.below(3 * SECOND_US);
            self.endure(&mut disaster, pause_us)?;
            self.follow_runbook(&mut disaster)?;
        }
        self.heal();
        self.cut_off(&disaster);
        self.endure(&mut disaster, LATE_US)?;
        for _ in 0..ROUNDS_MAX {
            self.follow_runbook(&mut disaster)?;
            self.endure(&mut disaster, ROUND_US)?;
            let is_removed =
                |id: &ServerId| self.meta.state().is_some_and(|state| state.server(*id).is_none());
            if disaster.victims.keys().all(is_removed) && self.is_at_rest() {
                self.excuse_loss(&mut disaster);
                self.be_alive()?;
                self.come_to_rest()?;
                return if disaster.is_lossy { Ok(()) } else { self.judge("without the dead servers") };
            }
        }
        let state = self.meta.replay();
        let tablets: Vec<&Tablet> = state.tablets().collect();
        let why = format!(
            "{:?} of {:?}: {:?} {tablets:?}",
            disaster.habit, disaster.victims, self.env.profile.spec
        );
        Err(Violation { invariant: "E4 no dead end".into(), ..self.not_alive(&why) })
    }

    /// Takes some servers away, and starts so many new ones that every copy has a place.
    fn strike(&mut self, state: &State) -> Disaster {
        let rng = &mut self.env.rng;
        let ids: Vec<ServerId> = state.servers().map(|server| server.id).collect();
        let chosen: Vec<ServerId> = (0..=rng.below(3)).map(|_| ids[rng.index(ids.len())]).collect();
        let victims: BTreeMap<_, _> = chosen.iter().map(|id| (*id, self.env.directory.servers[id])).collect();
        let (keep_running, is_power_cut) = (rng.chance(200), rng.chance(400));
        let habits = [Habit::DeclaresAll, Habit::DeclaresOne, Habit::Recovers];
        let habit = habits[rng.index(if keep_running { 2 } else { 3 })];
        self.env.say(|| format!("{victims:?} are lost for good, running: {keep_running}, {habit:?}"));
        let disaster = Disaster { victims, keep_running, habit, is_lossy: false };
        if !keep_running {
            disaster.victims.values().for_each(|victim| self.bury(*victim));
        }
        self.cut_off(&disaster);
        for server in self.servers.iter_mut().filter(|server| is_power_cut && !keep_running && server.is_up())
        {
            server.crash(&mut self.env);
            server.start(&mut self.env);
        }
        while self.servers.len() - disaster.victims.len() < usize::from(self.env.profile.spec.replicas) {
            let mut new = Server::new(self.servers.len(), MonotonicClock::draw(&mut self.env.rng, false));
            new.start(&mut self.env);
            self.servers.push(new);
        }
        disaster
    }

    /// Ends a server for good. Its disk keeps only the name under which it may try to return.
    fn bury(&mut self, victim: usize) {
        let generation = self.servers[victim].disk.generation;
        self.servers[victim].wipe(&mut self.env);
        (self.servers[victim].disk.generation, self.servers[victim].is_buried) = (generation, true);
    }

    fn cut_off(&mut self, disaster: &Disaster) {
        for victim in disaster.victims.values().filter(|victim| !self.servers[**victim].is_buried) {
            self.env.network.cut(Address::Server(*victim), Address::Meta);
            self.env.network.cut(Address::Meta, Address::Server(*victim));
        }
    }

    /// Lets time pass.
    fn endure(&mut self, disaster: &mut Disaster, us: u64) -> Result<(), Violation> {
        let until_us = self.env.now_us + us;
        match self.run_until(until_us, |_| false) {
            Err(_) if !disaster.is_lossy && self.excuse_loss(disaster) => self.run_until(until_us, |_| false),
            outcome => outcome,
        }
        .map(drop)
    }

    /// Turns off the invariants that a loss excuses, if there was one.
    fn excuse_loss(&mut self, disaster: &mut Disaster) -> bool {
        let state = self.meta.replay();
        let has_lost = |tablet: &Tablet| {
            state.unclean(tablet.id).is_some() || tablet.emptied.is_some() || state.is_bereft(tablet)
        };
        disaster.is_lossy |= state.tablets().any(has_lost);
        if disaster.is_lossy {
            self.env.watch.keep_only(&NEVER_EXCUSED);
        }
        disaster.is_lossy
    }

    /// One round of the operator.
    fn follow_runbook(&mut self, disaster: &mut Disaster) -> Result<(), Violation> {
        let Some(run) = &self.meta.run else { return Ok(()) };
        let (state, time_ms) = (&run.state, EPOCH_MS + self.env.now_us / 1_000);
        let plan = |tablet: &Tablet| run.control.plan_unclean(tick(self.env.now_us), state, tablet.id);
        let plans: Vec<_> = state.tablets().map(plan).collect();
        let has_no_copy = plans.iter().any(|plan| matches!(plan, Err(UncleanRefusal::NothingLeft(_))));
        let is_listed = |id: &ServerId| state.server(*id).is_some() && !state.is_dead(*id);
        let listed: BTreeSet<ServerId> = disaster.victims.keys().copied().filter(is_listed).collect();
        let servers: BTreeSet<ServerId> = match disaster.habit {
            Habit::Recovers if !has_no_copy => BTreeSet::new(),
            Habit::DeclaresAll | Habit::Recovers => listed.clone(),
            Habit::DeclaresOne => listed.first().copied().into_iter().collect(),
        };
        if !servers.is_empty() {
            self.meta.command(&mut self.env, Command::DeclareDead { servers: servers.clone(), time_ms });
            return self.try_to_return(disaster, &servers);
        }
        let tablets = plans.into_iter().flatten().collect();
        self.meta.command(&mut self.env, Command::RecoverUnclean { tablets, time_ms });
        for server in listed {
            self.meta.command(&mut self.env, Command::SetDuty { server, duty: Duty::Leaves });
            self.meta.command(&mut self.env, Command::ForgetServer { server });
        }
        Ok(())
    }

    /// I20: servers that were declared dead reach the masters again, and are refused.
    fn try_to_return(
        &mut self,
        disaster: &mut Disaster,
        servers: &BTreeSet<ServerId>,
    ) -> Result<(), Violation> {
        self.endure(disaster, SECOND_US / 10)?;
        let state = self.meta.replay();
        // A crash of the masters may have lost the command.
        for id in servers.iter().filter(|id| state.is_dead(**id) || state.server(**id).is_none()) {
            let victim = disaster.victims[id];
            self.env.network.join(Address::Server(victim), Address::Meta);
            self.env.network.join(Address::Meta, Address::Server(victim));
            let restarts = !disaster.keep_running && self.servers[victim].disk.registry.identity.is_some();
            if restarts {
                self.servers[victim].is_buried = false;
                self.servers[victim].start(&mut self.env);
            }
            self.endure(disaster, if restarts { SECOND_US / 2 } else { 3 * SECOND_US })?;
            let has_registered = restarts && self.servers[victim].server_run().is_some();
            if has_registered || self.meta.usable().contains(id) {
                let detail = format!("{id} was declared dead, and the masters accept it");
                return Err(Violation { invariant: "I20 a dead server never returns".into(), detail });
            }
            self.bury(victim);
        }
        Ok(())
    }
}
