//! Takes the writes of a copy that has left another server, for the leader here to fold (`crate::features::journals`).
//! `replication/delivery.rs` sends them.

use crate::features::journals::hear_finished;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::ids::{ReplicaId, TabletId};
use ebla_kernel::journal::operation::Operation;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;

/// Takes what another server offers.
///
/// # Errors
/// As [`crate::tablet::journal_state::Journals::take_left`]; `BAD_REQUEST` for operations that cannot be read.
pub fn take(node: &Node, request: &v1::HandOverRequest) -> Result<v1::HandOverResponse, ApiError> {
    node.peers.check_address(&request.greeting.clone().unwrap_or_default())?;
    let read = |operation: &Bytes| {
        Operation::decode(operation).map_err(|bad| ApiError::new(Reason::BadRequest, bad.to_string()))
    };
    let operations = request.operations.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    let tablet = TabletId(request.tablet_id);
    let is_finished = match request.finished_replica_id {
        0 => false,
        copy => hear_finished(node, tablet, ReplicaId(copy))?,
    };
    let answer = node.journals.take_left(node, tablet, operations)?;
    Ok(v1::HandOverResponse { is_finished, ..answer })
}
