//! Masters that come and go while messages are lost, masters restart, and those that were removed live on.
//! And masters of two releases, while a cluster is upgraded.
//!
//! With the feature `mutations` the bugs of `Mutation::OF_MASTERS` must be found.

use super::*;
use ebla_kernel::ids::{Attempt, JobId};
use ebla_kernel::meta::{ClusterId, MasterStep, RegisterServer, Rejection, RestoreStep, State, VoterChange};
use raft::eraftpb::EntryType;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};
use tempfile::TempDir;
use tokio::sync::mpsc;

/// The masters that form the cluster.
const FOUNDERS: [u64; 3] = [1, 2, 3];

/// Rounds in which things go wrong, and in which they must be well again.
const ROUNDS: usize = 600;

struct Running {
    node: Node,
    sent: BTreeMap<u64, mpsc::Receiver<Message>>,
}

impl Running {
    /// One turn of the thread's loop.
    fn turn(&mut self) {
        self.node.hear_of_messages();
        self.node.ready().unwrap();
        let (own, peers) = (self.node.id, self.node.roster.all());
        peers.keys().filter(|peer| **peer != own).for_each(|peer| self.reach(*peer));
    }

    /// Opens the way to a master unless there is one.
    fn reach(&mut self, peer: u64) {
        if self.sent.get(&peer).is_none_or(mpsc::Receiver::is_closed) {
            self.sent.insert(peer, self.node.outbox.queue_to(peer, 100));
        }
    }

    fn leads(&self) -> bool {
        self.node.raw.raft.state == StateRole::Leader
    }
}

struct World {
    place: TempDir,
    rng: StdRng,
    /// The version of the cluster that all masters know when they form it.
    founding: ClusterVersion,
    /// Masters that run release 0.5.0 now, as far as that concerns what they can read.
    older: BTreeSet<u64>,
    running: BTreeMap<u64, Running>,
    /// Who led each term.
    leaders: BTreeMap<u64, u64>,
    /// What the state was after each command.
    hashes: BTreeMap<u64, u64>,
    /// Servers whose registration waits for its answer, and those that got it.
    asked: Vec<(u64, oneshot::Receiver<Result<Reply, NoAnswer>>)>,
    registered: BTreeSet<u64>,
}

impl World {
    fn new(seed: u64, founding: ClusterVersion) -> Self {
        let mut world = Self {
            place: tempfile::tempdir().unwrap(),
            rng: StdRng::seed_from_u64(seed),
            founding,
            older: BTreeSet::new(),
            running: BTreeMap::new(),
            leaders: BTreeMap::new(),
            hashes: BTreeMap::new(),
            asked: Vec::new(),
            registered: BTreeSet::new(),
        };
        FOUNDERS.into_iter().for_each(|id| world.start(id));
        world
    }

    /// Starts a master, perhaps again.
    fn start(&mut self, id: u64) {
        self.running.remove(&id);
        let dir = self.place.path().join(id.to_string());
        let (storage, state) = Storage::open(&dir, FOUNDERS.to_vec(), false).unwrap();
        let founders = FOUNDERS.map(|id| (id, format!("h:{id}"))).into();
        let roster = Arc::new(Roster::new(founders, state.master_group()));
        let (run, founding) = (self.rng.random(), Some(self.founding));
        let options = Options { id, roster, run, snapshot_entries: 25, founding };
        let node = Node::new(options, storage, Arc::new(View::new(state)), Outbox::default()).unwrap();
        self.running.insert(id, Running { node, sent: BTreeMap::new() });
    }

    /// Time passes for all masters, and messages arrive or are lost.
    fn round(&mut self, loss: f64) {
        let mut messages = Vec::new();
        for (id, running) in &mut self.running {
            running.node.tick();
            running.turn();
            for sent in running.sent.values_mut() {
                while let Ok(message) = sent.try_recv() {
                    // Also of one that is lost later the transport says that it has left.
                    running.node.outbox.note_left(&message);
                    messages.push(message);
                }
            }
            if running.leads() {
                let term = running.node.raw.raft.term;
                let first = *self.leaders.entry(term).or_insert(*id);
                assert_eq!(first, *id, "two masters lead term {term}");
                assert!(running.node.raw.raft.promotable(), "master {id} has no vote and leads");
            }
            let state = running.node.view.state();
            let hash = state_hash(&state);
            assert_eq!(*self.hashes.entry(state.applied()).or_insert(hash), hash, "master {id} differs");
        }
        for message in messages {
            let is_read = !self.older.contains(&message.to) || is_read_by_0_5(&message);
            assert!(is_read, "release 0.5.0 does not know {message:?}");
            let is_lost = self.rng.random_bool(loss);
            if let Some(to) = self.running.get_mut(&message.to).filter(|_| !is_lost) {
                // As the transport does: a new master may not know yet which others there are.
                to.reach(message.from);
                to.node.take(Input::Message(Box::new(message))).unwrap();
            }
        }
        self.asked.retain_mut(|(number, answer)| match answer.try_recv() {
            Ok(Ok(Reply::Registered(_))) => {
                self.registered.insert(*number);
                false
            }
            Ok(_) | Err(oneshot::error::TryRecvError::Closed) => false,
            Err(oneshot::error::TryRecvError::Empty) => true,
        });
        self.start_new();
    }

