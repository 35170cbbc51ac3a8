//! Changes of tablets that commands ask for, as plain data: guards read them and know nothing of
//! [`super::Command`].

use crate::hlc::Hlc;
use crate::ids::{ConfigVersion, Epoch, Generation, Incarnation, Pos, ReplicaId, ServerId, TabletId};
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// One copy that is added or removed. A new copy is a learner: it counts for nothing before it
/// is in the in-sync set.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum ReplicaChange {
    /// A new copy begins.
    Add {
        /// The tablet.
        tablet: TabletId,
        /// Where it goes.
        server: ServerId,
        /// The copy that it takes the place of, which goes when it is in sync; at once if it
        /// lies on the same server and is not in the in-sync set.
        instead_of: Option<ReplicaId>,
    },
    /// A copy outside of the in-sync set ends.
    Remove {
        /// The tablet.
        tablet: TabletId,
        /// Which.
        replica: ReplicaId,
    },
    /// A copy that is one too many is to go; another one takes over what it has.
    Shed {
        /// The tablet.
        tablet: TabletId,
        /// Which.
        replica: ReplicaId,
    },
    /// A copy that says that it has diverged from its leader counts as lost from now on.
    Forsake {
        /// The tablet.
        tablet: TabletId,
        /// Which.
        replica: ReplicaId,
    },
    /// A copy is in sync that replaces no other one, or whose predecessor is still needed.
    Settle {
        /// The tablet.
        tablet: TabletId,
    },
}

/// A tablet to create.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct NewTablet {
    /// Its keys.
    pub range: KeyRange,
    /// Where its copies go.
    pub servers: Vec<ServerId>,
}

/// The leader of one epoch.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Appointment {
    /// The tablet.
    pub tablet: TabletId,
    /// The epoch to lead.
    pub epoch: Epoch,
    /// The copy that leads.
    pub replica: ReplicaId,
    /// The run that leads.
    pub incarnation: Incarnation,
    /// A floor for its clock.
    pub ts: Hlc,
    /// Whether fewer copies answered than a strict election needs.
    pub degraded: bool,
    /// The last entry of its log: the epoch continues from there.
    pub follows: Pos,
    /// Whether the copy that led before has answered and has nothing that this one lacks.
    pub has_all: bool,
}

/// A tablet that lost every copy, and where its empty ones are to be.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct NewBeginning {
    /// The tablet.
    pub tablet: TabletId,
    /// Its epoch as the proposer knows it.
    pub epoch: Epoch,
    /// Servers that are connected: at others a copy would be lost before it begins.
    pub servers: Vec<ServerId>,
}

/// One copy that comes into an in-sync set, or copies that go out of it together: a compare-and-set
/// on the epoch and on the version of the set.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct InSyncChange {
    /// The tablet.
    pub tablet: TabletId,
    /// The epoch that the proposer leads.
    pub epoch: Epoch,
    /// The version of the set that it changes.
    pub config_version: ConfigVersion,
    /// The copy that comes in, or those that go out.
    pub replicas: BTreeSet<ReplicaId>,
    /// Whether it comes in.
    pub add: bool,
    /// The run of its server that the leader knows, of one that comes in.
    pub incarnation: Incarnation,
    /// What the data that the leader knows lives and dies with.
    pub generation: Generation,
}

impl InSyncChange {
    /// Whether the leader adds no copy, and so confirms the D that this version of the set wants (m39).
    #[must_use]
    pub fn raises(&self) -> bool {
        self.add && self.replicas.is_empty()
    }
}
