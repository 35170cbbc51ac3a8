//! Conditions, adds and delete ranges against sequenced state: from a request to the exact
//! changes that its log entry records.
//!
//! The content of a row is looked up in this order: earlier operations of the same batch, writes sequenced
//! lately ([`Recent`], in `sequence/recent.rs`), and what the request's task read from the store before ([`Evidence`]). The last is
//! good only if everything that the reader may have missed is still in `Recent`; otherwise the request must
//! read again. So no latch is held and no sequencer waits for a disk
//! (`docs/internals/decisions/write-ordering.md`).
//!
//! The time for a batch is linear in its operations, plus a bounded number of rows for its delete ranges
//! (`sequence/expansion.rs`, `sequence/limits.rs`).

mod expansion;
pub mod limits;
mod recent;

pub use expansion::Expansion;
pub use recent::Recent;

use crate::hlc::Hlc;
use crate::ids::{Pos, Seq};
use crate::key::is_hidden;
use crate::limits::DELETE_RANGE_EXPANDED_ROWS_MAX;
use crate::mutated;
use crate::op::{Action, Body, Cause, Change, Condition, Op, OpResult, Version};
use crate::range::KeyRange;
use crate::range_tombstones::bytes_of;
use crate::room::ServerRuns;
use crate::room::row::{BitChange, RoomRow};
use crate::shape::log::{Offset, appended_key};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use limits::{BATCH_VISITED_ROWS_MAX, RANGE_TOMBSTONE_BYTES_MAX};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Rows that a request's task read from the store before it asked to be sequenced.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Evidence {
    /// Every entry up to here was applied before the reading began.
    pub as_of: Seq,
    /// Newest version of each row that a condition or an add looks at, with range
    /// tombstones already counted in; none where there is no version. Opened where its value
    /// counts.
    pub rows: BTreeMap<Bytes, Option<Version>>,
    /// For each delete range of the batch, in order, the live keys in it.
    pub ranges: Vec<RangeEvidence>,
    /// The last position that an editor has seen. Its batch runs only if no other write or revert lies above.
    pub follows: Option<Pos>,
    /// The batch runs only if its timestamp is at most this one.
    pub until: Option<Hlc>,
    /// Whether a range that is deleted row by row keeps its hidden rows.
    pub spares_hidden: bool,
    /// What the range tombstones of the tablet count towards their limit.
    pub range_tombstone_bytes: usize,
}

/// The live keys of a range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RangeEvidence {
    /// All of them, or more than one range expands.
    Keys(Vec<Bytes>),
    /// More than the [`Expansion`] of the batch takes.
    TooMany,
}

/// Why a batch cannot be sequenced. Nothing was written.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum Reject {
    /// The evidence is too old or lacks a row: read again and come back.
    ReadAgain,
    /// A row's newest write is pending: wait until it is decided.
    Pending,
    /// A condition does not hold.
    ConditionFailed {
        /// Which operation of the batch, from 0.
        op: usize,
        /// Timestamp of the live version; none when there is none.
        actual: Option<Hlc>,
    },
    /// An add to a row that holds something else.
    NotACounter {
        /// Which operation of the batch, from 0.
        op: usize,
    },
    /// An add past the range of a signed 64-bit integer.
    CounterOverflow {
        /// Which operation of the batch, from 0.
        op: usize,
        /// The value before it.
        value: i64,
    },
    /// An append whose message would lie in another tablet than the end of its lane.
    OutsideOfTablet,
    /// The batch of an editor does not follow the last write ([`Evidence::follows`]).
    Overtaken,
    /// Its timestamp would pass [`Evidence::until`].
    TooLate,
    /// Its range tombstones would exceed the limit of the tablet. Servers tell each other of this as an error, because
    /// older ones cannot decode this case.
    TooManyRangeTombstones,
}

/// The changes of a batch and what each operation gave.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sequenced {
    /// In key order, delete ranges first.
    pub changes: Vec<Change>,
    /// One per operation.
    pub results: Vec<OpResult>,
}

/// Whether the changes of `ops` depend on the rows that are there.
#[must_use]
pub fn needs_evidence(ops: &[Op]) -> bool {
    ops.iter().any(|op| op.needs_read() || matches!(op.action, Action::DeleteRange { .. }))
}

