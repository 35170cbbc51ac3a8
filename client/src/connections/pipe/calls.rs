//! Calls as the bytes that travel.
//!
//! A caller encodes its call itself, and a write once for all its tries. So the one task that makes frames has little
//! to do, and the caller frees its keys and values at once.
//!
//! Protobuf lets the fields of a message come in pieces. The write of a frame is:
//!
//! ```text
//!   table, ack, ops │ ops of each write that has joined it │ timeout_ms, token, calls
//! ```

use super::streamed::Chunks;
use crate::error::Error;
use crate::limits::{
    COMMIT_ANSWER_SHARE, EDIT_INLINE_BYTES, GET_INLINE_BYTES, REQUEST_BYTES_MAX, WRITES_JOINED_MAX,
};
use bytes::{Buf, BufMut};
use ebla_kernel::limits::{BATCH_BYTES_MAX, BATCH_OPS_MAX};
use ebla_kernel::op::{AckLevel, Token};
use ebla_proto::error::Reason;
use ebla_proto::v1::write_op::Op;
use ebla_proto::{convert, v1};
use hashbrown::DefaultHashBuilder;
use prost::encoding::{self, DecodeContext, WireType, encode_key, encode_varint, encoded_len_varint};
use prost::{DecodeError, Message};
use smallvec::SmallVec;
use std::hash::BuildHasher as _;
use std::sync::{Arc, LazyLock, OnceLock};

// Fields of `PipeRequest` and its calls.
const CALLS: u32 = 1;
const EDITS: u32 = 3;
const TRANSACTIONS: u32 = 4;
const SPANS: u32 = 5;
const COMMIT: u32 = 2;
const LOCK: u32 = 3;
const REQUEST: u32 = 2;
const ID: u32 = 1;
const GET: u32 = 2;
const WRITE: u32 = 3;
const SCAN: u32 = 4;

// Fields of `GetRequest` and `WriteRequest`.
const TABLE: u32 = 1;
const KEY: u32 = 2;
const OPS: u32 = 2;
const ACK: u32 = 3;

// Fields of `EditRequest`.
const READS_ONLY: u32 = 5;
const TIMEOUT_MS: u32 = 8;

/// The most that time, token and number of calls add to a write.
const WRITE_END_BYTES_MAX: usize = 64;

/// Stands for a key where a false match does no harm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    pub(crate) fn of(key: &[u8]) -> Self {
        static HASHER: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
        Self(HASHER.hash_one(key))
    }
}

/// A call for a frame.
#[derive(Debug)]
pub(crate) enum Call {
    Get(SmallVec<u8, GET_INLINE_BYTES>, KeyHash),
    Write(WriteCall),
    Scan(Vec<u8>),
    Edit(SmallVec<u8, EDIT_INLINE_BYTES>),
    Commit(Vec<u8>),
    Lock(Vec<u8>),
    Spans(Vec<u8>),
}

/// Where the rows of a write may lie.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Tablet,
    /// It becomes a transaction if a server finds them in several tablets.
    Table,
    /// It is encoded as a commit.
    Transaction,
}

/// One try of a write.
#[derive(Debug)]
pub(crate) struct WriteCall {
    pub(crate) write: Arc<EncodedWrite>,
    pub(crate) token: Token,
    pub(crate) timeout_ms: u64,
    /// The tablet of its rows, if it may become one batch with other writes there.
    pub(crate) joins_at: Option<u64>,
    /// The writes that have joined it.
    pub(crate) others: Vec<Arc<EncodedWrite>>,
}

/// What is the same in all tries of a write.
#[derive(Debug)]
pub(crate) struct EncodedWrite {
    bytes: Vec<u8>,
    ops_at: usize,
    /// The parts of a large commit. `bytes` lacks them.
    pub(crate) chunks: Option<Chunks>,
    pub(crate) scope: Scope,
    /// How many operations it has.
    pub(crate) count: usize,
    /// The rows that it sets or deletes, if it is plain. Messages get keys of their own.
    pub(crate) keys: SmallVec<KeyHash, 2>,
    /// It can share the fate of others: it is short, and nothing of it depends on what a row has.
    pub(crate) is_plain: bool,
    pub(crate) has_adds: bool,
    /// It asks for a number of copies; none if it leaves the level to its table.
    pub(crate) waits_for_copies: Option<bool>,
    /// Whether it has joined others in the latest try that could.
    pub(crate) fate: Fate,
}

