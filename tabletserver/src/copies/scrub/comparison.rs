//! One tablet, compared piece by piece by the server that leads it.
//!
//! Each piece has a timestamp of its own. Where copies differ, all of them look again at a later one, and
//! only what both looks find counts.

use super::limits;
use super::others::{Answer, Other};
use super::{Scrub, set_doubtful};
use crate::storage::store::digest::Sight;
use crate::tablet::pipeline::Control;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, ServerId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::scrub::{Finding, Remedy, Said, Verdict, judge, remedy};
use ebla_proto::error::{ApiError, Reason};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tracing::{error, warn};

/// The findings about one copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Compared {
    /// The copy.
    pub replica: ReplicaId,
    /// Its server.
    pub server: ServerId,
    /// How it is.
    pub state: Finding,
    /// Where it differs or cannot be read.
    pub ranges: Vec<KeyRange>,
    /// Why it was not compared, or what is damaged on its server.
    pub detail: String,
}

impl Compared {
    fn new(replica: ReplicaId, server: ServerId) -> Self {
        Self { replica, server, state: Finding::Equal, ranges: Vec::new(), detail: String::new() }
    }

    fn note(&mut self, state: Finding, range: Option<&KeyRange>, detail: &str) {
        self.state = self.state.max(state);
        if self.detail.is_empty() {
            detail.clone_into(&mut self.detail);
        }
        let Some(range) = range else { return };
        let is_full = self.ranges.len() >= limits::RANGES_NAMED_MAX;
        let extended = |last: &KeyRange| KeyRange::new(last.start().clone(), range.end().cloned()).ok();
        let joined = self.ranges.last().and_then(|last| {
            last.joined(range)
                .or_else(|| last.followed_by(range))
                .or_else(|| extended(last).filter(|_| is_full))
        });
        if joined.is_some() {
            self.ranges.pop();
        }
        self.ranges.push(joined.unwrap_or_else(|| range.clone()));
    }
}

/// A comparison under way.
pub struct Comparison {
    scrub: Arc<Scrub>,
    tablet: Arc<TabletHandle>,
    /// Those that are in sync.
    others: Vec<Other>,
    /// Those that are not: they say nothing, and the majority counts them, too.
    absent: Vec<ReplicaId>,
    found: BTreeMap<ReplicaId, Compared>,
    /// What is still to be compared.
    left: Option<KeyRange>,
    rows: u64,
    bytes: u64,
}

impl Comparison {
    /// Begins to compare the copies of a tablet that is led here.
    ///
    /// # Errors
    /// `NOT_LEADER`, or `TABLE_RESTORING`: each copy takes its rows from the backup on its own.
    pub fn begin(scrub: &Arc<Scrub>, tablet: Arc<TabletHandle>) -> Result<Self, ApiError> {
        let routes = scrub.node.routes.now();
        let id = tablet.id.0;
        if tablet.leading().is_none() {
            let hint = format!("this server no longer leads tablet {id}: fetch the route again");
            return Err(ApiError::new(Reason::NotLeader, hint).with("tablet", id));
        }
        let restoring = routes.table_of(tablet.table).map_or(0, |info| info.table.restoring_job_id);
        if restoring != 0 {
            let hint = format!("tablet {id} is being restored by job {restoring}: compare its copies later");
            return Err(ApiError::new(Reason::TableRestoring, hint).with("job", restoring));
        }
        let own = scrub.node.peers.identity().map_or(ServerId(0), |own| own.run.server);
        let mut found = BTreeMap::from([(tablet.replica, Compared::new(tablet.replica, own))]);
        let (mut others, mut absent) = (Vec::new(), Vec::new());
        for known in routes.tablet(tablet.id).into_iter().flat_map(|known| &known.replicas) {
            let (replica, server) = (ReplicaId(known.replica_id), ServerId(known.server_id));
            if known.lost || replica == tablet.replica {
                continue;
            }
            let mut compared = Compared::new(replica, server);
            if known.in_sync {
                others.push(Other::new(replica, server));
            } else {
                compared.note(Finding::NotCompared, None, "it is not in sync");
                absent.push(replica);
            }
            found.insert(replica, compared);
        }
        let left = Some(tablet.range.clone());
        Ok(Self { scrub: Arc::clone(scrub), tablet, others, absent, found, left, rows: 0, bytes: 0 })
    }

