//! How a server presents itself: with what it has seen of metadata, and what it holds.

use super::disk::{CopyState, Replica};
use super::env::Env;
use super::network::{Address, Message, Presence, Registration};
use super::server::{Copy, Server};
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::HeldReplica;

impl Server {
    pub(super) fn present(&self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let registration = Registration {
            server: self.index,
            identity: self.disk.registry.identity,
            disk_generation: self.disk.generation,
            boot_id: run.boot_id,
            starts: run.number,
            runs: self.disk.runs.clone(),
            clock: self.clocks(env),
            presence: self.presence(env),
        };
        env.send(self.address(), Address::Meta, Message::Register(registration));
    }

    /// Whether every copy that should be here is, and leads or follows a leader. A stream that
    /// lost nothing would have told which should; here messages get lost one by one.
    pub(super) fn is_content(&self, env: &Env) -> bool {
        let Some(run) = &self.run else { return false };
        let now = self.now(env);
        let is_well = |copy: &Copy| {
            run.lease(now, copy.core.id()).is_some()
                || (copy.core.follows().is_some() && run.pledges.hears(env.now_us, copy))
        };
        let is_coming = |id: &TabletId| run.copies.contains_key(id) || run.building.contains_key(id);
        let mut routes = env.directory.routes.iter();
        let has_all = routes.all(|route| is_coming(&route.tablet) || !route.is_on(self.index));
        let is_wanted = |(id, replica): (&TabletId, &Replica)| {
            env.directory.route(*id).is_some_and(|route| route.copies.contains_key(&replica.id))
        };
        let has_more = !self.disk.registry.replicas.iter().all(is_wanted);
        let knows = |copy: &Copy| {
            let (Some(_), Some(assignment)) = (copy.core.leading(), &copy.assignment) else { return true };
            env.directory.route(copy.core.id()).is_none_or(|route| {
                route.copies.keys().eq(assignment.membership.members.keys())
                    && route.aborted == assignment.aborted
            })
        };
        let mut copies = run.copies.values();
        has_all && !has_more && !run.copies.is_empty() && copies.all(|copy| is_well(copy) && knows(copy))
    }

    /// What a session begins with.
    pub(super) fn presence(&self, env: &Env) -> Presence {
        let registry = &self.disk.registry;
        let held = registry.replicas.iter().filter(|(_, replica)| replica.state != CopyState::Tombstoned);
        let copy =
            |(tablet, replica): (&TabletId, &Replica)| HeldReplica { tablet: *tablet, replica: replica.id };
        Presence { newest: registry.newest, held: held.map(copy).collect(), said_us: env.now_us }
    }
}