/// What a caller and the frame agree on: whether its write became part of a batch. The first of them to say so
/// decides.
#[derive(Default, Debug)]
pub(crate) struct Fate(OnceLock<Option<BatchPart>>);

/// The place of a write in a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchPart {
    /// Names the batch.
    pub(crate) token: Token,
    /// The first operation of the write there.
    pub(crate) first: u16,
}

impl Fate {
    /// The write's place in a batch, if it has one. After this call it joins none.
    pub(crate) fn part(&self) -> Option<BatchPart> {
        *self.0.get_or_init(|| None)
    }

    /// Whether the write can still join a batch.
    pub(crate) fn is_open(&self) -> bool {
        self.0.get().is_none()
    }

    /// False if the caller no longer waits for its call.
    pub(super) fn join(&self, part: BatchPart) -> bool {
        self.0.set(Some(part)).is_ok()
    }
}

impl EncodedWrite {
    /// Encodes the operations of a write to `table`.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a write that is too long; it is not copied.
    pub(crate) fn new(
        table: &str,
        ack: Option<AckLevel>,
        ops: impl IntoIterator<Item = v1::WriteOp>,
    ) -> Result<Self, Error> {
        let ops: &[v1::WriteOp] = &ops.into_iter().collect::<SmallVec<_, 1>>();
        let wire_ack = ack.map(convert::ack_to_wire);
        let ops_at = field_bytes(table.len()) + wire_ack.map_or(0, |ack| field_bytes(ack.encoded_len()));
        let length = ops_at + encoding::message::encoded_len_repeated(OPS, ops);
        check_length(length + WRITE_END_BYTES_MAX)?;
        let mut bytes = Vec::with_capacity(length);
        put_field(TABLE, table.as_bytes(), &mut bytes);
        wire_ack.inspect(|ack| encoding::message::encode(ACK, ack, &mut bytes));
        encoding::message::encode_repeated(OPS, ops, &mut bytes);
        let is_plain = ops.len() <= WRITES_JOINED_MAX / 2 && ops.iter().all(is_plain);
        Ok(Self {
            bytes,
            ops_at,
            chunks: None,
            scope: Scope::Tablet,
            count: ops.len(),
            keys: if is_plain { ops.iter().filter_map(key_of).collect() } else { SmallVec::new() },
            is_plain,
            has_adds: ops.iter().any(|op| matches!(op.op, Some(Op::Add(_)))),
            waits_for_copies: ack.map(|ack| matches!(ack, AckLevel::Copies(_))),
            fate: Fate::default(),
        })
    }

    /// Encodes a commit. Each try adds its token and timeout.
    pub(crate) fn commit(request: v1::CommitRequest) -> Self {
        let mut request = v1::CommitRequest { token: None, timeout_ms: 0, ..request };
        let count = request.parts.iter().map(|part| part.ops.len()).sum();
        let is_large = count > BATCH_OPS_MAX || request.encoded_len() > BATCH_BYTES_MAX;
        let chunks = is_large.then(|| Chunks::of(std::mem::take(&mut request.parts)));
        Self {
            bytes: request.encode_to_vec(),
            ops_at: 0,
            chunks,
            scope: Scope::Transaction,
            count,
            keys: SmallVec::new(),
            is_plain: false,
            has_adds: false,
            waits_for_copies: Some(true),
            fate: Fate::default(),
        }
    }

    /// A write as the commit of a transaction.
    pub(crate) fn to_commit(&self) -> Self {
        let v1::WriteRequest { table, ops, ack, .. } =
            Message::decode(&self.bytes[..]).expect("it was encoded here");
        let parts = vec![v1::CommitPart { table, ops, ..v1::CommitPart::default() }];
        Self::commit(v1::CommitRequest { parts, ack, is_batch: true, ..v1::CommitRequest::default() })
    }

    /// Whether both are for the same table and level.
    pub(crate) fn begins_as(&self, other: &Self) -> bool {
        self.bytes[..self.ops_at] == other.bytes[..other.ops_at]
    }

