//! Registration: which server a process is, which run of it, and on which disk.
//!
//! A server is bound to its data directory, never to its address. Each process run is a new
//! incarnation; the same run asking again is not.
//!
//! A run follows the newest one that is known only if its directory has taken part in that one. So
//! the directory keeps which runs it had ([`Runs`]), and a run is refused once another one is known
//! that its directory has not seen. That is a registration that comes late, whose process has
//! ended: to take it for a newer run would end the living one's leases. Or it is a copy of the
//! directory that lacks what was written since. Such a copy is refused however often it is started:
//!
//! ```text
//! directory: run 1 ─▶ run 2 ─▶ run 3           masters know: run 3
//!               └ copy ─▶ run 4: has seen 1, not 3 ─▶ refused, and so is every later run of the copy
//! ```
//!
//! Directories of release 0.1.0 only count their starts. Until one has registered with its runs
//! once, a start counts if it is later than the newest one known.

use super::command::RegisterServer;
use super::rejection::Rejection;
use super::reply::{Changes, Registered, Reply};
use super::state::{ClusterId, Duty, Server, State};
use crate::ids::{Incarnation, TabletId};
use crate::limits::{RUNS_KEPT_MAX, SERVER_TEXT_BYTES_MAX, SERVERS_MAX};
use crate::mutated;
use borsh::{BorshDeserialize, BorshSerialize};

/// The runs that a data directory has seen, by their random numbers. A copy of the directory has
/// the same ones, and from then on others.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Runs {
    /// The latest that heard that they are registered, the newest last. The masters may know an
    /// earlier one when they were put back from a copy themselves.
    pub registered: Vec<u64>,
    /// Those that have asked since, the newest last. Any of them may be registered: its answer was
    /// lost, or it ended before it came.
    pub tried: Vec<u64>,
}

impl Runs {
    /// A run is about to ask. This must be durable before it does.
    pub fn begin(&mut self, run: u64) {
        if self.registered.last() != Some(&run) && !self.tried.contains(&run) {
            push(&mut self.tried, run);
        }
    }

    /// A run heard that it is registered. This must be durable before it serves.
    pub fn registered(&mut self, run: u64) {
        self.tried.clear();
        if self.registered.last() != Some(&run) {
            push(&mut self.registered, run);
        }
    }

    /// Whether the directory of `register` has seen the run that `server` is known by.
    fn include(&self, server: &Server, register: &RegisterServer) -> bool {
        self.registered.contains(&server.boot_id)
            || self.tried.contains(&server.boot_id)
            || (self.registered.is_empty() && register.starts > server.starts)
    }
}

/// Appends a run; the oldest goes when there are too many.
fn push(runs: &mut Vec<u64>, run: u64) {
    if runs.len() >= RUNS_KEPT_MAX {
        runs.remove(0);
    }
    runs.push(run);
}

/// Registers a server process.
pub(super) fn register_server(
    state: &mut State,
    register: RegisterServer,
    runs: &Runs,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    let cluster_id = check_registration(state, &register)?;
    let known = known(state, &register);
    if let (None, Some(id)) = (known, register.server_id) {
        // Ids are given once, so one that was given and has no record was removed.
        return Err(if id < state.next.server {
            Rejection::ServerRemoved(id)
        } else {
            Rejection::UnknownServer(id)
        });
    }
    let server = match known.cloned() {
        Some(server) if state.is_dead(server.id) && !mutated!(DeadServerReturns) => {
            return Err(Rejection::ServerRemoved(server.id));
        }
        Some(server) if server.boot_id == register.boot_id => server,
        Some(server) if !runs.include(&server, &register) && !mutated!(StartsUnchecked) => {
            return Err(Rejection::Superseded(Box::new(server)));
        }
        Some(server) => restarted(state, server, register, changes),
        None => new_server(state, register)?,
    };
    if state.server(server.id) != Some(&server) {
        changes.servers.insert(server.id);
        state.insert_server(server.clone());
    }
    Ok(Reply::Registered(Registered { cluster_id, server }))
}

/// The server that a process says to be.
fn known<'a>(state: &'a State, register: &RegisterServer) -> Option<&'a Server> {
    let by_directory = || state.index.generations.get(&register.disk_generation).copied();
    register.server_id.or_else(by_directory).and_then(|id| state.server(id))
}

fn check_registration(state: &State, register: &RegisterServer) -> Result<ClusterId, Rejection> {
    let ours = state.cluster_id.ok_or(Rejection::NotFormed)?;
    match register.cluster_id {
        Some(theirs) if theirs != ours => return Err(Rejection::WrongCluster { ours, theirs }),
        Some(_) | None => {}
    }
    if register.address.len().max(register.zone.len()) > SERVER_TEXT_BYTES_MAX {
        return Err(Rejection::TextTooLong);
    }
    Ok(ours)
}

/// A known server in a new run, perhaps on another disk.
fn restarted(state: &mut State, server: Server, register: RegisterServer, changes: &mut Changes) -> Server {
    if server.disk_generation != register.disk_generation {
        state.index.generations.remove(&server.disk_generation);
    }
    let restarted = Server {
        id: server.id,
        address: register.address,
        zone: register.zone,
        ordinal: server.ordinal,
        incarnation: server.incarnation.next(),
        disk_generation: register.disk_generation,
        boot_id: register.boot_id,
        starts: register.starts,
        registered_ms: register.time_ms,
        duty: server.duty,
    };
    mark_lost(state, &restarted, changes);
    restarted
}

