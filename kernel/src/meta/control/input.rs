//! Everything that can happen to the control core, as one closed enum.

use super::election::{FenceAnswer, GaveUp};
use crate::allocator::Condition;
use crate::hlc::Hlc;
use crate::ids::{Epoch, Incarnation, ReplicaId, ServerId, TabletId};
use crate::meta::history::HeldReplica;
use crate::meta::reply::Changes;
use crate::meta::state::ClusterId;
use std::collections::{BTreeMap, BTreeSet};

/// An event for the control core.
#[derive(Clone, Debug)]
pub enum Input {
    /// This master leads from now on.
    BecameLeader {
        /// The name of the cluster, should it have none: random.
        cluster_id: ClusterId,
        /// The data directories of the masters.
        masters: BTreeMap<u64, u64>,
    },
    /// This master leads no longer.
    LostLeadership,
    /// Commands were applied.
    Applied(Changes),
    /// A server is connected.
    SessionOpened {
        /// Which.
        server: ServerId,
        /// Its run.
        incarnation: Incarnation,
        /// The copies that it holds.
        held: Vec<HeldReplica>,
    },
    /// A server is connected no longer.
    SessionClosed {
        /// Which.
        server: ServerId,
    },
    /// A server answered fences.
    FenceAnswered {
        /// Which.
        server: ServerId,
        /// Its answers.
        answers: Vec<FenceAnswer>,
    },
    /// A server gave epochs up for good: an append of theirs failed, it stops, or it hands
    /// leadership over.
    GaveUp {
        /// Which.
        server: ServerId,
        /// What it led.
        epochs: Vec<GaveUp>,
    },
    /// A server says whom it has not heard of for the limit of silence.
    Silent {
        /// Which.
        server: ServerId,
        /// All the runs of servers that lead tablets of which it has copies, and are silent.
        leaders: BTreeSet<(ServerId, Incarnation)>,
    },
    /// A server says which copies of tablets that it leads are too far behind: their next
    /// entries are no longer in its log.
    Behind {
        /// Which server.
        server: ServerId,
        /// Copies, and the epoch in which they were found behind.
        replicas: Vec<(TabletId, Epoch, ReplicaId)>,
    },
    /// A server says which of its own copies have diverged from their leaders.
    Diverged {
        /// Which server.
        server: ServerId,
        /// Copies.
        replicas: Vec<(TabletId, ReplicaId)>,
    },
    /// These servers, and no others, are slow: others are to lead their tablets.
    SlowServers {
        /// Which.
        servers: BTreeSet<ServerId>,
    },
    /// These servers, and no others, cannot read encrypted tables: others are to lead those.
    KeysMissing {
        /// Which.
        servers: BTreeSet<ServerId>,
    },
    /// What the heartbeats of the servers say of their storage. It comes about once a second.
    Conditions {
        /// Each server's last report.
        servers: BTreeMap<ServerId, Condition>,
    },
    /// An operator wants another copy to lead; see [`super::Control::transfer_target`].
    Transfer {
        /// What.
        tablet: TabletId,
        /// Who.
        replica: ReplicaId,
    },
    /// Time has passed.
    Tick {
        /// Wall time as a timestamp: a floor for the clocks of leaders that are appointed.
        wall: Hlc,
    },
}
