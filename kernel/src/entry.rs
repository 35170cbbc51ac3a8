//! The log record of a tablet.
//!
//! An entry names its predecessor and carries a chained hash over the log up to itself, so
//! that the same position means the same prefix on every copy (log matching). The bytes
//! are borsh (a published canonical encoding); the layout with worked bytes is in
//! `docs/internals/formats.md`. The hash is a fast one: integrity on disk is the log's own checksum.

use crate::closed::Closed;
use crate::hlc::Hlc;
use crate::ids::{Attempt, Epoch, Incarnation, Pos, ReplicaId, Seq, TabletId};
use crate::journal::marks::Record;
use crate::mutated;
use crate::op::{AckLevel, Body, Change, OpResult, Token};
use crate::range::KeyRange;
use crate::transaction::{self, CommitRecord};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt;

/// Version of the record layout, the first byte of every record.
pub const ENTRY_FORMAT: u8 = 5;

/// That of a record with a word of transactions, which releases since 0.4.0 read. Format 5 only adds `Apply`.
const ENTRY_FORMAT_ANNEXED: u8 = 4;

/// That of a record without a word of transactions, which releases since 0.2.0 read.
const ENTRY_FORMAT_SEALED: u8 = 3;

/// That of a record without anything sealed and without a word of journals, which release 0.1.0 reads, too.
const ENTRY_FORMAT_PLAIN: u8 = 2;

/// Space for what a record has beside its changes: positions, hash, timestamp, token and level.
const HEAD_BYTES: usize = 96;

/// Space for what a change has beside its key and value: tags, lengths, expiry and result.
const CHANGE_BYTES: usize = 32;

/// Memory of a packed write beside its key and value. Budgets count such an overhead once for each entry.
const PACKED_WRITE_BYTES: usize = 160;

/// One record of a tablet's log.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Entry {
    /// Where it stands.
    pub pos: Pos,
    /// What stands before it.
    pub prev: Pos,
    /// Chained hash over the whole log up to and with this entry.
    pub hash: u64,
    /// Timestamp of its last changes; strictly above that of every entry before it.
    pub ts: Hlc,
    /// What it says.
    pub payload: Payload,
    /// None where it would be empty. Its bytes follow the others in format 4.
    #[borsh(skip)]
    pub annex: Option<Box<Annex>>,
}

/// What format 4 adds to an entry.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Annex {
    /// The timestamp of the oldest earlier prepare that has changes and is still open.
    pub oldest_prepare: Option<Hlc>,
    /// Makes a write the decision of a transaction across tablets.
    pub commit: Option<CommitRecord>,
    /// The tokens of the writes that are packed in front of the entry's own. Each write then has one change.
    pub packed: Vec<Token>,
}

/// The changes of an entry that share a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Written<'a> {
    /// The timestamp of their versions.
    pub ts: Hlc,
    /// The name of the write, if the entry is a write.
    pub token: Option<Token>,
    /// What is put.
    pub changes: &'a [Change],
}

/// The content of a log entry.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Payload {
    /// First entry of an epoch.
    EpochStart {
        /// The copy that leads.
        replica: ReplicaId,
        /// The process that leads.
        incarnation: Incarnation,
    },
    /// One atomic batch of one client.
    Write(WriteRecord),
    /// From here on a write with this token is refused.
    TokenFence {
        /// The token that was asked for and not found.
        token: Token,
    },
    /// Reverts writes whose wait for copies failed: removes exactly their versions.
    Revert {
        /// The writes, all of the revert's own epoch.
        targets: Vec<RevertTarget>,
    },
    /// Nothing but its timestamp: no entry at or below it will follow.
    Close,
    /// The last data entry of a tablet that others are to take the place of (m25).
    Seal(SealRecord),
    /// Takes the seal of an attempt back, once metadata has shown that it was aborted (m29).
    Unseal {
        /// The attempt.
        attempt: Attempt,
    },
    /// What becomes of operations that copies took locally, and the rows that change by it.
    Journal {
        /// What to put, all at the entry's timestamp.
        changes: Vec<Change>,
        /// Which operations, or writers.
        record: Record,
    },
    /// A step of a transaction across tablets.
    Transaction(transaction::Record),
    /// Versions from a round of a continuous backup, with the timestamps that their source gave them.
    Apply(Replayed),
}

/// Versions that a standby or a restore takes from a round. The same ones may come again, in any order (y8).
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Replayed {
    /// Earlier entries have all versions up to here.
    pub complete: Hlc,
    /// What to put.
    pub changes: Vec<Change>,
    /// The timestamp of each change.
    pub stamps: Vec<Hlc>,
}