    /// The same write, whose fate is open again.
    pub(crate) fn for_another_try(&self) -> Self {
        let (bytes, chunks, keys) = (self.bytes.clone(), self.chunks.clone(), self.keys.clone());
        Self { bytes, chunks, keys, fate: Fate::default(), ..*self }
    }

    fn ops(&self) -> &[u8] {
        &self.bytes[self.ops_at..]
    }
}

fn is_plain(op: &v1::WriteOp) -> bool {
    op.condition.is_none() && matches!(op.op, Some(Op::Set(_) | Op::Delete(_) | Op::Append(_)))
}

fn key_of(op: &v1::WriteOp) -> Option<KeyHash> {
    match &op.op {
        Some(Op::Set(v1::SetOp { key, .. }) | Op::Delete(v1::DeleteOp { key })) => Some(KeyHash::of(key)),
        _ => None,
    }
}

impl WriteCall {
    /// The fields behind the operations.
    fn end(&self) -> v1::WriteRequest {
        let calls = if self.others.is_empty() { 0 } else { self.others.len() + 1 };
        v1::WriteRequest {
            timeout_ms: self.timeout_ms,
            token: Some(convert::token_to_wire(self.token)),
            calls: u32::try_from(calls).unwrap_or(u32::MAX),
            ..v1::WriteRequest::default()
        }
    }

    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        [&self.write.bytes[..]].into_iter().chain(self.others.iter().map(|other| other.ops()))
    }
}

impl Call {
    /// A get of a row. `how` has all fields but table and key.
    pub(crate) fn get(table: &str, key: &[u8], how: &v1::GetRequest) -> Self {
        let mut bytes = zeroed(field_bytes(table.len()) + field_bytes(key.len()) + how.encoded_len());
        let mut space = &mut bytes[..];
        put_field(TABLE, table.as_bytes(), &mut space);
        put_field(KEY, key, &mut space);
        how.encode_raw(&mut space);
        Self::Get(bytes, KeyHash::of(key))
    }

    /// One edit. `first` has the fields 1 to 4 of its request. A read needs no timeout.
    pub(crate) fn edit(first: [&[u8]; 4], reads_only: bool, timeout_ms: u64) -> Self {
        let (last, number) = if reads_only { (READS_ONLY, 1) } else { (TIMEOUT_MS, timeout_ms) };
        let length: usize = first.iter().map(|field| field_bytes(field.len())).sum();
        let mut bytes = zeroed(length + encoding::uint64::encoded_len(last, &number));
        let mut space = &mut bytes[..];
        (1..).zip(first).for_each(|(number, field)| put_field(number, field, &mut space));
        encoding::uint64::encode(last, &number, &mut space);
        Self::Edit(bytes)
    }

    /// One try of a commit.
    pub(crate) fn commit(commit: &EncodedWrite, token: Token, timeout_ms: u64) -> Self {
        let (token, timeout_ms) =
            (Some(convert::token_to_wire(token)), timeout_ms - timeout_ms / COMMIT_ANSWER_SHARE);
        let mut bytes = Vec::with_capacity(commit.bytes.len() + WRITE_END_BYTES_MAX);
        bytes.extend_from_slice(&commit.bytes);
        v1::CommitRequest { token, timeout_ms, ..v1::CommitRequest::default() }.encode_raw(&mut bytes);
        Self::Commit(bytes)
    }

    pub(crate) fn scan(scan: &v1::ScanRequest) -> Self {
        Self::Scan(scan.encode_to_vec())
    }

    /// The most bytes of its request, as long as no other write has joined it.
    pub(crate) fn bytes_max(&self) -> usize {
        match self {
            Self::Get(get, _) => get.len(),
            Self::Write(call) => call.write.bytes.len() + WRITE_END_BYTES_MAX,
            Self::Scan(request) | Self::Commit(request) | Self::Lock(request) | Self::Spans(request) => {
                request.len()
            }
            Self::Edit(edit) => edit.len(),
        }
    }

    fn request_bytes(&self) -> usize {
        match self {
            Self::Get(..)
            | Self::Scan(_)
            | Self::Edit(_)
            | Self::Commit(_)
            | Self::Lock(_)
            | Self::Spans(_) => self.bytes_max(),
            Self::Write(call) => call.pieces().map(<[u8]>::len).sum::<usize>() + call.end().encoded_len(),
        }
    }

