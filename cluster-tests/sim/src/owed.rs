//! What a server owes as a deposed leader, as `tabletserver/src/tablet/owed.rs` does it: what only a copy has
//! that goes is named in the loss ledger before, and the metadata is told when nothing is left.

use super::disk::{CopyState, Replica};
use super::env::Env;
use super::network::{Address, Assignments, Message};
use super::server::Server;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Epoch, Pos, ServerId, ServerRun, TabletId};
use ebla_kernel::meta::{Owed, State};
use ebla_kernel::mutated;
use ebla_kernel::tablet::truncate::alone_after;

impl Server {
    /// Takes what the metadata says of the tablets that it names.
    pub(super) fn hear_owed(&mut self, message: &Assignments) {
        let Some(run) = &mut self.run else { return };
        let is_named = |id: &TabletId| {
            message.removed.contains(id) || message.assignments.iter().any(|assigned| assigned.tablet == *id)
        };
        run.owed.retain(|id, _| !message.full && !is_named(id));
        run.owed.extend(message.owed.iter().cloned());
    }

    /// Names what only this copy has, before it goes.
    pub(super) fn enter_owed(&mut self, env: &mut Env, id: TabletId) {
        let owed = self.run.as_ref().and_then(|run| run.owed.get(&id));
        let copy = self.disk.registry.replicas.get(&id);
        let is_it = |owed: &&Owed| copy.is_some_and(|copy| is_log(copy) && copy.id == owed.replica);
        let Some(owed) = owed.filter(is_it) else { return };
        if mutated!(OwedForgotten) {
            return;
        }
        let (epochs, shared) = (env.watch.oracle.story(id).epochs_of(self.index), owed.shared());
        if let Some(seq) = alone_after(&epochs, owed.epoch, shared) {
            let pos = Pos { seq, ..shared };
            self.note_loss(env, id, LogEnd { pos, ..LogEnd::default() });
        }
    }

    /// Says of which tablets nothing is left here that others lack.
    pub(super) fn report_settled(&mut self, env: &mut Env, name: ServerRun) {
        let Some(run) = &mut self.run else { return };
        let (copies, replicas) = (&run.copies, &self.disk.registry.replicas);
        let is_settled = |id: &TabletId, owed: &Owed| {
            let stays = replicas.get(id).is_some_and(|copy| is_log(copy) && copy.id == owed.replica);
            let last = copies.get(id).and_then(|copy| copy.core.epochs().last().copied());
            !stays || last.is_some_and(|(epoch, _)| epoch > owed.epoch)
        };
        let settled = run.owed.extract_if(.., |id, owed| is_settled(id, owed));
        let tablets: Vec<(TabletId, Epoch)> = settled.map(|(id, owed)| (id, owed.epoch)).collect();
        if !tablets.is_empty() {
            env.send(self.address(), Address::Meta, Message::Settled { run: name, tablets });
        }
    }
}

/// What a server is told that it owes: of these tablets, or of all.
pub(super) fn owed(state: &State, server: ServerId, tablets: Option<&[TabletId]>) -> Vec<(TabletId, Owed)> {
    state.owed_by(server, tablets).into_iter().map(|(id, owed)| (id, owed.clone())).collect()
}

/// Whether the log of a copy says anything.
fn is_log(copy: &Replica) -> bool {
    copy.state == CopyState::Active
}
