//! Counts the calls and operations of a request before it is decoded.
//!
//! An empty item has two bytes on the wire, and about a hundred times as many in memory. So the length of a request
//! alone does not bound what decoding it takes.

use self::Layout::{Fields, Operation};
use super::limits::REQUEST_ITEMS_MAX;
use ebla_proto::error::{ApiError, Reason};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The fields of a message that are items or lead to some, by their numbers.
pub(super) enum Layout {
    Fields(&'static [(u32, &'static Self)]),
    /// An operation of a write.
    Operation,
}

const ITEM: &Layout = &Fields(&[]);

/// `WriteRequest`: its operations.
pub(super) const WRITE: &Layout = &Fields(&[(2, &Operation)]);

/// `WriteWithinRequest`: its write.
pub(super) const WRITE_WITHIN: &Layout = &Fields(&[(1, WRITE)]);

/// `PipeRequest`: its calls with their writes, its edits, its commits and locks, and its reads of spans.
pub(super) const FRAME: &Layout = &Fields(&[(1, &Fields(&[(3, WRITE)])), (3, ITEM), (4, ITEM), (5, ITEM)]);

/// `PublishStreamRequest`: its messages.
pub(super) const PUBLISHES: &Layout = &Fields(&[(1, ITEM)]);

/// `LockRequest`: its spans.
pub(super) const LOCK: &Layout = &Fields(&[(3, ITEM)]);

/// A request whose items are not counted. A valid commit may have millions.
pub(super) const UNCOUNTED: &Layout = ITEM;

impl Layout {
    /// Checks the number of items in a message.
    ///
    /// # Errors
    /// `BAD_REQUEST`.
    #[inline]
    pub(super) fn check(&self, message: &[u8]) -> Result<(), ApiError> {
        if message.len() <= 2 * REQUEST_ITEMS_MAX || self.count(message, |_| true) <= REQUEST_ITEMS_MAX {
            return Ok(());
        }
        let hint = format!("a request has more than {REQUEST_ITEMS_MAX} calls and operations: send several");
        Err(ApiError::new(Reason::BadRequest, hint))
    }

    /// The operations of the writes in a message.
    pub(super) fn operations(&self, message: &[u8]) -> usize {
        self.count(message, |item| matches!(item, Operation))
    }

    /// Counts up to the first malformed field, at which decoding stops too.
    fn count(&self, mut message: &[u8], counts: fn(&Self) -> bool) -> usize {
        let mut items = 0;
        while let Some(more) = self.count_field(&mut message, counts) {
            items += more;
        }
        items
    }

    fn count_field(&self, message: &mut &[u8], counts: fn(&Self) -> bool) -> Option<usize> {
        let (Fields(fields @ [_, ..]), [_, ..]) = (self, *message) else { return None };
        let (number, wire_type) = decode_key(message).ok()?;
        let inner =
            fields.iter().find(|(field, _)| *field == number && wire_type == WireType::LengthDelimited);
        let Some((_, inner)) = inner else {
            return skip_field(wire_type, number, message, DecodeContext::default()).ok().map(|()| 0);
        };
        let length = usize::try_from(decode_varint(message).ok()?).ok()?;
        let content = message.split_off(..length)?;
        Some(usize::from(counts(inner)) + inner.count(content, counts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_proto::v1;
    use prost::Message as _;

    #[test]
    fn the_layouts_find_the_items_of_their_messages() {
        let ops = vec![v1::WriteOp::default(); 3];
        let write = v1::WriteRequest { table: "t".into(), ops, timeout_ms: 1, ..Default::default() };
        let frame = v1::PipeRequest {
            calls: vec![v1::PipeCall { id: 1, call: Some(v1::pipe_call::Call::Write(write.clone())) }],
            message_bytes_max: 1,
            edits: vec![v1::EncodedCall::default()],
            transactions: vec![v1::TransactionCall::default()],
            spans: vec![v1::EncodedCall::default()],
        };
        assert_eq!(FRAME.count(&frame.encode_to_vec(), |_| true), 8);
        assert_eq!(FRAME.operations(&frame.encode_to_vec()), 3);
        let within = v1::WriteWithinRequest { write: Some(write), ..Default::default() };
        assert_eq!(WRITE_WITHIN.count(&within.encode_to_vec(), |_| true), 4);
        let lock = v1::LockRequest { spans: vec![v1::Span::default(); 2], ..Default::default() };
        assert_eq!(LOCK.count(&lock.encode_to_vec(), |_| true), 2);
        let publishes = v1::PublishStreamRequest { calls: vec![v1::PublishCall::default(); 2] };
        assert_eq!(PUBLISHES.count(&publishes.encode_to_vec(), |_| true), 2);
    }

    #[test]
    fn a_frame_of_too_many_empty_calls_is_refused() {
        let check = |calls| FRAME.check(&[10, 0].repeat(calls)).map_err(|error| error.reason);
        assert_eq!([REQUEST_ITEMS_MAX, REQUEST_ITEMS_MAX + 1].map(check), [Ok(()), Err(Reason::BadRequest)]);
    }
}
