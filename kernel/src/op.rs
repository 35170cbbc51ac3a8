//! Operations of clients on rows, versions of rows, and the changes that the log records.
//!
//! Requests (`Op`) carry conditions and deltas. Log entries never do: they carry `Change`s,
//! the exact versions to put, so that replay gives the same rows however often it runs.

use crate::hlc::Hlc;
use crate::ids::Pos;
use crate::limits::{
    BATCH_BYTES_MAX, BATCH_OPS_MAX, KEY_BYTES_MAX, MESSAGE_HEADER_BYTES_MAX, VALUE_BYTES_MAX,
};
use crate::range::KeyRange;
use crate::room::ServerRuns;
use crate::room::row::BitChange;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// As a time to live, it keeps a row from getting the default one of its table.
pub const NEVER_EXPIRES: u64 = u64::MAX;

/// The time to live, and then the expiry, of a row that is attached to a lease. The row is deleted when its lease ends.
pub const WITH_LEASE: u64 = u64::MAX - 1;

/// Why a row is gone. Readers do not care; watchers are told.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Cause {
    /// A client deleted it.
    Deleted,
    /// Its time was over.
    Expired,
    /// It was evicted from a table of limited memory.
    Evicted,
}

/// The content of one version of a row.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Body {
    /// The row is gone.
    Tombstone(Cause),
    /// The row has this value.
    Value(Bytes),
    /// The row is a counter of this value.
    Counter(i64),
    /// The row has a value or is a counter, and only the key of its table tells more
    /// ([`crate::sealing`]).
    Sealed(Bytes),
}

impl Body {
    /// Bytes of the value, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Tombstone(_) => 0,
            Self::Value(value) | Self::Sealed(value) => value.len(),
            Self::Counter(_) => 8,
        }
    }
}

/// One version of a row.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Version {
    /// When it was written; unique per key.
    pub ts: Hlc,
    /// What it says.
    pub body: Body,
    /// Milliseconds since 1970 from which on the version reads as deleted.
    pub expires_ms: Option<u64>,
}

impl Version {
    /// Whether a read at `at` sees this version as gone. Decided by the read's timestamp,
    /// never by a copy's wall clock.
    #[must_use]
    pub fn is_expired(&self, at: Hlc) -> bool {
        self.expires_ms.is_some_and(|expires_ms| expires_ms <= at.ms())
    }

    /// Whether a read at `at` finds a value here.
    #[must_use]
    pub fn is_live(&self, at: Hlc) -> bool {
        !matches!(self.body, Body::Tombstone(_)) && !self.is_expired(at)
    }
}

/// How many copies must have a write before it is answered.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, BorshSerialize, BorshDeserialize)]
pub enum AckLevel {
    /// Durable on the leader.
    Leader,
    /// Durable on this many in-sync copies.
    Copies(u8),
    /// Durable on every in-sync copy.
    InSync,
    /// Durable on the copy that took the write, where every copy takes writes.
    Local,
}

impl fmt::Display for AckLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leader => f.write_str("leader"),
            Self::Copies(n) => write!(f, "copies={n}"),
            Self::InSync => f.write_str("in-sync"),
            Self::Local => f.write_str("local"),
        }
    }
}

/// Names one write for ever, so that a retry of it takes effect once.
/// Ordered by issue time first: the oldest are forgotten first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub struct Token {
    /// When the client issued it, milliseconds since 1970.
    pub issued_ms: u64,
    /// The client, a random number.
    pub client: u128,
    /// The client's own count.
    pub seq: u64,
}