/// The tablets that are to replace a sealed one.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct SealRecord {
    /// The attempt that the tablet is sealed for.
    pub attempt: Attempt,
    /// The tablets that are to be, in key order.
    pub children: Vec<SealedChild>,
}

impl SealRecord {
    /// Whether one tablet is to take the place of more than `range`.
    #[must_use]
    pub fn merges(&self, range: &KeyRange) -> bool {
        match &self.children[..] {
            [child] => child.range != *range && child.range.covers(range),
            _ => false,
        }
    }
}

/// A tablet that is to be.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct SealedChild {
    /// Its name.
    pub tablet: TabletId,
    /// Its keys.
    pub range: KeyRange,
    /// Its copies, by the copy of the sealed tablet that each continues.
    pub replicas: BTreeMap<ReplicaId, ReplicaId>,
}

/// A write that is reverted.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RevertTarget {
    /// Where it stands.
    pub pos: Pos,
    /// The timestamp of its versions.
    pub ts: Hlc,
    /// Its name: from here on the answer to it is "reverted".
    pub token: Option<Token>,
    /// What it put.
    pub rows: Vec<RevertedRow>,
}

/// The name of a version, but for its timestamp.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum RevertedRow {
    /// A row's version.
    Row {
        /// The row.
        key: Bytes,
    },
    /// A range tombstone.
    Range {
        /// First key of the range.
        from: Bytes,
    },
}

impl RevertedRow {
    /// The name of what `change` puts.
    #[must_use]
    pub fn of(change: &Change) -> Self {
        match change {
            Change::Put { key, .. } => Self::Row { key: key.clone() },
            Change::RangeTombstone { from, .. } => Self::Range { from: from.clone() },
        }
    }
}

/// One atomic batch as the log keeps it: effects, never conditions.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct WriteRecord {
    /// Names the write for retries.
    pub token: Option<Token>,
    /// The level that its client waits for.
    pub level: AckLevel,
    /// What to put. [`Entry::versions`] has the timestamps.
    pub changes: Vec<Change>,
    /// What each operation gave, for the answer to a retry.
    pub results: Vec<OpResult>,
}

/// A record that this version cannot read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EntryError {
    /// No bytes.
    Empty,
    /// Written by a newer version.
    UnknownFormat(u8),
    /// Not a record.
    Malformed(String),
}

impl fmt::Display for EntryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("the log record is empty"),
            Self::UnknownFormat(format) => {
                write!(
                    f,
                    "log record of format {format}, this ebla knows {ENTRY_FORMAT}: use the ebla that wrote it"
                )
            }
            Self::Malformed(reason) => write!(f, "the log record is malformed: {reason}"),
        }
    }
}

impl std::error::Error for EntryError {}

/// The end of a log: where the next entry goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct LogEnd {
    /// Position of the last entry.
    pub pos: Pos,
    /// Its chained hash.
    pub hash: u64,
    /// Its timestamp, the greatest of the log.
    pub ts: Hlc,
}

impl LogEnd {
    /// Where the log of a tablet begins that continues the logs that end at `ends`, in key order. After a
    /// split it is the end of the parent's log. After a merge it is a position behind all positions and
    /// timestamps of both parents; no leader wrote it, and its hash names both histories.
    #[must_use]
    pub fn joined(ends: &[Self]) -> Self {
        if let [end] = ends {
            return *end;
        }
        let mut hasher = xxhash_rust::xxh3::Xxh3::with_seed(0);
        ends.serialize(&mut HashWriter(&mut hasher)).expect("hashing does not fail");
        let epoch = ends.iter().map(|end| end.pos.epoch).max().unwrap_or_default();
        let seq = ends.iter().map(|end| end.pos.seq).max().unwrap_or_default();
        let ts = ends.iter().map(|end| end.ts);
        let ts = if mutated!(MergedTimeGoesBack) { ts.min() } else { ts.max() };
        Self { pos: Pos::new(epoch, seq), hash: hasher.digest(), ts: ts.unwrap_or_default() }
    }

    /// The entry that follows this end in `epoch`.
    #[must_use]
    pub fn follow(self, epoch: Epoch, ts: Hlc, payload: Payload) -> Entry {
        self.follow_with(epoch, ts, payload, Annex::default())
    }

    /// The same in a tablet with transactions.
    #[must_use]
    pub fn follow_with(self, epoch: Epoch, ts: Hlc, payload: Payload, annex: Annex) -> Entry {
        assert!(ts > self.ts, "timestamps rise with positions");
        let pos = Pos::new(epoch, self.pos.seq.next());
        let annex = (annex != Annex::default()).then(|| Box::new(annex));
        let mut entry = Entry { pos, prev: self.pos, hash: 0, ts, payload, annex };
        entry.hash = entry.chain(self.hash);
        entry
    }