/// Turns `ops`, to be written at `ts` into a tablet of `tablet`, into exact changes.
///
/// Pending writes from `chain_from` on share the fate of this one, so it may rest on them.
///
/// # Errors
/// `Reject` when a condition fails, an add is impossible, the evidence does not suffice,
/// what was looked at is pending, or the tablet has no space for the batch's range tombstones.
pub fn sequence(
    ops: &[Op],
    ts: Hlc,
    tablet: &KeyRange,
    recent: &mut Recent,
    evidence: &Evidence,
    chain_from: Option<Seq>,
) -> Result<Sequenced, Reject> {
    // Most writes are one plain set, and most loads are sorted. They need no map of rows.
    if let Some(changes) = ascending_sets(ops, ts) {
        return Ok(Sequenced { changes, results: vec![OpResult::Done; ops.len()] });
    }
    if needs_evidence(ops) {
        recent.index();
    }
    let (rows, deleted, rests_on_pending) = (BTreeMap::new(), BTreeMap::new(), Cell::new(false));
    let mut batch = Batch {
        ts,
        tablet,
        recent,
        evidence,
        chain_from,
        rests_on_pending,
        rows,
        deleted,
        ranges_seen: 0,
        expansion: Expansion::of(ops),
        visits_left: BATCH_VISITED_ROWS_MAX,
    };
    let mut results = Vec::with_capacity(ops.len());
    for (index, op) in ops.iter().enumerate() {
        match batch.run(index, op) {
            Ok(result) => results.push(result),
            // A refusal must not depend on a write that may be reverted after the client has the answer.
            Err(_) if batch.rests_on_pending.get() && !mutated!(ConditionsRestOnPending) => {
                return Err(Reject::Pending);
            }
            Err(reject) => return Err(reject),
        }
    }
    let added: usize = batch.deleted.values().map(bytes_of).sum();
    if added > RANGE_TOMBSTONE_BYTES_MAX.saturating_sub(evidence.range_tombstone_bytes) {
        return Err(Reject::TooManyRangeTombstones);
    }
    Ok(Sequenced { changes: batch.into_changes(), results })
}

/// The changes of a batch that has only sets without conditions, in key order.
fn ascending_sets(ops: &[Op], ts: Hlc) -> Option<Vec<Change>> {
    if needs_evidence(ops) || !ops.is_sorted_by(|a, b| a.action.route_key() < b.action.route_key()) {
        return None;
    }
    let mut changes = Vec::with_capacity(ops.len());
    for op in ops {
        let Op { condition: None, action: Action::Set { key, value, ttl_ms } } = op else { return None };
        let (body, expires_ms) = (Body::Value(value.clone()), expiry(ts, *ttl_ms));
        changes.push(Change::Put { key: key.clone(), body, expires_ms });
    }
    Some(changes)
}

/// When a row expires that is written at `ts`, milliseconds since 1970.
fn expiry(ts: Hlc, ttl_ms: Option<u64>) -> Option<u64> {
    ttl_ms.map(|ttl_ms| if ttl_ms == crate::op::WITH_LEASE { ttl_ms } else { ts.ms().saturating_add(ttl_ms) })
}

/// A batch half way: what its operations so far leave behind.
struct Batch<'a> {
    ts: Hlc,
    tablet: &'a KeyRange,
    recent: &'a Recent,
    evidence: &'a Evidence,
    chain_from: Option<Seq>,
    rests_on_pending: Cell<bool>,
    rows: BTreeMap<Bytes, (Body, Option<u64>)>,
    /// Ranges deleted as a whole, by first key. They do not overlap. A row put later in the batch stands although it
    /// has the same timestamp: only a newer range tombstone covers a row.
    deleted: BTreeMap<Bytes, KeyRange>,
    ranges_seen: usize,
    expansion: Expansion,
    /// Recent writes and own rows that delete ranges may still look at.
    visits_left: usize,
}