    /// Writes it as one of the calls of a frame.
    fn put(&self, id: u64, frame: &mut impl BufMut) {
        let request_bytes = self.request_bytes();
        let list = match self {
            Self::Get(..) | Self::Write(_) | Self::Scan(_) => CALLS,
            Self::Edit(_) => EDITS,
            Self::Commit(_) | Self::Lock(_) => TRANSACTIONS,
            Self::Spans(_) => SPANS,
        };
        put_head(list, call_bytes(id, request_bytes), frame);
        encoding::uint64::encode(ID, &id, frame);
        match self {
            Self::Get(get, _) => put_field(GET, get, frame),
            Self::Scan(scan) => put_field(SCAN, scan, frame),
            Self::Edit(edit) => put_field(REQUEST, edit, frame),
            Self::Spans(spans) => put_field(REQUEST, spans, frame),
            Self::Commit(commit) => put_field(COMMIT, commit, frame),
            Self::Lock(lock) => put_field(LOCK, lock, frame),
            Self::Write(call) => {
                put_head(WRITE, request_bytes, frame);
                call.pieces().for_each(|piece| frame.put_slice(piece));
                call.end().encode_raw(frame);
            }
        }
    }
}

/// Calls with their numbers. They travel as a `PipeRequest`.
#[derive(Default, Debug)]
pub(super) struct Frame(pub(super) Vec<(u64, Call)>);

impl Message for Frame {
    fn encode_raw(&self, frame: &mut impl BufMut) {
        self.0.iter().for_each(|(id, call)| call.put(*id, frame));
    }

    fn encoded_len(&self) -> usize {
        self.0.iter().map(|(id, call)| field_bytes(call_bytes(*id, call.request_bytes()))).sum()
    }

    /// A client reads no frame of calls.
    fn merge_field(
        &mut self,
        field: u32,
        kind: WireType,
        rest: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        encoding::skip_field(kind, field, rest, context)
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}

/// Refuses a request that no server takes: the server would end the stream for all callers that share it.
pub(super) fn check_length(bytes: usize) -> Result<(), Error> {
    if bytes <= REQUEST_BYTES_MAX {
        return Ok(());
    }
    let hint = format!(
        "a request of {bytes} bytes is above the limit of {REQUEST_BYTES_MAX}, the values of its conditions \
         included: split the batch; nothing was written"
    );
    Err(Error::new(Reason::BadRequest, hint))
}

/// The length of a `PipeCall`.
fn call_bytes(id: u64, request_bytes: usize) -> usize {
    encoding::uint64::encoded_len(ID, &id) + field_bytes(request_bytes)
}

/// The length of a field with so many bytes. All fields here have a tag of one byte.
fn field_bytes(content_bytes: usize) -> usize {
    1 + encoded_len_varint(content_bytes as u64) + content_bytes
}

fn put_head(field: u32, content_bytes: usize, out: &mut impl BufMut) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(content_bytes as u64, out);
}

fn put_field(field: u32, content: &[u8], out: &mut impl BufMut) {
    put_head(field, content.len(), out);
    out.put_slice(content);
}

/// A buffer of this length, to be overwritten.
fn zeroed<const INLINE: usize>(bytes: usize) -> SmallVec<u8, INLINE> {
    std::iter::repeat_n(0, bytes).collect()
}

