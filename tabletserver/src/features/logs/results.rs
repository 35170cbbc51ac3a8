//! The rows that a consumer writes together with an acknowledgement.

use super::limits;
use bytes::Bytes;
use ebla_kernel::limits::{KEY_BYTES_MAX, LOG_RESULTS_BYTES_MAX};
use ebla_kernel::op::{Action, Cause, Op};
use ebla_kernel::shape::log;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;

/// The rows of the results of an acknowledgement, and what they count.
///
/// # Errors
/// `BAD_REQUEST` for too many, too large or nameless ones.
pub(super) fn results(
    topic: &[u8],
    (lane, routing_key): (u16, &Bytes),
    wire: Vec<v1::ResultOp>,
) -> Result<(Vec<Op>, u64), ApiError> {
    use v1::result_op::Op as WireOp;
    let mut bytes = 0;
    let mut ops = Vec::with_capacity(wire.len());
    for v1::ResultOp { key, op } in wire {
        if key.is_empty() || key.len() > KEY_BYTES_MAX / 4 {
            let hint = format!("the key of a result has 1 to {} bytes: choose another", KEY_BYTES_MAX / 4);
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        bytes += limits::RESULT_ROW_BYTES + (routing_key.len() + key.len()) as u64;
        let key = log::result_key(topic, lane, routing_key.clone(), key)?;
        let action = match op {
            Some(WireOp::Set(value)) => {
                bytes += value.len() as u64;
                Action::Set { key, value, ttl_ms: None }
            }
            Some(WireOp::Add(delta)) => Action::Add { key, delta, ttl_ms: None },
            Some(WireOp::Delete(_)) => Action::Delete { key, cause: Cause::Deleted },
            None => {
                let hint = "a result is empty: set one of set, add, delete";
                return Err(ApiError::new(Reason::BadRequest, hint));
            }
        };
        ops.push(Op { condition: None, action });
    }
    if ops.len() > limits::RESULT_ROWS_MAX || bytes > LOG_RESULTS_BYTES_MAX {
        let hint =
            "the results of an acknowledgement have up to 5,000 rows and 1 MiB: acknowledge more often";
        return Err(ApiError::new(Reason::BadRequest, hint));
    }
    Ok((ops, bytes))
}
