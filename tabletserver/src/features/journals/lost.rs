//! Writes that are never folded come into the loss ledger by name, before their journal forgets them.

use crate::storage::clock::wall_ms;
use crate::storage::ledger::{Ledger, LedgerError, LossSummary};
use crate::tablet::journal_state::copy::CopyJournal;
use crate::tablet::journal_state::limits;
use ebla_kernel::entry::{Entry, LogEnd, Payload, WriteRecord};
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::journal::operation::{Edit, OpId, Operation};
use ebla_kernel::op::{AckLevel, Body, Cause, Change};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{error, warn};

/// Whose journal had the writes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner {
    pub tablet: TabletId,
    pub table: TableId,
    /// 0 for a copy that has left its server.
    pub replica: ReplicaId,
}

/// Enters operations into the loss ledger as one record; durable on return.
pub(super) fn enter(ledger: &Ledger, owner: Owner, operations: &[Operation]) -> Result<(), LedgerError> {
    let (Some(first), Some(last)) = (operations.first(), operations.last()) else { return Ok(()) };
    let summary = LossSummary {
        tablet: owner.tablet,
        table: owner.table,
        replica: owner.replica,
        first: pos(first.id),
        last: pos(last.id),
        writes: operations.len() as u64,
        rows: operations.iter().map(|operation| operation.changes.len() as u64).sum(),
        time_ms: wall_ms(),
        transaction: None,
    };
    let mut parts = operations.chunks(limits::NAMED_TOGETHER);
    let next = || Ok::<_, LedgerError>(parts.next().unwrap_or_default().iter().map(as_entry).collect());
    ledger.record(summary, next).map(drop)
}

/// Names records of a journal that are damaged. Nothing tells what they said.
pub(super) fn enter_damaged(ledger: &Ledger, owner: Owner, numbers: &[u64]) {
    let (Some(first), Some(last)) = (numbers.first(), numbers.last()) else { return };
    let (tablet, records) = (owner.tablet, numbers.len());
    error!(
        %tablet, records, first, last,
        "records of a journal are damaged: their writes are lost unless another copy has them"
    );
    let at = |number: u64| Pos::new(Epoch(0), Seq(number));
    let summary = LossSummary {
        tablet,
        table: owner.table,
        replica: owner.replica,
        first: at(*first),
        last: at(*last),
        writes: records as u64,
        rows: 0,
        time_ms: wall_ms(),
        transaction: None,
    };
    if let Err(error) = ledger.record(summary, || Ok::<_, LedgerError>(Vec::new())) {
        warn!(%tablet, %error, "cannot record writes that are lost");
    }
}

/// The writer stands where other tables have the epoch.
fn pos(id: OpId) -> Pos {
    Pos::new(Epoch(id.writer.0), Seq(id.seq.0))
}

/// An operation as the loss ledger shows it: a log entry that no copy has.
fn as_entry(operation: &Operation) -> Entry {
    let changes = operation.changes.iter().map(|change| {
        let (body, expires_ms) = match &change.edit {
            Edit::Set { value, expires_ms } => (Body::Value(value.clone()), *expires_ms),
            Edit::Count { sum: number } | Edit::Add { delta: number, .. } => (Body::Counter(*number), None),
            Edit::Delete => (Body::Tombstone(Cause::Deleted), None),
        };
        Change::Put { key: change.key.clone(), body, expires_ms }
    });
    let write = WriteRecord {
        token: operation.token,
        level: AckLevel::Local,
        changes: changes.collect(),
        results: Vec::new(),
    };
    let pos = pos(operation.id);
    let before = Pos::new(pos.epoch, Seq(pos.seq.0.saturating_sub(1)));
    let before = LogEnd { pos: before, ..LogEnd::default() };
    before.follow(pos.epoch, operation.stamp.next(), Payload::Write(write))
}

impl CopyJournal {
    pub(super) fn owner(&self) -> Owner {
        Owner { tablet: self.tablet, table: self.table, replica: self.replica }
    }

    /// Names in the loss ledger what is never folded, and forgets it then. Gives how soon to try again if the
    /// ledger fails.
    pub(super) async fn name_refused(&self, ledger: &Arc<Ledger>) -> Option<Duration> {
        let rests = |failed: Instant| limits::NAME_AGAIN_AFTER.checked_sub(failed.elapsed());
        let refused = self.with(|open| match open.not_named_on.and_then(rests) {
            Some(rest) => Err(rest),
            None => Ok(open.refused.clone()),
        });
        let refused = match refused? {
            Ok(refused) => refused,
            Err(rest) => return Some(rest),
        };
        let (writes, why) = (refused.len(), refused.first()?.1);
        let refused: Vec<Operation> = refused.into_iter().map(|(operation, _)| operation).collect();
        let (ledger, owner) = (Arc::clone(ledger), self.owner());
        let entered = tokio::task::spawn_blocking(move || enter(&ledger, owner, &refused)).await;
        let failure = match entered {
            Ok(Ok(())) => {
                warn!(tablet = %self.tablet, writes, %why, "writes are lost: see `ebla lost list`");
                self.forget_refused(writes);
                return None;
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        warn!(tablet = %self.tablet, failure, "cannot record lost writes: retrying");
        self.with(|open| open.not_named_on = Some(Instant::now()));
        Some(limits::NAME_AGAIN_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::oplog::{Oplog, OplogConfig};
    use crate::tablet::journal_state::disk::Disk;
    use crate::tablet::journal_state::record::Folded;
    use crate::tablet::journal_state::tokens::Tokens;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Lineage, OpSeq, Writer};
    use ebla_kernel::journal::marks::{Fold, Marks, Record};
    use ebla_kernel::journal::operation::{Known, RowChange};
    use ebla_kernel::range::KeyRange;

    #[tokio::test]
    async fn a_journal_that_is_taken_over_names_what_is_too_old_and_goes_on() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let ledger = Arc::new(Ledger::open(&dir.path().join("lost")).unwrap());
        let disk = Arc::new(Disk::new(oplog));
        let ids = (TabletId(5), TableId(1), ReplicaId(9));
        let copy = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(&disk));
        // The tablet has dropped a writer whose last fold is at position 5.
        let mut marks = Marks::default();
        let fold = Fold { marks: Known::from([(Writer(1), OpSeq(1))]), ..Fold::default() };
        marks.note(Seq(5), &Record::Fold(fold));
        marks.note(Seq(6), &Record::Drop(vec![Writer(1)]));
        let written = |seq: u64, place: u64| {
            let id = OpId { writer: Writer(7), seq: OpSeq(seq) };
            let changes = vec![RowChange { key: Bytes::from_static(b"k"), edit: Edit::Delete }];
            let (stamp, place, seen) = (Hlc::new(9, 0), Seq(place), Known::new());
            (seq, Operation { id, stamp, place, seen, token: None, changes })
        };
        let folded = Folded { at: LogEnd::default(), marks };
        copy.open(folded, vec![written(1, 4), written(2, 5)], Tokens::default(), 2);
        assert_eq!((copy.standing().unfolded, ledger.writes()), (1, 0));

        let bytes = disk.bytes();
        assert_eq!(copy.name_refused(&ledger).await, None);
        assert!(disk.bytes() < bytes && copy.with(|open| open.refused.len()) == Some(0));
        let (_, entries) = ledger.read(1).unwrap();
        let named: Vec<Pos> = entries.map(|entry| entry.unwrap().pos).collect();
        assert_eq!((ledger.writes(), named), (1, vec![Pos::new(Epoch(7), Seq(1))]));
    }
}