    /// Whether `entry` may stand right after this end.
    #[must_use]
    pub fn is_followed_by(&self, entry: &Entry) -> bool {
        self.stands_before(entry) && entry.hash == entry.chain(self.hash)
    }

    /// The same of an entry whose hash was made from this end, or compared with it.
    pub(crate) fn stands_before(&self, entry: &Entry) -> bool {
        entry.prev == self.pos && entry.pos.seq == self.pos.seq.next() && entry.pos.epoch >= self.pos.epoch
    }
}

impl Entry {
    /// The end of a log whose last entry is this.
    #[must_use]
    pub fn end(&self) -> LogEnd {
        LogEnd { pos: self.pos, hash: self.hash, ts: self.ts }
    }

    /// The timestamp of its changes, or of the last one if it is a pack.
    #[must_use]
    pub fn version_ts(&self) -> Hlc {
        if let Payload::Transaction(transaction::Record::Resolve { committed: Some(ts), .. }) = self.payload
            && !mutated!(transaction RowsAtResolveTime)
        {
            return ts;
        }
        self.ts
    }

    /// The lowest timestamp that it took from its leader's clock.
    #[must_use]
    pub fn first_ts(&self) -> Hlc {
        Hlc(self.ts.0.saturating_sub(self.packed().len() as u64))
    }

    /// No later entry has a version at or below this.
    #[must_use]
    pub fn closed(&self) -> Closed {
        let oldest = self.annex.as_ref().and_then(|annex| annex.oldest_prepare);
        Closed::at(oldest.filter(|_| !mutated!(transaction ClosedPassesPrepare)).unwrap_or(self.ts))
    }

    /// The commit record, if it decides a transaction across tablets.
    #[must_use]
    pub fn commit_record(&self) -> Option<&CommitRecord> {
        self.annex.as_ref()?.commit.as_ref()
    }