    /// Compares the next piece, and gives the bytes of versions that were read for it here; none when
    /// nothing is left.
    ///
    /// # Errors
    /// As [`Scrub::look`] says of the copy here. Others that cannot answer are noted.
    pub async fn step(&mut self) -> Result<Option<u64>, ApiError> {
        let Some(left) = self.left.take() else { return Ok(None) };
        let at = self.now()?;
        let seen = match self.scrub.look(&self.tablet, &left, at, limits::PIECE_BYTES).await? {
            Sight::Rows(seen) => seen,
            Sight::Damaged { keys, what } => {
                self.left = behind(&left, &keys);
                self.note(self.tablet.replica, Finding::Unreadable, Some(&keys), &what);
                return Ok(Some(limits::PIECE_BYTES));
            }
        };
        if let Some(what) = self.scrub.log_check.damage() {
            self.note(self.tablet.replica, Finding::Equal, None, &what);
        }
        let piece = match &seen.next {
            Some(next) => KeyRange::new(left.start().clone(), Some(next.clone())),
            None => Ok(left.clone()),
        };
        let piece = piece.expect("a look ends behind the row that it began with");
        self.left = behind(&left, &piece);
        let first = judge(&self.ask_others(&piece, at, Said::Saw(seen.digest)).await);
        if !first.is_clean() {
            let again = self.look_again(&piece).await?;
            self.take(&first.confirmed_by(&again), &piece);
        }
        self.rows += seen.digest.rows;
        self.bytes += seen.bytes;
        metrics::counter!("ebla_scrub_bytes_total").increment(seen.bytes);
        Ok(Some(seen.bytes))
    }

    fn now(&self) -> Result<Hlc, ApiError> {
        let node = &self.scrub.node;
        let present = node.routes.now().table_of(self.tablet.table).map(|table| node.mirror_present(table));
        Ok(present.transpose()?.flatten().unwrap_or_else(|| node.clock.now()))
    }

    async fn look_again(&mut self, piece: &KeyRange) -> Result<Verdict, ApiError> {
        let at = self.now()?;
        let own = match self.scrub.look(&self.tablet, piece, at, u64::MAX).await? {
            Sight::Rows(seen) => Said::Saw(seen.digest),
            Sight::Damaged { keys, what } => {
                self.note(self.tablet.replica, Finding::Unreadable, Some(&keys), &what);
                Said::Unreadable
            }
        };
        Ok(judge(&self.ask_others(piece, at, own).await))
    }

    /// What all copies say of a piece; `own` is what the one here says.
    async fn ask_others(&mut self, piece: &KeyRange, at: Hlc, own: Said) -> BTreeMap<ReplicaId, Said> {
        let (node, tablet) = (Arc::clone(&self.scrub.node), self.tablet.id);
        let answers =
            join_all(self.others.iter_mut().map(|other| other.look(&node, tablet, piece, at))).await;
        let mut said: BTreeMap<ReplicaId, Said> =
            self.absent.iter().map(|replica| (*replica, Said::Nothing)).collect();
        said.insert(self.tablet.replica, own);
        for Answer { replica, said: heard, damaged, detail } in answers {
            match heard {
                Said::Saw(_) => self.note(replica, Finding::Equal, None, &detail),
                Said::Nothing => self.note(replica, Finding::NotCompared, None, &detail),
                Said::Unreadable => self.note(replica, Finding::Unreadable, damaged.as_ref(), &detail),
            }
            said.insert(replica, heard);
        }
        said
    }

    fn take(&mut self, verdict: &Verdict, piece: &KeyRange) {
        for replica in &verdict.outvoted {
            self.note(*replica, Finding::Outvoted, Some(piece), "");
        }
        for replica in &verdict.undecided {
            self.note(*replica, Finding::Undecided, Some(piece), "");
        }
    }

    fn note(&mut self, replica: ReplicaId, state: Finding, range: Option<&KeyRange>, detail: &str) {
        if let Some(compared) = self.found.get_mut(&replica) {
            compared.note(state, range, detail);
        }
    }

    /// Rows that were compared so far, and bytes of versions that were read for that here.
    #[must_use]
    pub fn progress(&self) -> (u64, u64) {
        (self.rows, self.bytes)
    }

    /// The findings about each copy so far.
    pub fn found(&self) -> impl Iterator<Item = &Compared> {
        self.found.values()
    }

    /// Whether the majority contradicts a copy.
    #[must_use]
    pub fn is_any_outvoted(&self) -> bool {
        self.found.values().any(|copy| copy.state == Finding::Outvoted)
    }

    /// Lets copies be replaced that others outvote, and of those that differ without a majority the one on
    /// the server that a person has chosen. Gives those that go. The copy here leads and cannot go: when it
    /// is outvoted, it hands the tablet over, and its next leader compares the copies again.
    pub async fn replace(&mut self, chosen: Option<ServerId>) -> BTreeSet<ReplicaId> {
        let found: BTreeMap<ReplicaId, Finding> =
            self.found.values().map(|copy| (copy.replica, copy.state)).collect();
        let heirs: BTreeSet<ReplicaId> = self.others.iter().map(|other| other.replica).collect();
        let chosen = self.found.values().find(|copy| Some(copy.server) == chosen).map(|copy| copy.replica);
        let (wrong, doubtful) = match remedy(self.tablet.replica, &found, &heirs, chosen) {
            Remedy::HandOver(heir) => {
                self.hand_over(heir).await;
                return BTreeSet::new();
            }
            Remedy::Replace { wrong, doubtful } => (wrong, doubtful),
        };
        if !wrong.is_empty() {
            error!(tablet = %self.tablet.id, copies = ?wrong, "copies have wrong rows: they are replaced");
            metrics::counter!("ebla_scrub_wrong_copies_total").increment(wrong.len() as u64);
            let distrusted = wrong.iter().map(|replica| (self.tablet.id, *replica)).collect();
            self.scrub.node.sequencers.send_each(distrusted, Control::Distrust);
            // Another one may be wrong in what was not compared.
            self.scrub.asked.put(self.tablet.id, limits::AGAIN_AFTER);
        } else if self.left.is_none() {
            if !doubtful.is_empty() {
                error!(
                    tablet = %self.tablet.id, copies = ?doubtful,
                    "copies differ without a majority or cannot be read: see `ebla tablet verify`"
                );
                if !self.absent.is_empty() {
                    // With them there may be a majority.
                    self.scrub.asked.put(self.tablet.id, limits::AGAIN_WITH_ALL_AFTER);
                }
            }
            set_doubtful(&self.tablet, doubtful.into_iter().collect());
        }
        wrong
    }