impl Batch<'_> {
    fn run(&mut self, index: usize, op: &Op) -> Result<OpResult, Reject> {
        if let (Some(condition), Some(key)) = (&op.condition, op.action.key()) {
            self.check(index, condition, key)?;
        }
        match &op.action {
            Action::Set { key, value, ttl_ms } => {
                let expires_ms = expiry(self.ts, *ttl_ms);
                self.rows.insert(key.clone(), (Body::Value(value.clone()), expires_ms));
                Ok(OpResult::Done)
            }
            Action::Delete { key, cause } => {
                self.rows.insert(key.clone(), (Body::Tombstone(*cause), None));
                Ok(OpResult::Done)
            }
            Action::Add { key, delta, ttl_ms } => self.add(index, key, *delta, *ttl_ms),
            Action::DeleteRange { from, to } => self.delete_range(from, to.as_ref()),
            Action::Append { route, value, ttl_ms } => self.append(index, route, value, *ttl_ms),
            Action::Room { key, change, runs } => self.change_room(key, *change, runs),
        }
    }

    fn check(&self, index: usize, condition: &Condition, key: &Bytes) -> Result<(), Reject> {
        let newest = self.newest(key)?;
        if condition.holds(newest.as_ref(), self.ts) {
            return Ok(());
        }
        let live = newest.filter(|version| version.is_live(self.ts));
        Err(Reject::ConditionFailed { op: index, actual: live.map(|live| live.ts) })
    }

    fn add(
        &mut self,
        index: usize,
        key: &Bytes,
        delta: i64,
        ttl_ms: Option<u64>,
    ) -> Result<OpResult, Reject> {
        let (value, expires_ms) = match self.live(key)? {
            None => (0, expiry(self.ts, ttl_ms)),
            Some(Version { body: Body::Counter(value), expires_ms, .. }) => (value, expires_ms),
            Some(_) => return Err(Reject::NotACounter { op: index }),
        };
        let sum = value.checked_add(delta).ok_or(Reject::CounterOverflow { op: index, value })?;
        self.rows.insert(key.clone(), (Body::Counter(sum), expires_ms));
        Ok(OpResult::Counter(sum))
    }

    /// Timestamps of log entries rise strictly, so no key is made twice, and no row has to be read.
    fn append(
        &mut self,
        index: usize,
        route: &Bytes,
        value: &Bytes,
        ttl_ms: Option<u64>,
    ) -> Result<OpResult, Reject> {
        let ts = if mutated!(AppendKeyByClock) { Hlc::new(self.ts.ms(), 0) } else { self.ts };
        let place = u16::try_from(index).expect("a batch has fewer operations than that");
        let key = appended_key(route, Offset { ts, place });
        if !self.tablet.contains(&key) {
            return Err(Reject::OutsideOfTablet);
        }
        let expires_ms = expiry(self.ts, ttl_ms);
        self.rows.insert(key, (Body::Value(value.clone()), expires_ms));
        Ok(OpResult::Done)
    }

    fn change_room(&mut self, key: &Bytes, change: BitChange, runs: &ServerRuns) -> Result<OpResult, Reject> {
        let live = self.live(key)?;
        let mut room = RoomRow::of(live.as_ref().map(|version| &version.body));
        let is_broken = live.is_some() && room.is_empty();
        if room.change(change, runs) || is_broken {
            self.rows.insert(key.clone(), (room.into_body(), None));
        }
        Ok(OpResult::Done)
    }

    fn delete_range(&mut self, from: &Bytes, to: Option<&Bytes>) -> Result<OpResult, Reject> {
        let evidence = self.evidence.ranges.get(self.ranges_seen).ok_or(Reject::ReadAgain)?;
        self.ranges_seen += 1;
        let asked = KeyRange::new(from.clone(), to.cloned()).expect("checked when it arrived");
        let Some(range) = asked.intersect(self.tablet) else { return Ok(OpResult::Done) };
        let keys = match evidence {
            RangeEvidence::Keys(read) => self.expand(&range, read)?,
            // A range tombstone is right whatever was written since, so its evidence is never too old.
            RangeEvidence::TooMany => None,
        };
        if let Some(keys) = keys {
            let deleted = keys.into_iter().filter(|key| !(self.evidence.spares_hidden && is_hidden(key)));
            self.rows.extend(deleted.map(|key| (key, (Body::Tombstone(Cause::Deleted), None))));
        } else {
            self.rows.extract_if(range.bounds(), |_, _| true).for_each(drop);
            self.note_deleted(range);
        }
        Ok(OpResult::Done)
    }

    /// Joins ranges that overlap. Range tombstones of one entry that overlap would have one name
    /// where a split cuts both.
    fn note_deleted(&mut self, mut range: KeyRange) {
        while let Some(known) = self.last_deleted(range.bounds().1)
            && let Some(both) = known.joined(&range)
        {
            let start = known.start().clone();
            self.deleted.remove(&start);
            range = both;
        }
        self.deleted.insert(range.start().clone(), range);
    }

    /// The last deleted range that begins before `end`.
    fn last_deleted(&self, end: Bound<&Bytes>) -> Option<&KeyRange> {
        self.deleted.range::<Bytes, _>((Bound::Unbounded, end)).next_back().map(|(_, range)| range)
    }

    /// Keys of `range` that may be live: read, written lately, or put by this batch. None if they are too many.
    fn expand(&mut self, range: &KeyRange, read: &[Bytes]) -> Result<Option<Vec<Bytes>>, Reject> {
        if self.evidence.as_of < self.recent.forgotten() && !mutated!(StaleRangeAccepted) {
            return Err(Reject::ReadAgain);
        }
        let mut keys: BTreeSet<&Bytes> = read.iter().filter(|key| range.contains(key)).collect();
        let own = self.rows.range::<Bytes, _>(range.bounds()).map(|(key, _)| (key, true));
        for (key, may_be_live) in self.recent.written(range).chain(own) {
            if self.visits_left == 0 || keys.len() > DELETE_RANGE_EXPANDED_ROWS_MAX {
                return Ok(None);
            }
            self.visits_left -= 1;
            keys.extend(may_be_live.then_some(key));
        }
        Ok(self.expansion.take(keys.iter().copied()).then(|| keys.into_iter().cloned().collect()))
    }

    /// The live version of `key` as this operation finds it.
    fn live(&self, key: &Bytes) -> Result<Option<Version>, Reject> {
        Ok(self.newest(key)?.filter(|version| version.is_live(self.ts)))
    }

    /// The newest version of `key` as this operation finds it, also if it is deleted or expired.
    fn newest(&self, key: &Bytes) -> Result<Option<Version>, Reject> {
        match self.rows.get(key) {
            Some((body, expires_ms)) => {
                Ok(Some(Version { ts: self.ts, body: body.clone(), expires_ms: *expires_ms }))
            }
            None if self.last_deleted(Bound::Included(key)).is_some_and(|range| range.contains(key)) => {
                Ok(None)
            }
            None => self.sequenced(key),
        }
    }

    fn sequenced(&self, key: &Bytes) -> Result<Option<Version>, Reject> {
        if let Some(found) = self.recent.newest(key) {
            if let Some(seq) = found.pending {
                let shares_fate = self.chain_from.is_some_and(|from| seq >= from);
                if !shares_fate && !mutated!(ConditionsRestOnPending) {
                    return Err(Reject::Pending);
                }
                self.rests_on_pending.set(true);
            }
            return found.opened(self.evidence.rows.get(key).and_then(Option::as_ref)).map(Some);
        }
        if self.evidence.as_of < self.recent.forgotten() && !mutated!(StaleEvidenceAccepted) {
            return Err(Reject::ReadAgain);
        }
        self.evidence.rows.get(key).cloned().ok_or(Reject::ReadAgain)
    }

    fn into_changes(self) -> Vec<Change> {
        let ranges = self
            .deleted
            .into_values()
            .map(|range| Change::RangeTombstone { from: range.start().clone(), to: range.end().cloned() });
        let puts =
            self.rows.into_iter().map(|(key, (body, expires_ms))| Change::Put { key, body, expires_ms });
        ranges.chain(puts).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::recent::tombstone;
    use super::*;
    use crate::entry::RevertedRow;
    use crate::ids::{Incarnation, Ordinal, Tick};
    use crate::limits::{BATCH_BYTES_MAX, DELETE_RANGE_EXPANDED_BYTES_MAX, RECENT_WRITES_MS};
    use crate::room::{Stamp, SubSeq};
    use crate::shape::Shape;
    use crate::shape::log::{Message, message_key};
    use std::sync::Arc;

    const TS: Hlc = Hlc(1_000 << 16);

    fn key(text: &str) -> Bytes {
        Bytes::copy_from_slice(text.as_bytes())
    }

    fn set(name: &str, value: &str) -> Op {
        Op { condition: None, action: Action::Set { key: key(name), value: key(value), ttl_ms: None } }
    }

    fn add(name: &str, delta: i64) -> Op {
        Op { condition: None, action: Action::Add { key: key(name), delta, ttl_ms: None } }
    }

    fn delete_range(from: &str, to: &str) -> Op {
        Op { condition: None, action: Action::DeleteRange { from: key(from), to: Some(key(to)) } }
    }

    fn if_absent(op: Op) -> Op {
        Op { condition: Some(Condition::Absent), ..op }
    }

    fn counter(ts: Hlc, value: i64) -> Version {
        Version { ts, body: Body::Counter(value), expires_ms: None }
    }

    fn read(name: &str, version: Option<Version>) -> Evidence {
        Evidence { rows: BTreeMap::from([(key(name), version)]), ..Evidence::default() }
    }

    fn run(ops: &[Op], recent: &Recent, evidence: &Evidence) -> Result<Sequenced, Reject> {
        sequence(ops, TS, &KeyRange::all(), &mut recent.clone(), evidence, None)
    }

    fn puts(sequenced: &Sequenced) -> Vec<String> {
        let show = |change: &Change| match change {
            Change::Put { key, body: Body::Tombstone(_), .. } => format!("-{}", key.escape_ascii()),
            Change::Put { key, body: Body::Counter(n), .. } => format!("{}={n}", key.escape_ascii()),
            Change::Put { key, body: Body::Value(v) | Body::Sealed(v), .. } => {
                format!("{}={}", key.escape_ascii(), v.escape_ascii())
            }
            Change::RangeTombstone { from, .. } => format!("--{}", from.escape_ascii()),
        };
        sequenced.changes.iter().map(show).collect()
    }

    #[test]
    fn a_plain_set_needs_no_reading() {
        let done = run(&[set("k", "v")], &Recent::default(), &Evidence::default()).unwrap();
        assert_eq!(puts(&done), ["k=v"]);
    }

    #[test]
    fn adds_chain_on_writes_in_flight_and_within_the_batch() {
        let mut recent = Recent::default();
        let first = run(&[add("n", 5)], &recent, &read("n", None)).unwrap();
        recent.note(Seq(1), Hlc(1), &first.changes, false);
        let second = run(&[add("n", 2), add("n", 1)], &recent, &Evidence::default()).unwrap();
        assert_eq!(puts(&second), ["n=8"]);
        assert_eq!(second.results, [OpResult::Counter(7), OpResult::Counter(8)]);
    }

    #[test]
    fn a_condition_waits_for_a_pending_write_and_chains_on_its_own_group() {
        let mut recent = Recent::default();
        let put = |n| [Change::Put { key: key("n"), body: Body::Counter(n), expires_ms: None }];
        recent.note(Seq(1), Hlc(1), &put(1), false);
        recent.note(Seq(2), Hlc(2), &put(5), true);
        assert_eq!(run(&[add("n", 1)], &recent, &Evidence::default()), Err(Reject::Pending));
        let evidence = Evidence::default();
        let chained = sequence(&[add("n", 1)], TS, &KeyRange::all(), &mut recent, &evidence, Some(Seq(2)));
        assert_eq!(puts(&chained.unwrap()), ["n=6"]);
        let failing =
            sequence(&[if_absent(set("n", "x"))], TS, &KeyRange::all(), &mut recent, &evidence, Some(Seq(2)));
        assert_eq!(failing, Err(Reject::Pending));
        recent.revert(Seq(2), &[RevertedRow::Row { key: key("n") }]);
        assert_eq!(puts(&run(&[add("n", 1)], &recent, &evidence).unwrap()), ["n=2"]);
    }

    #[test]
    fn a_settled_write_is_like_any_other() {
        let mut recent = Recent::default();
        recent.note(
            Seq(2),
            Hlc(2),
            &[Change::Put { key: key("n"), body: Body::Counter(5), expires_ms: None }],
            true,
        );
        recent.settled(Seq(2));
        assert_eq!(puts(&run(&[add("n", 1)], &recent, &Evidence::default()).unwrap()), ["n=6"]);
    }

    #[test]
    fn stale_evidence_must_be_read_again() {
        let mut recent = Recent::default();
        recent.note(
            Seq(1),
            Hlc(1),
            &[Change::Put { key: key("n"), body: Body::Counter(9), expires_ms: None }],
            false,
        );
        recent.applied(Tick(0), Seq(1));
        recent.tick(Tick(RECENT_WRITES_MS));
        assert_eq!(run(&[add("n", 1)], &recent, &read("n", None)), Err(Reject::ReadAgain));
        let fresh = Evidence { as_of: Seq(1), ..read("n", Some(counter(Hlc(1), 9))) };
        assert_eq!(puts(&run(&[add("n", 1)], &recent, &fresh).unwrap()), ["n=10"]);
    }

    #[test]
    fn insert_if_absent_sees_deletes_and_expiry() {
        let expired = Version { ts: Hlc(1), body: Body::Value(key("old")), expires_ms: Some(999) };
        let op = if_absent(set("k", "v"));
        assert!(run(std::slice::from_ref(&op), &Recent::default(), &read("k", Some(expired))).is_ok());
        let live = counter(Hlc(7), 1);
        assert_eq!(
            run(&[op], &Recent::default(), &read("k", Some(live))),
            Err(Reject::ConditionFailed { op: 0, actual: Some(Hlc(7)) })
        );
    }

    #[test]
    fn bits_of_a_room_chain_on_writes_in_flight() {
        let bit = |ordinal: u32, set| {
            let stamp = Stamp { incarnation: Incarnation(1), sub_seq: SubSeq(4) };
            let change = if set { BitChange::Set } else { BitChange::Clear }(Ordinal(ordinal), stamp);
            Op { condition: None, action: Action::Room { key: key("r"), change, runs: Arc::default() } }
        };
        let mut recent = Recent::default();
        let first = run(&[bit(2, true)], &recent, &read("r", None)).unwrap();
        recent.note(Seq(1), Hlc(1), &first.changes, false);
        let second = run(&[bit(5, true)], &recent, &Evidence::default()).unwrap();
        let [Change::Put { body: Body::Value(value), .. }] = &second.changes[..] else {
            panic!("{second:?}")
        };
        let bits: Vec<u32> = RoomRow::decode(value).unwrap().bits().map(|(ordinal, _)| ordinal.0).collect();
        assert_eq!(bits, [2, 5]);
        assert!(run(&[bit(2, true)], &recent, &Evidence::default()).unwrap().changes.is_empty(), "it is set");
        let emptied = run(&[bit(2, false)], &recent, &Evidence::default()).unwrap();
        assert_eq!(puts(&emptied), ["-r"], "a room without bits has no row");
    }

    #[test]
    fn a_dropped_write_is_done_again_unless_a_newer_version_stands() {
        let delete = Action::Delete { key: key("n"), cause: Cause::Deleted };
        let again = [Op { condition: Some(Condition::NotAfter(Hlc(5))), action: delete }, add("n", 8)];
        for older in [None, Some(counter(Hlc(4), 3)), Some(tombstone(Hlc(5)))] {
            let done = run(&again, &Recent::default(), &read("n", older)).unwrap();
            assert_eq!(puts(&done), ["n=8"]);
        }
        for newer in [counter(Hlc(6), 3), tombstone(Hlc(6))] {
            let refused = run(&again, &Recent::default(), &read("n", Some(newer)));
            assert!(matches!(refused, Err(Reject::ConditionFailed { op: 0, .. })), "{refused:?}");
        }
    }

    #[test]
    fn a_message_gets_its_key_from_its_entry_and_its_place() {
        let append = |value: &str| {
            let message = Message { value: key(value), ..Message::default() };
            Op { condition: None, action: message.append(b"t", Shape::LOG).unwrap() }
        };
        let ops = [append("a"), set("other", "1"), append("b")];
        let done = run(&ops, &Recent::default(), &Evidence::default()).unwrap();
        let place = |place| message_key(b"t", 0, Offset { ts: TS, place });
        let keys = done.changes.iter().map(|change| match change {
            Change::Put { key, .. } => key.clone(),
            Change::RangeTombstone { .. } => panic!("{change:?}"),
        });
        assert_eq!(keys.collect::<Vec<Bytes>>(), [key("other"), place(0), place(2)]);
        let later = KeyRange::new(place(3), None).unwrap();
        let outside = sequence(&ops[..1], TS, &later, &mut Recent::default(), &Evidence::default(), None);
        assert_eq!(outside, Err(Reject::OutsideOfTablet));
    }

    #[test]
    fn adding_to_text_or_past_the_range_is_refused() {
        let text = Version { ts: Hlc(1), body: Body::Value(key("x")), expires_ms: None };
        let evidence = read("n", Some(text));
        assert_eq!(run(&[add("n", 1)], &Recent::default(), &evidence), Err(Reject::NotACounter { op: 0 }));
        let evidence = read("n", Some(counter(Hlc(1), i64::MAX)));
        assert_eq!(
            run(&[add("n", 1)], &Recent::default(), &evidence),
            Err(Reject::CounterOverflow { op: 0, value: i64::MAX })
        );
    }

    #[test]
    fn small_delete_range_is_expanded_with_recent_writes() {
        let mut recent = Recent::default();
        let put = |name: &str| Change::Put { key: key(name), body: Body::Counter(1), expires_ms: None };
        recent.note(Seq(1), Hlc(1), &[put("b"), put("x")], false);
        let ranges = vec![RangeEvidence::Keys(vec![key("a")])];
        let evidence = Evidence { ranges, ..Evidence::default() };
        let done = run(&[set("c", "1"), delete_range("a", "d"), set("a", "2")], &recent, &evidence).unwrap();
        assert_eq!(puts(&done), ["a=2", "-b", "-c"]);
    }

    #[test]
    fn trimming_a_queue_deletes_no_row_again() {
        let mut recent = Recent::default();
        let evidence = Evidence { ranges: vec![RangeEvidence::Keys(Vec::new())], ..Evidence::default() };
        for seq in 1..10 {
            let ops = [set(&format!("job{seq}"), "x"), delete_range("job", "k")];
            let done = run(&ops, &recent, &evidence).unwrap();
            assert_eq!(puts(&done), [format!("-job{seq}")]);
            recent.note(Seq(seq), Hlc(seq), &done.changes, false);
        }
    }

    #[test]
    fn large_delete_range_is_one_tombstone_and_later_puts_stand() {
        let keys = (0..=DELETE_RANGE_EXPANDED_ROWS_MAX).map(|n| key(&format!("a{n:05}"))).collect();
        let evidence = Evidence { ranges: vec![RangeEvidence::Keys(keys)], ..Evidence::default() };
        let ops = [delete_range("a", "b"), if_absent(set("a00001", "new"))];
        let done = run(&ops, &Recent::default(), &evidence).unwrap();
        assert_eq!(puts(&done), ["--a", "a00001=new"]);
    }

    #[test]
    fn large_delete_ranges_that_overlap_are_one_tombstone() {
        let keys = |first: char| {
            RangeEvidence::Keys(
                (0..=DELETE_RANGE_EXPANDED_ROWS_MAX).map(|n| key(&format!("{first}{n:05}"))).collect(),
            )
        };
        let evidence = Evidence { ranges: ['a', 'e', 'c'].map(keys).into(), ..Evidence::default() };
        let ops = [delete_range("a", "d"), delete_range("e", "g"), delete_range("c", "f")];
        let done = run(&ops, &Recent::default(), &evidence).unwrap();
        assert_eq!(done.changes, [Change::RangeTombstone { from: key("a"), to: Some(key("g")) }]);
    }

    /// A delete range for each of `count` folders, and evidence of `rows` rows in each.
    fn folders(count: usize, rows: usize, name_bytes: usize) -> (Vec<Op>, Evidence) {
        let names = || (0..count).map(|folder| format!("{folder:0name_bytes$}"));
        let ops = names().map(|name| delete_range(&format!("{name}/"), &format!("{name}0")));
        let keys = |name| RangeEvidence::Keys((0..rows).map(|row| key(&format!("{name}/{row}"))).collect());
        (ops.collect(), Evidence { ranges: names().map(keys).collect(), ..Evidence::default() })
    }

    /// How many range tombstones and how many rows a batch writes.
    fn counts(ops: &[Op], recent: &Recent, evidence: &Evidence) -> Result<(usize, usize), Reject> {
        let changes = run(ops, recent, evidence)?.changes;
        let ranges = changes.iter().filter(|change| matches!(change, Change::RangeTombstone { .. })).count();
        Ok((ranges, changes.len() - ranges))
    }

    #[test]
    fn many_delete_ranges_make_no_endless_entry() {
        let (mut ops, evidence) = folders(8, 600, 4_000);
        assert_eq!(counts(&ops, &Recent::default(), &evidence), Ok((2, 3_600)));
        ops.extend(["x", "y"].map(|name| set(name, &"v".repeat(BATCH_BYTES_MAX / 2 - 40_000))));
        let done = run(&ops, &Recent::default(), &evidence).unwrap();
        let bytes: usize = done.changes.iter().map(Change::bytes).sum();
        assert!(bytes <= BATCH_BYTES_MAX + DELETE_RANGE_EXPANDED_BYTES_MAX, "{bytes}");
        assert_eq!(counts(&ops, &Recent::default(), &evidence), Ok((7, 602)));
        let (ops, evidence) = folders(600, 100, 4);
        assert_eq!(counts(&ops, &Recent::default(), &evidence), Ok((100, limits::BATCH_EXPANDED_ROWS_MAX)));
    }

    #[test]
    fn the_limit_of_range_tombstones_refuses_no_small_delete_range() {
        let (ops, evidence) = folders(3_000, 10, 198);
        let mut full = Evidence { range_tombstone_bytes: RANGE_TOMBSTONE_BYTES_MAX + 1, ..evidence };
        assert_eq!(counts(&ops, &Recent::default(), &full), Ok((0, 30_000)));
        full.ranges[7] = RangeEvidence::TooMany;
        assert_eq!(counts(&ops, &Recent::default(), &full), Err(Reject::TooManyRangeTombstones));
        full.range_tombstone_bytes -= 1_000;
        assert_eq!(counts(&ops, &Recent::default(), &full), Ok((1, 29_990)));
    }

    #[test]
    fn overlapping_delete_ranges_look_at_a_bounded_number_of_rows() {
        let (mut recent, body) = (Recent::default(), Body::Tombstone(Cause::Deleted));
        let delete = |row| Change::Put { key: key(&format!("a{row}")), body: body.clone(), expires_ms: None };
        recent.note(Seq(1), Hlc(1), &Vec::from_iter((0..10_000).map(delete)), false);
        let ops = vec![delete_range("a", "b"); 10_000];
        let evidence =
            Evidence { ranges: vec![RangeEvidence::Keys(Vec::new()); 10_000], ..Evidence::default() };
        assert_eq!(counts(&ops[..1], &recent, &evidence), Ok((0, 0)));
        assert_eq!(counts(&ops, &recent, &evidence), Ok((1, 0)));
    }

    #[test]
    fn conditions_see_thousands_of_range_tombstones_until_their_revert() {
        let (mut ops, _) = folders(5_000, 0, 4);
        ops.reverse();
        ops.push(if_absent(set("0042/1", "new")));
        let stale = Evidence { ranges: vec![RangeEvidence::TooMany; 5_000], ..Evidence::default() };
        let mut recent = Recent::new(Seq(1));
        let changes = run(&ops, &recent, &stale).unwrap().changes;
        assert_eq!(changes.len(), 5_001);
        recent.note(Seq(2), Hlc(2), &changes, true);
        let add_to = |name: &str, recent: &Recent| {
            let evidence = Evidence { as_of: Seq(1), ..read(name, Some(counter(Hlc(1), 5))) };
            run(&[add(name, 1)], recent, &evidence).map(|mut done| done.results.remove(0))
        };
        assert_eq!(add_to("4000/1", &recent), Err(Reject::Pending));
        assert_eq!(add_to("40001", &recent), Ok(OpResult::Counter(6)));
        let mut reverted = recent.clone();
        reverted.revert(Seq(2), &Vec::from_iter(changes.iter().map(RevertedRow::of)));
        assert_eq!(add_to("4000/1", &reverted), Ok(OpResult::Counter(6)));
        recent.settled(Seq(2));
        assert_eq!(add_to("4000/1", &recent), Ok(OpResult::Counter(1)));
    }
}
