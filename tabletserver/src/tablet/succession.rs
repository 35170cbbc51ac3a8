//! Tablets that others replace: the work of this server at each step, and at a start that finds a step
//! unfinished.
//!
//! ```text
//! seal at or below Q ─▶ range tombstones cut, children in the registry ─▶ ready
//! committed ─▶ the core gives up ─▶ one registry batch: retired, children ─▶ the children serve
//! restart ─▶ rows of retired logs that no flush made durable, tokens ─▶ the children's own logs
//! a flush after the switch, and the token window ─▶ the retired log goes
//! ```
//!
//! No row is copied or moved: the children read the rows where their parents have put them.

use crate::limits;
use crate::storage::bootstrap_tokens::Past;
use crate::storage::error::Error;
use crate::storage::oplog::Oplog;
use crate::storage::registry::{ReplicaRecord, RetiredRecord, StagedRecord};
use crate::storage::replica_records::{Ancestor, ReplicaRecords};
use crate::storage::store::{Applied, Store, StoreError, VersionName};
use crate::tablet::pipeline::Staging;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::entry::{Entry, LogEnd, RevertedRow, SealRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Attempt, Seq, TableId, TabletId};
use ebla_kernel::op::Change;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::{RangeTombstone, RangeTombstones, within};
use ebla_kernel::tablet::token::TokenTable;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Does what cores want staged: first the rows, then the records, all of them in one batch.
/// Gives what to tell the cores.
///
/// # Errors
/// When store or registry fail: the server must end.
pub fn stage(
    replicas: &ReplicaRecords,
    store: &dyn Store,
    stagings: Vec<Staging>,
) -> Result<Vec<(TabletId, Option<Attempt>)>, Error> {
    let (mut changes, mut staged) = (Vec::new(), Vec::new());
    for Staging { handle, seal } in stagings {
        if let Some((seal, _)) = &seal {
            cut_tombstones(&handle, store, seal)?;
        }
        staged.push((handle.id, seal.as_ref().map(|(seal, _)| seal.attempt)));
        changes.push((handle.id, seal.map(|(seal, end)| StagedRecord { seal, end })));
    }
    replicas.stage(&changes)?;
    Ok(staged)
}

/// Cuts range tombstones that reach over several children. Done twice it changes nothing, and
/// after an abort two neighbours do what one did.
fn cut_tombstones(handle: &TabletHandle, store: &dyn Store, seal: &SealRecord) -> Result<(), StoreError> {
    let parts = store_parts(handle.table, &handle.overlay.tombstones.load(), store, seal)?;
    if !parts.is_empty() {
        handle.overlay.tombstones.rcu(|known| {
            let mut known = RangeTombstones::clone(known);
            known.extend(parts.iter().cloned());
            known
        });
    }
    Ok(())
}

/// Writes the parts of range tombstones that reach over several children.
fn store_parts(
    table: TableId,
    known: &RangeTombstones,
    store: &dyn Store,
    seal: &SealRecord,
) -> Result<Vec<RangeTombstone>, StoreError> {
    let children: Vec<KeyRange> = seal.children.iter().map(|child| child.range.clone()).collect();
    let parts = parts(known, &children);
    put_tombstones(table, &parts, store)?;
    Ok(parts)
}

/// Writes range tombstones, all at once.
fn put_tombstones(
    table: TableId,
    tombstones: &[RangeTombstone],
    store: &dyn Store,
) -> Result<(), StoreError> {
    if tombstones.is_empty() {
        return Ok(());
    }
    let changes: Vec<Change> = tombstones.iter().map(deletion).collect();
    let applied = |(tombstone, change): (&RangeTombstone, _)| Applied { table, ts: tombstone.ts, change };
    store.apply(&tombstones.iter().zip(&changes).map(applied).collect::<Vec<_>>())
}

/// What a write says that leaves this range tombstone.
fn deletion(tombstone: &RangeTombstone) -> Change {
    Change::RangeTombstone { from: tombstone.range.start().clone(), to: tombstone.range.end().cloned() }
}