impl Token {
    /// Whether it stands for a name without a time. Then `issued_ms` does not tell when its write was tried first.
    #[must_use]
    pub fn is_undated(self) -> bool {
        self.seq == 0 && self.issued_ms.is_multiple_of(crate::limits::UNDATED_SPAN_MS)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}-{:x}-{:x}", self.client, self.seq, self.issued_ms)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A condition on a row, without which an operation does not run.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Condition {
    /// There is no live version.
    Absent,
    /// The live version was written at this timestamp.
    TsIs(Hlc),
    /// The live version has exactly this value.
    ValueIs(Bytes),
    /// The newest version has this timestamp, whether it is live or not. Servers ask so when they
    /// delete what expired; clients cannot.
    NewestIs(Hlc),
    /// No version is newer than this timestamp, whether it is live or not. A write that a failover dropped is
    /// done again so.
    NotAfter(Hlc),
}

impl Condition {
    /// Whether it holds at `ts` of a row with this newest version.
    pub(crate) fn holds(&self, newest: Option<&Version>, ts: Hlc) -> bool {
        let live = newest.filter(|version| version.is_live(ts));
        match self {
            Self::NewestIs(ts) => newest.is_some_and(|version| version.ts == *ts),
            Self::NotAfter(ts) => newest.is_none_or(|version| version.ts <= *ts),
            Self::Absent => live.is_none(),
            Self::TsIs(ts) => live.is_some_and(|live| live.ts == *ts),
            Self::ValueIs(value) => live.is_some_and(|live| match &live.body {
                // Evidence for a condition on a value was opened.
                Body::Tombstone(_) | Body::Sealed(_) => false,
                Body::Value(present) => present == value,
                Body::Counter(count) => count.to_be_bytes()[..] == value[..],
            }),
        }
    }
}

/// The action of an operation.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Action {
    /// Puts a value.
    Set {
        /// The row.
        key: Bytes,
        /// Its new value.
        value: Bytes,
        /// Lifetime from the write's timestamp on, in milliseconds.
        ttl_ms: Option<u64>,
    },
    /// Deletes a row; no error when there is none.
    Delete {
        /// The row.
        key: Bytes,
        /// Why. Deletes of clients have [`Cause::Deleted`].
        cause: Cause,
    },
    /// Adds to a counter; a missing row counts as 0.
    Add {
        /// The row.
        key: Bytes,
        /// What to add.
        delta: i64,
        /// The lifetime of a counter that this creates, in milliseconds. One that exists keeps its own.
        #[borsh(skip)]
        ttl_ms: Option<u64>,
    },
    /// Deletes every row in `[from, to)`; no `to` means no upper bound.
    DeleteRange {
        /// First key.
        from: Bytes,
        /// First key that stays.
        to: Option<Bytes>,
    },
    /// Appends a message to a lane of a log. The sequencer makes its key, of the timestamp of the log entry
    /// and the place in the batch.
    Append {
        /// Finds the tablet ([`crate::shape::log::route`]).
        route: Bytes,
        /// The value of the message's row.
        value: Bytes,
        /// Lifetime from the entry's timestamp on, in milliseconds.
        ttl_ms: Option<u64>,
    },
    /// Changes the bit of a server in the row of a room. Only servers ask for it.
    Room {
        /// The room.
        key: Bytes,
        /// The change.
        change: BitChange,
        /// Bits of runs that are over by these go, too.
        #[borsh(skip)]
        runs: Arc<ServerRuns>,
    },
}

