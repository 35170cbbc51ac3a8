//! The version of the cluster: the features that its members may use of each other.
//!
//! Masters and tablet servers are members. Each release knows every version up to its own newest one. The
//! cluster works with the version that was finalized last. Until the next one is finalized, masters write
//! only what members of the release before can read, so that those can return.
//!
//! A release serves only from [`ClusterVersion::OLDEST`] on. The versions before it are kept for the replay of old logs:
//! masters apply each command by the rules of its time, and then raise the version before they do anything else.
//!
//! | Version | Known since | What it adds |
//! |---|---|---|
//! | 1 | release 0.1.0 | |
//! | 2 | release 0.2.0 | reigns, runs, debts of deposed leaders, unclean recovery, tokens, keys, new masters, shapes |
//! | 3 | release 0.3.0 | reconfigured tables, dead servers, undelivered journals, tries of groups, long series names, definitions |
//! | 4 | release 0.4.0 | revisions of tables, records of degraded elections, arrived copies, migrations of keys, transactions, drafts |
//! | 5 | release 0.5.0 | padded and exact placeholders, deferred removals in dialects, grants of locks, oids and retired storage, continuous backups and standbys |
//! | 6 | release 0.6.0 | the safe defaults for the tables of earlier releases, histories of names, superseded storage |

use borsh::{BorshDeserialize, BorshSerialize};
use std::fmt;

/// Names what every member knows. A greater one includes all smaller ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    /// That of release 0.1.0, whose members do not say it.
    pub const FIRST: Self = Self(1);

    /// That of release 0.3.0.
    pub const THIRD: Self = Self(3);

    /// That of release 0.4.0.
    pub const FOURTH: Self = Self(4);

    /// That of release 0.5.0.
    pub const FIFTH: Self = Self(5);

    /// That of release 0.6.0.
    pub const SIXTH: Self = Self(6);

    /// The oldest one at which this program serves: that of the previous release.
    pub const OLDEST: Self = Self::FIFTH;

    /// What a process tells an operator who starts it beside running ones, in a cluster below [`Self::OLDEST`].
    pub const TOO_OLD: &str = "a rolling upgrade to this release needs cluster version 5, and this cluster has an older \
        one: first upgrade it to release 0.5.0 and run `ebla upgrade finalize`, or stop all its processes and start \
        them all with this release";

    /// The newest one that this program knows.
    pub const NEWEST: Self = Self::SIXTH;

    /// The newest one that a member knows, by its own word. A member of release 0.1.0 says nothing, which
    /// arrives as 0.
    #[must_use]
    pub fn said(number: u32) -> Self {
        Self(number).max(Self::FIRST)
    }
}

impl Default for ClusterVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}
