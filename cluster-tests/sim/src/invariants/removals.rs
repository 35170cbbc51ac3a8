//! I19: a copy goes only when metadata has taken it out, or counts its data as lost: the newest metadata
//! there ever was.

use super::{Invariant, Observation, Reshaped};
use crate::oracle::Oracle;
use ebla_kernel::ids::{ReplicaId, TabletId};
use std::collections::BTreeSet;

/// The copies that are to be there.
#[derive(Debug, Default)]
pub struct Removals {
    wanted: BTreeSet<(TabletId, ReplicaId)>,
}

impl Invariant for Removals {
    fn name(&self) -> &'static str {
        "I19 absence is not an order"
    }

    fn observe(&mut self, _: &Oracle, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Metadata(state) => {
                let copies = state.tablets().flat_map(|tablet| {
                    let there = tablet.replicas.iter().filter(|copy| !copy.lost);
                    there.map(|copy| (tablet.id, copy.id))
                });
                self.wanted = copies.collect();
                Ok(())
            }
            Observation::Reshaped(Reshaped::Removed { tablet, server, replica, .. })
                if self.wanted.contains(&(*tablet, *replica)) =>
            {
                Err(format!("server {server} lets {replica} of {tablet} go, which metadata wants there"))
            }
            _ => Ok(()),
        }
    }
}
