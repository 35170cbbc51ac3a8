//! Operations, which copies write into their journals, and the rows that follow from them.
//!
//! 1. An operation removes what its copy had seen of the row, and nothing else. A set that the copy had not
//!    seen survives a delete.
//! 2. If several values remain, readers see the one with the latest stamp. Counters are added up.
//! 3. An add names the counter that it adds to. If that is gone, so is the add.
//!
//! So rows are the same for everybody who knows the same operations, whatever their order, as long as each
//! comes after what it had seen. Clocks decide only what readers see of values that did not know of each
//! other.

use crate::hlc::Hlc;
use crate::ids::{OpSeq, Seq, Writer};
use crate::limits::VALUES_PER_ROW_MAX;
use crate::mutated;
use crate::op::{Body, Token, Version};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;

/// Version of the layout of operations, the first byte of each.
const OPERATION_FORMAT: u8 = 1;

/// First byte of a stored row: the next kind behind those of ordinary rows.
const ROW_KIND: u8 = 0x06;

/// Kinds of values in a stored row; the last one is added when an expiry follows.
const VALUE: u8 = 0x01;
const COUNTER: u8 = 0x02;
const EXPIRING: u8 = 0x80;

/// Bytes of a stored value beside its content, or a few more.
pub(super) const VALUE_HEAD_BYTES: usize = 37;

/// Names an operation, and the value that it made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub struct OpId {
    /// Who wrote it.
    pub writer: Writer,
    /// Which of the writer's operations it is.
    pub seq: OpSeq,
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.writer, self.seq)
    }
}

impl fmt::Debug for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// By writer, up to which operation something is known.
pub type Known = BTreeMap<Writer, OpSeq>;

/// One write of one client, as the copy that took it keeps it.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Operation {
    /// Its name.
    pub id: OpId,
    /// Decides what readers see of values that did not know of each other.
    pub stamp: Hlc,
    /// Up to where the copy had applied the tablet's log.
    pub place: Seq,
    /// What the copy knew of other writers, but for those that had been dropped. Of its own writer it knew
    /// everything before this.
    pub seen: Known,
    /// Names the write for retries.
    pub token: Option<Token>,
    /// What it does, each row once, in key order.
    pub changes: Vec<RowChange>,
}

/// The change of one row by an operation.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RowChange {
    /// The row.
    pub key: Bytes,
    /// What becomes of it.
    pub edit: Edit,
}

/// The new state of a row.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Edit {
    /// It has this value.
    Set {
        /// The value.
        value: Bytes,
        /// When it expires, milliseconds since 1970.
        expires_ms: Option<u64>,
    },
    /// A counter begins.
    Count {
        /// With this sum.
        sum: i64,
    },
    /// This is added to a counter.
    Add {
        /// The operation that began it.
        counter: OpId,
        /// What to add.
        delta: i64,
    },
    /// It is gone.
    Delete,
}

/// Bytes that are no operation, or no row of a table whose every copy takes writes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BadBytes {
    /// Written by a newer version.
    UnknownFormat(u8),
    /// Neither this version nor an older one has written them.
    Malformed,
}

impl fmt::Display for BadBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownFormat(format) => write!(
                f,
                "operation of format {format}, this ebla knows {OPERATION_FORMAT}: use the ebla that wrote it"
            ),
            Self::Malformed => f.write_str("the bytes are damaged: replace this copy by another one"),
        }
    }
}

impl std::error::Error for BadBytes {}

impl Operation {
    /// Whether the copy knew the operation `id`.
    #[must_use]
    pub fn has_seen(&self, id: OpId) -> bool {
        if id.writer == self.id.writer {
            return id.seq < self.id.seq;
        }
        self.seen.get(&id.writer).is_some_and(|seen| id.seq <= *seen)
    }

    /// Its bytes in a journal.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(1 + borsh::object_length(self).unwrap_or(0));
        out.push(OPERATION_FORMAT);
        self.serialize(&mut out).expect("writing to a vector does not fail");
        out
    }

    /// Reads an operation of a journal.
    ///
    /// # Errors
    /// `BadBytes` when no version up to this one has written it.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadBytes> {
        match bytes.split_first() {
            Some((&OPERATION_FORMAT, body)) => borsh::from_slice(body).map_err(|_| BadBytes::Malformed),
            Some((&format, _)) if format > OPERATION_FORMAT => Err(BadBytes::UnknownFormat(format)),
            Some(_) | None => Err(BadBytes::Malformed),
        }
    }
}