    /// Bytes of its keys and values, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        if let Payload::Transaction(record) = &self.payload {
            return borsh::object_length(record).unwrap_or_default();
        }
        let commit = self.commit_record().and_then(|commit| borsh::object_length(commit).ok());
        self.changes().iter().map(Change::bytes).chain(commit).sum::<usize>()
            + PACKED_WRITE_BYTES * self.packed().len()
    }

    /// Index in the log.
    #[must_use]
    pub fn seq(&self) -> Seq {
        self.pos.seq
    }

    /// The record's bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.encode_behind(&[])
    }

    /// The bytes of `head`, and then those of the record.
    #[must_use]
    pub fn encode_behind(&self, head: &[u8]) -> Vec<u8> {
        let format = match &self.payload {
            Payload::Apply(_) => ENTRY_FORMAT,
            _ if self.annex.is_some() => ENTRY_FORMAT_ANNEXED,
            Payload::Transaction(_) => ENTRY_FORMAT_ANNEXED,
            Payload::Journal { .. } => ENTRY_FORMAT_SEALED,
            Payload::Write(write) if is_sealed(write) => ENTRY_FORMAT_SEALED,
            Payload::Write(_)
            | Payload::EpochStart { .. }
            | Payload::TokenFence { .. }
            | Payload::Revert { .. }
            | Payload::Close
            | Payload::Seal(_)
            | Payload::Unseal { .. } => ENTRY_FORMAT_PLAIN,
        };
        let changes = self.changes().iter().map(|change| CHANGE_BYTES + change.bytes());
        let mut out =
            Vec::with_capacity(head.len() + HEAD_BYTES + changes.sum::<usize>() + size_of_val(self.packed()));
        out.extend_from_slice(head);
        (format, self).serialize(&mut out).expect("writing to a vector does not fail");
        if format >= ENTRY_FORMAT_ANNEXED {
            self.annex.serialize(&mut out).expect("writing to a vector does not fail");
        }
        out
    }

    /// The exact versions that it puts.
    #[must_use]
    pub fn changes(&self) -> &[Change] {
        match &self.payload {
            Payload::Write(write) => &write.changes,
            Payload::Journal { changes, .. }
            | Payload::Apply(Replayed { changes, .. })
            | Payload::Transaction(transaction::Record::Resolve { changes, .. }) => changes,
            Payload::Transaction(_)
            | Payload::EpochStart { .. }
            | Payload::TokenFence { .. }
            | Payload::Revert { .. }
            | Payload::Seal(_)
            | Payload::Unseal { .. }
            | Payload::Close => &[],
        }
    }

    /// Its changes, write by write. Only a pack has several writes. Replayed versions are no writes of this cluster.
    pub fn writes(&self) -> impl Iterator<Item = Written<'_>> {
        let (packed, ts) = (self.packed(), self.version_ts());
        let (earlier, changes) = self.changes().split_at(packed.len());
        let token = if let Payload::Write(write) = &self.payload { write.token } else { None };
        let earlier = (ts.0 - packed.len() as u64..ts.0).zip(packed).zip(earlier.chunks(1));
        earlier
            .map(|((ts, token), changes)| Written { ts: Hlc(ts), token: Some(*token), changes })
            .chain(self.replayed().is_none().then_some(Written { ts, token, changes }))
    }

    /// Its changes with their timestamps.
    pub fn versions(&self) -> impl Iterator<Item = (Hlc, &Change)> {
        let (packed, last) = (self.packed().len(), self.version_ts());
        let stamps = self.replayed().map_or(&[][..], |replayed| &replayed.stamps);
        let ts_at = move |place: usize| {
            stamps.get(place).copied().unwrap_or(Hlc(last.0 - packed.saturating_sub(place) as u64))
        };
        self.changes().iter().enumerate().map(move |(place, change)| (ts_at(place), change))
    }

    /// Its content, if it is an `Apply` entry.
    #[must_use]
    pub fn replayed(&self) -> Option<&Replayed> {
        if let Payload::Apply(replayed) = &self.payload { Some(replayed) } else { None }
    }

    fn packed(&self) -> &[Token] {
        self.annex.as_ref().map_or(&[], |annex| &annex.packed)
    }

    fn check_pack(self) -> Result<Self, EntryError> {
        if self.replayed().is_some_and(|replayed| replayed.stamps.len() != replayed.changes.len()) {
            return Err(EntryError::Malformed("its timestamps do not match its changes".to_owned()));
        }
        let packed = self.packed().len();
        if packed > 0 && (self.changes().len() != packed + 1 || self.version_ts().0 < packed as u64) {
            return Err(EntryError::Malformed("its tokens do not match its changes".to_owned()));
        }
        Ok(self)
    }

    /// What a revert of it would name.
    pub(crate) fn revert_targets(&self) -> Vec<RevertTarget> {
        let target = |Written { ts, token, changes }| RevertTarget {
            pos: self.pos,
            ts,
            token,
            rows: changes.iter().map(RevertedRow::of).collect(),
        };
        self.writes().map(target).collect()
    }

    /// The writes that it reverts.
    #[must_use]
    pub fn reverts(&self) -> &[RevertTarget] {
        match &self.payload {
            Payload::Revert { targets } => targets,
            Payload::Transaction(_)
            | Payload::Write(_)
            | Payload::Journal { .. }
            | Payload::Apply(_)
            | Payload::EpochStart { .. }
            | Payload::TokenFence { .. }
            | Payload::Seal(_)
            | Payload::Unseal { .. }
            | Payload::Close => &[],
        }
    }

    /// Reads a record back.
    ///
    /// # Errors
    /// `EntryError` for bytes that no version up to this one has written.
    pub fn decode(bytes: &[u8]) -> Result<Self, EntryError> {
        match bytes.split_first() {
            None => Err(EntryError::Empty),
            Some((&(ENTRY_FORMAT_ANNEXED | ENTRY_FORMAT), body)) => match borsh::from_slice(body) {
                Ok((entry, annex)) => Self { annex, ..entry }.check_pack(),
                Err(error) => Err(EntryError::Malformed(error.to_string())),
            },
            Some((&(ENTRY_FORMAT_SEALED | ENTRY_FORMAT_PLAIN), body)) => {
                borsh::from_slice(body).map_err(|error| EntryError::Malformed(error.to_string()))
            }
            Some((&format, _)) => Err(EntryError::UnknownFormat(format)),
        }
    }

    /// Hash over the previous hash and everything else that this entry says.
    fn chain(&self, previous: u64) -> u64 {
        let mut hasher = xxhash_rust::xxh3::Xxh3::with_seed(previous);
        let body = (&self.pos, &self.prev, &self.ts, &self.payload);
        body.serialize(&mut HashWriter(&mut hasher)).expect("hashing does not fail");
        if let Some(annex) = &self.annex {
            annex.serialize(&mut HashWriter(&mut hasher)).expect("hashing does not fail");
        }
        hasher.digest()
    }
}

