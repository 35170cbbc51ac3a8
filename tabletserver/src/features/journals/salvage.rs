//! Opens a journal when no copy of its tablet knows any more what is folded. This happens after a start that
//! has accepted a loss, for example, or when the journals of all copies were damaged.
//!
//! The leader asks all other copies first. Then it looks at the last note of its journal, the log, and the
//! rows. `kernel::journal::salvage` decides what becomes of each operation. The other copies ask the leader,
//! as new copies do.

use crate::request::Node;
use crate::request::read::{CacheUse, Files};
use crate::storage::error::Error;
use crate::storage::oplog::{Oplog, OplogError};
use crate::tablet::journal_state::copy::{CopyJournal, Stage};
use crate::tablet::journal_state::record::Folded;
use crate::tablet::journal_state::tokens::folded_before;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::entry::{Entry, LogEnd, Payload};
use ebla_kernel::ids::{ReplicaId, Seq, TabletId};
use ebla_kernel::journal::marks::{Marks, Record};
use ebla_kernel::journal::operation::{Operation, Row};
use ebla_kernel::journal::salvage::{Fate, salvage};
use tracing::warn;

/// What is left of the past of a tablet.
struct Past {
    /// What the journal noted last.
    noted: Option<Folded>,
    /// The log has everything behind this position.
    log_from: Seq,
    /// What the log has folded behind that.
    logged: Marks,
    /// The last entry whose rows are here.
    closed: LogEnd,
}

impl CopyJournal {
    /// Whether this copy leads, does not know what is folded, and has heard the same of all other copies.
    pub(super) fn is_known_nowhere(&self, handle: &TabletHandle) -> bool {
        let (members, stage) = (handle.members(), self.lock());
        let Stage::Bare(bare) = &*stage else { return false };
        let is_unknowing = |copy: &ReplicaId| *copy == self.replica || bare.unknowing.contains(copy);
        let is_leader = handle.serving().is_some() && members.contains_key(&self.replica);
        is_leader && bare.coming.is_none() && members.keys().all(is_unknowing)
    }

    /// Opens the journal with what is left.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub(super) fn open_with_what_is_left(&self, node: &Node, handle: &TabletHandle) -> Result<(), Error> {
        let oplog = node.journals.disk().oplog();
        let found = match &*self.lock() {
            Stage::Bare(bare) => bare.found.clone(),
            Stage::Unread | Stage::Open(_) | Stage::Closed => return Ok(()),
        };
        let Some(closed) = handle.definite_end() else { return Ok(()) };
        let log_from =
            oplog.bounds(handle.id).map_or(closed.pos.seq, |(first, _)| Seq(first.0.saturating_sub(1)));
        let records = records(oplog, handle.id, (log_from, closed.pos.seq))?;
        let mut marks = found.folded.as_ref().map(|noted| noted.marks.clone()).unwrap_or_default();
        let mut logged = Marks::default();
        for (at, record) in &records {
            marks.note(*at, record);
            logged.note(*at, record);
        }
        let tokens = self.with_left(node, folded_before(oplog, self.tablet, closed)?);
        let past = Past { noted: found.folded, log_from, logged, closed };
        let operations = found.operations.into_iter().map(|(_, operation)| operation).collect();
        let fate = |operation: &Operation| past.fate(node, handle, operation);
        let (marks, operations) = salvage(marks, closed.pos.seq, operations, fate);
        // Under the lock: a copy that leaves has the last word on disk.
        let (operations, last) = match &mut *self.lock() {
            Stage::Bare(bare) => {
                let written = self.write_again(found.last, operations);
                bare.found.last = written.1;
                written
            }
            Stage::Unread | Stage::Open(_) | Stage::Closed => return Ok(()),
        };
        warn!(
            tablet = %self.tablet, operations = operations.len(),
            "no copy knows which writes of its journals are folded: the leader continues with its log and rows"
        );
        self.open(Folded { at: closed, marks }, operations, tokens, last);
        Ok(())
    }
}

impl Past {
    /// An operation is folded behind the place where it was taken.
    fn fate(&self, node: &Node, handle: &TabletHandle, operation: &Operation) -> Fate {
        let (writer, seq) = (operation.id.writer, operation.id.seq);
        let told = self.fate_by_rows(node, handle, operation);
        if seq <= self.logged.upto(writer) || told == Fate::Folded {
            return Fate::Folded;
        }
        let is_in_log = operation.place >= self.log_from;
        let Some(noted) = &self.noted else { return if is_in_log { Fate::Open } else { Fate::Unknown } };
        let mark = noted.marks.writers().find(|(known, _)| *known == writer).map(|(_, mark)| mark);
        match mark.filter(|mark| seq <= mark.upto) {
            Some(mark) if mark.folded <= self.log_from => Fate::Folded,
            // It was folded into entries that are lost. Some of their rows may be here.
            Some(_) => told,
            None if is_in_log || self.is_cut(noted) => Fate::Open,
            None => told,
        }
    }

    /// Whether the log has lost the entry that was noted last.
    fn is_cut(&self, noted: &Folded) -> bool {
        noted.at.pos.seq > self.log_from
    }