/// The content of a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Content {
    /// These bytes.
    Value(Bytes),
    /// A counter with this sum.
    Counter(i64),
}

/// One of the values of a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Value {
    /// The operation that made it.
    pub id: OpId,
    /// The stamp of that operation.
    pub stamp: Hlc,
    /// When it expires, milliseconds since 1970.
    pub expires_ms: Option<u64>,
    /// What it says.
    pub content: Content,
}

impl Value {
    fn is_live(&self, at: Hlc) -> bool {
        self.expires_ms.is_none_or(|expires_ms| expires_ms > at.ms())
    }
}

/// A row: the values that no operation has removed. Mostly that is one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Row {
    /// In rising order of their names, so that equal rows have equal bytes.
    values: Vec<Value>,
}

impl Row {
    /// Whether no value is left, not even an expired one.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// The row that a stored version is; none is an empty one.
    ///
    /// # Errors
    /// `BadBytes` when it says something else.
    pub fn of(version: Option<&Version>) -> Result<Self, BadBytes> {
        match version.map(|version| &version.body) {
            None | Some(Body::Tombstone(_)) => Ok(Self::default()),
            Some(Body::Value(bytes)) => Self::decode(bytes),
            Some(Body::Counter(_) | Body::Sealed(_)) => Err(BadBytes::Malformed),
        }
    }