    /// A master begins that a cluster has given an id.
    fn start_new(&mut self) {
        let mut members = BTreeSet::new();
        for running in self.running.values() {
            if let Some(group) = running.node.view.state().master_group() {
                members.extend(group.members().map(|(id, _)| id));
            }
        }
        for id in members {
            if !self.running.contains_key(&id) {
                self.start(id);
            }
        }
    }

    /// Something is asked of a master that leads, or believes so.
    fn ask(&mut self, number: u64) {
        let leading: Vec<u64> =
            self.running.iter().filter(|(_, running)| running.leads()).map(|(id, _)| *id).collect();
        let Some(leader) = leading.last() else { return };
        let node = &mut self.running.get_mut(leader).unwrap().node;
        let is_formed = node.view.state().cluster_id().is_some();
        let last = node.view.state().master_group().map_or(3, |group| group.last_id());
        let (reply, answer) = oneshot::channel();
        if !is_formed {
            let masters = FOUNDERS.map(|id| (id, id)).into();
            node.propose(&Command::InitCluster { cluster_id: ClusterId(7), masters }, reply);
            return;
        }
        if self.rng.random_bool(0.7) {
            node.propose(&Command::RegisterServer(server(number)), reply);
            self.asked.push((number, answer));
            return;
        }
        let id = self.rng.random_range(1..=last);
        let step = match self.rng.random_range(0..4) {
            0 | 1 if last < 9 => MasterStep::Admit {
                address: format!("h:{}", last + 1),
                directory: last + 1,
                instead_of: self.rng.random_bool(0.5).then_some(id),
            },
            2 => MasterStep::GiveUp { master: id },
            _ => MasterStep::Switch { change: VoterChange { comes: None, goes: Some(id) } },
        };
        node.take_step(step);
    }

    /// What the leading master answers to a command.
    fn answer(&mut self, command: &Command) -> Reply {
        let (reply, mut answer) = oneshot::channel();
        let leader = self
            .running
            .values_mut()
            .filter(|running| running.leads())
            .max_by_key(|it| it.node.applied)
            .unwrap();
        leader.node.propose(command, reply);
        for _ in 0..ROUNDS {
            self.round(0.0);
            if let Ok(answered) = answer.try_recv() {
                return answered.unwrap();
            }
        }
        panic!("no answer to {command:?}");
    }

    /// Whether a master leads, nothing changes, and all that vote have everything.
    fn is_well(&self) -> bool {
        let has_all = |leader: &Running, id: &u64| {
            let node = &self.running[id].node;
            node.applied == leader.node.applied && node.raw.raft.leader_id == leader.node.id
        };
        self.running.values().filter(|running| running.leads()).any(|leader| {
            let state = leader.node.view.state();
            let group = state.master_group();
            let voters = group.map_or_else(|| FOUNDERS.into(), |group| group.voters().clone());
            let is_settled = group.is_none_or(|group| group.change().is_none());
            is_settled && voters.contains(&leader.node.id) && voters.iter().all(|id| has_all(leader, id))
        })
    }
}

/// Whether a master of release 0.5.0 understands all of a message.
fn is_read_by_0_5(message: &Message) -> bool {
    let is_read = |entry: &Entry| {
        let format = entry.data.first().copied().unwrap_or_default();
        entry.entry_type != EntryType::EntryNormal as i32 || format <= 16
    };
    let snapshot = message.snapshot.as_ref().filter(|snapshot| !is_empty(snapshot));
    message.entries.iter().all(is_read) && snapshot.is_none_or(|snapshot| snapshot.data.get(8) == Some(&14))
}

fn server(number: u64) -> RegisterServer {
    RegisterServer::first(number, "h:1")
}

impl World {
    /// Lets things go wrong for a while. `chance` brings something about in some rounds.
    fn rage(&mut self, chance: impl Fn(&mut Self)) {
        for round in 0..ROUNDS {
            self.round(0.05);
            if round % 5 == 0 {
                self.ask(round as u64 + 1);
            }
            if round % 70 == 69 {
                chance(self);
            }
        }
    }

    /// A master of chance.
    fn draw(&mut self) -> u64 {
        let ids: Vec<u64> = self.running.keys().copied().collect();
        ids[self.rng.random_range(0..ids.len())]
    }

