//! Whether a tablet that cannot elect a leader may continue without the copies that it lacks.
//!
//! Only the leading master knows which servers are connected, and for how long the others have been
//! offline. The guards of [`crate::meta::Command::RecoverUnclean`] check the records.

use super::Control;
use super::election::{may_answer, tablet_quota};
use crate::ids::{Generation, ReplicaId, ServerId, TabletId, Tick};
use crate::limits::UNCLEAN_AWAY_MS_MIN;
use crate::meta::rejection::Rejection;
use crate::meta::spec::Policy;
use crate::meta::state::{Replica, State, Tablet};
use crate::meta::succession::present;
use crate::meta::unclean::{UncleanRecovery, check_open, is_whole, may_keep_none};
use std::collections::BTreeSet;
use std::fmt;

/// Why a tablet must not continue without some of its copies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UncleanRefusal {
    /// No such tablet, or it is no more, or its table is being restored.
    Rejected(Rejection),
    /// It is led, and enough copies are there.
    Serves(TabletId, ServerId),
    /// The copies that answer elect a leader automatically.
    Elects(TabletId),
    /// A server that would help was there a moment ago.
    BrieflyAway {
        /// The tablet.
        tablet: TabletId,
        /// The server.
        server: ServerId,
        /// Its address.
        address: String,
        /// For how many milliseconds it has been offline.
        away_ms: u64,
    },
    /// No copy of a tablet on disk is left.
    NothingLeft(TabletId),
}

impl fmt::Display for UncleanRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => rejection.fmt(f),
            Self::Serves(tablet, server) => write!(
                f,
                "server {} leads tablet {} with enough copies: nothing was changed",
                server.0, tablet.0
            ),
            Self::Elects(tablet) => write!(
                f,
                "tablet {} gets a leader automatically: wait until `ebla tablet describe {}` shows one",
                tablet.0, tablet.0
            ),
            Self::BrieflyAway { tablet, server, address, away_ms } => write!(
                f,
                "server {} at {address} has the writes that tablet {} needs and has been offline for only \
                 {} s: to lose nothing, bring it back with its data; if it is permanently lost, run this \
                 again {} s after it went offline",
                server.0,
                tablet.0,
                away_ms / 1_000,
                UNCLEAN_AWAY_MS_MIN / 1_000
            ),
            Self::NothingLeft(tablet) => write!(
                f,
                "no connected server has a copy of tablet {}: start one that `ebla tablet describe {}` \
                 names; if they are permanently lost, see `ebla server declare-dead SERVER --dry-run`, or \
                 drop the table and restore it from a backup",
                tablet.0, tablet.0
            ),
        }
    }
}

impl std::error::Error for UncleanRefusal {}

impl Control {
    /// The copies with which `tablet` could continue, now that it cannot elect a leader.
    ///
    /// # Errors
    /// Why it need not, or must not yet.
    pub fn plan_unclean(
        &self,
        now: Tick,
        state: &State,
        id: TabletId,
    ) -> Result<UncleanRecovery, UncleanRefusal> {
        let tablet = present(state, id).map_err(UncleanRefusal::Rejected)?;
        check_open(state, tablet).map_err(UncleanRefusal::Rejected)?;
        // A copy that its leader cannot bring up from the log acknowledges nothing, even in the in-sync set.
        let is_led = tablet
            .leader
            .is_some_and(|leader| self.sessions.get(&leader.server) == Some(&leader.incarnation));
        let is_useless =
            |id: ReplicaId| self.is_mute(now, tablet, id) || (is_led && self.is_behind(tablet, id));
        let is_there = |replica: &&Replica| may_answer(state, replica) && !is_useless(replica.id);
        let is_here = |replica: &&Replica| is_there(replica) && self.sessions.contains_key(&replica.server);
        let here: BTreeSet<ReplicaId> = tablet.in_sync_replicas().filter(is_here).map(|it| it.id).collect();
        self.check_stuck(state, tablet, here.len())?;
        for replica in tablet.in_sync_replicas().filter(|replica| is_there(replica) && !is_here(replica)) {
            if let Some(away_ms) = self.briefly_away(now, replica.server) {
                let address = state.server(replica.server).map(|server| server.address.clone());
                let (server, address) = (replica.server, address.unwrap_or_default());
                return Err(UncleanRefusal::BrieflyAway { tablet: id, server, address, away_ms });
            }
        }
        let whole = || tablet.replicas.iter().filter(|replica| is_whole(state, tablet, replica));
        let keeps =
            if here.is_empty() { whole().filter(is_here).map(|replica| replica.id).collect() } else { here };
        if keeps.is_empty() {
            // Rows on the disk of an offline server are given up only when it is declared dead.
            let is_on_disk = |replica: &Replica| matches!(replica.generation, Generation::Disk(_));
            if !may_keep_none(state, tablet) || whole().filter(is_there).any(is_on_disk) {
                return Err(UncleanRefusal::NothingLeft(id));
            }
        }
        Ok(UncleanRecovery { tablet: id, epoch: tablet.epoch, keeps })
    }

    /// Whether a copy on a connected server has not answered its fence for long. An earlier unclean recovery may
    /// have kept a copy that was never built, and no leader is left to build it from.
    fn is_mute(&self, now: Tick, tablet: &Tablet, replica: ReplicaId) -> bool {
        let election =
            self.elections.get(&tablet.id).filter(|election| !election.answers.contains_key(&replica));
        let since = election.and_then(|election| election.asked_since.get(&replica));
        since.is_some_and(|since| now.ms_since(*since) >= UNCLEAN_AWAY_MS_MIN)
    }

    /// Whether `here` copies of the in-sync set neither keep a leader nor elect one.
    fn check_stuck(&self, state: &State, tablet: &Tablet, here: usize) -> Result<(), UncleanRefusal> {
        let spec = state.table(tablet.table).map(|table| &table.spec);
        let min_in_sync = state.min_in_sync(tablet);
        let leader =
            tablet.leader.filter(|leader| self.sessions.get(&leader.server) == Some(&leader.incarnation));
        let is_degraded = spec.is_some_and(|spec| spec.policy == Policy::Degraded);
        match leader {
            Some(leader) if here >= min_in_sync.min(tablet.in_sync.len()) => {
                Err(UncleanRefusal::Serves(tablet.id, leader.server))
            }
            None if here >= tablet_quota(state, tablet) => Err(UncleanRefusal::Elects(tablet.id)),
            _ if state.is_bereft(tablet) || (is_degraded && here > 0) => {
                Err(UncleanRefusal::Elects(tablet.id))
            }
            Some(_) | None => Ok(()),
        }
    }
}
