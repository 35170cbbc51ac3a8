//! Evidence: the newest rows that the sequencer needs to run the operations of a write. The sequencer reads nothing.
//!
//! It takes no pin and no check of the lease. The sequencer compares it with the writes since, and makes that check.

use super::node::Node;
use super::read::{Files, ReadResult, Reader, or_from_file};
use crate::limits::FRAME_PAGE_WORK;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::op::{Action, Op};
use ebla_kernel::sequence::{Evidence, Expansion, RangeEvidence, needs_evidence};
use ebla_proto::error::ApiError;
use std::sync::Arc;

impl Node {
    /// Reads the evidence for `ops`. Another thread waits for rows in files.
    pub async fn evidence_anywhere(
        &self,
        tablet: &Arc<TabletHandle>,
        ops: &[Op],
    ) -> Result<Evidence, ApiError> {
        let read = or_from_file(read_evidence(&self.reader, tablet, ops, Files::NotRead), || {
            let (reader, tablet, ops) = (self.reader.clone(), Arc::clone(tablet), ops.to_vec());
            move || read_evidence(&reader, &tablet, &ops, Files::Read)
        });
        Ok(self.spare_hidden(tablet, read.await?))
    }

    /// The same on a thread that may wait.
    pub fn evidence(&self, tablet: &TabletHandle, ops: &[Op]) -> Result<Evidence, ApiError> {
        Ok(self.spare_hidden(tablet, read_evidence(&self.reader, tablet, ops, Files::Read)?))
    }

    fn spare_hidden(&self, tablet: &TabletHandle, evidence: Evidence) -> Evidence {
        let spares_hidden = !evidence.ranges.is_empty()
            && self.routes.now().table_of(tablet.table).is_some_and(|table| table.definitions.hides_rows());
        Evidence { spares_hidden, ..evidence }
    }
}

fn read_evidence(reader: &Reader, tablet: &TabletHandle, ops: &[Op], files: Files) -> ReadResult<Evidence> {
    if !needs_evidence(ops) {
        return Ok(Evidence::default());
    }
    let mut evidence = read_rows(reader, tablet, ops, files, &[])?;
    // Many long ranges take longer to count than the sequencer remembers. They need no fresh evidence, but the rest does.
    if evidence.ranges.contains(&RangeEvidence::TooMany) {
        evidence = read_rows(reader, tablet, ops, files, &evidence.ranges)?;
    }
    if !evidence.ranges.is_empty() {
        evidence.range_tombstone_bytes = tablet.overlay.tombstones.load().bytes();
    }
    reader.keys.open_evidence(tablet.table, ops, &mut evidence)?;
    Ok(evidence)
}

/// Reads rows and ranges, except for the ranges in which an `earlier` read has found too many rows.
fn read_rows(
    reader: &Reader,
    tablet: &TabletHandle,
    ops: &[Op],
    files: Files,
    earlier: &[RangeEvidence],
) -> ReadResult<Evidence> {
    // The position comes before the rows, so that the sequencer looks at every write that they may lack.
    let mut evidence = Evidence { as_of: tablet.applied_seq(), ..Evidence::default() };
    let (rows, mut work_left, mut expansion) =
        (reader.newest(tablet, files), FRAME_PAGE_WORK, Expansion::of(ops));
    for op in ops {
        match &op.action {
            Action::DeleteRange { .. }
                if earlier.get(evidence.ranges.len()) == Some(&RangeEvidence::TooMany) =>
            {
                evidence.ranges.push(RangeEvidence::TooMany);
            }
            Action::DeleteRange { from, to } => {
                let keys =
                    rows.as_of(reader.clock.now()).keys_to_delete(from, to.as_ref(), &mut work_left)?;
                let fits = expansion.take(keys.iter());
                evidence.ranges.push(if fits { RangeEvidence::Keys(keys) } else { RangeEvidence::TooMany });
            }
            Action::Append { .. } => {}
            Action::Set { key, .. }
            | Action::Delete { key, .. }
            | Action::Add { key, .. }
            | Action::Room { key, .. } => {
                if op.needs_read() && !evidence.rows.contains_key(key) {
                    evidence.rows.insert(key.clone(), rows.version(key)?.or_else(|| tablet.deletion(key)));
                }
            }
        }
    }
    Ok(evidence)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::tests::{TABLE, apply_all};
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{ReplicaId, TabletId};
    use ebla_kernel::op::{Body, Change};
    use ebla_kernel::range::KeyRange;
    use ebla_kernel::range_tombstones::{RangeTombstone, RangeTombstones};

    #[test]
    fn evidence_has_only_the_keys_that_its_batch_expands() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.memory.tables().add(TABLE);
        let put =
            |row| Change::Put { key: format!("{row:04}").into(), body: Body::Counter(1), expires_ms: None };
        apply_all(&*node.reader.store, Hlc(1), &Vec::from_iter((0..=1_000).map(put)));
        let tombstones =
            RangeTombstones::from_iter([RangeTombstone { range: KeyRange::only(b"z"), ts: Hlc(2) }]);
        let (bytes, blank) = (tombstones.bytes(), HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1)));
        let tablet = TabletHandle::new(HandleSpec { tombstones, ..blank });
        let upto = |to: &'static str| Op {
            condition: None,
            action: Action::DeleteRange { from: Bytes::new(), to: Some(to.into()) },
        };
        let ops = [vec![upto("2")], vec![upto("1"); 51], vec![upto("0")]].concat();
        let evidence = node.evidence(&tablet, &ops).unwrap();
        let count = |range: &RangeEvidence| match range {
            RangeEvidence::Keys(keys) => Some(keys.len()),
            RangeEvidence::TooMany => None,
        };
        let expected = [vec![None], vec![Some(1_000); 50], vec![None, Some(0)]].concat();
        assert_eq!(Vec::from_iter(evidence.ranges.iter().map(count)), expected);
        assert_eq!(evidence.range_tombstone_bytes, bytes);
    }
}