    /// Lets everything come to rest, and checks that nothing acknowledged is lost. Gives the newest state.
    fn calm(&mut self) -> State {
        let is_healed = (0..ROUNDS).any(|_| {
            self.round(0.0);
            self.is_well()
        });
        assert!(is_healed, "the masters do not come to rest");
        let leader = self.running.values().filter(|running| running.leads()).max_by_key(|it| it.node.applied);
        let state = leader.unwrap().node.view.state().clone();
        let known: BTreeSet<u64> = state.servers().map(|server| server.disk_generation.0).collect();
        assert!(self.registered.len() > 20 && self.registered.is_subset(&known), "acknowledged commands");
        state
    }
}

fn come_and_go(seed: u64) {
    let mut world = World::new(seed, ClusterVersion::NEWEST);
    world.rage(|world| {
        let id = world.draw();
        world.start(id);
    });
    let state = world.calm();
    assert!(state.master_group().is_some_and(|group| group.last_id() > 3), "seed {seed} changes nothing");
}

/// Masters are replaced by those of the other release, up and down, before the upgrade is finalized.
fn upgrade(seed: u64) {
    let mut world = World::new(seed, ClusterVersion::OLDEST);
    world.older = FOUNDERS.into();
    let step = RestoreStep::FallBack { backup: String::new() };
    let new = Command::ChangeRestore { job: JobId(1), attempt: Attempt(1), step };
    world.rage(|world| {
        let id = world.draw();
        if !world.older.remove(&id) {
            world.older.insert(id);
        }
        world.start(id);
    });
    assert_eq!(world.calm().cluster_version(), ClusterVersion::OLDEST);
    assert_eq!(world.answer(&new), Reply::Rejected(Rejection::NeedsVersion(ClusterVersion::NEWEST)));
    for id in std::mem::take(&mut world.older) {
        world.start(id);
    }
    world.calm();
    assert_eq!(world.answer(&Command::Finalize { version: ClusterVersion::NEWEST }), Reply::Done);
}

#[test]
fn while_masters_come_and_go_one_leads_and_nothing_acknowledged_is_lost() {
    (1..=ebla_tiers::size(1, 2)).for_each(come_and_go);
}

#[test]
fn masters_of_the_release_before_read_everything_until_an_upgrade_is_finalized() {
    upgrade(1);
}

#[cfg(feature = "mutations")]
#[test]
fn every_seeded_bug_is_found() {
    use ebla_kernel::mutation::{Mutation, seed_bug};
    for mutation in Mutation::OF_MASTERS {
        let found = (1..=20).find(|seed| {
            let run = std::panic::catch_unwind(|| {
                seed_bug(Some(mutation));
                come_and_go(*seed);
                upgrade(*seed);
            });
            seed_bug(None);
            run.is_err()
        });
        println!("{mutation:?}: {found:?}");
        assert!(found.is_some(), "{mutation:?} was not found");
    }
}

#[test]
fn below_the_oldest_version_a_master_neither_leads_nor_writes_until_it_migrates() {
    let mut world = World::new(1, ClusterVersion::FOURTH);
    (0..ROUNDS / 4).for_each(|_| world.round(0.0));
    let leaders = |world: &World| world.running.values().filter(|it| it.node.view.role().leading).count();
    let elected = world.running.values_mut().find(|running| running.leads()).unwrap();
    let (reply, mut answer) = oneshot::channel();
    elected.node.propose(&Command::PauseBalancer { paused: true }, reply);
    assert!(matches!(answer.try_recv(), Ok(Err(NoAnswer::NotLeader))));
    assert_eq!((elected.node.raw.store().command_format(), leaders(&world)), (0, 0));
    assert_eq!(world.answer(&Command::Finalize { version: ClusterVersion::OLDEST }), Reply::Done);
    assert_eq!(leaders(&world), 1);
}

#[test]
fn a_removed_master_notices_that_it_has_no_leader() {
    let mut world = World::new(1, ClusterVersion::NEWEST);
    while !world.running.values().any(Running::leads) {
        world.round(0.0);
    }
    let masters = FOUNDERS.map(|id| (id, id)).into();
    let formed = world.answer(&Command::InitCluster { cluster_id: ClusterId(7), masters });
    assert_eq!(formed, Reply::Initialized(ClusterId(7)));
    let step = MasterStep::Switch { change: VoterChange { comes: None, goes: Some(3) } };
    let founders = FOUNDERS.map(|id| (id, format!("h:{id}"))).into();
    let remove = Command::ChangeMasters { founders, step };
    assert!(matches!(world.answer(&remove), Reply::Masters(_)));
    // The others no longer speak to master 3. It must notice, to ask them why and to end.
    let has_noticed = (0..ROUNDS).any(|_| {
        world.round(0.0);
        world.running[&3].node.view.role().leader.is_none()
    });
    assert!(has_noticed);
}
