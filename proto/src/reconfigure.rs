//! The guarantees of a table that a job changes, to the wire and back.

use crate::error::{ApiError, Reason};
use crate::{convert, v1};
use ebla_kernel::meta::{BadTable, GuaranteeChange, Guarantees, ReconfigureJob};

/// What a request wants changed.
///
/// # Errors
/// `BAD_REQUEST` for a value that no table can have, and for a request that names no setting.
pub fn guarantee_change(wire: &v1::ReconfigureTableRequest) -> Result<GuaranteeChange, ApiError> {
    let copies = |wire: u32| u8::try_from(wire).map_err(|_| BadTable::TooManyReplicas(wire));
    let change = GuaranteeChange {
        replicas: wire.replicas.map(copies).transpose()?,
        min_in_sync: wire.min_in_sync.map(copies).transpose()?,
        ack: convert::ack(wire.ack.as_ref())?,
        retention_ms: wire.retention_ms,
    };
    let hint = if change.retention_ms == Some(0) {
        "with a retention of 0 no scan could finish: give a time such as 10m"
    } else if change == GuaranteeChange::default() {
        "the request names no setting: give replicas, min_in_sync, ack or retention_ms"
    } else {
        return Ok(change);
    };
    Err(ApiError::new(Reason::BadRequest, hint))
}

/// Guarantees for the wire.
#[must_use]
pub fn guarantees_to_wire(guarantees: Guarantees) -> v1::TableGuarantees {
    v1::TableGuarantees {
        replicas: u32::from(guarantees.replicas),
        min_in_sync: u32::from(guarantees.min_in_sync),
        ack: Some(convert::ack_to_wire(guarantees.ack)),
        retention_ms: guarantees.retention_ms,
    }
}

/// The record of a job for the wire.
#[must_use]
pub fn reconfiguration_to_wire(job: &ReconfigureJob) -> v1::Reconfiguration {
    v1::Reconfiguration {
        table_id: job.table.0,
        before: Some(guarantees_to_wire(job.from)),
        after: Some(guarantees_to_wire(job.to)),
        committed: job.committed,
    }
}