/// Cuts the range tombstones of a sealed tablet that were found at a start, again.
///
/// # Errors
/// When the store fails.
pub fn cut_again(
    record: &ReplicaRecord,
    staged: &StagedRecord,
    store: &dyn Store,
    known: &mut RangeTombstones,
) -> Result<(), StoreError> {
    let parts = store_parts(record.table, known, store, &staged.seal)?;
    known.extend(parts);
    Ok(())
}

/// The range tombstones of a copy that was found at a start. One that reaches over a border of `range`
/// is left of a tablet that the copy was made of: a crash took the cut, which no flush had made durable.
/// It is cut again, into its parts on both sides at once. The first part has the name of the whole, so it
/// alone would take the tombstone away from the neighbours, and their deleted rows would come back.
///
/// # Errors
/// When the store fails.
pub fn load_tombstones(
    table: TableId,
    range: &KeyRange,
    store: &dyn Store,
) -> Result<RangeTombstones, StoreError> {
    let known = store.load_range_tombstones(table, range)?;
    if known.iter().any(|tombstone| !range.covers(&tombstone.range)) {
        // A part may get the name of another tombstone, also of one that lies beside `range`.
        let all: RangeTombstones =
            store.load_range_tombstones(table, &KeyRange::all())?.into_iter().collect();
        let mut ranges: Vec<KeyRange> = KeyRange::all().without(range).collect();
        ranges.push(range.clone());
        put_tombstones(table, &parts(&all, &ranges), store)?;
    }
    Ok(within(known, range).into_iter().collect())
}

/// What the range tombstones of the timestamps become of which one reaches over several of `ranges`.
fn parts(known: &RangeTombstones, ranges: &[KeyRange]) -> Vec<RangeTombstone> {
    let is_cut = |tombstone: &RangeTombstone| {
        ranges.iter().filter(|range| range.overlaps(&tombstone.range)).count() > 1
    };
    let times: BTreeSet<Hlc> = known.iter().filter(is_cut).map(|tombstone| tombstone.ts).collect();
    let cut = || known.iter().filter(|tombstone| times.contains(&tombstone.ts));
    ranges.iter().flat_map(|range| within(cut(), range)).collect()
}

/// The range tombstones of a child, out of those of its parents.
#[must_use]
pub fn tombstones_of(parents: &[Arc<TabletHandle>], range: &KeyRange) -> RangeTombstones {
    let mut own = RangeTombstones::new();
    for parent in parents {
        add_tombstones(&mut own, &parent.overlay.tombstones.load(), range);
    }
    own
}

fn add_tombstones(own: &mut RangeTombstones, parent: &RangeTombstones, range: &KeyRange) {
    own.extend(within(parent.overlapping(range), range));
}

/// The tokens and log ends that a copy inherits from the tablets that it was made of.
#[derive(Clone, Default)]
pub struct Inherited {
    /// Their tokens.
    pub tokens: TokenTable,
    /// Where their logs end; none when one of them is gone.
    pub end: Option<LogEnd>,
}

impl Inherited {
    /// Reads the logs of the retired tablets that `record` continues from: tokens out of all of
    /// them, and the rows that no flush has made durable into the store.
    ///
    /// # Errors
    /// When a store fails, or a log is damaged.
    pub fn of(
        record: &ReplicaRecord,
        ancestors: &[Ancestor],
        past: Past<'_>,
        store: &dyn Store,
    ) -> Result<Self, Error> {
        let mut known: BTreeMap<TabletId, Self> = BTreeMap::new();
        for ancestor in ancestors {
            let mut inherited = Self::joined(&ancestor.retired.parents, &known);
            inherited.replay(record.table, ancestor, past, store)?;
            known.insert(ancestor.retired.tablet, inherited);
        }
        Ok(Self::joined(&record.parents, &known))
    }