    /// Lets a copy lead that the majority agrees with, if there is one.
    async fn hand_over(&mut self, heir: Option<ReplicaId>) {
        error!(
            tablet = %self.tablet.id, ?heir,
            "this server leads a tablet with wrong rows: it hands it over"
        );
        let heir = self.others.iter_mut().find(|other| Some(other.replica) == heir);
        let (Some(heir), Some(epoch)) = (heir, self.tablet.leading()) else { return };
        if let Err(error) = heir.compare_soon(&self.scrub.node, self.tablet.id).await {
            warn!(tablet = %self.tablet.id, %error, "the next leader does not know that a copy is wrong");
        }
        let transfer = vec![(self.tablet.id, epoch, heir.replica)];
        self.scrub.node.sequencers.send_each(transfer, Control::Transfer);
    }
}

/// What of `all` lies behind `done`, which begins in it.
fn behind(all: &KeyRange, done: &KeyRange) -> Option<KeyRange> {
    let end = done.end()?.clone();
    KeyRange::new(end, all.end().cloned()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instruction_tests::handle;
    use crate::shared_by_tests::{open_server, set_routes};
    use bytes::Bytes;
    use ebla_kernel::ids::Epoch;
    use ebla_kernel::scrub::Digest;
    use ebla_proto::v1;

    fn range(from: u8, to: u8) -> KeyRange {
        KeyRange::new(Bytes::from(vec![from]), Some(Bytes::from(vec![to]))).unwrap()
    }

    #[test]
    fn the_worst_is_kept_and_ranges_are_joined() {
        let mut copy = Compared::new(ReplicaId(3), ServerId(2));
        copy.note(Finding::Undecided, Some(&range(1, 2)), "");
        copy.note(Finding::Outvoted, Some(&range(2, 4)), "first");
        copy.note(Finding::NotCompared, None, "second");
        copy.note(Finding::Undecided, Some(&range(6, 7)), "");
        assert_eq!((copy.state, copy.detail.as_str()), (Finding::Outvoted, "first"));
        assert_eq!(copy.ranges, [range(1, 4), range(6, 7)]);
        for from in 5..100 {
            copy.note(Finding::Outvoted, Some(&range(2 * from, 2 * from + 1)), "");
        }
        assert_eq!(copy.ranges.len(), limits::RANGES_NAMED_MAX);
        assert_eq!(copy.ranges.last().and_then(KeyRange::end), range(1, 199).end());
    }

    /// The server has not registered, so it reaches no other one.
    #[tokio::test]
    async fn every_copy_that_is_not_lost_has_a_vote() {
        let dir = tempfile::tempdir().unwrap();
        let (opened, node) = open_server(dir.path());
        let tablet = handle();
        tablet.set_leading(Some(Epoch(1)));
        let replica = |replica_id, in_sync, lost| v1::Replica {
            replica_id,
            server_id: replica_id,
            in_sync,
            lost,
            ..v1::Replica::default()
        };
        let replicas = vec![
            replica(tablet.replica.0, true, false),
            replica(11, true, false),
            replica(12, false, false),
            replica(13, false, true),
        ];
        let known = v1::Tablet { id: tablet.id.0, replicas, ..v1::Tablet::default() };
        set_routes(&node.routes, v1::RouteMap { tablets: vec![known], ..v1::RouteMap::default() });
        let scrub = Arc::new(Scrub::new(Arc::new(node), opened.oplog));
        let mut comparison = Comparison::begin(&scrub, Arc::clone(&tablet)).unwrap();
        let own = Said::Saw(Digest { rows: 1, hash: 7 });
        let said = comparison.ask_others(&KeyRange::all(), Hlc(9), own).await;
        let expected =
            [(tablet.replica, own), (ReplicaId(11), Said::Nothing), (ReplicaId(12), Said::Nothing)];
        assert_eq!(said, BTreeMap::from(expected));
    }

    #[test]
    fn what_is_left_begins_behind_what_was_done() {
        assert_eq!(behind(&range(1, 9), &range(1, 4)), Some(range(4, 9)));
        assert_eq!(behind(&range(1, 9), &range(1, 9)), None);
        assert_eq!(behind(&KeyRange::all(), &KeyRange::all()), None);
    }
}
