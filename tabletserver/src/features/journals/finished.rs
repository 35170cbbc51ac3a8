//! Copies that are finished: they have left their servers, and nothing of their journals is open. The leaders
//! of their keys hear of that and put it into their logs. So no merge waits for them any longer.
//!
//! A copy is also finished when its server has replaced its files. The masters name it at the registration.
//!
//! A server tells it out of memory. If it ends before, the tablets wait as they do for a copy that is cut off.

use super::succession::leaders_of;
use crate::copies::replication::deliver;
use crate::request::Node;
use crate::tablet::journal_state::all::Finished;
use crate::tablet::journal_state::copy::CopyJournal;
use crate::tablet::journal_state::limits;
use ebla_kernel::ids::{ReplicaId, ServerId, TabletId};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Finished {
    /// Tells all leaders of its keys. Whether their logs say it.
    async fn is_known(&self, node: &Node) -> bool {
        let targets = leaders_of(node, self.table, &self.range);
        let mut is_known = !targets.is_empty();
        for (tablet, leader) in targets {
            is_known &= self.tell(node, tablet, leader).await.unwrap_or(false);
        }
        is_known
    }

    async fn tell(&self, node: &Node, tablet: TabletId, leader: ServerId) -> Result<bool, ApiError> {
        if node.peers.identity().is_some_and(|own| own.run.server == leader) {
            return hear_finished(node, tablet, self.copy);
        }
        let request = v1::HandOverRequest {
            tablet_id: tablet.0,
            finished_replica_id: self.copy.0,
            ..v1::HandOverRequest::default()
        };
        Ok(deliver(node, leader, request).await?.is_finished)
    }
}

/// Tells leaders of the copies that are finished. Those of which their logs do not say it yet are told again.
pub(super) async fn tell_leaders(node: &Arc<Node>) {
    let finished = node.journals.finished().clone();
    if !finished.is_empty() {
        // The removal of their journals must be durable first.
        node.journals.sync().await;
    }
    for copy in finished {
        let is_over = copy.since.elapsed() >= limits::FINISHED_TOLD_FOR || copy.is_known(node).await;
        if is_over {
            node.journals.finished().retain(|other| (other.copy, other.since) != (copy.copy, copy.since));
        }
    }
}

/// Hears that a copy is finished which has left a tablet that is led here. Whether the log says so.
///
/// # Errors
/// `NOT_LEADER` while the journals of the tablet are not folded here.
pub fn hear_finished(node: &Node, tablet: TabletId, copy: ReplicaId) -> Result<bool, ApiError> {
    let handle = node.directory.load().tablet(tablet).map(Arc::clone);
    let journal = handle.as_ref().and_then(|handle| handle.journal());
    let hint = "this server does not fold the tablet's journals now: ask the leader again";
    journal
        .and_then(|journal| journal.hear_finished(copy))
        .ok_or_else(|| ApiError::new(Reason::NotLeader, hint))
}

impl CopyJournal {
    fn hear_finished(&self, copy: ReplicaId) -> Option<bool> {
        let is_known = self.with(|open| Some(open.leading.as_mut()?.hear_finished(copy)));
        self.news.notify_one();
        is_known.flatten()
    }

    /// Finished copies that the log still counts among those that may return.
    pub(super) fn finished(&self) -> BTreeSet<ReplicaId> {
        let finished = self.with(|open| Some(open.leading.as_ref()?.newly_finished()));
        finished.flatten().unwrap_or_default()
    }
}
