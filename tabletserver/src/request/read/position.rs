//! The log position that a page depends on.
//!
//! A read may continue at another leader. If that one lacks an entry which an earlier page has shown, the reader would
//! get a part of a batch. So a page names its position, and the next leader judges it like that of a session.

use crate::request::Node;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ancestry::{Fate, Known, Written};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, Pos, Seq};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::SessionToken;
use std::time::{Duration, Instant};

/// About one round of replication.
pub(super) const REPLICATION_POLL: Duration = Duration::from_millis(1);

/// Replication lags if the last safe entry is older. A round between continents takes less.
const LAG_MS: u64 = 250;

impl TabletHandle {
    /// A read at `at` depends on no later entry. Ask after [`Node::reach`].
    pub(super) fn read_upto(&self, at: Hlc) -> Seq {
        // In this order: the positions are published before the timestamp, and an entry may be applied before both.
        let is_held = (at..Hlc::MAX).contains(&self.kept_ts());
        if is_held { self.held_by_survivors().min(self.applied_seq()) } else { self.applied_seq() }
    }

    /// Whether `seq` is not safe, and may not become so soon after `now`.
    fn lags(&self, seq: Seq, now: Hlc) -> bool {
        let (held, safe) = (self.held_by_survivors(), self.safe_seq());
        seq > safe && (held > safe || self.kept_ts().ms() < now.ms().saturating_sub(LAG_MS))
    }
}

impl Node {
    /// Names the entries up to `seq` to a reader. None unless the copy leads.
    pub(super) fn position(&self, tablet: &TabletHandle, seq: Seq) -> Option<SessionToken> {
        // What a standby has published is safe.
        let seq = if self.mirror_of(tablet).is_some() { seq.min(tablet.safe_seq()) } else { seq };
        let (epoch, first) =
            tablet.epochs.load().last().copied().filter(|last| Some(last.0) == tablet.serving())?;
        // A merged tablet judges by the timestamp, which cannot tell a dropped entry. This one never passes.
        let lags = seq > tablet.safe_seq() && tablet.lags(seq, self.clock.now());
        let ts = if lags { Hlc::MAX } else { tablet.applied_ts() };
        Some(SessionToken {
            lineage: tablet.ancestry.lineage.0,
            epoch: epoch.0,
            seq: seq.max(first).0,
            ts: ts.0,
        })
    }

    /// Checks that the leader here has a position of its tablet, or of an ancestor.
    ///
    /// # Errors
    /// `WRITE_LOST`, or as [`Self::check_serving`].
    pub fn check_position(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        position: SessionToken,
    ) -> Result<(), ApiError> {
        self.check_serving(table, tablet, tablet.range.start())?;
        let (reason, hint) = match fate(tablet, position) {
            Fate::Stands => return Ok(()),
            Fate::Ahead => {
                (Reason::Unavailable, "the leader has not reached the position of the read: try again")
            }
            Fate::Dropped => (
                Reason::WriteLost,
                "a failover may have dropped writes that this read has returned: discard its rows, and read again",
            ),
        };
        Err(ApiError::new(reason, hint).with("tablet", tablet.id.0))
    }

    /// Checks a position, and tells whether no failover can drop it. If it `waits`, then until replication lags.
    pub async fn confirm_position(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        position: SessionToken,
        waits: bool,
    ) -> Result<bool, ApiError> {
        let began = Instant::now();
        loop {
            let (held, safe) = (tablet.held_by_survivors(), tablet.safe_seq());
            self.check_position(table, tablet, position)?;
            // A merge takes only safe entries.
            let is_safe = position.seq <= safe.0 || position.lineage != tablet.ancestry.lineage.0;
            if is_safe || !waits || held > safe || began.elapsed() > Duration::from_millis(LAG_MS) {
                return Ok(is_safe);
            }
            tokio::time::sleep(REPLICATION_POLL).await;
        }
    }
}

fn fate(leader: &TabletHandle, SessionToken { lineage, epoch, seq, ts }: SessionToken) -> Fate {
    let written = Written { lineage: Lineage(lineage), pos: Pos::new(Epoch(epoch), Seq(seq)), ts: Hlc(ts) };
    let epochs = leader.epochs.load();
    leader.ancestry.fate(written, &Known { end: leader.applied_end(), epochs: &epochs, leads: true })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ancestry::Ancestry;
    use ebla_kernel::entry::LogEnd;
    use ebla_kernel::ids::{ReplicaId, TableId, TabletId};

    /// A leader with 20 entries, whose timestamps are their numbers. Its epochs begin at `firsts`.
    fn leader(firsts: &[u64], ancestry: Ancestry) -> TabletHandle {
        let epoch = Epoch(firsts.len() as u64);
        let tablet = TabletHandle::new(HandleSpec {
            applied: LogEnd { pos: Pos::new(epoch, Seq(20)), hash: 0, ts: Hlc(20) },
            epochs: (1..).map(Epoch).zip(firsts.iter().copied().map(Seq)).collect(),
            ancestry,
            ..HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1))
        });
        tablet.set_serving(Some(epoch));
        tablet
    }

    #[test]
    fn a_read_continues_only_where_its_entries_are() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let former = leader(&[1], Ancestry::default());
        former.set_safe(Seq(10));
        former.set_held_by_survivors(Seq(10));
        former.set_kept(Hlc(10));
        let positions = [9, 15].map(|at| node.position(&former, former.read_upto(Hlc(at))).unwrap());
        let stand = |next: &TabletHandle| positions.map(|position| fate(next, position) == Fate::Stands);
        assert_eq!(stand(&former), [true, true]);
        assert_eq!(stand(&leader(&[1, 11], Ancestry::default())), [true, false]);
        let emptied = Ancestry { lineage: Lineage(9), ..Ancestry::default() };
        assert_eq!(stand(&leader(&[1, 11], emptied)), [false, false]);
        assert_eq!(stand(&leader(&[1, 11], Ancestry { joined_ts: Hlc(20), ..emptied })), [true, false]);
    }
}