/// Whether a write has a value or a result that only the key of its table opens.
fn is_sealed(write: &WriteRecord) -> bool {
    let is_sealed = |change: &Change| matches!(change, Change::Put { body: Body::Sealed(_), .. });
    write.changes.iter().any(is_sealed)
        || write.results.iter().any(|result| matches!(result, OpResult::Sealed(_)))
}

struct HashWriter<'a>(&'a mut xxhash_rust::xxh3::Xxh3);

impl borsh::io::Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> borsh::io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> borsh::io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn write(value: &'static [u8]) -> Payload {
        write_of(Body::Value(Bytes::from_static(value)))
    }

    fn write_of(body: Body) -> Payload {
        let change = Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: None };
        Payload::Write(WriteRecord {
            token: None,
            level: AckLevel::Leader,
            changes: vec![change],
            results: vec![OpResult::Done],
        })
    }

    #[test]
    fn entries_survive_encoding() {
        let entry = LogEnd::default().follow(Epoch(1), Hlc(5), write(b"v"));
        assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
    }

    #[test]
    fn the_bytes_of_a_write_fit_their_first_buffer() {
        let token = Token { issued_ms: 1, client: 2, seq: 3 };
        let change = |number: u8| Change::Put {
            key: Bytes::copy_from_slice(&[number; 9]),
            body: Body::Value(Bytes::copy_from_slice(&[number; 100])),
            expires_ms: Some(5),
        };
        for count in [1, 100] {
            let changes: Vec<Change> = (0..count).map(change).collect();
            let results = vec![OpResult::Counter(i64::MAX); changes.len()];
            let bound = HEAD_BYTES + changes.len() * (CHANGE_BYTES + 109);
            let record = WriteRecord { token: Some(token), level: AckLevel::Copies(2), changes, results };
            let entry = LogEnd::default().follow(Epoch(1), Hlc(5), Payload::Write(record));
            let capacity = entry.encode().capacity();
            assert!(capacity <= bound, "the buffer has grown from {bound} to {capacity} bytes");
        }
    }

    #[test]
    fn sealed_values_raise_the_format() {
        let clear = LogEnd::default().follow(Epoch(1), Hlc(5), write(b"v"));
        assert_eq!(clear.encode()[0], ENTRY_FORMAT_PLAIN);
        let sealed = write_of(Body::Sealed(Bytes::from_static(b"v")));
        let sealed = LogEnd::default().follow(Epoch(1), Hlc(5), sealed);
        assert_eq!(sealed.encode()[0], ENTRY_FORMAT_SEALED);
        assert_eq!(Entry::decode(&sealed.encode()), Ok(sealed));
    }

    #[test]
    fn what_is_folded_raises_the_format() {
        let record = Record::Drop(vec![crate::ids::Writer(7)]);
        let entry = LogEnd::default().follow(Epoch(1), Hlc(5), record.into_payload());
        assert_eq!(entry.encode()[0], ENTRY_FORMAT_SEALED);
        assert_eq!(Entry::decode(&entry.encode()), Ok(entry));
    }

    #[test]
    fn the_chain_tells_two_histories_apart() {
        let a = LogEnd::default().follow(Epoch(1), Hlc(5), write(b"a"));
        let b = LogEnd::default().follow(Epoch(1), Hlc(5), write(b"b"));
        let after_a = a.end().follow(Epoch(1), Hlc(6), write(b"c"));
        assert!(a.end().is_followed_by(&after_a));
        assert!(!b.end().is_followed_by(&after_a));
    }

    #[test]
    fn joined_logs_go_on_behind_all_of_them() {
        let end = |epoch, seq, ts| LogEnd { pos: Pos::new(Epoch(epoch), Seq(seq)), hash: seq, ts: Hlc(ts) };
        let (left, right) = (end(3, 7, 50), end(2, 9, 60));
        assert_eq!(LogEnd::joined(&[left]), left);
        let both = LogEnd::joined(&[left, right]);
        assert_eq!((both.pos, both.ts), (Pos::new(Epoch(3), Seq(9)), Hlc(60)));
        assert_eq!(both, LogEnd::joined(&[left, right]));
        assert_ne!(both.hash, LogEnd::joined(&[right, left]).hash);
    }

    #[test]
    fn a_newer_format_is_named() {
        assert_eq!(Entry::decode(&[9, 0]), Err(EntryError::UnknownFormat(9)));
        assert_eq!(Entry::decode(&[]), Err(EntryError::Empty));
    }

    proptest! {
        #[test]
        fn garbage_is_an_error_not_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut record = vec![ENTRY_FORMAT];
            record.extend(bytes);
            let _ = Entry::decode(&record);
        }
    }
}