/// Copies on a disk, or in a process, that is gone answer no poll and never lead; they stay in
/// the in-sync set for the quota (m14, m16).
fn mark_lost(state: &mut State, server: &Server, changes: &mut Changes) {
    let ids: Vec<TabletId> = state.tablets_on(server.id).map(|tablet| tablet.id).collect();
    for id in ids {
        let Some(tablet) = state.tablets.get_mut(&id) else { continue };
        for replica in tablet.replicas.iter_mut().filter(|replica| replica.server == server.id) {
            if !server.has(replica.generation) && !replica.lost {
                replica.lost = true;
                changes.tablets.insert(id);
            }
        }
    }
}

fn new_server(state: &mut State, register: RegisterServer) -> Result<Server, Rejection> {
    if state.servers.len() >= SERVERS_MAX {
        return Err(Rejection::LimitReached("servers"));
    }
    let id = state.next.server;
    let ordinal = state.next.ordinal;
    state.next.server = id.next();
    state.next.ordinal = ordinal.next();
    Ok(Server {
        id,
        address: register.address,
        zone: register.zone,
        ordinal,
        incarnation: Incarnation(1),
        disk_generation: register.disk_generation,
        boot_id: register.boot_id,
        starts: register.starts,
        registered_ms: register.time_ms,
        duty: Duty::Serves,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{Command, apply};
    use std::collections::BTreeMap;

    /// A data directory, and which registered run was the last that it was there for.
    #[derive(Clone, Default)]
    struct Directory {
        runs: Runs,
        starts: u64,
        is_part_of: Option<u64>,
    }

    /// What comes of the start of a process.
    #[derive(Clone, Copy, Debug)]
    enum Start {
        /// It ends before the masters hear of it.
        Unheard,
        /// It ends before it hears their answer.
        Unanswered,
        Whole,
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Start(usize, Start),
        /// The second directory becomes a copy of the first.
        Copy,
    }

    const STEPS: [Step; 7] = [
        Step::Start(0, Start::Unheard),
        Step::Start(0, Start::Unanswered),
        Step::Start(0, Start::Whole),
        Step::Start(1, Start::Unheard),
        Step::Start(1, Start::Unanswered),
        Step::Start(1, Start::Whole),
        Step::Copy,
    ];

    #[derive(Clone)]
    struct World {
        state: State,
        directories: [Directory; 2],
        runs: u64,
        /// The newest run that was registered.
        newest: Option<u64>,
    }

    impl World {
        /// A cluster with a server. Its directory is of release 0.1.0 or of this one.
        fn new(counts_only: bool) -> Self {
            let mut state = State::default();
            let init = Command::InitCluster { cluster_id: ClusterId(1), masters: BTreeMap::new() };
            let _ = apply(&mut state, 1, init);
            let mut world = Self {
                state,
                directories: [Directory::default(), Directory::default()],
                runs: 0,
                newest: None,
            };
            world.step(Step::Start(0, Start::Whole));
            if counts_only {
                world.directories[0].runs = Runs::default();
            }
            world.step(Step::Copy);
            world
        }

        fn step(&mut self, step: Step) {
            match step {
                Step::Copy => self.directories[1] = self.directories[0].clone(),
                Step::Start(at, start) => self.start(at, start),
            }
        }

        fn start(&mut self, at: usize, start: Start) {
            self.runs += 1;
            let (run, directory) = (self.runs, &mut self.directories[at]);
            // As `tabletserver/src/storage/identity.rs` counts them.
            if !directory.runs.registered.is_empty() || directory.runs.tried.is_empty() {
                directory.starts += 1;
            }
            directory.runs.begin(run);
            if matches!(start, Start::Unheard) {
                return;
            }
            let first = RegisterServer::first(5, "h:1");
            let register = RegisterServer { boot_id: run, starts: directory.starts, ..first };
            let command = Command::RegisterRun(register, directory.runs.clone());
            let (reply, _) = apply(&mut self.state, self.runs + 1, command);
            let is_taken = matches!(reply, Reply::Registered(_));
            assert_eq!(is_taken, directory.is_part_of == self.newest, "run {run} of directory {at}");
            if is_taken {
                (self.newest, directory.is_part_of) = (Some(run), Some(run));
                if matches!(start, Start::Whole) {
                    directory.runs.registered(run);
                }
            }
        }
    }

    /// Two directories start in any order: a run is taken exactly if its directory took part in the newest
    /// run.
    #[test]
    fn only_the_directory_of_the_newest_run_goes_on() {
        for counts_only in [false, true] {
            let mut worlds = vec![World::new(counts_only)];
            for _ in 0..5 {
                worlds = worlds
                    .iter()
                    .flat_map(|world| STEPS.map(|step| (world, step)))
                    .map(|(world, step)| {
                        let mut world = world.clone();
                        world.step(step);
                        world
                    })
                    .collect();
            }
            assert_eq!(worlds.len(), STEPS.len().pow(5));
        }
    }

    #[test]
    fn an_old_copy_is_refused_however_often_it_is_started() {
        for counts_only in [false, true] {
            let mut world = World::new(counts_only);
            world.step(Step::Start(0, Start::Whole));
            for _ in 0..3 * RUNS_KEPT_MAX {
                world.step(Step::Start(1, Start::Whole));
            }
            world.step(Step::Start(0, Start::Whole));
            assert_eq!(world.newest, Some(world.runs));
        }
    }

    /// It is the masters that lack something then, not the directory.
    #[test]
    fn a_directory_is_taken_by_masters_that_were_put_back_from_a_copy() {
        let mut world = World::new(false);
        let (state, newest) = (world.state.clone(), world.newest);
        (0..5).for_each(|_| world.step(Step::Start(0, Start::Whole)));
        (world.state, world.newest, world.directories[0].is_part_of) = (state, newest, newest);
        world.step(Step::Start(0, Start::Whole));
        assert_eq!(world.newest, Some(world.runs));
    }
}
