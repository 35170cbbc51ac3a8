//! An operator who gives the table other numbers of copies, up and down, while everything else happens.

use super::clock::EPOCH_MS;
use super::env::Env;
use super::meta::MetaNode;
use ebla_kernel::meta::{Command, GuaranteeChange, Policy};

impl MetaNode {
    /// Asks for a random R and D that the table can have.
    pub fn wish_reconfiguration(&mut self, env: &mut Env) {
        let Some(table) = self.state().and_then(|state| state.tables().next()) else { return };
        let mut draw =
            |from: u8, to: u8| u8::try_from(env.rng.between((from.into(), to.into()))).expect("few");
        let most = u8::try_from(self.state().map_or(1, |state| state.servers().count())).expect("few");
        // Mostly all servers: then D has room to change.
        let replicas = draw(1, 2 * most).min(most);
        let least = if table.spec.policy == Policy::Strict && replicas >= 3 { 2 } else { 1 };
        let min_in_sync = draw(least, replicas);
        let change = GuaranteeChange {
            replicas: Some(replicas),
            min_in_sync: Some(min_in_sync),
            ..GuaranteeChange::default()
        };
        let table = table.id;
        env.say(|| format!("an operator wants {change:?}"));
        let time_ms = EPOCH_MS + env.now_us / 1_000;
        self.command(env, Command::StartReconfiguration { table, change, time_ms });
    }
}