    /// What came from all of `parents`; nothing when one of them is gone.
    fn joined(parents: &[TabletId], known: &BTreeMap<TabletId, Self>) -> Self {
        let parts: Option<Vec<&Self>> = parents.iter().map(|parent| known.get(parent)).collect();
        let Some(parts) = parts.filter(|parts| !parts.is_empty()) else { return Self::default() };
        let ends: Option<Vec<LogEnd>> = parts.iter().map(|part| part.end).collect();
        let Some(ends) = ends else { return Self::default() };
        let tokens = parts.iter().map(|part| part.tokens.clone()).reduce(TokenTable::join);
        Self { tokens: tokens.unwrap_or_default(), end: Some(LogEnd::joined(&ends)) }
    }

    /// Reads the log of a retired tablet on top of what it has inherited itself.
    fn replay(
        &mut self,
        table: TableId,
        ancestor: &Ancestor,
        past: Past<'_>,
        store: &dyn Store,
    ) -> Result<(), Error> {
        let (retired, oplog) = (&ancestor.retired, past.oplog);
        let Some((first, _)) = oplog.bounds(retired.tablet) else {
            if retired.flushed.pos.seq < retired.seal.pos.seq {
                return Err(damaged(retired, "the log is missing, and some of its rows are not flushed"));
            }
            *self = Self::default();
            return Ok(());
        };
        let goes_on = self.end.map_or(first == Seq(1), |end| end.pos.seq.next() == first);
        let mut reverted = BTreeSet::new();
        let mut is_first = true;
        each(oplog, retired, first, |entry| {
            if std::mem::take(&mut is_first) && !goes_on {
                // What came before is purged; its own time bounds the tokens of that.
                self.tokens = past.tokens.before(retired.tablet, retired.built, entry);
            }
            self.tokens.note_entry(entry);
            reverted.extend(entry.reverts().iter().map(|target| target.pos.seq));
            self.end = Some(entry.end());
            Ok(())
        })?;
        if self.end != Some(retired.seal) {
            return Err(damaged(retired, "the log does not end with the seal"));
        }
        let from = retired.flushed.pos.seq.next().max(first);
        if retired.flushed.pos.seq < retired.seal.pos.seq {
            for range in &ancestor.ranges {
                let put = |entry: &Entry| put(table, range, entry, &reverted, store).map_err(Error::from);
                each(oplog, retired, from, put)?;
            }
        }
        Ok(())
    }
}

/// Applies the rows of a sealed tablet that no flush had made durable. They were at or below Q and applied
/// before the crash. If the core hears of the commit first, nothing else would apply them before the new
/// tablets serve.
///
/// # Errors
/// When a store fails, or the log is damaged.
pub fn apply_sealed(
    record: &ReplicaRecord,
    staged: &StagedRecord,
    past: Past<'_>,
    store: &dyn Store,
) -> Result<(), Error> {
    if record.flushed.pos.seq >= staged.end.pos.seq {
        return Ok(());
    }
    let ReplicaRecord { tablet, kind, range, flushed, parents, built, .. } = record.clone();
    let ranges = vec![range.clone()];
    let retired = RetiredRecord { tablet, kind, range, seal: staged.end, flushed, parents, built };
    Inherited::default().replay(record.table, &Ancestor { retired, ranges }, past, store)
}

/// Walks the entries of a retired log from `from` to the seal.
fn each(
    oplog: &Oplog,
    retired: &RetiredRecord,
    from: Seq,
    mut visit: impl FnMut(&Entry) -> Result<(), Error>,
) -> Result<(), Error> {
    let (mut next, last) = (from, retired.seal.pos.seq);
    while next <= last {
        let entries = oplog.read(retired.tablet, next, limits::REPLAY_BATCH_BYTES)?;
        let Some(end) = entries.last().map(Entry::seq) else {
            return Err(damaged(retired, &format!("entries from {next} on are missing")));
        };
        entries.iter().filter(|entry| entry.seq() <= last).try_for_each(&mut visit)?;
        next = end.next();
    }
    Ok(())
}

