//! Logs of releases before 0.3.0, in which entries have come back that a failover had cut.
//!
//! These releases did not store where a log begins (`oplog/groups.rs`). Such a log has this form, and any other
//! break of the chain remains damage:
//!
//! ```text
//! e1:1 … e1:14 │ e2:15 … e2:40 … e2:52
//!              │          └ the flushed entry, exactly as the registry has it
//!              └ e2:15 follows e2:14, an entry of another epoch
//! ```
//!
//! The entries before the break were forgotten once, and no row needs them.

use crate::limits::REPLAY_BATCH_BYTES;
use crate::storage::oplog::{Oplog, OplogError};
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Seq, TabletId};
use tracing::info;

/// Forgets the entries that have come back into the log of `tablet`. Returns whether there were any.
pub(super) fn forget_revived(oplog: &Oplog, tablet: TabletId, flushed: LogEnd) -> Result<bool, OplogError> {
    let Some(first) = first_behind_revived(oplog, tablet, flushed)? else { return Ok(false) };
    oplog.compact_to(&[(tablet, first)])?;
    info!(%tablet, %first, "removed old entries that a failover had cut from the log; no write is lost");
    Ok(true)
}

/// The entry behind the last break of the chain, if the log has the form above.
fn first_behind_revived(oplog: &Oplog, tablet: TabletId, flushed: LogEnd) -> Result<Option<Seq>, OplogError> {
    let (mut first, mut has_flushed) = (None, false);
    let mut end: Option<LogEnd> = None;
    let mut next = oplog.bounds(tablet).map(|(first, _)| first);
    while let Some(from) = next {
        let entries = oplog.read(tablet, from, REPLAY_BATCH_BYTES)?;
        for entry in &entries {
            if let Some(end) = end.filter(|end| !end.is_followed_by(entry)) {
                if entry.prev.epoch == end.pos.epoch || entry.seq() > flushed.pos.seq {
                    return Ok(None);
                }
                first = Some(entry.seq());
            }
            has_flushed |= entry.end() == flushed;
            end = Some(entry.end());
        }
        next = entries.last().map(|last| last.seq().next());
    }
    Ok(first.filter(|_| has_flushed))
}

#[cfg(test)]
mod tests {
    use crate::copies::recovery::open;
    use crate::shared_by_tests::settings;
    use crate::storage::oplog::{Append, Fsync, Logged, Tail};
    use crate::storage::registry::ReplicaRecord;
    use ebla_kernel::entry::{Entry, LogEnd, Payload};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Incarnation, ReplicaId, Seq, TableId, TabletId};
    use std::sync::Arc;

    const T: TabletId = TabletId(5);

    /// A history of 20 entries: those up to 8 in epoch 1, the others in `epoch`, from the time `ms` on.
    fn history(epoch: u64, ms: u64) -> Vec<Entry> {
        let mut end = LogEnd::default();
        let next = |seq: u64| {
            let (epoch, ts) = if seq <= 8 { (1, seq) } else { (epoch, ms + seq) };
            let start = Payload::EpochStart { replica: ReplicaId(9), incarnation: Incarnation(1) };
            let entry = end.follow(Epoch(epoch), Hlc(ts), start);
            end = entry.end();
            entry
        };
        (1..=20).map(next).collect()
    }

    /// The bounds of a log with 14 entries of `old` and the rest of `new`, at two starts; none if it is damaged.
    fn opened(old: &[Entry], new: &[Entry], flushed: &Entry) -> Option<(Seq, Seq)> {
        let dir = tempfile::tempdir().unwrap();
        let config = settings(dir.path());
        let before = open(&config).unwrap();
        let record = ReplicaRecord::blank(T, TableId(2), ReplicaId(9));
        before.replicas.put(vec![ReplicaRecord { flushed: flushed.end(), ..record }]).unwrap();
        let log: Vec<_> =
            old[..14].iter().chain(&new[14..]).cloned().map(Logged::from).map(Arc::new).collect();
        let append = Append::new(T, Tail::Continue, log.iter().collect());
        before.oplog.append_group(&[append], Fsync::Now).unwrap();
        drop(before);
        let start = || match open(&config) {
            Ok(opened) => {
                assert_eq!(opened.recovered[0].end, new[19].end());
                opened.oplog.bounds(T)
            }
            Err(error) => {
                assert!(error.is_damage(), "{error}");
                None
            }
        };
        let first = start();
        assert_eq!(start(), first);
        first
    }

    #[test]
    fn a_log_with_revived_entries_opens_without_them() {
        let (old, new) = (history(1, 0), history(2, 100));
        for flushed in [14, 17, 19] {
            assert_eq!(opened(&old, &new, &new[flushed]), Some((Seq(15), Seq(20))));
        }
    }

    #[test]
    fn other_breaks_of_the_chain_remain_damage() {
        let (old, new) = (history(1, 0), history(2, 100));
        assert_eq!(opened(&old, &new, &old[13]), None, "rows behind the break are not flushed");
        assert_eq!(opened(&old, &new, &old[17]), None, "another entry was flushed");
        assert_eq!(opened(&history(2, 50), &new, &new[17]), None, "one epoch has two histories");
    }
}
