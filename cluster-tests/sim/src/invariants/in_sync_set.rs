//! I10: in-sync copies are copies of the tablet, the leader is one of them, and a strict table
//! never has fewer than D. Epochs and config versions only rise; an election leaves
//! the in-sync set as it is (m4). Metadata that was rebuilt gives no epoch a second time.

use super::{Invariant, Observation};
use crate::oracle::Oracle;
use ebla_kernel::ids::{ConfigVersion, Epoch, ReplicaId, TabletId};
use ebla_kernel::meta::{Policy, State, Tablet};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
struct Known {
    epoch: Epoch,
    config_version: ConfigVersion,
    in_sync: BTreeSet<ReplicaId>,
    /// The masters that said so are lost, and some of it may be unknown.
    is_past: bool,
}

/// The last record of every tablet.
#[derive(Debug, Default)]
pub struct InSyncSet {
    last: BTreeMap<TabletId, Known>,
}

impl Invariant for InSyncSet {
    fn name(&self) -> &'static str {
        "I10, m4 the in-sync set"
    }

    fn observe(&mut self, _: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        let Observation::Metadata(state) = observation else { return Ok(()) };
        state.tablets().try_for_each(|tablet| self.judge(state, tablet))
    }

    fn rebuilt(&mut self) {
        self.last.values_mut().for_each(|last| last.is_past = true);
    }
}

impl InSyncSet {
    fn judge(&mut self, state: &State, tablet: &Tablet) -> Result<(), String> {
        let (epoch, config_version) = (tablet.epoch, tablet.config_version);
        let known = Known { epoch, config_version, in_sync: tablet.in_sync.clone(), is_past: false };
        let last = self.last.insert(tablet.id, known);
        if let Some(last) = last.as_ref().filter(|last| last.is_past) {
            return match epoch > last.epoch {
                true => Ok(()),
                false => Err(format!("rebuilt metadata gives {} {epoch} after {}", tablet.id, last.epoch)),
            };
        }
        if last.as_ref().is_some_and(|last| (epoch, config_version) == (last.epoch, last.config_version)) {
            return Ok(());
        }
        let strangers = tablet.in_sync.iter().any(|id| tablet.replica(*id).is_none());
        let leads_alone = tablet.leader.is_some_and(|leader| !tablet.in_sync.contains(&leader.replica));
        if strangers || leads_alone {
            return Err(format!("in-sync copies that are none: {tablet:?}"));
        }
        let spec = state.table(tablet.table).map(|table| &table.spec);
        let floor = spec.map_or(1, |spec| match spec.policy {
            Policy::Strict => state.min_in_sync(tablet),
            Policy::Degraded => 1,
        });
        if tablet.in_sync.len() < floor {
            return Err(format!("fewer than {floor} in-sync copies: {tablet:?}"));
        }
        let Some(last) = last else { return Ok(()) };
        if epoch < last.epoch || config_version < last.config_version {
            return Err(format!("{tablet:?} comes after {last:?}"));
        }
        if epoch != last.epoch && tablet.in_sync != last.in_sync && tablet.recovering {
            return Err(format!("an election edits the in-sync set: {tablet:?} after {last:?}"));
        }
        Ok(())
    }
}