/// Puts what of an entry lies in `range`, and reverts what it reverts.
fn put(
    table: TableId,
    range: &KeyRange,
    entry: &Entry,
    reverted: &BTreeSet<Seq>,
    store: &dyn Store,
) -> Result<(), StoreError> {
    let names = entry
        .reverts()
        .iter()
        .flat_map(|target| target.rows.iter().filter_map(|row| name(table, target.ts, row, range)));
    let names: Vec<VersionName> = names.collect();
    if !names.is_empty() {
        store.remove(&names)?;
    }
    if reverted.contains(&entry.seq()) {
        return Ok(());
    }
    let own = own_changes(entry, range);
    if own.is_empty() {
        return Ok(());
    }
    store.apply(&own.iter().map(|(ts, change)| Applied { table, ts: *ts, change }).collect::<Vec<_>>())
}

/// The name of a version that was reverted; none of a row outside of `range`. A range tombstone that
/// begins outside may reach into it.
fn name(table: TableId, ts: Hlc, row: &RevertedRow, range: &KeyRange) -> Option<VersionName> {
    match row {
        RevertedRow::Row { key } => {
            range.contains(key).then(|| VersionName::Row { table, key: key.clone(), ts })
        }
        RevertedRow::Range { from } => Some(VersionName::RangeTombstone { table, from: from.clone(), ts }),
    }
}

/// What an entry says of `range`.
fn own_changes(entry: &Entry, range: &KeyRange) -> Vec<(Hlc, Change)> {
    let (mut own, mut deleted) = (Vec::new(), Vec::new());
    for (ts, change) in entry.versions() {
        match change {
            Change::Put { key, .. } => own.extend(range.contains(key).then(|| (ts, change.clone()))),
            Change::RangeTombstone { from, to } => {
                let whole = KeyRange::new(from.clone(), to.clone());
                deleted.extend(whole.map(|range| RangeTombstone { range, ts }));
            }
        }
    }
    own.extend(within(deleted, range).iter().map(|tombstone| (tombstone.ts, deletion(tombstone))));
    own
}

