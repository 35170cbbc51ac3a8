//! Wire to kernel and back: the one place where input from outside is checked. Behind it,
//! kernel types are trusted.

use crate::error::{ApiError, Reason};
use crate::v1;
use bytes::Bytes;
use ebla_kernel::client_lease::{LeaseId, MalformedLeaseId};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::op::{self, AckLevel, Action, BadRequest, Cause, Committed, Condition, Op, OpResult, Token};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{BadName, LogKey, Message, Offset};
use ebla_kernel::transaction::{Grant, Owner};
use ring::digest::{SHA256, digest};
use std::time::{Duration, UNIX_EPOCH};

impl From<BadName> for ApiError {
    fn from(error: BadName) -> Self {
        Self::new(Reason::BadRequest, error.to_string())
    }
}

impl From<BadRequest> for ApiError {
    fn from(error: BadRequest) -> Self {
        Self::new(Reason::BadRequest, error.to_string())
    }
}

/// The last millisecond that RFC 3339 can write, of the year 9999.
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// Milliseconds since 1970 as people write them: RFC 3339, to the millisecond.
#[must_use]
pub fn time_text(ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(TIME_MS_MAX));
    humantime::format_rfc3339_millis(time).to_string()
}

/// A client's token, or none when the request has none.
///
/// # Errors
/// `BAD_REQUEST` for a client id that is not 16 bytes.
pub fn token(wire: Option<&v1::Token>) -> Result<Option<Token>, ApiError> {
    let Some(wire) = wire else { return Ok(None) };
    let client: [u8; 16] = wire.client_id[..].try_into().map_err(|_| {
        let bytes = wire.client_id.len();
        ApiError::new(Reason::BadRequest, format!("a token's client_id must have 16 bytes, not {bytes}"))
    })?;
    Ok(Some(Token { issued_ms: wire.issued_ms, client: u128::from_be_bytes(client), seq: wire.seq }))
}

/// A token for the wire.
#[must_use]
pub fn token_to_wire(token: Token) -> v1::Token {
    v1::Token {
        client_id: Bytes::copy_from_slice(&token.client.to_be_bytes()),
        seq: token.seq,
        issued_ms: token.issued_ms,
    }
}

/// The owner of locks that a secret token stands for. Waiters and operators learn its id, and cannot act as the owner with it.
#[must_use]
pub fn lock_owner(secret: Token) -> Owner {
    let hash = digest(&SHA256, &[&secret.client.to_be_bytes()[..], &secret.seq.to_be_bytes()].concat());
    let id = u64::from_be_bytes(*hash.as_ref().first_chunk().expect("SHA-256 has 32 bytes"));
    Owner { began_ms: secret.issued_ms.min(Owner::coordinator(id).began_ms - 1), id }
}

/// The grant that a read presents in place of a timestamp.
#[must_use]
pub fn grant(read: &v1::SpanCheck) -> Option<Grant> {
    let Some(v1::span_check::Test::UnchangedSince(since)) = &read.test else { return None };
    Grant::from_number(since.ts)
}

/// The operations of a batch, checked against every limit.
///
/// `shape` is that of their table.
///
/// # Errors
/// `BAD_REQUEST` naming the limit or the missing part.
pub fn ops(wire: Vec<v1::WriteOp>, shape: Shape) -> Result<Vec<Op>, ApiError> {
    let ops = wire.into_iter().map(|op| one_op(op, shape)).collect::<Result<Vec<_>, _>>()?;
    op::check_batch(&ops)?;
    Ok(ops)
}