    /// Bytes of its stored form, or a few more.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let bytes = |value: &Value| match &value.content {
            Content::Value(value) => VALUE_HEAD_BYTES + value.len(),
            Content::Counter(_) => VALUE_HEAD_BYTES + size_of::<i64>(),
        };
        2 + self.values.iter().map(bytes).sum::<usize>()
    }

    /// When the last of its values expires, milliseconds since 1970; none while one of them does not.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        let each: Option<Vec<u64>> = self.values.iter().map(|value| value.expires_ms).collect();
        each?.into_iter().max()
    }

    /// All values, in rising order of their names.
    #[must_use]
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    /// The version that readers see at `at`. An expired value hides nothing: it counts as deleted by its own
    /// writer.
    #[must_use]
    pub fn shown(&self, at: Hlc) -> Option<Version> {
        let latest = self.latest(at)?;
        let body = match &latest.content {
            Content::Value(value) => Body::Value(value.clone()),
            Content::Counter(_) => Body::Counter(self.sum(at)),
        };
        Some(Version { ts: latest.stamp, body, expires_ms: latest.expires_ms })
    }

    /// The counter that an add at `at` goes to; none when readers see no counter.
    #[must_use]
    pub fn counter(&self, at: Hlc) -> Option<OpId> {
        let latest = self.latest(at)?;
        matches!(latest.content, Content::Counter(_)).then_some(latest.id)
    }

    fn latest(&self, at: Hlc) -> Option<&Value> {
        let live = self.values.iter().filter(|value| value.is_live(at));
        live.max_by_key(|value| (value.stamp, value.id))
    }

    /// Sums wrap around: copies cannot agree on a bound, and anything else would depend on the order.
    fn sum(&self, at: Hlc) -> i64 {
        let live = self.values.iter().filter(|value| value.is_live(at));
        live.fold(0, |sum: i64, value| match value.content {
            Content::Counter(more) => sum.wrapping_add(more),
            Content::Value(_) => sum,
        })
    }

    /// Runs what `operation` does to this row. Values of which `counts_as_seen` says so are removed like
    /// those that the operation had seen.
    pub fn run(&mut self, operation: &Operation, edit: &Edit, counts_as_seen: impl Fn(Writer) -> bool) {
        let made = match edit {
            Edit::Add { counter, delta } => return self.add(*counter, *delta),
            Edit::Set { value, expires_ms } => Some((Content::Value(value.clone()), *expires_ms)),
            Edit::Count { sum } => Some((Content::Counter(*sum), None)),
            Edit::Delete => None,
        };
        let takes_all = made.is_none() && mutated!(journal DeletesAll);
        self.values
            .retain(|value| !takes_all && !operation.has_seen(value.id) && !counts_as_seen(value.id.writer));
        if let Some((content, expires_ms)) = made {
            self.insert(Value { id: operation.id, stamp: operation.stamp, expires_ms, content });
        }
    }

    fn add(&mut self, counter: OpId, delta: i64) {
        let counter = self.values.iter_mut().find(|value| value.id == counter);
        if let Some(Value { content: Content::Counter(sum), .. }) = counter {
            *sum = sum.wrapping_add(delta);
        }
    }

    /// Above the limit the value goes that readers would see last.
    fn insert(&mut self, value: Value) {
        if self.values.len() == VALUES_PER_ROW_MAX {
            let oldest =
                (0..self.values.len()).min_by_key(|at| (self.values[*at].stamp, self.values[*at].id));
            self.values.remove(oldest.expect("the row is full"));
        }
        let at = self.values.partition_point(|known| known.id < value.id);
        self.values.insert(at, value);
    }

    /// Removes what has expired at `at`, by name: other values stay.
    pub fn expire(&mut self, at: Hlc) {
        self.values.retain(|value| value.is_live(at));
    }

    /// The row without what has expired at `at`, if readers see another value since: the latest one has ended,
    /// and others have not.
    #[must_use]
    pub fn ended(&self, at: Hlc) -> Option<Self> {
        if self.last()?.is_live(at) {
            return None;
        }
        let mut rest = self.clone();
        rest.expire(at);
        (!rest.is_empty()).then_some(rest)
    }

    /// Whether readers will see something else without a write: the latest value has a time to end.
    #[must_use]
    pub fn may_end(&self) -> bool {
        self.last().is_some_and(|last| last.expires_ms.is_some())
    }

    /// The value with the latest stamp, also if it has expired.
    fn last(&self) -> Option<&Value> {
        self.values.iter().max_by_key(|value| (value.stamp, value.id))
    }

    /// Whether a stored row has several values, of which each ends alone.
    #[must_use]
    pub fn has_several(stored: &[u8]) -> bool {
        stored.get(1).is_some_and(|count| *count > 1)
    }

    /// Its stored form. A row without values is stored as a tombstone, not so.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let count = u8::try_from(self.values.len()).expect("an insert keeps the limit of a byte");
        let mut out = Vec::with_capacity(self.bytes());
        out.extend([ROW_KIND, count]);
        for value in &self.values {
            out.extend_from_slice(&value.id.writer.0.to_be_bytes());
            out.extend_from_slice(&value.id.seq.0.to_be_bytes());
            out.extend_from_slice(&value.stamp.0.to_be_bytes());
            let (kind, bytes) = match &value.content {
                Content::Value(value) => (VALUE, value.clone()),
                Content::Counter(sum) => (COUNTER, Bytes::copy_from_slice(&sum.to_be_bytes())),
            };
            out.push(if value.expires_ms.is_some() { kind | EXPIRING } else { kind });
            out.extend(value.expires_ms.into_iter().flat_map(u64::to_be_bytes));
            if kind == VALUE {
                let length = u32::try_from(bytes.len()).expect("values are far below 4 GiB");
                out.extend_from_slice(&length.to_be_bytes());
            }
            out.extend_from_slice(&bytes);
        }
        out.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// `BadBytes` for anything that `encode` has not written.
    pub fn decode(bytes: &[u8]) -> Result<Self, BadBytes> {
        let (kind, rest) = bytes.split_first().ok_or(BadBytes::Malformed)?;
        let (count, mut rest) = rest.split_first().ok_or(BadBytes::Malformed)?;
        if *kind != ROW_KIND || *count == 0 {
            return Err(BadBytes::Malformed);
        }
        let mut values: Vec<Value> = Vec::with_capacity(usize::from(*count));
        for _ in 0..*count {
            let value = take_value(&mut rest).ok_or(BadBytes::Malformed)?;
            if values.last().is_some_and(|last| last.id >= value.id) {
                return Err(BadBytes::Malformed);
            }
            values.push(value);
        }
        if rest.is_empty() { Ok(Self { values }) } else { Err(BadBytes::Malformed) }
    }
}

fn take_value(rest: &mut &[u8]) -> Option<Value> {
    let id = OpId { writer: Writer(take_number(rest)?), seq: OpSeq(take_number(rest)?) };
    let stamp = Hlc(take_number(rest)?);
    let (kind, behind) = rest.split_first()?;
    *rest = behind;
    let expires_ms = if kind & EXPIRING == 0 { None } else { Some(take_number(rest)?) };
    let content = match kind & !EXPIRING {
        VALUE => {
            let (length, behind) = rest.split_first_chunk::<4>()?;
            let length = usize::try_from(u32::from_be_bytes(*length)).ok()?;
            let (value, behind) = behind.split_at_checked(length)?;
            *rest = behind;
            Content::Value(Bytes::copy_from_slice(value))
        }
        COUNTER => Content::Counter(take_number(rest)?.cast_signed()),
        _ => return None,
    };
    Some(Value { id, stamp, expires_ms, content })
}

fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let (number, behind) = rest.split_first_chunk::<8>()?;
    *rest = behind;
    Some(u64::from_be_bytes(*number))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn id(writer: u64, seq: u64) -> OpId {
        OpId { writer: Writer(writer), seq: OpSeq(seq) }
    }

    fn operation(id: OpId, stamp: u64, seen: &[OpId]) -> Operation {
        let seen = seen.iter().map(|id| (id.writer, id.seq)).collect();
        let stamp = Hlc::new(stamp, 0);
        Operation { id, stamp, place: Seq(0), seen, token: None, changes: Vec::new() }
    }

    fn set(value: &'static str) -> Edit {
        Edit::Set { value: Bytes::from_static(value.as_bytes()), expires_ms: None }
    }

    /// Nobody was dropped.
    fn none(_: Writer) -> bool {
        false
    }

    fn shown(row: &Row, at_ms: u64) -> Option<Body> {
        row.shown(Hlc::new(at_ms, 0)).map(|version| version.body)
    }

    #[test]
    fn an_operation_removes_what_it_had_seen_and_nothing_else() {
        let mut row = Row::default();
        row.run(&operation(id(1, 1), 10, &[]), &set("seen"), none);
        row.run(&operation(id(2, 1), 11, &[]), &set("unseen"), none);
        row.run(&operation(id(3, 1), 12, &[id(1, 1)]), &Edit::Delete, none);
        assert_eq!(shown(&row, 20), Some(Body::Value(Bytes::from_static(b"unseen"))));
        assert_eq!(row.values().len(), 1);
        row.run(&operation(id(3, 2), 13, &[id(1, 1)]), &Edit::Delete, |writer| writer == Writer(2));
        assert!(row.is_empty(), "values of a dropped writer count as seen");
    }

    #[test]
    fn a_row_has_ended_when_its_latest_value_has_and_others_have_not() {
        let ends =
            |expires_ms| Edit::Set { value: Bytes::from_static(b"ends"), expires_ms: Some(expires_ms) };
        let mut row = Row::default();
        row.run(&operation(id(1, 1), 10, &[]), &ends(90), none);
        row.run(&operation(id(2, 1), 11, &[]), &ends(50), none);
        assert!(Row::has_several(&row.encode()));
        let rest = |at_ms| row.ended(Hlc::new(at_ms, 0)).map(|rest| rest.values()[0].id);
        assert_eq!([49, 50, 89, 90].map(rest), [None, Some(id(1, 1)), Some(id(1, 1)), None]);
        assert!(row.may_end());
        row.run(&operation(id(3, 1), 12, &[]), &set("stays"), none);
        assert!(!row.may_end());
        assert_eq!(row.ended(Hlc::new(60, 0)), None, "readers see the same as before");
    }

    #[test]
    fn readers_see_the_latest_stamp_and_the_next_write_replaces_everything() {
        let mut row = Row::default();
        row.run(&operation(id(1, 1), 99, &[]), &set("of a clock that is ahead"), none);
        row.run(&operation(id(2, 1), 11, &[]), &set("unseen"), none);
        assert_eq!(shown(&row, 200), Some(Body::Value(Bytes::from_static(b"of a clock that is ahead"))));
        row.run(&operation(id(2, 2), 12, &[id(1, 1)]), &set("last"), none);
        assert_eq!(shown(&row, 200), Some(Body::Value(Bytes::from_static(b"last"))));
        assert_eq!(row.values().len(), 1);
    }

    #[test]
    fn counters_are_added_up_and_adds_go_with_their_counter() {
        let mut row = Row::default();
        row.run(&operation(id(1, 1), 10, &[]), &Edit::Count { sum: 5 }, none);
        row.run(&operation(id(2, 1), 11, &[]), &Edit::Count { sum: -2 }, none);
        let add = |counter| Edit::Add { counter, delta: 10 };
        row.run(&operation(id(3, 1), 12, &[id(1, 1)]), &add(id(1, 1)), none);
        assert_eq!(shown(&row, 20), Some(Body::Counter(13)));
        assert_eq!(row.counter(Hlc::new(20, 0)), Some(id(2, 1)));
        row.run(&operation(id(1, 2), 13, &[]), &Edit::Delete, none);
        row.run(&operation(id(3, 2), 14, &[id(1, 1)]), &add(id(1, 1)), none);
        assert_eq!(shown(&row, 20), Some(Body::Counter(-2)));
    }

    #[test]
    fn an_expired_value_takes_no_other_with_it() {
        let mut row = Row::default();
        row.run(&operation(id(1, 1), 10, &[]), &set("stays"), none);
        let value = Bytes::from_static(b"for a while");
        row.run(&operation(id(2, 1), 11, &[]), &Edit::Set { value, expires_ms: Some(50) }, none);
        assert_eq!(shown(&row, 49), Some(Body::Value(Bytes::from_static(b"for a while"))));
        assert_eq!(shown(&row, 50), Some(Body::Value(Bytes::from_static(b"stays"))));
        row.expire(Hlc::new(50, 0));
        assert_eq!(row.values().len(), 1);
    }

    #[test]
    fn a_full_row_loses_what_readers_would_see_last() {
        let mut row = Row::default();
        for writer in 0..=VALUES_PER_ROW_MAX as u64 {
            row.run(&operation(id(writer, 1), 1_000 - writer, &[]), &set("x"), none);
        }
        assert_eq!(row.values().len(), VALUES_PER_ROW_MAX);
        assert!(row.values().iter().all(|value| value.id.writer != Writer(VALUES_PER_ROW_MAX as u64 - 1)));
        assert_eq!(Row::decode(&row.encode()), Ok(row));
    }

    #[test]
    fn the_bytes_of_a_row() {
        let mut row = Row::default();
        let operation = Operation {
            stamp: Hlc(0x01a2_310c_0100_0000),
            ..operation(id(0x7a11_c009_5b2e_88d4, 1), 0, &[])
        };
        row.run(&operation, &set("hi"), none);
        let bytes = [
            &[0x06, 1][..],
            &[0x7a, 0x11, 0xc0, 0x09, 0x5b, 0x2e, 0x88, 0xd4],
            &[0, 0, 0, 0, 0, 0, 0, 1],
            &[0x01, 0xa2, 0x31, 0x0c, 0x01, 0, 0, 0],
            &[0x01, 0, 0, 0, 2, b'h', b'i'],
        ];
        assert_eq!(row.encode(), bytes.concat());
    }

    #[test]
    fn the_bytes_of_an_operation() {
        let change = RowChange { key: Bytes::from_static(b"k"), edit: Edit::Delete };
        let operation =
            Operation { place: Seq(7), changes: vec![change], ..operation(id(3, 2), 1, &[id(1, 9)]) };
        let bytes = [
            &[1][..],
            &[3, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0], // its writer, and its count
            &[0, 0, 1, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0], // stamp and place
            &[1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0], // seen of writer 1: 9
            &[0, 1, 0, 0, 0, 1, 0, 0, 0, b'k', 3],             // no token, one change: delete "k"
        ];
        assert_eq!(operation.encode(), bytes.concat());
        assert_eq!(Operation::decode(&operation.encode()), Ok(operation));
        assert_eq!(Operation::decode(&[2, 0]), Err(BadBytes::UnknownFormat(2)));
    }

    fn value() -> impl Strategy<Value = Value> {
        let content = prop_oneof![
            prop::collection::vec(any::<u8>(), 0..5).prop_map(|value| Content::Value(value.into())),
            any::<i64>().prop_map(Content::Counter),
        ];
        let stamp = any::<u64>().prop_map(Hlc);
        (any::<u64>(), 1..9_u64, stamp, any::<Option<u64>>(), content).prop_map(
            |(writer, seq, stamp, expires_ms, content)| Value {
                id: id(writer, seq),
                stamp,
                expires_ms,
                content,
            },
        )
    }

    proptest! {
        #[test]
        fn rows_survive_their_bytes(values in prop::collection::vec(value(), 1..6), cut in 1..20_usize) {
            let mut row = Row::default();
            values.into_iter().for_each(|value| row.insert(value));
            row.values.dedup_by_key(|value| value.id);
            let bytes = row.encode();
            prop_assert!(bytes.len() <= row.bytes());
            prop_assert!(Row::decode(&bytes[..bytes.len().saturating_sub(cut)]).is_err());
            prop_assert_eq!(Row::decode(&bytes), Ok(row));
        }

        #[test]
        fn no_bytes_make_decoding_panic(mut bytes in prop::collection::vec(any::<u8>(), 0..120)) {
            let _ = Operation::decode(&bytes);
            bytes.insert(0, ROW_KIND);
            let _ = Row::decode(&bytes);
        }
    }
}