fn damaged(retired: &RetiredRecord, what: &str) -> Error {
    Error::Damaged { what: format!("log of the retired tablet {}: {what}", retired.tablet.0) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::bootstrap_tokens::BootstrapTokens;
    use crate::storage::oplog::{Append, Fsync, Logged, OplogConfig, Tail};
    use crate::storage::store::memory::MemoryStore;
    use bytes::Bytes;
    use ebla_kernel::entry::{Payload, RevertTarget, SealedChild, WriteRecord};
    use ebla_kernel::ids::{Epoch, ReplicaId};
    use ebla_kernel::meta::TableKind;
    use ebla_kernel::op::{AckLevel, Body, OpResult, Token};
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use std::sync::Arc;

    const PARENT: TabletId = TabletId(1);
    const TABLE: TableId = TableId(2);

    /// The log of a tablet that ends sealed, and the store as no flush has seen it.
    struct Log {
        _dir: tempfile::TempDir,
        oplog: Oplog,
        tokens: BootstrapTokens,
        entries: Vec<Entry>,
    }

    fn range(from: &'static str, to: Option<&'static str>) -> KeyRange {
        let bytes = |key: &'static str| Bytes::from_static(key.as_bytes());
        KeyRange::new(bytes(from), to.map(bytes)).unwrap()
    }

    fn put(key: &'static str) -> Change {
        let body = Body::Value(Bytes::from_static(b"v"));
        Change::Put { key: Bytes::from_static(key.as_bytes()), body, expires_ms: None }
    }

    fn write(seq: u64, changes: Vec<Change>) -> Payload {
        let token = Some(Token { issued_ms: 1, client: 7, seq });
        Payload::Write(WriteRecord { token, level: AckLevel::Leader, changes, results: vec![OpResult::Done] })
    }

    fn seal() -> SealRecord {
        let child = |(id, range): (u64, KeyRange)| SealedChild {
            tablet: TabletId(id),
            range,
            replicas: BTreeMap::from([(ReplicaId(1), ReplicaId(id))]),
        };
        let children = [(2, range("", Some("m"))), (3, range("m", None))].map(child).into();
        SealRecord { attempt: Attempt(1), children }
    }

    /// Rows on both sides, a range tombstone over the border, a write that is reverted, the
    /// seal, and the beginning of an epoch behind it.
    fn log() -> Log {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap();
        let tokens = BootstrapTokens::open(&dir.path().join("tokens")).unwrap();
        let mut entries: Vec<Entry> = Vec::new();
        let mut push = |payload| {
            let end = entries.last().map(Entry::end).unwrap_or_default();
            entries.push(end.follow(Epoch(1), end.ts.next(), payload));
            entries.last().map(|entry| (entry.pos, entry.ts)).unwrap()
        };
        push(write(1, vec![put("a"), put("x")]));
        let over =
            Change::RangeTombstone { from: Bytes::from_static(b"k"), to: Some(Bytes::from_static(b"q")) };
        push(write(2, vec![over]));
        let (pos, ts) = push(write(3, vec![put("b"), put("y")]));
        push(write(4, vec![put("c"), put("z")]));
        let row = |key: &'static str| RevertedRow::Row { key: Bytes::from_static(key.as_bytes()) };
        let target = RevertTarget { pos, ts, token: None, rows: vec![row("b"), row("y")] };
        push(Payload::Revert { targets: vec![target] });
        push(Payload::Seal(seal()));
        push(Payload::EpochStart { replica: ReplicaId(1), incarnation: ebla_kernel::ids::Incarnation(1) });
        let logged: Vec<Arc<Logged>> = entries.iter().cloned().map(Logged::from).map(Arc::new).collect();
        let append = Append::new(PARENT, Tail::Continue, logged.iter().collect());
        oplog.append_group(&[append], Fsync::Now).unwrap();
        Log { _dir: dir, oplog, tokens, entries }
    }

    impl Log {
        fn past(&self) -> Past<'_> {
            Past { oplog: &self.oplog, tokens: &self.tokens }
        }
    }

    fn child(range: KeyRange, base: LogEnd) -> ReplicaRecord {
        ReplicaRecord {
            range,
            promised_epoch: Epoch(2),
            flushed: base,
            base,
            parents: vec![PARENT],
            ..ReplicaRecord::blank(TabletId(3), TABLE, ReplicaId(3))
        }
    }

    fn ancestor(seal: LogEnd, flushed: LogEnd, range: KeyRange) -> Ancestor {
        let (kind, parents) = (TableKind::Durable, Vec::new());
        let (range_of_all, built) = (KeyRange::all(), None);
        let retired =
            RetiredRecord { tablet: PARENT, kind, range: range_of_all, seal, flushed, parents, built };
        Ancestor { retired, ranges: vec![range] }
    }

    fn keys(store: &MemoryStore) -> String {
        let has = |key: &&str| store.get(TABLE, key.as_bytes(), Hlc::MAX).unwrap().is_some();
        ["a", "b", "c", "x", "y", "z"].into_iter().filter(has).collect()
    }

    #[test]
    fn a_restart_between_seal_and_switch_cuts_range_tombstones_again() {
        let log = log();
        let store = MemoryStore::default();
        let flushed = log.entries[0].end();
        let record = ReplicaRecord { tablet: PARENT, flushed, ..child(range("", None), LogEnd::default()) };
        let staged = StagedRecord { seal: seal(), end: log.entries[5].end() };
        apply_sealed(&record, &staged, log.past(), &store).unwrap();
        let mut known = RangeTombstones::new();
        for tombstone in store.load_range_tombstones(TABLE, &record.range).unwrap() {
            known.insert(tombstone.range.start().clone(), tombstone.range.end().cloned(), tombstone.ts);
        }
        cut_again(&record, &staged, &store, &mut known).unwrap();
        let own = store.load_range_tombstones(TABLE, &range("m", None)).unwrap();
        assert!(own.iter().any(|tombstone| tombstone.range == range("m", Some("q"))), "{own:?}");
    }

    fn replay(log: &Log, flushed: usize, range: KeyRange) -> (MemoryStore, Inherited) {
        let store = MemoryStore::default();
        let end = |at: usize| at.checked_sub(1).map(|at| log.entries[at].end()).unwrap_or_default();
        let record = child(range, end(6));
        let ancestor = ancestor(end(6), end(flushed), record.range.clone());
        let inherited = Inherited::of(&record, &[ancestor], log.past(), &store).unwrap();
        (store, inherited)
    }

    #[test]
    fn a_child_gets_its_own_rows_and_all_tokens() {
        let log = log();
        let (store, inherited) = replay(&log, 0, range("m", None));
        assert_eq!(keys(&store), "xz");
        let tombstones = store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap();
        assert_eq!(tombstones.len(), 1);
        assert_eq!(tombstones[0].range, range("m", Some("q")));
        assert_eq!((inherited.tokens.len(), inherited.end), (4, Some(log.entries[5].end())));
        assert_eq!(inherited.tokens.floor_ms(), 0);
    }

    #[test]
    fn what_a_flush_made_durable_is_not_put_again() {
        let log = log();
        assert_eq!(keys(&replay(&log, 3, range("", Some("m"))).0), "c");
        let (store, inherited) = replay(&log, 6, range("", Some("m")));
        assert_eq!((keys(&store).as_str(), inherited.tokens.len()), ("", 4));
    }

    #[test]
    fn a_log_that_is_gone_takes_its_tokens_along_and_nothing_else() {
        let log = log();
        log.oplog.remove(&[PARENT]).unwrap();
        let (_, inherited) = replay(&log, 6, range("m", None));
        assert!(inherited.end.is_none());
        let seal = log.entries[5].end();
        let ancestor = ancestor(seal, LogEnd::default(), range("m", None));
        let store = MemoryStore::default();
        assert!(Inherited::of(&child(range("m", None), seal), &[ancestor], log.past(), &store).is_err());
    }

    #[test]
    fn a_sealed_tablet_has_its_rows_again_before_others_take_its_place() {
        let log = log();
        let staged = StagedRecord { seal: seal(), end: log.entries[5].end() };
        let mut record = child(range("", None), LogEnd::default());
        record.tablet = PARENT;
        let store = MemoryStore::default();
        apply_sealed(&record, &staged, log.past(), &store).unwrap();
        assert_eq!(keys(&store), "acxz");
        assert_eq!(store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap().len(), 1);
        record.flushed = staged.end;
        let store = MemoryStore::default();
        apply_sealed(&record, &staged, log.past(), &store).unwrap();
        assert_eq!(keys(&store), "");
    }

    #[test]
    fn range_tombstones_over_the_border_are_cut_once_and_for_all() {
        let mut parent = RangeTombstones::new();
        parent.insert(Bytes::from_static(b"k"), Some(Bytes::from_static(b"q")), Hlc(5));
        // Released servers could write two of one time that overlap.
        parent.insert(Bytes::from_static(b"l"), Some(Bytes::from_static(b"n")), Hlc(5));
        let children = [range("", Some("m")), range("m", None)];
        let parts_of = |known: &RangeTombstones| {
            parts(known, &children).into_iter().map(|part| part.range).collect::<Vec<KeyRange>>()
        };
        let cut = [range("k", Some("m")), range("l", Some("m")), range("m", Some("q"))];
        assert_eq!(parts_of(&parent), cut);
        let again = cut.into_iter().map(|range| RangeTombstone { range, ts: Hlc(5) }).collect();
        assert!(parts_of(&again).is_empty());
        let mut own = RangeTombstones::new();
        add_tombstones(&mut own, &parent, &range("m", None));
        assert_eq!(own.newest_covering(b"n", Hlc::MAX), Some(Hlc(5)));
        assert_eq!(own.newest_covering(b"l", Hlc::MAX), None);
    }

    fn over(from: &'static str, to: &'static str) -> RangeTombstone {
        RangeTombstone { range: range(from, Some(to)), ts: Hlc(5) }
    }

    #[test]
    fn a_cut_that_a_crash_took_is_made_again_for_both_neighbours() {
        let (low, high) = (range("", Some("m")), range("m", None));
        for order in [[&low, &high], [&high, &low]] {
            let store = MemoryStore::default();
            put_tombstones(TABLE, &[over("k", "q")], &store).unwrap();
            let loaded = order.map(|range| load_tombstones(TABLE, range, &store).unwrap());
            let all: Vec<RangeTombstone> = loaded.iter().flat_map(RangeTombstones::iter).collect();
            assert!(all.contains(&over("k", "m")) && all.contains(&over("m", "q")), "{all:?}");
            assert_eq!(all.len(), 2);
        }
    }

    #[test]
    fn a_longer_range_deletion_counts_beside_a_shorter_one_of_the_same_write() {
        for deleted in [[over("k", "q"), over("l", "n")], [over("l", "n"), over("k", "q")]] {
            let changes = deleted.iter().map(deletion).collect();
            let entry = LogEnd::default().follow(Epoch(1), Hlc(5), write(1, changes));
            let store = MemoryStore::default();
            super::put(TABLE, &range("m", None), &entry, &BTreeSet::new(), &store).unwrap();
            let own = load_tombstones(TABLE, &range("m", None), &store).unwrap();
            assert_eq!(own.iter().collect::<Vec<_>>(), [over("m", "q")]);
        }
    }

    #[test]
    fn a_range_deletion_that_was_taken_back_hides_nothing_behind_a_border() {
        let store = MemoryStore::default();
        put_tombstones(TABLE, &[over("k", "q")], &store).unwrap();
        let rows = vec![RevertedRow::Range { from: Bytes::from_static(b"k") }];
        let target = RevertTarget { pos: LogEnd::default().pos, ts: Hlc(5), token: None, rows };
        let revert = LogEnd::default().follow(Epoch(1), Hlc(6), Payload::Revert { targets: vec![target] });
        super::put(TABLE, &range("m", None), &revert, &BTreeSet::new(), &store).unwrap();
        assert!(load_tombstones(TABLE, &range("m", None), &store).unwrap().is_empty());
    }

    fn key() -> impl Strategy<Value = Bytes> {
        proptest::collection::vec(b'a'..=b'e', 1..3).prop_map(Bytes::from)
    }

    fn tombstone() -> impl Strategy<Value = RangeTombstone> {
        (key(), proptest::option::of(key()), 1_u64..4).prop_filter_map(
            "an inverted range",
            |(from, to, ts)| {
                let range = KeyRange::new(from, to).ok()?;
                Some(RangeTombstone { range, ts: Hlc(ts) })
            },
        )
    }

    proptest! {
        /// Whatever borders the tablets have that a start finds, and in whatever order it looks at them.
        #[test]
        fn a_start_takes_no_range_deletion_away(
            written in proptest::collection::vec(tombstone(), 1..6),
            borders in proptest::collection::btree_set(key(), 0..4),
            is_reversed in any::<bool>(),
        ) {
            let store = MemoryStore::default();
            put_tombstones(TABLE, &written, &store).unwrap();
            let everywhere = KeyRange::all();
            let before: RangeTombstones =
                store.load_range_tombstones(TABLE, &everywhere).unwrap().into_iter().collect();
            let mut tablets = KeyRange::cut_at(&borders.iter().cloned().collect::<Vec<_>>()).unwrap();
            if is_reversed {
                tablets.reverse();
            }
            let mut loaded = RangeTombstones::new();
            for tablet in &tablets {
                loaded.extend(load_tombstones(TABLE, tablet, &store).unwrap().iter());
            }
            let stored: RangeTombstones =
                store.load_range_tombstones(TABLE, &everywhere).unwrap().into_iter().collect();
            prop_assert!(stored.iter().all(|part| tablets.iter().any(|tablet| tablet.covers(&part.range))));
            for key in written.iter().map(|tombstone| tombstone.range.start()).chain(&borders) {
                for at in 1..4 {
                    let covered = before.newest_covering(key, Hlc(at));
                    prop_assert_eq!(loaded.newest_covering(key, Hlc(at)), covered);
                    prop_assert_eq!(stored.newest_covering(key, Hlc(at)), covered);
                }
            }
        }
    }
}