impl Action {
    /// The bytes of its keys and value, which count towards the limit of a batch.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let rest = match self {
            Self::Set { value, .. } | Self::Append { value, .. } => value.len(),
            Self::DeleteRange { to, .. } => to.as_ref().map_or(0, Bytes::len),
            Self::Delete { .. } | Self::Add { .. } | Self::Room { .. } => 0,
        };
        self.route_key().len() + rest
    }

    /// The one row that the action touches; none for a range, and for an append, whose row has no key yet.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Set { key, .. }
            | Self::Delete { key, .. }
            | Self::Add { key, .. }
            | Self::Room { key, .. } => Some(key),
            Self::DeleteRange { .. } | Self::Append { .. } => None,
        }
    }

    /// The key that finds its tablet; of a range the first one.
    #[must_use]
    pub fn route_key(&self) -> &Bytes {
        match self {
            Self::Set { key, .. }
            | Self::Delete { key, .. }
            | Self::Add { key, .. }
            | Self::Room { key, .. }
            | Self::Append { route: key, .. }
            | Self::DeleteRange { from: key, .. } => key,
        }
    }

    /// The same as a caller means it: a range delete from a key to the same key deletes nothing ([`KeyRange::asked`]).
    #[must_use]
    pub fn normalized(self) -> Self {
        if let Self::DeleteRange { from, to: Some(to) } = &self
            && from == to
        {
            let range = KeyRange::rowless(from);
            return Self::DeleteRange { from: range.start().clone(), to: range.end().cloned() };
        }
        self
    }

    /// Gives a set or an add the default time to live of its table, unless it has one of its own.
    pub fn default_ttl(&mut self, default_ms: Option<u64>) {
        if let Self::Set { ttl_ms, .. } | Self::Add { ttl_ms, .. } = self {
            *ttl_ms = ttl_ms.or(default_ms).filter(|ttl_ms| *ttl_ms != NEVER_EXPIRES);
        }
    }

    /// Its keys.
    #[must_use]
    pub fn span(&self) -> KeyRange {
        if let Self::DeleteRange { from, to } = self {
            return KeyRange::new(from.clone(), to.clone()).expect("checked when it arrived");
        }
        KeyRange::only(self.route_key())
    }

    /// Whether it is about a key of `range`.
    #[must_use]
    pub fn touches(&self, range: &KeyRange) -> bool {
        match self {
            Self::Set { .. }
            | Self::Delete { .. }
            | Self::Add { .. }
            | Self::Room { .. }
            | Self::Append { .. } => range.contains(self.route_key()),
            Self::DeleteRange { from, to } => {
                KeyRange::new(from.clone(), to.clone()).is_ok_and(|asked| asked.overlaps(range))
            }
        }
    }

    /// Whether it is about keys of `range` only.
    pub(crate) fn lies_in(&self, range: &KeyRange) -> bool {
        match self {
            Self::Set { .. }
            | Self::Delete { .. }
            | Self::Add { .. }
            | Self::Room { .. }
            | Self::Append { .. } => range.contains(self.route_key()),
            Self::DeleteRange { from, to } => {
                KeyRange::new(from.clone(), to.clone()).is_ok_and(|asked| range.covers(&asked))
            }
        }
    }
}

/// One operation of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Op {
    /// What must hold first.
    pub condition: Option<Condition>,
    /// What to do then.
    pub action: Action,
}

/// Precedes the time to live of an add, and then the operation. All other operations begin with 0 or 1, as in release 0.5.0.
const EXPIRING_ADD: u8 = 2;

impl BorshSerialize for Op {
    fn serialize<W: Write>(&self, writer: &mut W) -> io::Result<()> {
        if let Action::Add { ttl_ms: Some(ttl_ms), .. } = self.action {
            (EXPIRING_ADD, ttl_ms).serialize(writer)?;
        }
        (&self.condition, &self.action).serialize(writer)
    }
}

