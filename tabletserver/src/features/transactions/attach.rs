//! Attaches the rows of a commit to a lease: the commit also checks that the lease lives, and writes their attachments.

use super::request::bad_request;
use crate::request::Node;
use ebla_kernel::client_lease::{Attachment, LEASES_TABLE};
use ebla_kernel::op::WITH_LEASE;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::{lease_id, lease_not_found, span_to_wire};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::span_check::Test;
use ebla_proto::v1::write_op::Op;
use ebla_proto::v1::{self, CommitRequest, CommitResponse};

/// The numbers of the caller's own operations and checks, which come before the added ones.
pub(super) struct Attached {
    ops: usize,
    checks: usize,
}

impl Attached {
    /// Extends a commit whose rights are checked. None if it names no lease.
    pub(super) fn to(node: &Node, request: &mut CommitRequest) -> Result<Option<Self>, ApiError> {
        if request.lease.is_empty() {
            return Ok(None);
        }
        let (id, mut ops) = (lease_id(&request.lease)?, Vec::new());
        node.table(LEASES_TABLE)
            .map_err(|error| if error.reason == Reason::TableNotFound { lease_not_found() } else { error })?;
        for part in &mut request.parts {
            let table = node.table_despite_mark(&part.table)?.id;
            // The commit conflicts if the name means another table by then.
            part.table_id = if part.table_id == 0 { table.0 } else { part.table_id };
            for op in part.ops.iter_mut().filter_map(|op| op.op.as_mut()) {
                let attachment = |key: &bytes::Bytes| id.attach(&Attachment { table, key: key.clone() });
                let op = match op {
                    Op::Set(set) if set.ttl_ms == 0 => {
                        set.ttl_ms = WITH_LEASE;
                        let (key, value) = attachment(&set.key);
                        Op::Set(v1::SetOp { key, value, ..Default::default() })
                    }
                    Op::Delete(delete) => Op::Delete(v1::DeleteOp { key: attachment(&delete.key).0 }),
                    Op::Set(_)
                    | Op::Add(_)
                    | Op::DeleteRange(_)
                    | Op::Append(_)
                    | Op::Points(_)
                    | Op::Replay(_) => {
                        return Err(bad_request(
                            "a write with a lease takes only deletes, and sets without a time to live: write the rest separately",
                        ));
                    }
                };
                ops.push(v1::WriteOp { op: Some(op), ..Default::default() });
            }
        }
        let own = Self { ops: ops.len(), checks: request.parts.iter().map(|part| part.checks.len()).sum() };
        let alive = v1::SpanCheck {
            span: Some(span_to_wire(&KeyRange::only(&id.alive_key()))),
            test: Some(Test::Exists(true)),
        };
        request.parts.push(v1::CommitPart {
            table: LEASES_TABLE.to_owned(),
            ops,
            checks: vec![alive],
            ..Default::default()
        });
        Ok(Some(own))
    }

    /// The answer without what was added.
    pub(super) fn hide(self, answer: Result<CommitResponse, ApiError>) -> Result<CommitResponse, ApiError> {
        let is_of_lease = |error: &ApiError| error.metadata.get("check") == Some(&self.checks.to_string());
        let mut response =
            answer.map_err(|error| if is_of_lease(&error) { lease_not_found() } else { error })?;
        response.write.iter_mut().for_each(|write| write.results.truncate(self.ops));
        response.sessions.retain(|session| session.table != LEASES_TABLE);
        Ok(response)
    }
}
