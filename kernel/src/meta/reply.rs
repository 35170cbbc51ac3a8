//! The result of a command, and the records that it touched.

use super::access_token::AccessToken;
use super::job::Job;
use super::masters::MasterGroup;
use super::rejection::Rejection;
use super::state::{ClusterId, Server, Table, Tablet};
use crate::ids::{JobId, ServerId, TableId, TabletId};
use std::collections::{BTreeMap, BTreeSet};

/// The result of a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// The cluster is formed, under this name.
    Initialized(ClusterId),
    /// The server is registered.
    Registered(Registered),
    /// The table exists, with these tablets in key order.
    Created(Table, Vec<TabletId>),
    /// The table as it is now.
    Changed(Table),
    /// The table is gone.
    Dropped(Table),
    /// One result per tablet of a `Recover`, a `RecoverUnclean`, an `Appoint` or an `Empty`.
    Elections(Vec<Result<Tablet, Rejection>>),
    /// One result per change of an `AlterInSync`.
    InSync(Vec<Result<Tablet, Rejection>>),
    /// One result per change of a `ChangeReplicas`.
    Replicas(Vec<Result<Tablet, Rejection>>),
    /// The job as it stands now: started, ended or committed.
    Job(Box<Job>),
    /// The server as it is now, or was when it was forgotten.
    Server(Box<Server>),
    /// The access token as it is now, or was when it was revoked.
    AccessToken(Box<AccessToken>),
    /// The members of the metadata group as they are now.
    Masters(Box<MasterGroup>),
    /// Whether the balancer is paused now.
    BalancerPaused(bool),
    /// It is as it was to be.
    Done,
    /// How this state compares with the proposer's.
    Compared(Comparison),
    /// Nothing changed, and why.
    Rejected(Rejection),
}

/// How a master's state compares with the proposer's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// They are equal.
    Same,
    /// Another command came between, or the hash is that of an old release: nothing can be said.
    Overtaken,
    /// They differ at the same index: this master must halt before it decides anything.
    Diverged,
}

/// How a server was registered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Registered {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The server's record.
    pub server: Server,
}

/// The records that a command touched.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    /// Whether everything may have changed: after a snapshot, or when changes were missed.
    pub all: bool,
    /// New and changed servers.
    pub servers: BTreeSet<ServerId>,
    /// New and changed tables.
    pub tables: BTreeSet<TableId>,
    /// Tables that are gone.
    pub removed_tables: BTreeSet<TableId>,
    /// Changed tables that were dropped or replaced, and are not purged yet.
    pub retired_tables: BTreeSet<TableId>,
    /// New and changed tablets.
    pub tablets: BTreeSet<TabletId>,
    /// Tablets that are gone, with their table and the servers that held copies.
    pub removed_tablets: BTreeMap<TabletId, (TableId, Vec<ServerId>)>,
    /// Servers that no longer hold a copy of a tablet, which continues without it.
    pub removed_replicas: BTreeSet<(TabletId, ServerId)>,
    /// New and changed jobs.
    pub jobs: BTreeSet<JobId>,
    /// Whether a schedule is new, changed or gone.
    pub schedules: bool,
    /// Whether an access token is new, changed or gone.
    pub access: bool,
    /// Whether a member of the metadata group is new, changed or gone.
    pub masters: bool,
}

impl Changes {
    /// Every record of the state.
    #[must_use]
    pub fn everything() -> Self {
        Self { all: true, ..Self::default() }
    }

    /// Adds later changes.
    pub fn merge(&mut self, more: &Self) {
        self.all |= more.all;
        self.servers.extend(&more.servers);
        self.tables.extend(&more.tables);
        self.removed_tables.extend(&more.removed_tables);
        self.retired_tables.extend(&more.retired_tables);
        self.tablets.extend(&more.tablets);
        self.removed_tablets.extend(more.removed_tablets.iter().map(|(id, removed)| (*id, removed.clone())));
        self.removed_replicas.extend(&more.removed_replicas);
        self.jobs.extend(&more.jobs);
        self.schedules |= more.schedules;
        self.access |= more.access;
        self.masters |= more.masters;
    }

    /// Whether nothing changed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