    /// A row names the operations that made its values. Nothing is folded into one that has not changed since
    /// the last note, or since the end of the log that was lost.
    fn fate_by_rows(&self, node: &Node, handle: &TabletHandle, operation: &Operation) -> Fate {
        let known = self.noted.as_ref().map(|noted| if self.is_cut(noted) { handle.base } else { noted.at });
        let rows = node.reader.unchecked(handle, self.closed.ts, Files::Read).with_cache(CacheUse::Bypass);
        let mut fate = Fate::Unknown;
        for change in operation.changes.iter().filter(|change| handle.range.contains(&change.key)) {
            let Ok(version) = rows.version(&change.key) else { continue };
            let Ok(row) = Row::of(version.as_ref()) else { continue };
            if row.values().iter().any(|value| value.id == operation.id) {
                return Fate::Folded;
            }
            let is_old = |known: LogEnd| version.as_ref().is_none_or(|version| version.ts <= known.ts);
            if known.is_some_and(is_old) {
                fate = Fate::Open;
            }
        }
        fate
    }
}

/// What the log says of journals behind a position and up to another one.
fn records(
    oplog: &Oplog,
    tablet: TabletId,
    (behind, upto): (Seq, Seq),
) -> Result<Vec<(Seq, Record)>, OplogError> {
    let (mut records, mut next) = (Vec::new(), behind.next());
    while next <= upto {
        let entries = oplog.read(tablet, next, crate::limits::REPLAY_BATCH_BYTES)?;
        let Some(last) = entries.last().map(Entry::seq) else { break };
        for entry in entries.into_iter().filter(|entry| entry.seq() <= upto) {
            let at = entry.seq();
            if let Payload::Journal { record, .. } = entry.payload {
                records.push((at, record));
            }
        }
        next = last.next();
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::Applied;
    use crate::tablet::journal_state::record::Found;
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Epoch, Lineage, OpSeq, Pos, ServerId, TableId, Writer};
    use ebla_kernel::journal::operation::{Edit, Known, OpId, RowChange};
    use ebla_kernel::op::{Body, Change};
    use ebla_kernel::range::KeyRange;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    const TABLE: TableId = TableId(1);
    const COPY: ReplicaId = ReplicaId(9);

    fn end(seq: u64) -> LogEnd {
        LogEnd { pos: Pos::new(Epoch(1), Seq(seq)), hash: 0, ts: Hlc(seq * 10) }
    }

    /// A copy whose log starts again behind position 5.
    fn handle() -> TabletHandle {
        let spec = HandleSpec::blank(TabletId(5), TABLE, COPY);
        let handle = TabletHandle::new(HandleSpec { applied: end(5), end: end(5), base: end(5), ..spec });
        handle.set_safe(Seq(5));
        handle
    }

    fn written(seq: u64, key: &'static [u8], edit: Edit) -> Operation {
        let id = OpId { writer: Writer(7), seq: OpSeq(seq) };
        let changes = vec![RowChange { key: Bytes::from_static(key), edit }];
        Operation { id, stamp: Hlc(seq), place: Seq(2), seen: Known::new(), token: None, changes }
    }

    #[tokio::test]
    async fn a_leader_opens_its_journal_although_no_copy_knows_what_is_folded() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (disk, ids) = (Arc::clone(node.journals.disk()), (TabletId(5), TABLE, COPY));
        let (journal, handle) = (CopyJournal::new(ids, KeyRange::all(), Lineage(1), disk), handle());

        // The journal noted position 3 last. The first write is in its row, the second one may be in its
        // counter, and the row of the third one has not changed since.
        let set = || Edit::Set { value: Bytes::from_static(b"v"), expires_ms: None };
        let counter = OpId { writer: Writer(3), seq: OpSeq(1) };
        let operations = [
            written(1, b"a", set()),
            written(2, b"n", Edit::Add { counter, delta: 1 }),
            written(3, b"b", set()),
        ];
        let begun = Operation { id: counter, ..written(1, b"n", Edit::Count { sum: 5 }) };
        for (key, operation) in [(b"a", &operations[0]), (b"n", &begun)] {
            let mut row = Row::default();
            row.run(operation, &operation.changes[0].edit, |_| false);
            let (key, body) = (Bytes::from_static(key), Body::Value(row.encode()));
            let change = Change::Put { key, body, expires_ms: None };
            node.reader.store.apply(&[Applied { table: TABLE, ts: Hlc(40), change: &change }]).unwrap();
        }
        let folded = Some(Folded { at: end(3), marks: Marks::default() });
        let operations = (1..).zip(operations).collect();
        journal.set_bare(Found { folded, operations, last: 3, ..Found::default() });

        handle.set_serving(Some(Epoch(2)));
        let other = ReplicaId(10);
        handle.set_members(BTreeMap::from([(COPY, ServerId(1)), (other, ServerId(2))]));
        assert!(!journal.is_known_nowhere(&handle), "the other copy may know it");
        if let Stage::Bare(bare) = &mut *journal.lock() {
            bare.unknowing.insert(other);
        }
        assert!(journal.is_known_nowhere(&handle));
        journal.open_with_what_is_left(&node, &handle).unwrap();
        let left = journal.with(|open| {
            let open_ids: Vec<OpSeq> = open.journal.operations().map(|operation| operation.id.seq).collect();
            let refused: Vec<OpSeq> = open.refused.iter().map(|(operation, _)| operation.id.seq).collect();
            (open.at, open_ids, refused)
        });
        assert_eq!(left, Some((end(5), vec![OpSeq(3)], vec![OpSeq(2)])));
    }
}
