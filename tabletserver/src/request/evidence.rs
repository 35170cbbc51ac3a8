//! Evidence: the newest rows that the sequencer needs to run the operations of a write. The sequencer reads nothing.
//!
//! It takes no pin and no check of the lease. The sequencer compares it with the writes since, and makes that check.

use super::node::Node;
use super::read::{Files, ReadResult, Reader, or_from_file};
use crate::limits::FRAME_PAGE_WORK;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::op::{Action, Op};
use ebla_kernel::sequence::{Evidence, RangeEvidence, needs_evidence};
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
    // The position comes before the rows, so that the sequencer looks at every write that they may lack.
    let mut evidence = Evidence { as_of: tablet.applied_seq(), ..Evidence::default() };
    let (rows, mut work_left) = (reader.newest(tablet, files), FRAME_PAGE_WORK);
    for op in ops {
        match &op.action {
            Action::DeleteRange { from, to } => {
                let keys =
                    rows.as_of(reader.clock.now()).keys_to_delete(from, to.as_ref(), &mut work_left)?;
                evidence.ranges.push(RangeEvidence { keys });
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
    reader.keys.open_evidence(tablet.table, ops, &mut evidence)?;
    Ok(evidence)
}
