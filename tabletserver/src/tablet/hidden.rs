//! Scans and schemas skip hidden rows, so clients can store only receipts in them (`docs/reference/replica-protocol.md`).

use crate::limits::{RECEIPT_BYTES_MAX, RECEIPT_TEXT_BYTES_MAX, RECEIPT_TTL_MS_MAX};
use ebla_kernel::definition::Definitions;
use ebla_kernel::key::is_hidden;
use ebla_kernel::op::{Action, Op};
use ebla_proto::error::{ApiError, Reason};
use serde_json::{Value, json};

/// Refuses a write of a hidden row, unless it deletes the row or conditionally sets a receipt that expires.
pub fn check(definitions: &Definitions, ops: &[Op]) -> Result<(), ApiError> {
    let is_allowed = |op: &Op| match &op.action {
        Action::Set { key, value, ttl_ms } if is_hidden(key) && definitions.hides_rows() => {
            op.condition.is_some() && ttl_ms.is_some_and(|ms| ms <= RECEIPT_TTL_MS_MAX) && is_receipt(value)
        }
        Action::Add { key, .. } => !definitions.hides(key),
        Action::Set { .. }
        | Action::Append { .. }
        | Action::Delete { .. }
        | Action::DeleteRange { .. }
        | Action::Room { .. } => true,
    };
    let hint =
        r"keys that end with \xffreplica and 16 bytes are reserved for offline replicas: use another key";
    let refused = ops.iter().position(|op| !is_allowed(op));
    refused.map_or(Ok(()), |at| Err(ApiError::new(Reason::BadRequest, hint).with("op", at)))
}

fn is_receipt(value: &[u8]) -> bool {
    let Some(json) = value.strip_prefix(&[1]).filter(|json| json.len() <= RECEIPT_BYTES_MAX) else {
        return false;
    };
    let known = serde_json::from_slice(json).ok().and_then(|receipt| known_fields(&receipt));
    // Any other content would make it longer.
    known.is_some_and(|known| known.to_string().len() == json.len())
}

fn known_fields(receipt: &Value) -> Option<Value> {
    fn text(value: &Value) -> Option<&str> {
        value.as_str().filter(|text| text.len() <= RECEIPT_TEXT_BYTES_MAX)
    }
    let refusal = |one: &Value| {
        let (number, reason, message) =
            (one["number"].as_u64()?, text(&one["reason"])?, text(&one["message"])?);
        Some(json!({ "number": number, "reason": reason, "message": message }))
    };
    let refused: Vec<Value> = receipt["refused"].as_array()?.iter().map(refusal).collect::<Option<_>>()?;
    let (number, pruned) = (receipt["number"].as_u64()?, receipt["pruned"].as_u64()?);
    Some(json!({ "number": number, "name": text(&receipt["name"])?, "refused": refused, "pruned": pruned }))
}