impl BorshDeserialize for Op {
    fn deserialize_reader<R: Read>(reader: &mut R) -> io::Result<Self> {
        let first = u8::deserialize_reader(reader)?;
        if first != EXPIRING_ADD {
            let condition = Option::deserialize_reader(&mut [first].chain(&mut *reader))?;
            return Ok(Self { condition, action: Action::deserialize_reader(reader)? });
        }
        match BorshDeserialize::deserialize_reader(reader)? {
            (ttl_ms, condition, Action::Add { key, delta, .. }) => {
                Ok(Self { condition, action: Action::Add { key, delta, ttl_ms: Some(ttl_ms) } })
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

impl Op {
    /// Whether the present version of the row must be known to run this.
    #[must_use]
    pub fn needs_read(&self) -> bool {
        self.condition.is_some() || matches!(self.action, Action::Add { .. } | Action::Room { .. })
    }

    /// Whether it matters what that version says, not only when it was written.
    #[must_use]
    pub fn needs_value(&self) -> bool {
        let is_about_value = matches!(self.condition, Some(Condition::ValueIs(_)));
        is_about_value || matches!(self.action, Action::Add { .. } | Action::Room { .. })
    }
}

/// A request that breaks a limit or a rule of the data model; nothing was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BadRequest {
    /// No operation in the batch.
    EmptyBatch,
    /// More operations than one batch may have.
    TooManyOps {
        /// How many there were.
        ops: usize,
    },
    /// More bytes than one batch may have.
    BatchTooLarge {
        /// How many there were.
        bytes: usize,
    },
    /// A key of no bytes.
    EmptyKey,
    /// A key above the limit.
    KeyTooLong {
        /// Its length in bytes.
        bytes: usize,
    },
    /// A value above the limit.
    ValueTooLong {
        /// Its length in bytes.
        bytes: usize,
    },
    /// A range whose end is not above its start.
    InvertedRange,
    /// A condition on a whole range.
    ConditionOnRange,
    /// A lifetime of zero.
    ZeroTtl,
    /// A condition on a message that is appended.
    ConditionOnAppend,
}

impl fmt::Display for BadRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::EmptyBatch => f.write_str("the batch is empty: give at least one operation"),
            Self::TooManyOps { ops } => {
                write!(f, "a batch of {ops} operations is above the limit of {BATCH_OPS_MAX}: split it")
            }
            Self::BatchTooLarge { bytes } => {
                write!(f, "a batch of {bytes} bytes is above the limit of {BATCH_BYTES_MAX}: split it")
            }
            Self::EmptyKey => f.write_str("the key is empty: give a key of at least one byte"),
            Self::KeyTooLong { bytes } => {
                write!(f, "a key of {bytes} bytes is above the limit of {KEY_BYTES_MAX}: shorten or hash it")
            }
            Self::ValueTooLong { bytes } => write!(
                f,
                "a value of {bytes} bytes is above the limit of {VALUE_BYTES_MAX}: split it into several \
                 rows"
            ),
            Self::InvertedRange => f.write_str("the range ends before its start: swap `from` and `to`"),
            Self::ConditionOnRange => {
                f.write_str("a delete range takes no condition: put the condition on a single row")
            }
            Self::ConditionOnAppend => {
                f.write_str("an append takes no condition: put the condition on another row of the batch")
            }
            Self::ZeroTtl => f.write_str("a TTL of zero would expire at once: delete the row instead"),
        }
    }
}

impl std::error::Error for BadRequest {}

/// Checks `ops` against every limit of the data model.
///
/// # Errors
/// The first limit that is broken.
pub fn check_batch(ops: &[Op]) -> Result<(), BadRequest> {
    if ops.is_empty() {
        return Err(BadRequest::EmptyBatch);
    }
    if ops.len() > BATCH_OPS_MAX {
        return Err(BadRequest::TooManyOps { ops: ops.len() });
    }
    let mut bytes = 0;
    for op in ops {
        check_op(op)?;
        bytes += op.action.bytes();
    }
    if bytes > BATCH_BYTES_MAX {
        return Err(BadRequest::BatchTooLarge { bytes });
    }
    Ok(())
}

/// Checks one key against the limits.
///
/// # Errors
/// `EmptyKey` or `KeyTooLong`.
pub fn check_key(key: &[u8]) -> Result<(), BadRequest> {
    match key.len() {
        0 => Err(BadRequest::EmptyKey),
        bytes if bytes > KEY_BYTES_MAX => Err(BadRequest::KeyTooLong { bytes }),
        _ => Ok(()),
    }
}

/// Whether a tablet of `range` takes a batch. All rows must lie in it. Only a delete range that is alone may go on
/// behind it: the tablet deletes its part, and the client asks the next one for the rest.
#[must_use]
pub fn fits(ops: &[Op], range: &KeyRange) -> bool {
    match ops {
        [op] => op.action.touches(range),
        ops => ops.iter().all(|op| op.action.lies_in(range)),
    }
}

