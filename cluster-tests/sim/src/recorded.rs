//! What the records of a server's registry mean to the invariants, once they are durable.

use super::disk::{Built, CopyState, RegistryChange, Replica};
use super::env::Env;
use super::server::Server;
use crate::invariants::{Observation, Reshaped};
use ebla_kernel::ids::TabletId;

impl Server {
    /// What a change of the registry, now that it is durable, means to the invariants.
    pub(super) fn show_change(&self, env: &mut Env, change: &RegistryChange) {
        let server = self.index;
        match change {
            RegistryChange::Cut(tablet, intent) => self.show_cut(env, *tablet, intent.keep),
            RegistryChange::Replica(tablet, Replica { id, state: CopyState::Building(_), .. }) => {
                let (tablet, replica) = (*tablet, *id);
                env.observe(&Observation::Reshaped(Reshaped::Begins { tablet, server, replica }));
            }
            RegistryChange::Switch(switch) => {
                let children: Vec<TabletId> = switch.children.iter().map(|(id, _)| *id).collect();
                let (parents, children) = (&switch.parents[..], &children[..]);
                env.observe(&Observation::Reshaped(Reshaped::Switched { parents, server, children }));
            }
            RegistryChange::Built(Built { tablet, end, .. }) => {
                let (tablet, end) = (*tablet, *end);
                env.observe(&Observation::Reshaped(Reshaped::Built { tablet, server, end }));
            }
            RegistryChange::Tombstone(tablet) => {
                let registry = &self.disk.registry;
                let (tablet, kept) = (*tablet, &registry.lost_of(*tablet)[..]);
                if let Some(replica) = registry.replicas.get(&tablet).map(|replica| replica.id) {
                    env.observe(&Observation::Reshaped(Reshaped::Removed { tablet, server, replica, kept }));
                }
            }
            RegistryChange::TokenFloor(_, floor_ms) => env.tokens_are_forgotten(*floor_ms),
            RegistryChange::RetiredForgotten(gone) => {
                gone.iter().for_each(|(_, floor)| env.tokens_are_forgotten(*floor));
            }
            RegistryChange::Identity(..)
            | RegistryChange::Bound(_)
            | RegistryChange::Replica(..)
            | RegistryChange::Promise(..)
            | RegistryChange::Flushed(_)
            | RegistryChange::Checkpoint(..)
            | RegistryChange::LongestLease(_)
            | RegistryChange::Truncating(..)
            | RegistryChange::Lost(..)
            | RegistryChange::Staged(..)
            | RegistryChange::RetiredFlushed(_)
            | RegistryChange::Forgotten(_) => {}
        }
    }
}