#[cfg(test)]
impl WriteCall {
    /// A set of one row, named by a number.
    pub(crate) fn set(key: &str, seq: u64, joins_at: Option<u64>) -> Self {
        let set = v1::SetOp { key: key.to_owned().into(), value: "v".into(), ttl_ms: 0 };
        let ops = [v1::WriteOp { op: Some(Op::Set(set)), condition: None }];
        let (write, token) =
            (EncodedWrite::new("t", None, ops).expect("it is short"), Token { issued_ms: 1, client: 1, seq });
        Self { write: Arc::new(write), token, timeout_ms: 1_000, joins_at, others: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_proto::v1::pipe_call::Call as Wire;
    use ebla_proto::v1::write_op::Condition;

    /// Lengths around those at which a length takes another byte, and at which a get leaves its place.
    fn lengths() -> impl Iterator<Item = usize> {
        (0..200).chain(16_330..16_400)
    }

    /// A server takes its fast path only for these fields, in this order.
    #[test]
    fn a_single_read_can_be_read_in_place() {
        let first = [&b"table"[..], b"dialect", b"key", &[7; 300]];
        let Call::Edit(request) = Call::edit(first, true, 0) else { panic!() };
        let mut fields = ebla_proto::fields::Fields::of(&request);
        assert_eq!([1, 2, 3, 4].map(|field| fields.bytes(field).unwrap()), first);
        assert!(fields.number(5) == Some(1) && fields.is_done());
    }

    /// What a server reads of a frame with one call.
    fn travelled(id: u64, call: Call) -> Wire {
        let frame = Frame(vec![(id, call)]);
        let bytes = frame.encode_to_vec();
        assert_eq!(bytes.len(), frame.encoded_len());
        let [call] = v1::PipeRequest::decode(&bytes[..]).unwrap().calls.try_into().unwrap();
        assert_eq!(call.id, id);
        call.call.unwrap()
    }

    fn set(bytes: usize) -> v1::WriteOp {
        let set = v1::SetOp { key: "k".into(), value: vec![7; bytes].into(), ttl_ms: 9 };
        v1::WriteOp { op: Some(Op::Set(set)), condition: None }
    }

    #[test]
    fn a_server_reads_gets_and_scans_as_they_were_asked() {
        let how = v1::GetRequest { at_ts: u64::MAX, merged_copies: 2, ..v1::GetRequest::default() };
        for (id, bytes) in (0..).step_by(97).zip(lengths()) {
            let key = Bytes::from(vec![1; bytes]);
            let get = v1::GetRequest { table: "t".into(), key: key.clone(), ..how.clone() };
            assert_eq!(travelled(id, Call::get("t", &key, &how)), Wire::Get(get));
            let scan = v1::ScanRequest { from: key, limit: 3, ..v1::ScanRequest::default() };
            assert_eq!(travelled(id, Call::scan(&scan)), Wire::Scan(scan));
        }
    }

    #[test]
    fn a_server_reads_joined_writes_as_one_batch() {
        let token = Token { issued_ms: u64::MAX, client: u128::MAX, seq: u64::MAX };
        for (bytes, ack) in lengths().zip([None, Some(AckLevel::Copies(2))].into_iter().cycle()) {
            let encoded = |ops: &[v1::WriteOp]| Arc::new(EncodedWrite::new("t", ack, ops.to_vec()).unwrap());
            let call = |others| {
                let write = encoded(&[set(bytes)]);
                Call::Write(WriteCall { write, token, timeout_ms: u64::MAX, joins_at: None, others })
            };
            let alone = v1::WriteRequest {
                table: "t".into(),
                ops: vec![set(bytes)],
                ack: ack.map(convert::ack_to_wire),
                timeout_ms: u64::MAX,
                token: Some(convert::token_to_wire(token)),
                calls: 0,
            };
            assert!(alone.encoded_len() <= call(Vec::new()).bytes_max());
            assert_eq!(travelled(1, call(Vec::new())), Wire::Write(alone.clone()));
            let batch = v1::WriteRequest { ops: [bytes, 1, 2, 3].map(set).into(), calls: 3, ..alone };
            let others = vec![encoded(&[set(1), set(2)]), encoded(&[set(3)])];
            assert_eq!(travelled(u64::MAX, call(others)), Wire::Write(batch));
        }
    }

    #[test]
    fn a_write_that_is_too_long_is_refused_before_it_takes_memory() {
        let op = v1::WriteOp { condition: Some(Condition::IfValue(vec![0; 8 << 20].into())), ..set(1) };
        let refused = EncodedWrite::new("t", None, vec![op; 10_000]).unwrap_err();
        assert_eq!(refused.reason(), Reason::BadRequest);
    }

    #[test]
    fn writes_that_depend_on_rows_are_not_plain() {
        let is_plain =
            |op, condition| EncodedWrite::new("t", None, [v1::WriteOp { op, condition }]).unwrap().is_plain;
        assert!(is_plain(set(1).op, None) && is_plain(Some(Op::Delete(v1::DeleteOp::default())), None));
        assert!(!is_plain(set(1).op, Some(Condition::Absent(true))));
        assert!(!is_plain(Some(Op::Add(v1::AddOp::default())), None));
    }
}