fn check_op(op: &Op) -> Result<(), BadRequest> {
    if let Some(key) = op.action.key() {
        check_key(key)?;
    }
    match &op.action {
        Action::Set { value, .. } if value.len() > VALUE_BYTES_MAX => {
            Err(BadRequest::ValueTooLong { bytes: value.len() })
        }
        Action::Set { ttl_ms: Some(0), .. } | Action::Add { ttl_ms: Some(0), .. } => Err(BadRequest::ZeroTtl),
        Action::Set { .. } | Action::Delete { .. } | Action::Add { .. } | Action::Room { .. } => Ok(()),
        Action::DeleteRange { from, to } => check_delete_range(op, from, to.as_ref()),
        Action::Append { route, value, .. } => check_append(op, route, value),
    }
}

fn check_append(op: &Op, route: &Bytes, value: &Bytes) -> Result<(), BadRequest> {
    if op.condition.is_some() {
        return Err(BadRequest::ConditionOnAppend);
    }
    check_key(route)?;
    // The routing key stands before the message.
    let message = value.len().saturating_sub(MESSAGE_HEADER_BYTES_MAX);
    if message > VALUE_BYTES_MAX { Err(BadRequest::ValueTooLong { bytes: message }) } else { Ok(()) }
}

fn check_delete_range(op: &Op, from: &Bytes, to: Option<&Bytes>) -> Result<(), BadRequest> {
    if op.condition.is_some() {
        return Err(BadRequest::ConditionOnRange);
    }
    for end in [Some(from), to].into_iter().flatten() {
        if end.len() > KEY_BYTES_MAX {
            return Err(BadRequest::KeyTooLong { bytes: end.len() });
        }
    }
    if to.is_some_and(|to| to <= from) {
        return Err(BadRequest::InvertedRange);
    }
    Ok(())
}

/// The result of one operation of a batch.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum OpResult {
    /// Done.
    Done,
    /// The counter's new value.
    Counter(i64),
    /// The same, sealed with the key of its table. Logs have it, clients never do.
    Sealed(Bytes),
}

/// One exact change of a store at the timestamp of its log entry.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Change {
    /// Puts the version of `key` at the entry's timestamp.
    Put {
        /// The row.
        key: Bytes,
        /// What the version says.
        body: Body,
        /// When it expires, milliseconds since 1970.
        expires_ms: Option<u64>,
    },
    /// Puts a range tombstone over `[from, to)`.
    RangeTombstone {
        /// First key that it covers.
        from: Bytes,
        /// First key that it does not cover; none means no upper bound.
        to: Option<Bytes>,
    },
}

impl Change {
    /// Bytes of key and value, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { key, body, .. } => key.len() + body.bytes(),
            Self::RangeTombstone { from, to } => from.len() + to.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// How a write that was sequenced ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It stands, at this position and timestamp.
    Committed(Committed),
    /// It is gone and was never shown.
    Reverted,
    /// The outcome is still open: ask with the token.
    Unknown,
}

/// The place of a committed write.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Committed {
    /// Its position in the tablet's log.
    pub pos: Pos,
    /// Its timestamp.
    pub ts: Hlc,
    /// The level that was reached.
    pub level: AckLevel,
    /// One result per operation.
    pub results: Vec<OpResult>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_add_that_expires_has_a_new_encoding() {
        let add = |ttl_ms| Op {
            condition: Some(Condition::Absent),
            action: Action::Add { key: "k".into(), delta: 1, ttl_ms },
        };
        let former = [&[1, 0, 2, 1, 0, 0, 0, b'k'][..], &1_i64.to_le_bytes()].concat();
        let expiring = [&[EXPIRING_ADD][..], &7_u64.to_le_bytes(), &former].concat();
        for (op, bytes) in [(add(None), former), (add(Some(7)), expiring)] {
            assert_eq!(borsh::to_vec(&op).unwrap(), bytes);
            assert_eq!(borsh::from_slice::<Op>(&bytes).unwrap(), op);
        }
    }
}