fn one_op(wire: v1::WriteOp, shape: Shape) -> Result<Op, ApiError> {
    use v1::write_op::{Condition as WireCondition, Op as WireOp};
    let action = match wire.op {
        Some(WireOp::Set(set)) => {
            Action::Set { key: set.key, value: set.value, ttl_ms: (set.ttl_ms > 0).then_some(set.ttl_ms) }
        }
        Some(WireOp::Delete(delete)) => Action::Delete { key: delete.key, cause: Cause::Deleted },
        Some(WireOp::Add(add)) => {
            Action::Add { key: add.key, delta: add.delta, ttl_ms: (add.ttl_ms > 0).then_some(add.ttl_ms) }
        }
        Some(WireOp::DeleteRange(range)) => {
            Action::DeleteRange { from: range.from, to: non_empty(range.to) }.normalized()
        }
        Some(WireOp::Replay(replay)) if wire.condition.is_none() => return Ok(replayed(replay)),
        Some(WireOp::Replay(_)) => {
            let hint = "a replay has a condition of its own: leave the other one out";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        Some(WireOp::Append(append)) => {
            let v1::AppendOp { topic, routing_key, value } = append;
            Message { routing_key, value }.append(&topic, shape)?
        }
        // Servers that know the time of the cluster read them.
        Some(WireOp::Points(_)) => {
            let hint = "points go into series tables, and cannot be batched with other operations";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
        None => {
            let hint = "an operation is empty: set one of set, delete, add, delete_range";
            return Err(ApiError::new(Reason::BadRequest, hint));
        }
    };
    let condition = match wire.condition {
        Some(WireCondition::Absent(true)) => Some(Condition::Absent),
        Some(WireCondition::Absent(false)) | None => None,
        Some(WireCondition::IfTs(ts)) => Some(Condition::TsIs(Hlc(ts))),
        Some(WireCondition::IfValue(value)) => Some(Condition::ValueIs(value)),
    };
    Ok(Op { condition, action })
}

fn replayed(replay: v1::ReplayOp) -> Op {
    let v1::ReplayOp { key, dropped_ts, deleted, value, ttl_ms } = replay;
    let action = if deleted {
        Action::Delete { key, cause: Cause::Deleted }
    } else {
        Action::Set { key, value, ttl_ms: (ttl_ms > 0).then_some(ttl_ms) }
    };
    Op { condition: Some(Condition::NotAfter(Hlc(dropped_ts))), action }
}

/// The key by which a batch finds its tablet: the first one of its first operation. It is empty for a
/// delete range from the first key on.
#[must_use]
pub fn route_key(ops: &[Op]) -> &Bytes {
    static FIRST: Bytes = Bytes::new();
    ops.first().map_or(&FIRST, |op| op.action.route_key())
}

/// An operation for the wire.
#[must_use]
pub fn op_to_wire(op: Op) -> v1::WriteOp {
    use v1::write_op::{Condition as WireCondition, Op as WireOp};
    if let Some(Condition::NotAfter(dropped)) = op.condition {
        return v1::WriteOp { op: replay_to_wire(dropped, op.action), condition: None };
    }
    let action = match op.action {
        Action::Set { key, value, ttl_ms } => {
            Some(WireOp::Set(v1::SetOp { key, value, ttl_ms: ttl_ms.unwrap_or(0) }))
        }
        Action::Delete { key, .. } => Some(WireOp::Delete(v1::DeleteOp { key })),
        Action::Add { key, delta, ttl_ms } => {
            Some(WireOp::Add(v1::AddOp { key, delta, ttl_ms: ttl_ms.unwrap_or(0) }))
        }
        Action::DeleteRange { from, to } => {
            Some(WireOp::DeleteRange(v1::DeleteRangeOp { from, to: to.unwrap_or_default() }))
        }
        Action::Append { route, value, .. } => append_to_wire(&route, &value),
        // Made by servers for themselves: it goes nowhere, and an empty operation is refused.
        Action::Room { .. } => None,
    };
    let condition = op.condition.and_then(|condition| match condition {
        Condition::Absent => Some(WireCondition::Absent(true)),
        // No client makes the latter.
        Condition::TsIs(ts) | Condition::NewestIs(ts) => Some(WireCondition::IfTs(ts.0)),
        Condition::ValueIs(value) => Some(WireCondition::IfValue(value)),
        // Only a replay has it, and a replay was converted above.
        Condition::NotAfter(_) => None,
    });
    v1::WriteOp { op: action, condition }
}

/// None for what is no message: an empty operation is refused.
fn append_to_wire(route: &Bytes, value: &Bytes) -> Option<v1::write_op::Op> {
    let (LogKey { topic, .. }, Message { routing_key, value }) =
        (LogKey::of(route)?, Message::decode(value)?);
    Some(v1::write_op::Op::Append(v1::AppendOp { topic, routing_key, value }))
}

/// None for an action that cannot be replayed: servers refuse an empty operation.
fn replay_to_wire(dropped: Hlc, action: Action) -> Option<v1::write_op::Op> {
    let (key, deleted, value, ttl_ms) = match action {
        Action::Set { key, value, ttl_ms } => (key, false, value, ttl_ms.unwrap_or(0)),
        Action::Delete { key, .. } => (key, true, Bytes::new(), 0),
        Action::Add { .. } | Action::DeleteRange { .. } | Action::Append { .. } | Action::Room { .. } => {
            return None;
        }
    };
    Some(v1::write_op::Op::Replay(v1::ReplayOp { key, dropped_ts: dropped.0, deleted, value, ttl_ms }))
}

/// An acknowledgement level; none when the request leaves it to the table.
///
/// # Errors
/// `BAD_REQUEST` for an unknown kind or a number of copies out of range.
pub fn ack(wire: Option<&v1::AckLevel>) -> Result<Option<AckLevel>, ApiError> {
    let Some(wire) = wire else { return Ok(None) };
    match v1::AckKind::try_from(wire.kind) {
        Ok(v1::AckKind::Unspecified) => Ok(None),
        Ok(v1::AckKind::Leader) => Ok(Some(AckLevel::Leader)),
        Ok(v1::AckKind::InSync) => Ok(Some(AckLevel::InSync)),
        Ok(v1::AckKind::Local) => Ok(Some(AckLevel::Local)),
        Ok(v1::AckKind::Copies) => match u8::try_from(wire.copies) {
            Ok(copies @ 1..) => Ok(Some(AckLevel::Copies(copies))),
            _ => {
                let hint = format!("ack copies={} is out of range: give 1 to 255", wire.copies);
                Err(ApiError::new(Reason::BadRequest, hint))
            }
        },
        Err(_) => Err(ApiError::new(Reason::BadRequest, format!("unknown ack kind {}", wire.kind))),
    }
}

/// An acknowledgement level for the wire.
#[must_use]
pub fn ack_to_wire(level: AckLevel) -> v1::AckLevel {
    let (kind, copies) = match level {
        AckLevel::Leader => (v1::AckKind::Leader, 0),
        AckLevel::Copies(copies) => (v1::AckKind::Copies, u32::from(copies)),
        AckLevel::InSync => (v1::AckKind::InSync, 0),
        AckLevel::Local => (v1::AckKind::Local, 0),
    };
    v1::AckLevel { kind: kind as i32, copies }
}

/// The answer to a committed write. Who knows the tablet's lineage fills in the session.
#[must_use]
pub fn committed_to_wire(committed: Committed, token: Option<Token>) -> v1::WriteResponse {
    v1::WriteResponse {
        outcome: v1::WriteOutcome::Committed as i32,
        ts: committed.ts.0,
        epoch: committed.pos.epoch.0,
        seq: committed.pos.seq.0,
        level: Some(ack_to_wire(committed.level)),
        results: results_to_wire(&committed.results),
        token: token.map(token_to_wire),
        session: None,
        tablet_id: 0,
    }
}

/// Results of a batch for the wire. Those of an encrypted table are opened before.
#[must_use]
pub fn results_to_wire(results: &[OpResult]) -> Vec<v1::WriteResult> {
    let counter = |result: &OpResult| match result {
        OpResult::Done | OpResult::Sealed(_) => None,
        OpResult::Counter(value) => Some(*value),
    };
    results.iter().map(|result| v1::WriteResult { counter: counter(result) }).collect()
}

/// A range out of two keys, of which an empty one means unbounded.
///
/// # Errors
/// `BAD_REQUEST` when it is inverted.
pub fn range(start: Bytes, end: Bytes) -> Result<KeyRange, ApiError> {
    KeyRange::new(start, non_empty(end)).map_err(|_| BadRequest::InvertedRange.into())
}

/// The same for the bounds that a caller gives, which may be equal ([`KeyRange::asked`]).
///
/// # Errors
/// `BAD_REQUEST` when it is inverted.
pub fn asked_range(from: Bytes, to: Bytes) -> Result<KeyRange, ApiError> {
    KeyRange::asked(from, non_empty(to)).map_err(|_| BadRequest::InvertedRange.into())
}

/// The keys in `[from, to)` that begin with `prefix`, of which empty ones mean unbounded; none
/// when prefix and range have no key in common.
///
/// # Errors
/// `BAD_REQUEST` when the range is inverted or a key is too long.
pub fn scan_range(from: &Bytes, to: &Bytes, prefix: &Bytes) -> Result<Option<KeyRange>, ApiError> {
    for key in [from, to, prefix] {
        if key.len() > KEY_BYTES_MAX {
            return Err(BadRequest::KeyTooLong { bytes: key.len() }.into());
        }
    }
    let bounds = asked_range(from.clone(), to.clone())?;
    Ok(bounds.intersect(&KeyRange::prefix(prefix.clone())))
}

/// What a scan reads of its range if it begins after a key; all of it if that key is empty.
///
/// # Errors
/// `BAD_REQUEST` for a key that is too long.
pub fn range_after(
    range: Option<KeyRange>,
    after: &Bytes,
    is_reverse: bool,
) -> Result<Option<KeyRange>, BadRequest> {
    if after.is_empty() {
        return Ok(range);
    }
    op::check_key(after)?;
    Ok(range.and_then(|range| range.after(after, is_reverse)))
}

/// The range of a tablet as metadata states it.
///
/// # Errors
/// `BAD_REQUEST` when it is inverted.
pub fn tablet_range(tablet: &v1::Tablet) -> Result<KeyRange, ApiError> {
    range(tablet.start.clone(), tablet.end.clone())
}

/// A key or a range, as transactions name it.
#[must_use]
pub fn span_to_wire(span: &KeyRange) -> v1::Span {
    let to = span.only_key().is_none().then(|| span.end().cloned().unwrap_or_default());
    v1::Span { key: span.start().clone(), to }
}

/// An offset from the wire.
///
/// # Errors
/// `BAD_REQUEST` for a place that no batch has.
pub fn offset(wire: v1::LogOffset) -> Result<Offset, ApiError> {
    let place = u16::try_from(wire.place).map_err(|_| {
        let hint = format!("offset with place {}: give one that a message came with", wire.place);
        ApiError::new(Reason::BadRequest, hint)
    })?;
    Ok(Offset { ts: Hlc(wire.ts), place })
}

/// An offset for the wire.
#[must_use]
pub fn offset_to_wire(offset: Offset) -> v1::LogOffset {
    v1::LogOffset { ts: offset.ts.0, place: u32::from(offset.place) }
}

/// Empty bytes mean "none" on the wire wherever a key may be missing.
#[must_use]
pub fn non_empty(bytes: Bytes) -> Option<Bytes> {
    (!bytes.is_empty()).then_some(bytes)
}

/// The id of a lease.
///
/// # Errors
/// `BAD_REQUEST`.
pub fn lease_id(wire: &str) -> Result<LeaseId, ApiError> {
    wire.parse().map_err(|error: MalformedLeaseId| ApiError::new(Reason::BadRequest, error.to_string()))
}

/// Checks the time to live of a lease or a lock.
///
/// # Errors
/// `BAD_REQUEST`.
pub fn check_lease_ttl(ttl_ms: u64) -> Result<(), ApiError> {
    if ebla_kernel::client_lease::TTL_MS.contains(&ttl_ms) {
        return Ok(());
    }
    Err(ApiError::new(
        Reason::BadRequest,
        "a lease or a lock lasts from 1 second to 24 hours: give another time to live",
    ))
}

/// The refusal of a lease that has ended.
#[must_use]
pub fn lease_not_found() -> ApiError {
    ApiError::new(
        Reason::LeaseNotFound,
        "the lease has expired or was revoked: begin a new one, and write its rows again",
    )
}

/// The separator at which a request cuts keys into prefixes.
///
/// # Errors
/// `BAD_REQUEST` if it has more than 8 bytes.
pub fn separator(wire: &Bytes) -> Result<Bytes, ApiError> {
    if wire.len() > 8 {
        return Err(ApiError::new(Reason::BadRequest, "a separator has at most 8 bytes: give a shorter one"));
    }
    Ok(non_empty(wire.clone()).unwrap_or(Bytes::from_static(b"/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_time_can_be_written() {
        assert_eq!(time_text(1_795_353_330_445), "2026-11-22T13:15:30.445Z");
        assert_eq!(time_text(u64::MAX), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn operations_survive_the_wire() {
        let op = Op {
            condition: Some(Condition::ValueIs(Bytes::from_static(b"old"))),
            action: Action::Set {
                key: Bytes::from_static(b"k"),
                value: Bytes::from_static(b"v"),
                ttl_ms: Some(5),
            },
        };
        assert_eq!(ops(vec![op_to_wire(op.clone())], Shape::Rows), Ok(vec![op.clone()]));
        let set = Op { condition: Some(Condition::NotAfter(Hlc(7))), ..op };
        let delete = Action::Delete { key: Bytes::from_static(b"k"), cause: Cause::Deleted };
        let delete = Op { condition: Some(Condition::NotAfter(Hlc(8))), action: delete };
        let wire = [set.clone(), delete.clone()].map(op_to_wire);
        assert_eq!(ops(wire.into(), Shape::Rows), Ok(vec![set, delete]));
        let (routing_key, value) = (Bytes::from_static(b"customer-7"), Bytes::from_static(b"order 12"));
        let append = Message { routing_key, value }.append(b"paid", Shape::LOG).unwrap();
        let append = Op { condition: None, action: append };
        assert_eq!(ops(vec![op_to_wire(append.clone())], Shape::LOG), Ok(vec![append]));
    }

    #[test]
    fn an_empty_operation_is_refused_with_a_hint() {
        let error = ops(vec![v1::WriteOp::default()], Shape::Rows).unwrap_err();
        assert_eq!(error.reason, Reason::BadRequest);
        assert!(error.message.contains("set one of"));
    }

    #[test]
    fn copies_are_checked() {
        let level = v1::AckLevel { kind: v1::AckKind::Copies as i32, copies: 300 };
        assert!(ack(Some(&level)).is_err());
        let level = v1::AckLevel { kind: v1::AckKind::Copies as i32, copies: 2 };
        assert_eq!(ack(Some(&level)), Ok(Some(AckLevel::Copies(2))));
    }
}
