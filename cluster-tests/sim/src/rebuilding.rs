//! The loss of all masters: a new metadata node begins with what the tablet servers kept, as after `ebla
//! masters rebuild`. What the old one did last, no server may have heard.

use super::env::{Directory, Env};
use super::meta::{MetaNode, apply_next};
use super::network::Address;
use super::rng::Rng;
use super::world::{LATE_US, World};
use crate::invariants::{Observation, Violation};
use ebla_kernel::meta::{
    Command, HeldReplica, NewMaster, Reign, Seen, State, best_kept, encode_snapshot, journal_entry,
    journal_with, read_journal, state_hash,
};

/// For how long at most no server hears the masters before they are lost.
const UNHEARD_US: u64 = 1_000_000;

impl World {
    /// Lets all masters be lost in the middle of the faults, if the seed wants that.
    pub(super) fn lose_masters(&mut self) -> Result<(), Violation> {
        let Some(lost_us) = self.env.profile.masters_lost_us else { return Ok(()) };
        let unheard_us = self.env.rng.below(UNHEARD_US);
        self.run_until(lost_us.saturating_sub(unheard_us), |_| false)?;
        let ways: Vec<Address> = (0..self.servers.len()).map(Address::Server).collect();
        ways.iter().for_each(|to| self.env.network.cut(Address::Meta, *to));
        self.run_until(lost_us, |_| false)?;
        ways.iter().for_each(|to| self.env.network.join(Address::Meta, *to));
        // Without a table there is nothing to rebuild.
        if self.env.directory.routes.is_empty() { Ok(()) } else { self.rebuild_metadata() }
    }

    /// All masters lose their disks. When the servers have heard nothing of them for a while, new metadata is
    /// made of what these have.
    pub(super) fn rebuild_metadata(&mut self) -> Result<(), Violation> {
        self.env.say(|| "all masters are lost for good".into());
        self.meta.crash(&mut self.env);
        self.meta.is_lost = true;
        let silent_us = self.env.now_us + LATE_US;
        self.run_until(silent_us, |_| false)?;
        let registries = self.servers.iter().map(|server| &server.disk.registry);
        let seen: Vec<Seen> = registries
            .map(|registry| Seen {
                newest: registry.newest,
                server: registry.identity.map(|(_, server)| server),
                replicas: Vec::new(),
            })
            .collect();
        let rng = &mut self.env.rng;
        let kept: Vec<State> = seen.iter().map(|seen| self.meta.kept_by(rng, seen)).collect();
        let Some(best) = best_kept(&kept, &seen).cloned() else { return Ok(()) };
        self.meta.begin_with(&mut self.env, best);
        Ok(())
    }
}

impl MetaNode {
    /// The metadata that the whole log gives.
    pub(super) fn replay(&self) -> State {
        let mut state = self.base.clone();
        for command in &self.log {
            apply_next(&mut state, read(command));
        }
        state
    }

    /// The metadata in the file of a server: everything that it was told of, and perhaps more.
    fn kept_by(&self, rng: &mut Rng, seen: &Seen) -> State {
        let told = seen.newest.map_or(0, |newest| newest.index.saturating_sub(self.base.applied()));
        let told = usize::try_from(told).expect("a short log").min(self.log.len());
        let mut file = journal_with(&encode_snapshot(&self.base));
        let commands = self.log.iter().take(told + rng.index(self.log.len() + 1 - told));
        for (index, command) in (self.base.applied() + 1..).zip(commands) {
            file.extend(journal_entry(index, command));
        }
        read_journal(&file).expect("it was written by this version")
    }

    /// Starts a new node with the metadata that a server kept.
    fn begin_with(&mut self, env: &mut Env, mut kept: State) {
        let all = self.replay();
        // The oracle remembers every name, also one that no server has heard: none is given to another.
        while lacks_names(&kept, &all) {
            let next = usize::try_from(kept.applied() - self.base.applied()).expect("a short log");
            apply_next(&mut kept, read(&self.log[next]));
        }
        env.say(|| format!("new metadata begins with {} of {} commands", kept.applied(), all.applied()));
        let (directory, reign) = (env.rng.draw(), Reign(env.rng.draw()));
        let time_ms = env.now_us / 1_000;
        kept.refound(NewMaster { address: "meta".to_owned(), directory, reign, time_ms });
        self.log.clear();
        self.hash = state_hash(&kept);
        (env.directory, env.metadata_changed) = (Directory::of(&kept), true);
        env.watch.rebuilt();
        env.observe(&Observation::Metadata(&kept));
        (self.base, self.is_lost) = (kept, false);
        self.start(env);
    }
}

fn read(command: &[u8]) -> Command {
    Command::decode(command).expect("it was written by this version")
}

/// Whether metadata has yet to give names that later metadata has.
fn lacks_names(state: &State, later: &State) -> bool {
    let copies = later.tablets().flat_map(|tablet| {
        tablet.replicas.iter().map(move |copy| HeldReplica { tablet: tablet.id, replica: copy.id })
    });
    let server = later.servers().map(|server| server.id).max();
    state.lacks(&Seen { newest: None, server, replicas: copies.collect() })
}
